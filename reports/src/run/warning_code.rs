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
            #[doc(hidden)]
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$variant => $meaning.trim(),)*
                }
            }
        }
    };
}

// The first sixteen have the most serious first. A new code goes last, so that the released ones keep their numbers.
warning_codes! {
    /// The run ended early, or a part of it failed.
    Partial: "partial", "Incomplete";
    /// A promise was broken.
    DeliveryViolated: "delivery-violated", "Broken promise";
    /// The subjects have different durability classes.
    DurabilityDiffers: "durability-differs", "Not the same promise";
    /// Subjects were started in different ways.
    ProvisionerDiffers: "provisioner-differs", "Not started the same way";
    /// A subject has fewer trials than a confidence interval needs.
    TooFewTrials: "too-few-trials", "Too few trials";
    /// The harness, not the subject, was the limit.
    GeneratorLimited: "generator-limited", "Limited by the harness";
    /// The subject did not keep up: its backlog grew before the acknowledgement, or messages were never sent.
    OfferedRateNotReached: "offered-rate-not-reached", "Did not keep up";
    /// Trials of one subject differ widely.
    UnstableTrials: "unstable-trials", "Trials disagree";
    /// A hypervisor gave much of the machine's CPU time to others.
    CpuStolen: "cpu-stolen", "Stolen CPU time";
    /// Consumers were still waiting when the deadline passed.
    DrainDeadlinePassed: "drain-deadline-passed", "Missing messages may only be late";
    /// Messages were rejected or stayed without an answer.
    ErrorsSeen: "errors-seen", "Rejected or unanswered requests";
    /// The latencies of a closed phase depend on the number in flight.
    ClosedModelPercentiles: "closed-model-percentiles", "Latency at full load";
    /// Subject and harness share few cores.
    CoresShared: "cores-shared", "Shared cores";
    /// CPU and memory of the subject could not be observed.
    SubjectUnobserved: "subject-unobserved", "Cost unknown";
    /// CPU and memory contain the harness's.
    EmbeddedResources: "embedded-resources", "Cost includes the harness";
    /// Something else kept the machine busy.
    MachineBusy: "machine-busy", "Busy machine";
    /// The run proves neither that a subject kept its promise nor that it broke it.
    NotVerified: "not-verified", "Not verified";
    /// The consumer lag kept growing, so later messages waited longer.
    ConsumersFellBehind: "consumers-fell-behind", "Consumers fell behind";
    /// The machine was disturbed during some trials.
    DisturbedTrials: "disturbed-trials", "Disturbed trials";
    /// Other processes used much of the CPU.
    OtherProcesses: "other-processes", "Other processes";
    /// The median trial hides stalls that reach the p95.
    Stalls: "stalls", "Stalls";
    /// The median trial hides stalls that reach the p99.
    RareStalls: "rare-stalls", "Rare stalls";
    /// A server had not settled when its warm-up ended.
    NotWarm: "not-warm", "Not warm";
    /// The time for trials ran out before every comparison was decided.
    BudgetSpent: "budget-spent", "Budget spent";
    /// More trials may change the answer. A report derives this from the comparisons, so no record has it.
    NotDecided: "not-decided", "Not decided";
    /// A trial gave no result.
    TrialFailed: "trial-failed", "Trial failed";
    /// A subject that the user expects was skipped.
    Skipped: "skipped", "Skipped";
    /// A client or a trial had a remark on one subject.
    Subject: "subject", "Notes on subjects";
    /// A subject broke its promise in the search for headroom.
    BrokenAboveTheLoad: "broken-above-the-load", "Broken above the load";
    /// The history of a store is not linearizable.
    ConsistencyViolated: "consistency-violated", "Consistency violated";
    /// The history of a store could not be decided.
    ConsistencyUndecided: "consistency-undecided", "Consistency undecided";
    /// A fault of the profile could not hit this subject.
    FaultNotApplied: "fault-not-applied", "Fault not applied";
    /// The servers kept their data on a file system in user space.
    SimulatedDisk: "simulated-disk", "Simulated disk";
    /// The servers kept their data in memory, where an fsync costs nothing.
    DataInMemory: "data-in-memory", "Data in memory";
    /// The durability class is the user's word, since the server does not show it.
    DurabilityStated: "durability-stated", "Durability stated";
    /// A policy of the server may drop messages.
    ServerPolicy: "server-policy", "Server policy";
    /// A setting or the state of a given server may affect the figures.
    ServerCaution: "server-caution", "Server caution";
    /// Another run has left names on a given server.
    Leftovers: "leftovers", "Leftovers";
    /// A server ran as a native process, because its container failed.
    ContainerFailed: "container-failed", "Container failed";
    /// Several subjects used one server, so its memory is not that of one.
    MemoryShared: "memory-shared", "Memory shared";
    /// The load ran on the cores of a server that has `cores`.
    TooFewCores: "too-few-cores", "Too few cores";
    /// The load passed through a port that the container engine published.
    PublishedPorts: "published-ports", "Published ports";
    /// The baseline was paced otherwise, which changes latency and CPU per message.
    PacedOtherwise: "paced-otherwise", "Baseline paced otherwise";
    /// The harness was built without optimisation.
    UnoptimisedBuild: "unoptimised-build", "Unoptimised build";
    /// The trials ran in the caller's process.
    SharedProcess: "shared-process", "Shared process";
    /// The caller's runtime had its clock paused.
    PausedClock: "paused-clock", "Paused clock";
    /// A handler worked on each message.
    Handler: "handler", "Handler";
    /// The caller made the bodies of the messages.
    OwnBodies: "own-bodies", "Own bodies";
    /// A subject can be loaded from one process only.
    OneShardOnly: "one-shard-only", "One shard only";
    /// The merged shards did not start together.
    ShardsApart: "shards-apart", "Shards apart";
    /// The merged shards record neither their plan nor their start.
    ShardsUnchecked: "shards-unchecked", "Shards unchecked";
    /// The merged shards differ in a setting.
    ShardSettingsDiffer: "shard-settings-differ", "Shard settings differ";
    /// A window of merged shards has the highest percentile of any shard.
    WindowPercentilesAreUpperBounds: "window-percentiles-are-upper-bounds", "Window percentiles are upper bounds";
    /// End-to-end latencies are as uncertain as the offsets between the shards' clocks.
    ClockUncertainty: "clock-uncertainty", "Clock uncertainty";
    /// End-to-end latency covers only the messages that one shard both sent and received.
    OwnMessagesTimed: "own-messages-timed", "Own messages timed";
    /// The offsets between the shards' clocks are less certain than `--clock-tolerance` asks.
    ClockToleranceExceeded: "clock-tolerance-exceeded", "Clock tolerance exceeded";
    /// The record's `calibration` is from a short measurement.
    ShortCalibration: "short-calibration", "Short calibration";
    /// The load waited for over a second between two phases, so the later one took over no backlog.
    LoadWaited: "load-waited", "The load waited";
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

    /// Whether the warning can limit the comparison itself.
    pub fn limits_comparison(self) -> bool {
        self <= Self::DrainDeadlinePassed || self == Self::MachineBusy
    }

    /// Whether the warning follows from the trials alone. Only the runner can know the others.
    pub(crate) fn is_derived(self) -> bool {
        Self::ALL.contains(&self)
            || matches!(
                self,
                Self::NotVerified | Self::ConsumersFellBehind | Self::DisturbedTrials | Self::LoadWaited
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
