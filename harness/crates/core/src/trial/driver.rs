//! Takes a trial through its phases, for queues, stores and operations alike.
//!
//! The sending threads get a whole segment at once, so nothing that happens here can delay a message. The driver
//! follows the same clock, and marks where each phase ends. It waits for the subject only between two segments.
//!
//! A *segment* is a run of phases that follow each other without a pause. A *mark* holds a phase's times and counts. An
//! *open* phase sends on a schedule; a *closed* one sends whenever fewer messages than its bound are in flight.

use std::cell::RefCell;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::assemble::{PhaseMark, STOP_MARGIN};
use super::barrier::Barrier;
use super::bottleneck::{HiddenThreads, ThreadTimes};
use super::phase::{Halt, Orders, PhaseOrder, ReplyReceiver, SegmentOrder, wait_for_replies};
use super::usage::OwnUsage;
use super::{STEP_TIMEOUT, TrialConfig, TrialError};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::profile::{BehindWatch, CATCH_UP_MAX, Consumers, Phase};
use crate::recorder::WindowClock;

/// How far ahead a segment's first slot is due, so that every thread gets the order in time.
pub const LEAD_NS: u64 = 5_000_000;
/// Thousands of senders need longer, so much for each.
const LEAD_FOR_SENDER_NS: u64 = 20_000;
/// How often progress is reported to the runner.
pub(super) const TICK: Duration = Duration::from_millis(200);
/// Two reports that are closer than this, such as the start and the first tick, show no rate.
const RATE_SPAN_MIN_S: f64 = 0.05;
/// A sending thread waits for the last outcomes of a segment, and has as long again to reply.
const REPLY_DEADLINE: Duration = STEP_TIMEOUT.saturating_mul(2);

/// The threads of a trial, as the driver sees them.
pub(crate) trait Threads {
    /// What an error calls a sending thread.
    const SENDER: &str;

    /// The channel to each sending thread.
    fn senders(&self) -> Vec<&Orders>;

    /// The signal that ends their load early.
    fn halt(&self) -> &Halt;

    /// The trial's current totals; the driver adds the rate.
    fn totals(&self, origin: Nanos) -> Snapshot;

    /// Awaits `load`, which lasts as long as one phase. An implementation can do more around it, such as pausing
    /// consumers. If the next phase follows at once, it must return as soon as `load` does.
    async fn run_phase(
        &self,
        _: &PhaseOrder,
        load: impl Future<Output = PhaseEnd>,
        _: &dyn Fn(Event),
    ) -> PhaseEnd {
        load.await
    }

    /// Waits until all that was acknowledged has been received.
    async fn until_received(&self) {}
}

/// The end of a phase's load.
pub(crate) struct PhaseEnd {
    pub(crate) mark: PhaseMark,
    /// Whether the next phase has begun. Otherwise every message that was sent has its outcome by now.
    pub(crate) has_next_begun: bool,
}

/// The load as it was sent: when it began, how far it got, and why it failed if it did.
pub(crate) struct SentLoad {
    /// When the load began.
    pub(crate) origin: Nanos,
    /// One for each phase that was begun.
    pub(crate) marks: Vec<PhaseMark>,
    pub(crate) usage_before: OwnUsage,
    /// The error of a sending thread, which ended the load.
    pub(crate) failure: Option<TrialError>,
}

/// Orders the sending threads of one trial, and marks its phases.
pub(crate) struct Driver<'a, T> {
    pub(crate) threads: &'a T,
    pub(crate) plan: &'a Plan,
    pub(crate) config: &'a TrialConfig,
    pub(crate) window_clock: &'a WindowClock,
    pub(crate) stop: &'a CancellationToken,
}

/// How far the driver has followed a segment.
struct SegmentProgress<'o> {
    /// When the trial's load began.
    origin: Nanos,
    /// The messages of all earlier segments.
    sent_before: u64,
    begun: RefCell<Vec<&'o PhaseOrder>>,
}

