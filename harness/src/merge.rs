//! Merges the results of a trial's shards into one.
//!
//! Ledgers are merged before they are judged, so a message that one shard sent and another received is not lost.
//! Phases, histograms and series are merged like the shards of a run ([`queuebench_reports::merge`]).

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use indexmap::IndexMap;
use queuebench_reports::histograms::Histograms;
use queuebench_reports::record::{self, Provisioner, Run, Subject};

use crate::shard::{self, ShardResult};

/// Reads the folders of all shards of a trial and joins them.
///
/// # Errors
/// Names the folder that cannot be read, the shard that is missing or duplicated, or what differs.
pub fn merge(folders: &[PathBuf]) -> anyhow::Result<(ShardResult, Histograms)> {
    let mut shards = Vec::new();
    for folder in folders {
        shards.push(shard::read(folder).with_context(|| format!("in {}", folder.display()))?);
    }
    shards.sort_by_key(|(result, _)| result.shard.index);
    check_complete(&shards)?;
    let runs =
        shards.iter_mut().map(|(result, histograms)| (as_run(result), std::mem::take(histograms))).collect();
    let (mut run, histograms) = queuebench_reports::merge::merge(runs)?;
    let mut trial = run.subjects.pop().and_then(|mut s| s.trials.pop()).context("no shard was given")?;

    let mut results = shards.into_iter().map(|(result, _)| result);
    let mut whole = results.next().context("no shard was given")?;
    for other in results {
        whole.record.ledger.merge(other.record.ledger).map_err(anyhow::Error::msg)?;
        whole.record.started_ns = whole.record.started_ns.min(other.record.started_ns);
        whole.record.partial |= other.record.partial;
    }
    // An operated subject has no ledger, and its counts are summed already.
    if let Some(promise) = whole.promise {
        whole.record.ledger.judge_trial(&mut trial, promise, whole.groups);
        // A shard's consumers also receive other shards' messages, so the shards' backlogs cannot be summed.
        trial.series.count_backlog(u64::from(whole.groups));
    }
    whole.record.trial = trial;
    whole.shard = crate::plan::Shard::WHOLE;
    Ok((whole, histograms))
}

fn check_complete(shards: &[(ShardResult, Histograms)]) -> anyhow::Result<()> {
    let Some((first, _)) = shards.first() else { bail!("no shard was given") };
    for (place, (result, _)) in (0_u16..).zip(shards) {
        if result.shard.of != first.shard.of || result.trial_id != first.trial_id {
            bail!(
                "shard {} belongs to a different trial than shard {}",
                result.shard.index,
                first.shard.index
            );
        }
        if result.shard.index != place {
            bail!("shard {place} of {} is missing or another one was given twice", first.shard.of);
        }
    }
    if shards.len() != usize::from(first.shard.of) {
        bail!("{} shards of {} were given", shards.len(), first.shard.of);
    }
    Ok(())
}

/// Wraps a single trial in a run.
pub(crate) fn as_run(result: &ShardResult) -> Run {
    Run {
        partial: result.record.partial,
        subjects: vec![Subject {
            name: result.subject.clone(),
            backend: String::new(),
            version: String::new(),
            provisioner: Provisioner::External,
            durability: result.durability,
            settings: record::Settings::new(),
            trials: vec![result.record.trial.clone()],
            summary: IndexMap::new(),
        }],
        ..crate::run::empty_record(format!("{:016x}", result.trial_id))
    }
}
