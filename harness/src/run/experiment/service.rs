//! `queuebench load`, and what a run checks and says about the services of a profile. A service is the user's own
//! consumer, which runs already behind a broker.

use std::num::NonZeroU32;
use std::time::Duration;

use queuebench_harness::profile::{MessageSource, Profile};
use queuebench_harness::subject::service::{Expectation, IdPlace, ServiceConfig, Then, show};
use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_harness::units::Span;
use queuebench_queue::service::ALL_KEYS;
use queuebench_testcontainers::{Server, Via};
use toml::Value;

use super::command_line::flag;
use super::draft::Draft;
use super::key_flags::SystemKind;
use super::load::{LoadOptions, read_profile};
use super::point::{Point, Task};
use super::secrets;
use super::servers::ServerOptions;
use super::usage::{Remarks, Usage};

const COMPARED: &str = "services";
pub(super) const DEFAULT_PROFILE_NAME: &str = "load";

/// The load without a profile. `--rate` replaces its rate.
const ONE_PHASE: &str = r#"
name = "load"
[workload]
payload = "256B"
[[phase]]
name = "steady"
model = "open"
rate = "1/s"
duration = "1m"
"#;

/// How long a run waits for a group that commits. Kafka Connect does so every 60 s.
const NEXT_COMMIT: Duration = Duration::from_secs(75);

/// Each option but the message and the deadline sets the subject's key of the same name.
#[derive(Debug, Default)]
pub(crate) struct ServiceOptions {
    pub(crate) to: String,
    pub(crate) message: MessageSource,
    pub(crate) field: Option<String>,
    pub(crate) group: Option<String>,
    pub(crate) then: Vec<Then>,
    pub(crate) dead_letters: Option<String>,
    pub(crate) results: Option<String>,
    pub(crate) id_place: Option<IdPlace>,
    pub(crate) expect: Vec<Expectation>,
    pub(crate) results_per_message: Option<NonZeroU32>,
    pub(crate) results_key: Option<String>,
    pub(crate) timeout: Option<Span>,
    pub(crate) drain_deadline: Option<Span>,
}

impl ServiceOptions {
    /// Reads the profile `name`, or with `None` makes one of a single steady phase. Gives it the service's messages,
    /// the flags of the run and the drain deadline.
    pub(super) fn profile(
        &self,
        name: Option<&str>,
        load: &LoadOptions,
        remarks: Remarks<'_>,
    ) -> anyhow::Result<Profile> {
        let has_rate = load.has("rate") || load.swept_keys().contains(&"rate");
        let mut profile = match name {
            Some(name) => read_profile(name, remarks)?,
            None if has_rate => Profile::parse(ONE_PHASE, DEFAULT_PROFILE_NAME)?,
            None => {
                return Err(Usage::new("load needs --rate, like 500/s, or a --profile with phases").into());
            }
        };
        profile.set_message(self.message.clone());
        load.apply_flags_of_run(&mut profile)?;
        if let Some(deadline) = self.drain_deadline {
            profile.drain_deadline = deadline;
        } else if let Some(Span(timeout)) = self.timeout {
            profile.drain_deadline.0 = profile.drain_deadline.0.max(timeout * 2);
        }
        profile.check()?;
        Ok(profile)
    }

    /// Drafts a run that sends load to the service. `name` is the profile's name if the user gave one.
    pub(super) fn draft(
        &self,
        name: Option<&str>,
        mut profile: Profile,
        servers: &ServerOptions,
    ) -> Result<Draft, Usage> {
        let subject = self.subject(&profile, servers)?;
        if let Some(config) = subject.service() {
            let commits = config.group.is_some() && config.terms().commits;
            // The group's progress shows only when it commits, so the default drain must last until its next commit.
            if commits && name.is_none() && self.drain_deadline.is_none() {
                profile.drain_deadline.0 = profile.drain_deadline.0.max(NEXT_COMMIT);
            }
            if let Some((key, reason)) = config.problem(&profile) {
                return Err(Usage::new(format!("--{} {reason}", flag_of_key(key))));
            }
        }
        Ok(Draft::rounds(COMPARED, vec![subject], profile, self.command(name)))
    }

