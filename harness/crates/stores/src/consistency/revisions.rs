//! The rules for a store's revisions. A history that breaks one of them is violated.
//!
//! - No two successful writes share a revision, even if their keys differ.
//! - A write that begins after another has ended has a higher revision, whatever their keys.
//! - A read has the revision of the write whose value it returns.

use std::collections::{HashMap, HashSet};

use super::anomaly::Anomaly;
use super::history::{Completion, Entry, Kind};

/// The first few violations of these rules, each in a sentence.
pub(super) fn broken(entries: &[Entry]) -> Vec<String> {
    const FINDINGS_MAX: usize = 10;
    let mut found = Vec::new();
    let mut writes: Vec<(&Entry, i64)> = entries
        .iter()
        .filter(|entry| {
            !matches!(entry.operation, Kind::Get | Kind::GetStale) && entry.outcome == Completion::Ok
        })
        .filter_map(|entry| Some((entry, entry.revision?)))
        .collect();

    writes.sort_by_key(|(_, revision)| *revision);
    for pair in writes.windows(2) {
        if pair[0].1 == pair[1].1 {
            found.push(format!(
                "revision {} was given to two writes, of {} and {}",
                pair[0].1, pair[0].0.key, pair[1].0.key
            ));
        }
    }
    // Downwards: no write may have begun after one with a higher revision had ended.
    let mut earliest_end = u64::MAX;
    for (entry, revision) in writes.iter().rev() {
        if earliest_end < entry.start {
            found.push(format!(
                "revisions went back: {revision} of {} was begun after a higher one was acknowledged",
                entry.key
            ));
        }
        earliest_end = earliest_end.min(entry.end.unwrap_or(u64::MAX));
    }
    found.extend(read_at_other_revisions(entries));
    found.truncate(FINDINGS_MAX);
    found
}

/// The reads whose revision is that of no write of their value.
fn read_at_other_revisions(entries: &[Entry]) -> Vec<String> {
    let is_read = |entry: &Entry| matches!(entry.operation, Kind::Get | Kind::GetStale);
    let reads: Vec<&Entry> =
        entries.iter().filter(|entry| is_read(entry) && entry.revision.is_some()).collect();
    if reads.is_empty() {
        return Vec::new();
    }
    // A write that told no revision may have had any.
    let mut made: HashSet<(&str, &str, Option<i64>)> = HashSet::new();
    let mut one_of_value: HashMap<(&str, &str), i64> = HashMap::new();
    for write in entries.iter().filter(|entry| matches!(entry.outcome, Completion::Ok | Completion::Unknown))
    {
        let Some(value) = write.argument.as_deref() else { continue };
        made.insert((&write.key, value, write.revision));
        if let Some(revision) = write.revision {
            one_of_value.insert((&write.key, value), revision);
        }
    }
    let finding = |read: &Entry| {
        let key = read.key.as_str();
        let value = read.value.as_deref()?;
        let written = one_of_value.get(&(key, value))?;
        let seen = read.revision?;
        let is_explained = made.contains(&(key, value, Some(seen))) || made.contains(&(key, value, None));
        (!is_explained).then(|| read_at_other(value, *written, seen))
    };
    reads.into_iter().filter_map(finding).collect()
}

pub(super) fn read_at_other(value: &str, written: i64, seen: i64) -> String {
    format!("{value} was written at revision {written} and read at {seen}")
}

/// Finds the first stale linearizable read of a key: one that returned an older revision than was acknowledged or read
/// before it began. No order of the other operations can make it legal.
pub(super) fn stale<'h>(entries: &[&'h Entry]) -> Option<(Anomaly<'h>, String)> {
    let is_answered = |entry: &Entry| entry.outcome == Completion::Ok && entry.operation != Kind::GetStale;
    // After a delete, an absent key has no revision by which to tell when it was read.
    let deleted = entries.iter().any(|entry| entry.operation == Kind::Delete);
    // By end, each with the newest revision that was known by then.
    let mut newest: Vec<(u64, &Entry)> = entries
        .iter()
        .filter(|entry| is_answered(entry) && entry.revision.is_some())
        .map(|entry| (entry.end.unwrap_or(u64::MAX), *entry))
        .collect();
    newest.sort_by_key(|(end, _)| *end);
    for place in 1..newest.len() {
        let known = newest[place - 1].1;
        if known.revision > newest[place].1.revision {
            newest[place].1 = known;
        }
    }
    let newer_than = |read: &Entry| {
        let seen = if read.value.is_none() && !deleted { Some(0) } else { read.revision };
        let before = newest.partition_point(|(end, _)| *end < read.start).checked_sub(1)?;
        let (_, newer) = newest[before];
        (seen? < newer.revision?).then_some(newer)
    };
    let reads = entries.iter().copied().filter(|entry| is_answered(entry) && entry.operation == Kind::Get);
    let mut found: Vec<(&Entry, &Entry)> = reads.filter_map(|read| Some((read, newer_than(read)?))).collect();
    found.sort_by_key(|(read, _)| read.start);
    let (read, newer) = found.first()?;
    let more = match found.len() {
        1 => String::new(),
        count => format!("; so are {} more", count - 1),
    };
    let finding = format!("the {read} is stale, since it began after the {newer}{more}");
    Some((Anomaly::Stale { newer, read }, finding))
}
