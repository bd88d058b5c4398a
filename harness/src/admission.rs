//! Examines a subject's servers before any load is sent, and decides whether the subject may run.
//!
//! This matters most for a server that the user gave us, because it may hold the data of others.
//! `queuebench_queue::guest` asks the server about itself and returns its findings. An obstacle, such as a missing right,
//! refuses the subject. A hazard, such as a load that does not fit the server's limits, refuses it unless the user gave
//! `--allow-harm`. A caution only becomes a warning.
//!
//! What other runs have left on the server is listed and never deleted, because a colleague's run may still use it.
//!
//! The findings also go into the record: the durability class that the server's settings prove, and any policy that could
//! drop messages.

use std::time::Duration;

use queuebench_harness::envelope::is_of_a_run;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::service::{ServiceConfig, check_names, check_url, displacements};
use queuebench_harness::subject::{ClientSettings, Deployment, SubjectRequest};
use queuebench_model::{Durability, DurabilityFacts, Fact, Settings, Subject, Trial};
use queuebench_queue::guest::{self, Findings, Flushing, Proof, Replication};
use queuebench_queue::service::{self, Observed};
use queuebench_queue::{QueueConfig, QueueError};
use queuebench_reports::run::{Warning, WarningCode};
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::shard::recorded_durability;

mod limits;
pub(crate) mod rows;
pub(crate) mod store;

/// The name of the queue that is asked about. It is never created. Rights often go by a name's beginning.
pub(crate) const PROBE: &str = "qb-probe";

/// How long the servers of one queue may take to answer all questions.
const TIME_LIMIT: Duration = Duration::from_secs(90);
/// The setting with the policies that drop messages.
const POLICIES: &str = "server.dropping_policies";
const UNKNOWN: &str = "unknown";
/// Further leftovers are only counted.
const NAMES_MAX: usize = 10;

/// A place that the user named for a service cannot be found, or takes none of the requests. A report of nothing would only bury that.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Misnamed(pub(crate) String);

/// The decision about one subject.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Admission {
    /// Why it gets no load.
    pub(crate) refusal: Option<String>,
    /// Whether that is a name of a service that its broker does not have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_misnamed: bool,
    pub(crate) warnings: Vec<Warning>,
    /// Whether its servers list what other runs left.
    pub(crate) lists_leftovers: bool,
    /// For a server whose readiness probe could not read it.
    version: Option<String>,
    durability: Option<Durability>,
    facts: Option<DurabilityFacts>,
    settings: Settings,
    /// The settings without effect.
    unused: Vec<String>,
}

/// Examines the servers of a subject whose `config` was made with the name [`PROBE`]. `given` has the kinds of those that
/// the run did not start, and `room` is the user's word for their free bytes.
pub(crate) async fn admit(
    config: &Value,
    request: &SubjectRequest,
    profile: &Profile,
    given: &[Server],
    room: Option<u64>,
) -> Admission {
    let is_given = !given.is_empty();
    let mut admission = Admission::default();
    if is_given && let Some(findings) = store::examine_subject(config, profile).await {
        admission.judge_store(&findings, request);
    }
    if let Ok(ClientSettings::Service { config, queue }) = ClientSettings::from_json(config) {
        if let Err(reason) = check_url(&config).await {
            admission.refusal = Some(reason);
            admission.is_misnamed = true;
        } else if let Some(queue) = queue {
            admission.examine_service(&config, &queue, request, profile).await;
        }
    }
    if let Some(queue) = queue_of(config) {
        admission.examine_queue(&queue, request, profile, is_given).await;
    }
    if is_given
        && admission.refusal.is_none()
        && let Ok(client) = ClientSettings::from_json(config)
        && let Some(findings) = limits::examine(&client, profile, given, room).await
    {
        admission.judge(&findings, request);
    }
    admission
}

/// The queue of a subject's settings, if the subject is one.
pub(crate) fn queue_of(config: &Value) -> Option<QueueConfig> {
    ClientSettings::from_json(config).ok()?.into_queue()
}

/// The findings of each server for each of the first `topics` of a queue.
async fn examine_topics(queue: &QueueConfig, topics: u16) -> Result<Vec<Findings>, String> {
    let mut all = Vec::new();
    for topic in 0..topics {
        let mut queue = queue.clone();
        queue.among(topic);
        all.extend(examine(&queue).await?);
    }
    Ok(all)
}

/// We have started and counted its members, and it has no policy but those of the user's settings.
fn add_what_we_know_of_own_server(findings: &mut Findings) {
    if let Replication::Stated(count) = findings.proof.replication {
        findings.proof.replication = Replication::Synchronous(count);
    }
    findings.dropping_policies.get_or_insert_default();
}

