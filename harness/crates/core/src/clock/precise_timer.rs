//! Waits for due times inside a runtime. Tokio's own timer has only millisecond resolution.

use std::io;

use queuebench_os::clock::Timer;

use crate::clock::{self, Nanos, Pacing, SLICE_NS};

/// One thread's timer.
#[derive(Debug)]
pub(crate) struct PreciseTimer {
    timer: Timer,
    pacing: Pacing,
}

impl PreciseTimer {
    pub(crate) fn new(pacing: Pacing) -> io::Result<Self> {
        Ok(Self { timer: Timer::new()?, pacing })
    }

    /// Returns at `due` or when `stopped` turns true, with the time at which it did.
    pub(crate) async fn until(&self, due: Nanos, stopped: impl Fn() -> bool) -> io::Result<Nanos> {
        let early = self.pacing.spin_ns();
        loop {
            let now = clock::now();
            if now >= due || stopped() {
                return Ok(now);
            }
            if now + early >= due {
                tokio::task::yield_now().await;
                continue;
            }
            self.timer.sleep_until((due - early).min(now + SLICE_NS)).await?;
        }
    }
}
