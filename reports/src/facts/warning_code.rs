//! Warning codes, in order of severity.

use std::{fmt, str::FromStr};

/// Stable codes of the warnings that [`summarize`](crate::conclusion::summarize) finds, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum WarningCode {
    /// The run ended early, or a part of it failed.
    Partial,
    /// A promise was broken.
    DeliveryViolated,
    /// The subjects have different durability classes.
    DurabilityDiffers,
    /// Subjects were started in different ways.
    ProvisionerDiffers,
    /// Fewer trials than an interval needs.
    TooFewTrials,
    /// The harness, not the subject, was the limit.
    GeneratorLimited,
    /// The subject did not keep up with the plan.
    OfferedRateNotReached,
    /// Trials of one subject differ widely.
    UnstableTrials,
    /// A hypervisor gave much of the machine's CPU time to others.
    CpuStolen,
    /// Consumers were still waiting when the deadline passed.
    DrainDeadlinePassed,
    /// Messages were rejected or stayed without an answer.
    ErrorsSeen,
    /// Percentiles of a closed phase.
    ClosedModelPercentiles,
    /// Subject and harness share few cores.
    CoresShared,
    /// CPU and memory of the subject could not be observed.
    SubjectUnobserved,
    /// CPU and memory contain the harness's.
    EmbeddedResources,
    /// Something else kept the machine busy.
    MachineBusy,
}

impl WarningCode {
    /// Every code.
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

    /// As written in the record.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Partial => "partial",
            Self::DeliveryViolated => "delivery-violated",
            Self::DurabilityDiffers => "durability-differs",
            Self::ProvisionerDiffers => "provisioner-differs",
            Self::TooFewTrials => "too-few-trials",
            Self::GeneratorLimited => "generator-limited",
            Self::OfferedRateNotReached => "offered-rate-not-reached",
            Self::UnstableTrials => "unstable-trials",
            Self::CpuStolen => "cpu-stolen",
            Self::DrainDeadlinePassed => "drain-deadline-passed",
            Self::ErrorsSeen => "errors-seen",
            Self::ClosedModelPercentiles => "closed-model-percentiles",
            Self::CoresShared => "cores-shared",
            Self::SubjectUnobserved => "subject-unobserved",
            Self::EmbeddedResources => "embedded-resources",
            Self::MachineBusy => "machine-busy",
        }
    }

    /// A heading of a few words.
    pub fn title(self) -> &'static str {
        match self {
            Self::Partial => "Incomplete",
            Self::DeliveryViolated => "Broken promise",
            Self::DurabilityDiffers => "Not the same promise",
            Self::ProvisionerDiffers => "Not started the same way",
            Self::TooFewTrials => "Too few trials",
            Self::GeneratorLimited => "Limited by the harness",
            Self::OfferedRateNotReached => "Did not keep up",
            Self::UnstableTrials => "Trials disagree",
            Self::CpuStolen => "Stolen CPU time",
            Self::DrainDeadlinePassed => "Missing messages may only be late",
            Self::ErrorsSeen => "Not all requests were accepted",
            Self::ClosedModelPercentiles => "Latency at full load",
            Self::CoresShared => "Shared cores",
            Self::SubjectUnobserved => "Cost unknown",
            Self::EmbeddedResources => "Cost includes the harness",
            Self::MachineBusy => "Busy machine",
        }
    }

    /// The heading of any code, also of one that the runner has added.
    pub(crate) fn title_of(code: &str) -> String {
        match code.parse::<Self>() {
            Ok(known) => known.title().to_owned(),
            Err(_) if code == "subject" => "Notes on subjects".to_owned(),
            Err(_) => crate::text::capitalized(&code.replace('-', " ")),
        }
    }

    /// Whether the warning can limit the comparison itself.
    pub fn limits_comparison(self) -> bool {
        self <= Self::DrainDeadlinePassed || self == Self::MachineBusy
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
        Self::ALL.into_iter().find(|known| known.as_str() == code).ok_or(())
    }
}
