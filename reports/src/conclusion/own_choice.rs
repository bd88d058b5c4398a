//! Makes sure that nobody wins because of something that we chose ourselves.
//!
//! A part of a latency can be our own wait: for the pacer, for a batch, or in a consumer's prefetch. A run may also raise a
//! server's limit so that the load fits. If such a choice could explain a lead, nobody wins, and the answer names it.
//!
//! For example, Redis has a p95 of 170 ms. NATS has 460 ms, of which 280 ms passed in a prefetch. Without that wait the two
//! are alike, so Redis does not win.

use queuebench_model::{Direction, Metric, OwnWait, Subject};

use super::{Concluded, VerdictTable, ranking};

/// Three trials seldom prove a smaller factor than this. A lead that shrinks below it without our waits may be no lead.
const CLEAR_FACTOR: f64 = 1.3;
/// Figures within this factor tie, whatever is in them.
const ALIKE_FACTOR: f64 = 1.1;

/// A figure, and what we have contributed to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stake<'r> {
    pub(super) backend: &'r str,
    pub(super) figure: f64,
    pub(super) wait: Option<OwnWait>,
    pub(super) has_raised_limit: bool,
}

impl<'r> Stake<'r> {
    pub(super) fn in_figure(
        table: &VerdictTable,
        subject: &'r Subject,
        phase: &str,
        metric: Metric,
    ) -> Option<Self> {
        Some(Self {
            backend: &subject.backend,
            figure: subject.median(phase, metric)?,
            wait: table.row(subject, phase).own_wait(metric),
            has_raised_limit: !subject.setup.raised_limits.is_empty(),
        })
    }

    /// Whether this better figure may owe its lead to us. Between variants of one backend, the settings are the question.
    pub(super) fn owes_lead_to_us(&self, other: &Self) -> bool {
        self.backend != other.backend
            && (self.has_raised_limit && !other.has_raised_limit || self.leads_by_wait_of(other))
    }

    /// A wait that both had parts them by nothing.
    pub(super) fn leads_by_wait_of(&self, other: &Self) -> bool {
        let excess_us = other.wait_us() - self.wait_us();
        self.backend != other.backend
            && other.figure > ALIKE_FACTOR * self.figure
            && 2.0 * excess_us >= other.figure - self.figure
            && other.figure - excess_us < CLEAR_FACTOR * self.figure
    }

    fn wait_us(&self) -> f64 {
        self.wait.map_or(0.0, |wait| wait.us)
    }
}

/// A wait of ours that could change the answer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DecidingWait {
    pub(crate) subject: String,
    pub(crate) metric: Metric,
    /// Present if the figure is a point of a curve.
    pub(crate) rate_per_s: Option<f64>,
    pub(crate) figure_us: f64,
    pub(crate) wait: OwnWait,
}

impl Concluded {
    /// The waits that cost a subject a lead or a limit, and those that are most of a figure in the answer.
    pub(crate) fn deciding_waits(&self) -> Vec<DecidingWait> {
        let mut all = Vec::from_iter(self.curves().into_iter().flat_map(super::Curves::deciding_waits));
        let has_servers = self.subjects.iter().any(|subject| !subject.is_embedded());
        for subject in self.run.subjects.iter().filter(|subject| !(has_servers && subject.is_embedded())) {
            let mut add_if = |phase: &str, metric: Metric, decides: &dyn Fn(&Stake<'_>) -> bool| {
                let Some(stake) = Stake::in_figure(&self.table, subject, phase, metric).filter(decides)
                else {
                    return;
                };
                all.extend(stake.wait.map(|wait| DecidingWait {
                    subject: subject.name.clone(),
                    metric,
                    rate_per_s: None,
                    figure_us: stake.figure,
                    wait,
                }));
            };
            for (metric, phase, limit) in self.limits_of(subject) {
                add_if(&phase, metric, &|stake| {
                    (stake.figure - stake.wait_us()..stake.figure).contains(&limit)
                });
            }
            for (metric, phase) in self.figures_of_answer() {
                let groups = ranking(self, &phase, metric);
                let group =
                    groups.iter().find(|group| group.all.iter().any(|entry| entry.name() == subject.name));
                let best = group.map(|group| group.all[0].stake());
                add_if(&phase, metric, &|stake| {
                    2.0 * stake.wait_us() > stake.figure
                        || best.is_some_and(|best| best.leads_by_wait_of(stake))
                });
            }
        }
        all
    }

    /// The upper limits of the objective and of the gates without a baseline, each with its phase.
    fn limits_of(&self, subject: &Subject) -> Vec<(Metric, String, f64)> {
        let mut all = Vec::new();
        for condition in self.objective().iter().flat_map(|objective| &objective.conditions) {
            all.extend(
                self.judged_phases().into_iter().map(|phase| (condition.metric(), phase, condition.limit())),
            );
        }
        let failed = self
            .gates()
            .iter()
            .map(|verdict| &verdict.result)
            .filter(|gate| gate.subject == subject.name && !gate.holds && gate.baseline.is_none());
        all.extend(
            failed.filter_map(|gate| Some((gate.metric.parse().ok()?, gate.phase.clone(), gate.limit?))),
        );
        all
    }

    /// The times that the answer gives, unless it is about a limit.
    fn figures_of_answer(&self) -> Vec<(Metric, String)> {
        if self.objective().is_some() || self.capacity.is_some() {
            return Vec::new();
        }
        let mut all =
            Vec::from_iter(self.measured_phases().into_iter().map(|phase| (Metric::Unavailable, phase)));
        if self.curves().is_none() || self.own_rate().is_some() {
            all.extend(
                self.ranking_metrics()
                    .1
                    .into_iter()
                    .filter(|(metric, _)| metric.better() == Direction::Lower),
            );
        }
        all
    }
}

#[cfg(test)]
mod tests;
