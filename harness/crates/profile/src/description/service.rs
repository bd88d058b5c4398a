//! The backend `service`: somebody's application that runs already, behind a broker or a URL.

use std::num::{NonZeroU16, NonZeroU32};
use std::time::Duration;

use queuebench_messages::units::Span;
use queuebench_queue::fields;
use queuebench_queue::service::{self, Destination, OtherTopics, Terms};
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::overrides::Source;
use super::settings::configure_from;
use super::{
    Backend, ClientSettings, Configured, Deployment, Endpoints, Kind, SettingsError, SubjectRequest,
};
use crate::profile::{Consumers, MessageOutline, Model, Profile, hide_in_url, placeholder_in};

mod place;
mod request;
mod stage;

pub use place::{Expectation, IdPlace};

pub use request::TOKEN_VARIABLE;
pub(super) use request::Token;
pub use stage::{Stage, Then};

pub const NAME: &str = "service";
/// The key beside its table in JSON, with the settings of the broker's client.
pub(super) const BROKER: &str = "broker";
/// The key beside those two, with the token of its requests.
pub(super) const TOKEN: &str = "token";
/// A service without a broker, or until its table has named one.
pub(super) const WITHOUT_SERVER: Backend = Backend(Kind::Service(None));

/// The keys of the brokers' clients that would name or change what belongs to the service.
const NOT_FOR_GUESTS: [&str; 11] = [
    "amend",
    "consumer",
    "durability",
    "exchange",
    "image",
    "program",
    "replicas",
    "stream",
    "subject",
    "topic",
    "transactions",
];

/// The value of `then` and `dead_letters` that says that a service has none.
const NONE: &str = "none";
/// Each stage has connections of its own, and adds a request to each poll.
const STAGES_MAX: usize = 16;

/// A key of a service that cannot be as it is, with the rest of a sentence that says why.
type KeyProblem = (&'static str, String);

const ONLY_FOR_RESULTS: &str = "says which results count, so it needs results to read";

/// The keys of a service's table. All others are those of its broker's client.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceConfig {
    /// `None` if the run sees only the responses of its `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Empty if the messages go to its `url`, and its group is not watched.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub to: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_from: Option<IdPlace>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http1: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http2: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connections: Option<NonZeroU16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    auth_header: Option<String>,
    /// It comes from a variable, and reaches a shard beside this table.
    #[serde(skip)]
    pub(super) token: Option<Token>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default, deserialize_with = "place::one_or_many", skip_serializing_if = "Vec::is_empty")]
    pub then: Vec<Then>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results_key: Option<String>,
    #[serde(default, rename = "match", skip_serializing_if = "Option::is_none")]
    pub id_place: Option<IdPlace>,
    #[serde(default, deserialize_with = "place::one_or_many", skip_serializing_if = "Vec::is_empty")]
    pub expect: Vec<Expectation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub results_per_message: Option<NonZeroU32>,
    #[serde(default = "default_timeout")]
    pub timeout: Span,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_harm: bool,
}

fn default_timeout() -> Span {
    Span(Duration::from_secs(10))
}

impl Backend {
    /// Whether it is somebody's service, which the run loads through its broker or its URL.
    pub fn is_service(self) -> bool {
        matches!(self.0, Kind::Service(_))
    }

    /// `None` unless a service can be loaded through this server.
    pub fn service_on(server: Server) -> Option<Self> {
        if service::terms(server.name()).is_some() { Some(Self(Kind::Service(Some(server)))) } else { None }
    }

    /// A service of which the run sees only the responses.
    pub const SERVICE_WITHOUT_BROKER: Self = WITHOUT_SERVER;

    /// The backend of this name. That of a service also depends on the broker that its settings name.
    pub fn with_settings(name: &str, settings: &toml::Table) -> Result<Self, String> {
        // A user's own backend may be called `service`, so the name goes first.
        match name.parse() {
            Err(unknown) if name == NAME => on_server(settings).ok_or(unknown),
            parsed => parsed,
        }
    }

    /// The names of the servers for which [`service_on`](Self::service_on) has one.
    pub fn brokers_of_services() -> String {
        let brokers = Server::ALL.into_iter().filter(|server| Self::service_on(*server).is_some());
        brokers.map(Server::name).collect::<Vec<_>>().join(", ")
    }
}

