//! The processor's HTTP side.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::depth::{DepthCache, NoDepth};
use super::enqueuer::{Callback, EnqueueError, Enqueuer};
use super::feed::{self, Feed};
use super::pool::Pool;
use super::processing::{Processing, ResultSink};
use super::redundant::Redundant;
use super::{Parts, StartError, message, stats};
use crate::admission::Admission;
use crate::breaker::{BreakerConfig, SharedBreaker};
use crate::config::ProcessorConfig;
use crate::context::RequestContext;
use crate::http::abandoned::{self, Abandoned};
use crate::http::body::{self, BodyError};
use crate::http::listener::{self, HttpApi, Lifecycle};
use crate::http::metrics::{RequestMetrics, UNMATCHED};
use crate::http::respond::{self, HttpResponse, Reply, X_REQUEST_ID};
use crate::http::service_metrics;
use crate::span::TraceSpan;
use crate::stream;
use crate::stream::frame::RequestFrame;
use crate::stream::server::{ResponseSender, StreamLimits, StreamService};
use queuebench_queue::Queue;
use queuebench_queue::message::Message;
use queuebench_service::telemetry::metrics::{Counter, Registry};

const ROUTE: &str = "/enqueue";
/// How often overdue messages are answered.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// How often the queue depth is polled.
const DEPTH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a queue may take to close when the service over it could not be started.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// One processor, whatever its queue.
pub(super) struct Inner<Q: Queue> {
    pub(super) queue: Arc<Q>,
    pub(super) pool: Pool,
    pub(super) lifecycle: Lifecycle,
    /// Ends the task that answers overdue messages.
    pub(super) background: CancellationToken,
    pub(super) enqueuer: Enqueuer<Q::Publisher>,
    pub(super) config: ProcessorConfig,
    feed: Option<Arc<Feed>>,
    pub(super) depth: Arc<DepthCache>,
    admission: Arc<Admission>,
    registry: Arc<Registry>,
    http: RequestMetrics,
    full: Counter,
    overloaded: Counter,
}

impl<Q: Queue> Inner<Q> {
    pub(super) async fn start<P: Processing>(
        config: ProcessorConfig,
        parts: Parts<Q, P>,
    ) -> Result<(SocketAddr, Arc<Self>), StartError> {
        let (registry, http) = service_metrics();
        let Parts { queue, processing, dead_letters, results } = parts;
        let queue = Arc::new(queue);
        let (feed, results) = if config.result_feed {
            let feed = Arc::new(Feed::new(results));
            (Some(Arc::clone(&feed)), Some(feed as Arc<dyn ResultSink>))
        } else {
            (None, results)
        };
        let parts = Parts { queue: (), processing, dead_letters, results };
        let opened = async {
            let breaker = queue_breaker(queue.backend(), config.publish_timeout(), &registry);
            let enqueuer = Enqueuer::open(&*queue, config.publish_timeout(), breaker).await?;
            Ok((enqueuer, Pool::start(&config, &queue, parts, &registry).await?))
        };
        let (enqueuer, pool) = match opened.await {
            Ok(opened) => opened,
            Err(error) => {
                close_after_failed_start(&*queue).await;
                return Err(StartError::Queue(error));
            }
        };
        let refused =
            |reason| registry.counter("processor_refused_total", "Messages refused.", &[("reason", reason)]);
        let inner = Arc::new(Self {
            pool,
            enqueuer,
            lifecycle: Lifecycle::default(),
            background: CancellationToken::new(),
            depth: Arc::default(),
            admission: Admission::new(&config.server, &registry),
            http,
            full: refused("queue_full"),
            overloaded: refused("overloaded"),
            registry,
            queue,
            feed,
            config,
        });
        inner.register_gauges();
        let server = &inner.config.server;
        let address = match listener::listen(server, None, &inner, &inner.registry, &inner.lifecycle).await {
            Ok(address) => address,
            Err(source) => {
                inner.pool.stop(Instant::now() + CLOSE_TIMEOUT).await;
                close_after_failed_start(&*inner.queue).await;
                return Err(StartError::Listen { address: server.address(), source });
            }
        };
        inner.lifecycle.tasks.spawn(answer_overdue(Arc::clone(&inner)));
        inner.lifecycle.tasks.spawn(watch_depth(Arc::clone(&inner)));
        Ok((address, inner))
    }

