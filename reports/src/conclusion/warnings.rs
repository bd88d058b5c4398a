//! Reasons to doubt a figure, found in the record.

use std::collections::BTreeMap;

use queuebench_model::{Doubt, LoadVerdict, Metric, Model, Phase, Provisioner, Subject, TRIALS_MIN};

use super::{figures::Figures, shrunken::ShrunkenBacklog};
use crate::{
    conclusion::{
        VerdictTable,
        statistics::{
            acknowledged_per_s, describe_disturbance, describe_unmetered_work, is_busy, skips_limited_trials,
        },
    },
    run::{AckPromise, Counted, Proof, Run, SubjectKind, Warning, WarningCode},
    text::{and, capitalized, count, distinct, plural},
};

pub(super) mod bottleneck;
pub(super) mod not_watched;
mod waits;

/// Trials of one subject whose highest figure exceeds the lowest by more than this factor are unstable.
const UNSTABLE_SPREAD: f64 = 1.5;
/// Load of other programs at the start, as a share of the cores, above which the machine counts as busy.
const BUSY_SHARE: f64 = 0.5;
/// Threshold for the CPU steal warning. Below it, steal is lost among a small machine's other disturbances.
const STOLEN_SHARE: f64 = 0.05;
/// With fewer cores, subject, load generator and consumers compete for CPU.
const CORES_TO_SHARE: u32 = 4;

/// All warnings of a run, the most serious first.
pub(super) fn find(run: &Run, table: &VerdictTable) -> Vec<Warning> {
    let mut found = Warnings::default();
    found.about_run(run);
    for subject in &run.subjects {
        found.about_promises(subject, run.counted());
        found.about_load(run, table, subject);
        found.about_consumers(run, table, subject);
        found.about_cost(subject);
        if let Some(backlog) = ShrunkenBacklog::largest(run, table, subject) {
            found.push(WarningCode::TimeShrunk, Some(subject), backlog.warning(&subject.name));
        }
        if let Some(text) = waits::describe(run, subject) {
            found.push(WarningCode::LoadWaited, Some(subject), text);
        }
    }
    found.about_spread(run);
    found.warnings.sort_by_key(|(code, _)| *code);
    found.warnings.into_iter().map(|(_, warning)| warning).collect()
}

#[derive(Default)]
struct Warnings {
    warnings: Vec<(WarningCode, Warning)>,
}

impl Warnings {
    fn push(&mut self, code: WarningCode, subject: Option<&Subject>, text: String) {
        self.warnings.push((code, Warning::new(code, subject.map(|subject| subject.name.as_str()), text)));
    }

    fn about_run(&mut self, run: &Run) {
        if run.partial {
            let text =
                "The run ended early, or a part of it failed. The report has the trials that finished.";
            self.push(WarningCode::Partial, None, text.to_owned());
        }
        self.about_differences(run);
        self.about_disturbance(run);
        self.about_cpu_steal(run);
        if let Some(text) = not_watched::describe(run) {
            self.push(WarningCode::NotWatched, None, text);
        }
        let trials = run.subjects.iter().map(|subject| subject.trials.len()).min().unwrap_or(0);
        // Each further trial would make a service act again, and alone it is ranked against nobody.
        let is_one_trial_enough = run.subjects.len() == 1 && run.kind().acts_on_messages;
        if trials < TRIALS_MIN && !run.subjects.is_empty() && !is_one_trial_enough {
            let text = format!(
                "Intervals and rankings need at least {TRIALS_MIN} trials of each system, and this run has {trials}."
            );
            self.push(WarningCode::TooFewTrials, None, text);
        }
        if run.subjects.iter().flat_map(measured_of).any(|phase| phase.model == Model::Closed) {
            let text = format!(
                "In a closed phase each {} waits for an earlier response. Its latencies therefore depend on the \
                 number in flight, and do not show what a client with its own schedule would see.",
                run.counted().one()
            );
            self.push(WarningCode::ClosedModelPercentiles, None, text);
        }
        self.about_shared_cores(run);
        let environment = &run.environment;
        // The load average remembers the build and the previous run. It stands in where nothing better was measured.
        if let Some(load) = environment.load_average_1m
            && !run.subjects.iter().any(Subject::is_metered)
            && load > BUSY_SHARE * f64::from(environment.cores.max(1))
        {
            let text = format!(
                "The load average was {load:.1} on {} before the first trial: something else was running or had \
                 just finished, such as a build.",
                plural(environment.cores as usize, "core")
            );
            self.push(WarningCode::MachineBusy, None, text);
        }
    }

