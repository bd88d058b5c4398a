//! Follows a group in topics that we do not send to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rdkafka::Offset;
use rdkafka::error::KafkaResult;
use rdkafka::types::RDKafkaErrorCode;

use super::markers::{Markers, Rest};
use super::{Offsets, ask_offsets, count_partitions};
use crate::kafka::admin::Admin;
use crate::kafka::native::TopicPartition;
use crate::service::{Gap, OtherPartition};

/// While the group commits nothing, the ends are asked only so often. They then matter only for the lag.
const ENDS_INTERVAL: Duration = Duration::from_millis(250);
const BEGINNINGS_INTERVAL: Duration = Duration::from_secs(1);
/// A partition that has stood still for so long is examined for messages, and again after each further such time.
const STILL: Duration = Duration::from_millis(300);
/// Without the right to read, so few offsets that are left for so long may well be markers.
const FEW_MARKERS: u64 = 8;
const LONG_STILL: Duration = Duration::from_secs(10);

pub(super) struct OtherTopics {
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The topics that we may not describe.
    hidden: BTreeSet<String>,
    /// The topics that do not exist. A group may keep their offsets for a while.
    absent: BTreeSet<String>,
    /// `None` if the next look must ask.
    ends_asked: Option<Instant>,
    beginnings_asked: Instant,
    markers: Markers,
    /// By topic.
    gaps: BTreeMap<String, Gap>,
}

struct Partition {
    /// What lies below was written before the run. Without a commit, nobody knows whether the group will read it.
    first_of_run: u64,
    beginning: u64,
    passed: u64,
    end: u64,
    /// From the committed offset up to this one, the log has no message.
    empty_until: u64,
    /// The offset of a message that the group had not passed.
    message: Option<u64>,
    /// When `passed` or `end` last changed, and when we last examined what lies between them.
    changed: Instant,
    examined: Instant,
}

