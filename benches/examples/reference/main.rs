//! Measures our own error: loads a server whose latency is known, and prints our percentiles beside that truth.
//!
//! ```text
//! cargo run --release --example reference
//! ```
//!
//! The server works on one message at a time for `--cost`, and answers `--delay` later. Below its capacity, evenly
//! spaced messages never wait for each other, so every one of them takes `cost + delay`. That truth is arithmetic, and
//! owes nothing to our recorder. No client reaches it, because loopback and wake-ups take time too. So a bare client takes
//! turns with ours, and shows that share.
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
use queuebench::{Harness, LoadTest};
use queuebench_harness::units::Span;
use queuebench_numerics::bootstrap::median;
use queuebench_reports::conclusion::Curve;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Subject;

mod bare;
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
const PERCENTILES: [usize; 3] = [50, 95, 99];

#[derive(Debug, Parser)]
#[command(
    about = "Prints our p50, p95 and p99 and those of a bare client, against a server whose latency is known"
)]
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
    ensure!(options.trials > 0, "--trials must be at least 1");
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
    let rows = with_server(|server| measure(&options, server))?;
    println!("\n{}:\n", if is_root { "As root" } else { "Without privileges" });
    print_table(&options, &rows);
    if options.curve {
        let subject = with_server(|server| load(&options.profile(server, options.trials), true))?;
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

    fn profile(&self, server: SocketAddr, trials: u32) -> String {
        let mut lines = vec![
            "name = 'reference'".to_owned(),
            format!("trials = {trials}"),
            "warm_up = '0s'".to_owned(),
            format!("workload = {{ payload = '{}B', consumers = 2 }}", bare::PAYLOAD_LEN),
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

/// The [`PERCENTILES`] of one trial, in milliseconds.
type Percentiles = [f64; PERCENTILES.len()];

/// The trials of both clients at one rate.
#[derive(Default)]
struct Row {
    rate_per_s: f64,
    ours: Vec<Percentiles>,
    bare: Vec<Percentiles>,
}

/// The clients take turns, so that a change in the machine's speed meets both.
fn measure(options: &Options, server: SocketAddr) -> Result<Vec<Row>> {
    let mut rows: Vec<_> =
        options.rates().into_iter().map(|rate_per_s| Row { rate_per_s, ..Row::default() }).collect();
    for _ in 0..options.trials {
        let subject = load(&options.profile(server, 1), false)?;
        for row in &mut rows {
            let phase = format!("at-{}", row.rate_per_s);
            let summary = subject.summary.get(&phase).context("a rate was not measured")?;
            row.ours.push(PERCENTILES.map(|percentile| {
                let figure = summary.get(&format!("end_to_end_p{percentile}_us"));
                figure.map_or(f64::NAN, |figure| figure.median / 1e3)
            }));
            let sorted = bare::latencies(server, row.rate_per_s, options.duration.0)?;
            row.bare.push(PERCENTILES.map(|percentile| {
                let latency = sorted.get(sorted.len() * percentile / 100);
                latency.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
            }));
        }
    }
    Ok(rows)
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
async fn load(profile: &str, has_curve: bool) -> Result<Subject> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("reference.toml");
    std::fs::write(&file, profile)?;
    let test = LoadTest::new("reference").profile(file).flags([Path::new("--out"), folder.path()]);
    let report = if has_curve { test.curve() } else { test }.run().await?;
    ensure!(report.passed(), "{report}");
    RunFolder::open(report.folder())?.record()?.subjects.pop().context("the run has no subject")
}

/// The median of each percentile over the trials.
fn medians(trials: &[Percentiles]) -> Percentiles {
    std::array::from_fn(|column| {
        let values: Vec<f64> = trials.iter().map(|trial| trial[column]).collect();
        median(&values).unwrap_or(f64::NAN)
    })
}

fn print_table(options: &Options, rows: &[Row]) {
    let truth_ms = (options.cost.0 + options.delay.0).as_secs_f64() * 1e3;
    println!("The server takes {truth_ms:.2} ms. All figures are in ms.\n");
    println!(
        "| messages/s | our p50 |   p95 |   p99 | bare p50 |   p95 |   p99 | our p95 - truth | - bare |"
    );
    println!(
        "|-----------:|--------:|------:|------:|---------:|------:|------:|----------------:|-------:|"
    );
    for row in rows {
        let [p50, p95, p99] = medians(&row.ours);
        let [bare_p50, bare_p95, bare_p99] = medians(&row.bare);
        println!(
            "| {:10} | {p50:7.2} | {p95:5.2} | {p99:5.2} | {bare_p50:8.2} | {bare_p95:5.2} | {bare_p99:5.2} | {:+15.2} | {:+6.2} |",
            row.rate_per_s,
            p95 - truth_ms,
            p95 - bare_p95,
        );
    }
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
