//! Other makers' servers, each imitated by a relay that changes some words of the original.

use std::time::Duration;

use queuebench_queue::client::{Client, QueueSpec};
use queuebench_queue::guest::{Findings, examine};
use queuebench_queue::kafka::Kafka;
use queuebench_queue::rabbitmq::Rabbitmq;
use queuebench_queue::redis::Redis;
use queuebench_queue::{Durability, Queue as _};

use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::common::server;

/// Pairs of equal length, so that no frame changes its size.
type Changes = Vec<(Vec<u8>, Vec<u8>)>;

async fn pass_on(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, changes: Changes) -> std::io::Result<()> {
    let mut bytes = Vec::new();
    while from.read_buf(&mut bytes).await? > 0 {
        // A word may lie across two reads.
        while let Ok(Ok(1..)) = timeout(Duration::from_millis(10), from.read_buf(&mut bytes)).await {}
        for (old, new) in &changes {
            while let Some(at) = bytes.windows(old.len()).position(|part| part == old) {
                bytes[at..at + old.len()].copy_from_slice(new);
            }
        }
        to.write_all(&std::mem::take(&mut bytes)).await?;
    }
    Ok(())
}

/// Returns the address of a relay that changes these words in both directions.
async fn relay(server: &str, words: &[(&str, &str)]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut changes: Changes = words.iter().map(|&(old, new)| (old.into(), new.into())).collect();
    // Kafka tells its clients where to connect.
    let advertised = |address: &str| {
        let (host, port) = address.split_once(':').unwrap();
        [host.as_bytes(), &port.parse::<i32>().unwrap().to_be_bytes()].concat()
    };
    changes.push((advertised(server), advertised(&address)));
    let server = server.to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = TcpStream::connect(&server).await.unwrap().into_split();
            tokio::spawn(pass_on(from_client, to_server, changes.clone()));
            tokio::spawn(pass_on(from_server, to_client, changes.clone()));
        }
    });
    address
}

fn config<C: Client>(address: &str, durability: Durability) -> C::Config {
    C::fresh(&QueueSpec { durability, ..QueueSpec::new("qb-compatible", address) })
}

async fn findings<C: Client>(address: &str, durability: Durability) -> Findings {
    let queue = serde_json::from_value(json!({ C::NAME: config::<C>(address, durability) })).unwrap();
    examine(&queue, |_| false).await.unwrap().remove(0)
}

fn version(findings: &Findings) -> &str {
    &findings.facts.iter().find(|(topic, _)| *topic == "version").unwrap().1
}

#[tokio::test]
#[ignore = "needs Redis"]
async fn a_server_like_redis_has_its_own_name_and_is_asked_for_each_command() {
    let redis = server("redis", Durability::ProcessCrash).await;
    let like_garnet = [("redis_version:8", "redis_version:2"), ("redis_git_sha1:", "garnet_version:")];
    let found = findings::<Redis>(&relay(redis.address(), &like_garnet).await, Durability::Volatile).await;
    assert!(version(&found).starts_with("Garnet ") && found.obstacles.is_empty(), "{found:?}");

    let lacking = relay(redis.address(), &[("XAUTOCLAIM", "XAUTOCLAIX")]).await;
    let found = findings::<Redis>(&lacking, Durability::Volatile).await;
    assert_eq!(found.obstacles, ["the server lacks commands that a run needs: XAUTOCLAIM"]);
}

#[tokio::test]
#[ignore = "needs RabbitMQ"]
async fn long_check_a_server_like_rabbitmq_has_its_own_versions_and_is_asked_for_a_queue() {
    let rabbitmq = server("rabbitmq", Durability::ProcessCrash).await;
    let like_lavinmq = [("RabbitMQ", "Lavin MQ"), ("versionS\0\0\0\x054", "versionS\0\0\0\x052")];
    let found =
        findings::<Rabbitmq>(&relay(rabbitmq.address(), &like_lavinmq).await, Durability::PowerLoss).await;
    assert!(version(&found).starts_with("Lavin MQ 2.") && found.obstacles.is_empty(), "{found:?}");
    assert!(found.proof.is_stated(), "{found:?}");

    let without_quorum_queues = relay(rabbitmq.address(), &[like_lavinmq[0], ("quorum", "quorux")]).await;
    let found = findings::<Rabbitmq>(&without_quorum_queues, Durability::PowerLoss).await;
    assert!(found.obstacles.concat().starts_with("Lavin MQ refuses a queue"), "{found:?}");
}

#[tokio::test]
#[ignore = "needs Kafka"]
async fn long_check_a_kafka_that_hides_its_flushing_runs_with_the_stated_class() {
    let kafka = server("kafka", Durability::ProcessCrash).await;
    assert!(!findings::<Kafka>(kafka.address(), Durability::PowerLoss).await.proof.is_stated());

    let hidden = [("flush.interval.messages", "flush.interval.hidden__")];
    let address = relay(kafka.address(), &hidden).await;
    assert!(findings::<Kafka>(&address, Durability::PowerLoss).await.proof.is_stated());

    // The topic exists, so that the relay does not change the request that creates it.
    let _created = Kafka::open(config::<Kafka>(kafka.address(), Durability::PowerLoss)).await.unwrap();
    let address = relay(kafka.address(), &[("flush.messages", "flush.hidden__")]).await;
    let queue = Kafka::open(config::<Kafka>(&address, Durability::PowerLoss)).await.unwrap();
    assert_eq!(queue.promise().durability, Durability::PowerLoss);
}
