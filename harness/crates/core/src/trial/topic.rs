//! A trial's queue with its type erased.
//!
//! Only the loops of producers and consumers are on the measured path, and only they are compiled for each backend.
//! Everything else in a trial goes through [`Topic`] and is compiled once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::{
    Abilities, AnyQueue, Assignment, Bound, ClientErrors, Composite, Depth, DepthError, Producer, Promise,
    Queue, QueueConfig, QueueError, SingleQueue, Statistics, Storage, SubscribeOptions, built_in,
};

use super::TrialError;
use super::consumer::{self, Consumed, ConsumerTask};
use super::jobs::client::{Sink, Source};
use super::producer::{self, Produced, ProducerTask};
use super::receivers::{Consumers, Receivers};

/// Workers wait while so many dead letters have no acknowledgement.
const DEAD_LETTERS_IN_FLIGHT: usize = 256;

pub(super) type Pending<'a, T, E = QueueError> = LocalBoxFuture<'a, Result<T, E>>;

/// What a trial needs of [`Queue`] and of [`built_in`], and its clients' loops.
pub(crate) trait Topic: Send + Sync {
    fn receivers(&self) -> &dyn Receivers;
    /// The queue, if it writes to several children.
    fn composite(&self) -> Option<&Composite<SingleQueue>>;
    fn promise(&self) -> Promise;
    fn depth(&self) -> Pending<'_, Depth, DepthError>;
    fn statistics(&self) -> Statistics;
    fn client_errors(&self) -> ClientErrors;
    fn storage(&self) -> Pending<'_, Option<Storage>>;
    fn effective_settings(&self) -> Pending<'_, BTreeMap<String, String>>;
    fn close(&self, deadline: Duration) -> Pending<'_, ()>;
    fn remove(&self) -> Pending<'_, ()>;
    fn backend(&self) -> &'static str;
    fn assignments(&self) -> Vec<Assignment>;
    fn assignments_at_server<'a>(&'a self, group: &'a str) -> LocalBoxFuture<'a, Vec<Assignment>>;
    fn abilities(&self) -> Abilities;
    fn bounds(&self) -> Vec<Bound>;
    fn delay_messages(&self, delay: Duration) -> Result<(), QueueError>;
    fn set_concurrency(&self, workers: usize);
    fn dead_letter_address(&self) -> Option<&str>;
    fn send_dead_letters_to(&self, address: &str) -> bool;
    fn hold_snapshot(&self, duration: Duration) -> Pending<'_, ()>;
    fn declare_group<'a>(&'a self, group: &'a str) -> Pending<'a, ()>;
    /// Subscribes a consumer that works on jobs.
    fn subscribe(&self, options: SubscribeOptions) -> Pending<'_, Box<dyn Source>>;
    /// Opens a publisher for dead letters.
    fn sink(&self) -> Pending<'_, Box<dyn Sink>>;
    /// Runs one producer to its end.
    fn produce(&self, task: ProducerTask) -> Pending<'_, Produced, TrialError>;
    /// Runs one consumer without jobs to its end.
    fn consume(&self, task: ConsumerTask) -> Pending<'_, Consumed, TrialError>;
}

/// Wraps each queue as a `Topic` that our own consumers read, with the default abilities of its backend.
pub(crate) fn erase<Q: Queue>(queues: &[Arc<Q>]) -> Vec<Arc<dyn Topic>> {
    let Some(first) = queues.first() else { return Vec::new() };
    erase_with(queues, usual_abilities(&**first))
}

/// Wraps each queue as a `Topic` that our own consumers read, with these `abilities`.
pub(crate) fn erase_with<Q: Queue>(queues: &[Arc<Q>], abilities: Abilities) -> Vec<Arc<dyn Topic>> {
    let mut topics: Vec<Arc<dyn Topic>> = Vec::new();
    for queue in queues {
        topics.push(Arc::new(Erased { queue: Arc::clone(queue), abilities, receivers: Arc::new(Consumers) }));
    }
    topics
}

/// Wraps a queue that brings its own receivers, such as a user's program, as a `Topic`. Without `abilities`, it gets
/// the defaults of its backend.
pub(crate) fn erase_receivers<Q: Queue + Receivers>(
    queue: Arc<Q>,
    abilities: Option<Abilities>,
) -> Arc<dyn Topic> {
    let abilities = abilities.unwrap_or_else(|| usual_abilities(&*queue));
    Arc::new(Erased { queue: Arc::clone(&queue), abilities, receivers: queue })
}

