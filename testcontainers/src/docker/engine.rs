//! Connects to the container engine and checks whether it is local.

use std::env;
use std::time::Duration;

use bollard::Docker;
use queuebench_queue::address::elsewhere;
use queuebench_queue::with_causes;
use testcontainers::core::client::docker_client_instance;
use tokio::time::timeout;

use crate::error::StartError;
use crate::options::ContainerNetwork;

/// Timeout for the first requests to the engine.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// A connected container engine.
#[derive(Clone, Debug)]
pub(crate) struct Engine {
    pub(crate) docker: Docker,
    pub(crate) version: String,
    /// Whether containers can use the network that this process uses.
    shares_host: bool,
    /// Rootless engines run a container's root as the engine's user.
    pub(crate) rootless: bool,
    /// The engine remaps user ids; our containers must opt out to own their files.
    pub(crate) remaps_users: bool,
    /// Whether the engine can inspect images in a registry. Podman before version 6 cannot, and reports them as
    /// missing.
    pub(crate) asks_registries: bool,
}

impl Engine {
    /// Connects the way the testcontainers crate does (`DOCKER_HOST`, its properties file, the default
    /// socket) and asks the engine about itself.
    pub(crate) async fn connect() -> Result<Self, StartError> {
        let engine = |reason: String| StartError::Engine { reason };
        if let Some(host) = env::var("DOCKER_HOST").ok().as_deref().and_then(elsewhere) {
            return Err(engine(format!(
                "DOCKER_HOST names {host}, which is not this machine; only a local engine is supported"
            )));
        }
        let docker = docker_client_instance().await.map_err(|error| engine(error.to_string()))?;
        let info = timeout(ANSWER_LIMIT, docker.info())
            .await
            .map_err(|_| engine(format!("no answer within {ANSWER_LIMIT:?}")))?
            .map_err(|error| engine(with_causes(&error)))?;
        let components = timeout(ANSWER_LIMIT, docker.version()).await.ok().and_then(Result::ok);
        let components = components.and_then(|version| version.components).unwrap_or_default();
        let security = info.security_options.unwrap_or_default();
        let has = |word: &str| security.iter().any(|option| option.contains(word));
        let rootless = has("name=rootless");
        let own_kernel = rustix::system::uname().release().to_string_lossy().into_owned();
        Ok(Self {
            docker,
            version: info.server_version.unwrap_or_default(),
            shares_host: !rootless && info.kernel_version.as_deref() == Some(own_kernel.as_str()),
            rootless,
            remaps_users: has("name=userns"),
            asks_registries: !components.iter().any(|component| component.name.contains("Podman")),
        })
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
