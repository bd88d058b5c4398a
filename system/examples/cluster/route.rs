//! The store's HTTP API.
//!
//! Routes and bodies are those that the examples' clients expect. Clients may ignore the additions: `version` on
//! `/kv/set`, `records` in `/kv/migrate`, and `/kv/merge`. In server-side mode the primary acknowledges a write only
//! after one replica has stored it. If no replica is reachable, the response has `"warning":"not_replicated"`.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Query, State},
    response::{IntoResponse, Response},
    routing::{any, get, post},
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use http::StatusCode;
use queuebench_system::cluster::{ClusterKit, Node, PartitionRole};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    Mode,
    http::{Http, escape, kv_url},
    store::{Record, Store, now},
};

#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) mode: Mode,
    pub(crate) kit: ClusterKit,
    pub(crate) store: Arc<Store>,
    pub(crate) http: Http,
}

type Parameters = Query<HashMap<String, String>>;

/// An error response with a plain-text body.
type Rejection = (StatusCode, String);

#[derive(Debug, Deserialize)]
struct Set {
    key: String,
    value: String,
    /// Set by another node: store the value even if this node does not hold the key's partition.
    #[serde(default)]
    replicate: bool,
    #[serde(default)]
    version: Option<u64>,
}

pub(crate) fn router(shared: Shared) -> Router {
    Router::new()
        .route("/kv/set", post(set))
        .route("/kv/get", get(read))
        .route("/kv/delete", any(delete))
        .route("/kv/stats", get(stats))
        .route("/kv/migrate", get(migrate))
        .route("/kv/merge", post(merge))
        .route("/kv/partitions", get(partitions))
        .with_state(shared)
}

fn refuse(status: StatusCode, text: impl Into<String>) -> Rejection {
    (status, text.into())
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Rejection> {
    serde_json::from_slice(body).map_err(|error| refuse(StatusCode::BAD_REQUEST, error.to_string()))
}

fn required<'a>(asked: &'a HashMap<String, String>, name: &str) -> Result<&'a String, Rejection> {
    asked.get(name).ok_or_else(|| refuse(StatusCode::BAD_REQUEST, format!("{name} required")))
}

fn role_text(role: Option<PartitionRole>) -> &'static str {
    match role {
        Some(PartitionRole::Primary) => "primary",
        Some(PartitionRole::Replica) => "replica",
        None => "",
    }
}

impl Shared {
    /// This node's role for a key, and the stores of the other holders, primary first.
    fn holders(&self, key: &str) -> Option<(Option<PartitionRole>, Vec<String>)> {
        let responsibility = self.kit.responsibility(key).ok()?;
        let others = responsibility.nodes.iter().filter(|node| node.id != *self.kit.node_id());
        let address = |node: &Arc<Node>| node.services.get("kv").map(|address| kv_url(address));
        Some((responsibility.role, others.filter_map(address).collect()))
    }

    fn put(&self, key: &str, record: &Record) -> Result<(), Rejection> {
        self.store
            .put(key, record)
            .map_err(|error| refuse(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    }

    /// Sends a record to `others` and returns true on the first success. The rest continue in the background.
    async fn replicate(&self, key: &str, record: &Record, others: &[String]) -> bool {
        let body = Bytes::from(json!(BTreeMap::from([(key, record)])).to_string());
        let send = |other: &String| {
            let (http, url, body) = (self.http.clone(), format!("{other}/kv/merge"), body.clone());
            tokio::spawn(async move { http.ask(http::Method::POST, &url, body).await.0 == 200 })
        };
        let sent: FuturesUnordered<_> = others.iter().map(send).collect();
        sent.any(|stored| std::future::ready(stored.unwrap_or(false))).await
    }

    /// Writes or deletes according to the mode.
    async fn write(&self, key: &str, record: Record, internal: bool, done: &str) -> Result<Value, Rejection> {
        let id = self.kit.node_id();
        if self.mode != Mode::ServerSide {
            self.put(key, &record)?;
            return Ok(json!({ "status": done, "node_id": id }));
        }
        if internal {
            self.put(key, &record)?;
            let role = self.holders(key).and_then(|(role, _)| role);
            return Ok(json!({ "status": done, "role": role_text(role), "node": id }));
        }
        let Some((role, others)) = self.holders(key) else {
            return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, "no partitions available"));
        };
        if role.is_none() {
            let path = if record.value.is_some() { "set" } else { "delete" };
            let body = json!({ "key": key, "value": record.value, "version": record.version });
            for other in &others {
                let url = format!("{other}/kv/{path}?key={}", escape(key));
                let (status, answer) = self.http.ask(http::Method::POST, &url, body.to_string()).await;
                if status == 200 {
                    // Pass on the warning of the node that stored the write.
                    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
                    return Ok(match answer.get("warning") {
                        Some(warning) => json!({ "status": "forwarded", "warning": warning }),
                        None => json!({ "status": "forwarded" }),
                    });
                }
            }
            return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, "all nodes unavailable"));
        }
        self.put(key, &record)?;
        let replicated = self.replicate(key, &record, &others).await;
        let mut answer = json!({ "status": done, "role": role_text(role), "node": id });
        if role == Some(PartitionRole::Replica) {
            answer["warning"] = json!(if replicated { "written_to_replica" } else { "not_replicated" });
        } else if !replicated && !others.is_empty() {
            answer["warning"] = json!("not_replicated");
        }
        Ok(answer)
    }
}

