//! An HTTP server with limits on connections and idle time.
//!
//! Bounds: the connections of all ports that share [`Places`] (by default three quarters of the open-file limit, at
//! most `CONNECTIONS_MAX`), the time until the first request, and the idle time. Beyond the limit, a few more
//! connections are accepted and marked as crowded. On those, the service answers peers and probes and refuses
//! everything else. Any further connection evicts the oldest one that has sent no request, or is closed if there is
//! none.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{
    body::{Body, HttpBody as _},
    extract::Request,
    response::Response,
    serve::Listener as _,
};
use http::{HeaderValue, StatusCode, Version, header};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use crate::tls::{Remote, SecureListener, Stream};

/// Connections of clients, where the process may have as many files open.
const CONNECTIONS_MAX: usize = 10_000;
/// Connections that are accepted beyond the limit.
const CROWDED_MAX: usize = 64;
/// Concurrent handshakes on a dedicated peer port. Upgraded connections do not count.
const PEERS_CONNECTING_MAX: usize = 256;

/// Timeouts for inactive connections.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// Until the first request.
    pub first: Duration,
    /// Between requests; a connection may last up to twice as long. Clients keep idle connections for 90 s and must
    /// close first, or a request may race with the close.
    pub idle: Duration,
    /// Replaces both timeouts for connections beyond the limit.
    pub crowded: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        let [first, idle, crowded] = [30, 120, 5].map(Duration::from_secs);
        Self { first, idle, crowded }
    }
}

/// Connection slots, shared by ports.
#[derive(Clone, Debug)]
pub struct Places {
    regular: Arc<Semaphore>,
    crowded: Arc<Semaphore>,
    silent: Arc<Mutex<Silent>>,
}

/// A slot, and whether it is beyond the limit.
type Place = (OwnedSemaphorePermit, bool);

/// Connections without a request so far, the oldest first.
#[derive(Debug, Default)]
struct Silent {
    next: u64,
    places: BTreeMap<u64, (Place, CancellationToken)>,
}

/// The slot of one connection, held until it closes.
struct ConnectionSlot {
    number: u64,
    silent: Arc<Mutex<Silent>>,
    /// Holds the slot from the first request on.
    kept: Mutex<Option<Place>>,
    /// Cancelled when another connection takes the slot.
    lost: CancellationToken,
}

impl ConnectionSlot {
    /// Protects the slot from eviction.
    fn keep(&self) {
        let own = self.silent.lock().places.remove(&self.number);
        if let Some((place, _)) = own {
            *self.kept.lock() = Some(place);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.silent.lock().places.remove(&self.number);
    }
}

impl Places {
    pub fn new(connections: usize) -> Self {
        let places = |number: usize| Arc::new(Semaphore::new(number.min(Semaphore::MAX_PERMITS)));
        Self { regular: places(connections), crowded: places(CROWDED_MAX), silent: Arc::default() }
    }

    /// Sized by the open-file limit, with descriptors left for logs, snapshots and peers.
    pub fn for_this_process() -> Self {
        let files = getrlimit(Resource::Nofile).current;
        let files = files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
        Self::new((files / 4 * 3).min(CONNECTIONS_MAX))
    }

    /// Separate slots for a peer-only port, so that clients cannot use them up.
    pub fn for_peers() -> Self {
        Self::new(PEERS_CONNECTING_MAX)
    }

