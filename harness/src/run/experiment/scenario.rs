//! The named faults of `--faults` and the upgrade of `--upgrade-to`, which apply to any profile.

use std::str::FromStr;
use std::time::Duration;

use queuebench_harness::profile::{FaultAction, FaultKind, FaultTarget, Model, Profile, ScheduledFault};
use queuebench_harness::units::Span;
use queuebench_testcontainers::Degradation;

/// What a slow link adds to each packet, and a slow disk to each flush.
const DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    KillLeader,
    KillFollower,
    PauseLeader,
    CutLeader,
    SlowLink,
    SlowDisk,
    FullDisk,
    PowerCut,
    RollingRestart,
    KillConsumer,
    KillProducer,
}

impl Scenario {
    pub(crate) const ALL: &[Self] = &[
        Self::KillLeader,
        Self::KillFollower,
        Self::PauseLeader,
        Self::CutLeader,
        Self::SlowLink,
        Self::SlowDisk,
        Self::FullDisk,
        Self::PowerCut,
        Self::RollingRestart,
        Self::KillConsumer,
        Self::KillProducer,
    ];

    /// Returns the fault's name in `--faults`, and a line of help that says what it does.
    pub(crate) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::KillLeader => ("kill-leader", "Kill the leader and start it again"),
            Self::KillFollower => ("kill-follower", "Kill a follower and start it again"),
            Self::PauseLeader => ("pause-leader", "Freeze the leader"),
            Self::CutLeader => ("cut-leader", "Cut the leader off from the other replicas"),
            Self::SlowLink => ("slow-link", "Delay all traffic between replicas by 50 ms"),
            Self::SlowDisk => ("slow-disk", "Delay each flush by 50 ms"),
            Self::FullDisk => ("full-disk", "Fill the leader's disk"),
            Self::PowerCut => ("power-cut", "Kill all servers at once and drop what they had not flushed"),
            Self::RollingRestart => ("rolling-restart", "Restart one server after the other"),
            Self::KillConsumer => ("kill-consumer", "Kill a consumer that has unacknowledged messages"),
            Self::KillProducer => ("kill-producer", "Kill a producer while it publishes"),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        self.words().0
    }

    /// Makes the fault that begins at the time `at` of a trial. If it is of a kind that lasts, it is undone after
    /// `length`.
    pub(crate) fn fault(self, at: Duration, length: Duration) -> ScheduledFault {
        let (kind, target) = match self {
            Self::KillLeader => (FaultKind::Kill, FaultTarget::Leader),
            Self::KillFollower => (FaultKind::Kill, FaultTarget::Follower),
            Self::PauseLeader => (FaultKind::Pause, FaultTarget::Leader),
            Self::CutLeader => (FaultKind::Cut, FaultTarget::Leader),
            Self::SlowLink => (
                FaultKind::SlowLink(Degradation { latency: DELAY, ..Degradation::default() }),
                FaultTarget::All,
            ),
            Self::SlowDisk => (FaultKind::SlowDisk(DELAY), FaultTarget::All),
            Self::FullDisk => (FaultKind::FullDisk, FaultTarget::Leader),
            Self::PowerCut => (FaultKind::PowerCut, FaultTarget::All),
            Self::RollingRestart => (FaultKind::RollingRestart, FaultTarget::All),
            Self::KillConsumer => (FaultKind::KillConsumer, FaultTarget::All),
            Self::KillProducer => (FaultKind::KillProducer, FaultTarget::All),
        };
        let mut fault = ScheduledFault::new(Span(at), FaultAction::Basic(kind));
        fault.target = if fault.hits_client() { None } else { Some(target) };
        fault.duration = if fault.has_duration() { Some(Span(length)) } else { None };
        fault
    }
}

impl FromStr for Scenario {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL.iter().copied().find(|scenario| scenario.name() == name).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|scenario| scenario.name()).collect();
            format!("`{name}` is not one of {}", names.join(", "))
        })
    }
}

/// Schedules the named faults in the profile's longest measured phase. Each fault gets an equal part of the phase, and
/// happens in that part's second quarter. The first quarter shows normal behaviour, and the second half the recovery.
pub(crate) fn in_profile(scenarios: &[Scenario], profile: &Profile) -> Vec<ScheduledFault> {
    let (mut start, length) = longest_phase(profile);
    let part = length / u32::try_from(scenarios.len().max(1)).unwrap_or(u32::MAX);
    let mut faults = Vec::new();
    for scenario in scenarios {
        faults.push(scenario.fault(start + part / 4, part / 4));
        start += part;
    }
    faults
}

/// Schedules an upgrade to `release`, a quarter of the way into the profile's longest measured phase.
pub(crate) fn upgrade(release: &str, profile: &Profile) -> ScheduledFault {
    let (start, length) = longest_phase(profile);
    ScheduledFault::new(Span(start + length / 4), FaultAction::Upgrade(release.to_owned()))
}

/// Returns the start and the length of the longest measured phase. An open phase is preferred even to a longer closed
/// one.
fn longest_phase(profile: &Profile) -> (Duration, Duration) {
    // `max_by_key` takes the last of equals, so the reversed order gives the first.
    let phases = profile.phases.iter().enumerate().rev();
    let best = phases.max_by_key(|(_, phase)| (phase.measured, phase.model == Model::Open, phase.duration.0));
    let (index, length) = best.map_or_else(Default::default, |(index, phase)| (index, phase.duration.0));
    (profile.phases[..index].iter().map(|phase| phase.duration.0).sum(), length)
}