    /// Makes the subject that stands for the service, from its broker and the flags.
    fn subject(&self, profile: &Profile, servers: &ServerOptions) -> Result<SubjectRequest, Usage> {
        let (server, backend) = broker(servers)?;
        // The profile's table for the broker has the settings of its client.
        let mut overrides = SubjectRequest::new(server.name(), profile, None).map_err(Usage::new)?.overrides;
        overrides.insert("server".to_owned(), server.name().into());
        for (key, value) in self.settings() {
            overrides.insert(key.to_owned(), value);
        }
        Ok(SubjectRequest { name: self.subject_name(), backend, durability: servers.durability, overrides })
    }

    /// The subject's keys that the flags set, with their values.
    fn settings(&self) -> Vec<(&'static str, Value)> {
        let settings = [
            ("to", Some(self.to.clone().into())),
            ("field", self.field.clone().map(Value::from)),
            ("group", self.group.clone().map(Value::from)),
            ("dead_letters", self.dead_letters.clone().map(Value::from)),
            ("results", self.results.clone().map(Value::from)),
            ("results_key", self.results_key.clone().map(Value::from)),
            ("match", self.id_place.as_ref().map(|place| place.to_string().into())),
            ("timeout", self.timeout.map(|span| span.to_string().into())),
            ("then", list(&self.then)),
            ("expect", list(&self.expect)),
            ("results_per_message", self.results_per_message.map(|count| count.get().into())),
        ];
        settings.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// Returns the `load` command that repeats the run, with the credentials in its headers hidden.
    fn command(&self, profile: Option<&str>) -> String {
        let mut command = "load".to_owned();
        for (key, value) in self.settings() {
            let items = if let Value::Array(items) = value { items } else { vec![value] };
            for item in items {
                let text = item.as_str().map_or_else(|| item.to_string(), str::to_owned);
                command += &flag(&flag_of_key(key), &text);
            }
        }
        let MessageSource { path, key, headers, fill_binary } = self.message.masked(secrets::HIDDEN);
        command += &flag("message", &path.display().to_string());
        if let Some(key) = key {
            command += &flag("key", &key);
        }
        for (name, value) in headers {
            command += &flag("header", &format!("{name}={value}"));
        }
        if let Some(deadline) = self.drain_deadline {
            command += &flag("drain-deadline", &deadline.to_string());
        }
        if let Some(name) = profile {
            command += &flag("profile", name);
        }
        if fill_binary {
            command += " --fill-binary";
        }
        command
    }

    /// Names the subject after the consumer group, or else after the destination, in characters that a gate can spell.
    fn subject_name(&self) -> String {
        let name = self.group.as_ref().unwrap_or(&self.to).rsplit('/').next().unwrap_or_default();
        let words =
            name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty());
        let name: String = words.collect::<Vec<_>>().join("-").to_lowercase().chars().take(40).collect();
        // `--at` and the reports would mistake a subject with a backend's name for that backend.
        if name.is_empty() || name.parse::<Backend>().is_ok() { "service".to_owned() } else { name }
    }
}

/// Makes a TOML array of the items' texts. Returns `None` for an empty list, which sets no key.
fn list(items: &[impl ToString]) -> Option<Value> {
    if items.is_empty() {
        return None;
    }
    Some(Value::Array(items.iter().map(|item| item.to_string().into()).collect()))
}

/// The name of the flag that sets a service's key.
fn flag_of_key(key: &str) -> String {
    if key == "server" { "at".to_owned() } else { key.replace('_', "-") }
}

/// Returns the service's broker, and the backend for a service on it. Fails unless `--at` names exactly one.
fn broker(servers: &ServerOptions) -> Result<(Server, Backend), Usage> {
    let named: Vec<Backend> = servers.names_in_at().filter_map(|name| name.parse().ok()).collect();
    let mut brokers = Vec::new();
    for server in Server::ALL {
        let is_given = named.iter().any(|backend| backend.name() == server.name());
        if is_given && let Some(backend) = Backend::service_on(server) {
            brokers.push((server, backend));
        }
    }
    match brokers[..] {
        [only] => Ok(only),
        _ => Err(Usage::new(format!(
            "load needs one --at with the service's broker, like `--at kafka=127.0.0.1:9092`, or `--at kafka` for the one in \
             KAFKA_BROKERS; it serves {}",
            Backend::brokers_of_services()
        ))),
    }
}

