//! One server as a child process: start, fault injection, restart and stop.
//!
//! Each child has its own process group, so Ctrl-C in a terminal reaches only this process, which then stops the server
//! gracefully. The server is killed when this process dies for any reason, for which Linux needs `setpriv`.
//! A record on disk lets the next start clean up the rest.

use std::path::PathBuf;
use std::time::Duration;

use queuebench_faults::MemberLinks;
use queuebench_os::process::{descendants, is_stopped};
use rustix::process::Signal;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use queuebench_faults::Disk;

use crate::catalog::Release;
use crate::install::Program;
use crate::machine::orphans::ProcessId;
use crate::machine::{Cores, Invocation, MemoryGroup, MemoryKills, Ports, Process};
use crate::recipe::upgrade::{HAND_OVER_LIMIT, Tool};
use crate::recipe::{Layout, Membership};
use crate::request::{FaultError, Provisioner, Server, StartError, StartOptions};
use crate::ways::{Ending, Endings, ServerInfo, Workspace};

/// Timeout for a killed process to exit, and for a paused one to stop.
const KILL_LIMIT: Duration = Duration::from_secs(10);
/// Pause between checks whether a signalled process has stopped or exited.
const STOPPED_INTERVAL: Duration = Duration::from_millis(1);
/// How long a restart waits for a graceful stop before it kills the server.
const RESTART_STOP_LIMIT: Duration = Duration::from_secs(20);

/// A server that this process started.
#[derive(Debug)]
pub(crate) struct NativeServer {
    pub(crate) server: Server,
    pub(crate) layout: Layout,
    pub(crate) request: StartOptions,
    /// An upgrade replaces it.
    invocation: parking_lot::Mutex<Invocation>,
    pub(crate) cores: Option<Cores>,
    time_limit: Duration,
    pub(crate) log: PathBuf,
    /// Links to the other members of its cluster, if they are cuttable.
    link: Option<MemberLinks>,
    pub(crate) disk: Option<std::sync::Arc<Disk>>,
    state: Mutex<State>,
    _ports: Ports,
}

#[derive(Debug, Default)]
struct State {
    // Dropped in this order: the process first, then the files that it writes.
    process: Option<Process>,
    memory: Option<MemoryGroup>,
    /// `None` after the final stop.
    workspace: Option<Workspace>,
    endings: Endings,
}

impl NativeServer {
    /// Starts `program` on these ports and waits until it is ready.
    pub(crate) async fn start(
        server: Server,
        program: &Program,
        options: &StartOptions,
        ports: Ports,
        membership: Option<Membership>,
        link: Option<MemberLinks>,
    ) -> Result<(Self, ServerInfo), StartError> {
        server.check_as_process(options.durability, &options.needs.setup).map_err(StartError::needs_linux)?;
        let mut workspace = Workspace::new(server, Provisioner::Native, options)?;
        let layout = workspace.layout(options, &ports, membership);
        let configuration = workspace.configure(&layout)?;
        let cores = layout.cores()?;
        let limit = |bytes| MemoryGroup::new(&workspace.unique_name, bytes);
        let memory = layout.needs.setup.memory_bytes.map(limit).transpose()?;
        let mut endings = Endings::default();
        if let Some(MemoryGroup { group, .. }) = &memory {
            workspace
                .record
                .set_cgroup(&group.folder)
                .map_err(StartError::io("write the server's record"))?;
            endings.kills = Some(MemoryKills::from_now(group.clone()));
        }
        let begin = Instant::now();
        let environment = server.recipe().environment(&layout, &workspace.config_dir)?;
        let environment = environment.into_iter().map(|(name, value)| (name.to_owned(), value));
        if let Some(mut invocation) = server.recipe().prepare(program, &workspace.config_dir, &layout) {
            invocation.env.extend(environment);
            prepare(&workspace, &invocation, &layout, options.time_limit).await?;
        }
        let mut invocation = serving(program, &workspace, &layout, &configuration)?;
        let command = invocation.command_line();
        if let Some(memory) = &memory {
            invocation = memory.enclose(invocation);
        }
        let mut started = Self {
            server,
            layout,
            request: options.clone(),
            invocation: invocation.into(),
            cores,
            time_limit: options.time_limit,
            log: workspace.log.clone(),
            link,
            disk: workspace.mount.as_ref().map(|mount| mount.disk.clone()),
            state: Mutex::default(),
            _ports: ports,
        };
        let (process, version) = started.serve(&mut workspace, &mut endings, begin).await?;
        *started.state.get_mut() =
            State { process: Some(process), workspace: Some(workspace), memory, endings };
        options.needs.setup.check_reported(server, &version)?;
        Ok((started, ServerInfo { version, command, configuration, image: None }))
    }

