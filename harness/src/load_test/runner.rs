//! Runs a load test in the caller's process: on threads of its own, and in turn with other load tests.

use std::path::{Path, PathBuf};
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
    let report = result.map_err(Error::of)?;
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
        Ok(Self { stop: stop.clone(), thread: Some(thread.map_err(Error::of)?) })
    }
}

impl Drop for OwnThread {
    fn drop(&mut self) {
        self.stop.cancel();
        // Every step after a stop signal has a deadline.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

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
    let threads = test.handler.is_some().then(HandlerThreads::start).transpose()?;
    let handler = test.handler.take().zip(threads.as_ref()).map(|(function, threads)| {
        Handler::new(Calls {
            function,
            timeout: test.handler_timeout,
            allows_dead_letters: test.allows_dead_letters,
            threads: threads.handle.clone(),
            caller: caller.cloned(),
            stop: stop.clone(),
        })
    });
    let own_code = OwnCode::of(&test, handler.is_some());
    let is_subject = matches!(own_code, Some(OwnCode::Operation | OwnCode::Store));
    // A client's panic ends the run through these.
    let has_messages = own_code.is_some() && !is_subject;
    let messages =
        has_messages.then(|| Messages::new(test.make_body.take(), handler.is_some(), stop.clone()));
    let supervisor = Supervisor::new(test.handler_timeout, caller.cloned(), stop.clone());
    let user_code = UserCode { handler: handler.clone(), messages, ..supervised(&mut test, &supervisor) };
    super::caller(&mut request).user_code = user_code.clone();
    let mut experiment = request.resolve(Remarks(&say))?;
    let isolation = isolation(&experiment, own_code, !test.clients.is_empty())?;
    experiment.run_for_caller(isolation);
    if is_subject || !user_code.faults.is_empty() {
        own_subjects::set_command(&mut experiment, callers_thread);
    }
    let is_paused = || (handler.is_some() || is_subject) && caller.is_some_and(clock::is_paused);
    let latency_condition = clock::latency_condition(&experiment);
    if is_paused() {
        clock::refuse(latency_condition.as_deref())?;
        experiment.notes.push(clock::note());
    }
    if test.turn == Turn::SideBySide {
        experiment.notes.push(turn::side_by_side_note());
    }
    let required = experiment.require.clone();
    run::refuse_what_cannot_start(&experiment)?;
    let out = &experiment.out;
    std::fs::create_dir_all(out).with_context(|| format!("cannot make {}", out.display()))?;

    // Every value has been checked, so no wrong one waits for another test.
    let _turn = test.turn.wait(&root, &clients, stop)?;
    // The test harness captures lines, but it would not capture progress bars.
    let ui = if program::is_host() { Ui::detect() } else { Ui::plain() };
    let endpoint = experiment.metrics.as_deref().map(Endpoint::open).transpose()?;
    let ui = ui.with_metrics(endpoint.as_ref().map(Endpoint::metrics));
    let report = program::runtime()?.block_on(Box::pin(run::run_experiment(experiment, &ui, stop)))?;
    if let Some(endpoint) = endpoint {
        endpoint.close(stop);
    }
    let report = report.context("the load test was dropped")?;
    let missing =
        report.run.skipped.iter().filter(|it| required.contains(&it.subject) || report.missing.contains(it));
    let missing: Vec<_> = missing.map(|it| format!("{}: {}", it.subject, it.reason)).collect();
    let failure = user_code.failure();
    // A handler that fails in an early warm-up also interrupts the start of the other servers.
    if !missing.is_empty() && failure.is_none() {
        // Only a server that did not start is missing. One that refuses its settings has a wrong value.
        let kind = if report.missing.is_empty() { ErrorKind::WrongValue } else { ErrorKind::MissingServer };
        bail!(Error::new(kind, format!("cannot start {}", missing.join("\n"))));
    }
    // The handler itself may have paused the clock.
    if is_paused() {
        clock::refuse(latency_condition.as_deref())?;
    }
    Report::of(&test.name, &report, handler.as_ref(), failure)
}

/// Takes the operations, stores and faults out of the test.
fn supervised(test: &mut LoadTest, supervisor: &Supervisor) -> UserCode {
    let operations = std::mem::take(&mut test.operations);
    let store = |(name, store)| OwnStore { name, store, supervisor: supervisor.clone() };
    let fault = |(name, function)| OwnFault { name, function, supervisor: supervisor.clone() };
    UserCode {
        functions: (!operations.is_empty()).then(|| Functions::new(operations, supervisor.clone())),
        stores: test.stores.drain(..).map(store).collect(),
        faults: test.faults.drain(..).map(fault).collect(),
        supervisor: Some(supervisor.clone()),
        ..UserCode::default()
    }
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
    fn of(test: &LoadTest, has_handler: bool) -> Option<Self> {
        let all = [
            (test.make_body.is_some(), Self::Messages),
            (has_handler, Self::Handler),
            (!test.operations.is_empty(), Self::Operation),
            (!test.stores.is_empty(), Self::Store),
            (!test.clients.is_empty(), Self::Client),
        ];
        all.into_iter().find(|(has, _)| *has).map(|(_, code)| code)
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
    let elsewhere = placement.as_ref().map(|_| "--on".to_owned()).or(experiment.needs_trial_processes());
    if let Some((code, what)) = own_code.filter(|code| *code != OwnCode::Client).zip(elsewhere) {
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
pub(super) fn target_folder() -> PathBuf {
    let program = std::env::current_exe().unwrap_or_default();
    let is_target =
        |folder: &&Path| ["CACHEDIR.TAG", ".rustc_info.json"].iter().any(|it| folder.join(it).exists());
    let named = || PathBuf::from(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()));
    program.ancestors().find(is_target).map_or_else(named, Path::to_owned)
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