/// The backend of a service with these settings; `None` unless they name a broker, or only a URL.
pub(super) fn on_server(settings: &toml::Table) -> Option<Backend> {
    if settings.contains_key("url") && !settings.contains_key("server") {
        return Some(WITHOUT_SERVER);
    }
    let broker: Backend = settings.get("server")?.as_str()?.parse().ok()?;
    Backend::service_on(Server::ALL.into_iter().find(|server| server.name() == broker.name())?)
}

/// The keys of a table that describe the service itself.
pub(super) fn keys() -> &'static [&'static str] {
    fields::names::<ServiceConfig>().unwrap_or_default()
}

impl ServiceConfig {
    /// What its broker calls things, and what its messages can have.
    pub fn terms(&self) -> Terms {
        let Some(server) = &self.server else { return Terms::for_destination("URL") };
        let mut terms = service::terms(server).expect("validated: the server is a broker of services");
        if self.url.is_some() {
            // The header of a request is not that of a message.
            terms.id_header = None;
        }
        terms
    }

    /// Whether nothing but a response shows what the service does.
    pub fn sees_only_responses(&self) -> bool {
        self.server.is_none()
    }

    /// Where the messages go, like ``the topic `orders` of kafka``.
    pub fn entrance(&self) -> String {
        match (&self.url, &self.server) {
            (Some(url), _) => format!("{} {}", self.method(), hide_in_url(url)),
            (None, server) => {
                format!(
                    "the {} `{}` of {}",
                    self.terms().destination,
                    self.to,
                    server.as_deref().unwrap_or_default()
                )
            }
        }
    }

    /// Where the run sends its messages.
    pub fn destination(&self, profile: &Profile) -> Destination {
        let other_topics = match &self.then[..] {
            [] => OtherTopics::All,
            [Then::Nothing] => OtherTopics::None,
            _ => OtherTopics::Repartitions,
        };
        let name = self.to.clone();
        let has_keys = sends_keys(profile);
        Destination { name, field: self.field.clone(), has_keys, other_topics, ..Destination::default() }
    }

    /// The further stages that the user has named.
    pub fn stages(&self) -> impl Iterator<Item = &Stage> {
        self.then.iter().filter_map(|then| match then {
            Then::Stage(stage) => Some(stage),
            Then::Nothing => None,
        })
    }

    /// Where the messages that have failed arrive.
    pub fn dead_letters(&self) -> Option<&str> {
        self.dead_letters.as_deref().filter(|name| *name != NONE)
    }

    /// How long a trial goes on after its last message is done, since that may yet become a dead letter, or get a second result.
    pub fn wait_after_last_message(&self, profile: &Profile) -> Duration {
        let awaits_repeats = profile.await_repeats && self.results.is_some();
        if self.dead_letters().is_some() || awaits_repeats { self.timeout.0 } else { Duration::ZERO }
    }

    /// Whether the user has said both where retries go and where dead letters go, be that nowhere.
    pub fn names_its_detours(&self) -> bool {
        !self.then.is_empty() && self.dead_letters.is_some()
    }

    /// The group that reads a stage.
    pub fn group_of<'a>(&'a self, stage: &'a Stage) -> &'a str {
        if let Some(own) = &stage.group {
            return own;
        }
        if self.terms().groups_are_queues { &stage.name } else { self.group.as_deref().unwrap_or_default() }
    }

    /// Where the run reads the results, if it reads any.
    pub fn destination_of_results(&self, input: &Destination) -> Option<Destination> {
        Some(Destination {
            name: self.results.clone()?,
            field: self.field.clone(),
            has_keys: false,
            key: self.results_key.clone(),
            may_take: self.allow_harm,
            input: if self.to.is_empty() { None } else { Some(Box::new(input.clone())) },
            ..Destination::default()
        })
    }

    /// Whether the messages that the run sends would arrive where it reads the results.
    fn reads_own_messages(&self, messages: Option<&MessageOutline>) -> bool {
        if self.url.is_some() {
            return false;
        }
        let Some(results) = &self.results else { return false };
        let Some(pattern) = &self.results_key else { return service::matches(results, &self.to) };
        let key = messages.map(|messages| messages.example().key).unwrap_or_default();
        *results == self.to && service::matches(pattern, &String::from_utf8_lossy(&key))
    }

