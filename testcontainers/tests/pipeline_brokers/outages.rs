//! Seeded outages of stock brokers, under each queue type and one to three processors.
//!
//! While nothing fails, each message is processed once. During an outage a processor is ready exactly if it takes
//! messages, and what it takes is processed. After the outage all serve again, without a restart.

use std::hash::{BuildHasher as _, DefaultHasher, Hash as _, Hasher as _, RandomState};
use std::time::Instant;

use queuebench_testcontainers::Server;

use super::deployment::{Broker, Processors, QueueKind};
use super::operator::Operator;

const QUEUES: [QueueKind; 6] = [
    ("nats", "nats", "fail-fast"),
    ("kafka", "kafka", "fail-fast"),
    ("composite", "nats,kafka", "best-effort"),
    ("composite", "nats,kafka", "fail-fast"),
    ("composite", "kafka,nats", "best-effort"),
    ("composite", "memory,nats", "best-effort"),
];

/// A seeded sequence of choices.
struct Draws(DefaultHasher);

impl Draws {
    fn below(&mut self, bound: usize) -> usize {
        bound.hash(&mut self.0);
        usize::try_from(self.0.finish() % bound as u64).unwrap()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Kill,
    /// The broker comes back without its data.
    KillAndEmpty,
    /// Someone deletes the queue under load.
    Delete,
    /// Someone deletes the queue and creates it again, between two probes.
    DeleteUnseen,
    /// The broker comes back without its data and someone creates the queue, between two probes.
    EmptyUnseen,
}

const OUTAGES: [Outage; 5] =
    [Outage::Kill, Outage::KillAndEmpty, Outage::Delete, Outage::DeleteUnseen, Outage::EmptyUnseen];

async fn kill(processors: &mut Processors, broker: &Broker, loses_data: bool) {
    let survives = processors.config.composite_strategy == "best-effort";
    broker.running.kill().await.unwrap();
    processors.check(survives).await;
    if survives {
        processors.stop_oldest().await;
        processors.add().await;
        processors.check(true).await;
    }
    if loses_data {
        broker.lose_data();
    }
    broker.running.restart().await.unwrap();
}

/// What waited in the queue is lost with it, unless a composite has a copy. All that the new queue takes is processed.
async fn delete_under_load(processors: &mut Processors, operator: &Operator) {
    let load = processors.load();
    load.until_more_are_accepted(20).await;
    operator.delete().await;
    let deleted = Instant::now();
    // The load goes on while the processors notice the loss and create the queue.
    operator.until_created().await;
    load.until_more_are_accepted(100).await;
    let accepted = load.stop().await;
    operator.until_created().await;

    let stored = operator.stored();
    let has_copies = processors.config.queue_type == "composite";
    for (id, sent) in accepted {
        if has_copies || stored.as_ref().map_or(sent > deleted, |stored| stored.contains(&id)) {
            processors.accepted.push(id);
        }
    }
}

/// The new queue holds more than the old one did, so that no offset of the old one is out of range.
async fn replace_unseen(processors: &mut Processors, operator: &Operator, emptied: Option<&Broker>) {
    let count = processors.accepted.len() * 2;
    let ids: Vec<_> = (0..count).map(|_| processors.next_id()).collect();
    let frozen = processors.freeze().await;
    match emptied {
        Some(broker) => {
            broker.running.kill().await.unwrap();
            broker.lose_data();
            broker.running.restart().await.unwrap();
        }
        None => operator.delete().await,
    }
    operator.create_with(&ids).await;
    drop(frozen);
    processors.accepted.extend(ids);
}

/// Each queue suffers the `fixed` outages of the broker that owns its messages, and then `drawn` more of any broker.
#[allow(clippy::print_stdout, reason = "a failure shows its seed and its outages")]
async fn suffer(seed: u64, queues: &[QueueKind], fixed: &[Outage], drawn: usize) {
    let _ = tracing_subscriber::fmt().with_test_writer().with_ansi(false).try_init();
    let mut draws = Draws(DefaultHasher::new());
    seed.hash(&mut draws.0);
    let nats = Broker::start(Server::Nats).await;
    let needs_kafka = queues.iter().any(|(_, children, _)| children.contains("kafka"));
    let kafka = if needs_kafka { Some(Broker::start(Server::Kafka).await) } else { None };
    for (number, &queue) in queues.iter().enumerate() {
        let (queue_type, children, strategy) = queue;
        let name = format!("queue{number}");
        let mut processors = Processors::new(&name, queue, &nats, kafka.as_ref());
        // One processor could not show that a composite's copies are processed once.
        let count = if queue_type == "composite" { 2 + draws.below(2) } else { 1 + draws.below(3) };
        for _ in 0..count {
            processors.add().await;
        }
        processors.check(true).await;
        processors.until_empty().await;
        let counts = processors.counts.0.lock().clone();
        assert!(counts.values().all(|count| *count == 1), "{children}, {strategy}: {counts:?}");

        let durable = children.split(',').filter(|child| *child != "memory");
        let brokers: Vec<_> =
            durable.map(|child| if child == "nats" { &nats } else { kafka.as_ref().unwrap() }).collect();
        let mut outages: Vec<_> = fixed.iter().map(|outage| (*outage, brokers[0])).collect();
        for _ in 0..drawn {
            outages.push((OUTAGES[draws.below(OUTAGES.len())], brokers[draws.below(brokers.len())]));
        }
        for (outage, broker) in outages {
            println!(
                "seed {seed}: {count} over {children}, {strategy}; {outage:?} of {}",
                broker.running.backend()
            );
            let operator = Operator::connect(broker, &name).await;
            match outage {
                Outage::Kill => kill(&mut processors, broker, false).await,
                Outage::KillAndEmpty => kill(&mut processors, broker, true).await,
                Outage::Delete => delete_under_load(&mut processors, &operator).await,
                Outage::DeleteUnseen => replace_unseen(&mut processors, &operator, None).await,
                Outage::EmptyUnseen => replace_unseen(&mut processors, &operator, Some(broker)).await,
            }
            processors.check(true).await;
            // With `best-effort` they serve before this broker's queue is back.
            operator.until_created().await;
            processors.until_empty().await;
        }
        processors.stop().await;
    }
}

const LOSSES_OF_NATS: [Outage; 3] = [Outage::DeleteUnseen, Outage::Delete, Outage::KillAndEmpty];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn processors_come_back_from_outages() {
    suffer(1, &[QUEUES[0], QUEUES[5]], &LOSSES_OF_NATS, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn long_check_kafka_stands_in_during_the_outages_of_nats() {
    suffer(1, &[QUEUES[2]], &LOSSES_OF_NATS, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn long_check_processors_come_back_from_an_empty_kafka() {
    suffer(1, &[QUEUES[1]], &[Outage::DeleteUnseen, Outage::Delete, Outage::EmptyUnseen], 0).await;
}

/// `QUEUEBENCH_SEED` repeats a failure.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka, and minutes"]
async fn long_check_processors_come_back_from_outages() {
    let given = std::env::var("QUEUEBENCH_SEED").ok().map(|seed| seed.parse().unwrap());
    suffer(given.unwrap_or_else(|| RandomState::new().hash_one(())), &QUEUES, &[Outage::KillAndEmpty], 2)
        .await;
}
