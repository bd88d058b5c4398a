//! Limits the messages in flight. librdkafka holds the messages, so a count takes the place of a slot table.
//!
//! Entering and leaving are one atomic operation each. At the limit a publisher waits on a [`tokio::sync::Notify`].
//! That needs no runtime, so an ordinary thread can block on the future. The publisher is woken when a sixteenth of the
//! window is free, not at the first free permit: librdkafka completes whole batches, and a wake-up per message would
//! cost more than the message.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use crossbeam_utils::CachePadded;
use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

/// Counts messages in flight up to a bound.
#[derive(Debug, Default)]
pub(super) struct InFlightLimit {
    in_flight: CachePadded<AtomicUsize>,
    waiting: CachePadded<AtomicUsize>,
    most: usize,
    wake_below: usize,
    closed: AtomicBool,
    paused: AtomicBool,
    freed: Notify,
    idle_waiting: AtomicUsize,
    idle_lock: Mutex<()>,
    idle: Condvar,
}

/// The window is closed and admits no more messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Closed;

impl InFlightLimit {
    /// A window for `most` messages, at least one.
    pub(super) fn new(most: usize) -> Self {
        let most = most.max(1);
        Self { most, wake_below: most - (most / 16).max(1), ..Self::default() }
    }

    /// Takes a permit if one is free.
    pub(super) fn try_enter(&self) -> Result<bool, Closed> {
        let entered =
            self.in_flight.try_update(SeqCst, SeqCst, |now| (now < self.most).then_some(now + 1)).is_ok();
        // Check after entering, so that either the closing thread sees this message or this thread sees the close.
        if self.closed.load(SeqCst) {
            if entered {
                self.leave();
            }
            return Err(Closed);
        }
        if entered && self.paused.load(SeqCst) {
            // Only `resume` wakes the waiters, or they would wake each other in a loop.
            self.in_flight.fetch_sub(1, SeqCst);
            return Ok(false);
        }
        Ok(entered)
    }

    /// Waits for a permit and takes it.
    pub(super) async fn enter(&self) -> Result<(), Closed> {
        if self.try_enter()? {
            return Ok(());
        }
        let _waiting = Waiting::new(&self.waiting);
        loop {
            let mut freed = std::pin::pin!(self.freed.notified());
            freed.as_mut().enable();
            if self.try_enter()? {
                return Ok(());
            }
            freed.await;
        }
    }

    /// Releases the permit of a message that has its outcome.
    pub(super) fn leave(&self) {
        self.give_back(self.wake_below);
    }

    /// Releases an unused permit before a wait for [`progress`](Self::progress). This does not wake other waiters,
    /// because they would wake each other in a loop. The exception is the last permit, since nothing else would wake
    /// them.
    pub(super) fn release_unused(&self) {
        self.give_back(0);
    }

    fn give_back(&self, wake_at: usize) {
        let left = self.in_flight.fetch_sub(1, SeqCst) - 1;
        if left <= wake_at && self.waiting.load(SeqCst) > 0 {
            self.freed.notify_one();
        }
        if left == 0 && self.idle_waiting.load(SeqCst) > 0 {
            drop(self.idle_lock.lock());
            self.idle.notify_all();
        }
    }

    /// Waits until a message in flight completes. If none is in flight, yields and returns. Used when the client is
    /// full by another limit than the message count.
    pub(super) async fn progress(&self) {
        let _waiting = Waiting::new(&self.waiting);
        let mut freed = std::pin::pin!(self.freed.notified());
        freed.as_mut().enable();
        if self.in_flight() == 0 {
            std::thread::yield_now();
            return;
        }
        freed.await;
    }

