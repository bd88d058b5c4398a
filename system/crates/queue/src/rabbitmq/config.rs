//! Settings of the RabbitMQ backend, and their defaults for a trial.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::address::{Route, SERVER_HEARTBEAT_S};
use super::queue_kind::{self, DeliveryLimit};
use super::{BACKEND, Rabbitmq, Secret, Tls};
use crate::address::Address;
use crate::client::{Client, Credentials, QueueSpec};
use crate::names::Meaning;
use crate::{Abilities, ClientKind, Durability, QueueError};

/// One exchange of a RabbitMQ server and the queues behind it. Times are whole milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RabbitmqConfig {
    /// `host:port`, or several nodes of a cluster with commas between them. The first that answers is used. The
    /// parameters of an AMQP URI may follow, as in `mq:5672?heartbeat=30`.
    pub address: String,
    /// The virtual host.
    pub vhost: String,
    /// The user name.
    pub user: String,
    /// Its password; `guest` unless given.
    pub password: Option<Secret>,
    /// Encrypt the connection.
    pub tls: Option<Tls>,
    /// The exchange. The names of its queues begin with it.
    pub exchange: String,
    /// The type of the queues. Only quorum queues flush before they acknowledge.
    pub kind: RabbitmqKind,
    /// How many nodes keep each queue.
    pub replicas: u8,
    /// The least that an acknowledgement must survive. Quorum queues always flush first, streams never.
    pub durability: Durability,
    /// Longer payloads are refused. Keep it within the server's `max_message_size`.
    pub max_payload_bytes: usize,
    /// The maximum number of unconfirmed messages per publisher. Further messages wait.
    pub max_in_flight: usize,
    /// The client drops the connection after this long without a response.
    pub answer_timeout_ms: u64,
    /// How long opening waits for a server.
    pub connect_timeout_ms: u64,

    // The record of a run shows the following settings only where they are set.
    /// `tuned` is the default. `stock` is lapin, used as its documentation shows.
    #[serde(skip_serializing_if = "ClientKind::is_tuned")]
    pub client: ClientKind,
    /// How often a quorum queue delivers a message again: `unlimited` (the default) or a number. `server` leaves it to
    /// the server or its policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivery_limit: Option<DeliveryLimit>,
}

/// RabbitMQ's `x-queue-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RabbitmqKind {
    /// A Raft log from which acknowledged messages are removed.
    Quorum,
    /// An append-only log that consumers read from an offset.
    Stream,
    /// A queue on one node, without replicas.
    Classic,
}

impl Default for RabbitmqConfig {
    fn default() -> Self {
        Self {
            address: "127.0.0.1:5672".to_owned(),
            vhost: "/".to_owned(),
            user: "guest".to_owned(),
            password: None,
            tls: None,
            exchange: "queuebench".to_owned(),
            kind: RabbitmqKind::Quorum,
            replicas: 1,
            durability: Durability::ProcessCrash,
            max_payload_bytes: 16 * 1024 * 1024,
            max_in_flight: 4_096,
            answer_timeout_ms: 15_000,
            connect_timeout_ms: 10_000,
            client: ClientKind::Tuned,
            delivery_limit: None,
        }
    }
}

impl RabbitmqConfig {
    /// Validates the settings without connecting.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for the first invalid setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        Route::from_setting(&self.address).map_err(|reason| setting("address", &reason))?;
        for (name, text) in [("exchange", &self.exchange), ("vhost", &self.vhost)] {
            if !(1..=200).contains(&text.len()) {
                return Err(setting(name, "must be a name of at most 200 bytes"));
            }
        }
        for (name, value, most) in [
            ("replicas", self.replicas.into(), 9),
            ("max_payload_bytes", self.max_payload_bytes as u64, super::content::LONGEST_BODY as u64),
            ("max_in_flight", self.max_in_flight as u64, 1_000_000),
            ("answer_timeout_ms", self.answer_timeout_ms, 3_600_000),
            ("connect_timeout_ms", self.connect_timeout_ms, 3_600_000),
        ] {
            if !(1..=most).contains(&value) {
                return Err(setting(name, &format!("must be from 1 to {most}")));
            }
        }
        if self.kind == RabbitmqKind::Stream && self.durability == Durability::PowerLoss {
            return Err(setting(
                "durability",
                "streams confirm without a flush: power-loss needs kind `quorum`",
            ));
        }
        if self.durability == Durability::NodeLoss && self.replicas < 3 {
            return Err(setting("durability", "node-loss needs 3 replicas or more"));
        }
        if self.delivery_limit.is_some() && self.kind != RabbitmqKind::Quorum {
            return Err(setting("delivery_limit", "only a quorum queue counts deliveries; remove it"));
        }
        self.client.expect_in_build(BACKEND)?;
        if self.kind == RabbitmqKind::Classic && self.replicas > 1 {
            return Err(setting("kind", "a classic queue has no replicas; want `quorum` or `stream`"));
        }
        if self.kind == RabbitmqKind::Classic && self.durability == Durability::PowerLoss {
            return Err(setting("kind", "classic queues confirm without a flush: power-loss needs `quorum`"));
        }
        if self.client == ClientKind::Stock && self.tls.is_some() {
            return Err(setting("client", "`stock` is built without TLS; want `tuned`"));
        }
        Ok(())
    }

    /// The delivery limit, with its default.
    pub(super) fn delivery_limit(&self) -> DeliveryLimit {
        self.delivery_limit.unwrap_or(DeliveryLimit::Unlimited)
    }

    pub(super) fn password(&self) -> &str {
        self.password.as_ref().map_or("guest", Secret::reveal)
    }

    pub(super) fn queue_of(&self, group: &str) -> Result<String, QueueError> {
        let queue = match self.kind {
            RabbitmqKind::Quorum | RabbitmqKind::Classic => format!("{}.{group}", self.exchange),
            RabbitmqKind::Stream => format!("{}.stream", self.exchange),
        };
        if queue.len() > 255 {
            return Err(setting("group", "and exchange together must be shorter than 255 bytes"));
        }
        Ok(queue)
    }

    pub(super) fn answer_timeout(&self) -> Duration {
        Duration::from_millis(self.answer_timeout_ms)
    }
}

