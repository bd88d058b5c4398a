//! Waits for due times inside a runtime. It uses a kernel timer, because tokio's has millisecond resolution.

use std::io;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime,
};
use std::os::fd::OwnedFd;
use tokio::io::unix::AsyncFd;

use crate::clock::{self, Nanos, Pacing, SLICE_NS, timespec};

/// One thread's timer.
#[derive(Debug)]
pub(crate) struct PreciseTimer {
    timer: AsyncFd<OwnedFd>,
    pacing: Pacing,
}

impl PreciseTimer {
    #[expect(deprecated, reason = "its successor is unsafe; what it asks for, an owned descriptor, is given")]
    pub(crate) fn new(pacing: Pacing) -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = AsyncFd::new(timerfd_create(TimerfdClockId::Monotonic, flags)?)?;
        Ok(Self { timer, pacing })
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
            self.sleep((due - early).min(now + SLICE_NS)).await?;
        }
    }

    async fn sleep(&self, until: Nanos) -> io::Result<()> {
        let once = Itimerspec { it_interval: timespec(0), it_value: timespec(until) };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::ABSTIME, &once)?;
        // Setting the timer resets its count, so nobody needs to read it. The clock tells whether the readiness is left
        // over from an earlier sleep.
        loop {
            self.timer.readable().await?.clear_ready();
            if clock::now() >= until {
                return Ok(());
            }
        }
    }
}
