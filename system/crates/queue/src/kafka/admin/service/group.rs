//! Follows a consumer group by its committed offsets.
//!
//! A look takes three requests: where the input begins, what the group has committed, and where the input ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rdkafka::Offset;

use super::input::Input;
use super::members::{Members, is_repartition, repartitions};
use super::other_topics::OtherTopics;
use super::{
    MEMBERS_INTERVAL, Offsets, add_new_partitions, ask_offsets, await_committed, neighbours, new_status,
};
use crate::QueueError;
use crate::kafka::admin::{Admin, failed};
use crate::kafka::native::TopicPartition;
use crate::kafka::{KafkaConfig, blocking};
use crate::service::{
    self, Destination, Gap, Group, GroupState, Neighbours, OtherPartition, PartitionState, Relation, Sight,
    did_you_mean,
};

pub(super) struct ConsumerGroup(Arc<Mutex<Watch>>);

struct Watch {
    admin: Admin,
    group: String,
    /// The partitions of the topic that we send to, in their order.
    input: Vec<TopicPartition>,
    /// It lacks the partitions that have come since.
    first_ends: Offsets,
    /// At the last look.
    committed: Offsets,
    members: Members,
    members_asked: Instant,
    others: OtherTopics,
    to: Destination,
    /// The topics that a member had, or in which the group moved. Kafka also keeps the offsets of a topic that it has left.
    read: BTreeSet<String>,
}

/// Whether a look asks for another topic. A service writes its changelog, and reads it only to restore its state.
fn is_wanted(topic: &str, admin: &Admin, group: &str, wanted: service::OtherTopics) -> bool {
    topic != admin.config.topic
        && match wanted {
            service::OtherTopics::All => !topic.contains("changelog"),
            service::OtherTopics::Repartitions => is_repartition(topic, group),
            service::OtherTopics::None => false,
        }
}

impl ConsumerGroup {
    pub(super) fn find(config: KafkaConfig, group: String, to: Destination) -> Result<Self, QueueError> {
        let wanted = to.other_topics;
        let admin = Admin::find(config, new_status())?;
        admin.await_partitions()?;
        let topic = &admin.config.topic;
        let input = admin.topic_partitions();
        let first_ends = ask_input(&admin, &input, Offset::End)?;
        let committed = await_committed(&admin, &group)?;
        let members = Members::fetch(&admin, &group);
        let known = match members {
            Members::OfNewerType => {
                repartitions(&admin, &group).map_err(|error| failed("asking for the topics", &error))?
            }
            _ => members.assigned().to_vec(),
        };
        let has_offset = input.iter().any(|partition| committed.contains_key(partition));
        let refusal = match &members {
            Members::OfProtocol(protocol) if protocol == "connect" => Some(format!(
                "`{group}` is the group of Kafka Connect's workers; give `--group connect-NAME` for the sink NAME"
            )),
            Members::OfProtocol(protocol) => Some(format!(
                "`{group}` is a group of the protocol `{protocol}`, and `--group` needs a consumer group"
            )),
            Members::OfNewerType if !has_offset && known.is_empty() => Some(format!(
                "`--group` cannot watch `{group}`, which shows no offset in the topic `{topic}`. For a share group, use \
                 `--results` alone. A group of the protocol `streams` must have committed once"
            )),
            Members::Consumers { count: 0, .. } if !has_offset => Some(format!(
                "the consumer group `{group}` has no member, and no offset in the topic `{topic}`{}",
                did_you_mean(&group, neighbours::groups(&admin).iter().map(String::as_str))
            )),
            _ => None,
        };
        if let Some(reason) = refusal {
            return Err(crate::kafka::failed(reason));
        }
        let known = known.iter().chain(committed.keys());
        let others =
            OtherTopics::open(&admin, known.filter(|(topic, _)| is_wanted(topic, &admin, &group, wanted)))
                .map_err(|error| failed("asking for the group's other topics", &error))?;
        let members_asked = Instant::now();
        let watch = Watch {
            admin,
            group,
            input,
            first_ends,
            committed,
            members,
            members_asked,
            others,
            to,
            read: BTreeSet::new(),
        };
        Ok(Self(Arc::new(Mutex::new(watch))))
    }
}

impl Group for ConsumerGroup {
    fn sight(&self) -> Sight {
        Sight::Commits
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        let watch = Arc::clone(&self.0);
        Box::pin(async move { blocking::run("group", move || watch.lock().look()).await? })
    }

    fn neighbours(&mut self) -> BoxFuture<'_, Result<Neighbours, QueueError>> {
        let watch = Arc::clone(&self.0);
        let find = move || {
            let watch = watch.lock();
            neighbours::find(&watch.admin, &watch.group)
                .map_err(|error| failed("asking for the topics", &error))
        };
        Box::pin(async move { blocking::run("group", find).await? })
    }

    fn hold_up(&mut self) -> BoxFuture<'_, Option<Gap>> {
        let watch = Arc::clone(&self.0);
        let ask = move || {
            let watch = watch.lock();
            let mut input = Input::open(&watch.admin.config, &watch.to)?;
            input.look();
            Ok(input.gap())
        };
        Box::pin(async move {
            blocking::run("input", ask).await.flatten().unwrap_or_else(|error| Some(Gap::unseen(&error)))
        })
    }

    fn id(&self) -> String {
        let watch = self.0.lock();
        format!("{}@{}", watch.admin.config.topic, watch.group)
    }
}

