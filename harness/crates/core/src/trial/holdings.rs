//! Finds out which messages each child of a composite holds.
//!
//! Consumers get each message once, so the ledger cannot see that one copy is missing. Here every copy counts. A child
//! holds a message if it has delivered it.
//!
//! A *composite* is a queue that writes each message to several other queues, its *children*, and merges their copies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use queuebench_model::Holding;
use queuebench_queue::composite::{ChildSet, CopyWatcher};
use queuebench_queue::message::MessageId;
use queuebench_queue::{ClientErrors, DepthError, ErrorDetails as _, Queue, RejectReason, SingleQueue};
use tokio::time::{sleep, timeout};

use super::arrival::RECOVERY;
use super::drain::QUEUE_POLL_INTERVAL;
use super::{Topic, TrialConfig};
use crate::envelope::read_message_id;
use crate::ledger::SeqSet;

/// How long a child may be silent before it delivers messages that it has stored without an answer in time.
const QUIET: Duration = Duration::from_secs(1);
/// The least time to wait for a child, so that an empty one can prove its loss.
const LEAST_WAIT: Duration = RECOVERY.saturating_add(Duration::from_secs(5));

/// The sequences of each producer.
#[derive(Default)]
struct Messages(BTreeMap<u16, SeqSet>);

impl Messages {
    fn insert(&mut self, (producer, sequence): (u16, u64)) {
        self.0.entry(producer).or_default().insert(sequence);
    }

    fn add_all(&mut self, other: &Self) {
        for (producer, sequences) in &other.0 {
            self.0.entry(*producer).or_default().absorb(sequences);
        }
    }

    fn count(&self) -> u64 {
        self.0.values().map(SeqSet::len).sum()
    }

    /// How many of these messages `other` does not have.
    fn count_without(&self, other: &Self) -> u64 {
        let mut count = 0;
        for (producer, own) in &self.0 {
            count += match other.0.get(producer) {
                Some(theirs) => own.len_without(theirs),
                None => own.len(),
            };
        }
        count
    }
}

/// Producers and consumers each lock only their own side.
#[derive(Default)]
struct Child {
    name: String,
    acknowledged: Mutex<Messages>,
    delivered: Mutex<Messages>,
    forgotten: AtomicU64,
    /// Whether nothing more will come from it.
    is_exhausted: Mutex<bool>,
}

impl Child {
    /// How many messages it has acknowledged and not delivered.
    fn missing(&self) -> u64 {
        self.acknowledged.lock().count_without(&self.delivered.lock())
    }
}

/// What the children of a trial's composites have acknowledged and delivered, over all topics.
pub(super) struct Holdings {
    trial_id: u64,
    children: Vec<Child>,
}

impl CopyWatcher for Holdings {
    fn stored(&self, id: &MessageId, acknowledged_by: ChildSet) {
        let Some(message) = read_message_id(id.as_str(), self.trial_id) else { return };
        for child in acknowledged_by.iter() {
            self.children[child].acknowledged.lock().insert(message);
        }
    }

    fn delivered(&self, id: &MessageId, child: usize) {
        if let Some(message) = read_message_id(id.as_str(), self.trial_id) {
            self.children[child].delivered.lock().insert(message);
        }
    }

    fn forgot(&self, missing: ChildSet) {
        for child in missing.iter() {
            self.children[child].forgotten.fetch_add(1, Relaxed);
        }
    }
}

impl Holdings {
    /// Begins to watch which copies the children acknowledge and deliver. Returns `None` unless the queues are
    /// composites. Call it before they have clients.
    pub(super) fn watch(topics: &[Arc<dyn Topic>], config: &TrialConfig) -> Option<Arc<Self>> {
        let names = topics.first()?.composite()?.children();
        let children = names.map(|name| Child { name: name.to_owned(), ..Child::default() }).collect();
        let holdings = Arc::new(Self { trial_id: config.trial_id, children });
        for composite in topics.iter().filter_map(|topic| topic.composite()) {
            // A trial's message ids are unique, so the composite need not add marks of its own to match the copies.
            composite.expect_unique_ids();
            composite.watch_copies(Arc::clone(&holdings) as _);
        }
        Some(holdings)
    }

    /// Waits until each child has delivered what it holds. The trial's own drain has waited only for the first copy of
    /// each message. `left` is what remains of the drain deadline, but the children get at least `LEAST_WAIT`.
    pub(super) async fn drain(&self, topics: &[Arc<dyn Topic>], left: Duration) {
        let children = (0..self.children.len()).map(|child| self.drain_child(topics, child));
        // A child that is late stays marked as not exhausted.
        let _ = timeout(left.max(LEAST_WAIT), join_all(children)).await;
    }

