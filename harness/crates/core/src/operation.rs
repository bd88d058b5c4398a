//! Trials of subjects that are *operated on*: every slot of the plan is one request with a response, and there are no
//! consumers.
//!
//! They use the same profile, plan, phases, recorders and record as queues. An open phase starts slot *n* when it is
//! due; a closed one keeps a fixed number of operations in flight. There are `workload.producers` workers, each a
//! thread with its own runtime and connections. A worker paces, sends, reads the responses and timestamps them, so no
//! latency includes a hop between threads. The phase's `in_flight` bounds the operations in flight. Each runs in a
//! *lane*: a sequential client that does one operation at a time.
//!
//! A subject implements [`Operate`] and [`Worker`]; [`measure`] does the rest. The subject must end each operation within
//! its own timeout. An operation that still runs 30 s after the load has paused or
//! ended is dropped and counted as unknown.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use queuebench_model::{Delivery, DeliveryVerdict, Phase, Promise};
use tokio_util::sync::CancellationToken;

use crate::clock::Nanos;
use crate::event::Event;
use crate::plan::Plan;
use crate::runtime::{block_on, on_this_thread};
use crate::trial::{Measurement, TrialConfig, TrialError};

mod coordinator;
pub mod functions;
mod lanes;
mod worker;

#[cfg(test)]
mod tests;

/// How long a trial waits for operations in flight, where its load pauses or ends.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationStatus {
    /// The subject gave a valid response, whatever its content.
    Done,
    /// Certainly not done.
    Refused,
    /// May or may not have been done.
    Unknown,
}

/// One operation of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Which phase, from 0.
    pub phase: usize,
    /// Its number in the phase's plan of this shard; two workers never get the same.
    pub slot: u64,
    /// The worker's lane that runs it, from 0; a lane runs one operation at a time.
    pub lane: u32,
    /// When it is due; in a closed phase, when it is started.
    pub due: Nanos,
}

/// A subject that is operated on.
pub trait Operate: Send + Sync + 'static {
    /// The client and state on a worker's thread.
    type Worker: Worker;

    /// Connects worker `index` of a trial, which has up to `lanes` operations in flight. Called on the
    /// worker's own thread, within a local task set.
    fn worker(&self, index: u16, lanes: u32) -> impl Future<Output = Result<Self::Worker, String>>;
}

/// One worker's client of a subject; it never leaves its thread.
pub trait Worker: 'static {
    /// The worker's result after the trial, such as a recorded history.
    type Leaves: Send + 'static;

    /// Runs one operation and returns its outcome. Up to `lanes - 1` others run concurrently.
    fn operate(&self, operation: Operation) -> impl Future<Output = OperationStatus>;

    /// After how long it gives an operation up. One that fails after so long has timed out, and its time counts in the
    /// response times. With `None`, no failed operation does.
    fn time_limit(&self) -> Option<Duration> {
        None
    }

    /// Whether the operation writes. Reads and writes each have their own outage.
    fn is_write(&self, _operation: Operation) -> bool {
        false
    }

    /// Returns when the worker wants its next read to begin at once. The next slot of an open phase then goes out early,
    /// unless it is a write. So the load has the operations of its plan, and none of them waits for an answer.
    fn until_probe(&self) -> impl Future<Output = ()> {
        std::future::pending()
    }

    /// Disconnects and returns the worker's result.
    fn leave(self) -> Self::Leaves;
}

/// The result of one worker of the subject `O`.
type Leaves<O> = <<O as Operate>::Worker as Worker>::Leaves;

/// Runs a trial to its end, or until `stop`. Returns it with each worker's result, in the order of the workers. Its
/// `delivery` has counts but no violations yet: the subject's own check adds those.
pub fn measure<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<(Measurement, Vec<Leaves<O>>), TrialError> {
    block_on(&on_this_thread()?, coordinator::run_phases(subject, plan, spec, stop, events))
}

/// Sums the counts of all phases into a delivery without receivers.
fn counts(phases: &[Phase], attempted: u64) -> Delivery {
    Delivery {
        attempted,
        acknowledged: phases.iter().map(Phase::acknowledged).sum(),
        rejected: phases.iter().map(|phase| phase.errors).sum(),
        unknown: phases.iter().map(|phase| phase.unknown).sum(),
        received: 0,
        lost: 0,
        duplicated: 0,
        reordered: 0,
        corrupted: 0,
        stray: 0,
        reordered_redelivered: 0,
        resurrected: 0,
        drain_deadline_passed: false,
        promise: Promise { delivery: "answered-once".to_owned(), ordered_per_key: false },
        verdict: DeliveryVerdict::Kept,
        violations: Vec::new(),
    }
}
