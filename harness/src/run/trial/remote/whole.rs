//! With one shard, the whole command runs on the other machine, as it would here. The runner prints what it says, and keeps a copy of
//! its folder.
//!
//! That command outlives a stream that breaks. The runner then starts another agent, and goes on where it was. If the
//! runner is gone, the command's folder stays: `queuebench fetch` takes the runner's place, and `queuebench stop` ends the load.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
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
        let out = &experiment.out;
        check_writable(out)?;
        let link = self.links().await?.swap_remove(0);
        for (path, limit) in &whole.files {
            self.unless_stopped(link.upload(path, *limit)).await?;
        }
        let addresses = self.placement.addresses.iter();
        let command = Command {
            name: self.placement.name.clone(),
            runner_timeout: self.placement.runner_timeout,
            words: whole.words,
            current: std::env::current_dir().context("cannot read the current folder")?,
            at: addresses.map(|(server, address)| format!("{server}={address}")).collect(),
            require: experiment.require.clone(),
            lines: experiment.command_lines().cloned().collect(),
            whereabouts: Whereabouts {
                platform: self.platform().to_owned(),
                machine: link.name().to_owned(),
            },
        };
        self.ui.say(&self.ways_back(out));
        // Without it, a killed runner's load only goes on for longer.
        let _watchdog = Watchdog::start(
            &[self.words_of("stop"), vec!["--reason=its runner was killed".to_owned()]].concat(),
        );
        // The run may start although the answer is lost.
        self.keeps_run.set(true);
        self.follow(link, Request::Launch(Box::new(command)), out).await
    }

    /// Takes the place of the runner that started the run. It waits for the run's end.
    pub(crate) async fn fetch(&self, out: &Path) -> anyhow::Result<Option<RunReport>> {
        check_writable(out)?;
        self.rejoin().await?;
        self.follow(self.links().await?.swap_remove(0), self.request_to_follow(), out).await
    }

    /// Stops the run of another runner, and waits until it has removed its topics. Its folder stays.
    pub(crate) async fn stop_run(&self, reason: String) -> anyhow::Result<String> {
        self.rejoin().await?;
        let link = self.links().await?.swap_remove(0);
        link.ask(self.request_to_follow()).await?;
        link.tell(Request::StopCommand { reason });
        let (deadline, mut heard) = (Instant::now() + STOP_LIMIT, 0);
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

    /// `first` launches the command or finds it.
    async fn follow(&self, link: Arc<Link>, first: Request, out: &Path) -> anyhow::Result<Option<RunReport>> {
        let is_launch = matches!(first, Request::Launch(_));
        let (link, folder) = match folder_of(link.ask(first).await) {
            Ok(folder) => (link, folder),
            Err(error) if is_launch && !link.is_usable() => self.reconnect(error, out).await?,
            Err(error) => return Err(error),
        };
        let mut followed = Followed { machines: self, link, folder, out, heard: 0, mirror: Mirror::new(out) };
        match followed.until_end().await {
            Ok(ending) => followed.report(ending),
            Err(_) if self.is_guest.get() && self.stop.is_cancelled() => Ok(None),
            Err(error) if self.keeps_run.get() && !self.is_guest.get() => {
                followed.link.tell(Request::StopCommand { reason: "its runner has failed".to_owned() });
                // The answer shows that the request has arrived.
                let _ = look(&followed.link, followed.heard).await;
                bail!("{error:#}\n{}", self.ways_back(out))
            }
            Err(error) => Err(followed.mirror.explain(error)),
        }
    }

    /// Returns a new link to the command, and the command's folder.
    async fn reconnect(&self, lost: anyhow::Error, out: &Path) -> anyhow::Result<(Arc<Link>, PathBuf)> {
        let Self { ui, stop, placement, .. } = self;
        let limit = placement.return_limit();
        ui.say(&format!(
            "warning: {lost:#}; trying for {} to reach its run again\n{}",
            Span(limit),
            self.ways_back(out)
        ));
        if let Some(metrics) = ui.metrics() {
            metrics.forget_backlogs();
        }
        let deadline = Instant::now() + limit;
        let mut last = None;
        let attempts = async {
            loop {
                let attempt = async {
                    let link = self.connect(deadline).await?.swap_remove(0);
                    match folder_of(link.ask(self.request_to_follow()).await) {
                        Err(error) if !link.is_usable() => Err(error),
                        answer => Ok(answer.map(|folder| (link, folder))),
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
            Some(Ok(Ok((link, folder)))) => {
                ui.say(&format!("reached {} again", link.name()));
                return Ok((link, folder));
            }
            Some(Ok(Err(gone))) => {
                self.keeps_run.set(false);
                format!("{gone:#}")
            }
            Some(Err(_)) => last.map_or("it did not answer again".to_owned(), |error| format!("{error:#}")),
            None => "its load stops after the --runner-timeout".to_owned(),
        };
        bail!("{lost:#}; {reason}")
    }

    /// The arguments of `stop` or `fetch` for this run. They depend neither on the current folder nor on kubectl's defaults.
    fn words_of(&self, verb: &str) -> Vec<String> {
        let placement = &self.placement;
        let mut flags = match (&placement.platform, self.job.get()) {
            (Platform::Ssh(ssh), _) => {
                let config = ssh.config.as_deref().map(absolute);
                vec![("on", Some(format!("ssh:{}", ssh.host(0)))), ("ssh-config", config)]
            }
            (Platform::Kubernetes { kubectl, .. }, job) => {
                let kubectl = job.map_or(kubectl, |job| job.kubectl()).clone();
                vec![
                    ("on", Some("kubernetes".to_owned())),
                    ("context", kubectl.context),
                    ("namespace", kubectl.namespace),
                ]
            }
        };
        flags.push((
            "remote-program",
            Some(placement.program.clone()).filter(|program| program != "queuebench"),
        ));
        let flags = flags.into_iter().filter_map(|(flag, value)| Some([format!("--{flag}"), value?]));
        [verb.to_owned(), placement.name.clone()].into_iter().chain(flags.flatten()).collect()
    }

    fn command_line(&self, verb: &str) -> String {
        let words = Vec::from_iter(self.words_of(verb).iter().map(|word| quoted(word)));
        format!("queuebench {}", words.join(" "))
    }

    fn ways_back(&self, out: &Path) -> String {
        let [stop, fetch] = ["stop", "fetch"].map(|verb| self.command_line(verb));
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

fn folder_of(answer: anyhow::Result<Reply>) -> anyhow::Result<PathBuf> {
    let Reply::Following(folder) = answer? else { bail!("the agent answered out of turn") };
    Ok(folder)
}

/// The runner has seen `heard` bytes of the command's output. `None` if another runner has fetched the run.
async fn look(link: &Link, heard: u64) -> anyhow::Result<Option<State>> {
    match link.ask(Request::Look { heard }).await? {
        Reply::State(state) => Ok(Some(*state)),
        Reply::Absent => Ok(None),
        _ => bail!("{} answered out of turn", link.name()),
    }
}

impl Followed<'_> {
    async fn until_end(&mut self) -> anyhow::Result<Ending> {
        let mut stop_deadline = None;
        loop {
            if self.machines.stop.is_cancelled() {
                ensure!(!self.machines.is_guest.get(), "interrupted");
                // A link that replaces this one must pass it on too.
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

    /// Passes on what is new. Returns the command's ending once all its output and files are here.
    async fn look(&mut self) -> anyhow::Result<Option<Ending>> {
        let Some(State { said, heard, run, metrics, ending }) = look(&self.link, self.heard).await? else {
            self.machines.keeps_run.set(false);
            bail!("the run has ended, and its report went to another queuebench that followed it too")
        };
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
