//! Judges a recorded history of a key-value store: are its registers linearizable, do its revisions only go
//! forward, is every acknowledged write still there?
//!
//! Each key is a separate register (linearizability is local). The checker takes these steps until one decides it:
//!
//! 1. A read is stale if it returns an older revision than one acknowledged before it began (`revisions`).
//! 2. The order that the store's revisions suggest is a proof, if it is legal and respects real time (`revision_order`).
//! 3. If each value is written only once, one sort decides reads, writes and successful swaps (`zones`).
//! 4. The checker searches all orders in which revisions grow (`search`), within a budget of steps. A search that
//!    exhausts its budget is *undecided*, never passed.
//!
//! A key without a legal order is reported by a few operations (`anomaly`), which may show a lost write (`lost`).
//! Serializable reads may be stale, so they only
//! have to return values that were written. Refused operations had no effect; unknown ones may have taken effect at any
//! time after their start.
//!
//! The history of a long trial is checked in parts as it grows (`parts`).

use std::collections::{BTreeMap, HashMap};

mod anomaly;
pub mod history;
mod lost;
mod parts;
mod proof;
mod register;
mod revision_order;
mod revisions;
mod search;
mod settled;
#[cfg(test)]
mod tests;
mod zones;

#[doc(inline)]
pub use queuebench_harness::consistency::Verdict;

pub(crate) use parts::Parts;

use anomaly::Anomaly;
use history::{Completion, Entry, FOREIGN_VALUE, Kind};
use register::{Effect, Op, Values};
use search::Found;
use zones::Decision;

/// Steps of a search over one key before it is given up.
pub const STEPS_MAX: u64 = 20_000_000;
/// The most findings that are reported.
const FINDINGS_MAX: usize = 20;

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
    /// Acknowledged writes that are missing from the final read, or from all reads until their key was written again.
    pub lost: u64,
    /// The first broken rules and undecided keys, each in a sentence.
    pub findings: Vec<String>,
}

/// A [`Judgement`], with what a report shows of it.
pub(crate) struct Examination<'h> {
    pub(crate) judgement: Judgement,
    /// One for each key without a legal order, the earliest first.
    pub(crate) anomalies: Vec<Anomaly<'h>>,
    /// The findings that no anomaly stands for.
    pub(crate) other_findings: Vec<String>,
}

/// Judges `entries`, in any order, with at most `steps_max` steps of search for each key.
pub fn judge(entries: &[Entry], steps_max: u64) -> Judgement {
    examine(entries, steps_max, Scope::Whole).judgement
}

/// How much of a history is examined.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Whole,
    /// What is left of a check in parts, which lacks the writes of replaced values.
    Rest,
}

