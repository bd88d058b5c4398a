//! The rules for a store's revisions: each write has its own, they grow in real time, and all reads of a value see the
//! same one.

use std::collections::HashMap;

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
    let of_value: HashMap<(&str, &str), i64> = writes
        .iter()
        .filter_map(|(entry, revision)| Some(((entry.key.as_str(), entry.argument.as_deref()?), *revision)))
        .collect();
    for entry in entries {
        let read = (entry.key.as_str(), entry.value.as_deref().unwrap_or_default());
        if let (Some(seen), Some(made)) = (entry.revision, of_value.get(&read))
            && seen != *made
        {
            found.push(format!("{} was written at revision {made} and read at {seen}", read.1));
        }
    }
    found.truncate(FINDINGS_MAX);
    found
}

/// Finds the first stale linearizable read of a key: one that returned an older revision than was acknowledged or read
/// before it began. No order of the other operations can make it legal.
pub(super) fn stale(key: &str, entries: &[&Entry]) -> Option<String> {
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
    Some(format!("key {key}: the {read} is stale, since it began after the {newer}{more}"))
}

/// Counts the acknowledged writes of one key that ended before its last read began and are newer than what that read
/// returned.
pub(super) fn lost(entries: &[&Entry]) -> u64 {
    let is_read = |entry: &&&Entry| entry.operation == Kind::Get && entry.outcome == Completion::Ok;
    let Some(last) = entries.iter().filter(is_read).max_by_key(|entry| entry.start) else { return 0 };
    let seen = last.revision.unwrap_or(0);
    let acknowledged = entries.iter().filter(|entry| {
        matches!(entry.operation, Kind::Put | Kind::Cas)
            && entry.outcome == Completion::Ok
            && entry.end.is_some_and(|end| end < last.start)
            && entry.revision.is_some_and(|revision| revision > seen)
    });
    // A delete explains an absence.
    let deleted = entries.iter().any(|entry| entry.operation == Kind::Delete);
    if deleted { 0 } else { acknowledged.count() as u64 }
}
