//! The ids that a service makes itself, and gives in its responses.
//!
//! Such an id may be any text, so it is known by its *fingerprint*, a hash. No id is kept.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use parking_lot::Mutex;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

/// A shorter id within other text could be any amount or count, so it must be a whole value.
const WITHIN_TEXT_MIN: usize = 8;

#[derive(Default)]
pub(crate) struct GivenIds(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// The number of the message with each fingerprint.
    numbers: HashMap<u64, u64>,
    /// The fingerprints that `take_new` has not returned yet.
    new: Vec<u64>,
}

impl GivenIds {
    /// Notes the id of the message `number`. Returns false if another message has it already.
    pub(super) fn add(&self, id: &[u8], number: u64) -> bool {
        let Table { numbers, new } = &mut *self.0.lock();
        let Entry::Vacant(entry) = numbers.entry(fingerprint(id)) else { return false };
        new.push(*entry.key());
        entry.insert(number);
        true
    }

    pub(crate) fn number_of(&self, fingerprint: u64) -> Option<u64> {
        self.0.lock().numbers.get(&fingerprint).copied()
    }

    /// It searches all ids, so it is only for a trial's few examples.
    pub(crate) fn fingerprint_of(&self, number: u64) -> Option<u64> {
        let table = self.0.lock();
        table.numbers.iter().find(|(_, known)| **known == number).map(|(fingerprint, _)| *fingerprint)
    }

    /// Returns the fingerprints that were added since the last call.
    pub(crate) fn take_new(&self) -> Vec<u64> {
        std::mem::take(&mut self.0.lock().new)
    }
}

/// An id may be written as a link, like `/orders/17`, on one side only. So a link stands for the id in it.
///
/// The highest bit stays clear, since a search takes one more than a number as its end.
fn fingerprint(id: &[u8]) -> u64 {
    let id = id.trim_ascii();
    let is_link = id.starts_with(b"/") || id.starts_with(b"http://") || id.starts_with(b"https://");
    xxh3_64(if is_link { id_in_link(id) } else { id }) >> 1
}

/// The `17` of `jobs/17`, `/jobs/17/status` and `/status?job=17`. Otherwise it is the last segment.
pub(super) fn id_in_link(link: &[u8]) -> &[u8] {
    let Ok(text) = str::from_utf8(link) else { return link };
    let text = text.trim().split('#').next().unwrap_or_default();
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    let path = match path.split_once("://") {
        Some((_, rest)) => rest.split_once('/').map_or("", |(_server, path)| path),
        None => path,
    };
    let mut segments = path.rsplit('/').filter(|segment| !segment.is_empty());
    let last = segments.next().map(|segment| segment.trim_end_matches(".json"));
    let only_value = query.split_once('=').map(|(_, value)| value).filter(|value| !value.contains('&'));
    let id = [last, segments.next(), only_value].into_iter().flatten().find(|part| !is_word(part));
    id.or(last).unwrap_or(text).as_bytes()
}

/// Whether a segment reads like the name of a route: `status`, `job-state` or `v2`.
fn is_word(segment: &str) -> bool {
    let is_version = segment.strip_prefix('v').is_some_and(|number| number.parse::<u8>().is_ok());
    is_version || segment.bytes().all(|letter| letter.is_ascii_lowercase() || b"-_.".contains(&letter))
}

/// Visits the fingerprint of all that may be an id in `text`: the whole of it, and each long word.
pub(super) fn candidates(text: &[u8], visit: &mut dyn FnMut(u64)) {
    visit(fingerprint(text));
    // A relative link, like `jobs/17`.
    if text.first().is_some_and(u8::is_ascii_lowercase) && text.contains(&b'/') && !text.contains(&b':') {
        visit(fingerprint(id_in_link(text)));
    }
    long_candidates(text, visit);
}

/// Visits the fingerprint of each long word.
pub(super) fn long_candidates(text: &[u8], visit: &mut dyn FnMut(u64)) {
    let words = text.split(|byte| !byte.is_ascii_alphanumeric() && !b"-_".contains(byte));
    for word in words.filter(|word| word.len() >= WITHIN_TEXT_MIN) {
        visit(fingerprint(word));
    }
}

/// The same for a field, with all that is nested in it.
pub(super) fn candidates_in_json(value: &Value, visit: &mut dyn FnMut(u64)) {
    match value {
        Value::String(text) => candidates(text.as_bytes(), visit),
        Value::Number(number) => visit(fingerprint(number.to_string().as_bytes())),
        // Any number in an object could pass for a short id, so its text is searched for long ones.
        Value::Array(_) | Value::Object(_) => long_candidates(value.to_string().as_bytes(), visit),
        Value::Null | Value::Bool(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_link_stands_for_the_id_in_it() {
        for link in [
            "17",
            "jobs/17",
            "/jobs/17.json",
            "../jobs/17/",
            "/v1/jobs/17/status",
            "https://a:1/jobs/17?view=2#top",
            "/v1/status?job=17",
        ] {
            assert_eq!(id_in_link(link.as_bytes()), b"17", "{link}");
        }
        for link in ["/shops/42/jobs/import", "http://10.0.0.1/import", "/v2/import?view=short"] {
            assert_eq!(id_in_link(link.as_bytes()), b"import", "{link}");
        }
    }

    #[test]
    fn a_short_id_must_be_a_whole_value() {
        let given = GivenIds::default();
        assert!(given.add(b"/orders/17?view=short", 1) && given.add(b"ord_8f3a61c2", 2));
        assert!(!given.add(b"17", 3));
        let found = |field: Value| {
            let mut numbers = Vec::new();
            candidates_in_json(&field, &mut |fingerprint| numbers.extend(given.number_of(fingerprint)));
            numbers
        };
        assert_eq!([found(json!(17)), found(json!("17")), found(json!("http://a/orders/17/"))], [[1]; 3]);
        assert_eq!(found(json!({ "amount": 17, "text": "paid ord_8f3a61c2." })), [2]);
        assert!(found(json!("17 items")).is_empty());
    }
}