    #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
    fn register_gauges(&self) {
        let registry = &self.registry;

        let workers = self.config.workers as f64;
        registry.gauge_fn("processor_worker_pool_size", "Workers configured.", &[], move || Some(workers));
        for name in ["processor_queue_size", "queue_size", "queue_current_size"] {
            let depth = Arc::clone(&self.depth);

            registry.gauge_fn(
                name,
                "Messages not yet processed, as the queue counts them.",
                &[],
                move || depth.get().map(|depth| depth as f64),
            );
        }
        let queue = Arc::clone(&self.queue);

        registry.counter_fn(
            "queue_partial_total",
            "Messages that only some of a composite's queues have.",
            &[],
            move || {
                let counted = queue.statistics();
                (!counted.children.is_empty()).then_some(counted.partial as f64)
            },
        );
        let capacity = self.queue.statistics().capacity;

        registry.gauge_fn("queue_capacity", "Queue capacity in messages, if bounded.", &[], move || {
            capacity.map(|capacity| capacity as f64)
        });
    }

    async fn post(
        &self,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        started: Instant,
    ) -> HttpResponse {
        let mut context = RequestContext::of_headers(request.headers());
        let span = TraceSpan::of_request("processor", &Method::POST, ROUTE, &mut context);
        let gone = Abandoned::new(|| {
            self.http.record(&Method::POST, ROUTE, abandoned::status(), started.elapsed());
        });
        let mut answer = self.enqueue(request, client, &context).await.unwrap_or_else(BodyError::answer);
        gone.disarm();
        span.answered(answer.status());
        answer.headers_mut().insert(X_REQUEST_ID, context.request_id_header());
        answer
    }

    async fn enqueue(
        &self,
        request: Request<&mut Incoming>,
        client: SocketAddr,
        context: &RequestContext,
    ) -> Result<HttpResponse, BodyError> {
        let Some(mut permit) = self.admission.admit(0) else {
            self.overloaded.increment();
            return Err(BodyError::Overloaded);
        };
        let (limit, timeout) = (self.max_message_bytes(), self.config.server.body_timeout());
        let body = body::read(request.into_body(), client.ip(), limit, timeout, &mut permit).await?;
        let reply = match self.read(&body, context) {
            Some(message) => self.reply_for(&self.enqueuer.enqueue(message).await),
            None => Reply::invalid(),
        };
        Ok(reply.into_http())
    }

    /// The size limit of a message, over plain HTTP and over a stream. The gRPC server accepts four times as much as
    /// the gateway, base64 adds a third, and the sender adds an id and a timestamp.
    fn max_message_bytes(&self) -> usize {
        self.config.server.max_body_bytes.saturating_mul(8)
    }

    fn read(&self, body: &[u8], context: &RequestContext) -> Option<Message> {
        message::of_body(body, context).inspect_err(|error| tracing::debug!(%error, "refused")).ok()
    }

    fn reply_for(&self, result: &Result<(), EnqueueError>) -> Reply {
        match result {
            Ok(()) => Reply::new(StatusCode::ACCEPTED, ""),
            Err(EnqueueError::Full) => {
                self.full.increment();
                Reply::unavailable("Queue is full\n", 1)
            }
            Err(EnqueueError::TooLarge { limit }) => {
                let limit = limit.or_else(|| self.composite()?.size_limit());
                limit.map_or_else(Reply::too_large, too_large_for_queue)
            }
            Err(error) => {
                tracing::debug!(%error, "cannot enqueue the message");
                let body = "Failed to enqueue message\n".into();
                let retry_after_s = u16::from(error.can_be_sent_again());
                Reply { status: StatusCode::INTERNAL_SERVER_ERROR, retry_after_s, body }
            }
        }
    }

    fn composite(&self) -> Option<&Redundant> {
        (&*self.queue as &dyn Any).downcast_ref()
    }

    async fn ready(&self) -> Result<(), String> {
        if self.lifecycle.drain.is_cancelled() {
            return Err("draining".into());
        }
        if let Some(refusal) = self.composite().and_then(Redundant::refusal) {
            return Err(refusal);
        }
        self.depth.refresh(&*self.queue).await.map(|_| ()).map_err(|error| error.reason)
    }

    async fn stats(&self) -> String {
        let depth = self.depth.refresh(&*self.queue).await;
        let (backend, counted) = (self.queue.backend(), self.queue.statistics());
        stats::body(backend, &counted, depth, &self.pool.counters, self.config.workers)
    }
}

/// The queue's limit covers the encoded message, so the client is also told how much data that is.
fn too_large_for_queue(limit: usize) -> Reply {
    /// For the id, the time and the headers.
    const ENVELOPE_BYTES: usize = 512;
    let data = limit.saturating_sub(ENVELOPE_BYTES) / 4 * 3;
    let body = format!(
        "Request body too large: the queue takes {limit} bytes a message. Data travels in base64, so about {data} \
         bytes of it fit, less the source and the metadata.\n"
    );
    Reply { body: body.into(), ..Reply::too_large() }
}

