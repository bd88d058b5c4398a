//! Checks a store that is not ours: a key-value bucket of NATS on three servers, while the links between them are slow.

#![cfg(target_os = "linux")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::stream::{Config, DirectGetErrorKind, Stream};
use async_nats::jetstream::{self, Context};
use queuebench::finding::FindingKind;
use queuebench::{Broker, LoadTest, Store, StoreError};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The bucket `orders` is this stream, with a subject for each key.
const STREAM: &str = "KV_orders";
const SUBJECTS: &str = "$KV.orders";

/// Uses one connection to each server in turn, as the instances of a service would.
struct Bucket {
    connections: Vec<(Context, Stream<()>)>,
    calls: AtomicUsize,
}

impl Bucket {
    async fn create(urls: &[String]) -> Result<Self, Error> {
        let mut connections = Vec::new();
        for url in urls {
            let jetstream = jetstream::new(async_nats::connect(url).await?);
            let stream = jetstream.get_stream_no_info(STREAM).await?;
            connections.push((jetstream, stream));
        }
        let config = Config {
            name: STREAM.to_owned(),
            subjects: vec![format!("{SUBJECTS}.>")],
            max_messages_per_subject: 1,
            num_replicas: 3,
            allow_direct: true,
            ..Config::default()
        };
        connections[0].0.create_stream(config).await?;
        Ok(Self { connections, calls: AtomicUsize::new(0) })
    }

    fn connection(&self) -> &(Context, Stream<()>) {
        &self.connections[self.calls.fetch_add(1, Ordering::Relaxed) % self.connections.len()]
    }
}

impl Store for Bucket {
    /// A direct get, as the key-value clients send it. Any replica may answer.
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let (_, stream) = self.connection();
        match stream.direct_get_last_for_subject(format!("{SUBJECTS}.{key}")).await {
            Ok(message) => Ok(Some(message.payload.into())),
            Err(error) if error.kind() == DirectGetErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::unknown(error)),
        }
    }

    async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        let (jetstream, _) = self.connection();
        let stored = jetstream.publish(format!("{SUBJECTS}.{key}"), value.to_vec().into());
        let failed = |error: PublishError| match error.kind() {
            // No server was listening, so none has the write.
            PublishErrorKind::StreamNotFound => StoreError::refused(error),
            _ => StoreError::unknown(error),
        };
        stored.await.map_err(failed)?.await.map(drop).map_err(failed)
    }
}

/// NATS does not promise that a direct get is up to date, so this is no bug of NATS. A test of your own store ends with
/// `report.assert_passed()` instead.
#[tokio::test]
async fn a_direct_get_may_be_stale() -> Result<(), Error> {
    let nats =
        Arc::new(Broker::builder("nats").replicas(3).queue(STREAM).prepare_for("slow-link").start().await?);
    let bucket = Bucket::create(nats.urls()).await?;
    let report = LoadTest::new("bucket")
        .store("bucket", bucket)
        .fault_with("slow the links", "2s", move || {
            let nats = nats.clone();
            async move { nats.fault_for("slow-link", Duration::from_secs(5)).await }
        })
        .rate("300/s")
        .duration("10s")
        .trials(1)
        .run()
        .await?;
    let gravest = report.findings().first().map(|finding| finding.kind());
    assert_eq!(gravest, Some(FindingKind::PromiseBroken), "{report}");
    assert!(report.to_string().contains("get of A"), "{report}");
    Ok(())
}
