//! A fault of a profile, and what it does to which servers.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use queuebench_messages::units::Span;
use queuebench_testcontainers::{DiskFault, LinkFault, Server};
use serde::{Deserialize, Serialize};

use super::{FaultKind, FaultTarget, table};

/// A `[[fault]]` of a profile, with all its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "table::FaultTable", into = "table::FaultTable")]
pub struct ScheduledFault {
    /// When it starts, counted from the start of the load, warm-up included.
    pub at: Span,
    /// What it does.
    pub action: FaultAction,
    /// The server that it hits. Defaults to all of the subject's servers.
    pub target: Option<FaultTarget>,
    /// How long until it is undone.
    pub duration: Option<Span>,
    /// The child of a composite whose servers it hits. Defaults to all children.
    pub child: Option<String>,
    /// The one of several workloads whose client it kills. Defaults to all that can get the fault.
    pub workload: Option<String>,
    /// For an upgrade, the server's settings from then on. They replace the subject's `server_settings`.
    pub server_settings: Option<BTreeMap<String, String>>,
}

/// What a fault does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// It breaks a server or a client in this way.
    Basic(FaultKind),
    /// One member after the other stops, and starts on its data as this release: `2.12.1`, `valkey` or `valkey@9.1`.
    Upgrade(String),
    /// A function of a load test, by the name that `LoadTest::fault_with` gave it.
    Own(String),
}

impl FaultAction {
    pub(super) const UPGRADE: &str = "upgrade";
    pub(super) const OWN: &str = "own";

    /// The name used in profiles.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Basic(kind) => kind.name(),
            Self::Upgrade(_) => Self::UPGRADE,
            Self::Own(_) => Self::OWN,
        }
    }

    /// Returns the kind of a basic fault, or `None` for an upgrade or a load test's own fault.
    pub fn basic_kind(&self) -> Option<FaultKind> {
        match self {
            Self::Basic(kind) => Some(*kind),
            Self::Upgrade(_) | Self::Own(_) => None,
        }
    }
}

impl ScheduledFault {
    /// A fault that hits all of a subject's servers, and has no duration yet.
    pub fn new(at: Span, action: FaultAction) -> Self {
        Self { at, action, target: None, duration: None, child: None, workload: None, server_settings: None }
    }

    /// The release that it changes to, if it is an upgrade.
    pub fn release(&self) -> Option<&str> {
        match &self.action {
            FaultAction::Upgrade(release) => Some(release),
            FaultAction::Basic(_) | FaultAction::Own(_) => None,
        }
    }

    /// Whether it is of this kind, with the same parameters.
    pub fn is(&self, kind: FaultKind) -> bool {
        self.action.basic_kind() == Some(kind)
    }

    /// Whether it is a function of a load test. The run knows neither what that hits nor how long it takes.
    pub fn is_own(&self) -> bool {
        matches!(self.action, FaultAction::Own(_))
    }

    /// Whether one member after the other stops and starts again.
    pub(crate) fn is_rolling(&self) -> bool {
        self.release().is_some() || self.is(FaultKind::RollingRestart)
    }

    /// Whether it hits a client and no server.
    pub fn hits_client(&self) -> bool {
        self.action.basic_kind().is_some_and(FaultKind::hits_client)
    }

    /// Whether the server's unflushed writes are lost.
    pub fn cuts_power(&self) -> bool {
        self.action.basic_kind().is_some_and(FaultKind::cuts_power)
    }

    /// What it does to the links between members, if anything.
    pub fn link_fault(&self) -> Option<LinkFault> {
        self.action.basic_kind()?.link_fault()
    }

    /// What it does to a running server's disk, if anything.
    pub fn disk_fault(&self) -> Option<DiskFault> {
        self.action.basic_kind()?.disk_fault()
    }

    /// Whether the fault needs proxies between the members. Every fault of links does, except the cut of a single
    /// member: disconnecting its container from the network is enough for that.
    pub(in crate::profile) fn needs_proxies(&self) -> bool {
        if self.is(FaultKind::Cut) {
            matches!(self.target, Some(FaultTarget::Minority | FaultTarget::Majority))
        } else {
            self.link_fault().is_some()
        }
    }

