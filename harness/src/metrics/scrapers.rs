//! Who scrapes the metrics and how often. That says how long the last values must wait.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Prometheus's default interval is a minute.
const PATIENCE_MAX: Duration = Duration::from_secs(70);
const PATIENCE_MIN: Duration = Duration::from_secs(2);
const SCRAPERS_MAX: usize = 16;

/// A client's address and the hash of its `User-Agent`. A person's `curl` must not stand in for Prometheus on the same machine.
pub(super) type Scraper = (IpAddr, u64);

#[derive(Debug, Default)]
pub(super) struct Scrapers {
    known: BTreeMap<Scraper, Habit>,
}

#[derive(Clone, Copy, Debug)]
struct Habit {
    last: Instant,
    /// When it counts as gone.
    overdue: Instant,
}

impl Scrapers {
    /// `scraper` has got the values as they were `at` that time.
    pub(super) fn note(&mut self, scraper: Scraper, at: Instant) {
        let patience = match self.known.get(&scraper) {
            Some(habit) => (2 * at.saturating_duration_since(habit.last)).clamp(PATIENCE_MIN, PATIENCE_MAX),
            // A person who looks once must not hold up the command.
            None => Duration::ZERO,
        };
        self.known.insert(scraper, Habit { last: at, overdue: at + patience });
        if self.known.len() > SCRAPERS_MAX
            && let Some((&oldest, _)) = self.known.iter().min_by_key(|(_, habit)| habit.last)
        {
            self.known.remove(&oldest);
        }
    }

    /// Until when a scraper may still come that lacks the values of a run that `ended` then.
    pub(super) fn awaited_until(&self, ended: Instant) -> Instant {
        let behind = self.known.values().filter(|habit| habit.last < ended);
        behind.map(|habit| habit.overdue).fold(ended, Instant::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_values_wait_for_each_scraper_for_two_of_its_intervals() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let [prometheus, curl] = [1, 2].map(|agent| (IpAddr::from([127, 0, 0, 1]), agent));
        let mut scrapers = Scrapers::default();
        assert_eq!(scrapers.awaited_until(at(5)), at(5), "nobody has come");
        scrapers.note(prometheus, at(10));
        assert_eq!(scrapers.awaited_until(at(20)), at(20), "it may never come again");
        scrapers.note(prometheus, at(25));
        scrapers.note(curl, at(31));
        assert_eq!(scrapers.awaited_until(at(30)), at(55));
        scrapers.note(prometheus, at(40));
        assert_eq!(scrapers.awaited_until(at(30)), at(30));
        (3..100).for_each(|agent| scrapers.note((curl.0, agent), at(agent)));
        assert_eq!(scrapers.known.len(), SCRAPERS_MAX);
    }
}
