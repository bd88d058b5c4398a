//! Measures our own error: loads a server whose latency is known, and prints our percentiles beside that truth.
//!
//! ```text
//! cargo run --release --example reference
//! ```
//!
//! The server works on one message at a time for `--cost`, and answers `--delay` later. Below its capacity, evenly
//! spaced messages never wait for each other, so every one of them takes `cost + delay`. That truth is arithmetic, and
//! owes nothing to our recorder. Whatever we report beyond it counts as our error, also the time on loopback.
//!
//! With `--faults`, the server stalls, refuses and holds messages back on a script, and the table has what that cost.

#![expect(clippy::print_stdout, reason = "a program for a terminal")]

use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use queuebench::queue::driver::Driven;
use queuebench::units::Span;
use queuebench::{Harness, LoadTest};
use queuebench_reports::conclusion::Curve;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Subject;

mod client;
mod faults;
mod script;
mod server;

/// The user and group `nobody`.
const NOBODY: u32 = 65_534;
/// The low rates of the table, in messages a second.
const LOW_RATES: [f64; 3] = [100.0, 1_000.0, 4_000.0];
/// Its high rates, as shares of the server's capacity.
const CAPACITY_SHARES: [f64; 3] = [0.4, 0.6, 0.8];

#[derive(Debug, Parser)]
#[command(about = "Prints our p50, p95 and p99 beside those of a server whose latency is known")]
struct Options {
    /// The CPU time that the server spends on each message, 10us to 500us. It sets the capacity
    #[arg(long, default_value = "40us")]
    cost: Span,
    /// How long the server then holds a message, at most 1s
    #[arg(long, default_value = "1ms")]
    delay: Span,
    /// How long each rate lasts in a trial
    #[arg(long, default_value = "2s")]
    duration: Span,
    /// The figures are medians over so many trials
    #[arg(long, default_value_t = 3)]
    trials: u32,
    /// The profile's `pacing_slack` [default: that of this machine]
    #[arg(long)]
    pacing_slack: Option<Span>,
    /// As root, do not measure a second time without privileges
    #[arg(long)]
    once: bool,
    /// Also climb the curve, and print where it ends beside the server's capacity
    #[arg(long)]
    curve: bool,
    /// Measure the cost of scripted faults instead of percentiles
    #[arg(long)]
    faults: bool,
    /// Be the server, on the listener that is the standard input
    #[arg(long, hide = true)]
    serve: bool,
}

fn main() -> ExitCode {
    Harness::new().with::<Driven<client::Reference>>().host(run)
}

fn run() -> Result<()> {
    let options = Options::parse();
    let costs = Duration::from_micros(10)..=Duration::from_micros(500);
    ensure!(costs.contains(&options.cost.0), "--cost must be 10us to 500us");
    ensure!(options.delay.0 <= Duration::from_secs(1), "--delay must be at most 1s");
    if options.serve {
        let listener = TcpListener::from(std::io::stdin().as_fd().try_clone_to_owned()?);
        let script = if options.faults { &script::SCRIPT[..] } else { &[] };
        return Ok(server::serve(&listener, options.cost.0, options.delay.0, script)?);
    }
    if options.faults {
        faults::print_table(&with_server(faults::measure)?);
        return Ok(());
    }

    let is_root = rustix::process::geteuid().is_root();
    let subject = measure(&options)?;
    println!("\n{}:\n", if is_root { "As root" } else { "Without privileges" });
    print_table(&options, &subject)?;
    if options.curve {
        print_end(&options, &subject)?;
    }
    if is_root && !options.once {
        repeat_as_nobody()?;
    }
    Ok(())
}

impl Options {
    fn capacity_per_s(&self) -> f64 {
        1.0 / self.cost.0.as_secs_f64()
    }

    fn rates(&self) -> Vec<f64> {
        let high = CAPACITY_SHARES.map(|share| (share * self.capacity_per_s()).round());
        LOW_RATES.into_iter().filter(|rate| *rate < high[0]).chain(high).collect()
    }

