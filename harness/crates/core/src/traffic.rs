//! Bytes that processes send and receive over TCP.
//!
//! The kernel counts bytes per connection, not per process. One `sock_diag(7)` request, which needs no privileges,
//! returns the counts of all connections in this network namespace, and `/proc/<pid>/fd` shows their owners. Bytes that
//! a connection carries between the last sample and its end are missed. A container with its own network namespace
//! cannot be measured from here.

use std::collections::{HashMap, HashSet};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use procfs::ProcError;
use procfs::process::{FDTarget, Process};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

/// Accumulates the bytes on the connections of some processes over repeated samples.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Traffic {
    /// The last byte count of each socket, by inode.
    carried: HashMap<u64, u64>,
}

impl Traffic {
    /// Takes a sample. Returns the bytes sent and received so far on every connection seen for `pids`; `None` if they
    /// cannot be read.
    #[doc(hidden)]
    pub fn sample(&mut self, pids: &[i32]) -> Option<u64> {
        let sockets = sockets_of(pids)?;
        if !sockets.is_empty() {
            let connections = connections().ok()?;
            self.carried.extend(connections.into_iter().filter(|(socket, _)| sockets.contains(socket)));
        }
        Some(self.carried.values().sum())
    }
}

/// The socket inodes of these processes; `None` if one is in another network namespace or denies access.
fn sockets_of(pids: &[i32]) -> Option<HashSet<u64>> {
    let network = |of: &str| std::fs::metadata(format!("/proc/{of}/ns/net")).map(|file| file.ino());
    let ours = network("self").ok()?;
    let mut sockets = HashSet::new();
    for pid in pids {
        let descriptors = match Process::new(*pid).and_then(|process| process.fd()) {
            Ok(descriptors) => descriptors,
            // It has just ended.
            Err(ProcError::NotFound(_)) => continue,
            Err(_) => return None,
        };
        if network(&pid.to_string()).is_ok_and(|theirs| theirs != ours) {
            return None;
        }
        sockets.extend(descriptors.flatten().filter_map(|descriptor| match descriptor.target {
            FDTarget::Socket(inode) => Some(inode),
            _ => None,
        }));
    }
    Some(sockets)
}

const IPV4: u8 = 2;
const IPV6: u8 = 10;
/// The length of a netlink message header.
const HEADER_LEN: usize = 16;
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// Offsets of the socket's inode and of the attributes in a connection's description.
const INODE: usize = 68;
const ATTRIBUTES: usize = 72;
/// The attribute that holds `struct tcp_info`, and where in it the counts are.
const TCP_INFO: u16 = 2;
const BYTES_ACKED: usize = 120;
const BYTES_RECEIVED: usize = 128;
/// More than the kernel writes at once.
const RESPONSE_BYTES: usize = 64 << 10;
/// The kernel answers at once or not at all.
const LIMIT: Duration = Duration::from_secs(1);

/// Bytes that each TCP connection of this network has carried, by the inode of its socket.
fn connections() -> io::Result<HashMap<u64, u64>> {
    let kernel =
        socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))?;
    set_socket_timeout(&kernel, Timeout::Recv, Some(LIMIT))?;
    let mut carried = HashMap::new();
    let mut answer = vec![0; RESPONSE_BYTES];
    for family in [IPV4, IPV6] {
        send(&kernel, &dump_request(family), SendFlags::empty())?;
        let mut is_done = false;
        while !is_done {
            let (length, _) = recv(&kernel, &mut answer[..], RecvFlags::empty())?;
            is_done = read(&answer[..length], &mut carried)?;
        }
    }
    Ok(carried)
}

/// Asks for all TCP connections of an address family, with their `tcp_info`.
fn dump_request(family: u8) -> [u8; 72] {
    const TCP: u8 = 6;
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST_AND_DUMP: u16 = 0x301;
    const ESTABLISHED: u32 = 1 << 1;
    const CLOSE_WAIT: u32 = 1 << 8;
    let mut dump_request = [0; 72];
    dump_request[..4].copy_from_slice(&72_u32.to_ne_bytes());
    dump_request[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    dump_request[6..8].copy_from_slice(&REQUEST_AND_DUMP.to_ne_bytes());
    dump_request[16..19].copy_from_slice(&[family, TCP, 1 << (TCP_INFO - 1)]);
    // Those that carry anything; others may be many.
    dump_request[20..24].copy_from_slice(&(ESTABLISHED | CLOSE_WAIT).to_ne_bytes());
    dump_request
}

/// Parses one part of the response into `carried`; returns true if it was the last part.
fn read(mut part: &[u8], carried: &mut HashMap<u64, u64>) -> io::Result<bool> {
    while let Some((kind, message, rest)) = split(part) {
        match kind {
            DONE => return Ok(true),
            ERROR => return Err(io::Error::other("the kernel provides no connection statistics")),
            _ => {}
        }
        if let (Some(inode), Some(bytes)) = (number(message, INODE), bytes_of(message)) {
            carried.insert(u64::from(u32::from_ne_bytes(inode)), bytes);
        }
        part = rest;
    }
    // Leftover bytes are a truncated message.
    if part.is_empty() { Ok(false) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// The kind and content of the first message, and what follows it.
fn split(part: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let length = u32::from_ne_bytes(number(part, 0)?) as usize;
    let message = part.get(HEADER_LEN..length)?;
    let rest = part.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((u16::from_ne_bytes(number(part, 4)?), message, rest))
}

/// The sum of the bytes sent and acknowledged, and the bytes received.
fn bytes_of(message: &[u8]) -> Option<u64> {
    let mut attributes = message.get(ATTRIBUTES..)?;
    loop {
        let length = usize::from(u16::from_ne_bytes(number(attributes, 0)?));
        let content = attributes.get(4..length)?;
        if u16::from_ne_bytes(number(attributes, 2)?) == TCP_INFO {
            let count = |at| number(content, at).map(u64::from_ne_bytes);
            return Some(count(BYTES_ACKED)? + count(BYTES_RECEIVED)?);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn traffic_is_counted_at_both_ends_and_stays_counted() {
        const BYTES: usize = 100_000;
        if let Err(error) = connections() {
            queuebench_testcontainers::require::skip(&["sock_diag"], &error);
            return;
        }
        let own = [i32::try_from(std::process::id()).unwrap()];
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut receiver, _) = listener.accept().unwrap();
        let mut traffic = Traffic::default();
        let before = traffic.sample(&own).unwrap();
        sender.write_all(&[1; BYTES]).unwrap();
        receiver.read_exact(&mut [0; BYTES]).unwrap();
        // An answer carries the acknowledgement.
        receiver.write_all(&[1]).unwrap();
        sender.read_exact(&mut [0]).unwrap();
        let carried = traffic.sample(&own).unwrap() - before;
        // Other tests of this process may have connections as well.
        assert!(carried >= 2 * BYTES as u64, "{carried}");
        drop((sender, receiver));
        assert!(traffic.sample(&own).unwrap() - before >= carried);
        assert_eq!(Traffic::default().sample(&[]), Some(0), "nobody has none");
    }

    #[test]
    fn a_broken_answer_is_an_error_and_no_panic() {
        let whole = dump_request(IPV4);
        let mut carried = HashMap::new();
        for cut in 1..whole.len() {
            assert!(read(&whole[..cut], &mut carried).is_err(), "cut at {cut}");
        }
        assert!(carried.is_empty());
    }
}
