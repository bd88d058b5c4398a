//! Which lanes are free. One thread uses it, so there is nothing to lock.

use std::cell::{Cell, RefCell};

use tokio::sync::Notify;

/// The lanes of one worker.
#[derive(Debug)]
pub(super) struct Lanes {
    free: RefCell<Vec<u32>>,
    count: u32,
    /// So many lanes stay unused in the current phase.
    spare: Cell<usize>,
    freed: Notify,
}

impl Lanes {
    pub(super) fn new(count: u32) -> Self {
        Self {
            free: RefCell::new((0..count).rev().collect()),
            count,
            spare: Cell::new(0),
            freed: Notify::new(),
        }
    }

    /// Sets how many lanes may be busy. Operations of an earlier phase count too.
    pub(super) fn set_bound(&self, bound: u32) {
        self.spare.set(self.count.saturating_sub(bound) as usize);
    }

    pub(super) fn has_free(&self) -> bool {
        self.free.borrow().len() > self.spare.get()
    }

    pub(super) fn try_take(&self) -> Option<u32> {
        if self.has_free() { self.free.borrow_mut().pop() } else { None }
    }

    pub(super) async fn take(&self) -> u32 {
        loop {
            if let Some(lane) = self.try_take() {
                return lane;
            }
            // If a lane was freed before this wait, `Notify` has stored a permit.
            self.freed.notified().await;
        }
    }

    pub(super) fn give_back(&self, lane: u32) {
        self.free.borrow_mut().push(lane);
        self.freed.notify_one();
    }
}