    fn about_shared_cores(&mut self, run: &Run) {
        let cores = run.environment.cores;
        let is_remote = run.subjects.iter().any(|subject| subject.load_platform.is_some());
        if !(1..CORES_TO_SHARE).contains(&cores) || is_remote {
            return;
        }
        // A server with `cores` has them for itself, unless it left none for the load.
        let shares = |subject: &&Subject| {
            subject.deployment.cores.is_none() || run.has_warning(WarningCode::TooFewCores, subject)
        };
        let sharing: Vec<&str> =
            run.subjects.iter().filter(shares).map(|subject| subject.name.as_str()).collect();
        let mut users = match sharing.len() {
            count if count == run.subjects.len() => vec!["Systems"],
            0 => return,
            _ => sharing,
        };
        users.push("load generator");
        if run.counted() == Counted::Messages {
            users.push("consumers");
        }
        let text = format!(
            "{} share {}: expect higher figures where each has its own.",
            and(&users),
            plural(cores as usize, "core")
        );
        self.push(WarningCode::CoresShared, None, text);
    }

    fn about_disturbance(&mut self, run: &Run) {
        if let Some(text) = describe_unmetered_work(run) {
            self.warnings.push((WarningCode::CpuStolen, Warning::new(WarningCode::MachineBusy, None, text)));
            return;
        }
        let Some(text) = describe_disturbance(run) else { return };
        let was_busy = run.measured_phases().iter().any(|phase| is_busy(run, phase));
        let code = if was_busy { WarningCode::MachineBusy } else { WarningCode::DisturbedTrials };
        // It is as serious as stolen CPU time.
        self.warnings.push((WarningCode::CpuStolen, Warning::new(code, None, text)));
    }

    fn about_cpu_steal(&mut self, run: &Run) {
        if let Some(share) = run.environment.cpu_stolen_share
            && share > STOLEN_SHARE
        {
            let text = format!(
                "This virtual machine was refused {:.0} % of the CPU time it wanted: figures are worse, and differ \
                 more, than on a machine of its own.",
                share * 100.0
            );
            self.push(WarningCode::CpuStolen, None, text);
        }
    }

    fn about_differences(&mut self, run: &Run) {
        let mut by_durability: BTreeMap<AckPromise, Vec<&str>> = BTreeMap::new();
        let mut by_provisioner: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for subject in run.subjects.iter().filter(|subject| !subject.trials.is_empty()) {
            by_durability.entry(AckPromise::from_subject(subject)).or_default().push(&subject.name);
            // An embedded queue is a different system, not another way to start the same one. A test starts its store itself.
            if !subject.is_embedded() && !SubjectKind::from_subject(subject).is_test_code {
                by_provisioner.entry(provisioner_word(subject.provisioner)).or_default().push(&subject.name);
            }
        }
        if by_durability.len() > 1 {
            let parts: Vec<String> = by_durability
                .iter()
                .map(|(promise, names)| {
                    format!("acknowledgements of {} survive {}", and(names), promise.survives())
                })
                .collect();
            self.push(WarningCode::DurabilityDiffers, None, format!("{}.", capitalized(&parts.join("; "))));
        }
        if by_provisioner.len() > 1 {
            let parts: Vec<String> =
                by_provisioner.iter().map(|(way, names)| format!("{} {way}", and(names))).collect();
            let text = format!(
                "Started differently: {}. Containers and native processes differ in network and file system.",
                parts.join("; ")
            );
            self.push(WarningCode::ProvisionerDiffers, None, text);
        }
    }

