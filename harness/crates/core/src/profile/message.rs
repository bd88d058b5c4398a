//! The key `workload.message`: the messages of a service, which go out as the user gave them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexMap;
use queuebench_queue::message::Message;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Keys, Profile, ProfileError};
use crate::envelope::Stamp;

mod credentials;
mod dump;
mod encoding;
mod files;
mod json;
mod json_lines;
mod lines;
mod outline;
mod path;
mod surprises;
mod template;
mod uuids;

pub use credentials::is_credential;
pub use files::message_files;
use files::{Drafts, FileError};
pub(crate) use json::json_in;
pub use outline::MessageOutline;
pub(crate) use path::PathTemplate;
use template::Template;
pub(crate) use template::{ID_DIGITS, Values, placeholder_in};
pub(crate) use uuids::{id_of_uuid, uuid_of};

/// Where the messages come from, and what each gets beside its body.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct MessageSource {
    /// A template, a file of JSON lines, a dump of `kcat -J`, or a folder of files. Without it, the messages have no body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub headers: IndexMap<String, String>,
    /// Whether the placeholders in a binary file, and in the files of a folder, are filled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fill_binary: bool,
}

impl Serialize for MessageSource {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for MessageSource {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PathOrTable;

        impl<'de> Visitor<'de> for PathOrTable {
            type Value = MessageSource;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a path, or a table like { path = \"order.json\", key = \"{{id}}\" }")
            }

            fn visit_str<E: serde::de::Error>(self, path: &str) -> Result<MessageSource, E> {
                Ok(MessageSource { path: Some(path.into()), ..MessageSource::default() })
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<MessageSource, A::Error> {
                MessageSource::deserialize(MapAccessDeserializer::new(map))
            }
        }

        deserializer.deserialize_any(PathOrTable)
    }
}

/// One message before its placeholders are filled.
#[derive(Clone, Debug, Default)]
struct Draft {
    body: Template,
    key: Option<Template>,
    headers: Vec<(Bytes, Template)>,
}

impl Draft {
    fn with_body(body: Template) -> Self {
        Self { body, ..Self::default() }
    }

    /// Builds the message to send, with its placeholders filled from `values`. `common` has the key and headers that
    /// the profile gives every message. They replace this draft's own key, and its headers of the same names.
    fn fill(&self, common: &Self, values: &mut Values) -> Message {
        let body = self.body.fill(values);
        // A key or header like `{{body.customer}}` takes its value from the filled body, which must be parsed for that.
        if common.key_and_headers().any(Template::has_field) {
            values.read_body(&body);
        }
        let key = common.key.as_ref().or(self.key.as_ref());
        let headers = self.headers.iter().filter(|(name, _)| !common.has_header(name)).chain(&common.headers);
        Message {
            key: key.map(|key| key.fill(values)).unwrap_or_default(),
            headers: headers.map(|(name, value)| (name.clone(), value.fill(values))).collect(),
            ..Message::new(body)
        }
    }

    fn key_and_headers(&self) -> impl Iterator<Item = &Template> {
        self.headers.iter().map(|(_, value)| value).chain(&self.key)
    }

    /// Returns the first `{{body.FIELD}}` in the key or headers of `common` for which this draft's body has no value,
    /// or `None` if all can be filled.
    fn unfilled_field(&self, common: &Self) -> Option<String> {
        if !common.key_and_headers().any(Template::has_field) {
            return None;
        }
        // Any id will do: the body is filled only so that it can be parsed as JSON.
        let mut values = Values::new(first_id(0));
        let body = self.body.fill(&mut values);
        values.read_body(&body);
        common.key_and_headers().find_map(|one| one.unfilled_field(&values))
    }

    fn has_header(&self, name: &[u8]) -> bool {
        self.headers.iter().any(|(own, _)| own == name)
    }

    /// Whether the body, the key or a header has `{{id}}` or `{{uuid}}`.
    fn has_id(&self) -> bool {
        self.key_and_headers().chain([&self.body]).any(Template::has_id)
    }

    /// A copy that does not keep the buffer of a whole file alive.
    fn detached(&self) -> Self {
        Self {
            body: self.body.detached(),
            key: self.key.as_ref().map(Template::detached),
            headers: self
                .headers
                .iter()
                .map(|(name, value)| (Bytes::copy_from_slice(name), value.detached()))
                .collect(),
        }
    }
}

/// The messages of a load, which repeat in their order. It holds their whole file, so only a trial should keep one.
#[derive(Debug)]
pub struct MessageSet {
    drafts: Drafts,
    outline: Arc<MessageOutline>,
}

impl MessageSource {
    /// Describes what is wrong with the key or a header, or returns `None` if all are valid.
    pub(super) fn problem(&self) -> Option<String> {
        if self.headers.contains_key("") {
            return Some("has a header without a name".to_owned());
        }
        self.common().err().map(|unknown| unknown.to_string())
    }

    /// Parses the key and headers that every message gets, into a draft without a body.
    fn common(&self) -> Result<Draft, template::UnknownPlaceholder> {
        let mut common =
            Draft { key: self.key.clone().map(Template::parse_with_fields).transpose()?, ..Draft::default() };
        for (name, value) in &self.headers {
            common.headers.push((name.clone().into(), Template::parse_with_fields(value.clone())?));
        }
        Ok(common)
    }

    /// Returns a copy with `mask` in place of the value of each header that is a credential.
    #[must_use]
    pub fn masked(&self, mask: &str) -> Self {
        let mut masked = self.clone();
        for (name, value) in &mut masked.headers {
            // A bare `{{uuid}}` is no secret, and the command that repeats the run needs it.
            let has_own_text =
                Template::parse_with_fields(value.clone()).map_or(true, |value| value.has_own_text());
            if is_credential(name) && has_own_text {
                mask.clone_into(value);
            }
        }
        masked
    }

