//! What a phase means for the consumers of a queue: they pause and resume, and a backlog is built and drained.
//!
//! The *live load* is what producers send while a backlog drains. The backlog is drained when only that is outstanding,
//! which the record calls *parity*.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use queuebench_model::{Backlog, Fact, Trial};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::client_pool::{BacklogDrained, ClientPool};
use super::consumer::PREFETCH;
use super::driver::{PhaseEnd, Threads};
use super::phase::{Halt, Orders, PhaseOrder};
use super::{Topic, TrialConfig, assignment, drain};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::profile::Consumers;

/// So many outstanding messages may be no backlog, but the usual number on their way.
const NEARLY_DRAINED: u64 = 100;
/// Producers that wait and make no progress for this long count as blocked on a full queue.
const STUCK: Duration = Duration::from_secs(1);
/// So long before paused consumers resume, the server is asked what they have prefetched. Their resumption must not
/// wait for its answer.
const PREFETCH_QUERY_AHEAD_NS: Nanos = 300_000_000;

/// The threads of a queue's trial, with what its phases have shown.
pub(super) struct QueuePhases<'a> {
    pool: &'a ClientPool,
    topics: &'a [Arc<dyn Topic>],
    plan: &'a Plan,
    config: &'a TrialConfig,
    stop: &'a CancellationToken,
    /// The messages of the phases that have ended, without those that were given up unsent.
    due_so_far: Cell<u64>,
    /// Present from when paused consumers resume until they have caught up, which may take several phases.
    resumed: Cell<Option<Resumed>>,
    findings: RefCell<Findings>,
}

/// The moment at which paused consumers resumed, and the counts until then.
#[derive(Clone, Copy)]
struct Resumed {
    at: Nanos,
    due_before: u64,
    received_before: u64,
}

/// What the phases add to the record.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) backlog: Option<Backlog>,
    built: Option<BacklogBuilt>,
    /// Why a phase with `end_after_drain` did not get all of its load.
    late_drain: Option<String>,
    /// By phase, as counted at its end.
    unassigned: Vec<Option<assignment::Unassigned>>,
}

/// The end of the phase that built a backlog.
#[derive(Clone, Copy)]
struct BacklogBuilt {
    phase: usize,
    /// The messages that were received by then, over all groups.
    received: u64,
}

impl Findings {
    /// Corrects the size of the backlog in `trial` by the final counts, and adds to each phase how many consumers had
    /// no partition. A drain that came too late leaves the trial not verified.
    pub(super) fn add_to(self, trial: &mut Trial, groups: u16) {
        if let Some(cause) = self.late_drain {
            trial.add_fact(Fact::Incomplete(cause));
        }
        // The backlog was counted just after its phase, when the next one may have sent its first messages.
        if let Some(backlog) = &mut trial.backlog
            && let Some(built) = self.built
        {
            let acknowledged: u64 =
                trial.phases[..=built.phase].iter().map(|phase| phase.response_us.count).sum();
            let owed = acknowledged * u64::from(groups);
            backlog.messages = backlog.messages.min(owed.saturating_sub(built.received));
        }
        for (phase, counts) in trial.phases.iter_mut().zip(self.unassigned) {
            phase.unassigned =
                counts.map(|counts| (counts.without_partition as u64, counts.consumers as u64));
        }
    }
}

impl Threads for QueuePhases<'_> {
    const SENDER: &'static str = "producer";

    fn senders(&self) -> Vec<&Orders> {
        self.pool.producer_orders()
    }

    fn halt(&self) -> &Halt {
        &self.pool.halt
    }

    fn totals(&self, origin: Nanos) -> Snapshot {
        self.pool.totals(origin)
    }

    /// Awaits the `load` of one phase, with the consumers running or paused as the profile says.
    async fn run_phase(
        &self,
        order: &PhaseOrder,
        load: impl Future<Output = PhaseEnd>,
        emit: &dyn Fn(Event),
    ) -> PhaseEnd {
        if let Some(jobs) = &self.pool.signals.jobs {
            jobs.begin_phase(order);
        }
        let load = async {
            let end = load.await;
            self.note_phase_end(order, &end);
            end
        };
        match self.config.profile.phases[usize::from(order.index)].consumers {
            Consumers::Running => self.run_with_consumers(order, load).await,
            Consumers::Paused | Consumers::Absent => self.build_backlog(order, load, emit).await,
        }
    }

    async fn until_received(&self) {
        self.pool.until_received().await;
    }
}

impl<'a> QueuePhases<'a> {
    pub(super) fn new(
        pool: &'a ClientPool,
        topics: &'a [Arc<dyn Topic>],
        plan: &'a Plan,
        config: &'a TrialConfig,
        stop: &'a CancellationToken,
    ) -> Self {
        Self {
            pool,
            topics,
            plan,
            config,
            stop,
            due_so_far: Cell::new(0),
            resumed: Cell::new(None),
            findings: RefCell::default(),
        }
    }

    pub(super) fn into_findings(self) -> Findings {
        self.findings.into_inner()
    }

