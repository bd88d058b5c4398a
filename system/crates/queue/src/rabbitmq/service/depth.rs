//! Watches the depth of a service's queue, and whether the queue may have dropped one of our messages.
//!
//! RabbitMQ does not count what a queue drops. But a queue that stays below its limits drops nothing.

use std::time::Instant;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;

use super::super::RabbitmqConfig;
use super::super::connection::Connection;
use super::{failed, topology};
use crate::QueueError;
use crate::service::{Gap, Group, GroupState, Published, Sight, Totals};

pub(super) struct Depth {
    config: RabbitmqConfig,
    published: Published,
    limits: Limits,
    /// `None` after a failure, until the next look.
    connection: Mutex<Option<Connection>>,
}

impl Depth {
    pub(super) async fn open(
        config: &RabbitmqConfig,
        name: &str,
        published: &Published,
    ) -> Result<Self, QueueError> {
        let mut connection = Connection::open(config).await?;
        let queue = match connection.queue_counts(name).await? {
            Some(_) => topology::queue(config, &mut connection, name).await?,
            None => topology::Queue::default(),
        };
        Ok(Self {
            config: config.clone(),
            published: published.clone(),
            limits: Limits::new(name, queue),
            connection: Mutex::new(Some(connection)),
        })
    }

    pub(super) fn may_drop(&self) -> bool {
        self.limits.queue.may_drop()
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
            let counts = connection.queue_counts(name).await?;
            *self.connection.get_mut() = Some(connection);
            let counts = counts.ok_or_else(|| failed(format!("there is no queue `{name}`")))?;
            Ok(GroupState {
                members: Some(counts.consumers.into()),
                lag: Some(counts.ready.into()),
                gap: self.limits.check(counts.ready.into(), self.published.totals(), Instant::now()),
                ..GroupState::default()
            })
        })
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
    use std::time::Duration;

    use super::*;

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
