//! What somebody's service did in a trial, as its broker showed it.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceFigures {
    /// `None` unless its group was watched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupFigures>,
    /// `None` unless its results were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<ResultFigures>,
    /// From the end of the load until it was done with the last message; `None` if the trial ended first.
    pub catch_up_s: Option<f64>,
    /// In that case, the same time at the pace that it had. `None` also if it stood still.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimated_catch_up_s: Option<f64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupFigures {
    /// As the broker counts it, with the messages of others.
    pub largest_lag: u64,
    /// The lag before the first message.
    pub earlier_backlog: u64,
    /// The messages that others added meanwhile; `None` if the broker does not tell.
    pub of_others: Option<u64>,
    /// Whether it had no member for some seconds while messages waited.
    pub had_no_member: bool,
    /// The longest time in which messages waited and it passed none.
    pub longest_standstill_s: f64,
}

/// The ledger has the missing results as `lost`, and the repeated ones as `duplicated`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResultFigures {
    pub timeout_s: f64,
    /// The results that took longer than that.
    pub late: u64,
    /// The last messages in a row that have none, if the service stopped giving results. Otherwise 0.
    pub missing_at_end: u64,
    /// Those that belong to none of the trial's messages.
    pub of_others: u64,
}
