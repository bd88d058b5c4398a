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

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::inet::nlas::Nla;
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage};
use procfs::ProcError;
use procfs::process::{FDTarget, Process};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

/// Accumulates the bytes on the connections of some processes over repeated samples.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The last byte count of each socket, by inode.
    carried: HashMap<u64, u64>,
}

impl Traffic {
    /// Takes a sample. Returns the bytes sent and received so far on every connection seen for `pids`; `None` if they
    /// cannot be read.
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
        // Root may list the descriptors of any process. To follow them, it needs the same right as for this link.
        match network(&pid.to_string()) {
            Ok(theirs) if theirs == ours => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            _ => return None,
        }
        sockets.extend(descriptors.flatten().filter_map(|descriptor| match descriptor.target {
            FDTarget::Socket(inode) => Some(inode),
            _ => None,
        }));
    }
    Some(sockets)
}

/// Where `struct tcp_info` has the counts. The struct grows with the kernel, so only these two are read.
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
    for family in [AF_INET, AF_INET6] {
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
fn dump_request(family: u8) -> Vec<u8> {
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::INFO,
        // Those that carry anything; others may be many.
        states: StateFlags::ESTABLISHED | StateFlags::CLOSE_WAIT,
        // All zeros, which matches every socket of either family.
        socket_id: SocketId::new_v4(),
    }));
    request.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    request.finalize();
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    bytes
}

/// Parses one part of the response into `carried`; returns true if it was the last part.
fn read(mut part: &[u8], carried: &mut HashMap<u64, u64>) -> io::Result<bool> {
    while !part.is_empty() {
        let message = NetlinkMessage::deserialize(part).map_err(io::Error::other)?;
        match message.payload {
            NetlinkPayload::Done(_) => return Ok(true),
            NetlinkPayload::Error(error) => return Err(error.to_io()),
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => {
                let bytes = socket.nlas.iter().find_map(bytes_of);
                carried.extend(bytes.map(|bytes| (u64::from(socket.header.inode), bytes)));
            }
            _ => {}
        }
        part = part.get((message.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// The sum of the bytes sent and acknowledged, and the bytes received.
fn bytes_of(attribute: &Nla) -> Option<u64> {
    let Nla::TcpInfo(info) = attribute else { return None };
    let count = |at: usize| info.get(at..)?.first_chunk().copied().map(u64::from_ne_bytes);
    Some(count(BYTES_ACKED)? + count(BYTES_RECEIVED)?)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    #[ignore = "needs a kernel with sock_diag"]
    fn traffic_is_counted_at_both_ends_and_stays_counted() {
        const BYTES: usize = 100_000;
        connections().expect("the kernel has sock_diag");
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
        let whole = dump_request(AF_INET);
        let mut carried = HashMap::new();
        for cut in 1..whole.len() {
            assert!(read(&whole[..cut], &mut carried).is_err(), "cut at {cut}");
        }
        assert!(carried.is_empty());
    }
}
