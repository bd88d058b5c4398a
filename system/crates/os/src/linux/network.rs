//! The interfaces of this network namespace.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

mod sockets;
mod traffic;

pub use sockets::{Sockets, sockets_of, unacknowledged_bytes};
pub use traffic::Traffic;

/// Whether a container engine's bridge of this name is among our interfaces. An engine in a virtual machine has its own.
pub fn has_bridge(name: &str) -> bool {
    procfs::net::dev_status().is_ok_and(|interfaces| interfaces.contains_key(name))
}

/// The lowest port that the system gives to outgoing connections.
pub fn lowest_outgoing_port() -> Option<u16> {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    range.split_whitespace().next()?.parse().ok()
}

/// The addresses of all interfaces. One may be listed twice.
pub fn addresses() -> Vec<IpAddr> {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    addresses_in(&read("/proc/net/fib_trie"), &read("/proc/net/if_inet6"))
}

fn addresses_in(fib_trie: &str, if_inet6: &str) -> Vec<IpAddr> {
    let (mut addresses, mut leaf) = (Vec::new(), None);
    for line in fib_trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse::<Ipv4Addr>().ok();
        } else if line == "/32 host LOCAL" {
            addresses.extend(leaf.map(IpAddr::V4));
        }
    }
    let of_ipv6 = if_inet6.lines().filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    addresses.extend(of_ipv6.map(|bits| IpAddr::V6(Ipv6Addr::from(bits))));
    addresses
}

#[cfg(test)]
mod tests {
    #[test]
    fn networks_and_broadcasts_are_no_addresses_of_ours() {
        let fib_trie = "Local:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 10.0.0.0\n        /24 link UNICAST\n     |-- 10.0.0.7\n        \
                        /32 host LOCAL\n     |-- 10.0.0.255\n        /32 link BROADCAST\n";
        let if_inet6 = "fd000000000000000000000000000007 04 40 00 82     eth0\n";
        assert_eq!(format!("{:?}", super::addresses_in(fib_trie, if_inet6)), "[10.0.0.7, fd00::7]");
    }
}