pub(super) fn setting(setting: &'static str, reason: &str) -> QueueError {
    QueueError::Setting { backend: BACKEND, setting, reason: reason.to_owned() }
}

impl Rabbitmq {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] = &[("rabbit", Meaning::Same)];
}

impl Client for Rabbitmq {
    const NAME: &'static str = BACKEND;
    type Config = RabbitmqConfig;

    fn connect(config: RabbitmqConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(Self::open(config))
    }

    fn check(config: &RabbitmqConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(config: &RabbitmqConfig) -> Abilities {
        let is_stock = config.client == ClientKind::Stock;
        let retry = "basic.nack with requeue after the backoff, holding a prefetch slot meanwhile";
        let is_queue = config.kind != RabbitmqKind::Stream;
        Abilities {
            has_headers: true,
            retry: is_queue.then_some(retry),
            shares_messages: is_queue,
            regroups: is_queue,
            description: Some(if is_queue {
                "A RabbitMQ queue. Consumers acknowledge each message."
            } else {
                "A RabbitMQ stream."
            }),
            gains_by_resubscribing: is_queue,
            footprint: crate::Footprint {
                files: [0, 1, 1],
                time_for_topic: Duration::from_millis(30),
                time_for_client: Duration::from_millis(5),
                heavy_part: is_stock.then_some("threads of its own"),
            },
            ..Abilities::default()
        }
    }

    fn changed_defaults(config: &RabbitmqConfig) -> Vec<String> {
        // `check` reports a wrong address.
        let Ok(route) = Route::from_setting(&config.address) else { return Vec::new() };
        let mut changed = queue_kind::changed_arguments(config);
        // It decides how soon a client leaves a frozen node.
        let heartbeat_s = match config.client {
            ClientKind::Tuned => route.with_cluster_heartbeat().heartbeat_for(config.answer_timeout()),
            ClientKind::Stock => route.heartbeat_for(config.answer_timeout()),
        };
        if heartbeat_s != SERVER_HEARTBEAT_S {
            changed.push(format!("heartbeat={heartbeat_s}"));
        }
        changed
    }

    fn fresh(spec: &QueueSpec<'_>) -> RabbitmqConfig {
        let default = RabbitmqConfig::default();
        // As in a URL, a path names the virtual host.
        let (address, vhost) = Address::without_path(spec.address.unwrap_or(&default.address));
        RabbitmqConfig {
            address,
            vhost: vhost.unwrap_or(default.vhost),
            exchange: spec.name.to_owned(),
            replicas: spec.replicas,
            durability: spec.durability,
            max_in_flight: spec.in_flight.max(1),
            ..default
        }
    }

    fn among(config: &mut RabbitmqConfig, number: u16) {
        if number > 0 {
            config.exchange.push_str(&format!("-{number}"));
        }
    }

    fn longest_payload(config: &RabbitmqConfig) -> Option<usize> {
        Some(config.max_payload_bytes)
    }

    fn admit(settings: &mut Value, credentials: &Credentials) {
        for (key, value) in [("user", &credentials.user), ("password", &credentials.password)] {
            if let Some(value) = value {
                settings[key] = json!(value);
            }
        }
        Tls::admit(settings, credentials);
    }
}
