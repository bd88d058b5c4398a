//! `queuebench command`: runs a runner's whole command on this machine, for `--on` with one shard.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Parser as _;
use queuebench_harness::clock;
use queuebench_queue::with_causes;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Cli, flags, stop_on_signal};
use crate::exit::Exit;
use crate::metrics::Metrics;
use crate::program::runtime;
use crate::run::experiment::{Experiment, Remarks};
use crate::run::testbed::command_folder::CommandFolder;
use crate::run::testbed::pod;
use crate::run::trial::remote::protocol::command::{Command, Ending, KEEPING};
use crate::run::{self, RunReport};
use crate::ui::Ui;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const KEEPING_INTERVAL: Duration = Duration::from_secs(1);
const METRICS_INTERVAL: Duration = Duration::from_millis(500);

/// The words of this process that give `command`. `None` if a user's program has made it of other words.
pub(super) fn words_of(command: &flags::Command) -> Option<Vec<OsString>> {
    let words = super::guesses::words_of_process();
    // The flags' types have no equality, but `Debug` shows all of their values.
    let is_same = format!("{:?}", parse(&words).ok()?) == format!("{command:?}");
    if is_same { Some(without_data_dir(words)) } else { None }
}

/// That folder is the runner's, and the other machine starts no server.
fn without_data_dir(words: Vec<OsString>) -> Vec<OsString> {
    let mut words = words.into_iter();
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        if word == "--data-dir" {
            words.next();
        } else if !word.as_encoded_bytes().starts_with(b"--data-dir=") {
            kept.push(word);
        }
    }
    kept
}

fn parse(words: &[OsString]) -> anyhow::Result<flags::Command> {
    match Cli::try_parse_from(words)?.command {
        super::Command::Measure(command) => Ok(*command),
        _ => bail!("the command measures nothing"),
    }
}

/// Reads the command from standard input. When it has run, its folder stays until somebody has fetched it, or for a day.
pub(super) fn run(folder: &CommandFolder, is_in_pod: bool) -> anyhow::Result<Exit> {
    let runtime = runtime()?;
    // The pod lives as long as this connection, also while it has no agent.
    let mut pod = if is_in_pod { Some(runtime.block_on(pod::join())?) } else { None };
    let told_to_end = runtime.block_on(async { stop_on_signal() });
    let stop = told_to_end.child_token();
    let measured = resolve(folder).and_then(|experiment| {
        // The address of `--metrics` is the runner's. Nothing listens here.
        let ui = Ui::plain().with_metrics(experiment.metrics.is_some().then(Metrics::default));
        let report = runtime.block_on(async {
            tokio::select! {
                report = Box::pin(run::run_experiment(experiment, &ui, &stop)) => report,
                never = watch(folder, &stop) => match never {},
                never = watch_pod(pod.as_mut(), folder, &told_to_end) => match never {},
                never = pass_on_metrics(folder, &ui) => match never {},
            }
        });
        write_metrics(folder, &ui);
        report
    });
    folder.forget_files();
    let written = folder.end(&ending(measured, folder));
    let fetched = async {
        while folder.lease().is_some() {
            sleep(KEEPING_INTERVAL).await;
        }
    };
    runtime.block_on(async {
        tokio::select! {
            _ = timeout(KEEPING, fetched) => folder.remove(),
            // The folder stays. An agent may be copying it, and a later one removes it when it is old.
            () = told_to_end.cancelled() => {}
            never = watch_pod(pod.as_mut(), folder, &told_to_end) => match never {},
        }
    });
    written.map(|()| Exit::Done)
}

fn resolve(folder: &CommandFolder) -> anyhow::Result<Experiment> {
    let Command { words, require, lines, whereabouts, .. } =
        serde_json::from_reader(std::io::stdin().lock()).context("cannot read the runner's command")?;
    folder.forget_command().context("cannot empty the file of the runner's command")?;
    let (mut request, _) = parse(&words)?.into_request();
    request.out = folder.out();
    request.placement.whereabouts = Some(whereabouts);
    // The runner has made the same remarks.
    let mut experiment = request.resolve(Remarks::IGNORED)?;
    experiment.require = require;
    experiment.set_command_lines(lines);
    Ok(experiment)
}

/// Stops the run when an agent asks for that, or when the runner is gone.
async fn watch(folder: &CommandFolder, stop: &CancellationToken) -> std::convert::Infallible {
    loop {
        let is_alone = folder.lease().is_none_or(|lease| lease < clock::now());
        if is_alone {
            // The run stops also if the reason cannot be written.
            let _ = folder.ask_to_stop("it heard nothing from the runner, and stopped its load");
        }
        if is_alone || folder.why_to_stop().is_some() {
            stop.cancel();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Kubernetes signals only the pod's main process, which then ends its side of this connection.
async fn watch_pod(
    pod: Option<&mut UnixStream>,
    folder: &CommandFolder,
    told_to_end: &CancellationToken,
) -> std::convert::Infallible {
    if let Some(pod) = pod {
        let _ = pod.read_u8().await;
        let _ = folder.ask_to_stop(pod::DELETED);
        told_to_end.cancel();
    }
    std::future::pending().await
}

async fn pass_on_metrics(folder: &CommandFolder, ui: &Ui) -> std::convert::Infallible {
    loop {
        write_metrics(folder, ui);
        sleep(METRICS_INTERVAL).await;
    }
}

fn write_metrics(folder: &CommandFolder, ui: &Ui) {
    // The run matters more than its dashboard, and the next write has all values again.
    if let Some(Err(error)) = ui.metrics().map(|metrics| folder.write_metrics(metrics)) {
        tracing::warn!(%error, "the runner gets no metrics");
    }
}

fn ending(measured: anyhow::Result<Option<RunReport>>, folder: &CommandFolder) -> Ending {
    let stopped_by = folder.why_to_stop().unwrap_or_else(|| "its process was told to stop".to_owned());
    match measured {
        Ok(Some(RunReport { interrupted, failures, missing, .. })) => {
            Ending::Ran { failures, missing, stopped_by: interrupted.then_some(stopped_by) }
        }
        Ok(None) => Ending::NotBegun { stopped_by },
        Err(error) => {
            Ending::Failed { message: with_causes(&*error), is_usage: Exit::of_error(&error) == Exit::Usage }
        }
    }
}