fn examine(entries: &[Entry], steps_max: u64, scope: Scope) -> Examination<'_> {
    let mut findings = revisions::broken(entries);
    let mut other_findings = findings.clone();
    let mut verdict = if findings.is_empty() { Verdict::Linearizable } else { Verdict::Violated };
    let revisions = if findings.is_empty() { Revisions::Sound } else { Revisions::Broken };
    let by_key = by_key(entries);
    let mut searched = 0;
    let mut violated = Vec::new();
    let mut undecided = Vec::new();
    for (key, entries) in &by_key {
        match judge_key(entries, revisions, steps_max, &mut searched) {
            KeyVerdict::Linearizable => {}
            KeyVerdict::Violated { mut anomaly, mut finding } => {
                if let Anomaly::Unwritten { read } = anomaly
                    && scope == Scope::Rest
                    && read.value.as_deref() != Some(FOREIGN_VALUE)
                {
                    anomaly = Anomaly::Outdated { read };
                    finding = anomaly.finding();
                }
                verdict = Verdict::Violated;
                violated.push(ViolatedKey { key, anomaly, finding, missed: lost::missed(entries) });
            }
            KeyVerdict::Undecided => {
                verdict = verdict.max(Verdict::Undecided);
                undecided.push(undecided_key(key, steps_max));
            }
        }
    }
    let longest_lag = violated.iter().filter_map(|key| key.missed.longest_lag).max();
    // The next stale read may be older than all so far. So a write that is missing at the end counts as lost only if it is
    // more than twice as old as the longest lag.
    let grace = longest_lag.unwrap_or(0).saturating_mul(2);
    let at_the_end: BTreeMap<&str, u64> =
        by_key.iter().map(|(key, entries)| (*key, lost::at_the_end(entries, grace, revisions))).collect();
    let lost_at_the_end = at_the_end.values().sum();
    let mut anomalies = Vec::new();
    let mut lost = lost_at_the_end;
    for ViolatedKey { key, anomaly, mut finding, missed } in violated {
        let gone = if longest_lag.is_some() { &[][..] } else { &missed.gone };
        lost += (gone.len() as u64).saturating_sub(at_the_end[key]);
        let anomaly = match anomaly.missed_value().filter(|value| gone.contains(value)) {
            Some(value) => {
                finding = format!("the acknowledged write of {value} is lost: {finding}");
                Anomaly::Lost { value, shown_by: Box::new(anomaly) }
            }
            None => anomaly,
        };
        findings.push(format!("key {key}: {finding}"));
        anomalies.push(anomaly);
    }
    if verdict != Verdict::Violated && entries.iter().all(|entry| entry.outcome != Completion::Ok) {
        verdict = Verdict::Undecided;
        undecided.push("no operation succeeded, and any store would pass with that".to_owned());
    }
    other_findings.extend_from_slice(&undecided);
    findings.append(&mut undecided);
    findings.truncate(FINDINGS_MAX - usize::from(lost > 0));
    other_findings.truncate(FINDINGS_MAX);
    if lost > 0 {
        verdict = Verdict::Violated;
        let finding = lost::sentence(lost, lost_at_the_end);
        other_findings.push(finding.clone());
        findings.push(finding);
    }
    anomalies.sort_by_cached_key(Anomaly::shows_at);
    let judgement =
        Judgement { verdict, operations: entries.len(), keys: by_key.len(), searched, lost, findings };
    Examination { judgement, anomalies, other_findings }
}

fn undecided_key(key: &str, steps_max: u64) -> String {
    format!("key {key}: undecided after {steps_max} steps of search")
}

/// Whether the last read of any key misses an acknowledged write.
pub(crate) fn misses_writes_at_the_end(entries: &[Entry]) -> bool {
    by_key(entries).values().any(|entries| lost::at_the_end(entries, 0, Revisions::Sound) > 0)
}

fn by_key(entries: &[Entry]) -> BTreeMap<&str, Vec<&Entry>> {
    let mut by_key: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        by_key.entry(&entry.key).or_default().push(entry);
    }
    by_key
}

/// Revisions that break their own rules would put the blame on innocent operations, so the keys are then judged by values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Revisions {
    Sound,
    Broken,
}

struct ViolatedKey<'h> {
    key: &'h str,
    anomaly: Anomaly<'h>,
    finding: String,
    missed: lost::Missed<'h>,
}

enum KeyVerdict<'h> {
    Linearizable,
    Undecided,
    Violated { anomaly: Anomaly<'h>, finding: String },
}

