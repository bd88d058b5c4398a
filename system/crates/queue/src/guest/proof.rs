//! The durability class that a server's settings and members prove.

use crate::{Durability, QueueError};

/// How far a message has come when it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flushing {
    /// The server does not say.
    #[default]
    Unread,
    /// It may be only in the server's memory.
    InMemory,
    /// The operating system has it, and the server does not say whether it flushes.
    AtLeastWritten,
    /// The operating system has it.
    Written,
    /// The disk has it.
    Flushed,
}

/// How many nodes keep a message, and whether its acknowledgement survives the loss of any one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Replication {
    /// It does not.
    Unprotected(usize),
    /// It does if the server has as many members as the user says.
    Stated(usize),
    /// It does.
    Synchronous(usize),
}

impl Default for Replication {
    fn default() -> Self {
        Self::Unprotected(1)
    }
}

impl Replication {
    /// For a system that acknowledges on a majority of `replicas`. Two have no majority when one is lost.
    pub fn by_majority(replicas: usize) -> Self {
        if replicas >= 3 { Self::Synchronous(replicas) } else { Self::Unprotected(replicas) }
    }
}

/// The two facts behind a durability class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proof {
    pub flushing: Flushing,
    pub replication: Replication,
    /// The least that the settings ask for.
    pub asked: Option<Durability>,
}

impl Proof {
    fn proves(self, class: Durability) -> bool {
        match class {
            Durability::Volatile => true,
            Durability::ProcessCrash => self.flushing >= Flushing::AtLeastWritten,
            Durability::PowerLoss => self.flushing == Flushing::Flushed,
            Durability::NodeLoss => matches!(self.replication, Replication::Synchronous(_)),
        }
    }

    /// Whether the class that was asked for can be neither proven nor refuted.
    pub fn is_stated(self) -> bool {
        match self.asked {
            None | Some(Durability::Volatile) => false,
            Some(Durability::ProcessCrash) => self.flushing == Flushing::Unread,
            Some(Durability::PowerLoss) => {
                matches!(self.flushing, Flushing::Unread | Flushing::AtLeastWritten)
            }
            Some(Durability::NodeLoss) => matches!(self.replication, Replication::Stated(_)),
        }
    }

    /// The strongest proven class, or the stated one; `None` if the server refutes what was asked for. Neither of
    /// power loss and node loss includes the other, so the one that was asked for stays.
    pub fn class(self) -> Option<Durability> {
        use Durability::{NodeLoss, PowerLoss, ProcessCrash, Volatile};
        match self.asked {
            Some(asked) if !self.proves(asked) => self.is_stated().then_some(asked),
            Some(PowerLoss) => Some(PowerLoss),
            _ => [NodeLoss, PowerLoss, ProcessCrash, Volatile].into_iter().find(|class| self.proves(*class)),
        }
    }

    /// The class, or an error that says what the server `lacks`.
    pub(crate) fn require(self, backend: &'static str, lacks: String) -> Result<Durability, QueueError> {
        self.class().ok_or(QueueError::Setting { backend, setting: "durability", reason: lacks })
    }
}

#[cfg(test)]
mod tests {
    use Durability::{NodeLoss, PowerLoss, ProcessCrash, Volatile};
    use Flushing::{AtLeastWritten, Flushed, InMemory, Unread, Written};
    use Replication::{Stated, Synchronous, Unprotected};

    use super::*;

    #[test]
    fn the_class_is_neither_more_nor_less_than_what_is_proven() {
        for (flushing, replication, asked, class, is_stated) in [
            (Flushed, Unprotected(1), ProcessCrash, Some(PowerLoss), false),
            (Written, Unprotected(3), Volatile, Some(ProcessCrash), false),
            (Written, Synchronous(3), ProcessCrash, Some(NodeLoss), false),
            (Flushed, Synchronous(3), PowerLoss, Some(PowerLoss), false),
            (Written, Synchronous(3), PowerLoss, None, false),
            (InMemory, Unprotected(1), ProcessCrash, None, false),
            (Flushed, Unprotected(1), NodeLoss, None, false),
            (Unread, Unprotected(1), Volatile, Some(Volatile), false),
            (AtLeastWritten, Unprotected(1), PowerLoss, Some(PowerLoss), true),
            (Flushed, Stated(3), NodeLoss, Some(NodeLoss), true),
        ] {
            let proof = Proof { flushing, replication, asked: Some(asked) };
            assert_eq!((proof.class(), proof.is_stated()), (class, is_stated), "{proof:?}");
        }
    }
}
