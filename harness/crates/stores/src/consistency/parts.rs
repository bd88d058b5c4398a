//! Checks a history in parts as it grows, in bounded memory.
//!
//! Each part is judged together with what is held from earlier ones. Then the operations that no later one can depend on
//! are dropped (`settled`). What is left at the end, the *rest*, is a history with the verdict of the whole.
//!
//! This needs a history like that of a trial: no key is deleted, each value is written once, and a swap expects a value
//! that an operation had written or read before the swap began.
//!
//! After a violation nothing more is dropped, so that the rest shows it, and shows whether a missing write returns.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::history::{Completion, Entry, FOREIGN_VALUE, Kind};
use super::settled::{Fate, KeyPart, can_be_judged, is_running};
use super::{
    Examination, FINDINGS_MAX, KeyVerdict, Revisions, STEPS_MAX, Scope, Verdict, examine, judge_key,
    revisions, undecided_key,
};

/// So many operations may be held for each key, beside [`Bounds::held_max`].
const HELD_FOR_KEY: usize = 8;

/// What bounds the memory of a check, in operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The check ends when it must hold more.
    pub(crate) held_max: usize,
    /// See [`KeyPart::fates`].
    pub(crate) crowd_max: usize,
    /// At least so many of the dropped writes are remembered, for serializable reads.
    pub(crate) remembered_min: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { held_max: 400_000, crowd_max: 100_000, remembered_min: 200_000 }
    }
}

/// A history whose settled operations have been checked and dropped.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    bounds: Bounds,
    held: Vec<Entry>,
    /// The operations so far, and the keys at the last check.
    operations: usize,
    keys: usize,
    state: State,
    has_dropped: bool,
    dropped_writes: DroppedWrites,
    /// What the rest cannot show.
    findings: Vec<(Verdict, String)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Dropping,
    /// A part was violated.
    Holding,
    /// Further operations are only counted.
    Full,
}

/// The revisions of the writes that were dropped last, by a hash of their key and value.
#[derive(Debug, Default)]
struct DroppedWrites {
    newer: HashMap<u64, Option<i64>>,
    older: HashMap<u64, Option<i64>>,
    has_forgotten: bool,
}

fn hash_of(key: &str, value: &str) -> u64 {
    use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};
    xxh3_64_with_seed(value.as_bytes(), xxh3_64(key.as_bytes()))
}

/// The hash of what the operation wrote or may have written.
fn hash_of_write(entry: &Entry) -> Option<u64> {
    let may_be_done = matches!(entry.outcome, Completion::Ok | Completion::Unknown);
    entry.argument.as_deref().filter(|_| may_be_done).map(|value| hash_of(&entry.key, value))
}

impl DroppedWrites {
    fn add(&mut self, entry: &Entry, remembered_min: usize) {
        let Some(hash) = hash_of_write(entry) else { return };
        if self.newer.len() >= remembered_min {
            self.has_forgotten |= !self.older.is_empty();
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(hash, entry.revision);
    }
}

impl Parts {
    #[cfg(test)]
    pub(super) fn within(bounds: Bounds) -> Self {
        Self { bounds, ..Self::default() }
    }

    /// The operations that are held. It is the whole history until [`check`](Self::check) is called.
    pub(crate) fn held(&self) -> &[Entry] {
        &self.held
    }

    /// Adds operations that began at the last horizon or later.
    pub(crate) fn extend(&mut self, entries: Vec<Entry>) {
        self.operations += entries.len();
        if self.held.is_empty() {
            self.held = entries;
        } else if self.state != State::Full {
            self.held.extend(entries);
        }
    }

    /// Has the held operations judged by their values alone.
    pub(crate) fn forget_revisions(&mut self) {
        for entry in &mut self.held {
            entry.revision = None;
        }
    }

    /// Judges what is held, and drops what is settled. All operations that began before `horizon` must have been added.
    pub(crate) fn check(&mut self, horizon: u64) {
        if self.state == State::Dropping {
            self.judge_old_reads(horizon);
            match self.judge_part(horizon) {
                Some(fates) => self.drop_settled(fates),
                None => self.state = State::Holding,
            }
        }
        if self.state != State::Full && self.held.len() > self.bounds.held_max + HELD_FOR_KEY * self.keys {
            let cause = match self.state {
                State::Holding => "some time after the first violation".to_owned(),
                _ => format!(
                    "since {} of them were still open, most likely as writes without a response",
                    self.held.len()
                ),
            };
            self.note(
                Verdict::Undecided,
                format!("the check ended after {} operations, {cause}", self.operations),
            );
            self.held.retain(|entry| can_be_judged(entry, horizon));
            self.state = State::Full;
        }
    }