/// The findings of each server of a queue.
pub(crate) async fn examine(queue: &QueueConfig) -> Result<Vec<Findings>, String> {
    in_time(guest::examine(queue, is_of_a_run)).await
}

/// Waits for a server's answers, for at most [`TIME_LIMIT`]. An error is a sentence for the user.
async fn in_time<T>(examining: impl Future<Output = Result<T, QueueError>>) -> Result<T, String> {
    match tokio::time::timeout(TIME_LIMIT, examining).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_elapsed) => Err(format!("no answer within {TIME_LIMIT:?}")),
    }
}

/// Why a run refuses the server.
pub(crate) fn refusal(findings: &Findings, allows_harm: bool) -> Option<String> {
    if !findings.obstacles.is_empty() {
        return Some(findings.obstacles.join("; "));
    }
    if !allows_harm && !findings.hazards.is_empty() {
        return Some(format!("{}; --allow-harm runs it anyway", findings.hazards.join("; ")));
    }
    None
}

/// The names of what other runs have on the server, if there are any.
pub(crate) fn leftovers(findings: &Findings) -> Option<String> {
    let names = findings.leftovers.as_ref().filter(|names| !names.is_empty())?;
    if names.len() <= NAMES_MAX {
        return Some(names.join(", "));
    }
    Some(format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX))
}

impl Admission {
    /// Decides about a store that the run did not start.
    fn judge_store(&mut self, findings: &Findings, request: &SubjectRequest) {
        self.judge(findings, request);
        self.version = store::version(findings);
        // No store shows whether it flushes: etcd has `--unsafe-no-fsync`, and kine leaves it to its database.
        let is_stated = request.durability.is_some();
        let asked = if is_stated { Some(queuebench_queue::Durability::PowerLoss) } else { None };
        self.note_durability(&[Proof { flushing: Flushing::Unread, asked, ..Proof::default() }], request);
    }

    /// Asks the broker of a user's service whether the load may go there, and whether it has the names that the user gave.
    async fn examine_service(
        &mut self,
        config: &ServiceConfig,
        queue: &QueueConfig,
        request: &SubjectRequest,
        profile: &Profile,
    ) {
        let observed = Observed {
            group: config.group.as_deref(),
            results: config.results.as_deref(),
            results_key: config.results_key.as_deref(),
            dead_letters: config.dead_letters(),
        };
        match in_time(service::examine(queue, observed)).await {
            Ok(mut findings) => {
                // Each trial asks again, and reports an error that lasts.
                if let Ok(hazards) = in_time(displacements(config, queue, profile)).await {
                    findings.hazards.extend(hazards);
                }
                self.judge(&findings, request);
            }
            Err(reason) => self.refusal = Some(reason),
        }
        if self.refusal.is_some() {
            return;
        }
        // Only the broker's own refusal counts here. A trial reports a broker that does not answer.
        let checked = tokio::time::timeout(TIME_LIMIT, check_names(config, queue, profile)).await;
        if let Ok(Err(error @ QueueError::Failed { .. })) = checked {
            self.refusal = Some(error.to_string());
            self.is_misnamed = true;
        }
    }

    /// Asks the servers of a queue about themselves, and notes their durability and their policies. Only servers that
    /// the user has given can be refused.
    async fn examine_queue(
        &mut self,
        queue: &QueueConfig,
        request: &SubjectRequest,
        profile: &Profile,
        is_given: bool,
    ) {
        // Each topic of a queue that the user named may exist.
        let topics = if is_given && !guest::is_named_after(queue, PROBE) { profile.queues() } else { 1 };
        let mut all = match examine_topics(queue, topics).await {
            Ok(all) => all,
            Err(reason) => {
                // On our own servers nobody can be harmed, and a trial reports an error that lasts.
                self.refusal = if is_given { Some(reason) } else { None };
                return;
            }
        };
        for findings in &mut all {
            if is_given {
                if profile.has_long_transaction() {
                    findings
                        .hazards
                        .push("a long-transaction holds back vacuum in the whole database".to_owned());
                }
                self.judge(findings, request);
            } else {
                add_what_we_know_of_own_server(findings);
            }
            self.note_unused_settings(findings, request);
        }
        let proofs: Vec<Proof> = all.iter().map(|findings| findings.proof).collect();
        self.note_durability(&proofs, request);
        self.lists_leftovers = all.iter().all(|findings| findings.leftovers.is_some());
        self.note_dropping_policies(&all, request);
    }

