//! Deduplication for one group: which messages consumers hold, and which are processed. An id here is the fingerprint
//! that the copies of a message share ([`Matching`]).
//!
//! All subscribers of the group in this process share it. An id is remembered while a consumer holds its message, and
//! then until [`window`](super::CompositeConfig::window) other messages have been processed or returned. If a child's copy
//! is still missing then, the message is [`Awaited`]. A copy of a forgotten message is delivered again. The subscribers'
//! prefetch bounds the ids of held messages.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;

use super::awaited::Awaited;
use super::fingerprint::{ByFingerprint, Fingerprint, Fingerprints};
use super::{ChildSet, CopyWatcher, marks};
use crate::message::Message;

/// The most copies of one message that are kept to be acknowledged or returned with it.
const MAX_COPIES: usize = 8;

/// How the copies of one message are recognised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Matching {
    /// By their [mark](marks). Copies without one must agree in id and payload.
    #[default]
    MarkOrContent,
    /// By their mark. A message without one has no copies.
    Mark,
    /// By their id, which no other message has.
    Id,
}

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
struct Known<D> {
    state: IdState<D>,
    /// The children whose copy is still to come. A copy that was given back comes again.
    missing: ChildSet,
}

struct Ids<D> {
    known: ByFingerprint<Known<D>>,
    /// Processed and returned ids, oldest first, each with its stamp at insertion.
    order: VecDeque<(Fingerprint, u64)>,
    stamp: u64,
    window: usize,
    awaited: Awaited,
    watcher: Option<Arc<dyn CopyWatcher>>,
}

pub(super) struct Merge<D> {
    ids: Mutex<Ids<D>>,
    fingerprints: Fingerprints,
    matching: Matching,
    /// The children that deliver a copy of every message.
    expected: ChildSet,
}

impl<D> std::fmt::Debug for Merge<D> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Merge").field("expected", &self.expected).finish_non_exhaustive()
    }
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
    pub(super) fn new(
        window: usize,
        matching: Matching,
        expected: ChildSet,
        watcher: Option<Arc<dyn CopyWatcher>>,
    ) -> Self {
        let ids = Ids {
            known: ByFingerprint::default(),
            order: VecDeque::new(),
            stamp: 0,
            window,
            awaited: Awaited::beyond(window),
            watcher,
        };
        Self { ids: Mutex::new(ids), fingerprints: Fingerprints::default(), matching, expected }
    }

    /// `None` for a message that cannot be matched with copies.
    pub(super) fn fingerprint(&self, message: &Message) -> Option<Fingerprint> {
        if message.id.is_empty() {
            return None;
        }
        match (self.matching, marks::read(message)) {
            (Matching::Id, _) => Some(self.fingerprints.by_identity(message.id.as_bytes())),
            (_, Some(mark)) => Some(self.fingerprints.by_identity(mark)),
            (Matching::MarkOrContent, None) => Some(self.fingerprints.of_content(message)),
            (Matching::Mark, None) => None,
        }
    }

    /// Classifies the copy of a child without passing it on.
    pub(super) fn classify(&self, id: Fingerprint, child: usize, copy: D) -> Disposition<D> {
        self.ids.lock().classify(id, child, copy)
    }

    /// Classifies a copy and passes it on if it is wanted. Both happen under the lock, which preserves the children's
    /// common order.
    ///
    /// `first` is the attempt number for a message whose id is not known here.
    pub(super) fn classify_or_pass(
        &self,
        id: Fingerprint,
        child: usize,
        copy: D,
        first: u32,
        pass: impl FnOnce(D, u32),
    ) -> Disposition<D> {
        let mut ids = self.ids.lock();
        match ids.classify(id, child, copy) {
            Disposition::Wanted(copy) => {
                let attempt = match ids.known.get(&id) {
                    Some(Known { state: IdState::Returned { attempt, .. }, .. }) => *attempt,
                    _ => first,
                };
                let state = IdState::Delivered { attempt, copies: Vec::new() };
                ids.known.insert(id, Known { state, missing: self.expected.without(only(child)) });
                pass(copy, attempt);
                Disposition::Passed
            }
            other => other,
        }
    }

    /// Marks the message processed. Returns the copies to acknowledge with it.
    pub(super) fn settle(&self, id: Fingerprint) -> Vec<D> {
        self.ids.lock().release(id, |_, stamp| IdState::Settled { stamp })
    }

    /// Marks the message returned, either by a consumer (`delivered`) or before it reached one. Returns the copies to
    /// give back with it.
    pub(super) fn give_back(&self, id: Fingerprint, delivered: bool) -> Vec<D> {
        self.ids.lock().release(id, |attempt, stamp| IdState::Returned {
            attempt: attempt.saturating_add(u32::from(delivered)),
            stamp,
        })
    }
}

