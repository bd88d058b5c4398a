//! Wording that the report, the summaries and the terminal share.

use std::borrow::Borrow;

use indexmap::IndexSet;

use crate::{
    figures::count,
    record::{Capacity, CapacityLimit, Durability, Provisioner, Run, Subject},
};

/// What the load of a run consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    /// Messages sent through a queue, from producer to consumer.
    Messages,
    /// Requests to a store or cluster.
    Operations,
}

impl Counted {
    pub(crate) fn of(run: &Run) -> Self {
        // The record of a capacity search does not say what kind of subject it compared.
        let has_no_queue = !run.subjects.is_empty() && run.subjects.iter().all(Subject::takes_operations);
        if has_no_queue || matches!(run.compared.as_str(), "kv" | "cluster") {
            Self::Operations
        } else {
            Self::Messages
        }
    }

    pub(crate) fn one(self) -> &'static str {
        match self {
            Self::Messages => "message",
            Self::Operations => "operation",
        }
    }

    /// The column heading.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Messages => "Messages",
            Self::Operations => "Operations",
        }
    }

    /// The singular with its article.
    pub(crate) fn a(self) -> &'static str {
        match self {
            Self::Messages => "a message",
            Self::Operations => "an operation",
        }
    }

    /// What a subject breaks when it violates a guarantee.
    pub(crate) fn promise(self) -> &'static str {
        match self {
            Self::Messages => "delivery promise",
            Self::Operations => "promise",
        }
    }

    /// The event that ends the response time.
    pub(crate) fn answer(self) -> &'static str {
        match self {
            Self::Messages => "acknowledgement",
            Self::Operations => "answer",
        }
    }

    pub(crate) fn many(self) -> &'static str {
        match self {
            Self::Messages => "messages",
            Self::Operations => "operations",
        }
    }
}

/// `a`, `a and b`, `a, b and c`.
pub(crate) fn and<S: Borrow<str>>(names: &[S]) -> String {
    match names {
        [] => String::new(),
        [one] => one.borrow().to_owned(),
        [rest @ .., last] => format!("{} and {}", rest.join(", "), last.borrow()),
    }
}

/// Each text once, in the order of first appearance.
pub(crate) fn distinct<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    texts.into_iter().map(String::as_str).collect::<IndexSet<_>>().into_iter().collect()
}

/// `1 trial`, `2 trials`.
pub(crate) fn plural(count: usize, word: &str) -> String {
    if count == 1 { format!("1 {word}") } else { format!("{count} {word}s") }
}

/// The text, or a dash for a missing value.
pub(crate) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

/// A string without its quotes, and any other value as JSON.
pub(crate) fn unquoted(value: &serde_json::Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Capitalizes the first letter.
pub(crate) fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| format!("{}{}", first.to_uppercase(), chars.as_str()))
}

/// How a subject was started, in a word.
pub(crate) fn provisioner(provisioner: Provisioner) -> &'static str {
    match provisioner {
        Provisioner::Embedded => "embedded",
        Provisioner::Docker => "docker",
        Provisioner::Native => "native",
        Provisioner::External => "external",
    }
}

/// Describes acknowledged messages that are missing although no guarantee was violated.
pub(crate) fn describe_permitted_loss(subject: &Subject, lost: u64) -> String {
    // They may have been in transit when the trial stopped.
    let late =
        subject.trials.iter().any(|trial| trial.delivery.lost > 0 && trial.delivery.drain_deadline_passed);
    let why = if late { "not yet received" } else { "lost, as allowed" };
    format!("{} {why}", count(lost))
}

/// What an acknowledgement survives, in words.
pub(crate) fn durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Volatile => "volatile",
        Durability::ProcessCrash => "process crash",
        Durability::PowerLoss => "power loss",
        Durability::NodeLoss => "node loss",
    }
}

/// The same in a sentence: what acknowledgements survive.
pub(crate) fn survives(durability: Durability) -> &'static str {
    match durability {
        Durability::Volatile => "nothing",
        Durability::ProcessCrash => "a crash of the server",
        Durability::PowerLoss => "a loss of power",
        Durability::NodeLoss => "the loss of a node",
    }
}

/// Whether a search ran out of time without a result: it found no rate, but not because every rate failed.
pub(crate) fn is_unfinished(capacity: &Capacity) -> bool {
    let failed = !capacity.probes.is_empty() && capacity.probes.iter().all(|probe| !probe.holds);
    capacity.highest_per_s.is_none() && capacity.limited_by == CapacityLimit::Time && !failed
}

/// The highest rate at which a trial of the search held, confirmed or not.
pub(crate) fn highest_held(capacity: &Capacity) -> Option<f64> {
    capacity.probes.iter().filter(|probe| probe.holds).map(|probe| probe.offered_per_s).reduce(f64::max)
}
