//! A line every 30 s while some work lasts. A CI shows no other sign of life, and may end a job that is silent.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const INTERVAL: Duration = Duration::from_secs(30);
/// A line gives the age of figures that are this old.
const STALE: Duration = Duration::from_secs(5);

/// Prints from a thread of its own, since a drain, a build or a shard that hangs sends no events. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    /// `None` once stopped. The thread prints under this lock, so no line follows the stop.
    status: Arc<Mutex<Option<Status>>>,
    _keeps_thread: mpsc::Sender<()>,
}

#[derive(Debug)]
struct Status {
    label: String,
    figures: Option<String>,
    /// When the figures came, or else when the work began.
    since: Instant,
}

impl Heartbeat {
    pub(super) fn start(label: &str) -> Self {
        Self::every(INTERVAL, label, super::say)
    }

    fn every(interval: Duration, label: &str, print: impl Fn(&str) + Send + 'static) -> Self {
        let first = Status { label: label.to_owned(), figures: None, since: Instant::now() };
        let status = Arc::new(Mutex::new(Some(first)));
        let shared = Arc::clone(&status);
        let (sender, dropped) = mpsc::channel();
        let beat = move || {
            while dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                if let Some(status) = shared.lock().as_ref() {
                    print(&status.line(status.since.elapsed()));
                }
            }
        };
        // If no thread can start, the work goes on in silence.
        let _ = std::thread::Builder::new().name("heartbeat".to_owned()).spawn(beat);
        Self { status, _keeps_thread: sender }
    }

    /// Takes the figures for the next line.
    pub(super) fn set(&self, figures: &str) {
        if let Some(status) = self.status.lock().as_mut() {
            status.figures = Some(figures.to_owned());
            status.since = Instant::now();
        }
    }

    pub(super) fn stop(&self) {
        *self.status.lock() = None;
    }

    /// What it would print if nothing happened for this long.
    #[cfg(test)]
    pub(super) fn line_after(&self, silence: Duration) -> Option<String> {
        self.status.lock().as_ref().map(|status| status.line(silence))
    }
}

impl Status {
    fn line(&self, age: Duration) -> String {
        let label = &self.label;
        match &self.figures {
            None => format!("{label}: {} s so far", age.as_secs()),
            Some(figures) if age < STALE => format!("{label}: {figures}"),
            Some(figures) => format!("{label}: {figures}, as of {} s ago", age.as_secs()),
        }
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::DEADLINE;

    use super::*;

    #[test]
    fn old_figures_are_not_given_as_current() {
        let heartbeat = Heartbeat::start("nats");
        assert_eq!(heartbeat.line_after(INTERVAL * 2).unwrap(), "nats: 60 s so far");
        heartbeat.set("draining, 7 left");
        assert_eq!(heartbeat.line_after(INTERVAL).unwrap(), "nats: draining, 7 left, as of 30 s ago");
    }

    #[test]
    fn it_beats_without_any_event_and_its_thread_ends_with_it() {
        let (sender, lines) = mpsc::channel();
        let heartbeat = Heartbeat::every(Duration::from_millis(1), "nats", move |line| {
            sender.send(line.to_owned()).unwrap();
        });
        for _ in 0..3 {
            assert!(lines.recv_timeout(DEADLINE).unwrap().starts_with("nats: "));
        }
        heartbeat.stop();
        lines.try_iter().for_each(drop);
        drop(heartbeat);
        assert_eq!(lines.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
    }
}