    fn about_promises(&mut self, subject: &Subject, counted: Counted) {
        if let Some(cause) = subject.not_verified() {
            let text = format!("{} is not verified: {}.", subject.name, cause.trim_end_matches('.'));
            self.push(WarningCode::NotVerified, Some(subject), text);
        }
        let violated = subject.trials.iter().filter(|trial| trial.is_broken());
        let violations = distinct(violated.clone().flat_map(|trial| &trial.delivery.violations));
        let broken = violated.count();
        if broken > 0 {
            let why =
                if violations.is_empty() { String::new() } else { format!(": {}", violations.join("; ")) };
            let trials = plural(subject.trials.len(), "trial");
            let text =
                format!("{} broke its {} in {broken} of {trials}{why}.", subject.name, counted.promise());
            self.push(WarningCode::DeliveryViolated, Some(subject), text);
        }
        // Nobody knows what an unreadable queue still had, and a longer wait would not help.
        let readable =
            subject.trials.iter().filter(|trial| !matches!(trial.doubt, Some(Doubt::Unreadable(_))));
        let late = readable.filter(|trial| trial.delivery.drain_deadline_passed).count();
        let proof = SubjectKind::from_subject(subject).proof;
        if late > 0 && proof == Proof::Ledger {
            let text = format!(
                "{} still had messages to deliver when the drain deadline passed in {late} of {}: what is \
                 missing may only be late.",
                subject.name,
                plural(subject.trials.len(), "trial")
            );
            self.push(WarningCode::DrainDeadlinePassed, Some(subject), text);
        }
        let errors = subject.total(|delivery| delivery.rejected);
        let unknown = subject.total(|delivery| delivery.unknown);
        if errors + unknown > 0 && proof != Proof::Calls {
            let text = format!(
                "{} rejected {errors} {} and left {unknown} without a clear answer; only those that timed out \
                 are in the response times.",
                subject.name,
                counted.many()
            );
            self.push(WarningCode::ErrorsSeen, Some(subject), text);
        }
    }

    fn about_load(&mut self, run: &Run, table: &VerdictTable, subject: &Subject) {
        for phase in phases_of(subject, LoadVerdict::GeneratorLimited) {
            let trials: Vec<&Phase> = measured_of(subject).filter(|other| other.name == phase).collect();
            let limited =
                trials.iter().filter(|phase| phase.load_verdict == LoadVerdict::GeneratorLimited).count();
            let effect = if skips_limited_trials(subject, phase) {
                "which the figures leave out"
            } else {
                "where the system may be better than its figures"
            };
            let of = plural(trials.len(), "trial");
            let was = if bottleneck::is_presumed(subject, phase) { "may have been" } else { "was" };
            let text = format!(
                "{} in {phase}: queuebench itself {was} the bottleneck in {limited} of {of}, {effect}.{}",
                subject.name,
                bottleneck::explain(subject, table, phase)
            );
            let code = WarningCode::GeneratorLimited;
            self.warnings.push((code, Warning::of_phase(code, subject, phase, text)));
        }
        let mut behind = run.measured_phases();
        behind.retain(|phase| table.row(subject, phase).producers_fell_behind());
        if !behind.is_empty() {
            let text = format!(
                "{} fell behind the offered rate in {}, so its response times include the wait in a backlog.",
                subject.name,
                and(&behind)
            );
            self.push(WarningCode::OfferedRateNotReached, Some(subject), text);
        }
        let unsent: u64 = measured_of(subject).map(|phase| phase.unsent).sum();
        if unsent > 0 {
            let text = format!(
                "{}: {unsent} of the scheduled sends were still waiting when their phase gave up. They have no \
                 response time, so the high percentiles are lower bounds.",
                subject.name
            );
            self.push(WarningCode::OfferedRateNotReached, Some(subject), text);
        }
    }