    /// The first key that cannot be as it is, and why.
    pub fn problem(&self, profile: &Profile) -> Option<KeyProblem> {
        self.check(profile).err()
    }

    fn check(&self, profile: &Profile) -> Result<(), KeyProblem> {
        // The check of the profile's files reports one that cannot be read.
        let messages = profile.message_outline().ok().flatten();
        let messages = messages.as_deref();
        self.check_requests(profile, messages)?;
        self.check_placeholders()?;
        self.check_stages_and_dead_letters()?;
        if let Some(header) = self.terms().id_header
            && let Some(reason) = profile.repeated_id(header, false)
        {
            return refuse("to", reason);
        }
        self.check_names()?;
        self.check_results(messages)?;
        self.check_against_broker(sends_keys(profile))?;

        let deadline = profile.drain_deadline;
        let is_awaited = self.url.is_some() || self.results.is_some() || self.dead_letters().is_some();
        let outlasts_trial = is_awaited && self.timeout >= deadline;
        if self.timeout.0 < Duration::from_secs(1) || outlasts_trial {
            return refuse(
                "timeout",
                format!("must be at least 1s, and below the drain deadline of {deadline}"),
            );
        }
        Ok(())
    }

    /// Refuses a placeholder in a name, where nothing would fill it.
    fn check_placeholders(&self) -> Result<(), KeyProblem> {
        let mut names = vec![
            ("to", Some(&self.to)),
            ("results", self.results.as_ref()),
            ("group", self.group.as_ref()),
            ("results_key", self.results_key.as_ref()),
            ("field", self.field.as_ref()),
            ("dead_letters", self.dead_letters.as_ref()),
        ];
        for stage in self.stages() {
            names.push(("then", Some(&stage.name)));
        }
        for (key, name) in names {
            if let Some(name) = name
                && let Some(placeholder) = placeholder_in(name)
            {
                let places = if self.terms().has_keys { "--key, --header" } else { "--header" };
                return refuse(
                    key,
                    format!(
                        "is the same for all messages, so it cannot have {placeholder}; that goes into {places} or the body"
                    ),
                );
            }
        }
        Ok(())
    }

    fn check_stages_and_dead_letters(&self) -> Result<(), KeyProblem> {
        let stages = self.stages().count();
        if stages > STAGES_MAX {
            return refuse("then", format!("can name at most {STAGES_MAX} stages"));
        }
        if stages > 0 && self.group.is_none() {
            return refuse(
                "then",
                "follows the messages that the first group has passed, so it needs that `group` too",
            );
        }
        if stages > 0 && self.then.contains(&Then::Nothing) {
            return refuse("then", "cannot be `none` beside a stage");
        }

        let Some(pattern) = self.dead_letters() else { return Ok(()) };
        if pattern.is_empty() {
            return refuse("dead_letters", "must be a name, or `none`");
        }
        if !self.to.is_empty() && service::matches(pattern, &self.to) {
            return refuse(
                "dead_letters",
                "also matches where the messages are sent, so each would count as failed",
            );
        }
        let covers_results = self.results.as_ref().is_some_and(|results| service::matches(pattern, results));
        if covers_results || self.stages().any(|stage| service::matches(pattern, &stage.name)) {
            return refuse(
                "dead_letters",
                "also matches the results or a stage, so each message there would count as failed",
            );
        }
        Ok(())
    }

    /// Checks that the table names where to send, and a way to see what the service does.
    fn check_names(&self) -> Result<(), KeyProblem> {
        if self.sees_only_responses() {
            let names = [&self.group, &self.results, &self.dead_letters, &self.field];
            if names.iter().any(|name| name.is_some()) || !self.to.is_empty() {
                return refuse("server", "must name the broker that has the service's topics and groups");
            }
            return Ok(());
        }
        if self.to.is_empty() && (self.url.is_none() || self.group.is_some()) {
            return refuse(
                "to",
                format!("must name the {} that the service reads", self.terms().destination),
            );
        }
        if self.group.is_none() && self.results.is_none() {
            return refuse(
                "group",
                "must be given unless results are read, or nothing shows what the service does",
            );
        }
        for (key, name) in [("group", &self.group), ("results", &self.results), ("field", &self.field)] {
            if name.as_deref() == Some("") {
                return refuse(key, "must be a name");
            }
        }
        Ok(())
    }

