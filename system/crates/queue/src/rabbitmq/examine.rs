//! Asks RabbitMQ what it is and allows.

use futures_util::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::timeout;

use super::RabbitmqKind;
use super::address::{Route, USED, USED_WITH_TLS};
use super::config::setting;
use super::connection::{ACCESS_REFUSED, Connection, ConnectionError, timed_out};
use super::frame::{self, Frame};
use super::{BACKEND, Rabbitmq, RabbitmqConfig, content, management, other_product};
use crate::QueueError;
use crate::guest::{Existing, Findings, Flushing, Guest, Proof, RUN_PREFIX, Replication, UNREAD};
use crate::message::Message;

mod limits;

const NEEDS_MANAGEMENT: &str =
    "cannot be read without `?management=http://HOST:15672` and a user who may see them";
/// The keys of a policy with which the server may drop messages.
const DROPPING: [&str; 6] =
    ["delivery-limit", "expires", "max-age", "max-length", "max-length-bytes", "message-ttl"];

impl Guest for Rabbitmq {
    fn queue_name(config: &RabbitmqConfig) -> &str {
        &config.exchange
    }

    fn examine<'a>(config: &'a RabbitmqConfig) -> BoxFuture<'a, Result<Findings, QueueError>> {
        Box::pin(examine(config))
    }

    fn discard<'a>(
        config: &'a RabbitmqConfig,
        groups: &'a [String],
    ) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let mut connection = Connection::open(config).await?;
            for group in groups {
                connection.delete(frame::QUEUE_DELETE, &config.queue_of(group)?).await?;
            }
            connection.delete(frame::EXCHANGE_DELETE, &config.exchange).await?;
            connection.close().await;
            Ok(())
        })
    }
}

async fn examine(config: &RabbitmqConfig) -> Result<Findings, QueueError> {
    config.validate()?;
    let kind = config.kind;
    let delivery_limit = config.delivery_limit();
    let route = Route::from_setting(&config.address).map_err(|reason| setting("address", &reason))?;
    let (mut connection, mut findings) = (Connection::open(config).await?, Findings::for_backend(BACKEND));
    let oldest = if kind == RabbitmqKind::Stream { (3, 9) } else { (3, 8) };
    let version = connection.properties.get("version").map(String::as_str);
    let product = other_product(&connection.properties).map(str::to_owned);
    if let Some(product) = &product {
        findings.compatible(product, version);
        findings.fact("flushing", UNREAD);
    } else {
        findings.version(version, oldest);
        findings
            .fact("flushing", "quorum queues flush before they confirm, streams and classic queues do not");
    }
    findings.parameters(
        &route.address,
        &[&USED[..], if config.tls.is_some() { &USED_WITH_TLS } else { &[] }].concat(),
    );
    let exists = connection.has_exchange(&config.exchange).await?;
    rights(&mut connection, config, &mut findings).await?;
    if findings.obstacles.is_empty() {
        timeout(config.answer_timeout(), alarms(&mut connection, &mut findings))
            .await
            .map_err(|_| timed_out())??;
    }
    if let Some(product) = product.as_deref().filter(|_| findings.obstacles.is_empty()) {
        match try_queue(&mut connection, config).await {
            Err(ConnectionError::Closed(_, reason)) => {
                findings
                    .obstacles
                    .push(format!("{product} refuses a queue with queuebench's arguments: {reason}"));
            }
            tried => tried?,
        }
    }
    connection.close().await;

    let route = &route;
    let list = |path: String| async move {
        management::get::<Vec<Value>>(config, route, &path)
            .await
            .map_err(|error| setting("address", &format!("`management`: {error}")))
    };
    let [vhost, exchange] =
        [&config.vhost, &config.exchange].map(|name| utf8_percent_encode(name, NON_ALPHANUMERIC).to_string());
    let nodes = list("nodes?columns=running".to_owned()).await?;
    let nodes = nodes.map(|nodes| nodes.iter().filter(|node| node["running"] == true).count());
    findings.fact(
        "replicas",
        nodes.map_or(NEEDS_MANAGEMENT.to_owned(), |count| format!("{count} running nodes")),
    );
    findings.proof = kind.proof(config, nodes);
    if product.is_some() {
        findings.proof = without_rabbitmqs_rules(findings.proof);
    }
    findings.proof.require(
        BACKEND,
        format!("node-loss needs 3 running nodes, and the cluster has {}", nodes.unwrap_or(0)),
    )?;

    let of_operator = list(format!("operator-policies/{vhost}")).await?.unwrap_or_default();
    match list(format!("policies/{vhost}")).await? {
        Some(of_users) => policies(&[of_users, of_operator].concat(), config, kind, &mut findings),
        None => {
            findings.fact("policies", NEEDS_MANAGEMENT);
            findings.dropping_policies = None;
        }
    }
    if let Some(policy) = delivery_limit.policy() {
        findings.drops(policy);
    }
    if let Some(exchanges) = list(format!("exchanges/{vhost}?columns=name")).await? {
        findings.queues(exchanges.iter().filter_map(|exchange| exchange["name"].as_str()));
    }
    if exists {
        let readers: Vec<String> = match list(format!("exchanges/{vhost}/{exchange}/bindings/source")).await?
        {
            Some(bindings) => {
                bindings.iter().filter_map(|it| it["destination"].as_str()).map(str::to_owned).collect()
            }
            None => vec!["any queue that is bound to it".to_owned()],
        };
        // With other readers, the load is a hazard anyway.
        if readers.iter().all(|reader| reader.starts_with(&format!("{}.{RUN_PREFIX}", config.exchange))) {
            findings.hazards.push(format!(
                "the exchange `{}` was there before the run. The run's queue would capture others' unroutable messages, which now go to an alternate exchange or back to their publisher: name a new exchange, or none",
                config.exchange
            ));
        }
        findings.existing = Some(Existing {
            what: format!("the exchange `{}`", config.exchange),
            readers,
            ..Existing::default()
        });
    }
    Ok(findings)
}