/// Adds one to `searched` if the key needs a search.
fn judge_key<'h>(
    entries: &[&'h Entry],
    revisions: Revisions,
    steps_max: u64,
    searched: &mut usize,
) -> KeyVerdict<'h> {
    if let Some(anomaly) = find_unwritten_read(entries) {
        return KeyVerdict::Violated { finding: anomaly.finding(), anomaly };
    }
    if revisions == Revisions::Sound
        && let Some((anomaly, finding)) = revisions::stale(entries)
    {
        return KeyVerdict::Violated { anomaly, finding };
    }
    let mut values = Values::default();
    let (who, mut ops): (Vec<&Entry>, Vec<Op>) =
        entries.iter().filter_map(|entry| Some((*entry, op(entry, &mut values)?))).unzip();
    if revisions == Revisions::Broken {
        ops.iter_mut().for_each(|op| op.revision = None);
    }
    let has_revisions = ops.iter().any(|op| op.revision.is_some());
    if has_revisions {
        register::infer_revisions(&mut ops);
        if revision_order::proves(&ops) {
            return KeyVerdict::Linearizable;
        }
    }
    let has_failed_swaps = ops.iter().any(|op| matches!(op.effect, Effect::Kept { .. }));
    let anomaly = match zones::decide(&ops) {
        Decision::Violated(conflict) => Anomaly::of_conflict(conflict, &who),
        // With revisions, the order must also be theirs.
        Decision::Ordered(order)
            if !has_revisions
                && (!has_failed_swaps || revision_order::proves(&zones::with_revisions(&ops, &order))) =>
        {
            return KeyVerdict::Linearizable;
        }
        Decision::Ordered(_) | Decision::NeedsSearch => {
            *searched += 1;
            match search::search(&ops, steps_max) {
                Some(Found::Order) => return KeyVerdict::Linearizable,
                None => return KeyVerdict::Undecided,
                Some(Found::DeadEnd(stuck)) => Anomaly::Unexplained {
                    operation: who[stuck],
                    after: proof::minimal_context(&ops, stuck).into_iter().map(|place| who[place]).collect(),
                },
            }
        }
    };
    let finding = match ops.len() {
        1 => anomaly.finding(),
        count => format!("its {count} operations have no legal order, since {}", anomaly.finding()),
    };
    KeyVerdict::Violated { anomaly, finding }
}

/// Finds a read, of any kind, that returned a value that was never written or was written only later.
fn find_unwritten_read<'h>(entries: &[&'h Entry]) -> Option<Anomaly<'h>> {
    let is_undone = |write: &Entry| matches!(write.outcome, Completion::Refused | Completion::Conflict);
    // For each value, the earliest write that may have been done. If there is none, one that was not.
    let mut writes: HashMap<&str, &Entry> = HashMap::new();
    for &write in entries.iter().filter(|entry| matches!(entry.operation, Kind::Put | Kind::Cas)) {
        let Some(value) = write.argument.as_deref() else { continue };
        let first = writes.entry(value).or_insert(write);
        if (is_undone(write), write.start) < (is_undone(first), first.start) {
            *first = write;
        }
    }
    entries.iter().find_map(|&read| {
        if !matches!(read.operation, Kind::Get | Kind::GetStale) || read.outcome != Completion::Ok {
            return None;
        }
        match writes.get(read.value.as_deref()?) {
            None => Some(Anomaly::Unwritten { read }),
            Some(write) if is_undone(write) => Some(Anomaly::Resurrected { write, read }),
            Some(write) if read.end.is_some_and(|end| end < write.start) => {
                Some(Anomaly::Premature { read, write })
            }
            Some(_) => None,
        }
    })
}

/// The register operation of an entry; `None` if the entry does not constrain the order.
fn op<'h>(entry: &'h Entry, values: &mut Values<'h>) -> Option<Op> {
    let effect = match (entry.operation, entry.outcome) {
        (_, Completion::Refused)
        | (Kind::GetStale, _)
        | (Kind::Get, Completion::Unknown | Completion::Conflict) => {
            return None;
        }
        (Kind::Get, Completion::Ok) => Effect::Read(values.number_for(entry.value.as_deref())),
        (Kind::Put | Kind::Delete, Completion::Conflict) => return None,
        (Kind::Put, _) => Effect::Write(values.number_for(entry.argument.as_deref())),
        (Kind::Delete, _) => Effect::Write(values.number_for(None)),
        (Kind::Cas, outcome) => {
            let expected = values.number_for(entry.expected.as_deref());
            let new = values.number_for(entry.argument.as_deref());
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
