//! Logs which children of a composite queue stored a message when not all of them did.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use queuebench_queue::composite::{ChildSet, Partial, Partials};

/// A child that is down for long would fill the log; the metric counts every message.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Logs partial publishes, at most one per interval.
#[derive(Debug)]
pub(super) struct PartialLogger {
    children: Vec<String>,
    last: Mutex<Option<Instant>>,
}

impl PartialLogger {
    pub(super) fn new(children: Vec<String>) -> Self {
        Self { children, last: Mutex::new(None) }
    }

    fn names(&self, of: ChildSet) -> String {
        of.iter()
            .filter_map(|child| self.children.get(child))
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

impl Partials for PartialLogger {
    fn partial(&self, partial: &Partial) {
        {
            let mut last = self.last.lock();
            if last.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
                return;
            }
            *last = Some(Instant::now());
        }
        let answers = &partial.answers;
        tracing::warn!(
            id = partial.id.as_str(),
            stored = self.names(answers.acknowledged),
            refused = self.names(answers.rejected),
            unknown = self.names(answers.unknown),
            "only some of the queues have a message; if it was not accepted, sending it again completes it",
        );
    }
}