    /// Checks the keys that say where the results are, and which of them count.
    fn check_results(&self, messages: Option<&MessageOutline>) -> Result<(), KeyProblem> {
        if self.reads_own_messages(messages) {
            let key = if self.results_key.is_some() { "results_key" } else { "results" };
            return refuse(
                key,
                "also matches where the messages are sent, so each would pass for its own result",
            );
        }
        let reads_results = self.results.is_some();
        if reads_results != self.id_place.is_some() {
            return refuse(
                "match",
                "must be given with results, and only with them: it says where each has the {{id}}, like `body.order_id`",
            );
        }
        let has_other_id =
            self.id_from.is_some() || self.requests()?.is_some_and(|requests| requests.has_id());
        if reads_results && !has_other_id && messages.is_some_and(|messages| !messages.has_ids()) {
            if self.url.is_some() {
                return refuse(
                    "match",
                    "needs {{id}} or {{uuid}} in every request, or --id-from for an id that the service makes",
                );
            }
            return refuse(
                "match",
                "needs {{id}} or {{uuid}} in every message: put it into the body, the key or a header. A dump's \
                 placeholders are not filled, so give one with --key or --header",
            );
        }
        if !reads_results && !self.expect.is_empty() {
            return refuse("expect", ONLY_FOR_RESULTS);
        }
        if !reads_results && self.results_per_message.is_some() {
            return refuse("results_per_message", ONLY_FOR_RESULTS);
        }
        Ok(())
    }

    /// Refuses keys, fields and routing where the broker has none. `sends_keys` says that the load's messages have keys.
    fn check_against_broker(&self, sends_keys: bool) -> Result<(), KeyProblem> {
        let server = self.server.as_deref().unwrap_or(NAME);
        let terms = self.terms();
        if !terms.has_keys {
            if self.expect.iter().any(|expectation| expectation.place == IdPlace::Key) {
                return refuse("expect", format!("cannot name `key`, since a message of {server} has none"));
            }
            if self.id_place == Some(IdPlace::Key) {
                return refuse("match", format!("cannot be `key`, since a message of {server} has none"));
            }
            if sends_keys {
                return refuse(
                    "server",
                    format!(
                        "names {server}, whose messages have no key, but --key or a dump gives one; send it as a header"
                    ),
                );
            }
        }
        if self.field.is_some() && !terms.has_fields {
            return refuse("field", format!("has no effect: a message of {server} has no fields"));
        }
        let reads_from_exchange = terms.routes_results && self.results.is_some();
        if self.results_key.is_some() && !reads_from_exchange {
            return refuse("results_key", "is only for results from an exchange");
        }
        Ok(())
    }
}

/// Whether the messages of a load have keys.
pub fn sends_keys(profile: &Profile) -> bool {
    // The check of the profile's files reports messages that cannot be read.
    let outline = profile.message_outline().ok().flatten();
    profile.workload.has_keys() || outline.is_some_and(|outline| outline.has_keys())
}

fn refuse(key: &'static str, reason: impl Into<String>) -> Result<(), KeyProblem> {
    Err((key, reason.into()))
}

impl SubjectRequest {
    /// The keys of its table that describe the service; `None` unless it is one, and they can be read.
    pub fn service(&self) -> Option<ServiceConfig> {
        let Kind::Service(server) = self.backend.0 else { return None };
        let mut own = self.overrides.clone();
        own.retain(|key, _| keys().contains(&key));
        let config: ServiceConfig = own.try_into().ok()?;
        Some(config.completed(server.map(Server::name)))
    }

    /// The same subject as a client of its broker.
    pub(super) fn broker_of_service(&self) -> Self {
        let mut overrides = self.overrides.clone();
        overrides.retain(|key, _| !keys().contains(&key));
        let broker = self.backend.server_kinds().first().map_or(NAME, |server| server.name());
        Self { name: self.name.clone(), backend: Backend::named(broker), durability: None, overrides }
    }
}

