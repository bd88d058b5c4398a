//! One address of the next service: its breaker and its stream.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, HOST, HeaderValue, UPGRADE};
use http::uri::{Authority, PathAndQuery, Uri};
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{Empty, Full};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::{CallError, PlainRequest};
use crate::breaker::SharedBreaker;
use crate::config::{Resolver, UpstreamConfig};
use crate::stream;
use crate::stream::lane::Lane;
use queuebench_service::telemetry::metrics::Counter;

/// How long a service that took no stream is spoken to in plain HTTP before it is asked again.
const PLAIN_FOR: Duration = Duration::from_secs(5);
/// How long a service may take to say whether it takes a stream.
const HANDSHAKE: Duration = Duration::from_millis(500);
/// Pause between attempts to connect in the background.
const RETRY: Duration = Duration::from_millis(500);
/// How long a stream's peer may refuse to read.
const WRITE_LIMIT: Duration = Duration::from_secs(10);

/// How to reach it now.
#[derive(Clone, Debug)]
pub(super) enum Transport {
    Stream(Arc<Lane>),
    Plain,
}

/// What the URL says.
#[derive(Clone, Debug)]
pub(super) enum Base {
    Usable {
        authority: Authority,
        prefix: String,
    },
    /// Parses, but names no host to speak HTTP with.
    Unusable,
    Invalid,
}

/// One address.
#[derive(Debug)]
pub(crate) struct Target {
    base: Base,
    /// The one of its host's addresses that this is; `None`: whichever can be reached.
    address: Option<IpAddr>,
    breaker: SharedBreaker,
    link: Mutex<Option<(Transport, Instant)>>,
    connecting: tokio::sync::Mutex<Option<(Instant, CallError)>>,
    timeout: Duration,
    connect_timeout: Duration,
    always_plain: bool,
    /// When it was last connected in the background.
    last_try: Mutex<Option<Instant>>,
    resolver: Resolver,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// Its stream ends when no call needs it and it is no longer among the addresses.
    _in_use: DropGuard,
}

