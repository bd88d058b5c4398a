//! A stretch of a profile with one load model.

use serde::{Deserialize, Serialize};

use super::{Keys, Payload, RateShape, any_case};
use crate::units::Span;

/// A stretch of a profile with one load model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Phase {
    /// Unique in the profile.
    pub name: String,
    /// How load is offered.
    #[serde(deserialize_with = "any_case::word")]
    pub model: Model,
    /// Open phases only: messages per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RateShape>,
    /// Open phases only: how due times are spread around the rate.
    #[serde(default, deserialize_with = "any_case::word")]
    pub arrivals: Arrivals,
    /// Closed phases: how many messages are in flight. Open phases: the bound at which the schedule falls
    /// behind; 20,000 unless given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u32>,
    /// How long it lasts.
    pub duration: Span,
    /// Whether its measurements count. A warm-up's do not.
    #[serde(default = "yes")]
    pub measured: bool,
    /// Whether consumers receive messages during this phase.
    #[serde(default, deserialize_with = "any_case::word")]
    pub consumers: Consumers,
    /// The operation to run on a store or a cluster. Queues do not use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// What is sent in this phase, where it differs from the workload's payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
    /// This phase's distribution over the workload's keys, if it differs from the workload's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Keys>,
}

/// The TOML form of `[[phase]]`, which has a key more than the released struct.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Phase", expecting = "struct Phase", deny_unknown_fields)]
pub(super) struct PhaseTable {
    pub(super) name: String,
    #[serde(deserialize_with = "any_case::word")]
    model: Model,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rate: Option<RateShape>,
    #[serde(default, deserialize_with = "any_case::word")]
    arrivals: Arrivals,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    in_flight: Option<u32>,
    duration: Span,
    #[serde(default = "yes")]
    measured: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) drain_first: bool,
    #[serde(default, deserialize_with = "any_case::word")]
    consumers: Consumers,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    operation: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    payload: Option<Payload>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keys: Option<Keys>,
}

impl PhaseTable {
    pub(super) fn join(phase: Phase, drain_first: bool) -> Self {
        let Phase {
            name,
            model,
            rate,
            arrivals,
            in_flight,
            duration,
            measured,
            consumers,
            operation,
            payload,
            keys,
        } = phase;
        Self {
            name,
            model,
            rate,
            arrivals,
            in_flight,
            duration,
            measured,
            drain_first,
            consumers,
            operation,
            payload,
            keys,
        }
    }

    pub(super) fn into_phase(self) -> Phase {
        let Self {
            name,
            model,
            rate,
            arrivals,
            in_flight,
            duration,
            measured,
            consumers,
            operation,
            payload,
            keys,
            ..
        } = self;
        Phase {
            name,
            model,
            rate,
            arrivals,
            in_flight,
            duration,
            measured,
            consumers,
            operation,
            payload,
            keys,
        }
    }
}

/// The default in-flight bound of an open phase: two seconds at 10,000 messages/s.
const OPEN_IN_FLIGHT: u32 = 20_000;

impl Phase {
    /// The bound on messages in flight.
    pub fn in_flight(&self) -> u32 {
        self.in_flight.unwrap_or(OPEN_IN_FLIGHT)
    }
}

fn yes() -> bool {
    true
}

/// How load is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Model {
    /// Messages are due on a fixed schedule, regardless of responses.
    Open,
    /// A fixed number of messages is in flight, so the subject sets the rate.
    Closed,
}

/// How due times are spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Arrivals {
    /// Evenly.
    #[default]
    Constant,
    /// Exponentially distributed gaps drawn from the seed, as from independent users.
    Poisson,
}

/// Whether consumers take messages in a phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consumers {
    /// Consumers receive messages.
    #[default]
    Running,
    /// Consumers are subscribed but receive nothing, so a backlog builds.
    Paused,
    /// Consumers have not subscribed yet. A backlog builds, and the server has no consumer to notify of each message.
    Absent,
}
