//! The sending side: librdkafka's threaded producer without a future per message.
//!
//! The caller's token travels through librdkafka as the message's opaque and comes back with the delivery
//! report, on librdkafka's delivery thread, which calls the completions sink. Nothing is allocated per
//! message on our side. An [`InFlightLimit`] bounds the messages in flight; at the bound `publish` waits.
//!
//! The last clone of a publisher may be dropped with messages in flight. A background thread then waits until they are
//! sent and reported, at most for the delivery timeout.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rdkafka::producer::Producer;
use rdkafka::types::RDKafkaErrorCode;

use super::counters::Counters;
use super::in_flight_limit::{Closed, InFlightLimit};
use super::linger::AdaptiveLinger;
use super::native;
use super::producers::{Layout, Producers};
use super::reports::Reports;
use super::topic_limit::TopicLimit;
use super::transaction::Transaction;
use super::{BACKEND, KafkaConfig, blocking, failed};
use crate::message::Message;
use crate::{Completions, Outcome, Oversize, PublishError, QueueError, RejectReason, Submitted, Token};

// The token is the opaque pointer.
const _: () = assert!(size_of::<usize>() >= size_of::<u64>(), "kafka needs a 64-bit target");

/// How long closing waits for the reports of messages it purged.
const PURGE: Duration = Duration::from_secs(2);

/// The native producers of one publisher, and their state.
pub(super) struct Core {
    /// Replaced when the topic's limit changes.
    producers: ArcSwap<Producers>,
    /// What the reports of all producers share.
    reports: Reports,
    drain: Duration,
}

/// What librdkafka did with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandOver {
    /// The message gets an outcome.
    Taken,
    /// Its queue is full, or a transaction is ending. Try again after progress.
    TryAgain,
}

/// The producers of one queue, so that closing it can wait for them.
pub(super) type Registry = Mutex<Vec<Arc<Core>>>;

impl Core {
    /// Creates the producers and blocks until they can send without delay.
    pub(super) fn open(
        config: &KafkaConfig,
        layout: Layout,
        sink: &Arc<dyn Completions>,
        counters: &Arc<Counters>,
    ) -> Result<Arc<Self>, QueueError> {
        let reports = Reports {
            status: Arc::default(),
            window: Arc::new(InFlightLimit::new(config.max_in_flight)),
            sink: Arc::clone(sink),
            counters: Arc::clone(counters),
            transaction: config.transactions.clone().map(|settings| Arc::new(Transaction::new(settings))),
            limit: Arc::new(TopicLimit::new(config)),
            linger: layout.adapts_linger.then(|| AdaptiveLinger::new(config.linger())),
        };
        let core = Arc::new(Self {
            producers: ArcSwap::from_pointee(Producers::connect(config, layout, &reports)?),
            reports,
            drain: Duration::from_millis(config.delivery_timeout_ms.into()) + PURGE,
        });
        core.reports.limit.attach(&core);
        if let Some(transaction) = &core.reports.transaction {
            transaction.start(&core).map_err(failed)?;
        }
        Ok(core)
    }

    pub(super) fn producers(&self) -> Arc<Producers> {
        self.producers.load_full()
    }

    /// Returns the old ones. Call it only while the window is paused and they have no message.
    pub(super) fn replace_producers(&self, new: Producers) -> Arc<Producers> {
        self.producers.swap(Arc::new(new))
    }

    pub(super) fn reports(&self) -> &Reports {
        &self.reports
    }

    pub(super) fn window(&self) -> &InFlightLimit {
        &self.reports.window
    }

    /// Stops accepting messages. Messages in flight continue.
    pub(super) fn stop_accepting(&self) {
        self.window().close();
        if let Some(transaction) = &self.reports.transaction {
            transaction.request_end();
        }
    }

    /// Blocks until nothing is in flight, and purges what is left at the deadline. Returns the number purged.
    pub(super) fn finish(&self, until: Instant) -> usize {
        let left = self.window().wait_idle(until);
        self.reports.limit.stop(&self.reports);
        if left > 0 {
            self.producers().purge();
            if let Some(transaction) = &self.reports.transaction {
                transaction.give_up();
            }
            self.window().wait_idle(Instant::now() + PURGE);
        }
        if let Some(transaction) = &self.reports.transaction {
            transaction.stop();
        }
        left
    }

