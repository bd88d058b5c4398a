//! What else the machine did during a phase.

use serde::{Deserialize, Serialize};

/// Signals that a subject cannot cause, over some stretch of time. One that could not be measured is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Disturbance {
    /// The share of the cores that the hypervisor withheld.
    pub stolen_share: Option<f64>,
    /// The share of the cores that processes outside the run used.
    pub foreign_share: Option<f64>,
    /// The share of the time in which the machine stood still.
    pub hiccup_share: Option<f64>,
}

/// All that the meter recorded of a phase.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metered {
    #[serde(flatten)]
    pub whole: Disturbance,
    pub disturbed: bool,
    /// The share of the time in which a CPU quota held the run up. It is a part of [`Disturbance::hiccup_share`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub throttled_share: Option<f64>,
    /// The same for the time in which the machine was suspended; at most 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_share: Option<f64>,
    pub windows: Vec<MeteredWindow>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MeteredWindow {
    pub start_s: f64,
    #[serde(flatten)]
    pub disturbance: Disturbance,
}

impl Disturbance {
    /// The shares that could be measured.
    pub fn shares(self) -> impl Iterator<Item = f64> {
        [self.stolen_share, self.foreign_share, self.hiccup_share].into_iter().flatten()
    }
}
