//! A running server and its fault injection.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture};

use parking_lot::Mutex;
use queuebench_faults::Disk;

use crate::machine::{Cores, show_logs_if_panicking};
use crate::recipe::{Endpoint, ProcessorQueue};
use crate::request::{Credentials, External, FaultError, Provisioner, Server};
use crate::ways::docker::DockerServer;
use crate::ways::{Ending, NativeServer, ServerInfo};

pub(crate) mod extension;
mod limits;
pub(crate) mod missing;
mod settings;
pub(crate) mod start;
pub(crate) mod survey;
mod tuning;
mod upgrade;

/// A running server. Faults and [`stop`](Self::stop) take `&self`, so a fault timeline and the run that owns the server
/// can share it; the calls are serialized.
///
/// Dropping it kills the server and removes its temporary files. That is a last resort, since the server cannot flush
/// its data. If a panic drops it, it first prints the last lines of its log.
pub struct Running {
    backend: Server,
    address: String,
    /// The address that bypasses any proxy, if it differs from `address`.
    direct: Option<String>,
    facts: ServerInfo,
    pub(crate) container_failure: Option<String>,
    /// The `server_settings` of the upgrade that it last went through.
    step_settings: Mutex<BTreeMap<String, String>>,
    inner: Inner,
}

#[derive(Debug)]
enum Inner {
    Docker(Box<DockerServer>),
    Native(Box<NativeServer>),
    External(Box<External>),
}

impl fmt::Debug for Running {
    /// Without the address: an external one may carry a password.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Running")
            .field("backend", &self.backend)
            .field("facts", &self.facts)
            .field("inner", &self.inner)
            .finish()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(log) = self.log_path() {
            show_logs_if_panicking(log);
        }
    }
}

impl Running {
    pub(crate) fn native((server, facts): (NativeServer, ServerInfo)) -> Self {
        let backend = server.server;
        let address = server.layout.address();
        Self {
            backend,
            address,
            direct: None,
            facts,
            container_failure: None,
            step_settings: Mutex::default(),
            inner: Inner::Native(Box::new(server)),
        }
    }

    pub(crate) fn docker((server, facts): (DockerServer, ServerInfo)) -> Self {
        let backend = server.backend;
        let (address, direct) = (server.layout.address(), server.direct_address());
        Self {
            backend,
            address,
            direct,
            facts,
            container_failure: None,
            step_settings: Mutex::default(),
            inner: Inner::Docker(Box::new(server)),
        }
    }

    pub(crate) fn external(backend: Server, external: External, facts: ServerInfo) -> Self {
        let address = external.address.clone();
        Self {
            backend,
            address,
            direct: None,
            facts,
            container_failure: None,
            step_settings: Mutex::default(),
            inner: Inner::External(Box::new(external)),
        }
    }

    /// Which server it is.
    pub fn backend(&self) -> Server {
        self.backend
    }

    /// The election timeout of a store's member that we started.
    pub fn election_timeout(&self) -> Option<Duration> {
        let (_, configuration) = self.facts.configuration.first()?;
        self.backend.recipe().members()?.election_timeout(configuration)
    }

    /// Where clients connect: `host:port`, on loopback unless external. It survives a restart.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The address of a server that we have started, as its usual clients want it.
    pub fn client_url(&self) -> String {
        self.backend.client_url(&self.address, self.backend.credentials().password.as_deref())
    }

    /// What `--at` needs to reach it: the address, or the URL if we have given the server a password.
    pub fn address_with_login(&self) -> String {
        let has_our_password = self.external_access().is_none() && self.credentials().password.is_some();
        if has_our_password { self.client_url() } else { self.address.clone() }
    }

    /// What a client adds to its default settings to get in.
    pub fn credentials(&self) -> Credentials {
        match self.external_access() {
            Some(external) => external.credentials.clone(),
            None => self.backend.credentials(),
        }
    }

    /// Where local load connects: like [`Running::address`], but bypassing the engine's proxy if that address is a
    /// container's published port. It also survives a restart.
    pub fn direct_address(&self) -> &str {
        self.direct.as_deref().unwrap_or(&self.address)
    }

    /// Whether its load passes through a port that the container engine publishes.
    pub fn is_published(&self) -> bool {
        matches!(&self.inner, Inner::Docker(server) if server.is_published())
    }

    /// The monitoring URL of a NATS server that this process started (`http://…/varz`).
    pub fn monitoring_url(&self) -> Option<String> {
        let port = match &self.inner {
            Inner::Native(server) => server.layout.side_port,
            Inner::Docker(server) => server.layout.side_port,
            Inner::External(_) => return None,
        };
        self.backend.recipe().has_monitoring().then(|| format!("http://127.0.0.1:{port}"))
    }

