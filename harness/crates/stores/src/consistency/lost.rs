//! Tells lost writes from stale reads. Both show as a read that misses an acknowledged write, but a lost one never returns.

use std::collections::HashMap;

use super::Revisions;
use super::history::{Completion, Entry, Kind};

/// The acknowledged writes of one key that a later read has missed.
#[derive(Debug, Default)]
pub(super) struct Missed<'h> {
    /// The values that never returned.
    pub(super) gone: Vec<&'h str>,
    /// The longest that one took to return, if any did. The store then serves stale reads, which may explain the others too.
    pub(super) longest_lag: Option<u64>,
}

/// The reads that missed one write.
struct Misses {
    written_by: u64,
    count: u32,
    first_end: u64,
    has_last_read: bool,
}

/// Finds nothing for a key that is deleted or has a value twice, where a read does not name its write.
pub(super) fn missed<'h>(entries: &[&'h Entry]) -> Missed<'h> {
    let mut written_by: HashMap<&str, u64> = HashMap::new();
    // By end, each with the one that began last among those that had ended by then.
    let mut newest: Vec<(u64, &Entry)> = Vec::new();
    for &entry in entries.iter().filter(|entry| matches!(entry.outcome, Completion::Ok | Completion::Unknown))
    {
        let end = entry.end.filter(|_| entry.outcome == Completion::Ok);
        let is_ambiguous = match (entry.operation, &entry.argument) {
            (Kind::Put | Kind::Cas, Some(value)) => {
                newest.extend(end.map(|end| (end, entry)));
                written_by.insert(value, end.unwrap_or(u64::MAX)).is_some()
            }
            (operation, _) => operation == Kind::Delete,
        };
        if is_ambiguous {
            return Missed::default();
        }
    }
    newest.sort_by_key(|(end, _)| *end);
    // For each place, when the first of the writes from there on began.
    let mut first_start: Vec<u64> = newest.iter().map(|(_, write)| write.start).collect();
    for place in (1..first_start.len()).rev() {
        first_start[place - 1] = first_start[place - 1].min(first_start[place]);
    }
    for place in 1..newest.len() {
        if newest[place - 1].1.start > newest[place].1.start {
            newest[place].1 = newest[place - 1].1;
        }
    }

    let is_read = |entry: &&Entry| entry.operation == Kind::Get && entry.outcome == Completion::Ok;
    let reads = || entries.iter().copied().filter(is_read);
    let last_start = reads().map(|read| read.start).max();
    let mut misses: HashMap<&str, Misses> = HashMap::new();
    for read in reads() {
        let end = read.end.unwrap_or(u64::MAX);
        let ended = newest.partition_point(|(written_by, _)| *written_by < read.start);
        let Some(&(_, write)) = newest[..ended].last() else { continue };
        let is_miss = match read.value.as_deref() {
            Some(value) => written_by.get(value).is_some_and(|older| *older < write.start),
            // A store may remove a value before it puts the next in its place. That is wrong, but no loss.
            None => first_start.get(ended).is_none_or(|next| end < *next),
        };
        if let Some(value) = write.argument.as_deref().filter(|_| is_miss) {
            let first =
                Misses { written_by: written_by[value], count: 0, first_end: end, has_last_read: false };
            let of_write = misses.entry(value).or_insert(first);
            of_write.count += 1;
            of_write.first_end = of_write.first_end.min(end);
            of_write.has_last_read |= Some(read.start) == last_start;
        }
    }

    let mut returned_at: HashMap<&str, u64> = HashMap::new();
    for read in reads() {
        let Some(value) = read.value.as_deref() else { continue };
        if misses.get(value).is_some_and(|misses| misses.first_end < read.start) {
            let at = returned_at.entry(value).or_insert(read.start);
            *at = read.start.min(*at);
        }
    }
    let mut missed = Missed::default();
    for (value, misses) in misses {
        if let Some(at) = returned_at.get(value) {
            missed.longest_lag = missed.longest_lag.max(Some(at - misses.written_by));
        } else if misses.count > 1 || misses.has_last_read {
            // A single miss before the next write could be either.
            missed.gone.push(value);
        }
    }
    missed
}

/// Counts the acknowledged writes of one key that are newer than what its last read returned, and ended more than `grace`
/// before that read began.
pub(super) fn at_the_end(entries: &[&Entry], grace: u64, revisions: Revisions) -> u64 {
    let is_read = |entry: &&&Entry| entry.operation == Kind::Get && entry.outcome == Completion::Ok;
    let Some(last) = entries.iter().filter(is_read).max_by_key(|entry| entry.start) else { return 0 };
    let is_write = |entry: &&&Entry| matches!(entry.operation, Kind::Put | Kind::Cas);
    // Without revisions, a write is newer if it began after every write of the value that was read had ended.
    let of_value = entries.iter().filter(is_write).filter(|write| write.argument == last.value);
    let written_by = of_value.filter_map(|write| match write.outcome {
        Completion::Ok => write.end,
        Completion::Unknown => Some(u64::MAX),
        Completion::Refused | Completion::Conflict => None,
    });
    let written_by = written_by.max();
    let is_newer = |write: &Entry| match (write.revision, last.revision) {
        _ if last.value.is_none() => true,
        (Some(revision), Some(seen)) if revisions == Revisions::Sound => revision > seen,
        _ => written_by.is_some_and(|end| end < write.start),
    };
    let acknowledged = entries.iter().filter(is_write).filter(|write| {
        write.outcome == Completion::Ok
            && write.end.is_some_and(|end| end.saturating_add(grace) < last.start)
            && is_newer(write)
    });
    // A delete explains an absence.
    let deleted = entries.iter().any(|entry| entry.operation == Kind::Delete);
    if deleted { 0 } else { acknowledged.count() as u64 }
}

/// Like `3 acknowledged writes are lost: they are missing at the end`.
pub(super) fn sentence(lost: u64, at_the_end: u64) -> String {
    let missing = if lost == at_the_end { "at the end" } else { "from all later reads" };
    match lost {
        1 => format!("1 acknowledged write is lost: it is missing {missing}"),
        _ => format!("{lost} acknowledged writes are lost: they are missing {missing}"),
    }
}
