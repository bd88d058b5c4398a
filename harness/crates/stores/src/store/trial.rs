//! One trial over a store, in this process: fill, load, write again, read all, compare, judge.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use queuebench_harness::event::Event;
use queuebench_harness::operation;
use queuebench_harness::plan::Plan;
use queuebench_harness::runtime::{block_on_local, on_this_thread};
use queuebench_harness::trial::{Measurement, TrialConfig};
use queuebench_model::{Counterexample, Fact, ViolationKind};
use tokio_util::sync::CancellationToken;

use super::access::{Access, Members};
use super::etcd::{EtcdClient, EtcdGauge};
use super::http::{HttpClient, KvGauge};
use super::keeper::Keeper;
use super::keys::KeyNames;
use super::mixed::MixedPlan;
use super::quota::within_quota;
use super::recorder::{Outcomes, Recorder, Workers};
use super::subject::Store;
use super::values::Values;
use super::{Api, HISTORY_FILE, StoreOperation, StoreResult, Target, check};
use crate::consistency::{Examination, Verdict};
use crate::rejections;

/// The most keys that are filled before the load. With more, none are filled and reads may find nothing.
const FILL_MAX: usize = 100_000;
/// A write that is missing at the end is read again after this time, since a replica may only be behind.
const LAG_PAUSE: Duration = Duration::from_secs(1);

