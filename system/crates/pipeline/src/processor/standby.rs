//! Lets several processors over a composite process each message once.
//!
//! Each child hands a message to a processor of its own choice, and the processors share no memory. So the publisher
//! decides: one child owns the message, and the others get a standby copy that names the owner. A processor drops a
//! standby copy once the owner has delivered that far, and processes it if the owner has failed since it was sent. A copy
//! that names no owner is always processed.
//!
//! While a deployment changes the order of its children, copies name either child as their owner. A child waits only
//! for one that comes before it, because two children that wait for each other would both stand still.
//!
//! Progress is told by the publishers' wall clocks. Clocks that differ drop standby copies early or late; they lose
//! nothing that the owner keeps.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use queuebench_queue::Delivery;
use queuebench_queue::composite::Mark;
use queuebench_queue::message::Message;

/// The header with the time of publishing, in Unix milliseconds.
const SENT: &[u8] = b"x-sent-ms";
/// The header of a standby copy, with the owner's name.
const OWNER: &[u8] = b"x-standby-for";
/// A standby copy of this age is dropped while its owner is up. It holds up the messages behind it, and a processor
/// without a partition of the owner sees no progress under load.
const MAX_WAIT_MS: u64 = 5 * 60 * 1_000;
/// How often a waiting copy is judged again. A memory queue must not fill in this time.
const RECHECK: Duration = Duration::from_millis(20);

/// Stamps a message with the time.
pub(super) fn stamp(message: &mut Message) {
    message.headers.push((Bytes::from_static(SENT), Progress::now_ms().to_string().into()));
}

/// The copy of a stamped message for a child other than `owner`.
pub(super) fn copy_for_standby(message: &Message, owner: &str) -> Message {
    let mut copy = message.clone();
    copy.headers.push((Bytes::from_static(OWNER), Bytes::copy_from_slice(owner.as_bytes())));
    copy
}

/// Gives a copy an id of its own, for a broker that drops a repeated id. That broker then drops only a retry. It keeps a
/// second message, and also the owner's copy of a message whose standby copy it has.
pub(super) fn make_id_unique(copy: &mut Message, mark: &Mark) {
    let role = if header(copy, OWNER).is_some() { "standby" } else { "owned" };
    copy.id = format!("{}-{mark}-{role}", copy.id).into();
}

/// Takes a copy's headers away. If it becomes a dead letter and is sent again, it then does not pass for a standby copy.
pub(super) fn restore(copy: &mut Message) {
    copy.headers.retain(|(name, _)| name != SENT && name != OWNER);
}

fn header<'m>(message: &'m Message, name: &[u8]) -> Option<&'m [u8]> {
    message.headers.iter().find(|(known, _)| known == name).map(|(_, value)| &value[..])
}

fn sent_ms(message: &Message) -> Option<u64> {
    std::str::from_utf8(header(message, SENT)?).ok()?.parse().ok()
}

/// How far one child has delivered its own messages, as this processor sees it.
#[derive(Debug)]
pub(super) struct Progress {
    name: String,
    /// Whether a delivery counts only after a probe. A new queue of the same name delivers later messages too, without
    /// having delivered those of the lost one.
    needs_probe: bool,
    seen: watch::Sender<Seen>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    is_up: bool,
    /// The child has delivered what was sent until this time.
    passed_ms: u64,
    /// The same, but no probe has confirmed it yet.
    delivered_ms: u64,
    /// The child may have lost what was sent until this time.
    doubted_ms: u64,
    reconnects: u64,
}

impl Progress {
    pub(super) fn new(name: &str, needs_probe: bool) -> Self {
        Self { name: name.to_owned(), needs_probe, seen: watch::Sender::default() }
    }

