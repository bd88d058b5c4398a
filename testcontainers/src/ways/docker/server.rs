//! One server in a container: start, fault injection, restart and stop.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use queuebench_faults::{MemberLinks, descendants};
use queuebench_queue::with_causes;
use testcontainers::bollard::query_parameters::{KillContainerOptions, WaitContainerOptions};
use testcontainers::core::error::WaitContainerError;
use testcontainers::core::{CmdWaitFor, ExecCommand};
use testcontainers::runners::AsyncRunner;
use testcontainers::{ContainerAsync, GenericImage, TestcontainersError};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::engine::Engine;
use super::logs::LogCopy;
use super::peers::NetworkEndpoint;
use super::{container, folder, image, ownership, sweep};
use crate::catalog::Release;
use crate::machine::{Cgroup, Cores, MemoryKills, Ports, at_limit};
use crate::recipe::upgrade::{HAND_OVER_LIMIT, Tool};
use crate::recipe::{CONFIG_DIR, DATA_DIR, Layout, Membership};
use crate::request::{FaultError, Provisioner, Server, StartError, StartOptions};
use crate::ways::{Ending, Endings, ServerInfo, Workspace};

/// Timeout for one engine request, on top of any wait that the request itself specifies.
pub(super) const ENGINE_LIMIT: Duration = Duration::from_secs(15);
/// Between two attempts to freeze a busy container.
const FREEZE_INTERVAL: Duration = Duration::from_millis(50);
/// How long a restart waits for a graceful stop before it kills the server.
const RESTART_STOP_LIMIT: Duration = Duration::from_secs(20);

/// A container that this process started.
#[derive(Debug)]
pub(crate) struct DockerServer {
    pub(crate) backend: Server,
    engine: Engine,
    pub(crate) layout: Layout,
    pub(crate) request: StartOptions,
    pub(crate) cores: Option<Cores>,
    time_limit: Duration,
    pub(crate) log: PathBuf,
    /// Host pid of the main process; 0 while it is down or not visible from here.
    pid: AtomicI32,
    state: Mutex<State>,
    _ports: Ports,
    /// Its endpoint on the cluster's networks. Dropped after the container, which must be removed before they are.
    endpoint: Option<NetworkEndpoint>,
    /// Links to the other replicas, on the host network.
    link: Option<MemberLinks>,
}

#[derive(Debug, Default)]
struct State {
    container: Option<ContainerAsync<GenericImage>>,
    log: Option<LogCopy>,
    /// Log bytes that the container printed in its earlier runs.
    printed: u64,
    /// `None` after the final stop.
    workspace: Option<Workspace>,
    endings: Endings,
}

impl DockerServer {
    /// Starts a container on these ports and waits until the server in it is ready.
    pub(crate) async fn start(
        engine: &Engine,
        backend: Server,
        options: &StartOptions,
        ports: Ports,
        membership: Option<Membership>,
        endpoint: Option<NetworkEndpoint>,
        link: Option<MemberLinks>,
    ) -> Result<(Self, ServerInfo), StartError> {
        let image = image::obtain(engine, backend, options).await?;
        let options = &Box::pin(folder::with_shared_root(engine, &image, options)).await?;
        let workspace = Workspace::new(backend, Provisioner::Docker, options)?;
        // A member has a network of its own for its peers, and another one for clients.
        let is_host = container::is_on_host_network(engine, endpoint.as_ref(), options);
        let layout = Layout {
            bind: if is_host { "127.0.0.1" } else { "0.0.0.0" },
            data_dir: DATA_DIR.to_owned(),
            ..workspace.layout(options, &ports, membership)
        };
        let configuration = workspace.configure(&layout)?;
        let cores = layout.cores()?;
        let started = Instant::now();
        let (container, command) =
            create(engine, &workspace, &layout, &image, &configuration, endpoint.as_ref(), options).await?;
        let server = Self {
            backend,
            engine: engine.clone(),
            layout,
            request: options.clone(),
            cores,
            time_limit: options.time_limit,
            log: workspace.log.clone(),
            pid: AtomicI32::new(0),
            state: Mutex::new(State {
                container: Some(container),
                workspace: Some(workspace),
                ..State::default()
            }),
            _ports: ports,
            endpoint,
            link,
        };
        let served = match server.endpoint {
            Some(ref endpoint) => server.within("published", ENGINE_LIMIT, endpoint.publish()).await,
            None => Ok(()),
        };
        let served = match served {
            Ok(()) => server.serve(&mut *server.state.lock().await, started).await,
            Err(error) => Err(StartError::Engine { reason: error.to_string() }),
        };
        match served
            .and_then(|version| options.needs.setup.check_reported(backend, &version).map(|()| version))
        {
            Ok(version) => {
                let info = ServerInfo { version, command, configuration, image: Some(image.name) };
                Ok((server, info))
            }
            Err(error) => {
                let _ = server.stop(Duration::ZERO).await;
                Err(error)
            }
        }
    }

