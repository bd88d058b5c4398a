//! Opens one connection to a service, with TLS and HTTP/2 where both sides have them.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use queuebench_messages::request::Origin;
use queuebench_queue::redis::Tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

/// It lets a lost SYN be sent again twice.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The most requests at once on a connection of HTTP/2. RFC 9113 asks a server to allow at least so many.
pub(super) const STREAMS_MAX: usize = 100;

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
    /// Whether the user has said that the server speaks HTTP/2.
    knows_http2: bool,
}

impl Connector {
    pub(super) fn new(origin: &Origin, knows_http2: bool) -> io::Result<Self> {
        let tls = if origin.is_encrypted() { Some(Tls::default().connector()?) } else { None };
        Ok(Self { origin: origin.clone(), tls, knows_http2 })
    }

    /// Opens a connection. One of HTTP/2 runs on the caller's runtime until its sender is dropped.
    pub(super) async fn connect(&self) -> io::Result<Connection> {
        // Only a few requests connect, so the others should not carry this large future.
        let connecting = tokio::time::timeout(CONNECT_LIMIT, Box::pin(self.handshake())).await;
        connecting.unwrap_or_else(|_| Err(io::Error::other(format!("no answer within {CONNECT_LIMIT:?}"))))
    }

    async fn handshake(&self) -> io::Result<Connection> {
        let (stream, is_http2) = self.stream().await?;
        if !is_http2 {
            let (sender, connection) =
                http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
            return Ok(Connection::Http1(Exclusive { sender, driver: Driver(Some(Box::pin(connection))) }));
        }
        let (sender, mut connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let streams = Arc::new(AtomicUsize::new(STREAMS_MAX));
        let allowed = Arc::clone(&streams);
        // A request in flight gets any error of its connection.
        tokio::spawn(poll_fn(move |context| {
            allowed.store(connection.current_max_send_streams().clamp(1, STREAMS_MAX), Relaxed);
            Pin::new(&mut connection).poll(context)
        }));
        Ok(Connection::Http2(Arc::new(Multiplexed { sender, streams })))
    }

    /// Also returns whether the stream is for HTTP/2.
    async fn stream(&self) -> io::Result<(Box<dyn Stream>, bool)> {
        let plain = TcpStream::connect((self.origin.host(), self.origin.port())).await?;
        plain.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok((Box::new(plain), self.knows_http2)) };
        let name = ServerName::try_from(self.origin.host().to_owned()).map_err(io::Error::other)?;
        let mut protocols = vec![b"h2".to_vec()];
        if !self.knows_http2 {
            protocols.push(b"http/1.1".to_vec());
        }
        let encrypted = tls.with_alpn(protocols).connect(name, plain).await.map_err(|error| {
            io::Error::other(format!("TLS failed ({error}). SSL_CERT_FILE names an authority of your own"))
        })?;
        let is_http2 = self.knows_http2 || encrypted.get_ref().1.alpn_protocol() == Some(b"h2");
        Ok((Box::new(encrypted), is_http2))
    }
}
