//! A topic whose `max.message.bytes` changes under a publisher.

use std::collections::BTreeMap;
use std::ops::Range;

use queuebench_queue::kafka::{Kafka, KafkaPublisher};
use queuebench_queue::message::Message;
use queuebench_queue::{Delivery, Outcome, PublishError, Publisher, RejectReason, Token};
use queuebench_waiting::{DEADLINE, until};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::producer::{FutureProducer, FutureRecord};

use super::common::{close_and_remove, open, open_publisher, receive, shared_topic, subscribe};

/// A topic of one partition. A batch waits until it is full or its publisher has long been silent.
async fn topic(name: &str) -> Kafka {
    let mut config = shared_topic(name);
    config.partitions = 1;
    config.linger_ms = 300;
    open(config).await
}

async fn set_limit(queue: &Kafka, bytes: &str) {
    let config = queue.config();
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", &config.brokers).create().unwrap();
    let change = AlterConfig::new(ResourceSpecifier::Topic(&config.topic)).set("max.message.bytes", bytes);
    admin.alter_configs([&change], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
    // The broker shows the limit a moment before its log applies it, so ask with a message.
    let mut probe = ClientConfig::new();
    probe.set("bootstrap.servers", &config.brokers).set("message.max.bytes", "9000000");
    let probe: FutureProducer = probe.create().unwrap();
    let payload = vec![0; bytes.parse().unwrap()];
    let is_refused = async || {
        let record = FutureRecord::<(), _>::to(&config.topic).payload(&payload);
        probe.send(record, DEADLINE).await.is_err()
    };
    until("the new limit", is_refused).await;
}

fn message(number: u64, key: u64, bytes: usize) -> Message {
    let mut message = Message::new(vec![7; bytes]).with_id(number.to_string()).with_key(key.to_string());
    message.headers.push(("source".into(), "meter".into()));
    message
}

async fn send(publisher: &KafkaPublisher, numbers: Range<u64>, make: impl Fn(u64) -> Message) {
    for number in numbers {
        let _ = publisher.publish(make(number), Token(number)).await.unwrap();
    }
}

/// The numbers of the next `count` messages by key. Each message must be as `make` made it.
async fn read(queue: &Kafka, count: usize, make: impl Fn(u64) -> Message) -> BTreeMap<Vec<u8>, Vec<u64>> {
    let mut subscriber = subscribe(queue).await;
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    while by_key.values().map(Vec::len).sum::<usize>() < count {
        let delivery = receive(&mut subscriber).await;
        // A probe of `set_limit` has no id.
        if let Ok(number) = delivery.message().id.as_str().parse() {
            assert!(*delivery.message() == make(number), "message {number} has changed");
            by_key.entry(delivery.message().key.to_vec()).or_default().push(number);
        }
        delivery.ack().await.unwrap();
    }
    by_key
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn only_messages_over_a_lowered_limit_are_refused_and_only_until_it_is_raised() {
    let queue = topic("lowered").await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    set_limit(&queue, "100000").await;
    let make = |number| message(number, number, if number % 1_000 == 0 { 200_000 } else { 30_000 });
    send(&publisher, 0..160, make).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(outcomes.for_token(0), Some(Outcome::Rejected(RejectReason::TooLarge)));
    assert_eq!(outcomes.count(Outcome::Acknowledged), 159);
    let refused = publisher.publish(make(1_000), Token(1_000)).await;
    assert_eq!(refused, Err(PublishError::TooLarge { size: 200_000, limit: 99_872 }));

    set_limit(&queue, "500000").await;
    let publish = async || publisher.publish(make(1_000), Token(1_000)).await;
    let _ = until("the raised limit", publish).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(outcomes.count(Outcome::Acknowledged), 160);
    assert_eq!(read(&queue, 160, make).await.len(), 160, "each is stored once");
    close_and_remove(&queue).await;
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn a_lowered_limit_breaks_the_order_of_no_key() {
    const SENT: u64 = 36;
    let queue = topic("overtaken").await;
    let (publisher, outcomes) = open_publisher(&queue).await;
    set_limit(&queue, "100000").await;
    // The first 34 fill a batch, which is refused. The last two fit, and may overtake them. Even ones share a key.
    let make = |number| message(number, if number % 2 == 0 { 0 } else { number }, 30_000);
    send(&publisher, 0..SENT, make).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);

    let is_acknowledged = |number: &u64| outcomes.for_token(*number) == Some(Outcome::Acknowledged);
    let acknowledged = outcomes.count(Outcome::Acknowledged);
    assert_eq!(acknowledged + outcomes.count(Outcome::Rejected(RejectReason::Refused)), outcomes.len());
    let stored = read(&queue, acknowledged, make).await;
    let shared: Vec<_> = (0..SENT).step_by(2).filter(is_acknowledged).collect();
    assert_eq!(stored[&b"0"[..]], shared);
    assert!((1..SENT).step_by(2).all(|number| is_acknowledged(&number)), "nothing overtakes these");
    close_and_remove(&queue).await;
}