    fn about_consumers(&mut self, run: &Run, table: &VerdictTable, subject: &Subject) {
        for phase in subject.summary.keys().filter(|phase| table.row(subject, phase).consumers_fell_behind) {
            let rates = subject.median(phase, Metric::Received).zip(acknowledged_per_s(subject, phase));
            let share = rates
                .map(|(received, acknowledged)| received / run.profile.consumer_groups as f64 / acknowledged);
            let how_far = match table.row(subject, phase).keeping_up.filter(|found| found.is_only_at_peak) {
                Some(found) => format!("up to {} messages waited at its peak", count(found.largest_backlog)),
                None => match share.filter(|share| *share < 1.0) {
                    Some(share) => format!("they got {:.0} % of what it acknowledged", share * 100.0),
                    None => "its backlog kept growing".to_owned(),
                },
            };
            let text = if SubjectKind::from_subject(subject).is_service {
                format!(
                    "{} fell behind in {phase}, so its latencies grow with the length of the load.",
                    subject.name
                )
            } else {
                format!("The consumers of {} fell behind in {phase}: {how_far}.", subject.name)
            };
            let warning = Warning::of_phase(WarningCode::ConsumersFellBehind, subject, phase, text);
            // It is as serious as producers that fall behind.
            self.warnings.push((WarningCode::OfferedRateNotReached, warning));
        }
    }

    fn about_cost(&mut self, subject: &Subject) {
        let is_observed = subject.trials.iter().any(|trial| trial.resources.is_subject_observed());
        if subject.trials.is_empty() || is_observed || !SubjectKind::from_subject(subject).sees_its_work {
            return;
        }
        let (code, text) = if subject.is_embedded() {
            (
                WarningCode::EmbeddedResources,
                "runs inside the trial's process: its CPU and memory contain those of queuebench",
            )
        } else {
            (WarningCode::SubjectUnobserved, "runs where its CPU and memory cannot be seen from here")
        };
        self.push(code, Some(subject), format!("{} {text}.", subject.name));
    }

    fn about_spread(&mut self, run: &Run) {
        for subject in &run.subjects {
            let mut unstable: Vec<String> = Vec::new();
            for phase in run.measured_phases() {
                for metric in [Metric::Throughput, Metric::ResponseP95] {
                    let values: Vec<f64> =
                        Figures::new(run, subject).numbers_by_round(&phase, metric).into_values().collect();
                    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
                    let high = values.iter().copied().fold(0.0, f64::max);
                    if values.len() > 1 && low > 0.0 && high / low > UNSTABLE_SPREAD {
                        unstable.push(format!("{} in {phase} by {:.1} times", metric.title(), high / low));
                    }
                }
            }
            if !unstable.is_empty() {
                let text = format!("Trials of {} differ: {}.", subject.name, and(&unstable));
                self.push(WarningCode::UnstableTrials, Some(subject), text);
            }
        }
    }
}

/// Names of the measured phases in which a trial had this verdict.
fn phases_of(subject: &Subject, verdict: LoadVerdict) -> Vec<&str> {
    distinct(measured_of(subject).filter(|phase| phase.load_verdict == verdict).map(|phase| &phase.name))
}

fn measured_of(subject: &Subject) -> impl Iterator<Item = &Phase> {
    subject.phases().filter(|phase| phase.measured && !phase.is_left_out)
}

fn provisioner_word(provisioner: Provisioner) -> &'static str {
    match provisioner {
        Provisioner::Embedded => "embedded",
        Provisioner::Docker => "in a container",
        Provisioner::Native => "as a native process",
        Provisioner::External => "at an external address",
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::Deployment;

    use super::*;
    use crate::{record, statistics::summarize};

    fn shared_cores(run: &mut record::Run) -> Option<String> {
        summarize(run);
        let warning =
            run.warnings.iter().find(|warning| warning.code == WarningCode::CoresShared.as_str())?;
        Some(warning.text.split(" share ").next()?.to_owned())
    }

    #[test]
    fn a_server_with_its_own_cores_shares_none() {
        let (mut run, _) = crate::sample::raw(1);
        run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
        let one_core = Deployment { cores: Some(1), ..Deployment::default() };
        assert_eq!(shared_cores(&mut run).unwrap(), "Systems, load generator and consumers");
        run.subjects[0].edit(|subject| subject.deployment = one_core.clone());
        assert_eq!(shared_cores(&mut run).unwrap(), "kafka, load generator and consumers");
        run.subjects[1].edit(|subject| subject.deployment = one_core.clone());
        assert_eq!(shared_cores(&mut run), None);
        run.warnings.push(crate::sample::warning(WarningCode::TooFewCores, Some("nats"), String::new()));
        assert_eq!(shared_cores(&mut run).unwrap(), "nats, load generator and consumers");
    }
}
