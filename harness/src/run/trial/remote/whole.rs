//! With one shard, the whole command runs on the other machine, as it would here. The runner prints the command's
//! output, and keeps a copy of its folder.
//!
//! That command outlives a stream that breaks. The runner then starts another agent, and goes on where it was. If the
//! runner is gone, the command's folder stays: `queuebench fetch` takes the runner's place, and `queuebench stop` ends
//! the load. A runner that follows a run which it did not start is a guest.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use queuebench_harness::units::Span;
use queuebench_reports::folder::RunFolder;
use tokio::time::{Instant, sleep, timeout_at};

use super::link::Link;
use super::protocol::command::{Command, Ending, OUT_FOLDER, State};
use super::protocol::{Reply, Request};
use super::watchdog::Watchdog;
use super::{Machines, RETRY_PAUSE};
use crate::run::RunReport;
use crate::run::experiment::placement::{Platform, Whereabouts, WholeCommand};
use crate::run::experiment::{Experiment, Usage, quoted};

mod mirror;

use mirror::Mirror;

const LOOK_INTERVAL: Duration = Duration::from_millis(400);
/// How long the command may take to end after Ctrl-C.
const STOP_LIMIT: Duration = Duration::from_secs(180);
/// How long an interrupted runner tries to reach a lost machine, to stop the load there.
const LAST_REACH_LIMIT: Duration = Duration::from_secs(60);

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

/// Why an attempt to reach the command again has failed.
enum NotFound {
    /// No agent answered. A later attempt may succeed.
    Unreachable(anyhow::Error),
    /// An agent answered that the command is not there.
    Gone(anyhow::Error),
}

impl Machines {
    /// Sends the command and its files to the other machine, follows it to its end, and returns its report. Returns
    /// `None` if the run was stopped before it had a folder.
    pub(crate) async fn run_whole(
        &self,
        whole: WholeCommand,
        experiment: &Experiment,
    ) -> anyhow::Result<Option<RunReport>> {
        // No load may go out whose record could not be kept.
        let out = &experiment.out;
        check_writable(out)?;
        let link = self.links().await?.swap_remove(0);
        for (path, limit) in &whole.files {
            self.unless_stopped(link.upload(path, *limit)).await?;
        }
        let command = Command {
            name: self.placement.name.clone(),
            runner_timeout: self.placement.runner_timeout,
            words: whole.words,
            current: std::env::current_dir().context("cannot read the current folder")?,
            require: experiment.require.clone(),
            lines: experiment.command_lines().cloned().collect(),
            whereabouts: Whereabouts {
                platform: self.platform().to_owned(),
                machine: link.name().to_owned(),
            },
        };
        self.ui.say(&self.ways_back(out));
        // If no watchdog starts, a killed runner's load only goes on for longer.
        let mut stop_words = self.words_of("stop");
        stop_words.push("--reason=its runner was killed".to_owned());
        let _watchdog = Watchdog::start(&stop_words);
        // Keep the Job from here on: the run may start even if the answer to the launch is lost.
        self.keeps_run.set(true);
        self.follow(link, Request::Launch(Box::new(command)), out).await
    }

    /// Follows a run that another runner has started to its end, copies its folder into `out`, and returns its report.
    /// Returns `None` if this process is interrupted first.
    pub(crate) async fn fetch(&self, out: &Path) -> anyhow::Result<Option<RunReport>> {
        check_writable(out)?;
        self.rejoin().await?;
        self.follow(self.links().await?.swap_remove(0), self.request_to_follow(), out).await
    }

    /// Stops the run of another runner, and waits until the run has ended and removed its topics. Its folder stays.
    /// Returns a message for the user.
    pub(crate) async fn stop_run(&self, reason: String) -> anyhow::Result<String> {
        self.rejoin().await?;
        let link = self.links().await?.swap_remove(0);
        link.ask(self.request_to_follow()).await?;
        link.tell(Request::StopCommand { reason });
        let deadline = Instant::now() + STOP_LIMIT;
        let mut heard = 0;
        while Instant::now() < deadline {
            match self.unless_stopped(look(&link, heard)).await? {
                Some(State { ending: Some(_), .. }) => {
                    return Ok(format!(
                        "the run has ended; this fetches it:\n  {}",
                        self.command_line("fetch")
                    ));
                }
                Some(state) => heard = state.heard,
                None => return Ok("the run has ended, and its runner has fetched it".to_owned()),
            }
            sleep(LOOK_INTERVAL).await;
        }
        bail!("the run on {} did not stop within {}", link.name(), Span(STOP_LIMIT))
    }

    fn request_to_follow(&self) -> Request {
        Request::Follow { name: self.placement.name.clone(), is_guest: self.is_guest.get() }
    }

