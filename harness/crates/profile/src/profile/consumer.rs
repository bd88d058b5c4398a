//! The table `[consumer]`: consumers that take time for a message, fail, join and leave.

use std::time::Duration;

use queuebench_messages::units::Span;
use serde::{Deserialize, Serialize};

use super::Profile;
use super::validate::Rules;

mod event;
mod share;
mod work;

pub use event::{ConsumerEvent, EventKind, Member};
pub use share::Share;
pub use work::Work;

/// AMQP has 16 bits for the prefetch, and each worker needs a message.
const PREFETCH_MAX: u32 = 65_535;

/// What each consumer does with a message. The default takes no time and never fails.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Consumer {
    /// How long an attempt takes: `"5ms"`, or `{ median = "5ms", p99 = "50ms" }` for a slow tail. It uses no CPU.
    pub work: Work,
    /// The workers of each consumer: how many messages it works on at once. Default 1.
    pub concurrency: u32,
    /// The most unacknowledged messages that a consumer has. Default: twice the concurrency, and at least 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefetch: Option<u32>,
    /// The share of attempts that fail, like `"10%"`.
    pub fail: Share,
    /// The share of messages that fail at every attempt.
    pub always_fail: Share,
    /// A message is dead-lettered when so many attempts have failed. Default 10.
    pub max_attempts: u32,
    /// The time between a failed attempt and the next.
    pub backoff: Span,
    /// How long the server keeps each new message from the consumers.
    pub delay: Span,
    #[serde(rename = "event", skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<ConsumerEvent>,
    /// Whether a load test's handler may make dead letters.
    #[serde(skip)]
    pub(crate) has_failing_handler: bool,
}

impl Default for Consumer {
    fn default() -> Self {
        Self {
            work: Work::fixed(Span(Duration::ZERO)),
            concurrency: 1,
            prefetch: None,
            fail: Share::default(),
            always_fail: Share::default(),
            max_attempts: 10,
            backoff: Span(Duration::ZERO),
            delay: Span(Duration::ZERO),
            events: Vec::new(),
            has_failing_handler: false,
        }
    }
}

impl Consumer {
    /// Returns the most unacknowledged messages that a consumer may hold. The default is twice the concurrency, at
    /// least 10.
    #[inline]
    pub fn prefetch(&self) -> u32 {
        self.prefetch.unwrap_or(self.concurrency.saturating_mul(2).clamp(10, PREFETCH_MAX))
    }

    /// Returns the mean number of attempts that a message takes, given the shares that fail and `max_attempts`.
    pub fn mean_attempts(&self) -> f64 {
        // An attempt takes place if all before it have failed.
        let mut usual_attempts = 0.0;
        let mut chance_of_attempt = 1.0;
        for _ in 0..self.max_attempts {
            usual_attempts += chance_of_attempt;
            chance_of_attempt *= self.fail.get();
        }
        // A message that always fails takes all attempts.
        usual_attempts + self.always_fail.get() * (f64::from(self.max_attempts) - usual_attempts)
    }

    /// Whether an attempt can fail.
    pub fn fails(&self) -> bool {
        self.fail.get() > 0.0 || self.always_fail.get() > 0.0 || self.has_failing_handler
    }

    /// Returns why these consumers must all run in one process, as the end of a sentence such as "must be 1 with …".
    /// Returns `None` if they can be spread over several shards.
    pub fn needs_one_shard(&self) -> Option<&'static str> {
        if self.fails() {
            Some("jobs that fail: one process counts a message's attempts")
        } else if !self.delay.0.is_zero() {
            Some("a `delay`: one clock tells whether a message came early")
        } else if !self.events.is_empty() {
            Some("the consumers' events: one process sees their pauses")
        } else {
            None
        }
    }

    pub fn has_event(&self, kind: EventKind) -> bool {
        self.events.iter().any(|event| event.kind == kind)
    }
}

