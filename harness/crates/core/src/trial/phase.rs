//! What a sending thread is told to do, for any kind of worker: the phases of one segment, each with its times.
//!
//! A *segment* is a run of phases that follow each other without a pause. An *extension* is a last phase that is added
//! to keep the load going until the faults are over. A *halt* ends the load early.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::{mpsc, oneshot};

use super::pacer::Grouping;
use super::{TrialConfig, TrialError};
use crate::clock::{self, Nanos, Pacing, SLICE_NS};
use crate::plan::{OVERRUN_MAX, Plan};
use crate::profile::LoadEnd;

/// How soon a producer that waits for a stalled queue notices a halt.
const HALT_CHECK: Duration = Duration::from_millis(100);

/// A thread reports on this channel that it is ready, has finished a segment, or has failed.
pub(crate) type ReplySender = oneshot::Sender<Result<(), TrialError>>;
/// The driver's end of that channel.
pub(crate) type ReplyReceiver = oneshot::Receiver<Result<(), TrialError>>;
/// The driver's end of the channel that sends segments to a thread.
pub(crate) type Orders = mpsc::Sender<(Arc<SegmentOrder>, ReplySender)>;
/// The thread's end.
pub(crate) type Inbox = mpsc::Receiver<(Arc<SegmentOrder>, ReplySender)>;

/// The phases that follow each other on one clock. A thread goes from one to the next by itself, and awaits the
/// outcomes of its messages only after the last.
#[derive(Debug)]
pub(crate) struct SegmentOrder {
    /// At least one.
    phases: Vec<PhaseOrder>,
    /// Present if the segment has the trial's last phase, whose extension it ends.
    load_end: Option<LoadEnd>,
    /// Whether that phase is an extension which the faults did not need. The first thread to get there decides for all.
    skips_last: OnceLock<bool>,
}

/// One phase of a segment.
#[derive(Clone, Debug)]
pub(crate) struct PhaseOrder {
    pub(crate) index: u16,
    pub(crate) start: Nanos,
    /// When it ends by the profile, however early its last message was sent.
    pub(crate) planned_end: Nanos,
    /// Nothing is sent from then on. For a closed phase that is its planned end. The open phases of a segment get time
    /// to catch up, and all give up what is still unsent at the same time.
    pub(crate) latest_end: Nanos,
    /// The number of the next message that no sender has claimed, shared by all sending threads of an open phase.
    pub(crate) first_unclaimed_slot: Arc<AtomicU64>,
    /// Each sender's bound on messages in flight.
    pub(crate) in_flight: u32,
    pub(crate) pacing: Pacing,
    pub(crate) grouping: Grouping,
    /// Triggered when the trial must end early.
    pub(crate) halt: Halt,
}

impl SegmentOrder {
    /// Creates the order for the phases at `indices`, the first of which begins at `start`. `senders` is the number of
    /// senders that share the load.
    pub(super) fn new(
        indices: Range<usize>,
        start: Nanos,
        senders: u16,
        plan: &Plan,
        config: &TrialConfig,
        halt: &Halt,
    ) -> Self {
        let profile = &config.profile;
        let duration = profile.phases[indices.clone()].iter().map(|phase| phase.duration.0).sum();
        // All phases share one latest end, which gives a late schedule some time to catch up.
        let latest_end = plan.phases[indices.start].latest_end_ns(start, duration);
        let has_last_phase = indices.end == plan.phases.len();
        let load_end = if has_last_phase { Some(config.load_end.clone()) } else { None };
        let mut phases = Vec::new();
        let mut start = start;
        for index in indices {
            let planned_end = start + clock::nanos(profile.phases[index].duration.0);
            phases.push(PhaseOrder {
                index: u16::try_from(index).expect("validated: at most 64 phases"),
                start,
                planned_end,
                latest_end,
                first_unclaimed_slot: Arc::default(),
                in_flight: plan.phases[index].in_flight_each(senders),
                pacing: profile.pacing,
                grouping: Grouping::new(profile.pacing_facts(), senders),
                halt: halt.clone(),
            });
            start = planned_end;
        }
        Self { phases, load_end, skips_last: OnceLock::new() }
    }

    /// Yields the phases to run. Take each only when its turn has come, since a halt or the end of the faults may leave
    /// out the later ones.
    pub(crate) fn phases(&self) -> impl Iterator<Item = &PhaseOrder> {
        let first = &self.phases[0];
        self.phases.iter().take_while(move |phase| {
            let is_halted = phase.index > first.index && phase.halt.triggered_at() <= phase.start;
            !is_halted && !self.is_needless_extension(phase)
        })
    }

