//! RabbitMQ.

use queuebench_queue::message::Message;
use queuebench_queue::rabbitmq::Rabbitmq;
use queuebench_queue::{Durability, Outcome, Producer, Queue, RejectReason, conformance};
use queuebench_testcontainers::Running;
use serde_json::json;

use crate::common::{Queues, open, server, speaks_tls};
use crate::refusals::{self, refuses};

fn queues(server: &Running, kind: &str, client: &str) -> Queues<Rabbitmq> {
    let settings = json!({ "kind": kind, "client": client, "max_payload_bytes": 1 << 20 });
    let mut queues = Queues::new(server.address(), settings);
    queues.capabilities.depth = kind != "stream";
    queues.capabilities.max_payload_bytes = Some(1 << 20);
    queues
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs RabbitMQ"]
async fn streams_conform_and_quorum_queues_also_across_a_kill() {
    let server = server("rabbitmq", Durability::ProcessCrash).await;
    queues(&server, "quorum", "tuned").conform(&server).await;
    Box::pin(conformance::run_all(&queues(&server, "stream", "tuned"))).await.assert_passed();
    speaks_tls::<Rabbitmq>(&server, false).await;
    let with =
        |client| refuses::<Rabbitmq>(server.address(), refusals::RABBITMQ, json!({ "client": client }));
    tokio::join!(with("tuned"), with("stock"));

    let refused = open::<Rabbitmq>(server.address(), &json!({ "password": "wrong" })).await;
    assert_eq!(refused.unwrap_err().to_string(), "rabbitmq: the server refused the log-in");

    // The server confirms a message that it routes nowhere.
    let queue = open::<Rabbitmq>(server.address(), &json!({})).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    let publish = async || producer.publish(Message::new("x")).await.unwrap().await;
    assert_eq!(publish().await, Outcome::Rejected(RejectReason::Refused));
    queue.declare_group("later").await.unwrap();
    assert_eq!(publish().await, Outcome::Acknowledged);
    assert_eq!(queue.effective_settings().await.unwrap()["x-queue-type"], "quorum");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs RabbitMQ"]
async fn long_check_streams_and_the_stock_client_conform_across_a_kill() {
    let server = server("rabbitmq", Durability::ProcessCrash).await;
    for (kind, client) in [("stream", "tuned"), ("classic", "stock"), ("stream", "stock")] {
        queues(&server, kind, client).conform(&server).await;
    }
    let queue =
        open::<Rabbitmq>(server.address(), &json!({ "kind": "classic", "client": "stock" })).await.unwrap();
    let producer = Producer::open(&queue, 1).await.unwrap();
    assert_eq!(
        producer.publish(Message::new("x")).await.unwrap().await,
        Outcome::Rejected(RejectReason::Refused)
    );
    queue.declare_group("later").await.unwrap();
    assert_eq!(queue.effective_settings().await.unwrap()["x-queue-type"], "classic");
    assert_eq!(queue.promise().durability, Durability::ProcessCrash);
}
