//! The processes and files of a program, none of which outlives the trial.
//!
//! The parent-death signal reaches only a direct child, and a killed harness runs no destructor. So a shell waits for
//! the end of a pipe from this process, and then cleans up.

use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use procfs::process::{LimitValue, Process, Stat, all_processes};
use queuebench_testcontainers::descendants;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, kill_process_group, setrlimit};

/// The path of a socket has at most 107 bytes. This leaves room for the folder's name and the socket's.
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
        let fits = |dir: &PathBuf| dir.is_absolute() && dir.as_os_str().len() <= TEMP_DIR_BYTES_MAX;
        let parent = Some(std::env::temp_dir()).filter(fits).unwrap_or_else(|| "/tmp".into());
        let path = parent.join(format!("qb-program-{:016x}", rand::random::<u64>()));
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self { _guard: Guard::start(r#"command -p rm -rf -- "$1""#, &path)?, path })
    }
}

/// One start of a program, with all its descendants.
pub(super) struct Group {
    /// It leads the process group. The group's id cannot be reused until it is reaped.
    guard: Guard,
    root: Identity,
    /// The descendants that have left the process group.
    detached: Vec<Identity>,
    /// `None` after the kill.
    mark: Option<Mark>,
}

/// A random number that all descendants inherit as their limit on file locks, which Linux does not enforce. Unlike a
/// parent, a session or a variable, a daemon keeps it. So it finds the orphans of a command that has exited.
#[derive(Clone, Copy)]
struct Mark(u64);

impl Mark {
    fn new() -> Self {
        Self((1 << 62) | (rand::random::<u64>() >> 2))
    }

    /// Under a lower hard limit the process stays unmarked.
    fn put_on_this_process(self) {
        let _ = setrlimit(Resource::Locks, Rlimit { current: Some(self.0), maximum: None });
    }

    fn living_bearers(self) -> Vec<Identity> {
        let has_it = |process: &Process| {
            let limit = process.limits().map(|it| it.max_file_locks.soft_limit);
            matches!(limit, Ok(LimitValue::Value(value)) if value == self.0)
        };
        let bearers = all_processes().into_iter().flatten().flatten().filter(has_it);
        let living = bearers.filter_map(|it| it.stat().ok()).filter(|it| it.state != 'Z');
        living.map(|it| Identity(it.pid, it.starttime)).collect()
    }
}

/// A process id with the start time, which tells its process from a later one.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Identity(i32, u64);

impl Identity {
    fn is_current(self) -> bool {
        stat(self.0).is_some_and(|now| now.starttime == self.1)
    }

    fn signal(self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.0).filter(|_| self.is_current()) {
            let _ = kill_process(pid, signal);
        }
    }
}

fn stat(pid: i32) -> Option<Stat> {
    Process::new(pid).ok()?.stat().ok()
}

impl Group {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, tokio::process::Child)> {
        let guard = Guard::start("kill -s KILL $last 0", Path::new(""))?;
        command.process_group(guard.0.id().cast_signed());
        let mark = Mark::new();
        // The program adopts its orphans, as it would in a container. So a daemon stays among its descendants.
        let adopt = move || {
            mark.put_on_this_process();
            Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?)
        };
        // SAFETY: `adopt` makes three system calls. It neither allocates nor takes a lock.
        #[expect(unsafe_code, reason = "the flag must be set between fork and exec")]
        unsafe {
            command.pre_exec(adopt);
        }
        let child = tokio::process::Command::from(command).spawn()?;
        let root = child.id().and_then(|pid| stat(pid.cast_signed()));
        let root = root.ok_or_else(|| io::Error::other("/proc does not show it"))?;
        Ok((
            Self { guard, root: Identity(root.pid, root.starttime), detached: Vec::new(), mark: Some(mark) },
            child,
        ))
    }

    /// Finds the processes, and tells the guard of those that a signal to the process group would miss.
    pub(super) fn survey(&mut self) -> Vec<Stat> {
        let pids = if self.root.is_current() { descendants(self.root.0) } else { Vec::new() };
        let members: Vec<_> = pids.into_iter().filter_map(stat).collect();
        let mut detached: Vec<_> = self.detached.iter().copied().filter(|it| it.is_current()).collect();
        let outside = members.iter().filter(|member| member.pgrp != self.guard.0.id().cast_signed());
        detached.extend(
            outside.map(|it| Identity(it.pid, it.starttime)).filter(|it| !self.detached.contains(it)),
        );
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
        self.root.signal(Signal::TERM);
    }

    /// Kills all processes, and returns them as they were last.
    pub(super) fn kill(&mut self) -> Vec<Stat> {
        // No SIGSTOP first: a server would go on handing jobs to the frozen worker, and more would be lost.
        let members = self.survey();
        self.detached.iter().for_each(|it| it.signal(Signal::KILL));
        let _ = kill_process_group(Pid::from_child(&self.guard.0), Signal::KILL);
        // The search reads every process of the machine, so a kill during the load does without it.
        if let Some(mark) = self.mark.take()
            && members.first().is_none_or(|root| root.state == 'Z')
        {
            let searches = (0..SEARCHES_MAX).map(|_| mark.living_bearers());
            searches.take_while(|found| !found.is_empty()).flatten().for_each(|it| it.signal(Signal::KILL));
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
    use std::time::Duration;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn a_daemon_ends_with_its_group_although_the_command_has_exited() {
        let mut command = Command::new("sh");
        command.args(["-c", "env -i setsid sh -c 'sleep 60 & echo started'"]).stdout(Stdio::piped());
        let (group, mut child) = Group::spawn(command).unwrap();
        child.wait().await.unwrap();
        drop(group);
        // The daemon holds the pipe open for as long as it lives.
        let (mut pipe, mut text) = (child.stdout.unwrap(), String::new());
        tokio::time::timeout(Duration::from_secs(20), pipe.read_to_string(&mut text)).await.unwrap().unwrap();
        assert_eq!(text, "started\n");
    }
}
