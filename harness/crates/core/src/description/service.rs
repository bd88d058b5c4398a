//! The backend `service`: somebody's application behind a broker that runs already.

use std::num::NonZeroU32;
use std::time::Duration;

use queuebench_queue::service::{self, Destination, OtherTopics, Terms};
use queuebench_queue::{QueueConfig, fields};
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::overrides::Source;
use super::settings::configure_from;
use super::{
    Backend, ClientSettings, Configured, Deployment, Endpoints, Kind, SettingsError, SubjectRequest,
};
use crate::profile::{Consumers, MessageOutline, Model, Profile, placeholder_in};
use crate::units::Span;

mod place;
mod stage;

pub use place::{Expectation, IdPlace};
pub use stage::{Stage, Then};

pub(crate) const NAME: &str = "service";
/// The key beside its table in JSON, with the settings of the broker's client.
pub(super) const BROKER: &str = "broker";
/// A service until its table has named the broker.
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

const ONLY_FOR_RESULTS: &str = "says which results count, so it needs results to read";

/// The keys of a service's table. All others are those of its broker's client.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct ServiceConfig {
    pub server: String,
    pub to: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) field: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default, deserialize_with = "place::one_or_many", skip_serializing_if = "Vec::is_empty")]
    pub then: Vec<Then>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dead_letters: Option<String>,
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
    pub(crate) allow_harm: bool,
}

fn default_timeout() -> Span {
    Span(Duration::from_secs(10))
}

impl Backend {
    /// Whether it is somebody's service, which the run loads through its broker.
    pub fn is_service(self) -> bool {
        matches!(self.0, Kind::Service(_))
    }

    /// `None` unless a service can be loaded through this server.
    #[doc(hidden)]
    pub fn service_on(server: Server) -> Option<Self> {
        service::terms(server.name()).map(|_| Self(Kind::Service(Some(server))))
    }

    /// The backend of this name. That of a service also depends on the broker that its settings name.
    #[doc(hidden)]
    pub fn with_settings(name: &str, settings: &toml::Table) -> Result<Self, String> {
        name.parse().or_else(|unknown| on_server(settings).filter(|_| name == NAME).ok_or(unknown))
    }

    /// The names of the servers for which [`service_on`](Self::service_on) has one.
    #[doc(hidden)]
    pub fn brokers_of_services() -> String {
        let brokers = Server::ALL.into_iter().filter(|server| Self::service_on(*server).is_some());
        brokers.map(Server::name).collect::<Vec<_>>().join(", ")
    }
}

/// The backend of a service with these settings; `None` unless they name a broker.
pub(super) fn on_server(settings: &toml::Table) -> Option<Backend> {
    let broker: Backend = settings.get("server")?.as_str()?.parse().ok()?;
    Backend::service_on(Server::ALL.into_iter().find(|server| server.name() == broker.name())?)
}

pub(super) fn keys() -> &'static [&'static str] {
    fields::names::<ServiceConfig>().unwrap_or_default()
}

impl ServiceConfig {
    pub fn terms(&self) -> Terms {
        service::terms(&self.server).expect("validated: the server is a broker of services")
    }