/// Returns the abilities of the queue's backend under default settings, since an open queue does not tell its own.
fn usual_abilities(queue: &impl Queue) -> Abilities {
    let usual =
        QueueConfig::fresh(queue.backend(), &QueueSpec { address: None, ..QueueSpec::new("usual", "") });
    let mut abilities = usual.map(|config| config.abilities()).unwrap_or_default();
    // These two depend on the unknown settings, so the defaults must not be blamed for a result.
    abilities.unacknowledged_limit = None;
    abilities.linger = Duration::ZERO;
    abilities
}

struct Erased<Q> {
    queue: Arc<Q>,
    abilities: Abilities,
    receivers: Arc<dyn Receivers>,
}

impl<Q: Queue> Topic for Erased<Q> {
    fn receivers(&self) -> &dyn Receivers {
        &*self.receivers
    }

    fn composite(&self) -> Option<&Composite<SingleQueue>> {
        match (&*self.queue as &dyn std::any::Any).downcast_ref()? {
            AnyQueue::Composite(composite) => Some(composite),
            AnyQueue::Single(_) => None,
        }
    }

    fn promise(&self) -> Promise {
        self.queue.promise()
    }

    fn abilities(&self) -> Abilities {
        self.abilities
    }

    fn bounds(&self) -> Vec<Bound> {
        self.queue.bounds()
    }

    fn statistics(&self) -> Statistics {
        self.queue.statistics()
    }

    fn client_errors(&self) -> ClientErrors {
        self.queue.client_errors()
    }

    fn depth(&self) -> Pending<'_, Depth, DepthError> {
        Box::pin(self.queue.depth_or_gone())
    }

    fn storage(&self) -> Pending<'_, Option<Storage>> {
        Box::pin(self.queue.storage())
    }

    fn effective_settings(&self) -> Pending<'_, BTreeMap<String, String>> {
        Box::pin(self.queue.effective_settings())
    }

    fn close(&self, deadline: Duration) -> Pending<'_, ()> {
        Box::pin(self.queue.close(deadline))
    }

    fn remove(&self) -> Pending<'_, ()> {
        Box::pin(self.queue.remove())
    }

    fn backend(&self) -> &'static str {
        self.queue.backend()
    }

    fn assignments(&self) -> Vec<Assignment> {
        self.queue.assignments()
    }

    fn assignments_at_server<'a>(&'a self, group: &'a str) -> LocalBoxFuture<'a, Vec<Assignment>> {
        Box::pin(self.queue.assignments_at_server(group))
    }

    fn delay_messages(&self, delay: Duration) -> Result<(), QueueError> {
        built_in::delay_messages(&*self.queue, delay)
    }

    fn set_concurrency(&self, workers: usize) {
        built_in::set_concurrency(&*self.queue, workers);
    }

    fn dead_letter_address(&self) -> Option<&str> {
        built_in::dead_letter_address(&*self.queue)
    }

    fn send_dead_letters_to(&self, address: &str) -> bool {
        built_in::send_dead_letters_to(&*self.queue, address)
    }

    fn hold_snapshot(&self, duration: Duration) -> Pending<'_, ()> {
        Box::pin(built_in::hold_snapshot(&*self.queue, duration))
    }

    fn declare_group<'a>(&'a self, group: &'a str) -> Pending<'a, ()> {
        Box::pin(self.queue.declare_group(group))
    }

    fn subscribe(&self, options: SubscribeOptions) -> Pending<'_, Box<dyn Source>> {
        Box::pin(async { Ok(Box::new(self.queue.subscriber(options).await?) as Box<dyn Source>) })
    }

    fn sink(&self) -> Pending<'_, Box<dyn Sink>> {
        Box::pin(async {
            Ok(Box::new(Producer::open(&*self.queue, DEAD_LETTERS_IN_FLIGHT).await?) as Box<dyn Sink>)
        })
    }

    fn produce(&self, task: ProducerTask) -> Pending<'_, Produced, TrialError> {
        Box::pin(producer::run(&*self.queue, task))
    }

    fn consume(&self, task: ConsumerTask) -> Pending<'_, Consumed, TrialError> {
        Box::pin(consumer::run(&*self.queue, task))
    }
}
