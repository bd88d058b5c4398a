//! The services of a pipeline subject, fresh for every trial. A message passes the gateway, the ingest service and a
//! processor. The services stop in that order, and start in the opposite one.
//!
//! Stopping is part of the trial: a service that does not drain in time, or reports unfinished work, causes a warning
//! in the record.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use queuebench_harness::subject::Endpoints;
use queuebench_harness::subject::pipeline::{PipelineConfig, get};
use queuebench_model::text::unquoted;
use queuebench_queue::composite::Strategy;
use queuebench_testcontainers::{Service, ServiceSpec};
use tokio::task::JoinHandle;

/// How long a service may take to listen; a processor waits for its broker meanwhile.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The gateway takes so many connections beside those of the load, such as broken ones that it has not closed yet.
const FURTHER_CONNECTIONS: u32 = 4_096;
/// How often the services' task counts are polled.
const TASKS_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of one such poll.
const TASKS_LIMIT: Duration = Duration::from_secs(2);
/// How long a service may take to drain.
const STOP_LIMIT: Duration = Duration::from_secs(40);

/// Environment variables that configure a deployment and its clients, and must not leak into a trial. An empty variable
/// counts as unset.
const DEPLOYMENT_VARS: [&str; 13] = [
    "API_BEARER_TOKEN",
    "API_BEARER_TOKEN_FILE",
    "API_TLS_CERT",
    "API_TLS_KEY",
    "API_TLS_PORT",
    "COMPOSITE_PROVIDERS",
    "COMPOSITE_STRATEGY",
    "GRPC_TLS_PORT",
    "MAX_CONNECTIONS_PER_CLIENT",
    "METRICS_PORT",
    // An application's collector would get spans at the rate of the load.
    "OTEL_EXPORTER_OTLP_ENDPOINT",
    "RATE_LIMIT_CLIENT_PER_S",
    "RATE_LIMIT_PER_S",
];

/// The services of one trial.
pub(crate) struct Services {
    gateway: Service,
    ingest: Service,
    processors: Vec<Service>,
}

impl Services {
    /// Starts the services that `config` describes for a load of so many `producers`, and fills in their addresses.
    /// Processors use `name` for the streams, topics and groups that they create.
    pub(crate) async fn start(
        config: &mut PipelineConfig,
        producers: u16,
        strategy: Option<Strategy>,
        endpoints: &Endpoints<'_>,
        name: &str,
        logs: &Path,
    ) -> anyhow::Result<Self> {
        let mut processors = Vec::new();
        for number in 0..config.processors {
            let mut env = processor_env(config, endpoints, name)?;
            if let Some(strategy) = strategy {
                env.insert("COMPOSITE_STRATEGY".to_owned(), unquoted(&serde_json::json!(strategy)));
            }
            let label = format!("{name}-processor-{number}");
            // One after another, so that the first processor creates the streams and topics that the others use.
            processors.push(start_service("processor", label, env, logs).await?);
        }
        let urls: Vec<_> = processors.iter().map(|processor| processor.url().to_owned()).collect();
        let mut env = listen_on_free_port("INGEST_PORT");
        env.insert("PROCESSOR_URL".to_owned(), urls.join(","));
        let ingest = start_service("ingest", format!("{name}-ingest"), env, logs).await?;
        let mut env = listen_on_free_port("API_PORT");
        env.insert("PROCESSOR_URL".to_owned(), urls.join(","));
        env.insert("INGEST_URL".to_owned(), ingest.url().to_owned());
        // The gateway's default would shut out a part of a load with many producers.
        let connections = u32::from(producers) * config.connections + FURTHER_CONNECTIONS;
        env.insert("MAX_CONNECTIONS".to_owned(), connections.to_string());
        let gateway = start_service("api-gateway", format!("{name}-gateway"), env, logs).await?;
        config.gateway = authority(gateway.url());
        config.feeds = urls.iter().map(|url| authority(url)).collect();
        Ok(Self { gateway, ingest, processors })
    }

    /// Returns the process ids of all services.
    pub(crate) fn pids(&self) -> Vec<i32> {
        [&self.gateway, &self.ingest].into_iter().chain(&self.processors).map(Service::pid).collect()
    }

    /// Polls the total number of live tasks in all services, until the returned value is dropped.
    pub(crate) fn watch_tasks(&self) -> TaskWatch {
        let all = [&self.gateway, &self.ingest].into_iter().chain(&self.processors);
        TaskWatch::start(all.map(|service| authority(service.url())).collect())
    }