/// Runs a trial; the history goes to `out`.
///
/// # Errors
/// When the store cannot be used at all.
pub fn measure(
    target: &Target,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> anyhow::Result<(Measurement, StoreResult)> {
    let shards = spec.shard.of.into();
    match target.config.api {
        Api::Kv => within_quota::<KvGauge, _>(target, shards, stop, || {
            with_access(Members::<HttpClient>::new(target), plan, spec, out, stop, events)
        }),
        Api::Etcd => within_quota::<EtcdGauge, _>(target, shards, stop, || {
            with_access(Members::<EtcdClient>::new(target), plan, spec, out, stop, events)
        }),
    }
}

pub(super) fn with_access<A: Access>(
    access: A,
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
    let names = Arc::new(KeyNames::new(access.prefix(), plan));
    let values = Arc::new(Values::new(plan, &spec.profile));
    let mixed = Arc::new(MixedPlan::new(spec.seed, &spec.profile, &names));
    let workers = Workers::default();
    let store = Arc::new(Store { access, plan: Arc::clone(plan), names, values, mixed, operations, workers });
    let names = &store.names;
    let path = out.join(HISTORY_FILE);
    let cannot_write = || format!("cannot write {}", path.display());
    let mut keeper =
        Keeper::create(&path, Arc::clone(names), spec.profile.planned_duration(), A::HAS_REVISIONS)
            .with_context(cannot_write)?;

    // Only the first shard of the trial fills the keys.
    if spec.shard.index == 0 {
        let mut keys: Vec<u32> = names.cold_before_load().collect();
        let reads = store.operations.iter().any(|operation| *operation != StoreOperation::Put);
        if reads && names.of_profile().len() <= FILL_MAX {
            keys.extend(names.of_profile());
        }
        // This runtime ends here, and closes its connections. One that stayed open while nothing polls it would not respond
        // to a ping, and an etcd that is asked to stop would wait six seconds for it.
        let filled = block_on_local(&on_this_thread()?, store.fill(&keys));
        keeper.add_step(filled.map_err(|reason| anyhow!("filling the keys: {reason}"))?);
    }
    let load = || operation::measure(&store, plan, spec, stop, events);
    let (mut trial, leaves) = keeper.during(&store.workers, load).with_context(cannot_write)??;
    let leaves = Vec::from_iter(leaves.iter().map(|shared| std::mem::take(&mut *shared.lock())));
    rejections::record(&mut trial.trial, leaves.iter().map(|left| &left.rejections));
    rejections::record_unknown(&mut trial.trial, leaves.iter().map(|left| &left.unknown));

    let new_leaders = leaves.iter().flat_map(|left| &left.new_leaders);
    if let Some(times) = &mut trial.trial.message_times {
        times.new_leaders.extend(new_leaders.map(|at| at.saturating_sub(trial.started_ns)));
    }

    let mut findings = Vec::from_iter(one_sided(&leaves));
    let mut takes_no_write = None;
    let after_load = async {
        let rewritten = keeper.last_failed();
        keeper.add_step(store.wait_for_recovery(&rewritten).await?);
        if !A::HAS_REVISIONS && store.operations.contains(&StoreOperation::Cas) {
            match store.swap_in_vain().await {
                Ok(recorder) => keeper.add_step(recorder),
                Err(finding) => findings.push(finding),
            }
        }
        if findings.is_empty() && !stop.is_cancelled() && spec.shard.index == 0 {
            match store.write_after_load(&rewritten).await {
                Ok(recorder) => keeper.add_step(recorder),
                Err(finding) => takes_no_write = Some(finding),
            }
        }
        store.read_all(keeper.touched()).await
    };
    let runtime = on_this_thread()?;
    match block_on_local(&runtime, after_load) {
        Ok(recorder) => keeper.add_step(recorder),
        Err(finding) => findings.push(finding),
    }
    findings.extend(takes_no_write.clone());
    let equal = block_on_local(&runtime, store.access.equal_states());

    let dropped: u64 = leaves.iter().map(|l| l.dropped).sum();
    if !stop.is_cancelled() && keeper.misses_writes_at_the_end().with_context(cannot_write)? {
        std::thread::sleep(LAG_PAUSE);
        // If this fails, the earlier reads stand.
        if let Ok(again) = block_on_local(&runtime, store.read_all(keeper.touched())) {
            keeper.add_step(again);
        }
    }
    let Examination { judgement: judged, mut anomalies, other_findings } =
        keeper.finish().with_context(cannot_write)?;
    let mut verdict = judged.verdict;
    if spec.shard.of > 1 {
        verdict = verdict.max(Verdict::Undecided);
        findings.push("each shard saw a part of the history only".to_owned());
    }
    let is_whole = dropped == 0;
    if !is_whole {
        verdict = Verdict::Undecided;
        anomalies.clear();
        findings.push(format!(
            "{dropped} operations were not recorded, since they came faster than the check took them"
        ));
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
    trial.trial.delivery.promise.delivery = "linearizable".to_owned();
    trial.trial.delivery.lost = judged.lost;
    if verdict == Verdict::Violated {
        trial.trial.counterexample =
            anomalies.first().map(|anomaly| anomaly.counterexample(trial.started_ns));
        let of_keys = trial.trial.counterexample.as_ref().map(|first| sentence(first, anomalies.len() - 1));
        let of_history = other_findings.into_iter().filter(|_| is_whole);
        for violation in of_keys.into_iter().chain(of_history).chain(findings.iter().cloned()) {
            trial.trial.add_fact(Fact::anomaly(ViolationKind::Other, violation));
        }
    }
    if is_whole {
        findings.extend(judged.findings);
    }
    if verdict == Verdict::Undecided && spec.shard.of == 1 {
        let undecided = || format!("its history is undecided: {}", findings.join("; "));
        trial.trial.add_fact(Fact::Unproven(takes_no_write.unwrap_or_else(undecided)));
    }
    let result =
        StoreResult { consistency: verdict, operations: judged.operations, keys: judged.keys, findings };
    Ok((trial, result))
}

/// One sentence for all keys without a legal order.
fn sentence(first: &Counterexample, other_keys: usize) -> String {
    let others = match other_keys {
        0 => String::new(),
        1 => "; one more key has no legal order".to_owned(),
        count => format!("; {count} more keys have no legal order"),
    };
    format!("on the key {}, {}{others}", first.key, first.reason)
}

/// Says so if all writes of the measured load failed, or all its reads. Any store would pass with such a history.
fn one_sided(workers: &[Recorder]) -> Option<String> {
    let writes = Vec::from_iter(workers.iter().map(|worker| worker.writes));
    let reads = Vec::from_iter(workers.iter().map(|worker| worker.reads));
    let have_all_failed =
        |side: &[Outcomes]| side.iter().any(|it| it.has_failure) && !side.iter().any(|it| it.has_success);
    let (side, _) =
        [("write", writes), ("read", reads)].into_iter().find(|(_, side)| have_all_failed(side))?;
    Some(format!("no {side} of the load succeeded"))
}
