//! What the checks before a run need to know of its messages. It is small, so they need not keep or read the file again.

use std::collections::HashSet;
use std::path::Path;

use bytes::Bytes;
use indexmap::IndexMap;
use queuebench_queue::message::Message;
use xxhash_rust::xxh3::xxh3_64;

use super::files::{Drafts, FileError};
use super::{Draft, Values, first_id, is_credential, uuid_of};
use crate::message::MAX_PAYLOAD_BYTES;
use crate::units::Size;

#[derive(Debug)]
pub struct MessageOutline {
    /// Like `3 JSON lines, in turn`.
    pub format: String,
    /// What the user may not expect of the file.
    pub warning: Option<String>,
    pub longest: Size,
    /// The key and the headers that every message gets.
    pub(super) common: Draft,
    first: Draft,
    has_keys: bool,
    has_ids: bool,
    has_unique_keys: bool,
    /// Each header of the file, with the number of the first message that repeats one of its values.
    headers: IndexMap<Bytes, usize>,
}

/// Follows the values of one header through a file.
struct Repetition {
    /// The number of the first message that repeats a value.
    at: usize,
    /// Of the values before that message.
    hashes: HashSet<u64>,
}

impl MessageOutline {
    /// Goes through all messages of the file at `path` and sums up what the checks need. `common` has the key and
    /// headers that every message gets. Fails if a message is too long, or lacks a field that `common` refers to.
    pub(super) fn from_drafts(drafts: &Drafts, common: Draft, path: &Path) -> Result<Self, FileError> {
        let mut longest = 0;
        let mut has_keys = common.key.is_some();
        let mut all_have_ids = true;
        let mut has_unique_keys = true;
        let mut headers: IndexMap<Bytes, Repetition> = IndexMap::new();
        for number in 0..drafts.len() {
            let draft = drafts.get(number);
            longest = longest.max(draft.body.len() as u64);
            has_keys |= draft.key.is_some();
            all_have_ids &= draft.has_id();
            if let Some(placeholder) = draft.unfilled_field(&common) {
                return Err(FileError::Field { number: number + 1, placeholder });
            }
            has_unique_keys = has_unique_keys && key_has_id(&draft, &common);
            // Finds the first message that repeats a value of each header, for destinations that drop repeated ids.
            for (name, value) in draft.headers.iter().filter(|(_, value)| value.has_own_text()) {
                // At the latest, this message repeats itself when the file begins again.
                let repetition = headers
                    .entry(name.clone())
                    .or_insert_with(|| Repetition { at: drafts.len() + number, hashes: HashSet::new() });
                if number < repetition.at && !repetition.hashes.insert(xxh3_64(value.text())) {
                    repetition.at = number;
                }
            }
        }
        let surprise = drafts.surprise(path);
        if longest > MAX_PAYLOAD_BYTES {
            return Err(surprise.map_or(FileError::LongMessage, FileError::LongBySurprise));
        }
        Ok(Self {
            format: drafts.format(),
            warning: surprise.map(|surprise| format!("{} {surprise}", path.display())),
            longest: Size(longest),
            first: drafts.get(0).detached(),
            has_keys,
            has_ids: all_have_ids || common.has_id(),
            has_unique_keys,
            headers: headers.iter().map(|(name, seen)| (Bytes::copy_from_slice(name), seen.at)).collect(),
            common,
        })
    }

    /// The first message, as a trial might send it.
    pub fn example(&self) -> Message {
        self.first.fill(&self.common, &mut Values::new(first_id(rand::random())))
    }

    pub fn has_keys(&self) -> bool {
        self.has_keys
    }

    /// Whether the key of every message has its `{{id}}` or `{{uuid}}`.
    pub fn has_unique_keys(&self) -> bool {
        self.has_unique_keys
    }

    /// The size of the longest body, with the key and the headers of the first message.
    pub fn longest_message(&self) -> u64 {
        let example = self.example();
        let headers: usize = example.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.longest.0.max(example.payload.len() as u64) + (example.key.len() + headers) as u64
    }

    /// Whether every message has `{{id}}` or `{{uuid}}` somewhere.
    pub fn has_ids(&self) -> bool {
        self.has_ids
    }

    /// Returns the name of the first header that is a credential and stands in the file of messages itself, if there is
    /// one.
    pub fn credential_in_file(&self) -> Option<String> {
        let mut names = self.headers.keys().map(|name| String::from_utf8_lossy(name));
        names.find(|name| is_credential(name)).map(|name| name.into_owned())
    }

    /// Finds out when the header `name`, in any case, first repeats a value. Returns the name as the messages spell it,
    /// and how many messages go out before the repetition. Returns `None` if they lack the header, or each gets its own
    /// value.
    pub fn repeating_header(&self, name: &str) -> Option<(String, usize)> {
        // A header of the profile replaces the file's header of the same name.
        let in_file = self.headers.iter().filter(|(name, _)| !self.common.has_header(name));
        // A header of the profile without an id or a field of the body is taken to repeat from the second message on.
        let fixed = self
            .common
            .headers
            .iter()
            .filter(|(_, value)| !value.has_id() && !value.has_field() && !value.text().is_empty());
        let repeating = in_file.map(|(name, at)| (name, *at)).chain(fixed.map(|(name, _)| (name, 1)));
        let named = repeating.filter(|(spelt, _)| spelt.eq_ignore_ascii_case(name.as_bytes()));
        let (spelt, at) = named.min_by_key(|(_, at)| *at)?;
        Some((String::from_utf8_lossy(spelt).into_owned(), at))
    }
}

/// Whether the message's key has its id, be it from a field of the body.
fn key_has_id(draft: &Draft, common: &Draft) -> bool {
    let Some(key) = common.key.as_ref().or(draft.key.as_ref()) else { return false };
    if !key.has_field() {
        return key.has_id();
    }
    let id = first_id(1);
    let message = draft.fill(common, &mut Values::new(id));
    let key = String::from_utf8_lossy(&message.key);
    key.contains(&id.to_string()) || key.contains(&uuid_of(id).to_string())
}
