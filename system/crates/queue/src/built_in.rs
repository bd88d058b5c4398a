//! What a trial with jobs asks of the few built-in backends that can do it.
//!
//! Users implement the queue traits, so whatever those have must stay as it is. These functions therefore find the backend
//! by its type. They take the backend's own client, and do not look into an [`AnyQueue`](crate::AnyQueue) or a composite.

use std::any::Any;
use std::time::Duration;

#[cfg(feature = "nats")]
use crate::nats::Nats;
#[cfg(feature = "postgres")]
use crate::postgres::Postgres;
#[cfg(feature = "rabbitmq")]
use crate::rabbitmq::{Rabbitmq, RabbitmqSubscriber};
use crate::{Delivery, Queue, QueueError};

/// Returns `queue` if its type is `C`.
fn as_client<C: Queue>(queue: &impl Queue) -> Option<&C> {
    (queue as &dyn Any).downcast_ref()
}

/// Makes the server keep each new message from consumers for `delay`. Call it before the queue has clients.
pub fn delay_messages(queue: &impl Queue, delay: Duration) -> Result<(), QueueError> {
    #[cfg(feature = "nats")]
    if let Some(nats) = as_client::<Nats>(queue) {
        return nats.delay_messages(delay);
    }
    #[cfg(feature = "postgres")]
    if let Some(postgres) = as_client::<Postgres>(queue) {
        postgres.delay_messages(delay);
        return Ok(());
    }
    Err(QueueError::Failed { backend: queue.backend(), reason: "cannot delay messages".to_owned() })
}

/// Says how many messages each subscriber works on at once. Call it before the queue has subscribers.
pub fn set_concurrency(queue: &impl Queue, workers: usize) {
    #[cfg(feature = "postgres")]
    if let Some(postgres) = as_client::<Postgres>(queue) {
        postgres.set_concurrency(workers);
    }
}

/// Holds a snapshot of the database for `duration`, as a long transaction of another client would.
pub async fn hold_snapshot(queue: &impl Queue, duration: Duration) -> Result<(), QueueError> {
    #[cfg(feature = "postgres")]
    if let Some(postgres) = as_client::<Postgres>(queue) {
        return postgres.hold_snapshot(duration).await;
    }
    Err(QueueError::Failed { backend: queue.backend(), reason: "has no snapshots".to_owned() })
}

/// The name under which another queue of this server can send its dead letters to `queue`, if the server can move them.
pub fn dead_letter_address(queue: &impl Queue) -> Option<&str> {
    #[cfg(feature = "rabbitmq")]
    if let Some(rabbitmq) = as_client::<Rabbitmq>(queue) {
        return Some(rabbitmq.dead_letter_address());
    }
    None
}

/// Has the server move each [rejected](reject) message to `address`. Returns false unless it does that without loss. Call
/// it before the queue has clients.
pub fn send_dead_letters_to(queue: &impl Queue, address: &str) -> bool {
    #[cfg(feature = "rabbitmq")]
    if let Some(rabbitmq) = as_client::<Rabbitmq>(queue) {
        return rabbitmq.send_dead_letters_to(address);
    }
    false
}

/// Makes the message a dead letter. Call it only after [`send_dead_letters_to`] returned true.
pub fn reject(mut delivery: impl Delivery) {
    #[cfg(feature = "rabbitmq")]
    {
        type RabbitmqDelivery = <RabbitmqSubscriber as crate::Subscriber>::Delivery;
        if let Some(delivery) = (&mut delivery as &mut dyn Any).downcast_mut::<RabbitmqDelivery>() {
            delivery.reject();
        }
    }
}
