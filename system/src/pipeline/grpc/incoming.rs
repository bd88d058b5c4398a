//! Accepts connections on the gRPC ports. Both ports share one connection limit, and each client must send the HTTP/2
//! preface in time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future;
use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::config::ServerConfig;
use crate::http::opening::PrefaceTimeout;
use crate::http::places::{ConnectionSlot, ConnectionSlots};
use queuebench_service::telemetry::metrics::{Counter, Registry};

/// A connection with or without encryption.
pub(super) type Connection = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// The connections of both listeners. One that exceeds the limits of `config` is closed at once.
pub(super) fn accept(
    listener: TcpListener,
    tls: Option<(TcpListener, Arc<rustls::ServerConfig>)>,
    config: &ServerConfig,
    registry: &Registry,
) -> impl Stream<Item = io::Result<PrefaceTimeout<Connection>>> + use<> {
    let slots = ConnectionSlots::new(config.max_connections, config.max_connections_per_client);
    let refused = registry.counter("grpc_connections_refused_total", "Connections refused at a limit.", &[]);
    let limit = config.header_timeout();
    let counted = Arc::clone(&slots);
    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    registry.gauge_fn("grpc_connections", "Connections open.", &[], move || Some(counted.taken() as f64));
    let encrypted = match tls {
        None => stream::pending().left_stream(),
        Some((listener, tls)) => {
            let acceptor = TlsAcceptor::from(tls);
            connections(listener, Arc::clone(&slots), refused.clone())
                .map(move |(stream, slot)| {
                    let from = stream.peer_addr().ok();
                    let log = move |error: &_| {
                        from.iter()
                            .for_each(|from| queuebench_service::certificates::log_refusal(from.ip(), error))
                    };
                    let handshake = tokio::time::timeout(limit, acceptor.accept(stream));
                    async move { Some((handshake.await.ok()?.inspect_err(log).ok()?, slot)) }
                })
                // Run as many handshakes as there are connection slots, so that a slow one delays no other.
                .buffer_unordered(config.max_connections.max(1))
                .filter_map(future::ready)
                .map(move |(stream, slot)| PrefaceTimeout::new(Either::Right(Box::new(stream)), slot, limit))
                .right_stream()
        }
    };
    let plain = connections(listener, slots, refused)
        .map(move |(stream, slot)| PrefaceTimeout::new(Either::Left(stream), slot, limit));
    stream::select(plain, encrypted).map(Ok)
}

fn connections(
    listener: TcpListener,
    slots: Arc<ConnectionSlots>,
    refused: Counter,
) -> impl Stream<Item = (TcpStream, Arc<ConnectionSlot>)> {
    stream::unfold((listener, slots, refused), move |state| async move {
        let (listener, slots, refused) = &state;
        let connection = loop {
            match listener.accept().await {
                Ok((stream, client)) => match slots.take(client.ip()) {
                    Some(slot) => {
                        // Responses are small, so Nagle's algorithm would only add latency.
                        let _ = stream.set_nodelay(true);
                        break (stream, slot);
                    }
                    None => refused.increment(),
                },
                Err(error) => {
                    // Out of file descriptors, or the connection died early. Keep accepting.
                    tracing::warn!(%error, "connection not accepted");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        };
        Some((connection, state))
    })
}

impl Connected for PrefaceTimeout<Connection> {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        match self.get_ref() {
            Either::Left(stream) => stream.connect_info(),
            Either::Right(stream) => stream.get_ref().0.connect_info(),
        }
    }
}
