//! Free loopback ports, chosen so that a server can restart on the same port.
//!
//! Ports come from below the kernel's ephemeral range. Otherwise one of a killed server's clients could get its port
//! while it is down. One process never hands out a port twice. Two processes may still choose the same port, so a start
//! that finds its port taken tries another.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

use parking_lot::Mutex;

/// Attempts before giving up; each looks at one port.
const ATTEMPTS: u64 = 512;

static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// A reserved port that had no listener; released on drop.
#[derive(Debug)]
pub struct Port(u16);

/// A server's ports: for clients, its side port, and for its replicas.
pub(crate) type Ports = (Port, Port, Port);

impl Port {
    /// The port number.
    pub fn number(&self) -> u16 {
        self.0
    }

    /// Reserves any free port.
    ///
    /// # Errors
    /// When several hundred attempts find no free port.
    pub fn free() -> std::io::Result<Self> {
        let range = candidates();
        (0..ATTEMPTS).find_map(|_| Self::claim(rand::random_range(range.clone()))).ok_or_else(|| {
            let reason = format!("no free port on 127.0.0.1 between {} and {}", range.start, range.end);
            std::io::Error::new(std::io::ErrorKind::AddrInUse, reason)
        })
    }

    /// Reserves this port, if it is free.
    pub(crate) fn claim(number: u16) -> Option<Self> {
        let mut taken = TAKEN.lock();
        if !taken.contains(&number) && is_free(number) {
            taken.insert(number);
            return Some(Self(number));
        }
        None
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        TAKEN.lock().remove(&self.0);
    }
}

/// Whether the port can be bound on all addresses, as a server in a container may do. macOS allows that although
/// the port is taken on loopback.
fn is_free(number: u16) -> bool {
    [Ipv4Addr::UNSPECIFIED, Ipv4Addr::LOCALHOST]
        .into_iter()
        .all(|host| TcpListener::bind((host, number)).is_ok())
}

fn candidates() -> Range<u16> {
    let lowest_outgoing = queuebench_os::network::lowest_outgoing_port().unwrap_or(32768);
    if lowest_outgoing >= 12_000 { 10_000..lowest_outgoing } else { 20_000..60_000 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_handed_out_once_and_given_back() {
        let port = Port::free().unwrap();
        assert!(Port::claim(port.number()).is_none());
        let number = port.number();
        drop(port);
        // A child that another test forks holds the listener of `is_free` until it executes.
        queuebench_waiting::block_until("the port can be claimed again", || Port::claim(number).is_some());
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(Port::claim(listener.local_addr().unwrap().port()).is_none());
    }
}
