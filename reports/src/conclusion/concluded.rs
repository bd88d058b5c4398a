//! All that the words and the views are given: a run's description, its conclusion, and the series to draw.
//!
//! The run itself is private. So whatever a sentence or a chart says, the conclusion has counted and judged.

use std::sync::Arc;

use queuebench_model::{self as model, CapacitySearch, Metric, NOISE_THRESHOLD, PacingFacts, Phase};

use super::{
    Conclusion, Curves, Finding, FindingKind, Group, PhaseMetric, Replay, SubjectConclusion, VerdictTable,
    finding::Breach,
    gate::{GateVerdict, canonical_load},
    groups,
    objective::{Objective, ObjectiveResult},
    ranking::leaders::{Lead, leads},
    statistics::{self, Rule, Scaling, Trends, bootstrap::seed_of},
    summarize,
    user_limits::UserLimit,
};
use crate::{
    record::{Calibration, Comparison, Environment, Verdicts},
    run::{Counted, PlannedPhase, Profile, Run, Skipped, SubjectKind, Warning, WarningCode},
};

mod progress;
mod series;
mod subject;

pub(crate) use progress::Progress;
pub(crate) use series::TrialSeries;
pub(crate) use subject::Subject;

/// [`record::Run`](crate::record::Run) explains the first fields.
#[derive(Debug)]
pub(crate) struct Concluded {
    pub(crate) id: String,
    /// What the user called it.
    pub(crate) name: Option<String>,
    pub(crate) started_at: String,
    pub(crate) finished_at: Option<String>,
    pub(crate) partial: bool,
    pub(crate) compared: String,
    pub(crate) command: String,
    pub(crate) seed: u64,
    pub(crate) profile: Profile,
    pub(crate) environment: Environment,
    pub(crate) comparisons: Vec<Comparison>,
    pub(crate) skipped: Vec<Skipped>,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) capacity: Option<CapacitySearch>,
    pub(crate) calibration: Option<Calibration>,
    pub(crate) verdicts: Verdicts,
    pub(crate) subjects: Vec<Subject>,
    /// That of its subjects taken together.
    pub(crate) kind: SubjectKind,
    pub(crate) counted: Counted,
    pub(crate) pacing: Option<PacingFacts>,
    pub(crate) rule: Rule,
    /// `None` unless the load is open, and changes or meets a fault.
    pub(crate) replay: Option<Replay>,
    pub(super) run: Arc<Run>,
    pub(super) table: Arc<VerdictTable>,
    pub(super) limits: Vec<UserLimit>,
    conclusion: Conclusion,
}

/// The trials from which a figure comes.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Origin {
    /// The phase of this name in each trial, and the soak test of that phase.
    Phase(String),
    /// The curve at this rate.
    Rate(f64),
    /// The search for the highest rate.
    Search,
    WholeTrials,
}

impl Concluded {
    pub(crate) fn from_run(run: Run) -> Self {
        Self::with_points(run, Vec::new())
    }

    #[cfg(test)]
    pub(crate) fn of_record(record: &crate::record::Run) -> Self {
        Self::from_run(Run::decode(record))
    }

    pub(super) fn with_points(mut run: Run, points: Vec<Conclusion>) -> Self {
        let table = Arc::new(summarize(&mut run));
        let run = Arc::new(run);
        let mut concluded = Self {
            id: run.id.clone(),
            name: run.name.clone(),
            started_at: run.started_at.clone(),
            finished_at: run.finished_at.clone(),
            partial: run.partial,
            compared: run.compared.clone(),
            command: run.command.clone(),
            seed: run.seed,
            profile: run.profile.clone(),
            environment: run.environment.clone(),
            comparisons: run.comparisons.clone(),
            skipped: run.skipped.clone(),
            warnings: run.warnings.clone(),
            capacity: run.capacity.clone(),
            calibration: run.calibration,
            verdicts: run.verdicts.clone(),
            subjects: (0..run.subjects.len()).map(|index| Subject::in_run(&run, &table, index)).collect(),
            kind: run.kind(),
            counted: run.counted(),
            pacing: run.pacing(),
            rule: Rule::for_run(&run),
            replay: Replay::from_run(&run, &table),
            conclusion: Conclusion::with_points(&run, &table, points),
            run,
            table,
            limits: Vec::new(),
        };
        concluded.limits = concluded.find_limits();
        concluded
    }

    pub(crate) fn conclusion(&self) -> &Conclusion {
        &self.conclusion
    }

    pub(crate) fn gates(&self) -> &[GateVerdict] {
        &self.conclusion.gates.all
    }

    pub(crate) fn asked_gates(&self) -> &[crate::record::AskedGate] {
        &self.run.asked
    }

