//! Asks NATS what it is and allows.

use std::sync::Arc;

use async_nats::Event;
use async_nats::jetstream::{self, Context};
use futures_util::future::BoxFuture;
use queuebench_nats_admin::{self as admin, account};
use serde_json::Value;

use super::connect::{connect, failed};
use super::{BACKEND, Nats, NatsConfig, schedule, settings};
use crate::address::Address;
use crate::guest::{Choices, Existing, Findings, Guest};
use crate::{ClientKind, QueueError};

mod limits;

/// The first release that creates consumers as the client library asks for them.
pub(super) const OLDEST: (u32, u32) = (2, 9);
/// The settings of our own publisher and acknowledgements.
const ONLY_TUNED: [&str; 7] = [
    "ack_timeout_ms",
    "confirm_acks",
    "connections",
    "max_in_flight",
    "max_tries",
    "retry_for_ms",
    "schedules",
];

impl Guest for Nats {
    fn queue_name(config: &NatsConfig) -> &str {
        &config.stream
    }

    fn examine<'a>(config: &'a NatsConfig) -> BoxFuture<'a, Result<Findings, QueueError>> {
        Box::pin(examine(config))
    }

    fn defaults(_: &Value, choices: Choices<'_>) -> Vec<(&'static str, Value)> {
        Vec::from_iter(choices.delays.then_some(("schedules", Value::Bool(true))))
    }

    fn discard<'a>(config: &'a NatsConfig, _: &'a [String]) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let js = context(config).await?;
            match stream(&js, config).await? {
                Some(_) => admin::stream::delete(&js, &config.stream).await.map_err(failed),
                None => Ok(()),
            }
        })
    }
}

async fn context(config: &NatsConfig) -> Result<Context, QueueError> {
    connect(config, "queuebench-control", ClientKind::Tuned, 64, Arc::new(|_: &Event| ()))
        .await
        .map(jetstream::new)
}

async fn stream(js: &Context, config: &NatsConfig) -> Result<Option<Value>, QueueError> {
    let refused = |reason: &str| failed(format!("asking for stream `{}`: {reason}", config.stream));
    let info = account::ask(js, format!("STREAM.INFO.{}", config.stream))
        .await
        .map_err(|reason| refused(&reason))?;
    match info["error"]["description"].as_str() {
        None => Ok(Some(info)),
        Some(_) if info["error"]["code"] == 404 => Ok(None),
        Some(reason) => Err(refused(reason)),
    }
}

async fn examine(config: &NatsConfig) -> Result<Findings, QueueError> {
    let js = context(config).await?;
    let mut findings = Findings::for_backend(BACKEND);
    let server = js.client().server_info();
    let oldest = if config.schedules { schedule::SINCE } else { OLDEST };
    if !findings.version(Some(&server.version), oldest) {
        return Ok(findings);
    }
    for address in config.servers.iter().filter_map(|address| Address::read(address).ok()) {
        findings.parameters(&address, &[]);
        findings.cautions.extend(address.path.map(|_| "the address's path has no effect".to_owned()));
    }
    if config.client == ClientKind::Stock {
        findings.unused.extend(ONLY_TUNED);
    }
    settings::durability(config, &mut findings).await?;
    if server.cluster.is_none() && config.replicas > 1 {
        findings
            .obstacles
            .push(format!("{} replicas need a cluster, and the server is alone", config.replicas));
    }
    findings.fact(
        "replicas",
        server.cluster.map_or("a single server".to_owned(), |name| format!("the cluster `{name}`")),
    );
    if let Ok(account) = account::ask(&js, "INFO".to_owned()).await {
        check_size_limit(&account, config, &mut findings);
    }
    if let Ok(names) = account::ask(&js, "STREAM.NAMES".to_owned()).await {
        findings.queues(texts(&names["streams"]));
    }
    let mut max_age_ms = config.max_age_ms;
    if let Some(info) = stream(&js, config).await? {
        max_age_ms =
            max_age_ms.or(info["config"]["max_age"].as_u64().filter(|ns| *ns > 0).map(|ns| ns / 1_000_000));
        let consumers =
            account::ask(&js, format!("CONSUMER.NAMES.{}", config.stream)).await.map_err(failed)?;
        let oldest = match info["state"]["first_seq"].as_u64().filter(|_| info["state"]["messages"] != 0) {
            Some(first) => {
                let (headers, payload) =
                    account::message(&js, &config.stream, first).await.unwrap_or_default();
                Some(super::headers::read(Some(&headers), payload))
            }
            None => None,
        };
        if config.amend {
            findings.hazards.push(format!(
                "`amend` would change the stream `{}`, which the run did not create, and other limits can remove its messages: \
                 leave it out, and give the settings that the stream has",
                config.stream
            ));
        }
        if let Some(most) = info["config"]["max_msgs"].as_u64().filter(|most| *most > 0) {
            findings.hazards.push(format!(
                "the load's messages stay in the stream `{}`, and can use up its `max_msgs` of {most}: name a new one, or none",
                config.stream
            ));
        }
        findings.existing = Some(Existing {
            what: format!("the stream `{}`", config.stream),
            oldest,
            readers: texts(&consumers["consumers"])
                .filter(|name| Some(*name) != config.consumer.as_deref())
                .map(str::to_owned)
                .collect(),
            is_consumed: info["config"]["retention"] != "limits",
        });
    }
    if let Some(ms) = max_age_ms.filter(|ms| *ms < crate::guest::SHORT_RETENTION_MS) {
        findings.drops(format!("`max_age` of {ms} ms"));
    }
    Ok(findings)
}

fn check_size_limit(account: &Value, config: &NatsConfig, findings: &mut Findings) {
    if account["limits"]["max_bytes_required"] == true && config.max_bytes.is_none() {
        findings
            .obstacles
            .push("the account takes only streams with a size limit: set `max_bytes`".to_owned());
    }
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
