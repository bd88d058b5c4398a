//! What the curves of a run show together: where each subject ends, and who has the lowest p95 in which range of rates.

use queuebench_model::{Metric, RateStep, Subject};
use serde::{Serialize, Serializer};
use serde_json::json;

use super::{
    Conditions, DecidingWait, Lapse,
    own_choice::Stake,
    sweep::{Measure, Slice, Sweep},
};
use crate::{
    conclusion::statistics::{Curve, CurvePoint, median, rate_step},
    run::{Counted, Run, SubjectKind},
    text::{distinct, magnitude},
};

mod comparisons;
mod disturbance;
mod leads;
mod reach;

pub(super) use comparisons::decide_by_curve;
pub(crate) use leads::Range;
pub(crate) use reach::Reach;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Curves {
    /// In the order of the record.
    pub(crate) subjects: Vec<SubjectCurve>,
    /// One for each group of equals with several members.
    pub(crate) rankings: Vec<RangeRanking>,
    #[serde(skip)]
    pub(crate) counted: Counted,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SubjectCurve {
    pub(crate) name: String,
    pub(crate) curve: Curve,
    /// Their rates fall, and only the last can have kept up.
    pub(crate) holds: Vec<RateStep>,
    pub(crate) ended_early: Option<String>,
    pub(crate) conditions: Conditions,
    /// The queues that it writes to, if it is a composite.
    children: Vec<String>,
    /// By how much the shards' clocks may have moved a p95.
    clock_error_us: f64,
    backend: String,
    has_raised_limit: bool,
}

/// Subjects that may be ranked against each other.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct RangeRanking {
    pub(crate) subjects: Vec<String>,
    /// By rising rate. Empty with too few trials.
    pub(crate) ranges: Vec<Range>,
    #[serde(skip)]
    pub(crate) conditions: Conditions,
}

impl Curves {
    /// How long a rate usually lasted in a trial.
    pub(crate) fn step_length_s(&self) -> Option<f64> {
        // A rate that only long trials had has those as its steps.
        let has_short = |point: &&CurvePoint| point.check.is_none_or(|check| !point.steps.contains(&check));
        let short_trials = self.points().filter(has_short).flat_map(|point| &point.steps);
        median(&Vec::from_iter(short_trials.map(|step| step.length_s)))
    }

    /// `None` if the run measured no curve.
    pub(super) fn from_run(run: &Run) -> Option<Self> {
        let curve = |subject: &Subject| SubjectCurve {
            holds: subject.curve.holds.clone(),
            ended_early: subject.curve.ended_early.clone(),
            ..SubjectCurve::new(subject, Curve::reported(&subject.curve))
        };
        Self::ranked(run.subjects.iter().map(curve).collect(), run.counted())
    }

    fn ranked(mut subjects: Vec<SubjectCurve>, counted: Counted) -> Option<Self> {
        subjects.retain(|subject| !subject.curve.points.is_empty() || subject.ended_early.is_some());
        let groups = groups(&subjects);
        let ranking = |group: &Vec<&SubjectCurve>| RangeRanking {
            subjects: group.iter().map(|subject| subject.name.clone()).collect(),
            ranges: leads::ranges(group),
            conditions: group[0].conditions.clone(),
        };
        let rankings = groups.iter().filter(|group| group.len() > 1).map(ranking).collect();
        (!subjects.is_empty()).then_some(Self { subjects, rankings, counted })
    }

    pub(crate) fn subject(&self, name: &str) -> Option<&SubjectCurve> {
        self.subjects.iter().find(|subject| subject.name == name)
    }

    /// The groups of equals that an answer is about, the strongest promise first.
    pub(crate) fn main_groups(&self) -> Vec<Vec<&SubjectCurve>> {
        let main = self.main_subjects();
        let mut all = groups(&self.subjects);
        all.retain(|group| {
            group[0].conditions.is_ranked() && main.iter().any(|subject| subject.name == group[0].name)
        });
        all
    }

    /// The waits of ours that cost a subject a rate at which it might have been the fastest.
    pub(super) fn deciding_waits(&self) -> Vec<DecidingWait> {
        self.main_groups().iter().flat_map(|group| leads::deciding_waits(group)).collect()
    }

    /// The points of all subjects.
    pub(crate) fn points(&self) -> impl Iterator<Item = &CurvePoint> {
        self.subjects.iter().flat_map(|subject| &subject.curve.points)
    }

