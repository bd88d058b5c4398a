//! Watches the depth of a service's queue, and whether the queue may have dropped one of our messages.
//!
//! RabbitMQ does not count what a queue drops. But a queue that stays below its limits drops nothing.

use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;

use super::super::RabbitmqConfig;
use super::super::connection::{Connection, QueueCounts};
use super::{failed, topology};
use crate::QueueError;
use crate::service::{Destination, Gap, Group, GroupState, OtherPartition, Published, Role, Sight, Totals};

/// RabbitMQ waits 250 ms for the leader of a quorum queue.
const SLOW_ANSWER: Duration = Duration::from_millis(200);
/// A queue has a new leader within this time.
const ELECTION: Duration = Duration::from_secs(5);
/// A service that polls, or a TTL, may take so many messages between two looks.
const FEW_MESSAGES: u32 = 10;

pub(super) struct Depth {
    config: RabbitmqConfig,
    published: Published,
    limits: Limits,
    leader: Leader,
    role: Role,
    first_depth: Option<u128>,
    /// `None` after a failure, until the next look.
    connection: Mutex<Option<Connection>>,
}

impl Depth {
    pub(super) async fn open(
        config: &RabbitmqConfig,
        name: &str,
        to: &Destination,
    ) -> Result<Self, QueueError> {
        let mut connection = Connection::open(config).await?;
        if connection.queue_counts(name).await?.is_none() {
            return Err(failed(format!(
                "there is no queue `{name}`{}",
                topology::nearest_queue(config, name).await
            )));
        }
        let queue = topology::queue(config, &mut connection, name).await?;
        Ok(Self {
            config: config.clone(),
            published: to.published.clone(),
            leader: Leader::default(),
            role: to.role,
            first_depth: None,
            limits: Limits::new(name, queue),
            connection: Mutex::new(Some(connection)),
        })
    }

    /// What the server has shown of the queue.
    pub(super) fn queue(&self) -> topology::Queue {
        self.limits.queue
    }

    pub(super) async fn close(self) {
        if let Some(connection) = self.connection.into_inner() {
            connection.close().await;
        }
    }
}

impl Group for Depth {
    /// AMQP does not count the messages that consumers hold.
    fn sight(&self) -> Sight {
        Sight::Deliveries
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        Box::pin(async move {
            let mut connection = match self.connection.get_mut().take() {
                Some(connection) => connection,
                None => Connection::connect(&self.config).await?,
            };
            let name = &self.limits.name;
            let asked = Instant::now();
            let counts = connection.queue_counts(name).await?;
            *self.connection.get_mut() = Some(connection);
            let counts = counts.ok_or_else(|| failed(format!("there is no queue `{name}`")))?;
            if !self.limits.queue.is_classic && !self.leader.has_answered(counts, asked, Instant::now()) {
                return Err(failed(format!(
                    "`{name}` shows 0 messages and 0 consumers, as a quorum queue does whose leader is silent"
                )));
            }
            // A queue has no offsets. As a stage, it shows how many more messages it has than before the load.
            let depth = counts.ready.into();
            let first = *self.first_depth.get_or_insert(depth);
            let stage =
                (self.role == Role::Stage).then(|| OtherPartition::of_stage(name, first, first, depth));
            // In a stage that nobody reads, a TTL is the delay before a retry.
            let is_delay = self.role == Role::Stage && counts.consumers == 0;
            if is_delay {
                self.limits.excuse_wait(Instant::now());
            }
            Ok(GroupState {
                other_partitions: Vec::from_iter(stage),
                members: Some(counts.consumers.into()),
                lag: Some(counts.ready.into()),
                gap: self.limits.check(counts.ready.into(), self.published.totals(), Instant::now()),
                ..GroupState::default()
            })
        })
    }

    fn id(&self) -> String {
        self.limits.name.clone()
    }
}

/// Tells an empty queue from one whose leader does not answer. RabbitMQ gives "0 messages, 0 consumers" for both.
#[derive(Default)]
struct Leader {
    /// The last counts that came from the leader, and when.
    last: Option<(QueueCounts, Instant)>,
}

impl Leader {
    fn has_answered(&mut self, counts: QueueCounts, asked: Instant, now: Instant) -> bool {
        let is_sudden = self.last.is_some_and(|(last, at)| {
            // A queue without a majority has no leader for any length of time. If its consumers have truly left, the
            // next message shows that.
            last.consumers > 0 || last.ready > FEW_MESSAGES && now.duration_since(at) < ELECTION
        });
        let is_blank = counts.ready == 0 && counts.consumers == 0;
        if is_blank && (is_sudden || now.duration_since(asked) >= SLOW_ANSWER) {
            return false;
        }
        self.last = Some((counts, now));
        true
    }
}