    /// Follows the command to its end, and returns its report. The request `first` launches the command or finds it.
    /// Returns `None` if Ctrl-C ends a guest, or stops the command before it has begun a run.
    async fn follow(&self, link: Arc<Link>, first: Request, out: &Path) -> anyhow::Result<Option<RunReport>> {
        let is_launch = matches!(first, Request::Launch(_));
        let (link, folder) = match folder_of(link.ask(first).await) {
            Ok(folder) => (link, folder),
            // The command may have started, although the stream broke before the answer came.
            Err(error) if is_launch && !link.is_usable() => self.reconnect(error, out).await?,
            Err(error) => return Err(error),
        };
        let mut followed = Followed { machines: self, link, folder, out, heard: 0, mirror: Mirror::new(out) };
        match followed.until_end().await {
            Ok(ending) => followed.report(ending),
            // Ctrl-C ends only the guest, and the run goes on.
            Err(_) if self.is_guest.get() && self.stop.is_cancelled() => Ok(None),
            // This runner started the run and cannot follow it any further, so it stops the load.
            Err(error) if self.keeps_run.get() && !self.is_guest.get() => {
                followed.link.tell(Request::StopCommand { reason: "its runner has failed".to_owned() });
                // The answer shows that the request has arrived.
                let _ = look(&followed.link, followed.heard).await;
                bail!("{error:#}\n{}", self.ways_back(out))
            }
            Err(error) => Err(followed.mirror.explain(error)),
        }
    }

    /// Tries to reach the command again, after its link broke with the error `lost`. Returns the new link and the
    /// command's folder. Fails if the command is gone, or the time is up. Ctrl-C shortens that time.
    async fn reconnect(&self, lost: anyhow::Error, out: &Path) -> anyhow::Result<(Arc<Link>, PathBuf)> {
        let Self { ui, placement, .. } = self;
        let limit = placement.return_limit();
        ui.say(&format!(
            "warning: {lost:#}; trying for {} to reach its run again\n{}",
            Span(limit),
            self.ways_back(out)
        ));
        // The served backlogs would be stale while no new values arrive.
        if let Some(metrics) = ui.metrics() {
            metrics.forget_backlogs();
        }
        let deadline = Instant::now() + limit;
        let mut reason = "it did not answer again".to_owned();
        let mut pause = Duration::ZERO;
        let mut given_up = pin!(self.give_up_after_stop());
        loop {
            let attempt = async {
                sleep(pause).await;
                self.find_command(deadline).await
            };
            let found = tokio::select! {
                found = timeout_at(deadline, attempt) => found,
                () = &mut given_up => bail!("{lost:#}; its load stops after the --runner-timeout"),
            };
            match found {
                Ok(Ok((link, folder))) => {
                    ui.say(&format!("reached {} again", link.name()));
                    return Ok((link, folder));
                }
                Ok(Err(NotFound::Unreachable(error))) => reason = format!("{error:#}"),
                Ok(Err(NotFound::Gone(error))) => {
                    self.keeps_run.set(false);
                    bail!("{lost:#}; {error:#}")
                }
                Err(_elapsed) => bail!("{lost:#}; {reason}"),
            }
            pause = RETRY_PAUSE;
        }
    }

    /// Ends when an interrupted runner should no longer try to reach its command. A guest has no load to stop.
    async fn give_up_after_stop(&self) {
        self.stop.cancelled().await;
        if !self.is_guest.get() {
            let limit = Span(LAST_REACH_LIMIT);
            self.ui.say(&format!("the load goes on until its machine is reached; trying for {limit}"));
            sleep(LAST_REACH_LIMIT).await;
        }
    }

    /// Starts a new agent, and has it follow the command. Returns its link and the command's folder.
    async fn find_command(&self, deadline: Instant) -> Result<(Arc<Link>, PathBuf), NotFound> {
        let link = self.connect(deadline).await.map_err(NotFound::Unreachable)?.swap_remove(0);
        match folder_of(link.ask(self.request_to_follow()).await) {
            Ok(folder) => Ok((link, folder)),
            Err(error) if link.is_usable() => Err(NotFound::Gone(error)),
            Err(error) => Err(NotFound::Unreachable(error)),
        }
    }

    /// Returns the arguments of `queuebench stop` or `queuebench fetch`, as `verb` says, for this run. They depend
    /// neither on the current folder nor on kubectl's defaults.
    fn words_of(&self, verb: &str) -> Vec<String> {
        let placement = &self.placement;
        let mut words = vec![verb.to_owned(), placement.name.clone()];
        match &placement.platform {
            Platform::Ssh(ssh) => {
                words.extend(["--on".to_owned(), format!("ssh:{}", ssh.host(0))]);
                if let Some(config) = &ssh.config {
                    words.extend(["--ssh-config".to_owned(), absolute(config)]);
                }
            }
            Platform::Kubernetes { kubectl, .. } => {
                words.extend(["--on".to_owned(), "kubernetes".to_owned()]);
                // The Job knows the context and the namespace that the user has left to the defaults.
                let kubectl = self.job.get().map_or(kubectl, |job| job.kubectl());
                if let Some(context) = &kubectl.context {
                    words.extend(["--context".to_owned(), context.clone()]);
                }
                if let Some(namespace) = &kubectl.namespace {
                    words.extend(["--namespace".to_owned(), namespace.clone()]);
                }
            }
        }
        if placement.program != "queuebench" {
            words.extend(["--remote-program".to_owned(), placement.program.clone()]);
        }
        words
    }

