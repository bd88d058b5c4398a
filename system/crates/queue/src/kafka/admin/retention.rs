//! Keeps a topic's messages until they are processed, however long they wait.
//!
//! Kafka deletes by age, whether a message was read or not. [`keep_unprocessed`] takes that job over from the broker. It
//! gives the topic a retention that never ends, and deletes only what has the broker's age and was committed by the
//! group. Other readers of the topic thus find each message for at least as long as the broker would have kept it.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use rdkafka::admin::{AlterConfig, ConfigEntry, ConfigSource, ResourceSpecifier};
use rdkafka::consumer::Consumer as _;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::{Offset, TopicPartitionList};

use super::offsets::Lag;
use super::requests::{entries, request};
use super::{Admin, failed};
use crate::QueueError;
use crate::kafka::stats::ClientStatus;
use crate::kafka::{KafkaConfig, blocking};

const AGE_LIMIT: &str = "retention.ms";
const SIZE_LIMIT: &str = "retention.bytes";
/// Added to the broker's age limit. The sum keeps that limit readable, and tells our setting from an operator's `-1`,
/// under which nothing may be deleted.
const POSTPONED_MS: i64 = 7_000_000_000_000_000;
/// An age limit of more than thirty years is none.
const LONGEST_AGE_MS: i64 = 1_000_000_000_000;

/// Whether the broker can delete a message that waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retention {
    /// It cannot.
    UntilProcessed,
    /// It can, by a limit that an operator has set.
    Limited {
        /// The topic's setting.
        setting: &'static str,
        /// Its value.
        value: i64,
    },
}

/// Stops the broker from deleting by its default age, and deletes the messages of that age that `group` has committed.
/// Without a group nothing is deleted. Call it every few minutes.
///
/// # Errors
/// When the brokers do not answer, or refuse to delete records or to change the topic.
pub async fn keep_unprocessed(config: KafkaConfig, group: Option<String>) -> Result<Retention, QueueError> {
    blocking::run("retention", move || {
        let status = Arc::new(ClientStatus::new(Arc::default()));
        Admin::connect(config, status)?.keep_unprocessed(group.as_deref())
    })
    .await?
}

impl Admin {
    fn keep_unprocessed(&mut self, group: Option<&str>) -> Result<Retention, QueueError> {
        let found = self.find_topic(self.request_deadline())?;
        let found = found.ok_or_else(|| failed("asking for the topic", &"it does not exist"))?;
        self.config.partitions = u32::try_from(found.partitions).unwrap_or(u32::MAX);
        let topic = ResourceSpecifier::Topic(&self.config.topic);
        let settings = entries(&self.config, self.request_deadline(), topic)?;
        let (age_ms, source) =
            number(&settings, AGE_LIMIT).ok_or_else(|| failed(AGE_LIMIT, &"the broker does not show it"))?;

        if (POSTPONED_MS..POSTPONED_MS + LONGEST_AGE_MS).contains(&age_ms) {
            self.delete_processed(group, age_ms - POSTPONED_MS)?;
        } else if (0..LONGEST_AGE_MS).contains(&age_ms) {
            if matches!(source, ConfigSource::DynamicTopic | ConfigSource::Unknown) {
                return Ok(Retention::Limited { setting: AGE_LIMIT, value: age_ms });
            }
            // Deleting comes first: without the right to it, the topic would grow until the disk is full.
            self.delete_processed(group, age_ms)?;
            self.set_age_limit(&settings, POSTPONED_MS + age_ms)?;
        }
        match number(&settings, SIZE_LIMIT) {
            Some((bytes, _)) if bytes >= 0 => Ok(Retention::Limited { setting: SIZE_LIMIT, value: bytes }),
            _ => Ok(Retention::UntilProcessed),
        }
    }

    fn request_deadline(&self) -> Instant {
        Instant::now() + self.config.connect_timeout()
    }

    /// Deletes what `group` has committed and is older than `age_ms`. It asks the brokers even if that is nothing.
    fn delete_processed(&self, group: Option<&str>, age_ms: i64) -> Result<(), QueueError> {
        if group.is_none() {
            return Ok(());
        }
        let lags = self.lag(group)?;
        self.delete_committed(&lags, age_ms).map_err(|error| failed("deleting processed messages", &error))
    }

    fn delete_committed(&self, lags: &[Lag], age_ms: i64) -> KafkaResult<()> {
        let topic = &self.config.topic;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let oldest_kept_ms = (i64::try_from(now.as_millis()).unwrap_or(0) - age_ms).max(0);
        let mut times = TopicPartitionList::new();
        for (partition, _) in (0..).zip(lags) {
            times.add_partition_offset(topic, partition, Offset::Offset(oldest_kept_ms))?;
        }
        let first_young = self.probe.offsets_for_times(times, self.config.connect_timeout())?;

        let mut first_kept = TopicPartitionList::new();
        for (young, lag) in first_young.elements().iter().zip(lags) {
            young.error()?;
            let old_until = match young.offset() {
                Offset::Offset(offset) => offset,
                Offset::End => lag.end,
                _ => lag.begin,
            };
            let offset = old_until.min(lag.committed.unwrap_or(lag.begin)).max(lag.begin);
            first_kept.add_partition_offset(topic, young.partition(), Offset::Offset(offset))?;
        }
        let deleted = request(&self.config, self.request_deadline(), async |client, options| {
            client.delete_records(&first_kept, &options).await
        })?;
        for partition in deleted.elements() {
            partition.error()?;
        }
        Ok(())
    }

    /// The request replaces all of the topic's own settings, so it repeats the others.
    fn set_age_limit(&self, settings: &[ConfigEntry], age_ms: i64) -> Result<(), QueueError> {
        let age_ms = age_ms.to_string();
        let mut change = AlterConfig::new(ResourceSpecifier::Topic(&self.config.topic));
        for entry in settings {
            if entry.source == ConfigSource::DynamicTopic
                && let Some(value) = &entry.value
            {
                change = change.set(&entry.name, value);
            }
        }
        change = change.set(AGE_LIMIT, &age_ms);
        let changed = request(&self.config, self.request_deadline(), async |client, options| {
            for result in client.alter_configs([&change], &options).await? {
                result.map_err(|(_, code)| KafkaError::AdminOp(code))?;
            }
            Ok(())
        });
        changed.map_err(|error| failed("changing the topic's retention", &error))
    }
}

/// A numeric setting, and where it was set.
fn number<'s>(settings: &'s [ConfigEntry], name: &str) -> Option<(i64, &'s ConfigSource)> {
    let entry = settings.iter().find(|entry| entry.name == name)?;
    Some((entry.value.as_ref()?.parse().ok()?, &entry.source))
}
