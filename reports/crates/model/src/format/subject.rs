//! Converts a subject to and from its stored form.

use serde_json::Value;

use super::{
    Recorded,
    keys::{self, Keys, Unreadable},
    record, trial,
};
use crate::{Deployment, HoldResult, Stage, StageLedger, StoredObjective, Subject};

const CURVE: &str = "curve";
const HOLD: &str = "hold";
const STAGES: &str = "stages";
/// The judged holds, as 0.1.2 wrote them. It is still written, and read only from a record without [`STAGES`].
const RELEASED_HOLDS: &str = "objective.holds";
/// A report shows these in their own way, and not among the settings.
const RESULTS: [&str; 4] = [CURVE, HOLD, STAGES, RELEASED_HOLDS];
/// What is quoted from a server has this before its own name.
const OF_SERVER: &str = "server.";

fn subject_keys(subject: &mut Subject, keys: &mut Keys<'_>) {
    keys.detail("harness.on", &mut subject.load_platform);
    keys.detail("durability.flushing", &mut subject.flushing);
    keys.detail("durability.replication", &mut subject.replication);
    keys.detail("durability.replicas", &mut subject.replicas);
    keys.detail("durability.stated", &mut subject.is_durability_stated);
    deployment_keys(&mut subject.deployment, keys);
    keys.detail("harness.description", &mut subject.setup.description);
    let mut ids = subject.setup.has_ids.map(|has_ids| Value::from(if has_ids { "unique" } else { "none" }));
    keys.detail("message_ids", &mut ids);
    subject.setup.has_ids = ids.map(|ids| ids != "none");
    keys.detail("harness.changed_defaults", &mut subject.setup.changed_defaults);
    keys.detail("harness.raised_limits", &mut subject.setup.raised_limits);
    keys.detail("harness.clients", &mut subject.setup.clients);
    keys.detail("harness.fixed_heap_bytes", &mut subject.setup.fixed_heap_bytes);
    keys.detail("harness.flush_us", &mut subject.flush_time_us);
    keys.detail("harness.shares_server_with", &mut subject.shares_server_with);
    keys.pair(["harness.warm_up_s", "harness.warm_up_settled"], &mut subject.warm_up);
    keys.detail("harness.worker_limit_per_s", &mut subject.worker_limit_per_s);
    keys.detail("sweep.ignored_keys", &mut subject.ignored_keys);
    objective_keys(subject, keys);
    keys.proof(STAGES, &mut subject.stages);
    keys.proof("verdict.broken", &mut subject.broken_elsewhere);
    keys.proof("verdict.not_verified", &mut subject.not_verified_elsewhere);
    keys.proof("verdict.allowances", &mut subject.allowances);
    keys.detail(CURVE, &mut subject.curve);
    keys.detail(HOLD, &mut subject.hold);
}

fn deployment_keys(deployment: &mut Deployment, keys: &mut Keys<'_>) {
    keys.detail("deployment.version", &mut deployment.version);
    keys.detail("deployment.server_settings", &mut deployment.server_settings);
    keys.detail("deployment.server_file", &mut deployment.server_file);
    keys.detail("deployment.cores", &mut deployment.cores);
    keys.detail("deployment.memory_bytes", &mut deployment.memory_bytes);
    keys.detail("deployment.applied", &mut deployment.applied);
    keys.detail("deployment.left_out", &mut deployment.left_out);
}

