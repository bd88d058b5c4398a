//! Serves HTTP to many clients without running out of anything.
//!
//! Bounds: connections of all ports that share [`Places`] (by default three quarters of the files that the process
//! may have open, at most `CONNECTIONS_MAX`), time until the first request, and time without one. Beyond the bound
//! a few more connections are taken, and marked as crowded: their service answers peers and probes, and tells
//! all others that there is no room. What comes on top of these takes the place of the connection that has waited
//! longest without a request, and is closed if all have had one.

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
/// Connections beyond the bound that are still heard.
const CROWDED_MAX: usize = 64;
/// Peers that connect at once at a port of their own; once they have, they count no more.
const PEERS_CONNECTING_MAX: usize = 256;

/// How long connections may do nothing.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// Until the first request.
    pub first: Duration,
    /// Without a request; up to twice as long. Clients keep unused connections for 90 s, and must be the first to
    /// close one: else a request may meet the end of its connection.
    pub idle: Duration,
    /// The same beyond the bound.
    pub crowded: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        let [first, idle, crowded] = [30, 120, 5].map(Duration::from_secs);
        Self { first, idle, crowded }
    }
}

/// Room for connections, shared by ports.
#[derive(Clone, Debug)]
pub struct Places {
    regular: Arc<Semaphore>,
    crowded: Arc<Semaphore>,
    silent: Arc<Mutex<Silent>>,
}

/// A place, and whether it is one beyond the bound.
type Place = (OwnedSemaphorePermit, bool);

/// Connections without a request so far, the oldest first.
#[derive(Debug, Default)]
struct Silent {
    next: u64,
    places: BTreeMap<u64, (Place, CancellationToken)>,
}

/// The place of one connection, until that ends.
struct ConnectionSlot {
    number: u64,
    silent: Arc<Mutex<Silent>>,
    /// Once there was a request.
    kept: Mutex<Option<Place>>,
    /// The place was given to another connection.
    lost: CancellationToken,
}

impl ConnectionSlot {
    /// Nobody else gets the place from now on.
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

    /// As many as the process may have files open for, with some left for logs, snapshots and peers.
    pub fn for_this_process() -> Self {
        let files = getrlimit(Resource::Nofile).current;
        let files = files.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
        Self::new((files / 4 * 3).min(CONNECTIONS_MAX))
    }

    /// For a port that only peers use: clients must not take their places.
    pub fn for_peers() -> Self {
        Self::new(PEERS_CONNECTING_MAX)
    }

    /// A place, and whether it is one beyond the bound.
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

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub struct Guest {
    pub remote: Remote,
    /// Came when there was no room for clients any more.
    pub crowded: bool,
}

/// Answers requests.
pub trait Service: Clone + Send + Sync + 'static {
    fn respond(&self, guest: Guest, request: Request) -> impl Future<Output = Response> + Send;
}

/// Serves `listener` until `stop`, then finishes what is under way. Connections end with the future, too, other than
/// those that became something else.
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
            let requests = Requests { slot, begun: AtomicU64::new(0), in_work: AtomicUsize::new(0) };
            tokio::select! {
                () = lost.cancelled() => tracing::debug!(address = %remote.address, "a silent connection made room"),
                () = converse(io, Guest { remote, crowded }, service, patience, requests.into(), stop) => {}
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
    in_work: AtomicUsize,
}

struct InWork(Arc<Requests>);

impl InWork {
    fn new(requests: &Arc<Requests>) -> Self {
        if requests.begun.fetch_add(1, Ordering::Relaxed) == 0 {
            requests.slot.keep();
        }
        requests.in_work.fetch_add(1, Ordering::Relaxed);
        Self(requests.clone())
    }
}

impl Drop for InWork {
    fn drop(&mut self) {
        self.0.in_work.fetch_sub(1, Ordering::Relaxed);
    }
}

async fn converse(
    io: Box<dyn Stream>,
    guest: Guest,
    service: impl Service,
    patience: Patience,
    requests: Arc<Requests>,
    stop: CancellationToken,
) {
    let handler = service_fn(|request: http::Request<Incoming>| {
        let (service, in_work) = (service.clone(), InWork::new(&requests));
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
                // A stream is in work until its end.
                response = response.map(|body| {
                    Body::new(body.map_frame(move |frame| {
                        let _in_work = &in_work;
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
            // Looked at now and then, so that requests need no timer of their own.
            () = tokio::time::sleep(limit) => {
                let begun = requests.begun.load(Ordering::Relaxed);
                let idle = begun == seen && requests.in_work.load(Ordering::Relaxed) == 0;
                if idle && leaving {
                    // Not even its last answer was read.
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
    async fn connections_that_say_nothing_keep_nobody_out() {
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
    async fn connections_that_say_nothing_end() {
        let short = Duration::from_millis(30);
        let patience = Patience { first: short, idle: short, crowded: short };
        let (address, _stop) = start(10, patience).await;
        // Nothing at all, half a head, and a request long ago.
        for said in ["", "GET / HT", "GET / HTTP/1.1\r\nhost: a\r\n\r\n"] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(said.as_bytes()).await.unwrap();
            // Ends, or fails when what was said is not read any more.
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
