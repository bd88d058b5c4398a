//! Tells lost writes from stale reads. Both show as a read that misses an acknowledged write, but a lost one never returns.

use std::collections::HashMap;

use super::history::{Completion, Entry, Kind};

/// The acknowledged writes of one key that a later read has missed.
#[derive(Debug, Default)]
pub(super) struct Missed<'h> {
    /// The values that never returned.
    pub(super) gone: Vec<&'h str>,
    /// Whether one did return. The store then serves stale reads, which may explain the others too.
    pub(super) has_returned: bool,
}

/// The reads that missed one write.
struct Misses {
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
    for place in 1..newest.len() {
        if newest[place - 1].1.start > newest[place].1.start {
            newest[place].1 = newest[place - 1].1;
        }
    }

    let is_read = |entry: &&Entry| entry.operation == Kind::Get && entry.outcome == Completion::Ok;
    let reads = || entries.iter().copied().filter(is_read);
    let last_start = reads().map(|read| read.start).max();
    let mut last_seen: HashMap<&str, u64> = HashMap::new();
    let mut misses: HashMap<&str, Misses> = HashMap::new();
    for read in reads() {
        if let Some(value) = &read.value {
            let start = last_seen.entry(value).or_default();
            *start = read.start.max(*start);
        }
        let Some(before) = newest.partition_point(|(end, _)| *end < read.start).checked_sub(1) else {
            continue;
        };
        let (_, write) = newest[before];
        let is_older = |value: &str| written_by.get(value).is_some_and(|end| *end < write.start);
        if let Some(value) = write.argument.as_deref().filter(|_| read.value.as_deref().is_none_or(is_older))
        {
            let of_write =
                misses.entry(value).or_insert(Misses { count: 0, first_end: u64::MAX, has_last_read: false });
            of_write.count += 1;
            of_write.first_end = of_write.first_end.min(read.end.unwrap_or(u64::MAX));
            of_write.has_last_read |= Some(read.start) == last_start;
        }
    }

    let mut missed = Missed::default();
    for (value, misses) in misses {
        if last_seen.get(value).is_some_and(|start| *start > misses.first_end) {
            missed.has_returned = true;
        } else if misses.count > 1 || misses.has_last_read {
            // A single miss before the next write could be either.
            missed.gone.push(value);
        }
    }
    missed
}

/// Counts the acknowledged writes of one key that ended before its last read began and are newer than what that read
/// returned.
pub(super) fn at_the_end(entries: &[&Entry]) -> u64 {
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
        (Some(revision), Some(seen)) => revision > seen,
        _ => written_by.is_some_and(|end| end < write.start),
    };
    let acknowledged = entries.iter().filter(is_write).filter(|write| {
        write.outcome == Completion::Ok && write.end.is_some_and(|end| end < last.start) && is_newer(write)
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
