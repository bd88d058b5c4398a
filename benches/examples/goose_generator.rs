//! goose as a plain load generator. `benches/generators.sh` compares it with ours on the same server:
//!
//! ```text
//! goose_generator 127.0.0.1:18082 64 10          64 users without a pause for 10 s
//! ```
//!
//! Counts responses once all users have started, with goose's own metrics reduced to the minimum.
#![expect(clippy::print_stdout, reason = "a program for a terminal")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use goose::GooseAttack;
use goose::config::GooseConfiguration;
use goose::goose::{GooseMethod, GooseRequest, GooseUser, Scenario, Transaction, TransactionResult};
use goose::transaction;

/// What wrk posts, see post.lua.
const BODY: &str = r#"{"source":"meter-7","data":"kwh=12.4 volts=229.8 amps=3.2 phase=1 ok=true","metadata":{"site":"north","unit":"kWh"}}"#;

static ANSWERED: AtomicU64 = AtomicU64::new(0);
static FAILED: AtomicU64 = AtomicU64::new(0);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, users, seconds] = &arguments[..] else {
        return Err("usage: goose_generator ADDRESS USERS SECONDS".into());
    };
    let seconds: u64 = seconds.parse()?;
    // Users start within the first second. One more second runs before the measurement and one after it.
    let plan = format!("{users},1;{users},{};0,0", seconds + 2);
    let host = format!("http://{address}");
    let configuration = GooseConfiguration::parse_args_default(&[
        "--host",
        &host,
        "--test-plan",
        &plan,
        "--no-gzip",
        "--no-telnet",
        "--no-print-metrics",
        "--no-transaction-metrics",
        "--no-scenario-metrics",
        "--quiet",
    ])?;
    let attack = GooseAttack::initialize_with_config(configuration)?
        .register_scenario(Scenario::new("records").register_transaction(transaction!(post)));
    let counting = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (before, begun) = (ANSWERED.load(Ordering::Relaxed), Instant::now());
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        (ANSWERED.load(Ordering::Relaxed) - before, begun.elapsed())
    });
    Box::pin(attack.execute()).await?;
    let (answered, took) = counting.await?;
    let rate = f64::from(u32::try_from(answered)?) / took.as_secs_f64();
    println!("RESULT rate={rate:.0} errors={}", FAILED.load(Ordering::Relaxed));
    Ok(())
}

async fn post(user: &mut GooseUser) -> TransactionResult {
    let request = user
        .get_request_builder(&GooseMethod::Post, "/ingest")?
        .header("content-type", "application/json")
        .body(BODY);
    let request = GooseRequest::builder().set_request_builder(request).build();
    let answered = match user.request(request).await?.response {
        // A connection is reused only after the response has been read.
        Ok(response) => response.status().is_success() && response.bytes().await.is_ok(),
        Err(_) => false,
    };
    let counter = if answered { &ANSWERED } else { &FAILED };
    counter.fetch_add(1, Ordering::Relaxed);
    Ok(())
}