    /// What a recipe may know of it.
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint {
            address: self.address.clone(),
            log: self.log_path().map(Path::to_owned),
            monitoring_url: self.monitoring_url(),
        }
    }

    /// The address and credentials, if the server is external.
    pub fn external_access(&self) -> Option<&External> {
        match &self.inner {
            Inner::External(external) => Some(external.as_ref()),
            Inner::Native(_) | Inner::Docker(_) => None,
        }
    }

    /// How it was started.
    pub fn provisioner(&self) -> Provisioner {
        match &self.inner {
            Inner::Native(_) => Provisioner::Native,
            Inner::Docker(_) => Provisioner::Docker,
            Inner::External(_) => Provisioner::External,
        }
    }

    /// Why its container failed, if this child process was started in its place.
    pub fn container_failure(&self) -> Option<&str> {
        self.container_failure.as_deref()
    }

    /// The version that the server states; empty where it does not.
    pub fn version(&self) -> &str {
        &self.facts.version
    }

    /// What it was started with.
    pub fn facts(&self) -> &ServerInfo {
        &self.facts
    }

    /// The host pids of its processes, for sampling from `/proc`. Empty while it is down and for an external server.
    /// They change with a restart.
    pub fn pids(&self) -> Vec<i32> {
        match &self.inner {
            Inner::Native(server) => server.pids(),
            Inner::Docker(server) => server.pids(),
            Inner::External(_) => Vec::new(),
        }
    }

    /// Where its log is written; none for an external server.
    pub fn log_path(&self) -> Option<&Path> {
        match &self.inner {
            Inner::Native(server) => Some(&server.log),
            Inner::Docker(server) => Some(&server.log),
            Inner::External(_) => None,
        }
    }

    /// The end of its log, without control characters.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let lines = self.log_path().map(|log| crate::machine::log::tail(log, true).lines).unwrap_or_default();
        let last = &lines[lines.len().saturating_sub(count)..];
        last.iter().map(|line| line.replace(char::is_control, " ")).collect()
    }

    /// Each time since the last call that it ended without [`kill`](Self::kill), [`restart`](Self::restart) or
    /// [`stop`](Self::stop).
    pub fn take_endings(&self) -> BoxFuture<'_, Vec<Ending>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.take_endings().await,
                Inner::Docker(server) => server.take_endings().await,
                Inner::External(_) => Vec::new(),
            }
        })
    }

    /// The cores that it is confined to.
    pub fn cores(&self) -> Option<&Cores> {
        match &self.inner {
            Inner::Native(server) => server.cores.as_ref(),
            Inner::Docker(server) => server.cores.as_ref(),
            Inner::External(_) => None,
        }
    }

    pub(crate) fn memory_limit(&self) -> Option<u64> {
        match &self.inner {
            Inner::Native(server) => server.layout.needs.setup.memory_bytes,
            Inner::Docker(server) => server.layout.needs.setup.memory_bytes,
            Inner::External(_) => None,
        }
    }

    /// Its disk, if it was started with a breakable one.
    pub fn disk(&self) -> Option<&Disk> {
        if let Inner::Native(server) = &self.inner { server.disk.as_deref() } else { None }
    }

    /// Sends SIGKILL, so the server flushes nothing. Returns when it has exited.
    ///
    /// # Errors
    /// [`FaultError::NotRunning`] when it is already down; [`FaultError::External`] for external servers.
    pub fn kill(&self) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.kill().await,
                Inner::Docker(server) => server.kill().await,
                Inner::External(_) => Err(self.external_error("killed")),
            }
        })
    }

    /// Freezes it: connections stay open and nothing answers.
    ///
    /// # Errors
    /// As [`kill`](Self::kill).
    pub fn pause(&self) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.pause().await,
                Inner::Docker(server) => server.pause().await,
                Inner::External(_) => Err(self.external_error("paused")),
            }
        })
    }

    /// Ends a [`pause`](Self::pause).
    ///
    /// # Errors
    /// As [`kill`](Self::kill).
    pub fn resume(&self) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.resume().await,
                Inner::Docker(server) => server.resume().await,
                Inner::External(_) => Err(self.external_error("resumed")),
            }
        })
    }

    /// Cuts a member of a cluster off from the others, in both directions; clients still reach it.
    ///
    /// # Errors
    /// [`FaultError::NoLinks`] for a standalone server, or a child process whose cluster was not started with
    /// [`cuttable`](crate::StartOptions::cuttable).
    pub fn cut(&self) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.cut().await,
                Inner::Docker(server) => server.cut().await,
                Inner::External(_) => Err(self.external_error("cut off")),
            }
        })
    }

    /// Ends a [`cut`](Self::cut).
    ///
    /// # Errors
    /// As [`cut`](Self::cut).
    pub fn heal(&self) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.heal(),
                Inner::Docker(server) => server.heal().await,
                Inner::External(_) => Err(self.external_error("healed")),
            }
        })
    }

    /// Restarts the server at the same address with the same data, after a [`kill`](Self::kill) or with a graceful stop
    /// first. Returns when it is ready.
    ///
    /// # Errors
    /// [`FaultError::Restart`] with the reason when it does not come back within the start's time limit.
    pub fn restart(&self) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.restart().await,
                Inner::Docker(server) => server.restart().await,
                Inner::External(_) => Err(self.external_error("restarted")),
            }
        })
    }

    /// Stops the server gracefully within `deadline`, else kills it. Removes its temporary files, including log and
    /// data unless directories were given for them. Leaves an external server alone. Idempotent.
    ///
    /// # Errors
    /// When the server could not be killed either.
    pub fn stop(&self, deadline: Duration) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            match &self.inner {
                Inner::Native(server) => server.stop(deadline).await,
                Inner::Docker(server) => server.stop(deadline).await,
                Inner::External(_) => Ok(()),
            }
        })
    }

    fn external_error(&self, verb: &'static str) -> FaultError {
        let address = self.external_access().map_or_else(|| self.address.clone(), External::shown);
        FaultError::External { backend: self.backend, address, verb }
    }
}

impl Server {
    /// The environment variables that make `processors` of the pipeline's processors share a queue called `name` on
    /// `replicas`, which are servers of this kind. `None` if the pipeline does not run over this server, or if
    /// `replicas` is empty.
    pub fn processor_environment(
        self,
        replicas: &[&Running],
        name: &str,
        processors: u16,
    ) -> Option<Vec<(&'static str, String)>> {
        self.recipe().processor_environment(&ProcessorQueue {
            name,
            addresses: replicas.iter().map(|replica| replica.address()).collect::<Vec<_>>().join(","),
            replicas: replicas.len(),
            external: replicas.first()?.external_access(),
            processors,
        })
    }
}