/// Refuses the flags that have no meaning for a service.
pub(super) fn check_flags(load: &LoadOptions, via: Via, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    let Some(service) = subjects.iter().find(|subject| subject.backend.is_service()) else { return Ok(()) };
    if let Some(useless) = load.useless_for(SystemKind::Service) {
        return Err(Usage::naming(|names| {
            format!(
                "{} has no effect: a service has its own messages, destination and consumers",
                useless.name(names)
            )
        }));
    }
    if via != Via::Auto {
        return Err(Usage::new(format!(
            "--via starts a server, and {} is at one that runs already",
            service.name
        )));
    }
    Ok(())
}

/// Refuses a file of messages whose ids the load would send twice to a destination that drops repeated ids. A curve, a
/// search or a soak test counts too, since each trial begins with the first message again.
pub(super) fn check_ids(point: &Point, task: &Task) -> Result<(), Usage> {
    let services = point.subjects.iter().filter_map(SubjectRequest::service);
    let mut headers = services.filter_map(|config| config.terms().id_header);
    match headers.find_map(|header| point.profile.repeated_id(header, point.has_more_trials(task))) {
        Some(reason) => Err(Usage::new(format!("--to {reason}"))),
        None => Ok(()),
    }
}

/// What `--dry-run` says of each service: how many messages would go where, and the first of them. `has_more` says
/// that the run goes on after the profile's own phases.
pub(super) fn preview(profile: &Profile, subjects: &[SubjectRequest], has_more: bool) -> Vec<String> {
    let Some(messages) = profile.message_outline().ok().flatten() else { return Vec::new() };
    let count = profile.phases.iter().map(|phase| profile.planned_messages(phase)).sum::<Option<f64>>();
    let count = count.map_or("Its".to_owned(), |count| format!("{count:.0}"));
    let each = if profile.trials == 1 { "" } else { " in each trial" };
    let mut lines = Vec::new();
    for config in subjects.iter().filter_map(SubjectRequest::service) {
        let destination = config.terms().destination;
        lines.push(format!(
            "{count} messages would go to the {destination} `{}` of {}{each}.",
            config.to, config.server
        ));
        lines.extend(what_is_watched(&config));
    }
    if has_more {
        lines.push(
            "That count leaves out the curve, search or soak test, which may send far more.".to_owned(),
        );
    }
    lines.push(format!("The first message, from {}:", messages.format));
    lines.extend(show(&messages.example()).into_iter().map(|line| format!("  {line}")));
    lines
}

/// Sentences on how the run would learn that the service is done with a message.
fn what_is_watched(config: &ServiceConfig) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(group) = &config.group {
        lines.push(format!("The run would ask the broker how far `{group}` has come."));
    }
    for stage in config.stages() {
        lines.push(format!(
            "It would follow messages through `{}`, until `{}` has passed them.",
            stage.name,
            config.group_of(stage)
        ));
    }
    if let Some(name) = config.dead_letters() {
        lines.push(format!("A message that arrives in `{name}` would count as failed."));
    }
    if let Some((results, place)) = config.results.as_ref().zip(config.id_place.as_ref()) {
        lines.push(format!("It would read `{results}` from its end, and look for each id in `{place}`."));
        if config.terms().routes_results {
            let key = config.results_key.as_deref().unwrap_or(ALL_KEYS);
            lines.push(format!(
                    "If `{results}` is an exchange, it would bind a temporary queue to it with the key `{key}`. A message that \
                     only this binding fits would go neither to an alternate exchange nor back to its publisher."
                ));
        }
    }
    if !config.expect.is_empty() {
        let all = Vec::from_iter(config.expect.iter().map(|one| format!("`{one}`")));
        lines.push(format!("A result would count only by {}.", all.join(", ")));
    }
    if let Some(count) = config.results_per_message {
        lines.push(format!("A message would be done at its result number {count}."));
    }
    lines
}