    fn check(&self, message: &Message) -> Result<(), PublishError> {
        Oversize::check(message.payload.len(), self.reports.limit.payload_bytes())?;
        for (name, _) in &message.headers {
            let reason = if name.is_empty() {
                "a header without a name"
            } else if name.contains(&0) {
                "a header name with a NUL byte"
            } else if name.as_ref() == native::MESSAGE_ID && !message.id.is_empty() {
                "the header `message_id` is taken by the message's id"
            } else {
                continue;
            };
            return Err(PublishError::Invalid { backend: BACKEND, reason: reason.to_owned() });
        }
        Ok(())
    }

    /// Hands an admitted message to librdkafka.
    pub(super) fn hand_over(&self, message: &Message, token: Token) -> Result<HandOver, PublishError> {
        // `usize` is 64 bits wide, see above.
        #[expect(clippy::cast_possible_truncation, reason = "checked at compile time above")]
        let opaque = token.0 as usize;
        let producers = self.producers.load();
        let (connection, partition) = producers.route(message);
        let topic = &connection.topic;
        let result = match &self.reports.transaction {
            Some(transaction) => match transaction.within(|| topic.produce(message, partition, opaque)) {
                Some(result) => result,
                None => return Ok(HandOver::TryAgain),
            },
            None => topic.produce(message, partition, opaque),
        };
        match result {
            Ok(()) => {
                connection.send_unless_batching();
                Ok(HandOver::Taken)
            }
            Err(RDKafkaErrorCode::QueueFull) => Ok(HandOver::TryAgain),
            Err(RDKafkaErrorCode::MessageSizeTooLarge) => Err(PublishError::TooLarge {
                size: message.payload.len() + message.key.len(),
                limit: self.reports.limit.payload_bytes(),
            }),
            // The brokers have lost the topic. That is their answer to this message, and no failure of the client.
            Err(code @ (RDKafkaErrorCode::UnknownTopic | RDKafkaErrorCode::UnknownPartition)) => {
                let outcome =
                    self.reports.counters.errors.explain(Outcome::Rejected(RejectReason::Refused), &code);
                self.reports.complete(token, outcome);
                Ok(HandOver::Taken)
            }
            Err(code) => {
                let reason = match topic.producer().client().fatal_error() {
                    Some((_, text)) => text,
                    None => code.to_string(),
                };
                Err(PublishError::Client { backend: BACKEND, reason })
            }
        }
    }

    /// Hands over a message that holds a window permit, and releases the permit on failure.
    async fn send(&self, message: &Message, token: Token) -> Result<(), PublishError> {
        loop {
            // Count first, because the delivery report may arrive before this call returns.
            self.reports.counters.accepted();
            let handed_over = self.hand_over(message, token);
            if !matches!(handed_over, Ok(HandOver::Taken)) {
                self.reports.counters.not_accepted();
            }
            match handed_over {
                Ok(HandOver::Taken) => return Ok(()),
                Ok(HandOver::TryAgain) => {
                    // Release our own permit, so that we do not wait for our own message to complete.
                    self.window().release_unused();
                    match &self.reports.transaction {
                        Some(transaction) if transaction.is_ending() => transaction.reopened().await,
                        _ => self.window().progress().await,
                    }
                    self.window().enter().await.map_err(|Closed| PublishError::Closed)?;
                }
                Err(error) => {
                    self.window().leave();
                    return Err(error);
                }
            }
        }
    }
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("in_flight", &self.window().in_flight()).finish_non_exhaustive()
    }
}

/// Sends to one topic; a clone shares the connection.
#[derive(Clone, Debug)]
pub struct KafkaPublisher(Arc<Handle>);

#[derive(Debug)]
struct Handle {
    core: Arc<Core>,
    registry: Arc<Registry>,
}

impl KafkaPublisher {
    pub(super) fn new(core: Arc<Core>, registry: Arc<Registry>) -> Self {
        registry.lock().push(Arc::clone(&core));
        Self(Arc::new(Handle { core, registry }))
    }

