//! Reads the offsets of the topic and of its groups, which give the depth.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::error::KafkaResult;
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

use super::{Admin, STEP, failed};
use crate::QueueError;
use crate::kafka::stats::NoStatistics;
use crate::kafka::token;

const NOT_YET: [RDKafkaErrorCode; 4] = [
    RDKafkaErrorCode::NotLeaderForPartition,
    RDKafkaErrorCode::LeaderNotAvailable,
    RDKafkaErrorCode::UnknownTopicOrPartition,
    RDKafkaErrorCode::UnknownPartition,
];
const NO_ANSWER: [RDKafkaErrorCode; 3] = [
    RDKafkaErrorCode::OperationTimedOut,
    RDKafkaErrorCode::BrokerTransportFailure,
    RDKafkaErrorCode::AllBrokersDown,
];

/// After so long, the partitions are asked again, since a silent leader may have been replaced.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The offsets of one partition.
#[derive(Clone, Copy, Debug)]
pub(in crate::kafka) struct Lag {
    /// The first offset that the log retains.
    pub(in crate::kafka) begin: i64,
    /// The offset after the last message.
    pub(in crate::kafka) end: i64,
    /// The group's committed position.
    pub(in crate::kafka) committed: Option<i64>,
}

impl Admin {
    /// Waits until every partition answers, and returns their ends. A leader is named long before it takes messages.
    pub(super) fn await_partitions(&self) -> Result<TopicPartitionList, QueueError> {
        let limit = self.config.connect_timeout();
        let until = Instant::now() + limit;
        loop {
            let error = match self.ask_all_partitions() {
                Ok(ends) => return Ok(ends),
                Err(error) => error,
            };
            if Instant::now() >= until {
                let topic = &self.config.topic;
                let what = format!(
                    "not every partition of `{topic}` answered within `connect_timeout_ms`, {limit:?}"
                );
                return Err(failed(&what, &error));
            }
            std::thread::sleep(STEP);
            self.find_topic(until)?;
        }
    }

    /// Asks for the end of each partition, with one request to each leader.
    pub(super) fn ask_all_partitions(&self) -> KafkaResult<TopicPartitionList> {
        let mut ends = TopicPartitionList::new();
        for partition in 0..i32::try_from(self.config.partitions).unwrap_or(i32::MAX) {
            ends.add_partition_offset(&self.config.topic, partition, Offset::End)?;
        }
        let ends = self.probe.offsets_for_times(ends, ANSWER_WAIT)?;
        ends.elements().iter().try_for_each(|end| end.error())?;
        Ok(ends)
    }

    /// For each partition, the log's first and end offsets and the committed offset of `group`.
    pub(in crate::kafka) fn lag(&self, group: Option<&str>) -> Result<Vec<Lag>, QueueError> {
        let limit = self.config.connect_timeout();
        let until = Instant::now() + limit;
        let mut all = Vec::new();
        for partition in 0..i32::try_from(self.config.partitions).unwrap_or(i32::MAX) {
            let (begin, end) = self.watermarks(partition, until)?;
            all.push(Lag { begin, end, committed: None });
        }
        self.serve_events();
        let Some(group) = group else { return Ok(all) };
        let reader = self.reader(group)?;
        let mut positions = TopicPartitionList::new();
        positions.add_partition_range(&self.config.topic, 0, i32::try_from(all.len()).unwrap_or(1) - 1);
        let positions = reader
            .committed_offsets(positions, limit)
            .map_err(|error| failed("asking for offsets", &error))?;
        for element in positions.elements() {
            if let (Ok(index), Offset::Offset(offset)) =
                (usize::try_from(element.partition()), element.offset())
                && let Some(lag) = all.get_mut(index)
                && !self.pinned().is_some_and(|id| id.disowns(&element))
            {
                lag.committed = Some(offset);
            }
        }
        Ok(all)
    }

