//! The gRPC server: calls, limits, errors, health and TLS.

use std::collections::HashMap;

use prost::Message as _;
use queuebench_pipeline::config::{GrpcConfig, ProcessorConfig};
use queuebench_pipeline::grpc::proto::ingest_service_client::IngestServiceClient;
use queuebench_pipeline::grpc::proto::{IngestRequest, IngestResponse};
use queuebench_pipeline::grpc::{self, GrpcServer};
use queuebench_pipeline::processor;
use queuebench_waiting::{DEADLINE, until};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::client::{
    Http, first_dead_letter, grpc_config as config, nowhere, pipeline, processor_config, read_to_end,
    refusing_pipeline,
};
use crate::idle_clock::count_only_idle_time;

pub(crate) async fn channel(server: &GrpcServer) -> Channel {
    Channel::from_shared(format!("http://{}", server.address())).unwrap().connect().await.unwrap()
}

pub(crate) fn request(data: &[u8]) -> IngestRequest {
    IngestRequest {
        source: "meter-7".into(),
        data: data.to_vec(),
        metadata: HashMap::from([("site".to_owned(), "north".to_owned())]),
    }
}

#[tokio::test]
async fn unary_and_streaming_calls_reach_the_processor() {
    let processor = processor::start(processor_config()).await.unwrap();
    let server = grpc::start(config(&format!("http://{}", processor.address()))).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&server).await);
    let answer = client.ingest(request(b"\xff\x00 any bytes")).await.unwrap().into_inner();
    assert_eq!(answer.status, "accepted");
    assert_eq!(uuid::Uuid::parse_str(&answer.message_id).unwrap().get_version_num(), 4);

    let many = tokio_stream::iter((0..25).map(|_| request(b"x")));
    let answer = client.ingest_stream(many).await.unwrap().into_inner();
    assert_eq!((answer.message_id.as_str(), answer.status.as_str()), ("batch-25", "completed"));
    let none = client.ingest_stream(tokio_stream::iter(Vec::new())).await.unwrap().into_inner();
    assert_eq!(none.message_id, "batch-0");

    let http = Http::new();
    http.until_processed(processor.address(), 26).await;
    let calls = r#"grpc_requests_total{method="Ingest",code="Ok"}"#;
    assert_eq!(http.metric(server.http_address(), calls).await, Some(1.0));
    assert_eq!(http.get(server.http_address(), "/ready").await.status, 200);
    assert!(server.shutdown(DEADLINE).await);
}

#[tokio::test]
async fn a_client_may_send_many_small_messages_without_a_pause() {
    const MESSAGES: usize = 5_000;
    let queue_size = MESSAGES.try_into().unwrap();
    let processor = processor::start(ProcessorConfig { queue_size, ..processor_config() }).await.unwrap();
    let server = grpc::start(config(&format!("http://{}", processor.address()))).await.unwrap();
    let message = request(b"30 bytes").encode_to_vec();
    let head = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes()].concat();
    let message = bytes::Bytes::from([head, message].concat());
    // Each in a frame of its own, as the clients of other languages send them.
    let all = futures_util::stream::iter(
        (0..MESSAGES).map(move |_| Ok::<_, std::convert::Infallible>(message.clone())),
    );
    let call = http::Request::post("/diplom.v1.IngestService/IngestStream")
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::new(axum::body::Body::from_stream(all)))
        .unwrap();
    let answer = tower::ServiceExt::oneshot(channel(&server).await, call).await.unwrap();
    let body = http_body_util::BodyExt::collect(answer.into_body()).await.unwrap();
    assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
    let answer = IngestResponse::decode(&body.to_bytes()[5..]).unwrap();
    assert_eq!(answer.message_id, format!("batch-{MESSAGES}"));
}

#[tokio::test]
async fn connections_are_bounded_and_silent_ones_cut_off() {
    count_only_idle_time();
    let mut config = config(&nowhere());
    config.http.header_timeout_ms = 600;
    config.http.max_connections = 1;
    let server = grpc::start(config).await.unwrap();
    let mut silent = TcpStream::connect(server.address()).await.unwrap();
    let connections = || async { Http::new().metric(server.http_address(), "grpc_connections").await };
    // The server sends its SETTINGS frame first.
    read_to_end(&mut silent).await;
    until("its slot is free", async || connections().await == Some(0.0)).await;
    let _there = channel(&server).await;
    until("a client is there", async || connections().await == Some(1.0)).await;
    let mut refused = TcpStream::connect(server.address()).await.unwrap();
    assert_eq!(read_to_end(&mut refused).await, "");
    let counted = Http::new().metric(server.http_address(), "grpc_connections_refused_total").await;
    assert_eq!(counted, Some(1.0));
}

