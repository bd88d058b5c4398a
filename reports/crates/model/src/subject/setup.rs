//! How the harness has set a subject up, and what its acknowledgements wait for.

use serde::{Deserialize, Serialize};

use super::{Durability, Subject};

/// What the harness knows about how it has set a subject up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setup {
    /// What it is, in a sentence or two.
    pub description: Option<String>,
    /// Whether messages carry ids; `None` if the backend has no use for them.
    pub has_ids: Option<bool>,
    /// Each setting that differs from its maker's default, with its value.
    pub changed_defaults: Vec<String>,
    /// The limits of its servers that would have refused this load as shipped, and that the run raised. Each has its default.
    pub raised_limits: Vec<String>,
    /// `tuned` or `stock`, or both for a composite. Empty for a client that is not one of our queues.
    pub clients: Vec<String>,
    /// The memory that the servers reserve whatever the load.
    pub fixed_heap_bytes: Option<u64>,
}

/// The facts behind a subject's durability class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DurabilityFacts {
    /// Whether an acknowledgement waits for a flush; `None` if the server does not tell.
    pub waits_for_flush: Option<bool>,
    pub waits_for_replica: bool,
    pub replicas: usize,
    /// Whether the class is the user's word.
    pub is_stated: bool,
}

/// When a server flushes or replicates a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum When {
    BeforeAck,
    AfterAck,
    #[serde(rename = "none")]
    Never,
    /// The server does not tell.
    Unknown,
}

impl When {
    fn from_ack_waits(ack_waits: bool) -> Self {
        if ack_waits { Self::BeforeAck } else { Self::AfterAck }
    }

    pub fn is_before_ack(self) -> Option<bool> {
        (self != Self::Unknown).then_some(self == Self::BeforeAck)
    }
}

impl Subject {
    pub fn set_durability_facts(&mut self, facts: DurabilityFacts) {
        self.flushing = Some(facts.waits_for_flush.map_or(When::Unknown, When::from_ack_waits));
        self.replication = Some(if facts.replicas > 1 {
            When::from_ack_waits(facts.waits_for_replica)
        } else {
            When::Never
        });
        self.replicas = Some(facts.replicas as u64);
        self.is_durability_stated |= facts.is_stated;
    }

    /// Withdraws what the subject's flushes promise, because they reach no disk or an upgrade turns them off.
    pub fn withdraw_flushing(&mut self) {
        self.flushing = Some(When::AfterAck);
        if self.durability == Durability::PowerLoss {
            self.durability = Durability::ProcessCrash;
        }
    }

    /// Why the subject's memory is not what its load needs. A server seldom returns memory, so each subject that shares
    /// one shows what the others left.
    pub fn memory_note(&self) -> Option<&'static str> {
        if self.setup.fixed_heap_bytes.is_some() {
            Some("fixed heap")
        } else {
            (!self.shares_server_with.is_empty()).then_some("shared server")
        }
    }
}
