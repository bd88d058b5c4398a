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

use crate::Unreadable;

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
pub use json::json_in;
pub use outline::MessageOutline;
pub use path::PathTemplate;
use template::Template;
pub use template::{ID_DIGITS, Values, placeholder_in};
pub use uuids::{id_of_uuid, uuid_of};

/// The largest message, envelope included.
pub const MAX_PAYLOAD_BYTES: u64 = 16 << 20;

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
    pub fn problem(&self) -> Option<String> {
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
    pub fn read(&self) -> Result<MessageSet, Unreadable> {
        let name = self.path.as_deref().unwrap_or(Path::new("a message without a body"));
        self.read_set(name).map_err(|error| Unreadable::new(&name.display().to_string(), &error.to_string()))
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
    pub fn message(&self, number: u64, values: &mut Values) -> Message {
        let index = usize::try_from(number % self.drafts.len() as u64).unwrap_or_default();
        self.drafts.get(index).fill(&self.outline.common, values)
    }

    /// What the checks before a run need to know of these messages.
    pub fn outline(&self) -> Arc<MessageOutline> {
        Arc::clone(&self.outline)
    }

    /// The first message, as a trial might send it.
    pub fn example(&self) -> Message {
        self.outline.example()
    }
}

/// Returns the `{{id}}` of a trial's first message. The ids of the later messages count up from it.
///
/// All have 16 digits, and are exact as numbers of JavaScript. Two trials of a million messages each share an id with a
/// chance of one in three billion.
pub fn first_id(trial_id: u64) -> u64 {
    const LOWEST: u64 = 10_u64.pow(15);
    LOWEST + trial_id % (7 * LOWEST)
}

#[cfg(test)]
mod tests;
