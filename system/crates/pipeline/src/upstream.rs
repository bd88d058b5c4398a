//! The client for an upstream service with one or more addresses. Each address has a circuit breaker, and uses a stream
//! if it supports one and plain HTTP otherwise.
//!
//! A call tries each address at most once, and moves to the next only if nothing was sent. Every wait ends by the
//! call's deadline. Concurrent calls share a connection attempt. The addresses may change at any time (`endpoint.rs`); a
//! call keeps those that it started with.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::admission::Permit;
use super::call_error::CallError;
use super::config::UpstreamConfig;
use super::context::RequestContext;
use super::stream::client::{StreamClient, connection_lost};
use super::stream::frame::AnswerFrame;
use queuebench_service::telemetry::metrics::Registry;

mod endpoint;
mod plain;
mod target;

use endpoint::Endpoint;
use plain::PlainClient;
pub(crate) use target::Target;
use target::Transport;

/// What the next service answered to a posted body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PostResponse {
    pub(crate) status: u16,
    pub(crate) retry_after_s: u16,
    pub(crate) body: Bytes,
}

/// A response, by the transport that carried it.
#[derive(Debug)]
pub(crate) enum UpstreamResponse {
    OverStream(PostResponse),
    Plain(Response<Bytes>),
}

/// The method, path and headers of a plain HTTP request.
pub(crate) type Head = (Method, PathAndQuery, HeaderMap);

/// A request's admission permit, shared with the call that may outlive it.
pub(crate) type SharedPermit = Arc<Permit>;

/// The client for one upstream service.
#[derive(Debug)]
pub(crate) struct Upstream {
    service: &'static str,
    endpoints: Vec<Arc<Endpoint>>,
    /// The addresses of all endpoints.
    targets: ArcSwap<Vec<Arc<Target>>>,
    next: AtomicUsize,
    has_responded: AtomicBool,
    plain: PlainClient,
    config: UpstreamConfig,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Upstream {
    /// Connects to nothing yet. `service` names it in the metrics.
    pub(crate) fn new(service: &'static str, config: &UpstreamConfig, registry: &Registry) -> Arc<Self> {
        let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
        let urls = config.url.split(',').map(str::trim);
        let endpoints: Vec<_> =
            urls.map(|url| Endpoint::new(service, url, config, registry, &tasks, &stop)).collect();
        let upstream = Arc::new(Self {
            service,
            targets: ArcSwap::from_pointee(
                endpoints.iter().flat_map(|endpoint| endpoint.targets()).collect(),
            ),
            endpoints,
            next: AtomicUsize::new(0),
            has_responded: AtomicBool::new(false),
            plain: PlainClient::new(config),
            config: config.clone(),
            tasks,
            stop,
        });
        if upstream.endpoints.iter().any(|endpoint| endpoint.is_name()) {
            let looking_up = look_up(Arc::downgrade(&upstream), config.resolve_interval());
            upstream.tasks.spawn(upstream.stop.clone().run_until_cancelled_owned(looking_up));
        }
        upstream
    }

    /// The fast path: returns an open stream whose breaker admits a call, without waiting. Addresses that it skips for
    /// lack of a stream are connected in the background.
    pub(crate) fn current_stream(&self) -> Option<(Arc<StreamClient>, Arc<Target>)> {
        let targets = self.targets.load();
        let found = self.rotation(&targets).find_map(|target| match target.current_stream() {
            Some(stream) => target.admit().is_ok().then(|| (stream, Arc::clone(target))),
            None => {
                // A single address is connected by the call that needs it.
                if targets.len() > 1 {
                    self.connect_in_background(target);
                }
                None
            }
        });
        if found.is_none() {
            // The slow path advances the rotation too. Two steps per call would starve one of two addresses.
            self.next.fetch_sub(1, Ordering::Relaxed);
        }
        found
    }

    fn connect_in_background(&self, target: &Arc<Target>) {
        if self.stop.is_cancelled() || !target.is_due() {
            return;
        }
        let (target, until) = (Arc::clone(target), self.deadline());
        self.tasks.spawn(async move { target.connect_without_call(until).await });
    }

    /// When a call that begins now must have ended.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.config.timeout()
    }

