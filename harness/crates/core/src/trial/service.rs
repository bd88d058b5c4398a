//! The one consumer of a trial with a service. It receives nothing, and records what the service has done.
//!
//! With results, a message is done when its result comes. Otherwise it is done when the group has passed it.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use queuebench_model::histograms::new_histogram;
use queuebench_model::{Doubt, Latency, ServiceFigures, Trial, ViolationKind, Watched};
use queuebench_queue::service::Sight;

use super::consumer::{ConsumerResult, ConsumerTask, SharedLedger};
use crate::client::service::{Passed, Sent, Service};
use crate::clock::{self, Nanos};
use crate::profile::Profile;
use crate::recorder::{Progress, ReceiveRecorder};

mod group;
mod results;

/// What the observers have seen beyond the ledger and the latencies.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    figures: ServiceFigures,
    /// By phase. Empty unless the latencies are those of the group.
    earliest: Vec<Histogram<u64>>,
    hides_work: bool,
    /// Why the group could not be seen at the end, or why results may have passed unseen.
    blind: Option<String>,
    /// Whether the broker removed messages before the service got them.
    has_removed: bool,
    done: u64,
    /// When we last saw the service done with a message, and when we stopped watching.
    last_done: Nanos,
    ended: Nanos,
}

/// Where the observers record.
struct Records {
    ledger: SharedLedger,
    recorder: ReceiveRecorder,
    received: Arc<Progress>,
    last_received: Arc<AtomicU64>,
    seen: Seen,
}

impl Records {
    /// The service was done with a message, as we saw at `now`.
    fn finish(&mut self, message: Sent, now: Nanos) {
        self.ledger.lock().receive(message.producer, 0, message.sequence, || false);
        self.recorder.receive(message.phase.into(), message.due, now);
        self.last_received.store(now, Ordering::Relaxed);
        Progress::add(&self.received.done, 1);
        self.seen.done += 1;
        self.seen.last_done = now;
    }

    /// The backlog follows the likely times, and the latencies the two bounds.
    fn pass(&mut self, mut passed: Vec<Passed>, now: Nanos) {
        passed.sort_by_key(|one| one.likely);
        for Passed { message, earliest, likely } in passed {
            let phase = usize::from(message.phase);
            self.recorder.take(phase, message.due, likely);
            self.seen.earliest[phase].saturating_record(earliest.saturating_sub(message.due).max(1));
            self.finish(message, now);
        }
    }
}

pub(super) async fn run(service: &Service, task: ConsumerTask) -> ConsumerResult {
    let ConsumerTask { trial, spec, received, ready } = task;
    let observers = std::mem::take(&mut *service.observers.lock());
    let mut seen = Seen::default();
    if let Some((group, _)) = observers.group.as_ref().filter(|_| observers.results.is_none()) {
        seen.earliest = trial.profile.phases.iter().map(|_| new_histogram()).collect();
        seen.hides_work = group.sight() == Sight::Deliveries;
    }
    let records = RefCell::new(Records {
        ledger: spec.ledger,
        recorder: spec.recorder,
        received,
        last_received: spec.last_received,
        seen,
    });
    let watching = async {
        if let Some((group, first)) = observers.group {
            group::watch(service, group, &first, &records).await;
        }
    };
    let reading = async {
        if let Some(results) = observers.results {
            results::read(service, results, &records, &spec.stop).await;
        }
    };
    let _ = ready.send(Ok(()));
    tokio::join!(spec.stop.run_until_cancelled(watching), reading);

    let Records { ledger, recorder, seen, .. } = records.into_inner();
    let mut ledger = ledger.take();
    ledger.forget_order();
    ConsumerResult {
        ledger,
        recorder,
        failed_acks: 0,
        of_service: Some(Seen { ended: clock::now(), ..seen }),
    }
}

impl Seen {
    /// Adds the figures to a trial that has its verdict, and says in the service's terms what is open.
    pub(super) fn describe(self, trial: &mut Trial, service: &Service, profile: &Profile) {
        for (phase, earliest) in trial.phases.iter_mut().zip(&self.earliest) {
            phase.watched = Some(Watched {
                earliest_us: Latency::from_nanoseconds(earliest),
                hides_work: self.hides_work,
            });
        }
        let acknowledged = trial.delivery.acknowledged;
        let missing = trial.delivery.lost;
        let was_lost = trial.violation_kinds.contains(&ViolationKind::Lost);
        trial.withdraw_violations(|kind| kind == ViolationKind::Lost);
        if self.has_removed {
            trial.not_received += std::mem::take(&mut trial.delivery.lost);
            trial.set_not_verified(
                "its broker removed messages before it got them, as a limit on length or age does",
            );
        } else if let Some(blind) = self.blind.as_ref().filter(|_| missing + trial.not_received > 0) {
            trial.not_received += std::mem::take(&mut trial.delivery.lost);
            trial.doubt = Some(Doubt::Unreadable(blind.clone()));
            trial.set_not_verified(format!(
                "we could not see what became of {} messages: {blind}",
                trial.not_received
            ));
        } else if trial.lacks_messages() {
            let when = match trial.doubt {
                Some(Doubt::Unsettled(_)) => {
                    format!("{} after the load (`drain_deadline`)", profile.drain_deadline)
                }
                _ => "when the trial ended".to_owned(),
            };
            trial.set_not_verified(format!(
                "it was not done with {} of {acknowledged} messages {when}",
                trial.not_received
            ));
        } else if was_lost {
            let timeout = service.config.timeout;
            let results = service.config.results.as_deref().unwrap_or_default();
            let sentence =
                format!("{missing} messages had no result in `{results}`, after {timeout} without any");
            trial.add_violation(ViolationKind::Lost, sentence);
        }

        let mut figures = self.figures;
        let mut has_stopped = false;
        if let Some(results) = figures.results.as_mut().filter(|_| was_lost) {
            results.missing_at_end = service.under_way.missing_at_end();
            has_stopped = results.missing_at_end > 0;
        }
        if let Some(load) = service.under_way.load().filter(|_| !has_stopped && !self.has_removed) {
            let after_load_s = |at: Nanos| clock::seconds(at.saturating_sub(*load.end()));
            if !trial.lacks_messages() {
                figures.catch_up_s = (self.done > 0).then(|| after_load_s(self.last_done));
            } else if self.is_at_work(service.config.timeout.0) {
                #[expect(clippy::cast_precision_loss, reason = "counts of messages")]
                let left_per_done = trial.not_received as f64 / self.done as f64;
                let worked_s = clock::seconds(self.last_done.saturating_sub(*load.start()));
                let estimate_s = after_load_s(self.last_done) + left_per_done * worked_s;
                // It has lost its pace if it should have been done by now.
                figures.estimated_catch_up_s =
                    Some(estimate_s).filter(|seconds| *seconds > after_load_s(self.ended));
            }
        }
        trial.service = Some(figures);
    }

    /// Whether it still finished messages when we stopped watching.
    fn is_at_work(&self, timeout: Duration) -> bool {
        self.done > 0
            && self.blind.is_none()
            && self.ended.saturating_sub(self.last_done) < 2 * clock::nanos(timeout)
    }
}
