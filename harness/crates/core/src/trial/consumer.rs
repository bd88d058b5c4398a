//! A consumer: a task that receives, checks, records and acknowledges.
//!
//! Each message carries a *stamp*, which opens to an `Envelope`: its trial, producer, sequence number, due time and
//! checksum. The consumer's *ledger* lists which messages it got, for the verdict on delivery. The *recorder* holds the
//! latencies.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use queuebench_queue::{Acknowledge, Delivery, Queue, SubscribeError, SubscribeOptions, Subscriber};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::clocks::ConsumerClock;
use super::failed_consumers::FailedConsumers;
use super::first_receipts::FirstReceipts;
use super::phase::ReplySender;
use super::resubscribe::Resubscriber;
use super::{TrialConfig, TrialError, service};
use crate::clock::{self, Nanos};
use crate::envelope::{Envelope, Received, Stamp};
use crate::ledger::{ConsumerLedger, Unusual};
use crate::recorder::{Progress, ReceiveRecorder, RouteRecorder};

/// The most deliveries taken at once; a consumer does not wait for a batch to fill.
const BATCH: usize = 512;

/// Deliveries a consumer may hold unacknowledged. NATS drains a backlog fastest with pulls of 500 and some
/// thousands pending.
pub(super) const PREFETCH: usize = 4_096;

/// A consumer looks at its signals, and lets other tasks run, after so many batches in a row.
const BATCHES_BETWEEN_YIELDS: u32 = 16;

/// The pause before a consumer tries again to subscribe, or to publish a dead letter.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A consumer's ledger while it receives. Only the drain reads it too, and only when the consumer is idle.
#[derive(Clone)]
pub(super) struct SharedLedger(Arc<Mutex<ConsumerLedger>>);