    /// Stops the services in the order in which messages pass; returns the errors of those that did not stop cleanly.
    pub(crate) async fn stop(self) -> Vec<String> {
        let mut problems = Vec::new();
        for service in [self.gateway, self.ingest].into_iter().chain(self.processors.into_iter().rev()) {
            if let Err(error) = service.stop(STOP_LIMIT).await {
                problems.push(error.to_string());
            }
        }
        problems
    }
}

/// The sum of the services' own counts of tasks, read from their metrics.
pub(crate) struct TaskWatch {
    count: Arc<AtomicU64>,
    watching: JoinHandle<()>,
}

impl TaskWatch {
    /// Starts a task that polls the services at `addresses` and stores the sum of their live tasks.
    fn start(addresses: Vec<String>) -> Self {
        let count = Arc::new(AtomicU64::new(0));
        let shared_count = Arc::clone(&count);
        let watching = tokio::spawn(async move {
            let mut tick = tokio::time::interval(TASKS_INTERVAL);
            loop {
                tick.tick().await;
                // A service that does not answer leaves the last sum in place.
                if let Some(sum) = alive_tasks(&addresses).await {
                    shared_count.store(sum, Ordering::Relaxed);
                }
            }
        });
        Self { count, watching }
    }

    /// Returns the shared counter with the latest sum. It is 0 until all services have answered one poll.
    pub(crate) fn count(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.count)
    }
}

impl Drop for TaskWatch {
    fn drop(&mut self) {
        self.watching.abort();
    }
}

/// Sums the live tasks in the metrics of the services at `addresses`. Returns `None` if any service gives no count.
async fn alive_tasks(addresses: &[String]) -> Option<u64> {
    let mut sum = 0;
    for address in addresses {
        let text = get(address, "/metrics", TASKS_LIMIT).await.ok()?;
        let text = String::from_utf8_lossy(&text);
        let line = text.lines().find_map(|line| line.strip_prefix("tokio_alive_tasks "))?;
        sum += line.trim().parse::<u64>().ok()?;
    }
    Some(sum)
}

/// The variables that make a service listen on any free port of this machine's loopback address.
fn listen_on_free_port(port_variable: &str) -> BTreeMap<String, String> {
    BTreeMap::from([
        ("BIND_HOST".to_owned(), "127.0.0.1".to_owned()),
        (port_variable.to_owned(), "0".to_owned()),
    ])
}

/// Starts `queuebench serve SERVICE` with the variables `env`, and without those of the user's own deployment.
async fn start_service(
    service: &str,
    name: String,
    env: BTreeMap<String, String>,
    logs: &Path,
) -> anyhow::Result<Service> {
    let program = crate::program::path().context("cannot find the current executable")?;
    let args = vec!["serve".to_owned(), service.to_owned()];
    let spec = ServiceSpec {
        name,
        program,
        args,
        env: DEPLOYMENT_VARS.iter().map(|name| ((*name).to_owned(), String::new())).chain(env).collect(),
        log_dir: logs.to_owned(),
        time_limit: START_LIMIT,
    };
    Ok(Service::start(spec).await?)
}

/// Returns the environment variables of a processor whose queue is called `name` and lies on the servers `endpoints`.
/// Fails if a server that the queue needs was not started, or is of a kind that the pipeline cannot use.
fn processor_env(
    config: &PipelineConfig,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut env: BTreeMap<&str, String> = BTreeMap::from([
        ("BIND_HOST", "127.0.0.1".to_owned()),
        ("PROCESSOR_PORT", "0".to_owned()),
        ("PROCESSOR_WORKERS", config.workers.to_string()),
        ("PROCESSOR_RESULT_FEED", "true".to_owned()),
        ("QUEUE_EPHEMERAL", "true".to_owned()),
        ("QUEUE_TYPE", config.queue.name().to_owned()),
        ("QUEUE_SIZE", config.queue_size.to_string()),
        ("SHUTDOWN_DEADLINE_S", "30".to_owned()),
    ]);
    for &server in config.queue.server_kinds() {
        let replicas: Vec<_> = endpoints.of_kind(server).collect();
        anyhow::ensure!(!replicas.is_empty(), "no {server} server was started");
        let variables = server.processor_environment(&replicas, name, config.processors);
        env.extend(variables.with_context(|| format!("the pipeline does not run over {server}"))?);
    }
    Ok(env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

/// Returns the `host:port` of a service's URL.
fn authority(url: &str) -> String {
    url.trim_start_matches("http://").trim_end_matches('/').to_owned()
}
