//! Connections to the gRPC ports: a bounded number of both together, each of which must begin to speak HTTP/2 soon.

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
use crate::http::opening::Opening;
use crate::http::places::{Place, Places};
use queuebench_service::telemetry::metrics::{Counter, Registry};

/// A connection with or without encryption.
pub(super) type Connection = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// What the listeners accept within the bounds of `config`; one connection more is closed at once.
pub(super) fn accept(
    listener: TcpListener,
    tls: Option<(TcpListener, Arc<rustls::ServerConfig>)>,
    config: &ServerConfig,
    registry: &Registry,
) -> impl Stream<Item = io::Result<Opening<Connection>>> + use<> {
    let places = Places::new(config.max_connections, config.max_connections_per_client);
    let refused = registry.counter("grpc_connections_refused_total", "Connections over the bounds.", &[]);
    let limit = config.header_timeout();
    let counted = Arc::clone(&places);
    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    registry.gauge_fn("grpc_connections", "Connections open.", &[], move || Some(counted.taken() as f64));
    let encrypted = match tls {
        None => stream::pending().left_stream(),
        Some((listener, tls)) => {
            let acceptor = TlsAcceptor::from(tls);
            connections(listener, Arc::clone(&places), refused.clone())
                .map(move |(stream, place)| {
                    let from = stream.peer_addr().ok();
                    let log = move |error: &_| {
                        from.iter()
                            .for_each(|from| queuebench_service::certificates::log_refusal(from.ip(), error))
                    };
                    let handshake = tokio::time::timeout(limit, acceptor.accept(stream));
                    async move { Some((handshake.await.ok()?.inspect_err(log).ok()?, place)) }
                })
                // Each has a place, so one that is slow keeps no other waiting.
                .buffer_unordered(config.max_connections.max(1))
                .filter_map(future::ready)
                .map(move |(stream, place)| Opening::new(Either::Right(Box::new(stream)), place, limit))
                .right_stream()
        }
    };
    let plain = connections(listener, places, refused)
        .map(move |(stream, place)| Opening::new(Either::Left(stream), place, limit));
    stream::select(plain, encrypted).map(Ok)
}

fn connections(
    listener: TcpListener,
    places: Arc<Places>,
    refused: Counter,
) -> impl Stream<Item = (TcpStream, Arc<Place>)> {
    stream::unfold((listener, places, refused), move |state| async move {
        let (listener, places, refused) = &state;
        let connection = loop {
            match listener.accept().await {
                Ok((stream, client)) => match places.take(client.ip()) {
                    Some(place) => {
                        // Answers are small: waiting to fill a packet would only add delay.
                        let _ = stream.set_nodelay(true);
                        break (stream, place);
                    }
                    None => refused.increment(),
                },
                Err(error) => {
                    // Out of descriptors or a connection that died early: others must go on.
                    tracing::warn!(%error, "connection not accepted");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        };
        Some((connection, state))
    })
}

impl Connected for Opening<Connection> {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        match self.get_ref() {
            Either::Left(stream) => stream.connect_info(),
            Either::Right(stream) => stream.get_ref().0.connect_info(),
        }
    }
}
