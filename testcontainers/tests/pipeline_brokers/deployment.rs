//! Stock brokers, several processors over them, and a load.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use queuebench_pipeline::config::{ProcessorConfig, ServerConfig};
use queuebench_pipeline::processor::{self, Processing, ProcessingError, Processor};
use queuebench_pipeline::wire::DataMessage;
use queuebench_testcontainers::{Needs, Running, Server, StartOptions, Via, start};
use queuebench_waiting::{DEADLINE, until};
use tempfile::TempDir;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// `QUEUE_TYPE`, the children, and the strategy.
pub(crate) type QueueKind = (&'static str, &'static str, &'static str);

/// A broker with its makers' defaults. Kafka thus creates a topic on first use.
pub(crate) struct Broker {
    pub(crate) running: Running,
    data: TempDir,
}

impl Broker {
    pub(crate) async fn start(server: Server) -> Self {
        let data = tempfile::tempdir().unwrap();
        let options = StartOptions {
            external: None,
            via: Via::Native,
            data_dir: Some(data.path().to_owned()),
            time_limit: DEADLINE,
            ..StartOptions::from_env(server)
        };
        let mut needs = Needs::default();
        needs.setup.is_stock = true;
        Self { running: start(server, StartOptions { needs, ..options }).await.unwrap(), data }
    }

    pub(crate) fn nats_url(&self) -> String {
        format!("nats://{}", self.running.address().trim_start_matches("nats://"))
    }

    /// Call it while the broker is down.
    pub(crate) fn lose_data(&self) {
        empty(self.data.path());
    }
}

/// Removes the data. Kafka does not start without the files that formatting wrote, so those stay.
fn empty(folder: &Path) {
    const FORMATTED: [&str; 3] =
        ["meta.properties", "bootstrap.checkpoint", "00000000000000000000-0000000000.checkpoint"];
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            empty(&path);
            // It may hold one of those files.
            let _ = std::fs::remove_dir(&path);
        } else if !FORMATTED.iter().any(|name| path.ends_with(name)) {
            std::fs::remove_file(&path).unwrap();
        }
    }
}

/// Counts how often each id was processed, by all processors together.
#[derive(Clone, Default)]
pub(crate) struct Counts(pub(crate) Arc<Mutex<BTreeMap<String, u32>>>);

impl Processing for Counts {
    async fn process(&self, message: &DataMessage) -> Result<Vec<u8>, ProcessingError> {
        let mut counts = self.0.lock();
        let count = counts.entry(message.id.clone()).or_default();
        *count += 1;
        if *count > 1 {
            tracing::info!(id = message.id, "processed again");
        }
        Ok(Vec::new())
    }
}

type Http = Client<HttpConnector, Full<Bytes>>;

/// The status and the body; `None` if the connection fails.
pub(crate) async fn post(http: &Http, address: SocketAddr, path: &str, body: String) -> Option<(u16, Bytes)> {
    let request = http::Request::post(format!("http://{address}{path}")).body(body.into()).unwrap();
    let answer = http.request(request).await.ok()?;
    Some((answer.status().as_u16(), answer.into_body().collect().await.ok()?.to_bytes()))
}

