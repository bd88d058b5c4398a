//! Tests of the processor over a broker that never responds.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::Parts;
use super::service::Inner;
use crate::config::{ProcessorConfig, ServerConfig};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Completions, Depth, Memory, MemoryConfig, Promise, PublishError, Publisher, Queue, QueueError,
    Statistics, Submitted, SubscribeError, SubscribeOptions, Subscriber, Token,
};

type MemorySubscriber = <Memory<Message> as Queue>::Subscriber;

/// Accepts every message, never reports an outcome, and never answers a depth query.
#[derive(Debug)]
struct Silent {
    memory: Memory<Message>,
    /// The number of subscriptions so far. The first `broken` ones fail.
    subscriptions: AtomicU32,
    broken: u32,
}

impl Silent {
    fn new(broken: u32) -> Self {
        let memory = Memory::open(MemoryConfig::default()).unwrap();
        Self { memory, subscriptions: AtomicU32::new(0), broken }
    }
}

struct SilentSubscriber {
    memory: MemorySubscriber,
    is_broken: bool,
}

impl Subscriber for SilentSubscriber {
    type Delivery = <MemorySubscriber as Subscriber>::Delivery;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> Result<usize, SubscribeError> {
        if self.is_broken {
            return Err(SubscribeError::Client { backend: "silent", reason: "gone for good".to_owned() });
        }
        self.memory.recv_batch(max, into).await
    }
}

#[derive(Clone)]
struct SilentPublisher;

impl Publisher for SilentPublisher {
    async fn publish(&self, _: Message, _: Token) -> Result<Submitted, PublishError> {
        Ok(Submitted::Pending)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        Ok(batch.drain(..).count())
    }

    async fn flush(&self, _: Duration) -> usize {
        0
    }
}

impl Queue for Silent {
    type Publisher = SilentPublisher;
    type Subscriber = SilentSubscriber;

    fn backend(&self) -> &'static str {
        "silent"
    }

    fn promise(&self) -> Promise {
        self.memory.promise()
    }

    async fn publisher(&self, _: Arc<dyn Completions>) -> Result<SilentPublisher, QueueError> {
        Ok(SilentPublisher)
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<SilentSubscriber, QueueError> {
        let memory = self.memory.subscriber(options).await?;
        let before = self.subscriptions.fetch_add(1, Ordering::Relaxed);
        Ok(SilentSubscriber { memory, is_broken: before < self.broken })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        std::future::pending().await
    }

    fn statistics(&self) -> Statistics {
        Statistics::default()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        Ok(BTreeMap::new())
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.memory.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn overdue_messages_are_answered_in_time_while_the_broker_does_not_tell_its_depth() {
    let config = ProcessorConfig {
        server: ServerConfig::loopback(),
        publish_timeout_ms: 2_000,
        ..ProcessorConfig::default()
    };
    let (_, inner) = Inner::start(config, Parts::over(Silent::new(0))).await.unwrap();
    for _ in 0..5 {
        let begun = Instant::now();
        inner.enqueuer.enqueue(Message::new("x")).await.unwrap_err();
        let took = begun.elapsed();
        assert!((2_000..=2_200).contains(&took.as_millis()), "{took:?}");
    }
    let begun = Instant::now();
    let refused = inner.enqueuer.enqueue(Message::new("x")).await.unwrap_err();
    assert!(refused.can_be_sent_again(), "it was not given to the queue");
    assert_eq!(begun.elapsed(), Duration::ZERO, "nobody waits for a queue that acknowledges nothing");
    let begun = Instant::now();
    let questions = (0..100).map(|_| inner.depth.refresh(&*inner.queue));
    let answers = futures_util::future::join_all(questions).await;
    assert!(answers.iter().all(Result::is_err));
    assert!(begun.elapsed() <= Duration::from_secs(2), "they share an answer: {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_failed_subscription_is_recreated_once_and_not_by_every_worker() {
    let config =
        ProcessorConfig { server: ServerConfig::loopback(), workers: 8, ..ProcessorConfig::default() };
    let (_, inner) = Inner::start(config, Parts::over(Silent::new(1))).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(inner.queue.subscriptions.load(Ordering::Relaxed), 2);
}
