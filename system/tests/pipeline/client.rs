//! A small client, and services to drive with it.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client as Pool;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use queuebench_pipeline::config::{
    GatewayConfig, GrpcConfig, IngestConfig, ProcessorConfig, ServerConfig, Settings, UpstreamConfig,
};
use queuebench_pipeline::embedded::{self, Embedded};
use queuebench_pipeline::processor::{Parts, Processing, ProcessingError};
use queuebench_pipeline::wire::DataMessage;
use queuebench_queue::message::Message;
use queuebench_queue::{Memory, MemoryConfig};
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::common::{free_port, metric};

/// A step that waits for such a timeout misses the test's deadline.
const NEVER_MS: u64 = 2 * 1_000 * DEADLINE.as_secs();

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
    until("a dead letter", async || pipeline.processor.dead_letters().into_iter().next()).await.message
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
        until("processing", async || self.json(processor, "/stats").await["pool"]["ProcessedCount"] == count)
            .await;
    }
}

/// The settings here are the defaults, with timeouts that no test reaches. Tests of timeouts set their own.
pub(crate) fn settings() -> Settings {
    Settings {
        gateway: gateway_config(&nowhere(), &nowhere()),
        ingest: ingest_config(&nowhere()),
        grpc: grpc_config(&nowhere()),
        processor: processor_config(),
    }
}

pub(crate) fn server_config() -> ServerConfig {
    ServerConfig {
        header_timeout_ms: NEVER_MS,
        idle_timeout_ms: NEVER_MS,
        body_timeout_ms: NEVER_MS,
        write_timeout_ms: NEVER_MS,
        ..ServerConfig::loopback()
    }
}

pub(crate) fn upstream(url: &str) -> UpstreamConfig {
    UpstreamConfig { timeout_ms: NEVER_MS, connect_timeout_ms: NEVER_MS, ..UpstreamConfig::to(url) }
}

pub(crate) fn grpc_config(processor: &str) -> GrpcConfig {
    GrpcConfig {
        address: "127.0.0.1:0".parse().unwrap(),
        http: server_config(),
        processor: upstream(processor),
        ..GrpcConfig::default()
    }
}

pub(crate) async fn pipeline() -> Embedded {
    embedded::start(settings()).await.expect("a pipeline")
}

pub(crate) fn processor_config() -> ProcessorConfig {
    // That is the longest publish timeout that it accepts.
    ProcessorConfig { server: server_config(), publish_timeout_ms: 60_000, ..ProcessorConfig::default() }
}

pub(crate) fn ingest_config(processor: &str) -> IngestConfig {
    IngestConfig { server: server_config(), processor: upstream(processor), ..IngestConfig::default() }
}

pub(crate) fn gateway_config(ingest: &str, processor: &str) -> GatewayConfig {
    GatewayConfig {
        server: server_config(),
        ingest: upstream(ingest),
        processor: upstream(processor),
        ..GatewayConfig::default()
    }
}

/// A loopback URL at which nothing listens.
pub(crate) fn nowhere() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

/// The bytes of a `POST /ingest`. Each of the extra `headers` ends with CRLF.
pub(crate) fn raw_post(headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("POST /ingest HTTP/1.1\r\nhost: x\r\n{headers}content-length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// Connects and sends bytes as they are.
pub(crate) async fn send_raw(to: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(to).await.unwrap();
    // The server may close before it has read everything.
    let _ = stream.write_all(bytes).await;
    stream
}

/// Sends bytes as they are, and reads until the server ends the connection.
pub(crate) async fn raw(to: SocketAddr, bytes: &[u8]) -> String {
    read_to_end(&mut send_raw(to, bytes).await).await
}

pub(crate) async fn read_to_end(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut seen = Vec::new();
    // A reset ends the connection too. The bytes read before it stay in `seen`.
    let _ = in_time("the server ends the connection", stream.read_to_end(&mut seen)).await;
    String::from_utf8_lossy(&seen).into_owned()
}

/// The head of a response, or as much of it as came before the connection ended.
pub(crate) async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n")
        && let Ok(byte) = in_time("a response", stream.read_u8()).await
    {
        head.push(byte);
    }
    String::from_utf8_lossy(&head).into_owned()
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
