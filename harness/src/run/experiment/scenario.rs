//! The named faults of `--faults` and the upgrade of `--upgrade-to`, which apply to any profile.

use std::time::Duration;

use queuebench_testcontainers::Degradation;

use crate::profile::{Fault, FaultAction, FaultKind, FaultTarget, Model, Profile, ScheduledFault};
use crate::units::Span;

/// What a slow link adds to each packet, and a slow disk to each flush.
const DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Scenario {
    /// Kill the leader and start it again
    KillLeader,
    /// Kill a follower and start it again
    KillFollower,
    /// Freeze the leader
    PauseLeader,
    /// Cut the leader off from the other replicas
    CutLeader,
    /// Delay all traffic between replicas by 50 ms
    SlowLink,
    /// Delay each flush by 50 ms
    SlowDisk,
    /// Fill the leader's disk
    FullDisk,
    /// Kill all servers at once and drop what they had not flushed
    PowerCut,
    /// Restart one server after the other
    RollingRestart,
    /// Kill a consumer that holds unacknowledged messages
    KillConsumer,
    /// Kill a producer while it publishes
    KillProducer,
}

impl Scenario {
    /// Places the fault in the second quarter of the longest measured phase, preferring open phases. The first quarter
    /// shows normal behaviour, and the second half shows the recovery.
    pub(crate) fn in_profile(self, profile: &Profile) -> Fault {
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
        let (at, quarter) = second_quarter(profile);
        Fault {
            at,
            kind,
            target: (!kind.hits_client()).then_some(target),
            duration: kind.has_duration().then_some(quarter),
        }
    }
}

/// An upgrade that begins where a named fault would.
pub(crate) fn upgrade(release: &str, profile: &Profile) -> ScheduledFault {
    ScheduledFault::new(second_quarter(profile).0, FaultAction::Upgrade(release.to_owned()))
}

/// Its start and its length.
fn second_quarter(profile: &Profile) -> (Span, Span) {
    let phases = profile.phases.iter().enumerate().rev();
    let best = phases.max_by_key(|(_, phase)| (phase.measured, phase.model == Model::Open, phase.duration.0));
    let (index, quarter) = best.map_or_else(Default::default, |(index, phase)| (index, phase.duration.0 / 4));
    let start: Duration = profile.phases[..index].iter().map(|phase| phase.duration.0).sum();
    (Span(start + quarter), Span(quarter))
}
