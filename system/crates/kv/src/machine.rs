//! The store as a replicated state machine, behind a lock.

use std::{
    io::{self, Read, Write},
    sync::OnceLock,
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::{snapshot, store::Store};
use queuebench_raft::machine::Machine;

/// The store behind a read-write lock. Readers share it, and each command locks it exclusively.
#[derive(Debug, Default)]
pub struct KvMachine {
    store: RwLock<Store>,
    /// The state at the start of the last consistency check, kept until it is hashed.
    checked: Mutex<Option<Store>>,
    /// Why this member must stop.
    failure: OnceLock<String>,
}

impl KvMachine {
    /// Reads the state as it is now.
    pub fn read<T>(&self, read: impl FnOnce(&Store) -> T) -> T {
        read(&self.store.read())
    }

    /// Takes the state to hash for a pending consistency check, if there is one.
    pub(super) fn take_checked(&self) -> Option<Store> {
        self.checked.lock().take()
    }

    /// The revision, and a checksum of the state with its history but without cached responses. Both are equal on all
    /// members that applied the same commands.
    #[must_use]
    pub fn hash(&self) -> (i64, u32) {
        let frozen = self.freeze();
        (frozen.revision(), snapshot::hash(&frozen))
    }
}

impl Machine for KvMachine {
    type Frozen = Store;

    fn apply(&self, index: u64, command: Bytes) -> Bytes {
        let mut store = self.store.write();
        let checks = store.checked.number;
        let answer = match store.try_apply(command) {
            Ok(answer) => answer,
            Err(unknown) => {
                let _ = self.failure.set(unknown.to_string());
                return Bytes::new();
            }
        };
        if store.checked.number != checks {
            // Use the log index, not a counter: a version without consistency checks may have skipped some.
            store.checked.number = i64::try_from(index).unwrap_or(i64::MAX);
            *self.checked.lock() = Some(store.clone());
        }
        answer
    }

    fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    fn freeze(&self) -> Store {
        self.store.read().clone()
    }

    fn write(store: &Store, out: &mut dyn Write) -> io::Result<()> {
        snapshot::write(store, out)
    }

    fn restore(&self, input: &mut dyn Read) -> io::Result<()> {
        let store = snapshot::read(input)?;
        // Drop the old state after releasing the lock, because that is slow with many keys.
        let _before = std::mem::replace(&mut *self.store.write(), store);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Action, Check, Command};

    #[test]
    fn a_restored_state_hashes_like_its_origin() {
        let machine = KvMachine::default();
        for index in 0..100u64 {
            let command = match index % 7 {
                0 => Command::delete(format!("k{}", index % 3)),
                _ => {
                    Command::put(format!("k{}", index % 10), vec![0; 100]).with_request_id(index.to_string())
                }
            };
            machine.apply(index, command.encode_bytes());
        }
        let mut written = Vec::new();
        KvMachine::write(&machine.freeze(), &mut written).unwrap();
        let other = KvMachine::default();
        other.restore(&mut &written[..]).unwrap();
        assert_eq!(machine.hash(), other.hash());
        assert_eq!(machine.read(Store::revision), other.read(Store::revision));
        KvMachine::default().restore(&mut &written[..written.len() - 1]).unwrap_err();
    }

    #[test]
    fn members_that_missed_a_comparison_take_part_in_the_next() {
        let begin = Command::from_action(Action::Check(Check::default()));
        let (one, other) = (KvMachine::default(), KvMachine::default());
        one.apply(1, begin.encode_bytes());
        // As a version without comparisons applied it.
        other.apply(1, Bytes::new());
        let states = [one, other].map(|machine| {
            machine.apply(2, begin.encode_bytes());
            machine.take_checked().unwrap()
        });
        assert_eq!(states[0].checks(), (2, 0));
        assert_eq!(snapshot::hash(&states[0]), snapshot::hash(&states[1]));
    }

    #[test]
    fn a_frozen_state_ignores_later_writes() {
        let machine = KvMachine::default();
        machine.apply(0, Command::put("a", "1").encode_bytes());
        let frozen = machine.freeze();
        machine.apply(1, Command::put("a", "2").encode_bytes());
        assert_eq!(frozen.get(&"a".into()).unwrap().value, "1");
    }
}
