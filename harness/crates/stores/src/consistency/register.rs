//! The sequential model of one key: a register that is written, read, and compared and set.

use std::collections::HashMap;

/// A value, as a number within one key's history; 0 is "no such key".
pub(super) type Value = u32;

/// Assigns a number to each value.
#[derive(Debug, Default)]
pub(super) struct Values<'h>(HashMap<&'h str, Value>);

impl<'h> Values<'h> {
    pub(super) fn number_for(&mut self, text: Option<&'h str>) -> Value {
        let Some(text) = text else { return 0 };
        let next = u32::try_from(self.0.len() + 1).unwrap_or(u32::MAX);
        *self.0.entry(text).or_insert(next)
    }
}

/// What an operation does to the register, or observes in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Write(Value),
    Read(Value),
    /// A compare-and-set that succeeded.
    Swapped {
        expected: Value,
        new: Value,
    },
    /// A compare-and-set that failed.
    Kept {
        expected: Value,
    },
    /// A compare-and-set whose outcome is unknown.
    MaySwap {
        expected: Value,
        new: Value,
    },
}

impl Effect {
    /// The state after the operation; `None` if it is not legal in `state`.
    pub(super) fn apply(self, state: Value) -> Option<Value> {
        match self {
            Self::Write(value) => Some(value),
            Self::Read(value) => (state == value).then_some(state),
            Self::Swapped { expected, new } => (state == expected).then_some(new),
            Self::Kept { expected } => (state != expected).then_some(state),
            Self::MaySwap { expected, new } => Some(if state == expected { new } else { state }),
        }
    }

    /// The value that the operation may write.
    pub(super) fn written(self) -> Option<Value> {
        match self {
            Self::Write(value) => Some(value),
            Self::Swapped { new, .. } | Self::MaySwap { new, .. } => Some(new),
            Self::Read(_) | Self::Kept { .. } => None,
        }
    }

    /// The value that the operation read or compared with.
    pub(super) fn mentions(self) -> Option<Value> {
        match self {
            Self::Write(_) => None,
            Self::Read(value) => Some(value),
            Self::Swapped { expected, .. } | Self::Kept { expected } | Self::MaySwap { expected, .. } => {
                Some(expected)
            }
        }
    }
}

/// One operation on the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Op {
    pub(super) start: u64,
    /// `u64::MAX` when it may still happen.
    pub(super) end: u64,
    pub(super) revision: Option<i64>,
    pub(super) effect: Effect,
}

/// Gives a write without a response the revision at which its value was read.
pub(super) fn infer_revisions(ops: &mut [Op]) {
    let mut writers: HashMap<Value, u32> = HashMap::new();
    ops.iter().filter_map(|op| op.effect.written()).for_each(|value| *writers.entry(value).or_default() += 1);
    let read: HashMap<Value, i64> = ops
        .iter()
        .filter_map(|op| match op.effect {
            Effect::Read(value) if writers.get(&value) == Some(&1) => Some((value, op.revision?)),
            _ => None,
        })
        .collect();
    for op in ops.iter_mut().filter(|op| op.revision.is_none()) {
        op.revision = op.effect.written().and_then(|value| read.get(&value).copied());
    }
}