    pub(crate) fn objective(&self) -> Option<&Objective> {
        self.conclusion.objective.as_ref()
    }

    /// `None` if the run measured no curve.
    pub(crate) fn curves(&self) -> Option<&Curves> {
        self.conclusion.curve.as_ref()
    }

    /// Whether the curve says who keeps up with the load of this phase: a closed one, or one at a rate of its own.
    pub(crate) fn has_curve_for(&self, phase: &str) -> bool {
        let Some((curves, phase)) = self.curves().zip(self.run.phases_named(phase).next()) else {
            return false;
        };
        let is_near = |per_s: f64| curves.points().any(|point| is_same_rate(point.offered_per_s, per_s));
        phase.offered_per_s.is_none_or(is_near)
    }

    /// In a run with a curve: the phase and the rate of a load that has just one. That rate is the user's question.
    pub(crate) fn own_rate(&self) -> Option<(String, f64)> {
        self.curves().filter(|_| !self.profile.searches)?;
        let [phase] = <[String; 1]>::try_from(self.run.measured_phases()).ok()?;
        let per_s = self.run.phases_named(&phase).next()?.offered_per_s?;
        (!self.run.rate_varies(&phase)).then_some((phase, per_s))
    }

    /// Whether a subject's rate in a phase is only a lower bound: the harness was the limit, or the curve shows that it keeps
    /// up with more than the phase's number in flight allowed.
    pub(crate) fn is_rate_capped(&self, subject: &Subject, phase: &str) -> bool {
        let is_closed = self.phases_named(phase).all(|phase| phase.offered_per_s.is_none());
        let kept = self.curves().and_then(|curves| curves.subject(&subject.name)?.curve.last_kept());
        let burst_per_s = subject.median(phase, Metric::Throughput).filter(|_| is_closed);
        subject.row(phase).doubt.is_limited
            || kept.zip(burst_per_s).is_some_and(|(kept, per_s)| kept.offered_per_s > per_s)
    }

    /// Whether a subject acknowledged clearly more or less in a phase than each of its consumer groups got.
    pub(crate) fn acknowledged_rate_differs(&self, phase: &str) -> bool {
        let differs = |subject: &Subject| {
            let delivered = subject.median(phase, Metric::Received)? / self.profile.consumer_groups as f64;
            Some(!is_same_rate(delivered, subject.median(phase, Metric::Throughput)?))
        };
        self.rate_metric(phase) == Metric::Received
            && self.subjects.iter().any(|subject| differs(subject) == Some(true))
    }

    /// Whether this is the rate of [`Self::own_rate`].
    pub(crate) fn is_own_rate(&self, per_s: f64) -> bool {
        self.own_rate().is_some_and(|(_, own_per_s)| is_same_rate(per_s, own_per_s))
    }

    /// Each subject with what is concluded about it.
    pub(crate) fn each(&self) -> impl Iterator<Item = (&Subject, &SubjectConclusion)> {
        self.subjects.iter().zip(&self.conclusion.subjects)
    }

    /// What is concluded about one of the run's subjects.
    pub(crate) fn about(&self, subject: &Subject) -> &SubjectConclusion {
        self.conclusion.subject(&subject.name).expect("the system is one of this run")
    }

    /// A subject's first finding of a kind.
    pub(crate) fn finding(&self, subject: &Subject, kind: FindingKind) -> Option<&Finding> {
        self.conclusion
            .findings
            .iter()
            .find(|finding| finding.kind == kind && finding.subject() == Some(&subject.name))
    }

    /// How the subject of a warning broke its promise.
    pub(crate) fn breach(&self, warning: &Warning) -> Option<&Breach> {
        let subject = self.subject(warning.subject.as_deref()?)?;
        self.finding(subject, FindingKind::PromiseBroken)?.breach.as_ref()
    }

    /// How each subject did by the objective, those that meet it first.
    pub(crate) fn judgements(&self) -> Vec<(&Subject, &ObjectiveResult)> {
        let judged =
            self.each().filter_map(|(subject, concluded)| Some((subject, concluded.judgement.as_ref()?)));
        let mut all: Vec<_> = judged.collect();
        all.sort_by_key(|(_, judgement)| judgement.verdict);
        all
    }
}

fn is_same_rate(per_s: f64, reference_per_s: f64) -> bool {
    (per_s - reference_per_s).abs() <= NOISE_THRESHOLD * reference_per_s
}