#[tokio::test]
async fn calls_over_the_in_flight_limit_are_refused() {
    let mut config = config(&nowhere());
    config.http.max_in_flight_bytes = 100;
    let server = grpc::start(config).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&server).await);
    let refused = client.ingest(request(&[0; 101])).await.unwrap_err();
    assert_eq!(refused.code(), Code::Internal);
    assert_eq!(refused.message(), "failed to process message: service overloaded");
    assert_eq!(refused.metadata().get("grpc-retry-pushback-ms").unwrap(), "1000");
    let passed = client.ingest(request(&[0; 100])).await.unwrap_err();
    assert!(passed.message().contains("cannot connect"), "{}", passed.message());
}

#[tokio::test]
async fn failures_are_internal_and_name_the_index() {
    let server = grpc::start(config(&nowhere())).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&server).await);
    let status = client.ingest(request(b"x")).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal);
    assert!(status.message().starts_with("failed to process"), "{}", status.message());
    let status = client.ingest_stream(tokio_stream::iter([request(b"x")])).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal);
    assert!(status.message().starts_with("failed to process message 0: "), "{}", status.message());
    let too_large = request(&vec![0; 4 << 20]);
    let status = client.ingest(too_large.clone()).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal);
    assert!(status.message().starts_with("failed to process message: it has "), "{}", status.message());
    let status = client.ingest_stream(tokio_stream::iter([too_large])).await.unwrap_err();
    assert_eq!(status.code(), Code::Internal);
    assert!(status.message().starts_with("failed to process message 0: it has "), "{}", status.message());
}

#[tokio::test]
async fn the_largest_message_gets_through() {
    let pipeline = pipeline().await;
    let mut client = IngestServiceClient::new(channel(&pipeline.grpc).await);
    client.ingest(request(&vec![0; (4 << 20) - 100])).await.unwrap();
}

#[tokio::test]
async fn a_message_too_large_for_the_processor_fails_alone() {
    let mut small = processor_config();
    small.server.max_body_bytes = 1 << 18;
    let processor = processor::start(small).await.unwrap();
    let server = grpc::start(config(&format!("http://{}", processor.address()))).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&server).await);
    for _ in 0..3 {
        let status = client.ingest(request(&vec![0; 3 << 20])).await.unwrap_err();
        assert_eq!(status.code(), Code::Internal);
        assert!(status.message().contains("413: Request body too large"), "{}", status.message());
        client.ingest(request(b"x")).await.unwrap();
    }
    let upgrades = r#"http_requests_total{method="GET",endpoint="/internal/v1/stream",status="101"}"#;
    let streams = Http::new().metric(processor.address(), upgrades).await;
    assert_eq!(streams, Some(1.0), "the stream that others use too was never lost");
}

#[tokio::test]
async fn validation_is_opt_in_and_names_the_field() {
    let processor = processor::start(processor_config()).await.unwrap();
    let url = format!("http://{}", processor.address());
    let strict = grpc::start(GrpcConfig { validate: true, ..config(&url) }).await.unwrap();
    let mut client = IngestServiceClient::new(channel(&strict).await);
    let status = client.ingest(IngestRequest::default()).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("source"), "{}", status.message());
    let mixed = tokio_stream::iter([request(b"x"), request(b""), request(b"never sent")]);
    let status = client.ingest_stream(mixed).await.unwrap_err();
    assert!(status.message().starts_with("failed to process message 1: "), "{}", status.message());
    let http = Http::new();
    let stats = http.json(processor.address(), "/stats").await;
    assert_eq!(stats["queue"]["TotalEnqueued"], 1, "what came before stays, what came after is not sent");
}

