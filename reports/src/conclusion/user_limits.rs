//! The limits that the user has set on single figures, by gates or by an objective. Tables mark what missed them, and
//! charts draw them. Whether a limit failed is decided in [`limit`](super::limit).

use queuebench_model::{Metric, Verdict, condition::Operator};

use super::{
    Concluded, LimitOutcome, PhaseMetric, Subject,
    figures::Figures,
    gate::{Gate, Slo},
};

/// One limit on one subject in one phase.
struct UserLimit {
    phase: String,
    metric: Metric,
    operator: Operator,
    value: f64,
    /// The figure that made it fail, like `3.01 s in trial 2`. `None` unless it has failed.
    failure: Option<String>,
    /// Whether it has failed, or fails the run for lack of proof.
    is_unmet: bool,
}

/// The line that a chart draws for the limits on a metric.
pub(crate) struct DrawnLimit {
    pub(crate) value: f64,
    /// The subjects that have it. Empty if all do.
    pub(crate) subjects: Vec<String>,
    /// Its phase, if another one has another limit.
    pub(crate) phase: Option<String>,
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

    pub(crate) fn mark(&self, subject: &Subject, phase: &str, metric: Metric) -> Mark {
        let median = if subject.has_failed(phase, metric) {
            Some(f64::INFINITY)
        } else {
            subject.median(phase, metric)
        };
        if median.is_some_and(|median| self.misses_limit(subject, phase, metric, median)) {
            return Mark::Missed;
        }
        let failure = self.limits_on(subject, phase, metric).find_map(|limit| limit.failure);
        failure.map_or(Mark::None, Mark::MissedElsewhere)
    }

    /// Whether the figure of the subject's soak test is beyond a limit that it has failed.
    pub(crate) fn hold_misses_limit(&self, subject: &Subject, metric: Metric) -> bool {
        let Some(hold) = &subject.hold else { return false };
        let figure = if hold.has_failed(metric) { Some(f64::INFINITY) } else { hold.figure(metric) };
        figure.is_some_and(|figure| self.misses_limit(subject, &hold.trend.phase, metric, figure))
    }

    /// The strictest limit on this metric, in one phase or in all.
    pub(crate) fn drawn_limit(&self, phase: Option<&str>, metric: Metric) -> Option<DrawnLimit> {
        let of_subject = |subject: &Subject| {
            let mut limits = self.user_limits(subject);
            limits.retain(|limit| limit.metric == metric && phase.is_none_or(|phase| limit.phase == phase));
            limits.retain(|limit| limit.value.is_finite() && limit.value > 0.0);
            limits
        };
        let limits = Vec::from_iter(self.subjects.iter().map(of_subject));
        let strictest = limits.iter().flatten().reduce(|known, next| {
            if next.value != known.value && known.operator.holds(next.value, known.value) {
                next
            } else {
                known
            }
        })?;
        let is_same = |limit: &UserLimit| limit.value == strictest.value;
        let holders = self.subjects.iter().zip(&limits).filter(|(_, own)| own.iter().any(is_same));
        let mut subjects = Vec::from_iter(holders.map(|(subject, _)| subject.name.clone()));
        if subjects.len() == self.subjects.len() {
            subjects.clear();
        }
        let phases_differ =
            limits.iter().flatten().any(|limit| limit.phase != strictest.phase && !is_same(limit));
        Some(DrawnLimit {
            value: strictest.value,
            subjects,
            phase: phases_differ.then(|| strictest.phase.clone()),
        })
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
        for limit in self.subjects.iter().flat_map(|subject| self.user_limits(subject)) {
            let measure = (limit.metric, limit.phase);
            if !all.contains(&measure) {
                all.push(measure);
            }
        }
        all
    }

    fn limits_on(&self, subject: &Subject, phase: &str, metric: Metric) -> impl Iterator<Item = UserLimit> {
        let all = self.user_limits(subject).into_iter();
        all.filter(move |limit| limit.phase == phase && limit.metric == metric)
    }

    fn user_limits(&self, subject: &Subject) -> Vec<UserLimit> {
        let mut all = self.limits_of_objective(subject);
        all.extend(self.limits_of_search(subject));
        for verdict in self.gates().iter().filter(|verdict| verdict.result.subject == subject.name) {
            let result = &verdict.result;
            if let (Ok(gate), Ok(metric), Some(value)) =
                (result.gate.parse::<Gate>(), result.metric.parse(), result.limit)
            {
                let failure = (verdict.outcome == LimitOutcome::Failed).then(|| verdict.figure.clone());
                all.push(UserLimit {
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
                all.push(UserLimit { phase, metric, operator, value, failure: None, is_unmet: false });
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
                let failure = miss.filter(|_| judgement.verdict == Verdict::Missed);
                let failure = failure.map(|reading| reading.words(Some(metric.unit())));
                all.push(UserLimit { phase, metric, operator, value, is_unmet: failure.is_some(), failure });
            }
        }
        all
    }
}