fn ask_input(admin: &Admin, input: &[TopicPartition], which: Offset) -> Result<Offsets, QueueError> {
    ask_offsets(&admin.probe, input, which)
        .map_err(|error| failed(&format!("asking for the offsets of `{}`", admin.config.topic), &error))
}

impl Watch {
    fn look(&mut self) -> Result<GroupState, QueueError> {
        if self.members_asked.elapsed() >= MEMBERS_INTERVAL {
            self.members = Members::fetch(&self.admin, &self.group);
            add_new_partitions(&self.admin, &mut self.input);
            self.members_asked = Instant::now();
            self.admin.serve_events();
        }
        let Self { admin, group, input, members, .. } = self;
        let beginnings = ask_input(admin, input, Offset::Beginning)?;
        let committed = admin.follow_committed(group)?;
        let ends = ask_input(admin, input, Offset::End)?;
        let mut state = GroupState { members: members.count(), ..GroupState::default() };
        let other_partitions = self.look_at_others(&committed)?;

        let mut added = 0;
        let stages = other_partitions.iter().filter(|other| other.relation == Relation::Repartition);
        let mut lag: u64 = stages.map(|other| u64::try_from(other.end - other.passed).unwrap_or(0)).sum();
        for partition in &self.input {
            let at = |offsets: &Offsets| offsets.get(partition).copied();
            let first_end = at(&self.first_ends).unwrap_or(0);
            let end = at(&ends).unwrap_or(first_end);
            added += end.saturating_sub(first_end);
            // Without a commit, nobody knows whether the group will read the older messages.
            lag += end.saturating_sub(at(&committed).unwrap_or(first_end));
            let passed = at(&committed).unwrap_or(0);
            let first_awaited = at(&self.committed).unwrap_or(0).max(first_end);
            if is_removed(first_awaited, at(&beginnings).unwrap_or(0), passed) {
                state.gap = Some(Gap::removed());
            }
            let passed = passed.into();
            state.partitions.push(PartitionState {
                passed,
                pending: Vec::new(),
                untouched: passed,
                undelivered: None,
            });
        }
        self.committed = committed;

        let is_stage = |topic: &str| is_repartition(topic, &self.group);
        let hidden = match self.members {
            Members::OfHiddenTopic if self.to.other_topics == service::OtherTopics::All => {
                Some("a topic".to_owned())
            }
            _ => self.others.hidden().next().map(|topic| format!("the topic `{topic}`")),
        };
        if let Some(hidden) = &hidden {
            let cause = format!(
                "its group also reads {hidden}, and queuebench lacks the right to describe that; if the run's messages do not go there, \
                 give `--then none`"
            );
            // A message may still wait there. Its result would prove that it does not.
            state.gap.get_or_insert(Gap { cause, explains_missing: true });
        }
        Ok(GroupState {
            added: Some(added),
            lag: (!self.others.hidden().any(is_stage)).then_some(lag),
            gap: state.gap.or_else(|| self.others.gap(is_stage)),
            other_partitions,
            ..state
        })
    }

    /// Its repartition topics, and the others that it still reads.
    fn look_at_others(&mut self, committed: &Offsets) -> Result<Vec<OtherPartition>, QueueError> {
        let Self { admin, group, members, others, read, .. } = self;
        let moved =
            committed.iter().filter(|(partition, offset)| self.committed.get(partition) != Some(offset));
        for (topic, _) in members.assigned().iter().chain(moved.map(|(partition, _)| partition)) {
            if !read.contains(topic) {
                read.insert(topic.clone());
            }
        }
        let known = members.assigned().iter().chain(committed.keys());
        let known = known.filter(|(topic, _)| is_wanted(topic, admin, group, self.to.other_topics));
        let mut all = others
            .look(admin, known, committed, *committed != self.committed)
            .map_err(|error| failed("asking for the group's other topics", &error))?;
        all.retain_mut(|other| {
            if !is_repartition(&other.topic, group) {
                other.relation = Relation::AlsoRead;
            }
            other.relation == Relation::Repartition || read.contains(&other.topic)
        });
        Ok(all)
    }
}

/// Whether the log has lost messages that were still awaited at the last look. A group that misses its position skips to
/// the log's beginning, so it may have committed a later offset already. One that deletes what it has committed leaves the
/// beginning at just that offset.
///
/// This finds what retention removes. Compaction removes messages from the middle of the log, which goes unnoticed.
fn is_removed(first_awaited: u64, beginning: u64, committed: u64) -> bool {
    beginning > first_awaited && beginning != committed
}

#[cfg(test)]
mod tests {
    use super::is_removed;

    #[test]
    fn only_messages_that_the_group_had_not_passed_count_as_removed() {
        assert!(is_removed(10, 15, 10));
        assert!(is_removed(10, 15, 16), "it has skipped them between two looks");
        assert!(!is_removed(10, 10, 3), "they are older than the run");
        assert!(!is_removed(10, 15, 15), "it has deleted what it committed");
    }
}
