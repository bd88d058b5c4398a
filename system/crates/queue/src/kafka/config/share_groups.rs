//! The settings of share groups, checked and with their defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{GroupType, KafkaConfig};
use crate::kafka::invalid;
use crate::kafka::native::ShareConsumer;
use crate::{ClientKind, Limit, QueueError};

const START: &str = "share.auto.offset.reset";
const DELIVERIES: &str = "share.delivery.count.limit";
const LOCK: &str = "share.record.lock.duration.ms";
const GROUP_DEFAULTS: [(&str, &str); 3] = [
    // Kafka's default skips what was sent before the group's first fetch.
    (START, "earliest"),
    // The most that a broker allows by default. It drops a message after so many deliveries.
    (DELIVERIES, "10"),
    // Kafka's default. It is set because librdkafka does not tell how long a lock lasts.
    (LOCK, "30000"),
];

/// The settings of a queue's share groups.
#[derive(Clone, Debug)]
pub(in crate::kafka) struct ShareGroups {
    /// What the broker is told for each group.
    pub(in crate::kafka) settings: BTreeMap<String, String>,
    /// How long a member may hold a message.
    pub(in crate::kafka) lock: Duration,
    pub(in crate::kafka) deliveries: Limit,
}

impl ShareGroups {
    /// `None` if the settings ask for consumer groups.
    pub(in crate::kafka) fn from_config(config: &KafkaConfig) -> Result<Option<Self>, QueueError> {
        if config.group_type != Some(GroupType::Share) {
            if config.group_settings.is_some() {
                return Err(invalid("group_settings", "needs `group_type = \"share\"`"));
            }
            return Ok(None);
        }
        if config.client == ClientKind::Stock {
            return Err(invalid(
                "group_type",
                "the rdkafka crate has no share consumer; want `client = \"tuned\"`",
            ));
        }
        if config.transactions.is_some() {
            return Err(invalid(
                "group_type",
                "a share group delivers at least once; want no `transactions`",
            ));
        }
        let mut settings = config.group_settings.clone().unwrap_or_default();
        for (name, value) in GROUP_DEFAULTS {
            settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        if settings[START] != "earliest" {
            return Err(invalid(
                "group_settings",
                &format!("`{START}` would skip messages; want `earliest`"),
            ));
        }
        let lock_ms = positive_number(&settings, LOCK)?;
        let deliveries = Limit::new(DELIVERIES, positive_number(&settings, DELIVERIES)?);
        if config.properties.contains_key("share.acknowledgement.mode") {
            return Err(invalid("properties", "`share.acknowledgement.mode` is set by this backend"));
        }
        ShareConsumer::check(config.share_consumer("check", 1))
            .map_err(|reason| invalid("properties", &reason))?;
        Ok(Some(Self { settings, lock: Duration::from_millis(lock_ms.into()), deliveries }))
    }
}

fn positive_number(settings: &BTreeMap<String, String>, key: &str) -> Result<u32, QueueError> {
    match settings[key].parse::<u32>() {
        Ok(number @ 1..) => Ok(number),
        _ => Err(invalid("group_settings", &format!("`{key}` must be a number, 1 or more"))),
    }
}