    pub(super) fn now_ms() -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
    }

    /// Notes the child's health. `was_known` is false for the first attempt to open it, which ends no outage.
    pub(super) fn set_up(&self, is_up: bool, was_known: bool) {
        self.seen.send_modify(|seen| {
            if was_known {
                seen.doubted_ms = Self::now_ms();
            }
            seen.is_up = is_up;
        });
    }

    /// Notes the delivery of a message that was sent at `time_ms`.
    fn delivered(&self, time_ms: u64, reconnects: u64) {
        if !self.needs_probe {
            return self.passed(time_ms, reconnects);
        }
        // No waiting copy has to be judged again.
        self.seen.send_if_modified(|seen| {
            seen.delivered_ms = seen.delivered_ms.max(time_ms.min(Self::now_ms()));
            false
        });
    }

    /// What a probe that begins now confirms.
    pub(super) fn delivered_ms(&self) -> u64 {
        self.seen.borrow().delivered_ms
    }

    /// Notes that the child has delivered until `time_ms`. A new count of `reconnects` reveals an outage between probes.
    pub(super) fn passed(&self, time_ms: u64, reconnects: u64) {
        self.seen.send_modify(|seen| {
            let now = Self::now_ms();
            if reconnects > std::mem::replace(&mut seen.reconnects, reconnects) {
                seen.doubted_ms = now;
            }
            seen.passed_ms = seen.passed_ms.max(time_ms.min(now));
        });
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Process,
    Drop,
    Wait,
}

impl Seen {
    /// What to do with a standby copy of this owner.
    fn verdict(&self, sent_ms: u64, now_ms: u64) -> Verdict {
        if !self.is_up || sent_ms <= self.doubted_ms {
            Verdict::Process
        } else if sent_ms <= self.passed_ms || sent_ms.abs_diff(now_ms) > MAX_WAIT_MS {
            Verdict::Drop
        } else {
            Verdict::Wait
        }
    }
}

/// The children of a composite, as one of them sees them.
#[derive(Clone)]
pub(super) struct Siblings {
    /// In the order of preference.
    pub(super) all: Arc<[Arc<Progress>]>,
    /// The child's own place among them.
    pub(super) own: usize,
}

/// Takes the standby copies out of one child's deliveries. Holds at most one batch.
pub(super) struct StandbyFilter<D> {
    siblings: Siblings,
    held: VecDeque<D>,
}

