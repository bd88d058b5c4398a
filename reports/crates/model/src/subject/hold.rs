//! What a subject did in its hold.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::{KeptUp, Metric, Shortfall, Unit, UnplannedOutage};

/// The figures of one long trial after the rounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    /// `None` in a closed phase.
    pub offered_per_s: Option<f64>,
    #[serde(default)]
    pub disturbed: bool,
    #[serde(default)]
    pub harness_limited: bool,
    /// Whether acknowledged messages did not arrive and are not proven lost.
    #[serde(default)]
    pub lacks_messages: bool,
    /// `None` in a closed phase, and in a record of an earlier release.
    #[serde(default)]
    pub kept_up: Option<KeptUp>,
    /// Present if it did not keep up.
    #[serde(default)]
    pub shortfall: Option<Shortfall>,
    /// By the key of their metric. Empty if the hold was cut short.
    pub figures: IndexMap<String, f64>,
    /// The keys of the percentiles that reach the failed messages. They are not among the figures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<String>,
    /// Its trial without the series, so that a limit can judge it like any other. `None` in a record before 0.1.9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<crate::format::Trial>,
    #[serde(flatten)]
    pub trend: Trend,
}

/// One phase of one trial over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trend {
    pub phase: String,
    pub length_s: f64,
    /// Whether rate and latency are the consumers'. Otherwise they are those of the acknowledgements.
    pub end_to_end: bool,
    pub steps: Vec<Step>,
    /// `None` if the phase was too short to tell, or its load changed.
    pub drift: Option<Vec<Drift>>,
    /// Their `start_s` counts from the start of the phase.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<UnplannedOutage>,
}

/// A few windows as one. Rates are their mean, and the other figures their median.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Step {
    /// Its middle, from the start of the phase.
    pub at_s: f64,
    pub rate_per_s: f64,
    pub p95_us: Option<f64>,
    pub rss_bytes: Option<f64>,
    pub stored_bytes: Option<f64>,
    pub disk_bytes_per_s: Option<f64>,
    /// The share of the machine that the run did not get.
    pub disturbed_share: Option<f64>,
}

/// A figure of a [`Step`] that can drift.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Quantity {
    #[serde(rename = "rate_per_s")]
    Rate,
    #[serde(rename = "p95_us")]
    Latency,
    #[serde(rename = "rss_bytes")]
    Memory,
    #[serde(rename = "stored_bytes")]
    Stored,
    #[serde(rename = "disk_bytes_per_s")]
    DiskWrites,
}

/// A change under a constant load that noise does not explain.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Drift {
    pub quantity: Quantity,
    pub from: f64,
    pub to: f64,
    /// From the start of the phase.
    pub within_s: f64,
    /// The level at the end of the phase, if the figure had come more than half of the way back.
    pub back_to: Option<f64>,
    /// Whether it stayed at `to` for at least the last quarter of the phase, as a full cache does.
    #[serde(default)]
    pub levels_off: bool,
}

impl Hold {
    pub fn figure(&self, metric: Metric) -> Option<f64> {
        self.figures.get(&*metric.key()).copied()
    }

    pub fn has_failed(&self, metric: Metric) -> bool {
        self.failed.iter().any(|key| *key == metric.key())
    }

    /// Whether that figure leaves out the slowest messages.
    pub fn is_lower_bound(&self, metric: Metric) -> bool {
        self.lacks_messages && metric.is_end_to_end()
    }
}

impl Trend {
    pub fn drifts(&self) -> &[Drift] {
        self.drift.as_deref().unwrap_or_default()
    }
}

impl Quantity {
    pub const ALL: [Self; 5] = [Self::Rate, Self::Latency, Self::Memory, Self::Stored, Self::DiskWrites];

    pub fn in_step(self, step: &Step) -> Option<f64> {
        match self {
            Self::Rate => Some(step.rate_per_s),
            Self::Latency => step.p95_us,
            Self::Memory => step.rss_bytes,
            Self::Stored => step.stored_bytes,
            Self::DiskWrites => step.disk_bytes_per_s,
        }
    }

    pub fn unit(self) -> Unit {
        match self {
            Self::Rate => Unit::PerSecond,
            Self::Latency => Unit::Microseconds,
            Self::Memory | Self::Stored | Self::DiskWrites => Unit::Bytes,
        }
    }

    /// Whether producers and consumers feel it.
    pub fn is_speed(self) -> bool {
        matches!(self, Self::Rate | Self::Latency)
    }
}

impl Drift {
    pub fn is_worse(&self) -> bool {
        (self.to < self.from) == (self.quantity == Quantity::Rate)
    }
}