    /// Messages in flight now.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(SeqCst)
    }

    /// Admits no message until [`resume`](Self::resume). Those admitted before count as in flight.
    pub(super) fn pause(&self) {
        self.paused.store(true, SeqCst);
    }

    pub(super) fn resume(&self) {
        self.paused.store(false, SeqCst);
        self.freed.notify_waiters();
    }

    /// Admits no more messages and wakes all waiters.
    pub(super) fn close(&self) {
        self.closed.store(true, SeqCst);
        // `notify_one` stores a wake-up for a task that is about to wait.
        self.freed.notify_waiters();
        self.freed.notify_one();
    }

    /// Blocks until nothing is in flight or the deadline passes. Returns the number still in flight.
    pub(super) fn wait_idle(&self, until: Instant) -> usize {
        self.idle_waiting.fetch_add(1, SeqCst);
        let mut lock = self.idle_lock.lock();
        while self.in_flight() > 0 {
            // Limit each wait, in case a `leave` checked for waiters before this thread was counted.
            let step = (Instant::now() + Duration::from_millis(50)).min(until);
            if self.idle.wait_until(&mut lock, step).timed_out() && Instant::now() >= until {
                break;
            }
        }
        drop(lock);
        self.idle_waiting.fetch_sub(1, SeqCst);
        self.in_flight()
    }
}

/// Counts a waiter for as long as its future lives, cancelled or not.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, SeqCst);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use futures_executor::block_on;
    use queuebench_waiting::DEADLINE;

    use super::*;

    #[test]
    fn never_more_than_the_bound_is_in_flight_and_every_waiter_gets_in() {
        for most in [1, 2, 17, 64] {
            let window = Arc::new(InFlightLimit::new(most));
            let (inside, outside) = std::sync::mpsc::channel();
            let publishers: Vec<_> = (0..4)
                .map(|_| {
                    let (window, inside) = (Arc::clone(&window), inside.clone());
                    thread::spawn(move || {
                        for _ in 0..5_000 {
                            block_on(window.enter()).unwrap();
                            assert!(window.in_flight() <= most);
                            inside.send(()).unwrap();
                        }
                    })
                })
                .collect();
            for _ in 0..4 * 5_000 {
                outside.recv_timeout(DEADLINE).expect("a publisher was never woken");
                window.leave();
            }
            for publisher in publishers {
                publisher.join().unwrap();
            }
            assert_eq!(window.wait_idle(Instant::now()), 0);
        }
    }

    #[test]
    fn an_unused_permit_wakes_waiters_only_if_it_is_the_last() {
        let window = InFlightLimit::new(64);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        for _ in 0..3 {
            assert_eq!(window.try_enter(), Ok(true));
        }
        window.release_unused();
        let mut first = std::pin::pin!(window.progress());
        assert!(first.as_mut().poll(&mut context).is_pending());
        window.release_unused();
        assert!(first.as_mut().poll(&mut context).is_pending(), "one message is still to be answered");
        window.release_unused();
        assert!(first.as_mut().poll(&mut context).is_ready(), "nobody is left to wake it");
    }

    #[test]
    fn a_pause_holds_every_publisher_until_it_ends() {
        let window = InFlightLimit::new(2);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        window.pause();
        let mut waiters = [Box::pin(window.enter()), Box::pin(window.enter())];
        assert!(waiters.iter_mut().all(|waiter| waiter.as_mut().poll(&mut context).is_pending()));
        assert_eq!(window.in_flight(), 0);
        window.resume();
        assert!(waiters.iter_mut().all(|waiter| waiter.as_mut().poll(&mut context).is_ready()));
    }

    #[test]
    fn closing_fails_every_waiter() {
        let window = Arc::new(InFlightLimit::new(1));
        assert_eq!(window.try_enter(), Ok(true));
        let waiters: Vec<_> = (0..3)
            .map(|_| {
                let window = Arc::clone(&window);
                thread::spawn(move || block_on(window.enter()))
            })
            .collect();
        while window.waiting.load(SeqCst) < 3 {
            thread::yield_now();
        }
        window.close();
        for waiter in waiters {
            assert_eq!(waiter.join().unwrap(), Err(Closed));
        }
        assert_eq!(window.in_flight(), 1, "what was in flight still is");
    }

    #[test]
    fn waiting_for_idle_ends_with_the_last_answer_or_the_deadline() {
        let window = Arc::new(InFlightLimit::new(4));
        assert_eq!(window.try_enter(), Ok(true));
        assert_eq!(window.wait_idle(Instant::now() + Duration::from_millis(10)), 1);
        let other = Arc::clone(&window);
        let waiter = thread::spawn(move || other.wait_idle(Instant::now() + DEADLINE));
        window.leave();
        assert_eq!(waiter.join().unwrap(), 0);
    }
}
