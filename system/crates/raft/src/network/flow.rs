//! How many bytes may be on their way to a peer, and whether they still arrive.
//!
//! The peer reports how many bytes of a connection it has read. So the sender can tell a slow transfer from a dead one.
//! It also keeps few bytes in flight. TCP alone would fill the queue of a narrow link, and heartbeats and votes would
//! wait in that queue although they have a connection of their own. A connection has a window for the way to its peer, and
//! a share of the node's [`Uplink`].

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::{
    byte_count::{self, ByteCount},
    uplink::{Share, Uplink},
};
use crate::timing::Timing;

/// The smallest window. TCP begins with about as many bytes.
pub(super) const WINDOW_BYTES_MIN: u64 = 16 << 10;
/// A peer reports once it has read so many more bytes. A sender that waits has sent more than that.
pub(super) const REPORT_BYTES: u64 = WINDOW_BYTES_MIN / 4;

/// As many bytes may be in flight as have arrived within the last `span`. A link needs about that long to carry them.
#[derive(Debug)]
struct Window {
    span: Duration,
    arrived: ByteCount,
    reported_at: Instant,
    share: Share,
}

impl Window {
    /// Returns how many bytes are new.
    fn note(&mut self, arrived: u64) -> u64 {
        let now = Instant::now();
        self.reported_at = now;
        self.share.note_report(arrived, now);
        self.arrived.raise_to(arrived, now)
    }

    fn take_room(&mut self, written: u64, wanted: u64) -> u64 {
        let now = Instant::now();
        let in_flight = written.saturating_sub(self.arrived.total());
        let size = self.arrived.within(self.span, now).saturating_add(WINDOW_BYTES_MIN);
        self.share.take(written, in_flight, wanted.min(size.saturating_sub(in_flight)), now)
    }
}

/// The progress of the requests on one connection. The default limits nothing, and serves the handshake and the side that
/// only answers.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    window: Option<Mutex<Window>>,
    reported: Notify,
    /// The bytes that have arrived at this peer, over all connections that share the counter.
    delivered: Arc<AtomicU64>,
}

impl Flow {
    /// The flow of requests, after the handshake. Its bytes delay others by about a quarter of the election timeout.
    pub(super) fn reported(
        timing: Timing,
        round_trip: Duration,
        uplink: Arc<Uplink>,
        delivered: Arc<AtomicU64>,
    ) -> Self {
        let window = Window {
            span: byte_count::span(timing, round_trip),
            arrived: ByteCount::new(timing),
            reported_at: Instant::now(),
            share: Share::new(uplink, timing, round_trip),
        };
        Self { window: Some(Mutex::new(window)), reported: Notify::new(), delivered }
    }

    /// The peer has read so many bytes since the handshake.
    pub(super) fn note_report(&self, arrived: u64) {
        let Some(window) = &self.window else { return };
        self.delivered.fetch_add(window.lock().note(arrived), Ordering::Relaxed);
        self.reported.notify_waiters();
    }

    /// Takes room for at most `wanted` bytes after the first `written`, and returns for how many. The caller must send them.
    pub(super) fn take_room(&self, written: u64, wanted: usize) -> usize {
        let Some(window) = &self.window else { return wanted };
        usize::try_from(window.lock().take_room(written, wanted as u64)).unwrap_or(wanted)
    }

    /// Takes room as soon as there is some. Somebody must read the connection meanwhile, and give up if it has stalled.
    pub(super) async fn wait_for_room(&self, written: u64, wanted: usize) -> usize {
        loop {
            let mut reported = pin!(self.reported.notified());
            // Register before the check below, so that no notification is missed.
            reported.as_mut().enable();
            let room = self.take_room(written, wanted);
            if room > 0 {
                return room;
            }
            reported.await;
        }
    }

    /// How much longer to wait for a response, after `waited`. The wait ends after `silence` without progress.
    pub(super) fn time_left(&self, waited: Duration, silence: Duration) -> Duration {
        let without_progress = match &self.window {
            Some(window) => waited.min(window.lock().reported_at.elapsed()),
            None => waited,
        };
        silence.saturating_sub(without_progress)
    }

    /// Returns once a request that is sent now has made no progress for `silence`.
    pub(super) async fn stalled(&self, silence: Duration) {
        let sent = Instant::now();
        loop {
            let left = self.time_left(sent.elapsed(), silence);
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left).await;
        }
    }
}

/// What the receiving side has read since the handshake. The task that writes its responses reports that.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    pub(super) bytes: AtomicU64,
    /// The reader waits for the rest of a frame. No response is due then, which could take a report along.
    pub(super) incomplete: Notify,
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn a_transfer_stalls_only_after_its_last_report() {
        let uplink = Arc::new(Uplink::new(Timing::default()));
        let flow = Flow::reported(Timing::default(), Duration::ZERO, uplink, Arc::default());
        let began = Instant::now();
        let report = async {
            for second in 1..=60 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                flow.note_report(second * REPORT_BYTES);
            }
            std::future::pending().await
        };
        tokio::select! {
            () = flow.stalled(SILENCE) => {}
            () = report => {}
        }
        assert_eq!(began.elapsed().as_secs(), 62);
    }
}
