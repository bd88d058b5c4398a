//! Deduplication for one group: which message ids consumers hold, and which are processed.
//!
//! All subscribers of the group in this process share it. An id is remembered while a consumer holds its message, and
//! then until [`window`](super::CompositeConfig::window) other messages have been processed or returned. A later copy
//! is delivered again. The subscribers' prefetch bounds the ids of held messages.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;

use crate::message::MessageId;

/// The most copies of one message that are kept to be acknowledged or returned with it.
const MAX_COPIES: usize = 8;

#[derive(Debug)]
enum IdState<D> {
    /// Held by a consumer, or on the way to one. Copies that arrive meanwhile wait for its ack or nack.
    Delivered { attempt: u32, copies: Vec<D> },
    /// Returned: the next copy is delivered with this attempt number.
    Returned { attempt: u32, stamp: u64 },
    /// Processed: copies are acknowledged and dropped.
    Settled { stamp: u64 },
}

#[derive(Debug)]
struct Ids<D> {
    known: HashMap<MessageId, IdState<D>>,
    /// Processed and returned ids, oldest first, each with its stamp at insertion.
    order: VecDeque<(MessageId, u64)>,
    stamp: u64,
}

#[derive(Debug)]
pub(super) struct Merge<D> {
    ids: Mutex<Ids<D>>,
    window: usize,
}

/// What to do with a copy that a child delivered.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Disposition<D> {
    /// It was passed on to the subscriber.
    Passed,
    /// It waits for the ack or nack of another copy. The caller must return the copy that it displaced, if any.
    Kept(Option<D>),
    /// The message is already processed. The caller must acknowledge this copy.
    Late(D),
    /// The message is new or was returned. It needs a prefetch permit.
    Wanted(D),
}

impl<D> Merge<D> {
    pub(super) fn new(window: usize) -> Self {
        let ids = Ids { known: HashMap::new(), order: VecDeque::new(), stamp: 0 };
        Self { ids: Mutex::new(ids), window }
    }

    /// Classifies a copy without passing it on.
    pub(super) fn classify(&self, id: &MessageId, copy: D) -> Disposition<D> {
        self.ids.lock().classify(id, copy)
    }

    /// Classifies a copy and passes it on if it is wanted. Both happen under the lock, which preserves the children's
    /// common order.
    ///
    /// `first` is the attempt number for a message whose id is not known here.
    pub(super) fn classify_or_pass(
        &self,
        id: &MessageId,
        copy: D,
        first: u32,
        pass: impl FnOnce(D, u32),
    ) -> Disposition<D> {
        let mut ids = self.ids.lock();
        match ids.classify(id, copy) {
            Disposition::Wanted(copy) => {
                let attempt = match ids.known.get(id) {
                    Some(IdState::Returned { attempt, .. }) => *attempt,
                    _ => first,
                };
                ids.known.insert(id.clone(), IdState::Delivered { attempt, copies: Vec::new() });
                pass(copy, attempt);
                Disposition::Passed
            }
            other => other,
        }
    }

    /// Marks the message processed. Returns the copies to acknowledge with it.
    pub(super) fn settle(&self, id: &MessageId) -> Vec<D> {
        let mut ids = self.ids.lock();
        ids.stamp += 1;
        let stamp = ids.stamp;
        let before = ids.known.insert(id.clone(), IdState::Settled { stamp });
        ids.remember(id, stamp, self.window);
        copies_of(before)
    }

    /// Marks the message returned, either by a consumer (`delivered`) or before it reached one. Returns the copies to
    /// give back with it.
    pub(super) fn give_back(&self, id: &MessageId, delivered: bool) -> Vec<D> {
        let mut ids = self.ids.lock();
        ids.stamp += 1;
        let stamp = ids.stamp;
        let attempt = match ids.known.get(id) {
            Some(IdState::Delivered { attempt, .. } | IdState::Returned { attempt, .. }) => *attempt,
            _ => 1,
        };
        let attempt = attempt.saturating_add(u32::from(delivered));
        let before = ids.known.insert(id.clone(), IdState::Returned { attempt, stamp });
        ids.remember(id, stamp, self.window);
        copies_of(before)
    }
}

