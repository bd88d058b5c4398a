//! Messages that wait in Kafka for longer than its retention.

use std::collections::BTreeMap;

use queuebench_queue::kafka::{KafkaConfig, Retention, keep_unprocessed};
use queuebench_waiting::{DEADLINE, until};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

const GROUP: &str = "readers";
const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1_000;

async fn settings(admin: &AdminClient<DefaultClientContext>, topic: &str) -> BTreeMap<String, String> {
    let described = admin.describe_configs([&ResourceSpecifier::Topic(topic)], &AdminOptions::new()).await;
    let entries = described.unwrap().remove(0).unwrap().entries;
    entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

async fn until_unlimited(admin: &AdminClient<DefaultClientContext>, topic: &str) {
    let is_unlimited = async || {
        let age_ms: i64 = settings(admin, topic).await["retention.ms"].parse().unwrap();
        age_ms > 10_000 * WEEK_MS
    };
    until("no age limit on the topic", is_unlimited).await;
}

/// Processors have run on this broker before, with their default topic.
pub(crate) async fn kafka_deletes_only_what_is_processed(brokers: &str) {
    let mut client = ClientConfig::new();
    client.set("bootstrap.servers", brokers);
    let admin: AdminClient<DefaultClientContext> = client.create().unwrap();
    until_unlimited(&admin, "diplom-messages").await;
    until_unlimited(&admin, "diplom-messages-dead-letters").await;

    let topic = |name| NewTopic::new(name, 1, TopicReplication::Fixed(1));
    let topics = [
        topic("waiting").set("segment.ms", "1234567"),
        topic("forever").set("retention.ms", "-1"),
        topic("limited").set("retention.ms", "60000"),
    ];
    for created in admin.create_topics(&topics, &AdminOptions::new()).await.unwrap() {
        created.unwrap();
    }
    let keep = async |topic: &str| {
        let config = KafkaConfig::new(brokers, topic);
        let works = async || keep_unprocessed(config.clone(), Some(GROUP.to_owned())).await.is_ok();
        until("a topic that answers", works).await;
        keep_unprocessed(config.clone(), Some(GROUP.to_owned())).await.unwrap()
    };
    assert_eq!(keep("limited").await, Retention::Limited { setting: "retention.ms", value: 60_000 });
    assert_eq!(keep("waiting").await, Retention::UntilProcessed);
    until_unlimited(&admin, "waiting").await;
    assert_eq!(settings(&admin, "waiting").await["segment.ms"], "1234567");

    // Three messages from 1970, and one of now.
    let producer: FutureProducer = client.create().unwrap();
    for topic in ["waiting", "forever"] {
        for timestamp in [Some(WEEK_MS), Some(WEEK_MS), Some(WEEK_MS), None] {
            let record = FutureRecord { timestamp, ..FutureRecord::<(), _>::to(topic).payload("x") };
            producer.send_result(record).map_err(|(error, _)| error).unwrap().await.unwrap().unwrap();
        }
    }
    let reader: BaseConsumer = client.set("group.id", GROUP).create().unwrap();
    for (topic, committed, first_kept) in [("waiting", 2, 2), ("waiting", 4, 3), ("forever", 4, 0)] {
        let mut position = TopicPartitionList::new();
        position.add_partition_offset(topic, 0, Offset::Offset(committed)).unwrap();
        reader.commit(&position, CommitMode::Sync).unwrap();
        assert_eq!(keep(topic).await, Retention::UntilProcessed);
        assert_eq!(reader.fetch_watermarks(topic, 0, DEADLINE).unwrap(), (first_kept, 4), "{topic}");
    }
}