impl<D: Delivery> StandbyFilter<D> {
    pub(super) fn new(siblings: Siblings) -> Self {
        Self { siblings, held: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Takes a batch, and notes this child's own progress.
    pub(super) fn add(&mut self, arrived: &mut Vec<D>, reconnects: u64) {
        let owned = arrived.iter().map(D::message).filter(|message| header(message, OWNER).is_none());
        if let Some(newest) = owned.filter_map(sent_ms).max() {
            self.siblings.all[self.siblings.own].delivered(newest, reconnects);
        }
        self.held.extend(arrived.drain(..));
    }

    /// Appends up to `max` deliveries that must be processed, and returns their number. Returns 0 once none is held.
    /// A copy that would wait is dropped unless `may_wait`, and goes back to the child after `stop`.
    pub(super) async fn pass(
        &mut self,
        max: usize,
        into: &mut Vec<D>,
        stop: &CancellationToken,
        may_wait: impl Fn() -> bool,
    ) -> usize {
        let mut count = 0;
        while count < max {
            let Some(next) = self.held.pop_front() else { break };
            let Some((sent_ms, place)) = self.owner_of(next.message()) else {
                into.push(next);
                count += 1;
                continue;
            };
            let mut owner = self.siblings.all[place].seen.subscribe();
            let verdict = match owner.borrow_and_update().verdict(sent_ms, Progress::now_ms()) {
                Verdict::Wait if place > self.siblings.own => Verdict::Drop,
                verdict => verdict,
            };
            match verdict {
                Verdict::Process => {
                    into.push(next);
                    count += 1;
                }
                Verdict::Wait if may_wait() && stop.is_cancelled() => drop(next),
                Verdict::Wait if may_wait() => {
                    self.held.push_front(next);
                    if count > 0 {
                        break;
                    }
                    // Whatever ends the wait, the copy is judged again.
                    let _ = stop.run_until_cancelled(tokio::time::timeout(RECHECK, owner.changed())).await;
                }
                Verdict::Wait | Verdict::Drop => {
                    if let Err(error) = next.ack().await {
                        tracing::debug!(%error, "cannot acknowledge a standby copy; the child will redeliver it");
                    }
                }
            }
        }
        count
    }

    /// The time of a standby copy, and its owner's place. `None` also if this processor does not read that owner.
    fn owner_of(&self, message: &Message) -> Option<(u64, usize)> {
        let name = header(message, OWNER)?;
        let place = self.siblings.all.iter().position(|owner| owner.name.as_bytes() == name);
        Some((sent_ms(message)?, place.filter(|place| *place != self.siblings.own)?))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use queuebench_queue::{
        Acknowledge, Memory, MemoryConfig, Producer, Queue, SubscribeOptions, Subscriber,
    };

    use super::*;

    fn children(names: [&str; 2]) -> Arc<[Arc<Progress>]> {
        let all = names.map(|name| Arc::new(Progress::new(name, true)));
        for child in &all {
            child.set_up(true, false);
        }
        all.into()
    }

    #[tokio::test]
    async fn a_copy_from_before_a_change_of_order_is_neither_processed_nor_waited_for() {
        let queue = Memory::<Message>::open(MemoryConfig::default()).unwrap();
        let options = SubscribeOptions { group: "g".into(), prefetch: 8, acknowledge: Acknowledge::Explicit };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let mut stamped = Message::new("standby");
        stamp(&mut stamped);
        let producer = Producer::open(&queue, 8).await.unwrap();
        producer.publish(copy_for_standby(&stamped, "nats")).await.unwrap().await;

        let mut filter = StandbyFilter::new(Siblings { all: children(["kafka", "nats"]), own: 0 });
        filter.add(&mut vec![subscriber.recv().await.unwrap()], 0);
        let stop = CancellationToken::new();
        assert_eq!(filter.pass(8, &mut Vec::new(), &stop, || true).now_or_never(), Some(0));
        assert_eq!(queue.statistics().acked, 1);
    }

    #[test]
    fn a_copy_is_processed_only_if_its_owner_has_failed_since_it_was_sent() {
        let owner = Seen { is_up: true, passed_ms: 200, doubted_ms: 100, ..Seen::default() };
        assert_eq!(owner.verdict(100, 300), Verdict::Process);
        assert_eq!(owner.verdict(200, 300), Verdict::Drop);
        assert_eq!(owner.verdict(201, 300), Verdict::Wait);
        assert_eq!(owner.verdict(201, 202 + MAX_WAIT_MS), Verdict::Drop);
        assert_eq!(Seen { is_up: false, ..owner }.verdict(200, 300), Verdict::Process);
    }

    #[tokio::test]
    async fn a_copy_outlasts_an_owner_that_comes_back_empty() {
        let queue = Memory::<Message>::open(MemoryConfig::default()).unwrap();
        let options = SubscribeOptions { group: "g".into(), prefetch: 8, acknowledge: Acknowledge::Explicit };
        let mut subscriber = queue.subscriber(options).await.unwrap();
        let producer = Producer::open(&queue, 8).await.unwrap();
        let mut stamped = Message::new("standby");
        stamp(&mut stamped);
        for message in [Message::new("foreign"), copy_for_standby(&stamped, "nats")] {
            producer.publish(message).await.unwrap().await;
        }
        let all = children(["nats", "kafka"]);
        let owner = Arc::clone(&all[0]);
        let mut filter = StandbyFilter::new(Siblings { all, own: 1 });
        let mut arrived = vec![subscriber.recv().await.unwrap(), subscriber.recv().await.unwrap()];
        filter.add(&mut arrived, 0);

        let stop = CancellationToken::new();
        let mut passed = Vec::new();
        assert_eq!(filter.pass(8, &mut passed, &stop, || true).await, 1);
        assert_eq!(
            filter.pass(8, &mut passed, &stop, || true).now_or_never(),
            None,
            "the owner has a backlog"
        );
        owner.delivered(Progress::now_ms(), 0);
        assert_eq!(
            filter.pass(8, &mut passed, &stop, || true).now_or_never(),
            None,
            "the later message may come from a new stream"
        );
        owner.passed(Progress::now_ms(), 1);
        assert_eq!(filter.pass(8, &mut passed, &stop, || true).await, 1);
        let payloads: Vec<_> = passed.iter().map(|delivery| delivery.message().payload.clone()).collect();
        assert_eq!(payloads, ["foreign", "standby"]);
    }
}