    /// Waits until nothing more will come from a child, and marks it as exhausted.
    ///
    /// That is so if it has delivered every known message, or has delivered all that it acknowledged and fallen silent,
    /// or has been silent and empty for as long as a recovery may take.
    async fn drain_child(&self, topics: &[Arc<dyn Topic>], index: usize) {
        let child = &self.children[index];
        let mut delivered = child.delivered.lock().count();
        let mut quiet_since = Instant::now();
        let mut empty_since = Instant::now();
        while !self.has_everything(index) {
            let count = child.delivered.lock().count();
            if count != delivered {
                delivered = count;
                quiet_since = Instant::now();
            }
            if child.missing() == 0 {
                if quiet_since.elapsed() >= QUIET {
                    break;
                }
            } else if !is_empty(topics, index).await {
                empty_since = Instant::now();
            } else if quiet_since.max(empty_since).elapsed() >= RECOVERY {
                break;
            }
            sleep(QUEUE_POLL_INTERVAL).await;
        }
        *child.is_exhausted.lock() = true;
    }

    /// Whether a child has delivered all that any child has acknowledged or delivered.
    fn has_everything(&self, index: usize) -> bool {
        let mut all = self.delivered_by_others(index);
        for child in &self.children {
            all.add_all(&child.acknowledged.lock());
        }
        all.count_without(&self.children[index].delivered.lock()) == 0
    }

    /// Returns the messages that the children other than the one at `index` have delivered.
    fn delivered_by_others(&self, index: usize) -> Messages {
        let mut all = Messages::default();
        for (other, child) in self.children.iter().enumerate() {
            if other != index {
                all.add_all(&child.delivered.lock());
            }
        }
        all
    }

    /// Returns the counts of each child, or an empty list if no child has seen a message with an id of this trial.
    pub(super) fn count(&self, topics: &[Arc<dyn Topic>]) -> Vec<Holding> {
        let all: Vec<Holding> =
            (0..self.children.len()).map(|index| self.count_child(topics, index)).collect();
        if all.iter().all(|child| child.holds + child.missing == 0) { Vec::new() } else { all }
    }

    /// Counts the messages that the child at `index` holds, lacks and has refused, over all topics.
    fn count_child(&self, topics: &[Arc<dyn Topic>], index: usize) -> Holding {
        let child = &self.children[index];
        let of_others = self.delivered_by_others(index);
        let missing = child.missing();
        let delivered = child.delivered.lock();
        let errors: ClientErrors = child_queues(topics, index).map(Queue::client_errors).sum();
        let reasons =
            [RejectReason::Full, RejectReason::Refused, RejectReason::TooLarge, RejectReason::NotSent];
        Holding {
            lacks: of_others.count_without(&delivered),
            rejected: child_queues(topics, index).map(|queue| queue.statistics().rejected).sum(),
            rejection: reasons.into_iter().find_map(|reason| errors.rejection(reason)).map(str::to_owned),
            child: child.name.clone(),
            holds: delivered.count(),
            alone: delivered.count_without(&of_others),
            missing,
            is_read_to_end: *child.is_exhausted.lock(),
            // `witness::add_findings` fills this in, if the trial has a control queue.
            lost_of_witness: 0,
            forgotten: child.forgotten.load(Relaxed),
        }
    }
}

/// The queue of one child in each topic.
fn child_queues(topics: &[Arc<dyn Topic>], child: usize) -> impl Iterator<Item = &SingleQueue> {
    topics.iter().filter_map(move |topic| topic.composite()?.child_queues().nth(child))
}

/// Whether this child of each topic says that it has nothing left, or that its queue is gone.
async fn is_empty(topics: &[Arc<dyn Topic>], child: usize) -> bool {
    for queue in child_queues(topics, child) {
        let is_empty = match queue.depth_or_gone().await {
            Ok(depth) => depth.total() == Some(0),
            Err(error) => matches!(error, DepthError::Gone { .. }),
        };
        if !is_empty {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::message_id;

    const TRIAL: u64 = 7;

    fn id(trial: u64, sequence: u64) -> MessageId {
        String::from_utf8(message_id(trial, 1, sequence).to_vec()).unwrap().into()
    }

    #[test]
    fn a_copy_that_a_child_never_got_differs_from_one_that_it_lost() {
        let holdings = Holdings { trial_id: TRIAL, children: vec![Child::default(), Child::default()] };
        for sequence in 0..10 {
            holdings.delivered(&id(TRIAL, sequence), 0);
            // The second child was down for three messages, and lost two more.
            if sequence >= 3 {
                holdings.children[1].acknowledged.lock().insert((1, sequence));
            }
            if sequence >= 5 {
                holdings.delivered(&id(TRIAL, sequence), 1);
                holdings.delivered(&id(TRIAL, sequence), 1);
            }
        }
        holdings.delivered(&id(TRIAL + 1, 0), 1);

        let counts: Vec<_> = holdings
            .count(&[])
            .iter()
            .map(|child| [child.holds, child.alone, child.missing, child.lacks])
            .collect();
        assert_eq!(counts, [[10, 5, 0, 0], [5, 0, 2, 5]]);
        assert!(holdings.has_everything(0) && !holdings.has_everything(1));
    }
}