    /// Notes the end of a phase: updates how many messages were due so far, tells the jobs, and counts the consumers
    /// without a partition.
    fn note_phase_end(&self, order: &PhaseOrder, end: &PhaseEnd) {
        let due = match &self.plan.phases[usize::from(order.index)].schedule {
            // Count by the schedule: producers may still be sending this phase's last messages, or the first of the
            // next.
            Some(schedule) if end.has_next_begun => {
                self.due_so_far.get() + schedule.slots_within(schedule.span())
            }
            _ => self.pool.sent(),
        };
        self.due_so_far.set(due);
        if let Some(jobs) = &self.pool.signals.jobs {
            jobs.end_phase();
        }
        self.findings.borrow_mut().unassigned.push(assignment::unassigned(self.topics, self.config));
    }

    /// Awaits the `load` of a phase in which consumers receive. If they were paused before, it resumes them and times
    /// how they drain the backlog.
    async fn run_with_consumers(&self, order: &PhaseOrder, load: impl Future<Output = PhaseEnd>) -> PhaseEnd {
        let resumed = Resumed {
            at: clock::now(),
            due_before: self.due_so_far.get(),
            received_before: self.pool.received(),
        };
        let was_paused = self.pool.signals.paused.send_replace(false);
        if was_paused {
            self.resumed.set(Some(resumed));
        }
        let phase = &self.config.profile.phases[usize::from(order.index)];
        let end_after_drain = if was_paused { phase.end_after_drain } else { None };
        let mut load = pin!(load);
        let mut timing = pin!(self.time_backlog_drain(order));
        let end = tokio::select! {
            biased;
            end = &mut load => {
                // If a phase follows at once, it goes on timing the drain. Otherwise wait here for the drain to end.
                if !end.has_next_begun {
                    let _ = timeout(self.config.profile.drain_deadline.0, timing).await;
                    self.resumed.set(None);
                }
                end
            }
            () = &mut timing => match end_after_drain {
                Some(after) => halt_after(after.0, order, load).await,
                None => load.await,
            },
        };
        if let Some(after) = end_after_drain
            // A producer that is late with its last messages leaves time for a halt after the planned end.
            && order.halt.triggered_at() > order.planned_end
        {
            let cause = format!(
                "phase {} reached its `duration` of {} before the backlog had been gone for {after}",
                phase.name, phase.duration
            );
            self.findings.borrow_mut().late_drain = Some(cause);
        }
        end
    }

    /// Times the drain of a backlog until only the live load is outstanding in every group. Returns at once if no
    /// consumers have resumed.
    ///
    /// A distant server always has more messages on their way than a light live load explains. So the backlog also
    /// counts as drained at `NEARLY_DRAINED`, if it falls no further.
    async fn time_backlog_drain(&self, order: &PhaseOrder) {
        let Some(resumed) = self.resumed.get() else { return };
        let phase = &self.plan.phases[usize::from(order.index)];
        let live = self.usual_outstanding(phase.mean_rate_per_s());
        self.time_drain_to(live.max(NEARLY_DRAINED), resumed).await;
        // If the backlog does fall to the live load, that later time replaces the one just noted.
        if phase.schedule.is_some() && live < NEARLY_DRAINED {
            tokio::select! {
                () = self.time_drain_to(live, resumed) => {}
                () = self.until_backlog_stops_falling() => {}
            }
        }
        self.resumed.set(None);
    }

    /// Returns how many messages may be outstanding without being a backlog: fifty milliseconds of the load, plus the
    /// jobs that consumers are working on.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive rate; saturates")]
    fn usual_outstanding(&self, live_per_s: f64) -> u64 {
        let work =
            self.config.profile.consumer.as_ref().map_or(Duration::ZERO, |consumer| consumer.work.mean());
        (live_per_s * (0.05 + work.as_secs_f64())).ceil() as u64
    }

    /// Waits until no group has more than `level` messages outstanding, and notes how long and how fast the backlog
    /// drained.
    async fn time_drain_to(&self, level: u64, resumed: Resumed) {
        // Only messages that were due before the consumers resumed belong to the backlog.
        let due = || resumed.due_before.min(self.due_so_far.get());
        let drained =
            self.pool.until_outstanding_falls_to(level, due, resumed.received_before, self.stop).await;
        let Some(BacklogDrained { received, at }) = drained else { return };
        if let Some(backlog) = &mut self.findings.borrow_mut().backlog {
            backlog.time_to_parity_s = clock::seconds(at.saturating_sub(resumed.at));
            #[expect(clippy::cast_precision_loss, reason = "a count of messages")]
            let drained = received as f64;
            backlog.drain_per_s = drained / backlog.time_to_parity_s.max(1e-9);
        }
    }

    /// Returns when the backlog has not fallen for a second.
    async fn until_backlog_stops_falling(&self) {
        loop {
            let before = self.pool.largest_backlog();
            sleep(Duration::from_secs(1)).await;
            if self.pool.largest_backlog() >= before {
                return;
            }
        }
    }

