//! Clocks and sleeps without Linux's timers.
//!
//! macOS lets a sleep end late by a share of its length, to save power. So a wait is a row of shrinking sleeps, each of
//! which ends before the due time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::Notify;

use crate::clock::Nanos;

/// The clock that stands still while the machine sleeps, and the one that goes on. Unlike Linux's, the `CLOCK_MONOTONIC`
/// of macOS goes on.
#[cfg(target_vendor = "apple")]
const CLOCKS: [libc::clockid_t; 2] = [libc::CLOCK_UPTIME_RAW, libc::CLOCK_MONOTONIC_RAW];
#[cfg(not(target_vendor = "apple"))]
const CLOCKS: [libc::clockid_t; 2] = [libc::CLOCK_MONOTONIC, libc::CLOCK_BOOTTIME];

/// A rest of this length is slept at once. A further wake-up would take longer than it saves.
const LAST_SLEEP_NS: Nanos = 200_000;

#[expect(unsafe_code, reason = "rustix does not know the raw clocks of macOS")]
fn read(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`. It fails only for a clock that the system lacks.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

pub fn now() -> Nanos {
    Nanos::try_from(read(CLOCKS[0]).as_nanos()).unwrap_or(Nanos::MAX)
}

pub fn since_boot() -> Duration {
    read(CLOCKS[1])
}

pub fn minimize_timer_slack() -> io::Result<()> {
    Ok(())
}

/// The next sleep towards `due`; `None` when it has come. The sleep may be late by a third.
fn next_sleep(now: Nanos, due: Nanos) -> Option<Duration> {
    let left = due.checked_sub(now).filter(|left| *left > 0)?;
    Some(Duration::from_nanos(if left <= LAST_SLEEP_NS { left } else { left / 4 * 3 }))
}

pub fn sleep_until(due: Nanos) {
    while let Some(length) = next_sleep(now(), due) {
        thread::sleep(length);
    }
}

/// A thread that sleeps for the runtime, and wakes it. The timers of kqueue are later still.
#[derive(Debug)]
pub struct Timer {
    alarm: Arc<Alarm>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Alarm {
    /// 0 while it is not set.
    due: AtomicU64,
    is_dropped: AtomicBool,
    rang: Notify,
}

impl Alarm {
    /// `sleep` must end early when the thread is unparked.
    fn ring_on_time(&self, sleep: fn(Duration)) {
        while !self.is_dropped.load(SeqCst) {
            let due = self.due.load(SeqCst);
            if due == 0 {
                thread::park();
            } else if let Some(length) = next_sleep(now(), due) {
                sleep(length);
            } else if self.due.compare_exchange(due, 0, SeqCst, SeqCst).is_ok() {
                self.rang.notify_one();
            }
        }
    }
}

impl Timer {
    pub fn new() -> io::Result<Self> {
        Self::sleeping_with(thread::park_timeout)
    }

    fn sleeping_with(sleep: fn(Duration)) -> io::Result<Self> {
        let alarm = Arc::<Alarm>::default();
        let of_thread = Arc::clone(&alarm);
        let thread =
            thread::Builder::new().name("timer".to_owned()).spawn(move || of_thread.ring_on_time(sleep))?;
        Ok(Self { alarm, thread: Some(thread) })
    }

    pub async fn sleep_until(&self, due: Nanos) -> io::Result<()> {
        self.alarm.due.store(due, SeqCst);
        self.thread.iter().for_each(|thread| thread.thread().unpark());
        // The clock tells whether a ring is left over from an earlier sleep.
        while now() < due {
            self.alarm.rang.notified().await;
        }
        Ok(())
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.alarm.is_dropped.store(true, SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Nanos = 1_000_000;

    #[test]
    fn sleeps_that_are_late_by_an_eighth_end_within_25_microseconds_of_any_due_time() {
        for due in (1..2_000).map(|step| step * step * 250) {
            let (mut now, mut sleeps) = (0, 0);
            while let Some(length) = next_sleep(now, due) {
                now += Nanos::try_from((length + length / 8).as_nanos()).unwrap();
                sleeps += 1;
            }
            assert!((due..=due + 25_000).contains(&now) && sleeps <= 6, "{due}: {now} after {sleeps} sleeps");
        }
    }

    #[tokio::test]
    #[ignore = "needs a calm machine"]
    async fn timed_a_pacer_keeps_its_schedule_although_each_sleep_is_late_by_an_eighth() {
        let timer = Timer::sleeping_with(|length| thread::park_timeout(length + length / 8)).unwrap();
        let (start, mut lags) = (now(), Vec::new());
        for due in (1..=41).map(|slot| start + slot * 20 * MILLISECOND) {
            timer.sleep_until(due).await.unwrap();
            lags.push(now().checked_sub(due).expect("it is never early"));
        }
        lags.sort_unstable();
        // One plain sleep for each slot would be 2.2 ms late.
        assert!(lags[20] < MILLISECOND / 2, "{lags:?}");
    }

    #[tokio::test]
    async fn a_cancelled_sleep_neither_delays_nor_ends_the_next() {
        let timer = Timer::new().unwrap();
        for cancelled in [3_600_000 * MILLISECOND, MILLISECOND] {
            tokio::select! {
                biased;
                _ = timer.sleep_until(now() + cancelled) => {}
                () = std::future::ready(()) => {}
            }
            thread::sleep(Duration::from_millis(3));
            let due = now() + 3 * MILLISECOND;
            queuebench_waiting::in_time("the sleep ends", timer.sleep_until(due)).await.unwrap();
            assert!(now() >= due);
        }
    }
}
