//! Two clients of ours beside the libraries that could replace them, where no `client = "stock"` does the same work.
//!
//! ```text
//! cargo run --release --example against_libraries -- http
//! cargo queuebench up postgres     # prints the address and the password
//! POSTGRES_PASSWORD=… cargo run --release --example against_libraries -- postgres 127.0.0.1:5432
//! ```
//!
//! Ours is the whole client. The library's side is only a loop over its calls, without timeouts, reconnection or
//! counters, so a complete client on that library would cost more.
//!
//! As in a trial, one thread sends and another does the clients' input and output.
#![expect(clippy::print_stdout, reason = "a measuring program prints its table")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use queuebench_os::clock::process_cpu;
use tokio::sync::Semaphore;
use tokio::time::timeout;

mod http;
mod postgres;

/// An odd number, so that the median is one of the ratios.
const PAIRS: usize = 5;
const PAYLOAD_BYTES: usize = 256;
/// The fixed rate, in messages a second.
const RATE: u32 = 5_000;
const WARM_UP: Duration = Duration::from_millis(300);
const AT_FIXED_RATE: Duration = Duration::from_secs(1);
const AT_FULL_LOAD: Duration = Duration::from_millis(1_500);
const TRIAL_LIMIT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["http"] => {
            let gateway = http::Gateway::start()?;
            compare::<http::Ours, http::Hyper>(&gateway.address, http::CONNECTIONS)
        }
        ["postgres", address] => compare::<postgres::Ours, postgres::TokioPostgres>(address, postgres::BATCH),
        [http::GATEWAY_COMMAND] => http::serve_as_gateway(),
        _ => bail!("want `http` or `postgres HOST:PORT`"),
    }
}

/// One side of a comparison. It tells its [`Tally`] what becomes of each message.
trait Contender: Sized {
    async fn connect(address: &str, tally: Arc<Tally>) -> Result<Self>;
    /// Hands over a message, and does not wait for its acknowledgement.
    async fn send(&mut self, payload: Bytes) -> Result<()>;
    async fn close(self) -> Result<()>;
}

/// What has become of the messages of one trial.
struct Tally {
    began: Instant,
    /// A permit for each further message that may be in flight.
    room: Semaphore,
    acknowledged: AtomicU64,
    latencies_us: Mutex<Vec<f64>>,
}

impl Tally {
    fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn note_acknowledged(&self, count: usize) {
        self.acknowledged.fetch_add(count as u64, Ordering::Relaxed);
        self.room.add_permits(count);
    }

    fn note_received(&self, sent_ns: u64) {
        let latency_us = self.now_ns().saturating_sub(sent_ns) as f64 / 1e3;
        self.latencies_us.lock().unwrap_or_else(PoisonError::into_inner).push(latency_us);
    }

    /// Ends the trial at its next message.
    fn note_failure(&self, why: &dyn std::fmt::Debug) {
        println!("failed: {why:?}");
        self.room.close();
    }

