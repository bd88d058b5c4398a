//! Our HTTP load generator as a program, for comparison with wrk and oha on the same server:
//!
//! ```text
//! three_hops 18082 &
//! http_generator 127.0.0.1:18082 64 10          closed: 64 connections for 10 s
//! http_generator 127.0.0.1:18082 2x32 10        the same with two producers, each a thread
//! http_generator 127.0.0.1:18082 64 10 5000     open: 5,000/s, latency from the due time
//! wrk -t2 -c64 -d10s -s benches/post.lua http://127.0.0.1:18082/ingest
//! oha -z 10s -c 64 -q 5000 --latency-correction -m POST -d … http://127.0.0.1:18082/ingest
//! ```
//!
//! `benches/generators.sh` alternates these runs and compares the results.
//!
//! It is the publisher of `compare pipeline`, with a message of 54 bytes, so that bodies are as long as wrk's.
#![expect(clippy::print_stdout, reason = "a program for a terminal")]

use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use queuebench::clock::{self, Pacing};
use queuebench::subject::Backend;
use queuebench::subject::pipeline::{Pipeline, PipelineConfig, PipelinePublisher};
use queuebench_system::message::Message;
use queuebench_system::queue::{Completions, Outcome, Publisher, Queue, Token};

/// One producer, whose connections live on its thread.
struct Producer {
    runtime: tokio::runtime::Runtime,
    publisher: PipelinePublisher,
    sink: Arc<Sink>,
}

/// Counts responses and their latencies. A token is the time at which its request was due.
#[derive(Debug)]
struct Sink(parking_lot::Mutex<Figures>);

#[derive(Debug)]
struct Figures {
    answered_ns: Histogram<u64>,
    failed: u64,
}

impl Completions for Sink {
    fn complete(&self, token: Token, outcome: Outcome) {
        let took = clock::now().saturating_sub(token.0);
        let mut figures = self.0.lock();
        match outcome {
            Outcome::Acknowledged => figures.answered_ns.saturating_record(took),
            _ => figures.failed += 1,
        }
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, connections, seconds, rate @ ..] = &arguments[..] else {
        return Err("usage: http_generator ADDRESS [PRODUCERSx]CONNECTIONS SECONDS [RATE]".into());
    };
    let (producers, connections) = connections.split_once('x').unwrap_or(("1", connections.as_str()));
    let producers: usize = producers.parse()?;
    let seconds: u64 = seconds.parse()?;
    let rate: Option<u64> = rate.first().map(|rate| rate.parse()).transpose()?;
    let config = PipelineConfig {
        connections: connections.parse()?,
        gateway: address.clone(),
        feeds: vec![address.clone()],
        ..PipelineConfig::over(Backend::Memory)
    };
    let pipeline = Pipeline::open(config)?;
    let producers = (0..producers).map(|_| Producer::connect(&pipeline)).collect::<Result<Vec<_>, _>>()?;
    let begun = clock::now();
    let end = begun + seconds * 1_000_000_000;
    std::thread::scope(|scope| {
        for (index, producer) in (0_u64..).zip(&producers) {
            // Each producer takes its share of the schedule.
            let slots = (index..).step_by(producers.len());
            scope.spawn(move || producer.produce(begun, end, rate, slots));
        }
    });
    let took = clock::now() - begun;
    let mut figures = Figures::new()?;
    for producer in &producers {
        let of_one = producer.sink.0.lock();
        figures.answered_ns.add(&of_one.answered_ns)?;
        figures.failed += of_one.failed;
    }
    let (answered, ms) = (&figures.answered_ns, |ns: u64| Duration::from_nanos(ns).as_secs_f64() * 1e3);
    println!(
        "RESULT rate={:.0} p50={:.3} p90={:.3} p95={:.3} p99={:.3} max={:.3} ms errors={}",
        f64::from(u32::try_from(answered.len())?) / Duration::from_nanos(took).as_secs_f64(),
        ms(answered.value_at_quantile(0.5)),
        ms(answered.value_at_quantile(0.9)),
        ms(answered.value_at_quantile(0.95)),
        ms(answered.value_at_quantile(0.99)),
        ms(answered.max()),
        figures.failed
    );
    Ok(())
}

impl Figures {
    fn new() -> Result<Self, hdrhistogram::CreationError> {
        // Latencies above one minute are recorded as one minute.
        Ok(Self { answered_ns: Histogram::new_with_bounds(1, 60_000_000_000, 3)?, failed: 0 })
    }
}

impl Producer {
    fn connect(pipeline: &Pipeline) -> Result<Self, Box<dyn std::error::Error>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let sink = Arc::new(Sink(parking_lot::Mutex::new(Figures::new()?)));
        let publisher = runtime.block_on(pipeline.publisher(Arc::clone(&sink) as Arc<dyn Completions>))?;
        Ok(Self { runtime, publisher, sink })
    }

    fn produce(
        &self,
        begun: u64,
        end: u64,
        rate: Option<u64>,
        slots: impl Iterator<Item = u64> + Send + 'static,
    ) {
        self.runtime.block_on(async move {
            match rate {
                None => closed(&self.publisher, end).await,
                Some(rate) => {
                    let due = slots.map(move |slot| begun + slot * 1_000_000_000 / rate);
                    open(self.publisher.clone(), due.take_while(move |due| *due < end)).await;
                }
            }
            self.publisher.flush(Duration::from_secs(5)).await;
        });
    }
}

fn message() -> Message {
    Message::new(&b"kwh=12.4 volts=229.8 amps=3.2 phase=1 ok=true site=1 n"[..])
}

/// Closed loop: one request in flight per connection.
async fn closed(publisher: &PipelinePublisher, end: u64) {
    let mut since_yield = 0_u32;
    loop {
        let now = clock::now();
        if now >= end || publisher.publish(message(), Token(now)).await.is_err() {
            return;
        }
        since_yield += 1;
        if since_yield >= 64 {
            since_yield = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// Open loop: a thread sleeps until each request is due.
async fn open(publisher: PipelinePublisher, schedule: impl Iterator<Item = u64> + Send + 'static) {
    let (done, finished) = tokio::sync::oneshot::channel();
    let pacer = std::thread::spawn(move || {
        clock::minimize_timer_slack();
        for due in schedule {
            clock::sleep_until(due, Pacing::default(), || false);
            if futures_executor::block_on(publisher.publish(message(), Token(due))).is_err() {
                break;
            }
        }
        let _ = done.send(());
    });
    // Resolves when the pacer finishes or panics.
    let _ = finished.await;
    let _ = pacer.join();
}