    /// Waits until the newly started server is ready; returns its version.
    async fn serve(&self, state: &mut State, begin: Instant) -> Result<String, StartError> {
        let State { container: Some(container), workspace: Some(workspace), .. } = state else {
            return Err(StartError::Engine { reason: "the container was removed".to_owned() });
        };
        let id = container.id().to_owned();
        if let Some(link) = &self.link
            && let pid @ 1.. = self.find_pid(&id).await
        {
            link.runs_as(pid);
        }
        container::check_limits(&self.engine, &id, &self.layout).await?;
        let log_start = workspace.begin_log();
        let copy = LogCopy::start(self.engine.docker.clone(), id.clone(), self.log.clone(), state.printed);
        let answer = tokio::select! {
            status = self.ended(&id) => {
                state.printed = copy.finish().await;
                return Err(workspace.exited(status));
            }
            answer = workspace.until_ready(&self.layout, begin, self.time_limit) => answer,
        };
        state.log = Some(copy);
        let ready = answer?;
        state.endings.is_known = false;
        let pid = self.find_pid(&id).await;
        self.pid.store(pid, Ordering::Relaxed);
        let groups =
            self.layout.needs.setup.memory_bytes.and_then(|_| Cgroup::holding_process(pid, "memory"));
        state.endings.kills = groups.into_iter().flatten().next().map(MemoryKills::from_now);
        Ok(workspace.version(ready, log_start).await)
    }

    /// Waits for the container to exit; returns a description of the exit.
    async fn ended(&self, id: &str) -> String {
        let mut end = std::pin::pin!(self.engine.docker.wait_container(id, None::<WaitContainerOptions>));
        // A non-zero exit code arrives as an error. Ignore it: inspecting the container gives more detail.
        let _ = end.next().await;
        let state = self.engine.docker.inspect_container(id, None).await.ok().and_then(|found| found.state);
        let Some(state) = state else { return "the container is gone".to_owned() };
        let mut text = format!("exit status: {}", state.exit_code.unwrap_or_default());
        // The engine reports a signal as a shell does.
        if let Some(code @ 129..=159) = state.exit_code.and_then(|code| i32::try_from(code).ok()) {
            text = format!("{text}, {}", ExitStatus::from_raw(code - 128));
        }
        if state.oom_killed == Some(true) {
            let cause = self.layout.needs.setup.memory_bytes.map(at_limit);
            text = format!("{text}, {}", cause.as_deref().unwrap_or("out of memory"));
        }
        if let Some(error) = state.error.filter(|error| !error.is_empty()) {
            text.push_str(", ");
            text.push_str(&error);
        }
        text
    }

    /// The host pid of the main process, or 0. The engine may be in another pid namespace, so its pid counts only if
    /// that process, seen from here, is in this container's cgroup.
    async fn find_pid(&self, id: &str) -> i32 {
        let found = self.engine.docker.inspect_container(id, None).await.ok();
        let pid = found.and_then(|found| found.state?.pid).and_then(|pid| i32::try_from(pid).ok());
        pid.filter(|&pid| queuebench_os::machine::is_in_cgroup(pid, id)).unwrap_or(0)
    }

