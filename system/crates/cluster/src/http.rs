//! The HTTP API, both generations of routes.
//!
//! A node answers queries from its applied state, and redirects `/join` and `/remove-node` to the leader. Bodies are
//! limited ([`BODY_BYTES_MAX`], custom data [`MAX_VALUE_BYTES`]), and so are connections. Beyond the connection limit,
//! the node still serves members and probes.
//!
//! If a shared secret (`Authorization: Bearer …`) or client certificates are configured, one of them is required for
//! joining, replication, administration, member-only routes, and reading or writing custom data. With TLS and neither
//! of them, joining, replication and member-only routes still require a member's certificate. Members, partitions and
//! metrics stay readable unless `protect_reads` is set, because existing clients look up keys without credentials.
//! `/health` and `/ready` are always open, for probes.

mod change;
mod query;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    Json, Router,
    body::Body,
    extract::{ConnectInfo, DefaultBodyLimit, Request, State},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{any, get, post},
};
use http::{HeaderValue, StatusCode, header};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use super::{
    client::RAFT_ID_HEADER,
    kit::{
        ClusterKit,
        founder::{self, Invitations},
    },
    state::MAX_VALUE_BYTES,
    tls::{Remote, authorized, is_admin, is_peer},
};
use queuebench_raft::{
    network,
    serve::{Listener, client_slots, peer_slots},
};
use queuebench_service::server::{Handler, Peer, Settings};

/// Maximum size of a request body other than custom data.
pub(super) const BODY_BYTES_MAX: usize = 2 << 20;

/// A request that takes longer gets a 504.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn router(kit: ClusterKit) -> Router {
    let members_only = Router::new()
        .route("/internal/report", post(change::report))
        .route("/internal/listed", get(change::listed))
        .route("/internal/whereabouts", post(change::known_addresses))
        .route("/join", any(change::join))
        .route_layer(middleware::from_fn_with_state(kit.clone(), authorize_peer));
    let admin = Router::new()
        .route("/remove-node", post(change::remove_node))
        .route("/rebalance", post(change::rebalance))
        .route_layer(middleware::from_fn_with_state(kit.clone(), authorize_admin));
    let guarded = Router::new()
        .route("/backup", get(query::backup))
        .route("/rebalance/plan", get(query::plan))
        .route(
            "/custom-data/{*key}",
            get(query::custom_data)
                .post(change::set_custom_data)
                .put(change::set_custom_data)
                .delete(change::delete_custom_data),
        )
        .route("/sync", any(change::sync))
        .route_layer(middleware::from_fn_with_state(kit.clone(), authorize));
    let probes = Router::new().route("/health", get(query::health)).route("/ready", get(query::ready));
    let mut open = Router::new()
        .route("/cluster", get(query::cluster))
        .route("/nodes", get(query::nodes))
        .route("/partitions", get(query::partitions))
        .route("/partitions/stats", get(query::partition_stats))
        .route("/partitions/key", get(query::partition_of_key))
        .route("/consensus/leader", get(query::leader))
        .route("/consensus/stats", get(query::consensus_stats))
        .route("/metrics", get(query::metrics))
        .route("/metrics/prometheus", get(query::prometheus))
        .route("/health/detailed", get(query::health_detailed))
        .route("/health/nodes", get(query::health_nodes));
    if kit.0.settings.options.protect_reads {
        open = open.route_layer(middleware::from_fn_with_state(kit.clone(), authorize));
    }
    open.merge(members_only)
        .merge(admin)
        .merge(guarded)
        .merge(probes)
        .fallback(|| async { text(StatusCode::NOT_FOUND, "404 page not found\n") })
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX.max(MAX_VALUE_BYTES)))
        .layer(middleware::from_fn_with_state(kit.clone(), track_request))
        .with_state(kit)
}

