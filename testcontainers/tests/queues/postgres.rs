//! PostgreSQL.

use std::time::Duration;

use queuebench_queue::message::Message;
use queuebench_queue::postgres::Postgres;
use queuebench_queue::{Delivery, Durability, Outcome, Producer, Queue, QueueError, Subscriber};
use serde_json::json;

use crate::common::{PATIENCE, Queues, open, options, server, speaks_tls};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_conforms_and_keeps_what_it_acknowledged_when_it_is_killed() {
    let Some(server) = server("postgres", Durability::ProcessCrash).await else { return };
    for (acknowledge, partitions) in [("delete", 1), ("mark", 4)] {
        let settings = json!({ "ack_wait_ms": 2_000, "acknowledge": acknowledge, "partitions": partitions });
        let storage = open::<Postgres>(server.address(), &settings).await.unwrap().storage().await;
        assert!(storage.unwrap().unwrap().bytes >= partitions * 8_192, "each partition has an index");
        let mut tables = Queues::<Postgres>::new(server.address(), settings);
        tables.capabilities.groups = false;
        tables.conform(&server).await;
    }
    speaks_tls::<Postgres>(&server, true).await;
    // Its children are in process groups of their own, but are paused too.
    server.pause().await.unwrap();
}

/// The durability class is a setting of the server, so the test reads it back from the server.
#[tokio::test]
async fn the_server_itself_says_which_durability_it_keeps() {
    for durability in [Durability::ProcessCrash, Durability::PowerLoss] {
        let Some(server) = server("postgres", durability).await else { return };

        match open::<Postgres>(server.address(), &json!({ "durability": "power-loss" })).await {
            Ok(queue) => {
                assert_eq!(durability, Durability::PowerLoss);
                assert_eq!(queue.effective_settings().await.unwrap()["fsync"], "on");
            }
            Err(error) => {
                assert_eq!(durability, Durability::ProcessCrash);
                assert!(matches!(error, QueueError::Setting { setting: "durability", .. }), "{error}");
            }
        }
        server.stop(Duration::from_secs(20)).await.unwrap();
    }
}

#[tokio::test]
async fn a_consumer_that_began_on_an_empty_table_does_not_scan_all_of_it() {
    const COUNT: i64 = 100;
    let Some(server) = server("postgres", Durability::ProcessCrash).await else { return };
    let queue = open::<Postgres>(server.address(), &json!({})).await.unwrap();
    let mut subscriber = queue.subscriber(options(500)).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    for _ in 0..COUNT {
        assert_eq!(producer.publish(Message::new("x")).await.unwrap().await, Outcome::Acknowledged);
        subscriber.recv().await.unwrap().ack().await.unwrap();
    }
    queue.close(PATIENCE).await.unwrap();

    let url = format!("postgres://postgres@{}/postgres", server.address());
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let counted = async {
        loop {
            let scans = "SELECT seq_scan FROM pg_stat_user_tables WHERE n_tup_del = $1";
            match client.query_opt(scans, &[&COUNT]).await.unwrap() {
                Some(row) => return row.get::<_, i64>(0),
                None => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    };
    let scans = tokio::time::timeout(PATIENCE, counted).await.expect("the server counts the deletes");
    assert!(scans < 10, "{scans} scans");
}
