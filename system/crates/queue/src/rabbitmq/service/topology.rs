//! Learns how a service's exchange or queue is declared, and changes nothing.
//!
//! The management API shows all, policies included. AMQP shows a declaration only in the text with which it refuses a
//! different one. Each such request of ours has an argument of the wrong type, so the server can never create anything from
//! it, even if the owner has just deleted the original. Only RabbitMQ itself is known to check so, and only it is asked.
//!
//! RabbitMQ logs each of these refusals as a channel error. They show neither policies nor bindings.

use std::collections::BTreeMap;
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::super::address::Route;
use super::super::connection::{Connection, ConnectionError, PRECONDITION_FAILED};
use super::super::consumer::CONSUMER_TAG;
use super::super::frame::{self, DURABLE, Writer};
use super::super::{RabbitmqConfig, management, other_product};
use crate::service::{ALL_KEYS, did_you_mean, matches};

pub(super) const ALTERNATE: &str = "alternate-exchange";
const POLICY: &str = "effective_policy_definition";
const TTL: &str = "x-message-ttl";
/// The server compares this argument after the type and the limits of a queue, except after a quorum queue's TTL.
const GROUP_SIZE: &str = "x-quorum-initial-group-size";
/// The value of the wrong type, where the server wants a number.
const NO_NUMBER: &[u8] = b"queuebench only asks";
/// Each refusal names one difference. No declaration has more.
const QUESTIONS_MAX: usize = 24;

pub(super) const EXCHANGE_AUTO_DELETE: u8 = 4;
const EXCHANGE_INTERNAL: u8 = 8;
const QUEUE_AUTO_DELETE: u8 = 8;

/// What the server shows of an exchange.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchange {
    /// Like `topic`; `None` if the server does not show it.
    pub(super) kind: Option<String>,
    /// Names the alternate exchange, if the server shows one.
    pub(super) alternate: Option<String>,
    /// Its bindings to queues, without those of runs; `None` if the server does not show them.
    pub(super) bindings: Option<Vec<Binding>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Binding {
    /// The name of the queue.
    pub(super) destination: String,
    pub(super) key: String,
    /// Whether a headers exchange gives it only some messages.
    pub(super) selects_headers: bool,
}

impl Exchange {
    /// The bindings that are known to take every message whose key fits `pattern`.
    pub(super) fn queues_that_take(&self, pattern: &str) -> Vec<&Binding> {
        let mut takers = Vec::new();
        for binding in self.bindings.iter().flatten() {
            let takes_all = match self.kind.as_deref() {
                Some("fanout") => true,
                Some("headers") => !binding.selects_headers,
                Some("direct") => binding.key == pattern,
                Some("topic") => includes(&binding.key, pattern),
                _ => false,
            };
            if takes_all {
                takers.push(binding);
            }
        }
        takers
    }
}

/// Whether the pattern `wide` is known to fit every key that `narrow` fits.
fn includes(wide: &str, narrow: &str) -> bool {
    if wide == narrow || wide == ALL_KEYS {
        return true;
    }
    // `matches` takes the wildcards of `narrow` for words, and `>` for the wildcard of NATS. But `*` does not include `#`.
    let is_comparable = !(wide.contains('>') || wide.contains('*') && narrow.contains('#'));
    is_comparable && matches(wide, narrow)
}

/// What the server shows of a queue. A limit that it does not show is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Queue {
    pub(super) is_stream: bool,
    /// False also if the server does not show its type.
    pub(super) is_classic: bool,
    pub(super) ttl: Option<Duration>,
    /// The limits at which it drops its oldest messages.
    pub(super) max_length: Option<u64>,
    pub(super) max_bytes: Option<u64>,
    /// Those at which it refuses new ones.
    pub(super) refusing_length: Option<u64>,
    pub(super) refusing_bytes: Option<u64>,
    /// Whether the server has shown the limits of its policy too. Otherwise it may have any.
    pub(super) shows_policy: bool,
}

impl Queue {
    /// From the queue's `arguments` and the `policy` that applies to it. The lower of two limits holds.
    fn from_arguments(kind: &str, arguments: &Value, policy: &Value) -> Self {
        let both = |name: &str| [&arguments[format!("x-{name}")], &policy[name]];
        let lowest = |name: &str| both(name).into_iter().filter_map(Value::as_u64).min();
        let overflows: Vec<&str> = both("overflow").into_iter().filter_map(Value::as_str).collect();
        let mut queue =
            Self { is_stream: kind == "stream", is_classic: kind == "classic", ..Self::default() };
        if queue.is_stream {
            return queue;
        }
        queue.ttl = lowest("message-ttl").map(Duration::from_millis);
        if overflows.is_empty() || overflows.contains(&"drop-head") {
            queue.max_length = lowest("max-length");
            queue.max_bytes = lowest("max-length-bytes");
        } else {
            queue.refusing_length = lowest("max-length");
            queue.refusing_bytes = lowest("max-length-bytes");
        }
        queue
    }

    pub(super) fn may_drop(self) -> bool {
        self.ttl.is_some() || self.max_length.is_some() || self.max_bytes.is_some()
    }
}

