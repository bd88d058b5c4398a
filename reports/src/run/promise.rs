//! What an acknowledgement promises. Flushing and replication are separate, so two promises may have no order.

use queuebench_model::{Durability, Provisioner, Subject, When};

use super::SubjectKind;

/// What has happened to a message when it is acknowledged. The derived order is for lists; see [`Self::covers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AckPromise {
    class: Durability,
    /// `None` if the record does not tell.
    is_flushed: Option<bool>,
    is_replicated: bool,
    /// If so, the other fields have the weakest promise.
    is_unknown: bool,
}

impl AckPromise {
    pub(crate) fn from_subject(subject: &Subject) -> Self {
        let class = subject.durability;
        let flush = subject.flushing.and_then(When::is_before_ack);
        let replica = subject.replication.and_then(When::is_before_ack);
        // The class tells what a server of ours does, but only the least that a given one does.
        let is_unread =
            subject.flushing == Some(When::Unknown) && subject.provisioner == Provisioner::External;
        let of_class = match class {
            Durability::PowerLoss => Some(true),
            Durability::NodeLoss => None,
            _ => (!is_unread).then_some(false),
        };
        Self {
            class,
            is_flushed: flush.or(of_class),
            is_replicated: replica.unwrap_or(class == Durability::NodeLoss),
            is_unknown: !SubjectKind::from_subject(subject).knows_promise,
        }
    }

    /// Whether it promises everything that `other` does. A test that gives its store a rival takes the two for equals.
    pub(crate) fn covers(self, other: Self) -> bool {
        if self.is_unknown || other.is_unknown {
            return true;
        }
        let flushes_too = self.is_flushed == other.is_flushed
            || self.is_flushed == Some(true)
            || other.is_flushed == Some(false);
        flushes_too && self.class >= other.class && self.is_replicated >= other.is_replicated
    }

    /// Whether the class is `volatile` only because nothing could be read, and nothing was stated.
    fn is_unread(self) -> bool {
        self.class == Durability::Volatile && self.is_flushed.is_none()
    }

    /// `flushed`, `not flushed, replicated`.
    pub(crate) fn facts(self) -> String {
        let flushing = match self.is_flushed {
            Some(true) => Some("flushed"),
            Some(false) => Some("not flushed"),
            None => (!self.is_replicated).then_some("flushing unknown"),
        };
        flushing.into_iter().chain(self.is_replicated.then_some("replicated")).collect::<Vec<_>>().join(", ")
    }

    /// The same in the words of the system call; `None` if the record does not tell, or nothing is written.
    pub(crate) fn fsync(self) -> Option<&'static str> {
        let is_flushed = self.is_flushed.filter(|_| self.class != Durability::Volatile)?;
        Some(if is_flushed { "each waits for an fsync" } else { "none waits for an fsync" })
    }

    /// The name of a group of subjects with this promise.
    pub(crate) fn label(self) -> String {
        match self.class {
            _ if self.is_unknown => "unknown durability".to_owned(),
            Durability::Volatile if !self.is_unread() => "volatile".to_owned(),
            _ => self.facts(),
        }
    }

    /// What acknowledgements survive.
    pub(crate) fn class_survives(self) -> &'static str {
        if self.is_unknown {
            "whatever the store's own design allows"
        } else if self.is_unread() {
            "whatever the server's settings allow"
        } else {
            survives(self.class)
        }
    }

    /// What acknowledgements survive, with the facts that the class leaves open.
    pub(crate) fn survives(self) -> String {
        let class = self.class_survives();
        if self.is_replicated || self.is_flushed.is_none() {
            format!("{class} ({})", self.facts())
        } else {
            class.to_owned()
        }
    }

    /// The same for a narrow column.
    pub(crate) fn brief(self) -> String {
        if self.is_unknown || self.is_unread() {
            return "not known".to_owned();
        }
        let is_both = self.class == Durability::NodeLoss && self.is_flushed == Some(true);
        format!("{}{}", durability(self.class), if is_both { ", flushed" } else { "" })
    }

    /// The words that open a statement about subjects with this promise.
    pub(crate) fn qualifier(self) -> &'static str {
        match (self.is_flushed, self.is_replicated) {
            _ if self.is_unknown => "with unknown durability",
            _ if self.class == Durability::Volatile && !self.is_unread() => "without durability",
            (Some(true), true) => "with replicas and flushing",
            (Some(false), true) => "with replicas but no flushing",
            (None, true) => "with replicas",
            (None, false) => "with unknown flushing",
            (Some(true), false) => "with flushing",
            (Some(false), false) => "without flushing",
        }
    }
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
fn survives(durability: Durability) -> &'static str {
    match durability {
        Durability::Volatile => "nothing",
        Durability::ProcessCrash => "a crash of the server",
        Durability::PowerLoss => "a loss of power",
        Durability::NodeLoss => "the loss of a node",
    }
}
