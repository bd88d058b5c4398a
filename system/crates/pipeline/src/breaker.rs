//! A circuit breaker. After consecutive failures it rejects calls for a cool-down, then lets one probe through.
//!
//! [`Breaker`] is a state machine without a clock or lock; the caller passes the time. At most one probe is in flight.

use std::time::{Duration, Instant};

mod shared;

pub(crate) use shared::SharedBreaker;

/// When a breaker opens and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BreakerConfig {
    /// Failures in a row that open it.
    pub(crate) failures: u32,
    /// How long it stays open before a probe.
    pub(crate) cool_down: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Closed {
        failures: u32,
    },
    Open {
        until: Instant,
    },
    /// One probe is in flight. If it never finishes, the breaker admits the next one at `until`.
    Probing {
        until: Instant,
    },
}

/// One breaker, guarding one upstream.
#[derive(Debug)]
pub(crate) struct Breaker {
    config: BreakerConfig,
    /// How long to wait for the outcome of a probe.
    probe_limit: Duration,
    state: State,
    opened: u64,
}

impl Breaker {
    /// A closed breaker.
    pub(crate) fn new(config: BreakerConfig) -> Self {
        Self { config, probe_limit: config.cool_down, state: State::Closed { failures: 0 }, opened: 0 }
    }

    /// Waits up to `limit` for the outcome of a probe before it lets the next one through, instead of one cool-down.
    #[must_use]
    pub(crate) fn with_probe_limit(self, limit: Duration) -> Self {
        Self { probe_limit: limit.max(self.config.cool_down), ..self }
    }

    /// Whether a call may go out now; if not, how long to wait before trying again.
    ///
    /// # Errors
    /// The time until the next probe.
    pub(crate) fn admit(&mut self, now: Instant) -> Result<(), Duration> {
        match self.state {
            State::Closed { .. } => Ok(()),
            State::Open { until } if now < until => Err(until - now),
            // The probe may succeed at any moment, so advise at most one cool-down.
            State::Probing { until } if now < until => Err((until - now).min(self.config.cool_down)),
            State::Open { .. } | State::Probing { .. } => {
                self.state = State::Probing { until: now + self.probe_limit };
                Ok(())
            }
        }
    }

    /// The upstream answered.
    pub(crate) fn succeeded(&mut self) {
        self.state = State::Closed { failures: 0 };
    }

    /// The upstream did not answer.
    pub(crate) fn failed(&mut self, now: Instant) {
        let failures = match self.state {
            State::Closed { failures } => failures + 1,
            State::Open { .. } => return,
            State::Probing { .. } => self.config.failures,
        };
        if failures >= self.config.failures {
            self.state = State::Open { until: now + self.config.cool_down };
            self.opened += 1;
        } else {
            self.state = State::Closed { failures };
        }
    }

    /// The caller cancelled its call. If a probe was in flight, the next call becomes the probe.
    pub(crate) fn abandoned(&mut self, now: Instant) {
        if let State::Probing { .. } = self.state {
            self.state = State::Open { until: now };
        }
    }

    /// Whether the breaker is closed: it admits every call, and none is a probe.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed { .. })
    }

    /// Whether the breaker would reject a call now. False once the cool-down has passed.
    pub(crate) fn is_open(&self, now: Instant) -> bool {
        matches!(self.state, State::Open { until } | State::Probing { until } if now < until)
    }

    /// How often it opened.
    pub(crate) fn times_opened(&self) -> u64 {
        self.opened
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: BreakerConfig = BreakerConfig { failures: 3, cool_down: Duration::from_secs(1) };

    #[test]
    fn opens_after_a_run_of_failures_and_closes_after_a_good_probe() {
        let start = Instant::now();
        let mut breaker = Breaker::new(CONFIG);
        for _ in 0..2 {
            breaker.failed(start);
        }
        breaker.succeeded();
        for _ in 0..2 {
            breaker.failed(start);
        }
        assert_eq!(breaker.admit(start), Ok(()), "a success between failures resets the count");
        breaker.failed(start);
        assert_eq!(breaker.admit(start), Err(Duration::from_secs(1)));

        let later = start + Duration::from_secs(1);
        assert_eq!(breaker.admit(later), Ok(()));
        assert!(breaker.admit(later).is_err(), "only one probe at a time");
        breaker.failed(later);
        assert!(breaker.admit(later + Duration::from_millis(999)).is_err(), "a failed probe opens it again");
        assert!(breaker.is_open(later));

        let much_later = later + Duration::from_secs(1);
        assert!(!breaker.is_open(much_later), "without calls it does not stay open forever");
        assert_eq!(breaker.admit(much_later), Ok(()));
        breaker.succeeded();
        assert!(!breaker.is_open(much_later));
        assert_eq!(breaker.times_opened(), 2);
    }

    #[test]
    fn a_probe_that_is_never_answered_does_not_lock_it() {
        let start = Instant::now();
        let mut breaker = Breaker::new(BreakerConfig { failures: 1, ..CONFIG });
        breaker.failed(start);
        assert_eq!(breaker.admit(start + Duration::from_secs(1)), Ok(()));
        assert_eq!(breaker.admit(start + Duration::from_secs(2)), Ok(()));
    }

    #[test]
    fn only_one_probe_is_out_until_its_outcome_is_known() {
        let start = Instant::now();
        let config = BreakerConfig { failures: 1, ..CONFIG };
        let mut breaker = Breaker::new(config).with_probe_limit(Duration::from_secs(3));
        breaker.failed(start);
        let probed = start + Duration::from_secs(1);
        assert_eq!(breaker.admit(probed), Ok(()));
        for later in [1, 2] {
            let refused = breaker.admit(probed + Duration::from_secs(later));
            assert_eq!(refused, Err(Duration::from_secs(1)), "another probe is out");
        }
        breaker.abandoned(probed + Duration::from_secs(2));
        assert_eq!(breaker.admit(probed + Duration::from_secs(2)), Ok(()), "the next call takes its place");
        assert!(!breaker.is_closed());
        breaker.succeeded();
        assert!(breaker.is_closed());
    }
}
