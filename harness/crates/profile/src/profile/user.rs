//! Simulated users, who replace the plan's slots. Each sends a record, waits for a think time, and sends the next.

use std::time::Duration;

use queuebench_messages::envelope;
use queuebench_messages::units::{Size, Span};
use serde::{Deserialize, Serialize};

use super::validate::Rules;
use super::{Consumers, Model, Payload, Profile};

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

/// Checks a profile that has users.
pub(super) fn check(profile: &Profile, rules: &mut Rules) {
    if profile.users.is_empty() {
        return;
    }
    let workload = &profile.workload;
    for (key, count) in [("topics", workload.topics), ("producers", workload.producers)] {
        rules.require(
            count == 1,
            &["workload", key],
            "must be 1 with users, who all send through one gateway",
        );
    }
    rules.require(profile.shards == 1, &["shards"], "must be 1 with users");
    rules.require(profile.users.len() <= 32, &["user"], "may occur at most 32 times");
    for index in 0..profile.users.len() {
        check_user(profile, index, rules);
    }
    for (index, phase) in profile.phases.iter().enumerate() {
        let number = index.to_string();
        rules.require(
            phase.model == Model::Closed,
            &["phase", &number, "model"],
            "must be \"closed\" with users",
        );
        rules.require(
            phase.consumers == Consumers::Running,
            &["phase", &number, "consumers"],
            "cannot be paused with users",
        );
        rules.require(
            phase.duration.0.subsec_nanos() == 0,
            &["phase", &number, "duration"],
            "must be whole seconds with users",
        );
    }
}

/// Checks the kind of user at `index`: its name, weight, think time and payload.
fn check_user(profile: &Profile, index: usize, rules: &mut Rules) {
    let user = &profile.users[index];
    let number = index.to_string();
    let is_unique = profile.users[..index].iter().all(|earlier| earlier.name != user.name);
    rules.require(
        is_unique && !user.name.is_empty(),
        &["user", &number, "name"],
        "must be there and unique among the users",
    );
    rules.require(user.weight >= 1, &["user", &number, "weight"], "must be at least 1");
    rules.require(
        user.think.from <= user.think.to,
        &["user", &number, "think"],
        "must not have `from` over `to`",
    );

    // Trace records are tied to the plan's slots, which users do not have.
    let sends_trace =
        matches!(user.payload.as_ref().unwrap_or(profile.workload.payload()), Payload::Trace { .. });
    rules.require(
        !matches!(user.payload, Some(Payload::Mixed(_))),
        &["user", &number, "payload"],
        "must have one `size`; give each size a user, with its `weight`",
    );
    let least = Size(envelope::LEN as u64);
    let own_size = user.payload.as_ref().and_then(Payload::size);
    let has_valid_size = own_size.is_none_or(|size| (least..=Size(512 << 10)).contains(&size));
    rules.require(
        !sends_trace && has_valid_size,
        &["user", &number, "payload"],
        &format!("must have a size from {least} to 512KiB, or be a file"),
    );
}
