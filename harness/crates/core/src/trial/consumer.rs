//! A consumer: a task that receives, checks, records and acknowledges.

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

    /// Leaves a ledger without receipts.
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
    pub(super) absent: bool,
    pub(super) stop: CancellationToken,
    /// When any consumer last received a message.
    pub(super) last_received: Arc<AtomicU64>,
    pub(super) resubscriber: Resubscriber,
    pub(super) failed: FailedConsumers,
}

impl ConsumerSpec {
    /// Records that a job is done at `now`.
    pub(super) fn record_done(&self, message: &Envelope, now: Nanos) {
        self.recorder.lock().receive(message.phase.into(), message.due, now);
        self.ledger.lock().latencies.note(message.phase, message.due, now);
    }
}

/// The subscription of a group, with a name unique to the trial and topic. Kafka identifies groups by name alone, so
/// unrelated consumers in a group of the same name would wait for each other.
pub fn subscription(trial_id: u64, topic: u16, group: u16) -> SubscribeOptions {
    let group = format!("qb-{trial_id:016x}-topic-{topic}-group-{group}");
    SubscribeOptions { group, prefetch: PREFETCH, acknowledge: Acknowledge::Explicit }
}

/// All that a consumer needs beside its queue.
pub(crate) struct ConsumerTask {
    pub(super) trial: TrialConfig,
    pub(super) spec: ConsumerSpec,
    /// `done` counts the distinct intact messages of its group on its thread.
    pub(super) received: Arc<Progress>,
    pub(super) ready: ReplySender,
}

pub(super) async fn work<Q: Queue>(queue: &Q, task: ConsumerTask) -> Result<Consumed, TrialError> {
    let ConsumerTask { trial, spec, received, ready } = task;
    let options = subscription(trial.trial_id, trial.first_topic + spec.topic, spec.group);
    let ConsumerSpec {
        group,
        index,
        ledger,
        recorder,
        route,
        first_receipts,
        clock,
        mut paused,
        absent,
        stop,
        last_received,
        mut resubscriber,
        failed,
        ..
    } = spec;
    let mut ready = Some(ready);
    if absent {
        let declared = queue.declare_group(&options.group).await;
        let _ = ready.take().map(|ready| ready.send(declared.map_err(Into::into)));
        tokio::select! {
            () = stop.cancelled() => return Ok(Consumed::default()),
            _ = paused.wait_for(|paused| !paused) => {}
        }
    }
    let subscribe = || queue.subscriber(options.clone());
    let subscribing = Box::pin(async {
        if absent && trial.profile.has_faults() {
            resubscriber.subscribe(subscribe).await
        } else {
            subscribe().await
        }
    });
    let mut subscriber = match stop.run_until_cancelled(subscribing).await {
        Some(Ok(subscriber)) => subscriber,
        Some(Err(error)) => {
            // Before the load, the coordinator fails the trial with this error.
            let _ = ready.map(|ready| ready.send(Err(error.clone().into())));
            failed.note(error.into())?;
            return Ok(Consumed::default());
        }
        None => return Ok(Consumed::default()),
    };
    let _ = ready.map(|ready| ready.send(Ok(())));
    let mut batch = Vec::new();
    let receipts = Receipts {
        ledger,
        recorder,
        route,
        first_receipts,
        clock,
        stamp: trial.profile.stamp(),
        trial_id: trial.trial_id,
        follows_log: trial.profile.has_faults(),
    };
    let mut failed_acks = 0;
    let mut since_yield = 0;
    let mut stopped = pin!(stop.cancelled());
    'pauses: loop {
        if *paused.borrow_and_update() {
            tokio::select! {
                () = &mut stopped => break,
                changed = paused.changed() => if changed.is_err() { break } else { continue },
            }
        }
        let mut changed = pin!(paused.changed());
        loop {
            since_yield += 1;
            if since_yield >= 16 {
                // A backend whose messages are always there would starve this runtime's other tasks, and the
                // signals below.
                since_yield = 0;
                tokio::select! {
                    biased;
                    () = &mut stopped => break 'pauses,
                    changed = &mut changed => if changed.is_err() { break 'pauses } else { continue 'pauses },
                    () = tokio::task::yield_now() => {}
                }
            }
            // Poll for messages first. Checking the signals costs more than a message, so they are checked only when
            // there is none.
            let taken = tokio::select! {
                biased;
                taken = subscriber.recv_batch(BATCH, &mut batch) => taken,
                () = &mut stopped => break 'pauses,
                changed = &mut changed => if changed.is_err() { break 'pauses } else { continue 'pauses },
            };
            match taken {
                Ok(_) => {}
                Err(SubscribeError::Closed) => break 'pauses,
                Err(error) if resubscriber.forgives(&error) => {
                    drop(subscriber);
                    let subscribing = Box::pin(resubscriber.subscribe(subscribe));
                    subscriber = match stop.run_until_cancelled(subscribing).await {
                        Some(Ok(subscriber)) => subscriber,
                        Some(Err(error)) => {
                            failed.note(error.into())?;
                            break 'pauses;
                        }
                        None => break 'pauses,
                    };
                    continue 'pauses;
                }
                Err(error) => {
                    failed.note(TrialError::Subscribe {
                        group,
                        consumer: index,
                        reason: error.to_string(),
                    })?;
                    break 'pauses;
                }
            }
            // Read the clock once for the whole batch.
            let now = clock::now();
            last_received.store(now, Ordering::Relaxed);
            let fresh = receipts.record(&batch, now);
            failed_acks += Delivery::ack_all(&mut batch).await as u64;
            Progress::add(&received.done, fresh);
        }
    }
    Ok(Consumed { failed_acks, of_service: None })
}

