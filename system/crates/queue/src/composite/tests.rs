use std::collections::VecDeque;
use std::sync::atomic::AtomicU8;

use super::*;
use crate::memory::{MemoryPublisher, MemorySubscriber};
use crate::message::Message;
use crate::{
    Acknowledge, Memory, MemoryConfig, Outcome, Producer, PublishError, Publisher, Submitted, Token,
};

mod publishing;
mod receiving;
mod repeats;
mod settings;

const UP: u8 = 0;
/// Publishing and subscribing fail.
const FAILING: u8 = 1;
/// Messages are accepted, but never get an outcome.
const SILENT: u8 = 2;
/// Subscribing fails.
const NO_SUBSCRIBERS: u8 = 3;
/// Messages are accepted, and acknowledged when the test says so.
const SLOW: u8 = 4;

/// The sink and token of each message that is not acknowledged yet.
type Unacknowledged = Arc<Mutex<Vec<(Arc<dyn Completions>, Token)>>>;

/// A real queue behind a connection that a test can break.
#[derive(Clone)]
struct Child {
    queue: Memory<Message>,
    carries_headers: bool,
    mode: Arc<AtomicU8>,
    unacknowledged: Unacknowledged,
    declared: Arc<Mutex<Vec<String>>>,
}

impl std::fmt::Debug for Child {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Child").field("mode", &self.mode).finish_non_exhaustive()
    }
}

#[derive(Clone)]
struct ChildPublisher {
    inner: MemoryPublisher<Message>,
    completions: Arc<dyn Completions>,
    child: Child,
}

impl Child {
    fn new(capacity: usize) -> Self {
        Self::open(MemoryConfig { capacity, ..MemoryConfig::default() })
    }

    fn open(config: MemoryConfig) -> Self {
        Self {
            queue: Memory::open(config).unwrap(),
            carries_headers: true,
            mode: Arc::default(),
            unacknowledged: Arc::default(),
            declared: Arc::default(),
        }
    }

    fn set(&self, mode: u8) {
        self.mode.store(mode, Ordering::SeqCst);
    }

    /// Acknowledges the messages that it accepted while it was slow.
    fn acknowledge(&self) {
        let unacknowledged = std::mem::take(&mut *self.unacknowledged.lock());
        unacknowledged.into_iter().for_each(|(to, token)| to.complete(token, Outcome::Acknowledged));
    }
}

impl Publisher for ChildPublisher {
    async fn publish(&self, mut message: Message, token: Token) -> Result<Submitted, PublishError> {
        if !self.child.carries_headers {
            message.headers.clear();
        }
        match self.child.mode.load(Ordering::SeqCst) {
            FAILING => Err(PublishError::Client { backend: "child", reason: "broken".to_owned() }),
            SILENT => Ok(Submitted::Pending),
            SLOW => {
                assert_eq!(self.inner.publish(message, token).await?, Submitted::Acknowledged);
                self.child.unacknowledged.lock().push((Arc::clone(&self.completions), token));
                Ok(Submitted::Pending)
            }
            _ => self.inner.publish(message, token).await,
        }
    }

    fn check_size(&self, message: &Message) -> Result<(), crate::Oversize> {
        self.inner.check_size(message)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        self.inner.publish_batch(batch).await
    }

    async fn flush(&self, deadline: Duration) -> usize {
        if self.child.mode.load(Ordering::SeqCst) == SILENT {
            tokio::time::sleep(deadline).await;
        }
        self.inner.flush(deadline).await
    }
}

impl Queue for Child {
    type Publisher = ChildPublisher;
    type Subscriber = MemorySubscriber<Message>;

    fn backend(&self) -> &'static str {
        self.queue.backend()
    }

    fn carries_headers(&self) -> bool {
        self.carries_headers
    }

    fn promise(&self) -> Promise {
        self.queue.promise()
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<ChildPublisher, QueueError> {
        let inner = self.queue.publisher(Arc::clone(&completions)).await?;
        Ok(ChildPublisher { inner, completions, child: self.clone() })
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        if self.mode.load(Ordering::SeqCst) == UP {
            return self.queue.subscriber(options).await;
        }
        Err(QueueError::Failed { backend: "child", reason: "broken".to_owned() })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        self.queue.depth().await
    }

    async fn declare_group(&self, group: &str) -> Result<(), QueueError> {
        if self.mode.load(Ordering::SeqCst) != UP {
            return Err(QueueError::Failed { backend: "child", reason: "broken".to_owned() });
        }
        self.declared.lock().push(group.to_owned());
        Ok(())
    }

    /// As many bytes as its capacity. A child of capacity 1 reports nothing.
    async fn storage(&self) -> Result<Option<Storage>, QueueError> {
        let bytes = self.statistics().capacity.filter(|capacity| *capacity > 1);
        Ok(bytes.map(|bytes| Storage { bytes, dead_rows: 1 }))
    }

    fn statistics(&self) -> Statistics {
        self.queue.statistics()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.queue.effective_settings().await
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.queue.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        self.queue.remove().await
    }
}

async fn composite(strategy: Strategy, children: &[Child]) -> Composite<Child> {
    let config = CompositeConfig {
        strategy,
        answer_timeout_ms: 2_000,
        retry_after_ms: 1_000,
        window: 4,
        ..CompositeConfig::new(children.to_vec())
    };
    Composite::open(config, async |child: Child| Ok(child)).await.unwrap()
}

/// A composite over children with these capacities, and a producer on it.
async fn setup<const N: usize>(
    strategy: Strategy,
    capacities: [usize; N],
) -> ([Child; N], Composite<Child>, Producer<CompositePublisher<Child>>) {
    let children = capacities.map(Child::new);
    let queue = composite(strategy, &children).await;
    let producer = Producer::open(&queue, 8).await.unwrap();
    (children, queue, producer)
}

fn options() -> SubscribeOptions {
    SubscribeOptions { group: "g".to_owned(), prefetch: 16, acknowledge: Acknowledge::Explicit }
}

fn message(id: &str) -> Message {
    Message::new(id.to_owned()).with_id(id)
}

async fn outcome(producer: &Producer<CompositePublisher<Child>>, id: &str) -> Outcome {
    producer.publish(message(id)).await.unwrap().await
}