pub(crate) fn message(id: &str) -> String {
    format!(r#"{{"id":"{id}"}}"#)
}

pub(crate) struct Processors {
    /// Of the next processor.
    pub(crate) config: ProcessorConfig,
    pub(crate) counts: Counts,
    /// The ids that must be processed.
    pub(crate) accepted: Vec<String>,
    /// The number of ids that were given out.
    pub(crate) sent: usize,
    all: Vec<Processor>,
    /// Those that a load sends to.
    addresses: Arc<Mutex<Vec<SocketAddr>>>,
    http: Http,
    /// The processors share one thread, so that a test can freeze them.
    runtime: Handle,
    _ends_runtime: oneshot::Sender<()>,
}

impl Processors {
    /// None runs yet. `name` is that of their stream, topic and group.
    pub(crate) fn new(name: &str, queue: QueueKind, nats: &Broker, kafka: Option<&Broker>) -> Self {
        let config = ProcessorConfig {
            server: ServerConfig::loopback(),
            nats_url: nats.nats_url(),
            nats_stream: name.to_owned(),
            kafka_brokers: kafka.map(|kafka| kafka.running.address().to_owned()).unwrap_or_default(),
            kafka_topic: name.to_owned(),
            kafka_consumer_group: name.to_owned(),
            // A message for a broker that is down is refused only after this long.
            publish_timeout_ms: 8_000,
            ..ProcessorConfig::default()
        };
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (ends_runtime, end) = oneshot::channel();
        let mut processors = Self {
            config,
            counts: Counts::default(),
            accepted: Vec::new(),
            sent: 0,
            all: Vec::new(),
            addresses: Arc::default(),
            // A processor that thaws closes its idle connections, just when the next request would use one.
            http: Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build_http(),
            runtime: runtime.handle().clone(),
            _ends_runtime: ends_runtime,
        };
        std::thread::spawn(move || runtime.block_on(end));
        processors.choose(queue);
        processors
    }

    /// Sets the queue of the processors that are added from now on.
    pub(crate) fn choose(&mut self, (queue_type, children, strategy): QueueKind) {
        self.config.queue_type = queue_type.to_owned();
        self.config.composite_providers = children.to_owned();
        self.config.composite_strategy = strategy.to_owned();
    }

    pub(crate) async fn add(&mut self) {
        let starting = processor::start_processing(self.config.clone(), self.counts.clone());
        let processor = self.runtime.spawn(starting).await.unwrap().unwrap();
        self.addresses.lock().push(processor.address());
        self.all.push(processor);
    }

    pub(crate) async fn stop_oldest(&mut self) {
        self.addresses.lock().remove(0);
        self.all.remove(0).shutdown(DEADLINE).await.unwrap();
    }

    pub(crate) async fn stop(mut self) {
        while !self.all.is_empty() {
            self.stop_oldest().await;
        }
    }

    /// Holds up all their tasks until the result is dropped. The threads of Kafka's client go on.
    pub(crate) async fn freeze(&self) -> mpsc::Sender<()> {
        let (thaw, thawed) = mpsc::channel();
        let (frozen, is_frozen) = oneshot::channel();
        self.runtime.spawn(async move {
            frozen.send(()).unwrap();
            thawed.recv()
        });
        is_frozen.await.unwrap();
        thaw
    }

    pub(crate) async fn ask(&self, processor: usize, path: &str, body: String) -> (u16, Bytes) {
        post(&self.http, self.all[processor].address(), path, body).await.unwrap()
    }

    pub(crate) fn next_id(&mut self) -> String {
        self.sent += 1;
        format!("m{}", self.sent)
    }

    async fn takes_a_message(&mut self, processor: usize) -> bool {
        let id = self.next_id();
        let is_accepted = self.ask(processor, "/enqueue", message(&id)).await.0 == 202;
        if is_accepted {
            self.accepted.push(id);
        }
        is_accepted
    }

    /// Waits until each processor's readiness and its answers to messages both say `serves`, and all is processed.
    pub(crate) async fn check(&mut self, serves: bool) {
        for processor in 0..self.all.len() {
            until("readiness", async || {
                (self.ask(processor, "/ready", String::new()).await.0 == 200) == serves
            })
            .await;
            if serves {
                for _ in 0..8 {
                    until("an accepted message", async || self.takes_a_message(processor).await).await;
                }
            } else {
                assert!(!self.takes_a_message(processor).await, "it takes messages although it is not ready");
            }
        }
        let is_processed = async || self.accepted.iter().all(|id| self.counts.0.lock().contains_key(id));
        until("every accepted message is processed", is_processed).await;
    }

    pub(crate) async fn until_empty(&self) {
        for processor in 0..self.all.len() {
            until("an empty queue", async || {
                let (_, stats) = self.ask(processor, "/stats", String::new()).await;
                serde_json::from_slice::<serde_json::Value>(&stats).unwrap()["queue"]["CurrentSize"] == 0
            })
            .await;
        }
    }

    /// Sends up to a hundred messages a second to the processors in turn.
    pub(crate) fn load(&mut self) -> Load {
        let prefix = self.next_id();
        let addresses = Arc::clone(&self.addresses);
        let http = self.http.clone();
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let accepted = Arc::<Mutex<Vec<_>>>::default();
        let noted = Arc::clone(&accepted);
        let sending = tokio::spawn(async move {
            for number in (0..).take_while(|_| !stopped.is_cancelled()) {
                let id = format!("{prefix}-{number}");
                let sent = Instant::now();
                let address = *addresses.lock().iter().cycle().nth(number).unwrap();
                if post(&http, address, "/enqueue", message(&id))
                    .await
                    .is_some_and(|(status, _)| status == 202)
                {
                    noted.lock().push((id, sent));
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        Load { stop, sending, accepted }
    }
}

pub(crate) struct Load {
    stop: CancellationToken,
    sending: JoinHandle<()>,
    accepted: Arc<Mutex<Vec<(String, Instant)>>>,
}

impl Load {
    pub(crate) async fn until_more_are_accepted(&self, count: usize) {
        let before = self.accepted.lock().len();
        until("more of the load is accepted", async || self.accepted.lock().len() >= before + count).await;
    }

    /// Returns the accepted ids, each with the time at which it was sent.
    pub(crate) async fn stop(self) -> Vec<(String, Instant)> {
        self.stop.cancel();
        self.sending.await.unwrap();
        std::mem::take(&mut self.accepted.lock())
    }
}