/// The object at `/api/KIND/VHOST/NAME` and `rest`; `None` unless the management API shows it.
async fn shown(config: &RabbitmqConfig, kind: &str, name: &str, rest: &str) -> Option<Value> {
    let [vhost, name] = [&config.vhost, name].map(|name| utf8_percent_encode(name, NON_ALPHANUMERIC));
    let route = Route::from_setting(&config.address).ok()?;
    management::get(config, &route, &format!("{kind}/{vhost}/{name}{rest}")).await.ok()?
}

/// A hint for a user whose queue does not exist. Only the management API lists queues.
pub(super) async fn nearest_queue(config: &RabbitmqConfig, wrong: &str) -> String {
    let Some(Value::Array(queues)) = shown(config, "queues", "", "?columns=name").await else {
        return String::new();
    };
    did_you_mean(wrong, queues.iter().filter_map(|queue| queue["name"].as_str()))
}

fn owned(text: &Value) -> Option<String> {
    text.as_str().map(str::to_owned)
}

/// Describes an exchange that exists.
pub(super) async fn exchange(
    config: &RabbitmqConfig,
    connection: &mut Connection,
    name: &str,
) -> Result<Exchange, ConnectionError> {
    match shown_exchange(config, name).await {
        Some(exchange) => Ok(exchange),
        None => redeclare_exchange(connection, name).await,
    }
}

/// `None` unless the management API shows the exchange.
pub(super) async fn shown_exchange(config: &RabbitmqConfig, name: &str) -> Option<Exchange> {
    let found = shown(config, "exchanges", name, "").await?;
    let mut exchange = Exchange {
        // The plugin for delayed messages routes as the type in this argument does.
        kind: owned(&found["arguments"]["x-delayed-type"]).or_else(|| owned(&found["type"])),
        alternate: owned(&found["arguments"][ALTERNATE]),
        bindings: None,
    };
    if let (None, Some(policy)) = (&exchange.alternate, found["policy"].as_str())
        && let Some(policy) = shown(config, "policies", policy, "").await
    {
        exchange.alternate = owned(&policy["definition"][ALTERNATE]);
    }
    if let Some(Value::Array(bindings)) = shown(config, "exchanges", name, "/bindings/source").await {
        exchange.bindings = Some(bindings.iter().filter_map(binding_to_queue).collect());
    }
    Some(exchange)
}

/// `None` for a binding of a run, and for one to an exchange, which may route a message nowhere.
fn binding_to_queue(shown: &Value) -> Option<Binding> {
    let destination = owned(&shown["destination"])?;
    if shown["destination_type"] != "queue" || destination.starts_with(super::OWN_QUEUE) {
        return None;
    }
    let mut selects_headers = false;
    for (name, value) in shown["arguments"].as_object().into_iter().flatten() {
        // With `any` and no header to look for, a binding takes nothing.
        selects_headers |= name != "x-match" || value != "all";
    }
    Some(Binding { destination, key: owned(&shown["routing_key"])?, selects_headers })
}

async fn redeclare_exchange(connection: &mut Connection, name: &str) -> Result<Exchange, ConnectionError> {
    let mut exchange = Exchange::default();
    if other_product(&connection.properties).is_some() {
        return Ok(exchange);
    }
    let mut kind = "topic".to_owned();
    let mut flags = DURABLE;
    for _ in 0..QUESTIONS_MAX {
        let refusal = connection.refusal(frame::EXCHANGE_DECLARE, |to| {
            to.u16(0).short(name).short(&kind).u8(flags).sized(|to| to.number_field(ALTERNATE, 0))
        });
        let Some((argument, current)) = difference(refusal.await?) else { break };
        match argument.as_str() {
            "type" => kind = current.clone().unwrap_or_default(),
            "durable" => flags ^= DURABLE,
            "auto_delete" => flags ^= EXCHANGE_AUTO_DELETE,
            "internal" => flags ^= EXCHANGE_INTERNAL,
            _ => {}
        }
        // The server compares the type first.
        exchange.kind = Some(kind.clone());
        if argument == ALTERNATE {
            exchange.alternate = current;
            break;
        }
        // A type that the server does not know would cost us the connection.
        if !["direct", "fanout", "headers", "topic"].contains(&kind.as_str()) {
            break;
        }
    }
    Ok(exchange)
}

/// Describes a queue that exists.
pub(super) async fn queue(
    config: &RabbitmqConfig,
    connection: &mut Connection,
    name: &str,
) -> Result<Queue, ConnectionError> {
    // With statistics, a new queue lacks its policy for some seconds. RabbitMQ 3.8 shows it only with them.
    if let Some(mut found) = shown(config, "queues", name, "?disable_stats=true").await {
        if found[POLICY].is_null() {
            found = shown(config, "queues", name, "").await.unwrap_or(found);
        }
        let kind = found["type"].as_str().unwrap_or_default();
        return Ok(Queue {
            shows_policy: true,
            ..Queue::from_arguments(kind, &found["arguments"], &found[POLICY])
        });
    }
    if other_product(&connection.properties).is_some() {
        return Ok(Queue::default());
    }
    match redeclare_queue(connection, name).await? {
        Some(queue) => Ok(queue),
        None => Ok(Queue { is_stream: refuses_as_stream(connection, name).await?, ..Queue::default() }),
    }
}

