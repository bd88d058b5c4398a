//! Follows the group that reads a later stage of a service, such as its topic for retries.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::members::Members;
use super::other_topics::OtherTopics;
use super::{MEMBERS_INTERVAL, add_new_partitions, await_committed, neighbours, new_status};
use crate::QueueError;
use crate::kafka::admin::{Admin, failed};
use crate::kafka::native::TopicPartition;
use crate::kafka::{KafkaConfig, blocking};
use crate::service::{Group, GroupState, PartitionState, Sight};

pub(super) struct Stage(Arc<Mutex<Watch>>);

struct Watch {
    admin: Admin,
    group: String,
    partitions: Vec<TopicPartition>,
    partitions_asked: Instant,
    offsets: OtherTopics,
}

impl Stage {
    pub(super) fn find(config: KafkaConfig, group: String) -> Result<Self, QueueError> {
        let admin = Admin::find(config, new_status())?;
        admin.await_partitions()?;
        let topic = &admin.config.topic;
        let has_offset = await_committed(&admin, &group)?.keys().any(|(name, _)| name == topic);
        let may_read = match Members::fetch(&admin, &group) {
            // Its members have no partitions while it rebalances.
            Members::Consumers { count: 1.., assigned } => {
                assigned.is_empty() || assigned.iter().any(|(name, _)| name == topic)
            }
            Members::Consumers { .. } | Members::OfProtocol(_) => false,
            Members::OfHiddenTopic | Members::OfNewerType | Members::Unanswered => true,
        };
        if !has_offset && !may_read {
            let reader = neighbours::reader_of(&admin, topic, &group).unwrap_or_else(|| "GROUP".to_owned());
            return Err(crate::kafka::failed(format!(
                "the group `{group}` does not read the topic `{topic}`; give `--then {topic}@{reader}`"
            )));
        }
        let partitions = admin.topic_partitions();
        let offsets = OtherTopics::open(&admin, partitions.iter())
            .map_err(|error| failed(&format!("asking for the offsets of `{topic}`"), &error))?;
        let watch = Watch { admin, group, partitions, partitions_asked: Instant::now(), offsets };
        Ok(Self(Arc::new(Mutex::new(watch))))
    }
}

impl Group for Stage {
    fn sight(&self) -> Sight {
        Sight::Commits
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        let watch = Arc::clone(&self.0);
        Box::pin(async move { blocking::run("stage", move || watch.lock().look()).await? })
    }

    fn id(&self) -> String {
        let watch = self.0.lock();
        format!("{}@{}", watch.admin.config.topic, watch.group)
    }
}

impl Watch {
    fn look(&mut self) -> Result<GroupState, QueueError> {
        let Self { admin, group, partitions, offsets, .. } = self;
        if self.partitions_asked.elapsed() >= MEMBERS_INTERVAL {
            add_new_partitions(admin, partitions);
            self.partitions_asked = Instant::now();
            admin.serve_events();
        }
        let committed = admin.follow_committed(group)?;
        // The stage before may have moved, so each look needs the ends.
        let mut other_partitions =
            offsets.look(admin, partitions.iter(), &committed, true).map_err(|error| {
                failed(&format!("asking for the offsets of `{}`", admin.config.topic), &error)
            })?;
        let mut lag = 0;
        for one in &mut other_partitions {
            one.position =
                PartitionState { passed: one.passed, untouched: one.passed, ..PartitionState::default() };
            lag += one.end - one.passed;
        }
        Ok(GroupState {
            lag: lag.try_into().ok(),
            gap: offsets.gap(|_| true),
            other_partitions,
            ..GroupState::default()
        })
    }
}
