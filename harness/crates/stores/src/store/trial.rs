//! One trial over a store, in this process: fill, load, read all, compare, judge.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use queuebench_harness::event::Event;
use queuebench_harness::operation;
use queuebench_harness::plan::Plan;
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_harness::trial::{Measurement, TrialConfig};
use queuebench_model::{DeliveryVerdict, ViolationKind};
use tokio_util::sync::CancellationToken;

use super::client::Client;
use super::etcd::EtcdClient;
use super::http::HttpClient;
use super::recorder::Recorder;
use super::subject::{Store, names};
use super::{Api, HISTORY_FILE, StoreConfig, StoreOperation, StoreResult, check};
use crate::consistency::history::{self, Entry};
use crate::consistency::{self, STEPS_MAX, Verdict};
use crate::rejections;

/// The most keys that are filled before the load. With more, none are filled and reads may find nothing.
const FILL_MAX: usize = 100_000;

/// Runs a trial; the history goes to `out`.
///
/// # Errors
/// When the store cannot be used at all.
pub fn measure(
    config: &StoreConfig,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<(Measurement, StoreResult)> {
    match config.api {
        Api::Kv => with_client::<HttpClient>(config, plan, spec, out, stop, events),
        Api::Etcd => with_client::<EtcdClient>(config, plan, spec, out, stop, events),
    }
}

fn with_client<C: Client>(
    config: &StoreConfig,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<(Measurement, StoreResult)> {
    let phases = &spec.profile.phases;
    let operations = phases
        .iter()
        .map(|phase| StoreOperation::of_phase(phase.operation.as_deref()))
        .collect::<Result<Vec<_>, _>>()
        .map_err(anyhow::Error::msg)?;
    let names = names(config, plan);
    let runtime = on_this_thread()?;

    let reads = operations.iter().any(|operation| *operation != StoreOperation::Put);
    // Only the first shard of the trial fills the keys.
    let filled = if reads && names.len() <= FILL_MAX && spec.shard.index == 0 {
        block_on_local(&runtime, check::fill::<C>(config, &names))
            .map_err(|reason| anyhow!("filling the keys: {reason}"))?
    } else {
        Recorder::default()
    };
    let store = Arc::new(Store::<C> {
        config: config.clone(),
        plan: Arc::clone(plan),
        operations,
        client: PhantomData,
    });
    let (mut trial, leaves) = operation::measure(&store, plan, spec, stop, events)?;
    rejections::record(&mut trial.trial, leaves.iter().map(|left| &left.rejections));

    let new_leaders = leaves.iter().flat_map(|left| &left.new_leaders);
    if let Some(times) = &mut trial.trial.message_times {
        times.new_leaders.extend(new_leaders.map(|at| at.saturating_sub(trial.started_ns)));
    }

    let mut findings = Vec::new();
    let written: BTreeSet<u32> =
        leaves.iter().chain([&filled]).flat_map(|l| &l.records).map(|record| record.key).collect();
    let read: Vec<String> = written.iter().map(|&key| names[key as usize].clone()).collect();
    let last = match block_on_local(&runtime, check::read_all::<C>(config, &read)) {
        Ok(last) => last,
        Err(reason) => {
            findings.push(format!("not every key could be read at the end: {reason}"));
            Recorder::default()
        }
    };
    let equal = block_on_local(&runtime, check::equal_states::<C>(config));

    let dropped: u64 = leaves.iter().map(|l| l.dropped).sum();
    let mut entries = history_entries(&[filled], &names, 1 << 32);
    entries.extend(history_entries(&leaves, &names, 0));
    entries.extend(history_entries(&[last], &read, 2 << 32));
    entries.sort_by_key(|entry| entry.start);
    let path = out.join(HISTORY_FILE);
    std::fs::create_dir_all(out)
        .and_then(|()| history::write(&path, &entries))
        .with_context(|| format!("cannot write {}", path.display()))?;

    let judged = consistency::judge(&entries, STEPS_MAX);
    let mut verdict = judged.verdict;
    if spec.shard.of > 1 {
        verdict = verdict.max(Verdict::Undecided);
        findings.push("each shard saw a part of the history only".to_owned());
    }
    if dropped > 0 {
        verdict = Verdict::Undecided;
        findings.push(format!("{dropped} operations exceeded the history's limit and were not recorded"));
    } else {
        findings.extend(judged.findings);
    }
    match equal {
        Ok(()) => {}
        Err(check::StateCheckError::Differ(text)) => {
            verdict = Verdict::Violated;
            findings.push(text);
        }
        Err(check::StateCheckError::Unknown(text)) => findings.push(text),
    }
    if !findings.is_empty() {
        verdict = verdict.max(Verdict::Undecided);
    }
    judge(&mut trial, verdict, judged.lost, &findings);
    if verdict == Verdict::Undecided && spec.shard.of == 1 {
        trial.trial.set_not_verified(format!("its history is undecided: {}", findings.join("; ")));
    }
    let result = StoreResult { consistency: verdict, operations: entries.len(), keys: judged.keys, findings };
    Ok((trial, result))
}

fn judge(trial: &mut Measurement, verdict: Verdict, lost: u64, findings: &[String]) {
    let delivery = &mut trial.trial.delivery;
    delivery.promise.delivery = "linearizable".to_owned();
    delivery.lost = lost;
    if verdict == Verdict::Violated {
        delivery.verdict = DeliveryVerdict::Violated;
        for finding in findings {
            trial.trial.add_violation(ViolationKind::Other, finding.clone());
        }
    }
}

/// Converts the records of some workers to history entries; their processes are numbered from `first`.
fn history_entries(workers: &[Recorder], names: &[String], first: u64) -> Vec<Entry> {
    let of = |(worker, recorder): (u64, &Recorder)| {
        let process = move |lane: u32| first + (worker << 24) + u64::from(lane);
        recorder
            .records
            .iter()
            .map(|record| record.entry(process(record.lane), &names[record.key as usize]))
            .collect::<Vec<_>>()
    };
    (0_u64..).zip(workers).flat_map(of).collect()
}
