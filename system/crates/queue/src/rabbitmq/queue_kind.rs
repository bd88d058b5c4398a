//! What follows from the type of a queue, and from its delivery limit.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::{RabbitmqConfig, RabbitmqKind};
use crate::guest::{Flushing, Proof, Replication};

impl RabbitmqKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Stream => "stream",
            Self::Classic => "classic",
        }
    }

    /// What a confirm means on a cluster of so many running `nodes`, if that is known. The server gives a queue fewer
    /// replicas than were asked for without a word.
    pub(super) fn proof(self, config: &RabbitmqConfig, nodes: Option<usize>) -> Proof {
        let wanted = usize::from(config.replicas);
        Proof {
            flushing: if self == Self::Quorum { Flushing::Flushed } else { Flushing::Written },
            replication: match nodes {
                None if wanted >= 3 => Replication::Stated(wanted),
                _ => Replication::by_majority(wanted.min(nodes.unwrap_or(wanted))),
            },
            asked: Some(config.durability),
        }
    }
}

/// How often a quorum queue delivers a message again before it drops it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryLimit {
    /// Our default, because delivery at least once needs it.
    Unlimited,
    /// The queue is declared without a limit of its own.
    OfServer,
    /// So many deliveries after the first.
    Redeliveries(u16),
}

impl Serialize for DeliveryLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::Unlimited => serializer.serialize_str("unlimited"),
            Self::OfServer => serializer.serialize_str("server"),
            Self::Redeliveries(count) => serializer.serialize_u16(count),
        }
    }
}

impl<'de> Deserialize<'de> for DeliveryLimit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        match value.as_str() {
            Some("unlimited") => Ok(Self::Unlimited),
            Some("server") => Ok(Self::OfServer),
            _ => u16::deserialize(&value)
                .map(Self::Redeliveries)
                .map_err(|_| D::Error::custom("want \"unlimited\", \"server\" or a number from 0 to 65535")),
        }
    }
}

impl DeliveryLimit {
    /// The value of `x-delivery-limit`. RabbitMQ 3 has no word for "unlimited".
    pub(super) fn argument(self) -> Option<i64> {
        match self {
            Self::Unlimited => Some(i32::MAX.into()),
            Self::OfServer => None,
            Self::Redeliveries(count) => Some(count.into()),
        }
    }

    /// The limit as a policy that drops messages; `None` if it drops none.
    pub(super) fn policy(self) -> Option<String> {
        match self {
            Self::Unlimited => None,
            Self::OfServer => {
                Some("the server's delivery limit, 20 by default since RabbitMQ 4.0".to_owned())
            }
            Self::Redeliveries(count) => Some(format!("delivery_limit = {count}")),
        }
    }
}

/// The arguments of our queues that are not the server's defaults.
pub(super) fn changed_arguments(config: &RabbitmqConfig) -> Vec<String> {
    let mut changed = Vec::new();
    if config.kind == RabbitmqKind::Quorum {
        match config.delivery_limit() {
            DeliveryLimit::OfServer => {}
            DeliveryLimit::Unlimited => {
                changed.push("delivery_limit=unlimited (RabbitMQ 4 drops a message after 20)".to_owned());
            }
            DeliveryLimit::Redeliveries(count) => changed.push(format!("delivery_limit={count}")),
        }
        changed.push("x-dead-letter-strategy=at-least-once (where jobs fail)".to_owned());
    }
    if config.kind != RabbitmqKind::Stream {
        changed.push("x-overflow=reject-publish".to_owned());
    }
    changed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::QueueConfig;

    #[test]
    fn a_lifted_delivery_limit_is_named() {
        let names_limit = |settings| {
            let config: QueueConfig = serde_json::from_value(json!({ "rabbitmq": settings })).unwrap();
            config.changed_defaults().iter().any(|setting| setting.starts_with("delivery_limit="))
        };
        assert!(names_limit(json!({})));
        assert!(!names_limit(json!({ "delivery_limit": "server" })));
    }

    #[test]
    fn a_short_heartbeat_is_named() {
        for (address, wanted) in [("a:1,b:1", Some("heartbeat=2")), ("a:1?heartbeat=60", None)] {
            let settings = json!({ "rabbitmq": { "address": address } });
            let changed = serde_json::from_value::<QueueConfig>(settings).unwrap().changed_defaults();
            assert_eq!(changed.iter().map(String::as_str).find(|it| it.starts_with("heartbeat")), wanted);
        }
    }

    #[test]
    fn a_wrong_setting_is_named_with_what_is_right() {
        for (settings, wanted) in [
            (json!({ "kind": "clasic" }), "`quorum`, `stream`, `classic`"),
            (json!({ "kind": "classic", "replicas": 3 }), "no replicas"),
            (json!({ "kind": "classic", "durability": "power-loss" }), "without a flush"),
            (json!({ "delivery_limit": -1 }), "\"server\" or a number"),
            (json!({ "delivery_limit": 5, "kind": "stream" }), "only a quorum queue"),
            (json!({ "client": "stock", "tls": {} }), "`stock`"),
        ] {
            let refusal = crate::config::refusal("rabbitmq", &settings);
            assert!(refusal.contains(wanted), "{settings}: {refusal}");
        }
    }
}
