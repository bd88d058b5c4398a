//! The interfaces. The owners of sockets and their traffic are unknown.

use std::net::{IpAddr, SocketAddr};

use sysinfo::Networks;

pub fn has_bridge(_name: &str) -> bool {
    false
}

pub fn lowest_outgoing_port() -> Option<u16> {
    None
}

pub fn addresses() -> Vec<IpAddr> {
    let networks = Networks::new_with_refreshed_list();
    let interfaces = networks.iter().flat_map(|networks| networks.values());
    interfaces.flat_map(|interface| interface.ip_networks()).map(|network| network.addr).collect()
}

#[derive(Debug, Default)]
pub struct Sockets(());

impl Sockets {
    pub fn inode(&self, _local: SocketAddr, _remote: SocketAddr) -> Option<u64> {
        None
    }
}

pub fn unacknowledged_bytes(_local: SocketAddr, _remote: SocketAddr) -> Option<u32> {
    None
}

pub fn sockets_of(_pid: i32) -> Vec<u64> {
    Vec::new()
}

#[derive(Debug, Default)]
pub struct Traffic(());

impl Traffic {
    pub fn sample(&mut self, _pids: &[i32]) -> Option<u64> {
        None
    }
}
