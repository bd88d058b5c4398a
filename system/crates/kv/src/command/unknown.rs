//! Detects commands that this version of the program does not fully understand.
//!
//! Protobuf skips unknown fields and maps unknown enum values to the first one. Applying such a command would make this
//! member's state diverge from that of newer members.

use prost::Message as _;

use super::{Action, Command, Order, Range, Relation, SortBy, Step, TRAILER_BYTES, Target, Txn};

/// A command that only newer versions know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the command was made by a newer version of this program; start that version on this member")]
pub struct UnknownCommand;

impl Command {
    /// Checks a decoded command against its encoded length `bytes`, which includes the checksum.
    pub(crate) fn check_known(&self, bytes: usize, checksum: u32) -> Result<(), UnknownCommand> {
        // Skipped fields make the re-encoded command shorter.
        let trailer = if checksum == 0 { 0 } else { TRAILER_BYTES };
        let whole = self.encoded_len() + trailer == bytes;
        if whole && self.has_known_values() { Ok(()) } else { Err(UnknownCommand) }
    }

    /// Whether every enum value in the command is known.
    pub(crate) fn has_known_values(&self) -> bool {
        match &self.action {
            Some(Action::Txn(txn)) => txn.is_known(),
            _ => true,
        }
    }
}

impl Txn {
    fn is_known(&self) -> bool {
        let compares = self.compares.iter().all(|compare| {
            Target::try_from(compare.target).is_ok() && Relation::try_from(compare.relation).is_ok()
        });
        compares
            && self.success.iter().chain(&self.failure).all(|operation| match &operation.step {
                Some(Step::Range(range)) => range.is_known(),
                Some(Step::Txn(txn)) => txn.is_known(),
                _ => true,
            })
    }
}

impl Range {
    fn is_known(&self) -> bool {
        Order::try_from(self.order).is_ok() && SortBy::try_from(self.sort_by).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{command::Compare, machine::KvMachine};
    use queuebench_raft::machine::Machine as _;

    fn txn(compare: Compare) -> Command {
        Command::put("k", "v").only_if(vec![compare])
    }

    #[test]
    fn a_member_stops_at_an_unknown_command() {
        let known =
            [Command::put("k", "v"), Command::put("k", "v").with_request_id("id"), Command::default()];
        let newer_action = Bytes::from_static(&[0x82, 0x01, 0]);
        // A field of a message inside, where a newer version would add one.
        let newer_field = Bytes::from_static(&[0x12, 3, 0x80, 0x06, 1]);
        let newer_value = txn(Compare { target: 99, ..Compare::default() }).encode_bytes();
        for command in known {
            let machine = KvMachine::default();
            machine.apply(1, command.encode_bytes());
            assert_eq!(machine.failure(), None, "{command:?}");
        }
        for command in [newer_action, newer_field, newer_value] {
            let machine = KvMachine::default();
            let before = machine.hash();
            machine.apply(1, command.clone());
            assert!(machine.failure().is_some_and(|reason| reason.contains("newer version")), "{command:?}");
            assert_eq!(machine.hash(), before);
        }
    }
}
