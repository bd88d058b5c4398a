//! The HTTP API: `/kv/…` for keys, `/raft/…` for the cluster, probes and metrics.
//!
//! The leader executes writes. Other members answer 307 with the leader's address, which keeps method and body, or
//! forward the write if the client asks for that. Any node serves linearizable reads. For a write, 200 means committed
//! and applied, and 504 with `"outcome":"unknown"` means that it may or may not be. Errors are
//! `{"error":"<code>","message":"…"}`. With TLS, peers must present a member's certificate. Clients need one only if
//! the node is configured so, and probes never do. Peers and probes are still served beyond the connection limit.

use std::{sync::Arc, time::Instant};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse, Response},
    routing::{delete, get, post},
};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;

use tower::ServiceExt as _;

use super::{
    access::{Access, Caller, audit},
    client::HttpClient,
    service::Kv,
};
use error::ApiError;
use queuebench_raft::network;
use queuebench_service::server::{Handler, Peer};
use queuebench_service::telemetry::{
    metrics::Registry,
    requests::{RequestMetrics, UNMATCHED},
};

mod cluster;
mod error;
mod keys;
mod progress;

pub(crate) use progress::WriteProgress;

/// What handlers share.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    pub(super) kv: Arc<Kv>,
    pub(super) client: HttpClient,
    pub(super) registry: Arc<Registry>,
    pub(super) access: Arc<Access>,
    pub(super) requests: Arc<RequestMetrics>,
    pub(super) serves: PortRole,
}

/// Which callers a port serves.
#[derive(Debug, Clone)]
pub(super) enum PortRole {
    /// Clients and peers.
    All,
    /// Clients; peers are redirected to this URL.
    Clients(Arc<str>),
    /// Peers.
    Peers,
}

const HEALTH: &str = "/healthz";
const READY: &str = "/readyz";
const METRICS: &str = "/metrics";
const MEMBERS: &str = "/raft/members";
/// Route that downloads the whole state as a file.
pub(super) const BACKUP: &str = "/raft/backup";
/// Route that says how far a write has come.
pub(super) const PROGRESS: &str = "/raft/progress";

/// Route labels for the request metrics, apart from the key routes.
const ROUTES: [&str; 13] = [
    "/raft/leader",
    "/raft/state",
    "/raft/hash",
    "/raft/identity",
    BACKUP,
    PROGRESS,
    MEMBERS,
    "/raft/transfer",
    "/alarms",
    HEALTH,
    READY,
    METRICS,
    network::PATH,
];

fn router(api: Api) -> Router {
    Router::new()
        .route("/raft/leader", get(cluster::leader))
        .route("/raft/state", get(cluster::state))
        .route("/raft/hash", get(cluster::hash))
        .route("/raft/identity", get(cluster::identity))
        .route(BACKUP, get(cluster::backup))
        .route(PROGRESS, get(progress::of_write))
        .route(MEMBERS, get(cluster::members).post(cluster::add))
        .route("/raft/members/{id}", delete(cluster::remove))
        .route("/raft/transfer", post(cluster::transfer))
        .route("/alarms", get(cluster::alarms).delete(cluster::clear_alarms))
        .route(HEALTH, get(|| async { "ok\n" }))
        .route(READY, get(cluster::ready))
        .route(METRICS, get(prometheus))
        .route(network::PATH, post(peer))
        .method_not_allowed_fallback(|| async {
            ApiError::method_not_allowed("this route has other methods")
        })
        .fallback(|| async { ApiError::not_found("there is no such route") })
        .with_state(api)
}

/// What every connection shares.
struct Shared {
    api: Api,
    router: Router,
}

/// The HTTP service of one port, shared by its connections.
#[derive(Clone)]
pub(super) struct HttpService(Arc<Shared>);

impl HttpService {
    pub(super) fn new(api: Api) -> Self {
        Self(Arc::new(Shared { router: router(api.clone()), api }))
    }
}

impl Handler for HttpService {
    type Body = Body;

    async fn respond(self, peer: Peer, request: Request<Incoming>) -> Response {
        respond(&self.0, peer, request.map(Body::new)).await
    }
}

/// Key requests bypass the router, because they are the path that benchmarks measure.
async fn respond(shared: &Shared, peer: Peer, request: Request) -> Response {
    let Shared { api, router } = shared;
    let began = Instant::now();
    let method = request.method().clone();
    let path = request.uri().path();
    let route = if path.starts_with("/kv/") || path == "/kv" {
        "/kv"
    } else {
        let known = |route: &&str| path == *route || (*route == MEMBERS && path.starts_with(MEMBERS));
        ROUTES.into_iter().find(known).unwrap_or(UNMATCHED)
    };
    let caller = match route {
        HEALTH | READY => Caller::Probe,
        network::PATH => Caller::Peer,
        MEMBERS | "/raft/transfer" | "/alarms" if !method.is_safe() => Caller::Admin,
        _ => Caller::Client,
    };
    let response = if peer.over_limit && ![network::PATH, HEALTH, READY, METRICS].contains(&route) {
        ApiError::too_many_connections().into_response()
    } else if let Err(missing) = api.access.admit(caller, peer.remote, request.headers()) {
        ApiError::forbidden(missing).into_response()
    } else if matches!(api.serves, PortRole::Peers) && route != network::PATH {
        ApiError::not_found("this port is for peers").into_response()
    } else if route == "/kv" {
        keys::handle(api, request).await
    } else {
        let asked = (caller == Caller::Admin).then(|| format!("{method} {path}"));
        let _audit = asked.map(|asked| audit(&api.kv, asked, peer.remote));
        router.clone().oneshot(request).await.into_response()
    };
    api.requests.record(&method, route, response.status(), began.elapsed());
    response
}

async fn prometheus(State(api): State<Api>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(http::header::CONTENT_TYPE, kind)], api.registry.render()).into_response()
}

/// Upgrades a peer's connection to the Raft protocol.
async fn peer(State(api): State<Api>, mut request: Request) -> Response {
    if let PortRole::Clients(url) = &api.serves {
        let location = [(http::header::LOCATION, url.to_string())];
        return (http::StatusCode::TEMPORARY_REDIRECT, location).into_response();
    }
    let wanted = request.headers().get(http::header::UPGRADE).map(http::HeaderValue::as_bytes);
    if wanted != Some(network::wire::PROTOCOL.as_bytes()) {
        return ApiError::bad_request("this route is for peers of the same protocol version").into_response();
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let kv = api.kv;
    // Ends with the connection, or when the node stops.
    tokio::spawn(async move {
        if let Ok(upgraded) = upgrade.await {
            kv.node().serve_peer(TokioIo::new(upgraded), kv.clone()).await;
        }
    });
    let headers = [(http::header::CONNECTION, "upgrade"), (http::header::UPGRADE, network::wire::PROTOCOL)];
    (http::StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}
