//! What a record keeps of its gates.

use serde::{Deserialize, Serialize};

/// A gate as the user asked it. With the trials, it is all that its verdict follows from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct AskedGate {
    /// As written. It is empty for a gate that did not fit its run before 0.2.0, since such a record does not name it.
    pub gate: String,
    /// Whether it fails unless it is decided.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// Why it fits neither the run nor its baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unfit: Option<String>,
    /// The subjects that the run did not finish. If it lacks their figures, it has neither passed nor failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unfinished: Vec<String>,
    /// The figures of the baseline, if it has one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub baseline: Vec<BaselineFigure>,
    /// In place of those: the results that a release before 0.2.0 has stored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub judged_earlier: Vec<GateResult>,
}

/// What a gate needs of its baseline, for one subject and phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BaselineFigure {
    /// The name in the run that has the gate.
    pub subject: String,
    pub phase: String,
    /// What the gate's factor multiplies.
    pub value: f64,
    /// The best that it may truly be; `None` if it has failed.
    pub best: Option<f64>,
    /// The worst figure of a soak test, or of a trial with failures or an outage.
    pub worst: f64,
    /// The figure of each trial that counts, in their order.
    pub trials: Vec<f64>,
    /// Whether only a service's broker or its first results tell it.
    pub is_coarse: bool,
    /// The least and the most by which the error of the shards' clocks may multiply it.
    pub clock_factors: [f64; 2],
}

impl AskedGate {
    pub fn new(gate: &str) -> Self {
        Self { gate: gate.to_owned(), ..Self::default() }
    }

    pub(crate) fn baseline_figure(&self, subject: &str, phase: &str) -> Option<&BaselineFigure> {
        self.baseline.iter().find(|figure| figure.subject == subject && figure.phase == phase)
    }
}

/// The result of a gate for one subject and phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GateResult {
    /// The gate as written.
    pub gate: String,
    /// The subject's name.
    pub subject: String,
    /// The phase's name; `delivery` for the ledger.
    pub phase: String,
    /// Key of the metric.
    pub metric: String,
    /// The figure of the worst trial, or the median against a baseline; `None` when the subject has no such figure, or only a bound that decides nothing. That
    /// fails the gate. It is also `None` for an outage that is measured less finely than the limit, which passes.
    pub value: Option<f64>,
    /// The limit; `None` when the baseline has no such figure, which fails the gate.
    pub limit: Option<f64>,
    /// False only if the gate is broken; true also when there is too little data.
    pub holds: bool,
    /// The comparison with the baseline, if the gate uses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<AgainstBaseline>,
}

/// A figure compared with the baseline's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgainstBaseline {
    /// The figure divided by the baseline's.
    pub ratio: f64,
    /// Interval of the ratio; absent when either run has fewer than three trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ci95: Option<[f64; 2]>,
    /// Whether there is enough data to decide the gate.
    pub decided: bool,
}
