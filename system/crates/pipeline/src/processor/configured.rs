//! Starts a processor over the queues that its settings name, each under supervision.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};

use super::backend::{DEAD_IN_FLIGHT, Plans, plans};
use super::redundant::Redundant;
use super::supervised::{Plan, Supervised};
use super::unique_ids::UniqueIds;
use super::{DeadLetterQueue, Parts, Processing, Processor, StartError, start_with};
use crate::config::ProcessorConfig;
use queuebench_queue::composite::Strategy;
use queuebench_queue::message::Message;
use queuebench_queue::{Producer, QueueError};

pub(super) async fn start<P: Processing>(
    config: ProcessorConfig,
    processing: P,
) -> Result<Processor, StartError> {
    config.validate()?;
    let Plans { mut messages, dead_letters, strategy } = plans(&config)?;
    if messages.len() > 1 {
        let queue = Redundant::open(messages, strategy).await?;
        let dead_letters = DeadLetterQueues::open(dead_letters, strategy).await?;
        return start_with(config, Parts { queue, processing, dead_letters, results: None }).await;
    }
    let queue = Supervised::spawn(messages.remove(0));
    queue.opened().await?;
    let dead_letters = DeadLetterQueues::open(dead_letters, Strategy::FailFast).await?;
    start_with(config, Parts { queue, processing, dead_letters, results: None }).await
}

/// One dead-letter queue for each durable child.
struct DeadLetterQueues {
    producers: Vec<(Supervised, Producer<Supervised>)>,
    strategy: Strategy,
    unique_ids: UniqueIds,
}

impl DeadLetterQueues {
    /// `best-effort` does not wait for the queues: a message stays in its own until its dead letter is stored.
    async fn open(
        plans: Vec<Plan>,
        strategy: Strategy,
    ) -> Result<Option<Arc<dyn DeadLetterQueue>>, QueueError> {
        if plans.is_empty() {
            return Ok(None);
        }
        let mut producers = Vec::new();
        for plan in plans {
            let queue = Supervised::spawn(plan);
            if strategy == Strategy::FailFast {
                queue.opened().await?;
            }
            let producer = Producer::open(&queue, DEAD_IN_FLIGHT).await?;
            producers.push((queue, producer));
        }
        Ok(Some(Arc::new(Self { producers, strategy, unique_ids: UniqueIds::new() })))
    }
}

impl DeadLetterQueue for DeadLetterQueues {
    fn put(&self, letter: Message) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let puts = self.producers.iter().map(|(queue, producer)| async {
                queue.health().map_err(|error| error.to_string())?;
                let mut letter = letter.clone();
                // Several messages may have one id, and each of them may fail.
                if queue.plan().drops_repeated_ids {
                    self.unique_ids.assign(&mut letter);
                }
                producer.put(letter).await
            });
            let results = join_all(puts).await;
            let stored = results.iter().filter(|result| result.is_ok()).count();
            if stored >= self.strategy.needed(results.len()) { Ok(()) } else { results.into_iter().collect() }
        })
    }
}
