//! Opens one connection to a service, with TLS and HTTP/2 where both sides have them.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Version;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use queuebench_messages::request::Origin;
use queuebench_queue::redis::Tls;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::idle::Idle;
use crate::clock;
use crate::description::service::ServiceConfig;

/// It lets a lost SYN be sent again twice.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The most requests at once on a connection of HTTP/2. RFC 9113 asks a server to allow at least so many.
pub(super) const STREAMS_MAX: usize = 100;
/// hyper wakes nobody when a server's settings arrive, so we look for them this often.
const SETTINGS_PAUSE: Duration = Duration::from_millis(1);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) enum Connection {
    Http1(Exclusive),
    Http2(Arc<Multiplexed>),
}

/// A connection of HTTP/1.1, which carries one request at a time.
pub(super) struct Exclusive {
    pub(super) sender: http1::SendRequest<Full<Bytes>>,
    pub(super) driver: Driver,
    pub(super) idle: Idle,
}

/// Does the reading and writing of a connection of HTTP/1.1 in the task of its request. With a task of its own, each request
/// would change tasks four times. It is empty once the connection has ended.
pub(super) struct Driver(Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>);

impl Driver {
    /// Drives the connection until `work` is done. `work` gets any error of the connection.
    pub(super) async fn run_until<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            if let Some(connection) = &mut self.0
                && connection.as_mut().poll(context).is_ready()
            {
                // Only dropping it gives back a request that it has not begun.
                self.0 = None;
            }
            work.as_mut().poll(context)
        })
        .await
    }
}

/// A connection of HTTP/2. Each request holds a reference to it.
pub(super) struct Multiplexed {
    pub(super) sender: http2::SendRequest<Full<Bytes>>,
    /// How many requests its server allows at once. Further ones would wait inside hyper.
    pub(super) streams: Arc<AtomicUsize>,
}

pub(super) struct Connector {
    pub(super) origin: Origin,
    tls: Option<TlsConnector>,
    /// The only version that the user allows. With `None`, a server with TLS chooses.
    version: Option<Version>,
    /// How many requests the first connection of HTTP/2 could carry at once. Later ones begin with that, so that none
    /// has to wait for its server's settings under load.
    first_streams: OnceLock<usize>,
}

impl Connector {
    pub(super) fn new(origin: &Origin, config: &ServiceConfig) -> io::Result<Self> {
        let version = if config.http1 {
            Some(Version::HTTP_11)
        } else if config.http2 {
            Some(Version::HTTP_2)
        } else {
            None
        };
        let tls = if origin.is_encrypted() { Some(Tls::default().connector()?) } else { None };
        Ok(Self { origin: origin.clone(), tls, version, first_streams: OnceLock::new() })
    }

    /// Opens a connection. One of HTTP/2 runs on the caller's runtime until its sender is dropped.
    pub(super) async fn connect(&self) -> io::Result<Connection> {
        // Only a few requests connect, so the others should not carry this large future.
        let connecting = tokio::time::timeout(CONNECT_LIMIT, Box::pin(self.handshake())).await;
        connecting.unwrap_or_else(|_| Err(io::Error::other(format!("no answer within {CONNECT_LIMIT:?}"))))
    }

    async fn handshake(&self) -> io::Result<Connection> {
        let (stream, is_http2) = self.stream().await?;
        if is_http2 {
            return Ok(Connection::Http2(Arc::new(self.multiplex(stream).await?)));
        }
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Connection::Http1(Exclusive {
            sender,
            driver: Driver(Some(Box::pin(connection))),
            idle: Idle::since(clock::now()),
        }))
    }

    /// Begins HTTP/2. A server refuses the streams beyond its limit, so the first connection waits to learn that.
    async fn multiplex(&self, stream: Box<dyn Stream>) -> io::Result<Multiplexed> {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.initial_max_send_streams(self.first_streams.get().copied().unwrap_or(0));
        let (sender, mut connection) =
            builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        while connection.current_max_send_streams() == 0 {
            if tokio::time::timeout(SETTINGS_PAUSE, &mut connection).await.is_ok() {
                return Err(io::Error::other("the server does not answer in HTTP/2 (see `http2`)"));
            }
        }
        let streams = connection.current_max_send_streams().min(STREAMS_MAX);
        self.first_streams.get_or_init(|| streams);

        let streams = Arc::new(AtomicUsize::new(streams));
        let allowed = Arc::clone(&streams);
        // A request in flight gets any error of its connection.
        tokio::spawn(poll_fn(move |context| {
            allowed.store(connection.current_max_send_streams().clamp(1, STREAMS_MAX), Relaxed);
            Pin::new(&mut connection).poll(context)
        }));
        Ok(Multiplexed { sender, streams })
    }

    /// Also returns whether the stream is for HTTP/2.
    async fn stream(&self) -> io::Result<(Box<dyn Stream>, bool)> {
        let knows_http2 = self.version == Some(Version::HTTP_2);
        let plain = connect_to_any(lookup_host((self.origin.host(), self.origin.port())).await?).await?;
        plain.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok((Box::new(plain), knows_http2)) };
        let name = ServerName::try_from(self.origin.host().to_owned()).map_err(io::Error::other)?;
        let mut protocols = Vec::new();
        for (version, name) in [(Version::HTTP_2, "h2"), (Version::HTTP_11, "http/1.1")] {
            if self.version.is_none_or(|only| only == version) {
                protocols.push(name.into());
            }
        }
        let encrypted = tls.with_alpn(protocols).connect(name, plain).await.map_err(|error| {
            io::Error::other(format!("TLS failed ({error}). SSL_CERT_FILE names an authority of your own"))
        })?;
        let is_http2 = knows_http2 || encrypted.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok((Box::new(encrypted), is_http2))
    }
}

/// Tries each of a host's `addresses`. If all fail, a shortage of this machine is the error, and else the first failure.
async fn connect_to_any(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let mut failures = Vec::new();
    let mut without_route = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            // Where IPv6 is off, `::1` gives the same error as a lack of ports.
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable && !has_route(address) => {
                without_route = Some(io::Error::other(format!("this machine has no route to {address}")));
            }
            Err(error) => failures.push(error),
        }
    }
    failures.sort_by_key(|error| !is_our_shortage(error));
    Err(failures
        .into_iter()
        .next()
        .or(without_route)
        .unwrap_or_else(|| io::Error::other("its host has no address")))
}

/// Connecting a socket of UDP sends nothing, and takes no port of TCP.
fn has_route(address: SocketAddr) -> bool {
    let any = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    UdpSocket::bind(SocketAddr::new(any, 0)).and_then(|socket| socket.connect(address)).is_ok()
}

/// Whether this machine has run out of files or of ports.
pub(super) fn is_our_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::ADDRNOTAVAIL))
}
