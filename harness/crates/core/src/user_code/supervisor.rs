//! Calls a test's async code, and keeps its panics and hangs from hanging the run.
//!
//! A call is polled on the thread that paces and times it, so our side adds no hop between threads. It runs within the
//! test's runtime, which therefore owns the sockets, timers and tasks that the call opens.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use queuebench_model::Phase;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock;
use crate::event::Event;
use crate::runtime::spawn_thread;
use crate::runtime::text_of_panic;

/// How often a trial looks for a call that blocks its thread.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a stopped run waits for the calls in flight. A test that is dropped no longer drives their sockets.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// What the operations, stores and faults of one run share. The first that fails ends the run.
#[derive(Clone, Debug)]
pub struct Supervisor {
    /// A call that takes longer has timed out.
    pub deadline: Duration,
    /// The test's.
    pub(super) runtime: Option<Handle>,
    pub(super) stop: CancellationToken,
    failure: Arc<OnceLock<String>>,
    /// The faults whose functions have not yet returned.
    pub(super) faults: TaskTracker,
}

impl Supervisor {
    /// A failure cancels `stop`.
    pub fn new(deadline: Duration, runtime: Option<Handle>, stop: CancellationToken) -> Self {
        let faults = TaskTracker::new();
        // A closed tracker still takes tasks, and its wait ends whenever it has none.
        faults.close();
        Self { deadline, runtime, stop, failure: Arc::default(), faults }
    }

    /// Returns when no fault's function is running.
    pub async fn until_faults_return(&self) {
        self.stop.run_until_cancelled(self.faults.wait()).await;
    }

    /// Why the test's code ended the run.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    pub fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    pub(super) fn fail(&self, failure: String) {
        self.failure.get_or_init(|| failure);
        self.stop.cancel();
    }

    /// Begins to watch one trial with so many phases. `who` is like ``the store `mine` ``.
    pub fn watch(&self, who: String, phases: usize) -> Arc<Watch> {
        Arc::new(Watch { supervisor: self.clone(), who, phases, threads: Mutex::default() })
    }
}

/// The calls of one subject in one trial.
#[derive(Debug)]
pub struct Watch {
    pub supervisor: Supervisor,
    who: String,
    phases: usize,
    threads: Mutex<Vec<Arc<PollTimes>>>,
}

/// The time for which the calls held one thread. Only that thread writes it.
#[derive(Debug)]
struct PollTimes {
    /// When the current poll began; 0 between polls.
    since_ns: AtomicU64,
    by_phase: Vec<Polls>,
}

#[derive(Debug, Default)]
struct Polls {
    total_ns: AtomicU64,
    longest_ns: AtomicU64,
}

/// Why a call has no result.
#[derive(Debug)]
pub enum Unanswered {
    TimedOut,
    /// With the panic's message.
    Panicked(String),
    /// Another call has ended the run.
    Abandoned,
}

impl Watch {
    /// Ends the run. `how` follows the subject's name, like `panicked`.
    pub fn fail(&self, how: &str) {
        self.supervisor.fail(format!("{} {how}", self.who));
    }

    /// Runs the trial. No timer can end a call that blocks its thread. So the trial gets a thread of its own, which this
    /// one can abandon.
    pub fn run<T: Send + 'static>(
        &self,
        emit: &dyn Fn(&Event),
        trial: impl FnOnce(&mut dyn FnMut(Event)) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        // A trial has a few events a second.
        let (sender, events) = mpsc::channel();
        let work = move || trial(&mut |event| drop(sender.send(event)));
        let thread = spawn_thread("calls".to_owned(), Box::new(work))?;
        let mut stopped_at = None;
        loop {
            match events.recv_timeout(WATCH_INTERVAL) {
                Ok(event) => emit(&event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            if self.is_blocked() {
                self.fail(&format!(
                    "hangs: a call has blocked its thread for {:?}",
                    self.supervisor.deadline
                ));
            }
            if self.supervisor.is_stopped()
                && stopped_at.get_or_insert_with(Instant::now).elapsed() > STOP_LIMIT
            {
                break;
            }
        }
        if self.supervisor.is_stopped() {
            bail!("{}", self.supervisor.failure().unwrap_or("the load test was dropped"));
        }
        thread.join().ok().context("the thread of the calls panicked")?
    }

    fn is_blocked(&self) -> bool {
        let too_early = clock::now().saturating_sub(clock::nanos(self.supervisor.deadline));
        self.threads.lock().iter().any(|times| (1..too_early).contains(&times.since_ns.load(Relaxed)))
    }

    /// For the calls of one thread.
    pub fn poller(&self) -> Poller {
        let by_phase = (0..self.phases).map(|_| Polls::default()).collect();
        let times = Arc::new(PollTimes { since_ns: AtomicU64::new(0), by_phase });
        self.threads.lock().push(Arc::clone(&times));
        Poller { supervisor: self.supervisor.clone(), times }
    }

    /// Whether the code's own work or blocking explains why calls of the phase with this index began late. The figures
    /// leave out a trial that the harness limited, so blaming the harness would hide that stall.
    pub(crate) fn has_held_up(&self, index: usize, phase: &Phase) -> bool {
        let lag_s = phase.schedule_lag_us.p99 / 1e6;
        let explains = |polls: &Polls| {
            let explains_lag = lag_s > 0.0 && clock::seconds(polls.longest_ns.load(Relaxed)) * 2.0 >= lag_s;
            explains_lag || clock::seconds(polls.total_ns.load(Relaxed)) * 2.0 >= phase.end_s - phase.start_s
        };
        self.threads.lock().iter().filter_map(|times| times.by_phase.get(index)).any(explains)
    }
}

/// Polls calls on one thread.
#[derive(Debug)]
pub struct Poller {
    supervisor: Supervisor,
    times: Arc<PollTimes>,
}

impl Poller {
    /// Polls `call` until the deadline. `phase` is the index of the phase that it belongs to, if any.
    pub async fn call<T>(
        &self,
        phase: Option<usize>,
        call: impl Future<Output = T>,
    ) -> Result<T, Unanswered> {
        if self.supervisor.failure.get().is_some() {
            return Err(Unanswered::Abandoned);
        }
        let mut call = pin!(call);
        let watched = poll_fn(|context| match self.poll(phase, || call.as_mut().poll(context)) {
            Ok(polled) => polled.map(Ok),
            Err(panic) => Poll::Ready(Err(Unanswered::Panicked(text_of_panic(&*panic)))),
        });
        tokio::time::timeout(self.supervisor.deadline, watched).await.unwrap_or(Err(Unanswered::TimedOut))
    }

    fn poll<T>(&self, phase: Option<usize>, poll: impl FnOnce() -> T) -> std::thread::Result<T> {
        let _entered = self.supervisor.runtime.as_ref().map(Handle::enter);
        let began = clock::now();
        self.times.since_ns.store(began, Relaxed);
        let result = catch_unwind(AssertUnwindSafe(poll));
        self.times.since_ns.store(0, Relaxed);
        if let Some(polls) = phase.and_then(|index| self.times.by_phase.get(index)) {
            let took = clock::now() - began;
            polls.total_ns.store(polls.total_ns.load(Relaxed) + took, Relaxed);
            polls.longest_ns.store(polls.longest_ns.load(Relaxed).max(took), Relaxed);
        }
        result
    }
}
