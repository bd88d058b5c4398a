//! A fault that was injected.

use std::fmt;

use super::{SlowedLatency, Trial};
use crate::{Phase, Subject};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Kill,
    KillConsumer,
    KillProducer,
    Pause,
    Restart,
    RollingRestart,
    Cut,
    CutOneWay,
    SlowLink,
    SlowDisk,
    StalledDisk,
    FullDisk,
    FailingDisk,
    PowerCut,
    TornPowerCut,
    Upgrade,
    Rollback,
    /// One of a later version or of a load test, by its name.
    Other(String),
}

impl FaultKind {
    pub const KNOWN: [Self; 17] = [
        Self::Kill,
        Self::KillConsumer,
        Self::KillProducer,
        Self::Pause,
        Self::Restart,
        Self::RollingRestart,
        Self::Cut,
        Self::CutOneWay,
        Self::SlowLink,
        Self::SlowDisk,
        Self::StalledDisk,
        Self::FullDisk,
        Self::FailingDisk,
        Self::PowerCut,
        Self::TornPowerCut,
        Self::Upgrade,
        Self::Rollback,
    ];

    /// The word in profiles, records and reports.
    pub const fn name(&self) -> &str {
        match self {
            Self::Kill => "kill",
            Self::KillConsumer => "kill-consumer",
            Self::KillProducer => "kill-producer",
            Self::Pause => "pause",
            Self::Restart => "restart",
            Self::RollingRestart => "rolling-restart",
            Self::Cut => "cut",
            Self::CutOneWay => "cut-one-way",
            Self::SlowLink => "slow-link",
            Self::SlowDisk => "slow-disk",
            Self::StalledDisk => "stalled-disk",
            Self::FullDisk => "full-disk",
            Self::FailingDisk => "failing-disk",
            Self::PowerCut => "power-cut",
            Self::TornPowerCut => "torn-power-cut",
            Self::Upgrade => "upgrade",
            Self::Rollback => "rollback",
            Self::Other(name) => name.as_str(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    pub kind: FaultKind,
    pub victim: Victim,
    /// Seconds since the trial's start.
    pub start_s: f64,
    /// `None` if it did not end.
    pub end_s: Option<f64>,
}

/// What a fault hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Victim {
    /// A dead client delays deliveries, while acknowledgements continue.
    Client,
    /// Like `nats`, or `nats node-2` with the role for which that member was chosen.
    Servers { names: String, role: Option<String> },
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client => f.write_str("client"),
            Self::Servers { names, role: None } => f.write_str(names),
            Self::Servers { names, role: Some(role) } => write!(f, "{names} ({role})"),
        }
    }
}

impl Fault {
    /// What the record names as the victim of a load test's own fault.
    pub(crate) const OWN_TARGET: &str = "the test's choice";

    /// A function of a load test.
    pub fn own(name: &str, start_s: f64, end_s: f64) -> Self {
        let victim = Victim::Servers { names: Self::OWN_TARGET.to_owned(), role: None };
        Self { kind: FaultKind::Other(name.to_owned()), victim, start_s, end_s: Some(end_s) }
    }

    pub fn is_own(&self) -> bool {
        matches!(&self.victim, Victim::Servers { names, .. } if names == Self::OWN_TARGET)
    }

    pub fn name(&self) -> &str {
        self.kind.name()
    }

    pub fn hit_client(&self) -> bool {
        self.victim == Victim::Client
    }

    /// The role of the members that it hit, unless they were chosen at random.
    pub fn role(&self) -> Option<&str> {
        match &self.victim {
            Victim::Servers { role: Some(role), .. } if role != "random" => Some(role),
            _ => None,
        }
    }

    /// Whether it changed the release, in either direction.
    pub fn is_upgrade(&self) -> bool {
        matches!(self.kind, FaultKind::Upgrade | FaultKind::Rollback)
    }

    /// Its end, or its start if it has none.
    pub fn until_s(&self) -> f64 {
        self.end_s.unwrap_or(self.start_s)
    }

    /// Whether it lets the servers go on, only more slowly. They may still stop over it.
    pub fn only_slows(&self) -> bool {
        matches!(self.kind, FaultKind::SlowLink | FaultKind::SlowDisk)
    }

    pub fn cut_power(&self) -> bool {
        matches!(self.kind, FaultKind::PowerCut | FaultKind::TornPowerCut)
    }

    /// Whether it hit one member after the other, so that it may have caused several outages.
    pub fn is_rolling(&self) -> bool {
        self.is_upgrade() || self.kind == FaultKind::RollingRestart
    }

    fn ends_a_process(&self) -> bool {
        self.is_rolling()
            || self.cut_power()
            || matches!(self.kind, FaultKind::Kill | FaultKind::KillProducer | FaultKind::Restart)
    }
}

impl Subject {
    /// Whether the cost of its faults was measured from the messages, and is no estimate.
    pub fn has_fault_costs(&self) -> bool {
        self.trials.iter().any(|trial| !trial.fault_costs.is_empty())
    }
}

impl Trial {
    /// The latency within each slowing fault that began in `phase`.
    pub fn slowed_latencies(&self, phase: &Phase) -> impl Iterator<Item = SlowedLatency> {
        self.fault_costs.iter().filter_map(move |cost| {
            let start_s = self.faults.get(*cost.faults.first()?)?.start_s;
            if (phase.start_s..phase.end_s).contains(&start_s) { cost.latency } else { None }
        })
    }

    /// Whether a fault ended a server or a producer during `phase`, and with it the requests that were on their way.
    pub fn was_killed_in(&self, phase: &Phase) -> bool {
        let is_during = |fault: &Fault| fault.start_s <= phase.end_s && fault.until_s() >= phase.start_s;
        self.faults.iter().any(|fault| fault.ends_a_process() && is_during(fault))
    }
}
