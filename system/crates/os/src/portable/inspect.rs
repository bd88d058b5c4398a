//! None of this is known here, so a test leaves out its check.

use std::net::SocketAddr;

use rustix::process::Signal;

pub fn catches(_pid: i32, _signal: Signal) -> Option<bool> {
    None
}

pub fn core_count(_pid: i32) -> Option<u32> {
    None
}

pub fn has_raised_open_files(_pid: i32) -> Option<bool> {
    None
}

pub fn listening_addresses(_pids: &[i32]) -> Option<Vec<SocketAddr>> {
    None
}
