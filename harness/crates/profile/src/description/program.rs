//! The backend `program`: which server it needs, and what it cannot do.

use std::time::Duration;

use queuebench_queue::Durability;
use queuebench_testcontainers::Server;

use crate::description::{Backend, Deployment, Kind, SubjectRequest};
use crate::profile::{Consumers, EventKind, FaultKind, Model, Profile, did_you_mean};

mod config;

pub use config::ProgramConfig;
pub(super) use config::configure;
use config::durability;

/// The backend's name.
pub const NAME: &str = crate::profile::subject_table::PROGRAM;

/// A program that finds its own server.
pub(super) const WITHOUT_SERVER: Backend = Backend(Kind::Program(None));

/// A shorter job is over before the harness has read of its start and sent a signal.
const SHORTEST_KILLED_WORK: Duration = Duration::from_millis(5);

impl Backend {
    /// Whether it may use a server of which the run knows nothing.
    pub fn finds_own_server(self) -> bool {
        if self.is_custom() {
            return self.server_kinds().is_empty() && !self.is_embedded();
        }
        self == WITHOUT_SERVER || self == Self::SERVICE_WITHOUT_BROKER || self.traits().is_test_code
    }
}

/// The backend of a program with these settings.
pub(super) fn on_server(settings: &toml::Table) -> Result<Backend, String> {
    let Some(server) = settings.get("server") else { return Ok(WITHOUT_SERVER) };
    let word = server.as_str().unwrap_or_default().to_lowercase();
    if word == "none" {
        return Ok(WITHOUT_SERVER);
    }
    if let Some(found) = server_called(&word) {
        return Ok(Backend(Kind::Program(Some(found))));
    }
    let known = Server::ALL.map(Server::name);
    let hint = did_you_mean(&word, known);
    Err(format!("{server} is not a server{hint}; want {} or none", known.join(", ")))
}

/// The server that `word` names: by one of its forks, or by any spelling of its backend.
fn server_called(word: &str) -> Option<Server> {
    if let Some(forked) = Server::ALL.into_iter().find(|server| server.fork(word).is_some()) {
        return Some(forked);
    }
    let backend: Backend = word.parse().ok()?;
    Server::ALL.into_iter().find(|server| server.name() == backend.name())
}

/// Why a program cannot run `profile`; `None` if it can.
pub(super) fn cannot_run(request: &SubjectRequest, profile: &Profile) -> Option<&'static str> {
    let workload = &profile.workload;
    if workload.topics > 1 || workload.groups > 1 {
        return Some("a program has one topic and one group");
    }

    let consumer = profile.consumer.clone().unwrap_or_default();
    let work = consumer.work.mean();
    if consumer.fails() {
        return Some("a program cannot be told to fail a job");
    }
    if !consumer.delay.0.is_zero() {
        return Some("a program cannot be told to delay a job");
    }
    if consumer.has_event(EventKind::Slow) || consumer.has_event(EventKind::LongTransaction) {
        return Some("the only consumer events of a program are join and leave");
    }
    if profile.phases.iter().any(|phase| phase.consumers == Consumers::Paused) {
        return Some("a program's workers cannot be paused; they can be \"absent\"");
    }
    if !work.is_zero() && profile.phases.iter().any(|phase| phase.model == Model::Closed) {
        return Some(
            "a closed phase sends more jobs than a program's workers can finish; give the phase a rate, or leave out `work`",
        );
    }

    if profile.has_fault(FaultKind::KillProducer) {
        return Some("a program's producer cannot be killed");
    }
    if profile.has_fault(FaultKind::KillConsumer) && work < SHORTEST_KILLED_WORK {
        return Some("kill-consumer needs at least 5ms of work, to kill a program's worker during a job");
    }

    let class = durability(request);
    if !request.overrides.contains_key("durability") && request.durability.is_some_and(|asked| asked != class)
    {
        return Some(
            "queuebench cannot choose a program's durability; state `durability` in the system's table",
        );
    }
    if Deployment::from_request(request).replicas > 1 && class != Durability::NodeLoss {
        return Some(
            "a program must wait for replicas by itself; if it does, state `durability = \"node-loss\"`",
        );
    }
    None
}
