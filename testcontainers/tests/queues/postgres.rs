//! PostgreSQL.

use std::time::Duration;

use queuebench_queue::postgres::Postgres;
use queuebench_queue::{Durability, Queue, QueueError};
use serde_json::json;

use crate::common::{Queues, open, server, speaks_tls};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_conforms_and_keeps_what_it_acknowledged_when_it_is_killed() {
    let Some(server) = server("postgres", Durability::ProcessCrash).await else { return };
    for (acknowledge, partitions) in [("delete", 1), ("mark", 4)] {
        let settings = json!({ "ack_wait_ms": 2_000, "acknowledge": acknowledge, "partitions": partitions });
        let storage = open::<Postgres>(server.address(), &settings).await.unwrap().storage().await;
        assert!(storage.unwrap().unwrap().bytes >= partitions * 8_192, "each partition has an index");
        let mut tables = Queues::<Postgres>::new(server.address(), settings);
        tables.can.groups = false;
        tables.conform(&server).await;
    }
    speaks_tls::<Postgres>(&server, true).await;
    // Its children are in process groups of their own, and stand still all the same.
    server.pause().await.unwrap();
}

/// The durability class is a setting of the server, and its own word is the proof.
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
