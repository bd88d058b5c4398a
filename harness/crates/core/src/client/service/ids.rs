//! The `{{id}}` of each message, and how a text is searched for it or for its `{{uuid}}`.

use serde_json::Value;
use uuid::Uuid;
use uuid::fmt::{Hyphenated, Simple};

use super::Sent;
use crate::plan::Shard;
use crate::profile::{ID_DIGITS, first_id, id_of_uuid};

/// The messages of a trial have the numbers 0, 1, 2 and so on, with the producers of all shards in turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ids {
    pub(crate) first: u64,
    /// Of all shards.
    producers: u64,
    pub(crate) shard: Shard,
}

/// No shard is so many messages ahead of another.
const LEAD_MAX: u64 = 1 << 32;

impl Ids {
    /// Each shard has so many `producers`.
    pub(crate) fn new(trial_id: u64, producers: u16, shard: Shard) -> Self {
        Self {
            first: first_id(trial_id),
            producers: u64::from(producers.max(1)) * u64::from(shard.of),
            shard,
        }
    }

    #[cfg(test)]
    pub(super) const fn starting_at(first: u64, producers: u64) -> Self {
        Self { first, producers, shard: Shard::WHOLE }
    }

    /// The place of a number among those of this shard; `None` for another shard's.
    pub(crate) fn own_place(self, number: u64) -> Option<u64> {
        let here = self.producers / u64::from(self.shard.of);
        let sequence = number / self.producers;
        let producer = number % self.producers;
        let is_ours = producer / here == u64::from(self.shard.index);
        if is_ours { Some(sequence * here + producer % here) } else { None }
    }

    /// The numbers of all shards are below this one, if this shard's are below `end`.
    pub(crate) fn end_of_all(self, end: u64) -> u64 {
        if self.shard.of > 1 { end + LEAD_MAX } else { end }
    }

    pub(super) fn number(self, sent: Sent) -> u64 {
        self.id(sent) - self.first
    }

    pub(super) fn id(self, sent: Sent) -> u64 {
        self.id_of(sent.producer, sent.sequence)
    }

    pub(crate) fn id_of(self, producer: u16, sequence: u64) -> u64 {
        self.first + sequence * self.producers + u64::from(producer)
    }

    /// The producer and the sequence of a number.
    pub(crate) fn sender(self, number: u64) -> (u16, u64) {
        (u16::try_from(number % self.producers).unwrap_or_default(), number / self.producers)
    }

    /// Visits the number of each id in a text. All numbers so far are below `end`.
    ///
    /// An id may stand within other text, as in `INV-{{id}}`. A UUID may have lost its hyphens.
    pub(super) fn find_all(self, text: &[u8], end: u64, visit: &mut dyn FnMut(u64)) {
        let runs = text.split(|byte| !byte.is_ascii_digit());
        let ids = runs
            .flat_map(|digits| digits.windows(ID_DIGITS))
            .map(|digits| digits.iter().fold(0, |id, digit| id * 10 + u64::from(digit - b'0')));
        let hyphenated = text.windows(Hyphenated::LENGTH).filter(|window| window[8] == b'-');
        let simple = text.split(|byte| !byte.is_ascii_hexdigit()).filter(|run| run.len() == Simple::LENGTH);
        let of_uuids =
            hyphenated.chain(simple).filter_map(|text| id_of_uuid(Uuid::try_parse_ascii(text).ok()?));
        let numbers = ids.chain(of_uuids).filter_map(|id| id.checked_sub(self.first));
        for number in numbers {
            if number < end {
                visit(number);
            }
        }
    }

    /// The same for a field, with all that is nested in it.
    pub(super) fn find_in_json(self, value: &Value, end: u64, visit: &mut dyn FnMut(u64)) {
        match value {
            Value::String(text) => self.find_all(text.as_bytes(), end, visit),
            // A service whose numbers are all floats writes `1.234e15`.
            Value::Number(number) => {
                self.find_all(format!("{:.0}", number.as_f64().unwrap_or_default()).as_bytes(), end, visit);
            }
            Value::Array(items) => {
                for item in items {
                    self.find_in_json(item, end, visit);
                }
            }
            Value::Object(fields) => {
                for (name, inner) in fields {
                    self.find_all(name.as_bytes(), end, visit);
                    self.find_in_json(inner, end, visit);
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_producers_take_the_numbers_in_turn() {
        let ids = Ids::starting_at(1_234_567_890_123_450, 2);
        assert_eq!(ids.sender(7), (1, 3));
        assert_eq!(ids.id_of(1, 3), 1_234_567_890_123_457);
    }

    #[test]
    fn a_shard_counts_its_own_numbers_without_gaps() {
        let ids = Ids::new(1, 2, Shard { index: 1, of: 3 });
        let own = Vec::from_iter((0..12).filter_map(|number| Some((number, ids.own_place(number)?))));
        assert_eq!(own, [(2, 0), (3, 1), (8, 2), (9, 3)]);
    }
}
