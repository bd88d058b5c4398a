//! The messages of refused batches, and which of them can go again without breaking the order of their key.

use std::collections::HashMap;
use std::time::Instant;

use crate::Token;
use crate::message::Message;

pub(super) struct Refused {
    pub(super) token: Token,
    pub(super) message: Message,
    /// The end of its delivery timeout.
    pub(super) expires: Instant,
}

/// Takes the delivery reports in their order, which for one key is the order of publishing.
#[derive(Default)]
pub(super) struct Held {
    messages: Vec<Refused>,
    /// For each key, how many messages were held when the broker last stored one with that key.
    stored_after: HashMap<Vec<u8>, usize>,
}

impl Held {
    pub(super) fn push(&mut self, refused: Refused) {
        self.messages.push(refused);
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Messages without a key have no order to keep.
    pub(super) fn note_stored(&mut self, key: &[u8]) {
        if !key.is_empty() && !self.is_empty() {
            self.stored_after.insert(key.to_vec(), self.messages.len());
        }
    }

    /// The messages in order, each with whether a later one of its key has overtaken it.
    pub(super) fn release(self) -> impl Iterator<Item = (Refused, bool)> {
        let Self { messages, stored_after } = self;
        messages.into_iter().enumerate().map(move |(index, refused)| {
            let is_overtaken = stored_after.get(&refused.message.key[..]).is_some_and(|held| index < *held);
            (refused, is_overtaken)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_message_of_its_own_key_overtakes_a_held_one() {
        let refused = |key: &'static str| Refused {
            token: Token(0),
            message: Message::new("x").with_key(key),
            expires: Instant::now(),
        };
        let mut held = Held::default();
        for key in ["a", "b", ""] {
            held.push(refused(key));
        }
        for key in ["a", "c", ""] {
            held.note_stored(key.as_bytes());
        }
        for key in ["a", "c"] {
            held.push(refused(key));
        }
        let overtaken: Vec<_> = held.release().map(|(_, is_overtaken)| is_overtaken).collect();
        assert_eq!(overtaken, [true, false, false, false, false]);
    }
}
