//! The whole pipeline over real brokers: NATS, Kafka, and a composite of both.
//!
//! The steps of the integration test that deployments run: ten posts through the gateway, ten answers 200, and
//! the processed count rises by exactly ten. One more comes by gRPC. One that cannot be processed becomes a dead
//! letter, whole. Then the processor restarts with messages in hand and in the queue, and every message that was
//! acknowledged to a client is processed. Two processors on one NATS or Kafka share the work.
#![expect(clippy::unwrap_used, reason = "tests")]

#[path = "pipeline_brokers/deployment.rs"]
mod deployment;
#[path = "pipeline_brokers/migration.rs"]
mod migration;
#[path = "pipeline_brokers/operator.rs"]
mod operator;
#[path = "pipeline_brokers/outages.rs"]
mod outages;
#[path = "pipeline_brokers/oversize.rs"]
mod oversize;
#[path = "pipeline_brokers/repeats.rs"]
mod repeats;
#[path = "pipeline_brokers/retention.rs"]
mod retention;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use queuebench_pipeline::config::{Env, Settings};
use queuebench_pipeline::embedded::{self, Embedded};
use queuebench_pipeline::grpc::proto::IngestRequest;
use queuebench_pipeline::grpc::proto::ingest_service_client::IngestServiceClient;
use queuebench_pipeline::processor::{Prefix, Processing, ProcessingError};
use queuebench_pipeline::wire::DataMessage;
use queuebench_testcontainers::{Running, Server, StartOptions, start};
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

/// The most that a processor accepts.
const PUBLISH_TIMEOUT_MS: u64 = 60_000;

/// A broker of this test's own, since the pipeline's names are fixed.
async fn broker(backend: Server) -> Running {
    let options = StartOptions { external: None, time_limit: DEADLINE, ..StartOptions::from_env(backend) };
    start(backend, options).await.unwrap()
}

/// A message that fails on every attempt.
const POISON: &[u8] = b"poison";

/// Standard processing that blocks until the test releases it, one message at a time.
struct Gated(Arc<Semaphore>);

impl Processing for Gated {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        let Ok(permit) = self.0.acquire().await else {
            return Err(ProcessingError::Retry("the gate is gone".to_owned()));
        };
        permit.forget();
        if message.payload == POISON {
            return Err(ProcessingError::Fatal("poison".to_owned()));
        }
        Prefix.process(message).await
    }
}

/// Notes the id of each message that has passed the gate.
struct NotingIds {
    gated: Gated,
    processed: watch::Sender<Vec<String>>,
}

impl Processing for NotingIds {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        let result = self.gated.process(message).await;
        self.processed.send_modify(|ids| ids.push(message.id.clone()));
        result
    }
}

/// One pipeline, what it has processed, and the gate before its processing.
struct Subject {
    pipeline: Embedded,
    processed: watch::Receiver<Vec<String>>,
    gate: Arc<Semaphore>,
    http: Client<HttpConnector, Full<Bytes>>,
}

impl Subject {
    async fn start(environment: &[(&str, &str)], open_gate: bool) -> Self {
        let mut settings = Settings::load(None, &Env::from_pairs(environment)).unwrap();
        for upstream in [
            &mut settings.gateway.ingest,
            &mut settings.gateway.processor,
            &mut settings.ingest.processor,
            &mut settings.grpc.processor,
        ] {
            upstream.timeout_ms = DEADLINE.as_secs() * 1_000;
            upstream.connect_timeout_ms = upstream.timeout_ms;
        }
        settings.processor.publish_timeout_ms = PUBLISH_TIMEOUT_MS;
        // A small prefetch, so that most messages wait in the broker.
        (settings.processor.workers, settings.processor.batch, settings.processor.prefetch) = (2, 1, 8);
        let (sender, processed) = watch::channel(Vec::new());
        let gate = Arc::new(Semaphore::new(if open_gate { Semaphore::MAX_PERMITS } else { 0 }));
        let processing = NotingIds { gated: Gated(Arc::clone(&gate)), processed: sender };
        let pipeline = embedded::start_processing(settings, processing).await.unwrap();
        let http = Client::builder(TokioExecutor::new()).build_http();
        Self { pipeline, processed, gate, http }
    }

