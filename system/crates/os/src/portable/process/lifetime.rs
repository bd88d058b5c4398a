//! Keeps processes from outliving the one that started them, without a signal at the parent's death.

use std::io;
use std::os::unix::process::{CommandExt as _, parent_id};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};

use crate::process::Process;

/// How often a process looks whether its parent lives.
const PARENT_INTERVAL: Duration = Duration::from_millis(100);

/// An orphan gets another parent. The thread that watches for that ends with the process.
pub fn die_with_parent() -> io::Result<()> {
    let parent = parent_id();
    let watch = move || {
        while parent_id() == parent {
            std::thread::sleep(PARENT_INTERVAL);
        }
        kill_process(getpid(), Signal::KILL)
    };
    std::thread::Builder::new().name("parent-watch".to_owned()).spawn(watch).map(drop)
}

pub fn tethered_command(program: &Path) -> Command {
    Command::new(program)
}

/// A shell that waits for the end of a pipe from this process, and then kills the child's process group.
#[derive(Debug)]
pub struct Tether(Child);

impl Tether {
    pub fn to(child: &Child) -> io::Result<Self> {
        Command::new("/bin/sh")
            .args(["-c", r#"trap '' HUP INT TERM; read -r _; kill -s KILL -- "-$1""#, "queuebench-tether"])
            .arg(child.id().to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
    }

    pub fn release(mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// No process can be marked here, so a daemon that has left its parent and its process group is not found.
#[derive(Clone, Copy, Debug)]
pub struct Mark(());

impl Mark {
    pub fn put_on(_command: &mut Command, _random: u64) -> Self {
        Self(())
    }

    pub fn living_bearers(self) -> Vec<Process> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn the_end_of_the_pipe_kills_the_child_and_a_release_does_not() {
        let mut child = Command::new("sleep").arg("60").process_group(0).spawn().unwrap();
        Tether::to(&child).unwrap().release();
        let mut tether = Tether::to(&child).unwrap();
        assert!(child.try_wait().unwrap().is_none());
        // The death of this process would close it too.
        tether.0.stdin = None;
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::KILL.as_raw()));
        tether.release();
    }
}
