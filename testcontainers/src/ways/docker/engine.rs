//! Connects to the container engine and checks whether it is local.

use std::env;
use std::os::unix::fs::MetadataExt as _;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use queuebench_queue::address::elsewhere;
use queuebench_queue::with_causes;
use testcontainers::bollard::Docker;
use testcontainers::bollard::errors::Error;
use testcontainers::core::client::docker_client_instance;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::network::OwnNetwork;
use crate::request::{ContainerNetwork, StartError};

/// Timeout for the first request to the engine.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Podman runs the package manager to describe itself, which takes many seconds on a busy machine.
const DESCRIPTION_LIMIT: Duration = Duration::from_secs(60);

/// Attempts at the network probe, whose subnet may be taken.
const PROBES: usize = 2;

/// A connected container engine.
#[derive(Clone, Debug)]
pub(crate) struct Engine {
    pub(crate) docker: Docker,
    pub(crate) version: String,
    /// Whether containers can use the network that this process uses. Only a guess before `probe_network`.
    shares_host: bool,
    /// Rootless engines run a container's root as the engine's user.
    pub(crate) rootless: bool,
    /// The engine remaps user ids; our containers must opt out to own their files.
    pub(crate) remaps_users: bool,
    pub(crate) is_podman: bool,
}

/// The name and version of the engine that a start would use, if one answers.
pub fn engine_version() -> BoxFuture<'static, Option<(&'static str, String)>> {
    Box::pin(async {
        let engine = Engine::connect().await.ok()?;
        Some((if engine.is_podman { "podman" } else { "docker" }, engine.version))
    })
}

impl Engine {
    /// Connects the way the testcontainers crate does (`DOCKER_HOST`, its properties file, the default
    /// socket) and asks the engine about itself.
    pub(crate) async fn connect() -> Result<Self, StartError> {
        let engine = |reason: String| StartError::Engine {
            reason: match super::engine_socket() {
                Some(socket) => format!("{reason}; set DOCKER_HOST={socket}"),
                None => super::socket::refusal().unwrap_or(reason),
            },
        };
        if let Some(host) = env::var("DOCKER_HOST").ok().as_deref().and_then(elsewhere) {
            return Err(engine(format!(
                "DOCKER_HOST names {host}, which is not this machine; only a local engine is supported"
            )));
        }
        // Since testcontainers 0.29 this asks the engine for its version.
        let docker = timeout(ANSWER_LIMIT, docker_client_instance())
            .await
            .map_err(|_| engine(format!("no answer within {ANSWER_LIMIT:?}")))?
            .map_err(|error| engine(with_causes(&error)))?;
        match timeout(ANSWER_LIMIT, docker.ping()).await {
            // A proxy in front of the engine may refuse a ping, and that is an answer too.
            Ok(Ok(_) | Err(Error::DockerResponseServerError { .. })) => {}
            Ok(Err(error)) => return Err(engine(with_causes(&error))),
            Err(_) => return Err(engine(format!("no answer within {ANSWER_LIMIT:?}"))),
        }
        static DESCRIBED: OnceCell<Engine> = OnceCell::const_new();
        let described = DESCRIBED.get_or_try_init(|| Box::pin(Self::describe(docker)));
        match timeout(DESCRIPTION_LIMIT, described).await {
            Ok(described) => described.cloned().map_err(|error| engine(with_causes(&error))),
            Err(_) => Err(engine(format!("no description of itself within {DESCRIPTION_LIMIT:?}"))),
        }
    }

    async fn describe(docker: Docker) -> Result<Self, Error> {
        let info = docker.info().await?;
        let components =
            docker.version().await.ok().and_then(|version| version.components).unwrap_or_default();
        let security = info.security_options.unwrap_or_default();
        let has = |word: &str| security.iter().any(|option| option.contains(word));
        let is_podman = components.iter().any(|component| component.name.contains("Podman"));
        let own = rustix::system::uname();
        // Podman creates a bridge only for a running container, so its host's name has to do for the probe.
        let is_here = info.kernel_version.as_deref() == own.release().to_str().ok()
            && (!is_podman || info.name.as_deref() == own.nodename().to_str().ok());
        // Podman 4.3 says that it is rootless only in a field that Docker's API lacks. Its storage then belongs to a user.
        let storage = info.docker_root_dir.and_then(|folder| std::fs::metadata(folder).ok());
        let rootless = has("name=rootless") || is_podman && storage.is_some_and(|storage| storage.uid() != 0);
        Ok(Self {
            docker,
            version: info.server_version.unwrap_or_default(),
            // Rootless Docker runs in a network of its own, and calls that one `host`. Rootless Podman does not.
            shares_host: is_here && (is_podman || !rootless),
            rootless,
            remaps_users: has("name=userns"),
            is_podman,
        })
    }

    /// Finds out whether the engine shares our network. Our kernel does not prove it: Docker Desktop on WSL 2 has that
    /// too, and so has the engine outside a container that we run in.
    pub(crate) async fn probe_network(&mut self, run: &str) {
        static IS_SHARED: OnceLock<bool> = OnceLock::new();
        if !self.shares_host || self.is_podman {
            return;
        }
        for _ in 0..PROBES {
            if IS_SHARED.get().is_none() {
                match self.has_visible_bridges(run).await {
                    Ok(is_shared) => _ = IS_SHARED.set(is_shared),
                    Err(error) => {
                        tracing::info!(target: "queuebench::start", %error, "the network probe failed")
                    }
                }
            }
        }
        // Published ports work in either case.
        self.shares_host = IS_SHARED.get() == Some(&true);
    }

    /// Has the engine create a bridge, and looks for it among our own interfaces.
    async fn has_visible_bridges(&self, run: &str) -> Result<bool, StartError> {
        let network = OwnNetwork::named(self, format!("queuebench-probe-{:016x}", rand::random::<u64>()));
        // From the range that is reserved for benchmarks, so that no cluster's network competes for it.
        let subnet = format!("198.19.{}.{}/30", rand::random::<u8>(), rand::random::<u8>() & !3);
        network.within(network.make(run, true, Some(subnet))).await?;
        let id = network.within(self.docker.inspect_network(&network.name, None)).await?.id;
        Ok(queuebench_os::network::has_bridge(&format!("br-{:.12}", id.unwrap_or_default())))
    }

    /// Which of the two networks a container gets.
    pub(crate) fn network(&self, wanted: ContainerNetwork) -> ContainerNetwork {
        match wanted {
            ContainerNetwork::Auto if self.shares_host => ContainerNetwork::Host,
            ContainerNetwork::Auto => ContainerNetwork::Published,
            chosen => chosen,
        }
    }
}
