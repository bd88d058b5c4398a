//! Simulated users, who replace the plan's slots. Each sends a record, waits for a think time, and sends the next.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Consumers, Model, Payload, Profile};
use crate::envelope;
use crate::units::{Size, Span};

/// One kind of simulated user. A phase's `in_flight` is the total number of users of all kinds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// Unique among the kinds.
    pub name: String,
    /// Its share of the users, in relation to the other kinds.
    #[serde(default = "one")]
    pub weight: u16,
    /// The time between a response and the user's next request: `{ from, to }`.
    #[serde(default)]
    pub think: Think,
    /// The body of its records, where it differs from the workload's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
}

/// A time drawn uniformly between two bounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Think {
    /// At least.
    pub from: Span,
    /// At most.
    pub to: Span,
}

impl Default for Think {
    fn default() -> Self {
        Self { from: Span(Duration::ZERO), to: Span(Duration::ZERO) }
    }
}

fn one() -> u16 {
    1
}

/// Validates a profile that has users. `check` takes whether a rule holds, the key's path, and the error message.
pub(super) fn rules(profile: &Profile, check: &mut dyn FnMut(bool, &[&str], &str)) {
    if profile.users.is_empty() {
        return;
    }
    let workload = &profile.workload;
    for (key, value) in [("topics", workload.topics), ("producers", workload.producers)] {
        check(value == 1, &["workload", key], "must be 1 with users, who all send through one gateway");
    }
    check(profile.shards == 1, &["shards"], "must be 1 with users");
    check(profile.users.len() <= 32, &["user"], "may occur at most 32 times");
    for (index, user) in profile.users.iter().enumerate() {
        let place = index.to_string();
        let at = |key: &'static str| ["user", place.as_str(), key];
        let unique = profile.users[..index].iter().all(|earlier| earlier.name != user.name);
        check(unique && !user.name.is_empty(), &at("name"), "must be there and unique among the users");
        check(user.weight >= 1, &at("weight"), "must be at least 1");
        check(user.think.from <= user.think.to, &at("think"), "must not have `from` over `to`");
        let sized = match &user.payload {
            // Trace records are tied to the plan's slots, which users do not have.
            None => !matches!(workload.payload(), Payload::Trace { .. }),
            Some(Payload::Trace { .. }) => false,
            Some(own) => own.size().is_none_or(|size| (envelope::LEN as u64..=512 << 10).contains(&size.0)),
        };
        let least = Size(envelope::LEN as u64);
        check(sized, &at("payload"), &format!("must have a size from {least} to 512KiB, or be a file"));
    }
    for (index, phase) in profile.phases.iter().enumerate() {
        let place = index.to_string();
        let at = |key: &'static str| ["phase", place.as_str(), key];
        check(phase.model == Model::Closed, &at("model"), "must be \"closed\" with users");
        check(phase.consumers == Consumers::Running, &at("consumers"), "cannot be paused with users");
        let whole = phase.duration.0.subsec_nanos() == 0;
        check(whole, &at("duration"), "must be whole seconds with users");
    }
}