    /// The servers, or all subjects if there is none. A queue in our own process is only a yardstick beside a server.
    pub(crate) fn main_subjects(&self) -> Vec<&SubjectCurve> {
        let has_servers = self.subjects.iter().any(|subject| !subject.conditions.is_embedded);
        self.subjects.iter().filter(|subject| !(has_servers && subject.conditions.is_embedded)).collect()
    }

    /// Our own delay at each rate: the least that any subject's messages were sent late. A subject can only add to it.
    pub(crate) fn own_delay_us(&self) -> Vec<(f64, f64)> {
        let kept = || self.points().filter(|point| point.kept_up());
        let least = |rate: f64| {
            let at_rate = kept().filter(|point| point.offered_per_s == rate);
            at_rate.map(|point| point.median(|step| step.schedule_lag_p95_us)).fold(f64::INFINITY, f64::min)
        };
        let is_shared = |rate: &f64| {
            let has_ended = |curve: &Curve| curve.first_behind().is_some_and(|end| end.offered_per_s < *rate);
            self.subjects.iter().all(|subject| subject.curve.at(*rate).is_some() || has_ended(&subject.curve))
        };
        rates(kept()).into_iter().filter(is_shared).map(|rate| (rate, least(rate))).collect()
    }

    /// The rates whose p95 a table shows: up to three that are a factor of ten apart, like 5,000 and 50,000.
    pub(crate) fn table_rates_per_s(&self) -> Vec<f64> {
        let subjects = self.main_subjects();
        let kept = subjects.iter().flat_map(|subject| &subject.curve.points).filter(|point| point.kept_up());
        let all = rates(kept);
        let mut shown: Vec<f64> =
            all.iter().copied().filter(|rate| *rate == 5.0 * 10_f64.powi(magnitude(*rate))).collect();
        shown.truncate(3);
        if shown.len() < 2 {
            // At the highest rate of all, the column would only say that the others fall behind.
            let is_kept_by_most = |rate: &&f64| {
                let keeps =
                    |subject: &&&SubjectCurve| subject.curve.at(**rate).is_some_and(CurvePoint::kept_up);
                subjects.iter().filter(keeps).count() * 2 > subjects.len()
            };
            shown = all.first().into_iter().chain(all.iter().rfind(is_kept_by_most)).copied().collect();
            shown.dedup();
        }
        shown
    }
}

/// The subjects that may be ranked against each other: servers first, and of those the strongest promise.
fn groups(subjects: &[SubjectCurve]) -> Vec<Vec<&SubjectCurve>> {
    let mut groups: Vec<Vec<&SubjectCurve>> = Vec::new();
    // A composite is no rival of its own children.
    let is_rival =
        |subject: &&SubjectCurve| !subject.curve.points.is_empty() && !subject.is_parent_of(subjects);
    for subject in subjects.iter().filter(is_rival) {
        match groups.iter_mut().find(|group| group[0].conditions.ranks_with(&subject.conditions)) {
            Some(group) => group.push(subject),
            None => groups.push(vec![subject]),
        }
    }
    groups.sort_by_key(|group| {
        (group[0].conditions.is_embedded, std::cmp::Reverse(group[0].conditions.promise))
    });
    groups
}

/// Our queue in the process runs in the threads that make and check its messages. Unless its consumers have jobs, nothing
/// else uses the cores.
fn runs_only_the_harness(subject: &Subject) -> bool {
    SubjectKind::from_subject(subject).is_yardstick && subject.phases().all(|phase| phase.consumers.is_none())
}

/// Each rate once, rising.
fn rates<'p>(points: impl Iterator<Item = &'p CurvePoint>) -> Vec<f64> {
    let mut rates: Vec<f64> = points.map(|point| point.offered_per_s).collect();
    rates.sort_by(f64::total_cmp);
    rates.dedup();
    rates
}

impl SubjectCurve {
    pub(crate) fn new(subject: &Subject, mut curve: Curve) -> Self {
        if runs_only_the_harness(subject) {
            curve.charge_full_machine_to_harness();
        }
        // A curve has no faults, so no phase is named.
        let conditions = Conditions::in_phase(subject, "");
        let holdings = subject.trials.iter().take(1).flat_map(|trial| &trial.holdings);
        let children = holdings.map(|holding| holding.child.clone()).collect();
        let clock_error_us = subject.phases().map(|phase| phase.clocks.error_us()).fold(0.0, f64::max);
        Self {
            name: subject.name.clone(),
            curve,
            holds: Vec::new(),
            ended_early: None,
            conditions,
            children,
            clock_error_us,
            backend: subject.backend.clone(),
            has_raised_limit: !subject.setup.raised_limits.is_empty(),
        }
    }