    fn command_line(&self, verb: &str) -> String {
        let words = Vec::from_iter(self.words_of(verb).iter().map(|word| quoted(word)));
        format!("queuebench {}", words.join(" "))
    }

    /// Returns the text that tells the user how to stop and fetch the run if this process is gone.
    fn ways_back(&self, out: &Path) -> String {
        let stop = self.command_line("stop");
        let fetch = self.command_line("fetch");
        format!(
            "from any shell, these stop the run and fetch it:\n  {stop}\n  {fetch} --out {}",
            quoted(&absolute(out))
        )
    }
}

fn absolute(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).display().to_string()
}

fn check_writable(out: &Path) -> anyhow::Result<()> {
    let written = std::fs::create_dir_all(out).and_then(|()| tempfile::tempfile_in(out));
    written.map(drop).with_context(|| format!("cannot write in {}", out.display()))
}

/// Takes the command's folder from the agent's answer to `Launch` or `Follow`.
fn folder_of(answer: anyhow::Result<Reply>) -> anyhow::Result<PathBuf> {
    let Reply::Following(folder) = answer? else { bail!("the agent answered out of turn") };
    Ok(folder)
}

/// Asks the agent for the command's state, with its output after the first `heard` bytes. Returns `None` if another
/// runner has fetched the run.
async fn look(link: &Link, heard: u64) -> anyhow::Result<Option<State>> {
    match link.ask(Request::Look { heard }).await? {
        Reply::State(state) => Ok(Some(*state)),
        Reply::Absent => Ok(None),
        _ => bail!("{} answered out of turn", link.name()),
    }
}

impl Followed<'_> {
    /// Polls the command a few times a second until it ends, and returns how it ended. Passes Ctrl-C on to the command,
    /// unless this runner is a guest, and replaces a link that breaks.
    async fn until_end(&mut self) -> anyhow::Result<Ending> {
        let mut stop_deadline = None;
        loop {
            if self.machines.stop.is_cancelled() {
                ensure!(!self.machines.is_guest.get(), "interrupted");
                // The request is repeated in every turn, so that it is also sent over a link that replaces a broken
                // one.
                self.link.tell(Request::StopCommand { reason: "its runner was interrupted".to_owned() });
                let deadline = *stop_deadline.get_or_insert_with(|| Instant::now() + STOP_LIMIT);
                if Instant::now() > deadline {
                    bail!("the run on {} did not stop within {}", self.link.name(), Span(STOP_LIMIT));
                }
            }
            match self.look().await {
                Ok(Some(ending)) => {
                    self.machines.keeps_run.set(false);
                    // Without this, the other machine removes its files a day later.
                    let _ = self.link.ask(Request::Remove).await;
                    return Ok(ending);
                }
                Ok(None) => sleep(LOOK_INTERVAL).await,
                Err(error) if self.link.is_usable() => return Err(error),
                Err(error) => (self.link, _) = self.machines.reconnect(error, self.out).await?,
            }
        }
    }

    /// Polls the command once: prints its new output, updates the served metrics and copies its changed files. Returns
    /// how the command ended once all its output and files are here, and `None` until then.
    async fn look(&mut self) -> anyhow::Result<Option<Ending>> {
        let Some(State { said, heard, run, metrics, ending }) = look(&self.link, self.heard).await? else {
            self.machines.keeps_run.set(false);
            bail!("the run has ended, and its report went to another queuebench that followed it too")
        };
        if let (Some(served), Some(values)) = (self.machines.ui.metrics(), metrics) {
            served.replace(serde_json::from_str(&values).context("cannot read the command's metrics")?);
        }
        // The output names paths on the other machine, and the user needs those of the local copy.
        let there = self.folder.join(OUT_FOLDER).display().to_string();
        for line in said.lines() {
            self.machines.ui.say(&line.replace(&there, &self.out.display().to_string()));
        }
        self.heard = heard;
        let is_complete = match run {
            Some(run) => self.mirror.update(&self.link, run).await?,
            None => true,
        };
        Ok(if is_complete { ending } else { None })
    }

    /// Turns the command's ending into what a local run returns, with the copy of its folder. Returns `None` if the
    /// user stopped the command before it had begun a run.
    fn report(self, ending: Ending) -> anyhow::Result<Option<RunReport>> {
        let machine = self.link.name();
        let is_stopped_here = self.machines.stop.is_cancelled();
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
        if !is_stopped_here && let Some(cause) = stopped_by {
            failures.push(format!("{machine} ended the run early: {cause}"));
        }
        let run = folder.record()?;
        Ok(Some(RunReport { run, folder: folder.path().to_owned(), interrupted, failures, missing }))
    }
}
