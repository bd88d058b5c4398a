//! Tells a topic from an earlier one of the same name.
//!
//! Kafka keeps a group's offsets by the topic's name. A member that outlives its topic can commit an offset of the old
//! topic to the new one, and the next member would skip that many messages. So a member writes the topic's id into the
//! metadata of each commit, and starts a partition at its beginning if the commit there names another id.

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::KafkaResult;
use rdkafka::topic_partition_list::TopicPartitionListElem;
use rdkafka::{Offset, TopicPartitionList};

const PREFIX: &str = "topic-id=";
/// How long a new assignment waits for the group's offsets.
const OFFSETS_LIMIT: Duration = Duration::from_secs(10);

/// A topic's id, as the metadata of a commit spells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicId(String);

impl TopicId {
    /// `None` for 0, by which a broker says that it has no ids.
    pub(super) fn new(id: u128) -> Option<Self> {
        (id != 0).then(|| Self(format!("{PREFIX}{id:032x}")))
    }

    /// Writes the id beside each offset.
    pub(super) fn mark(&self, positions: &TopicPartitionList) {
        for mut position in positions.elements() {
            position.set_metadata(&self.0);
        }
    }

    /// Whether the commit was made for another topic. One that names no id counts for any.
    pub(super) fn disowns(&self, commit: &TopicPartitionListElem<'_>) -> bool {
        let metadata = commit.metadata();
        metadata.starts_with(PREFIX) && metadata != self.0
    }

    /// Makes each of the `assigned` partitions start at its beginning if its commit was made for another topic.
    pub(super) fn rewind<C: ConsumerContext>(
        &self,
        consumer: &BaseConsumer<C>,
        assigned: &TopicPartitionList,
    ) -> KafkaResult<()> {
        if assigned.count() == 0 {
            return Ok(());
        }
        for commit in consumer.committed_offsets(assigned.clone(), OFFSETS_LIMIT)?.elements() {
            commit.error()?;
            if self.disowns(&commit)
                && let Some(mut start) = assigned.find_partition(commit.topic(), commit.partition())
            {
                tracing::info!(partition = commit.partition(), "the group's offset is that of another topic");
                start.set_offset(Offset::Beginning)?;
            }
        }
        Ok(())
    }
}
