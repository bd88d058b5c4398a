//! Every backend of the registry on its real server, and the composite: publishing,
//! consuming, and the round trip of one message.
//!
//! ```text
//! cargo bench --bench queues -- --save-baseline before
//! cargo bench --bench queues -- --baseline before nats
//! ```
//!
//! Servers are started as containers or child processes, never taken from the environment. These loops are closed:
//! for latency at a given rate, see the bench `all_subjects`.

#![expect(clippy::print_stdout, reason = "a bench names what it leaves out")]

use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::{Criterion, SamplingMode, Throughput};
use queuebench_benches::{Flags, RESAMPLES};
use queuebench_harness::subject::Backend;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, AnyQueue, CompositeConfig, Delivery as _, Durability, Outcome, Producer, Queue, QueueConfig,
    SubscribeOptions, Subscriber as _,
};
use queuebench_testcontainers::{Running, Server, StartOptions, start};
use tokio::time::timeout;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Far more than a subscriber prefetches, so that consuming has to fetch from the server.
const BATCH: usize = 5_000;
const PREFETCH: usize = 500;
const LIMIT: Duration = Duration::from_secs(60);

/// The name, the messages per iteration, and a function that gives the result from the publish and consume times.
type Case = (&'static str, usize, fn([Duration; 2]) -> Duration);

const CASES: [Case; 3] = [
    ("publish", BATCH, |[publish, _]| publish),
    ("consume", BATCH, |[_, consume]| consume),
    ("round-trip", 1, |[publish, consume]| publish + consume),
];

struct Subject {
    producer: Producer<<AnyQueue as Queue>::Publisher>,
    subscriber: <AnyQueue as Queue>::Subscriber,
    queue: AnyQueue,
    servers: Vec<Running>,
}

/// The settings of a temporary queue. `None` if there is no such backend.
fn fresh_config(backend: &str, address: &str) -> Option<QueueConfig> {
    let spec = QueueSpec::new("bench", address);
    let spec = QueueSpec { in_flight: BATCH, durability: Durability::ProcessCrash, ..spec };
    let mut config = serde_json::to_value(QueueConfig::fresh(backend, &spec)?).ok()?;
    if let Ok(server) = backend.parse::<Server>() {
        QueueConfig::admit(backend, &mut config[backend], &server.credentials());
    }
    serde_json::from_value(config).ok()
}

impl Subject {
    async fn start(backend: &str) -> Result<Self> {
        let kind: Backend = backend.parse()?;
        let mut servers = Vec::new();
        for &server in kind.server_kinds() {
            servers.push(start(server, StartOptions::from_env(server)).await?);
        }
        let config = if kind == Backend::Composite {
            let children =
                servers.iter().filter_map(|it| fresh_config(it.backend().name(), it.address())).collect();
            QueueConfig::Composite(CompositeConfig {
                max_in_flight: BATCH.try_into()?,
                ..CompositeConfig::new(children)
            })
        } else {
            fresh_config(backend, servers.first().map_or("", Running::address)).ok_or("no such backend")?
        };
        let queue = config.open().await?;
        let options = SubscribeOptions {
            group: "bench".to_owned(),
            prefetch: PREFETCH,
            acknowledge: Acknowledge::Explicit,
        };
        Ok(Self {
            subscriber: queue.subscriber(options).await?,
            producer: Producer::open(&queue, BATCH).await?,
            queue,
            servers,
        })
    }

    /// Publishes `count` messages of 256 B until all are acknowledged, then consumes and acknowledges them.
    async fn cycle(&mut self, count: usize) -> Result<[Duration; 2]> {
        let mut sent = Vec::with_capacity(count);
        let mut deliveries = Vec::with_capacity(count.min(PREFETCH));
        let begin = Instant::now();
        for _ in 0..count {
            sent.push(self.producer.publish(Message::new(Bytes::from_static(&[7; 256]))).await?);
        }
        for outcome in sent {
            assert_eq!(outcome.await, Outcome::Acknowledged);
        }
        let published = Instant::now();
        let mut left = count;
        while left > 0 {
            left -= self.subscriber.recv_batch(left.min(PREFETCH), &mut deliveries).await?;
            for delivery in deliveries.drain(..) {
                delivery.ack().await?;
            }
        }
        Ok([published - begin, published.elapsed()])
    }
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let criterion =
        Criterion::default().sample_size(10).nresamples(RESAMPLES).warm_up_time(Duration::from_secs(1));
    let mut criterion = criterion.measurement_time(Duration::from_secs(2)).configure_from_args();
    let mut subjects = Vec::new();
    let flags = Flags::read();
    for &backend in QueueConfig::SINGLE.iter().chain(&[Backend::Composite.name()]) {
        if !CASES.map(|(case, ..)| flags.select(&format!("queues-{case}/{backend}"))).contains(&true) {
            continue;
        }
        match runtime.block_on(Subject::start(backend)) {
            Ok(subject) => subjects.push(subject),
            Err(error) => println!("{backend} is left out: {error}"),
        }
    }
    for (name, count, counted) in CASES {
        let mut group = criterion.benchmark_group(format!("queues-{name}"));
        group.sampling_mode(SamplingMode::Flat).throughput(Throughput::Elements(count as u64));
        for subject in &mut subjects {
            group.bench_function(subject.queue.backend(), |bencher| {
                bencher.iter_custom(|iterations| {
                    let sample = async {
                        let mut sum = Duration::ZERO;
                        for _ in 0..iterations {
                            sum += counted(timeout(LIMIT, subject.cycle(count)).await??);
                        }
                        Result::Ok(sum)
                    };
                    runtime.block_on(sample).expect("the queue carries every message")
                });
            });
        }
    }
    for subject in subjects {
        runtime.block_on(subject.queue.close(LIMIT))?;
        for server in &subject.servers {
            runtime.block_on(server.stop(LIMIT))?;
        }
    }
    criterion.final_summary();
    queuebench_benches::print_page();
    Ok(())
}