impl<D> Ids<D> {
    fn classify(&mut self, id: Fingerprint, child: usize, copy: D) -> Disposition<D> {
        let Some(known) = self.known.get_mut(&id) else {
            let Some(missing) = self.awaited.take(id) else { return Disposition::Wanted(copy) };
            // It returns to the window, since the child may deliver this copy again.
            let stamp = self.enter_window(id);
            self.known.insert(
                id,
                Known { state: IdState::Settled { stamp }, missing: missing.without(only(child)) },
            );
            return Disposition::Late(copy);
        };
        known.missing = known.missing.without(only(child));
        match &mut known.state {
            IdState::Returned { .. } => Disposition::Wanted(copy),
            IdState::Settled { .. } => Disposition::Late(copy),
            IdState::Delivered { copies, .. } => {
                let displaced = (copies.len() == MAX_COPIES).then(|| copies.remove(0));
                copies.push(copy);
                Disposition::Kept(displaced)
            }
        }
    }

    /// Ends a consumer's hold on a message, and returns its copies. `next` gets its attempt and its stamp.
    fn release(&mut self, id: Fingerprint, next: impl FnOnce(u32, u64) -> IdState<D>) -> Vec<D> {
        let stamp = self.enter_window(id);
        let Some(Known { state, .. }) = self.known.get_mut(&id) else { return Vec::new() };
        let IdState::Delivered { attempt, copies } = state else { return Vec::new() };
        let copies = std::mem::take(copies);
        *state = next(*attempt, stamp);
        copies
    }

    /// Makes `id` the newest of the window, and returns its stamp.
    fn enter_window(&mut self, id: Fingerprint) -> u64 {
        if self.order.len() >= self.window
            && let Some((oldest, inserted)) = self.order.pop_front()
        {
            self.leave_window(oldest, inserted);
        }
        self.stamp += 1;
        self.order.push_back((id, self.stamp));
        self.stamp
    }

    fn leave_window(&mut self, id: Fingerprint, inserted: u64) {
        let Entry::Occupied(entry) = self.known.entry(id) else { return };
        // An id that was inserted again has a later place with a newer stamp.
        let (IdState::Settled { stamp } | IdState::Returned { stamp, .. }) = entry.get().state else {
            return;
        };
        if stamp != inserted {
            return;
        }
        let Known { state, missing } = entry.remove();
        if matches!(state, IdState::Settled { .. })
            && !missing.is_empty()
            && let Some(forgotten) = self.awaited.insert(id, missing)
            && let Some(watcher) = &self.watcher
        {
            for missing in forgotten.into_values() {
                watcher.forgot(missing);
            }
        }
    }
}

