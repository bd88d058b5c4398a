//! Finds out whether a load can make a queue drop or refuse the messages of others at a limit.

use std::collections::BTreeSet;

use super::super::RabbitmqConfig;
use super::super::connection::{Connection, ConnectionError};
use super::topology;
use crate::QueueError;
use crate::service::{DropLimit, Load, LoadKeys, RefusalLimit};

pub(super) async fn find(config: &RabbitmqConfig, load: &Load) -> Result<Vec<String>, QueueError> {
    let mut connection = Connection::open(config).await?;
    let mut hazards = Vec::new();
    for name in queues_of(config, &mut connection, load).await? {
        let unread = match connection.queue_counts(&name).await {
            Ok(Some(counts)) => counts.ready.into(),
            Ok(None) => continue,
            // Nobody else may ask for an exclusive queue. The management API still shows its limits.
            Err(ConnectionError::Closed(..)) => {
                connection = Connection::open(config).await?;
                0
            }
            Err(failure) => return Err(failure.into()),
        };
        let queue = topology::queue(config, &mut connection, &name).await?;
        let what = format!("the queue `{name}`");
        if let Some(value) = queue.max_length {
            let limit = DropLimit { setting: "max-length", value, capacity: value, unread };
            hazards.extend(load.overflow(&what, limit));
        }
        if let Some(value) = queue.max_bytes {
            let capacity = load.count_in(value, 0);
            let limit = DropLimit { setting: "max-length-bytes", value, capacity, unread };
            hazards.extend(load.overflow(&what, limit));
        }
        if let Some(value) = queue.refusing_length {
            let limit = RefusalLimit { setting: "max-length", value, used: unread, per_message: 1 };
            hazards.extend(load.filling(&what, limit));
        }
        if let Some(value) = queue.refusing_bytes {
            // AMQP tells only the number of the waiting messages, so they count as long as ours.
            let per_message = load.message_bytes;
            let used = unread.saturating_mul(per_message);
            hazards.extend(
                load.filling(&what, RefusalLimit { setting: "max-length-bytes", value, used, per_message }),
            );
        }
        if let Some(ttl) = queue.ttl {
            hazards.extend(load.expiry(&what, "message-ttl", ttl));
        }
    }
    connection.close().await;
    Ok(hazards)
}

/// The queues that are known to get the load.
async fn queues_of(
    config: &RabbitmqConfig,
    connection: &mut Connection,
    load: &Load,
) -> Result<BTreeSet<String>, ConnectionError> {
    let mut queues = BTreeSet::from_iter(load.group.clone());
    if load.keys == LoadKeys::None && connection.queue_counts(&load.to).await?.is_some() {
        queues.insert(load.to.clone());
    } else if let Some(exchange) = topology::shown_exchange(config, &load.to).await {
        for binding in exchange.queues_that_take(&load.first_key) {
            queues.insert(binding.destination.clone());
        }
    }
    Ok(queues)
}
