//! The whole pipeline as a subject. Publishers post to the gateway over HTTP, and subscribers read the processors'
//! result feeds.
//!
//! A publisher is an HTTP client (`client`). The gateway's "accepted" response is the acknowledgement, so *response*
//! time runs from due to accepted and *end to end* from due to processed. A subscriber reads the feeds of all
//! processors (`feed`). Request bodies carry the plan's messages in base64, so the ledger's envelope and checksum
//! travel through the pipeline. The message id in each response is also compared with the id under which the same bytes
//! were processed (`ids`), and `close` fails on a mismatch.
//!
//! Bounds: a fixed number of connections per producer, one request at a time on each, and a response timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use queuebench_queue::kafka::KafkaConfig;
use queuebench_queue::{
    Bound, Completions, DeliveryPromise, Depth, DepthError, Durability, Holder, Promise, Queue, QueueError,
    Statistics, SubscribeOptions,
};
use queuebench_testcontainers::Server;
use tokio_util::sync::CancellationToken;

use crate::description::pipeline::PipelineConfig;

mod client;
mod feed;
mod gateway_api;
mod ids;
mod response;

pub use client::PipelinePublisher;
pub use client::get;
pub use feed::{PipelineDelivery, PipelineSubscriber};
#[cfg(feature = "journeys")]
pub(crate) use gateway_api::{GatewayAccess, GatewayResponse, PATH};
use ids::Ids;

/// A handle to a running pipeline.
#[derive(Debug)]
pub struct Pipeline {
    config: PipelineConfig,
    counters: Arc<Counters>,
    ids: Arc<Ids>,
    stop: CancellationToken,
}

/// Counters that the client and the feed update.
#[derive(Debug, Default)]
struct Counters {
    accepted: AtomicU64,
    acknowledged: AtomicU64,
    rejected: AtomicU64,
    unknown: AtomicU64,
    reconnects: AtomicU64,
    delivered: AtomicU64,
    failed: AtomicU64,
    /// What the gateway said when it refused.
    rejections: parking_lot::Mutex<queuebench_queue::ClientErrors>,
}

impl Counters {
    fn add(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl Pipeline {
    /// Opens a pipeline whose services run at the addresses of `config`.
    ///
    /// # Errors
    /// When a setting or an address is missing.
    pub fn open(config: PipelineConfig) -> Result<Self, QueueError> {
        let wrong = |setting, reason| Err(QueueError::Setting { backend: config.name(), setting, reason });
        if config.gateway.is_empty() {
            return wrong("gateway", "no address".to_owned());
        }
        if config.feeds.is_empty() {
            return wrong("feeds", "no address".to_owned());
        }
        if let Err(reason) = config.validate() {
            return wrong("pipeline", reason);
        }
        Ok(Self { config, counters: Arc::default(), ids: Arc::default(), stop: CancellationToken::new() })
    }

    /// Gateway access for simulated users, who have their own HTTP client. `None` if `queue` is not a pipeline.
    #[cfg(feature = "journeys")]
    pub(crate) fn gateway_access<Q: Queue>(queue: &Q) -> Option<GatewayAccess> {
        let pipeline = (queue as &dyn std::any::Any).downcast_ref::<Self>()?;
        Some(GatewayAccess {
            url: format!("http://{}", pipeline.config.gateway),
            timeout: Duration::from_millis(pipeline.config.timeout_ms),
            ids: Arc::clone(&pipeline.ids),
        })
    }

    fn failed(&self, reason: String) -> QueueError {
        QueueError::Failed { backend: self.config.name(), reason }
    }
}

impl Queue for Pipeline {
    type Publisher = PipelinePublisher;
    type Subscriber = PipelineSubscriber;

    fn backend(&self) -> &'static str {
        self.config.name()
    }

    /// No accepted message is lost unless a service is killed. Workers and processors run concurrently, so order is not
    /// preserved.
    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: if self.config.queue.is_embedded() {
                Durability::Volatile
            } else {
                Durability::ProcessCrash
            },
        }
    }

    fn bounds(&self) -> Vec<Bound> {
        let mut bounds =
            vec![Bound::messages(Holder::Publisher, self.config.connections as usize, "connections")];
        if self.config.queue.server_kinds().contains(&Server::Kafka) {
            // The processors have the default of the library.
            let timeout_ms = KafkaConfig::default().session_timeout_ms;
            bounds.push(Bound::SessionTimeout(Duration::from_millis(timeout_ms.into())));
        }
        bounds
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<PipelinePublisher, QueueError> {
        let parts = client::Parts {
            counters: Arc::clone(&self.counters),
            ids: Arc::clone(&self.ids),
            completions,
            stop: self.stop.clone(),
        };
        PipelinePublisher::connect(&self.config, parts).await.map_err(|error| {
            self.failed(format!("cannot connect to the gateway at {}: {error}", self.config.gateway))
        })
    }

    async fn subscriber(&self, _options: SubscribeOptions) -> Result<PipelineSubscriber, QueueError> {
        let counters = Arc::clone(&self.counters);
        let ids = Arc::clone(&self.ids);
        PipelineSubscriber::connect(&self.config, counters, ids, self.stop.clone())
            .await
            .map_err(|error| self.failed(format!("cannot listen to the processors' results: {error}")))
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let mut total = None;
        for address in &self.config.feeds {
            let stats = get(address, "/stats", Duration::from_secs(2))
                .await
                .map_err(|error| self.failed(format!("/stats of the processor at {address}: {error}")))?;
            let stats: serde_json::Value = serde_json::from_slice(&stats)
                .map_err(|error| self.failed(format!("/stats of the processor at {address}: {error}")))?;
            if let Some(answer) = stats["queue"]["gone"].as_str() {
                return Err(DepthError::gone(self.config.name(), &answer));
            }
            let size = stats["queue"]["CurrentSize"].as_u64();
            total = match (total, size) {
                // In-memory queues are per processor, so sum them. A broker's queue is shared.
                (Some(before), Some(size)) if self.config.queue.is_embedded() => Some(before + size),
                (before, size) => before.max(size),
            };
        }
        Ok(Depth { ready: total, unacknowledged: total.map(|_| 0) })
    }

    fn client_errors(&self) -> queuebench_queue::ClientErrors {
        self.counters.rejections.lock().clone()
    }

    fn statistics(&self) -> Statistics {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &self.counters;
        Statistics {
            accepted: of(&counters.accepted),
            acknowledged: of(&counters.acknowledged),
            rejected: of(&counters.rejected),
            unknown: of(&counters.unknown),
            reconnects: of(&counters.reconnects),
            delivered: of(&counters.delivered),
            acked: of(&counters.delivered),
            ..Statistics::default()
        }
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let ids = self.ids.tally();
        let mut settings = BTreeMap::new();
        for (name, count) in [
            ("ids.matched", ids.matched),
            ("ids.mismatched", ids.mismatched),
            ("ids.accepted_only", ids.accepted_only),
            ("ids.processed_only", ids.processed_only),
            ("results.failed", self.counters.failed.load(Ordering::Relaxed)),
            ("client.reconnects", self.counters.reconnects.load(Ordering::Relaxed)),
        ] {
            settings.insert(name.to_owned(), count.to_string());
        }
        Ok(settings)
    }

    async fn close(&self, _deadline: Duration) -> Result<(), QueueError> {
        self.stop.cancel();
        match self.ids.tally().mismatched {
            0 => Ok(()),
            count => Err(self.failed(format!(
                "{count} messages were processed under a different id than the gateway's response gave"
            ))),
        }
    }

    /// The services remove what they created when they end.
    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}
