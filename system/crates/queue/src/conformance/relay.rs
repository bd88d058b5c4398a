//! A relay in front of a real server, which makes that server refuse one request.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Every payload of the case begins with this.
pub(super) const OF_CASE: &str = "payload-of-refusal";
/// The payload whose request is spoiled.
pub(super) const REFUSED: &str = "payload-of-refusal-spoiled";
/// How long the relay holds the case's requests, so that several are in flight.
pub(super) const HOLD: Duration = Duration::from_millis(120);

const READ_BYTES: usize = 64 * 1024;

/// What a [`Relay`] must know of a server's protocol.
pub trait Protocol: Send + Sync + 'static {
    /// Changes the last request so that the server refuses it, for example by a wrong name. `requests` begin with a whole
    /// request, and end within the last one, just before its message's payload.
    fn spoil(&self, requests: &mut [u8]);

    /// Changes what the server sent. A server that names its own address must name that of the `relay`.
    fn rewrite(&self, _responses: &mut [u8], _relay: SocketAddr) {}
}

/// Passes plain TCP connections on to a server, until it is dropped.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    passes: Arc<AtomicUsize>,
    _stop: DropGuard,
}

struct Link {
    server: String,
    relay: SocketAddr,
    protocol: Box<dyn Protocol>,
    /// How often the refused payload has passed. Only its first request is spoiled.
    passes: Arc<AtomicUsize>,
}

impl Relay {
    /// Listens on a free port of loopback, in front of `server`, which is `HOST:PORT`.
    ///
    /// # Errors
    /// When there is no free port.
    pub async fn start(server: &str, protocol: impl Protocol) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let passes = Arc::new(AtomicUsize::new(0));
        let link = Link {
            server: server.to_owned(),
            relay: address,
            protocol: Box::new(protocol),
            passes: Arc::clone(&passes),
        };
        let stop = CancellationToken::new();
        tokio::spawn(Arc::new(link).accept(listener, stop.clone()));
        Ok(Self { address, passes, _stop: stop.drop_guard() })
    }

    /// The address that the queues must connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How often the refused payload was sent since the last call. Its next request is spoiled again.
    pub(super) fn take_passes(&self) -> usize {
        self.passes.swap(0, SeqCst)
    }
}

impl Link {
    async fn accept(self: Arc<Self>, listener: TcpListener, stop: CancellationToken) {
        while let Some(Ok((client, _))) = stop.run_until_cancelled(listener.accept()).await {
            tokio::spawn(stop.clone().run_until_cancelled_owned(Arc::clone(&self).serve(client)));
        }
    }

    async fn serve(self: Arc<Self>, client: TcpStream) -> io::Result<()> {
        let server = TcpStream::connect(&self.server).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        tokio::try_join!(self.requests(from_client, to_server), self.responses(from_server, to_client))?;
        Ok(())
    }

    async fn requests(&self, mut client: OwnedReadHalf, mut server: OwnedWriteHalf) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(READ_BYTES);
        while client.read_buf(&mut bytes).await? > 0 {
            if position(&bytes, OF_CASE).is_some() {
                let until = Instant::now() + HOLD;
                while let Ok(Ok(1..)) = timeout_at(until, client.read_buf(&mut bytes)).await {}
            }
            if let Some(payload) = position(&bytes, REFUSED)
                && self.passes.fetch_add(1, SeqCst) == 0
            {
                self.protocol.spoil(&mut bytes[..payload]);
            }
            server.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(())
    }

    async fn responses(&self, mut server: OwnedReadHalf, mut client: OwnedWriteHalf) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(READ_BYTES);
        while server.read_buf(&mut bytes).await? > 0 {
            self.protocol.rewrite(&mut bytes, self.relay);
            client.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(())
    }
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}
