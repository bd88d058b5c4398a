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
    Queue, QueueConfig, QueueError, SingleQueue, Statistics, Storage, SubscribeOptions,
};

use super::TrialError;
use super::consumer::{self, ConsumerResult, ConsumerTask};
use super::jobs::client::{Sink, Source};
use super::producer::{self, ProducerResult, ProducerTask};
use crate::client::program::Program;
use crate::client::service::Service;

/// Workers wait while so many dead letters have no acknowledgement.
const DEAD_LETTERS_IN_FLIGHT: usize = 256;

type Pending<'a, T, E = QueueError> = LocalBoxFuture<'a, Result<T, E>>;

/// The methods of [`Queue`] that a trial needs, and its clients' loops.
pub(crate) trait Topic: Send + Sync {
    /// The queue, if a user's program has its consumers.
    fn program(&self) -> Option<&Program>;
    /// The queue, if it stands for somebody's service.
    fn service(&self) -> Option<&Service>;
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
    fn subscribe(&self, options: SubscribeOptions) -> Pending<'_, Box<dyn Source>>;
    fn sink(&self) -> Pending<'_, Box<dyn Sink>>;
    fn produce(&self, task: ProducerTask) -> Pending<'_, ProducerResult, TrialError>;
    fn consume(&self, task: ConsumerTask) -> Pending<'_, ConsumerResult, TrialError>;
}

/// Each queue as a topic. An open queue does not tell its settings, so it has the abilities of its backend's defaults.
pub(crate) fn erase<Q: Queue>(queues: &[Arc<Q>]) -> Vec<Arc<dyn Topic>> {
    let Some(first) = queues.first() else { return Vec::new() };
    let usual =
        QueueConfig::fresh(first.backend(), &QueueSpec { address: None, ..QueueSpec::new("usual", "") });
    let mut abilities = usual.map(|config| config.abilities()).unwrap_or_default();
    abilities.retry = first.retry_method().or(abilities.retry);
    abilities.unacknowledged_limit = None;
    abilities.linger = Duration::ZERO;
    erase_with(queues, abilities)
}

/// Each queue as a topic with these abilities.
pub(crate) fn erase_with<Q: Queue>(queues: &[Arc<Q>], abilities: Abilities) -> Vec<Arc<dyn Topic>> {
    queues.iter().map(|queue| Arc::new(Erased(Arc::clone(queue), abilities)) as _).collect()
}

struct Erased<Q>(Arc<Q>, Abilities);

impl<Q: Queue> Topic for Erased<Q> {
    fn program(&self) -> Option<&Program> {
        (&*self.0 as &dyn std::any::Any).downcast_ref()
    }

    fn service(&self) -> Option<&Service> {
        (&*self.0 as &dyn std::any::Any).downcast_ref()
    }

    fn composite(&self) -> Option<&Composite<SingleQueue>> {
        match (&*self.0 as &dyn std::any::Any).downcast_ref()? {
            AnyQueue::Composite(composite) => Some(composite),
            AnyQueue::Single(_) => None,
        }
    }

    fn promise(&self) -> Promise {
        self.0.promise()
    }

    fn abilities(&self) -> Abilities {
        self.1
    }

    fn bounds(&self) -> Vec<Bound> {
        self.0.bounds()
    }

    fn statistics(&self) -> Statistics {
        self.0.statistics()
    }

    fn client_errors(&self) -> ClientErrors {
        self.0.client_errors()
    }

    fn depth(&self) -> Pending<'_, Depth, DepthError> {
        Box::pin(self.0.depth_or_gone())
    }

    fn storage(&self) -> Pending<'_, Option<Storage>> {
        Box::pin(self.0.storage())
    }

    fn effective_settings(&self) -> Pending<'_, BTreeMap<String, String>> {
        Box::pin(self.0.effective_settings())
    }

    fn close(&self, deadline: Duration) -> Pending<'_, ()> {
        Box::pin(self.0.close(deadline))
    }

    fn remove(&self) -> Pending<'_, ()> {
        Box::pin(self.0.remove())
    }

    fn backend(&self) -> &'static str {
        self.0.backend()
    }

    fn assignments(&self) -> Vec<Assignment> {
        self.0.assignments()
    }

    fn assignments_at_server<'a>(&'a self, group: &'a str) -> LocalBoxFuture<'a, Vec<Assignment>> {
        Box::pin(self.0.assignments_at_server(group))
    }

    fn delay_messages(&self, delay: Duration) -> Result<(), QueueError> {
        self.0.delay_messages(delay)
    }

    fn set_concurrency(&self, workers: usize) {
        self.0.set_concurrency(workers);
    }

    fn dead_letter_address(&self) -> Option<&str> {
        self.0.dead_letter_address()
    }

    fn send_dead_letters_to(&self, address: &str) -> bool {
        self.0.send_dead_letters_to(address)
    }

    fn hold_snapshot(&self, duration: Duration) -> Pending<'_, ()> {
        Box::pin(self.0.hold_snapshot(duration))
    }

    fn declare_group<'a>(&'a self, group: &'a str) -> Pending<'a, ()> {
        Box::pin(self.0.declare_group(group))
    }

    fn subscribe(&self, options: SubscribeOptions) -> Pending<'_, Box<dyn Source>> {
        Box::pin(async { Ok(Box::new(self.0.subscriber(options).await?) as Box<dyn Source>) })
    }

    fn sink(&self) -> Pending<'_, Box<dyn Sink>> {
        Box::pin(async {
            Ok(Box::new(Producer::open(&*self.0, DEAD_LETTERS_IN_FLIGHT).await?) as Box<dyn Sink>)
        })
    }

    fn produce(&self, task: ProducerTask) -> Pending<'_, ProducerResult, TrialError> {
        Box::pin(producer::work(&*self.0, task))
    }

    fn consume(&self, task: ConsumerTask) -> Pending<'_, ConsumerResult, TrialError> {
        Box::pin(consumer::work(&*self.0, task))
    }
}