    async fn send(&self, request: http::Request<Full<Bytes>>) -> (u16, serde_json::Value) {
        let answer = in_time("an answer", self.http.request(request)).await.unwrap();
        let status = answer.status().as_u16();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap_or_else(|_| panic!("{status} {body:?}")))
    }

    /// Posts messages to the public route; the ids under which they were acknowledged.
    async fn post(&self, count: usize) -> BTreeSet<String> {
        let mut ids = BTreeSet::new();
        for index in 0..count {
            let body = format!(r#"{{"source":"test-{index}","data":"x","metadata":{{"seq":"{index}"}}}}"#);
            let request = http::Request::post(format!("http://{}/api/v1/ingest", self.pipeline.address()));
            let (status, answer) = self.send(request.body(Full::new(body.into())).unwrap()).await;
            assert_eq!(status, 200, "{answer}");
            ids.insert(answer["messageId"].as_str().unwrap().to_owned());
        }
        assert_eq!(ids.len(), count, "every message has an id of its own");
        ids
    }

    async fn stats(&self) -> serde_json::Value {
        let request = http::Request::get(format!("http://{}/stats", self.pipeline.processor.address()));
        self.send(request.body(Full::default()).unwrap()).await.1
    }

    async fn until_processed(&self, at_least: usize) {
        let mut processed = self.processed.clone();
        let enough = processed.wait_for(|ids| ids.len() >= at_least);
        in_time("enough are processed", enough).await.unwrap();
    }

    /// Asks for statistics until nothing is left in the queue and so many are counted.
    async fn until_empty(&self, at_least: usize) -> serde_json::Value {
        until("an empty queue", async || {
            let stats = self.stats().await;
            let counted = stats["pool"]["ProcessedCount"].as_u64().unwrap();
            if stats["queue"]["CurrentSize"] == 0 && counted >= at_least as u64 {
                Ok(stats)
            } else {
                Err(stats)
            }
        })
        .await
    }

    fn ids(&self) -> BTreeSet<String> {
        self.processed.borrow().iter().cloned().collect()
    }

    async fn shutdown(&self) {
        self.pipeline.shutdown(DEADLINE).await.unwrap();
    }
}

async fn ten_posts_are_ten_messages(environment: &[(&str, &str)]) {
    let subject = Subject::start(environment, true).await;
    assert_eq!(subject.stats().await["pool"]["ProcessedCount"], 0);
    let sent = subject.post(10).await;
    subject.until_processed(10).await;
    let stats = subject.until_empty(10).await;
    assert_eq!(stats["pool"]["ProcessedCount"], 10, "{stats}");
    assert_eq!(stats["queue"]["TotalEnqueued"], 10, "{stats}");
    assert_eq!(stats["pool"]["ErrorCount"], 0, "{stats}");
    assert_eq!(subject.ids(), sent);

    let grpc = format!("http://{}", subject.pipeline.grpc.address());
    let mut client = IngestServiceClient::connect(grpc).await.unwrap();
    let by_grpc = client.ingest(IngestRequest { data: b"x".to_vec(), ..IngestRequest::default() }).await;
    let by_grpc = by_grpc.unwrap().into_inner();
    subject.until_processed(11).await;
    assert!(subject.ids().contains(&by_grpc.message_id), "{by_grpc:?}");

    let poison = r#"{"id":"bad","source":"test","payload":"cG9pc29u"}"#;
    let request = http::Request::post(format!("http://{}/enqueue", subject.pipeline.address()));
    let answer = subject.http.request(request.body(Full::new(poison.into())).unwrap()).await.unwrap();
    assert_eq!(answer.status(), 202);
    subject.until_processed(12).await;
    until("a dead letter", async || !subject.pipeline.processor.dead_letters().is_empty()).await;
    subject.until_empty(11).await;
    let letters = subject.pipeline.processor.dead_letters();
    assert_eq!(letters.len(), 1, "{letters:?}");
    assert_eq!(letters[0].message.payload, poison, "it goes to the dead letters as it lay in the queue");
    subject.shutdown().await;
}

