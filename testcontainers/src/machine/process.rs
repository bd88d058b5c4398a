//! One child process, with a thread that watches for its exit.
//!
//! Linux sends the parent-death signal when the *thread* that forked the child ends. So each child has its own
//! thread, which forks it, waits for its exit and lives exactly as long. That thread also makes signals safe: it reaps
//! the child under the lock that [`Process::signal`] takes, so a signal never hits a reused pid.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use queuebench_os::process::{self, Tether, descendants, tethered_command};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid};
use tokio::sync::{oneshot, watch};

use crate::machine::{Cores, Invocation};

/// How long a drop waits for a killed child to be gone, so that its files can be removed after it.
const DROP_LIMIT: Duration = Duration::from_secs(5);
/// How often a paused child is checked for its exit, where the system does not wait for that.
const PAUSED_INTERVAL: Duration = Duration::from_millis(20);
/// How often the length of a child's log is checked.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// A child that was started; its group is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    pid: Pid,
    end: Arc<End>,
    exit: watch::Receiver<Option<ExitStatus>>,
}

impl Process {
    /// Starts `invocation` with its output appended to `log`.
    pub(crate) async fn spawn(invocation: &Invocation, log: &Path) -> io::Result<Self> {
        let mut command = die_with_parent(invocation);
        // Cargo sets it for the compiler. A program that uses jemalloc would read it too.
        command.env_remove("MALLOC_CONF");
        Self::from_command(command, invocation, log, None).await
    }

    /// As [`spawn`](Self::spawn), with only the variables that a server may inherit.
    pub(crate) async fn spawn_server(
        invocation: &Invocation,
        log: &Path,
        cores: Option<&Cores>,
    ) -> io::Result<Self> {
        let mut command = die_with_parent(invocation);
        command.env_clear().envs(super::environment::of_server());
        Self::from_command(command, invocation, log, cores).await
    }

    async fn from_command(
        mut command: Command,
        invocation: &Invocation,
        log: &Path,
        cores: Option<&Cores>,
    ) -> io::Result<Self> {
        let output = OpenOptions::new().create(true).append(true).open(log)?;
        command
            .envs(invocation.env.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0);
        if let Some(directory) = &invocation.directory {
            command.current_dir(directory);
        }
        let (started, start) = oneshot::channel();
        let (ended, exit) = watch::channel(None);
        let end = Arc::new(End::default());
        let (thread_end, log) = (Arc::clone(&end), log.to_owned());
        let thread = thread::Builder::new().name("server-child".to_owned());
        Cores::start_on(cores, || {
            thread.spawn(move || supervise(command, &log, started, &thread_end, &ended))
        })??;
        let pid = start.await.map_err(|_| io::Error::other("the child's thread ended"))??;
        Ok(Self { pid, end, exit })
    }

    pub(crate) fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// The exit status, if it has exited.
    pub(crate) fn status(&self) -> Option<ExitStatus> {
        *self.exit.borrow()
    }

    /// Waits for it to exit.
    pub(crate) async fn exited(&self) -> ExitStatus {
        let mut exit = self.exit.clone();
        // The sender is dropped only after it has sent, so the channel cannot close without a value.
        match exit.wait_for(Option::is_some).await.map(|status| *status) {
            Ok(Some(status)) => status,
            _ => ExitStatus::default(),
        }
    }

    /// Sends `signal` to the whole process group; does nothing if the child has exited.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        let reaped = self.end.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        if *reaped {
            return Ok(());
        }
        // Each PostgreSQL child has its own group, so signal descendants too. The parent forwards stop requests itself.
        let is_for_all = [Signal::KILL, Signal::STOP, Signal::CONT].contains(&signal);
        let family = if is_for_all { descendants(self.pid()) } else { Vec::new() };
        match kill_process_group(self.pid, signal) {
            // The child has just exited. macOS refuses a signal to a group that has only such processes.
            Err(Errno::PERM | Errno::SRCH) if process::by_pid(self.pid()).is_none_or(|it| it.has_ended) => {}
            result => result?,
        }
        for child in family.into_iter().skip(1).filter_map(Pid::from_raw) {
            let _ = kill_process(child, signal);
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.signal(Signal::KILL);
        let reaped = self.end.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = self.end.changed.wait_timeout_while(reaped, DROP_LIMIT, |reaped| !*reaped);
    }
}

/// Whether the child was reaped, and a condition variable that signals it.
#[derive(Debug, Default)]
struct End {
    reaped: Mutex<bool>,
    changed: Condvar,
}

/// The body of the child's thread: spawns the child, waits for its exit and reaps it.
fn supervise(
    mut command: Command,
    log: &Path,
    started: oneshot::Sender<io::Result<Pid>>,
    end: &End,
    ended: &watch::Sender<Option<ExitStatus>>,
) {
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            let _ = started.send(Err(error));
            return;
        }
    };
    let pid = Pid::from_child(&child);
    let (tether, outcome) = match Tether::to(&child) {
        Ok(tether) => (Some(tether), Ok(pid)),
        Err(error) => (None, Err(error)),
    };
    // If the receiver is gone, the start was cancelled.
    if started.send(outcome).is_err() || tether.is_none() {
        let _ = kill_process_group(pid, Signal::KILL);
    }
    thread::scope(|scope| {
        let (_running, runs) = mpsc::channel::<()>();
        // Without this thread, the log is still cut when the child ends.
        let _ = thread::Builder::new().name("server-log".to_owned()).spawn_scoped(scope, move || {
            while runs.recv_timeout(LOG_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                crate::machine::log::bound(log);
            }
        });
        wait_for_exit(pid);
    });
    crate::machine::log::bound(log);
    let status = {
        let mut reaped = end.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        // Kill the child's own children too. The group id cannot be reused until the child is reaped.
        let _ = kill_process_group(pid, Signal::KILL);
        if let Some(tether) = tether {
            tether.release();
        }
        let status = child.wait().unwrap_or_default();
        *reaped = true;
        status
    };
    end.changed.notify_all();
    ended.send_replace(Some(status));
}

/// Blocks until the child has exited, and leaves it to be reaped.
fn wait_for_exit(pid: Pid) {
    loop {
        match waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT) {
            // macOS also reports a child that is only paused, again and again.
            Ok(Some(status)) if status.stopped() || status.continued() => thread::sleep(PAUSED_INTERVAL),
            Err(Errno::INTR) => {}
            _ => return,
        }
    }
}

fn die_with_parent(invocation: &Invocation) -> Command {
    let mut command = tethered_command(Path::new(&invocation.program));
    command.args(&invocation.args);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_log_loses_its_middle_while_the_child_runs() {
        let folder = tempfile::tempdir().unwrap();
        let script = "echo first; head -c 20000000 /dev/zero; \
                      while [ $(wc -c <log) -gt 16000000 ]; do sleep 0.1; done; echo last";
        let invocation = Invocation {
            program: "sh".into(),
            args: vec!["-c".to_owned(), script.to_owned()],
            directory: Some(folder.path().to_owned()),
            ..Invocation::default()
        };
        let log = folder.path().join("log");
        let process = Process::spawn(&invocation, &log).await.unwrap();
        queuebench_waiting::in_time("the child ends", process.exited()).await;
        let text = std::fs::read_to_string(log).unwrap();
        assert!(text.starts_with("first\n") && text.contains("cut the middle") && text.ends_with("last\n"));
    }
}