    /// Posts `body` over a stream, or to `path` in plain HTTP. On a stream, `permit` is held until the call ends, even
    /// if the caller cancels earlier.
    pub(crate) async fn post(
        &self,
        path: &'static str,
        context: &RequestContext,
        body: Bytes,
        permit: SharedPermit,
        deadline: Instant,
    ) -> Result<PostResponse, CallError> {
        let head = || {
            let mut headers = HeaderMap::new();
            context.write(&mut headers);
            (Method::POST, PathAndQuery::from_static(path), headers)
        };
        let answer = match self.send(Some(context), head, body, permit, deadline).await? {
            UpstreamResponse::OverStream(posted) => return Ok(posted),
            UpstreamResponse::Plain(answer) => answer,
        };
        let retry_after_s = answer
            .headers()
            .get(http::header::RETRY_AFTER)
            .and_then(|value| value.to_str().ok()?.parse().ok())
            .unwrap_or(0);
        Ok(PostResponse { status: answer.status().as_u16(), retry_after_s, body: answer.into_body() })
    }

    /// Sends `body` over a stream if `streamed` has a context and the service supports streams. Otherwise it sends a
    /// plain HTTP request with the head from `head`.
    pub(crate) async fn send(
        &self,
        streamed: Option<&RequestContext>,
        head: impl Fn() -> Head,
        body: Bytes,
        permit: SharedPermit,
        deadline: Instant,
    ) -> Result<UpstreamResponse, CallError> {
        if let Some(context) = streamed
            && let Some((stream, target)) = self.current_stream()
        {
            return send_over(&stream, target, context, body, permit, deadline).await;
        }
        let (targets, mut last) = (self.targets.load_full(), CallError::InvalidUrl);
        for target in self.rotation(&targets) {
            let (body, permit) = (body.clone(), Arc::clone(&permit));
            match self.send_to(target, streamed, &head, body, permit, deadline).await {
                Err(error) if error.is_unsent() => last = error,
                outcome => return outcome,
            }
        }
        Err(last)
    }

    async fn send_to(
        &self,
        target: &Arc<Target>,
        streamed: Option<&RequestContext>,
        head: impl Fn() -> Head,
        body: Bytes,
        permit: SharedPermit,
        deadline: Instant,
    ) -> Result<UpstreamResponse, CallError> {
        let cancelled = target.report_if_cancelled();
        let admitted = match streamed {
            None => target.admit().map(|()| None),
            Some(context) => {
                let transport = tokio::time::timeout_at(deadline, target.transport(deadline)).await;
                transport.unwrap_or(Err(CallError::TimedOut)).map(|transport| Some((transport, context)))
            }
        };
        if let Ok(Some((Transport::Stream(stream), context))) = admitted {
            cancelled.disarm();
            return send_over(&stream, Arc::clone(target), context, body, permit, deadline).await;
        }
        let request = admitted.and_then(|_| {
            let (method, path, headers) = head();
            target.request(method, &path, headers, body)
        });
        let answer = match request {
            Ok(request) => self.plain.send(request, deadline).await,
            Err(error) => Err(error),
        };
        cancelled.disarm();
        target.record(answer.as_ref().err());
        answer.map(UpstreamResponse::Plain)
    }

    /// A `GET` to every address at once.
    pub(crate) async fn get_all(
        &self,
        path: &'static str,
        limit: Duration,
    ) -> Vec<Result<(StatusCode, Bytes), CallError>> {
        let deadline = Instant::now() + limit;
        let targets = self.targets.load_full();
        join_all(targets.iter().map(|target| self.probe(target, path, deadline))).await
    }

