//! A stretch of a profile with one load model.

use std::time::Duration;

use indexmap::IndexMap;
use queuebench_messages::units::Span;
use serde::{Deserialize, Serialize};

use super::{Keys, Payload, RateShape, Series, any_case};

/// A stretch of a profile with one load model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Phase {
    /// Required. Gates use it.
    pub name: String,
    /// Required. `open` sends at a rate, and `closed` keeps `in_flight` messages in flight.
    #[serde(deserialize_with = "any_case::word")]
    pub model: Model,
    /// For an open phase: `"10k/s"`, a ramp `{ from, to }`, `{ steps = […] }`, a spike `{ base, peak, at, lasts }`, a
    /// dashboard's export `{ series, column, values, time_format, busiest, scale }`, or `{ trace = "own-pace", speed, loop,
    /// partial }`. A step and an end of a ramp may be `"0/s"`. A phase with that rate only consumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RateShape>,
    /// In place of `rate` with `[workloads]`: that of each, like `{ payments = "50/s" }`. One that is left out sends nothing.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub rates: IndexMap<String, RateShape>,
    /// Beside `rates`: the workloads that send at top speed, each with its messages in flight, like `{ export = 8 }`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub closed: IndexMap<String, u32>,
    /// `constant` (default), or `poisson` for random gaps.
    #[serde(default, deserialize_with = "any_case::word")]
    pub arrivals: Arrivals,
    /// The most messages in flight. Default 20,000 in an open phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u32>,
    /// Required, unless the phase plays a series, or a trace at its own pace or at a constant rate. It then plays all of it once.
    /// With a shorter one, a series keeps its rates and shrinks its time.
    #[serde(default = "not_given", skip_serializing_if = "is_not_given")]
    pub duration: Span,
    /// `false` for a warm-up phase. Its messages are still checked for loss.
    #[serde(default = "yes")]
    pub measured: bool,
    /// Wait until the backlog is gone before this phase begins, for up to 10 s.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drain_first: bool,
    /// `running` (default), `paused` or `absent`. The last two build a backlog. Paused consumers still prefetch a part
    /// of it, and absent ones leave it all at the broker.
    #[serde(default, deserialize_with = "any_case::word")]
    pub consumers: Consumers,
    /// For the last phase, after one that built a backlog: end this long after the backlog is gone. The `duration` is then the
    /// longest that it may last, and a trial that reaches it is not verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_after_drain: Option<Span>,
    /// For a store: `put` (default), `get`, `get-serializable`, `mixed`, `cas` or `range`. For a cluster: `lookup` (default),
    /// `put-data` or `mixed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// In place of the workload's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<Payload>,
    /// In place of the workload's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Keys>,
}

/// The default in-flight bound of an open phase: two seconds at 10,000 messages/s.
const OPEN_IN_FLIGHT: u32 = 20_000;

impl Phase {
    /// The bound on messages in flight.
    pub fn in_flight(&self) -> u32 {
        self.in_flight.unwrap_or(OPEN_IN_FLIGHT)
    }

    /// Its series, if its rate is one.
    pub fn series(&self) -> Option<&Series> {
        if let Some(RateShape::Series(series)) = &self.rate { Some(series) } else { None }
    }

    /// Its series, or the first of its workloads. All are equally long once they are read.
    pub(super) fn first_series(&self) -> Option<&Series> {
        self.rate.iter().chain(self.rates.values()).find_map(|rate| match rate {
            RateShape::Series(series) => Some(&**series),
            _ => None,
        })
    }

    /// Its series, or those of its workloads.
    pub(super) fn all_series_mut(&mut self) -> Vec<&mut Series> {
        let mut all = Vec::new();
        for rate in self.rate.iter_mut().chain(self.rates.values_mut()) {
            if let RateShape::Series(series) = rate {
                all.push(&mut **series);
            }
        }
        all
    }

    /// Whether its length is still unknown, because it follows from a file that has not been read.
    pub(super) fn lacks_duration(&self) -> bool {
        is_not_given(&self.duration)
    }
}

fn not_given() -> Span {
    Span(Duration::ZERO)
}

fn is_not_given(duration: &Span) -> bool {
    duration.0.is_zero()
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