struct Limits {
    name: String,
    queue: topology::Queue,
    /// The depth at the last look, and the messages that we had published by then.
    ready_before: u64,
    published_before: u64,
    /// The last look at which no message of ours waited.
    empty_at: Instant,
}

impl Limits {
    fn new(name: &str, queue: topology::Queue) -> Self {
        Self { name: name.to_owned(), queue, ready_before: 0, published_before: 0, empty_at: Instant::now() }
    }

    /// Lets the time until `now` not count against the TTL.
    fn excuse_wait(&mut self, now: Instant) {
        self.empty_at = now;
    }

    fn check(&mut self, ready: u64, published: Totals, now: Instant) -> Option<Gap> {
        // Between two looks, all that we published may have come before any message left.
        let deepest = ready.max(self.ready_before + published.messages - self.published_before);
        let longest_wait = now.saturating_duration_since(self.empty_at);
        let is_ours_at_stake =
            self.ready_before > 0 || ready > 0 || published.messages > self.published_before;
        self.ready_before = ready;
        self.published_before = published.messages;
        if ready == 0 || published.messages == 0 {
            self.empty_at = now;
        }
        if published.messages == 0 || !is_ours_at_stake {
            return None;
        }
        let topology::Queue { ttl, max_length, max_bytes, .. } = self.queue;
        let limit = if let Some(most) = max_length.filter(|most| deepest >= *most) {
            format!("its length limit of {most}")
        } else if let Some(most) =
            max_bytes.filter(|most| (deepest + 1).saturating_mul(published.largest_body) > *most)
        {
            format!("its limit of {most} bytes")
        } else {
            format!("its TTL of {} ms", ttl.filter(|ttl| longest_wait >= *ttl)?.as_millis())
        };
        let cause = format!(
            "the queue `{}` may have dropped messages at {limit}, and RabbitMQ does not count those",
            self.name
        );
        Some(Gap { cause, explains_missing: true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blank_answer_counts_only_where_an_empty_queue_is_plausible() {
        // The messages and consumers before, the milliseconds since then, and those that the blank answer took.
        let counts_as_empty = |ready, consumers, after_ms, took_ms| {
            let mut leader = Leader::default();
            let start = Instant::now();
            assert!(leader.has_answered(QueueCounts { ready, consumers }, start, start));
            let asked = start + Duration::from_millis(after_ms);
            leader.has_answered(
                QueueCounts { ready: 0, consumers: 0 },
                asked,
                asked + Duration::from_millis(took_ms),
            )
        };
        assert!(!counts_as_empty(182, 1, 20, 250));
        assert!(!counts_as_empty(3, 1, 60_000, 1));
        assert!(!counts_as_empty(3, 0, 20, 250));
        assert!(!counts_as_empty(182, 0, 20, 1));
        assert!(counts_as_empty(182, 0, 6_000, 1));
        assert!(counts_as_empty(3, 0, 20, 1));
    }

    /// The first look with a gap. Each look is a second later, and has the depth and the messages of 100 bytes so far.
    fn first_gap(queue: topology::Queue, looks: &[(u64, u64)]) -> Option<usize> {
        let mut limits = Limits::new("orders", queue);
        let mut now = Instant::now();
        looks.iter().position(|&(ready, messages)| {
            now += Duration::from_secs(1);
            limits.check(ready, Totals { messages, largest_body: 100 }, now).is_some()
        })
    }

    #[test]
    fn a_length_limit_is_a_gap_only_if_the_queue_may_have_reached_it() {
        let by_count = topology::Queue { max_length: Some(10), ..topology::Queue::default() };
        let by_bytes = topology::Queue { max_bytes: Some(1_050), ..topology::Queue::default() };
        for queue in [by_count, by_bytes] {
            assert_eq!(first_gap(queue, &[(10, 0), (0, 0), (2, 5), (0, 10), (3, 15)]), None);
            assert_eq!(first_gap(queue, &[(0, 0), (4, 5), (8, 10), (10, 15)]), Some(3));
            // A burst has come and gone between two looks.
            assert_eq!(first_gap(queue, &[(0, 0), (0, 50)]), Some(1));
        }
    }

    #[test]
    fn a_ttl_is_a_gap_only_if_the_queue_was_not_empty_for_so_long() {
        let queue = topology::Queue { ttl: Some(Duration::from_secs(3)), ..topology::Queue::default() };
        assert_eq!(first_gap(queue, &[(7, 0), (7, 0), (7, 0), (2, 5), (0, 10), (1, 15), (0, 15)]), None);
        assert_eq!(first_gap(queue, &[(0, 0), (1, 5), (1, 10), (0, 10)]), Some(3));
    }
}
