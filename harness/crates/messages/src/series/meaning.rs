//! What the numbers of a series are: the key `values`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use queuebench_model::duration;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::units::Span;

/// The lengths that have a name, as in `per-minute`.
const NAMED: [(&str, SeriesValues); 3] = [
    ("second", SeriesValues::PER_SECOND),
    ("minute", SeriesValues::PER_MINUTE),
    ("hour", SeriesValues::PER_HOUR),
];

/// The choices, for an error.
pub(super) const CHOICES: &str = "\"per-second\", \"per-minute\", \"per-hour\", one like \"per-5m\", \"counts\" for the \
    messages in each step, or \"counter\" for all messages so far";

/// What the numbers of a series are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesValues {
    /// The messages in this time, which may be longer than a step.
    Per(Duration),
    /// The messages from one time to the next.
    Counts,
    /// All messages so far, as a counter of Prometheus has them.
    Counter,
}

impl SeriesValues {
    pub(super) const PER_SECOND: Self = Self::Per(Duration::from_secs(1));
    pub(super) const PER_MINUTE: Self = Self::Per(Duration::from_mins(1));
    pub(super) const PER_HOUR: Self = Self::Per(Duration::from_hours(1));

    /// Reads a length like `minute` or `5m`.
    pub(super) fn per(length: &str) -> Option<Self> {
        if let Some((_, values)) = NAMED.into_iter().find(|(name, _)| *name == length) {
            return Some(values);
        }
        duration::parse(length).ok().filter(|length| !length.is_zero()).map(Self::Per)
    }

    pub(super) fn words(self) -> String {
        match self {
            Self::Per(length) => format!("messages per {}", name_of(length)),
            Self::Counts => "the count of each step".to_owned(),
            Self::Counter => "a counter of all messages so far".to_owned(),
        }
    }
}

fn name_of(length: Duration) -> String {
    match NAMED.into_iter().find(|(_, values)| *values == SeriesValues::Per(length)) {
        Some((name, _)) => name.to_owned(),
        None => Span(length).to_string(),
    }
}

impl fmt::Display for SeriesValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Per(length) => write!(f, "per-{}", name_of(*length)),
            Self::Counts => f.write_str("counts"),
            Self::Counter => f.write_str("counter"),
        }
    }
}

impl FromStr for SeriesValues {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let values = match text {
            "counts" => Some(Self::Counts),
            "counter" => Some(Self::Counter),
            _ => text.strip_prefix("per-").and_then(Self::per),
        };
        values.ok_or_else(|| format!("`values` is {text:?}; want {CHOICES}"))
    }
}

impl Serialize for SeriesValues {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SeriesValues {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
