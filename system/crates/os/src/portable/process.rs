//! The figures of processes, from sysinfo.

use std::path::PathBuf;
use std::time::Duration;

use sysinfo::{Pid, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};

use crate::common::process::tree_among;
use crate::process::{OwnFigures, Process, Writes, own_pid};

mod lifetime;

pub use lifetime::{Mark, Tether, die_with_parent, tethered_command};

/// The unit of `ru_maxrss`.
const PEAK_UNIT_BYTES: u64 = if cfg!(target_vendor = "apple") { 1 } else { 1024 };

/// A process's parent, start and state, but not its threads.
fn basics() -> ProcessRefreshKind {
    ProcessRefreshKind::nothing().without_tasks()
}

fn read<T>(
    pids: &[i32],
    wanted: ProcessRefreshKind,
    take: impl Fn(&sysinfo::Process) -> Option<T>,
) -> Vec<T> {
    let pids = Vec::from_iter(pids.iter().filter_map(|pid| u32::try_from(*pid).ok()).map(Pid::from_u32));
    let Ok(mut system) = System::new() else { return Vec::new() };
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&pids), true, wanted);
    pids.iter().filter_map(|pid| take(system.process(*pid)?)).collect()
}

fn parent_of(process: &sysinfo::Process) -> i32 {
    process.parent().map_or(0, |parent| parent.as_u32().cast_signed())
}

pub fn of_each(pids: &[i32]) -> Vec<Process> {
    read(pids, basics().with_cpu().with_memory(), |process| {
        let has_ended = process.status() == ProcessStatus::Zombie;
        // sysinfo reports zeros for a process that macOS does not let us read.
        (has_ended || process.virtual_memory() > 0).then(|| Process {
            pid: process.pid().as_u32().cast_signed(),
            parent: parent_of(process),
            start: process.start_time(),
            has_ended,
            cpu: Duration::from_millis(process.accumulated_cpu_time()),
            cpu_of_children: None,
            resident_bytes: process.memory(),
        })
    })
}

pub fn descendants(root: i32) -> Vec<i32> {
    below(&[root])
}

/// The descendants of several roots, from one list of all processes.
pub(super) fn below(roots: &[i32]) -> Vec<i32> {
    let Ok(mut system) = System::new() else { return roots.to_vec() };
    system.refresh_processes_specifics(ProcessesToUpdate::All, true, basics());
    let parents = system.processes().iter().map(|(pid, it)| (pid.as_u32().cast_signed(), parent_of(it)));
    let parents = Vec::from_iter(parents);
    roots.iter().flat_map(|root| tree_among(*root, &parents)).collect()
}

pub fn open_files(pids: &[i32]) -> Option<u64> {
    read(pids, basics(), |process| Some(process.open_files()? as u64)).into_iter().reduce(u64::saturating_add)
}

pub fn is_stopped(pid: i32) -> bool {
    let states = read(&[pid], basics(), |process| Some(process.status()));
    states.iter().all(|state| matches!(state, ProcessStatus::Stop | ProcessStatus::Zombie))
}

pub fn command(pid: i32) -> Vec<String> {
    let words = read(&[pid], basics().with_cmd(UpdateKind::Always), |process| Some(process.cmd().to_vec()));
    words.concat().iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

pub fn program(pid: i32) -> Option<PathBuf> {
    read(&[pid], basics().with_exe(UpdateKind::Always), |process| Some(process.exe()?.to_owned())).pop()
}

pub fn runs_this_program(pid: i32) -> bool {
    program(pid).is_some_and(|file| Some(file) == program(own_pid()))
}

pub fn replaced_program() -> Option<PathBuf> {
    None
}

pub fn shared_bytes(_pid: i32) -> Option<u64> {
    None
}

pub fn proportional_bytes(_pid: i32) -> Option<u64> {
    None
}

pub fn writes(_pid: i32) -> Option<Writes> {
    None
}

#[expect(unsafe_code, reason = "no safe wrapper among our dependencies has `getrusage`")]
pub fn own_peak_bytes() -> Option<u64> {
    // SAFETY: all fields of the structure are integers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes only to `usage`.
    let result = unsafe { libc::getrusage(libc::RUSAGE_SELF, &raw mut usage) };
    (result == 0).then(|| usage.ru_maxrss.unsigned_abs() * PEAK_UNIT_BYTES)
}

pub fn own_figures() -> OwnFigures {
    let figures = |process: &sysinfo::Process| OwnFigures {
        resident_bytes: Some(process.memory()),
        virtual_bytes: Some(process.virtual_memory()),
        threads: None,
        open_files: process.open_files().map(|count| count as u64),
    };
    read(&[own_pid()], basics().with_memory(), |process| Some(figures(process))).pop().unwrap_or_default()
}
