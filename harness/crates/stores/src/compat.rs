//! The released forms of the trials of stores and clusters.

use std::path::Path;
use std::sync::Arc;

use queuebench_harness::event::Event;
use queuebench_harness::plan::Plan;
use queuebench_harness::trial::{TrialOutcome, TrialSpec};
use tokio_util::sync::CancellationToken;

use crate::cluster::{self, ClusterConfig};
use crate::store::{self, StoreAccess, StoreConfig, StoreResult, Target};

/// Runs a trial; the history goes to `out`.
///
/// # Errors
/// When the store cannot be used at all.
pub fn run_store(
    config: &StoreConfig,
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    out: &Path,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<(TrialOutcome, StoreResult)> {
    let target = Target::new(config.clone(), StoreAccess::default());
    let (measurement, result) = store::measure(&target, plan, &spec.clone().into(), out, stop, events)?;
    Ok((measurement.into(), result))
}

/// Runs a trial. The runner, not this function, observes how the nodes react to failures.
///
/// # Errors
/// When the profile names an unknown operation, or the load cannot be run.
pub fn run_cluster(
    config: &ClusterConfig,
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<TrialOutcome> {
    cluster::measure(config, plan, &spec.clone().into(), stop, events).map(Into::into)
}
