//! Tells whether unanswered messages wait at the server or are only on their way.
//!
//! A server with a backlog gains nothing from a small write, and each write costs both sides a system call. A distant
//! server has many messages unanswered too, but holding further ones back would add to their latency.

use std::time::Duration;

use tokio::time::Instant;

/// Times one message after the other, from its write to its reply.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// When the timed message was written, and how many replies are missing up to its own.
    timed: Option<(Instant, usize)>,
    shortest: Option<Duration>,
    is_present: bool,
}

impl Backlog {
    /// Messages are written behind `unanswered` others.
    pub(super) fn written(&mut self, unanswered: usize, now: Instant) {
        self.timed.get_or_insert((now, unanswered + 1));
    }

    pub(super) fn answered(&mut self, count: usize, now: Instant) {
        let Some((written, missing)) = &mut self.timed else { return };
        *missing = missing.saturating_sub(count);
        if *missing == 0 {
            let took = now - *written;
            let shortest = self.shortest.map_or(took, |shortest| shortest.min(took));
            *self = Self { timed: None, shortest: Some(shortest), is_present: took > 2 * shortest };
        }
    }

    /// Whether the last timed message spent more than half of its time waiting.
    pub(super) fn is_present(&self) -> bool {
        self.is_present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reply_much_slower_than_the_fastest_shows_a_backlog() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let after = [40, 70, 81, 30, 61].map(|ms| {
            backlog.written(1_000, start);
            backlog.answered(1_000, start);
            backlog.written(0, start);
            backlog.answered(1, start + Duration::from_millis(ms));
            backlog.is_present()
        });
        assert_eq!(after, [false, false, true, false, true]);
    }
}
