//! Converts a run to and from its stored form, `result.json`.
//!
//! It also recovers the facts that older records have only within sentences. These are the words of released versions, so
//! they do not follow a change of today's wording.

use queuebench_model::{
    Outcome, Subject,
    condition::{self, Limit},
};
use serde_json::json;

use super::{Profile, Run, Skipped, Warning, WarningCode, name};
use crate::record::{self, AskedGate, FORMAT};

/// How the reason of a skipped subject begins if it lacks something that the profile asks for.
const UNABLE: &str = "cannot run this profile";

/// The codes whose warnings are about one phase.
const OF_A_PHASE: [WarningCode; 4] = [
    WarningCode::GeneratorLimited,
    WarningCode::ConsumersFellBehind,
    WarningCode::Stalls,
    WarningCode::RareStalls,
];

/// A stored warning has no room for its phase. So this key of a subject's first trial lists the phases of its warnings
/// with one code, in their order.
fn key(code: WarningCode) -> String {
    format!("warned_phases.{code}")
}

impl From<record::Run> for Run {
    fn from(mut record: record::Run) -> Self {
        let name = name::take(&mut record.profile);
        let warnings = (0..record.warnings.len()).map(|index| decode_warning(&record, index)).collect();
        let asked = if record.asked.is_empty() { gates_of_results(&record) } else { record.asked };
        let subjects = record.subjects.into_iter();
        Self {
            subjects: subjects.map(|subject| decode_subject(subject, &record.warnings)).collect(),
            warnings,
            id: record.id,
            name,
            started_at: record.started_at,
            finished_at: record.finished_at,
            partial: record.partial,
            compared: record.compared,
            command: record.command,
            seed: record.seed,
            profile: Profile::from(record.profile),
            environment: record.environment,
            comparisons: record.comparisons,
            skipped: record.skipped.into_iter().map(Skipped::from).collect(),
            capacity: record.capacity,
            asked,
            calibration: record.calibration,
            verdicts: record.verdicts,
        }
    }
}

impl From<Run> for record::Run {
    fn from(run: Run) -> Self {
        let mut record = Self {
            format: FORMAT.to_owned(),
            id: run.id,
            started_at: run.started_at,
            finished_at: run.finished_at,
            partial: run.partial,
            compared: run.compared,
            command: run.command,
            seed: run.seed,
            profile: name::put(run.profile.as_written, run.name),
            environment: run.environment,
            subjects: run.subjects.into_iter().map(Into::into).collect(),
            comparisons: run.comparisons,
            skipped: run.skipped.into_iter().map(Into::into).collect(),
            warnings: Vec::new(),
            capacity: run.capacity,
            asked: run.asked,
            gates: Vec::new(),
            calibration: run.calibration,
            verdicts: run.verdicts,
        };
        encode_warnings(run.warnings, &mut record);
        record
    }
}

impl Run {
    pub fn decode(record: &record::Run) -> Self {
        record.clone().into()
    }

    pub fn encode(&self) -> record::Run {
        self.clone().into()
    }
}

impl record::Run {
    /// Judges it as a typed run, and stores the statistics, warnings, gates and verdicts. What was measured stays as its
    /// release wrote it.
    pub(crate) fn judge_with<T>(&mut self, judge: impl FnOnce(&mut Run) -> T) -> T {
        let mut run = Run::decode(self);
        let result = judge(&mut run);
        for (stored, subject) in self.subjects.iter_mut().zip(run.subjects) {
            let stored_phases = stored.trials.iter_mut().flat_map(|trial| &mut trial.phases);
            for (stored, phase) in stored_phases.zip(subject.phases()) {
                if stored.is_left_out() != phase.is_left_out {
                    stored.edit(|stored| stored.is_left_out = phase.is_left_out);
                }
            }
            for (stored, trial) in stored.trials.iter_mut().zip(subject.trials) {
                if stored.delivery.verdict != trial.delivery.verdict {
                    *stored = trial.into();
                }
            }
            stored.summary = subject.summary;
        }
        encode_warnings(run.warnings, self);
        self.comparisons = run.comparisons;
        self.asked = run.asked;
        self.verdicts = run.verdicts;
        result
    }

    /// The worst outcome of a subject's trials; `None` if it had none. A trial that failed is not verified.
    pub fn outcome_of(&self, subject: &record::Subject) -> Option<Outcome> {
        decode_subject(subject.clone(), &self.warnings).outcome()
    }

    /// The worst outcome of all subjects; `None` if no trial was begun.
    pub fn outcome(&self) -> Option<Outcome> {
        self.subjects.iter().filter_map(|subject| self.outcome_of(subject)).max()
    }
}

/// The gates of a record before 0.2.0, which has only their results.
fn gates_of_results(record: &record::Run) -> Vec<AskedGate> {
    let mut all: Vec<AskedGate> = Vec::new();
    for result in &record.gates {
        let index = all.iter().position(|asked| asked.gate == result.gate).unwrap_or(all.len());
        if index == all.len() {
            all.push(AskedGate::new(&result.gate));
        }
        if condition::gate(&result.gate).is_ok_and(|gate| matches!(gate.limit, Limit::Baseline(_))) {
            all[index].judged_earlier.push(result.clone());
        }
    }
    // Such a record has left out the results that an unfinished run did not reach.
    if record.partial && record.gates.iter().all(|result| result.holds) {
        for asked in &mut all {
            asked.unfinished = record.subjects.iter().map(|subject| subject.name.clone()).collect();
        }
    }
    let has_failed = record.verdicts.gate.as_deref() == Some("failed") && !record.subjects.is_empty();
    if has_failed && record.gates.iter().all(|result| result.holds) {
        let unfit = Some("a gate does not fit this run or its baseline".to_owned());
        all.push(AskedGate { unfit, ..AskedGate::default() });
    }
    all
}

