//! A small client, and services to drive with it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client as Pool;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use queuebench_pipeline::config::{
    GatewayConfig, IngestConfig, ProcessorConfig, ServerConfig, Settings, UpstreamConfig,
};
use queuebench_pipeline::embedded::{self, Embedded};
use queuebench_pipeline::processor::{Parts, Processing, ProcessingError};
use queuebench_pipeline::wire::DataMessage;
use queuebench_queue::message::Message;
use queuebench_queue::{Memory, MemoryConfig};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::common::{listen, metric};

/// Makes a dead letter of every message, which shows what was in the queue.
pub(crate) struct Refuse;

impl Processing for Refuse {
    async fn process(&self, _: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        Err(ProcessingError::Fatal("shown to the test as a dead letter".into()))
    }
}

/// A pipeline that dead-letters every message.
pub(crate) async fn refusing_pipeline() -> Embedded {
    let queue = Memory::open(MemoryConfig::default()).unwrap();
    let parts = Parts { queue, processing: Refuse, dead_letters: None, results: None };
    embedded::start_with(settings(), parts).await.expect("a pipeline")
}

/// Waits for the first message that a [`refusing_pipeline`] has taken from its queue.
pub(crate) async fn first_dead_letter(pipeline: &Embedded) -> Message {
    let letters = async || pipeline.processor.dead_letters();
    eventually("a dead letter", letters, |letters| !letters.is_empty()).await.remove(0).message
}

/// A response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl TestResponse {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub(crate) fn message_id(&self) -> String {
        self.json()["messageId"].as_str().unwrap().to_owned()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map(|value| value.to_str().unwrap()).unwrap_or_default()
    }

    /// Asserts the plain-text error format: text, a newline, `nosniff`.
    pub(crate) fn assert_plain(&self, status: u16, message: &str) {
        assert_eq!(self.status.as_u16(), status, "{self:?}");
        assert_eq!(self.body, format!("{message}\n"));
        assert_eq!(self.header("content-type"), "text/plain; charset=utf-8");
        assert_eq!(self.header("x-content-type-options"), "nosniff");
    }
}

/// A pooled HTTP client.
#[derive(Clone)]
pub(crate) struct Http(Pool<HttpConnector, Full<Bytes>>);

impl Http {
    pub(crate) fn new() -> Self {
        Self(Pool::builder(TokioExecutor::new()).build_http())
    }

