//! The limits that the user has set on single figures, by gates or by an objective. Tables mark what missed them, and
//! charts draw them. Whether a limit failed is decided in [`limit`](super::limit).

use indexmap::IndexSet;
use queuebench_model::{
    Metric, Verdict,
    condition::{LedgerCount, Operator},
};

use super::{
    Concluded, LimitOutcome, PhaseMetric, Subject,
    faults::FaultResult,
    figures::Figures,
    gate::{Gate, Slo},
};
use crate::text::distinct;

/// A chart draws at most so many limits of a metric. A gate against a baseline gives each subject its own.
const DRAWN_MAX: usize = 5;

/// One limit on one subject in one phase.
#[derive(Debug)]
pub(super) struct UserLimit {
    subject: String,
    phase: String,
    metric: Metric,
    operator: Operator,
    value: f64,
    /// The figure that made it fail, like `3.01 s in trial 2`. `None` unless it has failed.
    failure: Option<String>,
    /// Whether it has failed, or fails the run for lack of proof.
    is_unmet: bool,
}

impl UserLimit {
    /// Only limits on the same figure compare.
    fn is_stricter_than(&self, other: &Self) -> bool {
        let is_on_same =
            self.subject == other.subject && self.phase == other.phase && self.metric == other.metric;
        // A lower and an upper bound each meet the other, so both stay.
        is_on_same
            && other.operator.holds(self.value, other.value)
            && !self.operator.holds(other.value, self.value)
            && self.value != other.value
    }

    fn can_be_drawn(&self) -> bool {
        self.value.is_finite() && self.value > 0.0
    }
}

/// A line that a chart draws.
#[derive(Clone)]
pub(crate) struct DrawnLimit {
    pub(crate) metric: Metric,
    pub(crate) value: f64,
    /// The subjects that have it. Empty if all do.
    pub(crate) subjects: Vec<String>,
    /// Its phase, if the chart also shows others, which do not have it.
    pub(crate) phase: Option<String>,
}

impl DrawnLimit {
    pub(crate) fn for_all(metric: Metric, value: f64) -> Self {
        Self { metric, value, subjects: Vec::new(), phase: None }
    }

    /// For a chart of this subject alone. `None` if it does not have the limit.
    pub(crate) fn of_subject(&self, name: &str) -> Option<Self> {
        if self.subjects.is_empty() || self.subjects.iter().any(|holder| holder == name) {
            Some(Self { subjects: Vec::new(), ..self.clone() })
        } else {
            None
        }
    }
}

/// How a subject's median did against its limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    None,
    Missed,
    /// The median meets them, but this figure of a trial, a group or a soak test does not.
    MissedElsewhere(String),
}

impl Concluded {
    /// Whether `figure` is beyond a limit that the subject has not met. A trial that a limit set aside has failed none.
    pub(crate) fn misses_limit(&self, subject: &Subject, phase: &str, metric: Metric, figure: f64) -> bool {
        let mut limits = self.limits_on(subject, phase, metric);
        limits.any(|limit| limit.is_unmet && !limit.operator.holds(figure, limit.value))
    }

    /// The same for a `quantile` of the latency to which `like` belongs.
    pub(crate) fn percentile_misses_limit(
        &self,
        subject: &Subject,
        phase: &str,
        like: Metric,
        quantile: f64,
        us: f64,
    ) -> bool {
        let mut metrics = self.limited_percentiles(like).into_iter();
        metrics.any(|metric| {
            metric.quantile() == Some(quantile) && self.misses_limit(subject, phase, metric, us)
        })
    }

    /// Each percentile or mean with a limit, of the latency to which `like` belongs.
    pub(crate) fn limited_percentiles(&self, like: Metric) -> Vec<Metric> {
        let metrics =
            self.limits.iter().map(|limit| limit.metric).filter(|metric| is_same_latency(*metric, like));
        Vec::from_iter(IndexSet::<_>::from_iter(metrics))
    }

    pub(crate) fn mark(&self, subject: &Subject, phase: &str, metric: Metric) -> Mark {
        let median = if subject.has_failed(phase, metric) {
            Some(f64::INFINITY)
        } else {
            subject.median(phase, metric)
        };
        if median.is_some_and(|median| self.misses_limit(subject, phase, metric, median)) {
            return Mark::Missed;
        }
        let failure = self.limits_on(subject, phase, metric).find_map(|limit| limit.failure.clone());
        failure.map_or(Mark::None, Mark::MissedElsewhere)
    }

