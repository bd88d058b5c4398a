//! The queue's spin locks, which are held for some tens of nanoseconds.
//!
//! Unlocking is a plain store. A lock that parks threads has to check for sleepers, which costs a tenth of a message's way
//! through the queue. A waiter spins only a few times and then yields, so that a preempted holder or a consumer can run
//! (`benches/examples/memory_throughput.rs`).

use std::hint::spin_loop;
use std::thread::{sleep, yield_now};
use std::time::Duration;

use spin::mutex::{SpinMutex, SpinMutexGuard};

/// Turns of the processor's pause instruction before the last try that does not yield; doubled from try to try.
const LAST_PAUSE: u32 = 32;
/// How often a thread yields before it naps.
const YIELDS: u32 = 16;
/// For a holder that does not get the processor that we yield: a real-time thread, as pacers are, yields to its equals
/// only, and an ordinary holder on the same processor waited for two seconds. From a shorter nap such a thread is back
/// before the holder runs.
const NAP: Duration = Duration::from_micros(50);

#[derive(Debug)]
pub(super) struct Lock<T>(SpinMutex<T>);

impl<T> Lock<T> {
    pub(super) fn new(value: T) -> Self {
        Self(SpinMutex::new(value))
    }

    #[inline]
    pub(super) fn lock(&self) -> SpinMutexGuard<'_, T> {
        match self.0.try_lock() {
            Some(guard) => guard,
            None => self.wait(),
        }
    }

    #[inline]
    pub(super) fn try_lock(&self) -> Option<SpinMutexGuard<'_, T>> {
        self.0.try_lock()
    }

    #[cold]
    fn wait(&self) -> SpinMutexGuard<'_, T> {
        let mut pause = 1;
        let mut yields = 0;
        loop {
            (0..pause).for_each(|_| spin_loop());
            if let Some(guard) = self.0.try_lock() {
                return guard;
            }
            if pause < LAST_PAUSE {
                pause *= 2;
            } else if yields < YIELDS {
                yields += 1;
                yield_now();
            } else {
                sleep(NAP);
            }
        }
    }
}
