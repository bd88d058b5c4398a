//! The queue's spin locks, which are held for some tens of nanoseconds.
//!
//! Unlocking is a plain store. A lock that parks threads has to check for sleepers, which costs a tenth of a message's
//! time in the queue. A waiter spins only a few times and then yields, so that a preempted holder or a consumer can run
//! (`benches/examples/memory_throughput.rs`).

use std::hint::spin_loop;
use std::thread::{sleep, yield_now};
use std::time::Duration;

use spin::mutex::{SpinMutex, SpinMutexGuard};

/// The longest spin before a waiter yields, in pause instructions. The spin doubles with each try.
const LAST_PAUSE: u32 = 32;
/// How often a waiter yields before it sleeps.
const YIELDS: u32 = 16;
/// How long a waiter sleeps when yielding does not help. A real-time thread yields only to threads of
/// its priority, and can starve an ordinary holder on the same processor for two seconds. After a shorter sleep the
/// waiter would be back before the holder has run.
const SLEEP: Duration = Duration::from_micros(50);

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
            for _ in 0..pause {
                spin_loop();
            }
            if let Some(guard) = self.0.try_lock() {
                return guard;
            }
            if pause < LAST_PAUSE {
                pause *= 2;
            } else if yields < YIELDS {
                yields += 1;
                yield_now();
            } else {
                sleep(SLEEP);
            }
        }
    }
}
