//! The types for what a run has measured: a system under test ([`Subject`]), its trials, and their phases and faults. The trials fill them in,
//! and the reports read them.
//!
//! This crate is internal, and any release may change it. The stored forms of [`Subject`], [`Trial`], [`Phase`] and [`Fault`] are in
//! [`mod@format`], which is the only code that knows the keys of `result.json`. Small values such as [`Latency`] and [`Delivery`] have
//! one form.
//!
//! To record something new about a trial, add a field to [`Trial`], a line to `format/trial.rs`, and its key to
//! `docs/reference/record.schema.json`.

#![expect(missing_docs, reason = "internal: a comment stands only where a name does not say enough")]

pub mod condition;
pub mod duration;
pub mod format;
mod keeping_up;
mod metric;
mod phase;
pub mod recovery;
pub mod segments;
pub mod spelling;
mod statistic;
mod subject;
pub mod text;
mod trial;

pub use keeping_up::{
    BacklogPeak, BacklogSlice, FAILED_SHARE_MAX, KeepingUp, KeptUp, Moment, Shortfall, backlog_grows,
    caught_up_at_s, consumers_fell_behind_closed_loop, had_backlog, is_beyond_chance, keeping_up, moments,
};
pub use metric::{Direction, Metric, Unit};
pub use phase::*;
pub use queuebench_numerics::histograms;
pub use statistic::Statistic;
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