    /// Awaits the `load` of a phase in which consumers receive nothing, and notes the backlog that it leaves. Warns if
    /// the queue filled up, or if paused consumers prefetched part of the backlog.
    async fn build_backlog(
        &self,
        order: &PhaseOrder,
        load: impl Future<Output = PhaseEnd>,
        emit: &dyn Fn(Event),
    ) -> PhaseEnd {
        let profile = &self.config.profile;
        let phase = &profile.phases[usize::from(order.index)];
        self.pool.signals.paused.send_replace(true);
        let is_full = Cell::new(false);
        let prefetched = Cell::new(None);
        let watch = async {
            tokio::join!(
                self.watch_for_full_queue(order, &is_full),
                self.query_prefetched(order, &prefetched)
            );
            std::future::pending().await
        };
        let end = tokio::select! {
            biased;
            end = load => end,
            never = watch => never,
        };
        // `watch_for_full_queue` may have resumed the consumers to make room, so pause them again.
        if is_full.get() {
            self.pool.signals.paused.send_replace(true);
            // The warning says "if", because a server that is dead or frozen looks the same as a full one.
            let name = &phase.name;
            let text = format!(
                "phase {name}: the queue stopped taking messages while no consumer received; if it was full, it needs \
                 room for the whole backlog"
            );
            emit(Event::Warning { text });
        }
        let messages = self.pool.outstanding();
        let build_s = clock::seconds(end.mark.sending_ended.saturating_sub(order.start));
        let mut findings = self.findings.borrow_mut();
        findings.backlog = Some(Backlog { messages, build_s, ..Backlog::default() });
        findings.built = Some(BacklogBuilt { phase: order.index.into(), received: self.pool.received() });
        if let Some(text) = self.prefetch_warning(order, messages, prefetched.get()) {
            emit(Event::Warning { text });
        }
        end
    }

    /// Keeps `is_full` up to date: true while producers wait for outcomes and make no progress.
    ///
    /// Producers that are still blocked when their segment is over could never end. In that case it resumes the
    /// consumers to make room, and returns.
    async fn watch_for_full_queue(&self, order: &PhaseOrder, is_full: &Cell<bool>) {
        let mut progress_before = None;
        loop {
            sleep(STUCK).await;
            let progress = self.pool.progress_of_waiting_producers();
            is_full.set(progress.is_some() && progress == progress_before);
            if is_full.get() && clock::now() >= order.latest_end.min(order.halt.triggered_at()) {
                self.pool.signals.paused.send_replace(false);
                return;
            }
            progress_before = progress;
        }
    }

    /// Asks the server shortly before the phase ends how many messages the paused consumers hold.
    ///
    /// A paused consumer's client goes on fetching. That part of a backlog drains from memory, not from the server.
    async fn query_prefetched(&self, order: &PhaseOrder, prefetched: &Cell<Option<u64>>) {
        if !self.may_prefetch(order) {
            return;
        }
        let ahead_ns = PREFETCH_QUERY_AHEAD_NS.min((order.planned_end - order.start) / 4);
        let query_at = order.planned_end - ahead_ns;
        sleep(Duration::from_nanos(query_at.saturating_sub(clock::now()))).await;
        if let Ok(depth) = drain::depth(self.topics).await {
            prefetched.set(depth.unacknowledged);
        }
    }

    /// Whether consumers stay subscribed to a server while they receive nothing.
    fn may_prefetch(&self, order: &PhaseOrder) -> bool {
        self.config.profile.phases[usize::from(order.index)].consumers == Consumers::Paused
            && !self.config.embedded
    }

    /// Returns a warning if the paused consumers may hold a notable part of the backlog, and `None` otherwise.
    /// `messages` is the backlog over all groups. `prefetched` is how many the server says they hold, if it tells.
    fn prefetch_warning(&self, order: &PhaseOrder, messages: u64, prefetched: Option<u64>) -> Option<String> {
        let profile = &self.config.profile;
        let workload = &profile.workload;
        let backlog = messages / u64::from(workload.groups);
        let prefetch =
            profile.consumer.as_ref().map_or(PREFETCH as u64, |consumer| consumer.prefetch().into());
        let consumers = u64::from(workload.consumers) * u64::from(workload.topics);
        let most_prefetched = backlog.min(prefetch * consumers);
        // A hundredth of the backlog does not change the time to drain it.
        if !self.may_prefetch(order) || most_prefetched * 100 <= backlog {
            return None;
        }
        let held = match prefetched {
            Some(held @ 1..) => format!("had prefetched {}", held.min(backlog)),
            // A log's server does not know what its readers have buffered.
            _ => "may have prefetched some".to_owned(),
        };
        let phase = &profile.phases[usize::from(order.index)].name;
        let advice =
            if workload.groups == 1 { "; consumers = \"absent\" leaves them all at the server" } else { "" };
        Some(format!(
            "phase {phase}: paused consumers {held} of the {backlog} waiting messages, which shortens the drain{advice}"
        ))
    }
}

/// Awaits the `load` of a phase, and halts it after `length`.
async fn halt_after(length: Duration, order: &PhaseOrder, load: impl Future<Output = PhaseEnd>) -> PhaseEnd {
    let mut load = pin!(load);
    if let Ok(end) = timeout(length, &mut load).await {
        return end;
    }
    order.halt.trigger();
    load.await
}