    /// Turns one server's findings into a refusal, unless there is one already, and into warnings.
    fn judge(&mut self, findings: &Findings, request: &SubjectRequest) {
        let allows_harm = Deployment::allows_harm(request);
        if self.refusal.is_none() {
            self.refusal = refusal(findings, allows_harm);
        }
        for caution in &findings.cautions {
            self.warn(WarningCode::ServerCaution, request, caution);
        }
        if allows_harm {
            for hazard in &findings.hazards {
                self.warn(WarningCode::ServerCaution, request, hazard);
            }
        }
        if let Some(names) = leftovers(findings) {
            let text = format!(
                "a run that was killed, or is still under way, left {names} on the server; delete them if no run uses them"
            );
            self.warn(WarningCode::Leftovers, request, &text);
        }
    }

    /// Notes the settings that have no effect on this server, and refuses those that the user has set.
    fn note_unused_settings(&mut self, findings: &Findings, request: &SubjectRequest) {
        for &name in &findings.unused {
            self.unused.push(name.to_owned());
            if request.overrides.contains_key(name) && self.refusal.is_none() {
                self.refusal = Some(format!("the setting `{name}` has no effect here; take it out"));
            }
        }
    }

    /// Notes the policies by which the servers drop messages: those that they report, and those in the user's settings.
    fn note_dropping_policies(&mut self, all: &[Findings], request: &SubjectRequest) {
        let mut policies = Vec::new();
        for findings in all {
            policies.extend(findings.dropping_policies.iter().flatten().cloned());
        }
        for part in request.parts() {
            if let Ok(Some(settings)) = part.request.server_settings() {
                policies.extend(settings.dropping_silently());
            }
        }
        policies.dedup();
        if !policies.is_empty() {
            self.settings.insert(POLICIES.to_owned(), policies.join("; ").into());
        } else if all.iter().any(|findings| findings.dropping_policies.is_none()) {
            self.settings.insert(POLICIES.to_owned(), UNKNOWN.into());
        }
    }

    /// Notes what an acknowledgement survives, from one proof for each server. A composite is as durable as its weakest part.
    fn note_durability(&mut self, proofs: &[Proof], request: &SubjectRequest) {
        let Some(replication) = proofs.iter().map(|proof| proof.replication).min() else { return };
        let (waits_for_replica, replicas) = match replication {
            Replication::Unprotected(count) => (false, count),
            Replication::Stated(count) | Replication::Synchronous(count) => (true, count),
        };
        let waits_for_flush = match proofs.iter().map(|proof| proof.flushing).min() {
            Some(Flushing::Flushed) => Some(true),
            Some(Flushing::InMemory | Flushing::Written) => Some(false),
            _ => None,
        };
        let is_stated = proofs.iter().any(|proof| proof.is_stated());
        self.durability = proofs.iter().map(|proof| proof.class()).min().flatten().map(recorded_durability);
        self.facts = Some(DurabilityFacts { waits_for_flush, waits_for_replica, replicas, is_stated });
        if is_stated {
            let hidden = if self.durability == Some(Durability::NodeLoss) {
                "its replicas"
            } else {
                "whether it flushes"
            };
            self.warn(
                WarningCode::DurabilityStated,
                request,
                &format!("the durability class is as stated by you, since the server does not show {hidden}"),
            );
        }
    }

    /// Adds a warning about the subject, once.
    pub(crate) fn warn(&mut self, code: WarningCode, request: &SubjectRequest, text: &str) {
        let warning = warning(code, &request.name, text);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Writes the facts into the subject's record.
    pub(crate) fn describe(self, subject: &mut Subject) {
        if let Some(version) = self.version {
            subject.version = version;
        }
        subject.durability = self.durability.unwrap_or(subject.durability);
        subject.settings.retain(|name, _| !self.unused.contains(name));
        subject.settings.extend(self.settings);
        if let Some(facts) = self.facts {
            subject.set_durability_facts(facts);
        }
        if let (Some(asked), Some(proven)) = (subject.settings.get_mut("durability"), self.durability) {
            *asked = json!(proven);
        }
    }
}

/// A server that drops messages as it was told to has not lost them. Tells the subject's trial if
/// such a policy is known, and returns a warning if one is known or possible.
pub(crate) fn explain_loss(subject: &Subject, trial: &mut Trial) -> Option<Warning> {
    let policies = subject.settings.get(POLICIES)?.as_str()?;
    if trial.delivery.lost + trial.not_received == 0 {
        return None;
    }
    if policies == UNKNOWN {
        let text = "the server's policies could not be read, and a limit on length, age or memory may have dropped the missing messages";
        return Some(warning(WarningCode::ServerPolicy, &subject.name, text));
    }
    let cause = format!("messages are missing, and the server has a policy that drops them ({policies})");
    trial.add_fact(Fact::DroppingPolicy(cause.clone()));
    Some(warning(WarningCode::ServerPolicy, &subject.name, &cause))
}

fn warning(code: WarningCode, subject: &str, text: &str) -> Warning {
    Warning::new(code, Some(subject), format!("{subject}: {text}."))
}
