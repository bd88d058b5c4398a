//! Agents ping each other over UDP, to compare their clocks by a shorter way than through the runner.
//!
//! The port answers only a ping with the trial's token, and with no more bytes than it got. It never answers an answer.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use queuebench_harness::clock::{self, Nanos};
use rustix::net::{AddressFamily, SocketType, sockopt};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::run::trial::remote::protocol::clock::{Offset, Port, Token};

/// The answers that make one measurement. The first few wake both threads up.
const PINGS: usize = 32;
/// After this long without an answer, a ping is sent again. An open port also looks this often whether to close.
const PATIENCE: Duration = Duration::from_millis(100);
/// How long a measurement may take.
const TIME_LIMIT: Duration = Duration::from_millis(600);
/// The most addresses of a peer that get a ping.
const ADDRESSES_MAX: usize = 8;
const PACKET_BYTES: usize = 32;

/// On the wire, the token comes before these.
#[derive(Clone, Copy)]
struct Packet {
    sent: Nanos,
    /// Zero in a ping.
    theirs: Nanos,
}

impl Packet {
    fn encode(self, token: &Token) -> Vec<u8> {
        [&token[..], &self.sent.to_be_bytes(), &self.theirs.to_be_bytes()].concat()
    }

    /// Waits for the next packet, and returns it with its sender. Returns `None` if it lacks this trial's token or is
    /// malformed.
    fn receive(socket: &UdpSocket, token: &Token) -> io::Result<Option<(Self, SocketAddr)>> {
        // One more byte shows a packet that is too long.
        let mut bytes = [0; PACKET_BYTES + 1];
        let (length, sender) = socket.recv_from(&mut bytes)?;
        let Some(times) = bytes[..length].strip_prefix(token) else { return Ok(None) };
        // Exactly two numbers follow the token.
        let (&[sent, theirs], []) = times.as_chunks() else { return Ok(None) };
        Ok(Some((Self { sent: Nanos::from_be_bytes(sent), theirs: Nanos::from_be_bytes(theirs) }, sender)))
    }
}

/// Opens a UDP port, and answers pings there on a thread until the returned guard is dropped.
pub(super) fn open_port(token: Token) -> io::Result<(Port, DropGuard)> {
    let socket = bind()?;
    let closing = CancellationToken::new();
    let port = Port { addresses: own_addresses(), number: socket.local_addr()?.port(), token };
    let guard = closing.clone().drop_guard();
    std::thread::Builder::new().spawn(move || {
        while !closing.is_cancelled() {
            match Packet::receive(&socket, &token) {
                Ok(Some((Packet { sent, theirs: 0 }, sender))) => {
                    let _ = socket.send_to(&Packet { sent, theirs: clock::now() }.encode(&token), sender);
                }
                Err(error) if !is_silence(&error) => return,
                _ => {}
            }
        }
    })?;
    Ok((port, guard))
}

/// Measures the peer's clock minus ours; `None` if the peer does not answer. The first ping goes to all of its
/// addresses, and the later ones to the address that has answered.
pub(super) fn ping(port: &Port) -> Option<Offset> {
    let socket = bind().ok()?;
    let begun = Instant::now();
    let mut addresses = ways_to(&port.addresses, &own_addresses());
    let mut offsets = Vec::new();
    let mut is_ping_due = true;
    while offsets.len() < PINGS && begun.elapsed() < TIME_LIMIT {
        if is_ping_due {
            for address in &addresses {
                let ping = Packet { sent: clock::now(), theirs: 0 };
                // This machine may have no route to some of them.
                let _ = socket.send_to(&ping.encode(&port.token), (*address, port.number));
            }
        }
        is_ping_due = match Packet::receive(&socket, &port.token) {
            Ok(Some((answer, sender))) if answer.theirs != 0 => {
                offsets.push(Offset::of_ping(answer.sent, answer.theirs, clock::now()));
                addresses = vec![sender.ip().to_canonical()];
                true
            }
            // That was not the answer, which may still come.
            Ok(_) => false,
            Err(error) if is_silence(&error) => true,
            Err(_) => break,
        };
    }
    // Each ping bounds the offset from both sides. The result is the range that all of them agree on.
    offsets.into_iter().reduce(Offset::narrowed)
}

/// Whether the error only means that no packet came in time.
fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// Binds a free port for both IPv6 and IPv4, or only for IPv4 if the kernel has no IPv6.
fn bind() -> io::Result<UdpSocket> {
    let socket = bind_both_families().or_else(|_| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
    socket.set_read_timeout(Some(PATIENCE))?;
    Ok(socket)
}

fn bind_both_families() -> io::Result<UdpSocket> {
    let socket = rustix::net::socket(AddressFamily::INET6, SocketType::DGRAM, None)?;
    // macOS cannot set this flag together with the socket.
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    rustix::net::bind(&socket, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)))?;
    Ok(socket.into())
}

/// Returns the addresses at which to ping a peer. An address that both machines have, like that of Docker's bridge,
/// would not lead to the peer. If no other is left, the peer is taken to be on this machine.
fn ways_to(theirs: &[IpAddr], ours: &[IpAddr]) -> Vec<IpAddr> {
    let only_theirs = theirs.iter().copied().filter(|address| !ours.contains(address));
    let ways = Vec::from_iter(only_theirs.take(ADDRESSES_MAX));
    if ways.is_empty() { vec![Ipv4Addr::LOCALHOST.into()] } else { ways }
}

fn own_addresses() -> Vec<IpAddr> {
    reachable(queuebench_os::network::addresses())
}

/// Keeps the addresses that another machine may reach.
fn reachable(mut addresses: Vec<IpAddr>) -> Vec<IpAddr> {
    addresses.retain(|address| match address {
        IpAddr::V4(address) => !address.is_loopback() && !address.is_link_local(),
        IpAddr::V6(address) => !address.is_loopback() && !address.is_unicast_link_local(),
    });
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::{DEADLINE, block_until};

    use super::*;

    #[test]
    fn the_port_answers_only_pings_with_its_token_and_only_while_it_is_open() {
        let (port, guard) = open_port([7; 16]).unwrap();
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        client.set_read_timeout(Some(DEADLINE)).unwrap();
        let packet = |sent, theirs, token| Packet { sent, theirs }.encode(&[token; 16]);
        let too_long = [packet(3, 0, 7), vec![0; 8]].concat();
        for bytes in [packet(1, 0, 8), packet(2, 5, 7), too_long, vec![7; 16], Vec::new(), packet(4, 0, 7)] {
            client.send_to(&bytes, ("127.0.0.1", port.number)).unwrap();
        }
        assert_eq!(Packet::receive(&client, &port.token).unwrap().unwrap().0.sent, 4);

        // Both ends read one clock.
        let offset = block_until("the port answers", || ping(&port));
        assert!((offset.low_ns..=offset.high_ns).contains(&0), "{offset:?}");
        drop(guard);
        block_until("the port is closed", || ping(&port).is_none());
    }

    #[test]
    fn a_peer_is_pinged_at_the_addresses_that_only_it_has() {
        let all =
            ["10.0.0.7", "127.0.0.1", "169.254.1.1", "172.17.0.1", "10.0.0.7", "::1", "fd00::7", "fe80::7"];
        let theirs = reachable(all.map(|address| address.parse().unwrap()).into());
        let ways = |ours: &[IpAddr]| format!("{:?}", ways_to(&theirs, ours));
        assert_eq!(ways(&["172.17.0.1".parse().unwrap()]), "[10.0.0.7, fd00::7]");
        assert_eq!(ways(&theirs), "[127.0.0.1]");
    }
}