    /// Succeeds if any address has ever responded to a health probe, with any status. Otherwise returns the last error.
    pub(crate) async fn has_ever_responded(&self, limit: Duration) -> Result<(), String> {
        if !self.has_responded.load(Ordering::Relaxed) {
            self.probe_any("/health", limit, |_| true).await?;
            self.has_responded.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Succeeds if any address is ready. Otherwise returns the last reason.
    pub(crate) async fn ready(&self, limit: Duration) -> Result<(), String> {
        self.probe_any("/ready", limit, |status| status == StatusCode::OK).await
    }

    /// Probes all addresses at once, until one responds with a status that `passes`.
    async fn probe_any(
        &self,
        path: &'static str,
        limit: Duration,
        passes: fn(StatusCode) -> bool,
    ) -> Result<(), String> {
        let (targets, deadline) = (self.targets.load_full(), Instant::now() + limit);
        let mut answers: FuturesUnordered<_> =
            targets.iter().map(|target| self.probe(target, path, deadline)).collect();
        let mut reason = String::new();
        while let Some(answer) = answers.next().await {
            reason = match answer {
                Ok((status, _)) if passes(status) => return Ok(()),
                Ok((status, _)) => format!("{} answered {status}", self.service),
                Err(error) => format!("{}: {error}", self.service),
            };
        }
        Err(reason)
    }

    /// Sends a `GET` that bypasses the breaker, so that it shows the service's actual state.
    async fn probe(
        &self,
        target: &Target,
        path: &'static str,
        deadline: Instant,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let path = PathAndQuery::from_static(path);
        let request = target.request(Method::GET, &path, HeaderMap::new(), Bytes::new())?;
        let answer = self.plain.send(request, deadline).await?;
        Ok((answer.status(), answer.into_body()))
    }

    /// Every address once, beginning with the one whose turn it is.
    fn rotation<'t>(&self, targets: &'t [Arc<Target>]) -> impl Iterator<Item = &'t Arc<Target>> + use<'t> {
        let start = self.next.fetch_add(1, Ordering::Relaxed);
        (0..targets.len()).map(move |offset| &targets[start.wrapping_add(offset) % targets.len()])
    }

    /// Closes the streams. Pending calls have until `deadline` to get their responses.
    pub(crate) async fn close(&self, deadline: Instant) {
        self.stop.cancel();
        self.tasks.close();
        // Remaining tasks end with the runtime, and each of their calls has its own timeout.
        let _ = tokio::time::timeout_at(deadline, self.tasks.wait()).await;
    }
}

/// Resolves the hosts periodically until the upstream is dropped.
async fn look_up(upstream: Weak<Upstream>, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(upstream) = upstream.upgrade() else { return };
        let changed = join_all(upstream.endpoints.iter().map(|endpoint| endpoint.look_up())).await;
        if changed.contains(&true) {
            let targets = upstream.endpoints.iter().flat_map(|endpoint| endpoint.targets()).collect();
            upstream.targets.store(Arc::new(targets));
        }
    }
}

/// Sends a body over a stream. Reports the outcome to the breaker and holds `permit` until then, even if the caller
/// cancels.
async fn send_over(
    stream: &StreamClient,
    target: Arc<Target>,
    context: &RequestContext,
    body: Bytes,
    permit: SharedPermit,
    deadline: Instant,
) -> Result<UpstreamResponse, CallError> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let callback = Box::new(move |answer: Result<AnswerFrame, CallError>| {
        target.record(answer.as_ref().err());
        drop(permit);
        // Fails only if the caller has gone.
        let _ = sender.send(answer);
    });
    // The closure drops the body once it is copied into the outbox, so a pending call holds no second copy.
    stream.call(context, move |into| into.extend_from_slice(&body), callback);
    let answer = tokio::time::timeout_at(deadline, receiver).await.map_err(|_| CallError::TimedOut)?;
    let AnswerFrame { status, retry_after_s, body, .. } = answer.map_err(|_| connection_lost())??;
    Ok(UpstreamResponse::OverStream(PostResponse { status, retry_after_s, body }))
}

/// A request ready to be sent.
pub(crate) type PlainRequest = Request<http_body_util::Full<Bytes>>;
