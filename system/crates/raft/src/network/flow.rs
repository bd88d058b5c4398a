//! How many bytes may be on their way to a peer, and whether they still arrive.
//!
//! The peer reports how many bytes of a connection it has read. So the sender can tell a slow transfer from a dead one.
//! It also keeps few bytes in flight. TCP alone would fill the queue of a narrow link, and heartbeats and votes would
//! wait in that queue although they have a connection of their own.

use std::{
    collections::VecDeque,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::timing::Timing;

/// So many bytes may always be in flight. TCP begins with about as many.
const WINDOW_BYTES_MIN: u64 = 16 << 10;
/// A peer reports once it has read so many more bytes. A sender that waits has sent more than that.
pub(super) const REPORT_BYTES: u64 = WINDOW_BYTES_MIN / 4;
/// The slowest link that works with a peer of 0.1.7, which reports nothing.
const UNREPORTED_BYTES_PER_SECOND: u32 = 64 << 10;
/// Bounds the samples that a window keeps.
const SAMPLES_MAX: u32 = 16;

/// As many bytes may be in flight as have arrived within the last `span`. A link needs about that long to carry them.
#[derive(Debug)]
struct Window {
    span: Duration,
    arrived: u64,
    reported_at: Instant,
    /// How many bytes had arrived before each of these times.
    samples: VecDeque<(Instant, u64)>,
}

impl Window {
    fn forget_old_samples(&mut self, now: Instant) {
        while self.samples.front().is_some_and(|(at, _)| now - *at > self.span) {
            self.samples.pop_front();
        }
    }

    /// Returns how many bytes are new.
    fn note(&mut self, arrived: u64) -> u64 {
        let now = Instant::now();
        self.forget_old_samples(now);
        if self.samples.back().is_none_or(|(at, _)| now - *at > self.span / SAMPLES_MAX) {
            self.samples.push_back((now, self.arrived));
        }
        let new = arrived.saturating_sub(self.arrived);
        self.arrived += new;
        self.reported_at = now;
        new
    }

    /// How many bytes may follow the first `written` now.
    fn room(&mut self, written: u64) -> u64 {
        self.forget_old_samples(Instant::now());
        let recent = self.samples.front().map_or(0, |(_, before)| self.arrived - before);
        recent.saturating_add(WINDOW_BYTES_MIN).saturating_sub(written.saturating_sub(self.arrived))
    }
}

/// The progress of the requests on one connection. The default is that to a peer which reports nothing.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    window: Option<Mutex<Window>>,
    reported: Notify,
    /// The bytes that have arrived at this peer, over all connections that share the counter.
    delivered: Arc<AtomicU64>,
}

impl Flow {
    /// The flow to a peer that reports. Its bytes delay others by about a quarter of the election timeout.
    pub(super) fn reported(timing: Timing, round_trip: Duration, delivered: Arc<AtomicU64>) -> Self {
        let span = round_trip.min(timing.election) + timing.election / 4;
        let window = Window { span, arrived: 0, reported_at: Instant::now(), samples: VecDeque::new() };
        Self { window: Some(Mutex::new(window)), reported: Notify::new(), delivered }
    }

    /// The peer has read so many bytes since the handshake.
    pub(super) fn note_report(&self, arrived: u64) {
        let Some(window) = &self.window else { return };
        self.delivered.fetch_add(window.lock().note(arrived), Ordering::Relaxed);
        self.reported.notify_waiters();
    }

    /// How many bytes may follow the first `written` now.
    pub(super) fn room(&self, written: u64) -> usize {
        let room = self.window.as_ref().map_or(u64::MAX, |window| window.lock().room(written));
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Waits for room. Somebody must read the connection meanwhile, and give up if it has stalled.
    pub(super) async fn wait_for_room(&self, written: u64) {
        loop {
            let mut reported = pin!(self.reported.notified());
            // Register before the check below, so that no notification is missed.
            reported.as_mut().enable();
            if self.room(written) > 0 {
                return;
            }
            reported.await;
        }
    }

    /// How much longer to wait for the response to a request of `bytes`, after `waited`. The wait ends after `silence`
    /// without progress.
    pub(super) fn time_left(&self, bytes: usize, waited: Duration, silence: Duration) -> Duration {
        match &self.window {
            Some(window) => silence.saturating_sub(waited.min(window.lock().reported_at.elapsed())),
            None => {
                let on_the_way = Duration::from_secs(bytes as u64) / UNREPORTED_BYTES_PER_SECOND;
                (silence + on_the_way).saturating_sub(waited)
            }
        }
    }

    /// Returns once a request of `bytes` that is sent now has made no progress for `silence`.
    pub(super) async fn stalled(&self, bytes: usize, silence: Duration) {
        let sent = Instant::now();
        loop {
            let left = self.time_left(bytes, sent.elapsed(), silence);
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
        let flow = Flow::reported(Timing::default(), Duration::ZERO, Arc::default());
        let began = Instant::now();
        let report = async {
            for second in 1..=60 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                flow.note_report(second * REPORT_BYTES);
            }
            std::future::pending().await
        };
        tokio::select! {
            () = flow.stalled(1 << 20, SILENCE) => {}
            () = report => {}
        }
        assert_eq!(began.elapsed().as_secs(), 62);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_reports_nothing_gets_time_for_the_bytes() {
        let began = Instant::now();
        Flow::default().stalled(1 << 20, SILENCE).await;
        assert_eq!(began.elapsed().as_secs(), 2 + 16);
    }
}
