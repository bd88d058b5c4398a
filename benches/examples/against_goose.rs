//! What goose and `LoadTest::operation` report for one HTTP server with a known stall, and what a request costs each.
//!
//! ```text
//! cargo run --release --features goose --example against_goose -- [SECONDS [ROUNDS]]
//! ```
//!
//! The server answers nothing during the first 200 ms of every second. Of requests that arrive evenly, a share of
//! (200 ms - x) / 1 s waits longer than x. So the p95 is 150 ms and the p99 is 190 ms.
//!
//! This process is the server. Each generator runs in a process of its own, whose whole CPU time counts, with its start
//! and its report. goose uses reqwest, and ours uses the hyper client below reqwest.
#![expect(clippy::print_stdout, reason = "a program for a terminal")]

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use axum::Router;
use axum::body::Body;
use axum::routing::get;
use goose::GooseAttack;
use goose::config::GooseConfiguration;
use goose::goose::{GooseUser, Scenario, Transaction, TransactionResult};
use goose::metrics::GooseRequestMetricTimingData;
use goose::transaction;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use queuebench::LoadTest;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const STALL: Duration = Duration::from_millis(200);
const RATE: &str = "1000/s";
/// So many users with this pause offer about the same rate.
const USERS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(20);
/// Ours, and goose with each value of `--co-mitigation` but `maximum`, which corrects least.
const GENERATORS: [&str; 4] = ["queuebench", "disabled", "average", "minimum"];

#[derive(Serialize, Deserialize)]
struct Figures {
    requests: f64,
    p95_ms: f64,
    p99_ms: f64,
    cpu_us_per_request: f64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => compare(20, 3).await,
        [seconds] => compare(seconds.parse()?, 3).await,
        [seconds, rounds] => compare(seconds.parse()?, rounds.parse()?).await,
        ["generate", generator, port, seconds] => {
            let url = format!("http://127.0.0.1:{}/", port.parse::<u16>()?);
            let figures = match *generator {
                "queuebench" => ours(&url, seconds.parse()?).await?,
                mitigation => Box::pin(run_goose(&url, seconds.parse()?, mitigation)).await?,
            };
            println!("{}", serde_json::to_string(&figures)?);
            Ok(())
        }
        _ => bail!("usage: against_goose [SECONDS [ROUNDS]]"),
    }
}

async fn compare(seconds: u16, rounds: u8) -> Result<()> {
    ensure!(seconds > 0 && rounds > 0, "SECONDS and ROUNDS must be 1 or more");
    let port = serve().await?;
    let mut all = GENERATORS.map(|_| Vec::new());
    for _ in 0..rounds {
        for (generator, figures) in GENERATORS.into_iter().zip(&mut all) {
            figures.push(generate(generator, port, seconds).await?);
        }
    }
    println!("| generator | requests | p95, ms | p99, ms | CPU µs a request |\n|---|--:|--:|--:|--:|");
    println!("| arithmetic | | 150 | 190 | |");
    for (generator, figures) in GENERATORS.into_iter().zip(&all) {
        let prefix = if generator == GENERATORS[0] { "" } else { "goose, mitigation " };
        println!(
            "| {prefix}{generator} | {:.0} | {:.1} | {:.1} | {:.0} |",
            median(figures, |round| round.requests),
            median(figures, |round| round.p95_ms),
            median(figures, |round| round.p99_ms),
            median(figures, |round| round.cpu_us_per_request),
        );
    }
    Ok(())
}

fn median(rounds: &[Figures], figure: fn(&Figures) -> f64) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(figure).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns at once, unless this is the first part of a second since `began`.
async fn wait_for_end_of_stall(began: Instant) {
    let into_second = Duration::new(0, began.elapsed().subsec_nanos());
    if let Some(rest) = STALL.checked_sub(into_second) {
        sleep(rest).await;
    }
}

/// Serves on loopback until the program ends, and returns the port.
async fn serve() -> Result<u16> {
    let began = Instant::now();
    let router = Router::new().route("/", get(move || wait_for_end_of_stall(began)));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(port)
}

async fn generate(generator: &str, port: u16, seconds: u16) -> Result<Figures> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["generate", generator, &port.to_string(), &seconds.to_string()]);
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{generator} failed: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(serde_json::from_str(text.lines().last().unwrap_or_default())?)
}

async fn ours(url: &str, seconds: u16) -> Result<Figures> {
    let client = Client::builder(TokioExecutor::new()).build_http::<Body>();
    let uri: axum::http::Uri = url.parse()?;
    let test = LoadTest::new("against-goose").operation("hyper", move |_| {
        let response = client.get(uri.clone());
        async move {
            let status = response.await?.status();
            ensure!(status.is_success(), "{status}");
            Ok(())
        }
    });
    let report = test.rate(RATE).duration(format!("{seconds}s")).trials(1).run().await?;
    ensure!(report.passed(), "{report}");
    let subject = &report.subjects()[0];
    let (p95, p99) = subject.p95.zip(subject.p99).context("nothing was measured")?;
    Figures::with_cpu_so_far(subject.acknowledged, p95, p99)
}

async fn run_goose(url: &str, seconds: u16, mitigation: &str) -> Result<Figures> {
    let plan = format!("{USERS},1;{USERS},{seconds};0,0");
    let configuration = GooseConfiguration::parse_args_default(&[
        "--host",
        url,
        "--test-plan",
        &plan,
        "--co-mitigation",
        mitigation,
        "--no-gzip",
        "--no-telnet",
        "--no-websocket",
        "--no-print-metrics",
        "--no-transaction-metrics",
        "--no-scenario-metrics",
        "--quiet",
    ])?;
    let scenario =
        Scenario::new("stall").set_wait_time(PAUSE, PAUSE)?.register_transaction(transaction!(ask));
    let attack = GooseAttack::initialize_with_config(configuration)?.register_scenario(scenario);
    let metrics = Box::pin(attack.execute()).await?;
    let request = metrics.requests.values().next().context("goose made no request")?;
    ensure!(request.fail_count == 0, "{} requests failed", request.fail_count);
    let times = request.coordinated_omission_data.as_ref().unwrap_or(&request.raw_data);
    Figures::with_cpu_so_far(
        request.raw_data.counter.try_into()?,
        percentile(times, 95),
        percentile(times, 99),
    )
}

fn percentile(times: &GooseRequestMetricTimingData, percent: usize) -> Duration {
    let mut counted = 0;
    for (time_us, count) in &times.times_us {
        counted += count;
        if counted * 100 >= times.counter * percent {
            return Duration::from_micros(*time_us);
        }
    }
    Duration::ZERO
}

async fn ask(user: &mut GooseUser) -> TransactionResult {
    user.get("").await.map(drop)
}

impl Figures {
    /// Adds the CPU time of this whole process.
    fn with_cpu_so_far(requests: u64, p95: Duration, p99: Duration) -> Result<Self> {
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?;
        let requests = f64::from(u32::try_from(requests)?);
        Ok(Self {
            requests,
            p95_ms: p95.as_secs_f64() * 1e3,
            p99_ms: p99.as_secs_f64() * 1e3,
            cpu_us_per_request: cpu.as_secs_f64() * 1e6 / requests,
        })
    }
}
