//! Takes the place of the consumers in a trial that loads a user's service. The service consumes the messages, so this
//! module only records when it is done with each.
//!
//! If the user gave `--results`, a message is done when its result arrives. Otherwise it is done when the broker shows
//! that the service's consumer group has passed it, for example by committing its offset. Without a broker, it is done
//! at its response.
//!
//! A service passes only on proof. So at the end, what we saw is compared with the broker's own counts. If they differ,
//! the service is not verified, which is neither a pass nor blame.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use hdrhistogram::Histogram;
use queuebench_model::histograms::new_histogram;
use queuebench_model::{Arrivals, ServiceFigures, Trial};
use queuebench_queue::service::{Gap, Sight};

use super::consumer::{Consumed, ConsumerTask, SharedLedger, SharedRecorder};
use crate::client::service::{Passed, Sent, Service};
use crate::clock::{self, Nanos};
use crate::event::Event;
use crate::profile::Profile;
use crate::recorder::{Progress, RouteRecorder};

mod detours;
pub(super) mod group;
mod outcome;
mod reading;
mod responses;
pub(super) mod results;

/// What the observers have seen beyond the ledger and the latencies.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    figures: ServiceFigures,
    /// By phase. Empty unless the latencies are those of the group.
    earliest: Vec<Histogram<u64>>,
    hides_work: bool,
    gaps: Vec<Gap>,
    /// Whether dead letters came to a queue that shows only its depth.
    only_counts_dead_letters: bool,
    /// Results with their values. They go to the runner's terminal, and never into the trial.
    pub(super) samples: Vec<Event>,
    done: u64,
    /// When we last saw the service done with a message, and when we stopped watching.
    last_done: Nanos,
    ended: Nanos,
}

/// Where the observers record.
pub(super) struct Records {
    ledger: SharedLedger,
    recorder: SharedRecorder,
    pub(super) route: Option<RouteRecorder>,
    received: Arc<Progress>,
    last_received: Arc<AtomicU64>,
    /// The producer and the sequence of each message that has arrived among the dead letters.
    failed: BTreeSet<(u16, u64)>,
    pub(super) seen: Seen,
}

impl Records {
    /// Creates empty records. `sight` says what the broker shows of the service's consumer group: acknowledgements,
    /// commits or only deliveries. It is `None` if the latencies come from the service's results instead.
    pub(super) fn new(ledger: SharedLedger, recorder: SharedRecorder, sight: Option<Sight>) -> Self {
        let mut seen = Seen { hides_work: sight == Some(Sight::Deliveries), ..Seen::default() };
        if sight.is_some() {
            seen.earliest = recorder.lock().end_to_end.iter().map(|_| new_histogram()).collect();
        }
        Self {
            ledger,
            recorder,
            route: None,
            received: Arc::default(),
            last_received: Arc::default(),
            failed: BTreeSet::new(),
            seen,
        }
    }

    /// Ends the watch at `ended`, and returns what was seen.
    pub(super) fn into_result(self, ended: Nanos) -> Consumed {
        let mut ledger = self.ledger.lock();
        // We cannot see in which order the service works, so no message counts as reordered.
        ledger.forget_order();
        // A message that turned up among the dead letters is not done, so take its receipt back.
        ledger.withdraw(&self.failed);
        Consumed { failed_acks: 0, of_service: Some(Seen { ended, ..self.seen }) }
    }

    /// Records that the service is done with a message, which we saw at `now`.
    fn finish(&mut self, message: Sent, now: Nanos) {
        // No key or redelivery is known here, so pass key 0 and "not redelivered".
        self.ledger.lock().receive(message.producer, 0, message.sequence, || false);
        self.recorder.lock().receive(message.phase.into(), message.due, now);
        if let Some(route) = &self.route {
            route.note_success(None, message.due, now);
        }
        self.last_received.store(now, Ordering::Relaxed);
        Progress::add(&self.received.done, 1);
        self.seen.done += 1;
        self.seen.last_done = now;
    }

    /// Records the messages that the service's consumer group has passed, except for dead letters.
    ///
    /// Polling shows only that each was passed between an `earliest` and a `latest` time. Both are recorded as
    /// latencies. The backlog uses the `likely` time, an estimate between them.
    fn pass(&mut self, mut passed: Vec<Passed>) {
        passed.retain(|one| !self.failed.contains(&(one.message.producer, one.message.sequence)));
        passed.sort_by_key(|one| (one.latest, one.likely));
        for Passed { message, earliest, latest, likely } in passed {
            let phase = usize::from(message.phase);
            self.recorder.lock().begin_job(phase, message.due, likely);
            self.seen.earliest[phase].saturating_record(earliest.saturating_sub(message.due).max(1));
            self.finish(message, latest);
        }
    }
}

/// Watches the group, the results, the stages and the dead letters of a service side by side, until the trial stops its
/// consumers.
pub(super) async fn run(service: &Service, task: ConsumerTask) -> Consumed {
    let ConsumerTask { spec, received, ready, .. } = task;
    let observers = std::mem::take(&mut *service.observers.lock());
    // Latencies come from the group only if there are no results. If any stage shows only deliveries, so does the
    // whole.
    let sight = match (&observers.groups, &observers.results) {
        (Some((groups, _)), None) => Some(
            groups.sights_of_stages().find(|sight| *sight == Sight::Deliveries).unwrap_or(groups.sight()),
        ),
        _ => None,
    };
    let records = RefCell::new(Records {
        received,
        route: spec.route,
        last_received: spec.last_received,
        ..Records::new(spec.ledger, spec.recorder, sight)
    });
    // Each stage counts as unread until its reader says otherwise.
    for stage in service.config.stages() {
        records
            .borrow_mut()
            .seen
            .figures
            .stages
            .push(Arrivals { is_unread: true, ..Arrivals::named(&stage.name) });
    }
    let watching = async {
        if let Some((groups, first)) = observers.groups {
            group::watch(service, groups, &first, &records, &spec.stop).await;
        }
    };
    let reading = async {
        if let Some(results) = observers.results {
            results::read(service, results, &records, &spec.stop).await;
        }
    };
    let stages = observers.stages.into_iter();
    let tracing = join_all(
        stages.map(|(index, reader)| detours::read_stage(service, index, reader, &records, &spec.stop)),
    );
    let counting = async {
        if let Some(reader) = observers.dead_letters {
            detours::read_dead_letters(service, reader, &records, &spec.stop).await;
        }
    };
    let responding = async {
        if let Some(accepted) = service.endpoint().and_then(|endpoint| endpoint.accepted.as_ref()) {
            responses::record(accepted, &records, &spec.stop).await;
        }
    };
    let _ = ready.send(Ok(()));
    tokio::join!(reading, counting, tracing, watching, responding);
    records.into_inner().into_result(clock::now())
}

impl Seen {
    /// Adds the service's figures to a trial that has its verdict on delivery, with the reason if the service is not
    /// verified.
    pub(super) fn describe(mut self, trial: &mut Trial, service: &Service, profile: &Profile) {
        if let Some(endpoint) = service.endpoint() {
            let tally = endpoint.tally.lock();
            // A short load ends before the tally gives up.
            if let Some(complaint) = tally.complaint() {
                endpoint.fail_for_mistake(&complaint);
            }
            tally.blame_bound(trial);
            self.gaps.extend(tally.gap());
            if let Some(expiry) = tally.expired_token() {
                self.gaps.push(expiry);
                // The search for outages would take the refusals for one.
                trial.message_times = None;
            }
            self.figures.http = Some(tally.figures());
        }
        self.add_to(trial, &service.config, &service.under_way, profile);
    }
}
