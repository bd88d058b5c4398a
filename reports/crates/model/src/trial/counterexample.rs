//! The few operations on one key of a store that no order explains.

use serde::{Deserialize, Serialize};

/// It calls the values A, B and so on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Counterexample {
    pub key: String,
    /// Why no order fits, as a clause.
    pub reason: String,
    /// In the order of their start.
    pub operations: Vec<CounterexampleOperation>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CounterexampleOperation {
    /// Like `put of A`.
    pub label: String,
    /// What it wrote or read, as the history has it.
    pub value: Option<String>,
    pub process: u64,
    /// Seconds since the load began. The keys are filled before that.
    pub start_s: f64,
    /// `None` if its outcome is unknown.
    pub end_s: Option<f64>,
}
