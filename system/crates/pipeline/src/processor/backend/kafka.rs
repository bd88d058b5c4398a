//! The processor's topics on Kafka.

use std::time::Duration;

use queuebench_queue::QueueConfig;
use queuebench_queue::kafka::{
    Compression, KafkaConfig, Retention, Sasl, SaslMechanism, Secret, Tls, keep_unprocessed, token,
};

use super::{Kind, Plan, Queues, Replace};
use crate::config::{ConfigError, KafkaAccess, ProcessorConfig};

pub(super) const KIND: Kind = Kind {
    queues,
    destination: Some(|config| config.kafka_topic.clone()),
    replace: Replace::WhileFailing,
    drops_repeated_ids: false,
    upkeep: Some(|plan| Box::pin(keep_messages(plan))),
};

/// As often as a broker looks for old messages by default.
const RETENTION_INTERVAL: Duration = Duration::from_secs(300);

/// Keeps the broker from deleting messages that wait. Logs it once if that cannot be done.
async fn keep_messages(plan: &Plan) {
    let QueueConfig::Kafka(config) = &plan.config else { return };
    let topic = &config.topic;
    let mut last = Ok(Retention::UntilProcessed);
    loop {
        let retention = keep_unprocessed(KafkaConfig::clone(config), plan.group.clone()).await;
        match &retention {
            _ if retention == last => {}
            Ok(Retention::UntilProcessed) => {
                tracing::info!(topic, "the topic keeps messages until they are processed")
            }
            Ok(Retention::Limited { setting, value }) => tracing::warn!(
                topic,
                setting,
                value,
                "Kafka deletes unprocessed messages at this limit; remove it to keep every accepted message"
            ),
            Err(error) => tracing::warn!(
                topic,
                %error,
                "cannot manage the topic's retention, so Kafka may delete unprocessed messages or keep processed \
                 ones; the processor needs the rights Delete and AlterConfigs on the topic"
            ),
        }
        last = retention;
        tokio::time::sleep(RETENTION_INTERVAL).await;
    }
}

fn queues(config: &ProcessorConfig) -> Result<Queues, ConfigError> {
    let (login, encryption) = config.kafka_access.wanted()?;
    let has_token = config.kafka_access.has_token();
    let mut messages = KafkaConfig {
        partitions: config.kafka_partitions,
        any_partitions: true,
        // Use the cluster's default replication factor.
        replication: 0,
        compression: Compression::Snappy,
        // A message that was reported as not enqueued must not reach the queue later.
        delivery_timeout_ms: u32::try_from(config.publish_timeout_ms).unwrap_or(u32::MAX),
        sasl: if login && !has_token { Some(sasl(&config.kafka_access)?) } else { None },
        tls: encryption.then(|| tls(&config.kafka_access)),
        ..KafkaConfig::new(config.kafka_brokers.clone(), config.kafka_topic.clone())
    };
    if has_token {
        let protocol = if encryption { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let login = [("sasl.mechanism", token::MECHANISM), ("security.protocol", protocol)];
        messages.properties.extend(login.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    let dead_letters =
        KafkaConfig { topic: format!("{}-dead-letters", messages.topic), partitions: 1, ..messages.clone() };
    Ok(Queues {
        messages: QueueConfig::Kafka(Box::new(messages)),
        dead_letters: Some(QueueConfig::Kafka(Box::new(dead_letters))),
    })
}

fn sasl(access: &KafkaAccess) -> Result<Sasl, ConfigError> {
    let mechanism = match access.sasl_mechanism.as_deref() {
        None | Some("PLAIN") => SaslMechanism::Plain,
        Some("SCRAM-SHA-256") => SaslMechanism::ScramSha256,
        Some("SCRAM-SHA-512") => SaslMechanism::ScramSha512,
        Some(other) => {
            let wanted = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
            return Err(ConfigError::Value { name: "KAFKA_SASL_MECHANISM", value: other.to_owned(), wanted });
        }
    };
    let username = access.username.clone().unwrap_or_default();
    Ok(Sasl { mechanism, username, password: Secret::new(access.password.clone().unwrap_or_default()) })
}

fn tls(access: &KafkaAccess) -> Tls {
    let KafkaAccess { authority, certificate, key, .. } = access.clone();
    Tls { ca: authority, certificate, key, ..Tls::default() }
}
