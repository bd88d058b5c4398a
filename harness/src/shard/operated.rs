//! A shard of a trial over a subject that answers requests. Our stores and the cluster flush their log before they answer.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use queuebench_harness::event::Event;
use queuebench_harness::plan::Plan;
use queuebench_harness::subject::ClientSettings;
use queuebench_harness::trial::TrialConfig;
use queuebench_model::Durability;
use queuebench_model::histograms::Histograms;
use queuebench_stores::cluster::{self, ClusterConfig};
use queuebench_stores::store::{self, Target};
use tokio_util::sync::CancellationToken;

use super::ShardOutput;

/// Runs the trial, if `client` is that of a subject that answers requests. `None` for a queue.
pub(super) fn run(
    client: &ClientSettings,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    emit: &dyn Fn(&Event),
) -> anyhow::Result<Option<(ShardOutput, Histograms)>> {
    let measured = match client {
        ClientSettings::Function => run_on_own_code(plan, spec, out, stop, emit)?,
        ClientSettings::Store { config, access } => {
            let target = Target::new(config.clone(), access.clone()).charged_to(&spec.allowance);
            run_on_store(&target, plan, spec, out, stop, emit)?
        }
        ClientSettings::Cluster(config) => run_on_cluster(config, plan, spec, stop, emit)?,
        _ => return Ok(None),
    };
    Ok(Some(measured))
}

/// The history goes to `out`. A store that the run did not start keeps none of the load's keys.
fn run_on_store(
    target: &Target,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    emit: &dyn Fn(&Event),
) -> anyhow::Result<(ShardOutput, Histograms)> {
    let prefix = &target.config.prefix;
    let is_external = target.access.is_external;
    if is_external && store::has_keys(target).map_err(anyhow::Error::msg)? {
        anyhow::bail!(
            "the store has keys under `{prefix}/`, which the load would overwrite: name another `prefix`, or none"
        );
    }
    let result = store::measure(target, plan, spec, out, stop, &mut |event| emit(&event));
    if is_external && let Err(reason) = store::remove_keys(target) {
        emit(&Event::Warning { text: format!("keys under `{prefix}/` are left in the store: {reason}") });
    }
    let (measurement, of_history) = result?;
    let (output, histograms) = ShardOutput::new(spec, measurement, Durability::PowerLoss);
    Ok((ShardOutput { store: Some(of_history), ..output }, histograms))
}

fn run_on_cluster(
    config: &ClusterConfig,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    stop: &CancellationToken,
    emit: &dyn Fn(&Event),
) -> anyhow::Result<(ShardOutput, Histograms)> {
    let measurement = cluster::measure(config, plan, spec, stop, &mut |event| emit(&event))?;
    Ok(ShardOutput::new(spec, measurement, Durability::PowerLoss))
}

/// An operation or a store of a load test. The record needs a class, but the report shows none for them.
fn run_on_own_code(
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    emit: &dyn Fn(&Event),
) -> anyhow::Result<(ShardOutput, Histograms)> {
    if let Some(own) = spec.user_code.stores.iter().find(|own| own.name == spec.subject) {
        let (measurement, of_history) = store::measure_own(own, plan, spec, out, stop, emit)?;
        let (output, histograms) = ShardOutput::new(spec, measurement, Durability::Volatile);
        return Ok((ShardOutput { store: Some(of_history), ..output }, histograms));
    }
    let functions = spec.user_code.functions.as_ref();
    let functions = functions.context("a function of a load test runs only in the process of that test")?;
    Ok(ShardOutput::new(spec, functions.run(plan, spec, stop, emit)?, Durability::Volatile))
}
