//! The code of every warning that a record can have.

use std::{fmt, str::FromStr};

/// Declares each code once: its meaning, its variant, its spelling in the record, and its heading.
macro_rules! warning_codes {
    ($(#[doc = $meaning:literal] $variant:ident: $code:literal, $title:literal;)*) => {
        /// The stable code of a [`Warning`](crate::record::Warning).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum WarningCode {
            $(#[doc = $meaning] $variant,)*
        }

        impl WarningCode {
            /// Every code.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$variant),*].into_iter()
            }

            /// As written in the record.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// A heading of a few words.
            pub fn title(self) -> &'static str {
                match self {
                    $(Self::$variant => $title,)*
                }
            }

            /// Its sentence in the manual.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$variant => $meaning.trim(),)*
                }
            }
        }
    };
}

// The first sixteen have the most serious first.
warning_codes! {
    /// The run ended early, or a part of it failed.
    Partial: "partial", "Incomplete";
    /// A system lost, repeated, altered or reordered messages, and its guarantee does not allow that.
    DeliveryViolated: "delivery-violated", "Broken guarantee";
    /// The systems have different durability classes.
    DurabilityDiffers: "durability-differs", "Different durability";
    /// Some servers ran in containers and others did not, which can change their speed.
    ProvisionerDiffers: "provisioner-differs", "Not started the same way";
    /// A system has fewer trials than a confidence interval needs.
    TooFewTrials: "too-few-trials", "Too few trials";
    /// queuebench itself could not send or receive fast enough, so the system may be faster than its figures.
    GeneratorLimited: "generator-limited", "Limited by queuebench";
    /// The system acknowledged messages more slowly than they were due.
    OfferedRateNotReached: "offered-rate-not-reached", "Did not keep up";
    /// Trials of one system differ widely.
    UnstableTrials: "unstable-trials", "Trials disagree";
    /// A hypervisor gave much of the machine's CPU time to others.
    CpuStolen: "cpu-stolen", "Stolen CPU time";
    /// Messages were still missing when `drain_deadline` passed. They may have been late, and not lost.
    DrainDeadlinePassed: "drain-deadline-passed", "Missing messages may only be late";
    /// Messages were rejected or got no response.
    ErrorsSeen: "errors-seen", "Rejected or unanswered requests";
    /// The latencies of a closed phase depend on the number in flight. Read latencies from an open phase instead.
    ClosedModelPercentiles: "closed-model-percentiles", "Latency at full load";
    /// The servers and queuebench share fewer than four cores. Expect more speed where each has its own.
    CoresShared: "cores-shared", "Shared cores";
    /// CPU and memory of the system could not be observed.
    SubjectUnobserved: "subject-unobserved", "CPU and memory not measured";
    /// The system runs in the process of queuebench, so its CPU time and memory include those of queuebench.
    EmbeddedResources: "embedded-resources", "Cost includes queuebench";
    /// Something else kept the machine busy.
    MachineBusy: "machine-busy", "Busy machine";
    /// The run proves neither that a system kept its guarantee nor that it broke it.
    NotVerified: "not-verified", "Not verified";
    /// The consumer lag kept growing, so later messages waited longer.
    ConsumersFellBehind: "consumers-fell-behind", "Consumers fell behind";
    /// Other work on the machine disturbed some trials.
    DisturbedTrials: "disturbed-trials", "Disturbed trials";
    /// Other processes used much of the CPU.
    OtherProcesses: "other-processes", "Other processes";
    /// Some trials had stalls. The p95 of all messages is therefore well above that of the median trial.
    Stalls: "stalls", "Stalls";
    /// Some trials had stalls. The p99 of all messages is therefore well above that of the median trial.
    RareStalls: "rare-stalls", "Rare stalls";
    /// A server's speed was still changing when its warm-up ended.
    NotWarm: "not-warm", "Not warm";
    /// The time for trials ran out before every comparison was decided.
    BudgetSpent: "budget-spent", "Budget spent";
    /// More trials may change the result. A report derives this from the comparisons, so no record has it.
    NotDecided: "not-decided", "Inconclusive";
    /// A trial gave no result.
    TrialFailed: "trial-failed", "Trial failed";
    /// A system could not start, so the run left it out.
    Skipped: "skipped", "Skipped";
    /// A remark on one system that fits no other code. The warning's text has the details.
    Subject: "subject", "Notes on systems";
    /// A system broke its guarantee at a rate above yours, while the run searched for its headroom.
    BrokenAboveTheLoad: "broken-above-the-load", "Broken above the load";
    /// The history of a store is not linearizable.
    ConsistencyViolated: "consistency-violated", "Consistency violated";
    /// The check could not tell whether a store's history is linearizable.
    ConsistencyUndecided: "consistency-undecided", "Consistency undecided";
    /// A fault of the profile could not hit this system.
    FaultNotApplied: "fault-not-applied", "Fault not applied";
    /// The servers' data was on queuebench's FUSE file system for disk faults, which is slower than a real disk.
    SimulatedDisk: "simulated-disk", "Simulated disk";
    /// The servers' data folder was in memory, where a flush costs nothing.
    DataInMemory: "data-in-memory", "Data in memory";
    /// The server does not show its durability, so the run took the class that you stated.
    DurabilityStated: "durability-stated", "Durability stated";
    /// A policy of the server, such as a limit on the length of a queue, may drop messages.
    ServerPolicy: "server-policy", "Server policy";
    /// A setting or the state of a server that you gave with `--at` may affect the figures.
    ServerCaution: "server-caution", "Server caution";
    /// A server that you gave with `--at` may still have queues or keys of another run.
    Leftovers: "leftovers", "Leftovers";
    /// A server ran as a native process, because its container failed.
    ContainerFailed: "container-failed", "Container failed";
    /// Several systems used one server, so each one's memory includes that of the others.
    MemoryShared: "memory-shared", "Memory shared";
    /// The machine has too few cores, so the load ran on those that `cores` had set aside for a server.
    TooFewCores: "too-few-cores", "Too few cores";
    /// The load passed through a port that the container engine published, which adds latency.
    PublishedPorts: "published-ports", "Published ports";
    /// The baseline had another `pacing` or `pacing_slack`. Both change latency and CPU per message.
    PacedOtherwise: "paced-otherwise", "Baseline paced otherwise";
    /// queuebench was built without optimisation.
    UnoptimisedBuild: "unoptimised-build", "Unoptimised build";
    /// A load test ran its trials in your test's process, and not in fresh processes.
    SharedProcess: "shared-process", "Shared process";
    /// Your test had paused tokio's clock, so its latencies are too short.
    PausedClock: "paused-clock", "Paused clock";
    /// Your handler ran for each message, so end-to-end latency includes its time.
    Handler: "handler", "Handler";
    /// Your test made the bodies of the messages, so `payload` did not set their size.
    OwnBodies: "own-bodies", "Own bodies";
    /// In a run of an earlier version, a system had one shard where several were asked for.
    OneShardOnly: "one-shard-only", "One shard only";
    /// The merged shards did not start together.
    ShardsApart: "shards-apart", "Shards apart";
    /// The merged shards record neither their plan nor their start.
    ShardsUnchecked: "shards-unchecked", "Shards unchecked";
    /// The merged shards differ in a setting.
    ShardSettingsDiffer: "shard-settings-differ", "Shard settings differ";
    /// In a chart over time, each percentile is the highest of any shard. The true one may be lower.
    WindowPercentilesAreUpperBounds: "window-percentiles-are-upper-bounds", "Window percentiles are upper bounds";
    /// End-to-end latencies are as uncertain as the offsets between the shards' clocks.
    ClockUncertainty: "clock-uncertainty", "Clock uncertainty";
    /// In a run of an earlier version, end-to-end latency covers only the messages that one shard both sent and received.
    OwnMessagesTimed: "own-messages-timed", "Own messages timed";
    /// The offsets between the shards' clocks are less certain than `--clock-tolerance` asks.
    ClockToleranceExceeded: "clock-tolerance-exceeded", "Clock tolerance exceeded";
    /// queuebench measured its own delay and CPU cost only briefly, so the record's `calibration` is rough.
    ShortCalibration: "short-calibration", "Short calibration";
    /// The load paused for over a second between two phases, so the later phase inherited less backlog, or none.
    LoadWaited: "load-waited", "The load waited";
    /// A phase played a series in less than its real time, and a system had a backlog, which would be larger in real time.
    TimeShrunk: "time-shrunk", "Shrunken time";
    /// Your test ran side by side with other load tests, so its latencies and rates depend on them.
    SideBySide: "side-by-side", "Side by side";
    /// The operating system or a sandbox hid some costs, the threads of queuebench, or other work on the machine. The text names them.
    NotWatched: "not-watched", "Not observable";
    /// A container engine in a virtual machine had the server's data on a shared folder, where a flush may not reach the disk.
    SharedFolder: "shared-folder", "Flushes unproven";
}

