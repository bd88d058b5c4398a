//! One trial over a cluster, in this process: run the load, then read every acknowledged value from every node.

use std::collections::BTreeSet;
use std::sync::Arc;

use queuebench_harness::cluster::WRITTEN_MAX;
use queuebench_harness::event::Event;
use queuebench_harness::operation;
use queuebench_harness::plan::Plan;
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_harness::trial::{Measurement, TrialConfig};
use queuebench_model::{Fact, ViolationKind};
use tokio_util::sync::CancellationToken;

use super::check::{KeysOnNode, held};
use super::subject::{Cluster, Written};
use super::{ClusterConfig, ClusterOperation};
use crate::rejections;

/// The most lost keys that a violation names.
const NAMED_MAX: usize = 3;

/// Runs a trial. The runner, not this function, observes how the nodes react to failures.
///
/// # Errors
/// When the profile names an unknown operation, or the load cannot be run.
pub fn measure(
    config: &ClusterConfig,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<Measurement> {
    let phases = &spec.profile.phases;
    let operations = phases
        .iter()
        .map(|phase| ClusterOperation::of_phase(phase.operation.as_deref()))
        .collect::<Result<Vec<_>, _>>()
        .map_err(anyhow::Error::msg)?;
    let cluster = Arc::new(Cluster { config: config.clone(), plan: Arc::clone(plan), operations });
    let (mut trial, leaves) = operation::measure(&cluster, plan, spec, stop, events)?;
    rejections::record(&mut trial.trial, leaves.iter().map(|left| &left.rejections));

    let written: Vec<Written> = leaves.iter().flat_map(|left| left.written.iter().cloned()).collect();
    let runtime = on_this_thread()?;
    let found = block_on_local(&runtime, held(config, &written));
    if found.iter().all(|held| matches!(held, KeysOnNode::Unreachable(_))) {
        trial.trial.add_fact(Fact::Unproven("no node could be read at the end".to_owned()));
    }
    let mut lost = BTreeSet::new();
    for (endpoint, held) in config.endpoints.iter().zip(found) {
        match held {
            KeysOnNode::All => {}
            KeysOnNode::Missing(keys) => lost.extend(keys),
            KeysOnNode::Unreachable(reason) => events(Event::Warning {
                text: format!("{endpoint} did not answer the read-back of all acknowledged values: {reason}"),
            }),
        }
    }
    let forgotten: u64 = leaves.iter().map(|left| left.forgotten).sum();
    if forgotten > 0 {
        trial.trial.add_fact(Fact::Unproven(format!(
            "{forgotten} acknowledged values were not read back, since a trial checks {WRITTEN_MAX} for each producer"
        )));
    }
    let wrong: u64 = leaves.iter().map(|left| left.wrong).sum();
    let delivery = &mut trial.trial.delivery;
    delivery.promise.delivery = "acknowledged-kept".to_owned();
    delivery.lost = lost.len() as u64;
    delivery.corrupted = wrong;
    if !lost.is_empty() {
        let named: Vec<_> = lost.iter().take(NAMED_MAX).map(String::as_str).collect();
        trial.trial.add_fact(Fact::anomaly(
            ViolationKind::Other,
            format!(
                "{} acknowledged values were missing on some node, {} for instance",
                lost.len(),
                named.join(", ")
            ),
        ));
    }
    if let Some(example) = leaves.iter().find_map(|left| left.example.as_ref()) {
        trial.trial.add_fact(Fact::anomaly(
            ViolationKind::Other,
            format!("{wrong} lookups named a wrong partition: {example}"),
        ));
    }

    Ok(trial)
}