    /// Reads all messages from the file or folder.
    ///
    /// # Errors
    /// Names the file that cannot be read, and the line where that is known.
    pub(crate) fn read(&self) -> Result<MessageSet, ProfileError> {
        let name = self.path.as_deref().unwrap_or(Path::new("a message without a body"));
        self.read_set(name)
            .map_err(|error| ProfileError::unreadable(&name.display().to_string(), &error.to_string()))
    }

    fn read_set(&self, name: &Path) -> Result<MessageSet, FileError> {
        let drafts = match &self.path {
            Some(path) => Drafts::read(path, self.fill_binary)?,
            None => Drafts::NoBody,
        };
        let common = self.common().map_err(FileError::KeyOrHeader)?;
        let outline = MessageOutline::from_drafts(&drafts, common, name)?;
        Ok(MessageSet { drafts, outline: Arc::new(outline) })
    }
}

impl MessageSet {
    /// Builds the load's message `number`, counted from 0, with its placeholders filled from `values`. After the last
    /// message of the file, the first comes again.
    pub(crate) fn message(&self, number: u64, values: &mut Values) -> Message {
        let index = usize::try_from(number % self.drafts.len() as u64).unwrap_or_default();
        self.drafts.get(index).fill(&self.outline.common, values)
    }

    /// The first message, as a trial might send it.
    pub(crate) fn example(&self) -> Message {
        self.outline.example()
    }
}

/// Returns the `{{id}}` of a trial's first message. The ids of the later messages count up from it.
///
/// All have 16 digits, and are exact as numbers of JavaScript. Two trials of a million messages each share an id with a
/// chance of one in three billion.
pub(crate) fn first_id(trial_id: u64) -> u64 {
    const LOWEST: u64 = 10_u64.pow(15);
    LOWEST + trial_id % (7 * LOWEST)
}

impl Profile {
    /// Reads the messages of `source`, which must be this profile's `workload.message`. Also caches their outline for
    /// all clones of the profile, so that `message_outline` need not read the file again.
    pub(crate) fn read_messages(&self, source: &MessageSource) -> Result<MessageSet, ProfileError> {
        let messages = source.read()?;
        // If an outline is cached already, that one stays.
        let _ = self.source.messages.set((source.clone(), Arc::clone(&messages.outline)));
        Ok(messages)
    }

    /// Returns the summary of `workload.message` that the checks before a run need, or `None` if the load is not for a
    /// service. Only the first call reads the file.
    ///
    /// # Errors
    /// When the messages cannot be read or do not fit the profile. The error names the file and the cause.
    pub fn message_outline(&self) -> Result<Option<Arc<MessageOutline>>, ProfileError> {
        let Some(source) = &self.workload.message else { return Ok(None) };
        match self.source.messages.get() {
            Some((read_from, outline)) if read_from == source => Ok(Some(Arc::clone(outline))),
            _ => Ok(Some(self.read_messages(source)?.outline)),
        }
    }

    /// Shares the cached outline of messages with `earlier`, from which this profile was derived, if both name the same
    /// messages. The file is then read only once.
    pub fn share_outline_of(&mut self, earlier: &Self) {
        if self.workload.message == earlier.workload.message {
            self.source.messages = Arc::clone(&earlier.source.messages);
        }
    }

    /// Checks the load against a destination that drops each message whose header `id_header` repeats an earlier value.
    /// Returns the text of an error if the load may repeat one. Returns `None` if it cannot, or the messages cannot be
    /// read.
    ///
    /// Each trial begins with the file's first message again, so a second trial repeats values too. `has_more_trials`
    /// says that further trials follow the profile's own, as in a search for the highest rate or a soak test.
    pub fn repeated_id(&self, id_header: &str, has_more_trials: bool) -> Option<String> {
        // `distinct` is the number of messages that go out before one repeats a value.
        let (name, distinct) = self.message_outline().ok()??.repeating_header(id_header)?;
        let is_one_trial = self.trials == 1 && !has_more_trials && self.warm_up_limit().is_zero();
        let planned: Option<f64> = self.phases.iter().map(|phase| self.planned_messages(phase)).sum();
        if is_one_trial && planned.is_some_and(|planned| planned <= distinct as f64) {
            return None;
        }
        Some(format!(
            "is stored by a stream, which drops each message that repeats a {name}, and this load would repeat one. \
             Give each message its own, as with --header '{name}={{{{uuid}}}}'"
        ))
    }

    /// Puts `mask` in place of the credentials among the headers of `workload.message`.
    pub fn mask_credentials(&mut self, mask: &str) {
        self.workload.message = self.workload.message.as_ref().map(|message| message.masked(mask));
    }

    /// Turns the profile into a load on a service, which sends no generated payload. The caller then sets
    /// `workload.message`.
    pub fn make_room_for_message(&mut self) {
        self.workload.payload = None;
        self.workload.consumers = 1;
        self.workload.stamp = Stamp::Body;
        self.take_defaults_of_services();
    }

    /// Sets the defaults of a load on a service: one trial, since the service acts on every message, and no generated
    /// keys, since messages go out as they were given. What a user's own profile file sets stays, and so do a trace's
    /// keys.
    pub(super) fn take_defaults_of_services(&mut self) {
        let is_built_in = self.source.is_built_in();
        if is_built_in || !self.source.has_at_top("trials") {
            self.trials = 1;
        }
        if self.workload.keys != Keys::Trace && (is_built_in || !self.source.has("workload", "keys")) {
            self.workload.keys = Keys::None;
        }
    }
}

#[cfg(test)]
mod tests;
