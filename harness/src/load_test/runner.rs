//! Runs a load test in the caller's process: on threads of its own, and in turn with other load tests.

use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use queuebench_harness::handler::{Calls, Handler};
use queuebench_harness::messages::Messages;
use queuebench_harness::user_code::Functions;
use queuebench_harness::user_code::{OwnFault, OwnStore, Supervisor, UserCode};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::turn::{self, Turn};
use super::{Error, ErrorKind, LoadTest, Report, clock, own_subjects};
use crate::metrics::Endpoint;
use crate::run::RunReport;
use crate::run::experiment::{Experiment, Isolation, Remarks, Usage};
use crate::ui::{Ui, say};
use crate::{program, run};

/// How long the end of a run waits for a handler that blocks its thread.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(1);

/// `caller` is the runtime in which the test's functions run.
pub(super) async fn run(test: LoadTest, caller: Option<Handle>) -> Result<Report, Error> {
    let stop = CancellationToken::new();
    let thread = std::thread::current();
    let (end, ended) = oneshot::channel();
    let _thread = OwnThread::start("queuebench", &stop, {
        let stop = stop.clone();
        move || {
            drop(end.send(program::catch_panic(|| run_blocking(test, caller.as_ref(), thread.name(), &stop))))
        }
    })?;
    let result = ended.await.ok().context("the run's thread panicked").flatten();
    let report = result.map_err(Error::from_cause)?;
    report.show_doubts();
    Ok(report)
}

/// A thread that owns servers. Dropping it waits for them to stop, since the process may exit right afterwards.
#[derive(Debug)]
pub(super) struct OwnThread {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl OwnThread {
    /// `work` must end after `stop`.
    pub(super) fn start(
        name: &str,
        stop: &CancellationToken,
        work: impl FnOnce() + Send + 'static,
    ) -> Result<Self, Error> {
        let thread = program::spawn_main_thread(name, work).context("cannot start a thread");
        Ok(Self { stop: stop.clone(), thread: Some(thread.map_err(Error::from_cause)?) })
    }
}

impl Drop for OwnThread {
    fn drop(&mut self) {
        self.stop.cancel();
        // Every step after a stop signal has a deadline.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// The whole of a load test, on its own thread: checks it, waits for its turn, measures, and reads the result.
fn run_blocking(
    mut test: LoadTest,
    caller: Option<&Handle>,
    callers_thread: Option<&str>,
    stop: &CancellationToken,
) -> anyhow::Result<Report> {
    let root = target_folder().join("queuebench");
    let clients = test.add_clients()?;
    let mut request = test.request(&root)?;
    ensure!(
        test.handler.is_some() || !test.allows_dead_letters,
        Error::of_method("dead_letters", "only a handler's jobs need it: give .handler()")
    );
    let threads = if test.handler.is_some() { Some(HandlerThreads::start()?) } else { None };
    let own_code = OwnCode::in_test(&test);
    let user_code = take_user_code(&mut test, threads.as_ref(), caller, stop);
    super::calls::caller(&mut request).user_code = user_code.clone();

    let mut experiment = request.resolve(Remarks(&say))?;
    let isolation = isolation(&experiment, own_code, !test.clients.is_empty())?;
    experiment.run_for_caller(isolation);
    let is_subject = own_code.is_some_and(OwnCode::is_subject);
    if is_subject || !user_code.faults.is_empty() {
        own_subjects::set_command(&mut experiment, callers_thread);
    }
    // Only the time that a handler, an operation or a store takes is part of a latency.
    let timed_runtime = if user_code.handler.is_some() || is_subject { caller } else { None };
    let latency_condition = clock::latency_condition(&experiment);
    if timed_runtime.is_some_and(clock::is_paused) {
        clock::refuse(latency_condition.as_deref())?;
        experiment.notes.push(clock::note());
    }
    if test.turn == Turn::SideBySide {
        experiment.notes.push(turn::side_by_side_note());
    }
    run::refuse_what_cannot_start(&experiment)?;
    let out = &experiment.out;
    std::fs::create_dir_all(out).with_context(|| format!("cannot make {}", out.display()))?;

    // Every value has been checked, so no wrong one waits for another test.
    let _turn = test.turn.wait(&root, &clients, stop)?;
    let required = experiment.require.clone();
    let report = measure(experiment, stop)?;
    let failure = user_code.failure();
    // A handler that fails in an early warm-up also interrupts the start of the other servers.
    if failure.is_none() {
        refuse_skipped(&report, &required)?;
    }
    // The handler itself may have paused the clock.
    if timed_runtime.is_some_and(clock::is_paused) {
        clock::refuse(latency_condition.as_deref())?;
    }
    Report::from_run(&test.name, &report, user_code.handler.as_ref(), failure)
}

fn measure(experiment: Experiment, stop: &CancellationToken) -> anyhow::Result<RunReport> {
    // The test harness captures lines, but it would not capture progress bars.
    let ui = if program::is_host() { Ui::detect() } else { Ui::plain() };
    let endpoint = experiment.metrics.as_deref().map(Endpoint::open).transpose()?;
    let ui = ui.with_metrics(endpoint.as_ref().map(Endpoint::metrics));
    let report = program::runtime()?.block_on(Box::pin(run::run_experiment(experiment, &ui, stop)))?;
    if let Some(endpoint) = endpoint {
        endpoint.close(stop);
    }
    report.context("the load test was dropped")
}

/// Fails if the run has skipped a subject that the test requires.
fn refuse_skipped(report: &RunReport, required: &[String]) -> Result<(), Error> {
    let mut reasons = Vec::new();
    for skipped in &report.run.skipped {
        if required.contains(&skipped.subject) || report.missing.contains(skipped) {
            reasons.push(format!("{}: {}", skipped.subject, skipped.reason));
        }
    }
    if reasons.is_empty() {
        return Ok(());
    }
    // Only a server that did not start is missing. One that refuses its settings has a wrong value.
    let kind = if report.missing.is_empty() { ErrorKind::WrongValue } else { ErrorKind::MissingServer };
    Err(Error::new(kind, format!("cannot start {}", reasons.join("\n"))))
}

/// Takes the test's functions out of it, ready for the trials. Its handler runs on `threads`.
fn take_user_code(
    test: &mut LoadTest,
    threads: Option<&HandlerThreads>,
    caller: Option<&Handle>,
    stop: &CancellationToken,
) -> UserCode {
    let mut code = UserCode::default();
    // A client's panic ends the run through the messages.
    if OwnCode::in_test(test).is_some_and(|own| !own.is_subject()) {
        code.messages = Some(Messages::new(test.make_body.take(), test.handler.is_some(), stop.clone()));
    }
    if let Some(function) = test.handler.take()
        && let Some(threads) = threads
    {
        code.handler = Some(Handler::new(Calls {
            function,
            timeout: test.handler_timeout,
            allows_dead_letters: test.allows_dead_letters,
            threads: threads.handle.clone(),
            caller: caller.cloned(),
            stop: stop.clone(),
        }));
    }
    let supervisor = Supervisor::new(test.handler_timeout, caller.cloned(), stop.clone());
    if !test.operations.is_empty() {
        code.functions = Some(Functions::new(std::mem::take(&mut test.operations), supervisor.clone()));
    }
    let stores = test.stores.drain(..);
    code.stores =
        stores.map(|(name, store)| OwnStore { name, store, supervisor: supervisor.clone() }).collect();
    let faults = test.faults.drain(..);
    code.faults =
        faults.map(|(name, function)| OwnFault { name, function, supervisor: supervisor.clone() }).collect();
    code.supervisor = Some(supervisor);
    code
}

/// What a test has that only its own process can run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnCode {
    Messages,
    Handler,
    Operation,
    Store,
    Client,
}

impl OwnCode {
    /// The first kind that the test has.
    fn in_test(test: &LoadTest) -> Option<Self> {
        if test.make_body.is_some() {
            Some(Self::Messages)
        } else if test.handler.is_some() {
            Some(Self::Handler)
        } else if !test.operations.is_empty() {
            Some(Self::Operation)
        } else if !test.stores.is_empty() {
            Some(Self::Store)
        } else if !test.clients.is_empty() {
            Some(Self::Client)
        } else {
            None
        }
    }

