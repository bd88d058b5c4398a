//! The table of a subject with `backend = "program"`.

use std::path::PathBuf;
use std::time::Duration;

use queuebench_messages::units::Span;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::nats::Secret;
use queuebench_queue::{Credentials, DeliveryPromise, Durability, QueueConfig};
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::on_server;
use crate::description::overrides::Source;
use crate::description::{ClientSettings, Configured, Deployment, Endpoints, SettingsError, SubjectRequest};
use crate::profile::subject_table::DIRECTORY;

const LONGEST_TIMEOUT: Duration = Duration::from_secs(600);

/// How a program is started and judged.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProgramConfig {
    /// The program and its arguments. No shell reads them.
    pub command: Vec<String>,
    /// Where it runs, relative to the profile. Default `"."`.
    pub directory: PathBuf,
    /// The server to start: `redis`, `valkey`, `postgres`, `rabbitmq`, `nats`, `kafka`, `etcd` or `kv`. With `none`
    /// (default), the program finds its own.
    pub server: Option<String>,
    /// The delivery guarantee to check: `at-least-once` (default), `at-most-once` or `exactly-once`.
    pub promise: DeliveryPromise,
    /// What a sent job survives. Your program must ask its server for that.
    pub durability: Durability,
    /// Any table. The program gets it as JSON.
    pub settings: Map<String, Value>,
    /// How long the program may take to start. Default `60s`.
    pub ready_timeout: Span,
    /// How long a producer may take to respond. Default `20s`.
    pub answer_timeout: Span,
    /// How long a worker may take to leave after SIGTERM. Default `30s`.
    pub stop_timeout: Span,
    /// The run chooses the next four. They are beside the table in JSON, so that a profile cannot set them.
    #[serde(skip)]
    pub queue: String,
    #[serde(skip)]
    pub address: String,
    #[serde(skip)]
    pub password: Option<Secret>,
    #[serde(skip)]
    pub logs: Option<PathBuf>,
}

impl ProgramConfig {
    pub fn server(&self) -> Option<Server> {
        self.server.as_deref()?.parse().ok()
    }

    /// A queue of our own client on the program's servers, if this build has that client.
    pub fn witness_queue(&self) -> Option<QueueConfig> {
        let name = format!("{}-witness", self.queue.replace('_', "-"));
        let spec = QueueSpec {
            durability: self.durability.min(Durability::ProcessCrash),
            replicas: self.address.split(',').count().try_into().ok()?,
            ..QueueSpec::new(&name, &self.address)
        };
        let backend = self.server()?.name();
        let mut queue = json!(QueueConfig::fresh(backend, &spec)?);
        let credentials =
            Credentials { password: self.password().map(str::to_owned), ..Credentials::default() };
        QueueConfig::admit(backend, &mut queue[backend], &credentials);
        // By reference, as everywhere: by value, the settings of every backend would be compiled again.
        QueueConfig::deserialize(&queue).ok()
    }

    /// The password that the run has given the server.
    pub fn password(&self) -> Option<&str> {
        self.password.as_ref().map(Secret::reveal)
    }

    /// Whether no client can count the jobs that workers hold, whatever `held` says. AMQP counts only those that are
    /// ready. It makes the others ready again when their worker's connection closes.
    pub fn hides_held_jobs(&self) -> bool {
        self.url().starts_with("amqp")
    }

    /// The settings for the record: those that are the same in every trial and checkout.
    pub fn shown(&self) -> impl Iterator<Item = (String, Value)> + use<> {
        let all = json!(self).as_object().cloned().unwrap_or_default().into_iter();
        all.filter(|(key, value)| key != DIRECTORY && !value.is_null() && *value != json!({}))
    }

    /// The longest time that the program may add to a trial. The first producer, the others and the workers start in
    /// turn.
    pub fn longest_wait(&self) -> Duration {
        self.ready_timeout.0 * 3 + self.answer_timeout.0
    }

    /// The first server as its usual clients want it, with the login of the servers that we start.
    pub fn url(&self) -> String {
        let first = self.address.split(',').next().unwrap_or_default();
        self.server().map(|server| server.url(first, self.password())).unwrap_or_default()
    }
}

/// What the subject states, or else what its server gives a client that asks for nothing.
pub(super) fn durability(request: &SubjectRequest) -> Durability {
    if let Some(class) = request.stated_durability().or_else(|| request.configured_durability()) {
        return class;
    }
    match request.backend.server_kinds().first() {
        Some(server) => server.default_durability(),
        None => Durability::Volatile,
    }
}

/// The settings for a trial whose queue is called `queue`.
pub(in crate::description) fn configure(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    queue: &str,
) -> Result<Configured, SettingsError> {
    let request = source.request;
    let mut config: ProgramConfig = source.read_over(json!({
        "command": [],
        DIRECTORY: ".",
        "promise": DeliveryPromise::AtLeastOnce,
        "durability": durability(request),
        "settings": {},
        "ready_timeout": "60s",
        "answer_timeout": "20s",
        // The grace period of Kubernetes.
        "stop_timeout": "30s",
    }))?;
    if config.command.first().is_none_or(String::is_empty) {
        return Err(source.refuse(r#"a program needs a `command`, like ["python3", "worker.py"]"#));
    }
    for (key, Span(timeout)) in [
        ("ready_timeout", config.ready_timeout),
        ("answer_timeout", config.answer_timeout),
        ("stop_timeout", config.stop_timeout),
    ] {
        if timeout.is_zero() || timeout > LONGEST_TIMEOUT {
            return Err(
                source.refuse_key(&[key], format!("must be above 0 and at most {}", Span(LONGEST_TIMEOUT)))
            );
        }
    }
    if on_server(&request.overrides) != Ok(request.backend) {
        return Err(source.refuse_key(&["server"], "cannot be swept; write a system for each server"));
    }
    // The harness cannot examine what a program would do to the data of others.
    if Deployment::from_request(request).at.is_some() || endpoints.has_given() {
        return Err(source.refuse_key(
            &["server"],
            "must be one that the run starts, but `at` or --at gives its address; for a server of \
             your own, leave `server` out and pass the address in `settings`",
        ));
    }
    // The table may have `none`, a fork or another spelling. The trial gets the server's plain name.
    config.server = None;
    if let Some(&server) = request.backend.server_kinds().first() {
        config.server = Some(server.name().to_owned());
        config.address = endpoints.addresses(server);
        let running = endpoints.of_kind(server).next();
        config.password = running.and_then(|running| running.credentials().password).map(Secret::new);
    }
    // Frameworks are strict about names: River takes lower case only, and no two separators in a row.
    let parts: Vec<_> = queue.split('-').filter(|part| !part.is_empty()).collect();
    config.queue = parts.join("_").to_lowercase();
    Ok(ClientSettings::Program(Box::new(config)).into())
}
