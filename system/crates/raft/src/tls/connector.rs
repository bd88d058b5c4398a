//! Connections for requests to nodes, plain or with TLS, as the URL says.

use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::{
    client::legacy::connect::{Connected, Connection},
    rt::TokioIo,
};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Service;

use super::Stream;
use crate::timing::Timing;

/// Timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens the connections of an HTTP client, plain or with TLS as the URL says.
#[derive(Clone)]
pub struct Connector(Option<TlsConnector>, Duration);

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Connector(TLS)" } else { "Connector(plain)" })
    }
}

impl Connector {
    /// Without `tls`, it refuses `https` URLs.
    pub fn new(tls: Option<Arc<ClientConfig>>) -> Self {
        Self(tls.map(TlsConnector::from), CONNECT_TIMEOUT)
    }

    /// For a member that connects to other members.
    #[must_use]
    pub fn with_timing(self, timing: Timing) -> Self {
        Self(self.0, timing.scaled(CONNECT_TIMEOUT))
    }
}

async fn connect(tls: Option<TlsConnector>, uri: Uri) -> io::Result<Io> {
    let host = uri.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let encrypted = uri.scheme() == Some(&http::uri::Scheme::HTTPS);
    let port = uri.port_u16().unwrap_or(if encrypted { 443 } else { 80 });
    if let Some(connecting) = crate::host::with(|simulated| simulated.connect(port)) {
        let stream: Box<dyn Stream> = Box::new(connecting.await?);
        return Ok(Io(TokioIo::new(stream), None));
    }
    let tcp = TcpStream::connect((host, port)).await?;
    tcp.set_nodelay(true)?;
    let endpoints = Endpoints { local: tcp.local_addr()?, remote: tcp.peer_addr()? };
    let stream: Box<dyn Stream> = if encrypted {
        let tls =
            tls.ok_or_else(|| io::Error::other("https needs the authority that signed the certificate"))?;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let explained =
            |error| queuebench_service::certificates::refusal(&error).map_or(error, io::Error::other);
        Box::new(tls.connect(name, tcp).await.map_err(explained)?)
    } else {
        Box::new(tcp)
    };
    Ok(Io(TokioIo::new(stream), Some(endpoints)))
}

impl Service<Uri> for Connector {
    type Response = Io;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Io>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self(tls, limit) = self.clone();
        Box::pin(async move {
            let connected = tokio::time::timeout(limit, connect(tls, uri)).await;
            connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        })
    }
}

/// The two ends of a connection, among the extras of its [`Connected`].
#[derive(Debug, Clone, Copy)]
pub struct Endpoints {
    local: SocketAddr,
    remote: SocketAddr,
}

impl Endpoints {
    /// How many of the bytes written here the other end has not acknowledged yet, if the system tells.
    #[must_use]
    pub fn unacknowledged_bytes(&self) -> Option<u32> {
        queuebench_os::network::unacknowledged_bytes(self.local, self.remote)
    }
}

/// An open connection. A simulated one has no endpoints.
pub struct Io(TokioIo<Box<dyn Stream>>, Option<Endpoints>);

impl fmt::Debug for Io {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Io").finish_non_exhaustive()
    }
}

impl Connection for Io {
    fn connected(&self) -> Connected {
        match self.1 {
            Some(endpoints) => Connected::new().extra(endpoints),
            None => Connected::new(),
        }
    }
}

impl Read for Io {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Io {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
