//! Listening sockets with a backlog large enough for a thousand simultaneous connects.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, ToSocketAddrs, lookup_host};

/// The accept backlog, which the kernel caps at `net.core.somaxconn`. The usual 128 overflows when a load starts, and a
/// dropped client retries only after a second.
const BACKLOG: u32 = 4096;

/// Listens on the first resolved address that can be bound. `::` also accepts IPv4 clients, and falls back to IPv4
/// alone if IPv6 is unavailable.
///
/// # Errors
/// The error of the last bind, or [`io::ErrorKind::InvalidInput`] if `address` resolves to nothing.
pub async fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let mut last = io::Error::new(io::ErrorKind::InvalidInput, "the address resolves to no socket address");
    for address in lookup_host(address).await? {
        let bound = match bind(address) {
            Err(error)
                if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse =>
            {
                bind((Ipv4Addr::UNSPECIFIED, address.port()).into())
            }
            bound => bound,
        };
        match bound {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Listens on an address whose host is optional: `:8080` means every interface.
///
/// # Errors
/// Those of [`listen`].
pub async fn listen_at(address: &str) -> io::Result<TcpListener> {
    if address.starts_with(':') { listen(format!("[::]{address}")).await } else { listen(address).await }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Lets a restarted service bind its port while old connections are in `TIME_WAIT`.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::in_time;
    use tokio::net::TcpStream;

    use super::listen;

    #[tokio::test]
    async fn clients_that_come_at_once_wait_to_be_accepted() {
        let listener = listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        // Nothing accepts, so with a smaller backlog the last connects would time out.
        let mut waiting = Vec::new();
        for _ in 0..300 {
            waiting.push(in_time("there is room", TcpStream::connect(address)).await.unwrap());
        }
    }

    #[tokio::test]
    async fn without_a_host_clients_come_over_ipv4() {
        let listener = super::listen_at(":0").await.unwrap();
        TcpStream::connect(("127.0.0.1", listener.local_addr().unwrap().port())).await.unwrap();
    }

    #[tokio::test]
    #[ignore = "needs IPv6"]
    async fn without_a_host_clients_come_over_ipv6() {
        let listener = super::listen_at(":0").await.unwrap();
        TcpStream::connect(("::1", listener.local_addr().unwrap().port())).await.unwrap();
    }

    #[tokio::test]
    async fn a_port_that_is_taken_is_an_error() {
        let taken = listen("127.0.0.1:0").await.unwrap();
        let error = listen(taken.local_addr().unwrap()).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
    }
}