impl SharedLedger {
    pub(super) fn new(ledger: ConsumerLedger) -> Self {
        Self(Arc::new(Mutex::new(ledger)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ConsumerLedger> {
        self.0.lock()
    }

    /// Takes the ledger out, and leaves an empty one in its place.
    pub(super) fn take(&self) -> ConsumerLedger {
        std::mem::replace(&mut self.lock(), ConsumerLedger::new(0, 0, 0))
    }
}

/// The recorder of one thread's consumers. Only that thread locks it.
pub(super) type SharedRecorder = Arc<Mutex<ReceiveRecorder>>;

/// What a consumer knows at its end, beside its ledger and what its thread has recorded.
#[derive(Debug, Default)]
pub(crate) struct Consumed {
    /// Acknowledgements that did not reach the backend.
    pub(super) failed_acks: u64,
    /// Present if it has watched a service.
    pub(super) of_service: Option<service::Seen>,
}

/// The results of one thread's consumers.
#[derive(Debug)]
pub(crate) struct ConsumerResult {
    pub(super) ledgers: Vec<ConsumerLedger>,
    pub(super) recorder: ReceiveRecorder,
    pub(super) failed_acks: u64,
    pub(super) of_service: Option<service::Seen>,
}

impl ConsumerResult {
    pub(super) fn new(ledgers: Vec<ConsumerLedger>, recorder: ReceiveRecorder, each: Vec<Consumed>) -> Self {
        let failed_acks = each.iter().map(|consumed| consumed.failed_acks).sum();
        let of_service = each.into_iter().find_map(|consumed| consumed.of_service);
        Self { ledgers, recorder, failed_acks, of_service }
    }
}

/// The parameters of a consumer.
pub(super) struct ConsumerSpec {
    pub(super) topic: u16,
    pub(super) group: u16,
    pub(super) index: u16,
    pub(super) ledger: SharedLedger,
    pub(super) recorder: SharedRecorder,
    /// Present in a trial that records gaps.
    pub(super) route: Option<RouteRecorder>,
    /// Present if another consumer of its group may get the same message.
    pub(super) first_receipts: Option<Arc<FirstReceipts>>,
    /// Present if producers have other clocks.
    pub(super) clock: Option<ConsumerClock>,
    /// True while consumers must not receive.
    pub(super) paused: watch::Receiver<bool>,
    /// Whether it subscribes only when it is first resumed.
    pub(super) starts_absent: bool,
    pub(super) stop: CancellationToken,
    /// When any consumer last received a message.
    pub(super) last_received: Arc<AtomicU64>,
    pub(super) resubscriber: Resubscriber,
    pub(super) failed_consumers: FailedConsumers,
}

impl ConsumerSpec {
    /// Records the end-to-end latency of a job that is done at `now`.
    pub(super) fn record_done(&self, message: &Envelope, now: Nanos) {
        self.recorder.lock().receive(message.phase.into(), message.due, now);
        self.ledger.lock().note_latency(message, message.due, now);
    }
}

/// Returns the options with which a consumer group subscribes. The group's name is unique to the trial and topic: Kafka
/// identifies groups by name alone, so unrelated consumers in a group of the same name would wait for each other.
pub fn subscription(trial_id: u64, topic: u16, group: u16) -> SubscribeOptions {
    let group = format!("qb-{trial_id:016x}-topic-{topic}-group-{group}");
    SubscribeOptions { group, prefetch: PREFETCH, acknowledge: Acknowledge::Explicit }
}

/// All that a consumer needs beside its queue.
pub(crate) struct ConsumerTask {
    pub(super) config: TrialConfig,
    pub(super) spec: ConsumerSpec,
    /// `done` counts the distinct intact messages of its group on its thread.
    pub(super) received: Arc<Progress>,
    pub(super) ready: ReplySender,
}

/// Runs one consumer: it subscribes, and receives whenever it is not paused, until the trial stops it. After a fault it
/// may subscribe again.
///
/// An error of the queue ends only this consumer. It is noted in `spec.failed_consumers`, and not returned.
pub(super) async fn run<Q: Queue>(queue: &Q, task: ConsumerTask) -> Result<Consumed, TrialError> {
    let ConsumerTask { config, mut spec, received, ready } = task;
    let options = subscription(config.trial_id, config.first_topic + spec.topic, spec.group);
    let subscribing = subscribe_at_start(queue, &options, &mut spec, config.profile.has_faults(), ready);
    let Some(mut subscriber) = Box::pin(subscribing).await? else { return Ok(Consumed::default()) };

    let mut receiver = Receiver {
        receipts: ReceiptRecorder {
            ledger: spec.ledger,
            recorder: spec.recorder,
            route: spec.route,
            first_receipts: spec.first_receipts,
            clock: spec.clock,
            stamp: config.profile.workload.stamp,
            trial_id: config.trial_id,
            notes_positions: config.profile.has_faults(),
        },
        paused: spec.paused,
        last_received: spec.last_received,
        received,
        failed_acks: 0,
    };
    let mut batch = Vec::new();
    while let Err(error) = receiver.receive(&mut subscriber, &mut batch, &spec.stop).await {
        if matches!(error, SubscribeError::Closed) {
            break;
        }
        // Each planned fault of a server excuses one broken subscription. Any further break ends the consumer.
        if !spec.resubscriber.use_allowance(&error) {
            let reason = error.to_string();
            spec.failed_consumers.note(TrialError::Subscribe {
                group: spec.group,
                consumer: spec.index,
                reason,
            })?;
            break;
        }
        drop(subscriber);
        let subscribing = Box::pin(spec.resubscriber.subscribe(|| queue.subscriber(options.clone())));
        subscriber = match spec.stop.run_until_cancelled(subscribing).await {
            Some(Ok(subscriber)) => subscriber,
            Some(Err(error)) => {
                spec.failed_consumers.note(error.into())?;
                break;
            }
            None => break,
        };
    }
    Ok(Consumed { failed_acks: receiver.failed_acks, of_service: None })
}

/// Makes a consumer's first subscription, and reports on `ready` that the load may begin. A consumer that the profile
/// makes absent at first only declares its group before it reports, and subscribes when it is resumed.
///
/// Returns `None` if the trial stops first, or if the queue refuses the subscription.
async fn subscribe_at_start<Q: Queue>(
    queue: &Q,
    options: &SubscribeOptions,
    spec: &mut ConsumerSpec,
    has_faults: bool,
    ready: ReplySender,
) -> Result<Option<Q::Subscriber>, TrialError> {
    // Holds `ready` if the report has to wait for the subscription.
    let mut ready_after_subscribing = None;
    if spec.starts_absent {
        let declared = queue.declare_group(&options.group).await;
        let _ = ready.send(declared.map_err(Into::into));
        tokio::select! {
            () = spec.stop.cancelled() => return Ok(None),
            _ = spec.paused.wait_for(|paused| !paused) => {}
        }
    } else {
        ready_after_subscribing = Some(ready);
    }

    let subscribing = async {
        if spec.starts_absent && has_faults {
            // A fault may have taken the server away meanwhile.
            spec.resubscriber.subscribe(|| queue.subscriber(options.clone())).await
        } else {
            queue.subscriber(options.clone()).await
        }
    };
    let Some(subscribed) = spec.stop.run_until_cancelled(subscribing).await else { return Ok(None) };
    if let Some(ready) = ready_after_subscribing {
        // An error that is sent here makes the coordinator fail the trial before the load begins.
        let _ = ready.send(match &subscribed {
            Ok(_) => Ok(()),
            Err(error) => Err(error.clone().into()),
        });
    }
    match subscribed {
        Ok(subscriber) => Ok(Some(subscriber)),
        Err(error) => {
            spec.failed_consumers.note(error.into())?;
            Ok(None)
        }
    }
}

/// The part of a consumer that runs for each batch.
struct Receiver {
    receipts: ReceiptRecorder,
    paused: watch::Receiver<bool>,
    last_received: Arc<AtomicU64>,
    received: Arc<Progress>,
    failed_acks: u64,
}

impl Receiver {
    /// Receives, records and acknowledges batches while the consumer is not paused. Returns at `stop`, or with the
    /// error that ends the subscription.
    async fn receive<S: Subscriber>(
        &mut self,
        subscriber: &mut S,
        batch: &mut Vec<S::Delivery>,
        stop: &CancellationToken,
    ) -> Result<(), SubscribeError> {
        let mut batches_since_yield = 0;
        let mut stopped = pin!(stop.cancelled());
        loop {
            let is_paused = *self.paused.borrow_and_update();
            // This future fails once the trial has dropped its end of the channel.
            let mut pause_changed = pin!(self.paused.changed());
            // The inner loop runs until the consumer is paused or resumed.
            let changed = loop {
                if is_paused {
                    tokio::select! {
                        () = &mut stopped => return Ok(()),
                        changed = &mut pause_changed => break changed,
                    }
                }
                batches_since_yield += 1;
                if batches_since_yield >= BATCHES_BETWEEN_YIELDS {
                    // A backend whose messages are always there would starve this runtime's other tasks, and the
                    // signals below.
                    batches_since_yield = 0;
                    tokio::select! {
                        biased;
                        () = &mut stopped => return Ok(()),
                        changed = &mut pause_changed => break changed,
                        () = tokio::task::yield_now() => {}
                    }
                }
                // Poll for messages first. Checking the signals costs more than a message, so they are checked only
                // when there is none.
                tokio::select! {
                    biased;
                    taken = subscriber.recv_batch(BATCH, batch) => taken?,
                    () = &mut stopped => return Ok(()),
                    changed = &mut pause_changed => break changed,
                };
                // Read the clock once for the whole batch.
                let now = clock::now();
                self.last_received.store(now, Ordering::Relaxed);
                let new_to_group = self.receipts.record(batch, now);
                // `ack_all` empties the batch, and returns how many acknowledgements failed.
                self.failed_acks += Delivery::ack_all(batch).await as u64;
                Progress::add(&self.received.done, new_to_group);
            };
            if changed.is_err() {
                return Ok(());
            }
        }
    }
}

/// Where a consumer records what it receives.
struct ReceiptRecorder {
    ledger: SharedLedger,
    recorder: SharedRecorder,
    route: Option<RouteRecorder>,
    first_receipts: Option<Arc<FirstReceipts>>,
    clock: Option<ConsumerClock>,
    stamp: Stamp,
    trial_id: u64,
    /// Tracking positions costs time and memory, and a log should change only after a fault.
    notes_positions: bool,
}

impl ReceiptRecorder {
    /// Checks and records a batch that arrived at `now`. Returns how many of its messages are intact and new to the
    /// consumer group.
    #[inline]
    fn record(&self, batch: &[impl Delivery], now: Nanos) -> u64 {
        let mut ledger = self.ledger.lock();
        let mut recorder = self.recorder.lock();
        let mut new_to_group = 0;
        for delivery in batch {
            let stamped = self.stamp.find(delivery.message());
            match stamped.open(self.trial_id) {
                Received::Intact(envelope) => {
                    if self.record_intact(&mut ledger, &mut recorder, delivery, &envelope, now) {
                        new_to_group += 1;
                    }
                }
                Received::Corrupted => {
                    // The trail keeps details of single messages, which the report shows as evidence.
                    ledger.count_corrupted();
                    ledger.trail.note_altered(stamped.head(), self.trial_id, now, delivery.position());
                }
                // A stray is a message that is not of this trial. One from another process that runs the same plan is
                // counted apart from those of other runs and programs.
                Received::Stray if Envelope::is_of_same_plan(stamped.head(), self.trial_id) => {
                    ledger.count_stray_of_same_plan()
                }
                Received::Stray => ledger.count_stray(),
            }
        }
        new_to_group
    }

    /// Enters an intact message into the ledger. Returns whether this is its first receipt in the consumer group. Only
    /// a first receipt has its latency recorded.
    #[inline(always)]
    fn record_intact(
        &self,
        ledger: &mut ConsumerLedger,
        recorder: &mut ReceiveRecorder,
        delivery: &impl Delivery,
        envelope: &Envelope,
        now: Nanos,
    ) -> bool {
        let Envelope { producer, key, sequence, phase, .. } = *envelope;
        if self.notes_positions
            && let Some(position) = delivery.position()
        {
            // Note which message the log has at this position, since a fault may change the log.
            ledger.note_log_position(position, envelope, delivery.redelivered());
        }
        let is_new_to_consumer = ledger.receive(producer, key, sequence, || delivery.redelivered());
        if !is_new_to_consumer {
            ledger.trail.note(envelope, Unusual::Repeated, now, delivery.position());
            return false;
        }
        // Without `first_receipts`, no other consumer of the group can have got the message.
        let is_new_to_group = match &self.first_receipts {
            Some(of_group) => of_group.note(producer, sequence),
            None => true,
        };
        if is_new_to_group {
            // A due time from another machine is converted to this machine's clock.
            let due = match &self.clock {
                Some(clock) => clock.due(envelope),
                None => envelope.due,
            };
            recorder.receive(usize::from(phase), due, now);
            ledger.note_latency(envelope, due, now);
            if let Some(route) = &self.route {
                // Note that this partition delivered now, so that gaps in its service can be found.
                route.note_success(delivery.partition(), due, now);
            }
        }
        if self.notes_positions && delivery.redelivered() {
            ledger.trail.note(envelope, Unusual::Redelivered, now, delivery.position());
        }
        is_new_to_group
    }
}