    fn profile(&self, server: SocketAddr) -> String {
        let mut lines = vec![
            "name = 'reference'".to_owned(),
            format!("trials = {}", self.trials),
            "warm_up = '0s'".to_owned(),
            "workload = { payload = '256B', consumers = 2 }".to_owned(),
            format!("subjects.reference = {{ address = '{server}' }}"),
        ];
        if let Some(slack) = self.pacing_slack {
            lines.push(format!("pacing_slack = '{slack}'"));
        }
        for rate in self.rates() {
            lines.push(format!("[[phase]]\nname = 'at-{rate}'\nmodel = 'open'"));
            lines.push(format!("rate = '{rate}/s'\nduration = '{}'", self.duration));
        }
        lines.join("\n")
    }
}

/// Starts the server, loads it at each rate, and returns its record.
fn measure(options: &Options) -> Result<Subject> {
    let folder = tempfile::tempdir()?;
    let profile = folder.path().join("reference.toml");
    with_server(|address| {
        std::fs::write(&profile, options.profile(address))?;
        load(&profile, folder.path(), options.curve)
    })
}

fn with_server<T>(work: impl FnOnce(SocketAddr) -> Result<T>) -> Result<T> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let mut server = Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .arg("--serve")
        .stdin(OwnedFd::from(listener))
        .spawn()
        .context("cannot start the server")?;
    let result = work(address);
    server.kill()?;
    server.wait()?;
    result
}

#[tokio::main(flavor = "current_thread")]
async fn load(profile: &Path, out: &Path, has_curve: bool) -> Result<Subject> {
    let test = LoadTest::new("reference").profile(profile).flags([Path::new("--out"), out]);
    let report = if has_curve { test.curve() } else { test }.run().await?;
    ensure!(report.passed(), "{report}");
    RunFolder::open(report.folder())?.record()?.subjects.pop().context("the run has no subject")
}

fn print_table(options: &Options, subject: &Subject) -> Result<()> {
    let truth_ms = (options.cost.0 + options.delay.0).as_secs_f64() * 1e3;
    println!("| messages/s | truth, ms | our p50 |     p95 |     p99 | error of p95 |");
    println!("|-----------:|----------:|--------:|--------:|--------:|-------------:|");
    for rate in options.rates() {
        let summary = subject.summary.get(&format!("at-{rate}")).context("a rate was not measured")?;
        let [p50, p95, p99] = ["p50", "p95", "p99"].map(|percentile| {
            summary.get(&format!("end_to_end_{percentile}_us")).map_or(f64::NAN, |figure| figure.median / 1e3)
        });
        let error = p95 - truth_ms;
        println!("| {rate:10} | {truth_ms:9.2} | {p50:7.2} | {p95:7.2} | {p99:7.2} | {error:+12.2} |");
    }
    Ok(())
}

fn print_end(options: &Options, subject: &Subject) -> Result<()> {
    let curve = Curve::reported(&subject.decode().curve);
    let kept = curve.last_kept().context("the server kept up with no rate")?.offered_per_s;
    let behind = curve.first_behind().context("the curve has no end")?.offered_per_s;
    let capacity = options.capacity_per_s();
    println!("\nIt kept up with {kept}/s and fell behind at {behind}/s. Its capacity is {capacity:.0}/s.");
    Ok(())
}

/// Runs a copy of this program, because `nobody` may have no way to the original.
fn repeat_as_nobody() -> Result<()> {
    let home = tempfile::tempdir()?;
    let program = home.path().join("reference");
    std::fs::copy(std::env::current_exe()?, &program)?;
    for path in [&program, home.path()] {
        std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY))?;
    }
    let status = Command::new(&program)
        .args(std::env::args_os().skip(1))
        .env_clear()
        .current_dir(home.path())
        .uid(NOBODY)
        .gid(NOBODY)
        .status()
        .context("cannot run as the user nobody; --once leaves that out")?;
    ensure!(status.success(), "the measurement without privileges failed");
    Ok(())
}
