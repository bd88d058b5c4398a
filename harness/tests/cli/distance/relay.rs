//! A relay on loopback that makes a server seem far away.
//!
//! The link proxies of the faults do not do here: Kafka tells its clients its own port, and they would pass a proxy by.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

/// The reads that may be on their way in one direction.
const READS_MAX: usize = 4_096;

/// It ends with its runtime.
pub(crate) struct Relay {
    pub(crate) port: u16,
    _runtime: Runtime,
}

#[derive(Clone, Copy)]
struct Link {
    server_port: u16,
    own_port: u16,
    round_trip: Duration,
}

impl Relay {
    pub(crate) fn to(server_port: u16, round_trip: Duration) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let link = Link { server_port, own_port: port, round_trip };
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(link.serve(client));
            }
        });
        Self { port, _runtime: runtime }
    }
}

impl Link {
    async fn serve(self, client: TcpStream) -> io::Result<()> {
        // TCP's handshake takes a round trip too.
        sleep(self.round_trip).await;
        let server = TcpStream::connect(("127.0.0.1", self.server_port)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.into_split();
        let (from_server, to_server) = server.into_split();
        tokio::try_join!(self.forward(from_client, to_server), self.forward(from_server, to_client)).map(drop)
    }

    async fn forward(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
        let (sent, mut on_the_way) = mpsc::channel(READS_MAX);
        let read = async move {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                let arrival = Instant::now() + self.round_trip / 2;
                if sent.send((arrival, self.with_own_port(&buffer[..length]))).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        let write = async {
            while let Some((arrival, bytes)) = on_the_way.recv().await {
                sleep_until(arrival).await;
                to.write_all(&bytes).await?;
            }
            to.shutdown().await
        };
        tokio::try_join!(read, write).map(drop)
    }

    /// Replaces the broker's address, as Kafka's protocol writes it.
    fn with_own_port(self, bytes: &[u8]) -> Vec<u8> {
        let address = |port: u16| [&b"127.0.0.1"[..], &u32::from(port).to_be_bytes()].concat();
        let of_server = address(self.server_port);
        let mut changed = bytes.to_vec();
        for (start, window) in bytes.windows(of_server.len()).enumerate() {
            if window == of_server {
                changed[start..start + window.len()].copy_from_slice(&address(self.own_port));
            }
        }
        changed
    }
}
