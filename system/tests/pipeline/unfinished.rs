//! Incomplete gRPC messages use at most one client's share of the memory budget, and time out.

use std::convert::Infallible;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use queuebench_pipeline::grpc::proto::ingest_service_client::IngestServiceClient;
use queuebench_pipeline::{grpc, processor};
use queuebench_waiting::{in_time, until};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tower::ServiceExt as _;

use crate::client::{grpc_config as config, processor_config};
use crate::grpc::{channel, request};
use crate::idle_clock::count_only_idle_time;

/// A call that sends these bytes and then stalls without ending the stream.
fn unfinished(method: &str, begin: Bytes) -> http::Request<tonic::body::Body> {
    let body = Body::from_stream(stream::iter([Ok::<_, Infallible>(begin)]).chain(stream::pending()));
    let request = http::Request::post(format!("/diplom.v1.IngestService/{method}"));
    request.header("content-type", "application/grpc").body(tonic::body::Body::new(body)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_messages_use_at_most_a_share_of_the_budget() {
    let processor = processor::start(processor_config()).await.unwrap();
    let mut config = config(&format!("http://{}", processor.address()));
    config.http.max_in_flight_bytes = 1 << 20;

    let server = grpc::start(config).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&server).await);
    let large = || request(&[7; 100_000]);
    // Each releases its share before the next one arrives.
    let many = client.ingest_stream(tokio_stream::iter((0..20).map(move |_| large()))).await.unwrap();
    assert_eq!(many.into_inner().message_id, "batch-20");

    // A tenth of what is announced.
    let begin = Bytes::from([&[0, 0, 0x0f, 0x42, 0x40][..], &[7; 100_000]].concat());
    let hostile = channel(&server).await;
    let mut calls = JoinSet::new();
    for method in ["Ingest", "IngestStream"].repeat(10) {
        calls.spawn(hostile.clone().oneshot(unfinished(method, begin.clone())));
    }
    // Five of them fit into half the budget.
    for _ in 0..15 {
        let refused = in_time("one more is refused", calls.join_next()).await;
        let refused = refused.unwrap().unwrap().unwrap();
        assert_eq!(refused.headers()["grpc-status"], "13");
    }
    client.ingest(request(b"small")).await.unwrap();
    // Bytes still in transit are not charged yet, so send more.
    let refused = until("large messages find no room", async || {
        calls.spawn(hostile.clone().oneshot(unfinished("Ingest", begin.clone())));
        client.ingest(large()).await.err()
    })
    .await;
    assert_eq!(refused.message(), "failed to process message: service overloaded");
    assert_eq!(refused.metadata().get("grpc-retry-pushback-ms").unwrap(), "1000");
    calls.shutdown().await;
    until("the budget of disconnected clients is free", async || client.ingest(large()).await).await;
}

#[tokio::test]
async fn incomplete_messages_time_out_but_an_idle_stream_stays_open() {
    count_only_idle_time();
    let processor = processor::start(processor_config()).await.unwrap();
    let mut config = config(&format!("http://{}", processor.address()));
    config.http.body_timeout_ms = 150;
    let server = grpc::start(config).await.unwrap();
    let channel = channel(&server).await;
    let (messages, sent) = mpsc::unbounded_channel();
    let mut client = IngestServiceClient::new(channel.clone());
    let patient = tokio::spawn(async move { client.ingest_stream(UnboundedReceiverStream::new(sent)).await });
    for _ in 0..2 {
        // Nothing, a whole message without the end of its call, half a head, and half a message.
        for (method, begin) in [
            ("Ingest", &b""[..]),
            ("Ingest", b"\0\0\0\0\0"),
            ("IngestStream", b"\0\0\0"),
            ("IngestStream", b"\0\0\0\0\x04\x0a\x02"),
        ] {
            let call = channel.clone().oneshot(unfinished(method, Bytes::from_static(begin)));
            let ended = in_time("its end", call).await.unwrap();
            assert_eq!(ended.headers()["grpc-status"], "13", "{method} {}", begin.escape_ascii());
        }
        messages.send(request(b"x")).unwrap();
    }
    drop(messages);
    assert_eq!(patient.await.unwrap().unwrap().into_inner().message_id, "batch-2");
}
