//! Services that hang, and clients that give up waiting.

use queuebench_pipeline::config::{GatewayConfig, ServerConfig, UpstreamConfig};
use queuebench_pipeline::gateway::{self, Gateway};
use queuebench_pipeline::{grpc, ingest};
use queuebench_waiting::{DEADLINE, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use crate::client::{Http, grpc_config, ingest_config, nowhere, raw_post, send_raw, server_config, upstream};
use crate::common::listen;
use crate::idle_clock::count_only_idle_time;

async fn gateway_to(ingest: UpstreamConfig, server: ServerConfig) -> Gateway {
    gateway::start(GatewayConfig {
        server,
        ingest,
        processor: upstream(&nowhere()),
        ..GatewayConfig::default()
    })
    .await
    .unwrap()
}

#[tokio::test]
async fn a_breaker_stays_open_until_a_probe_was_answered() {
    count_only_idle_time();
    let (_frozen, url) = listen().await;
    let ingest = UpstreamConfig { timeout_ms: 100, ..UpstreamConfig::to(&url) };
    let gateway = gateway_to(ingest, server_config()).await;
    let http = Http::new();
    // Either refused at once with `Retry-After`, or the request waited for the upstream.
    let is_refused = async || {
        let answer = http.post(gateway.address(), "/ingest", "{}").await;
        answer.assert_plain(503, "Service unavailable");
        answer.headers.contains_key("retry-after")
    };
    for _ in 0..5 {
        assert!(!is_refused().await);
    }
    for _ in 0..2 {
        until("the next probe", async || !is_refused().await).await;
        assert!(is_refused().await, "a probe without an answer closes nothing");
    }
}

#[tokio::test]
async fn clients_who_give_up_are_counted() {
    let (_frozen, url) = listen().await;
    let http = Http::new();
    let ingest = ingest::start(ingest_config(&url)).await.unwrap();
    let gateway = gateway_to(upstream(&url), server_config()).await;
    for (service, series) in [
        (gateway.address(), r#"gateway_requests_total{method="POST",endpoint="/ingest",status="499"}"#),
        (gateway.address(), r#"gateway_upstream_requests_total{service="ingest",status="error"}"#),
        (ingest.address(), r#"http_requests_total{method="POST",endpoint="/ingest",status="499"}"#),
        (ingest.address(), r#"ingest_requests_total{status="client_gone"}"#),
    ] {
        let before = http.metric(service, series).await.unwrap_or(0.0);
        let client = send_raw(service, &raw_post("", b"{}")).await;
        let waiting = || http.metric(service, "requests_in_flight_bytes");
        until("its request waits", async || waiting().await == Some(2.0)).await;
        drop(client);
        until(series, async || http.metric(service, series).await > Some(before)).await;
    }
    let stats = http.json(ingest.address(), "/stats").await;
    assert_eq!(stats["TotalReceived"], stats["TotalFailed"], "every received message is counted as failed");
}

/// Accepts a stream and never reads from it. Returns its URL, and whether a request has arrived on the stream.
async fn never_reads() -> (String, watch::Receiver<bool>) {
    let (listener, url) = listen().await;
    let (arrived, has_arrived) = watch::channel(false);
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = [0; 1_024];
            assert!(stream.read(&mut head).await.unwrap() > 0);
            const SWITCH: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\n\
                upgrade: queuebench-stream/1\r\n\r\n";
            stream.write_all(SWITCH).await.unwrap();
            stream.peek(&mut head).await.unwrap();
            arrived.send_replace(true);
            open.push(stream);
        }
    });
    (url, has_arrived)
}

#[tokio::test]
async fn queued_requests_stay_in_flight_after_their_client_disconnects() {
    // The gateway gives the upgrade to a stream a fixed time.
    count_only_idle_time();
    let server = ServerConfig { max_in_flight_bytes: 100_000, ..server_config() };
    let (url, has_arrived) = never_reads().await;
    let gateway = gateway_to(upstream(&url), server).await;
    let (http, body) = (Http::new(), "x".repeat(40_000));
    let gone = r#"http_requests_total{method="POST",endpoint="/ingest",status="499"}"#;
    for count in [1.0, 2.0] {
        let client = send_raw(gateway.address(), &raw_post("", body.as_bytes())).await;
        let in_flight = || http.metric(gateway.address(), "requests_in_flight_bytes");
        until("the body waits", async || in_flight().await == Some(40_000.0 * count)).await;
        // The first body is also in flight while the stream is being opened.
        until("the stream is in use", async || *has_arrived.borrow()).await;
        drop(client);
        until("its client has left", async || http.metric(gateway.address(), gone).await == Some(count))
            .await;
    }
    http.post(gateway.address(), "/ingest", &body).await.assert_plain(503, "Service overloaded");
}

#[tokio::test]
async fn entry_points_stay_ready_during_a_queue_outage() {
    let http = Http::new();
    let nowhere = nowhere();
    let ingest = ingest::start(ingest_config(&nowhere)).await.unwrap();
    assert_eq!(http.get(ingest.address(), "/ready").await.status, 503);
    let url = format!("http://{}", ingest.address());
    let gateway = gateway_to(upstream(&url), server_config()).await;
    // Any service that responds will do as the gRPC server's upstream.
    let grpc = grpc::start(grpc_config(&url)).await.unwrap();
    for entry in [gateway.address(), grpc.http_address()] {
        assert_eq!(http.get(entry, "/ready").await.status, 200);
    }
    let answer = http.post(gateway.address(), "/ingest", "{}").await;
    answer.assert_plain(503, "Failed to process message");
    assert_eq!(answer.header("retry-after"), "1");
    ingest.shutdown(DEADLINE).await;
    for entry in [gateway.address(), grpc.http_address()] {
        assert_eq!(
            http.get(entry, "/ready").await.status,
            200,
            "entry points stay ready to report the outage"
        );
    }
}
