//! What a trial without faults records, so that the runner can find the outages that somebody else caused.
//!
//! Such a trial measures speed, so a message may cost only a few additions. A thread fills one bin at a time, and hands it
//! to the shard's [`MessageTimes`] when a message is due in another.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_model::{DueBin, MessageTimes, OutageWatch};

use super::WindowClock;
use crate::clock::{self, Nanos};
use crate::runtime;

/// A shorter pause of this process cannot be mistaken for an outage, and is not noted.
const PAUSE_MIN_NS: Nanos = 50_000_000;
/// How often the heartbeat thread wakes up. A pause seems longer than it was by up to this time.
const HEARTBEAT: Duration = Duration::from_millis(25);
/// Once there are this many pauses, the last one grows to cover the later ones. No outage is found in that time.
const PAUSES_MAX: usize = 1 << 16;
/// The most periods in which we could not see a service. The last one grows to cover any later ones.
const UNSEEN_MAX: usize = 256;

/// What all threads of a shard have recorded. Times are since the trial's start.
#[derive(Debug, Default)]
pub(super) struct SharedTimes {
    times: Mutex<MessageTimes>,
    own_pauses: Mutex<Vec<[Nanos; 2]>>,
    started_at: Mutex<jiff::Timestamp>,
}

impl SharedTimes {
    /// Notes the wall-clock time that corresponds to `origin`, the start of the load on the monotonic clock.
    pub(super) fn start(&self, origin: Nanos) {
        let ahead_ns = i64::try_from(i128::from(origin) - i128::from(clock::now())).unwrap_or(0);
        let now = jiff::Timestamp::now();
        *self.started_at.lock() = now.checked_add(jiff::SignedDuration::from_nanos(ahead_ns)).unwrap_or(now);
    }

    /// Notes that this process did not run between `from` and `to`, so that the pause is not mistaken for an outage.
    pub(super) fn note_own_pause(&self, [from, to]: [Nanos; 2]) {
        let mut all = self.own_pauses.lock();
        match all.get_mut(PAUSES_MAX - 1) {
            // The list is full.
            Some([last_from, last_to]) => {
                *last_from = from.min(*last_from);
                *last_to = to.max(*last_to);
            }
            None => all.push([from, to]),
        }
    }

    /// Notes a period in which we could not see what a service finished, so that it is not mistaken for an outage. The
    /// periods must come in order of time.
    pub(super) fn note_unseen(&self, [from, to]: [Nanos; 2]) {
        let all = &mut self.times.lock().unread;
        let is_full = all.len() >= UNSEEN_MAX;
        match all.last_mut() {
            // The last period is extended if the new one follows it closely, or if the list is full.
            Some([_, last_to]) if is_full || from <= *last_to + PAUSE_MIN_NS => *last_to = to.max(*last_to),
            _ => all.push([from, to]),
        }
    }

    /// Takes all that was recorded. Call it once each thread has handed over its last bin.
    pub(super) fn take(&self) -> MessageTimes {
        let watch = OutageWatch {
            started_at_ms: self.started_at.lock().as_millisecond(),
            own_pauses: std::mem::take(&mut *self.own_pauses.lock()),
            shards: 1,
        };
        MessageTimes { watch: Some(watch), ..std::mem::take(&mut *self.times.lock()) }
    }
}

/// One thread's part of the record. Times are since the trial's start.
#[derive(Debug)]
pub(super) struct ThreadTimes {
    shared: Arc<SharedTimes>,
    bin: Option<DueBin>,
    last_sent: Nanos,
    /// How many messages the subject had held up by then.
    blocked: u64,
    late: Option<LateSend>,
}

/// A send that came late. The next send shows whether the subject held it up, or this process did not run.
#[derive(Debug)]
struct LateSend {
    /// The time in which this thread owed a message and sent none.
    period: [Nanos; 2],
    /// How many messages the subject had held up before.
    blocked_before: u64,
}

impl ThreadTimes {
    pub(super) fn new(shared: Arc<SharedTimes>) -> Self {
        Self { shared, bin: None, last_sent: 0, blocked: 0, late: None }
    }

    /// Returns the bin that counts the messages due at `due`. If the current bin covers another time, it is first
    /// handed over to the shard's record.
    #[inline]
    pub(super) fn bin(&mut self, due: Nanos) -> &mut DueBin {
        if let Some(bin) = &self.bin
            && bin.first_due / MessageTimes::PRECISION_NS != due / MessageTimes::PRECISION_NS
        {
            self.hand_over();
        }
        let bin = self.bin.get_or_insert_with(|| DueBin { first_due: due, ..DueBin::default() });
        bin.first_due = bin.first_due.min(due);
        bin.last_due = bin.last_due.max(due);
        bin
    }

    /// Counts a send, and notes the pauses of this thread.
    ///
    /// A late send is a pause of this process, unless the system under test held up that message or the one before.
    /// `blocked` is the number of messages that it has held up so far. A producer raises that number only after the
    /// send, so a late send is kept in `self.late`, and the next send decides.
    #[inline]
    pub(super) fn send(&mut self, due: Nanos, now: Nanos, blocked: u64) {
        self.bin(due).sent += 1;
        if let Some(LateSend { period, blocked_before }) = self.late.take()
            && blocked == blocked_before
        {
            self.shared.note_own_pause(period);
        }
        let owed_since = due.max(self.last_sent);
        if now > owed_since + PAUSE_MIN_NS {
            self.late = Some(LateSend { period: [owed_since, now], blocked_before: self.blocked });
        }
        self.last_sent = now;
        self.blocked = blocked;
    }

    /// Adds the current bin to the record of the shard.
    #[cold]
    pub(super) fn hand_over(&mut self) {
        if let Some(bin) = self.bin.take() {
            self.shared.times.lock().absorb_bin(bin);
        }
    }
}

/// A thread that notes when this process did not run: it was stopped, throttled or starved. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeat {
    /// Starts the thread. Returns `None` in a trial that does not look for outages.
    pub(crate) fn start(window_clock: &WindowClock) -> io::Result<Option<Self>> {
        if !window_clock.watches_for_outages() {
            return Ok(None);
        }
        let (stop, stopped) = mpsc::channel();
        let window_clock = window_clock.clone();
        let thread =
            runtime::spawn_thread("heartbeat".to_owned(), Box::new(move || beat(&stopped, &window_clock)))?;
        Ok(Some(Self { stop, thread: Some(thread) }))
    }
}

/// Wakes up regularly until `stopped` gets a message, and notes each time that it slept far too long.
fn beat(stopped: &mpsc::Receiver<()>, window_clock: &WindowClock) {
    let mut before = clock::now();
    loop {
        let is_last = stopped.recv_timeout(HEARTBEAT) != Err(RecvTimeoutError::Timeout);
        let now = clock::now();
        if now - before > clock::nanos(HEARTBEAT) + PAUSE_MIN_NS {
            window_clock.note_own_pause(before, now);
        }
        if is_last {
            return;
        }
        before = now;
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
