//! `queuebench agent` runs on a machine that generates load. It serves the *runner*, the queuebench that the user
//! started, over its standard input and output. It takes orders only from its input, and ends when that ends.
//!
//! An agent either runs one shard (a load process) of each trial, or launches the runner's whole command and then
//! *follows* it: it relays the command's output and files.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use queuebench_harness::profile::{Profile, RunnerFiles};
use queuebench_queue::with_causes;
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::command_folder::CommandFolder;
use super::pod;
use crate::run::environment;
use crate::run::trial::process::{Clock, ShardProcess};
use crate::run::trial::remote::protocol::command::NAME_PREFIX;
use crate::run::trial::remote::protocol::{CHUNK_BYTES, Reply, Request, Start};
use crate::run::trial::sampler::Sampler;
use crate::run::trial::shards::STOP_LIMIT;
use crate::shard::{Input, ShardSpec};

mod command;
mod cpu;
mod peers;
mod stdio;
mod subjects;

use cpu::CpuWatch;
use stdio::Runner;
use subjects::Subjects;

/// Load stops when the runner has sent nothing for this long. A broken network does not end the stream.
const SILENCE_LIMIT: Duration = Duration::from_secs(4);
/// Between trials, the agent waits this long for a silent runner.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// Serves the runner on standard input and output, until the runner is gone or `stop` is cancelled.
pub(crate) async fn serve(is_in_pod: bool, stop: CancellationToken) -> anyhow::Result<()> {
    let _pod = if is_in_pod { Some(stay_in_pod(stop.clone()).await?) } else { None };
    CommandFolder::remove_old();
    let mut folder = tempfile::Builder::new();
    folder.prefix(NAME_PREFIX).permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    let folder = folder.tempdir().context("cannot create a temporary folder")?;
    let _lock =
        CommandFolder(folder.path().to_owned()).lock_for_agent().context("cannot lock a temporary folder")?;
    let mut agent = Agent {
        folder,
        runner: Runner::greet()?,
        subjects: Subjects::default(),
        results: PathBuf::new(),
        is_in_pod,
        stop,
        stop_reason: if is_in_pod { pod::DELETED } else { "its agent was told to stop" },
    };
    agent.serve().await
}

/// Keeps the pod alive until the handle is dropped, and cancels `stop` when the pod is being deleted.
async fn stay_in_pod(stop: CancellationToken) -> anyhow::Result<AbortOnDropHandle<()>> {
    let mut connection = pod::join().await?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        // The pod's main process sends nothing. It ends this input when the pod is being deleted.
        let _ = connection.read_u8().await;
        stop.cancel();
        // The pod lives as long as this connection.
        std::future::pending::<()>().await;
    })))
}

struct Agent {
    /// The profile's files, and the last shard's results.
    folder: TempDir,
    runner: Runner,
    subjects: Subjects,
    results: PathBuf,
    is_in_pod: bool,
    stop: CancellationToken,
    stop_reason: &'static str,
}

impl Agent {
    /// Answers the runner's requests one after another, until its stream ends. After a request to launch or follow a
    /// whole command, it only follows that command. Fails on a stop signal, or if the runner falls silent.
    async fn serve(&mut self) -> anyhow::Result<()> {
        loop {
            let next = timeout(IDLE_LIMIT, self.runner.requests.recv());
            let (request, body) = match self.stop.run_until_cancelled(next).await {
                None => bail!(self.stop_reason),
                Some(Err(_elapsed)) => bail!("the runner has gone silent"),
                Some(Ok(None)) => return Ok(()),
                Some(Ok(Some(frame))) => frame?,
            };
            let reply = match request {
                Request::Describe => Ok(Reply::Environment(Box::new(environment::of_machine()))),
                Request::Examine(at) => Box::pin(subjects::examine(&at)).await.map(Reply::Examined),
                Request::Probe { target, mut profile, room } => {
                    self.use_copies(&mut profile);
                    self.subjects.probe(&target, &profile, room).await.map(Box::new).map(Reply::Probed)
                }
                Request::Chunk { path, offset } => {
                    self.store_chunk(&path, offset, &body)?;
                    continue;
                }
                Request::Launch(command) => {
                    let folder = CommandFolder::named(&command.name)?;
                    // The command takes over this agent's folder, with the files that the runner has sent.
                    fs::rename(self.folder.path(), &folder.0)
                        .with_context(|| format!("cannot create {}", folder.0.display()))?;
                    folder.launch(&command, self.is_in_pod).inspect_err(|_| folder.remove())?;
                    return self.follow(&folder, false).await;
                }
                Request::Follow { name, is_guest } => {
                    let folder = CommandFolder::named(&name)?;
                    if folder.exists() {
                        return self.follow(&folder, is_guest).await;
                    }
                    Err(anyhow::anyhow!(
                        "it has no run {name}. Check the name and the machine; a run goes when it is fetched, or a day after its end"
                    ))
                }
                Request::Discard { target, profile, trial_id } => {
                    self.subjects.discard(&target, &profile, trial_id).await.map(|()| Reply::Done)
                }
                // Requests are handled in order, so this reply shows that all earlier ones are done.
                Request::Flush => Ok(Reply::Done),
                Request::Start(start) => Box::pin(self.run_shard(*start)).await,
                Request::Fetch { name } => self.send_file(&self.results.join(name), &|| Ok(())),
                Request::Look { .. } | Request::StopCommand { .. } | Request::Remove => {
                    Err(anyhow::anyhow!("it follows no command"))
                }
                // These need no reply. `Input` and `Stop` were meant for a shard that has ended meanwhile.
                Request::Heartbeat | Request::Clock(..) | Request::Input(_) | Request::Stop => continue,
            };
            let reply = reply.unwrap_or_else(|error| Reply::Failed(with_causes(&*error)));
            self.runner.send(reply, Vec::new())?;
        }
    }