    /// Whether the figure of the subject's soak test is beyond a limit that it has failed.
    pub(crate) fn hold_misses_limit(&self, subject: &Subject, metric: Metric) -> bool {
        let Some(hold) = &subject.hold else { return false };
        let figure = if hold.has_failed(metric) { Some(f64::INFINITY) } else { hold.figure(metric) };
        figure.is_some_and(|figure| self.misses_limit(subject, &hold.trend.phase, metric, figure))
    }

    /// Whether a figure of one fault is beyond a limit that the subject has not met, in the phase in which it began.
    pub(crate) fn fault_misses_limit(
        &self,
        subject: &Subject,
        fault: &FaultResult,
        metric: Metric,
        figure: f64,
    ) -> bool {
        let mut phases = subject.trials.iter().flat_map(|trial| &trial.phases);
        let phase = phases.find(|phase| (phase.start_s..phase.end_s).contains(&fault.start_s));
        phase.is_some_and(|phase| self.misses_limit(subject, &phase.name, metric, figure))
    }

    /// Whether the subject's largest backlog or lag of all phases is beyond a limit that it has not met.
    pub(crate) fn lag_misses_limit(&self, subject: &Subject) -> bool {
        self.measured_phases().iter().any(|phase| self.mark(subject, phase, Metric::Lag) == Mark::Missed)
    }

    /// Whether a gate on this count of the subject's ledger has failed.
    pub(crate) fn count_misses_limit(&self, subject: &Subject, count: LedgerCount) -> bool {
        self.gates().iter().any(|verdict| {
            let result = &verdict.result;
            result.subject == subject.name
                && result.metric == count.key()
                && verdict.outcome == LimitOutcome::Failed
        })
    }

    /// Each subject's strictest limit on this metric, in one phase or in each. Those that were missed come first.
    pub(crate) fn drawn_limits(&self, phase: Option<&str>, metric: Metric) -> Vec<DrawnLimit> {
        let mut candidates = Vec::from_iter(self.limits.iter().filter(|limit| limit.metric == metric));
        candidates.retain(|limit| phase.is_none_or(|phase| limit.phase == phase));
        candidates.retain(|limit| limit.can_be_drawn());

        let mut strictest = candidates.clone();
        strictest.retain(|limit| !candidates.iter().any(|other| other.is_stricter_than(limit)));
        strictest.sort_by_key(|limit| !limit.is_unmet);

        let shows_several_phases = phase.is_none() && self.measured_phases().len() > 1;
        let mut drawn: Vec<DrawnLimit> = Vec::new();
        for &UserLimit { value, .. } in strictest {
            if drawn.len() == DRAWN_MAX || drawn.iter().any(|known| known.value == value) {
                continue;
            }
            let alike = || candidates.iter().filter(|limit| limit.value == value);
            let mut line = DrawnLimit::for_all(metric, value);
            let holders = distinct(alike().map(|limit| &limit.subject));
            if holders.len() < self.subjects.len() {
                line.subjects = holders.into_iter().map(str::to_owned).collect();
            }
            if shows_several_phases && let [only] = distinct(alike().map(|limit| &limit.phase))[..] {
                line.phase = Some(only.to_owned());
            }
            drawn.push(line);
        }
        drawn
    }

    pub(crate) fn strictest_limit(&self, subject: &Subject, phase: &str, metric: Metric) -> Option<f64> {
        let drawable = self.limits_on(subject, phase, metric).filter(|limit| limit.can_be_drawn());
        let strictest =
            drawable.reduce(|known, next| if next.is_stricter_than(known) { next } else { known });
        strictest.map(|limit| limit.value)
    }

    pub(crate) fn has_limit(&self, subject: &Subject, phase: &str, metric: Metric) -> bool {
        self.limits_on(subject, phase, metric).next().is_some()
    }

    /// Each metric of a phase in which a subject has a figure that missed a limit.
    pub(crate) fn missed_metrics(&self) -> Vec<PhaseMetric> {
        let mut all = self.limited_metrics();
        all.retain(|(metric, phase)| {
            let mut measured =
                self.subjects.iter().filter(|subject| subject.figure(phase, *metric).is_some());
            measured.any(|subject| self.mark(subject, phase, *metric) != Mark::None)
        });
        all
    }

