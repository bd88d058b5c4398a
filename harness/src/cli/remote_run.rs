//! `queuebench stop` and `fetch`: reach a run on another machine without its runner.

use std::path::PathBuf;

use clap::Args;

use super::{measure, print, stop_on_signal};
use crate::exit::Exit;
use crate::program::runtime;
use crate::run::experiment::placement::{On, PlacementOptions, parse_on};
use crate::run::trial::remote::Machines;
use crate::ui::Ui;

#[derive(Debug, Args)]
struct RemoteRun {
    /// The run, as its runner printed it at the start
    #[arg(value_name = "RUN")]
    name: String,
    /// Where it runs
    #[arg(long, value_name = "kubernetes|ssh:HOST", value_parser = parse_on)]
    on: On,
    /// The Kubernetes context [default: kubectl's]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// The Job's namespace [default: the context's]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// The configuration file of ssh [default: ssh's]
    #[arg(long, value_name = "FILE")]
    ssh_config: Option<PathBuf>,
    /// The program in the image or on the hosts [default: queuebench]
    #[arg(long, value_name = "PATH")]
    remote_program: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Stop {
    #[command(flatten)]
    run: RemoteRun,
    #[arg(long, hide = true, default_value = "`queuebench stop` asked for that")]
    reason: String,
}

#[derive(Debug, Args)]
pub(super) struct Fetch {
    #[command(flatten)]
    run: RemoteRun,
    /// The folder that gets the run's folder
    #[arg(long, value_name = "DIR", default_value = "reports/runs")]
    out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    json: bool,
}

impl RemoteRun {
    fn reach<T>(self, work: impl AsyncFnOnce(&Machines) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let Self { name, on, context, namespace, ssh_config, remote_program } = self;
        let options = PlacementOptions {
            on: Some(on.clone()),
            context,
            namespace,
            ssh_config,
            remote_program,
            ..PlacementOptions::default()
        };
        let placement = options.for_started_run(&on, &name)?;
        runtime()?.block_on(async {
            let machines = Machines::new(placement, &Ui::plain(), &stop_on_signal());
            let result = Box::pin(work(&machines)).await;
            machines.stop().await;
            result
        })
    }
}

impl Stop {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        print(&self.run.reach(async |machines| machines.stop_run(self.reason).await)?);
        Ok(Exit::Done)
    }
}

impl Fetch {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self.run.reach(async |machines| machines.fetch(&self.out).await)? {
            Some(report) => measure::show(&report, None, self.json),
            None => Ok(Exit::Interrupted),
        }
    }
}
