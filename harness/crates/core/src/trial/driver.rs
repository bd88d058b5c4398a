//! Takes a trial through its phases, for queues, stores and operations alike.
//!
//! The sending threads get a whole segment at once, so nothing that happens here can delay a message. The driver follows
//! the same clock, and marks where each phase ends. It waits for the subject only between two segments.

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
use super::phase::{Halt, Orders, PhaseOrder, ReplyReceiver, SegmentOrder, all_answered};
use super::usage::OwnUsage;
use super::{SETTLE_DEADLINE, TrialConfig, TrialError};
use crate::clock::{self, Nanos};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::profile::{BehindWatch, CATCH_UP_MAX, Consumers};
use crate::recorder::WindowClock;

/// How far ahead a segment's first slot is due, so that every thread gets the order in time.
pub const LEAD_NS: u64 = 5_000_000;
/// Thousands of senders need longer, so much for each.
const LEAD_FOR_SENDER_NS: u64 = 20_000;
/// How often progress is reported to the runner.
pub(super) const TICK: Duration = Duration::from_millis(200);
/// A sending thread waits for the last answers of a segment, and has as long again to reply.
const REPLY_DEADLINE: Duration = SETTLE_DEADLINE.saturating_mul(2);

/// The threads of a trial, as the driver sees them.
pub(crate) trait Threads {
    /// What an error calls a sending thread.
    const SENDER: &str;

    fn senders(&self) -> Vec<&Orders>;

    fn halt(&self) -> &Halt;

    /// The trial's current totals; the driver adds the rate.
    fn totals(&self, origin: Nanos) -> Snapshot;

    /// Awaits `load`, and does what else belongs to its phase. If the next phase follows at once, it must return as
    /// soon as `load` does.
    async fn during(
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
    pub(crate) is_followed: bool,
}

/// What became of the phases.
pub(crate) struct Driven {
    pub(crate) origin: Nanos,
    /// One for each phase that was begun.
    pub(crate) marks: Vec<PhaseMark>,
    pub(crate) usage_before: OwnUsage,
    /// The error of a sending thread, which ended the load.
    pub(crate) failure: Option<TrialError>,
}

pub(crate) struct Driver<'a, T> {
    pub(crate) threads: &'a T,
    pub(crate) plan: &'a Plan,
    pub(crate) spec: &'a TrialConfig,
    pub(crate) windows: &'a WindowClock,
    pub(crate) stop: &'a CancellationToken,
}