    /// Takes a slot, and returns whether it is beyond the limit.
    fn take(&self) -> Option<(ConnectionSlot, bool)> {
        let regular = self.regular.clone().try_acquire_owned().map(|place| (place, false));
        let free = regular.or_else(|_| self.crowded.clone().try_acquire_owned().map(|place| (place, true)));
        let mut silent = self.silent.lock();
        let place = free.ok().or_else(|| {
            let (_, (place, lost)) = silent.places.pop_first()?;
            lost.cancel();
            Some(place)
        })?;
        let (number, crowded, lost) = (silent.next, place.1, CancellationToken::new());
        silent.next += 1;
        silent.places.insert(number, (place, lost.clone()));
        drop(silent);
        Some((ConnectionSlot { number, silent: self.silent.clone(), kept: Mutex::default(), lost }, crowded))
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Guest {
    pub remote: Remote,
    /// Whether the connection arrived beyond the connection limit.
    pub crowded: bool,
}

/// Answers requests.
pub trait Service: Clone + Send + Sync + 'static {
    fn respond(&self, guest: Guest, request: Request) -> impl Future<Output = Response> + Send;
}

/// Serves `listener` until `stop`, then finishes the requests in flight. Dropping the future closes all connections
/// except upgraded ones.
pub async fn serve(
    mut listener: SecureListener,
    service: impl Service,
    places: Places,
    patience: Patience,
    stop: CancellationToken,
) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (io, remote) = tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let Some((slot, crowded)) = places.take() else {
            tracing::debug!(address = %remote.address, "too many connections, this one is closed");
            continue;
        };
        let (service, stop) = (service.clone(), stop.clone());
        connections.spawn(async move {
            let lost = slot.lost.clone();
            let requests = Requests { slot, begun: AtomicU64::new(0), in_flight: AtomicUsize::new(0) };
            tokio::select! {
                () = lost.cancelled() => tracing::debug!(address = %remote.address, "closed an idle connection to admit a new one"),
                () = serve_connection(io, Guest { remote, crowded }, service, patience, requests.into(), stop) => {}
            }
        });
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
    Ok(())
}

/// Requests on one connection.
struct Requests {
    slot: ConnectionSlot,
    begun: AtomicU64,
    in_flight: AtomicUsize,
}

struct InFlight(Arc<Requests>);

impl InFlight {
    fn new(requests: &Arc<Requests>) -> Self {
        if requests.begun.fetch_add(1, Ordering::Relaxed) == 0 {
            requests.slot.keep();
        }
        requests.in_flight.fetch_add(1, Ordering::Relaxed);
        Self(requests.clone())
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

async fn serve_connection(
    io: Box<dyn Stream>,
    guest: Guest,
    service: impl Service,
    patience: Patience,
    requests: Arc<Requests>,
    stop: CancellationToken,
) {
    let handler = service_fn(|request: http::Request<Incoming>| {
        let (service, in_flight) = (service.clone(), InFlight::new(&requests));
        async move {
            let version = request.version();
            let mut response = service.respond(guest, request.map(Body::new)).await;
            if guest.crowded
                && version < Version::HTTP_2
                && response.status() != StatusCode::SWITCHING_PROTOCOLS
            {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            if response.body().size_hint().exact().is_none() {
                // A streaming response stays in flight until its end.
                response = response.map(|body| {
                    Body::new(body.map_frame(move |frame| {
                        let _in_flight = &in_flight;
                        frame
                    }))
                });
            }
            Ok::<_, Infallible>(response)
        }
    });
    let builder = auto::Builder::new(TokioExecutor::new());
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(io), handler);
    tokio::pin!(connection);
    let (mut leaving, mut seen) = (false, 0);
    let mut limit = if guest.crowded { patience.crowded } else { patience.first };
    loop {
        tokio::select! {
            ended = connection.as_mut() => {
                if let Err(error) = ended {
                    tracing::debug!(%error, address = %guest.remote.address, "a connection ended with an error");
                }
                return;
            }
            () = stop.cancelled(), if !leaving => {
                connection.as_mut().graceful_shutdown();
                leaving = true;
            }
            // Check periodically, so that requests need no timer of their own.
            () = tokio::time::sleep(limit) => {
                let begun = requests.begun.load(Ordering::Relaxed);
                let idle = begun == seen && requests.in_flight.load(Ordering::Relaxed) == 0;
                if idle && leaving {
                    // The client has not even read its last response.
                    return;
                }
                if idle {
                    connection.as_mut().graceful_shutdown();
                    leaving = true;
                }
                seen = begun;
                limit = if guest.crowded { patience.crowded } else { patience.idle };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[derive(Clone)]
    struct Says;

    impl Service for Says {
        async fn respond(&self, guest: Guest, _request: Request) -> Response {
            Response::new(Body::from(if guest.crowded { "crowded" } else { "welcome" }))
        }
    }

    async fn start(connections: usize, patience: Patience) -> (std::net::SocketAddr, CancellationToken) {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (tcp.local_addr().unwrap(), CancellationToken::new());
        let places = Places::new(connections);
        tokio::spawn(serve(SecureListener::new(tcp, None), Says, places, patience, stop.clone()));
        (address, stop)
    }

    async fn ask(stream: &mut TcpStream) -> String {
        stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        while !answer.ends_with("welcome") && !answer.ends_with("crowded") {
            answer.push(char::from(stream.read_u8().await.unwrap()));
        }
        answer
    }

    #[tokio::test]
    async fn one_connection_too_many_is_told_so_and_closed() {
        let (address, _stop) = start(1, Patience::default()).await;
        let mut first = TcpStream::connect(address).await.unwrap();
        assert!(ask(&mut first).await.ends_with("welcome"));
        let mut second = TcpStream::connect(address).await.unwrap();
        assert!(ask(&mut second).await.ends_with("crowded"));
        assert_eq!(second.read(&mut [0]).await.unwrap(), 0, "it stays open");
        assert!(ask(&mut first).await.ends_with("welcome"));
    }

    #[tokio::test]
    async fn silent_connections_are_evicted_for_new_ones() {
        let (address, _stop) = start(2, Patience::default()).await;
        let mut first = TcpStream::connect(address).await.unwrap();
        assert!(ask(&mut first).await.ends_with("welcome"));
        let mut silent = Vec::new();
        for _ in 0..CROWDED_MAX * 3 {
            silent.push(TcpStream::connect(address).await.unwrap());
            let mut probe = TcpStream::connect(address).await.unwrap();
            ask(&mut probe).await;
        }
        assert!(ask(&mut first).await.ends_with("welcome"));
    }

    #[tokio::test]
    async fn silent_connections_time_out() {
        let short = Duration::from_millis(30);
        let patience = Patience { first: short, idle: short, crowded: short };
        let (address, _stop) = start(10, patience).await;
        // Nothing at all, half a head, and a request long ago.
        for said in ["", "GET / HT", "GET / HTTP/1.1\r\nhost: a\r\n\r\n"] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(said.as_bytes()).await.unwrap();
            // Reaches the end, or fails if the server closed with unread data.
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    }

    #[tokio::test]
    async fn stopping_ends_connections_without_a_request() {
        let (address, stop) = start(10, Patience::default()).await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        assert!(ask(&mut stream).await.ends_with("welcome"));
        stop.cancel();
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
}
