//! The few operations of one key that have no legal order, and the sentence that says why.

use std::cmp::Reverse;

use queuebench_model::{Counterexample, CounterexampleOperation};

use super::history::{Completion, Entry, Kind};
use super::zones::{Conflict, RealTime};

/// The most operations that an anomaly shows.
const SHOWN_MAX: usize = 8;
const ORDINALS: [&str; SHOWN_MAX] =
    ["first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth"];

#[derive(Clone, Debug)]
pub(crate) enum Anomaly<'h> {
    /// A read returned a value that nobody wrote.
    Unwritten { read: &'h Entry },
    /// A read returned a value whose write, if it has one, was in an earlier part of the history.
    Outdated { read: &'h Entry },
    /// A read returned the value of a write that certainly was not done.
    Resurrected { write: &'h Entry, read: &'h Entry },
    /// A read returned a value whose write began only later.
    Premature { read: &'h Entry, write: &'h Entry },
    /// A read returned an older revision than an operation that had ended.
    Stale { newer: &'h Entry, read: &'h Entry },
    /// Two compare-and-sets replaced the same value.
    Fork([&'h Entry; 2]),
    /// The second must come first, although it began after the first had ended.
    Reversed([&'h Entry; 2]),
    /// In each pair, the second began after the first had ended. The pairs order two values in opposite ways.
    Cycle([&'h Entry; 2], [&'h Entry; 2]),
    /// A search found no order in which `operation` has its result. It has none together with those in `after`.
    Unexplained { operation: &'h Entry, after: Vec<&'h Entry> },
    /// A read missed an acknowledged value, and no later one returned it.
    Lost { value: &'h str, shown_by: Box<Self> },
}

impl<'h> Anomaly<'h> {
    /// `entries` has the entry of each operation.
    pub(super) fn of_conflict(conflict: Conflict, entries: &[&'h Entry]) -> Self {
        let pair = |RealTime { early, late }| [entries[early], entries[late]];
        match conflict {
            Conflict::Fork(swaps) => Self::Fork(swaps.map(|index| entries[index])),
            Conflict::Reversed(order) => Self::Reversed(pair(order)),
            Conflict::Cycle(forth, back) => Self::Cycle(pair(forth), pair(back)),
        }
    }

    /// Its operations, in the order of their start.
    fn entries(&self) -> Vec<&'h Entry> {
        let all = match self {
            Self::Unwritten { read } | Self::Outdated { read } => vec![*read],
            Self::Resurrected { write, read } | Self::Premature { read, write } => vec![*write, *read],
            Self::Stale { newer, read } => vec![*newer, *read],
            Self::Fork(pair) | Self::Reversed(pair) => pair.to_vec(),
            Self::Cycle(forth, back) => [*forth, *back].concat(),
            Self::Unexplained { operation, after } => {
                let mut nearest = after.clone();
                nearest.sort_by_key(|entry| Reverse(entry.start));
                nearest.into_iter().take(SHOWN_MAX - 1).chain([*operation]).collect()
            }
            Self::Lost { shown_by, .. } => shown_by.entries(),
        };
        let mut distinct: Vec<&Entry> = Vec::new();
        for entry in all {
            if !distinct.iter().any(|known| std::ptr::eq(*known, entry)) {
                distinct.push(entry);
            }
        }
        distinct.sort_by_key(|entry| entry.start);
        distinct
    }

    /// The value that a read should have returned, or a newer one.
    pub(super) fn missed_value(&self) -> Option<&'h str> {
        match self {
            Self::Stale { newer, .. } | Self::Reversed([newer, _]) | Self::Cycle(_, [newer, _]) => {
                value_of(newer)
            }
            _ => None,
        }
    }

    /// When its last operation began.
    pub(super) fn shows_at(&self) -> u64 {
        self.entries().last().map_or(0, |entry| entry.start)
    }

    /// The sentence with the history's own values, and the operations as the file has them.
    pub(super) fn finding(&self) -> String {
        let words = Words { entries: self.entries(), lettered: Vec::new() };
        let listed: Vec<String> = words.entries.iter().map(ToString::to_string).collect();
        format!("{}: {}", self.reason(&words), listed.join("; "))
    }

    /// The same for a report, with letters for the values, and with times in seconds since `origin_ns`.
    pub(crate) fn counterexample(&self, origin_ns: u64) -> Counterexample {
        let entries = self.entries();
        let mut lettered = Vec::new();
        for entry in &entries {
            for value in [&entry.expected, &entry.argument, &entry.value].into_iter().flatten() {
                if !lettered.contains(&value.as_str()) {
                    lettered.push(value.as_str());
                }
            }
        }
        let words = Words { entries, lettered };
        let since_origin_s = |at_ns: u64| (i128::from(at_ns) - i128::from(origin_ns)) as f64 / 1e9;
        let operation = |entry: &&Entry| CounterexampleOperation {
            label: words.label(entry),
            value: value_of(entry).map(str::to_owned),
            process: entry.process,
            start_s: since_origin_s(entry.start),
            end_s: entry.end.filter(|_| entry.outcome != Completion::Unknown).map(since_origin_s),
        };
        Counterexample {
            key: words.entries.first().map(|entry| entry.key.clone()).unwrap_or_default(),
            reason: self.reason(&words),
            operations: words.entries.iter().map(operation).collect(),
        }
    }

    fn reason(&self, words: &Words<'_>) -> String {
        let the = |entry: &Entry| words.phrase(entry);
        let value = |entry: &Entry| words.value(value_of(entry));
        let after =
            |[early, late]: [&Entry; 2]| format!("{} began after {} had ended", the(late), the(early));
        match self {
            Self::Unwritten { read } => {
                format!("a get returned {}, which nobody wrote to this key", value(read))
            }
            Self::Outdated { read } => {
                format!(
                    "a get returned {}, which was replaced long before, or never written to this key",
                    value(read)
                )
            }
            Self::Resurrected { write, read } => {
                format!("a get returned {}, although the store had refused {}", value(read), the(write))
            }
            Self::Premature { read, .. } => format!("a get returned {} before it was written", value(read)),
            Self::Stale { newer, read } => {
                format!("{}, yet it returned an older revision", after([newer, read]))
            }
            Self::Fork([first, second]) => {
                format!(
                    "{} and {} both succeeded, but a value can be replaced only once",
                    the(first),
                    the(second)
                )
            }
            Self::Reversed([early, late]) if value_of(late).is_none() => {
                format!("{}, and nothing deleted the key", after([early, late]))
            }
            Self::Reversed([early, late]) => {
                format!("{}, yet {} came before {}", after([early, late]), value(late), value(early))
            }
            Self::Cycle(forth, back) => {
                let has_swaps =
                    value_of(forth[0]) != value_of(back[1]) || value_of(forth[1]) != value_of(back[0]);
                let links = if has_swaps {
                    ", and these values form an unbroken chain of compare-and-swaps, so that no other write fits between them"
                } else {
                    ""
                };
                format!(
                    "{}, so {} replaced {}, yet {}{links}",
                    after(*forth),
                    value(forth[1]),
                    value(forth[0]),
                    after(*back)
                )
            }
            Self::Unexplained { operation, after } => {
                let hidden = match after.len().saturating_sub(SHOWN_MAX - 1) {
                    0 => String::new(),
                    count => format!(", after these operations and {count} more"),
                };
                let failed = if operation.outcome == Completion::Conflict { "the failure of " } else { "" };
                format!("no order explains {failed}{}{hidden}", the(operation))
            }
            Self::Lost { value, shown_by } => {
                format!(
                    "{}, and no later get returned {}, so that write is lost",
                    shown_by.reason(words),
                    words.value(Some(value))
                )
            }
        }
    }
}

/// What an operation wrote or read.
fn value_of(entry: &Entry) -> Option<&str> {
    entry.argument.as_deref().or(entry.value.as_deref())
}

/// Names the operations and the values of an anomaly.
struct Words<'h> {
    entries: Vec<&'h Entry>,
    /// These values are called A, B and so on.
    lettered: Vec<&'h str>,
}

impl Words<'_> {
    fn value(&self, value: Option<&str>) -> String {
        let Some(value) = value else { return "nothing".to_owned() };
        let letter = self.lettered.iter().zip('A'..='Z').find(|(known, _)| **known == value);
        letter.map_or_else(|| value.to_owned(), |(_, letter)| letter.to_string())
    }

    /// Like `put of A`.
    fn name(&self, entry: &Entry) -> String {
        let value = self.value(value_of(entry));
        match entry.operation {
            Kind::Put => format!("put of {value}"),
            Kind::Get | Kind::GetStale => format!("get of {value}"),
            Kind::Cas => format!("swap from {} to {value}", self.value(entry.expected.as_deref())),
            Kind::Delete => "delete".to_owned(),
        }
    }

    /// Like `put of A, refused`.
    fn label(&self, entry: &Entry) -> String {
        let outcome = match entry.outcome {
            Completion::Ok => "",
            Completion::Conflict => ", failed",
            Completion::Refused => ", refused",
            Completion::Unknown => ", unknown",
        };
        self.name(entry) + outcome
    }

    /// Like `the put of A`, or `the second get of A`.
    fn phrase(&self, entry: &Entry) -> String {
        let name = self.name(entry);
        let alike: Vec<_> = self.entries.iter().filter(|other| self.name(other) == name).collect();
        let place = alike.iter().position(|other| std::ptr::eq(**other, entry));
        match place.and_then(|place| ORDINALS.get(place)) {
            Some(ordinal) if alike.len() > 1 => format!("the {ordinal} {name}"),
            _ => format!("the {name}"),
        }
    }
}