impl Target {
    /// `name` is for the log; `stop` must be its own.
    pub(super) fn new(
        name: String,
        base: Base,
        address: Option<IpAddr>,
        config: &UpstreamConfig,
        opened: Counter,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            base,
            address,
            breaker: SharedBreaker::new(name, config.breaker(), config.timeout(), opened),
            link: Mutex::new(None),
            connecting: tokio::sync::Mutex::new(None),
            timeout: config.timeout(),
            connect_timeout: config.connect_timeout(),
            always_plain: config.plain,
            last_try: Mutex::new(None),
            resolver: config.resolver.clone(),
            tasks,
            _in_use: stop.clone().drop_guard(),
            stop,
        }
    }

    pub(super) fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub(super) fn breaker_is_open(&self) -> bool {
        self.breaker.is_open()
    }

    /// Asks the breaker.
    pub(super) fn admit(&self) -> Result<(), CallError> {
        self.breaker.admit().map_err(CallError::BreakerOpen)
    }

    /// Tells the breaker how a call ended that was let through.
    pub(crate) fn record(&self, failure: Option<&CallError>) {
        match failure {
            None => self.breaker.answered(),
            // These say nothing of the service. An address that cannot be used is said to be so, however often it is
            // asked for.
            Some(
                CallError::BreakerOpen(_) | CallError::Busy | CallError::InvalidUrl | CallError::UnusableUrl,
            ) => {}
            Some(error) => self.breaker.failed(error),
        }
    }

    /// Watches a call until its outcome is [recorded](Watched::record); a caller that goes away before counts too.
    pub(super) fn watch(self: &Arc<Self>) -> Watched {
        Watched { target: Some(Arc::clone(self)), since: Instant::now() }
    }

    /// The stream, if it is open.
    pub(super) fn open_lane(&self) -> Option<Arc<Lane>> {
        match &*self.link.lock() {
            Some((Transport::Stream(lane), _)) if lane.is_open() => Some(Arc::clone(lane)),
            _ => None,
        }
    }

    /// Whether it is time for another attempt to connect in the background; at most one per pause.
    pub(super) fn is_due(&self) -> bool {
        if self.current().is_some() {
            return false;
        }
        let mut last = self.last_try.lock();
        let due = last.is_none_or(|at| at.elapsed() >= RETRY);
        if due {
            *last = Some(Instant::now());
        }
        due
    }

    /// The way to speak to it: the one there is, or a new one.
    pub(super) async fn link(&self, deadline: Instant) -> Result<Transport, CallError> {
        self.admit()?;
        if let Some(link) = self.current() {
            return Ok(link);
        }
        let asked = Instant::now();
        let mut last_failure = self.connecting.lock().await;
        if let Some(link) = self.current() {
            return Ok(link);
        }
        // A request that waited while an attempt failed shares that failure instead of repeating it.
        if let Some((at, error)) = &*last_failure
            && *at >= asked
        {
            return Err(error.clone());
        }
        match self.connect(deadline).await {
            Ok(link) => {
                *self.link.lock() = Some((link.clone(), Instant::now()));
                *last_failure = None;
                Ok(link)
            }
            Err(error) => {
                *last_failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    fn current(&self) -> Option<Transport> {
        if self.always_plain {
            return Some(Transport::Plain);
        }
        match &*self.link.lock() {
            Some((Transport::Stream(lane), _)) if lane.is_open() => Some(Transport::Stream(Arc::clone(lane))),
            Some((Transport::Plain, since)) if since.elapsed() < PLAIN_FOR => Some(Transport::Plain),
            _ => None,
        }
    }

    async fn connect(&self, deadline: Instant) -> Result<Transport, CallError> {
        let (authority, prefix) = self.usable()?;
        let until = deadline.min(Instant::now() + self.connect_timeout);
        let connecting = async { TcpStream::connect(&self.addresses(authority).await?[..]).await };
        let stream = tokio::time::timeout_at(until, connecting)
            .await
            .map_err(|_| CallError::Unreachable("no connection in time".into()))?
            .map_err(|error| CallError::Unreachable(error.to_string()))?;
        // Frames are written whole; waiting to fill a packet would only add delay.
        let _ = stream.set_nodelay(true);
        let until = deadline.min(Instant::now() + HANDSHAKE);
        match tokio::time::timeout_at(until, handshake(stream, authority, prefix)).await {
            Ok(Ok(Some(upgraded))) => {
                self.breaker.answered();
                let lane = Lane::new(self.timeout);
                let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
                let running = Arc::clone(&lane).run(reader, writer, WRITE_LIMIT, self.stop.clone());
                self.tasks.spawn(running);
                Ok(Transport::Stream(lane))
            }
            Ok(Ok(None)) => {
                self.breaker.answered();
                Ok(Transport::Plain)
            }
            // It hangs on a path that it does not know, or hangs altogether: whether it answers, a request will tell.
            Ok(Err(_)) | Err(_) => Ok(Transport::Plain),
        }
    }

    /// Where it may be reached, to be tried in turn.
    async fn addresses(&self, authority: &Authority) -> io::Result<Vec<SocketAddr>> {
        let host = self.base.host().unwrap_or_default();
        let addresses = match self.address.or_else(|| host.parse().ok()) {
            Some(address) => vec![address],
            None => self.resolver.resolve(host).await?,
        };
        let port = port(authority);
        Ok(addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect())
    }

    fn usable(&self) -> Result<(&Authority, &str), CallError> {
        match &self.base {
            Base::Usable { authority, prefix } => Ok((authority, prefix)),
            Base::Unusable => Err(CallError::UnusableUrl),
            Base::Invalid => Err(CallError::InvalidUrl),
        }
    }

    /// A request to `path` on it.
    pub(super) fn request(
        &self,
        method: Method,
        path: &PathAndQuery,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<PlainRequest, CallError> {
        let (authority, prefix) = self.usable()?;
        headers.remove(HOST);
        let reached_at = match self.address {
            None => authority.clone(),
            Some(address) => {
                if let Ok(host) = HeaderValue::from_str(authority.as_str()) {
                    headers.insert(HOST, host);
                }
                let address = SocketAddr::new(address, port(authority)).to_string();
                Authority::try_from(address).map_err(|_| CallError::UnusableUrl)?
            }
        };
        let uri = Uri::builder()
            .scheme("http")
            .authority(reached_at)
            .path_and_query(format!("{prefix}{path}"))
            .build()
            .map_err(|_| CallError::UnusableUrl)?;
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        Ok(request)
    }
}

/// One call whose fate the breaker is to hear.
#[derive(Debug)]
pub(super) struct Watched {
    target: Option<Arc<Target>>,
    since: Instant,
}

impl Watched {
    pub(super) fn record(mut self, failure: Option<&CallError>) {
        if let Some(target) = self.target.take() {
            target.record(failure);
        }
    }

    /// Somebody else records it.
    pub(super) fn hand_over(mut self) {
        self.target = None;
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        if let Some(target) = &self.target {
            target.breaker.abandoned(self.since.elapsed());
        }
    }
}

fn port(authority: &Authority) -> u16 {
    authority.port_u16().unwrap_or(80)
}

/// Asks for a stream; `None` when the service knows none.
async fn handshake(
    stream: TcpStream,
    authority: &Authority,
    prefix: &str,
) -> Result<Option<hyper::upgrade::Upgraded>, Box<dyn std::error::Error + Send + Sync>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::builder()
        .uri(format!("{prefix}{}", stream::PATH))
        .header(HOST, authority.as_str())
        .header(CONNECTION, HeaderValue::from_static("upgrade"))
        .header(UPGRADE, HeaderValue::from_static(stream::PROTOCOL))
        .body(Empty::<Bytes>::new())?;
    let connection = connection.with_upgrades();
    let asking = async {
        let answer = sender.send_request(request).await?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(None);
        }
        Ok(Some(hyper::upgrade::on(answer).await?))
    };
    tokio::pin!(asking, connection);
    // The connection ends by itself when it is upgraded, and the answer to `asking` follows from it.
    tokio::select! {
        asked = &mut asking => return asked,
        ended = &mut connection => ended?,
    }
    asking.await
}
