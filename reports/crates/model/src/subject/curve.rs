//! What a subject did at each rate of its curve.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CurveRecord {
    /// In the order in which they were measured.
    pub steps: Vec<RateStep>,
    /// The trials that check the highest kept rate for ten seconds. Their rates fall, and only the last can have kept up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<RateStep>,
    /// The trials that locate the end above the check that lasted, in their order. They are as long as a check.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub search: Vec<RateStep>,
    /// The long trials of `--hold`. Their rates fall, and only the last can have kept up.
    pub holds: Vec<RateStep>,
    /// Why the subject got no more steps, if it still lacked some.
    pub ended_early: Option<String>,
    /// Why requests failed in its climbs, at any rate. Each reason has its count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<(String, u64)>,
}

impl CurveRecord {
    /// Further reasons are left out. The ledgers count their requests all the same.
    const ERRORS_MAX: usize = 32;

    pub fn add_errors(&mut self, errors: &[(String, u64)]) {
        for (reason, count) in errors {
            match self.errors.iter().position(|(known, _)| known == reason) {
                Some(index) => self.errors[index].1 += count,
                None if self.errors.len() < Self::ERRORS_MAX => self.errors.push((reason.clone(), *count)),
                None => {}
            }
        }
    }
}

/// One constant rate in one trial. Latencies are end to end, or those of the responses where nothing is consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RateStep {
    pub offered_per_s: f64,
    /// For each consumer group.
    pub delivered_per_s: f64,
    pub length_s: f64,
    /// A percentile that reaches the failed messages is infinite, and null in a record.
    #[serde(deserialize_with = "super::number_or_failed")]
    pub p50_us: f64,
    #[serde(deserialize_with = "super::number_or_failed")]
    pub p95_us: f64,
    #[serde(deserialize_with = "super::number_or_failed")]
    pub p99_us: f64,
    /// How late the harness sent the messages. The latencies include it.
    pub schedule_lag_p95_us: f64,
    /// The part of the p95 that our clients spent waiting on purpose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_wait: Option<crate::OwnWait>,
    pub kept_up: bool,
    /// Whether it neither kept up nor fell behind for certain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undecided: bool,
    pub limited_by: Option<StepLimit>,
    pub disturbed: bool,
}

impl RateStep {
    pub fn verdict(&self) -> crate::KeptUp {
        match (self.kept_up, self.undecided) {
            (true, _) => crate::KeptUp::Yes,
            (false, true) => crate::KeptUp::NotDecided,
            (false, false) => crate::KeptUp::No,
        }
    }

    /// Whether most of its p95 passed before the messages were sent.
    pub fn is_mostly_lag(&self) -> bool {
        self.schedule_lag_p95_us * 2.0 > self.p95_us
    }
}

/// What set the figures of a step besides the subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepLimit {
    /// Load and servers left no core idle.
    Machine,
    /// A thread or a setting of the harness.
    Harness,
    /// The work that the profile gives the consumers.
    Workers,
}
