//! `/raft/…`: who leads, what state a node is in, membership; probes and alarms.

use axum::{
    Json,
    body::Body,
    extract::{Path, State, rejection::PathRejection},
    response::{IntoResponse, Response},
};
use http::{HeaderMap, StatusCode, Uri, header};
use serde::Deserialize;
use serde_json::json;

use super::{Api, error::ApiError, keys::receive};
use queuebench_raft::node::{Member, Role, Status};

/// Entries a node may be behind and still count as ready.
const READY_BEHIND_MAX: u64 = 5000;

type ApiResult = Result<Response, ApiError>;

pub(super) async fn leader(State(api): State<Api>) -> ApiResult {
    let node = api.kv.node();
    let leader = node.leader().ok_or_else(|| ApiError::no_leader("there is no leader at the moment"))?;
    let identity = node.identity();
    Ok(Json(json!({
        "id": identity.name_of(leader.node).unwrap_or_else(|| leader.node.to_string()),
        "url": leader.url,
        "term": node.status().term,
        "is_self": leader.node == identity.node(),
    }))
    .into_response())
}

pub(super) async fn state(State(api): State<Api>) -> Response {
    Json(api.kv.node().status()).into_response()
}

pub(super) async fn hash(State(api): State<Api>) -> Response {
    let node = api.kv.node().clone();
    let hashed = tokio::task::spawn_blocking(move || node.machine().hash()).await;
    match hashed {
        Ok((revision, hash)) => Json(json!({ "revision": revision, "hash": hash })).into_response(),
        Err(error) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error).into_response(),
    }
}

pub(super) async fn identity(State(api): State<Api>) -> Response {
    Json(api.kv.whoami()).into_response()
}

pub(super) async fn backup(State(api): State<Api>, uri: Uri) -> ApiResult {
    let backup =
        api.kv.node().backup().await.map_err(|error| ApiError::from_read_error(&api, &error, &uri))?;
    let length = backup.bytes();
    let parts = futures_util::stream::try_unfold(backup, |mut backup| async move {
        Ok::<_, std::io::Error>(backup.next().await?.map(|part| (part, backup)))
    });
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".into()),
        (header::CONTENT_LENGTH, length.to_string()),
    ];
    Ok((headers, Body::from_stream(parts)).into_response())
}

pub(super) async fn members(State(api): State<Api>) -> Response {
    show(&api.kv.node().status().members)
}

pub(super) async fn add(State(api): State<Api>, uri: Uri, headers: HeaderMap, body: Body) -> ApiResult {
    let (body, _permit) = receive(&api, &headers, &uri, body).await?;
    let added = api.kv.add(&parse(&body)?, &api.client).await;
    added.map(|members| show(&members)).map_err(|error| ApiError::from_change_error(&api, &error, &uri))
}

pub(super) async fn remove(
    State(api): State<Api>,
    uri: Uri,
    id: Result<Path<String>, PathRejection>,
) -> ApiResult {
    let Path(id) = id.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let removed = api.kv.remove(&id).await;
    removed.map(|members| show(&members)).map_err(|error| ApiError::from_change_error(&api, &error, &uri))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    to: String,
}

pub(super) async fn transfer(State(api): State<Api>, uri: Uri, headers: HeaderMap, body: Body) -> ApiResult {
    let (body, _permit) = receive(&api, &headers, &uri, body).await?;
    let Transfer { to } = parse(&body)?;
    let transferred = api.kv.transfer(&to).await;
    transferred.map(|members| show(&members)).map_err(|error| ApiError::from_change_error(&api, &error, &uri))
}

fn show(members: &[Member]) -> Response {
    Json(json!({ "members": members })).into_response()
}

fn parse<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::bad_request(format!("the body does not parse: {error}")))
}

pub(super) async fn ready(State(api): State<Api>) -> ApiResult {
    let status = api.kv.node().status();
    if let Some(reason) = api.kv.node().refusal().or_else(|| api.kv.node().bootstrap_blocker()) {
        return Err(ApiError::no_leader(reason));
    }
    if api.kv.node().is_removed() {
        return Err(ApiError::no_leader(
            "this node was removed from the cluster, or did not catch up when it was added; POST /raft/members adds it again",
        ));
    }
    let behind = status.commit_index.unwrap_or(0).saturating_sub(status.last_applied.unwrap_or(0));
    if status.leader.is_none() || status.role == Role::Stopped {
        return Err(ApiError::no_leader(leaderless(&status)));
    }
    if behind > READY_BEHIND_MAX {
        let message = format!("{behind} committed entries are not applied yet");
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "behind", message));
    }
    if let Some(reason) = api.kv.node().why_not_serving().await {
        return Err(ApiError::no_leader(reason));
    }
    Ok("ok\n".into_response())
}

/// Why there may be no leader, and what to do.
fn leaderless(status: &Status) -> String {
    let others = status.members.iter().filter(|member| member.node != status.node);
    let urls: Vec<_> = others.map(|member| member.url.as_str()).collect();
    match &urls[..] {
        [] => "this node knows no leader and waits to be added".into(),
        urls => format!(
            "this node knows no leader; it looks for the other members at {}. If a member has moved, send its \
             new URL with POST /raft/members",
            urls.join(", ")
        ),
    }
}

pub(super) async fn alarms(State(api): State<Api>) -> Response {
    let machine = api.kv.node().machine();
    let raised = machine.read(|store| [("no_space", store.no_space()), ("corrupt", store.is_corrupt())]);
    let raised: Vec<_> = raised.into_iter().filter_map(|(name, raised)| raised.then_some(name)).collect();
    Json(json!({ "alarms": raised })).into_response()
}

pub(super) async fn clear_alarms(State(api): State<Api>, uri: Uri) -> ApiResult {
    let cleared = api.kv.set_alarm(false).await;
    cleared.map_err(|error| ApiError::from_write_error(&api, &error, &uri))?;
    Ok(alarms(State(api)).await)
}
