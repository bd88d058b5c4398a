//! A complete store, with its Raft member, service and listeners, from start to graceful shutdown.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use opentelemetry_sdk::trace::SdkTracer;
use tokio::{net::TcpListener, task::JoinSet};
use tokio_util::sync::CancellationToken;

pub use super::access::Secrets;
use super::{
    access::Access,
    client::HttpClient,
    grpc,
    http::{Api, HttpService, PortRole},
    machine::KvMachine,
    service::{Kv, Limits},
};
use queuebench_raft::{
    address::MemberUrl,
    disk::{Disk, RealDisk},
    network::{self, connector::PeerConnector},
    node::{Node, NodeConfig, StartError},
    serve::{Listener, client_slots, peer_slots, settings},
    tls::{Tls, TlsOptions},
};
use queuebench_service::telemetry::{process, requests::RequestMetrics};

/// How long requests in flight get to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for stopping Raft and the log afterwards.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a store is served.
#[derive(Debug)]
pub struct Listeners {
    /// The HTTP API, and peers unless they have a port of their own.
    pub http: TcpListener,
    /// The gRPC API, if wanted.
    pub grpc: Option<TcpListener>,
    /// A separate port for peers, if wanted. Peers that connect to the HTTP port are redirected here.
    pub peers: Option<TcpListener>,
}

impl From<TcpListener> for Listeners {
    fn from(http: TcpListener) -> Self {
        Self { http, grpc: None, peers: None }
    }
}

/// [`Listeners`] that may be simulated.
#[derive(Debug)]
pub(crate) struct Ports {
    pub(crate) http: Listener,
    pub(crate) grpc: Option<Listener>,
    pub(crate) peers: Option<Listener>,
}

impl From<Listeners> for Ports {
    fn from(Listeners { http, grpc, peers }: Listeners) -> Self {
        Self { http: Listener::Tcp(http), grpc: grpc.map(Listener::Tcp), peers: peers.map(Listener::Tcp) }
    }
}

/// How a store is set up.
#[derive(Debug)]
pub struct KvConfig {
    /// The member's settings. The server replaces their `dial`, using `tls`.
    pub node: NodeConfig,
    /// Limits of the state.
    pub limits: Limits,
    /// Certificates; without them connections are plain.
    pub tls: Option<TlsOptions>,
    /// Where the spans of requests go, if anywhere.
    pub tracer: Option<SdkTracer>,
    /// Maximum number of client connections. The default follows the open-file limit, up to 10,000.
    pub connections: Option<usize>,
}

impl From<NodeConfig> for KvConfig {
    fn from(node: NodeConfig) -> Self {
        Self { node, limits: Limits::default(), tls: None, tracer: None, connections: None }
    }
}

/// A running store.
#[derive(Debug)]
pub struct KvServer {
    kv: Arc<Kv>,
    address: SocketAddr,
    stop: CancellationToken,
    listeners: JoinSet<()>,
}

/// The peer endpoint on another port of the host in `url`.
fn peer_endpoint(url: &str, port: u16) -> Result<String, StartError> {
    let Some(MemberUrl { scheme, address, .. }) = MemberUrl::parse(url) else {
        return Err(StartError::Config(format!(
            "the node's URL '{url}' is not of the form http://host:port"
        )));
    };
    Ok(format!("{scheme}://{}:{port}{}", address.host, network::PATH))
}

/// As [`KvServer::start_on`], with one port that may be simulated. It is no method, since users get every method.
pub async fn start_at(http: Listener, config: KvConfig, disk: Arc<dyn Disk>) -> Result<KvServer, StartError> {
    KvServer::launch(Ports { http, grpc: None, peers: None }, config, disk, Secrets::default()).await
}

impl KvServer {
    /// Starts a member and serves it.
    ///
    /// # Errors
    /// When a certificate cannot be used or the member does not start.
    pub async fn start(listeners: Listeners, config: KvConfig) -> Result<Self, StartError> {
        Self::start_on(listeners, config, Arc::new(RealDisk)).await
    }

