//! `queuebench load`, and what a run checks and says about the services of a profile. A service is the user's own
//! application, which runs already behind a broker or a URL.

use std::time::Duration;

use queuebench_harness::profile::{MessageSource, Profile, hide_in_url};
use queuebench_harness::subject::service::{ServiceConfig, show};
use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_harness::units::Span;
use queuebench_queue::service::ALL_KEYS;
use queuebench_testcontainers::{Server, Via};
use toml::Value;

use super::assignment::{self, Assignment, Origin, flag_of_key};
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

/// What the flags of `load` set.
#[derive(Debug, Default)]
pub(crate) struct ServiceOptions {
    /// The keys of the service, in the order in which a command has their flags.
    pub(crate) settings: Vec<Assignment>,
    /// The value of `workload.message`, which four flags make up. It lacks the headers.
    pub(crate) message: MessageSource,
    /// Each `--header`, with its name.
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) drain_deadline: Option<Assignment>,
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
        profile.make_room_for_message();
        let message = Value::try_from(self.message()?)?;
        let mut assignments =
            vec![Assignment::new("workload.message", message, Origin::OtherFlag("message"))];
        assignments.extend(self.drain_deadline.clone());
        assignment::apply_keeping_lines(&assignments, &mut profile, &mut [])?;
        load.apply_flags_of_run(&mut profile)?;
        if self.drain_deadline.is_none()
            && let Some(timeout) = self.setting("timeout")
        {
            let Span(timeout) = timeout.parse()?;
            profile.drain_deadline.0 = profile.drain_deadline.0.max(timeout * 2);
        }
        profile.check()?;
        Ok(profile)
    }

    /// The messages with their headers. HTTP takes the values of a repeated header as one list (RFC 9110, 5.3).
    fn message(&self) -> Result<MessageSource, Usage> {
        let mut message = self.message.clone();
        for (name, value) in &self.headers {
            let Some(earlier) = message.headers.get_mut(name) else {
                message.headers.insert(name.clone(), value.clone());
                continue;
            };
            if self.setting("url").is_none() {
                return Err(Usage::new(format!(
                    "--header gives {name:?} twice; a message has one value for it"
                )));
            }
            earlier.push_str(if name.eq_ignore_ascii_case("cookie") { "; " } else { ", " });
            earlier.push_str(value);
        }
        Ok(message)
    }

    /// Drafts a run that sends load to the service. `name` is the profile's name if the user gave one.
    pub(super) fn draft(
        &self,
        name: Option<&str>,
        mut profile: Profile,
        servers: &ServerOptions,
    ) -> anyhow::Result<Draft> {
        let subject = self.subject(&mut profile, servers)?;
        if let Some(config) = subject.service() {
            let commits = config.group.is_some() && config.terms().commits;
            // The group's progress shows only when it commits, so the default drain must last until its next commit.
            if commits && name.is_none() && self.drain_deadline.is_none() {
                profile.drain_deadline.0 = profile.drain_deadline.0.max(NEXT_COMMIT);
            }
            if let Some((key, reason)) = config.problem(&profile) {
                let flag = if key == "server" { "at".to_owned() } else { flag_of_key(key) };
                return Err(Usage::new(format!("--{flag} {reason}")).into());
            }
        }
        Ok(Draft::rounds(COMPARED, vec![subject], profile, self.command(name)?))
    }

    /// Makes the subject that stands for the service, from its broker and the flags.
    fn subject(&self, profile: &mut Profile, servers: &ServerOptions) -> anyhow::Result<SubjectRequest> {
        let mut subject = SubjectRequest {
            name: self.subject_name(),
            backend: Backend::SERVICE_WITHOUT_BROKER,
            durability: servers.durability,
            overrides: toml::Table::new(),
        };
        let mut assignments = Vec::new();
        if self.setting("url").is_none() || !servers.at.is_empty() {
            let (server, backend) = broker(servers)?;
            subject.backend = backend;
            // The profile's table for the broker has the settings of its client.
            subject.overrides =
                SubjectRequest::new(server.name(), profile, None).map_err(Usage::new)?.overrides;
            assignments.push(
                Assignment::new("server", server.name().into(), Origin::OtherFlag("at")).for_subject(0),
            );
        }
        assignments.extend(self.settings.iter().map(|setting| setting.clone().for_subject(0)));
        assignment::apply_keeping_lines(&assignments, profile, std::slice::from_mut(&mut subject))?;
        Ok(subject)
    }

    /// The text that a flag gives this key of the service.
    fn setting(&self, key: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.key == key).map(|setting| setting.text.as_str())
    }

    /// Returns the `load` command that repeats the run, without the secrets in its headers and its URL.
    fn command(&self, profile: Option<&str>) -> Result<String, Usage> {
        let mut command = "load".to_owned();
        for setting in &self.settings {
            command += &if setting.key == "url" {
                flag("url", &hide_in_url(&setting.text))
            } else {
                setting.flag_words()
            };
        }
        let MessageSource { path, key, headers, fill_binary } = self.message()?.masked(secrets::HIDDEN);
        if let Some(path) = path {
            command += &flag("message", &path.display().to_string());
        }
        if let Some(key) = key {
            command += &flag("key", &key);
        }
        for (name, value) in headers {
            command += &flag("header", &format!("{name}={value}"));
        }
        if let Some(deadline) = &self.drain_deadline {
            command += &deadline.flag_words();
        }
        if let Some(name) = profile {
            command += &flag("profile", name);
        }
        if fill_binary {
            command += " --fill-binary";
        }
        Ok(command)
    }

    /// Names the subject after the URL's path, the consumer group or the destination, in characters that a gate can spell.
    fn subject_name(&self) -> String {
        let url = self.setting("url").map(hide_in_url);
        let path = match &url {
            Some(url) => {
                let segments = url.split('?').next().unwrap_or_default().split('/').skip(3);
                segments.filter(|segment| !segment.is_empty() && !segment.contains(['{', '*'])).last()
            }
            None => self.setting("group").or(self.setting("to")),
        };
        let path = path.unwrap_or_default();
        let name = path.rsplit('/').next().unwrap_or_default();
        let words =
            name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty());
        let name: String = words.collect::<Vec<_>>().join("-").to_lowercase().chars().take(40).collect();
        // `--at` and the reports would mistake a subject with a backend's name for that backend.
        if name.is_empty() || name.parse::<Backend>().is_ok() { "service".to_owned() } else { name }
    }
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
        lines.push(format!("{count} messages would go to {}{each}.", config.entrance()));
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
    if config.sees_only_responses() {
        lines.push("The run would measure only the responses.".to_owned());
    }
    if let Some(place) = &config.id_from {
        lines.push(format!("The run would take each id from `{place}` of the response."));
    }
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
        lines.push(format!(
            "A message that arrives in `{name}` would count as failed, until {} after the last one is done.",
            config.timeout
        ));
    }
    if let Some((results, place)) = config.results.as_ref().zip(config.id_place.as_ref()) {
        lines.push(format!("It would read `{results}` from its end, and look for each id in `{place}`."));
        if config.terms().routes_results {
            let key = config.results_key.as_deref().unwrap_or(ALL_KEYS);
            lines.push(format!(
                "If `{results}` is an exchange, it would bind a temporary queue to it with the key `{key}`."
            ));
        }
    }
    if !config.expect.is_empty() {
        let all = Vec::from_iter(config.expect.iter().map(|one| format!("`{one}`")));
        lines.push(format!("A result would count only if it matches {}.", all.join(", ")));
    }
    if let Some(count) = config.results_per_message {
        lines.push(format!("A message would be done at its result number {count}."));
    }
    lines
}