async fn set(State(shared): State<Shared>, body: Bytes) -> Result<Json<Value>, Rejection> {
    let set: Set = parse(&body)?;
    let record = Record { version: set.version.unwrap_or_else(now), value: Some(set.value) };
    shared.write(&set.key, record, set.replicate, "ok").await.map(Json)
}

async fn delete(State(shared): State<Shared>, Query(asked): Parameters) -> Result<Json<Value>, Rejection> {
    let key = required(&asked, "key")?;
    shared.write(key, Record { version: now(), value: None }, false, "deleted").await.map(Json)
}

async fn read(State(shared): State<Shared>, Query(asked): Parameters) -> Result<Response, Rejection> {
    let key = required(&asked, "key")?;
    let not_found = || refuse(StatusCode::NOT_FOUND, "key not found");
    let found = shared.store.get(key);
    let server_side = shared.mode == Mode::ServerSide;
    if let Some(record) = &found {
        let value = record.value.as_ref().ok_or_else(not_found)?;
        let mut answer = json!({ "key": key, "value": value });
        if server_side {
            answer["role"] = json!(role_text(shared.holders(key).and_then(|(role, _)| role)));
            answer["node"] = json!(shared.kit.node_id());
        }
        return Ok(Json(answer).into_response());
    }
    // Another node holds the key, or it is not copied yet. A forwarded read is not forwarded again.
    if server_side && !asked.contains_key("local") {
        let others = shared.holders(key).map(|(_, others)| others).unwrap_or_default();
        let ask = |other: &String| {
            let url = format!("{other}/kv/get?local=1&key={}", escape(key));
            let http = shared.http.clone();
            async move { http.get(&url).await }
        };
        let mut asked: FuturesUnordered<_> = others.iter().map(ask).collect();
        while let Some((status, body)) = asked.next().await {
            if status == 200 {
                return Ok(([(http::header::CONTENT_TYPE, "application/json")], body).into_response());
            }
        }
    }
    Err(not_found())
}

async fn stats(State(shared): State<Shared>) -> Json<Value> {
    let (id, keys) = (shared.kit.node_id(), shared.store.len());
    let mode = match shared.mode {
        Mode::ServerSide => {
            let (owned, held) = shared.kit.read(|state| state.partitions_of(id));
            return Json(json!({
                "node_id": id,
                "total_keys": keys,
                "primary_partitions": owned.len(),
                "replica_partitions": held.len(),
                "mode": "server-side",
            }));
        }
        Mode::SyncReplication => "sync-quorum",
        Mode::AsyncReplication => "async-replicated",
        Mode::CustomData => "custom-data",
    };
    Json(json!({ "node_id": id, "keys": keys, "mode": mode }))
}

async fn migrate(State(shared): State<Shared>, Query(asked): Parameters) -> Result<Json<Value>, Rejection> {
    let partition = required(&asked, "partition")?;
    let topology = shared.kit.snapshot();
    let fits = |key: &str| {
        topology.locate(key.as_bytes()).is_some_and(|found| found.partition().to_string() == *partition)
    };
    let records: BTreeMap<_, _> = shared.store.select(fits).into_iter().collect();
    let keys: BTreeMap<_, _> =
        records.iter().filter_map(|(key, record)| record.value.as_ref().map(|value| (key, value))).collect();
    let count = keys.len();
    Ok(Json(json!({ "partition_id": partition, "keys": keys, "count": count, "records": records })))
}

/// Merges versioned records from another node.
async fn merge(State(shared): State<Shared>, body: Bytes) -> Result<Json<Value>, Rejection> {
    let records: BTreeMap<String, Record> = parse(&body)?;
    for (key, record) in &records {
        shared.put(key, record)?;
    }
    Ok(Json(json!({ "status": "ok", "count": records.len() })))
}

async fn partitions(State(shared): State<Shared>) -> Json<Value> {
    let id = shared.kit.node_id();
    let mine = shared.kit.partitions_for_node(id).into_iter().map(|partition| {
        let role = if shared.kit.is_primary(&partition) { "primary" } else { "replica" };
        json!({ "partition_id": partition.id, "role": role })
    });
    Json(json!({ "node_id": id, "partitions": mine.collect::<Vec<_>>() }))
}