/// Middleware that times out and counts requests, and adds the Raft id to each response. A node whose disk was rolled
/// back has stale state, so it serves only members and probes.
async fn track_request(State(kit): State<ClusterKit>, request: Request, next: Next) -> Response {
    let refusal = kit.0.raft.refusal().filter(|_| !is_for_members_or_probes(request.uri().path()));
    let answer = match refusal {
        Some(reason) => {
            Ok(text(StatusCode::SERVICE_UNAVAILABLE, format!("this node takes no part: {reason}\n")))
        }
        None => tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await,
    };
    let mut answer = answer.unwrap_or_else(|_| text(StatusCode::GATEWAY_TIMEOUT, "no answer in time\n"));
    kit.0.count(answer.status().is_client_error() || answer.status().is_server_error());
    answer.headers_mut().insert(RAFT_ID_HEADER, HeaderValue::from(kit.0.raft.identity().node()));
    answer
}

async fn authorize(State(kit): State<ClusterKit>, request: Request, next: Next) -> Response {
    run_if_allowed(authorized(&kit.0.settings.options, remote(&request), request.headers()), request, next)
        .await
}

async fn authorize_admin(State(kit): State<ClusterKit>, request: Request, next: Next) -> Response {
    let options = &kit.0.settings.options;
    match is_admin(options, remote(&request), request.headers()) {
        false if options.admin_token.is_some() => {
            text(StatusCode::UNAUTHORIZED, "this route asks for the admin token\n")
        }
        allowed => run_if_allowed(allowed, request, next).await,
    }
}

async fn authorize_peer(State(kit): State<ClusterKit>, request: Request, next: Next) -> Response {
    run_if_allowed(is_peer(&kit.0.settings.options, remote(&request), request.headers()), request, next).await
}

async fn run_if_allowed(allowed: bool, request: Request, next: Next) -> Response {
    if allowed {
        return next.run(request).await;
    }
    text(
        StatusCode::UNAUTHORIZED,
        "this route asks for the cluster's shared secret or a member's certificate\n",
    )
}

fn remote(request: &Request) -> Option<Remote> {
    request.extensions().get::<ConnectInfo<Remote>>().map(|info| info.0)
}

fn text(status: StatusCode, text: impl Into<String>) -> Response {
    (status, text.into()).into_response()
}

fn json(body: &(impl Serialize + ?Sized)) -> Response {
    Json(body).into_response()
}

fn json_with(status: StatusCode, body: impl Serialize) -> Response {
    (status, Json(body)).into_response()
}

pub(super) async fn serve(
    lazy_router: LazyRouter,
    listener: Listener,
    settings: Settings,
    stop: CancellationToken,
) {
    listener.serve(client_slots(None), settings, lazy_router, stop).await;
}

/// Serves the Raft port: one route, which upgrades the connection to a stream.
pub(super) async fn serve_raft(
    kit: ClusterKit,
    listener: Listener,
    settings: Settings,
    stop: CancellationToken,
) {
    let router = Router::new().route(network::PATH, post(peer)).with_state((kit, stop.clone()));
    listener.serve(peer_slots(), settings, LazyRouter::from(router), stop).await;
}

/// The router of a port. Unset while the node starts.
#[derive(Clone)]
pub(super) struct LazyRouter {
    router: Arc<OnceLock<Router>>,
    invitations: Option<Arc<Invitations>>,
}

impl From<Router> for LazyRouter {
    fn from(router: Router) -> Self {
        Self { router: Arc::new(router.into()), invitations: None }
    }
}

impl LazyRouter {
    /// Serves only probes and invitations, until it is opened.
    pub(super) fn starting(invitations: Arc<Invitations>) -> Self {
        Self { router: Arc::default(), invitations: Some(invitations) }
    }

    /// Starts serving all routes.
    pub(super) fn open(&self, kit: ClusterKit) {
        self.router.get_or_init(|| router(kit));
    }