/// Where a consumer records what it receives.
struct Receipts {
    ledger: SharedLedger,
    recorder: SharedRecorder,
    route: Option<RouteRecorder>,
    first_receipts: Option<Arc<FirstReceipts>>,
    clock: Option<ConsumerClock>,
    stamp: Stamp,
    trial_id: u64,
    /// Tracking positions costs time and memory, and a log should change only after a fault.
    follows_log: bool,
}

impl Receipts {
    /// Returns how many messages of the batch no consumer of the group had before.
    #[inline]
    fn record(&self, batch: &[impl Delivery], now: Nanos) -> u64 {
        let mut ledger = self.ledger.lock();
        let mut recorder = self.recorder.lock();
        let mut fresh = 0;
        for delivery in batch {
            let stamped = self.stamp.find(delivery.message());
            match stamped.open(self.trial_id) {
                Received::Whole(envelope) => {
                    let Envelope { producer, key, sequence, .. } = envelope;
                    if self.follows_log
                        && let Some(position) = delivery.position()
                    {
                        ledger.read_at(position, &envelope, delivery.redelivered());
                    }
                    if ledger.receive(producer, key, sequence, || delivery.redelivered()) {
                        if self.first_receipts.as_ref().is_none_or(|group| group.note(producer, sequence)) {
                            fresh += 1;
                            let due = self.clock.as_ref().map_or(envelope.due, |clock| clock.due(&envelope));
                            recorder.receive(usize::from(envelope.phase), due, now);
                            ledger.latencies.note(envelope.phase, due, now);
                            if let Some(route) = &self.route {
                                route.serve(delivery.partition(), due, now);
                            }
                        }
                        if self.follows_log && delivery.redelivered() {
                            ledger.trail.note(&envelope, Unusual::Redelivered, now, delivery.position());
                        }
                    } else {
                        ledger.trail.note(&envelope, Unusual::Repeated, now, delivery.position());
                    }
                }
                Received::Corrupted => {
                    ledger.corrupted_one();
                    ledger.trail.note_altered(stamped.head(), self.trial_id, now, delivery.position());
                }
                Received::Stray if Envelope::is_of_same_plan(stamped.head(), self.trial_id) => {
                    ledger.stray_of_same_plan()
                }
                Received::Stray => ledger.stray_one(),
            }
        }
        fresh
    }
}
