//! The async functions of a load test, each as a subject.
//!
//! A call is polled on the thread that paces and times it, so our side adds no hop between threads. It runs within the
//! test's runtime, which therefore owns the sockets, timers and tasks that the call opens.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use futures_util::future::LocalBoxFuture;
use queuebench_model::{LoadVerdict, Phase, Promise, Trial};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::{Operate, Operation, OperationStatus, Worker};
use crate::clock::{self, Nanos};
use crate::event::Event;
use crate::handler::text_of_panic;
use crate::plan::Plan;
use crate::runtime::spawn_thread;
use crate::trial::{Measurement, TrialConfig};

/// The promise of delivery in the record of a function's trial.
pub const NO_PROMISE: &str = "none";
/// Errors with further texts are counted together. A text may hold the number of its call.
const ERROR_TEXTS_MAX: usize = 16;
const OTHER_ERRORS: &str = "errors with other texts";
/// Longer texts of errors are cut.
const ERROR_CHARS_MAX: usize = 300;
/// How often the trial looks for a call that blocks its thread.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a stopped run waits for the calls in flight. A test that is dropped no longer drives their sockets.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// The user's function from the number of a call to its result, with the error as text.
pub type Function = Box<dyn Fn(u64) -> LocalBoxFuture<'static, Result<(), String>> + Send + Sync>;

/// The functions of a run. The first panic of one ends the run.
#[derive(Clone)]
pub struct Functions(Arc<OfRun>);

struct OfRun {
    by_subject: Vec<(String, Function)>,
    deadline: Duration,
    runtime: Option<Handle>,
    stop: CancellationToken,
    next_number: AtomicU64,
    failure: OnceLock<String>,
}

impl Functions {
    /// A call that takes longer than `deadline` is an error. `runtime` is the test's, and a panic cancels `stop`.
    pub fn new(
        by_subject: Vec<(String, Function)>,
        deadline: Duration,
        runtime: Option<Handle>,
        stop: CancellationToken,
    ) -> Self {
        let run = OfRun {
            by_subject,
            deadline,
            runtime,
            stop,
            next_number: AtomicU64::new(0),
            failure: OnceLock::new(),
        };
        Self(Arc::new(run))
    }

    /// Why a function ended the run.
    pub fn failure(&self) -> Option<&str> {
        self.0.failure.get().map(String::as_str)
    }

    fn fail(&self, subject: &str, how: &str) {
        self.0.failure.get_or_init(|| format!("the operation `{subject}` {how}"));
        self.0.stop.cancel();
    }

