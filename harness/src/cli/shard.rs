//! `queuebench shard` and `queuebench merge`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use tokio::sync::mpsc;

use super::{Usage, print, quoted, runtime, stop_on_signal};
use crate::event::Order;
use crate::exit::Exit;
use crate::plan;
use crate::shard::{self, ShardSpec};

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
    /// Exit when the parent process exits
    #[arg(long, hide = true)]
    with_parent: bool,
    /// Wait for orders on standard input, one JSON object a line, before each phase and at the end
    #[arg(long, hide = true)]
    conducted: bool,
}

impl Shard {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        if self.with_parent {
            // Without the parent, no process would collect the results.
            let kill = rustix::process::Signal::KILL;
            rustix::process::set_parent_process_death_signal(Some(kill))
                .context("cannot watch the parent process")?;
        }
        if self.index >= self.of {
            return Err(Usage(format!("--index {} is not below --of {}", self.index, self.of)).into());
        }
        let text = std::fs::read_to_string(&self.spec)
            .map_err(|e| Usage(format!("cannot read {}: {e}", self.spec.display())))?;
        let spec: ShardSpec = serde_json::from_str(&text)
            .map_err(|e| Usage(format!("{} is not a shard specification: {e}", self.spec.display())))?;
        if self.with_parent {
            // The file may hold passwords, and a killed run leaves its folder behind.
            std::fs::remove_file(&self.spec).context("cannot remove the specification")?;
        }
        // Signals need a runtime that lives as long as the trial.
        let runtime = runtime()?;
        let stop = runtime.block_on(async { stop_on_signal() });
        let orders = self.conducted.then(orders);
        shard::run(spec, plan::Shard { index: self.index, of: self.of }, &self.out, orders, &stop)?;
        Ok(if stop.is_cancelled() && !self.with_parent { Exit::Interrupted } else { Exit::Done })
    }
}

/// Runs the client process that a fault kills.
pub(super) fn victim() -> anyhow::Result<Exit> {
    runtime()?.block_on(crate::victim::Victim::serve()).map(|()| Exit::Done)
}

/// Reads orders from standard input on a thread. The channel closes and the thread ends at end of input; otherwise the
/// thread lives until the process exits.
fn orders() -> mpsc::Receiver<Order> {
    let (sender, orders) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let Ok(order) = serde_json::from_str(&line) else { continue };
            if sender.blocking_send(order).is_err() {
                return;
            }
        }
    });
    orders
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
        let (result, histograms) = crate::merge::merge(&self.folders)?;
        shard::write(&self.out, &result, &histograms)?;
        self.write_run(&result)?;
        let delivery = &result.record.trial.delivery;
        print(&format!(
            "{} acknowledged, {} received, {} lost, {} duplicated, {} unknown",
            delivery.acknowledged, delivery.received, delivery.lost, delivery.duplicated, delivery.unknown
        ));
        if let Some(cause) = result.record.trial.outcome().cause() {
            print(&format!("not verified: {cause}"));
            return Ok(Exit::Failed);
        }
        Ok(if delivery.violations.is_empty() { Exit::Done } else { Exit::Violated })
    }

    /// Also writes the result as a run of one trial, so that `queuebench report` can render it.
    fn write_run(&self, result: &shard::ShardResult) -> anyhow::Result<()> {
        let mut run = crate::merge::as_run(result);
        run.started_at = jiff::Timestamp::now().to_string();
        run.command = "cargo queuebench merge".to_owned();
        for folder in &self.folders {
            run.command.push_str(&format!(" {}", quoted(&folder.display().to_string())));
        }
        run.command.push_str(&format!(" --out {}", quoted(&self.out.display().to_string())));
        for subject in &mut run.subjects {
            let quoted = result.server_settings.iter();
            subject.settings =
                quoted.map(|(key, value)| (format!("server.{key}"), value.clone().into())).collect();
        }
        queuebench_reports::statistics::summarize(&mut run);
        let path = self.out.join(queuebench_reports::folder::RECORD_FILE);
        std::fs::write(&path, serde_json::to_vec_pretty(&run)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}
