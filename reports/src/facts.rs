//! Decodes the maps, codes and prefixes of a record into typed values.
//!
//! The types of the record are frozen, so later releases keep what they learn in `Subject::settings`, `Phase::extra` and
//! the codes of warnings. One module here reads and writes each such key.

mod bottleneck;
pub(crate) mod capacity;
mod causes;
mod consumers;
pub(crate) mod counted;
mod cpu_use;
mod deployment;
mod disturbance;
mod evidence;
mod fault;
mod hold;
mod holding;
mod incident;
mod outcome;
mod pacing;
mod profile;
mod program;
pub(crate) mod promise;
mod setup;
mod shared_server;
mod stages;
mod tuning;
mod unreadable;
mod upgrade;
mod warning_code;

pub use bottleneck::Bottleneck;
pub use causes::{EndedServer, ServerLimit};
pub use consumers::{ConsumerFigures, ConsumerPeriod};
pub(crate) use counted::Counted;
pub use cpu_use::CoreUse;
pub use deployment::Deployment;
pub use disturbance::{Disturbance, Pauses};
pub use evidence::{DeliveryEvidence, Evidence, Fate, MessageEvidence, Stretch};
pub(crate) use hold::{Drift, Hold, Quantity, Step, Trend};
pub use holding::Holding;
pub use incident::Incident;
pub use outcome::{DeliveryLimit, Doubt, Outcome, Witness};
pub use pacing::PacingFacts;
pub(crate) use profile::WorkTime;
pub use program::ProgramFigures;
pub(crate) use promise::AckPromise;
pub use setup::{Cost, DurabilityFacts, Setup};
pub use stages::{HoldResult, Stage, Verdict};
pub use upgrade::{Upgrade, UpgradeLatency, UpgradeStep};
pub use warning_code::WarningCode;
