//! The case of several messages with one id.

use super::support::{ack, ensure, on_queue, plain, producer, publish_all, receive, subscriber};
use super::{CaseResult, Factory};
use crate::Delivery;
use crate::message::Message;

/// Every acknowledged message arrives, although an earlier one had its id, or even its id and its payload. It does not
/// matter whether the earlier one is processed, waits in the queue, or went to a consumer that has left. A backend that
/// [deduplicates](super::Capabilities::deduplicates) delivers only the first.
///
/// [`run_all`](super::run_all) leaves this case out, because it fails a backend that deduplicates without saying so.
pub async fn repeated_id<F: Factory>(factory: &F) -> CaseResult {
    const ROUNDS: [&[&str]; 3] = [&["created"], &["created", "paid", "paid"], &["created", "shipped"]];
    let deduplicates = factory.capabilities().deduplicates;
    on_queue(factory, plain("repeated_id"), async |queue, patience| {
        let mut consumer = subscriber(queue, "workers", patience).await?;
        let producer = producer(queue, patience).await?;
        for (round, payloads) in ROUNDS.into_iter().enumerate() {
            // A message with an id of its own ends each round, so a backend that deduplicates has something to deliver.
            let end = format!("end-{round}");
            let repeats = payloads.iter().map(|payload| Message::new(*payload).with_id("order-7"));
            let all = repeats.chain([Message::new(end.clone()).with_id(end.clone())]);
            publish_all(&producer, all.map(|message| message.with_key("one key")), patience).await?;
            let has_new_consumer = round == ROUNDS.len() - 1;
            if has_new_consumer {
                drop(consumer);
                consumer = subscriber(queue, "workers", patience).await?;
            }

            let mut missing = if deduplicates && round > 0 { Vec::new() } else { payloads.to_vec() };
            missing.push(&end);
            while !missing.is_empty() {
                let what = format!("receiving round {round} of messages with one id; missing {missing:?}");
                let delivery = receive(&mut consumer, &what, patience).await?;
                let payload = &delivery.message().payload;
                match missing.iter().position(|expected| payload == expected) {
                    Some(place) => {
                        missing.remove(place);
                    }
                    // A new consumer may get again what the old one acknowledged last.
                    None => ensure!(
                        has_new_consumer || delivery.redelivered(),
                        "{payload:?} arrived once too often in round {round}"
                    ),
                }
                ack(delivery, patience).await?;
            }
        }
        Ok(())
    })
    .await
}
