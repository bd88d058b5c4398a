//! The NATS backend against a real nats-server with JetStream and file storage.
#![expect(clippy::print_stdout, reason = "tests")]

mod access;
mod conforms;
mod connections;
mod consuming;
mod faults;
mod opening;
mod server;
mod sink;

use std::sync::Arc;

use queuebench_queue::message::Message;
use queuebench_queue::nats::{Nats, NatsConfig, NatsPublisher, NatsSubscriber};
use queuebench_queue::{
    Acknowledge, Delivery, Outcome, Publisher, Queue, SubscribeOptions, Subscriber, Token,
};
use queuebench_waiting::{DEADLINE, in_time};
use server::Server;
use sink::Sink;

fn options(prefetch: usize) -> SubscribeOptions {
    group("workers", prefetch)
}

fn group(name: &str, prefetch: usize) -> SubscribeOptions {
    SubscribeOptions { group: name.to_owned(), prefetch, acknowledge: Acknowledge::Explicit }
}

fn numbered(n: u64) -> Message {
    Message::new(format!("message {n}")).with_id(format!("id-{n}"))
}

/// Opens a queue and a publisher that reports to the sink.
async fn open_publisher(config: NatsConfig) -> (Nats, Arc<Sink>, NatsPublisher) {
    let (queue, sink) = (Nats::open(config).await.unwrap(), Sink::new());
    let publisher = queue.publisher(sink.clone()).await.unwrap();
    (queue, sink, publisher)
}

async fn publish(publisher: &NatsPublisher, tokens: std::ops::Range<u64>) {
    for n in tokens {
        let _pending = publisher.publish(numbered(n), Token(n)).await.unwrap();
    }
}

/// Takes and acknowledges `count` messages; the payloads in order of arrival.
async fn take(subscriber: &mut NatsSubscriber, count: usize) -> Vec<String> {
    let mut payloads = Vec::new();
    while payloads.len() < count {
        let delivery = in_time("a message", subscriber.recv()).await.unwrap();
        payloads.push(String::from_utf8(delivery.message().payload.to_vec()).unwrap());
        delivery.ack().await.unwrap();
    }
    payloads
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn what_is_acknowledged_arrives_in_order_with_all_its_parts() {
    let server = Server::start("");
    let (queue, sink, publisher) = open_publisher(server.config("ORDER")).await;
    let mut full = numbered(0).with_key("k-ü");
    full.headers = vec![("trace".into(), "a: b".into())];
    let _pending = publisher.publish(full.clone(), Token(0)).await.unwrap();
    publish(&publisher, 1..2_000).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    let outcomes = sink.all();
    assert_eq!(outcomes.len(), 2_000);
    assert!(outcomes.values().all(|outcome| *outcome == Outcome::Acknowledged));

    let mut subscriber = queue.subscriber(options(100)).await.unwrap();
    let first = subscriber.recv().await.unwrap();
    assert_eq!(*first.message(), full);
    assert_eq!(first.attempt(), Some(1));
    first.ack().await.unwrap();
    let payloads = take(&mut subscriber, 1_999).await;
    let expected: Vec<String> = (1..2_000).map(|n| format!("message {n}")).collect();
    assert_eq!(payloads, expected);
    queue.close(DEADLINE).await.unwrap();
    let statistics = queue.statistics();
    assert_eq!((statistics.accepted, statistics.acknowledged), (2_000, 2_000));
    assert_eq!((statistics.delivered, statistics.acked, statistics.nacked), (2_000, 2_000, 0));
    assert_eq!(statistics.reconnects, 0);
}

/// A call that waits for one of these timeouts misses the test's deadline.
fn patient(config: NatsConfig) -> NatsConfig {
    let ms = 2 * 1_000 * DEADLINE.as_secs();
    NatsConfig {
        ack_timeout_ms: ms,
        connect_timeout_ms: ms,
        request_timeout_ms: ms,
        ping_interval_ms: ms,
        ..config
    }
}
