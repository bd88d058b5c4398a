//! Requests that hurt other servers. Each is refused in bounded time and memory while others are served.

use std::time::Duration;

use queuebench_pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_pipeline::embedded::{self, Embedded};
use queuebench_pipeline::processor;
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::Instant;

use crate::client::{
    Client, Http, pipeline, processor_config, raw, raw_post, read_head, read_to_end, send_raw, server_config,
    settings,
};
use crate::idle_clock::count_only_idle_time;
use crate::tls::TlsEdge;

async fn with_short_timeouts() -> Embedded {
    count_only_idle_time();
    let mut settings = settings();
    let server = &mut settings.gateway.server;
    server.header_timeout_ms = 600;
    server.body_timeout_ms = 600;
    server.write_timeout_ms = 600;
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
    // The server discards a body only for a fixed time.
    count_only_idle_time();
    let pipeline = pipeline().await;
    for to in [pipeline.address(), pipeline.ingest.address()] {
        let declared =
            format!("POST /ingest HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n", (1 << 20) + 1);
        // The connection ends, since the body may still come.
        let answer = raw(to, declared.as_bytes()).await;
        assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");

        let mut endless = endless_body();
        endless.extend_from_slice(b"0\r\n\r\n");
        assert!(after_all_is_sent(to, &endless).await.starts_with("HTTP/1.1 413"));
    }

    let (at_limit, http) = (format!(r#"{{"data":"{}"}}"#, "x".repeat((1 << 20) - 11)), Http::new());
    assert_eq!(at_limit.len(), 1 << 20);
    assert_eq!(http.post(pipeline.address(), "/ingest", &at_limit).await.status, 200);
    serves_others(&pipeline).await;
}

/// Writes the whole request before reading, and returns the head of the response.
async fn after_all_is_sent(to: std::net::SocketAddr, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(request).await.expect("the server reads all");
    read_head(&mut stream).await
}

#[tokio::test]
async fn a_large_unread_body_does_not_lose_the_response() {
    // The server discards a body only for a fixed time.
    count_only_idle_time();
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
    let pipeline = pipeline().await;
    for head in oversized_heads() {
        let answer = raw(pipeline.address(), &head).await;
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");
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
        let answer = raw(pipeline.address(), sent).await;

        // After its answer, the server discards the rest of a body for two seconds.
        assert!((500..3_000).contains(&begun.elapsed().as_millis()), "{stage}: {:?}", begun.elapsed());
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
    let head = read_head(&mut stream).await;
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    stream
}

async fn beginning(stream: &mut TcpStream) -> [u8; 16] {
    let mut bytes = [0; 16];
    in_time("an answer", stream.read_exact(&mut bytes)).await.unwrap();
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
    let server = ServerConfig { max_connections: 1, ..server_config() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let first = stream(processor.address()).await;
    let answer = raw(processor.address(), b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
    drop(first);
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_stream_that_stalls_or_is_not_used_is_ended() {
    count_only_idle_time();
    let server = ServerConfig { body_timeout_ms: 600, idle_timeout_ms: 600, ..server_config() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let mut half = stream(processor.address()).await;
    half.write_all(&[&1_000_u32.to_be_bytes()[..], &[0; 100]].concat()).await.unwrap();
    let answer = read_to_end(&mut half).await;
    assert!(answer.is_empty(), "half a request: {answer:?}");
    let mut idle = stream(processor.address()).await;
    let answer = read_to_end(&mut idle).await;

    assert!(answer.starts_with("\0\0\0\u{c}"), "with a farewell before: {answer:?}");
    processor.shutdown(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_partial_stream_request_counts_towards_the_bytes_in_flight() {
    let server = ServerConfig { max_in_flight_bytes: 300_000, ..server_config() };
    let processor = processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap();
    let begin = |id: u64| [&200_000_u32.to_be_bytes()[..], &id.to_be_bytes()].concat();
    let (mut first, mut second) = (stream(processor.address()).await, stream(processor.address()).await);
    first.write_all(&begin(1)).await.unwrap();
    second.write_all(&begin(2)).await.unwrap();
    let refusal = either(&mut first, &mut second).await;
    assert_eq!(refusal[12..14], 503_u16.to_be_bytes());
    drop((first, second));
    processor.shutdown(DEADLINE).await.unwrap();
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
    count_only_idle_time();
    let mut settings = settings();
    settings.gateway.server.header_timeout_ms = 600;
    let edge = TlsEdge::start(settings).await;
    for (alpn, begins) in [(&b"http/1.1"[..], &b""[..]), (b"h2", b""), (b"h2", b"PRI * HTTP/2.0")] {
        let mut silent = edge.connect(alpn).await;
        silent.write_all(begins).await.unwrap();
        silent.flush().await.unwrap();
        read_to_end(&mut silent).await;
    }
    serves_others(&edge.pipeline).await;
}

#[tokio::test]
async fn an_http2_connection_that_only_answers_pings_is_ended() {
    count_only_idle_time();
    let mut settings = settings();
    settings.gateway.server.idle_timeout_ms = 600;
    let edge = TlsEdge::start(settings).await;
    let io = hyper_util::rt::TokioIo::new(edge.connect(b"h2").await);
    let executor = hyper_util::rt::TokioExecutor::new();
    let (sender, connection) =
        hyper::client::conn::http2::handshake::<_, _, http_body_util::Empty<bytes::Bytes>>(executor, io)
            .await
            .unwrap();
    let _ = in_time("the server ends the connection", connection).await;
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
    in_time("cut off", cut_off).await;
    assert!(begun.elapsed() >= Duration::from_millis(500));
    serves_others(&pipeline).await;
}

#[tokio::test]
async fn malformed_requests_are_refused_and_others_served() {
    let pipeline = pipeline().await;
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
        let answer = read_head(&mut send_raw(pipeline.address(), junk).await).await;
        let refused =
            answer.is_empty() || answer.starts_with("HTTP/1.1 4") || answer.starts_with("HTTP/1.1 5");
        assert!(refused, "{} got {answer}", junk.escape_ascii());
    }
    serves_others(&pipeline).await;
}

#[tokio::test]
async fn a_compressed_body_is_not_unpacked() {
    let pipeline = pipeline().await;
    let packed = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3, 0xab, 0xae, 5, 0, 0x43, 0xbf, 0xa6, 0xa3, 2, 0, 0, 0];
    let request = raw_post("content-encoding: gzip\r\nconnection: close\r\n", &packed);
    let answer = raw(pipeline.address(), &request).await;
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
    let answer = raw(pipeline.address(), b"").await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("retry-after: 1"), "{answer}");
    assert!(answer.contains("x-content-type-options: nosniff"), "{answer}");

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
    let answer = until("the stalled request is in flight", async || {
        let answer = post().await;
        if answer.status == 503 { Ok(answer) } else { Err(answer) }
    })
    .await;
    answer.assert_plain(503, "Service overloaded");
    assert_eq!(answer.header("retry-after"), "1");
    stalled.write_all(b"}").await.unwrap();
    let first = read_head(&mut stalled).await;
    assert!(first.starts_with("HTTP/1.1 200"), "{first}");
    assert_eq!(http.post(pipeline.address(), "/ingest", "{}").await.status, 200);
}