    /// Judges the rest, once all operations have been added.
    pub(crate) fn examine_rest(&mut self) -> (Examination<'_>, &[Entry]) {
        self.judge_old_reads(u64::MAX);
        let scope = if self.has_dropped { Scope::Rest } else { Scope::Whole };
        let mut examination = examine(&self.held, STEPS_MAX, scope);
        examination.judgement.operations = self.operations;
        for (verdict, finding) in &self.findings {
            examination.judgement.verdict = examination.judgement.verdict.max(*verdict);
            examination.judgement.findings.push(finding.clone());
            examination.other_findings.push(finding.clone());
        }
        (examination, &self.held)
    }

    /// Notes a finding. Of each verdict, only the first few are kept.
    fn note(&mut self, verdict: Verdict, finding: String) {
        let alike = self.findings.iter().filter(|(known, _)| *known == verdict);
        if alike.count() < FINDINGS_MAX / 4 && !self.findings.iter().any(|(_, known)| *known == finding) {
            self.findings.push((verdict, finding));
        }
    }

    /// Judges and takes out the serializable reads of dropped values, which are legal however old those are.
    fn judge_old_reads(&mut self, horizon: u64) {
        let mut held_writes = HashSet::new();
        if self.dropped_writes.has_forgotten {
            held_writes.extend(self.held.iter().filter_map(hash_of_write));
        }
        let mut held = std::mem::take(&mut self.held);
        held.retain(|read| {
            let is_due = read.operation == Kind::GetStale && !is_running(read, horizon);
            let Some(value) = read.value.as_deref().filter(|_| is_due) else { return true };
            let hash = hash_of(&read.key, value);
            let DroppedWrites { newer, older, has_forgotten } = &self.dropped_writes;
            match (newer.get(&hash).or(older.get(&hash)).copied(), read.revision) {
                (Some(Some(written)), Some(seen)) if written != seen => {
                    self.note(Verdict::Violated, revisions::read_at_other(value, written, seen));
                }
                (Some(_), _) => {}
                (None, _) if !has_forgotten || value == FOREIGN_VALUE || held_writes.contains(&hash) => {
                    return true;
                }
                (None, _) => {
                    let writes = self.bounds.remembered_min;
                    self.note(
                        Verdict::Undecided,
                        format!("key {}: the {read} matches none of the last {writes} writes", read.key),
                    );
                }
            }
            false
        });
        self.held = held;
    }

    /// Returns the fate of each held operation, or `None` if they have no legal order.
    fn judge_part(&mut self, horizon: u64) -> Option<Vec<Fate>> {
        let mut places: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (place, entry) in self.held.iter().enumerate() {
            places.entry(&entry.key).or_default().push(place);
        }
        self.keys = places.len();
        if !revisions::broken(&self.held).is_empty() {
            return None;
        }
        // The revisions of all future writes must exceed this one, so it stays.
        let written = self.held.iter().filter(|entry| entry.argument.is_some() && entry.revision.is_some());
        let newest = written.filter(|write| !is_running(write, horizon)).max_by_key(|write| write.revision);

        let mut fates = vec![Fate::Stays; self.held.len()];
        let mut undecided = Vec::new();
        for (key, places) in places {
            let entries = Vec::from_iter(places.iter().map(|place| &self.held[*place]));
            let mut judged = entries.clone();
            judged.retain(|entry| can_be_judged(entry, horizon));
            match judge_key(&judged, Revisions::Sound, STEPS_MAX, &mut 0) {
                KeyVerdict::Linearizable => {}
                KeyVerdict::Undecided => undecided.push(undecided_key(key, STEPS_MAX)),
                KeyVerdict::Violated { .. } => return None,
            }
            let pivot_before = newest.filter(|write| write.key == key).map_or(u64::MAX, |write| write.start);
            let of_key =
                KeyPart::new(&entries, horizon).fates(pivot_before, self.bounds.crowd_max, STEPS_MAX);
            for (place, fate) in places.into_iter().zip(of_key) {
                fates[place] = fate;
            }
        }
        for finding in undecided {
            self.note(Verdict::Undecided, finding);
        }
        Some(fates)
    }

    fn drop_settled(&mut self, fates: Vec<Fate>) {
        for (entry, fate) in std::mem::take(&mut self.held).into_iter().zip(fates) {
            match fate {
                Fate::Stays => self.held.push(entry),
                Fate::StaysAsPut => self.held.push(Entry { operation: Kind::Put, expected: None, ..entry }),
                Fate::Goes => {
                    self.has_dropped = true;
                    self.dropped_writes.add(&entry, self.bounds.remembered_min);
                }
            }
        }
    }
}