    /// Starts and serves a member with its log and snapshots on `disk`.
    ///
    /// # Errors
    /// As [`KvServer::start`].
    pub async fn start_on(
        listeners: Listeners,
        config: KvConfig,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, StartError> {
        Self::launch(listeners.into(), config, disk, Secrets::default()).await
    }

    /// As [`KvServer::start`], with secrets for peers and administrators.
    ///
    /// # Errors
    /// As [`KvServer::start`].
    pub async fn start_with_secrets(
        listeners: Listeners,
        config: KvConfig,
        secrets: Secrets,
    ) -> Result<Self, StartError> {
        Self::launch(listeners.into(), config, Arc::new(RealDisk), secrets).await
    }

    pub(crate) async fn launch(
        listeners: Ports,
        config: KvConfig,
        disk: Arc<dyn Disk>,
        secrets: Secrets,
    ) -> Result<Self, StartError> {
        let port = |listener: &Listener| {
            listener.local_addr().map_err(|error| StartError::Config(format!("listener: {error}")))
        };
        let address = port(&listeners.http)?;
        let peers_port = listeners.peers.as_ref().map(port).transpose()?.map(|address| address.port());
        let tls = config.tls.as_ref().map(Tls::load).transpose()?;
        let client_tls = tls.as_ref().map(|tls| tls.client.clone());
        let node = NodeConfig {
            dial: PeerConnector::new(client_tls.clone(), secrets.cluster.as_deref()),
            timeline: config.tracer.is_some(),
            ..config.node
        };
        let serves = match peers_port {
            Some(port) => PortRole::Clients(peer_endpoint(&node.url, port)?.into()),
            None => PortRole::All,
        };
        let registry = node.registry.clone();
        process::register(&registry);
        if let Some(tls) = &tls {
            tls.certificate.show(&registry);
        }
        let access = Access { tls: config.tls, secrets };
        let may = access.unauthenticated_actions().join(", ");
        if !may.is_empty() {
            tracing::warn!(%address, "without a log-in, anyone who can reach this port can {may}");
        }
        let node = Node::start_on(node, Arc::new(KvMachine::default()), disk).await?;
        let kv = Kv::new(node, config.limits, &registry, config.tracer);
        let requests = |total, duration| Arc::new(RequestMetrics::new(registry.clone(), total, duration));
        let api = Api {
            kv: kv.clone(),
            client: HttpClient::with_tls(client_tls),
            access: Arc::new(access),
            requests: requests("http_requests_total", "http_request_duration_seconds"),
            registry: registry.clone(),
            serves,
        };
        let stop = CancellationToken::new();
        let slots = client_slots(config.connections);
        let mut serving = JoinSet::new();
        if let Some(listener) = listeners.peers {
            let service = HttpService::new(Api { serves: PortRole::Peers, ..api.clone() });
            serving.spawn(listener.serve(peer_slots(), settings(tls.as_ref()), service, stop.clone()));
        }
        if let Some(listener) = listeners.grpc {
            let requests = requests("grpc_requests_total", "grpc_request_duration_seconds");
            let service = grpc::GrpcService::new(&api, requests)?;
            serving.spawn(listener.serve(slots.clone(), settings(tls.as_ref()), service, stop.clone()));
        }
        let service = HttpService::new(api);
        serving.spawn(listeners.http.serve(slots, settings(tls.as_ref()), service, stop.clone()));
        Ok(Self { kv, address, stop, listeners: serving })
    }

    /// The store.
    #[must_use]
    pub fn kv(&self) -> &Arc<Kv> {
        &self.kv
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting requests, finishes those in flight and closes the log, within ten seconds. A leader first hands
    /// over to another member.
    pub async fn shutdown(mut self) {
        self.kv.node().hand_over().await;
        self.stop.cancel();
        let ended = async { while self.listeners.join_next().await.is_some() {} };
        // Dropping the set aborts the remaining tasks.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, ended).await;
        self.kv.node().shutdown(SHUTDOWN_TIMEOUT).await;
    }
}

#[cfg(test)]
mod tests {
    use super::peer_endpoint;

    #[test]
    fn the_peer_redirect_keeps_the_host() {
        assert_eq!(peer_endpoint("http://kv1:8080", 9080).unwrap(), "http://kv1:9080/raft/stream");
        assert_eq!(peer_endpoint("https://[::1]:8080", 1).unwrap(), "https://[::1]:1/raft/stream");
    }
}
