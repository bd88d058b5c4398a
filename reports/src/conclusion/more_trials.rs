//! Finds the limits that need further trials.

use super::{Concluded, LimitOutcome};
use crate::run::Run;

/// A limit that a further trial of one subject may decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenLimit {
    pub subject: String,
    /// Like `the gate p95 < 5ms for nats in steady`.
    pub what: String,
    /// Whether a trial was set aside. Otherwise the interval against a baseline is too wide.
    pub is_repeat: bool,
}

/// The run must have its gates.
pub fn open_limits(run: Run) -> Vec<OpenLimit> {
    let run = Concluded::from_run(run);
    let mut open = Vec::new();
    for verdict in run.gates() {
        // Against a baseline, even a failed gate may be open: later trials can still narrow its interval.
        if verdict.wants_repeat || verdict.is_open && verdict.outcome != LimitOutcome::Passed {
            let result = &verdict.result;
            open.push(OpenLimit {
                subject: result.subject.clone(),
                what: format!("the gate {} for {} in {}", result.gate, result.subject, result.phase),
                is_repeat: verdict.wants_repeat,
            });
        }
    }
    for (subject, judgement) in run.judgements() {
        if judgement.wants_repeat {
            let what = format!("the objective for {}", subject.name);
            open.push(OpenLimit { subject: subject.name.clone(), what, is_repeat: true });
        }
    }
    open
}
