//! Checks a store that is not ours: a key-value bucket of NATS on three servers, while the links between them are slow.

#![cfg(unix)]

use std::sync::Arc;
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

/// Writes at the leader and reads at another server, as two instances of a service may.
///
/// The leader acknowledges a write when it learns that a majority has it. The other server learns that one delay of the
/// link later. Each key is read at least once within that delay, so the stale reads depend on no race.
struct Bucket {
    at_leader: Context,
    at_replica: Stream<()>,
}

impl Bucket {
    async fn create(urls: &[String]) -> Result<Self, Error> {
        let config = Config {
            name: STREAM.to_owned(),
            subjects: vec![format!("{SUBJECTS}.>")],
            max_messages_per_subject: 1,
            num_replicas: 3,
            allow_direct: true,
            ..Config::default()
        };
        let stream = jetstream::new(async_nats::connect(urls).await?).create_stream(config).await?;
        let leader = stream.cached_info().cluster.clone().and_then(|cluster| cluster.leader);

        let mut at_leader = None;
        let mut at_replica = None;
        for url in urls {
            let client = async_nats::connect(url).await?;
            if Some(client.server_info().server_name) == leader {
                at_leader = Some(jetstream::new(client));
            } else {
                at_replica = Some(jetstream::new(client).get_stream_no_info(STREAM).await?);
            }
        }
        let (at_leader, at_replica) = at_leader.zip(at_replica).ok_or("the bucket has no leader")?;
        Ok(Self { at_leader, at_replica })
    }
}

impl Store for Bucket {
    /// A direct get, as the key-value clients send it. Any replica may answer.
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        match self.at_replica.direct_get_last_for_subject(format!("{SUBJECTS}.{key}")).await {
            Ok(message) => Ok(Some(message.payload.into())),
            Err(error) if error.kind() == DirectGetErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::unknown(error)),
        }
    }

    async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        let stored = self.at_leader.publish(format!("{SUBJECTS}.{key}"), value.to_vec().into());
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
        .duration("8s")
        .trials(1)
        .run()
        .await?;
    let gravest = report.findings().first().map(|finding| finding.kind());
    assert_eq!(gravest, Some(FindingKind::PromiseBroken), "{report}");
    assert!(report.to_string().contains("get of A"), "{report}");
    Ok(())
}
