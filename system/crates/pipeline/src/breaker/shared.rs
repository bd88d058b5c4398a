//! A circuit breaker shared by concurrent calls. While calls succeed, each one only reads an atomic flag. The breaker
//! logs when it opens and closes, and why.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Breaker, BreakerConfig};
use queuebench_service::telemetry::metrics::Counter;

/// A call that its caller cancels sooner than this does not count as a failure.
const MIN_WAIT_FOR_FAILURE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SharedBreaker {
    /// The upstream's name in the log.
    name: String,
    state: Mutex<State>,
    /// Whether a call failed since the last success. While false, calls skip the lock.
    has_failures: AtomicBool,
    opened: Counter,
}

#[derive(Debug)]
struct State {
    breaker: Breaker,
    /// When the breaker opened; `None` while it is closed.
    since: Option<Instant>,
}

impl SharedBreaker {
    /// `timeout` is how long a call may take.
    pub(crate) fn new(name: String, config: BreakerConfig, timeout: Duration, opened: Counter) -> Self {
        let breaker = Breaker::new(config).with_probe_limit(timeout);
        let state = Mutex::new(State { breaker, since: None });
        Self { name, state, has_failures: AtomicBool::new(false), opened }
    }

    /// Whether a call may go out now.
    ///
    /// # Errors
    /// How long to wait before trying again.
    pub(crate) fn admit(&self) -> Result<(), Duration> {
        if !self.has_failures.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.state.lock().breaker.admit(Instant::now().into_std())
    }

    /// Records a call that got a response.
    pub(crate) fn answered(&self) {
        if !self.has_failures.load(Ordering::Relaxed) || !self.has_failures.swap(false, Ordering::Relaxed) {
            return;
        }
        let mut state = self.state.lock();
        state.breaker.succeeded();
        let since = state.since.take();
        drop(state);
        if let Some(since) = since {
            tracing::info!(at = self.name, after = ?since.elapsed(), "upstream recovered: circuit breaker closed");
        }
    }

    /// Records a call that got no response.
    pub(crate) fn failed(&self, reason: &dyn Display) {
        let mut state = self.state.lock();
        let before = state.breaker.times_opened();
        state.breaker.failed(Instant::now().into_std());
        self.opened.add(state.breaker.times_opened() - before);
        self.has_failures.store(true, Ordering::Relaxed);
        // Log only the first opening, not every failed probe.
        let opens = !state.breaker.is_closed() && state.since.is_none();
        if opens {
            state.since = Some(Instant::now());
        }
        drop(state);
        if opens {
            tracing::warn!(
                at = self.name,
                %reason,
                "no response: circuit breaker open, calls fail fast until a probe succeeds"
            );
        }
    }

    /// Records a call that its caller cancelled after `waited`, before the response.
    pub(crate) fn abandoned(&self, waited: Duration) {
        if waited >= MIN_WAIT_FOR_FAILURE {
            self.failed(&"callers gave up waiting");
        } else if self.has_failures.load(Ordering::Relaxed) {
            self.state.lock().breaker.abandoned(Instant::now().into_std());
        }
    }

    /// Whether calls are refused now.
    pub(crate) fn is_open(&self) -> bool {
        self.state.lock().breaker.is_open(Instant::now().into_std())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_callers_that_waited_long_open_the_breaker() {
        let config = BreakerConfig { failures: 2, cool_down: Duration::from_secs(60) };
        let opened = Counter::default();
        let breaker = SharedBreaker::new("x".into(), config, Duration::from_secs(60), opened.clone());
        for _ in 0..10 {
            breaker.abandoned(Duration::from_millis(10));
        }
        assert_eq!(breaker.admit(), Ok(()));
        for _ in 0..2 {
            breaker.abandoned(Duration::from_secs(2));
        }
        assert!(breaker.admit().is_err() && breaker.is_open());
        assert_eq!(opened.get(), 1);
        breaker.answered();
        assert_eq!(breaker.admit(), Ok(()));
    }
}
