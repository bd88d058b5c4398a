//! Waits for due times inside a runtime. Tokio's own timer has only millisecond resolution.
//!
//! All tasks of a thread share one timer of the kernel. The task with the earliest due time sets it, and the others are not
//! woken before their turn. So a thousand waiting producers cost no more than one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use queuebench_os::clock::Timer;

use crate::clock::{self, Nanos, Pacing, SLICE_NS};

/// A thread with several tasks looks for a stop so often. Many clients have many threads, whose wake-ups would add up.
const SHARED_SLICE_NS: Nanos = 10 * SLICE_NS;

thread_local! {
    static OF_THREAD: RefCell<Weak<Shared>> = const { RefCell::new(Weak::new()) };
}

/// A due time, and a number that tells equal ones apart.
type Ticket = (Nanos, u64);

/// A thread's timer, and the tasks that wait for it.
#[derive(Debug)]
struct Shared {
    timer: Timer,
    /// The earliest first.
    waiting: RefCell<VecDeque<(Ticket, Option<Waker>)>>,
    /// How many tickets were given out.
    tickets: Cell<u64>,
    /// Whose due time the timer has.
    set_by: Cell<Ticket>,
}

/// A task's share in its thread's timer.
#[derive(Debug)]
pub struct PreciseTimer {
    shared: Rc<Shared>,
    pacing: Pacing,
}

impl PreciseTimer {
    /// A share in the calling thread's timer. The first one makes that timer.
    pub fn new(pacing: Pacing) -> io::Result<Self> {
        if let Some(shared) = OF_THREAD.with_borrow(Weak::upgrade) {
            return Ok(Self { shared, pacing });
        }
        let shared = Rc::new(Shared {
            timer: Timer::new()?,
            waiting: RefCell::default(),
            tickets: Cell::default(),
            set_by: Cell::default(),
        });
        OF_THREAD.set(Rc::downgrade(&shared));
        Ok(Self { shared, pacing })
    }

    /// Returns at `due` or when `stopped` turns true, with the time at which it did. Only the earliest task of a thread
    /// looks at `stopped`, so all must have the same.
    pub async fn until(&self, due: Nanos, stopped: impl Fn() -> bool) -> io::Result<Nanos> {
        let turn = Turn::at(&self.shared, due);
        loop {
            poll_fn(|context| if turn.has_come(context) { Poll::Ready(()) } else { Poll::Pending }).await;
            self.shared.set_by.set(turn.ticket);
            let mut sleeping = pin!(self.sleep(due, &stopped));
            // A task with an earlier due time may take the timer over meanwhile.
            let slept = poll_fn(|context| {
                if turn.has_come(context) && self.shared.set_by.get() == turn.ticket {
                    sleeping.as_mut().poll(context).map(Some)
                } else {
                    Poll::Ready(None)
                }
            });
            if let Some(ended) = slept.await {
                return ended;
            }
        }
    }

    /// Sleeps on the shared timer until `due`, in slices between which it looks at `stopped`. A pacer that spins yields for the last part.
    async fn sleep(&self, due: Nanos, stopped: impl Fn() -> bool) -> io::Result<Nanos> {
        let spin_ns = self.pacing.spin_ns();
        loop {
            let now = clock::now();
            if now >= due || stopped() {
                return Ok(now);
            }
            if now + spin_ns >= due {
                tokio::task::yield_now().await;
                continue;
            }
            let slice_ns = if self.shared.waiting.borrow().len() > 1 { SHARED_SLICE_NS } else { SLICE_NS };
            self.shared.timer.sleep_until((due - spin_ns).min(now + slice_ns)).await?;
        }
    }
}

/// A place among the waiting tasks. Dropping it passes the timer on.
struct Turn<'a> {
    shared: &'a Shared,
    ticket: Ticket,
}

impl<'a> Turn<'a> {
    /// Lines up by the due time, behind those who wait for the same.
    fn at(shared: &'a Shared, due: Nanos) -> Self {
        shared.tickets.set(shared.tickets.get() + 1);
        let turn = Self { shared, ticket: (due, shared.tickets.get()) };
        let place = turn.place();
        shared.waiting.borrow_mut().insert(place, (turn.ticket, None));
        turn
    }

    /// How many tasks are before this one.
    fn place(&self) -> usize {
        self.shared.waiting.borrow().partition_point(|(ticket, _)| *ticket < self.ticket)
    }

    /// Whether no task waits for an earlier time. This one is woken whenever that becomes true.
    fn has_come(&self, context: &Context<'_>) -> bool {
        let place = self.place();
        match &mut self.shared.waiting.borrow_mut()[place].1 {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        place == 0
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let place = self.place();
        let mut waiting = self.shared.waiting.borrow_mut();
        waiting.remove(place);
        if place == 0
            && let Some((_, Some(next))) = waiting.front()
        {
            next.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use queuebench_waiting::in_time;

    use super::*;

    #[tokio::test]
    async fn tasks_wake_in_the_order_of_their_due_times_and_never_early() {
        let start = clock::now();
        let waiting = RefCell::new(BTreeSet::new());
        // Each comes before all that wait already.
        let waits = (1..=100).rev().map(async |number| {
            let due = start + 20_000_000 + number * 50_000;
            waiting.borrow_mut().insert(number);
            assert!(PreciseTimer::new(Pacing::Sleep).unwrap().until(due, || false).await.unwrap() >= due);
            assert_eq!(waiting.borrow_mut().pop_first(), Some(number));
        });
        in_time("every task wakes", join_all(waits)).await;
    }

    #[tokio::test]
    async fn a_task_gets_the_timer_back_from_one_that_gave_up() {
        let [first, second] = [(); 2].map(|()| PreciseTimer::new(Pacing::Sleep).unwrap());
        let due = clock::now() + 3_600_000_000_000;
        let is_stopped = Cell::new(false);
        let mut waiting = pin!(first.until(due, || is_stopped.get()));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(second.until(due - 1, || false).now_or_never().is_none());
        is_stopped.set(true);
        in_time("the first task sees the stop", waiting).await.unwrap();
    }
}