    /// The address that bypasses the proxy behind the published port, if there is one.
    pub(crate) fn direct_address(&self) -> Option<String> {
        let own = self.endpoint.as_ref()?.clients.address()?;
        Some(format!("{own}:{}", self.layout.port))
    }

    /// Whether its load passes through a published port.
    pub(crate) fn is_published(&self) -> bool {
        self.layout.bind != "127.0.0.1" && self.direct_address().is_none()
    }

    pub(crate) fn pids(&self) -> Vec<i32> {
        match self.pid.load(Ordering::Relaxed) {
            0 => Vec::new(),
            pid => descendants(pid),
        }
    }

    pub(crate) async fn take_endings(&self) -> Vec<Ending> {
        let mut state = self.state.lock().await;
        self.note_ending(&mut state).await;
        state.endings.take(&self.log)
    }

    async fn note_ending(&self, state: &mut State) {
        let Some(container) = state.container.as_ref().filter(|_| !state.endings.is_known) else { return };
        let ending = async {
            container.is_running().await.ok().filter(|runs| !runs)?;
            Some(self.ended(container.id()).await)
        };
        if let Ok(Some(how)) = timeout(ENGINE_LIMIT, ending).await {
            self.pid.store(0, Ordering::Relaxed);
            self.finish_log(state).await;
            state.endings.note(how, &self.log);
        }
    }

