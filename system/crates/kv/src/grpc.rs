//! The gRPC API: `queuebench.kv.v1`, with reflection and the standard health service.
//!
//! It exposes [`super::service`] with the same limits, guarantees and client certificate rules as the HTTP API.

use std::{sync::Arc, time::Instant};

use axum::{
    Router,
    body::Body,
    extract::{ConnectInfo, Request, State},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use http::StatusCode;
use hyper::body::Incoming;
use tonic::{Status, service::Routes};
use tower::ServiceExt as _;

use super::{
    access::{Access, Caller, audit},
    admission::{BODY_TIMEOUT, Reservation},
    http::Api,
    service::{Kv, REQUEST_BYTES_MAX},
};
use queuebench_raft::{node::StartError, tls::Remote};
use queuebench_service::{
    arriving::{Bounded, REFLECTION, REFLECTION_BYTES_MAX},
    server::{Handler, Peer},
    telemetry::requests::{RequestMetrics, UNMATCHED},
};

mod cluster;
mod keys;
mod status;

/// The generated messages, clients and servers of `queuebench.kv.v1`.
pub mod proto {
    #![allow(missing_docs, missing_debug_implementations, unreachable_pub, clippy::all, reason = "generated")]
    #![allow(
        unused_qualifications,
        clippy::unwrap_used,
        clippy::needless_pass_by_value,
        reason = "generated"
    )]
    include!("generated/queuebench.kv.v1.rs");

    /// The descriptors that the reflection service serves.
    pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/queuebench.kv.v1.bin");
}

use proto::{cluster_server::ClusterServer, key_value_server::KeyValueServer};

/// Leaves headroom above the largest value, so that the service refuses an oversized one with a specific error before
/// the transport does.
const MESSAGE_BYTES_MAX: usize = REQUEST_BYTES_MAX + (512 << 10);

/// Method labels for the request metrics.
const METHODS: [&str; 9] = [
    "/queuebench.kv.v1.KeyValue/Get",
    "/queuebench.kv.v1.KeyValue/Put",
    "/queuebench.kv.v1.KeyValue/CompareAndSet",
    "/queuebench.kv.v1.KeyValue/Delete",
    "/queuebench.kv.v1.KeyValue/Range",
    "/queuebench.kv.v1.Cluster/Status",
    "/queuebench.kv.v1.Cluster/AddMember",
    "/queuebench.kv.v1.Cluster/RemoveMember",
    "/queuebench.kv.v1.Cluster/TransferLeadership",
];

/// What every connection shares.
#[derive(Clone)]
pub(super) struct GrpcService(Router);

impl GrpcService {
    /// All services over the store behind `api`.
    pub(super) fn new(api: &Api, requests: Arc<RequestMetrics>) -> Result<Self, StartError> {
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .build_v1()
            .map_err(|error| StartError::Config(format!("gRPC reflection: {error}")))?
            .max_decoding_message_size(REFLECTION_BYTES_MAX);
        // A running node is healthy. The cluster status says whether it knows a leader.
        let (_, health) = tonic_health::server::health_reporter();
        let keys =
            KeyValueServer::new(keys::Keys(api.kv.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let cluster = ClusterServer::new(cluster::Members { kv: api.kv.clone(), client: api.client.clone() });
        let routes = Routes::new(keys).add_service(cluster).add_service(health).add_service(reflection);
        let admit_and_record =
            middleware::from_fn_with_state((api.access.clone(), requests, api.kv.clone()), admit_and_record);
        Ok(Self(routes.prepare().into_axum_router().layer(admit_and_record)))
    }
}

impl Handler for GrpcService {
    type Body = Body;

    async fn respond(self, peer: Peer, mut request: Request<Incoming>) -> Response {
        if peer.over_limit {
            let refused = Status::unavailable("this node has as many connections as it can serve");
            return refused.into_http::<Body>().into_response();
        }
        request.extensions_mut().insert(ConnectInfo(peer.remote));
        self.0.oneshot(request).await.into_response()
    }
}

/// Middleware: checks access, limits the request body and records metrics.
async fn admit_and_record(
    State((access, requests, kv)): State<(Arc<Access>, Arc<RequestMetrics>, Arc<Kv>)>,
    ConnectInfo(remote): ConnectInfo<Remote>,
    request: Request,
    next: Next,
) -> Response {
    let began = Instant::now();
    let path = request.uri().path();
    let route = METHODS.into_iter().find(|method| path == *method).unwrap_or(UNMATCHED);
    let method = request.method().clone();
    let is_admin = path.strip_prefix("/queuebench.kv.v1.Cluster/").is_some_and(|method| method != "Status");
    if let Err(missing) =
        access.admit(if is_admin { Caller::Admin } else { Caller::Client }, remote, request.headers())
    {
        return Status::unauthenticated(missing).into_http::<Body>().into_response();
    }
    let _audit = is_admin.then(|| audit(&kv, route.to_owned(), remote));
    let (reservation, many) = (Reservation::within(kv.budget().clone()), path.starts_with(REFLECTION));
    let request = request.map(|body| Body::new(Bounded::new(body, reservation.clone(), BODY_TIMEOUT, many)));
    let response = next.run(request).await;
    drop(reservation);
    // Errors carry their gRPC code in the headers; the HTTP status is always 200.
    let code =
        Status::from_header_map(response.headers()).map_or(StatusCode::OK, |s| status::as_http(s.code()));
    requests.record(&method, route, code, began.elapsed());
    response
}