    pub(crate) fn destination(&self, has_keys: bool) -> Destination {
        let other_topics = match &self.then[..] {
            [] => OtherTopics::All,
            [Then::Nothing] => OtherTopics::None,
            _ => OtherTopics::Repartitions,
        };
        let name = self.to.clone();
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

    /// The group that reads a stage.
    pub fn group_of<'a>(&'a self, stage: &'a Stage) -> &'a str {
        let usual = if self.terms().groups_are_queues { Some(&stage.name) } else { self.group.as_ref() };
        stage.group.as_ref().or(usual).map_or("", String::as_str)
    }

    pub(crate) fn destination_of_results(&self, input: &Destination) -> Option<Destination> {
        Some(Destination {
            name: self.results.clone()?,
            field: self.field.clone(),
            has_keys: false,
            key: self.results_key.clone(),
            may_take: self.allow_harm,
            input: Some(Box::new(input.clone())),
            ..Destination::default()
        })
    }

    fn reads_own_messages(&self, messages: Option<&MessageOutline>) -> bool {
        let Some(results) = &self.results else { return false };
        let Some(pattern) = &self.results_key else { return service::matches(results, &self.to) };
        let key = messages.map(|messages| messages.example().key).unwrap_or_default();
        *results == self.to && service::matches(pattern, &String::from_utf8_lossy(&key))
    }

    /// The first name that has a placeholder, which nothing would fill.
    fn unfilled_name(&self) -> Option<(&'static str, String)> {
        let names = [
            ("to", Some(&self.to)),
            ("results", self.results.as_ref()),
            ("group", self.group.as_ref()),
            ("results_key", self.results_key.as_ref()),
            ("field", self.field.as_ref()),
            ("dead_letters", self.dead_letters.as_ref()),
        ];
        let stages = self.stages().map(|stage| ("then", Some(&stage.name)));
        let (key, placeholder) =
            names.into_iter().chain(stages).find_map(|(key, name)| Some((key, placeholder_in(name?)?)))?;
        let places = if self.terms().has_keys { "--key, --header" } else { "--header" };
        Some((
            key,
            format!(
                "is the same for all messages, so it cannot have {placeholder}; that goes into {places} or the body"
            ),
        ))
    }

    fn problem_of_way(&self) -> Option<(&'static str, String)> {
        let stages = self.stages().count();
        let dead_letters = self.dead_letters();
        let is_dead_end = |name: &String| dead_letters.is_some_and(|pattern| service::matches(pattern, name));
        let rules = [
            (
                stages > 0 && self.group.is_none(),
                "then",
                "follows the messages that a group has passed, so it needs a group",
            ),
            (stages > 0 && stages < self.then.len(), "then", "cannot be `none` beside a stage"),
            (dead_letters == Some(""), "dead_letters", "must be a name, or `none`"),
            (
                is_dead_end(&self.to),
                "dead_letters",
                "covers where the messages go, so each would count as failed",
            ),
            (
                self.results.iter().chain(self.stages().map(|stage| &stage.name)).any(is_dead_end),
                "dead_letters",
                "covers the results or a stage, so each message there would count as failed",
            ),
        ];
        if stages > STAGES_MAX {
            return Some(("then", format!("can name at most {STAGES_MAX} stages")));
        }
        rules.into_iter().find_map(|(is_broken, key, reason)| is_broken.then(|| (key, reason.to_owned())))
    }

    /// The first key that cannot be as it is, and why.
    pub fn problem(&self, profile: &Profile) -> Option<(&'static str, String)> {
        // The check of the profile's files reports one that cannot be read.
        let messages = profile.message_outline().ok().flatten();
        let messages = messages.as_deref();
        let Self { server, group, results, id_place, timeout, .. } = self;
        let terms = self.terms();
        let has_keys = profile.workload.has_keys() || messages.is_some_and(MessageOutline::has_keys);
        let is_empty = |name: &Option<String>| name.as_deref() == Some("");
        let deadline = profile.drain_deadline;
        if let Some(problem) = self.unfilled_name().or_else(|| self.problem_of_way()) {
            return Some(problem);
        }
        if let Some(reason) = terms.id_header.and_then(|header| profile.repeated_id(header, false)) {
            return Some(("to", reason));
        }
        let rules = [
            (self.to.is_empty(), "to", format!("must name the {} that the service reads", terms.destination)),
            (
                group.is_none() && results.is_none(),
                "group",
                "must be given unless results are read, or nothing shows what the service does".to_owned(),
            ),
            (is_empty(group), "group", "must be a name".to_owned()),
            (is_empty(results), "results", "must be a name".to_owned()),
            (is_empty(&self.field), "field", "must be a name".to_owned()),
            (
                self.reads_own_messages(messages),
                if self.results_key.is_some() { "results_key" } else { "results" },
                "covers where the messages go, so each would pass for its own result".to_owned(),
            ),
            (
                results.is_some() != id_place.is_some(),
                "match",
                "is for results, which need it: it says where each has the {{id}}, like `body.order_id`"
                    .to_owned(),
            ),
            (
                results.is_some() && messages.is_some_and(|messages| !messages.has_ids()),
                "match",
                "needs {{id}} or {{uuid}} in every message: put it into the body, the key or a header"
                    .to_owned(),
            ),
            (results.is_none() && !self.expect.is_empty(), "expect", ONLY_FOR_RESULTS.to_owned()),
            (
                results.is_none() && self.results_per_message.is_some(),
                "results_per_message",
                ONLY_FOR_RESULTS.to_owned(),
            ),
            (
                !terms.has_keys && self.expect.iter().any(|one| one.place == IdPlace::Key),
                "expect",
                format!("cannot name `key`, since a message of {server} has none"),
            ),
            (
                *id_place == Some(IdPlace::Key) && !terms.has_keys,
                "match",
                format!("cannot be `key`, since a message of {server} has none"),
            ),
            (
                has_keys && !terms.has_keys,
                "server",
                format!("names {server}, whose messages have no key; send it as a header"),
            ),
            (
                self.field.is_some() && !terms.has_fields,
                "field",
                format!("has no effect: a message of {server} has no fields"),
            ),
            (
                self.results_key.is_some() && (!terms.routes_results || results.is_none()),
                "results_key",
                "is only for results from an exchange".to_owned(),
            ),
            (
                timeout.0 < Duration::from_secs(1) || results.is_some() && timeout.0 >= deadline.0,
                "timeout",
                format!("must be at least 1s, and below the drain deadline of {deadline}"),
            ),
        ];
        rules.into_iter().find_map(|(is_broken, key, reason)| is_broken.then_some((key, reason)))
    }
}

impl SubjectRequest {
    /// The keys of its table that describe the service; `None` unless it is one, and they can be read.
    #[doc(hidden)]
    pub fn service(&self) -> Option<ServiceConfig> {
        let server = self.backend.server_kinds().first().filter(|_| self.backend.is_service())?;
        let mut own = self.overrides.clone();
        own.retain(|key, _| keys().contains(&key));
        Some(ServiceConfig { server: server.name().to_owned(), ..own.try_into().ok()? })
    }

