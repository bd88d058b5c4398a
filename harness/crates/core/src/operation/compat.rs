//! The released form of a trial of operations.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::{Operate, Worker, measure};
use crate::event::Event;
use crate::plan::Plan;
use crate::trial::{TrialError, TrialOutcome, TrialSpec};

/// The result of a trial: the record so far, and each worker's result.
#[derive(Debug)]
pub struct OperationOutcome<L> {
    /// The record. Its `delivery` has counts but no violations yet: the subject's own check adds those.
    pub trial: TrialOutcome,
    /// The workers' results, in the order of the workers.
    pub leaves: Vec<L>,
}

/// Runs a trial to its end, or until `stop`: then it is marked partial.
///
/// # Errors
/// When a worker cannot connect. Refused and unanswered operations are results, not errors.
pub fn run<O: Operate>(
    subject: &Arc<O>,
    plan: &Arc<Plan>,
    spec: &TrialSpec,
    stop: &CancellationToken,
    events: &mut dyn FnMut(Event),
) -> Result<OperationOutcome<<O::Worker as Worker>::Leaves>, TrialError> {
    let (trial, leaves) = measure(subject, plan, &spec.clone().into(), stop, events)?;
    Ok(OperationOutcome { trial: trial.into(), leaves })
}
