//! Faults that are injected while the load runs.

use std::fmt;

use queuebench_testcontainers::{Degradation, DiskFault, LinkFault, Server};
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

use crate::units::Span;

mod scheduled;
mod table;

pub use scheduled::{FaultAction, ScheduledFault};

/// A fault on the timeline of every trial whose subject has such a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "table::FaultTable", into = "table::FaultTable")]
pub struct Fault {
    /// When it starts, counted from the start of the load, warm-up included.
    pub at: Span,
    /// The kind of fault.
    pub kind: FaultKind,
    /// The server that it hits. Defaults to all of the subject's servers.
    pub target: Option<FaultTarget>,
    /// How long until it is undone.
    pub duration: Option<Span>,
}

/// What a fault does to a server or a client. Serde reads and writes only the variant's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// SIGKILL; started again with its data after the duration.
    Kill,
    /// Frozen for the duration: connections stay open and nothing answers.
    Pause,
    /// Stopped gracefully and started again at once.
    Restart,
    /// Cut off from the other members of its cluster for the duration, in both directions; clients still reach
    /// it.
    Cut,
    /// The servers restart one at a time, each once all are in sync again.
    RollingRestart,
    /// Its messages to the other members are dropped, while theirs still reach it.
    CutOneWay,
    /// Its links to the other members are slow or lossy.
    SlowLink(#[serde(skip)] Degradation),
    /// Each flush takes this much longer.
    SlowDisk(#[serde(skip)] std::time::Duration),
    /// Writes and flushes hang.
    StalledDisk,
    /// No file can grow. The server is restarted afterwards.
    FullDisk,
    /// Writes and flushes fail. The server is restarted afterwards.
    FailingDisk,
    /// Killed, and its unflushed writes are lost.
    PowerCut,
    /// A power cut in which some of the unflushed sectors survive.
    TornPowerCut,
    /// An extra consumer joins the first group and is killed before it acknowledges the messages that it received.
    KillConsumer,
    /// An extra producer connects and is killed while it publishes.
    KillProducer,
}

impl FaultKind {
    /// The name used in profiles and records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Restart => "restart",
            Self::Cut => "cut",
            Self::RollingRestart => "rolling-restart",
            Self::CutOneWay => "cut-one-way",
            Self::SlowLink(_) => "slow-link",
            Self::SlowDisk(_) => "slow-disk",
            Self::StalledDisk => "stalled-disk",
            Self::FullDisk => "full-disk",
            Self::FailingDisk => "failing-disk",
            Self::PowerCut => "power-cut",
            Self::TornPowerCut => "torn-power-cut",
            Self::KillConsumer => "kill-consumer",
            Self::KillProducer => "kill-producer",
        }
    }

    #[doc(hidden)]
    pub fn of_links(self) -> Option<LinkFault> {
        match self {
            Self::Cut => Some(LinkFault::Cut),
            Self::CutOneWay => Some(LinkFault::CutOneWay),
            Self::SlowLink(link) => Some(LinkFault::Degraded(link)),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn of_disk(self) -> Option<DiskFault> {
        match self {
            Self::SlowDisk(delay) => Some(DiskFault::Slow(delay)),
            Self::StalledDisk => Some(DiskFault::Stalled),
            Self::FullDisk => Some(DiskFault::Full),
            Self::FailingDisk => Some(DiskFault::Failing),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn cuts_power(self) -> bool {
        matches!(self, Self::PowerCut | Self::TornPowerCut)
    }

    /// Whether a server ends and starts again, and so may come back without its data.
    #[doc(hidden)]
    pub fn can_wipe(self) -> bool {
        self.cuts_power()
            || matches!(self, Self::Kill | Self::Restart | Self::RollingRestart)
            || matches!(self, Self::StalledDisk | Self::FullDisk | Self::FailingDisk)
    }

    #[doc(hidden)]
    pub fn hits_client(self) -> bool {
        matches!(self, Self::KillConsumer | Self::KillProducer)
    }

    /// A restart takes as long as the server does, and a killed client stays dead. Other faults last as long as the
    /// profile says.
    #[doc(hidden)]
    pub fn has_duration(self) -> bool {
        !matches!(self, Self::Restart | Self::RollingRestart) && !self.hits_client()
    }
}

/// The target of a fault: a queue server by name, such as `nats` or `kafka`, or cluster members by role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    /// This server with all its replicas, also as a composite's child.
    Server(Server),
    /// A member or replica that does not lead.
    Follower,
    /// The member that leads a store or a cluster, or the server that leads the trial's first partition or queue.
    Leader,
    /// One member, chosen from the run's seed.
    Random,
    /// The largest minority of the members, including the leader.
    Minority,
    /// More than half of the members, followers first.
    Majority,
    /// Every member.
    All,
}

#[expect(non_upper_case_globals, reason = "these were variants")]
impl FaultTarget {
    /// The NATS server.
    pub const Nats: Self = Self::Server(Server::Nats);
    /// The Kafka broker.
    pub const Kafka: Self = Self::Server(Server::Kafka);
}

impl FaultTarget {
    const MEMBERS: [Self; 6] =
        [Self::Follower, Self::Leader, Self::Random, Self::Minority, Self::Majority, Self::All];

    /// The name used in profiles and records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Server(server) => server.name(),
            Self::Follower => "follower",
            Self::Leader => "leader",
            Self::Random => "random",
            Self::Minority => "minority",
            Self::Majority => "majority",
            Self::All => "all",
        }
    }
}

