//! Follows a consumer group by its committed offsets.
//!
//! A look takes three requests: where the input begins, what the group has committed, and where the input ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rdkafka::Offset;
use rdkafka::consumer::Consumer as _;

use super::members::{Members, repartitions};
use super::other_topics::OtherTopics;
use super::{ANSWER_WAIT, Offsets, ask_offsets, count_partitions, new_status};
use crate::QueueError;
use crate::kafka::admin::{Admin, STEP, failed};
use crate::kafka::native::{TopicPartition, group_offsets};
use crate::kafka::{KafkaConfig, blocking};
use crate::service::{Gap, Group, GroupState, PartitionState, Sight};

/// How often a look also asks for the members and for new partitions.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);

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
}

impl ConsumerGroup {
    pub(super) fn find(config: KafkaConfig, group: String) -> Result<Self, QueueError> {
        let admin = Admin::find(config, new_status())?;
        admin.await_partitions()?;
        let topic = &admin.config.topic;
        let input: Vec<_> =
            (0..admin.config.partitions.cast_signed()).map(|number| (topic.clone(), number)).collect();
        let first_ends = ask_input(&admin, &input, Offset::End)?;
        let until = Instant::now() + admin.config.connect_timeout();
        // A coordinator that still loads its groups refuses to answer.
        let committed = loop {
            match ask_committed(&admin, &group) {
                Err(error) if Instant::now() < until && error.to_string().contains("oordinator") => {
                    std::thread::sleep(STEP);
                }
                answer => break answer?,
            }
        };
        let members = Members::of(&admin, &group);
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
                "the consumer group `{group}` has no member, and no offset in the topic `{topic}`"
            )),
            _ => None,
        };
        if let Some(reason) = refusal {
            return Err(crate::kafka::failed(reason));
        }
        let others = OtherTopics::open(&admin, known.iter().chain(committed.keys()))
            .map_err(|error| failed("asking for the group's other topics", &error))?;
        let members_asked = Instant::now();
        let watch = Watch { admin, group, input, first_ends, committed, members, members_asked, others };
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
}

fn ask_committed(admin: &Admin, group: &str) -> Result<Offsets, QueueError> {
    group_offsets(admin.probe.client(), group, ANSWER_WAIT)
        .map_err(|error| failed(&format!("asking for the offsets of the group `{group}`"), &error))
}

fn ask_input(admin: &Admin, input: &[TopicPartition], which: Offset) -> Result<Offsets, QueueError> {
    ask_offsets(&admin.probe, input, which)
        .map_err(|error| failed(&format!("asking for the offsets of `{}`", admin.config.topic), &error))
}

impl Watch {
    fn look(&mut self) -> Result<GroupState, QueueError> {
        if self.members_asked.elapsed() >= MEMBERS_INTERVAL {
            self.members = Members::of(&self.admin, &self.group);
            self.add_new_partitions();
            self.members_asked = Instant::now();
            self.admin.serve_events();
        }
        let Self { admin, group, input, members, others, .. } = self;
        let beginnings = ask_input(admin, input, Offset::Beginning)?;
        let committed = ask_committed(admin, group)?;
        let ends = ask_input(admin, input, Offset::End)?;
        let other_partitions = others
            .look(admin, members.assigned(), &committed, committed != self.committed)
            .map_err(|error| failed("asking for the group's other topics", &error))?;

        let mut state = GroupState { members: members.count(), ..GroupState::default() };
        let mut added = 0;
        let mut lag: u64 = other_partitions.iter().map(|other| other.end - other.passed).sum();
        for partition in input.iter() {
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

        let hidden = match members {
            Members::OfHiddenTopic => Some("a topic".to_owned()),
            _ => others.hidden().map(|topic| format!("the topic `{topic}`")),
        };
        if let Some(hidden) = &hidden {
            let cause = format!("its group also reads {hidden}, and we lack the right to describe that");
            // A message may still wait there. Its result would prove that it does not.
            state.gap.get_or_insert(Gap { cause, explains_missing: true });
        }
        Ok(GroupState {
            added: Some(added),
            lag: hidden.is_none().then_some(lag),
            gap: state.gap.or_else(|| others.gap()),
            other_partitions,
            ..state
        })
    }

    /// Our producer sends to new partitions as soon as it hears of them.
    fn add_new_partitions(&mut self) {
        let topic = &self.admin.config.topic;
        let count = count_partitions(&self.admin.probe, topic).unwrap_or(0);
        self.input.extend((0..count).skip(self.input.len()).map(|number| (topic.clone(), number)));
    }
}

/// Whether the log has lost messages that were still awaited at the last look. A group that misses its position skips to
/// the log's beginning, so it may have committed a later offset already. One that deletes what it has committed leaves the
/// beginning at just that offset.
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