impl OtherTopics {
    pub(super) fn open<'a>(
        admin: &Admin,
        known: impl Iterator<Item = &'a TopicPartition>,
    ) -> KafkaResult<Self> {
        let mut this = Self {
            partitions: BTreeMap::new(),
            hidden: BTreeSet::new(),
            absent: BTreeSet::new(),
            ends_asked: None,
            beginnings_asked: Instant::now(),
            markers: Markers::default(),
            gaps: BTreeMap::new(),
        };
        this.add(admin, known, Offset::End)?;
        Ok(this)
    }

    /// The topics that the group reads, and whose lag we cannot know.
    pub(super) fn hidden(&self) -> impl Iterator<Item = &str> {
        self.hidden.iter().map(String::as_str)
    }

    /// Only a topic that has our messages can leave a gap.
    pub(super) fn gap(&self, is_stage: impl Fn(&str) -> bool) -> Option<Gap> {
        self.gaps.iter().find(|(topic, _)| is_stage(topic)).map(|(_, gap)| gap.clone())
    }

    /// `has_moved` says whether `committed` differs from that of the last look that succeeded.
    pub(super) fn look<'a>(
        &mut self,
        admin: &Admin,
        known: impl Iterator<Item = &'a TopicPartition>,
        committed: &Offsets,
        has_moved: bool,
    ) -> KafkaResult<Vec<OtherPartition>> {
        // All that a new partition holds may stem from the run.
        self.add(admin, known, Offset::Beginning)?;
        if let Err(error) = self.update(admin, committed, has_moved) {
            self.forget_deleted_topics(admin);
            return Err(error);
        }
        self.pass_markers(admin);
        let state = |(name, partition): (&TopicPartition, &Partition)| OtherPartition {
            topic: name.0.clone(),
            partition: name.1.cast_unsigned(),
            first_end: partition.first_of_run.into(),
            passed: partition.passed.into(),
            end: partition.end.into(),
            is_committed: committed.contains_key(name),
            ..OtherPartition::default()
        };
        Ok(self.partitions.iter().map(state).collect())
    }

    /// Begins to follow those of `partitions` that are new. `first_of_run` is their `Beginning` or their `End`.
    fn add<'a>(
        &mut self,
        admin: &Admin,
        partitions: impl Iterator<Item = &'a TopicPartition>,
        first_of_run: Offset,
    ) -> KafkaResult<()> {
        let is_new = |partition: &&TopicPartition| {
            let topic = &partition.0;
            !self.partitions.contains_key(partition)
                && !self.hidden.contains(topic)
                && !self.absent.contains(topic)
        };
        let mut new: BTreeSet<&TopicPartition> = partitions.filter(is_new).collect();
        for topic in new.iter().map(|&(topic, _)| topic).collect::<BTreeSet<_>>() {
            let count = self.count_partitions(admin, topic)?;
            new.retain(|(name, number)| name != topic || *number < count);
        }
        for (name, offset) in ask_offsets(&admin.probe, new, first_of_run)? {
            let partition = Partition {
                first_of_run: offset,
                beginning: 0,
                passed: offset,
                end: offset,
                empty_until: 0,
                message: None,
                changed: Instant::now(),
                examined: Instant::now(),
            };
            self.partitions.insert(name, partition);
            self.ends_asked = None;
        }
        Ok(())
    }

    /// It is 0 for a topic that is hidden or absent.
    fn count_partitions(&mut self, admin: &Admin, topic: &str) -> KafkaResult<i32> {
        let error = match count_partitions(&admin.probe, topic) {
            Ok(count) => return Ok(count),
            Err(error) => error,
        };
        match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::TopicAuthorizationFailed) => self.hidden.insert(topic.to_owned()),
            Some(RDKafkaErrorCode::UnknownTopicOrPartition) => self.absent.insert(topic.to_owned()),
            _ => return Err(error),
        };
        Ok(0)
    }

    /// One such topic fails the request for all.
    fn forget_deleted_topics(&mut self, admin: &Admin) {
        for topic in self.partitions.keys().map(|(topic, _)| topic.clone()).collect::<BTreeSet<_>>() {
            let Ok(count) = self.count_partitions(admin, &topic) else { return };
            for (_, lost) in
                self.partitions.extract_if(.., |(name, number), _| *name == topic && *number >= count)
            {
                if lost.end > lost.passed.max(lost.first_of_run) && self.absent.contains(&topic) {
                    self.gaps.insert(topic.clone(), Gap::removed());
                }
            }
        }
    }

    fn update(&mut self, admin: &Admin, committed: &Offsets, has_moved: bool) -> KafkaResult<()> {
        let mut beginnings = Offsets::new();
        if self.beginnings_asked.elapsed() >= BEGINNINGS_INTERVAL {
            beginnings = ask_offsets(&admin.probe, self.partitions.keys(), Offset::Beginning)?;
            self.beginnings_asked = Instant::now();
            self.absent.clear();
        }
        let mut ends = Offsets::new();
        if has_moved || self.ends_asked.is_none_or(|asked| asked.elapsed() >= ENDS_INTERVAL) {
            ends = ask_offsets(&admin.probe, self.partitions.keys(), Offset::End)?;
            self.ends_asked = Some(Instant::now());
        }
        for (name, partition) in &mut self.partitions {
            let position = committed.get(name).copied().unwrap_or(partition.first_of_run);
            let position = position.max(partition.empty_until);
            if let Some(&beginning) = beginnings.get(name) {
                // Kafka Streams deletes records as soon as it has committed them, which may show before the commit does. So
                // the group has a second to reach a new beginning.
                if partition.beginning > position.max(partition.first_of_run) {
                    self.gaps.insert(name.0.clone(), Gap::removed());
                }
                partition.beginning = beginning;
            }
            let end = ends.get(name).copied().unwrap_or(partition.end);
            // Older messages that retention has removed wait for nobody.
            let passed = position.max(partition.beginning.min(partition.first_of_run)).min(end);
            if passed != partition.passed || end != partition.end {
                partition.changed = Instant::now();
            }
            partition.passed = passed;
            partition.end = end;
        }
        Ok(())
    }

    /// A transaction ends with a marker, which takes an offset. Most clients commit only the offset after their last message,
    /// and so stay behind the end for ever. To keep a look short, it examines one partition.
    fn pass_markers(&mut self, admin: &Admin) {
        let is_due = |partition: &Partition| {
            partition.passed < partition.end
                && partition.message.is_none_or(|offset| offset < partition.passed)
                && partition.changed.max(partition.examined).elapsed() >= STILL
        };
        let due = self.partitions.iter_mut().filter(|(_, partition)| is_due(partition));
        let Some((name, partition)) = due.min_by_key(|(_, partition)| partition.examined) else { return };
        match self.markers.examine(&admin.config, name, partition.passed..partition.end) {
            Rest::Empty => {
                partition.empty_until = partition.end;
                partition.passed = partition.end;
            }
            Rest::MessageAt(offset) => partition.message = Some(offset),
            Rest::Forbidden if partition.may_end_in_markers() => {
                let cause = format!(
                    "its group stays just short of the end of `{}`, where only markers of transactions may be left, and queuebench lacks the right to read the topic and check that",
                    name.0
                );
                self.gaps.entry(name.0.clone()).or_insert(Gap { cause, explains_missing: false });
            }
            Rest::Forbidden | Rest::Unknown => {}
        }
        partition.examined = Instant::now();
    }
}

impl Partition {
    fn may_end_in_markers(&self) -> bool {
        self.passed > self.first_of_run
            && self.end - self.passed <= FEW_MARKERS
            && self.changed.elapsed() >= LONG_STILL
    }
}
