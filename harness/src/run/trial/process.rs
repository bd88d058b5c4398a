//! The process of one shard: starts it, reads its events, sends it orders and waits for it.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context as _;
use queuebench_harness::event::Update;
use queuebench_harness::plan::Shard;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::shards::ShardFailure;
use crate::exit::Exit;
use crate::shard::{Input, ShardSpec};
use crate::ui::STOPPING;

/// A shard's index and one of its events; `None` when its output has ended.
pub(crate) type ShardEvent = (usize, Option<Update>);

/// How much of the end of a failed process's standard error is kept.
const STDERR_TAIL_BYTES: usize = 8_192;

/// Whether a shard reads the same clock as the others of its trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clock {
    Shared,
    Own,
}

/// A running shard.
pub(crate) struct ShardProcess {
    child: Child,
    orders: Option<ChildStdin>,
    out: PathBuf,
    listener: JoinHandle<()>,
    stderr_tail: JoinHandle<String>,
    stop: CancellationToken,
}

impl ShardProcess {
    /// Starts `queuebench shard` for `spec`, and forwards its events to `events`. The process gets its own process
    /// group, so that only the runner gets a Ctrl-C from the terminal and passes it on.
    pub(crate) fn start(
        spec: &ShardSpec,
        shard: Shard,
        clock: Clock,
        out: &Path,
        events: mpsc::Sender<ShardEvent>,
    ) -> anyhow::Result<Self> {
        let out = if shard.of == 1 { out.to_owned() } else { out.join(shard.index.to_string()) };
        std::fs::create_dir_all(&out).with_context(|| format!("cannot create {}", out.display()))?;
        let spec_path = out.join("spec.json");
        write_private(&spec_path, &serde_json::to_vec(spec)?)?;
        let program = crate::program::path().context("cannot find the current executable")?;
        let mut command = Command::new(program);
        command
            .arg("shard")
            .arg(&spec_path)
            .args(["--index", &shard.index.to_string(), "--of", &shard.of.to_string()])
            .arg("--out")
            .arg(&out)
            // The shard asks the kernel to end it when the runner ends.
            .arg("--with-parent");
        let is_coordinated = spec.takes_orders(shard.of);
        if is_coordinated {
            // The shard waits for the runner's orders to begin and to end, so that all shards keep in step.
            command.arg("--conducted");
            if clock == Clock::Own {
                command.arg("--own-clock");
            }
        }
        // A rolling restart or an upgrade may outlast the planned load, so even a sole shard is told when to end it.
        let takes_orders = is_coordinated || spec.profile.has_rolling_fault();
        command.stdin(if takes_orders { Stdio::piped() } else { Stdio::null() });
        Self::spawn(&mut command, usize::from(shard.index), out, events)
    }

    /// Starts the process, a task that forwards the events on its standard output, and a task that keeps the end of its
    /// standard error.
    fn spawn(
        command: &mut Command,
        index: usize,
        out: PathBuf,
        events: mpsc::Sender<ShardEvent>,
    ) -> anyhow::Result<Self> {
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .context("cannot start a shard's process")?;
        let stdout = child.stdout.take().context("the shard has no output")?;
        let stderr = child.stderr.take().context("the shard has no output")?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let pid = pid.context("the shard has no process id")?;
        let stop = CancellationToken::new();
        Ok(Self {
            orders: child.stdin.take(),
            child,
            out,
            listener: tokio::spawn(listen(stdout, index, events, pid, stop.clone())),
            stderr_tail: tokio::spawn(stderr_tail(stderr)),
            stop,
        })
    }

    /// Returns the folder into which the shard writes its results.
    pub(crate) fn out(&self) -> &Path {
        &self.out
    }

    /// Writes `input` to the shard's standard input as a line of JSON. Does nothing if the shard takes no orders or has
    /// ended.
    pub(crate) async fn send(&mut self, input: &Input) {
        let Some(pipe) = &mut self.orders else { return };
        let Ok(mut line) = serde_json::to_string(input) else { return };
        line.push('\n');
        if let Err(error) = pipe.write_all(line.as_bytes()).await {
            tracing::debug!(%error, "a shard accepts no more commands");
        }
    }

