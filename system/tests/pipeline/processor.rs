//! The processor and its workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use queuebench_pipeline::config::{ProcessorConfig, TlsConfig};
use queuebench_pipeline::embedded;
use queuebench_pipeline::processor::{self, Parts, Processing, ProcessingError, ProcessingResult};
use queuebench_pipeline::wire::DataMessage;
use queuebench_queue::{
    Acknowledge, Delivery as _, Memory, MemoryConfig, Publisher as _, Queue as _, Submitted,
    SubscribeOptions, Subscriber as _, Token,
};
use queuebench_waiting::{DEADLINE, until};
use tokio::sync::Semaphore;

use crate::client::{Http, processor_config};
use crate::idle_clock::count_only_idle_time;

fn memory(capacity: usize) -> Memory<queuebench_queue::message::Message> {
    Memory::open(MemoryConfig { capacity, ..MemoryConfig::default() }).unwrap()
}

/// Waits for a permit per message.
struct Gated(Arc<Semaphore>);

impl Processing for Gated {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        self.0.acquire().await.unwrap().forget();
        Ok(message.payload.clone())
    }
}

/// Fails as the payload instructs.
struct FailsOnDemand {
    attempts: Arc<AtomicU32>,
}

impl Processing for FailsOnDemand {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        let attempt = self.attempts.fetch_add(1, Ordering::SeqCst) + 1;
        match message.payload.as_slice() {
            b"never" => Err(ProcessingError::Retry("not in this life".into())),
            b"fatal" => Err(ProcessingError::Fatal("wrong kind".into())),
            b"panic" => panic!("a bug in the processing"),
            b"third" if attempt < 3 => Err(ProcessingError::Retry("not yet".into())),
            other => Ok(other.to_vec()),
        }
    }
}

