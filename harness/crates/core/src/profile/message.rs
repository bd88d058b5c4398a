//! The key `workload.message`: the messages of a service, which go out as the user gave them.

use std::fmt;
use std::path::PathBuf;

use indexmap::IndexMap;
use queuebench_queue::message::Message;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Keys, Payload, Profile, ProfileError};
use crate::envelope::{self, Stamp};
use crate::units::Size;

mod credentials;
mod files;
mod template;
mod uuids;

pub use credentials::is_credential;
use template::Template;
pub(crate) use template::{ID_DIGITS, Values};
pub(crate) use uuids::{id_of_uuid, uuid_of};

/// What the plan sends in place of a service's message: the envelope alone. The service's client exchanges the two.
pub(super) const NO_PAYLOAD: Payload = Payload::Fixed { size: Size(envelope::LEN as u64) };

/// Where the messages come from, and what each gets beside its body.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
#[doc(hidden)]
pub struct MessageSource {
    /// A template, a file of JSON lines, a dump of `kcat -J`, or a folder of files.
    pub path: PathBuf,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub headers: IndexMap<String, String>,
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
                Ok(MessageSource { path: path.into(), ..MessageSource::default() })
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<MessageSource, A::Error> {
                MessageSource::deserialize(MapAccessDeserializer::new(map))
            }
        }

        deserializer.deserialize_any(PathOrTable)
    }
}

/// One message before its placeholders are filled.
#[derive(Debug, Default)]
struct Draft {
    body: Template,
    key: Option<Template>,
    headers: Vec<(bytes::Bytes, Template)>,
}

/// The messages of a load, which repeat in their order.
#[derive(Debug)]
#[doc(hidden)]
pub struct MessageSet {
    drafts: Vec<Draft>,
    /// They replace the key of a draft, and its headers of the same names.
    common: Draft,
    /// Like `3 JSON lines`.
    pub format: String,
}

impl MessageSource {
    /// What is wrong with the key or a header.
    pub(super) fn problem(&self) -> Option<String> {
        if self.headers.contains_key("") {
            return Some("has a header without a name".to_owned());
        }
        self.common().err().map(|unknown| unknown.to_string())
    }

    fn common(&self) -> Result<Draft, template::UnknownPlaceholder> {
        let mut common =
            Draft { key: self.key.as_deref().map(Template::parse).transpose()?, ..Draft::default() };
        for (name, value) in &self.headers {
            common.headers.push((name.clone().into(), Template::parse(value)?));
        }
        Ok(common)
    }

    /// # Errors
    /// Names the file that cannot be read, and the line where that is known.
    pub fn read(&self) -> Result<MessageSet, ProfileError> {
        let unreadable = |reason: String| ProfileError::unreadable(&self.path.display().to_string(), &reason);
        let (drafts, format) = files::read(&self.path).map_err(|error| unreadable(error.to_string()))?;
        Ok(MessageSet {
            drafts,
            common: self.common().map_err(|error| unreadable(error.to_string()))?,
            format,
        })
    }
}

impl MessageSet {
    /// Message `number` of the load, from 0.
    pub(crate) fn message(&self, number: u64, values: &mut Values) -> Message {
        let draft = &self.drafts[usize::try_from(number % self.drafts.len() as u64).unwrap_or_default()];
        let key = self.common.key.as_ref().or(draft.key.as_ref());
        Message {
            key: key.map(|key| key.fill(values)).unwrap_or_default(),
            headers: self.headers_of(draft).map(|(name, value)| (name.clone(), value.fill(values))).collect(),
            ..Message::new(draft.body.fill(values))
        }
    }

    /// The first message, as a trial might send it.
    pub fn example(&self) -> Message {
        self.message(0, &mut Values::new(first_id(rand::random())))
    }

    fn headers_of<'a>(&'a self, draft: &'a Draft) -> impl Iterator<Item = &'a (bytes::Bytes, Template)> {
        let is_replaced = |name| self.common.headers.iter().any(|(common, _)| common == name);
        draft.headers.iter().filter(move |(name, _)| !is_replaced(name)).chain(&self.common.headers)
    }

    pub fn has_keys(&self) -> bool {
        self.drafts.iter().chain([&self.common]).any(|draft| draft.key.is_some())
    }

    /// Whether every message has `{{id}}` or `{{uuid}}` somewhere.
    pub fn has_ids(&self) -> bool {
        let has_id = |draft: &Draft| {
            let headers = draft.headers.iter().map(|(_, value)| value);
            headers.chain(&draft.key).chain([&draft.body]).any(Template::has_id)
        };
        has_id(&self.common) || self.drafts.iter().all(has_id)
    }

    pub(super) fn longest(&self) -> Size {
        Size(self.drafts.iter().map(|draft| draft.body.len() as u64).max().unwrap_or(0))
    }
}

/// The `{{id}}` of a trial's first message. The others count up from it.
///
/// All have 16 digits, and are exact as numbers of JavaScript. Two trials of a million messages each share an id with a
/// chance of one in three billion.
pub(crate) fn first_id(trial_id: u64) -> u64 {
    const LOWEST: u64 = 10_u64.pow(15);
    LOWEST + trial_id % (7 * LOWEST)
}

impl Profile {
    /// The key `workload.message`. Only a profile for services has it.
    #[doc(hidden)]
    pub fn message(&self) -> Option<&MessageSource> {
        self.message.as_ref()
    }

    /// Makes it a profile for services.
    #[doc(hidden)]
    pub fn set_message(&mut self, message: MessageSource) {
        self.message = Some(message);
        self.workload.payload = NO_PAYLOAD;
        self.workload.consumers = 1;
        self.stamp = Stamp::Body;
        self.take_defaults_of_services();
    }

    /// Each message makes a service act, and goes out as it was given. So only the user's own file adds trials or keys.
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
