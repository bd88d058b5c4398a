//! Finds a TCP socket on this machine by its two addresses.
//!
//! The kernel answers that for one socket through [sock_diag](https://man7.org/linux/man-pages/man7/sock_diag.7.html).
//! Its table in `/proc` serves only where it lacks that interface. On a busy machine, reading the table takes longer than
//! some servers' connect timeout. And a reader can miss a socket while others come and go.

use std::cell::LazyCell;
use std::net::{SocketAddr, SocketAddrV4};
use std::{fs, io};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// Looks up sockets. It reads the table at most once, so make a new one for newer sockets.
#[derive(Debug)]
pub struct Sockets {
    table: LazyCell<String>,
}

impl Default for Sockets {
    fn default() -> Self {
        Self { table: LazyCell::new(read_table) }
    }
}

impl Sockets {
    /// The inode of the socket from `local` to `remote`; none if no process has it open.
    pub fn inode(&self, local: SocketAddr, remote: SocketAddr) -> Option<u64> {
        // The proxies listen on IPv4.
        let SocketAddr::V4(local) = local else { return None };
        let SocketAddr::V4(remote) = remote else { return None };
        // The kernel's error for a socket that is gone is also its error for a missing interface.
        let inode = ask_kernel(local.into(), remote.into()).ok().map(|socket| socket.inode);
        let inode = inode.or_else(|| find_in(&self.table, local, remote))?;
        (inode != 0).then_some(inode.into())
    }
}

/// How many of the bytes written to the socket from `local` to `remote` the other end has not acknowledged yet.
pub fn unacknowledged_bytes(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    ask_kernel(local, remote).ok().map(|socket| socket.send_queue)
}

/// The inodes of the sockets that a process has open; none if we may not read them.
pub fn sockets_of(pid: i32) -> Vec<u64> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let inode = |target: &str| target.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok();
    files.filter_map(|file| inode(fs::read_link(file.path()).ok()?.to_str()?)).collect()
}

/// This also finds the IPv6 sockets through which Java reaches IPv4 addresses.
fn ask_kernel(local: SocketAddr, remote: SocketAddr) -> io::Result<InetResponseHeader> {
    let kernel = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    rustix::net::send(&kernel, &request(local, remote), SendFlags::empty())?;
    // The kernel has responded before `send` returns.
    let mut response = [0; 512];
    let (length, _) = rustix::net::recv(&kernel, &mut response, RecvFlags::DONTWAIT)?;
    match NetlinkMessage::deserialize(&response[..length]).map_err(io::Error::other)?.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => Ok(socket.header),
        _ => Err(io::ErrorKind::NotFound.into()),
    }
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    const NO_COOKIE: [u8; 8] = [0xff; 8];
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family: if local.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address: local.ip(),
            source_port: local.port(),
            destination_address: remote.ip(),
            destination_port: remote.port(),
            cookie: NO_COOKIE,
            ..SocketId::new_v4()
        },
    }));
    request.header.flags = NLM_F_REQUEST;
    request.finalize();
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    bytes
}

/// Returns the raw text, with IPv4 addresses in IPv6 sockets written as the others are. Parsing it all would take longer.
fn read_table() -> String {
    let lists = ["/proc/net/tcp", "/proc/net/tcp6"].map(|list| fs::read_to_string(list).unwrap_or_default());
    lists.concat().replace(&format!(" {:024X}", u32::from_ne_bytes([0, 0, 255, 255])), " ")
}

fn find_in(table: &str, local: SocketAddrV4, remote: SocketAddrV4) -> Option<u32> {
    // The kernel prints an address in native byte order.
    let listed = |address: SocketAddrV4| {
        format!("{:08X}:{:04X}", u32::from_ne_bytes(address.ip().octets()), address.port())
    };
    let (_, rest) = table.split_once(&format!(" {} {} ", listed(local), listed(remote)))?;
    // The columns are state, queues, timer, retransmits, user, timeout and inode.
    rest.lines().next()?.split_whitespace().nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use queuebench_waiting::block_until;

    use super::*;

    /// Java connects to an IPv4 address through an IPv6 socket.
    fn as_java(remote: SocketAddrV4) -> io::Result<TcpStream> {
        TcpStream::connect((remote.ip().to_ipv6_mapped(), remote.port()))
    }

    fn is_found_until_it_is_closed(connect: fn(SocketAddrV4) -> io::Result<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let remote = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        let stream = connect(remote).unwrap();
        let local = SocketAddrV4::new(Ipv4Addr::LOCALHOST, stream.local_addr().unwrap().port());
        let inode = rustix::fs::fstat(&stream).unwrap().st_ino;
        assert!(sockets_of(crate::process::own_pid()).contains(&inode));
        assert_eq!(Sockets::default().inode(local.into(), remote.into()), Some(inode));
        drop(stream);
        // A child that another test starts has the socket too, until it runs its program.
        block_until("the closed socket is gone", || {
            Sockets::default().inode(local.into(), remote.into()).is_none()
        });
    }

    #[test]
    fn a_socket_is_found_until_it_is_closed() {
        is_found_until_it_is_closed(TcpStream::connect);
    }

    #[test]
    #[ignore = "needs IPv6"]
    fn so_is_an_ipv6_socket_to_an_ipv4_address() {
        is_found_until_it_is_closed(as_java);
    }

    /// The tests above would pass by the table alone.
    #[test]
    #[ignore = "needs IPv6, and a kernel with sock_diag"]
    fn the_kernel_finds_a_socket_without_the_table() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let remote = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        for stream in [TcpStream::connect(remote).unwrap(), as_java(remote).unwrap()] {
            let local = SocketAddrV4::new(Ipv4Addr::LOCALHOST, stream.local_addr().unwrap().port());
            let inode = rustix::fs::fstat(&stream).unwrap().st_ino;
            assert_eq!(u64::from(ask_kernel(local.into(), remote.into()).unwrap().inode), inode);
        }
    }

    #[test]
    #[ignore = "needs IPv6, and a kernel with sock_diag"]
    fn bytes_that_nobody_reads_stay_unacknowledged() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let listener = TcpListener::bind(address).unwrap();
            let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let local = stream.local_addr().unwrap();
            let remote = stream.peer_addr().unwrap();
            assert_eq!(unacknowledged_bytes(local, remote), Some(0));
            stream.set_nonblocking(true).unwrap();
            while io::Write::write(&mut stream, &[0; 4096]).is_ok() {}
            assert!(unacknowledged_bytes(local, remote).unwrap() > 0);
        }
    }

    #[test]
    fn the_table_has_the_inode_in_its_tenth_column() {
        let address = format!("{:08X}", u32::from_ne_bytes([127, 0, 0, 1]));
        let table = format!(
            "   7: {address}:9C40 {address}:0050 01 00000000:00000000 00:00000000 00000000  1000  0 4711 1\n"
        );
        let at = |port| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
        assert_eq!(find_in(&table, at(40_000), at(80)), Some(4711));
        assert_eq!(find_in(&table, at(80), at(40_000)), None);
    }
}
