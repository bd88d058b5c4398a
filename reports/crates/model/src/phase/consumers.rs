//! What working consumers did.

use serde::{Deserialize, Serialize};

use crate::{Latency, Phase, Subject, histograms::new_histogram};

/// What consumers did with the messages of one phase.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerFigures {
    pub concurrency: u32,
    pub prefetch: u32,
    /// The delay and the mean work: what a message takes in the fastest queue.
    pub least_time_s: f64,
    pub retry_method: Option<String>,
    /// Otherwise the consumers published them.
    pub server_moved_dead_letters: bool,
    /// From the due time, plus any delay, to the first attempt.
    pub waiting_us: Latency,
    /// Each such time in nanoseconds, and how often it occurred. Only shards have them, until they are merged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_counts: Vec<(u64, u64)>,
    /// Each is one of the next five, unless a dead letter is missing.
    pub deliveries: u64,
    pub done: u64,
    pub dead_lettered: u64,
    pub retries: u64,
    pub duplicates: u64,
    /// Acknowledged without work after a closed phase.
    pub cleared: u64,
    /// Done after a later message of their producer and key, by any consumer; `None` without keys, or with several shards.
    pub done_out_of_order: Option<u64>,
    /// Delivered before their delay had passed; `None` without a delay.
    pub early: Option<u64>,
    pub done_by_consumer: Vec<u64>,
    /// By consumer: the share of the phase that its workers worked; `None` if it was not in its group.
    pub busy: Vec<Option<f64>>,
    /// How many more jobs were in a backoff or in a further attempt at the phase's end than at its start.
    pub retrying: u64,
    /// From the due time until the slowest dead letter was read back.
    pub slowest_dead_letter_us: f64,
    /// The server's limit on unacknowledged messages, if the jobs in work and in a backoff reached it.
    pub reached_limit: Option<String>,
    /// How long messages waited that the client could not return when their consumer left; `None` if none did.
    pub stranded_s: Option<f64>,
    pub planned_work_s: f64,
    /// More than planned if the machine woke the workers late.
    pub work_s: f64,
}

impl ConsumerFigures {
    /// Adds another shard's consumers. The jobs of several shards do not fail, and have no delay and no events.
    pub(crate) fn merged(mut self, mut shard: Self) -> Self {
        let mut waiting = new_histogram();
        for (nanoseconds, count) in self.waiting_counts.iter().chain(&shard.waiting_counts) {
            waiting.saturating_record_n(*nanoseconds, *count);
        }
        self.waiting_us = Latency::from_nanoseconds(&waiting);
        self.waiting_counts =
            waiting.iter_recorded().map(|step| (step.value_iterated_to(), step.count_at_value())).collect();
        self.deliveries += shard.deliveries;
        self.done += shard.done;
        self.duplicates += shard.duplicates;
        self.cleared += shard.cleared;
        self.done_by_consumer.append(&mut shard.done_by_consumer);
        self.busy.append(&mut shard.busy);
        // The group has reached a limit if each shard has reached its part.
        self.reached_limit = self.reached_limit.and(shard.reached_limit);
        self.planned_work_s += shard.planned_work_s;
        self.work_s += shard.work_s;
        self
    }
}

/// The messages that were due in one part of the consumers' timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsumerPeriod {
    /// Like `after 2 consumers joined`.
    pub what: String,
    pub start_s: f64,
    pub end_to_end_us: Latency,
    /// The longest time in which one of them waited and no consumer got any message.
    pub longest_pause_us: f64,
}

impl Phase {
    /// The longest that a message took until it was done or a dead letter.
    pub fn slowest_delivery_us(&self) -> f64 {
        self.end_to_end_us.max.max(self.slowest_job_us())
    }

    /// The longest time until a job began or became a dead letter; 0 without jobs.
    pub fn slowest_job_us(&self) -> f64 {
        self.consumers.as_ref().map_or(0.0, |jobs| jobs.slowest_dead_letter_us.max(jobs.waiting_us.max))
    }
}

impl Subject {
    /// The figures of all phases of all trials.
    pub fn consumer_figures(&self) -> Vec<&ConsumerFigures> {
        self.phases().filter_map(|phase| phase.consumers.as_ref()).collect()
    }
}
