//! `queuebench shard` and `queuebench merge`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use queuebench_harness::event::{Order, Update};
use queuebench_harness::plan;
use queuebench_harness::profile::LoadEnd;
use queuebench_harness::subject::ClientSettings;
use queuebench_harness::trial::ShardClocks;
use queuebench_reports::run::{Run, WarningCode};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{print, stop_on_signal};
use crate::exit::Exit;
use crate::merge::Merged;
use crate::metrics::{Endpoint, parse_address};
use crate::program::runtime;
use crate::run::experiment::{Usage, quoted, targets};
use crate::shard::{self, Coordination, Input, ShardSpec};

/// A specification has a profile, as JSON.
const SPEC_BYTES_MAX: u64 = 64 << 20;

/// One shard of one trial.
#[derive(Debug, Args)]
pub(super) struct Shard {
    /// The trial's specification, as `queuebench plan` prints it
    spec: PathBuf,
    /// This shard's index, from 0
    #[arg(long, default_value_t = 0)]
    index: u16,
    /// The number of shards
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    of: u16,
    /// Where the record, the histograms and the ledger go
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Serve counts and latencies to Prometheus while the load runs, on an address of this machine like `127.0.0.1:9464`
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    metrics: Option<String>,
    /// Exit when the parent process exits
    #[arg(long, hide = true)]
    with_parent: bool,
    /// Wait for orders on standard input, one JSON object a line, before each phase and at the end
    #[arg(long, hide = true)]
    conducted: bool,
    /// The other shards have other clocks, whose offsets come with the orders
    #[arg(long, hide = true, requires = "conducted")]
    own_clock: bool,
}

impl Shard {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        if self.with_parent {
            // Without the parent, no process would collect the results.
            queuebench_os::process::die_with_parent().context("cannot watch the parent process")?;
        }
        if self.index >= self.of {
            return Err(Usage::new(format!("--index {} is not below --of {}", self.index, self.of)).into());
        }
        let text = queuebench_os::text::read_file(&self.spec, SPEC_BYTES_MAX)
            .map_err(|e| Usage::new(format!("cannot read {}: {e}", self.spec.display())))?;
        let spec: ShardSpec = serde_json::from_str(&text)
            .map_err(|e| Usage::new(format!("{} is not a shard specification: {e}", self.spec.display())))?;
        if self.with_parent {
            // The file may hold passwords, and a killed run leaves its folder behind.
            std::fs::remove_file(&self.spec).context("cannot remove the specification")?;
        } else if let Some(line) = targets::line_of_client(&spec.config) {
            crate::ui::say(&line);
        }
        // Signals need a runtime that lives as long as the trial.
        let runtime = runtime()?;
        let signalled = runtime.block_on(async { stop_on_signal() });
        let stop = signalled.child_token();
        if self.with_parent {
            // The runner sends no signal before this line.
            print("");
        }
        let shard = plan::Shard { index: self.index, of: self.of };
        let clocks = self.own_clock.then(|| Arc::new(ShardClocks::new(shard)));
        let load_end = LoadEnd::default();
        let orders = self.conducted.then(|| orders(clocks.clone(), load_end.clone(), stop.clone()));
        if !self.conducted && self.with_parent && spec.profile.has_rolling_fault() {
            await_end_of_load(load_end.clone());
        }
        let coordination = Coordination {
            orders,
            clocks,
            load_end,
            has_runner: self.with_parent,
            ..Coordination::default()
        };
        let endpoint = self.metrics.as_deref().map(Endpoint::open).transpose()?;
        let metrics = endpoint.as_ref().map(|endpoint| {
            endpoint.metrics().begin_trial(&spec.subject, has_consumers(&spec), &spec.profile)
        });
        let send = |update: &Update| {
            if let Some(metrics) = &metrics {
                metrics.observe(0, update);
            }
            shard::print_event(update);
        };
        shard::run(spec, shard, &self.out, coordination, &stop, &send)?;
        // A runner must learn of a signal, since it may not have sent it.
        let is_interrupted = if self.with_parent { &signalled } else { &stop }.is_cancelled();
        let exit = if is_interrupted { Exit::Interrupted } else { Exit::Done };
        if let (Some(endpoint), Some(metrics)) = (endpoint, metrics) {
            let (output, histograms) = shard::read(&self.out)?;
            metrics.complete(output.trial.index, &output.trial.phases, &histograms);
            drop(metrics);
            endpoint.close(&stop);
        }
        Ok(exit)
    }
}

