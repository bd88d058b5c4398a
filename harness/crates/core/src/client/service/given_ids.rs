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

/// An id may be written as a link, like `/orders/17`, on one side only. So a link stands for its last segment.
///
/// The highest bit stays clear, since a search takes one more than a number as its end.
fn fingerprint(id: &[u8]) -> u64 {
    let mut id = id.trim_ascii();
    if id.starts_with(b"/") || id.starts_with(b"http://") || id.starts_with(b"https://") {
        let path = id.split(|byte| *byte == b'?').next().unwrap_or(id);
        id = path.rsplit(|byte| *byte == b'/').find(|segment| !segment.is_empty()).unwrap_or(id);
    }
    xxh3_64(id) >> 1
}

/// Visits the fingerprint of all that may be an id in `text`: the whole of it, and each long word.
pub(super) fn candidates(text: &[u8], visit: &mut dyn FnMut(u64)) {
    visit(fingerprint(text));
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