fn objective_keys(subject: &mut Subject, keys: &mut Keys<'_>) {
    const CONDITIONS: &str = "objective.slo";
    let known = subject.objective.take();
    let mut conditions = known.as_ref().map(|objective| objective.conditions.clone());
    let mut phase = known.as_ref().map(|objective| objective.phase.clone());
    let mut rate_per_s = known.as_ref().map(|objective| objective.rate_per_s);
    let mut worker_limit_per_s = known.and_then(|objective| objective.worker_limit_per_s);
    keys.proof(CONDITIONS, &mut conditions);
    keys.proof("objective.phase", &mut phase);
    keys.proof("objective.rate_per_s", &mut rate_per_s);
    keys.proof("objective.worker_limit_per_s", &mut worker_limit_per_s);
    match (conditions, phase.zip(rate_per_s), &mut *keys) {
        (Some(conditions), Some((phase, rate_per_s)), _) => {
            subject.objective = Some(StoredObjective { conditions, phase, rate_per_s, worker_limit_per_s });
        }
        (Some(_), None, Keys::Read(_, unreadable)) => {
            keys::note(&mut unreadable.proof, CONDITIONS, &"it lacks its phase or its rate");
        }
        _ => {}
    }

    // A search that found no rate has null for it.
    let (mut highest_per_s, mut limited_by) = subject.headroom.unzip();
    keys.detail("objective.highest_per_s", &mut highest_per_s);
    keys.detail("objective.limited_by", &mut limited_by);
    subject.headroom = limited_by.map(|limit| (highest_per_s.flatten(), limit));
}

impl From<record::Subject> for Subject {
    fn from(stored: record::Subject) -> Self {
        let record::Subject {
            name,
            backend,
            version,
            provisioner,
            durability,
            mut settings,
            trials,
            summary,
        } = stored;
        let mut subject = Self { version, summary, ..Self::new(&name, &backend, provisioner, durability) };
        let mut shown = settings.clone();
        shown.retain(|key, _| !RESULTS.contains(&key.as_str()));

        let has_stages = settings.contains_key(STAGES);
        let mut unreadable = Unreadable::default();
        let mut keys = Keys::Read(vec![&mut settings], &mut unreadable);
        subject_keys(&mut subject, &mut keys);
        if has_stages {
            settings.shift_remove(RELEASED_HOLDS);
        } else {
            keys.proof(RELEASED_HOLDS, &mut subject.stages.holds);
        }
        subject.trials = trials.into_iter().map(|trial| trial::decode(trial, &mut unreadable)).collect();
        subject.settings = settings;
        subject.recorded = Recorded {
            settings: shown,
            unreadable_proof: unreadable.proof.into_values().collect(),
            unreadable_details: unreadable.details.into_values().collect(),
        };
        subject
    }
}

impl From<Subject> for record::Subject {
    fn from(mut subject: Subject) -> Self {
        let mut settings = std::mem::take(&mut subject.settings);
        let mut keys = Keys::Write(&mut settings);
        subject_keys(&mut subject, &mut keys);
        subject.stages.holds.retain(HoldResult::is_judged);
        keys.proof(RELEASED_HOLDS, &mut subject.stages.holds);
        let Subject { name, backend, version, provisioner, durability, trials, summary, .. } = subject;
        let trials = trials.into_iter().map(Into::into).collect();
        Self { name, backend, version, provisioner, durability, settings, trials, summary }
    }
}

impl Subject {
    /// Records a setting as its server reports it.
    pub fn quote_server(&mut self, key: &str, value: &str) {
        self.settings.insert(format!("{OF_SERVER}{key}"), value.into());
    }

    /// A setting as its server reported it.
    pub fn server_setting(&self, key: &str) -> Option<&Value> {
        self.settings.get(&format!("{OF_SERVER}{key}"))
    }
}

impl record::Subject {
    pub fn decode(&self) -> Subject {
        self.clone().into()
    }

    /// Changes it as a typed subject.
    pub fn edit(&mut self, change: impl FnOnce(&mut Subject)) {
        let mut subject = self.decode();
        change(&mut subject);
        *self = subject.into();
    }

    /// Whether it has a hold of 0.1.2, which left the counts in the hold's own record.
    pub fn has_uncounted_hold(&self) -> bool {
        !self.settings.contains_key(STAGES) && self.settings.contains_key(HOLD)
    }

    /// Takes over those counts, and changes no other key. Without `held`, the totals are only lower bounds.
    pub fn count_released_hold(&mut self, held: Option<&Self>) {
        let mut stages = self.decode().stages;
        stages.failed_trials += usize::from(held.is_none());
        for trial in held.iter().flat_map(|held| &held.trials) {
            stages.add(StageLedger::from_trial(Stage::Holds, false, &trial.decode()));
        }
        self.settings.insert(STAGES.to_owned(), serde_json::json!(stages));
    }
}
