//! The monotonic clock, and the kernel's timers on it.

use std::io;
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use crate::clock::Nanos;

/// The monotonic clock, which all processes share. It stands still while the machine sleeps.
#[inline]
pub fn now() -> Nanos {
    let time = clock_gettime(ClockId::Monotonic);
    // The monotonic clock starts at boot and is never negative.
    time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs()
}

/// The same clock with the time in which the machine slept.
#[inline]
pub fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

/// Keeps the kernel from waking this thread up to 50 µs late, which it does to save power.
///
/// # Errors
/// When the kernel forbids it.
pub fn minimize_timer_slack() -> io::Result<()> {
    Ok(rustix::thread::set_current_timer_slack(NonZeroU64::new(1))?)
}

/// Sleeps until `due`. A signal may end the sleep early.
pub fn sleep_until(due: Nanos) {
    let _ = rustix::thread::clock_nanosleep_absolute(ClockId::Monotonic, &timespec(due));
}

/// A timer for one task of a runtime. Tokio's own has millisecond resolution.
#[derive(Debug)]
pub struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    /// # Errors
    /// When this process is out of files or threads.
    #[expect(deprecated, reason = "its successor is unsafe; what it asks for, an owned descriptor, is given")]
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        AsyncFd::new(timerfd_create(TimerfdClockId::Monotonic, flags)?).map(Self)
    }

    /// Returns at `due`, and never before. Cancel safe.
    ///
    /// # Errors
    /// When the runtime is shutting down.
    pub async fn sleep_until(&self, due: Nanos) -> io::Result<()> {
        let once = Itimerspec { it_interval: timespec(0), it_value: timespec(due) };
        timerfd_settime(self.0.get_ref(), TimerfdTimerFlags::ABSTIME, &once)?;
        // Setting the timer resets its count, so nobody needs to read it. The clock tells whether the readiness is left
        // over from an earlier sleep.
        loop {
            self.0.readable().await?.clear_ready();
            if now() >= due {
                return Ok(());
            }
        }
    }
}

#[inline]
fn timespec(at: Nanos) -> Timespec {
    let at = Duration::from_nanos(at);
    Timespec {
        tv_sec: i64::try_from(at.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(at.subsec_nanos()),
    }
}
