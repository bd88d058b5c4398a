//! Starts the program in the background, signals it, and waits for its processes.

use std::path::Path;
use std::process::{Child, Output, Stdio};
use std::time::Duration;

use queuebench_waiting::block_until;

use super::command;

pub(super) fn start(dir: &Path, arguments: &[&str]) -> Child {
    command(dir, arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts")
}

pub(super) fn signal(pid: u32, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_raw(i32::try_from(pid).expect("a process id")).expect("not zero");
    rustix::process::kill_process(pid, signal).expect("it is running");
}

/// Stops the process for `pause` again and again, until it has ended.
pub(super) fn keep_pausing(pid: u32, pause: Duration) {
    use rustix::process::{Pid, Signal, kill_process};
    let process = Pid::from_raw(i32::try_from(pid).expect("a process id")).expect("not zero");
    block_until("the paused process ends", || {
        // It may end at any moment, so a signal may fail.
        for signal in [Signal::STOP, Signal::CONT] {
            let _ = kill_process(process, signal);
            std::thread::sleep(pause);
        }
        !is_running(pid)
    });
}

pub(super) fn finish(run: Child) -> Output {
    let pid = run.id();
    let waiting = std::thread::spawn(move || run.wait_with_output().expect("it ends"));
    block_until("the program ends", || waiting.is_finished() || !is_running(pid));
    waiting.join().expect("the waiting thread does not panic")
}

/// Processes whose parent is `pid` and that run the shards of a trial, not of the calibration.
pub(super) fn shards_of(pid: u32) -> Vec<u32> {
    shard_processes(pid, false)
}

pub(super) fn shard_processes(pid: u32, of_calibration: bool) -> Vec<u32> {
    let mut children = children_of(pid);
    children.retain(|id| {
        let command = command_of(*id);
        command.contains("\0shard\0") && command.contains("calibration") == of_calibration
    });
    children
}

/// Its words, with a null between them.
pub(super) fn command_of(pid: u32) -> String {
    queuebench_os::process::command(pid.cast_signed()).join("\0")
}

pub(super) fn children_of(pid: u32) -> Vec<u32> {
    let below = queuebench_os::process::of_each(&queuebench_os::process::descendants(pid.cast_signed()));
    below.iter().filter(|it| it.parent == pid.cast_signed()).map(|it| it.pid.cast_unsigned()).collect()
}

pub(super) fn is_running(pid: u32) -> bool {
    queuebench_os::process::by_pid(pid.cast_signed()).is_some_and(|it| !it.has_ended)
}
