//! Tells whose message a retry or a dead letter is. A service may have wrapped it, so the id may be anywhere.

use std::sync::Arc;

use queuebench_queue::message::Message;

use super::matching::{has_value_at, locate};
use super::{GivenIds, Ids, given_ids};
use crate::description::service::IdPlace;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    /// The producer and the sequence of each message that it names. Those of other shards are left out.
    Us(Vec<(u16, u64)>),
    /// It has something else where our messages have their id.
    Other,
    Unknown,
}

pub(crate) struct Senders {
    ids: Ids,
    /// Where our messages have their id; `None` if a service would put a new one there.
    home: Option<IdPlace>,
    given: Option<Arc<GivenIds>>,
}

impl Senders {
    /// `first` is the trial's first message.
    pub(crate) fn new(ids: Ids, first: &Message) -> Self {
        Self { ids, home: locate(ids, first, 1).filter(|place| !names_the_message(place)), given: None }
    }

    /// For a service that makes a message of each request. That may have any form, and one of the `given` ids.
    pub(crate) fn behind_url(self, given: Option<Arc<GivenIds>>) -> Self {
        Self { home: None, given, ..self }
    }

    /// Who sent `message`, by the ids in it. The numbers of all messages so far are below `end`.
    pub(crate) fn sender_of(&self, message: &Message, end: u64) -> Sender {
        let mut numbers = Vec::new();
        let values = message.headers.iter().map(|(_, value)| value);
        for part in values.chain([&message.key, &message.payload]) {
            self.ids.find_all(part, self.ids.end_of_all(end), &mut |number| numbers.push(number));
            if let Some(given) = &self.given {
                given_ids::long_candidates(part, &mut |fingerprint| {
                    numbers.extend(given.number_of(fingerprint))
                });
            }
        }
        if numbers.is_empty() {
            let is_of_other = self.home.as_ref().is_some_and(|home| has_value_at(message, home));
            return if is_of_other { Sender::Other } else { Sender::Unknown };
        }
        numbers.sort_unstable();
        numbers.dedup();
        numbers.retain(|number| *number < end && self.ids.own_place(*number).is_some());
        Sender::Us(numbers.into_iter().map(|number| self.ids.sender(number)).collect())
    }
}

/// Whether a place has the id of the message itself, like `event_id`, and not that of its subject, like `order_id`.
fn names_the_message(place: &IdPlace) -> bool {
    const OWN: [&str; 12] =
        ["id", "uuid", "guid", "x", "ce", "nats", "message", "msg", "event", "task", "job", "meta"];
    let name = match place {
        IdPlace::Key => return true,
        IdPlace::Header(name) => name.clone(),
        IdPlace::Body(path) => path.concat(),
    };
    let name: String = name.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect();
    let mut rest = name.as_str();
    while let Some(after) = OWN.iter().find_map(|word| rest.strip_prefix(word)) {
        rest = after;
    }
    rest.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_of_others_only_if_it_has_another_id_in_the_place_of_ours() {
        let ids = Ids::starting_at(1_234_567_890_123_450, 2);
        let senders = Senders::new(ids, &Message::new(r#"{"order":{"id":"1234567890123450"}}"#));
        let of = |body: &'static str| senders.sender_of(&Message::new(body), 10);
        assert_eq!(of(r#"{"failed":"{\"id\":1234567890123457}"}"#), Sender::Us(vec![(1, 3)]));
        assert_eq!(of(r#"{"order":{"id":"A-17"}}"#), Sender::Other);
        assert_eq!(of(r#"{"error":"timeout"}"#), Sender::Unknown);
        assert_eq!(of("eyJvcmRlciI6e319"), Sender::Unknown);

        // A service gives its own event a new id.
        for field in ["id", "eventId", "message_id"] {
            let with = |id: &str| Message::new(format!(r#"{{"{field}":"{id}"}}"#));
            assert_eq!(
                Senders::new(ids, &with("1234567890123450")).sender_of(&with("A-17"), 10),
                Sender::Unknown
            );
        }
    }
}