    /// Each metric that has a limit, once for each of its phases.
    pub(crate) fn limited_metrics(&self) -> Vec<PhaseMetric> {
        let mut all = Vec::new();
        for limit in &self.limits {
            let measure = (limit.metric, limit.phase.clone());
            if !all.contains(&measure) {
                all.push(measure);
            }
        }
        all
    }

    fn limits_on(&self, subject: &Subject, phase: &str, metric: Metric) -> impl Iterator<Item = &UserLimit> {
        let of_subject = self.limits.iter().filter(|limit| limit.subject == subject.name);
        of_subject.filter(move |limit| limit.phase == phase && limit.metric == metric)
    }

    pub(super) fn find_limits(&self) -> Vec<UserLimit> {
        let mut all = Vec::new();
        for subject in &self.subjects {
            all.extend(self.limits_of_objective(subject));
            all.extend(self.limits_of_search(subject));
            all.extend(self.limits_of_gates(subject));
        }
        all
    }

    fn limits_of_gates(&self, subject: &Subject) -> Vec<UserLimit> {
        let mut all = Vec::new();
        for verdict in self.gates().iter().filter(|verdict| verdict.result.subject == subject.name) {
            let result = &verdict.result;
            if let (Ok(gate), Ok(metric), Some(value)) =
                (result.gate.parse::<Gate>(), result.metric.parse(), result.limit)
            {
                let failure = (verdict.outcome == LimitOutcome::Failed).then(|| verdict.figure.clone());
                all.push(UserLimit {
                    subject: subject.name.clone(),
                    phase: result.phase.clone(),
                    metric,
                    operator: gate.operator(),
                    value,
                    failure,
                    is_unmet: matches!(verdict.outcome, LimitOutcome::Failed | LimitOutcome::Inconclusive),
                });
            }
        }
        all
    }

    /// The trials of a search ran at a rate that met them, so these have not failed.
    fn limits_of_search(&self, subject: &Subject) -> Vec<UserLimit> {
        let mut all = Vec::new();
        for slo in
            self.capacity.iter().flat_map(|search| &search.slo).filter_map(|text| text.parse::<Slo>().ok())
        {
            let metric = Figures::new(&self.run, subject.measured()).meaning(slo.metric());
            let (operator, value) = (slo.operator(), slo.limit());
            for phase in self.measured_phases() {
                all.push(UserLimit {
                    subject: subject.name.clone(),
                    phase,
                    metric,
                    operator,
                    value,
                    failure: None,
                    is_unmet: false,
                });
            }
        }
        all
    }

    fn limits_of_objective(&self, subject: &Subject) -> Vec<UserLimit> {
        let Some(objective) = self.objective() else { return Vec::new() };
        let judgements = self.judgements();
        let Some((_, judgement)) = judgements.iter().find(|(judged, _)| judged.name == subject.name) else {
            return Vec::new();
        };
        let figures = Figures::new(&self.run, subject.measured());
        let mut all = Vec::new();
        for (condition, worst) in objective.conditions.iter().zip(&judgement.worst) {
            let metric = figures.meaning(condition.metric());
            let (operator, value) = (condition.operator(), condition.limit());
            for phase in self.judged_phases() {
                let worst = worst.as_ref().filter(|worst| worst.phase == phase);
                let of_trial = worst.and_then(|worst| worst.judged.as_ref());
                let of_hold = subject.hold.as_ref().filter(|hold| hold.trend.phase == phase);
                let readings = [
                    of_trial.cloned(),
                    subject.median(&phase, metric).map(super::Reading::exact),
                    of_hold.and_then(|hold| hold.figure(metric)).map(|figure| super::Reading {
                        place: Some("in its soak test".to_owned()),
                        ..super::Reading::exact(figure)
                    }),
                ];
                let miss =
                    readings.into_iter().flatten().find(|reading| !operator.may_hold(reading.range, value));
                let failure = match miss {
                    Some(reading) if judgement.verdict == Verdict::Missed => {
                        Some(reading.words(Some(metric.unit())))
                    }
                    _ => None,
                };
                all.push(UserLimit {
                    subject: subject.name.clone(),
                    phase,
                    metric,
                    operator,
                    value,
                    is_unmet: failure.is_some(),
                    failure,
                });
            }
        }
        all
    }
}

fn is_same_latency(one: Metric, other: Metric) -> bool {
    one == other
        || one.is_end_to_end() && other.is_end_to_end()
        || one.is_response_time() && other.is_response_time()
}
