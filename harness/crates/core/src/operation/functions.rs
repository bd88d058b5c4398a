//! The async functions of a load test, each as a subject.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Context as _;
use queuebench_model::{Fact, LoadVerdict, Promise, Trial};
use tokio_util::sync::CancellationToken;

use super::{Operate, Operation, OperationStatus, Worker};
use crate::event::Event;
use crate::plan::Plan;
use crate::trial::{Measurement, TrialConfig};
use crate::user_code::{Functions, Poller, Unanswered, Watch};

/// The promise of delivery in the record of a function's trial.
pub const NO_PROMISE: &str = "none";
/// Errors with further texts are counted together. A text may hold the number of its call.
const ERROR_TEXTS_MAX: usize = 16;
const OTHER_ERRORS: &str = "errors with other texts";
/// Longer texts of errors are cut.
const ERROR_CHARS_MAX: usize = 300;

impl Functions {
    /// Runs one trial of the function that `spec` names.
    pub fn run(
        &self,
        plan: &Arc<Plan>,
        spec: &TrialConfig,
        stop: &CancellationToken,
        emit: &dyn Fn(&Event),
    ) -> anyhow::Result<Measurement> {
        let index = self.0.by_subject.iter().position(|(name, _)| *name == spec.subject);
        let watch = self.0.supervisor.watch(format!("the operation `{}`", spec.subject), plan.phases.len());
        let subject = Arc::new(Subject {
            functions: self.clone(),
            index: index.with_context(|| format!("the test has no operation `{}`", spec.subject))?,
            watch: Arc::clone(&watch),
        });
        let (mut outcome, leaves) = watch.run(emit, {
            let plan = Arc::clone(plan);
            let spec = spec.clone();
            let stop = stop.clone();
            move |events| Ok(super::measure(&subject, &plan, &spec, &stop, events)?)
        })?;
        describe(&mut outcome.trial, &leaves);
        blame_own_code(&mut outcome.trial, &watch);
        Ok(outcome)
    }
}

/// One function in one trial.
struct Subject {
    functions: Functions,
    index: usize,
    watch: Arc<Watch>,
}

impl Operate for Subject {
    type Worker = Caller;

    async fn worker(&self, _: u16, _: u32) -> Result<Caller, String> {
        Ok(Caller {
            functions: self.functions.clone(),
            index: self.index,
            watch: Arc::clone(&self.watch),
            poller: self.watch.poller(),
            errors: RefCell::default(),
        })
    }
}

/// Makes the calls of one worker.
struct Caller {
    functions: Functions,
    index: usize,
    watch: Arc<Watch>,
    poller: Poller,
    errors: RefCell<Errors>,
}

/// How often each text occurred.
type Errors = BTreeMap<String, u64>;

impl Worker for Caller {
    type Leaves = Errors;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        let run = &self.functions.0;
        let (_, function) = &run.by_subject[self.index];
        let number = run.next_number.fetch_add(1, Relaxed);
        let error = match self.poller.call(Some(operation.phase), async { function(number).await }).await {
            Ok(Ok(())) => return OperationStatus::Done,
            Ok(Err(error)) => error,
            Err(Unanswered::TimedOut) => format!("no answer within {:?}", run.supervisor.deadline),
            Err(Unanswered::Panicked(panic)) => {
                self.watch.fail(&format!("panicked in call {number}: {panic}"));
                return OperationStatus::Unknown;
            }
            Err(Unanswered::Abandoned) => return OperationStatus::Unknown,
        };
        let printable =
            error.trim().chars().take(ERROR_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
        count_error(&mut self.errors.borrow_mut(), printable.collect(), 1);
        OperationStatus::Refused
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.functions.0.supervisor.deadline)
    }

    fn leave(self) -> Errors {
        self.errors.into_inner()
    }
}

/// Counts errors under their text, or together with all others once there are too many texts.
fn count_error(errors: &mut Errors, text: String, count: u64) {
    let has_room = errors.len() < ERROR_TEXTS_MAX || errors.contains_key(&text);
    *errors.entry(if has_room { text } else { OTHER_ERRORS.to_owned() }).or_default() += count;
}

/// Adds what the workers tallied to the trial's record.
fn describe(trial: &mut Trial, of_workers: &[Errors]) {
    trial.delivery.promise = Promise { delivery: NO_PROMISE.to_owned(), ordered_per_key: false };
    let mut errors = BTreeMap::new();
    for (text, count) in of_workers.iter().flatten() {
        count_error(&mut errors, text.clone(), *count);
    }
    trial.rejections = errors.into_iter().collect();
    let has_error = trial.phases.iter().any(|phase| phase.measured && phase.errors > 0);
    let has_success = trial.phases.iter().any(|phase| phase.measured && phase.acknowledged() > 0);
    if has_error && !has_success {
        trial.add_fact(Fact::Unproven("no call of the measured load succeeded".to_owned()));
    }
}

/// Clears the harness of the delays that the test's own code caused by holding its threads.
pub fn blame_own_code(trial: &mut Trial, watch: &Watch) {
    for (index, phase) in trial.phases.iter_mut().enumerate() {
        if phase.load_verdict == LoadVerdict::GeneratorLimited && watch.has_held_up(index, phase) {
            phase.load_verdict =
                if phase.fell_short() { LoadVerdict::OfferedRateNotReached } else { LoadVerdict::Ok };
        }
    }
}
