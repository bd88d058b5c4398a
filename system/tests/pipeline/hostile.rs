//! Requests that hurt other servers. Each is refused in bounded time and memory while others are served.

use std::time::{Duration, Instant};

use queuebench_pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_pipeline::embedded::{self, Embedded};
use queuebench_pipeline::processor;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::client::{
    Client, Http, eventually, pipeline, processor_config, raw, raw_post, read_to_end, settings,
};
use crate::tls::TlsEdge;

const LIMIT: Duration = Duration::from_secs(8);

async fn with_short_timeouts() -> Embedded {
    let mut settings = settings();
    for server in [&mut settings.gateway.server, &mut settings.ingest.server, &mut settings.processor.server]
    {
        server.header_timeout_ms = 600;
        server.body_timeout_ms = 600;
        server.write_timeout_ms = 600;
    }
    embedded::start(settings).await.unwrap()
}

/// A chunked request of more than a megabyte, without its last chunk.
pub(crate) fn endless_body() -> Vec<u8> {
    let head = b"POST /ingest HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n";
    let chunk = [&b"8000\r\n"[..], &[b'x'; 0x8000], b"\r\n"].concat();
    [&head[..], &chunk.repeat(40)].concat()
}

/// A request with one very long header, and one with too many headers.
pub(crate) fn oversized_heads() -> [Vec<u8>; 2] {
    let long = format!("x-long: {}\r\n", "y".repeat(200_000));
    let many = (0..1_000).map(|index| format!("x-{index}: 1\r\n")).collect();
    [long, many].map(|headers| format!("GET /health HTTP/1.1\r\nhost: x\r\n{headers}\r\n").into_bytes())
}

async fn serves_others(pipeline: &Embedded) {
    let answer = Http::new().post(pipeline.address(), "/ingest", "{}").await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test]
