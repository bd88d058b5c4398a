//! Routes that change something, or are for members only.

use std::{collections::HashMap, fmt};

use axum::{
    extract::{Path, Query, Request, State},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use http::{Method, StatusCode, header};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json as object;
use tracing::{info, warn};

use super::{BODY_BYTES_MAX, json, json_with, remote, text};
use crate::{
    command::{CommandOutput, Operation, Refusal, SetPartitions},
    error::ChangeError,
    kit::{ClusterKit, JoinAnswer, JoinRequest, founder::Invitations},
    name::NodeId,
    node::Node,
    tls::{Remote, is_peer},
    view::StatusBody,
};

/// An error response with a plain-text body.
type Rejection = (StatusCode, String);

/// The client that requested a membership change, for logging.
struct Requester(Option<Remote>);

impl fmt::Display for Requester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(Remote { address, certified: true }) => write!(f, "{address} with a certificate"),
            Some(Remote { address, .. }) => write!(f, "{address}"),
            None => f.write_str("this process"),
        }
    }
}

fn answer(message: &str, data: Option<serde_json::Value>) -> Response {
    json(&StatusBody { success: true, message: message.to_owned(), data })
}

/// Redirects a client to the leader. The body also names the leader and its address.
fn redirect_to_leader(kit: &ClusterKit, leader: Option<&Node>, path: &str, what: &str) -> Response {
    let Some(leader) = leader.filter(|leader| leader.id != *kit.node_id()) else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "no leader available");
    };
    let address = leader.advertise_addr.as_ref().unwrap_or(&leader.ip);
    let body = object!({
        "error": "not the leader",
        "leader_id": leader.id,
        "leader_ip": address,
        "message": format!("Please retry {what} request to leader at {address}"),
    });
    let location =
        [(header::LOCATION, format!("{}://{}{path}", kit.0.settings.scheme(), leader.http_addr()))];
    (location, json_with(StatusCode::TEMPORARY_REDIRECT, body)).into_response()
}

pub(super) async fn join(State(kit): State<ClusterKit>, request: Request) -> Result<Response, Rejection> {
    let asked_by = Requester(remote(&request));
    if request.method() != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "Method not allowed\n".into()));
    }
    let request: JoinRequest = receive(request).await?;
    let (node_id, raft_id) = (request.node.id.clone(), request.raft_id);
    match kit.handle_join(request).await {
        JoinAnswer::Joined { cluster_id, node_count } => {
            info!(node = %node_id, raft_id, %asked_by, "added as a member");
            let data = object!({ "node_id": node_id, "cluster_id": cluster_id, "node_count": node_count });
            Ok(answer("Node joined successfully", Some(data)))
        }
        JoinAnswer::Elsewhere(leader) => Ok(redirect_to_leader(&kit, leader.as_ref(), "/join", "join")),
        JoinAnswer::UnderWay(reason) => Err((StatusCode::GATEWAY_TIMEOUT, reason)),
        JoinAnswer::Raft(reason) => {
            Err((StatusCode::INTERNAL_SERVER_ERROR, format!("failed to add to raft: {reason}")))
        }
        JoinAnswer::Proposal(error) => {
            Err((StatusCode::INTERNAL_SERVER_ERROR, format!("failed to propose: {error}")))
        }
        JoinAnswer::Invalid(reason) => Err((StatusCode::BAD_REQUEST, reason)),
        JoinAnswer::OtherCluster(reason) => Err((StatusCode::CONFLICT, reason)),
    }
}

