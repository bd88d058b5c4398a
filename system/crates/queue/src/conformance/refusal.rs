//! The case in which the server refuses one of several requests in flight.

use std::time::Duration;

use super::relay::{HOLD, OF_CASE, REFUSED, Relay};
use super::support::{ensure, id, on_queue, plain, producer, receive_until_all, submit, subscriber, within};
use super::{CaseResult, Factory, Failure};
use crate::message::Message;
use crate::{Outcome, Producer, Publisher, Queue};

/// Kafka's idempotent producer has no more requests in flight.
const MESSAGES: usize = 5;
/// Longer than a client waits for a batch to fill, so that each message has its own request.
const GAP: Duration = Duration::from_millis(15);

/// The server refuses the first, a middle and the last request in flight. The client may send it again or report a failure.
/// But every acknowledged message arrives, no rejected one does, and none arrives twice.
///
/// The queues of `factory` must connect through `relay`.
pub async fn refused_request<F: Factory>(factory: &F, relay: &Relay) -> CaseResult {
    on_queue(factory, plain("refused_request"), async |queue, patience| {
        // Kafka joins all members of a group's name, whatever their topics. Those behind the relay would hold up the others.
        let group = format!("relayed{}", &uuid::Uuid::new_v4().simple().to_string()[..8]);
        let mut subscriber = subscriber(queue, &group, patience).await?;
        for (place, refused) in [("first", 0), ("middle", MESSAGES / 2), ("last", MESSAGES - 1)] {
            let outcomes = publish_with_refusal(queue, place, refused, patience).await?;
            let passes = relay.take_passes();
            let what = format!("with the {place} request refused, and the outcomes {outcomes:?}");
            ensure!(passes > 0, "{what}: the message never passed the relay");

            let acknowledged = outcomes.iter().filter(|(_, outcome)| *outcome == Outcome::Acknowledged);
            let arrived =
                receive_until_all(&mut subscriber, acknowledged.map(|(id, _)| id.clone()), patience).await;
            let arrived = arrived.map_err(|failure| Failure::new(format!("{what}: {failure}")))?;
            for (id, outcome) in &outcomes {
                let most = u32::from(!matches!(outcome, Outcome::Rejected(_)));
                let times = arrived.get(id).copied().unwrap_or(0);
                ensure!(times <= most, "{what}: {id} arrived {times} times");
            }
            let was_refused = passes > 1 || !arrived.contains_key(&outcomes[refused].0);
            ensure!(was_refused, "{what}: the server took the spoiled request");
        }
        Ok(())
    })
    .await
}

/// Returns the id and the outcome of each message. Further ones follow until one is acknowledged, so that the reader knows
/// where to stop.
async fn publish_with_refusal<Q: Queue>(
    queue: &Q,
    place: &str,
    refused: usize,
    patience: Duration,
) -> Result<Vec<(String, Outcome)>, Failure> {
    // A server may check the requests of a new producer less strictly.
    let producer = producer(queue, patience).await?;
    let mut pending = Vec::new();
    for number in 0..MESSAGES {
        let payload = if number == refused { REFUSED.to_owned() } else { id(OF_CASE, number) };
        pending.push(submit(&producer, message(id(place, number), payload), patience).await?);
        tokio::time::sleep(GAP).await;
    }
    let mut outcomes = Vec::new();
    for (number, acknowledgement) in pending.into_iter().enumerate() {
        outcomes.push((id(place, number), within(patience, "an outcome", acknowledgement).await?));
    }
    within(patience, "publishing after the refusal", publish_last(&producer, place, &mut outcomes, patience))
        .await??;
    Ok(outcomes)
}

async fn publish_last<P: Publisher>(
    producer: &Producer<P>,
    place: &str,
    outcomes: &mut Vec<(String, Outcome)>,
    patience: Duration,
) -> Result<(), Failure> {
    loop {
        let id = id(place, outcomes.len());
        let outcome = submit(producer, message(id.clone(), id.clone()), patience).await?.await;
        outcomes.push((id, outcome));
        if outcome == Outcome::Acknowledged {
            return Ok(());
        }
        tokio::time::sleep(HOLD).await;
    }
}

/// All have one key, and so one partition.
fn message(id: String, payload: String) -> Message {
    Message::new(payload).with_key("one").with_id(id)
}