async fn a_body_over_the_limit_is_413_with_any_framing() {
    let pipeline = with_short_timeouts().await;
    for to in [pipeline.address(), pipeline.ingest.address()] {
        let declared =
            format!("POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n", (1 << 20) + 1);
        let (answer, ended) = raw(to, declared.as_bytes(), LIMIT).await;
        assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
        assert!(ended, "the connection ends, since the body may still come");

        let mut endless = endless_body();
        endless.extend_from_slice(b"0\r\n\r\n");
        assert!(after_all_is_sent(to, &endless).await.starts_with("HTTP/1.1 413"));
    }
    // Without the short limits of the others: this one is to be accepted.
    let patient = self::pipeline().await;
    let (at_limit, http) = (format!(r#"{{"data":"{}"}}"#, "x".repeat((1 << 20) - 11)), Http::new());
    assert_eq!(at_limit.len(), 1 << 20);
    assert_eq!(http.post(patient.address(), "/ingest", &at_limit).await.status, 200);
    serves_others(&pipeline).await;
}

/// Writes the whole request before reading, and returns the response.
async fn after_all_is_sent(to: std::net::SocketAddr, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(request).await.expect("the server reads all");
    let (answer, _) = read_to_end(&mut stream, Duration::from_millis(500)).await;
    answer
}

#[tokio::test]
async fn a_large_unread_body_does_not_lose_the_response() {
    let pipeline = pipeline().await;
    // More than the buffers of a connection hold.
    let body = vec![b'x'; 12 << 20];
    for (method_and_path, expect, status) in [
        ("POST /ingest", "", 413),
        ("POST /nowhere", "", 404),
        ("PUT /ingest", "", 405),
        ("PUT /ingest", "expect: 100-continue\r\n", 405),
        ("POST /health", "", 200),
    ] {
        let head = format!(
            "{method_and_path} HTTP/1.1\r\nhost: x\r\n{expect}content-length: {}\r\n\r\n",
            body.len()
        );
        let answer = after_all_is_sent(pipeline.ingest.address(), &[head.as_bytes(), &body].concat()).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{method_and_path}: {answer}");
        let closes = status == 413 || !expect.is_empty();
        assert_eq!(answer.contains("connection: close"), closes, "{method_and_path}: {answer}");
    }
}

#[tokio::test]
async fn heads_over_the_limit_are_431() {
    let pipeline = with_short_timeouts().await;
    for head in oversized_heads() {
        let (answer, ended) = raw(pipeline.address(), &head, LIMIT).await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");
        assert!(ended);
    }
    serves_others(&pipeline).await;
}

#[tokio::test]
async fn clients_that_stall_are_cut_off_at_each_stage() {
    let pipeline = with_short_timeouts().await;
    let stages = [
        ("nothing", &b""[..], ""),
        ("half a head", b"POST /ingest HTTP/1.1\r\nhost:", ""),
        ("half a body", b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n\r\n{", "HTTP/1.1 408"),
        (
            "half a chunk",
            b"POST /ingest HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n5\r\nab",
            "HTTP/1.1 408",
        ),
    ];
    let stall = async |(stage, sent, wanted): (&str, &[u8], &str)| {
        let begun = Instant::now();
        let (answer, ended) = raw(pipeline.address(), sent, LIMIT).await;
        assert!(ended, "{stage}: still open after {LIMIT:?}");
        assert!(begun.elapsed() >= Duration::from_millis(500), "{stage}: cut off too early");
        assert!(answer.starts_with(wanted), "{stage}: {answer}");
    };
    futures_util::future::join_all(stages.map(&stall)).await;
    serves_others(&pipeline).await;
}

/// A stream as other services open it.
async fn stream(to: std::net::SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(to).await.unwrap();
    let wanted = b"GET /internal/v1/stream HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\n\
        upgrade: queuebench-stream/1\r\n\r\n";
    stream.write_all(wanted).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"HTTP/1.1 101"), "{}", head.escape_ascii());
    stream
}

async fn beginning(stream: &mut TcpStream) -> [u8; 16] {
    let mut bytes = [0; 16];
    tokio::time::timeout(LIMIT, stream.read_exact(&mut bytes)).await.expect("an answer").unwrap();
    bytes
}

/// The first bytes of whichever response arrives first.
async fn either(one: &mut TcpStream, two: &mut TcpStream) -> [u8; 16] {
    tokio::select! {
        bytes = beginning(one) => bytes,
        bytes = beginning(two) => bytes,
    }
}

#[tokio::test]
async fn a_stream_counts_towards_the_connection_limit() {
    let server = ServerConfig { max_connections: 1, ..ServerConfig::loopback() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let first = stream(processor.address()).await;
    let (answer, _) = raw(processor.address(), b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n", LIMIT).await;
    assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
    drop(first);
    processor.shutdown(Duration::from_secs(5)).await.unwrap();
}

#[tokio::test]
async fn a_stream_that_stalls_or_is_not_used_is_ended() {
    let server = ServerConfig { body_timeout_ms: 600, idle_timeout_ms: 600, ..ServerConfig::loopback() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let mut half = stream(processor.address()).await;
    half.write_all(&[&1_000_u32.to_be_bytes()[..], &[0; 100]].concat()).await.unwrap();
    let (answer, ended) = read_to_end(&mut half, LIMIT).await;
    assert!(ended && answer.is_empty(), "half a request: {answer:?}");
    let mut idle = stream(processor.address()).await;
    let (answer, ended) = read_to_end(&mut idle, LIMIT).await;
    assert!(ended, "an idle stream");
    assert!(answer.starts_with("\0\0\0\u{c}"), "with a farewell before: {answer:?}");
    processor.shutdown(Duration::from_secs(5)).await.unwrap();
}

#[tokio::test]
async fn a_partial_stream_request_counts_towards_the_bytes_in_flight() {
    let server = ServerConfig { max_in_flight_bytes: 300_000, ..ServerConfig::loopback() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let begin = |id: u64| [&200_000_u32.to_be_bytes()[..], &id.to_be_bytes()].concat();
    let (mut first, mut second) = (stream(processor.address()).await, stream(processor.address()).await);
    first.write_all(&begin(1)).await.unwrap();
    second.write_all(&begin(2)).await.unwrap();
    let refusal = either(&mut first, &mut second).await;
    assert_eq!(refusal[12..14], 503_u16.to_be_bytes());
    drop((first, second));
    processor.shutdown(Duration::from_secs(5)).await.unwrap();
}

#[tokio::test]
async fn clients_that_send_slowly_take_only_a_share_of_the_memory() {
    let mut settings = settings();
    settings.gateway.server.max_in_flight_bytes = 3_000;
    let pipeline = embedded::start(settings).await.unwrap();
    let begin =
        [&b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: 1000\r\n\r\n"[..], &[b' '; 900]].concat();
    let mut slow = [
        TcpStream::connect(pipeline.address()).await.unwrap(),
        TcpStream::connect(pipeline.address()).await.unwrap(),
    ];
    for stream in &mut slow {
        stream.write_all(&begin).await.unwrap();
    }
    let [first, second] = &mut slow;
    assert_eq!(&either(first, second).await[..12], b"HTTP/1.1 503");
    serves_others(&pipeline).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut other = socket.connect(pipeline.address()).await.unwrap();
    other.write_all(&begin).await.unwrap();
    other.write_all(&[b' '; 98]).await.unwrap();
    other.write_all(b"{}").await.unwrap();
    let answer = beginning(&mut other).await;
    assert_eq!(&answer[..12], b"HTTP/1.1 200", "another client has a share of its own");
}

#[tokio::test]
async fn a_client_that_says_nothing_over_tls_is_cut_off() {
    let mut settings = settings();
    settings.gateway.server.header_timeout_ms = 600;
    let edge = TlsEdge::start(settings).await;
    for (alpn, begins) in [(&b"http/1.1"[..], &b""[..]), (b"h2", b""), (b"h2", b"PRI * HTTP/2.0")] {
        let mut silent = edge.connect(alpn).await;
        silent.write_all(begins).await.unwrap();
        silent.flush().await.unwrap();
        let mut nothing = Vec::new();
        // The server may close without TLS `close_notify`, which shows as an error.
        let ended = tokio::time::timeout(LIMIT, silent.read_to_end(&mut nothing)).await;
        assert!(ended.is_ok(), "{} is still open", begins.escape_ascii());
    }
    serves_others(&edge.pipeline).await;
}

#[tokio::test]
async fn an_http2_connection_that_only_answers_pings_is_ended() {
    let mut settings = settings();
    settings.gateway.server.idle_timeout_ms = 600;
    let edge = TlsEdge::start(settings).await;
    let io = hyper_util::rt::TokioIo::new(edge.connect(b"h2").await);
    let executor = hyper_util::rt::TokioExecutor::new();
    let (sender, connection) =
        hyper::client::conn::http2::handshake::<_, _, http_body_util::Empty<bytes::Bytes>>(executor, io)
            .await
            .unwrap();
    let ended = tokio::time::timeout(LIMIT, connection).await;
    assert!(ended.is_ok(), "still open");
    drop(sender);
}

#[tokio::test]
async fn a_client_that_never_reads_is_cut_off() {
    let pipeline = with_short_timeouts().await;
    let mut stream = TcpStream::connect(pipeline.address()).await.unwrap();
    let requests = b"GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n".repeat(64);
    let begun = Instant::now();
    // Asks for far more than the socket buffers hold and reads none of it.
    let cut_off = async { while stream.write_all(&requests).await.is_ok() {} };
    tokio::time::timeout(Duration::from_secs(20), cut_off).await.expect("cut off");
    assert!(begun.elapsed() >= Duration::from_millis(500));
    serves_others(&pipeline).await;
}

#[tokio::test]
async fn malformed_requests_are_refused_and_others_served() {
    let pipeline = with_short_timeouts().await;
    for junk in [
        &b"\x00\x01\x02\x03\r\n\r\n"[..],
        b"GET\r\n\r\n",
        b"POST /ingest HTTP/9.9\r\n\r\n",
        b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n",
        b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\ncontent-length: 6\r\n\r\nhello",
        b"POST /ingest HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\nZZ\r\n",
        b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n\xff\xfe",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let (answer, _) = raw(pipeline.address(), junk, LIMIT).await;
        let refused =
            answer.is_empty() || answer.starts_with("HTTP/1.1 4") || answer.starts_with("HTTP/1.1 5");
        assert!(refused, "{} got {answer}", junk.escape_ascii());
    }
    serves_others(&pipeline).await;
}

#[tokio::test]
async fn a_compressed_body_is_not_unpacked() {
    let pipeline = with_short_timeouts().await;
    let packed = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 0xab, 0xae, 5, 0, 0x43, 0xbf, 0xa6, 0xa3, 2, 0, 0, 0];
    let request = raw_post("content-encoding: gzip\r\nconnection: close\r\n", &packed);
    let (answer, _) = raw(pipeline.address(), &request, LIMIT).await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
}

#[tokio::test]
async fn connections_over_the_bounds_are_refused_with_503() {
    let mut settings = settings();
    settings.gateway.server.max_connections_per_client = 3;
    let pipeline = embedded::start(settings).await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = Client::connect(pipeline.address()).await;
        assert_eq!(client.post("/ingest", "{}").await.unwrap().0, 200);
        clients.push(client);
    }
    let (answer, ended) = raw(pipeline.address(), b"", LIMIT).await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("retry-after: 1"), "{answer}");
    assert!(answer.contains("x-content-type-options: nosniff"), "{answer}");
    assert!(ended);
    for client in &mut clients {
        assert_eq!(client.post("/ingest", "{}").await.unwrap().0, 200, "those who were there stay");
    }
}

#[tokio::test]
async fn requests_over_the_in_flight_limit_are_refused_with_503() {
    let mut settings = settings();
    settings.gateway.server.max_in_flight = 1;
    let pipeline = embedded::start(settings).await.unwrap();
    let mut stalled = TcpStream::connect(pipeline.address()).await.unwrap();
    stalled.write_all(b"POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n{").await.unwrap();
    let http = Http::new();
    let post = || http.post(pipeline.address(), "/ingest", "{}");
    let answer = eventually("the stalled request to be in flight", post, |answer| answer.status == 503).await;
    answer.assert_plain(503, "Service overloaded");
    assert_eq!(answer.header("retry-after"), "1");
    stalled.write_all(b"}").await.unwrap();
    let (first, _) = read_to_end(&mut stalled, Duration::from_millis(500)).await;
    assert!(first.starts_with("HTTP/1.1 200"), "{first}");
    assert_eq!(http.post(pipeline.address(), "/ingest", "{}").await.status, 200);
}