    /// Returns where this agent keeps its copies of the runner's files.
    fn files(&self) -> RunnerFiles {
        CommandFolder(self.folder.path().to_owned()).files(PathBuf::new())
    }

    /// Points the profile's paths, which are the runner's, at the copies on this machine.
    fn use_copies(&self, profile: &mut Profile) {
        for path in profile.input_files_mut() {
            *path = self.files().copy_of(path);
        }
    }

    /// Writes a part of the copy of one of the runner's files.
    fn store_chunk(&self, of_runner: &Path, offset: u64, chunk: &[u8]) -> anyhow::Result<()> {
        let path = self.files().copy_of(of_runner);
        let stored = fs::create_dir_all(path.parent().unwrap_or(&path))
            .and_then(|()| File::options().create(true).write(true).truncate(false).mode(0o600).open(&path))
            .and_then(|file| file.write_all_at(chunk, offset));
        stored.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Sends a file in chunks, and returns the reply that ends the transfer: `Done`, or `Absent` if there is no such
    /// file. It calls `after_chunk` after each chunk, so that the caller can show signs of life while a large file
    /// takes minutes.
    fn send_file(&self, path: &Path, after_chunk: &dyn Fn() -> anyhow::Result<()>) -> anyhow::Result<Reply> {
        let file = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Reply::Absent),
            opened => opened.with_context(|| format!("cannot read {}", path.display()))?,
        };
        loop {
            let mut chunk = Vec::new();
            let read = (&file).take(CHUNK_BYTES).read_to_end(&mut chunk);
            read.with_context(|| format!("cannot read {}", path.display()))?;
            if chunk.is_empty() {
                return Ok(Reply::Done);
            }
            self.runner.send(Reply::Chunk, chunk)?;
            after_chunk()?;
        }
    }

    /// Runs one shard as a child process, and returns the reply with its CPU use. If the runner goes away or a stop
    /// signal comes, the shard is told to stop and gets the time to remove what it created on the servers.
    async fn run_shard(&mut self, start: Start) -> anyhow::Result<Reply> {
        let Start { spec, shard, target, offsets_ns } = start;
        let mut spec: ShardSpec = serde_json::from_value(spec)?;
        self.use_copies(&mut spec.profile);
        // The default pacing slack depends on the machine, so it is settled here and not by the runner.
        spec.profile.fix_pacing_slack();
        // The client's settings are made here, with this machine's addresses and credentials.
        if let Some(target) = &target {
            spec.config = self.subjects.configure(target, &spec.profile).await?;
        }
        let out = self.folder.path().join("results");
        let _ = fs::remove_dir_all(&out);
        let (sender, mut events) = mpsc::channel(16);
        let mut process = ShardProcess::start(&spec, shard, Clock::Own, &out, sender)?;
        process.send(&Input::Clocks { offsets_ns }).await;
        self.results = process.out().to_owned();

        // Passes the runner's orders to the shard and the shard's events back, until the shard ends. After a failure the
        // shard is told to stop, and the deadline is then for its end.
        let mut cpu = CpuWatch::new(process.pid());
        let mut sample_tick = interval(Sampler::INTERVAL);
        let mut deadline = Instant::now() + SILENCE_LIMIT;
        let mut failure = None;
        loop {
            let problem = tokio::select! {
                biased;
                () = self.stop.cancelled(), if failure.is_none() => {
                    self.runner.try_send(Reply::Leaving);
                    Some(self.stop_reason.to_owned())
                }
                request = self.runner.requests.recv(), if failure.is_none() => {
                    deadline = Instant::now() + SILENCE_LIMIT;
                    match request {
                        Some(Ok((request, _))) => {
                            pass_to_shard(request, &mut process).await;
                            None
                        }
                        Some(Err(error)) => Some(error.to_string()),
                        None => Some("the runner is gone".to_owned()),
                    }
                }
                () = sleep_until(deadline) => match &failure {
                    None => Some(format!("it heard nothing from the runner for {SILENCE_LIMIT:?} and stopped its load")),
                    Some(failure) => bail!("{failure}"),
                },
                event = events.recv() => {
                    let Some((_, Some(update))) = event else { break };
                    cpu.observe(&update.event);
                    let is_sent = self.runner.try_send(Reply::Event(update));
                    if is_sent { None } else { Some("the runner reads no events".to_owned()) }
                }
                _ = sample_tick.tick() => {
                    cpu.sample();
                    None
                }
            };
            if failure.is_none() && problem.is_some() {
                failure = problem;
                deadline = Instant::now() + STOP_LIMIT;
                process.terminate();
            }
        }
        let cpu_use = cpu.finish(spec.profile.window_ns());
        let ended = process.wait().await;
        if let Some(failure) = failure {
            bail!(failure);
        }
        ended?;
        Ok(Reply::Ended(cpu_use))
    }
}

/// Passes an input or a stop order on to the shard. Any other request is ignored: it only shows that the runner is
/// there.
async fn pass_to_shard(request: Request, process: &mut ShardProcess) {
    match request {
        Request::Input(input) => process.send(&input).await,
        Request::Stop => process.terminate(),
        _ => {}
    }
}
