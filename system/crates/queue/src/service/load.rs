//! Decides whether a load can cost others their messages at a limit of its destination.
//!
//! A load test may overload its service, so we assume that the service reads nothing meanwhile. At a limit on its length, a
//! destination drops its oldest messages or refuses new ones. Dropping those that every reader has passed does no harm: the
//! limit is there to remove them.

use std::fmt;
use std::time::Duration;

use crate::guest::SHORT_RETENTION_MS;
use crate::guest::limits::{FILL_PERCENT, room};

/// A message may wait for this many times the length of a load, if the service is that much too slow.
const OVERLOAD_FACTOR: u32 = 10;

/// What one trial sends to a service.
#[derive(Clone, Debug, Default)]
pub struct Load {
    /// The name of the destination.
    pub to: String,
    /// The service's group.
    pub group: Option<String>,
    pub messages: u64,
    pub duration: Duration,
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

/// A limit at which a destination refuses new messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusalLimit {
    /// The broker's name for it, like `max_msgs`.
    pub(crate) setting: &'static str,
    /// Its value at the broker.
    pub(crate) value: u64,
    /// How much of that is in use.
    pub(crate) used: u64,
    /// How much of it one of our messages takes.
    pub(crate) per_message: u64,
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

    /// The hazard, if the load can take the destination too near to the limit.
    pub(crate) fn filling(&self, what: &str, limit: RefusalLimit) -> Option<String> {
        let RefusalLimit { setting, value, used, per_message } = limit;
        let room = room(value, used) / per_message.max(1);
        if self.messages <= room {
            return None;
        }
        Some(format!(
            "{what} refuses everybody's messages at its `{setting}` of {value}. Within {FILL_PERCENT}% of that it has room for \
             {room} more, and the load has {}: send fewer, or raise the limit",
            self.messages
        ))
    }

    /// The hazard, if the messages of others can reach the age limit `setting` while they wait behind the load.
    pub(crate) fn expiry(&self, what: &str, setting: &str, age: Duration) -> Option<String> {
        let longest_wait = self.duration.saturating_mul(OVERLOAD_FACTOR);
        if age >= longest_wait.min(Duration::from_millis(SHORT_RETENTION_MS)) {
            return None;
        }
        Some(format!(
            "{what} drops a message after its `{setting}` of {age:?}, so those of others can expire behind the load: keep a \
             trial within {:?}, or raise the limit",
            age / OVERLOAD_FACTOR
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

    #[test]
    fn a_load_leaves_a_quarter_of_a_destination_that_refuses_messages() {
        let load = Load { messages: 60, ..Load::default() };
        let limit = RefusalLimit { setting: "max_bytes", value: 10_000, used: 1_500, per_message: 100 };
        assert_eq!(load.filling("the stream `s`", limit), None);
        let hazard = load.filling("the stream `s`", RefusalLimit { used: 1_501, ..limit }).unwrap();
        assert!(hazard.contains("room for 59 more"), "{hazard}");
    }

    #[test]
    fn only_a_short_age_limit_is_a_hazard() {
        let expiry = |load_s, age_s| {
            let load = Load { duration: Duration::from_secs(load_s), ..Load::default() };
            load.expiry("the stream `s`", "max_age", Duration::from_secs(age_s))
        };
        assert_eq!([expiry(6, 60), expiry(86_400, 3_600)], [None, None]);
        assert!(expiry(7, 60).unwrap().contains("keep a trial within 6s"));
    }
}