/// Why a subject cannot run `profile`; `None` if it can. At least one of the two must be for services.
pub(super) fn cannot_run(request: &SubjectRequest, profile: &Profile) -> Option<&'static str> {
    let workload = &profile.workload;
    if !request.backend.is_service() {
        return Some("`workload.message` is for a system with `backend = \"service\"`");
    }
    if workload.message.is_none() {
        return Some("a service needs its own messages: give `workload.message` in place of `payload`");
    }
    let has_body = workload.message.as_ref().is_some_and(|message| message.path.is_some());
    if !has_body && !request.overrides.contains_key("url") {
        return Some("only a request to a `url` can do without a body: give `workload.message` a `path`");
    }
    let is_on_rabbitmq = request.backend.server_kinds().iter().any(|server| server.name() == "rabbitmq");
    if profile.shards > 1 && is_on_rabbitmq && !request.overrides.contains_key("url") {
        return Some(
            "RabbitMQ does not tell where a message is in its queue, so one shard must send them all; raise `producers`",
        );
    }
    if workload.topics > 1 || workload.groups > 1 {
        return Some("a service has one destination and one group");
    }
    let stops_consumers = profile.phases.iter().any(|phase| phase.consumers != Consumers::Running);
    if workload.consumers > 1 || profile.consumer.is_some() || stops_consumers {
        return Some("a service has its own consumers, which the run does not control");
    }
    if profile.has_faults() {
        return Some("the run breaks neither a service nor its broker");
    }
    if profile.phases.iter().any(|phase| phase.model == Model::Closed) {
        return Some("a closed phase would send as fast as the messages are taken; give each phase a rate");
    }
    None
}

/// The settings of a service: its own keys, and those of a client of its broker.
pub(super) fn configure(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    check_leaves_broker_alone(source)?;
    let broker = source.request.broker_of_service();
    let server = source.request.backend.server_kinds().first().map(|server| server.name());
    let config = read_own_keys(source)?.completed(server);
    if let Some((key, reason)) = config.problem(source.profile) {
        return Err(source.refuse_key(&[key], reason));
    }

    // The client's error lists only its own keys, and not those of a service.
    let name_slip = |error| match misspelt_key(&broker.overrides) {
        Some((wrong, meant)) => source.refuse_key(&[wrong], format!("is unknown (did you mean `{meant}`?)")),
        None => error,
    };
    let mut json: Value = json!({ NAME: config });
    if let Some(Token(token)) = &config.token {
        json[TOKEN] = token.as_str().into();
    }
    let mut queue = None;
    if server.is_some() {
        let of_broker =
            configure_from(Source { request: &broker, ..source }, endpoints, name).map_err(name_slip)?;
        queue = Some(of_broker.client.into_queue().ok_or_else(|| source.refuse("has no broker"))?);
        json[BROKER] = of_broker.json;
    } else if let Some(key) = broker.overrides.keys().next() {
        return Err(name_slip(source.refuse_key(&[key], "is no key of a service without a `server`")));
    }
    Ok(Configured { client: ClientSettings::Service { config: Box::new(config), queue }, json })
}

/// Refuses the settings that would choose or change the service's broker.
fn check_leaves_broker_alone(source: Source<'_>) -> Result<(), SettingsError> {
    let request = source.request;
    for key in NOT_FOR_GUESTS.into_iter().chain(Deployment::SETUP_KEYS) {
        if request.overrides.contains_key(key) {
            return Err(source.refuse_key(&[key], "has no effect: the run takes a service's broker as it is"));
        }
    }
    if request.durability.is_some() {
        return Err(source.refuse("--durability has no effect: the run takes a service's broker as it is"));
    }
    if on_server(&request.overrides) != Some(request.backend) {
        return Err(source.refuse_key(&["server"], "cannot be swept; write a system for each server"));
    }
    Ok(())
}

/// Reads the keys that describe the service. They are added one at a time, so that an error names the wrong one.
fn read_own_keys(source: Source<'_>) -> Result<ServiceConfig, SettingsError> {
    let mut table = json!({});
    for (key, value) in &source.request.overrides {
        if key != "server" && keys().contains(&key.as_str()) {
            table[key] = json!(value);
            ServiceConfig::deserialize(&table).map_err(|error| source.cannot_read(key, &error))?;
        }
    }
    ServiceConfig::deserialize(&table).map_err(|error| source.refuse(error))
}

/// The first key of `settings` that is one slip away from a key of a service, with that key.
fn misspelt_key(settings: &toml::Table) -> Option<(&str, &'static str)> {
    for written in settings.keys() {
        for &own in keys() {
            // Too many words are one slip away from `to`.
            if own.len() > 2 && strsim::osa_distance(written, own) == 1 {
                return Some((written.as_str(), own));
            }
        }
    }
    None
}
