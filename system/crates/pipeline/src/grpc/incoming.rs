//! Accepts connections on the gRPC ports. Both ports share one connection limit, and each client must send the HTTP/2
//! preface in time.

use std::io;
use std::sync::Arc;

use futures_util::future;
use futures_util::stream::{self, Stream, StreamExt as _};
use tokio::net::TcpListener;

use crate::config::ServerConfig;
use crate::http::listener;
use queuebench_service::server::{Accepted, ConnectionLimits, ConnectionSlots, Socket};
use queuebench_service::telemetry::metrics::Registry;

/// The connections of both listeners. One that exceeds the limits of `config` is closed at once.
pub(super) fn accept(
    plain: TcpListener,
    tls: Option<(TcpListener, Arc<rustls::ServerConfig>)>,
    config: &ServerConfig,
    registry: &Registry,
) -> impl Stream<Item = io::Result<Socket>> + use<> {
    let refused = registry.counter("grpc_connections_refused_total", "Connections refused at a limit.", &[]);
    let slots = ConnectionSlots::new(ConnectionLimits { refused: Some(refused), ..listener::limits(config) });
    let counted = Arc::clone(&slots);
    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    registry.gauge_fn("grpc_connections", "Connections open.", &[], move || Some(counted.taken() as f64));
    let encrypted = tls.map(|(tcp, tls)| sockets(tcp, Some(tls), Arc::clone(&slots), config));
    stream::select(sockets(plain, None, slots, config), stream::iter(encrypted).flatten()).map(Ok)
}

fn sockets(
    tcp: TcpListener,
    tls: Option<Arc<rustls::ServerConfig>>,
    slots: Arc<ConnectionSlots>,
    config: &ServerConfig,
) -> impl Stream<Item = Socket> + use<> {
    let mut settings = listener::settings(config, tls);
    settings.http2 = true;
    settings.timeouts.write = None;
    let settings = Arc::new(settings);
    stream::unfold((tcp, slots), |(tcp, slots)| async { Some((slots.accept(&tcp).await, (tcp, slots))) })
        .map(move |Accepted { tcp, slot, .. }| {
            let settings = Arc::clone(&settings);
            async move { Socket::open(tcp, slot, &settings).await }
        })
        // The slots limit the handshakes, so that a slow one delays no other.
        .buffer_unordered(usize::MAX)
        .filter_map(future::ready)
}
