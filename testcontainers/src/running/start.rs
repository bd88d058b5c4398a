//! Starts a server with the first available provisioner.

use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};
use queuebench_queue::kafka::KafkaConfig;

use crate::install::Program;
use crate::machine::{Port, Ports, orphans};
use crate::request::{External, Provisioner, Server, StartError, StartOptions, Via};
use crate::running::Running;
use crate::ways::NativeServer;
use crate::ways::docker::{DockerServer, Engine};
use crate::ways::{docker, external};

/// Attempts at a start whose port is taken between choosing and binding it.
pub(crate) const PORT_ATTEMPTS: usize = 3;

/// Starts `backend` and waits until it is ready.
///
/// [`Via::Auto`] tries the provisioners in the order external, docker, native, and skips an unavailable one (no engine,
/// image or toolchain). A container that fails is replaced by a child process, which [`Running::container_failure`]
/// tells. An image that was requested by name is never replaced.
///
/// # Errors
/// See [`StartError`]; whatever had been started is stopped again.
pub fn start(backend: Server, options: StartOptions) -> LocalBoxFuture<'static, Result<Running, StartError>> {
    Box::pin(async move {
        if options.via == Via::Auto
            && let Some(external) = options.external.clone()
        {
            return connect(backend, external, options.time_limit, options.needs.kafka_client.as_deref())
                .await;
        }
        // Box both futures: each is large, and together they would bloat every caller's future.
        let (docker, native) = (Box::pin(docker(backend, &options)), Box::pin(native(backend, &options)));
        let (mut running, failure) = with_first_available(backend, &options, docker, native).await?;
        running.container_failure = failure;
        Ok(running)
    })
}

/// Pulls the image or builds the program that [`start`] would use, if it is missing. Several servers can be prepared at
/// once, which shortens the first run on a machine. Returns the provisioner that has it.
///
/// # Errors
/// As [`start`].
pub fn prepare(
    backend: Server,
    options: StartOptions,
) -> LocalBoxFuture<'static, Result<Provisioner, StartError>> {
    Box::pin(async move {
        let options = &options;
        if options.via == Via::Auto && options.external.is_some() {
            return Ok(Provisioner::External);
        }
        let image = async {
            docker::obtain(&Engine::connect().await?, backend, options).await.map(|_| Provisioner::Docker)
        };
        let program = async { Program::obtain(backend, options).await.map(|_| Provisioner::Native) };
        Ok(with_first_available(backend, options, Box::pin(image), Box::pin(program)).await?.0)
    })
}

/// Runs the docker or the native start: the requested one, or the first that works. If a child process replaces a
/// container that failed, this also returns that failure in one line.
pub(crate) async fn with_first_available<T>(
    backend: Server,
    options: &StartOptions,
    docker: impl Future<Output = Result<T, StartError>>,
    native: impl Future<Output = Result<T, StartError>>,
) -> Result<(T, Option<String>), StartError> {
    if options.via == Via::Native {
        return Ok((native.await?, None));
    }
    if options.via == Via::Auto && options.breakable_disk {
        return match native.await {
            Err(error) if error.is_unavailable() => {
                Err(no_way(backend, "disk faults need the server as a child process".to_owned(), &error))
            }
            other => Ok((other?, None)),
        };
    }
    let of_docker = match docker.await {
        Err(error) if options.via == Via::Auto && may_try_another(&error, options) => error,
        other => return Ok((other?, None)),
    };
    let reason = of_docker.to_string();
    let failure = reason.lines().next().filter(|_| !of_docker.is_unavailable()).map(str::to_owned);
    match &failure {
        Some(failure) => options.progress.say(&format!("{failure}; trying a native server")),
        None => tracing::info!(target: "queuebench::start", %backend, reason, "docker is unavailable"),
    }
    match native.await {
        Err(error) if error.is_unavailable() && failure.is_some() => Err(of_docker),
        // No tool would give this system the child process, so the error keeps its kind.
        Err(error @ StartError::NeedsLinux { .. }) => {
            Err(StartError::NeedsLinux { reason: no_way(backend, reason, &error).to_string() })
        }
        Err(error) if error.is_unavailable() => Err(no_way(backend, reason, &error)),
        other => Ok((other?, failure)),
    }
}

fn no_way(backend: Server, of_docker: String, of_native: &StartError) -> StartError {
    let reasons = vec![(Provisioner::Docker, of_docker), (Provisioner::Native, of_native.to_string())];
    StartError::NoWay { backend, reasons }
}