    /// The same subject as a client of its broker.
    pub(super) fn broker_of_service(&self) -> Self {
        let mut overrides = self.overrides.clone();
        overrides.retain(|key, _| !keys().contains(&key));
        let broker = self.backend.server_kinds().first().map_or(NAME, |server| server.name());
        Self { name: self.name.clone(), backend: Backend::named(broker), durability: None, overrides }
    }
}

/// Why a subject cannot run `profile`, where one of the two is for services.
pub(super) fn cannot_run(request: &SubjectRequest, profile: &Profile) -> Option<&'static str> {
    if !request.backend.is_service() {
        return profile.message().map(|_| "`workload.message` is for a system with `backend = \"service\"`");
    }
    let workload = &profile.workload;
    let obstacles = [
        (
            profile.message().is_none(),
            "a service needs its own messages: give `workload.message` in place of `payload`",
        ),
        (
            profile.shards > 1 && request.backend.server_kinds().iter().any(|it| it.name() == "rabbitmq"),
            "RabbitMQ does not tell where a message is in its queue, so one shard must send them all; raise `producers`",
        ),
        (workload.topics > 1 || workload.groups > 1, "a service has one destination and one group"),
        (
            workload.consumers > 1
                || profile.consumer().is_some()
                || profile.phases.iter().any(|phase| phase.consumers != Consumers::Running),
            "a service has its own consumers, which the run does not control",
        ),
        (profile.has_faults(), "the run breaks neither a service nor its broker"),
        (
            profile.phases.iter().any(|phase| phase.model == Model::Closed),
            "a closed phase would send as fast as the broker takes messages; give each phase a rate",
        ),
    ];
    obstacles.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

pub(super) fn configure(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    let setup_keys = Deployment::SETUP_KEYS.iter();
    if let Some(key) =
        NOT_FOR_GUESTS.iter().chain(setup_keys).find(|key| request.overrides.contains_key(**key))
    {
        return Err(source.refuse_key(&[key], "has no effect: the run takes a service's broker as it is"));
    }
    if request.durability.is_some() {
        return Err(source.refuse("--durability has no effect: the run takes a service's broker as it is"));
    }
    if on_server(&request.overrides) != Some(request.backend) {
        return Err(source.refuse_key(&["server"], "cannot be swept; write a system for each server"));
    }
    let broker = request.broker_of_service();
    let mut table = json!({ "server": broker.backend.name(), "to": "" });
    for (key, value) in
        request.overrides.iter().filter(|(key, _)| keys().contains(&key.as_str()) && *key != "server")
    {
        table[key] = json!(value);
        ServiceConfig::deserialize(&table).map_err(|error| source.cannot_read(key, &error))?;
    }
    let config = ServiceConfig::deserialize(&table).map_err(|error| source.refuse(error))?;
    if let Some((key, reason)) = config.problem(profile) {
        return Err(source.refuse_key(&[key], reason));
    }
    let client = configure_from(Source { request: &broker, ..source }, endpoints, name).map_err(|error| {
        // The client's error lists only its own keys.
        let slip = broker.overrides.keys().find_map(|key| {
            Some((key, keys().iter().find(|own| own.len() > 2 && strsim::osa_distance(key, own) == 1)?))
        });
        slip.map_or(error, |(key, own)| {
            source.refuse_key(&[key], format!("is unknown (did you mean `{own}`?)"))
        })
    })?;
    let queue: QueueConfig = client.client.into_queue().ok_or_else(|| source.refuse("has no broker"))?;
    let json: Value = json!({ NAME: config, BROKER: client.json });
    Ok(Configured { client: ClientSettings::Service { config: Box::new(config), queue }, json })
}