    /// The process id, unless the process has ended.
    pub(crate) fn pid(&self) -> Option<i32> {
        self.child.id().and_then(|id| i32::try_from(id).ok())
    }

    /// Has the `listen` task send SIGTERM, as soon as the shard can catch it. The shard drains briefly and writes what
    /// it measured.
    pub(crate) fn terminate(&self) {
        self.stop.cancel();
    }

    /// Waits for the process to exit. Call it once, after its output has ended.
    ///
    /// # Errors
    /// If the process failed, or was stopped by a signal that `terminate` did not send. The error has the end of its
    /// standard error, if it wrote any.
    pub(crate) async fn wait(&mut self) -> anyhow::Result<()> {
        let status = self.child.wait().await.context("cannot wait for the shard's process")?;
        let stderr_tail = (&mut self.stderr_tail).await.unwrap_or_default();
        // The listener ends when the pipe closes.
        let _ = (&mut self.listener).await;
        let was_signalled = status.code() == Some(Exit::Interrupted.code().into());
        if status.success() || (was_signalled && self.stop.is_cancelled()) {
            return Ok(());
        }
        // The shard's notice that it is stopping does not explain a failure.
        let last_words = stderr_tail.trim_start_matches(STOPPING).trim_start();
        let why = if was_signalled {
            "its process got a signal to stop, and not from this run".to_owned()
        } else if last_words.is_empty() {
            format!("its process ended with {status}")
        } else {
            last_words.to_owned()
        };
        Err(ShardFailure::Failed(why).into())
    }
}

/// Forwards a shard's events until its output ends or the receiver is dropped; `None` marks the end of the output. When
/// `stop` is cancelled, sends the shard one SIGTERM.
///
/// The shard writes a first line once it catches signals. An earlier signal would kill it, and a second one would end
/// it before it has removed its topics.
async fn listen(
    stdout: ChildStdout,
    index: usize,
    events: mpsc::Sender<ShardEvent>,
    pid: Pid,
    stop: CancellationToken,
) {
    let mut lines = BufReader::new(stdout).lines();
    let mut may_signal = matches!(lines.next_line().await, Ok(Some(_)));
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line,
            () = stop.cancelled(), if may_signal => {
                may_signal = false;
                // The process may have ended already, which is fine.
                let _ = kill_process(pid, Signal::TERM);
                continue;
            }
        };
        let Ok(Some(line)) = line else { break };
        match serde_json::from_str(&line) {
            Ok(event) => {
                if events.send((index, Some(event))).await.is_err() {
                    return;
                }
            }
            Err(error) => tracing::debug!(%error, line, "not an event"),
        }
    }
    let _ = events.send((index, None)).await;
}

/// Reads a process's standard error to its end, and returns the last few kilobytes.
pub(crate) async fn stderr_tail(mut stderr: ChildStderr) -> String {
    let mut text = Vec::new();
    let mut chunk = [0; 1024];
    while let Ok(n @ 1..) = stderr.read(&mut chunk).await {
        text.extend_from_slice(&chunk[..n]);
        let excess = text.len().saturating_sub(STDERR_TAIL_BYTES);
        text.drain(..excess);
    }
    String::from_utf8_lossy(&text).trim().to_owned()
}

/// Writes a file that only its owner can read, since a shard's specification can hold passwords.
fn write_private(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let file = std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(content))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::DEADLINE;

    use super::*;

    #[tokio::test]
    async fn a_stop_waits_until_the_process_catches_signals() {
        let naps = DEADLINE.as_millis() / 50;
        let slow_start = format!(
            "sleep 0.2; trap 'exit 0' TERM; echo; for _ in $(seq {naps}); do sleep 0.05; done; exit 1"
        );
        let (events, _receiver) = mpsc::channel(1);
        let mut process =
            ShardProcess::spawn(Command::new("sh").args(["-c", &slow_start]), 0, PathBuf::new(), events)
                .unwrap();
        process.terminate();
        process.wait().await.unwrap();
    }
}
