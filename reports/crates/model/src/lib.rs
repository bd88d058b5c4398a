//! What queuebench knows of a subject and its trials, as typed values. Trials, the runner and the reports all work on these.
//!
//! This crate is internal, so [`Subject`], [`Trial`], [`Phase`] and [`Fault`] can gain a field at any time. Their released
//! forms are in [`compat`], which alone knows the keys of a record. The plain values within them, such as [`Latency`] and
//! [`Delivery`], are released as they are.
//!
//! A new fact of a trial is a field of [`Trial`], and a line in `compat/trial.rs`.

#![expect(missing_docs, reason = "internal: a comment stands only where a name does not say enough")]

pub mod compat;
pub mod condition;
mod keeping_up;
mod metric;
mod phase;
pub mod recovery;
pub mod segments;
pub mod spelling;
mod subject;
pub mod text;
mod trial;

pub use keeping_up::{
    BacklogPeak, FAILED_SHARE_MAX, KeepingUp, KeptUp, Moment, Shortfall, caught_up_at_s,
    consumers_fell_behind_closed_loop, had_backlog, is_beyond_chance, keeping_up, moments,
};
pub use metric::{Direction, Metric, Unit};
pub use phase::*;
pub use queuebench_numerics::histograms;
pub use subject::*;
pub use trial::*;

/// Minimum number of trials for an interval or a verdict.
pub const TRIALS_MIN: usize = 3;

/// Differences up to this share count as noise: reruns of one subject on a quiet machine differ by that much.
pub const NOISE_THRESHOLD: f64 = 0.05;

/// The value of `trials` in a profile that runs trials until the comparisons are decided.
pub const AUTO: &str = "auto";

/// Free-form settings, in the order in which they were given.
pub type Settings = indexmap::IndexMap<String, serde_json::Value>;