    /// The p95 of the short trials at one of its points.
    fn stake(&self, point: &CurvePoint) -> Stake<'_> {
        Stake {
            backend: &self.backend,
            figure: leads::median_us(point),
            wait: super::table::own_wait::typical(point.steps.iter().map(|step| step.own_wait)),
            has_raised_limit: self.has_raised_limit,
        }
    }

    /// Whether it is a composite whose children are all among `subjects`.
    fn is_parent_of(&self, subjects: &[Self]) -> bool {
        let has_curve = |name: &String| {
            subjects.iter().any(|other| other.name == *name && !other.curve.points.is_empty())
        };
        !self.children.is_empty() && self.children.iter().all(has_curve)
    }
}

impl Serialize for SubjectCurve {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let point = |point: &CurvePoint| {
            json!({
                "offered_per_s": point.offered_per_s,
                "delivered_per_s": point.median(|step| step.delivered_per_s),
                "p95_us": point.p95_us(),
                "kept_up": point.kept_up(),
                "limited_by": point.limited_by(),
            })
        };
        json!({
            "name": self.name,
            "kept_up_to_per_s": self.curve.last_kept().map(|point| point.offered_per_s),
            "kept_up_for_s": self.curve.lasted().map(|check| check.length_s),
            "kept_up_p95_us": self.curve.last_kept().map(|point| point.median(|step| step.p95_us)),
            "falls_behind_between_per_s": self.curve.end_per_s(),
            "held_per_s": self.holds.last().filter(|hold| hold.kept_up).map(|hold| hold.offered_per_s),
            "ended_early": self.ended_early,
            "points": Vec::from_iter(self.curve.points.iter().map(point)),
        })
        .serialize(serializer)
    }
}

impl Measure {
    /// Whether it is the p95 that a curve shows.
    pub(crate) fn is_latency(&self) -> bool {
        matches!(self.metric, Metric::EndToEndP95 | Metric::ResponseP95)
    }
}

impl Sweep {
    /// The curves of a slice along a swept rate. `None` if the first key is another, or if faults shape the latency.
    pub(crate) fn curves(&self, slice: &Slice<'_>) -> Option<Curves> {
        let axis = &self.axes[0];
        let is_rate = axis.key.rsplit('.').next() == Some("rate");
        let has_faults = self.each().any(|run| run.trials().any(|trial| !trial.faults.is_empty()));
        if !is_rate || has_faults {
            return None;
        }
        let Measure { metric, phase } = self.ranked().into_iter().find(Measure::is_latency)?;
        let rates_per_s = axis.numbers.as_ref().filter(|numbers| numbers.len() > 1)?;
        let runs = || slice.points.iter().map(|point| &point.run);
        let mut subjects = Vec::new();
        for name in distinct(runs().flat_map(|run| &run.subjects).map(|subject| &subject.name)) {
            let mut steps = Vec::new();
            for (run, offered_per_s) in runs().zip(rates_per_s.iter().copied()) {
                let groups = (metric == Metric::EndToEndP95).then_some(run.profile.consumer_groups);
                let measured = run.run.subject(name).into_iter().flat_map(|subject| subject.counted(&phase));
                let whole = measured.filter(|(trial, _)| trial.cut_short.is_none());
                let found = whole.filter_map(|(trial, phase)| rate_step(trial, phase, groups));
                // The key may be the rate of another phase. Random arrivals miss a rate by far less than this.
                let swept = found.filter(|step| (step.offered_per_s / offered_per_s).ln().abs() < 0.3);
                match run.subject(name).and_then(|subject| subject.row(&phase).lapse_in_hold) {
                    None => steps.extend(swept.map(|step| RateStep { offered_per_s, ..step })),
                    // It kept up, but its p95 did not last.
                    Some(Lapse::SlowedDown) => {}
                    Some(Lapse::FellBehind | Lapse::Failed) => steps.extend(swept.map(|step| RateStep {
                        offered_per_s,
                        kept_up: false,
                        undecided: false,
                        ..step
                    })),
                }
            }
            // A promise that broke at one rate keeps the subject out of the ranking at all of them.
            let worst =
                runs().filter_map(|run| run.run.subject(name)).max_by_key(|subject| subject.outcome())?;
            subjects.push(SubjectCurve::new(worst, Curve::from_steps(&steps).decided()));
        }
        Curves::ranked(subjects, runs().next()?.counted)
    }
}