impl WarningCode {
    /// The first 16 codes, the most serious first. [`all`](Self::all) lists every one.
    pub const ALL: [Self; 16] = [
        Self::Partial,
        Self::DeliveryViolated,
        Self::DurabilityDiffers,
        Self::ProvisionerDiffers,
        Self::TooFewTrials,
        Self::GeneratorLimited,
        Self::OfferedRateNotReached,
        Self::UnstableTrials,
        Self::CpuStolen,
        Self::DrainDeadlinePassed,
        Self::ErrorsSeen,
        Self::ClosedModelPercentiles,
        Self::CoresShared,
        Self::SubjectUnobserved,
        Self::EmbeddedResources,
        Self::MachineBusy,
    ];

    /// Whether the warning follows from the trials alone. Only the runner can know the others.
    pub(crate) fn is_derived(self) -> bool {
        Self::ALL.contains(&self)
            || matches!(
                self,
                Self::NotVerified
                    | Self::ConsumersFellBehind
                    | Self::DisturbedTrials
                    | Self::LoadWaited
                    | Self::NotWatched
                    | Self::TimeShrunk
            )
    }
}

impl fmt::Display for WarningCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for WarningCode {
    type Err = ();

    fn from_str(code: &str) -> Result<Self, ()> {
        Self::all().find(|known| known.as_str() == code).ok_or(())
    }
}