    fn refused(&self, error: PublishError) -> PublishError {
        self.0.core.reports.counters.refused();
        error
    }

    async fn publish_one(&self, message: &Message, token: Token) -> Result<(), PublishError> {
        let core = &self.0.core;
        core.check(message)?;
        core.window().enter().await.map_err(|Closed| PublishError::Closed)?;
        core.send(message, token).await
    }
}

impl crate::Publisher for KafkaPublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        match self.publish_one(&message, token).await {
            Ok(()) => Ok(Submitted::Pending),
            Err(error) => Err(self.refused(error)),
        }
    }

    fn check_size(&self, message: &Message) -> Result<(), Oversize> {
        self.0.core.reports.limit.check(message)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut accepted = 0;
        while let Some((message, token)) = batch.front() {
            match self.publish_one(message, *token).await {
                Ok(()) => {
                    batch.pop_front();
                    accepted += 1;
                }
                Err(error) if accepted == 0 => return Err(self.refused(error)),
                Err(_) => break,
            }
        }
        Ok(accepted)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let core = &self.0.core;
        if core.window().in_flight() == 0 {
            return 0;
        }
        if let Some(transaction) = &core.reports.transaction {
            transaction.request_end();
        }
        let waiting = Arc::clone(core);
        let until = Instant::now() + deadline;
        let left = blocking::run("flush", move || waiting.window().wait_idle(until)).await;
        left.unwrap_or_else(|_| core.window().in_flight())
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let core = Arc::clone(&self.core);
        let registry = Arc::clone(&self.registry);
        core.stop_accepting();
        let drain = move || {
            core.finish(Instant::now() + core.drain);
            registry.lock().retain(|other| !Arc::ptr_eq(other, &core));
        };
        // Dropping a producer joins its thread, which must not block an async caller. If no thread can be spawned, the
        // registry keeps the producer until the queue is closed.
        if let Err(error) = blocking::spawn("drain", Box::new(drain)) {
            tracing::warn!(%error, "a producer cannot be closed now, so it stays open until its queue is closed");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use queuebench_waiting::{DEADLINE, until};
    use rdkafka::consumer::{BaseConsumer, Consumer};
    use rdkafka::{Message as _, Offset, TopicPartitionList};

    use super::*;
    use crate::kafka::mock::{self, Broker};
    use crate::kafka::spread::Spread;
    use crate::{Outcome, Publisher as _};

    #[tokio::test]
    #[ignore = "needs a calm machine"]
    async fn timed_the_first_message_does_not_wait_for_the_producers_id() {
        let broker = Broker::start(1);
        let (publisher, outcomes) = mock::publisher(&KafkaConfig { linger_ms: 0, ..broker.config() });
        let started = Instant::now();
        let _ = publisher.publish(Message::new("x"), Token(0)).await.unwrap();
        assert_eq!(outcomes.recv_timeout(DEADLINE).unwrap().1, Outcome::Acknowledged);
        assert!(started.elapsed() < Duration::from_millis(300), "{:?}", started.elapsed());
    }

    /// No test waits out this linger, so a message that arrives has gone at once.
    #[tokio::test]
    async fn an_adaptive_linger_holds_messages_back_only_while_the_broker_is_slow() {
        let broker = Broker::start(1);
        let config = KafkaConfig { linger_ms: 600_000, delivery_timeout_ms: 900_000, ..broker.config() };
        let open = || {
            let (core, outcomes) = mock::core_with(&config, Spread::choose(&config, None, false), true);
            (KafkaPublisher::new(Arc::clone(&core), Arc::default()), core, outcomes)
        };
        let (publisher, core, _outcomes) = open();
        // A flush is brief, and a busy machine may miss it. The message then goes with the next one.
        until("a message goes at once", async || {
            let _ = publisher.publish(Message::new("x"), Token(0)).await.unwrap();
            core.window().wait_idle(Instant::now() + Duration::from_millis(100)) == 0
        })
        .await;

        // A new publisher has no flush under way that could take the message along.
        let (publisher, core, outcomes) = open();
        let producers = core.producers();
        let linger = producers.first().client().context().linger.as_ref().unwrap();
        for window in 1..10 {
            linger.note_report(Instant::now() + window * Duration::from_millis(20), Duration::MAX);
        }
        let _ = publisher.publish(Message::new("x"), Token(0)).await.unwrap();
        assert!(outcomes.recv_timeout(Duration::from_millis(200)).is_err());
        core.finish(Instant::now());
    }

    #[tokio::test]
    async fn publishers_at_the_limit_of_bytes_sleep_until_something_is_answered() {
        let broker = Broker::start(1);
        let mut config = broker.config();
        (config.max_in_flight_bytes, config.linger_ms) = (256 * 1024, 0);
        let (publisher, outcomes) = mock::publisher(&config);
        broker.delay(Duration::from_millis(300));
        let message = || Message::new(vec![7; 100 * 1024]);
        for token in 0..2 {
            let _ = publisher.publish(message(), Token(token)).await.unwrap();
        }
        // Two messages fit. The next two wait, and each is polled again only after a delivery report.
        let polls = std::cell::Cell::new(0);
        let count = async |token| {
            let mut publish = std::pin::pin!(publisher.publish(message(), Token(token)));
            std::future::poll_fn(|context| -> Poll<_> {
                polls.set(polls.get() + 1);
                publish.as_mut().poll(context)
            })
            .await
            .unwrap()
        };
        let _ = futures_util::future::join(count(2), count(3)).await;
        assert!(polls.get() < 50, "looked {} times", polls.get());
        for _ in 0..4 {
            let (_, outcome) = outcomes.recv_timeout(DEADLINE).unwrap();
            assert_eq!(outcome, Outcome::Acknowledged);
        }
    }

    #[tokio::test]
    async fn each_partition_gets_its_messages_in_order_through_one_connection() {
        const MESSAGES: u64 = 600;
        let broker = Broker::start(12);
        let config = KafkaConfig { partitions: 12, ..broker.config() };
        let (core, outcomes) = mock::core_with(&config, Spread::choose(&config, None, true), false);
        let publisher = KafkaPublisher::new(Arc::clone(&core), Arc::default());
        let message = |number: u64| Message::new(number.to_string()).with_key(format!("key-{}", number % 50));
        for number in 0..MESSAGES {
            let _ = publisher.publish(message(number), Token(number)).await.unwrap();
        }
        for _ in 0..MESSAGES {
            assert_eq!(outcomes.recv_timeout(DEADLINE).unwrap().1, Outcome::Acknowledged);
        }

        let reader: BaseConsumer = config.observer().set("group.id", "g").create().unwrap();
        let mut partitions = TopicPartitionList::new();
        for partition in 0..12 {
            partitions.add_partition_offset(mock::TOPIC, partition, Offset::Beginning).unwrap();
        }
        reader.assign(&partitions).unwrap();
        let mut last = [None; 12];
        let producers = core.producers();
        for _ in 0..MESSAGES {
            let record = reader.poll(DEADLINE).unwrap().unwrap();
            let number: u64 = record.payload_view::<str>().unwrap().unwrap().parse().unwrap();
            let partition = usize::try_from(record.partition()).unwrap();
            assert!(last[partition].replace(number) < Some(number));
            assert!(std::ptr::eq(
                producers.route(&message(number)).0,
                &raw const producers.connections[partition % 2]
            ));
        }
    }

    /// Only one batch per partition is in flight, so batches for a single partition are sent serially.
    #[tokio::test]
    async fn messages_without_a_key_go_to_all_partitions_when_batches_are_small() {
        let broker = Broker::start(4);
        let mut config = broker.config();
        (config.batch_bytes, config.linger_ms) = (16 * 1024, 100);
        mock::fill(&config, 64).await;
        let reader: BaseConsumer = config.observer().create().unwrap();
        let filled = |partition: &i32| {
            reader.fetch_watermarks(mock::TOPIC, *partition, DEADLINE).is_ok_and(|(_, end)| end > 0)
        };
        assert!((0..4).filter(filled).count() > 1);
    }
}