    /// The latencies since the last call.
    fn take_latencies_us(&self) -> Vec<f64> {
        std::mem::take(&mut self.latencies_us.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The time at which a payload was sent, which is its first eight bytes.
fn sent_ns(payload: &[u8]) -> u64 {
    payload.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

struct Figures {
    received_per_s: f64,
    p95_us: f64,
    cpu_us_per_message: f64,
}

fn compare<Ours: Contender, Library: Contender>(address: &str, in_flight: usize) -> Result<()> {
    let mut pairs = Vec::new();
    for number in 0..PAIRS {
        // Each side goes first in turn.
        if number % 2 == 0 {
            let ours = trial::<Ours>(address, in_flight)?;
            pairs.push((ours, trial::<Library>(address, in_flight)?));
        } else {
            let library = trial::<Library>(address, in_flight)?;
            pairs.push((trial::<Ours>(address, in_flight)?, library));
        }
    }
    println!("| figure | ours | library | ratio |\n|---|--:|--:|--:|");
    print_row(&format!("messages/s with {in_flight} in flight"), &pairs, |figures| figures.received_per_s);
    print_row(&format!("p95 at {RATE}/s, µs"), &pairs, |figures| figures.p95_us);
    print_row("CPU for a message at full load, µs", &pairs, |figures| figures.cpu_us_per_message);
    Ok(())
}

fn print_row(title: &str, pairs: &[(Figures, Figures)], figure: fn(&Figures) -> f64) {
    let ours = sorted(pairs.iter().map(|(ours, _)| figure(ours)).collect());
    let library = sorted(pairs.iter().map(|(_, library)| figure(library)).collect());
    let ratios = sorted(pairs.iter().map(|(ours, library)| figure(ours) / figure(library)).collect());
    let middle = PAIRS / 2;
    println!(
        "| {title} | {:.2} | {:.2} | {:.2} ({:.2} to {:.2}) |",
        ours[middle],
        library[middle],
        ratios[middle],
        ratios[0],
        ratios[PAIRS - 1]
    );
}

fn sorted(mut values: Vec<f64>) -> Vec<f64> {
    values.sort_by(f64::total_cmp);
    values
}

fn trial<C: Contender>(address: &str, in_flight: usize) -> Result<Figures> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let tally = Arc::new(Tally {
        began: Instant::now(),
        room: Semaphore::new(in_flight),
        acknowledged: AtomicU64::new(0),
        latencies_us: Mutex::default(),
    });
    runtime.block_on(async {
        let mut contender = C::connect(address, Arc::clone(&tally)).await?;
        let figures = timeout(TRIAL_LIMIT, measure(&mut contender, &tally)).await;
        contender.close().await?;
        figures.context("the trial did not end in time")?
    })
}

async fn measure(contender: &mut impl Contender, tally: &Tally) -> Result<Figures> {
    send_at_fixed_rate(contender, tally, WARM_UP).await?;
    tally.take_latencies_us();
    send_at_fixed_rate(contender, tally, AT_FIXED_RATE).await?;
    let latencies_us = sorted(tally.take_latencies_us());
    let p95_us = *latencies_us.get(latencies_us.len() * 95 / 100).context("no message arrived")?;

    let acknowledged_before = tally.acknowledged.load(Ordering::Relaxed);
    let cpu_before = process_cpu();
    let began = Instant::now();
    while began.elapsed() < AT_FULL_LOAD {
        send(contender, tally).await?;
    }
    let cpu = process_cpu() - cpu_before;
    let acknowledged = (tally.acknowledged.load(Ordering::Relaxed) - acknowledged_before) as f64;
    let received = tally.take_latencies_us().len() as f64;
    ensure!(received > 0.0, "no message arrived at full load");
    Ok(Figures {
        received_per_s: received / began.elapsed().as_secs_f64(),
        p95_us,
        // A message that was acknowledged and not yet received counts half.
        cpu_us_per_message: cpu.as_secs_f64() * 1e6 / f64::midpoint(acknowledged, received),
    })
}

async fn send_at_fixed_rate(contender: &mut impl Contender, tally: &Tally, length: Duration) -> Result<()> {
    let began = Instant::now();
    let mut due = Duration::ZERO;
    while due < length {
        // The runtime's timer has a resolution of a millisecond, and this thread has nothing else to do.
        std::thread::sleep(due.saturating_sub(began.elapsed()));
        send(contender, tally).await?;
        due += Duration::from_secs(1) / RATE;
    }
    Ok(())
}

async fn send(contender: &mut impl Contender, tally: &Tally) -> Result<()> {
    tally.room.acquire().await.context("a message failed")?.forget();
    let mut payload = vec![b'x'; PAYLOAD_BYTES];
    payload[..8].copy_from_slice(&tally.now_ns().to_le_bytes());
    contender.send(payload.into()).await
}
