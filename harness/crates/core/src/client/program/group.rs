//! The processes and files of a program, none of which outlives the trial.
//!
//! The parent-death signal reaches only a direct child, and a killed harness runs no destructor. So a shell waits for
//! the end of a pipe from this process, and then cleans up.

use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use queuebench_os::process::{self, Mark, Process};
use rustix::process::{Pid, Signal, getpgid, kill_process, kill_process_group};

/// The path of a socket has at most 103 bytes on macOS, and 107 on Linux. This leaves room for the folder's name and the socket's.
const TEMP_DIR_BYTES_MAX: usize = 48;

/// A daemon may fork while it is being killed, so the search for orphans is repeated up to so many times.
const SEARCHES_MAX: usize = 4;

/// A shell in a process group of its own, which runs a script when it is dropped or this process dies.
struct Guard(Child);

impl Guard {
    /// The script finds `argument` in `$1`, and the last line that the shell was sent in `$last`.
    fn start(script: &str, argument: &Path) -> io::Result<Self> {
        Command::new("/bin/sh")
            .arg("-c")
            .arg(format!("trap '' HUP INT TERM; last=; while read -r line; do last=$line; done; {script}"))
            .arg("queuebench-guard")
            .arg(argument)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // This closes the pipe first.
        let _ = self.0.wait();
    }
}

/// A temporary folder that only this user can enter.
pub(super) struct Scratch {
    pub(super) path: PathBuf,
    _guard: Guard,
}

impl Scratch {
    pub(super) fn new() -> io::Result<Self> {
        let temp_dir = std::env::temp_dir();
        let fits = temp_dir.is_absolute() && temp_dir.as_os_str().len() <= TEMP_DIR_BYTES_MAX;
        let parent = if fits { temp_dir } else { PathBuf::from("/tmp") };
        let path = parent.join(format!("qb-program-{:016x}", rand::random::<u64>()));
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self { _guard: Guard::start(r#"command -p rm -rf -- "$1""#, &path)?, path })
    }
}

/// One start of a program, with all its descendants.
pub(super) struct Group {
    /// It leads the process group. The group's id cannot be reused until it is reaped.
    guard: Guard,
    /// `None` if the system does not show the process. macOS hides one that has exited.
    root: Option<Identity>,
    /// The descendants that have left the process group.
    detached: Vec<Identity>,
    /// `None` after the kill.
    mark: Option<Mark>,
}

/// A process id with the start time, which tells its process from a later one.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Identity(i32, u64);

impl Identity {
    fn from_process(process: &Process) -> Self {
        Self(process.pid, process.start)
    }

    fn is_current(self) -> bool {
        process::by_pid(self.0).is_some_and(|now| now.start == self.1)
    }

    fn signal(self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.0)
            && self.is_current()
        {
            let _ = kill_process(pid, signal);
        }
    }
}

impl Group {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, tokio::process::Child)> {
        let guard = Guard::start("kill -s KILL $last 0", Path::new(""))?;
        command.process_group(guard.0.id().cast_signed());
        let mark = Mark::put_on(&mut command, rand::random());
        let child = tokio::process::Command::from(command).spawn()?;
        let root = child
            .id()
            .and_then(|pid| process::by_pid(pid.cast_signed()))
            .as_ref()
            .map(Identity::from_process);
        Ok((Self { guard, root, detached: Vec::new(), mark: Some(mark) }, child))
    }

    /// Finds the processes, and tells the guard of those that a signal to the process group would miss.
    pub(super) fn survey(&mut self) -> Vec<Process> {
        let pids = self.root.filter(|root| root.is_current()).map(|root| process::descendants(root.0));
        let members = process::of_each(&pids.unwrap_or_default());
        let mut detached: Vec<_> = self.detached.iter().copied().filter(|it| it.is_current()).collect();
        let group = Pid::from_child(&self.guard.0);
        let outside =
            members.iter().filter(|member| getpgid(Pid::from_raw(member.pid)).is_ok_and(|its| its != group));
        detached.extend(outside.map(Identity::from_process).filter(|it| !self.detached.contains(it)));
        if detached != self.detached
            && let Some(pipe) = &mut self.guard.0.stdin
        {
            let pids: Vec<_> = detached.iter().map(|it| it.0.to_string()).collect();
            let _ = writeln!(pipe, "{}", pids.join(" "));
        }
        self.detached = detached;
        members
    }

    /// Sends SIGTERM to the first process only, as a container engine does.
    pub(super) fn terminate(&self) {
        match self.root {
            Some(root) => root.signal(Signal::TERM),
            // The guard ignores it.
            None => _ = kill_process_group(Pid::from_child(&self.guard.0), Signal::TERM),
        }
    }

    /// Kills all processes, and returns them as they were last.
    pub(super) fn kill(&mut self) -> Vec<Process> {
        // No SIGSTOP first: a server would go on handing jobs to the frozen worker, and more would be lost.
        let members = self.survey();
        for process in &self.detached {
            process.signal(Signal::KILL);
        }
        let _ = kill_process_group(Pid::from_child(&self.guard.0), Signal::KILL);
        // The search reads every process of the machine, so a kill during the load does without it.
        if let Some(mark) = self.mark.take()
            && members.first().is_none_or(|root| root.has_ended)
        {
            let searches = (0..SEARCHES_MAX).map(|_| mark.living_bearers());
            for bearer in searches.take_while(|found| !found.is_empty()).flatten() {
                Identity::from_process(&bearer).signal(Signal::KILL);
            }
        }
        members
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::{DEADLINE, in_time};
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_daemon_ends_with_its_group_although_the_command_has_exited() {
        if queuebench_os::IS_PORTABLE {
            return;
        }
        let mut command = Command::new("sh");
        let daemon = format!("env -i setsid sh -c 'sleep {} & echo started'", 2 * DEADLINE.as_secs());
        command.args(["-c", &daemon]).stdout(Stdio::piped());
        let (group, mut child) = Group::spawn(command).unwrap();
        child.wait().await.unwrap();
        drop(group);
        // The daemon holds the pipe open for as long as it lives.
        let (mut pipe, mut text) = (child.stdout.unwrap(), String::new());
        in_time("the daemon ends", pipe.read_to_string(&mut text)).await.unwrap();
        assert_eq!(text, "started\n");
    }
}