/// A circuit breaker that refuses messages while the queue acknowledges none, so that clients fail fast.
fn queue_breaker(backend: &str, timeout: Duration, registry: &Registry) -> SharedBreaker {
    let config = BreakerConfig { failures: 5, cool_down: Duration::from_millis(500) };
    let opened = registry.counter("queue_breaker_opened_total", "Times the queue's breaker opened.", &[]);
    SharedBreaker::new(format!("queue {backend}"), config, timeout, opened)
}

async fn close_after_failed_start<Q: Queue>(queue: &Q) {
    if let Err(error) = queue.close(CLOSE_TIMEOUT).await {
        tracing::warn!(%error, "cannot close the queue after a failed start");
    }
}

async fn answer_overdue<Q: Queue>(inner: Arc<Inner<Q>>) {
    let mut ticks = tokio::time::interval(EXPIRY_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            // Keep running while requests drain, because this task fails the overdue ones.
            () = inner.lifecycle.drain.cancelled(), if inner.admission.in_flight() == 0 => return,
            () = inner.background.cancelled() => return,
            _ = ticks.tick() => inner.enqueuer.expire(),
        }
    }
}

async fn watch_depth<Q: Queue>(inner: Arc<Inner<Q>>) {
    let mut ticks = tokio::time::interval(DEPTH_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let queue = inner.queue.backend();
    let watching = async {
        let mut lost: Option<Instant> = None;
        loop {
            ticks.tick().await;
            match (inner.depth.refresh(&*inner.queue).await, lost) {
                (Err(NoDepth { reason, .. }), None) => {
                    lost = Some(Instant::now());
                    tracing::warn!(queue, reason, "the queue is lost: it does not answer");
                }
                (Ok(_), Some(since)) => {
                    lost = None;
                    tracing::info!(queue, after = ?since.elapsed(), "the queue is found again");
                }
                _ => {}
            }
        }
    };
    tokio::select! {
        () = inner.lifecycle.drain.cancelled() => {}
        () = watching => {}
    }
}

impl<Q: Queue> HttpApi for Inner<Q> {
    async fn respond(self: Arc<Self>, request: Request<&mut Incoming>, client: SocketAddr) -> HttpResponse {
        let started = Instant::now();
        let method = request.method().clone();
        let (route, answer) = match request.uri().path() {
            ROUTE if method == Method::POST => (ROUTE, self.post(request, client, started).await),
            ROUTE => (ROUTE, respond::method_not_allowed()),
            "/health" => ("/health", respond::healthy()),
            "/ready" => ("/ready", respond::readiness(self.ready().await)),
            "/stats" => ("/stats", respond::json(StatusCode::OK, self.stats().await)),
            "/metrics" => ("/metrics", respond::metrics(self.registry.render())),
            "/dead-letters" => {
                ("/dead-letters", respond::json(StatusCode::OK, self.pool.dead_letters.listing()))
            }
            stream::PATH => {
                let limits = StreamLimits::from_server(&self.config.server, self.max_message_bytes());
                (stream::PATH, stream::server::upgrade(request, Arc::clone(&self), limits, &self.lifecycle))
            }
            feed::PATH => match &self.feed {
                Some(feed) => (feed::PATH, feed.listen(request, &self.lifecycle)),
                None => (UNMATCHED, respond::not_found()),
            },
            _ => (UNMATCHED, respond::not_found()),
        };
        self.http.record(&method, route, answer.status(), started.elapsed());
        answer
    }
}

impl<Q: Queue> StreamService for Inner<Q> {
    fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    async fn take(self: &Arc<Self>, requests: &mut Vec<RequestFrame>, answers: &ResponseSender) {
        let started = Instant::now();
        let finish = move |inner: &Self, answers: &ResponseSender, id, response: &Reply| {
            inner.http.record(&Method::POST, ROUTE, response.status, started.elapsed());
            answers.send(id, response);
        };
        let messages = requests.drain(..).filter_map(|mut request| {
            let id = request.id;
            let Some(permit) = self.admission.admit(request.body.len()) else {
                self.overloaded.increment();
                finish(self, answers, id, &Reply::overloaded());
                return None;
            };
            let span = TraceSpan::of_request("processor", &Method::POST, ROUTE, &mut request.context);
            let Some(message) = self.read(&request.body, &request.context) else {
                let response = Reply::invalid();
                finish(self, answers, id, &response);
                span.answered(response.status);
                return None;
            };
            let (inner, answers) = (Arc::clone(self), answers.clone());
            let callback: Callback = Box::new(move |result| {
                let response = inner.reply_for(&result);
                finish(&inner, &answers, id, &response);
                span.answered(response.status);
                drop(permit);
            });
            Some((message, callback))
        });
        self.enqueuer.enqueue_all(messages).await;
    }
}
