//! How a coordinator opens a phase, watches it and ends it early, for any kind of worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{SETTLE_DEADLINE, TrialConfig, TrialError};
use crate::clock::{self, Nanos, Pacing, SLICE_NS};
use crate::event::{Event, Snapshot};
use crate::plan::Plan;
use crate::profile::LoadEnd;

/// How often progress is reported to the runner.
const TICK: Duration = Duration::from_millis(200);
/// How soon a producer that waits for a stalled queue notices a halt.
const HALT_CHECK: Duration = Duration::from_millis(100);
/// A sending thread waits for the last answers of a phase, and has as long again to reply.
const REPLY_DEADLINE: Duration = SETTLE_DEADLINE.saturating_mul(2);
/// How far ahead a phase's first slot is due, so that every thread gets the order in time.
pub(crate) const LEAD_NS: u64 = 5_000_000;

/// A thread reports on this channel that it is ready, has finished a phase, or has failed.
pub(crate) type ReplySender = oneshot::Sender<Result<(), TrialError>>;
/// The coordinator's end of that channel.
pub(crate) type ReplyReceiver = oneshot::Receiver<Result<(), TrialError>>;
/// The coordinator's end of the channel that sends phases to a thread.
pub(crate) type Orders = mpsc::Sender<(PhaseOrder, ReplySender)>;
/// The thread's end.
pub(crate) type Inbox = mpsc::Receiver<(PhaseOrder, ReplySender)>;

/// A phase, as the coordinator opens it.
#[derive(Clone, Debug)]
pub(crate) struct PhaseOrder {
    pub(crate) index: u16,
    pub(crate) start: Nanos,
    /// When it ends by the profile, however early its last message was sent.
    pub(crate) planned_end: Nanos,
    /// When a closed phase ends, and when an open one gives up what is still unsent.
    pub(crate) end: Nanos,
    /// The next open slot of this phase, shared by all sending threads.
    pub(crate) next_slot: Arc<AtomicU64>,
    /// Each sending thread's bound on messages in flight.
    pub(crate) in_flight: u32,
    pub(crate) pacing: Pacing,
    /// How long a slot may wait for others, to share their wake-up.
    pub(crate) slack_ns: Nanos,
    /// Triggered when the trial must end early.
    pub(crate) halt: Halt,
    /// Present in the last phase, whose extension it ends.
    load_end: Option<LoadEnd>,
}

impl PhaseOrder {
    /// Phase `index`, from `start` on, shared by `of` threads that send.
    pub(crate) fn new(
        index: usize,
        start: Nanos,
        of: u16,
        plan: &Plan,
        spec: &TrialConfig,
        halt: &Halt,
    ) -> Self {
        let part = &plan.phases[index];
        let duration = spec.profile.phases[index].duration.0;
        Self {
            index: u16::try_from(index).expect("validated: at most 64 phases"),
            start,
            planned_end: start + clock::nanos(duration),
            end: part.end_ns(start, duration),
            next_slot: Arc::default(),
            in_flight: part.in_flight_each(of),
            pacing: spec.profile.pacing,
            slack_ns: clock::nanos(spec.profile.pacing_slack()),
            halt: halt.clone(),
            load_end: (index + 1 == plan.phases.len()).then(|| spec.load_end.clone()),
        }
    }

    /// Waits until the phase ends or gives up, or until a halt.
    pub(crate) async fn until_over(&self) {
        while !self.halt.is_triggered()
            && let Some(left) = self.end.checked_sub(clock::now())
        {
            tokio::time::sleep(Duration::from_nanos(left).min(HALT_CHECK)).await;
        }
    }

