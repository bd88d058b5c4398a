//! Readings of processes.

use std::time::Duration;

/// One process at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// Its id.
    pub pid: i32,
    /// 0 if it has none.
    pub parent: i32,
    /// When it started, in the side's own unit. It tells this process from a later one with its id.
    pub start: u64,
    /// Whether it only waits to be reaped.
    pub has_ended: bool,
    /// In steps of up to 10 ms.
    pub cpu: Duration,
    /// That of the children that it has reaped.
    pub cpu_of_children: Option<Duration>,
    /// With the pages that it shares.
    pub resident_bytes: u64,
}

/// What the kernel has charged a process and its reaped children for their writes, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Writes {
    /// The pages that it made dirty.
    pub dirtied: u64,
    /// The dirty pages of files that it deleted.
    pub cancelled: u64,
    /// What it passed to `write`, also for sockets.
    pub passed: u64,
}

/// The figures of this process that a server exposes.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnFigures {
    /// With the pages that it shares.
    pub resident_bytes: Option<u64>,
    /// All that it has mapped.
    pub virtual_bytes: Option<u64>,
    /// With the main thread.
    pub threads: Option<u64>,
    /// With sockets and pipes.
    pub open_files: Option<u64>,
}

/// The id of this process.
pub fn own_pid() -> i32 {
    std::process::id().cast_signed()
}

/// `None` if it is gone, or we may not read it.
pub fn by_pid(pid: i32) -> Option<Process> {
    crate::process::of_each(&[pid]).pop()
}

/// Whether a process has this id. That needs no `/proc`, and no right to the process.
pub fn exists(pid: i32) -> bool {
    let probe = |pid| rustix::process::test_kill_process(pid) != Err(rustix::io::Errno::SRCH);
    pid > 0 && rustix::process::Pid::from_raw(pid).is_some_and(probe)
}

/// `root` and all below it, parents first.
pub(crate) fn tree(root: i32, children_of: impl Fn(i32) -> Vec<i32>) -> Vec<i32> {
    let mut found = vec![root];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        found.extend(children_of(parent));
        next += 1;
    }
    found
}

/// The same from a list of each process with its parent. A reused id could make a cycle through `root`.
pub(crate) fn tree_among(root: i32, parents: &[(i32, i32)]) -> Vec<i32> {
    tree(root, |parent| {
        parents.iter().filter(|(pid, of)| *of == parent && *pid != root).map(|(pid, _)| *pid).collect()
    })
}

/// Whether this process ignores SIGHUP, as one does that `nohup` has started.
#[expect(unsafe_code, reason = "no safe wrapper among our dependencies has `sigaction`")]
pub fn ignores_hang_up() -> bool {
    // SAFETY: all zeros are a valid `sigaction`. Without a new action, the call only writes the old one there.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