    async fn route(&self, peer: Peer, mut request: Request) -> Response {
        let Some(router) = self.router.get() else {
            return match &self.invitations {
                Some(invitations) if request.uri().path() == founder::PATH => {
                    change::invitation(invitations, peer.remote, request).await.into_response()
                }
                _ => starting(request.uri().path()).await,
            };
        };
        if peer.over_limit && !is_for_members_or_probes(request.uri().path()) {
            let later = [(header::RETRY_AFTER, "1")];
            return (later, text(StatusCode::SERVICE_UNAVAILABLE, "too many connections\n")).into_response();
        }
        request.extensions_mut().insert(ConnectInfo(peer.remote));
        router.clone().oneshot(request).await.into_response()
    }
}

/// The response while the node is still loading its state. It omits the member count, so that a bootstrapping node does
/// not conclude that this node has no cluster.
async fn starting(path: &str) -> Response {
    let unavailable = StatusCode::SERVICE_UNAVAILABLE;
    let mut answer = match path {
        "/health" => query::health().await,
        "/ready" => {
            let reason = "this node is starting";
            json_with(
                unavailable,
                json!({ "ready": false, "message": "cluster not ready", "reason": reason }),
            )
        }
        _ => ([(header::RETRY_AFTER, "1")], text(unavailable, "this node is starting\n")).into_response(),
    };
    // Raft id 0 matches no member, so health probes keep failing until the node has started.
    answer.headers_mut().insert(RAFT_ID_HEADER, HeaderValue::from(0));
    answer
}

impl Handler for LazyRouter {
    type Body = Body;

    async fn respond(self, peer: Peer, request: Request<Incoming>) -> Response {
        self.route(peer, request.map(Body::new)).await
    }
}

fn is_for_members_or_probes(path: &str) -> bool {
    ["/health", "/ready", "/join", network::PATH].contains(&path) || path.starts_with("/internal/")
}

async fn peer(State((kit, stop)): State<(ClusterKit, CancellationToken)>, mut request: Request) -> Response {
    if !is_peer(&kit.0.settings.options, remote(&request), request.headers()) {
        return text(
            StatusCode::UNAUTHORIZED,
            "replication asks for the cluster's shared secret or a certificate\n",
        );
    }
    let wanted = request.headers().get(header::UPGRADE).map(HeaderValue::as_bytes);
    if wanted != Some(network::wire::PROTOCOL.as_bytes()) {
        return text(StatusCode::BAD_REQUEST, "this port is for peers of the same protocol version\n");
    }
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(stop.run_until_cancelled_owned(async move {
        if let Ok(upgraded) = upgrade.await {
            kit.0.raft.serve_peer(TokioIo::new(upgraded), Arc::new(kit.clone())).await;
        }
    }));
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, network::wire::PROTOCOL)];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use http::{Request, StatusCode};

    use super::{LazyRouter, router};
    use crate::ClusterKit;
    use queuebench_service::server::{Peer, Remote};

    #[tokio::test(flavor = "multi_thread")]
    async fn members_and_probes_are_answered_when_there_is_no_room_for_clients() {
        let directory = tempfile::tempdir().unwrap();
        let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0");
        let kit = kit.data_dir(directory.path()).replication_factor(1).start().await.unwrap();
        kit.wait_for_partitions(queuebench_waiting::DEADLINE).await.unwrap();
        let lazy_router = LazyRouter::from(router(kit.clone()));
        let remote = Remote { address: "127.0.0.1:1".parse().unwrap(), certified: false };
        for (path, over_limit, status) in [
            ("/cluster", false, StatusCode::OK),
            ("/cluster", true, StatusCode::SERVICE_UNAVAILABLE),
            ("/health", true, StatusCode::OK),
            ("/ready", true, StatusCode::OK),
            ("/internal/listed?id=node-1", true, StatusCode::OK),
        ] {
            let request = Request::get(path).body(Body::empty()).unwrap();
            let answer = lazy_router.route(Peer { remote, over_limit }, request).await;
            assert_eq!(answer.status(), status, "{path}, over the limit: {over_limit}");
        }
        kit.stop().await;
    }
}
