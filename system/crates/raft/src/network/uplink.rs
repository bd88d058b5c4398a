//! One window for all that a node sends, since its connections leave through one link.
//!
//! The windows of the connections do not bound that link's queue. Each adds its own minimum, and each takes the whole rate
//! of the link for its own while its bytes are at the head of the queue.
//!
//! Bytes count here only until they have left the node, and a report from any peer proves that of all that was sent
//! before. A connection can also always send enough to get such a report. So a slow or dead peer holds up no other.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    byte_count::{self, ByteCount},
    flow::{REPORT_BYTES, WINDOW_BYTES_MIN},
};
use crate::timing::Timing;

/// A connection may always have so many bytes in flight. Half of them may have arrived without a report.
const SHARE_BYTES_MIN: u64 = REPORT_BYTES * 2;
/// Writes within this time are one burst, and no burst is taken to be faster.
const BURST_TIME: Duration = Duration::from_millis(1);

/// The link through which this node sends.
#[derive(Debug)]
pub(super) struct Uplink(Mutex<Queue>);

/// The bytes of all connections, in the order in which they were sent.
#[derive(Debug)]
struct Queue {
    sent: u64,
    departed: ByteCount,
    /// The connections that expect a report.
    busy_shares: u64,
}

impl Queue {
    fn waiting(&self) -> u64 {
        self.sent - self.departed.total()
    }
}

impl Uplink {
    pub(super) fn new(timing: Timing) -> Self {
        Self(Mutex::new(Queue { sent: 0, departed: ByteCount::new(timing), busy_shares: 0 }))
    }

    /// Whether a message that is sent now may have to wait behind others.
    pub(super) fn is_busy(&self) -> bool {
        self.0.lock().waiting() >= WINDOW_BYTES_MIN
    }
}

/// When a connection began to write without a pause, and how many bytes it had written before.
#[derive(Clone, Copy, Debug)]
struct Burst {
    at: Instant,
    start: u64,
}

/// Bytes that a connection has written at once.
#[derive(Clone, Copy, Debug)]
struct Part {
    /// Its place in the connection.
    start: u64,
    end: u64,
    /// Its start in the [`Queue`].
    position: u64,
    burst: Burst,
}

/// One connection's use of the uplink.
#[derive(Debug)]
pub(super) struct Share {
    uplink: Arc<Uplink>,
    round_trip: Duration,
    span: Duration,
    /// A wait in the queue that harms nobody.
    short_wait: Duration,
    /// What the window has on top of the bytes that have lately departed: as many as the link has carried in `short_wait`.
    /// So after a pause, the connections on a fast link need not split one smallest window among them.
    headroom: u64,
    /// The parts that were not reported in full, oldest first. The connection's own window bounds them.
    parts: VecDeque<Part>,
    is_busy: bool,
}

impl Share {
    pub(super) fn new(uplink: Arc<Uplink>, timing: Timing, round_trip: Duration) -> Self {
        Self {
            uplink,
            round_trip,
            span: byte_count::span(timing, round_trip),
            short_wait: timing.election / 16,
            headroom: WINDOW_BYTES_MIN,
            parts: VecDeque::new(),
            is_busy: false,
        }
    }

    /// Takes room for at most `wanted` bytes after the first `written`, and returns for how many.
    pub(super) fn take(&mut self, written: u64, in_flight: u64, wanted: u64, now: Instant) -> u64 {
        let mut queue = self.uplink.0.lock();
        let window = queue.departed.within(self.span, now).saturating_add(self.headroom);
        let others = queue.busy_shares - u64::from(self.is_busy);
        // Without this claim, the connection that has filled the window would keep it, and its peer alone would keep up.
        let fair_share = SHARE_BYTES_MIN.max(window / (others + 1));
        let room = window.saturating_sub(queue.waiting()).max(fair_share.saturating_sub(in_flight));
        let taken = room.min(wanted);
        let position = queue.sent;
        queue.sent += taken;
        self.is_busy = in_flight + taken >= REPORT_BYTES;
        queue.busy_shares = others + u64::from(self.is_busy);
        drop(queue);
        if taken > 0 {
            let ongoing =
                self.parts.back().map(|part| part.burst).filter(|burst| now - burst.at < BURST_TIME);
            let burst = ongoing.unwrap_or(Burst { at: now, start: written });
            self.parts.push_back(Part { start: written, end: written + taken, position, burst });
        }
        taken
    }

    /// The peer has read so many bytes of the connection.
    pub(super) fn note_report(&mut self, arrived: u64, now: Instant) {
        let begun = self.parts.partition_point(|part| part.start < arrived);
        let Some(part) = begun.checked_sub(1).map(|newest| self.parts[newest]) else { return };
        let reached = arrived.min(part.end);
        self.parts.drain(..begun - usize::from(reached < part.end));
        self.measure_headroom(reached - part.burst.start, now - part.burst.at);

        let mut queue = self.uplink.0.lock();
        queue.departed.raise_to(part.position + (reached - part.start), now);
        let others = queue.busy_shares - u64::from(self.is_busy);
        self.is_busy = self.parts.back().is_some_and(|last| last.end - reached >= REPORT_BYTES);
        queue.busy_shares = others + u64::from(self.is_busy);
    }

    /// The first `bytes` of a burst were reported after `took`.
    fn measure_headroom(&mut self, bytes: u64, took: Duration) {
        let waited = took.saturating_sub(self.round_trip).max(BURST_TIME);
        // A few bytes pass any link in no time.
        if bytes >= REPORT_BYTES || waited > self.short_wait {
            let carried = u128::from(bytes) * self.short_wait.as_micros() / waited.as_micros();
            self.headroom = u64::try_from(carried).unwrap_or(u64::MAX).max(WINDOW_BYTES_MIN);
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.uplink.0.lock().busy_shares -= u64::from(self.is_busy);
    }
}
