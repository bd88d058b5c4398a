//! Several messages with one id, over NATS, which would drop all but the first. And messages that wait long.

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::stream;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use queuebench_pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_pipeline::processor::{self, Processing, ProcessingError};
use queuebench_pipeline::wire::DataMessage;
use queuebench_testcontainers::Server;
use queuebench_waiting::{DEADLINE, until};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::deployment::{Broker, post};
use super::{Gated, POISON, PUBLISH_TIMEOUT_MS};

/// Notes each payload that has passed the gate.
struct Noting {
    gated: Gated,
    payloads: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Processing for Noting {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        let result = self.gated.process(message).await;
        self.payloads.lock().push(message.payload.clone());
        result
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn every_message_of_one_id_is_processed_across_a_restart() {
    let nats = Broker::start(Server::Nats).await;
    let js = async_nats::jetstream::new(async_nats::connect(nats.nats_url()).await.unwrap());
    for queue_type in ["nats", "composite"] {
        // The stream of an existing deployment, which drops what has waited for a day.
        let existing = stream::Config {
            name: queue_type.to_owned(),
            subjects: vec![format!("{queue_type}.messages")],
            retention: stream::RetentionPolicy::WorkQueue,
            max_age: Duration::from_secs(24 * 60 * 60),
            ..stream::Config::default()
        };
        let mut messages = js.create_stream(existing).await.unwrap();
        send_one_id_across_a_restart(&nats, queue_type).await;
        assert_eq!(messages.info().await.unwrap().config.max_age, Duration::ZERO);
        let dead_letters = js.get_stream(format!("{queue_type}-dead")).await.unwrap();
        assert_eq!(dead_letters.cached_info().state.messages, 2, "{queue_type}");
    }
}

async fn send_one_id_across_a_restart(nats: &Broker, queue_type: &str) {
    let config = ProcessorConfig {
        server: ServerConfig::loopback(),
        queue_type: queue_type.to_owned(),
        nats_stream: queue_type.to_owned(),
        composite_providers: "nats,memory".to_owned(),
        nats_url: nats.nats_url(),
        // Most messages wait in the broker.
        workers: 1,
        batch: 1,
        prefetch: 1,
        publish_timeout_ms: PUBLISH_TIMEOUT_MS,
        ..ProcessorConfig::default()
    };
    let payloads = Arc::<Mutex<Vec<Vec<u8>>>>::default();
    let start = async |gate| {
        let processing = Noting { gated: Gated(gate), payloads: Arc::clone(&payloads) };
        processor::start_processing(config.clone(), processing).await.unwrap()
    };
    let http = Client::builder(TokioExecutor::new()).build_http();
    let send = async |to, payload: &[u8]| {
        let body = format!(r#"{{"id":"order-7","data":"{}"}}"#, String::from_utf8_lossy(payload));
        assert_eq!(post(&http, to, "/enqueue", body).await.unwrap().0, 202);
    };

    let backlog: [&[u8]; 5] = [b"created", b"paid", b"paid", b"paid", b"shipped"];
    let gate = Arc::new(Semaphore::new(0));
    let first = start(Arc::clone(&gate)).await;
    for payload in backlog {
        send(first.address(), payload).await;
    }
    let release = async {
        until("the processor stops listening", async || TcpStream::connect(first.address()).await.is_err())
            .await;
        // Aim for the time when it takes no more from the queue. The result is the same whenever the gate opens.
        tokio::time::sleep(Duration::from_millis(20)).await;
        gate.add_permits(backlog.len());
    };
    // A shutdown reports the standby copies that the memory queue still holds. They are no loss.
    let _ = tokio::join!(first.shutdown(DEADLINE), release);

    let second = start(Arc::new(Semaphore::new(Semaphore::MAX_PERMITS))).await;
    for _ in 0..2 {
        send(second.address(), POISON).await;
    }
    let mut sent = [&backlog[..], &[POISON; 2]].concat();
    until("every message is processed", async || payloads.lock().len() >= sent.len()).await;
    let _ = second.shutdown(DEADLINE).await;
    let mut processed = payloads.lock().clone();
    processed.sort();
    sent.sort();
    assert_eq!(processed, sent);
    let ids: Vec<_> = second.dead_letters().iter().map(|letter| letter.message.id.to_string()).collect();
    assert_eq!(ids, ["order-7"; 2]);
}
