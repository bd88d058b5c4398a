//! Reports how far a trial has come with opening its topics, and with connecting its clients.

use std::time::Instant;

use super::driver::TICK;
use crate::event::{Event, Preparing, Snapshot, Step};

/// Fewer topics or clients are ready too soon for a report.
const REPORTED_FROM: usize = 32;

pub(crate) struct Preparation {
    state: Preparing,
    reported: Instant,
}

impl Preparation {
    pub(crate) fn new(step: Step, of: usize) -> Self {
        Self { state: Preparing { step, done: 0, of }, reported: Instant::now() }
    }

    /// Counts one more topic or client as ready. If there are many, reports the progress at most once per tick.
    pub(crate) fn advance(&mut self, events: &mut dyn FnMut(Event)) {
        self.state.done += 1;
        if self.state.of >= REPORTED_FROM && self.reported.elapsed() >= TICK {
            self.reported = Instant::now();
            events(Event::Progress(Snapshot { preparing: Some(self.state), ..Snapshot::default() }));
        }
    }
}