/// The subjects, and their series.
impl Concluded {
    pub(crate) fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.name == name)
    }

    pub(crate) fn has_warning(&self, code: WarningCode, subject: &Subject) -> bool {
        self.run.has_warning(code, subject.measured())
    }

    pub(crate) fn trials(&self) -> impl Iterator<Item = &TrialSeries> {
        self.subjects.iter().flat_map(|subject| &subject.trials)
    }

    /// The phases of that name, of all trials.
    pub(crate) fn phases_named(&self, name: &str) -> impl Iterator<Item = &Phase> {
        self.run.phases_named(name)
    }

    pub(crate) fn scalings(&self) -> Vec<Scaling> {
        self.throughput_phase().map_or(Vec::new(), |phase| statistics::scalings(&self.run, &phase))
    }

    pub(crate) fn trends(&self) -> Vec<Trends<&Subject>> {
        let own = |(subject, trend): (&model::Subject, _)| Some((self.subject(&subject.name)?, trend));
        statistics::trends(&self.run)
            .into_iter()
            .map(|it| Trends {
                is_hold: it.is_hold,
                subjects: it.subjects.into_iter().filter_map(own).collect(),
            })
            .collect()
    }

    /// Every subject in its group: servers first, and of those the strongest promise.
    pub(crate) fn groups(&self) -> Vec<Group<'_>> {
        groups::groups(self)
    }

    /// Who leads by a metric, for each promise that has rivals.
    pub(crate) fn leads(&self, phase: &str, metric: Metric) -> Vec<(&'static str, Lead)> {
        leads(&self.run, &self.table, phase, metric)
    }
}

/// What the profile planned. [`Run`] explains each.
impl Concluded {
    pub(crate) fn planned(&self, phase: &str) -> Option<&PlannedPhase> {
        self.run.planned(phase)
    }

    pub(crate) fn length_s(&self, phase: &Phase) -> f64 {
        self.run.length_s(phase)
    }

    /// Whether a phase is too short to show if its figures last.
    pub(crate) fn is_burst(&self, phase: &Phase) -> bool {
        !statistics::drift::is_long(self.run.length_s(phase))
    }

    pub(crate) fn consumes_in(&self, phase: &str) -> bool {
        self.run.consumes_in(phase)
    }

    pub(crate) fn rate_varies(&self, phase: &str) -> bool {
        self.run.rate_varies(phase)
    }

    pub(crate) fn asked_per_s(&self, phase: &str) -> Option<f64> {
        self.run.asked_per_s(phase)
    }

    /// The phases that the objective applies to. Empty without an objective.
    pub(crate) fn judged_phases(&self) -> Vec<String> {
        self.objective().map(|objective| objective.phases(&self.run)).unwrap_or_default()
    }

    /// Equal for runs of the same load.
    pub(crate) fn load_id(&self) -> String {
        format!("{:016x}", seed_of(0, &[&canonical_load(&self.profile.as_written).to_string()]))
    }
}

/// The phases and metrics that the conclusion leads with. The table explains each choice.
impl Concluded {
    pub(crate) fn measured_phases(&self) -> Vec<String> {
        self.run.measured_phases()
    }

    pub(crate) fn headline_phase(&self) -> Option<String> {
        self.table.leading.headline_phase.clone()
    }

    pub(crate) fn latency_phase(&self) -> Option<String> {
        self.table.leading.latency_phase()
    }

    pub(crate) fn throughput_phase(&self) -> Option<String> {
        self.table.leading.throughput_phase.clone()
    }

    pub(crate) fn latency_metric(&self, phase: &str) -> Metric {
        statistics::latency_metric(&self.run, phase)
    }

    pub(crate) fn rate_metric(&self, phase: &str) -> Metric {
        statistics::rate_metric(&self.run, phase)
    }

    pub(crate) fn ranking_metrics(&self) -> (Vec<PhaseMetric>, Vec<PhaseMetric>) {
        (self.table.leading.events.clone(), self.table.leading.usual.clone())
    }

    /// CPU, disk, network and memory. They are those of the latency's phase, in which all subjects have one rate.
    pub(crate) fn cost_columns(&self) -> Vec<PhaseMetric> {
        if !self.kind.knows_cost {
            return Vec::new();
        }
        let Some(phase) = self.latency_phase() else { return Vec::new() };
        // A very short phase has no samples of its own.
        let cpu = if self
            .subjects
            .iter()
            .any(|subject| subject.figure(&phase, Metric::PhaseCpuPerMessage).is_some())
        {
            Metric::PhaseCpuPerMessage
        } else {
            Metric::CpuPerMessage
        };
        [cpu, Metric::DiskPerMessage, Metric::NetworkPerMessage, Metric::RssPeak]
            .map(|metric| (metric, phase.clone()))
            .into()
    }

    pub(crate) fn load_of(&self, phase: &str) -> String {
        statistics::load_of(&self.run, phase)
    }
}
