//! The limits that the user has set on single figures, by gates or by an objective. Tables mark what missed them, and
//! charts draw them. Whether a limit failed is decided in [`limit`](super::limit).

use queuebench_model::{Metric, Verdict, condition::Operator};

use super::{Concluded, LimitOutcome, PhaseMetric, Subject, figures::Figures, gate::Gate};

/// One limit on one subject in one phase.
struct UserLimit {
    phase: String,
    metric: Metric,
    operator: Operator,
    value: f64,
    /// The figure that made it fail, like `3.01 s in trial 2`. `None` unless it has failed.
    failure: Option<String>,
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
    /// Whether `figure` is beyond a limit that the subject has failed. A trial that a limit set aside has failed none.
    pub(crate) fn misses_limit(&self, subject: &Subject, phase: &str, metric: Metric, figure: f64) -> bool {
        let mut limits = self.limits_on(subject, phase, metric);
        limits.any(|limit| limit.failure.is_some() && !limit.operator.holds(figure, limit.value))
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

    /// The limit for a chart of this metric, in one phase or in all. `None` also if subjects or phases have different ones.
    pub(crate) fn drawn_limit(&self, phase: Option<&str>, metric: Metric) -> Option<f64> {
        let all = self.subjects.iter().flat_map(|subject| self.user_limits(subject));
        let mut values = all
            .filter(|limit| limit.metric == metric && phase.is_none_or(|phase| limit.phase == phase))
            .map(|limit| limit.value);
        let first = values.next().filter(|value| value.is_finite() && *value > 0.0)?;
        values.all(|value| value == first).then_some(first)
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
                let failure = miss.filter(|_| judgement.verdict == Verdict::Missed);
                let failure = failure.map(|reading| reading.words(Some(metric.unit())));
                all.push(UserLimit { phase, metric, operator, value, failure });
            }
        }
        all
    }
}
