//! The subject: workers that take calls in the order of their arrival.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) workers: usize,
    /// The calls take these times in turn.
    pub(crate) work_s: Vec<f64>,
    /// No work begins meanwhile. It counts from the first call.
    pub(crate) stall_s: Range<f64>,
}

impl Service {
    /// It finishes so many calls a second, each in 20 ms.
    pub(crate) fn even(per_s: usize) -> Self {
        Self { workers: per_s / 50, work_s: vec![0.02], stall_s: 0.0..0.0 }
    }

    /// It finishes 200 calls a second, and every fifth takes 400 ms.
    pub(crate) fn mixed() -> Self {
        Self { workers: 20, work_s: vec![0.025, 0.025, 0.025, 0.025, 0.4], stall_s: 0.0..0.0 }
    }

    pub(crate) fn open(&self) -> Bookings {
        Bookings { service: self.clone(), free_s: vec![0.0; self.workers], calls: 0 }
    }

    /// The service as a function for the engine. It books its workers by the clock, so that a busy machine does not
    /// lower its capacity.
    pub(crate) fn live(&self) -> impl Fn() -> tokio::time::Sleep + Send + Sync + use<> {
        let state = Arc::new(Mutex::new((self.open(), None)));
        move || {
            let (bookings, first_call) = &mut *state.lock().unwrap();
            let first_call: Instant = *first_call.get_or_insert_with(Instant::now);
            let call = bookings.book(first_call.elapsed().as_secs_f64());
            sleep_until(first_call + Duration::from_secs_f64(call.done_s))
        }
    }
}

/// When each worker is free again.
pub(crate) struct Bookings {
    service: Service,
    free_s: Vec<f64>,
    calls: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) due_s: f64,
    pub(crate) begun_s: f64,
    pub(crate) done_s: f64,
}

impl Bookings {
    pub(crate) fn book(&mut self, due_s: f64) -> Call {
        let Service { work_s, stall_s, .. } = &self.service;
        let free_s = self.free_s.iter_mut().min_by(|a, b| a.total_cmp(b)).unwrap();
        let earliest_s = free_s.max(due_s);
        let begun_s = if stall_s.contains(&earliest_s) { stall_s.end } else { earliest_s };
        *free_s = begun_s + work_s[self.calls % work_s.len()];
        self.calls += 1;
        Call { due_s, begun_s, done_s: *free_s }
    }
}