    /// Runs one trial of the function that `spec` names.
    ///
    /// No timer can end a call that blocks its thread. So the trial gets a thread of its own, which this one can abandon.
    pub fn run(
        &self,
        plan: &Arc<Plan>,
        spec: &TrialConfig,
        stop: &CancellationToken,
        emit: &dyn Fn(&Event),
    ) -> anyhow::Result<Measurement> {
        let index = self.0.by_subject.iter().position(|(name, _)| *name == spec.subject);
        let subject = Arc::new(Subject {
            functions: self.clone(),
            index: index.with_context(|| format!("the test has no operation `{}`", spec.subject))?,
            phases: plan.phases.len(),
            polled_since: (0..spec.profile.workload.producers).map(|_| Arc::default()).collect(),
        });
        // A trial has a few events a second.
        let (sender, events) = mpsc::channel();
        let thread = spawn_thread("calls".to_owned(), {
            let subject = Arc::clone(&subject);
            let plan = Arc::clone(plan);
            let spec = spec.clone();
            let stop = stop.clone();
            Box::new(move || {
                super::measure(&subject, &plan, &spec, &stop, &mut |event| drop(sender.send(event)))
            })
        })?;
        let mut stopped_at = None;
        loop {
            match events.recv_timeout(WATCH_INTERVAL) {
                Ok(event) => emit(&event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            if subject.is_blocked() {
                let deadline = self.0.deadline;
                self.fail(&spec.subject, &format!("hangs: a call has blocked its thread for {deadline:?}"));
            }
            if self.0.stop.is_cancelled()
                && stopped_at.get_or_insert_with(Instant::now).elapsed() > STOP_LIMIT
            {
                break;
            }
        }
        if self.0.stop.is_cancelled() {
            bail!("{}", self.failure().unwrap_or("the load test was dropped"));
        }
        let (mut outcome, leaves) = thread.join().ok().context("the thread of the calls panicked")??;
        describe(&mut outcome.trial, &leaves);
        Ok(outcome)
    }
}

/// One function in one trial.
struct Subject {
    functions: Functions,
    index: usize,
    phases: usize,
    /// For each worker, when its current poll of a call began; 0 between polls.
    polled_since: Vec<Arc<AtomicU64>>,
}

impl Subject {
    fn is_blocked(&self) -> bool {
        let too_early = clock::now().saturating_sub(clock::nanos(self.functions.0.deadline));
        self.polled_since.iter().any(|since| (1..too_early).contains(&since.load(Relaxed)))
    }
}

impl Operate for Subject {
    type Worker = Caller;

    async fn worker(&self, index: u16, _: u32) -> Result<Caller, String> {
        let tally = Tally { errors: BTreeMap::new(), polls: vec![Polls::default(); self.phases] };
        Ok(Caller {
            functions: self.functions.clone(),
            index: self.index,
            polled_since: Arc::clone(&self.polled_since[usize::from(index)]),
            tally: RefCell::new(tally),
        })
    }
}

/// Makes the calls of one worker.
struct Caller {
    functions: Functions,
    index: usize,
    polled_since: Arc<AtomicU64>,
    tally: RefCell<Tally>,
}

struct Tally {
    errors: BTreeMap<String, u64>,
    /// By phase.
    polls: Vec<Polls>,
}

/// The time for which a function held the worker's thread.
#[derive(Clone, Copy, Default)]
struct Polls {
    total: Nanos,
    longest: Nanos,
}

impl Caller {
    /// Runs the user's code, and notes how long that held the thread.
    fn poll<T>(&self, phase: usize, poll: impl FnOnce() -> T) -> std::thread::Result<T> {
        let _entered = self.functions.0.runtime.as_ref().map(Handle::enter);
        let began = clock::now();
        self.polled_since.store(began, Relaxed);
        let result = catch_unwind(AssertUnwindSafe(poll));
        self.polled_since.store(0, Relaxed);
        let took = clock::now() - began;
        let polls = &mut self.tally.borrow_mut().polls[phase];
        polls.total += took;
        polls.longest = polls.longest.max(took);
        result
    }
}

impl Worker for Caller {
    type Leaves = Tally;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        let run = &self.functions.0;
        if run.failure.get().is_some() {
            return OperationStatus::Unknown;
        }
        let (name, function) = &run.by_subject[self.index];
        let number = run.next_number.fetch_add(1, Relaxed);
        let mut call = pin!(async { function(number).await });
        let watched = poll_fn(|context| match self.poll(operation.phase, || call.as_mut().poll(context)) {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(text_of_panic(&*panic))),
        });
        let error = match tokio::time::timeout(run.deadline, watched).await {
            Ok(Ok(Ok(()))) => return OperationStatus::Done,
            Ok(Ok(Err(error))) => error,
            Ok(Err(panic)) => {
                self.functions.fail(name, &format!("panicked in call {number}: {panic}"));
                return OperationStatus::Unknown;
            }
            Err(_) => format!("no answer within {:?}", run.deadline),
        };
        let printable =
            error.trim().chars().take(ERROR_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
        count_error(&mut self.tally.borrow_mut().errors, printable.collect(), 1);
        OperationStatus::Refused
    }

    fn time_limit(&self) -> Option<Duration> {
        Some(self.functions.0.deadline)
    }

    fn leave(self) -> Tally {
        self.tally.into_inner()
    }
}

fn count_error(errors: &mut BTreeMap<String, u64>, text: String, count: u64) {
    let has_room = errors.len() < ERROR_TEXTS_MAX || errors.contains_key(&text);
    *errors.entry(if has_room { text } else { OTHER_ERRORS.to_owned() }).or_default() += count;
}

/// Adds what the workers tallied to the trial's record.
fn describe(trial: &mut Trial, tallies: &[Tally]) {
    trial.delivery.promise = Promise { delivery: NO_PROMISE.to_owned(), ordered_per_key: false };
    let mut errors = BTreeMap::new();
    for (text, count) in tallies.iter().flat_map(|tally| &tally.errors) {
        count_error(&mut errors, text.clone(), *count);
    }
    trial.rejections = errors.into_iter().collect();
    for (index, phase) in trial.phases.iter_mut().enumerate() {
        let is_held_up = tallies.iter().any(|tally| has_held_up(tally.polls[index], phase));
        if is_held_up && phase.load_verdict == LoadVerdict::GeneratorLimited {
            phase.load_verdict =
                if phase.fell_short() { LoadVerdict::OfferedRateNotReached } else { LoadVerdict::Ok };
        }
    }
    let measured = || trial.phases.iter().filter(|phase| phase.measured);
    if measured().any(|phase| phase.errors > 0) && measured().all(|phase| phase.acknowledged() == 0) {
        trial.set_not_verified("no call of the measured load succeeded");
    }
}

/// Whether the function's own work or blocking explains why calls began late. The figures leave out a trial that the
/// harness limited, so blaming the harness would hide that stall.
fn has_held_up(polls: Polls, phase: &Phase) -> bool {
    let lag_s = phase.schedule_lag_us.p99 / 1e6;
    let explains_lag = lag_s > 0.0 && clock::seconds(polls.longest) * 2.0 >= lag_s;
    explains_lag || clock::seconds(polls.total) * 2.0 >= phase.end_s - phase.start_s
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.by_subject.iter().map(|(name, _)| name)).finish()
    }
}