/// `None` if the server shows nothing, as to a user who may not configure the queue.
async fn redeclare_queue(connection: &mut Connection, name: &str) -> Result<Option<Queue>, ConnectionError> {
    let mut known = BTreeMap::new();
    let mut flags = DURABLE;
    let mut wrong = GROUP_SIZE;
    for asked in 0..QUESTIONS_MAX {
        let refusal = connection.refusal(frame::QUEUE_DECLARE, |to| {
            to.u16(0)
                .short(name)
                .u8(flags)
                .sized(|to| known.iter().fold(to, field).text_field(wrong, NO_NUMBER))
        });
        // The server ignores the wrong argument where the queue's type has no use for it.
        let Some(refusal) = refusal.await? else { break };
        let Some((argument, current)) = difference(Some(refusal)) else {
            if asked == 0 {
                return Ok(None);
            }
            break;
        };
        match argument.as_str() {
            "durable" => flags ^= DURABLE,
            "auto_delete" => flags ^= QUEUE_AUTO_DELETE,
            _ => {
                // A queue from before the virtual host had a default type may have none.
                let current = current.or_else(|| (argument == "x-queue-type").then(|| "classic".to_owned()));
                let is_new = current
                    .is_some_and(|text| known.insert(argument.clone(), typed(&argument, text)).is_none());
                if argument == GROUP_SIZE && wrong == GROUP_SIZE && !known.contains_key(TTL) {
                    wrong = TTL;
                } else if argument == wrong || !is_new {
                    break;
                }
            }
        }
    }
    let arguments = Value::from_iter(known);
    Ok(Some(Queue::from_arguments(
        arguments["x-queue-type"].as_str().unwrap_or_default(),
        &arguments,
        &Value::Null,
    )))
}

/// The value of a queue's argument, from the server's text for it.
fn typed(argument: &str, text: String) -> Value {
    if argument.starts_with("x-dead-letter-") {
        return text.into();
    }
    match (text.parse::<i64>(), text.parse::<bool>()) {
        (Ok(number), _) => number.into(),
        (_, Ok(flag)) => flag.into(),
        _ => text.into(),
    }
}

fn field<'a>(to: Writer<'a>, (name, value): (&String, &Value)) -> Writer<'a> {
    match value {
        Value::Bool(flag) => to.short(name).u8(b't').u8((*flag).into()),
        Value::String(text) => to.text_field(name, text.as_bytes()),
        number => to.number_field(name, number.as_i64().unwrap_or_default()),
    }
}

/// Needs only the right to read the queue. Every type of queue refuses a consumer with this priority, and a stream names
/// its type when it does.
async fn refuses_as_stream(connection: &mut Connection, name: &str) -> Result<bool, ConnectionError> {
    let refusal = connection.refusal(frame::BASIC_CONSUME, |to| {
        to.u16(0).short(name).short(CONSUMER_TAG).u8(0).sized(|to| to.text_field("x-priority", NO_NUMBER))
    });
    Ok(refusal.await?.is_some_and(|(_, text)| text.ends_with("rabbit_stream_queue")))
}

/// The argument that a refusal calls different, and its value at the server if it has one.
fn difference(refusal: Option<(u16, String)>) -> Option<(String, Option<String>)> {
    let (PRECONDITION_FAILED, text) = refusal? else { return None };
    let (argument, rest) = text.split_once("inequivalent arg '")?.1.split_once('\'')?;
    let current = rest.rsplit_once(" but current is ")?.1;
    if current == "none" {
        return Some((argument.to_owned(), None));
    }
    // The server cuts a text at 255 bytes, and the closing quote is then missing.
    let (value, _) = current.split_once('\'')?.1.split_once('\'')?;
    Some((argument.to_owned(), Some(value.to_owned())))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_names_the_servers_value_unless_it_is_cut() {
        let current = |end: &str| {
            let text =
                format!("PRECONDITION_FAILED - inequivalent arg 'x' for queue 'q' in vhost '/': {end}");
            difference(Some((PRECONDITION_FAILED, text))).map(|(_, current)| current)
        };
        assert_eq!(current("received '0' but current is 'rest'"), Some(Some("rest".to_owned())));
        let typed = "received none but current is the value '10' of type 'long'";
        assert_eq!(current(typed), Some(Some("10".to_owned())));
        assert_eq!(current("received the value '0' of type 'long' but current is none"), Some(None));
        assert_eq!(current("received none but current is the value '10..."), None);
    }

    #[test]
    fn the_lower_limit_holds_and_one_that_refuses_drops_nothing() {
        let policy = json!({ "max-length": 5 });
        assert_eq!(
            Queue::from_arguments("classic", &json!({ "x-max-length": 9 }), &policy).max_length,
            Some(5)
        );
        assert!(
            !Queue::from_arguments("quorum", &json!({ "x-overflow": "reject-publish" }), &policy).may_drop()
        );
    }
}