impl Serialize for FaultTarget {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for FaultTarget {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let servers = Server::ALL.into_iter().filter(|server| !server.has_members());
        let all = servers.map(Self::Server).chain(Self::MEMBERS);
        let word = String::deserialize(deserializer)?;
        let name = queuebench_queue::names::canonical(word.strip_prefix("cluster-").unwrap_or(&word));
        all.clone().find(|target| target.name() == name).ok_or_else(|| {
            let known = all.map(|target| format!("`{}`", target.name())).collect::<Vec<_>>().join(", ");
            D::Error::custom(format!("unknown variant `{word}`, expected one of {known}"))
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind.hits_client() {
            return f.write_str(self.kind.name());
        }
        write!(f, "{} {}", self.kind.name(), self.target.unwrap_or(FaultTarget::All).name())?;
        self.duration.map_or(Ok(()), |duration| write!(f, " for {duration}"))
    }
}

impl Fault {
    /// Whether it hits this server, regardless of which member leads.
    pub fn hits(&self, server: Server) -> bool {
        self.member().is_none() && self.victims(server, if server.has_members() { 3 } else { 1 }) > 0
    }

    /// How many of `count` such servers it hits. A single server counts as the leader and has no links.
    #[doc(hidden)]
    pub fn victims(&self, server: Server, count: usize) -> usize {
        match self.target.unwrap_or(FaultTarget::All) {
            _ if self.kind.hits_client() || count == 1 && self.kind.of_links().is_some() => 0,
            FaultTarget::Server(named) if named != server => 0,
            FaultTarget::Server(_) | FaultTarget::All => count,
            FaultTarget::Leader | FaultTarget::Random => 1,
            FaultTarget::Follower => usize::from(count > 1),
            FaultTarget::Minority => (count - 1) / 2,
            FaultTarget::Majority => count / 2 + 1,
        }
    }

    /// The member role that it targets, if it targets one.
    pub fn member(&self) -> Option<FaultTarget> {
        self.target.filter(|target| !matches!(target, FaultTarget::Server(_)))
    }

    /// Whether both faults could be active on the same server at the same time.
    fn overlaps(&self, other: &Self) -> bool {
        let end = |fault: &Self| fault.at.0 + fault.duration.map(|d| d.0).unwrap_or_default();
        // Faults on members may never overlap: the leader after the first fault is unknown, and each fault is measured
        // separately.
        let members = self.member().is_some() || other.member().is_some();
        let same = self.target.is_none() || other.target.is_none() || self.target == other.target || members;
        same && self.at.0 <= end(other) && other.at.0 <= end(self)
    }
}
