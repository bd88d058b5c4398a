//! Judges a recorded history of a key-value store: are its registers linearizable, do its revisions only go
//! forward, is every acknowledged write still there?
//!
//! Each key is a separate register (linearizability is local). A read is stale, without any search, if it returns an
//! older revision than one acknowledged before it began. Otherwise the checker tries the order that the store's
//! revisions suggest (`revision_order`). If that order is legal and respects real time, it proves the register
//! linearizable. If not, the checker searches all orders in which revisions grow (`search`), within a budget of steps.
//! A search that exhausts its budget is *undecided*, never passed. A history without a legal order is reported by a
//! small counterexample (`proof`). Serializable reads may be stale, so they only have to return values that were
//! written. Refused operations had no effect; unknown ones may have taken effect at any time after their start.

use std::collections::{BTreeMap, HashMap};

pub mod history;
mod proof;
mod register;
mod revision_order;
mod revisions;
mod search;
#[cfg(test)]
mod tests;

#[doc(inline)]
pub use queuebench_harness::consistency::Verdict;

use history::{Completion, Entry, Kind};
use register::{Effect, Op, Values};

/// Steps of a search over one key before it is given up.
pub const STEPS_MAX: u64 = 20_000_000;
/// The most findings that are reported.
const FINDINGS_MAX: usize = 20;
/// The most operations of a counterexample that are reported.
const PROOF_SHOWN_MAX: usize = 8;

/// The result of checking a history.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// The worst verdict of all rules.
    pub verdict: Verdict,
    /// Operations in the history.
    pub operations: usize,
    /// Keys with operations.
    pub keys: usize,
    /// Keys whose order had to be searched for.
    pub searched: usize,
    /// Acknowledged writes that the final read should have seen and did not.
    pub lost: u64,
    /// The first broken rules and undecided keys, each in a sentence.
    pub findings: Vec<String>,
}

/// Judges `entries`, in any order, with at most `steps_max` steps of search for each key.
pub fn judge(entries: &[Entry], steps_max: u64) -> Judgement {
    let mut findings = revisions::broken(entries);
    let mut verdict = if findings.is_empty() { Verdict::Linearizable } else { Verdict::Violated };
    let mut by_key: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        by_key.entry(&entry.key).or_default().push(entry);
    }
    let (mut searched, mut lost) = (0, 0);
    for (key, entries) in &by_key {
        lost += revisions::lost(entries);
        if let Some(finding) = find_unwritten_read(key, entries) {
            verdict = Verdict::Violated;
            findings.push(finding);
        }
        if let Some(finding) = revisions::stale(key, entries) {
            verdict = Verdict::Violated;
            findings.push(finding);
            continue;
        }
        let mut values = Values::default();
        let (who, mut ops): (Vec<&Entry>, Vec<Op>) =
            entries.iter().filter_map(|entry| Some((*entry, op(entry, &mut values)?))).unzip();
        register::infer_revisions(&mut ops);
        if revision_order::proves(&ops) {
            continue;
        }
        searched += 1;
        match search::linearizable(&ops, steps_max) {
            Some(true) => {}
            Some(false) => {
                verdict = Verdict::Violated;
                let proof = proof::minimal_subset(&ops);
                let steps_shown: Vec<String> =
                    proof.iter().take(PROOF_SHOWN_MAX).map(|&place| who[place].to_string()).collect();
                let more = match proof.len() - steps_shown.len() {
                    0 => String::new(),
                    more => format!("; and {more} more"),
                };
                findings.push(format!(
                    "key {key}: its {} operations have no legal order, nor does this subset: {}{more}",
                    ops.len(),
                    steps_shown.join("; ")
                ));
            }
            None => {
                verdict = verdict.max(Verdict::Undecided);
                findings.push(format!("key {key}: undecided after {steps_max} steps of search"));
            }
        }
    }
    if lost > 0 {
        verdict = Verdict::Violated;
        findings.push(format!("{lost} acknowledged writes are missing at the end"));
    }
    findings.truncate(FINDINGS_MAX);
    Judgement { verdict, operations: entries.len(), keys: by_key.len(), searched, lost, findings }
}

/// Finds a read, of any kind, that returned a value that was never written or was written only later.
fn find_unwritten_read(key: &str, entries: &[&Entry]) -> Option<String> {
    let writes: HashMap<&str, u64> = entries
        .iter()
        .filter(|entry| entry.outcome != Completion::Refused && entry.outcome != Completion::Conflict)
        .filter_map(|entry| Some((entry.argument.as_deref()?, entry.start)))
        .collect();
    entries.iter().find_map(|entry| {
        if !matches!(entry.operation, Kind::Get | Kind::GetStale) || entry.outcome != Completion::Ok {
            return None;
        }
        let read = entry.value.as_deref()?;
        match writes.get(read) {
            None => Some(format!("key {key}: process {} read {read}, which nobody wrote", entry.process)),
            Some(&start) if entry.end.is_some_and(|end| end < start) => {
                Some(format!("key {key}: process {} read {read} before it was written", entry.process))
            }
            Some(_) => None,
        }
    })
}

/// The register operation of an entry; `None` if the entry does not constrain the order.
fn op(entry: &Entry, values: &mut Values) -> Option<Op> {
    let effect = match (entry.operation, entry.outcome) {
        (_, Completion::Refused)
        | (Kind::GetStale, _)
        | (Kind::Get, Completion::Unknown | Completion::Conflict) => {
            return None;
        }
        (Kind::Get, Completion::Ok) => Effect::Read(values.of(entry.value.as_deref())),
        (Kind::Put | Kind::Delete, Completion::Conflict) => return None,
        (Kind::Put, _) => Effect::Write(values.of(entry.argument.as_deref())),
        (Kind::Delete, _) => Effect::Write(values.of(None)),
        (Kind::Cas, outcome) => {
            let expected = values.of(entry.expected.as_deref());
            let new = values.of(entry.argument.as_deref());
            match outcome {
                Completion::Ok => Effect::Swapped { expected, new },
                Completion::Conflict => Effect::Kept { expected },
                _ => Effect::MaySwap { expected, new },
            }
        }
    };
    let end = if entry.outcome == Completion::Unknown { u64::MAX } else { entry.end.unwrap_or(u64::MAX) };
    Some(Op { start: entry.start, end, revision: entry.revision, effect })
}