    /// Starts the process and waits until it is ready; returns its version. The time limit counts from `begin`.
    async fn serve(
        &self,
        workspace: &mut Workspace,
        endings: &mut Endings,
        begin: Instant,
    ) -> Result<(Process, String), StartError> {
        let log_start = workspace.begin_log();
        let invocation = self.invocation.lock().clone();
        let process = Process::spawn_server(&invocation, &self.log, self.cores.as_ref())
            .await
            .map_err(spawn_error(&invocation))?;
        if let Some(link) = &self.link {
            link.runs_as(process.pid());
        }
        workspace.record.set_server(process.pid()).map_err(StartError::io("write the server's record"))?;
        let ready = tokio::select! {
            status = process.exited() => return Err(workspace.exited(endings.with_cause(status.to_string()))),
            ready = workspace.until_ready(&self.layout, begin, self.time_limit) => ready?,
        };
        Ok((process, workspace.version(ready, log_start).await))
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        // The lock is held only during fault injection, when there is nothing stable to sample anyway.
        let Ok(state) = self.state.try_lock() else { return Vec::new() };
        match &state.process {
            Some(process) if process.status().is_none() => descendants(process.pid()),
            _ => Vec::new(),
        }
    }

    pub(crate) async fn take_endings(&self) -> Vec<Ending> {
        let mut state = self.state.lock().await;
        self.note_ending(&mut state);
        state.endings.take(&self.log)
    }

    fn note_ending(&self, state: &mut State) {
        if let Some(status) = state.process.as_ref().and_then(Process::status) {
            state.endings.note(status.to_string(), &self.log);
        }
    }