    /// Lets a new group of a run begin where the topic ended when it was opened.
    pub(in crate::kafka) fn skip_old_messages(&self, group: &str) -> Result<(), QueueError> {
        if self.lag(Some(group))?.iter().any(|lag| lag.committed.is_some()) {
            return Ok(());
        }
        let cannot = |error| failed("moving the group to the end of the topic", &error);
        let mut ends = TopicPartitionList::new();
        for (partition, end) in (0..).zip(&self.first_ends) {
            ends.add_partition_offset(&self.config.topic, partition, *end).map_err(cannot)?;
        }
        match self.reader(group)?.commit(&ends, CommitMode::Sync) {
            // Another consumer of the run was faster, and has joined the group.
            Err(error) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::UnknownMemberId) => Ok(()),
            committed => committed.map_err(cannot),
        }
    }

    /// A broker names itself as the leader of a new partition before it serves that. It is asked again up to `until`.
    fn watermarks(&self, partition: i32, until: Instant) -> Result<(i64, i64), QueueError> {
        loop {
            let error = match self.probe.fetch_watermarks(
                &self.config.topic,
                partition,
                self.config.connect_timeout(),
            ) {
                Ok(offsets) => return Ok(offsets),
                Err(error) => error,
            };
            match error.rdkafka_error_code() {
                Some(code) if NOT_YET.contains(&code) && Instant::now() < until => std::thread::sleep(STEP),
                Some(code) if NO_ANSWER.contains(&code) => return Err(self.unreachable()),
                _ => return Err(failed(&format!("asking for the offsets of partition {partition}"), &error)),
            }
        }
    }

    pub(super) fn reader(&self, group: &str) -> Result<Arc<BaseConsumer<NoStatistics>>, QueueError> {
        let mut readers = self.readers.lock();
        if let Some(reader) = readers.get(group) {
            return Ok(Arc::clone(reader));
        }
        let mut config = self.config.observer();
        // Nothing reads this client's log queue, and it never subscribes, so it is no member of the group.
        config.set("group.id", group).set_log_level(RDKafkaLogLevel::Emerg);
        let reader = token::create(&config, NoStatistics).map_err(|error| failed("client", &error))?;
        readers.insert(group.to_owned(), Arc::clone(&reader));
        Ok(reader)
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::DEADLINE;
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;
    use crate::kafka::KafkaConfig;
    use crate::kafka::mock::{self, Broker};
    use crate::kafka::stats::ClientStatus;

    fn admin(config: KafkaConfig) -> Admin {
        let status = Arc::new(ClientStatus::new(Arc::default()));
        Admin::connect(KafkaConfig { partitions: 1, ..config }, status).unwrap()
    }

    #[tokio::test]
    async fn the_depth_waits_for_a_broker_that_still_creates_the_partition() {
        let broker = Broker::start(1);
        mock::fill(&broker.config(), 3).await;
        let not_yet = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
        broker.refuse(RDKafkaApiKey::ListOffsets, &[not_yet; 12]);
        assert_eq!(admin(broker.config()).lag(None).unwrap()[0].end, 3);
    }

    #[test]
    fn a_topic_is_ready_only_when_its_partitions_answer() {
        let broker = Broker::start(1);
        let not_yet = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
        broker.refuse(RDKafkaApiKey::ListOffsets, &[not_yet; 12]);
        let hasty = admin(KafkaConfig { connect_timeout_ms: 1, ..broker.config() });
        let error = hasty.await_partitions().unwrap_err().to_string();
        assert!(error.contains("not every partition of `t` answered"), "{error}");
        let patient = admin(broker.config());
        patient.await_partitions().unwrap();
        patient.probe.fetch_watermarks(mock::TOPIC, 0, DEADLINE).unwrap();
    }

    #[test]
    fn a_broker_that_refuses_the_offsets_is_not_called_unreachable() {
        let broker = Broker::start(1);
        let forbidden = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
        broker.refuse(RDKafkaApiKey::ListOffsets, &[forbidden; 2]);
        let error = admin(broker.config()).lag(None).unwrap_err().to_string();
        assert!(error.contains("authorization failed"), "{error}");
    }
}