    pub(crate) async fn kill(&self) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        let container = self.container(&state)?;
        if !self.within("killed", ENGINE_LIMIT, container.is_running()).await? {
            return Err(self.not_running("its container has ended"));
        }
        let id = container.id().to_owned();
        self.pid.store(0, Ordering::Relaxed);
        state.endings.is_known = true;
        let options = KillContainerOptions { signal: "SIGKILL".to_owned() };
        self.within("killed", ENGINE_LIMIT, self.engine.docker.kill_container(&id, Some(options))).await?;
        timeout(ENGINE_LIMIT, self.ended(&id)).await.map_err(|_| self.late("killed", ENGINE_LIMIT))?;
        self.finish_log(&mut state).await;
        Ok(())
    }

    pub(crate) async fn pause(&self) -> Result<(), FaultError> {
        let state = self.state.lock().await;
        let container = self.container(&state)?;
        // With cgroups v1 the engine gives up freezing a busy process and thaws it, so retry.
        let pause = async {
            loop {
                match container.pause().await {
                    Err(error) if with_causes(&error).contains("unable to freeze") => {
                        sleep(FREEZE_INTERVAL).await
                    }
                    ended => return ended,
                }
            }
        };
        self.within("paused", ENGINE_LIMIT, pause).await
    }

    pub(crate) async fn resume(&self) -> Result<(), FaultError> {
        let state = self.state.lock().await;
        let container = self.container(&state)?;
        self.within("resumed", ENGINE_LIMIT, container.unpause()).await
    }

    /// Disconnects the member from the peer network.
    pub(crate) async fn cut(&self) -> Result<(), FaultError> {
        self.within("cut off", ENGINE_LIMIT, self.endpoint("cut off")?.disconnect()).await
    }

    pub(crate) async fn heal(&self) -> Result<(), FaultError> {
        self.within("healed", ENGINE_LIMIT, self.endpoint("healed")?.reconnect()).await
    }

    fn endpoint(&self, verb: &'static str) -> Result<&NetworkEndpoint, FaultError> {
        self.endpoint.as_ref().ok_or(FaultError::NoLinks { backend: self.backend, verb })
    }

    /// Stops the server gracefully if it is running, then starts the same container with the same ports and data.
    pub(crate) async fn restart(&self) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        self.pid.store(0, Ordering::Relaxed);
        self.note_ending(&mut state).await;
        state.endings.is_known = true;
        self.end(self.container(&state)?, RESTART_STOP_LIMIT).await?;
        self.finish_log(&mut state).await;
        self.within("restarted", ENGINE_LIMIT, self.container(&state)?.start()).await?;
        self.serve(&mut state, Instant::now())
            .await
            .map(|_| ())
            .map_err(|error| FaultError::Restart(Box::new(error)))
    }

    /// See [`Running::upgrade`](crate::Running::upgrade). A container of the other image takes this one's name, ports and folders.
    pub(crate) async fn upgrade(&self, release: Option<&Release>) -> Result<String, FaultError> {
        let failed = |error| FaultError::Restart(Box::new(error));
        let request = self.request.with_release(release);
        let image = image::obtain(&self.engine, self.backend, &request).await.map_err(failed)?;
        let mut state = self.state.lock().await;
        self.note_ending(&mut state).await;
        state.endings.is_known = true;
        self.pid.store(0, Ordering::Relaxed);
        if let Some(old) = &state.container {
            self.hand_over(old.id()).await;
            self.end(old, HAND_OVER_LIMIT).await?;
        }
        self.finish_log(&mut state).await;
        if let Some(old) = state.container.take() {
            ownership::restore(&self.engine.docker, old.id()).await;
            self.within("removed", ENGINE_LIMIT, old.rm()).await?;
        }
        state.printed = 0;

        let workspace =
            state.workspace.as_ref().ok_or_else(|| self.not_running("it was stopped permanently"))?;
        // A fork has another entry point, and a step may have other settings.
        let layout = Layout { needs: request.needs.clone(), ..self.layout.clone() };
        let configuration = workspace.configure(&layout).map_err(failed)?;
        let endpoint = self.endpoint.as_ref();
        let created =
            create(&self.engine, workspace, &layout, &image, &configuration, endpoint, &request).await;
        state.container = Some(created.map_err(failed)?.0);
        if let Some(endpoint) = endpoint {
            self.within("published", ENGINE_LIMIT, endpoint.publish()).await?;
        }
        let version = self.serve(&mut state, Instant::now()).await.map_err(failed)?;
        request.needs.setup.check_reported(self.backend, &version).map_err(failed)?;
        Ok(version)
    }

    /// Runs a tool in the container. The error is its output.
    pub(crate) async fn run_tool(&self, (program, arguments): Tool) -> Result<(), String> {
        let state = self.state.lock().await;
        let container = self.container(&state).map_err(|error| error.to_string())?;
        let command = ExecCommand::new(std::iter::once(program).chain(arguments.iter().copied()));
        let running = async {
            let mut ended = container.exec(command.with_cmd_ready_condition(CmdWaitFor::exit())).await?;
            let output = [ended.stdout_to_vec().await?, ended.stderr_to_vec().await?].concat();
            Ok::<_, TestcontainersError>((ended.exit_code().await?, output))
        };
        match running.await.map_err(|error| with_causes(&error))? {
            (Some(0), _) => Ok(()),
            (_, output) => Err(String::from_utf8_lossy(&output).into_owned()),
        }
    }

    /// Lets a member hand over its work and end. The engine refuses the signal if it has ended already.
    async fn hand_over(&self, id: &str) {
        let Some(signal) = self.layout.hand_over_signal(self.backend.recipe()) else { return };
        let options = KillContainerOptions { signal: signal.as_raw().to_string() };
        let ended = async {
            if self.engine.docker.kill_container(id, Some(options)).await.is_ok() {
                self.ended(id).await;
            }
        };
        let _ = timeout(HAND_OVER_LIMIT, ended).await;
    }

    /// Stops the server gracefully within `deadline`, else kills it. Removes the container and temporary files.
    pub(crate) async fn stop(&self, deadline: Duration) -> Result<(), FaultError> {
        let mut state = self.state.lock().await;
        self.pid.store(0, Ordering::Relaxed);
        let mut ended = Ok(());
        if let Some(container) = state.container.take() {
            ended = self.end(&container, deadline).await;
            self.finish_log(&mut state).await;
            ownership::restore(&self.engine.docker, container.id()).await;
            let removed = self.within("removed", ENGINE_LIMIT, container.rm()).await;
            ended = ended.and(removed);
        }
        if let Some(workspace) = state.workspace.take() {
            workspace.remove().await;
        }
        ended
    }

    /// Stops the container; one that does not run is left as it is.
    async fn end(
        &self,
        container: &ContainerAsync<GenericImage>,
        deadline: Duration,
    ) -> Result<(), FaultError> {
        // A paused container cannot handle the stop signal.
        let _ = timeout(ENGINE_LIMIT, container.unpause()).await;
        let seconds = i32::try_from(deadline.as_secs()).unwrap_or(i32::MAX);
        self.within("stopped", deadline + ENGINE_LIMIT, container.stop_with_timeout(Some(seconds))).await
    }

    async fn finish_log(&self, state: &mut State) {
        if let Some(copy) = state.log.take() {
            state.printed = copy.finish().await;
        }
    }

    fn container<'a>(&self, state: &'a State) -> Result<&'a ContainerAsync<GenericImage>, FaultError> {
        state.container.as_ref().ok_or_else(|| self.not_running("it was stopped permanently"))
    }

    async fn within<T, E: std::error::Error>(
        &self,
        verb: &'static str,
        limit: Duration,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, FaultError> {
        let answer = timeout(limit, request).await.map_err(|_| self.late(verb, limit))?;
        answer.map_err(|error| FaultError::Refused {
            backend: self.backend,
            verb,
            reason: with_causes(&error),
        })
    }

    fn late(&self, verb: &'static str, waited: Duration) -> FaultError {
        FaultError::Deadline { backend: self.backend, verb, waited }
    }

    fn not_running(&self, state: &str) -> FaultError {
        FaultError::NotRunning { backend: self.backend, state: state.to_owned() }
    }
}