fn body(id: &str, payload: &str) -> String {
    use base64::Engine as _;
    let payload = base64::engine::general_purpose::STANDARD.encode(payload);
    format!(r#"{{"id":"{id}","timestamp":1735689600,"source":"s","payload":"{payload}"}}"#)
}

#[tokio::test]
async fn messages_are_accepted_processed_and_counted_once() {
    let results = Arc::new(Mutex::new(Vec::<ProcessingResult>::new()));
    let sink = Arc::clone(&results);
    let parts = Parts {
        results: Some(Arc::new(move |result: &ProcessingResult| sink.lock().push(result.clone()))),
        ..Parts::over(memory(1000))
    };
    let processor = processor::start_with(processor_config(), parts).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for index in 0..39 {
        let answer = http.post(to, "/enqueue", &body(&format!("m-{index}"), "kwh=12.4")).await;
        assert_eq!((answer.status.as_u16(), answer.body.as_str()), (202, ""));
    }
    let stats = until("processing", async || {
        let stats = http.json(to, "/stats").await;
        let is_done = stats["pool"]["ProcessedCount"] == 39 && stats["queue"]["CurrentSize"] == 0;
        if is_done { Ok(stats) } else { Err(stats) }
    })
    .await;
    assert_eq!(stats["queue"]["TotalEnqueued"], 39);
    assert_eq!(stats["queue"]["TotalDequeued"], 39);
    assert_eq!(stats["queue"]["size"], 0);
    assert_eq!(stats["queue"]["capacity"], 1000);
    assert_eq!(stats["pool"]["ErrorCount"], 0);
    assert_eq!(stats["pool"]["processed"], 39);
    assert_eq!(stats["pool"]["errors"], 0);
    assert_eq!(stats["pool"]["workers"], 4);
    assert!(stats["pool"]["TotalDuration"].as_u64().unwrap() > 0);
    let mut ids: Vec<_> = results.lock().iter().map(|result| result.message_id.clone()).collect();
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 39);
    let one = results.lock()[0].clone();
    assert!(one.success && one.result == b"PROCESSED_kwh=12.4", "{one:?}");

    assert_eq!(http.metric(to, r#"processor_messages_total{status="processed"}"#).await, Some(39.0));
    assert_eq!(http.metric(to, "messages_processed_total").await, Some(39.0));
    assert_eq!(http.metric(to, "processor_worker_pool_size").await, Some(4.0));
    assert_eq!(http.metric(to, "worker_pool_active").await, Some(0.0));
    assert_eq!(http.metric(to, "queue_capacity").await, Some(1000.0));
    let count = r#"processor_processing_duration_seconds_count{status="success"}"#;
    assert_eq!(http.metric(to, count).await, Some(39.0));
    for name in ["processor_queue_size", "queue_size", "queue_current_size"] {
        until("an empty queue", async || http.metric(to, name).await == Some(0.0)).await;
    }
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn wrong_requests_are_refused_as_the_table_says() {
    let processor = processor::start(processor_config()).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for body in
        ["", "{", "[]", r#"{"payload":"not base64"}"#, r#"{"timestamp":"1"}"#, r#"{"metadata":{"a":1}}"#]
    {
        http.post(to, "/enqueue", body).await.assert_plain(400, "Invalid request body");
    }
    http.get(to, "/enqueue").await.assert_plain(405, "Method not allowed");
    http.get(to, "/enqueue/").await.assert_plain(404, "404 page not found");
    for method in [Method::GET, Method::PUT] {
        assert_eq!(http.request(method, to, "/health", "").await.body, r#"{"healthy":true}"#);
    }
    assert_eq!(http.post(to, "/enqueue", "null").await.status, 202, "no field is required");
    processor.shutdown(DEADLINE).await.unwrap();
    let bad = processor::start(ProcessorConfig { queue_type: "rabbit".into(), ..processor_config() }).await;
    assert!(bad.unwrap_err().to_string().starts_with("QUEUE_TYPE is rabbit: memory"));
    let none = processor::start(ProcessorConfig { workers: 0, ..processor_config() }).await;
    assert!(none.unwrap_err().to_string().contains("PROCESSOR_WORKERS"));
}

#[tokio::test]
async fn a_full_queue_is_503_and_its_bound_is_exact() {
    let gate = Arc::new(Semaphore::new(0));
    let parts =
        Parts { queue: memory(10), processing: Gated(Arc::clone(&gate)), dead_letters: None, results: None };
    let processor = processor::start_with(processor_config(), parts).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for index in 0..10 {
        assert_eq!(http.post(to, "/enqueue", &body(&index.to_string(), "x")).await.status, 202);
    }
    let full = http.post(to, "/enqueue", &body("11", "x")).await;
    full.assert_plain(503, "Queue is full");
    assert_eq!(full.header("retry-after"), "1");
    assert_eq!(http.json(to, "/stats").await["queue"]["CurrentSize"], 10);
    assert_eq!(http.metric(to, r#"processor_refused_total{reason="queue_full"}"#).await, Some(1.0));
    gate.add_permits(10);
    http.until_processed(to, 10).await;
    assert_eq!(http.post(to, "/enqueue", &body("12", "x")).await.status, 202);
    gate.add_permits(1);
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn failures_are_tried_again_and_end_as_dead_letters_without_holding_up_others() {
    let attempts = Arc::new(AtomicU32::new(0));
    let processing = FailsOnDemand { attempts: Arc::clone(&attempts) };
    let parts = Parts { queue: memory(1000), processing, dead_letters: None, results: None };
    // One worker: if a failing message held it, nothing else would get through.
    let config = ProcessorConfig { workers: 1, retry_delay_ms: 5, max_attempts: 3, ..processor_config() };
    let processor = processor::start_with(config, parts).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    assert_eq!(http.post(to, "/enqueue", &body("third-time", "third")).await.status, 202);
    http.until_processed(to, 1).await;
    assert_eq!(attempts.load(Ordering::SeqCst), 3);

    attempts.store(0, Ordering::SeqCst);
    for payload in ["never", "fatal", "panic"] {
        assert_eq!(http.post(to, "/enqueue", &body(payload, payload)).await.status, 202);
    }
    for index in 0..20 {
        assert_eq!(http.post(to, "/enqueue", &body(&format!("good-{index}"), "good")).await.status, 202);
    }
    let stats = until("all have ended", async || {
        let stats = http.json(to, "/stats").await;
        let is_done = stats["pool"]["ProcessedCount"] == 21
            && stats["pool"]["ErrorCount"] == 3
            && stats["queue"]["CurrentSize"] == 0;
        if is_done { Ok(stats) } else { Err(stats) }
    })
    .await;
    assert_eq!(stats["queue"]["TotalDequeued"], 24, "retries take nothing out twice");
    let letters: std::collections::BTreeMap<_, _> = processor
        .dead_letters()
        .into_iter()
        .map(|letter| (letter.message.id.to_string(), (letter.attempts, letter.reason)))
        .collect();
    assert_eq!(letters["never"], (3, "not in this life".to_owned()));
    assert_eq!(letters["fatal"], (1, "wrong kind".to_owned()));
    assert_eq!(letters["panic"], (3, "processing panicked".to_owned()));
    assert_eq!(http.metric(to, r#"processor_messages_total{status="error"}"#).await, Some(3.0));
    assert_eq!(http.metric(to, "processor_dead_letters_total").await, Some(3.0));
    let listing = http.json(to, "/dead-letters").await;
    assert_eq!(listing["dead_letters"].as_array().unwrap().len(), 3);
    assert!(!listing.to_string().contains("bmV2ZXI"), "contents stay inside");
    processor.shutdown(DEADLINE).await.unwrap();
}

/// A processor over two memory queues. It fails the first two attempts at the payload `third`, and retries nothing.
async fn over_a_composite() -> processor::Processor {
    let config = ProcessorConfig {
        queue_type: "composite".to_owned(),
        composite_providers: "memory,memory".to_owned(),
        max_attempts: 1,
        ..processor_config()
    };
    processor::start_processing(config, FailsOnDemand { attempts: Arc::default() }).await.unwrap()
}

#[tokio::test]
async fn a_composite_processes_every_message_of_one_id() {
    let processor = over_a_composite().await;
    let (http, to) = (Http::new(), processor.address());
    for state in ["created", "paid", "paid"] {
        assert_eq!(http.post(to, "/enqueue", &body("order-7", state)).await.status, 202);
    }
    http.until_processed(to, 3).await;
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_composite_processes_a_dead_letter_that_is_sent_again() {
    let processor = over_a_composite().await;
    let (http, to) = (Http::new(), processor.address());
    let mut sent = body("order-7", "third");
    for count in 1..=2 {
        assert_eq!(http.post(to, "/enqueue", &sent).await.status, 202);
        let letter =
            until("a dead letter", async || processor.dead_letters().into_iter().nth(count - 1)).await;
        sent = String::from_utf8(letter.message.payload.to_vec()).unwrap();
    }
    assert_eq!(http.post(to, "/enqueue", &sent).await.status, 202);
    http.until_processed(to, 1).await;
    for letter in processor.dead_letters() {
        let names: Vec<_> = letter.message.headers.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["source", "x-request-id"], "the composite's headers would make it a copy");
    }
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn an_unparsable_message_becomes_a_dead_letter_at_once() {
    let queue = memory(10);
    let processor = processor::start_with(processor_config(), Parts::over(queue.clone())).await.unwrap();
    let publisher = queue.publisher(Arc::new(())).await.unwrap();
    let junk = queuebench_queue::message::Message::new(&b"\xff not json"[..]);
    assert_eq!(publisher.publish(junk, Token(1)).await.unwrap(), Submitted::Acknowledged);
    let (http, to) = (Http::new(), processor.address());
    until("a dead letter", async || http.json(to, "/stats").await["pool"]["ErrorCount"] == 1).await;
    assert_eq!(processor.dead_letters()[0].attempts, 0);
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_message_that_was_delivered_often_and_never_tried_is_processed() {
    let queue = memory(10);
    let message = queuebench_queue::message::Message::new(body("m-1", "x").into_bytes());
    let publisher = queue.publisher(Arc::new(())).await.unwrap();
    assert_eq!(publisher.publish(message, Token(1)).await.unwrap(), Submitted::Acknowledged);
    let config = processor_config();
    let options = SubscribeOptions {
        group: config.kafka_consumer_group.clone(),
        prefetch: 1,
        acknowledge: Acknowledge::Explicit,
    };
    // Simulates processors that stop while the message waits for a worker.
    let mut subscriber = queue.subscriber(options).await.unwrap();
    for attempt in 1..=config.max_attempts + 2 {
        let delivery = subscriber.recv().await.unwrap();
        assert_eq!(delivery.attempt(), Some(attempt));
        delivery.nack(Duration::ZERO).await.unwrap();
    }
    drop(subscriber);
    let processor = processor::start_with(config, Parts::over(queue)).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    until("an empty queue", async || http.json(to, "/stats").await["queue"]["CurrentSize"] == 0).await;
    let stats = http.json(to, "/stats").await;
    assert_eq!((&stats["pool"]["processed"], &stats["pool"]["errors"]), (&1.into(), &0.into()));
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_start_that_fails_leaves_nothing_running() {
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = processor_config();
    config.server.port = taken.local_addr().unwrap().port();
    let queue = memory(10);
    let refused = processor::start_with(config, Parts::over(queue.clone())).await;
    assert!(refused.unwrap_err().to_string().starts_with("cannot listen on 127.0.0.1"));
    assert!(queue.publisher(Arc::new(())).await.is_err(), "the queue is closed");

    let (mut settings, queue) = (crate::client::settings(), memory(10));
    let (certificates, key) = ("no/such/file".into(), "no/such/file".into());
    settings.gateway.tls = Some(TlsConfig { port: 0, certificates, key });
    let refused = embedded::start_with(settings, Parts::over(queue.clone())).await;
    assert!(refused.unwrap_err().to_string().starts_with("cannot start the gateway"));
    assert!(queue.publisher(Arc::new(())).await.is_err(), "the processor has ended");
}

#[tokio::test]
async fn an_embedded_pipeline_takes_free_ports_whatever_its_settings_say() {
    let taken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = taken.local_addr().unwrap().port();
    let identity = crate::tls::Identity::make();
    let tls = TlsConfig { port, ..identity.server.clone() };
    let mut settings = crate::client::settings();
    (settings.gateway.tls, settings.grpc.tls) = (Some(tls.clone()), Some(tls));
    settings.gateway.metrics_port = Some(port);
    let pipeline = embedded::start(settings).await.unwrap();
    assert!(pipeline.gateway.tls_address().is_some() && pipeline.grpc.tls_address().is_some());
    assert!(pipeline.gateway.metrics_address().is_some());
}

#[tokio::test]
async fn shutdown_processes_every_acknowledged_message() {
    let gate = Arc::new(Semaphore::new(0));
    let done = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&done);
    let parts = Parts {
        queue: memory(1000),
        processing: Gated(Arc::clone(&gate)),
        dead_letters: None,
        results: Some(Arc::new(move |_: &ProcessingResult| {
            counted.fetch_add(1, Ordering::SeqCst);
        })),
    };
    let processor = processor::start_with(processor_config(), parts).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for index in 0..200 {
        assert_eq!(http.post(to, "/enqueue", &body(&index.to_string(), "x")).await.status, 202);
    }
    assert_eq!(done.load(Ordering::SeqCst), 0);
    let (stopped, ()) = tokio::join!(processor.shutdown(DEADLINE), async {
        gate.add_permits(200);
    });
    stopped.unwrap();
    assert_eq!(done.load(Ordering::SeqCst), 200);
}

#[tokio::test]
async fn shutdown_is_bounded_and_reports_unfinished_work() {
    count_only_idle_time();
    let gate = Arc::new(Semaphore::new(0));
    let parts = Parts { queue: memory(1000), processing: Gated(gate), dead_letters: None, results: None };
    let processor = processor::start_with(processor_config(), parts).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for index in 0..7 {
        assert_eq!(http.post(to, "/enqueue", &body(&index.to_string(), "x")).await.status, 202);
    }
    let begun = tokio::time::Instant::now();
    let error = processor.shutdown(Duration::from_millis(300)).await.unwrap_err();
    assert!(begun.elapsed() < Duration::from_secs(3), "{:?}", begun.elapsed());
    assert_eq!(error.to_string(), "memory closed at its deadline with 7 messages unanswered");
}

#[tokio::test]
async fn plain_http_has_the_size_limit_of_a_stream() {
    let mut config = processor_config();
    config.server.max_body_bytes = 1_000;
    let processor = processor::start(config).await.unwrap();
    let (http, to) = (Http::new(), processor.address());
    for (bytes, status) in [(8_000, 202), (8_001, 413)] {
        let padded = format!("{:bytes$}", body("m", "x"));
        assert_eq!(http.post(to, "/enqueue", &padded).await.status, status, "{bytes} bytes");
    }
    processor.shutdown(DEADLINE).await.unwrap();
}
