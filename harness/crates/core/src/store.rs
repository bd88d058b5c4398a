//! The results of key-value stores as subjects. Their trials are in the crate `queuebench-stores`.

pub use queuebench_profile::store::*;
use serde::{Deserialize, Serialize};

use crate::consistency::Verdict;

/// The file name of a trial's history, which is written beside its record.
pub const HISTORY_FILE: &str = "history.jsonl";

/// The result of the consistency checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreResult {
    /// The worst verdict of all checks.
    pub consistency: Verdict,
    /// Operations in the history.
    pub operations: usize,
    /// Keys in it.
    pub keys: usize,
    /// Why it is not `linearizable`.
    pub findings: Vec<String>,
}