fn only(child: usize) -> ChildSet {
    ChildSet::default().with(child)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::composite::awaited::WINDOWS;

    /// A merge of two children, whose copies are numbers.
    struct Two(Merge<u32>);

    impl Two {
        fn new(window: usize) -> Self {
            Self(Merge::new(window, Matching::Id, ChildSet::all(2), None))
        }

        fn id(&self, id: &str) -> Fingerprint {
            self.0.fingerprint(&Message::default().with_id(id)).unwrap()
        }

        /// An odd copy is of the second child. Also returns the attempt, if the copy was passed on.
        fn deliver(&self, id: &str, copy: u32) -> (Disposition<u32>, Option<u32>) {
            let mut passed = None;
            let pass = |_, attempt| passed = Some(attempt);
            let disposition = self.0.classify_or_pass(self.id(id), copy as usize % 2, copy, 1, pass);
            (disposition, passed)
        }

        fn process(&self, id: &str, copies: &[u32]) {
            for copy in copies {
                self.deliver(id, *copy);
            }
            self.0.settle(self.id(id));
        }
    }

    #[test]
    fn a_copy_waits_for_the_first_and_a_late_one_is_recognised() {
        let merge = Two::new(10);
        assert_eq!(merge.deliver("a", 1), (Disposition::Passed, Some(1)));
        assert_eq!(merge.deliver("a", 2), (Disposition::Kept(None), None));
        assert_eq!(merge.0.settle(merge.id("a")), [2]);
        assert_eq!(merge.deliver("a", 3), (Disposition::Late(3), None));
    }

    #[test]
    fn a_released_message_is_redelivered_once() {
        let merge = Two::new(10);
        merge.deliver("a", 1);
        merge.deliver("a", 2);
        assert_eq!(merge.0.give_back(merge.id("a"), true), [2]);
        assert_eq!(merge.deliver("a", 1), (Disposition::Passed, Some(2)));
        assert_eq!(merge.deliver("a", 2), (Disposition::Kept(None), None));
        assert_eq!(merge.0.give_back(merge.id("a"), false), [2]);
        assert_eq!(merge.deliver("a", 2), (Disposition::Passed, Some(2)), "it never reached the consumer");
    }

    #[test]
    fn copies_of_one_message_are_bounded() {
        let merge = Two::new(10);
        merge.deliver("a", 0);
        for copy in 1..=8 {
            assert_eq!(merge.deliver("a", copy).0, Disposition::Kept(None));
        }
        assert_eq!(merge.deliver("a", 9).0, Disposition::Kept(Some(1)));
    }

    #[test]
    fn complete_ids_expire_with_the_window_and_unsettled_ones_never() {
        let merge = Two::new(3);
        merge.deliver("held", 0);
        for id in ["a", "b", "c", "d"] {
            merge.process(id, &[0, 1]);
        }
        assert_eq!(merge.deliver("b", 1).0, Disposition::Late(1));
        assert_eq!(merge.deliver("a", 1).0, Disposition::Passed, "its place in the window was taken");
        assert_eq!(merge.deliver("held", 1).0, Disposition::Kept(None));
        assert!(merge.0.ids.lock().known.len() <= 3 + 2);
    }

    #[test]
    fn a_redelivered_id_does_not_expire_with_its_first_delivery() {
        let merge = Two::new(3);
        merge.deliver("a", 0);
        merge.0.give_back(merge.id("a"), true);
        for id in ["b", "a", "c"] {
            merge.process(id, &[0, 1]);
        }
        assert_eq!(merge.deliver("a", 1).0, Disposition::Late(1));
    }

    #[test]
    fn a_copy_that_was_given_back_is_awaited_again() {
        let merge = Two::new(1);
        merge.deliver("a", 0);
        merge.deliver("a", 1);
        merge.0.give_back(merge.id("a"), true);
        merge.process("a", &[0]);
        merge.process("b", &[0, 1]);
        assert_eq!(merge.deliver("a", 1).0, Disposition::Late(1));
    }

    /// How many copies of the second child are delivered again, if it always lags by so many messages.
    fn duplicates(merge: &Two, lag: usize) -> usize {
        let mut duplicates = 0;
        for number in 0..10 * lag {
            merge.process(&number.to_string(), &[0]);
            let Some(lagging) = number.checked_sub(lag) else { continue };
            if merge.deliver(&lagging.to_string(), 1).0 == Disposition::Passed {
                merge.0.settle(merge.id(&lagging.to_string()));
                duplicates += 1;
            }
        }
        duplicates
    }

    #[test]
    fn a_message_is_remembered_until_its_last_copy_within_a_bound() {
        assert_eq!(duplicates(&Two::new(10), 10 * WINDOWS), 0);
        assert!(duplicates(&Two::new(10), 30 * WINDOWS) > 0);
        let standby = Two(Merge::new(10, Matching::Id, ChildSet::default(), None));
        assert!(duplicates(&standby, 11) > 0, "no copy is awaited");
    }
}
