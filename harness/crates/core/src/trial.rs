//! Runs one trial in this process: sends a profile's load to one queue, and receives it.
//!
//! [`run`] starts the threads, has the driver take them through the phases, and then waits for the last messages. Each
//! producer and each consumer is a task. With few clients, each task has a thread of its own; thousands of clients
//! share those threads.
//!
//! The threads share as little as possible while the load runs, so that they do not delay each other: counters with a
//! single writer, the number of the next message, and each producer's table of messages in flight. Consumers that work
//! on their messages also share a tally.

use std::time::Duration;

use queuebench_queue::QueueError;

mod arrival;
mod assemble;
mod assignment;
mod barrier;
mod blocks;
mod bottleneck;
mod bounds;
mod client_pool;
mod clocks;
mod consumer;
mod consumer_threads;
mod coordinator;
mod delivery_limit;
mod drain;
mod driver;
mod evidence;
mod failed_consumers;
mod first_receipts;
mod holdings;
mod in_flight;
mod jobs;
mod measurement;
mod outcomes;
mod own_waits;
mod pacer;
mod phase;
mod preparation;
mod producer;
mod queue_phases;
mod receivers;
mod resubscribe;
mod sender;
mod service;
mod threads;
mod timeline;
mod topic;
mod upgrade;
mod usage;
mod users;
pub(crate) mod witness;

pub use crate::trial_config::TrialConfig;
pub use arrival::Arrival;
pub use clocks::ShardClocks;
pub use consumer::subscription;
pub use coordinator::run;
pub(crate) use coordinator::run_erased;
pub use driver::LEAD_NS;
pub use measurement::Measurement;
pub(crate) use preparation::Preparation;
pub(crate) use threads::{TOPICS_AT_ONCE, for_each_topic, interrupted};
pub(crate) use topic::{Topic, erase, erase_receivers, erase_with};

/// What trials of operated subjects ([`operation`](crate::operation)) share with those of queues.
pub(crate) mod parts {
    pub(crate) use super::assemble::{Collected, assemble};
    pub(crate) use super::barrier::Barrier;
    pub(crate) use super::driver::{Driver, Threads};
    pub(crate) use super::pacer::Pacer;
    pub(crate) use super::phase::{
        Halt, Inbox, Orders, PhaseOrder, ReplySender, SegmentOrder, client_runtime, wait_for_replies,
    };
    pub(crate) use super::producer::ProducerResult;
    pub(crate) use super::usage::OwnUsage;
}

/// Why a trial ended without a result.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    /// The queue could not be used.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// A publisher failed permanently.
    #[error("producer {producer} cannot continue: {reason}")]
    Publish {
        /// The producer's number.
        producer: u16,
        /// The client's error.
        reason: String,
    },
    /// A subscriber failed permanently.
    #[error("consumer {consumer} of group {group} cannot continue: {reason}")]
    Subscribe {
        /// The consumer group.
        group: u16,
        /// The consumer's index in the group.
        consumer: u16,
        /// The client's error.
        reason: String,
    },
    /// The simulated users could not generate the load.
    #[error("users cannot continue: {0}")]
    Users(String),
    /// A step outside the load, such as subscribing, timed out.
    #[error("could not {what} within {waited:?}")]
    NotReady {
        /// What was waited for.
        what: String,
        /// The timeout.
        waited: Duration,
    },
    /// A latency fits no histogram.
    #[error("internal error: {0}; please report it")]
    Histogram(#[from] queuebench_model::histograms::RangeError),
    /// A thread or runtime could not be made.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
    /// One of our threads panicked.
    #[error("internal error: the {0} thread panicked; please report it")]
    Panicked(String),
}

/// The timeout of every step outside the load: subscribing, flushing, closing.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod simulation;
#[cfg(test)]
pub(crate) mod tests;
