//! What only the tests of other crates ask about a process.

use std::net::SocketAddr;

use procfs::net::TcpState;
use procfs::process::LimitValue::Value;
use procfs::process::Process;
use rustix::process::{Pid, Signal};

/// Whether the process has a handler for `signal`.
pub fn catches(pid: i32, signal: Signal) -> Option<bool> {
    Some(Process::new(pid).ok()?.status().ok()?.sigcgt & 1 << (signal.as_raw() - 1) != 0)
}

/// How many cores the process may use.
pub fn core_count(pid: i32) -> Option<u32> {
    Some(rustix::thread::sched_getaffinity(Pid::from_raw(pid)).ok()?.count())
}

/// Whether the process's soft limit on open files is its hard limit.
pub fn has_raised_open_files(pid: i32) -> Option<bool> {
    let limit = Process::new(pid).ok()?.limits().ok()?.max_open_files;
    Some(matches!((limit.soft_limit, limit.hard_limit), (Value(soft), Value(hard)) if soft == hard))
}

/// Where these processes accept TCP connections.
pub fn listening_addresses(pids: &[i32]) -> Option<Vec<SocketAddr>> {
    let sockets = Vec::from_iter(pids.iter().copied().flat_map(super::network::sockets_of));
    let all = procfs::net::tcp().ok()?.into_iter().chain(procfs::net::tcp6().unwrap_or_default());
    let listening = all.filter(|socket| socket.state == TcpState::Listen && sockets.contains(&socket.inode));
    Some(listening.map(|socket| socket.local_address).collect())
}
