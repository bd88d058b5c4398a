//! Reads the server's version, limits and durability settings.
//!
//! The client protocol reports the version, the limits and the stream's settings. Only the monitoring port
//! (`/jsz?config=1`) reports whether the server syncs before it acknowledges, so that part needs `monitor_url`.

use std::collections::BTreeMap;
use std::time::Duration;

use async_nats::jetstream::Context;
use queuebench_nats_admin as admin;
use serde_json::Value;

use super::config::setting;
use super::connect::failed;
use super::{BACKEND, NatsConfig, NatsStorage};
use crate::guest::{Findings, Flushing, Proof, Replication};
use crate::{Durability, QueueError};

/// The proven class. Fails if the server refutes the one that the settings ask for. The server creates a stream with
/// all its replicas or not at all.
pub(super) async fn durability(
    config: &NatsConfig,
    findings: &mut Findings,
) -> Result<Durability, QueueError> {
    let page = match &config.monitor_url {
        Some(url) if config.durability == Durability::PowerLoss => {
            Some(jetstream_page(url, config.request_timeout()).await?)
        }
        Some(url) => jetstream_page(url, config.request_timeout()).await.ok(),
        None => None,
    };
    let (flushing, how) = match page.as_ref().map(|page| &page["config"]) {
        _ if config.storage == NatsStorage::Memory => {
            (Flushing::InMemory, "keeps the stream in memory".to_owned())
        }
        None => (Flushing::AtLeastWritten, "cannot be read without `monitor_url`".to_owned()),
        Some(server) if server["sync_always"] == true => {
            (Flushing::Flushed, "sync_interval: always".to_owned())
        }
        Some(server) => {
            let interval = Duration::from_nanos(server["sync_interval"].as_u64().unwrap_or(0));
            (Flushing::Written, format!("acknowledges first and syncs every {interval:?}"))
        }
    };
    let lacks =
        format!("power-loss needs `sync_interval: always` in the server's jetstream block; the server {how}");
    findings.fact("flushing", how);
    findings.proof = Proof {
        flushing,
        replication: Replication::by_majority(config.replicas),
        asked: Some(config.durability),
    };
    findings.proof.require(BACKEND, lacks)
}

pub(super) async fn effective(
    js: &Context,
    config: &NatsConfig,
) -> Result<BTreeMap<String, String>, QueueError> {
    let server = js.client().server_info();
    let mut settings = BTreeMap::from([
        ("version".to_owned(), server.version),
        ("server_name".to_owned(), server.server_name),
        ("max_payload_bytes".to_owned(), server.max_payload.to_string()),
        ("tls_required".to_owned(), server.tls_required.to_string()),
        ("auth_required".to_owned(), server.auth_required.to_string()),
    ]);
    settings.extend(server.cluster.map(|name| ("cluster".to_owned(), name)));
    let stream = admin::stream::settings(js, &config.stream).await.map_err(failed)?;
    copy_fields("stream", &stream, &mut settings);
    if let Some(url) = &config.monitor_url {
        let page = jetstream_page(url, config.request_timeout()).await?;
        copy_fields("jetstream", &page["config"], &mut settings);
    }
    Ok(settings)
}

/// Copies each field of a JSON object into `into` as `prefix.name`.
fn copy_fields(prefix: &str, object: &Value, into: &mut BTreeMap<String, String>) {
    for (name, value) in object.as_object().into_iter().flatten() {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        into.insert(format!("{prefix}.{name}"), text);
    }
}

async fn jetstream_page(url: &str, limit: Duration) -> Result<Value, QueueError> {
    admin::monitor::jetstream_page(url, limit).await.map_err(|reason| setting("monitor_url", &reason))
}
