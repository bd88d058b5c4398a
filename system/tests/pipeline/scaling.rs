//! Scaling out: new instances appear under an existing host name.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use queuebench_pipeline::config::{IngestConfig, ProcessorConfig, Resolver, ServerConfig, UpstreamConfig};
use queuebench_pipeline::processor::{self, Processor};
use queuebench_pipeline::{gateway, ingest};
use queuebench_waiting::until;

use crate::client::{Http, gateway_config, ingest_config, processor_config, server_config, upstream};

/// Loopback addresses differ as those of pods do; the port is the same for all.
async fn processor_at(host: IpAddr, port: u16) -> Processor {
    let server = ServerConfig { host, port, ..server_config() };
    processor::start(ProcessorConfig { server, ..processor_config() }).await.unwrap()
}

#[tokio::test]
async fn processors_that_are_added_under_one_name_share_the_work() {
    let host = |last: u8| IpAddr::from([127, 0, 0, last]);
    let known = Arc::new(Mutex::new(vec![host(1)]));
    let mut processors = vec![processor_at(host(1), 0).await];
    let port = processors[0].address().port();
    let to_processors = || {
        let known = Arc::clone(&known);
        UpstreamConfig {
            resolver: Resolver::new(move |name| {
                assert_eq!(name, "processors.test");
                let found = known.lock().clone();
                async move { Ok(found) }
            }),
            resolve_interval_ms: 20,
            ..upstream(&format!("http://processors.test:{port}"))
        }
    };
    let config = IngestConfig { processor: to_processors(), ..ingest_config("") };
    let ingest = ingest::start(config).await.unwrap();
    let mut config = gateway_config(&format!("http://{}", ingest.address()), "");

    config.processor = to_processors();
    let (gateway, http) = (gateway::start(config).await.unwrap(), Http::new());
    let mut sent = 0;
    let mut post = async |path| {
        let answer = http.post(gateway.address(), path, "{}").await;
        assert!(answer.status.is_success(), "{answer:?}");
        sent += 1;
        sent
    };
    post("/ingest").await;
    post("/enqueue").await;

    for last in [2, 3] {
        processors.push(processor_at(host(last), port).await);
        known.lock().push(host(last));
    }
    let taken = async |processor: &Processor| {
        http.json(processor.address(), "/stats").await["queue"]["TotalEnqueued"].as_u64().unwrap()
    };
    for path in ["/ingest", "/enqueue"] {
        for processor in &processors {
            let before = taken(processor).await;
            until(&format!("{path} reaches each of them"), async || {
                post(path).await;
                taken(processor).await > before
            })
            .await;
        }
    }
    let total = post("/ingest").await;
    let status = until("everything is processed", async || {
        let status = http.json(gateway.address(), "/api/v1/status").await;
        if status["processor"]["stats"]["pool"]["ProcessedCount"] == total { Ok(status) } else { Err(status) }
    })
    .await;
    assert_eq!(status["processor"]["stats"]["pool"]["workers"], 12, "{status}");

    // An instance removed from the name gets no more requests, and clients see no errors.
    known.lock().retain(|address| *address != host(1));
    let addresses =
        format!(r#"upstream_addresses{{service="processor",target="http://processors.test:{port}"}}"#);
    for service in [gateway.address(), ingest.address()] {
        until("it is forgotten", async || http.metric(service, &addresses).await == Some(2.0)).await;
    }
    let before = taken(&processors[0]).await;
    for _ in 0..10 {
        post("/ingest").await;
        post("/enqueue").await;
    }
    assert_eq!(taken(&processors[0]).await, before);
}
