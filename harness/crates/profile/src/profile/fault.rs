//! Faults that are injected while the load runs.

use queuebench_testcontainers::{Degradation, DiskFault, LinkFault, Server};
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

mod scheduled;
mod table;

pub use scheduled::{FaultAction, ScheduledFault};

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

    /// Converts the kind to the form that a trial's record stores, which has no parameters.
    pub fn recorded(self) -> queuebench_model::FaultKind {
        use queuebench_model::FaultKind as Recorded;
        match self {
            Self::Kill => Recorded::Kill,
            Self::Pause => Recorded::Pause,
            Self::Restart => Recorded::Restart,
            Self::Cut => Recorded::Cut,
            Self::RollingRestart => Recorded::RollingRestart,
            Self::CutOneWay => Recorded::CutOneWay,
            Self::SlowLink(_) => Recorded::SlowLink,
            Self::SlowDisk(_) => Recorded::SlowDisk,
            Self::StalledDisk => Recorded::StalledDisk,
            Self::FullDisk => Recorded::FullDisk,
            Self::FailingDisk => Recorded::FailingDisk,
            Self::PowerCut => Recorded::PowerCut,
            Self::TornPowerCut => Recorded::TornPowerCut,
            Self::KillConsumer => Recorded::KillConsumer,
            Self::KillProducer => Recorded::KillProducer,
        }
    }

    /// What it does to the links between members, if anything.
    pub fn link_fault(self) -> Option<LinkFault> {
        match self {
            Self::Cut => Some(LinkFault::Cut),
            Self::CutOneWay => Some(LinkFault::CutOneWay),
            Self::SlowLink(link) => Some(LinkFault::Degraded(link)),
            _ => None,
        }
    }

    /// What it does to a running server's disk, if anything.
    pub fn disk_fault(self) -> Option<DiskFault> {
        match self {
            Self::SlowDisk(delay) => Some(DiskFault::Slow(delay)),
            Self::StalledDisk => Some(DiskFault::Stalled),
            Self::FullDisk => Some(DiskFault::Full),
            Self::FailingDisk => Some(DiskFault::Failing),
            _ => None,
        }
    }

    /// Whether the server's unflushed writes are lost.
    pub fn cuts_power(self) -> bool {
        matches!(self, Self::PowerCut | Self::TornPowerCut)
    }

    /// Whether it hits a client and no server.
    pub fn hits_client(self) -> bool {
        matches!(self, Self::KillConsumer | Self::KillProducer)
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
        // The members of a store are named by their role, and the servers of a queue by their kind.
        let brokers = Server::ALL.into_iter().filter(|server| !server.has_members());
        let targets: Vec<Self> = brokers.map(Self::Server).chain(Self::MEMBERS).collect();

        let word = String::deserialize(deserializer)?;
        // `canonical` resolves other spellings of a server's name, such as `PG` for `postgres`.
        let name = queuebench_queue::names::canonical(word.strip_prefix("cluster-").unwrap_or(&word));
        if let Some(target) = targets.iter().find(|target| target.name() == name) {
            return Ok(*target);
        }
        let known: Vec<_> = targets.iter().map(|target| format!("`{}`", target.name())).collect();
        Err(D::Error::custom(format!("unknown variant `{word}`, expected one of {}", known.join(", "))))
    }
}

#[cfg(test)]
mod tests {
    use crate::profile::Profile;

    const LOAD: &str = "name = 'p'\nworkload.payload = '128B'\n\
                        phase = [{ name = 'a', model = 'open', rate = '1/s', duration = '9s' }]";

    fn parse(faults: &str) -> Result<Profile, String> {
        Profile::parse(&format!("{LOAD}\nfault = [{faults}]"), "p.toml").map_err(|error| error.to_string())
    }

    #[test]
    fn upgrades_and_children_reach_a_shard() {
        let profile = parse(
            "{ at = '1s', kind = 'Upgrade', version = '2.12.1', server_settings.jetstream.strict = false }, \
             { at = '3s', kind = 'kill', duration = '1s', child = 'old' }, \
             { at = '3s', kind = 'kill', duration = '1s', child = 'new' }",
        )
        .unwrap();
        let copy: Profile = serde_json::from_value(serde_json::json!(profile)).unwrap();
        let shown: Vec<_> = copy.faults.iter().map(ToString::to_string).collect();
        assert_eq!(
            shown,
            ["upgrade to 2.12.1", "kill all for 1s in the child old", "kill all for 1s in the child new"]
        );
        assert_eq!(copy.faults[0].server_settings.as_ref().unwrap()["jetstream.strict"], "false");
    }

    #[test]
    fn a_wrong_key_of_an_upgrade_is_named() {
        for (keys, wanted) in [
            ("kind = 'upgrade'", "needs a `version`"),
            ("kind = 'upgrde'", "did you mean `upgrade`"),
            ("kind = 'restart', version = '1.2.3'", "`version` goes with upgrade"),
            ("kind = 'upgrade', version = '1.2.3', target = 'leader'", "all members"),
            ("kind = 'upgrade', version = '1.2.3', duration = '1s'", "does not apply"),
            ("kind = 'restart', server_settings = {}", "`server_settings` goes with upgrade"),
            (
                "kind = 'upgrade', version = '1.2.3', server_settings.a = [1]",
                "a number, a switch or a string",
            ),
            ("kind = 'kill-consumer', child = 'old'", "no `child`"),
        ] {
            let error = parse(&format!("{{ at = '1s', {keys} }}")).unwrap_err();
            assert!(error.contains(wanted), "{keys}: {error}");
        }
    }
}
