//! Finds out the type of a service's group, its members, and the partitions that they read.

use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;

use super::ANSWER_WAIT;
use crate::kafka::admin::Admin;
use crate::kafka::admin::assignment::partitions_in;
use crate::kafka::native::{Description, TopicPartition, describe_group};

#[derive(Debug)]
pub(super) enum Members {
    /// Those of a consumer group. A classic one tells no partitions while it rebalances.
    Consumers {
        count: u64,
        assigned: Vec<TopicPartition>,
    },
    /// They read a topic that we may not describe, so the broker does not show them.
    OfHiddenTopic,
    /// The group is no consumer group, and has this protocol. The workers of Kafka Connect have `connect`.
    OfProtocol(String),
    /// It is a share group, or one of the protocol `streams`. librdkafka shows neither their members nor which it is.
    OfNewerType,
    Unanswered,
}

impl Members {
    /// This involves every broker.
    pub(super) fn fetch(admin: &Admin, group: &str) -> Self {
        let Ok(list) = admin.probe.fetch_group_list(Some(group), ANSWER_WAIT) else {
            return Self::Unanswered;
        };
        let members: Vec<Vec<TopicPartition>> = match list.groups() {
            [] => Vec::new(),
            // The older request lists groups of all types, and describes only classic ones.
            [listed, ..] if ["", "Dead"].contains(&listed.state()) => {
                match describe_group(admin.probe.client(), group, ANSWER_WAIT) {
                    Ok(Description::Members(members)) => members,
                    Ok(Description::HasHiddenTopic) => return Self::OfHiddenTopic,
                    Ok(Description::NoConsumerGroup) => return Self::OfNewerType,
                    Err(_) => return Self::Unanswered,
                }
            }
            [classic, ..] if !["", "consumer"].contains(&classic.protocol_type()) => {
                return Self::OfProtocol(classic.protocol_type().to_owned());
            }
            [classic, ..] => {
                let members = classic.members().iter();
                members
                    .map(|member| member.assignment().and_then(partitions_in).unwrap_or_default())
                    .collect()
            }
        };
        Self::Consumers { count: members.len() as u64, assigned: members.concat() }
    }

    /// `None` if the brokers do not tell.
    pub(super) fn count(&self) -> Option<u64> {
        match self {
            Self::Consumers { count, .. } => Some(*count),
            _ => None,
        }
    }

    pub(super) fn assigned(&self) -> &[TopicPartition] {
        match self {
            Self::Consumers { assigned, .. } => assigned,
            _ => &[],
        }
    }
}

/// Whether a stream processor has made the topic for a later stage of its application. Kafka Streams and Quix Streams name
/// it after the application, as they do the group.
pub(super) fn is_repartition(topic: &str, group: &str) -> bool {
    let of_streams =
        topic.strip_prefix(group).is_some_and(|rest| rest.starts_with('-') && rest.ends_with("-repartition"));
    let of_quix = topic.split_once("repartition__").and_then(|(_, rest)| rest.strip_prefix(group));
    of_streams || of_quix.is_some_and(|rest| rest.starts_with("--"))
}

/// The partitions of all such topics.
pub(super) fn repartitions(admin: &Admin, group: &str) -> KafkaResult<Vec<TopicPartition>> {
    let cluster = admin.probe.fetch_metadata(None, admin.config.connect_timeout())?;
    let mut partitions = Vec::new();
    for topic in cluster.topics().iter().filter(|topic| is_repartition(topic.name(), group)) {
        partitions.extend(topic.partitions().iter().map(|one| (topic.name().to_owned(), one.id())));
    }
    Ok(partitions)
}