    /// Whether this code is what the test measures.
    fn is_subject(self) -> bool {
        matches!(self, Self::Operation | Self::Store)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Messages => ".messages()",
            Self::Handler => "a handler",
            Self::Operation => "an operation",
            Self::Store => "the store of .store()",
            Self::Client => "the client of .with()",
        }
    }
}

/// Trials get processes of their own where that is possible.
fn isolation(
    experiment: &Experiment,
    own_code: Option<OwnCode>,
    has_clients: bool,
) -> anyhow::Result<Isolation> {
    let placement = &experiment.placement;
    let elsewhere =
        if placement.is_some() { Some("--on".to_owned()) } else { experiment.needs_trial_processes() };
    if let Some(code) = own_code
        && code != OwnCode::Client
        && let Some(what) = elsewhere
    {
        let code = code.name();
        bail!(Usage::new(format!(
            "{code} runs in this process, and {what} needs another; leave out one of them"
        )));
    }
    let mut backends = experiment.subjects.iter().map(|subject| subject.backend);
    if own_code == Some(OwnCode::Messages)
        && let Some(other) = backends.find(|backend| !backend.traits().has_consumers)
    {
        bail!(Error::of_method("messages", &format!("{other} takes operations, not messages")));
    }
    if !program::is_host() {
        experiment.check_without_processes()?;
        return Ok(Isolation::Threads);
    }
    if has_clients && (placement.is_some() || experiment.check_without_processes().is_err()) {
        let code = OwnCode::Client.name();
        bail!(Usage::new(format!(
            "this test needs further processes, which lack {code}; add it with `Harness::with` instead"
        )));
    }
    Ok(if own_code.is_some() { Isolation::Threads } else { Isolation::Processes })
}

/// Cargo's `target` folder. A doctest or an installed program is not inside it.
pub fn target_folder() -> PathBuf {
    let program = std::env::current_exe().unwrap_or_default();
    for folder in program.ancestors() {
        if folder.join("CACHEDIR.TAG").exists() || folder.join(".rustc_info.json").exists() {
            return folder.to_owned();
        }
    }
    PathBuf::from(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()))
}

/// A runtime whose end does not wait for a thread that a handler blocks.
struct HandlerThreads {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl HandlerThreads {
    fn start() -> std::io::Result<Self> {
        let runtime = Builder::new_multi_thread().thread_name("handler").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for HandlerThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(SHUTDOWN_LIMIT);
        }
    }
}