fn decode_subject(record: record::Subject, warnings: &[record::Warning]) -> Subject {
    let mut subject = Subject::from(record);
    if subject.broken_elsewhere.is_none() && subject.not_verified_elsewhere.is_none() {
        subject.not_verified_elsewhere = failed_trial(&subject.name, warnings);
    }
    subject
}

/// Why a trial failed, in a record from before 0.1.2.
fn failed_trial(subject: &str, warnings: &[record::Warning]) -> Option<String> {
    let prefix = format!("{subject} trial ");
    let mut failures = warnings.iter().filter(|warning| warning.code == WarningCode::TrialFailed.as_str());
    failures.find_map(|warning| {
        // Further lines quote a log.
        let (number, cause) = warning.text.strip_prefix(&prefix)?.lines().next()?.split_once(": ")?;
        Some(format!("trial {number} failed: {cause}"))
    })
}

impl Skipped {
    /// A subject that lacks something that the profile asks for.
    pub fn unable(subject: &str, lack: &str) -> Self {
        Self { subject: subject.to_owned(), reason: format!("{UNABLE}: {lack}"), is_unable: true }
    }
}

impl From<record::Skipped> for Skipped {
    fn from(record::Skipped { subject, reason }: record::Skipped) -> Self {
        Self { is_unable: reason.starts_with(UNABLE), subject, reason }
    }
}

impl From<Skipped> for record::Skipped {
    fn from(Skipped { subject, reason, .. }: Skipped) -> Self {
        Self { subject, reason }
    }
}

impl From<record::Warning> for Warning {
    fn from(record::Warning { code, subject, text }: record::Warning) -> Self {
        Self { code: code.parse().ok(), spelling: code, subject, phase: None, text }
    }
}

impl From<Warning> for record::Warning {
    fn from(Warning { spelling, subject, text, .. }: Warning) -> Self {
        Self { code: spelling, subject, text }
    }
}

fn decode_warning(run: &record::Run, index: usize) -> Warning {
    Warning { phase: phase_of(run, index), ..run.warnings[index].clone().into() }
}

/// The phase of the warning at `index`.
fn phase_of(run: &record::Run, index: usize) -> Option<String> {
    let warning = &run.warnings[index];
    let code = OF_A_PHASE.into_iter().find(|code| code.as_str() == warning.code)?;
    let subject = run.subject(warning.subject.as_deref()?)?;
    let phases = || subject.trials.iter().flat_map(|trial| &trial.phases);
    if let Some(listed) = phases().find_map(|phase| phase.extra.get(&key(code))) {
        let is_alike =
            |other: &&record::Warning| other.code == warning.code && other.subject == warning.subject;
        let earlier = run.warnings[..index].iter().filter(is_alike).count();
        return listed[earlier].as_str().map(str::to_owned);
    }
    phases().map(|phase| &phase.name).find(|phase| is_about_phase(code, warning, phase)).cloned()
}

/// Whether a warning in a record of 0.1.3 or earlier is about this phase.
fn is_about_phase(code: WarningCode, warning: &record::Warning, phase: &str) -> bool {
    let name = warning.subject.as_deref().unwrap_or_default();
    let beginning = match code {
        WarningCode::GeneratorLimited => format!("{name} in {phase}: "),
        WarningCode::ConsumersFellBehind => format!("The consumers of {name} fell behind in {phase}: "),
        WarningCode::Stalls | WarningCode::RareStalls => {
            format!("{name} was far slower in some calm trials of {phase}: ")
        }
        _ => return false,
    };
    warning.text.starts_with(&beginning)
}

fn encode_warnings(warnings: Vec<Warning>, record: &mut record::Run) {
    for subject in &mut record.subjects {
        for code in OF_A_PHASE {
            let is_own =
                |warning: &&Warning| warning.is(code) && warning.subject.as_ref() == Some(&subject.name);
            let phases: Option<Vec<_>> =
                warnings.iter().filter(is_own).map(|warning| warning.phase.as_ref()).collect();
            for phase in subject.trials.iter_mut().flat_map(|trial| &mut trial.phases) {
                phase.extra.shift_remove(&key(code));
            }
            if let Some(phases) = phases.filter(|phases| !phases.is_empty())
                && let Some(last) = subject.trials.first_mut().and_then(|trial| trial.phases.last_mut())
            {
                last.extra.insert(key(code), json!(phases));
            }
        }
    }
    record.warnings = warnings.into_iter().map(Into::into).collect();
}

#[cfg(test)]
mod tests {
    use queuebench_model::LoadVerdict;

    use super::*;
    use crate::statistics::summarize;

    fn phases(record: &record::Run) -> Vec<String> {
        Run::decode(record).warnings.into_iter().filter_map(|warning| warning.phase).collect()
    }

    #[test]
    fn a_phase_is_data_and_only_an_older_record_has_it_in_the_sentence() {
        let (mut new, _) = crate::sample::raw(1);
        for at in [1, 3] {
            new.subjects[1].trials[0].phases[at].load_verdict = LoadVerdict::GeneratorLimited;
        }
        summarize(&mut new);
        let mut old = new.clone();
        old.subjects[1].trials[0].phases[3].extra.shift_remove(&key(WarningCode::GeneratorLimited)).unwrap();
        new.warnings.iter_mut().for_each(|warning| warning.text.clear());
        assert_eq!([phases(&new), phases(&old)], [["steady-2k", "saturation"]; 2]);
    }
}