/// Creates and starts a container. Returns it with its command.
async fn create(
    engine: &Engine,
    workspace: &Workspace,
    layout: &Layout,
    image: &image::Image,
    configuration: &[(String, String)],
    endpoint: Option<&NetworkEndpoint>,
    options: &StartOptions,
) -> Result<(ContainerAsync<GenericImage>, Vec<String>), StartError> {
    let backend = workspace.backend;
    let mut contained = backend.recipe().contained(layout, image.program.as_ref());
    contained.environment.extend(backend.recipe().environment(layout, Path::new(CONFIG_DIR))?);
    layout.needs.setup.fit_arguments(backend, configuration, &mut contained.arguments);
    let command = contained.entrypoint.map(str::to_owned).into_iter();
    let command = command.chain(contained.arguments.iter().cloned()).collect();
    let request = container::request(engine, workspace, layout, image, contained, endpoint, options).await?;
    let unfinished = sweep::UnfinishedStart::new(&engine.docker, &workspace.unique_name);
    let container = match request.start().await {
        Ok(container) => container,
        Err(error) => {
            // The testcontainers crate leaks a container that it created but could not start.
            sweep::remove_server(&engine.docker, &workspace.unique_name).await;
            unfinished.finish();
            let reason = with_causes(&error);
            workspace.note(&reason);
            return Err(match error {
                TestcontainersError::WaitContainer(WaitContainerError::StartupTimeout) => {
                    workspace.not_ready(layout.address(), options.time_limit, &reason)
                }
                _ => workspace.exited(reason),
            });
        }
    };
    unfinished.finish();
    Ok((container, command))
}

impl Drop for DockerServer {
    /// Removes the container from a thread with a runtime of its own: the crate's own clean-up needs the
    /// caller to be inside a runtime that can block, and panics where it is not.
    fn drop(&mut self) {
        let state = std::mem::take(self.state.get_mut());
        let Some(container) = state.container else { return };
        let (docker, is_rootless) = (self.engine.docker.clone(), self.engine.rootless);
        block_on_cleanup("container-removal", async move {
            if is_rootless {
                ownership::restore(&docker, container.id()).await;
            }
            let _ = timeout(ENGINE_LIMIT, container.rm()).await;
        });
    }
}

/// Runs async cleanup for a `Drop` on a thread with its own runtime, and waits for it.
pub(super) fn block_on_cleanup(name: &str, work: impl Future<Output = ()> + Send + 'static) {
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
            runtime.block_on(work);
        }
    });
    if let Ok(thread) = thread {
        let _ = thread.join();
    }
}