#[tokio::test]
async fn health_and_reflection_answer() {
    use tonic_health::pb::health_client::HealthClient;
    use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus};
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

    let server = grpc::start(config(&nowhere())).await.unwrap();
    let channel = channel(&server).await;
    let check = HealthCheckRequest { service: "diplom.v1.IngestService".into() };
    let health = HealthClient::new(channel.clone()).check(check).await.unwrap().into_inner();
    assert_eq!(health.status(), ServingStatus::Serving);

    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers = ServerReflectionClient::new(channel)
        .server_reflection_info(tokio_stream::iter([list]))
        .await
        .unwrap()
        .into_inner();
    let answer = answers.message().await.unwrap().unwrap();
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else {
        panic!("{answer:?}");
    };
    let names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    assert!(names.contains(&"diplom.v1.IngestService".to_owned()), "{names:?}");
    assert!(names.contains(&"grpc.health.v1.Health".to_owned()), "{names:?}");
}

#[tokio::test]
async fn request_ids_and_traces_reach_the_queue() {
    let pipeline = refusing_pipeline().await;
    let sent = [
        ("x-request-id", "abc-1"),
        ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"),
        ("tracestate", "congo=t61rcWkgMzE"),
    ];
    let mut call = Request::new(request(b"x"));
    for (name, value) in sent {
        call.metadata_mut().insert(name, value.parse().unwrap());
    }
    let id = IngestServiceClient::new(channel(&pipeline.grpc).await).ingest(call).await.unwrap();
    let message = first_dead_letter(&pipeline).await;
    assert_eq!(message.id.as_str(), id.into_inner().message_id);
    for (name, value) in sent {
        let header = message.headers.iter().find(|(known, _)| known == name);
        assert_eq!(header.map(|(_, value)| &value[..]), Some(value.as_bytes()), "{name}");
    }
}

#[tokio::test]
async fn the_token_and_rate_limit_apply_to_grpc() {
    let pipeline = pipeline().await;
    let config = GrpcConfig {
        bearer_token: Some("secret".into()),
        // The rate is so low that no token is refilled during the test.
        rate_limit_client_per_s: 0.001,
        rate_limit_burst_s: 3_000.0,
        ..config(&format!("http://{}", pipeline.processor.address()))
    };
    let server = grpc::start(config).await.unwrap();
    let channel = channel(&server).await;
    let with_token = |token: &'static str| {
        IngestServiceClient::with_interceptor(channel.clone(), move |mut call: Request<()>| {
            call.metadata_mut().insert("authorization", token.parse().unwrap());
            Ok(call)
        })
    };
    let refused = IngestServiceClient::new(channel.clone()).ingest(request(b"x")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let refused = with_token("Bearer wrong").ingest_stream(tokio_stream::iter([request(b"x")])).await;
    assert_eq!(refused.unwrap_err().code(), Code::Unauthenticated);
    let counted = r#"grpc_refused_total{reason="unauthorized"}"#;
    assert_eq!(Http::new().metric(server.http_address(), counted).await, Some(2.0));
    let health = tonic_health::pb::HealthCheckRequest { service: String::new() };
    tonic_health::pb::health_client::HealthClient::new(channel.clone()).check(health).await.unwrap();

    let mut client = with_token("Bearer secret");
    client.ingest(request(b"x")).await.unwrap();
    // Messages of a stream count like calls: two more are let in.
    let many = tokio_stream::iter((0..5).map(|_| request(b"x")));
    let status = client.ingest_stream(many).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(status.message(), "failed to process message 2: too many requests");
    let wait: u64 =
        status.metadata().get("grpc-retry-pushback-ms").unwrap().to_str().unwrap().parse().unwrap();
    assert!(wait > 100_000, "{wait}");
}

#[tokio::test]
async fn a_second_port_speaks_tls() {
    let identity = crate::tls::Identity::make();
    let pipeline = pipeline().await;
    let tls = Some(identity.server.clone());
    let config = GrpcConfig { tls, ..config(&format!("http://{}", pipeline.processor.address())) };
    let server = grpc::start(config).await.unwrap();
    let address = server.tls_address().unwrap();
    // A silent client must not delay the handshakes of others.
    let _silent = TcpStream::connect(address).await.unwrap();

    let identity = std::sync::Arc::new(identity);
    let connector = tower::service_fn(move |_: http::Uri| {
        let identity = std::sync::Arc::clone(&identity);
        async move {
            Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(identity.connect(address, b"h2").await))
        }
    });
    let endpoint = tonic::transport::Endpoint::from_static("http://localhost");
    let channel = endpoint.connect_with_connector(connector).await.unwrap();
    let answer = IngestServiceClient::new(channel).ingest(request(b"x")).await.unwrap();
    assert_eq!(answer.into_inner().status, "accepted");
}