/// Whether to fall back to another provisioner. An image that the user asked for is never silently replaced.
fn may_try_another(error: &StartError, options: &StartOptions) -> bool {
    match error {
        StartError::Image { .. } | StartError::PrepareLimit { .. } => options.image.is_none(),
        // A server of another version must not get the caller's data.
        StartError::Exited { .. } | StartError::NotReady { .. } | StartError::FolderHidden { .. } => {
            options.image.is_none() && options.data_dir.is_none()
        }
        other => other.is_unavailable(),
    }
}

/// Connects to an external server.
pub(crate) async fn connect(
    backend: Server,
    external: External,
    limit: Duration,
    kafka_client: Option<&KafkaConfig>,
) -> Result<Running, StartError> {
    let facts = external::examine(backend, &external, limit, kafka_client).await?;
    Ok(Running::external(backend, external, facts))
}

/// Connects to the engine, probes its network, and removes what killed runs left behind.
pub(crate) async fn swept_engine(options: &StartOptions) -> Result<Engine, StartError> {
    let mut engine = Engine::connect().await;
    if let Ok(engine) = &mut engine {
        engine.probe_network(&options.run_label).await;
        report_swept(docker::sweep(engine).await, options);
    }
    // Sweep the records after the containers, which would otherwise still write into the recorded directories.
    sweep_for(options).await;
    engine
}

async fn docker(backend: Server, options: &StartOptions) -> Result<Running, StartError> {
    let engine = swept_engine(options).await?;
    on_free_ports(backend, options, async |ports| {
        DockerServer::start(&engine, backend, options, ports, None, None, None).await.map(Running::docker)
    })
    .await
}

async fn native(backend: Server, options: &StartOptions) -> Result<Running, StartError> {
    sweep_for(options).await;
    let program = Program::obtain(backend, options).await?;
    on_free_ports(backend, options, async |ports| {
        NativeServer::start(backend, &program, options, ports, None, None).await.map(Running::native)
    })
    .await
}

/// Starts on free ports. Another process may take a port before the server binds it; then this retries with other
/// ports, unless the caller asked for that port.
async fn on_free_ports(
    backend: Server,
    options: &StartOptions,
    mut start: impl AsyncFnMut(Ports) -> Result<Running, StartError>,
) -> Result<Running, StartError> {
    let mut attempt = 1;
    loop {
        let ports = (client_port(backend, options)?, free_port()?, free_port()?);
        let number = ports.0.number();
        match start(ports).await {
            Err(error) if !error.is_port_clash() => return Err(error),
            Err(_) if wanted_port(options).is_some() => {
                return Err(StartError::PortInUse { backend, port: number });
            }
            Err(_) if attempt < PORT_ATTEMPTS => {
                tracing::info!(%backend, port = number, "another process took the port; trying a different one");
                attempt += 1;
            }
            other => return other,
        }
    }
}

/// Removes what killed runs left behind: containers (if an engine responds), processes and temporary directories.
/// [`start`] does this itself; call it for a run that starts nothing. Returns one sentence per item removed.
pub fn sweep(cache_dir: &Path) -> BoxFuture<'_, Vec<String>> {
    Box::pin(async move {
        let mut swept = match Engine::connect().await {
            Ok(engine) => docker::sweep(&engine).await,
            Err(_) => Vec::new(),
        };
        swept.extend(sweep_records(cache_dir).await);
        swept
    })
}

/// Removes what killed runs left in this cache; called before a start.
pub(crate) async fn sweep_for(options: &StartOptions) {
    report_swept(sweep_records(&options.cache_dir).await, options);
}

async fn sweep_records(cache_dir: &Path) -> Vec<String> {
    let cache_dir = cache_dir.to_owned();
    tokio::task::spawn_blocking(move || orphans::sweep(&cache_dir)).await.unwrap_or_default()
}

fn report_swept(swept: Vec<String>, options: &StartOptions) {
    for what in swept {
        options.progress.say(&format!("left behind by a killed run: {what}"));
    }
}

fn client_port(backend: Server, options: &StartOptions) -> Result<Port, StartError> {
    match wanted_port(options) {
        None => free_port(),
        Some(port) => Port::claim(port).ok_or(StartError::PortInUse { backend, port }),
    }
}

fn wanted_port(options: &StartOptions) -> Option<u16> {
    options.port.filter(|&port| port != 0)
}

pub(crate) fn free_port() -> Result<Port, StartError> {
    Port::free().map_err(StartError::io("choose a port"))
}
