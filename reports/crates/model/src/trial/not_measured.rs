//! What a trial could not measure, and why.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Something that a trial watches beside its messages. Without another owner in its name, it is the subject's or the machine's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Gauge {
    Cpu,
    Memory,
    DiskWrites,
    NetworkBytes,
    /// The CPU time and memory of a user's program.
    ProgramUsage,
    /// The CPU time of each thread, which shows a bottleneck.
    HarnessThreads,
    /// The CPU time of each window. That of a phase comes from the process's own clock.
    HarnessCpuSeries,
    HarnessMemory,
    HarnessDiskWrites,
    HarnessNetworkBytes,
    OtherProcesses,
    StolenTime,
    Hiccups,
}

impl Gauge {
    pub const OF_SUBJECT: [Self; 4] = [Self::Cpu, Self::Memory, Self::DiskWrites, Self::NetworkBytes];
}

/// Why a gauge has no figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    /// The operating system or a sandbox does not show it.
    System,
    Permission,
    /// The subject runs in the process of the harness.
    Embedded,
    /// The subject's processes are not known, as those of a given server or in a virtual machine.
    Unseen,
    OwnNetwork,
    NoDevice,
    SharedDisk,
    /// The subject has worked for other workloads at the same time.
    OtherWorkloads,
}

impl Obstacle {
    /// A clause about a subject's figure.
    pub fn words(self) -> &'static str {
        match self {
            Self::System => "the operating system does not show it",
            Self::Permission => "this user may not read it",
            Self::Embedded => "the system runs in the process of queuebench",
            Self::Unseen => "the system's processes cannot be seen from here",
            Self::OwnNetwork => "the system has a network of its own",
            Self::NoDevice => "no block device is known under the system's data",
            Self::SharedDisk => "other processes wrote or deleted much on the same disk",
            Self::OtherWorkloads => "the system has worked for other workloads too",
        }
    }
}

/// The gauges that have no figure for a trial, or for one of its phases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NotMeasured(BTreeMap<Gauge, Obstacle>);

impl NotMeasured {
    /// The first obstacle of a gauge stays.
    pub fn add(&mut self, gauge: Gauge, obstacle: Obstacle) {
        self.0.entry(gauge).or_insert(obstacle);
    }

    pub fn obstacle(&self, gauge: Gauge) -> Option<Obstacle> {
        self.0.get(&gauge).copied()
    }

    pub fn has(&self, gauge: Gauge) -> bool {
        self.0.contains_key(&gauge)
    }

    pub fn each(&self) -> impl Iterator<Item = (Gauge, Obstacle)> {
        self.0.iter().map(|(gauge, obstacle)| (*gauge, *obstacle))
    }

    /// Adds another shard's. One shard that sees the subject sees all of it, but a sum needs every shard.
    pub(super) fn absorb(&mut self, shard: &Self) {
        self.0.retain(|gauge, _| !Gauge::OF_SUBJECT.contains(gauge) || shard.has(*gauge));
        for (gauge, obstacle) in shard.each().filter(|(gauge, _)| !Gauge::OF_SUBJECT.contains(gauge)) {
            self.add(gauge, obstacle);
        }
    }
}
