//! Read-only routes.

use std::collections::HashMap;

use axum::{
    body::Body,
    extract::{Path, Query, RawQuery, State},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, StatusCode, header};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde_json::json as object;

use super::{json, json_with, text};
use crate::{
    kit::ClusterKit,
    view::{
        ClusterBody, KeyLocation, NodesPage, PartitionMap, PartitionStats, Readiness, StatusBody,
        missing_members,
    },
};

type Parameters = Query<HashMap<String, String>>;

pub(super) async fn health() -> Response {
    json(&StatusBody { success: true, message: "healthy".to_owned(), data: None })
}

/// The `/ready` body of a node that is not ready.
#[derive(Serialize)]
struct NotReady {
    #[serde(flatten)]
    readiness: Readiness,
    reason: String,
}

pub(super) async fn ready(State(kit): State<ClusterKit>) -> Response {
    let readiness = kit.readiness();
    let reason = if !readiness.ready {
        kit.why_not_ready(&readiness)
    } else if let Some(reason) = kit.0.raft.why_not_serving().await {
        reason.to_owned()
    } else {
        return json(&readiness);
    };
    json_with(StatusCode::SERVICE_UNAVAILABLE, NotReady { readiness: readiness.denied(), reason })
}

fn cache_fields(version: u64) -> [(header::HeaderName, String); 2] {
    [(header::CACHE_CONTROL, "max-age=30".to_owned()), (header::ETAG, format!("\"{version}\""))]
}

/// A 304 response, if the client already has this version.
fn unchanged(version: u64, headers: &HeaderMap) -> Option<Response> {
    let [_, (_, tag)] = &cache_fields(version);
    let has_it = headers.get_all(header::IF_NONE_MATCH).iter().any(|known| {
        let known = known.to_str().unwrap_or_default();
        known.split(',').any(|known| known.trim().trim_start_matches("W/") == tag || known.trim() == "*")
    });
    has_it.then(|| (StatusCode::NOT_MODIFIED, cache_fields(version)).into_response())
}

/// Responds with a body that changes only with the topology, so clients and proxies may cache it.
fn cached(version: u64, headers: &HeaderMap, body: impl FnOnce() -> Response) -> Response {
    unchanged(version, headers).unwrap_or_else(|| (cache_fields(version), body()).into_response())
}

pub(super) async fn cluster(State(kit): State<ClusterKit>, headers: HeaderMap) -> Response {
    // Most clients poll with the current ETag. Skip building the body for them.
    let version = kit.topology().version();
    if let Some(unchanged) = unchanged(version, &headers).filter(|_| version > 0) {
        return unchanged;
    }
    let (version, body) = kit.read(|state| (state.topology_version(), ClusterBody::from_state(state)));
    match body {
        Some(body) => cached(version, &headers, || json(&body)),
        None => text(StatusCode::SERVICE_UNAVAILABLE, "cluster not initialized\n"),
    }
}

pub(super) async fn nodes(State(kit): State<ClusterKit>, Query(asked): Parameters) -> Response {
    let value = |name: &str| asked.get(name).map(String::as_str);
    json(&kit.read(|state| NodesPage::from_state(state, value("limit"), value("offset"))))
}

pub(super) async fn partitions(State(kit): State<ClusterKit>, headers: HeaderMap) -> Response {
    let topology = kit.snapshot();
    let partitions = PartitionMap::serving(&topology).partitions;
    let count = partitions.len();
    cached(topology.version(), &headers, || json(&object!({ "partitions": partitions, "count": count })))
}

pub(super) async fn partition_stats(State(kit): State<ClusterKit>) -> Response {
    json(&PartitionStats::from_assignment(kit.snapshot().assignment()))
}

/// Decodes the `key` parameter as bytes, not text: a key may be any bytes, and all of them affect its hash.
fn asked_key(query: Option<String>) -> Option<Vec<u8>> {
    let query = query?.replace('+', " ");
    let key = query.split('&').find_map(|parameter| parameter.strip_prefix("key="))?;
    Some(percent_decode_str(key).collect())
}

pub(super) async fn partition_of_key(State(kit): State<ClusterKit>, RawQuery(query): RawQuery) -> Response {
    let Some(key) = asked_key(query) else {
        return text(StatusCode::BAD_REQUEST, "key required\n");
    };
    // Use the lock-free topology, so that key lookups never wait for the state machine.
    match KeyLocation::in_topology(&kit.topology(), &key) {
        Some(location) => json(&location),
        None => {
            let reason = kit.read(missing_members).map(|reason| format!(": {reason}")).unwrap_or_default();
            text(StatusCode::SERVICE_UNAVAILABLE, format!("no partitions available{reason}\n"))
        }
    }
}

