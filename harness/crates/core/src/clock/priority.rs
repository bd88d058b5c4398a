//! Real-time priority for a load generator of your own. Trials do not use it: it takes the CPU from a server on the same
//! machine, and gives root other figures than an ordinary user.
//!
//! Most server kernels do not preempt ordinary threads. With all cores busy, a thread that wakes waits for the end of
//! another thread's time slice, up to 4 ms. A real-time thread does not wait. Measured with both cores compiling,
//! 10,000 wake-ups a second: p99 55 to 185 µs instead of 1.6 to 3.2 ms.
//!
//! A pacer keeps the priority only while it is on schedule. One that falls behind runs at normal priority until it has
//! caught up, so that an offered load beyond the machine does not starve the subject. The priority needs `CAP_SYS_NICE`
//! or an `RLIMIT_RTPRIO` above zero. Without that the thread keeps its normal priority, and the schedule lag shows the
//! cost.

use super::{Nanos, Pacing};

/// A pacer that is later than this counts as behind.
const BEHIND_NS: u64 = 5_000_000;
/// A pacer that is less late than this has caught up.
const CAUGHT_UP_NS: u64 = 1_000_000;

/// Real-time priority for the calling thread; it ends with the thread.
#[derive(Debug)]
pub struct RealtimePriority {
    allowed: bool,
    is_realtime: bool,
}

impl RealtimePriority {
    /// Raises the priority, if the system allows. A pacer that spins does not get it: it would monopolize its core.
    pub fn new(pacing: Pacing) -> Self {
        let mut priority = Self { allowed: pacing == Pacing::Sleep, is_realtime: false };
        priority.set(true);
        priority
    }

    /// Call before each send. Drops the priority while the pacer is behind, and takes it back afterwards.
    pub fn update(&mut self, due: Nanos, now: Nanos) {
        let late = now.saturating_sub(due);
        if self.is_realtime && late > BEHIND_NS {
            self.set(false);
        } else if !self.is_realtime && self.allowed && late < CAUGHT_UP_NS {
            self.set(true);
        }
    }

    /// The former name of [`update`](Self::update).
    #[deprecated(note = "renamed to `update`")]
    pub fn deserve(&mut self, due: Nanos, now: Nanos) {
        self.update(due, now);
    }

    fn set(&mut self, wanted: bool) {
        if !self.allowed {
            return;
        }
        match schedule_this_thread(wanted) {
            Ok(()) => self.is_realtime = wanted,
            Err(error) => {
                tracing::debug!(%error, "pacing threads have no priority");
                self.allowed = false;
            }
        }
    }
}

#[expect(unsafe_code, reason = "no safe wrapper among our dependencies knows scheduling policies")]
fn schedule_this_thread(real_time: bool) -> std::io::Result<()> {
    let (policy, priority) = if real_time { (libc::SCHED_FIFO, 1) } else { (libc::SCHED_OTHER, 0) };
    // SAFETY: all fields of the structure are integers.
    let mut parameters: libc::sched_param = unsafe { std::mem::zeroed() };
    parameters.sched_priority = priority;
    // SAFETY: the calling thread is alive, and the parameters are read during the call only.
    let error = unsafe { libc::pthread_setschedparam(libc::pthread_self(), policy, &raw const parameters) };
    if error == 0 { Ok(()) } else { Err(std::io::Error::from_raw_os_error(error)) }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, mpsc};
    use std::time::{Duration, Instant};

    use queuebench_os::cpu;
    use queuebench_queue::memory::FullPolicy;
    use queuebench_queue::{Memory, MemoryConfig};

    use super::*;

    #[test]
    fn a_late_pacer_drops_its_priority_until_it_has_caught_up() {
        let mut priority = RealtimePriority::new(Pacing::Sleep);
        // Without permission the thread never gets the priority.
        let granted = priority.is_realtime;
        let mut after = |late| {
            priority.update(1_000, 1_000 + late);
            priority.is_realtime
        };
        assert_eq!([after(BEHIND_NS), after(BEHIND_NS + 1)], [granted, false]);
        assert_eq!([after(CAUGHT_UP_NS), after(CAUGHT_UP_NS - 1)], [false, granted]);
        assert!(!RealtimePriority::new(Pacing::Spin).is_realtime);
    }

    /// The pacer wakes and preempts another thread in the middle of a queue operation.
    #[test]
    #[ignore = "needs a calm machine, and the right to real-time priority"]
    fn timed_a_pacer_lets_a_thread_that_it_interrupted_finish_with_the_memory_queue() {
        let config = MemoryConfig { capacity: 10, full: FullPolicy::Reject, ..MemoryConfig::default() };
        let queue = Memory::<u64>::open(config).unwrap();
        let first = cpu::allowed_cores().unwrap()[0];
        let share_one_processor = move || cpu::keep_on([first]).unwrap();
        let (ordinary, paced) = (queue.sender().unwrap(), queue.sender().unwrap());
        let done = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&done);
        std::thread::spawn(move || {
            share_one_processor();
            while !stop.load(Ordering::Relaxed) {
                // The queue is soon full and rejects the message.
                let _ = ordinary.send_blocking(0);
            }
        });
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            share_one_processor();
            let _priority = RealtimePriority::new(Pacing::Sleep);
            let send = || {
                std::thread::sleep(Duration::from_micros(100));
                let began = Instant::now();
                let _ = paced.send_blocking(1);
                began.elapsed()
            };
            sender.send((0..3_000).map(|_| send()).max()).unwrap();
        });
        let longest =
            receiver.recv_timeout(Duration::from_secs(30)).expect("no message waits for ever").unwrap();
        done.store(true, Ordering::Relaxed);
        assert!(longest < Duration::from_millis(500), "a message took {longest:?}");
    }
}