pub(super) async fn invitation(
    invitations: &Invitations,
    from: Remote,
    request: Request,
) -> Result<StatusCode, Rejection> {
    if !is_peer(&invitations.options, Some(from), request.headers()) {
        return Err((StatusCode::UNAUTHORIZED, "only a member may invite\n".into()));
    }
    invitations.receive(receive(request).await?);
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Deserialize)]
struct RemoveRequest {
    node_id: NodeId,
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Rejection> {
    serde_json::from_slice(body).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

async fn receive<T: DeserializeOwned>(request: Request) -> Result<T, Rejection> {
    let body = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX).await;
    parse(&body.map_err(|_| (StatusCode::PAYLOAD_TOO_LARGE, "the body is too large\n".to_owned()))?)
}

fn failure(error: &ChangeError) -> Rejection {
    let status = match error {
        _ if error.is_disk_full() => StatusCode::INSUFFICIENT_STORAGE,
        ChangeError::Refused(Refusal::UnknownNode(_)) => StatusCode::NOT_FOUND,
        ChangeError::Refused(Refusal::ValueTooLarge(_)) => StatusCode::PAYLOAD_TOO_LARGE,
        ChangeError::Refused(Refusal::Invalid(_)) | ChangeError::Rejected(_) => StatusCode::BAD_REQUEST,
        ChangeError::Refused(Refusal::CustomDataFull { .. }) => StatusCode::INSUFFICIENT_STORAGE,
        ChangeError::Refused(_) | ChangeError::Majority(_) => StatusCode::CONFLICT,
        ChangeError::NoLeader
        | ChangeError::Late
        | ChangeError::OnlyLeader(_)
        | ChangeError::Stopped
        | ChangeError::Busy => StatusCode::SERVICE_UNAVAILABLE,
        ChangeError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    (status, error.to_string())
}

pub(super) async fn remove_node(
    State(kit): State<ClusterKit>,
    request: Request,
) -> Result<Response, Rejection> {
    let asked_by = Requester(remote(&request));
    let RemoveRequest { node_id } = receive(request).await?;
    if !kit.is_leader() {
        return Ok(redirect_to_leader(&kit, kit.leader().as_ref(), "/remove-node", "remove"));
    }
    if let Err(error) = kit.remove_node(&node_id).await {
        warn!(node = %node_id, %asked_by, %error, "not removed");
        return Err(failure(&error));
    }
    info!(node = %node_id, %asked_by, "removed");
    Ok(answer("Node removed successfully", Some(object!({ "node_id": node_id }))))
}

#[derive(Debug, Default, Deserialize)]
struct RebalanceRequest {
    #[serde(default)]
    topology_version: Option<u64>,
}

pub(super) async fn rebalance(State(kit): State<ClusterKit>, body: Bytes) -> Result<Response, Rejection> {
    let request = if body.is_empty() { RebalanceRequest::default() } else { parse(&body)? };
    let set = SetPartitions { partitions: None, if_topology_version: request.topology_version };
    let data = match kit.change(Operation::RebalancePartitions(set)).await.map_err(|error| failure(&error))? {
        CommandOutput::Assigned { changed } => Some(object!({ "changed": changed })),
        _ => None,
    };
    Ok(answer("Rebalanced", data))
}

/// A no-op kept for the older API: the replicated log is the only synchronisation.
pub(super) async fn sync() -> Response {
    answer("nothing to do: the replicated log is the only synchronisation", None)
}

pub(super) async fn report(State(kit): State<ClusterKit>, body: Bytes) -> Result<Response, Rejection> {
    let refused =
        || (StatusCode::SERVICE_UNAVAILABLE, "not the leader, or the observer is no member\n".to_owned());
    Ok(json(&kit.0.record_report(parse(&body)?).ok_or_else(refused)?))
}

/// Exchanges addresses between members while there is no leader.
pub(super) async fn known_addresses(
    State(kit): State<ClusterKit>,
    body: Bytes,
) -> Result<Response, Rejection> {
    kit.learn_address(&parse(&body)?);
    Ok(json(&kit.known_addresses()))
}

pub(super) async fn listed(
    State(kit): State<ClusterKit>,
    Query(asked): Query<HashMap<String, String>>,
) -> Response {
    if !kit.read(|state| state.members().contains_key(kit.node_id())) {
        return text(StatusCode::SERVICE_UNAVAILABLE, "this node is no member itself\n");
    }
    json(&kit.listing(asked.get("id").map_or("", String::as_str)))
}

pub(super) async fn set_custom_data(
    State(kit): State<ClusterKit>,
    Path(key): Path<String>,
    value: Bytes,
) -> Response {
    match kit.set_custom_data(&key, value).await {
        Ok(()) => answer("stored", None),
        Err(error) => failure(&error).into_response(),
    }
}

pub(super) async fn delete_custom_data(State(kit): State<ClusterKit>, Path(key): Path<String>) -> Response {
    match kit.delete_custom_data(&key).await {
        Ok(()) => answer("deleted", None),
        Err(error) => failure(&error).into_response(),
    }
}
