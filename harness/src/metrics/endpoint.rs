//! Serves `/metrics`. It has a thread of its own, so that a scrape holds up neither a fault nor a measurement of clocks.

use std::convert::Infallible;
use std::future::ready;
use std::net::IpAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

use super::Metrics;
use super::exposition::CONTENT_TYPE;
use super::scrapers::Scrapers;
use crate::run::experiment::Usage;
use crate::ui::say;

/// Further connections wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 32;
/// A connection has one request. Prometheus waits twice as long by default, so its scrape survives a wait in that queue.
const CONNECTION_LIMIT: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: usize = 16 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Checks only the form. With `--on`, another machine reads the flag too, and may not know the name.
pub(crate) fn parse_address(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.to_owned()),
        _ => Err("want HOST:PORT, like 127.0.0.1:9464, or 0.0.0.0:9464 for every interface".to_owned()),
    }
}

/// It listens until it is dropped.
pub(crate) struct Endpoint {
    served: Arc<Served>,
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

struct Served {
    metrics: Metrics,
    scrapers: Mutex<Scrapers>,
}

impl Endpoint {
    pub(crate) fn open(address: &str) -> anyhow::Result<Self> {
        let listener = std::net::TcpListener::bind(address).map_err(|error| {
            Usage::new(format!(
                "--metrics: cannot listen on {address}: {error}; want a free port and an address of this machine"
            ))
        })?;
        listener.set_nonblocking(true)?;
        say(&format!("serving metrics at http://{}/metrics", listener.local_addr()?));
        let served = Arc::new(Served { metrics: Metrics::default(), scrapers: Mutex::default() });
        let stop = CancellationToken::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = {
            let _inside = runtime.enter();
            TcpListener::from_std(listener)?
        };
        let serving = stop.clone().run_until_cancelled_owned(serve(listener, Arc::clone(&served)));
        let thread = std::thread::Builder::new().name("metrics".to_owned());
        let thread = thread.spawn(move || _ = runtime.block_on(serving)).context("cannot serve --metrics")?;
        Ok(Self { served, stop, thread: Some(thread) })
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.served.metrics.clone()
    }

    /// Waits until every scraper has the last values or is overdue, or until `stop`.
    pub(crate) fn close(self, stop: &CancellationToken) {
        let ended = Instant::now();
        if let Some(left) = self.time_left(ended, stop) {
            let seconds = left.as_secs() + 1;
            say(&format!("waiting up to {seconds} s for a last scrape of the metrics; Ctrl-C ends that"));
        }
        while self.time_left(ended, stop).is_some() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// How long a scraper is still awaited that has not come since the run `ended`; `None` if none is.
    fn time_left(&self, ended: Instant, stop: &CancellationToken) -> Option<Duration> {
        if stop.is_cancelled() {
            return None;
        }
        self.served.scrapers.lock().awaited_until(ended).checked_duration_since(Instant::now())
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.stop.cancel();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            say("warning: the thread of --metrics has failed");
        }
    }
}

async fn serve(listener: TcpListener, served: Arc<Served>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, peer)) => {
                    connections.spawn(timeout(CONNECTION_LIMIT, answer(stream, peer.ip(), Arc::clone(&served))));
                }
                // The process may lack a free file for a while.
                Err(_) => sleep(POLL_INTERVAL).await,
            },
        }
    }
}

async fn answer(stream: TcpStream, peer: IpAddr, served: Arc<Served>) {
    let scrape = Mutex::new(None);
    let service = service_fn(|request: Request<Incoming>| {
        let (status, body) = match (request.uri().path(), request.method()) {
            ("/metrics", &Method::GET) => {
                let agent = request.headers().get(header::USER_AGENT).map(HeaderValue::as_bytes);
                *scrape.lock() = Some(((peer, xxh3_64(agent.unwrap_or_default())), Instant::now()));
                (StatusCode::OK, served.metrics.values().to_string())
            }
            ("/metrics", &Method::HEAD) => (StatusCode::OK, String::new()),
            ("/metrics", _) => (StatusCode::METHOD_NOT_ALLOWED, "want GET\n".to_owned()),
            _ => (StatusCode::NOT_FOUND, "the metrics are at /metrics\n".to_owned()),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        if status == StatusCode::METHOD_NOT_ALLOWED {
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
        }
        ready(Ok::<_, Infallible>(response))
    });
    let mut server = http1::Builder::new();
    server.keep_alive(false).half_close(true).max_buf_size(REQUEST_BYTES_MAX);
    let written = server.serve_connection(TokioIo::new(stream), service).await;
    // The program may end as soon as a scrape is noted, so the response must be out by then.
    if let (Ok(()), Some((scraper, at))) = (written, scrape.into_inner()) {
        served.scrapers.lock().note(scraper, at);
    }
}
