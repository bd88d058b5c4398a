//! The in-process queue: bounded, many producers, many consumers, groups, acknowledgement and redelivery.
//!
//! One briefly held lock guards the order, the counts and the waiters, so the bound is exact: a group's backlog (ready,
//! unacknowledged and returned messages) never exceeds [`MemoryConfig::capacity`]. A delivered message counts until it
//! is acknowledged. Counters are atomics with one writer at a time; reading them takes no lock.
//!
//! Once a publisher finds that lock contended, publishers write to a buffer that has its own lock and knows how much
//! room the queue has. A consumer that runs out of messages collects the whole buffer, so the two sides contend once
//! per batch. The buffer is closed while a consumer waits for a message, a publisher waits for room, or there is more
//! than one group.
//!
//! Items are delivered in the order of publication. Returned items are redelivered before new ones, oldest first.
//! Nothing survives the process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    Completions, DeliveryPromise, Depth, Durability, Promise, Queue, QueueError, Statistics, SubscribeOptions,
};
use crate::message::Message;

mod blocking;
mod client;
mod counters;
mod delivery;
mod envelope;
mod group;
mod lock;
mod publisher;
mod publisher_buffer;
mod shared;
mod state;
mod subscriber;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod wake_up_tests;

pub use delivery::MemoryDelivery;
pub use publisher::{MemoryPublisher, Publish};
pub use subscriber::{MemorySubscriber, Recv};

use shared::Shared;

/// This backend's name in settings, errors and reports.
const BACKEND: &str = "memory";

/// The most list slots that are allocated up front, and the most empty envelopes that are kept. A longer queue
/// allocates more as it fills.
const PREALLOCATED: usize = 65_536;

/// Settings of a [`Memory`] queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MemoryConfig {
    /// The most messages of one group that are ready or delivered and not yet acknowledged; at least 1.
    pub capacity: usize,
    /// What happens to a publish when the queue is full.
    pub full: FullPolicy,
    /// The largest payload accepted, in bytes. `None`: no limit.
    pub max_payload_bytes: Option<usize>,
}

impl Default for MemoryConfig {
    fn default() -> Self {
        Self { capacity: 1000, full: FullPolicy::Reject, max_payload_bytes: None }
    }
}

impl MemoryConfig {
    /// Checks the settings.
    ///
    /// # Errors
    /// A capacity of zero.
    pub fn validate(&self) -> Result<(), QueueError> {
        if self.capacity > 0 {
            return Ok(());
        }
        Err(QueueError::Setting {
            backend: BACKEND,
            setting: "capacity",
            reason: "must be at least 1".to_owned(),
        })
    }
}

/// What happens to a publish when the queue is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FullPolicy {
    /// The publish fails at once.
    #[default]
    Reject,
    /// The publisher waits until a message is acknowledged. Waiters are served in order of arrival, but a publisher
    /// that arrives just as room appears may overtake them.
    Wait,
}

/// An in-process queue of `T`. A clone is a handle to the same queue.
///
/// With several groups each message is cloned once for every group but one.
#[derive(Debug)]
pub struct Memory<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Clone for Memory<T> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<T: Clone> Memory<T> {
    /// An empty queue.
    ///
    /// # Errors
    /// A capacity of zero.
    pub fn open(config: MemoryConfig) -> Result<Self, QueueError> {
        config.validate()?;
        Ok(Self { shared: Arc::new(Shared::new(config)) })
    }

    /// A handle to send with.
    ///
    /// # Errors
    /// The queue is closed.
    pub fn sender(&self) -> Result<MemoryPublisher<T>, QueueError> {
        if self.shared.is_open() {
            Ok(MemoryPublisher::new(Arc::clone(&self.shared), None))
        } else {
            Err(QueueError::Closed(BACKEND))
        }
    }

    /// A handle to receive with. The first group also gets the messages published before it subscribed. Later groups
    /// get only those published afterwards.
    ///
    /// # Errors
    /// The queue is closed, or the prefetch is zero.
    pub fn receiver(&self, options: &SubscribeOptions) -> Result<MemorySubscriber<T>, QueueError> {
        if options.prefetch == 0 {
            return Err(QueueError::Setting {
                backend: BACKEND,
                setting: "prefetch",
                reason: "must be at least 1, or nothing would ever be delivered".to_owned(),
            });
        }
        MemorySubscriber::open(Arc::clone(&self.shared), options).ok_or(QueueError::Closed(BACKEND))
    }
}

impl Queue for Memory<Message> {
    type Publisher = MemoryPublisher<Message>;
    type Subscriber = MemorySubscriber<Message>;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    fn carries_headers(&self) -> bool {
        true
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: true,
            ordered_among_consumers: true,
            durability: Durability::Volatile,
        }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<Self::Publisher, QueueError> {
        if !self.shared.is_open() {
            return Err(QueueError::Closed(BACKEND));
        }
        Ok(MemoryPublisher::new(Arc::clone(&self.shared), Some(completions)))
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        self.receiver(&options)
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.shared.depth())
    }

    fn statistics(&self) -> Statistics {
        self.shared.statistics()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let config = self.shared.config();
        let limit = config.max_payload_bytes.map_or_else(|| "none".to_owned(), |limit| limit.to_string());
        let full = match config.full {
            FullPolicy::Reject => "reject",
            FullPolicy::Wait => "wait",
        };
        Ok(BTreeMap::from([
            ("capacity".to_owned(), config.capacity.to_string()),
            ("full".to_owned(), full.to_owned()),
            ("max-payload-bytes".to_owned(), limit),
        ]))
    }

    /// Waits until the groups with subscribers have acknowledged everything. It does not wait for a group without
    /// subscribers, whose backlog counts as outstanding.
    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.shared.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}