impl<T: Threads> Driver<'_, T> {
    /// Runs one segment after the other, and returns the marks of their phases. It ends early after a stop signal,
    /// after a sender's error, or if the subject has fallen too far behind or has died.
    pub(crate) async fn run(&self, barrier: &mut Barrier, events: &mut dyn FnMut(Event)) -> SentLoad {
        let profile = &self.config.profile;
        let lead_ns = LEAD_NS.max(LEAD_FOR_SENDER_NS * self.threads.senders().len() as u64);
        // With several shards, their coordinator sets the start. A single shard gets `None`, and starts by itself.
        let ordered_start =
            barrier.wait_for_start(0, || self.threads.totals(clock::now()), self.stop, events).await;
        let usage_before = OwnUsage::now().with_network();
        let origin = ordered_start.unwrap_or_else(|| clock::now() + lead_ns);
        self.window_clock.start(origin);
        events(Event::Started { at_ns: origin, planned_s: profile.planned_duration().as_secs_f64() });

        let mut sent_load = SentLoad { origin, marks: Vec::new(), usage_before, failure: None };
        let mut lateness = BehindWatch::new(profile);
        for phases in profile.segments() {
            let mut start = origin;
            // Every segment but the first waits for the one before it.
            if let Some(last_mark) = sent_load.marks.last() {
                let last_phase = &profile.phases[phases.start - 1];
                // With several shards, only their coordinator knows what is outstanding.
                let decides_alone = !barrier.is_coordinated();
                if decides_alone && !self.catches_up(last_phase, last_mark, origin, &mut lateness).await {
                    break;
                }
                let ordered_start = barrier
                    .wait_for_start(phases.start, || self.threads.totals(origin), self.stop, events)
                    .await;
                start = ordered_start.unwrap_or_else(|| clock::now() + lead_ns);
            }
            if self.stop.is_cancelled() {
                break;
            }
            if let Err(error) = self.run_segment(phases, start, &mut sent_load, events).await {
                sent_load.failure = Some(error);
                break;
            }
        }
        sent_load
    }

    /// Gives the subject time to catch up after a segment that ended with `phase`. Returns false if the trial should
    /// give up, because the subject is too late with its phases or acknowledged nothing in that segment.
    async fn catches_up(
        &self,
        phase: &Phase,
        mark: &PhaseMark,
        origin: Nanos,
        lateness: &mut BehindWatch,
    ) -> bool {
        let late_ns = self.wait_for_consumers(phase, mark).await;
        let acknowledged = self.threads.totals(origin).acknowledged;
        if lateness.ends_trial(phase, late_ns) {
            return false;
        }
        !lateness.has_died(phase, acknowledged)
    }

    /// Waits for the consumers to receive the messages that `phase` left outstanding. Returns how long after the
    /// phase's planned end they were done. Returns `None` if `CATCH_UP_MAX` passes or a stop signal comes first.
    async fn wait_for_consumers(&self, phase: &Phase, mark: &PhaseMark) -> Option<Nanos> {
        let receiving = async {
            if phase.consumers == Consumers::Running {
                self.threads.until_received().await;
            }
        };
        match self.stop.run_until_cancelled(timeout(CATCH_UP_MAX, receiving)).await {
            Some(Ok(())) => Some(clock::now().saturating_sub(mark.planned_end)),
            Some(Err(_)) | None => None,
        }
    }

    /// Has the threads send these `phases` from `start` on, and adds a mark for each to `sent_load`.
    async fn run_segment(
        &self,
        phases: Range<usize>,
        start: Nanos,
        sent_load: &mut SentLoad,
        events: &mut dyn FnMut(Event),
    ) -> Result<(), TrialError> {
        let senders = self.threads.senders();
        let sender_count = u16::try_from(senders.len()).expect("validated: at most 10,000 producers");
        let segment = Arc::new(SegmentOrder::new(
            phases,
            start,
            sender_count,
            self.plan,
            self.config,
            self.threads.halt(),
        ));
        let mut replies = Vec::new();
        for orders in senders {
            let (reply_sender, reply) = oneshot::channel();
            // A thread that has ended reports its error when it is joined.
            let _ = orders.send((Arc::clone(&segment), reply_sender)).await;
            replies.push(reply);
        }

        // Marking the phases and reporting progress run side by side, and both emit events.
        let events = RefCell::new(events);
        let emit = |event| events.borrow_mut()(event);
        let progress = SegmentProgress {
            origin: sent_load.origin,
            sent_before: self.threads.totals(sent_load.origin).sent,
            begun: RefCell::default(),
        };
        let all_sent = CancellationToken::new();
        let sending = async {
            let result = self.wait_for_senders(&segment, replies).await;
            all_sent.cancel();
            result
        };
        let marking = self.mark_phases(&segment, &progress, &all_sent, &mut sent_load.marks, &emit);
        tokio::select! {
            (result, ()) = async { tokio::join!(sending, marking) } => result,
            never = self.report_progress(&progress, &emit) => never,
            // If the load was extended to outlast the faults, this halts it once they are over.
            never = segment.halt_after_faults() => never,
        }
    }

    /// Follows the phases of a segment by the clock, and adds the mark of each to `marks`. The last phase lasts until
    /// `all_sent` is cancelled, which signals that the sending threads are done.
    async fn mark_phases<'o>(
        &self,
        segment: &'o SegmentOrder,
        progress: &SegmentProgress<'o>,
        all_sent: &CancellationToken,
        marks: &mut Vec<PhaseMark>,
        emit: &dyn Fn(Event),
    ) {
        let mut orders = segment.phases().peekable();
        while let Some(order) = orders.next() {
            progress.begun.borrow_mut().push(order);
            let until_end = async {
                order.until_planned_end().await;
                // Only now is it known whether a halt leaves out the next phase.
                let has_next_begun = orders.peek().is_some();
                if !has_next_begun {
                    all_sent.cancelled().await;
                }
                has_next_begun
            };
            marks.push(self.mark_phase(order, progress.origin, until_end, emit).await);
        }
        self.update_offered_counters(progress);
    }

    /// Announces one phase, waits for its end, and returns its times, counts and CPU use. `until_end` does the waiting,
    /// and yields whether the next phase follows at once.
    async fn mark_phase(
        &self,
        order: &PhaseOrder,
        origin: Nanos,
        until_end: impl Future<Output = bool>,
        emit: &dyn Fn(Event),
    ) -> PhaseMark {
        let index = usize::from(order.index);
        let phase = &self.config.profile.phases[index];
        // Read before paused consumers resume: they may receive their whole backlog at once.
        let received_before = self.threads.totals(origin).received;
        emit(Event::Phase { name: phase.name.clone(), measured: phase.measured });
        let load = async {
            let usage_before = OwnUsage::now();
            let thread_times = ThreadTimes::at_start_of_phase(self.config, index);
            // Where the system does not show a client library's threads, their CPU time has to be inferred.
            let hidden_threads = HiddenThreads::in_trial(self.config);
            let has_next_begun = until_end.await;
            let mark = PhaseMark {
                start: order.start,
                planned_end: order.planned_end.min(order.halt.triggered_at()),
                sending_ended: if has_next_begun { order.planned_end } else { clock::now() },
                received_while_sending: self.threads.totals(origin).received - received_before,
                own_cpu_s: OwnUsage::now().cpu_s - usage_before.cpu_s,
                saturated_thread: thread_times.saturated().or_else(|| hidden_threads.as_ref()?.suspected()),
                has_hidden_threads: hidden_threads.is_some(),
            };
            PhaseEnd { mark, has_next_begun }
        };
        self.threads.run_phase(order, load, emit).await.mark
    }

    /// Waits until all sending threads have replied that they are done with a segment. If one fails or is overdue,
    /// halts the others and returns the error.
    async fn wait_for_senders(
        &self,
        segment: &SegmentOrder,
        replies: Vec<ReplyReceiver>,
    ) -> Result<(), TrialError> {
        let overdue = async {
            segment.last().until_over().await;
            tokio::time::sleep(REPLY_DEADLINE).await;
            let what = format!("get a {} to end its phase", T::SENDER);
            Err(TrialError::NotReady { what, waited: REPLY_DEADLINE })
        };
        let result = tokio::select! {
            biased;
            reply = wait_for_replies(replies, T::SENDER) => reply,
            overdue = overdue => overdue,
        };
        if result.is_err() {
            self.threads.halt().trigger();
        }
        result
    }

    /// Tells the dashboard's counters how many messages each phase that has begun has offered by now.
    fn update_offered_counters(&self, progress: &SegmentProgress<'_>) {
        let sent = self.threads.totals(progress.origin).sent - progress.sent_before;
        for order in progress.begun.borrow().iter() {
            self.config.counters.offer(usize::from(order.index), self.offered_so_far(order, sent));
        }
    }

    /// Returns how many messages a phase has offered so far.
    ///
    /// An open phase offers all that is due, even if the subject holds the senders up. A closed phase is a segment of
    /// its own, and offers what that segment has `sent`.
    fn offered_so_far(&self, order: &PhaseOrder, sent: u64) -> u64 {
        let until = clock::now().min(order.halt.triggered_at());
        let Some(schedule) = &self.plan.phases[usize::from(order.index)].schedule else { return sent };
        if until >= order.planned_end {
            return schedule.slots_within(schedule.span());
        }
        let elapsed = Duration::from_nanos(until.saturating_sub(order.start));
        // Stay a little behind: after a stop, the record leaves out the last slots, and this count must not exceed it.
        schedule.slots_within(elapsed.saturating_sub(STOP_MARGIN))
    }

    /// Reports the totals several times a second, and halts the load after a stop signal.
    async fn report_progress(&self, progress: &SegmentProgress<'_>, emit: &dyn Fn(Event)) -> ! {
        let origin = progress.origin;
        let halt = self.threads.halt();
        let mut stopped = pin!(self.stop.cancelled());
        let mut tick = tokio::time::interval(TICK);
        let mut last_at = clock::now();
        let mut last_acknowledged = self.threads.totals(origin).acknowledged;
        loop {
            tokio::select! {
                () = &mut stopped, if !halt.is_triggered() => halt.trigger(),
                _ = tick.tick() => {
                    let now = clock::now();
                    let totals = self.threads.totals(origin);
                    let span_s = clock::seconds(now - last_at);
                    #[expect(clippy::cast_precision_loss, reason = "a count of messages")]
                    let acknowledged = (totals.acknowledged - last_acknowledged) as f64;
                    let rate_per_s = if span_s > RATE_SPAN_MIN_S { acknowledged / span_s } else { 0.0 };
                    last_at = now;
                    last_acknowledged = totals.acknowledged;
                    self.update_offered_counters(progress);
                    emit(Event::Progress(Snapshot { rate_per_s, ..totals }));
                }
            }
        }
    }
}
