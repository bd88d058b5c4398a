//! The upgrades of a trial.

use serde::{Deserialize, Serialize};

use super::EndedServer;

/// One change of release, of all members of one kind of server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upgrade {
    /// Like `nats`, or the name of a composite's child.
    pub server: String,
    /// The versions as the servers report them. A fork has its name in front.
    pub from: String,
    pub to: String,
    pub is_rollback: bool,
    pub members: usize,
    /// When the run began to prepare the first step, as by having the servers rewrite their files. `None` before 0.1.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prepared_from_s: Option<f64>,
    /// In order of time. There are fewer than members after a refusal.
    pub steps: Vec<UpgradeStep>,
    /// Why the member of the last step did not serve on the new release. It then got the old one back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<EndedServer>,
    pub response_p95_us: UpgradeLatency,
    pub end_to_end_p95_us: UpgradeLatency,
}

/// One member's change, from the signal to stop until the cluster could do without the next one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeStep {
    pub member: String,
    /// Seconds since the trial's start.
    pub start_s: f64,
    pub end_s: f64,
    /// That of the worst part, until the next step. `None` before 0.1.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage_s: Option<f64>,
}

/// A percentile in the periods around an upgrade; `None` for a period without messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpgradeLatency {
    pub before: Option<f64>,
    pub during: Option<f64>,
    pub after: Option<f64>,
}

impl Upgrade {
    pub fn start_s(&self) -> f64 {
        self.steps.first().map_or(0.0, |step| step.start_s)
    }

    /// When the load was last left alone before it.
    pub fn calm_until_s(&self) -> f64 {
        self.prepared_from_s.unwrap_or(self.start_s())
    }

    pub fn end_s(&self) -> f64 {
        self.steps.last().map_or(0.0, |step| step.end_s)
    }

    /// Why it was given up, if it was.
    pub fn failure(&self) -> Option<String> {
        let refusal = self.refusal.as_ref()?;
        let member = &self.steps.last()?.member;
        Some(format!("{member} was not serving on {} after {}: {}", self.to, self.from, refusal.how))
    }
}
