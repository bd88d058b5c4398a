//! The replicated state of consistency checks.

use super::Store;
use crate::command::{Action, Check, CommandResult};

/// The last consistency check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LastCheck {
    pub(crate) number: i64,
    /// Members that have answered.
    pub(crate) answers: u64,
    /// Format and hash of the first member that answered; format 0 until then.
    pub(crate) format: u64,
    pub(crate) hash: u32,
    /// Whether two members' states were not the same.
    pub(crate) differs: bool,
}

impl Store {
    /// The last consistency check, as the log index of its start, and how many members have answered it.
    #[must_use]
    pub fn checks(&self) -> (i64, u64) {
        (self.checked.number, self.checked.answers)
    }

    /// Whether a check found members with different states. Reads and writes fail until an operator clears the alarm.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.checked.differs
    }

    /// Whether the corruption alarm blocks this action.
    pub(super) fn is_blocked(&self, action: Option<&Action>) -> bool {
        self.checked.differs && !matches!(action, Some(Action::Alarm(_) | Action::Check(_)))
    }

    pub(super) fn check(&mut self, check: &Check) -> CommandResult {
        let last = &mut self.checked;
        if check.number == 0 {
            *last = LastCheck { number: last.number + 1, differs: last.differs, ..LastCheck::default() };
        } else if check.number == last.number {
            last.answers += 1;
            if last.format == 0 {
                (last.format, last.hash) = (check.format, check.hash);
            }
            last.differs |= check.format == last.format && check.hash != last.hash;
        }
        self.done()
    }
}
