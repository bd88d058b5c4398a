//! Our client without the harness, at the tools' work: it sends one prepared payload again and again, then receives
//! and acknowledges the messages without looking at them. One thread does it all, as in the tools.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use queuebench_queue::client::{Client, QueueSpec};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Delivery, Durability, Publisher as _, Queue, SubscribeOptions, Subscriber as _, Token,
};
use queuebench_testcontainers::External;
use tokio::time::timeout;

use super::BoxError;

const GROUP: &str = "g";
const DEADLINE: Duration = Duration::from_secs(120);

/// Publishes `batches` batches of `batch` messages, one batch at a time, and then drains them.
pub(super) fn publish_and_drain<C: Client>(
    address: &str,
    size: usize,
    [batches, batch]: [usize; 2],
) -> Result<(), BoxError> {
    let spec = QueueSpec {
        in_flight: batch,
        durability: Durability::ProcessCrash,
        ..QueueSpec::new("against-library", address)
    };
    let mut settings = serde_json::to_value(C::fresh(&spec))?;
    if let Some(external) = External::at_for(C::NAME.parse()?, address) {
        C::admit(&mut settings, &external.credentials);
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let queue = C::connect(serde_json::from_value(settings)?).await?;
        let done = timeout(DEADLINE, load(&queue, size, batches, batch)).await;
        queue.close(DEADLINE).await?;
        queue.remove().await?;
        done?
    })
}

async fn load(queue: &impl Queue, size: usize, batches: usize, batch: usize) -> Result<(), BoxError> {
    queue.declare_group(GROUP).await?;
    let publisher = queue.publisher(Arc::new(())).await?;
    let message = Message::new(vec![b'x'; size]);
    let mut unsent = VecDeque::new();
    for _ in 0..batches {
        unsent.extend((0..batch).map(|_| (message.clone(), Token(0))));
        while !unsent.is_empty() {
            publisher.publish_batch(&mut unsent).await?;
        }
        publisher.flush(DEADLINE).await;
    }
    let options =
        SubscribeOptions { group: GROUP.into(), prefetch: batch, acknowledge: Acknowledge::Explicit };
    let mut subscriber = queue.subscriber(options).await?;
    // A message that was not stored leaves this loop waiting, so the deadline fails the round.
    let mut left = batches * batch;
    let mut deliveries = Vec::new();
    while left > 0 {
        left = left.saturating_sub(subscriber.recv_batch(batch, &mut deliveries).await?);
        if Delivery::ack_all(&mut deliveries).await > 0 {
            return Err("an acknowledgement failed".into());
        }
    }
    Ok(())
}