impl<T: Threads> Driver<'_, T> {
    pub(crate) async fn run(&self, barrier: &mut Barrier, events: &mut dyn FnMut(Event)) -> Driven {
        let profile = &self.spec.profile;
        let lead_ns = LEAD_NS.max(LEAD_FOR_SENDER_NS * self.threads.senders().len() as u64);
        let ordered_start = barrier.begin(0, || self.threads.totals(clock::now()), self.stop, events).await;
        let usage_before = OwnUsage::now().with_network();
        let origin = ordered_start.unwrap_or_else(|| clock::now() + lead_ns);
        self.windows.start(origin);
        events(Event::Started { at_ns: origin, planned_s: profile.planned_duration().as_secs_f64() });

        let mut driven = Driven { origin, marks: Vec::new(), usage_before, failure: None };
        let mut behind = BehindWatch::new(profile);
        for phases in profile.segments() {
            let mut start = origin;
            if let Some(mark) = driven.marks.last() {
                let before = &profile.phases[phases.start - 1];
                // With several shards, only their coordinator knows what is outstanding.
                if !barrier.is_coordinated() {
                    let catching_up = timeout(CATCH_UP_MAX, async {
                        if before.consumers == Consumers::Running {
                            self.threads.until_received().await;
                        }
                    });
                    let caught_up = self.stop.run_until_cancelled(catching_up).await.and_then(Result::ok);
                    let late_ns = caught_up.map(|()| clock::now().saturating_sub(mark.planned_end));
                    let acknowledged = self.threads.totals(origin).acknowledged;
                    if behind.ends_trial(before, late_ns) || behind.has_died(before, acknowledged) {
                        break;
                    }
                }
                let totals = || self.threads.totals(origin);
                let ordered_start = barrier.begin(phases.start, totals, self.stop, events).await;
                start = ordered_start.unwrap_or_else(|| clock::now() + lead_ns);
            }
            if self.stop.is_cancelled() {
                break;
            }
            if let Err(error) = self.segment(phases, start, &mut driven, events).await {
                driven.failure = Some(error);
                break;
            }
        }
        driven
    }

    async fn segment(
        &self,
        phases: Range<usize>,
        start: Nanos,
        driven: &mut Driven,
        events: &mut dyn FnMut(Event),
    ) -> Result<(), TrialError> {
        let senders = self.threads.senders();
        let of = u16::try_from(senders.len()).expect("validated: at most 10,000 producers");
        let segment =
            Arc::new(SegmentOrder::new(phases, start, of, self.plan, self.spec, self.threads.halt()));
        let mut answers = Vec::new();
        for orders in senders {
            let (answer, answered) = oneshot::channel();
            // A thread that has ended reports its error when it is joined.
            let _ = orders.send((Arc::clone(&segment), answer)).await;
            answers.push(answered);
        }

        let events = RefCell::new(events);
        let emit = |event| events.borrow_mut()(event);
        let all_sent = CancellationToken::new();
        let sending = async {
            let result = self.until_answered(&segment, answers).await;
            all_sent.cancel();
            result
        };
        let origin = driven.origin;
        let begun = RefCell::new(Vec::new());
        let sent_before = self.threads.totals(origin).sent;
        let count_offered = || {
            let sent = self.threads.totals(origin).sent - sent_before;
            begun.borrow().iter().copied().for_each(|order| self.count_offered(order, sent));
        };
        let following = async {
            let mut orders = segment.phases().peekable();
            while let Some(order) = orders.next() {
                begun.borrow_mut().push(order);
                let is_followed = async {
                    order.until_planned_end().await;
                    let is_followed = orders.peek().is_some();
                    if !is_followed {
                        all_sent.cancelled().await;
                    }
                    is_followed
                };
                driven.marks.push(self.phase(order, origin, is_followed, &emit).await);
            }
            count_offered();
        };
        tokio::select! {
            (result, ()) = async { tokio::join!(sending, following) } => result,
            never = self.report_progress(origin, &count_offered, &emit) => never,
            never = segment.end_extension() => never,
        }
    }

    /// Marks one phase. `until_end` waits for its end, and tells whether the next one follows at once.
    async fn phase(
        &self,
        order: &PhaseOrder,
        origin: Nanos,
        until_end: impl Future<Output = bool>,
        emit: &dyn Fn(Event),
    ) -> PhaseMark {
        let index = usize::from(order.index);
        let phase = &self.spec.profile.phases[index];
        // Read before paused consumers resume: they may receive their whole backlog at once.
        let received_before = self.threads.totals(origin).received;
        emit(Event::Phase { name: phase.name.clone(), measured: phase.measured });
        let load = async {
            let usage = OwnUsage::now();
            let thread_times = ThreadTimes::of_phase(self.spec, index);
            let hidden_threads = HiddenThreads::of_trial(self.spec);
            let is_followed = until_end.await;
            let mark = PhaseMark {
                start: order.start,
                planned_end: order.planned_end.min(order.halt.triggered_at()),
                sent_by: if is_followed { order.planned_end } else { clock::now() },
                received_while: self.threads.totals(origin).received - received_before,
                own_cpu_s: OwnUsage::now().cpu_s - usage.cpu_s,
                saturated_thread: thread_times.saturated().or_else(|| hidden_threads.as_ref()?.suspected()),
                has_hidden_threads: hidden_threads.is_some(),
            };
            PhaseEnd { mark, is_followed }
        };
        self.threads.during(order, load, emit).await.mark
    }

    /// Waits until all sending threads are done with a segment. The error of one halts the others.
    async fn until_answered(
        &self,
        segment: &SegmentOrder,
        answers: Vec<ReplyReceiver>,
    ) -> Result<(), TrialError> {
        let overdue = async {
            segment.last().until_over().await;
            tokio::time::sleep(REPLY_DEADLINE).await;
            let what = format!("get a {} to end its phase", T::SENDER);
            Err(TrialError::NotReady { what, waited: REPLY_DEADLINE })
        };
        let result = tokio::select! {
            biased;
            answered = all_answered(answers, T::SENDER) => answered,
            overdue = overdue => overdue,
        };
        result.inspect_err(|_| self.threads.halt().trigger())
    }

    /// An open phase offers what is due, also if the subject holds the senders up. A closed phase is a segment of its own, and offers
    /// what that has `sent`.
    fn count_offered(&self, order: &PhaseOrder, sent: u64) {
        let index = usize::from(order.index);
        let until = clock::now().min(order.halt.triggered_at());
        let offered = match &self.plan.phases[index].schedule {
            None => sent,
            Some(schedule) if until >= order.planned_end => schedule.slots_within(schedule.span()),
            // After a stop, the record may leave out the last slots.
            Some(schedule) => {
                let elapsed = Duration::from_nanos(until.saturating_sub(order.start));
                schedule.slots_within(elapsed.saturating_sub(STOP_MARGIN))
            }
        };
        self.spec.counters.offer(index, offered);
    }

    /// Reports the totals several times a second, and halts the load after a stop signal.
    async fn report_progress(&self, origin: Nanos, count_offered: &dyn Fn(), emit: &dyn Fn(Event)) -> ! {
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
                    let rate_per_s = if span_s > 0.05 { acknowledged / span_s } else { 0.0 };
                    last_at = now;
                    last_acknowledged = totals.acknowledged;
                    count_offered();
                    emit(Event::Progress(Snapshot { rate_per_s, ..totals }));
                }
            }
        }
    }
}
