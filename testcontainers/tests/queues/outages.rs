//! An outage is the server's: with each member paused or killed in turn, a client that was connected to it works again
//! if a fresh client of the other members does.
//!
//! It runs on NATS. `QUEUEBENCH_OUTAGES` names other backends, and then also limits how much later our client may be.
#![expect(clippy::print_stdout, reason = "tests")]

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use queuebench_queue::client::{Client, QueueSpec};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Delivery as _, Durability, Outcome, Producer, SubscribeOptions, Subscriber,
};
use queuebench_queue::{kafka::Kafka, nats::Nats, postgres::Postgres, rabbitmq::Rabbitmq};
use queuebench_testcontainers::{Cluster, StartOptions, Via, start_cluster};
use queuebench_waiting::DEADLINE;
use tokio::time::{Instant, interval, timeout};

use crate::common::fresh;

/// How long a member stays down at most.
const LONGEST_OUTAGE: Duration = Duration::from_secs(60);
/// A connected client needs a timeout to learn that a server is frozen. A fresh one is told which to avoid.
const DETECTION: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn long_check_our_client_works_again_if_a_fresh_one_does() {
    let named = std::env::var("QUEUEBENCH_OUTAGES").ok();
    let allowed = if named.is_some() { DETECTION } else { LONGEST_OUTAGE };
    let mut late = Vec::new();
    for backend in named.as_deref().unwrap_or("nats").split(',') {
        late.extend(match backend {
            "nats" => Box::pin(each_member::<Nats>(allowed)).await,
            "kafka" => Box::pin(each_member::<Kafka>(allowed)).await,
            "rabbitmq" => Box::pin(each_member::<Rabbitmq>(allowed)).await,
            "postgres" => Box::pin(each_member::<Postgres>(allowed)).await,
            other => panic!("QUEUEBENCH_OUTAGES: {other} has no replicas"),
        });
    }
    assert!(late.is_empty(), "{late:#?}");
}

/// Returns the cases in which our client was late.
async fn each_member<C: Client>(allowed: Duration) -> Vec<String> {
    let options = StartOptions {
        via: Via::Native,
        durability: Durability::NodeLoss,
        time_limit: DEADLINE,
        ..Default::default()
    };
    let cluster = start_cluster(C::NAME.parse().unwrap(), 3, &options).await.unwrap();
    let mut late = Vec::new();
    for (fault, victim) in
        ["pause", "kill"].into_iter().flat_map(|fault| (0..3).map(move |victim| (fault, victim)))
    {
        cluster.until_in_sync().await.unwrap();
        // The three cases of a fault share a queue, so one of them at least hits its leader.
        let name = format!("{fault}-{victim}");
        let hello = format!("before-{name}");
        // No standby is promoted, so PostgreSQL's clients always begin with the primary.
        let first = if C::NAME == Postgres::NAME { 0 } else { victim };
        let members = (first..first + 3).map(|member| member % 3);
        // A member that has just come back may still refuse requests.
        let connect = async |_| {
            let queue = open::<C>(&cluster, fault, members.clone()).await?;
            let producer = Producer::open(&queue, 4_096).await.ok()?;
            let group = SubscribeOptions {
                group: fault.to_owned(),
                prefetch: 4_096,
                acknowledge: Acknowledge::Explicit,
            };
            Some((queue.subscriber(group).await.ok()?, producer, queue))
        };
        let (mut subscriber, producer, queue) = until_some(connect, LONGEST_OUTAGE / 6).await.unwrap();
        let greet = async |_| {
            let outcome =
                producer.publish(Message::new(hello.clone()).with_id(hello.clone())).await.ok()?.await;
            (outcome == Outcome::Acknowledged).then_some(())
        };
        until_some(greet, Duration::from_secs(1)).await.unwrap();
        receive(&mut subscriber, &hello).await.unwrap();

        let member = &cluster.members()[victim];
        if fault == "pause" { member.pause() } else { member.kill() }.await.unwrap();
        let begin = Instant::now();
        let publish = async |producer: &Producer<_>, id: String| {
            let outcome = producer
                .publish(Message::new(name.clone()).with_id(format!("{name}-{id}")))
                .await
                .ok()?
                .await;
            (outcome == Outcome::Acknowledged).then(|| begin.elapsed())
        };
        let fresh = async |number| {
            let queue =
                open::<C>(&cluster, fault, members.clone().filter(|member| *member != victim)).await?;
            publish(&Producer::open(&queue, 1).await.ok()?, format!("fresh-{number}")).await
        };
        let (fresh, ours, delivered) = tokio::join!(
            until_some(fresh, Duration::from_secs(1)),
            until_some(
                async |number| publish(&producer, format!("ours-{number}")).await,
                Duration::from_millis(100)
            ),
            async {
                // What goes to a consumer at the frozen member comes again only after the ack wait.
                let more = until_some(
                    async |number| publish(&producer, format!("more-{number}")).await.and(None),
                    Duration::from_millis(250),
                );
                tokio::select! {
                    received = receive(&mut subscriber, &name) => received.map(|()| begin.elapsed()),
                    never = more => never,
                }
            },
        );
        let case =
            format!("{} {name}: fresh {fresh:.1?}, ours {ours:.1?}, delivered {delivered:.1?}", C::NAME);
        println!("{case}");
        let is_in_time = match (fresh, ours) {
            (Some(fresh), Some(ours)) => ours <= fresh + allowed && delivered.is_some(),
            (None, None) => C::NAME == Postgres::NAME && victim == 0,
            (_, ours) => ours.is_some(),
        };
        late.extend((!is_in_time).then_some(case));
        if fault == "pause" { member.resume().await } else { member.restart().await }.unwrap();
        let _ = queue.close(Duration::from_secs(1)).await;
    }
    late
}

async fn open<C: Client>(cluster: &Cluster, name: &str, members: impl Iterator<Item = usize>) -> Option<C> {
    let address = members.map(|member| cluster.members()[member].address()).collect::<Vec<_>>().join(",");
    let spec = QueueSpec { durability: Durability::NodeLoss, replicas: 3, ..QueueSpec::new(name, &address) };
    C::connect(serde_json::from_value(fresh::<C>(&spec)).unwrap()).await.ok()
}

/// Starts an attempt after each `pause`, without waiting for earlier ones, until one succeeds.
async fn until_some<T>(attempt: impl AsyncFn(u32) -> Option<T>, pause: Duration) -> Option<T> {
    let (mut attempts, mut next, mut number) = (FuturesUnordered::new(), interval(pause), 0);
    let first = async {
        loop {
            number += 1;
            tokio::select! {
                _ = next.tick() => attempts.push(attempt(number)),
                Some(outcome) = attempts.next() => if let Some(value) = outcome { return value },
            }
        }
    };
    timeout(LONGEST_OUTAGE, first).await.ok()
}

async fn receive(subscriber: &mut impl Subscriber, payload: &str) -> Option<()> {
    let found = async {
        loop {
            let delivery = subscriber.recv().await.unwrap();
            let is_wanted = delivery.message().payload == payload;
            let _ = delivery.ack().await;
            if is_wanted {
                return;
            }
        }
    };
    timeout(LONGEST_OUTAGE, found).await.ok()
}
