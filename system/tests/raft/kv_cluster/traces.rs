//! What a node exports of a request.

use std::collections::BTreeMap;

use http::{Method, StatusCode};

use crate::{common::collector::receiver, kv_cluster::cluster::Cluster};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_is_a_span_of_its_clients_trace_with_a_child_for_each_stage() {
    let (collector, mut spans) = receiver().await;
    let mut cluster = Cluster::start(1, &[&format!("--otlp-endpoint={collector}")]).await;
    let trace = "0af7651916cd43dd8448eb211c80319c";
    let parent = format!("00-{trace}-b7ad6b7169203331-01");
    let put = cluster.ask(0, Method::PUT, "/kv/k", &[("traceparent", &parent)], "v").await.unwrap();
    assert_eq!(put.status, StatusCode::OK);
    cluster.stop(0).await;
    let mut found = BTreeMap::new();
    while let Ok((service, span)) = spans.try_recv() {
        assert!(service.contains("kvnode"), "{service}");
        let id: String = span.trace_id.iter().map(|byte| format!("{byte:02x}")).collect();
        if id == trace {
            found.insert(span.name.clone(), span);
        }
    }
    let names: Vec<_> = found.keys().map(String::as_str).collect();
    assert_eq!(names, ["apply", "fsync", "propose", "replicate", "write"]);
    let write = &found["write"];
    assert_eq!(write.parent_span_id, 0xb7ad_6b71_6920_3331_u64.to_be_bytes());
    for stage in ["propose", "fsync", "replicate", "apply"] {
        let span = &found[stage];
        assert_eq!(span.parent_span_id, write.span_id, "{stage}");
        let inside = write.start_time_unix_nano <= span.start_time_unix_nano
            && span.start_time_unix_nano <= span.end_time_unix_nano
            && span.end_time_unix_nano <= write.end_time_unix_nano;
        assert!(inside, "{stage} is not within its request");
    }
    assert!(found["fsync"].end_time_unix_nano <= found["apply"].start_time_unix_nano);
}