impl Profile {
    /// Turns the simulated work off, because a user's handler function does the work. `may_fail` says whether the
    /// handler can fail a job for good, in which case the trial needs a dead-letter queue.
    pub fn use_handler(&mut self, may_fail: bool) {
        let mut consumers =
            Vec::from_iter(self.workloads.values_mut().map(|workload| &mut workload.consumer));
        if consumers.is_empty() {
            consumers.push(&mut self.consumer);
        }
        for consumer in consumers {
            let consumer = consumer.get_or_insert_default();
            consumer.work = Consumer::default().work;
            consumer.has_failing_handler = may_fail;
        }
    }

    /// Returns the most messages per second that the workers of all shards can finish, counting the consumers that are
    /// there from the start. Returns `None` if work takes no time, so that the workers set no limit.
    pub fn worker_limit_per_s(&self) -> Option<f64> {
        let consumer = self.consumer.as_ref()?;
        let work = consumer.work.mean();
        if work.is_zero() {
            return None;
        }
        let consumers =
            f64::from(self.workload.topics) * f64::from(self.workload.consumers) * f64::from(self.shards);
        let workers = consumers * f64::from(consumer.concurrency);
        let seconds_per_message = work.as_secs_f64() * consumer.mean_attempts();
        Some(workers / seconds_per_message)
    }

    /// Removes the faults and the consumers' events. Their times refer to the profile's phases, so a caller that
    /// replaces the phases must drop them.
    pub fn clear_timeline(&mut self) {
        self.faults.clear();
        if let Some(consumer) = &mut self.consumer {
            consumer.events.clear();
        }
    }

    /// Returns how many queues a trial opens: one for each topic, and one more for dead letters if consumers can fail.
    pub fn queues(&self) -> u16 {
        let has_dead_letters = self.consumer.as_ref().is_some_and(Consumer::fails);
        self.workload.topics.saturating_add(u16::from(has_dead_letters))
    }

    /// Whether a consumer event keeps a snapshot of the database open.
    pub fn has_long_transaction(&self) -> bool {
        self.consumer.as_ref().is_some_and(|consumer| consumer.has_event(EventKind::LongTransaction))
    }
}

/// Checks the table `[consumer]`, if there is one.
pub(super) fn check(profile: &Profile, rules: &mut Rules) {
    let Some(consumer) = &profile.consumer else { return };
    if let Some(reason) = consumer.needs_one_shard() {
        rules.require(profile.shards == 1, &["shards"], &format!("must be 1 with {reason}"));
    }
    rules.require(
        profile.users.is_empty(),
        &["consumer"],
        "does not go with users: a pipeline has its own processor",
    );

    let concurrency = consumer.concurrency;
    rules.require(
        (1..=PREFETCH_MAX).contains(&concurrency),
        &["consumer", "concurrency"],
        "must be 1 to 65535",
    );
    rules.require(
        (concurrency..=PREFETCH_MAX).contains(&consumer.prefetch()),
        &["consumer", "prefetch"],
        &format!("must be {concurrency} (the concurrency) to 65535, since it includes the messages in work"),
    );
    rules.require(
        (1..=100).contains(&consumer.max_attempts),
        &["consumer", "max_attempts"],
        "must be 1 to 100",
    );

    let deadline = profile.drain_deadline;
    for (key, wait) in
        [("work", consumer.work.p99()), ("backoff", consumer.backoff), ("delay", consumer.delay)]
    {
        rules.require(
            wait < deadline,
            &["consumer", key],
            &format!(
                "must be shorter than the drain_deadline ({deadline}), or the last messages are never done"
            ),
        );
    }
    if consumer.fails() {
        rules.require(
            profile.workload.groups == 1,
            &["workload", "groups"],
            "must be 1 with consumers that fail: a trial has one dead-letter queue",
        );
    }
    event::check(profile, consumer, rules);
}

#[cfg(test)]
mod tests;
