//! What someone else does to the processors' stream or topic, with the brokers' own clients.

use std::collections::BTreeSet;
use std::time::Duration;

use async_nats::jetstream::{self, Context, consumer, stream};
use queuebench_pipeline::wire::DataMessage;
use queuebench_testcontainers::Server;
use queuebench_waiting::{DEADLINE, block_until, until};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

use super::deployment::{Broker, message};

/// A stream or a topic, with what it takes to create it again.
pub(crate) enum Operator {
    Nats { url: String, stream: Box<stream::Config>, consumer: Box<consumer::Config> },
    Kafka { client: ClientConfig, topic: String, partitions: i32 },
}

async fn connect(url: &str) -> Context {
    jetstream::new(async_nats::connect(url).await.unwrap())
}

fn admin(client: &ClientConfig) -> AdminClient<DefaultClientContext> {
    client.create().unwrap()
}

/// 0 if the topic does not exist.
fn partitions_of(client: &ClientConfig, topic: &str) -> i32 {
    let metadata = admin(client).inner().fetch_metadata(Some(topic), DEADLINE).unwrap();
    metadata.topics()[0].partitions().len().try_into().unwrap()
}

impl Operator {
    pub(crate) async fn connect(broker: &Broker, name: &str) -> Self {
        if broker.running.backend() == Server::Nats {
            let url = broker.nats_url();
            let stream = connect(&url).await.get_stream(name).await.unwrap();
            let consumer = Box::new(stream.consumer_info("messages-consumer").await.unwrap().config);
            return Self::Nats { url, stream: Box::new(stream.cached_info().config.clone()), consumer };
        }
        let mut client = ClientConfig::new();
        client.set("bootstrap.servers", broker.running.address()).set("allow.auto.create.topics", "false");
        Self::Kafka { partitions: partitions_of(&client, name), client, topic: name.to_owned() }
    }

    pub(crate) async fn delete(&self) {
        match self {
            Self::Nats { url, stream, .. } => {
                connect(url).await.delete_stream(&stream.name).await.unwrap();
            }
            Self::Kafka { client, topic, .. } => {
                let deleted = admin(client).delete_topics(&[topic], &AdminOptions::new()).await;
                deleted.unwrap().remove(0).unwrap();
            }
        }
    }

    /// Waits until the processors have created the queue again.
    pub(crate) async fn until_created(&self) {
        match self {
            Self::Nats { url, stream, consumer } => {
                let js = connect(url).await;
                let name = consumer.durable_name.as_ref().unwrap();
                let exists = async || {
                    js.get_consumer_from_stream::<consumer::Config, _, _>(name, &stream.name).await.is_ok()
                };
                until("a stream with its consumer", exists).await;
            }
            Self::Kafka { client, topic, partitions } => {
                until("a topic", async || partitions_of(client, topic) > 0).await;
                assert_eq!(partitions_of(client, topic), *partitions, "the partitions of the new topic");
            }
        }
    }

    /// Creates the queue as it was, and publishes these ids, spread evenly over the partitions.
    pub(crate) async fn create_with(&self, ids: &[String]) {
        match self {
            Self::Nats { url, stream, consumer } => {
                let js = connect(url).await;
                // The server may still be removing the folder of the stream before.
                until("a new stream", async || js.create_stream(&**stream).await.is_ok()).await;
                js.create_consumer_on_stream((**consumer).clone(), &stream.name).await.unwrap();
                for id in ids {
                    js.publish(stream.subjects[0].clone(), message(id).into()).await.unwrap().await.unwrap();
                }
            }
            Self::Kafka { client, topic, partitions } => {
                let new = NewTopic::new(topic, *partitions, TopicReplication::Fixed(1));
                let created = admin(client).create_topics([&new], &AdminOptions::new()).await;
                created.unwrap().remove(0).unwrap();
                until("a new topic", async || partitions_of(client, topic) > 0).await;
                let producer: FutureProducer = client.create().unwrap();
                let mut reports = Vec::new();
                for (id, partition) in ids.iter().zip((0..*partitions).cycle()) {
                    let payload = message(id);
                    let record = FutureRecord::<(), _>::to(topic).partition(partition).payload(&payload);
                    reports.push(producer.send_result(record).map_err(|(error, _)| error).unwrap());
                }
                for report in reports {
                    report.await.unwrap().unwrap();
                }
            }
        }
    }

    /// The ids that a topic holds. `None` for a stream, since that forgets what was processed.
    pub(crate) fn stored(&self) -> Option<BTreeSet<String>> {
        let Self::Kafka { client, topic, partitions } = self else { return None };
        let mut client = client.clone();
        let reader: BaseConsumer =
            client.set("group.id", "unused").set("enable.partition.eof", "true").create().unwrap();
        let mut all = TopicPartitionList::new();
        all.add_partition_range(topic, 0, partitions - 1);
        all.set_all_offsets(Offset::Beginning).unwrap();
        reader.assign(&all).unwrap();

        let mut ids = BTreeSet::new();
        let mut unread: BTreeSet<_> = (0..*partitions).collect();
        block_until("every partition is read to its end", || {
            while let Some(polled) = reader.poll(Duration::ZERO) {
                match polled {
                    Ok(record) => _ = ids.insert(DataMessage::parse(record.payload().unwrap()).unwrap().id),
                    Err(KafkaError::PartitionEOF(partition)) => _ = unread.remove(&partition),
                    Err(_) => {}
                }
            }
            unread.is_empty()
        });
        Some(ids)
    }
}
