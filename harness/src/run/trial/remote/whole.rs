//! With one shard, the whole command runs on the other machine, as it would here. The runner prints what it says, and keeps a copy of
//! its folder.
//!
//! That command outlives a stream that breaks. The runner then starts another agent, and goes on where it was.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use queuebench_reports::folder::RunFolder;
use tokio::time::{Instant, sleep, timeout_at};

use super::link::Link;
use super::protocol::command::{Command, Ending, OUT_FOLDER, RETURN_LIMIT, State};
use super::protocol::{Reply, Request};
use super::{Machines, RETRY_PAUSE};
use crate::run::RunReport;
use crate::run::experiment::placement::{Whereabouts, WholeCommand};
use crate::run::experiment::{Experiment, Usage};
use crate::units::Span;

mod mirror;

use mirror::Mirror;

const LOOK_INTERVAL: Duration = Duration::from_millis(400);
/// How long the command may take to end after Ctrl-C.
const STOP_LIMIT: Duration = Duration::from_secs(180);

/// The runner's view of the command.
struct Followed<'a> {
    machines: &'a Machines,
    link: Arc<Link>,
    /// On the other machine.
    folder: PathBuf,
    out: &'a Path,
    /// The bytes of its output that the user has seen.
    heard: u64,
    mirror: Mirror<'a>,
}

impl Machines {
    /// `None` if the command was stopped before it had a folder.
    pub(crate) async fn run_whole(
        &self,
        whole: WholeCommand,
        experiment: &Experiment,
    ) -> anyhow::Result<Option<RunReport>> {
        // No load may go out whose record could not be kept.
        let out = &experiment.spec.out;
        let written = std::fs::create_dir_all(out).and_then(|()| tempfile::tempfile_in(out));
        written.with_context(|| format!("cannot write in {}", out.display()))?;
        let link = self.links().await?.swap_remove(0);
        for (path, limit) in &whole.files {
            self.unless_stopped(link.upload(path, *limit)).await?;
        }
        let addresses = self.placement.addresses.iter();
        let command = Command {
            words: whole.words,
            current: std::env::current_dir().context("cannot read the current folder")?,
            at: addresses.map(|(server, address)| format!("{server}={address}")).collect(),
            require: experiment.spec.require.clone(),
            lines: experiment.command_lines().cloned().collect(),
            whereabouts: Whereabouts {
                platform: self.platform().to_owned(),
                machine: link.name().to_owned(),
            },
        };
        let Reply::Launched(folder) = link.ask(Request::Launch(Box::new(command))).await? else {
            bail!("{} answered out of turn", link.name())
        };
        let mut followed = Followed { machines: self, link, folder, out, heard: 0, mirror: Mirror::new(out) };
        match followed.until_end().await {
            Ok(ending) => followed.report(ending),
            Err(error) => Err(followed.mirror.explain(error)),
        }
    }
}

impl Followed<'_> {
    async fn until_end(&mut self) -> anyhow::Result<Ending> {
        let mut stop_deadline = None;
        loop {
            if self.machines.stop.is_cancelled() {
                // A link that replaces this one must pass it on too.
                self.link.tell(Request::Stop);
                let deadline = *stop_deadline.get_or_insert_with(|| Instant::now() + STOP_LIMIT);
                if Instant::now() > deadline {
                    bail!("the run on {} did not stop within {}", self.link.name(), Span(STOP_LIMIT));
                }
            }
            match self.look().await {
                Ok(Some(ending)) => {
                    // Without this, the other machine removes its files a few minutes later.
                    let _ = self.link.ask(Request::Remove).await;
                    return Ok(ending);
                }
                Ok(None) => sleep(LOOK_INTERVAL).await,
                Err(error) if self.link.is_usable() => return Err(error),
                Err(error) => self.link = self.reconnect(error).await?,
            }
        }
    }

    /// Passes on what is new. Returns the command's ending once all its output and files are here.
    async fn look(&mut self) -> anyhow::Result<Option<Ending>> {
        let Reply::State(state) = self.link.ask(Request::Look { heard: self.heard }).await? else {
            bail!("{} answered out of turn", self.link.name())
        };
        let State { said, heard, run, metrics, ending } = *state;
        if let (Some(served), Some(values)) = (self.machines.ui.metrics(), metrics) {
            served.replace(serde_json::from_str(&values).context("cannot read the command's metrics")?);
        }
        let there = self.folder.join(OUT_FOLDER).display().to_string();
        for line in said.lines() {
            self.machines.ui.say(&line.replace(&there, &self.out.display().to_string()));
        }
        self.heard = heard;
        let is_complete = match run {
            Some(run) => self.mirror.update(&self.link, run).await?,
            None => true,
        };
        Ok(ending.filter(|_| is_complete))
    }

    async fn reconnect(&self, lost: anyhow::Error) -> anyhow::Result<Arc<Link>> {
        let Machines { ui, stop, .. } = self.machines;
        ui.say(&format!("warning: {lost:#}; trying for {} to reach its run again", Span(RETURN_LIMIT)));
        if let Some(metrics) = ui.metrics() {
            metrics.forget_backlogs();
        }
        let deadline = Instant::now() + RETURN_LIMIT;
        let mut last = None;
        let attempts = async {
            loop {
                let attempt = async {
                    let link = self.machines.connect(deadline).await?.swap_remove(0);
                    let answer = link.ask(Request::Follow { folder: self.folder.clone() }).await;
                    match answer {
                        Err(error) if !link.is_usable() => Err(error),
                        answer => Ok(answer.map(|_| link)),
                    }
                };
                match attempt.await {
                    Ok(found) => return found,
                    Err(error) => last = Some(error),
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let reason = match stop.run_until_cancelled(timeout_at(deadline, attempts)).await {
            Some(Ok(Ok(link))) => {
                ui.say(&format!("reached {} again", link.name()));
                return Ok(link);
            }
            Some(Ok(Err(gone))) => format!("{gone:#}"),
            Some(Err(_)) => last.map_or("it did not answer again".to_owned(), |error| format!("{error:#}")),
            None => format!("its load stops within {}", Span(RETURN_LIMIT)),
        };
        bail!("{lost:#}; {reason}")
    }

    fn report(self, ending: Ending) -> anyhow::Result<Option<RunReport>> {
        let (machine, is_stopped_here) = (self.link.name(), self.machines.stop.is_cancelled());
        let (mut failures, missing, stopped_by) = match ending {
            Ending::Ran { failures, missing, stopped_by } => (failures, missing, stopped_by),
            Ending::NotBegun { .. } if is_stopped_here => return Ok(None),
            Ending::NotBegun { stopped_by } => bail!("{machine} ran nothing: {stopped_by}"),
            Ending::Failed { message, is_usage: true } => {
                return Err(Usage::new(format!("on {machine}: {message}")).into());
            }
            Ending::Failed { message, .. } => {
                return Err(self.mirror.explain(anyhow::anyhow!("on {machine}: {message}")));
            }
        };
        let folder: RunFolder = self.mirror.finish().context("the run left no folder")??;
        let interrupted = is_stopped_here && stopped_by.is_some();
        let cause = stopped_by.filter(|_| !interrupted);
        failures.extend(cause.map(|cause| format!("{machine} ended the run early: {cause}")));
        let (run, folder) = (folder.record()?, folder.path().to_owned());
        Ok(Some(RunReport { run, folder, interrupted, failures, missing }))
    }
}