    pub(crate) async fn kill(&self) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        self.note_ending(&mut state);
        state.endings.is_known = true;
        let process = self.running_process(&state)?;
        let family: Vec<_> = descendants(process.pid()).into_iter().filter_map(ProcessId::living).collect();
        self.signal(process, Signal::KILL, "killed")?;
        let gone = async {
            process.exited().await;
            while family.iter().any(|process| process.is_alive()) {
                sleep(STOPPED_INTERVAL).await;
            }
        };
        timeout(KILL_LIMIT, gone).await.map_err(|_| self.late("killed", KILL_LIMIT))
    }

    pub(crate) async fn pause(&self) -> Result<(), FaultError> {
        let state = self.state.lock().await;
        let process = self.running_process(&state)?;
        self.signal(process, Signal::STOP, "paused")?;
        // The thread that receives the signal stops the others only once it is scheduled. On a busy machine they keep
        // serving clients until then.
        let stopped = async {
            while !descendants(process.pid()).into_iter().all(is_stopped) {
                sleep(STOPPED_INTERVAL).await;
            }
        };
        timeout(KILL_LIMIT, stopped).await.map_err(|_| self.late("paused", KILL_LIMIT))
    }

    pub(crate) async fn resume(&self) -> Result<(), FaultError> {
        let state = self.state.lock().await;
        self.signal(self.running_process(&state)?, Signal::CONT, "resumed")
    }

    pub(crate) async fn cut(&self) -> Result<(), FaultError> {
        self.link("cut off")?.cut().await;
        Ok(())
    }

    pub(crate) fn heal(&self) -> Result<(), FaultError> {
        self.link("healed")?.heal();
        Ok(())
    }

    fn link(&self, verb: &'static str) -> Result<&MemberLinks, FaultError> {
        self.link.as_ref().ok_or(FaultError::NoLinks { backend: self.server, verb })
    }

    /// Stops the server gracefully if it is running, then starts it on the same ports with the same data.
    pub(crate) async fn restart(&self) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        let signal = self.server.recipe().stop_signal();
        self.start_again(&mut state, signal, RESTART_STOP_LIMIT).await.map(drop)
    }

    /// See [`Running::upgrade`](crate::Running::upgrade).
    pub(crate) async fn upgrade(&self, release: Option<&Release>) -> Result<String, FaultError> {
        let failed = |error| FaultError::Restart(Box::new(error));
        let request = self.request.with_release(release);
        let program = Program::obtain(self.server, &request).await.map_err(failed)?;
        let mut state = self.state.lock().await;
        let workspace =
            state.workspace.as_ref().ok_or_else(|| self.not_running("it was stopped permanently"))?;
        let layout = Layout { needs: request.needs.clone(), ..self.layout.clone() };
        let configuration = workspace.configure(&layout).map_err(failed)?;
        let mut invocation = serving(&program, workspace, &layout, &configuration).map_err(failed)?;
        if let Some(memory) = &state.memory {
            invocation = memory.enclose(invocation);
        }
        *self.invocation.lock() = invocation;
        let signal =
            self.layout.hand_over_signal(self.server.recipe()).unwrap_or(self.server.recipe().stop_signal());
        let version = self.start_again(&mut state, signal, HAND_OVER_LIMIT).await?;
        request.needs.setup.check_reported(self.server, &version).map_err(failed)?;
        Ok(version)
    }

    /// Runs a tool with the server's environment. The error is its output.
    pub(crate) async fn run_tool(&self, (program, arguments): Tool) -> Result<(), String> {
        let env = self.invocation.lock().env.clone();
        let call = Program::at(program.into()).call(arguments.iter().map(|&word| word.to_owned()));
        let output = tempfile::NamedTempFile::new().map_err(|error| error.to_string())?;
        let process = Process::spawn_server(&Invocation { env, ..call }, output.path(), None).await;
        match process.map_err(|error| error.to_string())?.exited().await.success() {
            true => Ok(()),
            false => Err(crate::machine::log::end_of(output.path()).unwrap_or_default()),
        }
    }

    /// Ends the process with `signal` if it runs, and starts another. Returns the version of that one.
    async fn start_again(
        &self,
        state: &mut State,
        signal: Signal,
        limit: Duration,
    ) -> Result<String, FaultError> {
        self.note_ending(state);
        if state.workspace.is_some()
            && let Some(process) = state.process.take()
        {
            self.end(&process, signal, limit).await?;
        }
        let State { workspace: Some(workspace), endings, .. } = &mut *state else {
            return Err(self.not_running("it was stopped permanently"));
        };
        let served = self.serve(workspace, endings, Instant::now()).await;
        let (process, version) = served.map_err(|error| FaultError::Restart(Box::new(error)))?;
        state.process = Some(process);
        state.endings.is_known = false;
        Ok(version)
    }

    /// Stops the server gracefully within `deadline`, else kills it, and removes its temporary files.
    pub(crate) async fn stop(&self, deadline: Duration) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        let ended = match state.process.take() {
            Some(process) => self.end(&process, self.server.recipe().stop_signal(), deadline).await,
            None => Ok(()),
        };
        state.memory = None;
        if let Some(workspace) = state.workspace.take() {
            workspace.remove().await;
        }
        ended
    }

    async fn end(&self, process: &Process, signal: Signal, deadline: Duration) -> Result<(), FaultError> {
        // A process that waits for a stalled disk cannot end.
        if let Some(disk) = &self.disk {
            disk.heal();
        }
        self.signal(process, signal, "stopped")?;
        // A paused process cannot handle the stop signal.
        self.signal(process, Signal::CONT, "stopped")?;
        if timeout(deadline, process.exited()).await.is_ok() {
            return Ok(());
        }
        tracing::warn!(backend = %self.server, ?deadline, "server did not stop gracefully; killing it");
        self.signal(process, Signal::KILL, "stopped")?;
        timeout(KILL_LIMIT, process.exited()).await.map(drop).map_err(|_| self.late("stopped", KILL_LIMIT))
    }

    fn late(&self, verb: &'static str, waited: Duration) -> FaultError {
        FaultError::Deadline { backend: self.server, verb, waited }
    }

    fn running_process<'a>(&self, state: &'a State) -> Result<&'a Process, FaultError> {
        let process = state.process.as_ref().ok_or_else(|| self.not_running("it was stopped"))?;
        match process.status() {
            None => Ok(process),
            Some(status) => Err(self.not_running(&format!("it ended with {status}"))),
        }
    }

    fn signal(&self, process: &Process, signal: Signal, verb: &'static str) -> Result<(), FaultError> {
        process.signal(signal).map_err(|error| FaultError::Refused {
            backend: self.server,
            verb,
            reason: error.to_string(),
        })
    }

    fn not_running(&self, state: &str) -> FaultError {
        FaultError::NotRunning { backend: self.server, state: state.to_owned() }
    }
}

/// The call that runs `program` as the server.
fn serving(
    program: &Program,
    workspace: &Workspace,
    layout: &Layout,
    configuration: &[(String, String)],
) -> Result<Invocation, StartError> {
    let server = workspace.backend;
    let environment = server.recipe().environment(layout, &workspace.config_dir)?;
    let mut invocation = server.recipe().serve(program, &workspace.config_dir);
    invocation.env.extend(environment.into_iter().map(|(name, value)| (name.to_owned(), value)));
    layout.needs.setup.fit_arguments(server, configuration, &mut invocation.args);
    Ok(invocation)
}

/// Runs the preparation step before the first start.
async fn prepare(
    workspace: &Workspace,
    invocation: &Invocation,
    layout: &Layout,
    limit: Duration,
) -> Result<(), StartError> {
    let process =
        Process::spawn_server(invocation, &workspace.log, None).await.map_err(spawn_error(invocation))?;
    match timeout(limit, process.exited()).await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(workspace.exited(status.to_string())),
        Err(_) => {
            Err(workspace.not_ready(layout.address(), limit, "formatting the data directory did not finish"))
        }
    }
}

fn spawn_error(invocation: &Invocation) -> impl FnOnce(std::io::Error) -> StartError {
    StartError::io(format!("run {}", invocation.program.display()))
}