async fn a_restart_midway_loses_nothing(environment: &[(&str, &str)]) {
    const SENT: usize = 40;
    const BEFORE: usize = 5;
    // Release messages one by one during shutdown: the two workers finish theirs, most of the rest remain.
    const PERMIT_INTERVAL: Duration = Duration::from_millis(100);
    let first = Subject::start(environment, false).await;
    let sent = first.post(SENT).await;
    first.gate.add_permits(BEFORE);
    first.until_processed(BEFORE).await;
    let processor = first.pipeline.processor.address();
    let release = async {
        until("the processor stops listening", async || TcpStream::connect(processor).await.is_err()).await;
        loop {
            first.gate.add_permits(1);
            tokio::time::sleep(PERMIT_INTERVAL).await;
        }
    };
    tokio::select! {
        () = first.shutdown() => {}
        () = release => {}
    }
    let done = first.ids();
    assert!(done.len() >= BEFORE && done.len() < SENT, "{}", done.len());
    drop(first);

    let second = Subject::start(environment, true).await;
    second.until_processed(SENT - done.len()).await;
    second.until_empty(SENT - done.len()).await;
    let all: BTreeSet<_> = done.union(&second.ids()).cloned().collect();
    assert_eq!(all, sent, "what was acknowledged is what was processed");
    second.shutdown().await;
}

async fn two_processors_share_the_work(environment: &[(&str, &str)]) {
    let (one, two) = (Subject::start(environment, true).await, Subject::start(environment, true).await);
    let mut sent = BTreeSet::new();
    // Post all messages through the first pipeline.
    until("both have processed some", async || {
        sent.extend(one.post(20).await);
        !one.ids().is_empty() && !two.ids().is_empty()
    })
    .await;
    let processed = || -> BTreeSet<String> { one.ids().union(&two.ids()).cloned().collect() };
    until("all are processed", async || sent.is_subset(&processed())).await;
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS and Kafka"]
async fn the_pipeline_keeps_its_guarantees_over_every_durable_queue() {
    let nats = broker(Server::Nats).await;
    let kafka = broker(Server::Kafka).await;
    let url = format!("nats://{}", nats.address().trim_start_matches("nats://"));
    // One after the other on the same brokers, as when a deployment changes its QUEUE_TYPE.
    for (queue_type, strategy) in
        [("nats", ""), ("kafka", ""), ("composite", "fail-fast"), ("composite", "best-effort")]
    {
        let environment = [
            ("QUEUE_TYPE", queue_type),
            ("NATS_URL", url.as_str()),
            ("KAFKA_BROKERS", kafka.address()),
            // The first one makes a topic of one partition, as a broker does that is asked for an unknown topic;
            // the others find it.
            ("KAFKA_PARTITIONS", if queue_type == "kafka" { "1" } else { "4" }),
            ("COMPOSITE_PROVIDERS", "nats, kafka"),
            ("COMPOSITE_STRATEGY", strategy),
        ];
        ten_posts_are_ten_messages(&environment).await;
        a_restart_midway_loses_nothing(&environment).await;
    }
    for queue_type in ["nats", "kafka"] {
        let environment = [
            ("QUEUE_TYPE", queue_type),
            ("NATS_URL", url.as_str()),
            ("KAFKA_BROKERS", kafka.address()),
            // A separate topic with several partitions.
            ("KAFKA_TOPIC", "shared"),
            ("NATS_STREAM", "shared"),
        ];
        two_processors_share_the_work(&environment).await;
    }
    retention::kafka_deletes_only_what_is_processed(kafka.address()).await;
    nats.stop(DEADLINE).await.unwrap();
    kafka.stop(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs NATS"]
async fn a_message_too_large_for_nats_is_told_how_much_fits() {
    let nats = deployment::Broker::start(Server::Nats).await;
    let subject = Subject::start(&[("QUEUE_TYPE", "nats"), ("NATS_URL", &nats.nats_url())], true).await;
    let post = async |bytes: usize| {
        let body = format!(r#"{{"data":"{}"}}"#, "x".repeat(bytes));
        let request = http::Request::post(format!("http://{}/api/v1/ingest", subject.pipeline.address()));
        let answer = subject.http.request(request.body(Full::new(body.into())).unwrap()).await.unwrap();
        let status = answer.status().as_u16();
        let text = answer.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8_lossy(&text).into_owned())
    };
    let (status, text) = post(790_000).await;
    let figures: Vec<usize> = text.split(' ').filter_map(|word| word.parse().ok()).collect();
    assert_eq!((status, figures.first()), (413, Some(&1_048_576)), "{text}");
    assert_eq!(post(figures[1]).await.0, 200, "{text}");
    assert_eq!(post(figures[1] + 1_000).await.0, 413, "{text}");
    subject.shutdown().await;
}
