//! The file of a trial's lost, repeated, altered and held messages.

use std::path::Path;

use anyhow::Context as _;
use jiff::Timestamp;
use queuebench_harness::plan::Plan;
use queuebench_model::format;
use serde_json::json;

use crate::shard::ShardOutput;

const FORMAT: &str = "queuebench.evidence/1";
const FOLDER: &str = "evidence";

/// Adds the evidence of merged shards to their record. A trial of one process has done so by itself.
pub(crate) fn add_of_shards(result: &mut ShardOutput, plan: impl FnOnce() -> Option<Plan>) {
    let evidence = result.ledger.take_evidence(&result.trial, result.groups, plan);
    result.trial.add_evidence(evidence);
}

/// Moves the single messages, if there are any, from the record to `evidence/NAME.jsonl` below `run`.
pub(crate) fn write(
    result: &mut ShardOutput,
    run: &Path,
    name: &str,
    began: Option<Timestamp>,
) -> anyhow::Result<()> {
    let trial = &mut result.trial;
    let Some(mut evidence) = trial.evidence.take() else { return Ok(()) };
    let messages = std::mem::take(&mut evidence.messages);
    let head = json!({
        "format": FORMAT,
        "subject": result.subject,
        "load_began_at": began,
        "messages": evidence.stretches.iter().map(|stretch| stretch.count).sum::<u64>(),
        "listed": messages.len(),
        "faults": Vec::from_iter(trial.faults.iter().cloned().map(format::Fault::from)),
        "server_settings": result.server_settings,
    });
    let mut text = format!("{head}\n");
    for message in &messages {
        text += &(serde_json::to_string(message)? + "\n");
    }
    let file = format!("{FOLDER}/{name}.jsonl");
    let written =
        std::fs::create_dir_all(run.join(FOLDER)).and_then(|()| std::fs::write(run.join(&file), text));
    evidence.file = if written.is_ok() { Some(file.clone()) } else { None };
    trial.add_evidence(evidence);
    written.with_context(|| format!("cannot write {file}"))
}