    /// Whether `phase` is an extension of the load that the faults did not need.
    fn is_needless_extension(&self, phase: &PhaseOrder) -> bool {
        let Some(load_end) = &self.load_end else { return false };
        if phase.index != self.last().index {
            return false;
        }
        *self.skips_last.get_or_init(|| load_end.leaves_out_last_phase())
    }

    pub(crate) fn last(&self) -> &PhaseOrder {
        self.phases.last().expect("a segment has a phase")
    }

    /// Returns the highest bound on one sender's messages in flight in any phase of the segment.
    pub(crate) fn most_in_flight(&self) -> u32 {
        self.phases.iter().map(|phase| phase.in_flight).max().unwrap_or(1)
    }

    /// Halts a load that was extended, once its faults are over. It never returns, so run it beside the load in a
    /// `select!`.
    pub(super) async fn halt_after_faults(&self) -> ! {
        if let Some(load_end) = &self.load_end {
            let last = self.last();
            // This waits for the runner's order, which says how long the last phase must last.
            let needed_length = load_end.last_phase().await;
            // If the extension is skipped, the earlier phases may still be late, so give them their time to catch up.
            let after_start = if self.is_needless_extension(last) { OVERRUN_MAX } else { needed_length };
            let halt_at = last.start.saturating_add(clock::nanos(after_start));
            tokio::time::sleep(Duration::from_nanos(halt_at.saturating_sub(clock::now()))).await;
            last.halt.trigger();
        }
        std::future::pending().await
    }
}

impl PhaseOrder {
    /// Whether no further message may be sent at `now`.
    #[inline]
    pub(crate) fn is_over(&self, now: Nanos) -> bool {
        now >= self.latest_end || self.halt.is_triggered()
    }

    /// Waits until the phase begins, or for a halt. Its order comes a little ahead.
    pub(crate) async fn until_start(&self) {
        self.sleep_until_or_halt(self.start, HALT_CHECK).await;
    }

    /// Waits for the phase's `latest_end`, after which nothing more may be sent, or for a halt.
    pub(crate) async fn until_over(&self) {
        self.sleep_until_or_halt(self.latest_end, HALT_CHECK).await;
    }

    /// Waits until the phase has lasted its planned duration, or until a halt.
    pub(super) async fn until_planned_end(&self) {
        self.sleep_until_or_halt(self.planned_end, Duration::from_nanos(SLICE_NS)).await;
    }

    /// Sleeps until `time`, and looks for a halt after each `halt_check`.
    async fn sleep_until_or_halt(&self, time: Nanos, halt_check: Duration) {
        while !self.halt.is_triggered()
            && let Some(left) = time.checked_sub(clock::now())
        {
            tokio::time::sleep(Duration::from_nanos(left).min(halt_check)).await;
        }
    }
}

/// Creates the runtime for a client's thread, and hands `ready` back with it. If that fails, as at the limit of open
/// files, it sends the cause on `ready`: a channel that is merely dropped would be reported as a panic.
pub(crate) fn client_runtime(ready: ReplySender) -> std::io::Result<(tokio::runtime::Runtime, ReplySender)> {
    match crate::runtime::of_load_thread() {
        Ok(runtime) => Ok((runtime, ready)),
        Err(error) => {
            let kind = error.kind();
            let _ = ready.send(Err(error.into()));
            Err(kind.into())
        }
    }
}

/// Waits for all replies, or for the first error. A dropped channel is reported as a panic, and `who` names the kind of
/// thread in that error.
pub(crate) async fn wait_for_replies(replies: Vec<ReplyReceiver>, who: &str) -> Result<(), TrialError> {
    try_join_all(replies.into_iter().map(|reply| wait_for_reply(reply, who))).await?;
    Ok(())
}

/// Waits for one thread's reply. A thread drops its channel only if it panics, and `who` names it in that error.
async fn wait_for_reply(reply: ReplyReceiver, who: &str) -> Result<(), TrialError> {
    match reply.await {
        Ok(result) => result,
        Err(_) => Err(TrialError::Panicked(who.to_owned())),
    }
}

/// Ends the load early in every thread that has a clone. Holds the time of the halt, or `Nanos::MAX` before it.
#[derive(Clone, Debug)]
pub(crate) struct Halt(Arc<AtomicU64>);

impl Halt {
    pub(crate) fn new() -> Self {
        Self(Arc::new(AtomicU64::new(Nanos::MAX)))
    }

    /// Halts the load. Only the first call sets the time of the halt.
    pub(crate) fn trigger(&self) {
        self.0.fetch_min(clock::now(), Ordering::Relaxed);
    }

    /// Returns the time of the halt, or `Nanos::MAX` if there has been none.
    pub(crate) fn triggered_at(&self) -> Nanos {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn is_triggered(&self) -> bool {
        self.triggered_at() != Nanos::MAX
    }
}