    /// Whether the fault makes a server stop and start again, so that it may come back without its data.
    pub fn can_wipe(&self) -> bool {
        use FaultKind::{FailingDisk, FullDisk, Kill, Restart, StalledDisk};
        self.is_rolling()
            || self.cuts_power()
            || matches!(self.action.basic_kind(), Some(Kill | Restart | StalledDisk | FullDisk | FailingDisk))
    }

    /// Whether this kind of fault takes a `duration` in the profile. A restart or an upgrade takes as long as the
    /// servers do, a killed client stays dead, and a load test's own fault lasts as long as its function.
    pub fn has_duration(&self) -> bool {
        !self.is(FaultKind::Restart) && !self.is_rolling() && !self.hits_client() && !self.is_own()
    }

    /// Returns the target if it chooses members by role, such as `leader`. Returns `None` if it names a server or is
    /// not set.
    pub fn member(&self) -> Option<FaultTarget> {
        self.target.filter(|target| !matches!(target, FaultTarget::Server(_)))
    }

    /// Returns how many of the `count` instances of `server` this fault hits. If they belong to a child of a composite
    /// subject, `child` is that child's name. A lone instance counts as the leader, and has no links to break.
    pub fn victims(&self, server: Server, count: usize, child: Option<&str>) -> usize {
        let is_of_other_child = self.child.is_some() && self.child.as_deref() != child;
        let is_of_other_server = self.release().is_some_and(|release| !server.takes_release(release));
        let lacks_links = count == 1 && self.link_fault().is_some();
        if is_of_other_child || is_of_other_server || lacks_links || self.hits_client() || self.is_own() {
            return 0;
        }
        match self.target.unwrap_or(FaultTarget::All) {
            FaultTarget::Server(named) if named != server => 0,
            FaultTarget::Server(_) | FaultTarget::All => count,
            FaultTarget::Leader | FaultTarget::Random => 1,
            FaultTarget::Follower => usize::from(count > 1),
            FaultTarget::Minority => (count - 1) / 2,
            FaultTarget::Majority => count / 2 + 1,
        }
    }

    /// Whether both faults could be active on the same server at the same time.
    pub(in crate::profile) fn overlaps(&self, other: &Self) -> bool {
        if self.is_own() || other.is_own() {
            // Nothing is known of what a load test's own fault hits, or for how long, so it is not checked.
            return false;
        }
        let hit_different_children =
            self.child.is_some() && other.child.is_some() && self.child != other.child;
        // Only faults that name their servers are known to be apart. After a fault on a member, the leader is unknown.
        let hit_different_servers = match (self.target, other.target) {
            (Some(FaultTarget::Server(own)), Some(FaultTarget::Server(others))) => own != others,
            _ => false,
        };
        let share_time = self.at.0 <= other.planned_end() && other.at.0 <= self.planned_end();
        share_time && !hit_different_children && !hit_different_servers
    }

    /// When it is undone, counted from the start of the load. For a fault without a duration, that is its start.
    fn planned_end(&self) -> Duration {
        self.at.0 + self.duration.map(|span| span.0).unwrap_or_default()
    }
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.action, self.target) {
            (FaultAction::Basic(kind), _) if kind.hits_client() => f.write_str(kind.name())?,
            (FaultAction::Basic(kind), target) => {
                write!(f, "{} {}", kind.name(), target.unwrap_or(FaultTarget::All).name())?;
                if let Some(duration) = self.duration {
                    write!(f, " for {duration}")?;
                }
            }
            (FaultAction::Upgrade(release), Some(FaultTarget::Server(server))) => {
                write!(f, "upgrade {server} to {release}")?;
            }
            (FaultAction::Upgrade(release), _) => write!(f, "upgrade to {release}")?,
            (FaultAction::Own(name), _) => f.write_str(name)?,
        }
        if let Some(workload) = &self.workload {
            write!(f, " of {workload}")?;
        }
        match &self.child {
            Some(child) => write!(f, " in the child {child}"),
            None => Ok(()),
        }
    }
}