impl<D> Ids<D> {
    fn classify(&mut self, id: &MessageId, copy: D) -> Disposition<D> {
        match self.known.get_mut(id) {
            None | Some(IdState::Returned { .. }) => Disposition::Wanted(copy),
            Some(IdState::Settled { .. }) => Disposition::Late(copy),
            Some(IdState::Delivered { copies, .. }) => {
                let displaced = (copies.len() == MAX_COPIES).then(|| copies.remove(0));
                copies.push(copy);
                Disposition::Kept(displaced)
            }
        }
    }

    fn remember(&mut self, id: &MessageId, stamp: u64, window: usize) {
        self.order.push_back((id.clone(), stamp));
        while self.order.len() > window {
            let Some((oldest, inserted)) = self.order.pop_front() else { return };
            // An id that was inserted again has a later entry with a newer stamp.
            if let Some(IdState::Settled { stamp } | IdState::Returned { stamp, .. }) =
                self.known.get(&oldest)
                && *stamp == inserted
            {
                self.known.remove(&oldest);
            }
        }
    }
}

fn copies_of<D>(known: Option<IdState<D>>) -> Vec<D> {
    match known {
        Some(IdState::Delivered { copies, .. }) => copies,
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deliver(merge: &Merge<u32>, id: &str, copy: u32) -> (Disposition<u32>, Option<u32>) {
        let mut passed = None;
        let disposition =
            merge.classify_or_pass(&MessageId::from(id), copy, 1, |_, attempt| passed = Some(attempt));
        (disposition, passed)
    }

    #[test]
    fn a_copy_waits_for_the_first_and_a_late_one_is_recognised() {
        let merge = Merge::new(10);
        assert_eq!(deliver(&merge, "a", 1), (Disposition::Passed, Some(1)));
        assert_eq!(deliver(&merge, "a", 2), (Disposition::Kept(None), None));
        assert_eq!(merge.settle(&"a".into()), [2]);
        assert_eq!(deliver(&merge, "a", 3), (Disposition::Late(3), None));
    }

    #[test]
    fn a_released_message_is_redelivered_once() {
        let merge = Merge::new(10);
        deliver(&merge, "a", 1);
        deliver(&merge, "a", 2);
        assert_eq!(merge.give_back(&"a".into(), true), [2]);
        assert_eq!(deliver(&merge, "a", 1), (Disposition::Passed, Some(2)));
        assert_eq!(deliver(&merge, "a", 2), (Disposition::Kept(None), None));
        assert_eq!(merge.give_back(&"a".into(), false), [2]);
        assert_eq!(deliver(&merge, "a", 2), (Disposition::Passed, Some(2)), "it never reached the consumer");
    }

    #[test]
    fn copies_of_one_message_are_bounded() {
        let merge = Merge::new(10);
        deliver(&merge, "a", 0);
        for copy in 1..=8 {
            assert_eq!(deliver(&merge, "a", copy).0, Disposition::Kept(None));
        }
        assert_eq!(deliver(&merge, "a", 9).0, Disposition::Kept(Some(1)));
    }

    #[test]
    fn settled_ids_expire_with_the_window_and_unsettled_ones_never() {
        let merge = Merge::new(3);
        deliver(&merge, "held", 0);
        for id in ["a", "b", "c", "d"] {
            deliver(&merge, id, 0);
            merge.settle(&id.into());
        }
        assert_eq!(deliver(&merge, "b", 1).0, Disposition::Late(1));
        assert_eq!(deliver(&merge, "a", 1).0, Disposition::Passed, "its place in the window was taken");
        assert_eq!(deliver(&merge, "held", 1).0, Disposition::Kept(None));
        assert!(merge.ids.lock().known.len() <= 3 + 2);
    }

    #[test]
    fn a_redelivered_id_does_not_expire_with_its_first_delivery() {
        let merge = Merge::new(3);
        deliver(&merge, "a", 0);
        merge.give_back(&"a".into(), true);
        deliver(&merge, "b", 0);
        merge.settle(&"b".into());
        deliver(&merge, "a", 0);
        merge.settle(&"a".into());
        deliver(&merge, "c", 0);
        merge.settle(&"c".into());
        assert_eq!(deliver(&merge, "a", 1).0, Disposition::Late(1));
    }
}
