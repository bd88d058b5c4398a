//! Gives each accepted message an id of its own, for a broker that drops a message whose id it has seen.
//!
//! The broker then drops only what its client sends again, and not a second request with the same id. The caller's id
//! stays in the body and in the key, and [`restore`] takes it from there.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use queuebench_queue::message::{Message, MessageId};

/// Two dashes and two numbers of 16 hexadecimal digits. The length is fixed, so the largest message is always the same.
const SUFFIX_BYTES: usize = 34;

/// The source of the ids of one publisher.
pub(super) struct UniqueIds {
    /// Random, to differ from other processors and from earlier starts.
    publisher: u64,
    next: AtomicU64,
}

impl UniqueIds {
    pub(super) fn new() -> Self {
        let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
        Self { publisher: high ^ low, next: AtomicU64::new(0) }
    }

    /// Extends the message's id. A message without one is never dropped, and stays as it is.
    pub(super) fn assign(&self, message: &mut Message) {
        if message.id.is_empty() {
            return;
        }
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mut id = String::with_capacity(message.id.as_bytes().len() + SUFFIX_BYTES);
        // Writing to a string cannot fail.
        let _ = write!(id, "{}-{:016x}-{number:016x}", message.id, self.publisher);
        message.id = id.into();
    }
}

/// Gives a delivered message its caller's id again, if that was extended here or by a composite.
pub(super) fn restore(message: &mut Message) {
    let suffix = message.id.as_bytes().strip_prefix(&message.key[..]);
    let is_extended = !message.key.is_empty() && suffix.is_some_and(|suffix| suffix.starts_with(b"-"));
    if is_extended && let Ok(id) = MessageId::from_utf8(message.key.clone()) {
        message.id = id;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn equal_ids_differ_in_the_broker_and_come_back_as_they_were() {
        let (one, another) = (UniqueIds::new(), UniqueIds::new());
        let mut in_broker = BTreeSet::new();
        for ids in [&one, &one, &another] {
            let mut message = Message::new("x").with_id("order-7").with_key("order-7");
            ids.assign(&mut message);
            assert!(in_broker.insert(message.id.to_string()), "{}", message.id);
            restore(&mut message);
            assert_eq!(message.id.as_str(), "order-7");
        }
        let mut foreign = Message::new("x").with_id("order-7").with_key("customer-1");
        restore(&mut foreign);
        assert_eq!(foreign.id.as_str(), "order-7");
    }
}
