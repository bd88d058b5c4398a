//! Decides whether a load can push the messages of others out of a destination that drops its oldest at a limit.
//!
//! A load test may overload its service, so we assume that the service reads nothing meanwhile. Messages that every reader has
//! passed are not at stake: the limit is there to remove them.

use std::fmt;

/// What one trial sends to a service.
#[derive(Clone, Debug, Default)]
pub struct Load {
    /// The name of the destination.
    pub to: String,
    /// The service's group.
    pub group: Option<String>,
    pub messages: u64,
    /// The size of the longest message.
    pub message_bytes: u64,
    pub keys: LoadKeys,
    /// The key of the first message; empty if it has none, or the plan gives it one.
    pub first_key: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoadKeys {
    #[default]
    None,
    /// Each has its message's id, so no message of others has the same.
    Unique,
    /// They repeat, and the messages of others may have them too.
    Shared,
}

/// A limit at which a destination drops its oldest messages, read or not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DropLimit {
    /// The broker's name for it, like `max_msgs`.
    pub(crate) setting: &'static str,
    /// Its value at the broker.
    pub(crate) value: u64,
    /// How many messages like ours fit below it.
    pub(crate) capacity: u64,
    /// The messages that a reader is known not to have passed.
    pub(crate) unread: u64,
}

impl fmt::Display for DropLimit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "`{}` of {}", self.setting, self.value)
    }
}

impl Load {
    /// How many of its messages fit into `bytes`, if the broker adds `overhead` to each.
    pub(crate) fn count_in(&self, bytes: u64, overhead: u64) -> u64 {
        bytes / (self.message_bytes + overhead).max(1)
    }

    /// The hazard, if the load can reach the limit. `what` is like "the queue `orders`".
    pub(crate) fn overflow(&self, what: &str, limit: DropLimit) -> Option<String> {
        let room = limit.capacity.saturating_sub(limit.unread);
        if self.messages <= room {
            return None;
        }
        let advice = if room == 0 { "wait until they are read" } else { "send fewer" };
        Some(format!(
            "{what} drops its oldest messages at its {limit}. It has {} unread ones and room for {room} more, so the load's {} can \
             push out unread messages of others: {advice}, or raise the limit",
            limit.unread, self.messages
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_must_fit_beside_the_unread_messages() {
        let load = Load { messages: 60, message_bytes: 90, ..Load::default() };
        let capacity = load.count_in(10_000, 10);
        let limit = DropLimit { setting: "max_bytes", value: 10_000, capacity, unread: 40 };
        assert_eq!(load.overflow("the stream `s`", limit), None);
        let hazard = load.overflow("the stream `s`", DropLimit { unread: 41, ..limit }).unwrap();
        assert!(hazard.contains("`max_bytes` of 10000") && hazard.contains("room for 59 more"), "{hazard}");
    }
}