    /// Fails if there is no complete response.
    pub(crate) async fn try_send(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<TestResponse, tower::BoxError> {
        let (head, body) = self.0.request(request).await?.into_parts();
        let body = String::from_utf8(body.collect().await?.to_bytes().into()).expect("UTF-8");
        Ok(TestResponse { status: head.status, headers: head.headers, body })
    }

    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> TestResponse {
        self.try_send(request).await.expect("a response")
    }

    /// Posts to `/ingest` with extra headers.
    pub(crate) async fn ingest(&self, to: SocketAddr, headers: &[(&str, &str)], body: &str) -> TestResponse {
        let mut request = Request::post(format!("http://{to}/ingest"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.send(request.body(body.to_owned().into()).unwrap()).await
    }

    pub(crate) async fn request(
        &self,
        method: Method,
        to: SocketAddr,
        path: &str,
        body: &str,
    ) -> TestResponse {
        let request = Request::builder().method(method).uri(format!("http://{to}{path}"));
        self.send(request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap()).await
    }

    pub(crate) async fn get(&self, to: SocketAddr, path: &str) -> TestResponse {
        self.request(Method::GET, to, path, "").await
    }

    pub(crate) async fn post(&self, to: SocketAddr, path: &str, body: &str) -> TestResponse {
        self.request(Method::POST, to, path, body).await
    }

    pub(crate) async fn json(&self, to: SocketAddr, path: &str) -> serde_json::Value {
        let answer = self.get(to, path).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        assert_eq!(answer.header("content-type"), "application/json");
        answer.json()
    }

    /// One series of `/metrics`, if it is exposed.
    pub(crate) async fn metric(&self, of: SocketAddr, series: &str) -> Option<f64> {
        metric(&self.get(of, "/metrics").await.body, series)
    }

    /// Waits until a processor has processed exactly `count` messages.
    pub(crate) async fn until_processed(&self, processor: SocketAddr, count: u64) {
        let stats = || self.json(processor, "/stats");
        eventually("processing", stats, |stats| stats["pool"]["ProcessedCount"] == count).await;
    }
}

/// Polls until `check` passes or 30 s have elapsed. Pauses between polls to leave CPU time to the services.
pub(crate) async fn eventually<T, F: Future<Output = T>>(
    what: &str,
    ask: impl Fn() -> F,
    check: impl Fn(&T) -> bool,
) -> T
where
    T: std::fmt::Debug,
{
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        let seen = ask().await;
        if check(&seen) {
            return seen;
        }
        assert!(Instant::now() < until, "timed out waiting for {what}: {seen:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The defaults, with deadlines long enough for a busy machine. Tests of deadlines set their own.
pub(crate) fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.gateway.ingest.timeout_ms = 30_000;
    settings.gateway.processor.timeout_ms = 30_000;
    settings.ingest.processor.timeout_ms = 25_000;
    settings.grpc.processor.timeout_ms = 25_000;
    settings.processor.publish_timeout_ms = 20_000;
    settings
}

pub(crate) async fn pipeline() -> Embedded {
    embedded::start(settings()).await.expect("a pipeline")
}

pub(crate) fn processor_config() -> ProcessorConfig {
    ProcessorConfig { server: ServerConfig::loopback(), ..ProcessorConfig::default() }
}

pub(crate) fn ingest_config(processor: &str) -> IngestConfig {
    IngestConfig {
        server: ServerConfig::loopback(),
        processor: UpstreamConfig { timeout_ms: 2_500, ..UpstreamConfig::to(processor) },
        ..IngestConfig::default()
    }
}

pub(crate) fn gateway_config(ingest: &str, processor: &str) -> GatewayConfig {
    GatewayConfig {
        server: ServerConfig::loopback(),
        ingest: UpstreamConfig::to(ingest),
        processor: UpstreamConfig::to(processor),
        ..GatewayConfig::default()
    }
}

/// A loopback URL at which nothing listens.
pub(crate) async fn nowhere() -> String {
    listen().await.1
}

/// The bytes of a `POST /ingest`. Each of the extra `headers` ends with CRLF.
pub(crate) fn raw_post(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("POST /ingest HTTP/1.1\r\nhost: x\r\n{headers}content-length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// Sends bytes as they are and reads until the server ends the connection or `limit` has passed.
pub(crate) async fn raw(to: SocketAddr, bytes: &[u8], limit: Duration) -> (String, bool) {
    let mut stream = TcpStream::connect(to).await.unwrap();
    // The server may close before it has read everything.
    let _ = stream.write_all(bytes).await;
    read_to_end(&mut stream, limit).await
}

pub(crate) async fn read_to_end(stream: &mut TcpStream, limit: Duration) -> (String, bool) {
    let mut seen = Vec::new();
    // A reset ends the connection too. The bytes read before it, or before the timeout, stay in `seen`.
    let ended = tokio::time::timeout(limit, stream.read_to_end(&mut seen)).await.is_ok();
    (String::from_utf8_lossy(&seen).into_owned(), ended)
}

/// One connection that is used until it ends.
pub(crate) struct Client {
    sender: hyper::client::conn::http1::SendRequest<Full<Bytes>>,
}

impl Client {
    pub(crate) async fn connect(to: SocketAddr) -> Self {
        let stream = TcpStream::connect(to).await.unwrap();
        let io = hyper_util::rt::TokioIo::new(stream);
        let (sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        Self { sender }
    }

    /// `None` once the server has ended the connection.
    pub(crate) async fn post(&mut self, path: &str, body: &str) -> Option<(u16, String)> {
        let request = Request::post(path).header("host", "test");
        let request = request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap();
        self.sender.ready().await.ok()?;
        let answer = self.sender.send_request(request).await.ok()?;
        let status = answer.status().as_u16();
        let body = answer.into_body().collect().await.ok()?.to_bytes();
        Some((status, String::from_utf8(body.into()).unwrap()))
    }
}
