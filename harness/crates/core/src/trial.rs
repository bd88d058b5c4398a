//! One trial: one pass of a profile over one queue, in this process.
//!
//! The coordinator ([`run`]) opens the phases one after another. A producer is a thread with its own runtime, which
//! paces the load and runs its client. A consumer is such a thread too. The thread that receives a response timestamps
//! it. While the load runs, threads share only single-writer counters, the next open slot, and each producer's table of
//! messages in flight. Consumers that work on their messages also share a tally.

use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::{Queue, QueueError};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::event::{Event, Order};
use crate::plan::{Plan, Shard};
use crate::profile::{MessageIds, Profile};

mod arrival;
mod assemble;
mod assignment;
mod barrier;
mod blocks;
mod bottleneck;
mod clocks;
mod consumer;
mod coordinator;
mod delivery_limit;
mod drain;
mod evidence;
mod holdings;
mod in_flight;
mod jobs;
mod level_latency;
mod outcome;
mod pacer;
mod phase;
mod producer;
mod resubscribe;
mod sender;
mod topic;
mod upgrade;
mod usage;
mod users;
pub(crate) mod witness;
mod workers;

#[doc(hidden)]
pub use arrival::Arrival;
#[doc(hidden)]
pub use clocks::ShardClocks;
#[doc(hidden)]
pub use consumer::subscription;
pub(crate) use coordinator::run_erased;
pub(crate) use jobs::first_work;
pub use outcome::{ShardRecord, TrialOutcome};
pub(crate) use topic::{Topic, erase, erase_with};

/// What trials of operated subjects ([`operation`](crate::operation)) share with those of queues.
pub(crate) mod parts {
    pub(crate) use super::assemble::{Collected, PhaseMark, assemble};
    pub(crate) use super::bottleneck::ThreadTimes;
    pub(crate) use super::pacer::Pacer;
    pub(crate) use super::phase::{
        Halt, Inbox, LEAD_NS, Orders, PhaseOrder, ReplySender, all_answered, client_runtime, with_progress,
    };
    pub(crate) use super::producer::ProducerResult;
    pub(crate) use super::usage::OwnUsage;
}

/// What a trial needs to know beside its queue.
#[derive(Clone, Debug)]
pub struct TrialSpec {
    /// The subject's name.
    pub subject: String,
    /// The round, from 0.
    pub index: u32,
    /// Place in the order of the round, from 0.
    pub position: u32,
    /// The load.
    pub profile: Arc<Profile>,
    /// The seed of payloads, keys and arrivals.
    pub seed: u64,
    /// Which part of the plan.
    pub shard: Shard,
    /// The number of this process's first topic, where shards have topics of their own.
    pub first_topic: u16,
    /// The id that every message carries, so that messages of other trials are recognised.
    pub trial_id: u64,
    /// Whether messages carry an id for deduplication.
    pub message_ids: MessageIds,
    /// Whether the subject runs inside this process, so that its CPU is the harness's.
    pub embedded: bool,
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
    Histogram(#[from] queuebench_reports::histograms::RangeError),
    /// A thread or runtime could not be made.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
    /// One of our threads panicked.
    #[error("internal error: the {0} thread panicked; please report it")]
    Panicked(String),
}

/// The timeout of every step outside the load: subscribing, flushing, closing.
const SETTLE_DEADLINE: Duration = Duration::from_secs(30);

/// Runs a trial to its end. After `stop`, it drains briefly and marks the trial partial.
///
/// # Errors
/// When a client fails permanently. Refused and lost messages are results, not errors.
pub fn run<Q: Queue>(
    queue: &Arc<Q>,
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<TrialOutcome, TrialError> {
    if spec.profile.queues() > spec.profile.workload.topics {
        let reason = "needs a second queue for dead letters: pass both to `run_topics`".to_owned();
        return Err(QueueError::Setting { backend: queue.backend(), setting: "consumer.fail", reason }.into());
    }
    run_topics(std::slice::from_ref(queue), plan, spec, stop, None, events)
}

/// Runs a trial over several topics, each a separate queue. With `orders`, it follows the coordinator of a trial with
/// several shards.
///
/// # Errors
/// As [`run`].
///
/// # Panics
/// When there are not as many queues as [`Profile::queues`] says.
pub fn run_topics<Q: Queue>(
    topics: &[Arc<Q>],
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    stop: &CancellationToken,
    orders: Option<mpsc::Receiver<Order>>,
    events: &mut dyn FnMut(Event),
) -> Result<TrialOutcome, TrialError> {
    run_erased(&erase(topics), plan, spec, stop, orders, None, events)
}

#[cfg(test)]
pub(crate) mod tests;