pub(super) async fn leader(State(kit): State<ClusterKit>) -> Response {
    match kit.leader_info() {
        Ok(leader) => json(&leader),
        Err(error) => text(StatusCode::NOT_FOUND, format!("{error}\n")),
    }
}

pub(super) async fn consensus_stats(State(kit): State<ClusterKit>) -> Response {
    json(&kit.consensus_stats())
}

/// Whether the first supported media type in `Accept` is a Prometheus text format.
fn asks_for_text(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let mut forms = accept.split(',').map(|form| form.split(';').next().unwrap_or_default().trim());
    let known = ["application/json", "text/plain", "application/openmetrics-text"];
    forms.find(|form| known.contains(form)).is_some_and(|form| form != known[0])
}

pub(super) async fn metrics(state: State<ClusterKit>, headers: HeaderMap) -> Response {
    if asks_for_text(&headers) { prometheus(state).await } else { json(&state.0.metrics()) }
}

pub(super) async fn prometheus(State(kit): State<ClusterKit>) -> Response {
    use std::fmt::Write;
    let (figures, hooks) = (kit.metrics(), kit.hook_statistics());
    let mut body = String::new();
    let ends =
        kit.0.certificate.as_ref().and_then(|own| own.ends().duration_since(std::time::UNIX_EPOCH).ok());
    let ends = ends.map(|ends| ("tls_certificate_expires_timestamp_seconds", "gauge", ends.as_secs()));
    let figures = [
        ("cluster_nodes", "gauge", figures.node_count as u64),
        ("cluster_partitions", "gauge", figures.partition_count as u64),
        ("cluster_http_requests_total", "counter", figures.request_count),
        ("cluster_http_errors_total", "counter", figures.error_count),
        ("cluster_is_leader", "gauge", u64::from(figures.is_leader)),
        ("cluster_uptime_seconds", "gauge", figures.uptime_seconds),
        ("cluster_topology_version", "gauge", kit.topology().version()),
        ("cluster_hooks_delivered_total", "counter", hooks.delivered),
        ("cluster_hooks_missed_total", "counter", hooks.missed),
        ("cluster_hooks_panicked_total", "counter", hooks.panicked),
    ];
    for (name, kind, value) in figures.into_iter().chain(ends) {
        // Writing to a string cannot fail.
        let _ = writeln!(body, "# TYPE {name} {kind}\n{name} {value}");
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], body).into_response()
}

pub(super) async fn health_detailed(State(kit): State<ClusterKit>) -> Response {
    json(&kit.health_check())
}

pub(super) async fn health_nodes(State(kit): State<ClusterKit>) -> Response {
    json(&kit.watched())
}

pub(super) async fn plan(State(kit): State<ClusterKit>) -> Response {
    match kit.plan_rebalance() {
        Ok(plan) => json(&plan),
        Err(refusal) => text(StatusCode::SERVICE_UNAVAILABLE, refusal.to_string()),
    }
}

/// Streams a backup of everything committed before the request. A new cluster can be restored from it.
pub(super) async fn backup(State(kit): State<ClusterKit>) -> Response {
    let backup = match kit.0.raft.backup().await {
        Ok(backup) => backup,
        Err(error) => return text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    };
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, backup.bytes().to_string()),
    ];
    let parts = futures_util::stream::try_unfold(backup, |mut backup| async move {
        Ok::<_, std::io::Error>(backup.next().await?.map(|part| (part, backup)))
    });
    (headers, Body::from_stream(parts)).into_response()
}

pub(super) async fn custom_data(State(kit): State<ClusterKit>, Path(key): Path<String>) -> Response {
    if !kit.has_caught_up().await {
        let later = [(header::RETRY_AFTER, "1")];
        let message = "no leader has confirmed yet that this node is up to date since it started\n";
        return (later, text(StatusCode::SERVICE_UNAVAILABLE, message)).into_response();
    }
    match kit.custom_data(&key) {
        Ok(value) => ([(header::CONTENT_TYPE, "application/octet-stream")], value).into_response(),
        Err(error) => text(StatusCode::NOT_FOUND, error.to_string()),
    }
}
