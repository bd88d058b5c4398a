//! A fault of a profile, and what it does to which servers.

use std::collections::BTreeMap;
use std::fmt;

use queuebench_testcontainers::{DiskFault, LinkFault, Server};
use serde::{Deserialize, Serialize};

use super::{FaultKind, FaultTarget, table};
use crate::units::Span;

/// A `[[fault]]` of a profile, with all its keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "table::FaultTable", into = "table::FaultTable")]
#[non_exhaustive]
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
    /// For an upgrade, the server's settings from then on. They replace the subject's `server_settings`.
    pub server_settings: Option<BTreeMap<String, String>>,
}

/// What a fault does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

    /// `None` for an upgrade, and for a test's own fault.
    #[doc(hidden)]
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
        Self { at, action, target: None, duration: None, child: None, server_settings: None }
    }

    /// The release that it changes to, if it is an upgrade.
    #[doc(hidden)]
    pub fn release(&self) -> Option<&str> {
        match &self.action {
            FaultAction::Upgrade(release) => Some(release),
            FaultAction::Basic(_) | FaultAction::Own(_) => None,
        }
    }
}

#[doc(hidden)]
impl ScheduledFault {
    pub fn is(&self, kind: FaultKind) -> bool {
        self.action.basic_kind() == Some(kind)
    }

    /// Whether it is a function of a load test. The run knows neither what that hits nor how long it takes.
    pub fn is_own(&self) -> bool {
        matches!(self.action, FaultAction::Own(_))
    }

    /// Whether one member after the other stops and starts again.
    pub fn is_rolling(&self) -> bool {
        self.release().is_some() || self.is(FaultKind::RollingRestart)
    }

    pub fn hits_client(&self) -> bool {
        self.action.basic_kind().is_some_and(FaultKind::hits_client)
    }

    pub fn cuts_power(&self) -> bool {
        self.action.basic_kind().is_some_and(FaultKind::cuts_power)
    }

    pub fn of_links(&self) -> Option<LinkFault> {
        self.action.basic_kind()?.of_links()
    }

    pub fn of_disk(&self) -> Option<DiskFault> {
        self.action.basic_kind()?.of_disk()
    }

    /// Whether a server ends and starts again, and so may come back without its data.
    pub fn can_wipe(&self) -> bool {
        use FaultKind::{FailingDisk, FullDisk, Kill, Restart, StalledDisk};
        self.is_rolling()
            || self.cuts_power()
            || matches!(self.action.basic_kind(), Some(Kill | Restart | StalledDisk | FullDisk | FailingDisk))
    }

    /// A restart takes as long as the server does, and a killed client stays dead. Other faults last as long as the
    /// profile says.
    pub fn has_duration(&self) -> bool {
        !self.is(FaultKind::Restart) && !self.is_rolling() && !self.hits_client() && !self.is_own()
    }

    /// The role of the members that it targets, if it targets one.
    pub fn member(&self) -> Option<FaultTarget> {
        self.target.filter(|target| !matches!(target, FaultTarget::Server(_)))
    }

    /// How many of `count` servers it hits. `child` is their name, if they belong to a child of a composite. A single
    /// server counts as the leader and has no links.
    pub fn victims(&self, server: Server, count: usize, child: Option<&str>) -> usize {
        let is_of_other_child = self.child.is_some() && self.child.as_deref() != child;
        let is_of_other_server = self.release().is_some_and(|release| !server.takes_release(release));
        let lacks_links = count == 1 && self.of_links().is_some();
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
            return false;
        }
        let end = |fault: &Self| fault.at.0 + fault.duration.map(|span| span.0).unwrap_or_default();
        let hit_other_children = self.child.is_some() && other.child.is_some() && self.child != other.child;
        // Faults on members may never overlap: the leader after the first fault is unknown, and each fault is measured
        // separately.
        let members = self.member().is_some() || other.member().is_some();
        let same = self.target.is_none() || other.target.is_none() || self.target == other.target || members;
        !hit_other_children && same && self.at.0 <= end(other) && other.at.0 <= end(self)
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
        match &self.child {
            Some(child) => write!(f, " in the child {child}"),
            None => Ok(()),
        }
    }
}