/// Another server may take the arguments of a quorum queue, and then flush and replicate in its own way.
fn without_rabbitmqs_rules(proof: Proof) -> Proof {
    let replication = match proof.replication {
        Replication::Synchronous(count) => Replication::Stated(count),
        other => other,
    };
    Proof { flushing: Flushing::Unread, replication, ..proof }
}

/// The name of a queue that does not exist, and that the user's rights cover if they cover ours.
fn absent_queue(config: &RabbitmqConfig) -> String {
    format!("{}.{RUN_PREFIX}{}", config.exchange, uuid::Uuid::new_v4().simple())
}

/// Declares a queue as a trial does, and deletes it.
async fn try_queue(connection: &mut Connection, config: &RabbitmqConfig) -> Result<(), ConnectionError> {
    let queue = absent_queue(config);
    connection.declare_queue(&queue, config, None).await?;
    connection.delete(frame::QUEUE_DELETE, &queue).await
}

/// Deleting a queue that does not exist changes nothing, but needs the right to configure it.
async fn rights(
    connection: &mut Connection,
    config: &RabbitmqConfig,
    findings: &mut Findings,
) -> Result<(), QueueError> {
    match connection.delete(frame::QUEUE_DELETE, &absent_queue(config)).await {
        Ok(()) => findings.fact(
            "rights",
            format!("`{}` may create queues in the virtual host `{}`", config.user, config.vhost),
        ),
        Err(ConnectionError::Closed(ACCESS_REFUSED, reason)) => findings.obstacles.push(reason),
        Err(failure) => return Err(failure.into()),
    }
    Ok(())
}

/// The server tells only a publisher of an alarm. An empty message without a routing key reaches no queue.
async fn alarms(connection: &mut Connection, findings: &mut Findings) -> Result<(), ConnectionError> {
    content::publish(&mut connection.output, "", &Message::default(), connection.longest_frame);
    // During an alarm the server reads nothing after the message, so an answer to this shows that there is none.
    connection.send(frame::BASIC_QOS, |to| to.u32(0).u16(1).u8(0));
    let alarm = loop {
        match connection.next_frame() {
            Ok(Some(Frame::Method(frame::BASIC_QOS_OK, _))) => break "none".to_owned(),
            Ok(Some(Frame::Method(frame::CONNECTION_BLOCKED, mut reason))) => {
                let reason = String::from_utf8_lossy(&frame::short_string(&mut reason)?).into_owned();
                findings.obstacles.push(format!("an alarm blocks all publishers: {reason}"));
                break reason;
            }
            Ok(Some(_)) => {}
            Ok(None) => connection.transfer().await?,
            Err(ConnectionError::Closed(ACCESS_REFUSED, _)) => break UNREAD.to_owned(),
            Err(failure) => return Err(failure),
        }
    };
    findings.fact("alarms", alarm);
    Ok(())
}

fn policies(all: &[Value], config: &RabbitmqConfig, kind: RabbitmqKind, findings: &mut Findings) {
    let own_kind = match kind {
        RabbitmqKind::Quorum => "quorum_queues",
        RabbitmqKind::Stream => "streams",
        RabbitmqKind::Classic => "classic_queues",
    };
    let (mut shown, mut may_drop) = (Vec::new(), false);
    for policy in
        all.iter().filter(|policy| ["all", "queues", own_kind].iter().any(|kind| policy["apply-to"] == *kind))
    {
        let text = format!("{} for {}: {}", policy["name"], policy["pattern"], policy["definition"]);
        // At a length limit our queues refuse new messages, unless the policy says otherwise.
        let refuses = kind != RabbitmqKind::Stream && policy["definition"]["overflow"] != "drop-head";
        let mut keys = DROPPING.iter().filter(|key| !(refuses && key.starts_with("max-length")));
        if keys.any(|key| policy["definition"].get(key).is_some_and(|limit| limit != -1)) {
            // Only the server can match other patterns.
            match policy["pattern"]
                .as_str()
                .map(|pattern| pattern.trim_start_matches('^').trim_end_matches(".*"))
            {
                Some(start) if config.exchange.starts_with(start) => findings.drops(text.clone()),
                _ => may_drop = true,
            }
        }
        shown.push(text);
    }
    findings.dropping_policies.take_if(|known| known.is_empty() && may_drop);
    findings.fact("policies", if shown.is_empty() { "none".to_owned() } else { shown.join("; ") });
}
