//! A shard of a trial over a store or a coordination cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use queuebench_reports::record::Durability;
use serde_json::{Value, from_value};
use tokio_util::sync::CancellationToken;

use super::{ShardResult, emit, write};
use crate::plan::Plan;
use crate::trial::TrialSpec;
use crate::{cluster, store};

/// Runs the trial that `config` describes under the key `store` or `cluster`, and writes its result.
pub(super) fn run(
    config: &Value,
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    out: &Path,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let events = &mut |event| emit(&event);
    let (outcome, store) = if let Some(config) = config.get("store") {
        let config = from_value(config.clone()).context("`config` does not describe a store")?;
        let (outcome, store) = store::run(&config, plan, spec, out, stop, events)?;
        (outcome, Some(store))
    } else {
        let config = from_value(config["cluster"].clone()).context("`config` does not describe a cluster")?;
        (cluster::run(&config, plan, spec, stop, events)?, None)
    };
    let (record, histograms) = outcome.into_shard_record();
    let result = ShardResult {
        shard: spec.shard,
        trial_id: spec.trial_id,
        subject: spec.subject.clone(),
        promise: None,
        store,
        groups: 0,
        record,
        // Stores and clusters flush their log before they answer.
        durability: Durability::PowerLoss,
        server_settings: BTreeMap::new(),
    };
    write(out, &result, &histograms)
}
