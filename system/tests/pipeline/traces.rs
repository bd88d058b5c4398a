//! Traces leave the programs over OTLP: a receiver that speaks the collector's own gRPC service gets a span from
//! each service and one from the work behind the queue, in one trace, each the child of the one before. A
//! collector that is away changes nothing else.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use queuebench_waiting::until;

use crate::client::{Http, nowhere};
use crate::common::{collector::receiver, listen};
use crate::programs::Running;

/// A program that exports to `collector`.
fn start(name: &str, collector: &str, environment: &[(&str, &str)]) -> Running {
    Running::program(name, &[environment, &[("OTEL_EXPORTER_OTLP_ENDPOINT", collector)]].concat())
}

async fn post(to: &Running, trace: &str) -> u16 {
    let parent = [("traceparent", &*format!("00-{trace}-b7ad6b7169203331-01"))];
    Http::new().ingest(to.address(), &parent, r#"{"source":"secret","data":"secret"}"#).await.status.as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_service_exports_its_span_of_a_request_at_the_latest_when_it_ends() {
    let (collector, mut spans) = receiver().await;

    let mut processor = start("processor", &collector, &[("PROCESSOR_PORT", "0")]);
    let to_processor = processor.url();
    let mut ingest = start("ingest", &collector, &[("INGEST_PORT", "0"), ("PROCESSOR_URL", &to_processor)]);
    let to_ingest = ingest.url();
    let mut gateway = start(
        "api-gateway",
        &collector,
        &[
            ("API_PORT", "0"),
            ("INGEST_URL", &to_ingest),
            ("PROCESSOR_URL", &to_processor),
            ("OTEL_SERVICE_NAME", "edge"),
        ],
    );
    let (taken, refused) = ("0af7651916cd43dd8448eb211c80319c", "1af7651916cd43dd8448eb211c80319c");
    assert_eq!(post(&gateway, taken).await, 200);
    processor.stop().await;
    assert_eq!(post(&gateway, refused).await, 503);
    gateway.stop().await;
    ingest.stop().await;
    let mut traces: BTreeMap<String, Vec<(String, Span)>> = BTreeMap::new();
    while let Ok((service, span)) = spans.try_recv() {
        assert!(!format!("{span:?}").contains("secret"), "contents stay inside: {span:?}");
        let trace = span.trace_id.iter().map(|byte| format!("{byte:02x}")).collect();
        traces.entry(trace).or_default().push((service, span));
    }
    let mut parent = 0xb7ad_6b71_6920_3331_u64.to_be_bytes().to_vec();
    for (service, name, kind) in [
        ("edge", "POST /ingest", SpanKind::Server),
        ("ingest", "POST /ingest", SpanKind::Server),
        ("processor", "POST /enqueue", SpanKind::Server),
        ("processor", "process memory", SpanKind::Consumer),
    ] {
        let is_it = |(of, span): &&(String, Span)| of.contains(&format!("{service:?}")) && span.name == name;
        let (_, span) =
            traces[taken].iter().find(is_it).unwrap_or_else(|| panic!("{service} {name}: {traces:?}"));
        let wanted = match kind {
            SpanKind::Consumer => [
                ("messaging.system", Value::StringValue("memory".into())),
                ("messaging.destination.name", Value::StringValue("memory".into())),
                ("messaging.operation.type", Value::StringValue("process".into())),
            ],
            _ => [
                ("http.request.method", Value::StringValue("POST".into())),
                ("http.route", Value::StringValue(name[5..].into())),
                (
                    "http.response.status_code",
                    Value::IntValue(if service == "processor" { 202 } else { 200 }),
                ),
            ],
        };
        for (name, value) in wanted {
            assert_eq!(attribute(span, name), Some(&value), "{name} of {span:?}");
        }
        assert_eq!((&span.parent_span_id, span.kind()), (&parent, kind), "{name}");
        assert!(!failed(span), "{span:?}");
        parent.clone_from(&span.span_id);
    }
    let refused: Vec<_> = traces[refused].iter().map(|(_, span)| span).collect();
    assert!(refused.len() == 2 && refused.iter().all(|span| failed(span)), "{refused:?}");
    for span in refused {
        assert_eq!(attribute(span, "error.type"), Some(&Value::StringValue("503".into())));
    }
}

fn attribute<'s>(span: &'s Span, name: &str) -> Option<&'s Value> {
    span.attributes.iter().find(|attribute| attribute.key == name)?.value.as_ref()?.value.as_ref()
}

fn failed(span: &Span) -> bool {
    span.status.as_ref().is_some_and(|status| status.code() == StatusCode::Error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn timed_a_collector_that_never_answers_holds_up_no_shutdown() {
    let (_silent, collector) = listen().await;
    let mut processor =
        start("processor", &collector, &[("PROCESSOR_PORT", "0"), ("SHUTDOWN_DEADLINE_S", "1")]);
    let answer = Http::new().post(processor.address(), "/enqueue", "{}").await;
    assert_eq!(answer.status, 202);
    let asked = Instant::now();
    processor.stop().await;
    // The exporter's own timeout is at least 5 s.
    assert!(asked.elapsed() < Duration::from_secs(4), "{:?}", asked.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_traces_are_one_line_of_the_log_however_many_they_are() {
    let environment = [("PROCESSOR_PORT", "0"), ("OTEL_BSP_SCHEDULE_DELAY", "50")];
    let mut processor = start("processor", &nowhere(), &environment);
    let http = Http::new();
    let lines = |processor: &Running| processor.log().matches("traces are lost").count();
    assert_eq!(http.post(processor.address(), "/enqueue", "{}").await.status, 202);
    until("a warning", async || lines(&processor) == 1).await;
    // This one is lost when the processor ends.
    assert_eq!(http.post(processor.address(), "/enqueue", "{}").await.status, 202);
    processor.stop().await;
    assert_eq!(lines(&processor), 1);
}