fn has_consumers(spec: &ShardSpec) -> bool {
    use ClientSettings::{Cluster, Function, Store};
    !matches!(ClientSettings::from_json(&spec.config), Ok(Function | Store { .. } | Cluster(_)))
}

/// Runs the client process that a fault kills.
pub(super) fn victim() -> anyhow::Result<Exit> {
    runtime()?.block_on(crate::victim::Victim::serve()).map(|()| Exit::Done)
}

/// Reads orders from standard input on a thread, up to the order to end. If the input ends before that, the runner is
/// gone, and the load stops.
fn orders(
    clocks: Option<Arc<ShardClocks>>,
    load_end: LoadEnd,
    stop: CancellationToken,
) -> mpsc::Receiver<Order> {
    let (sender, orders) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            match (serde_json::from_str(&line), &clocks) {
                (Ok(Input::Order(order)), _) => {
                    let is_heard = sender.blocking_send(order).is_ok();
                    if !is_heard || matches!(order, Order::End { .. }) {
                        return;
                    }
                }
                (Ok(Input::Clocks { offsets_ns }), Some(clocks)) => clocks.set(&offsets_ns),
                (Ok(Input::EndLoad(order)), _) => load_end.announce(order),
                _ => {}
            }
        }
        crate::ui::say("stopping: the parent process closed its channel of commands before the trial ended");
        stop.cancel();
    });
    orders
}

/// Reads the one order that an only shard gets, on a thread.
fn await_end_of_load(load_end: LoadEnd) {
    std::thread::spawn(move || {
        let line = std::io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
        if let Ok(Input::EndLoad(order)) = serde_json::from_str(&line) {
            load_end.announce(order);
        }
    });
}

/// Merges the shards of a trial.
#[derive(Debug, Args)]
pub(super) struct Merge {
    /// The output folders of all shards
    #[arg(required = true, num_args = 1.., value_name = "DIR")]
    folders: Vec<PathBuf>,
    /// Where the merged record and histograms go
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

impl Merge {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let mut merged = Merged::from_folders(&self.folders)?;
        merged.write_evidence(self.folders.len(), &self.out)?;
        let run = merged.to_run();
        let delivery = merged.result.trial.delivery.clone();
        let outcome = merged.result.trial.outcome();
        shard::write(&self.out, merged.result, &merged.histograms)?;
        self.write_run(run)?;
        for warning in
            merged.warnings.iter().filter(|warning| !warning.is(WarningCode::WindowPercentilesAreUpperBounds))
        {
            crate::ui::warn(&warning.text);
        }
        print(&format!(
            "{} acknowledged, {} received, {} lost, {} duplicated, {} unknown",
            delivery.acknowledged, delivery.received, delivery.lost, delivery.duplicated, delivery.unknown
        ));
        if let Some(cause) = outcome.cause() {
            print(&format!("not verified: {cause}"));
            return Ok(Exit::Failed);
        }
        Ok(if delivery.violations.is_empty() { Exit::Done } else { Exit::Violated })
    }

    /// Also writes the result as a run of one trial, so that `queuebench report` can render it.
    fn write_run(&self, mut run: Run) -> anyhow::Result<()> {
        run.command = "cargo queuebench merge".to_owned();
        for folder in &self.folders {
            run.command.push_str(&format!(" {}", quoted(&folder.display().to_string())));
        }
        run.command.push_str(&format!(" --out {}", quoted(&self.out.display().to_string())));
        queuebench_reports::conclusion::summarize(&mut run);
        let path = self.out.join(queuebench_reports::folder::RECORD_FILE);
        std::fs::write(&path, serde_json::to_vec_pretty(&run.encode())?)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}