    /// Sends the order to all threads; each replies when it is done.
    pub(crate) async fn broadcast<'a>(&self, all: impl Iterator<Item = &'a Orders>) -> Vec<ReplyReceiver> {
        let mut answers = Vec::new();
        for orders in all {
            let (answer, answered) = oneshot::channel();
            // A thread that has ended reports its error when it is joined.
            let _ = orders.send((self.clone(), answer)).await;
            answers.push(answered);
        }
        answers
    }

    /// Waits until all sending threads are done and the phase has lasted its planned duration: later phases and the
    /// fault timeline rely on that length. A halt or an error ends the wait.
    pub(crate) async fn until_done(&self, answers: Vec<ReplyReceiver>, who: &str) -> Result<(), TrialError> {
        tokio::select! {
            done = self.until_sent(answers, who) => done,
            never = self.end_extension() => never,
        }
    }

    async fn end_extension(&self) -> ! {
        if let Some(load_end) = &self.load_end {
            let at_least = load_end.last_phase().await;
            let elapsed = Duration::from_nanos(clock::now().saturating_sub(self.start));
            tokio::time::sleep(at_least.saturating_sub(elapsed)).await;
            self.halt.trigger();
        }
        std::future::pending().await
    }

    async fn until_sent(&self, answers: Vec<ReplyReceiver>, who: &str) -> Result<(), TrialError> {
        let overdue = async {
            self.until_over().await;
            tokio::time::sleep(REPLY_DEADLINE).await;
        };
        tokio::select! {
            biased;
            answered = all_answered(answers, who) => answered?,
            () = overdue => {
                let what = format!("get a {who} to end its phase");
                return Err(TrialError::NotReady { what, waited: REPLY_DEADLINE });
            }
        }
        while !self.halt.is_triggered() {
            let left = self.planned_end.saturating_sub(clock::now());
            if left == 0 {
                break;
            }
            tokio::time::sleep(Duration::from_nanos(left.min(SLICE_NS))).await;
        }
        Ok(())
    }
}

/// A runtime for a client's thread. If there is none, as at the limit of open files, `ready` gets the cause: a dropped
/// channel would pass for a panic.
pub(crate) fn client_runtime(ready: ReplySender) -> std::io::Result<(tokio::runtime::Runtime, ReplySender)> {
    match crate::runtime::on_this_thread() {
        Ok(runtime) => Ok((runtime, ready)),
        Err(error) => {
            let kind = error.kind();
            let _ = ready.send(Err(error.into()));
            Err(kind.into())
        }
    }
}

/// Waits for all replies, or for the first error. A dropped channel is reported as a panic of a `who` thread.
pub(crate) async fn all_answered(answers: Vec<ReplyReceiver>, who: &str) -> Result<(), TrialError> {
    for answered in answers {
        answered.await.map_err(|_| TrialError::Panicked(who.to_owned()))??;
    }
    Ok(())
}

/// Ends the load early in every thread that has a clone. Holds the time of the halt, or `Nanos::MAX` before it.
#[derive(Clone, Debug)]
pub(crate) struct Halt(Arc<AtomicU64>);

impl Halt {
    pub(crate) fn new() -> Self {
        Self(Arc::new(AtomicU64::new(Nanos::MAX)))
    }

    pub(crate) fn trigger(&self) {
        self.0.fetch_min(clock::now(), Ordering::Relaxed);
    }

    pub(crate) fn triggered_at(&self) -> Nanos {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn is_triggered(&self) -> bool {
        self.triggered_at() != Nanos::MAX
    }
}

/// Waits for `work`, and reports progress to the runner several times a second. A `stop` meanwhile triggers `halt`.
pub(crate) async fn with_progress<T>(
    work: impl Future<Output = T>,
    totals: impl Fn() -> Snapshot,
    halt: &Halt,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> T {
    let mut work = std::pin::pin!(work);
    let mut tick = tokio::time::interval(TICK);
    let mut last = (clock::now(), totals().acknowledged);
    loop {
        tokio::select! {
            result = &mut work => return result,
            () = stop.cancelled(), if !halt.is_triggered() => halt.trigger(),
            _ = tick.tick() => {
                let (now, totals) = (clock::now(), totals());
                let span_s = clock::seconds(now - last.0);
                #[expect(clippy::cast_precision_loss, reason = "a count of messages")]
                let rate_per_s = if span_s > 0.05 { (totals.acknowledged - last.1) as f64 / span_s } else { 0.0 };
                last = (now, totals.acknowledged);
                events(Event::Progress(Snapshot { rate_per_s, ..totals }));
            }
        }
    }
}
