//! Compares a run with a baseline by what a user gets: each subject's p95 in an open phase, its throughput in a closed one,
//! and its time to recover or to drain.
//!
//! It judges no difference itself. A figure is worse if [`Figure::compare`](super::table::Figure::compare) proves that, or if
//! it has failed a gate against this baseline.

use queuebench_model::{Interval, KeptUp, Metric, Model, Unit};

use super::{
    Concluded, DeliveryState, Mark, Origin, RunComparison, Subject,
    gate::{differences_between, of_other_baseline},
    run_comparison::compare_across,
    statistics::is_decided,
    table::{Pairing, Proves},
};
use crate::{record::ComparisonVerdict, run::WarningCode};

mod on_curves;

/// All that a run shows against a baseline. In each pair, the baseline's value is the first.
pub(crate) struct RunChanges<'r> {
    /// Those of both runs, the one that did worst first.
    pub(crate) subjects: Vec<SubjectChanges<'r>>,
    /// The measured phases that the other run lacks.
    pub(crate) unmatched_phases: [Vec<String>; 2],
    /// How the baseline differs in load, machine or durability. Each is a clause about the baseline.
    pub(crate) differences: Vec<String>,
    /// How the two were paced, if they differ and the run has no warning of that.
    pub(crate) other_pacing: Option<String>,
    /// The run's stored gates that were judged against another baseline.
    pub(crate) gates_of_other_baseline: Vec<&'r str>,
}

pub(crate) struct SubjectChanges<'r> {
    /// Its name in the run, if the run has it.
    pub(crate) name: &'r str,
    pub(crate) sides: [Option<&'r Subject>; 2],
    pub(crate) figures: Vec<MainChange>,
    /// The other key metrics that got worse, each with its phase.
    pub(crate) also_worse: Vec<(Metric, String)>,
}

/// One of the figures that an answer leads with, in two runs.
pub(crate) struct MainChange {
    pub(crate) metric: Metric,
    /// Like `at 500 messages/s`.
    pub(crate) loads: [String; 2],
    pub(crate) values: [Option<Value>; 2],
    /// The run's figure divided by the baseline's.
    pub(crate) ratio: Option<f64>,
    pub(crate) ci95: Option<[f64; 2]>,
    pub(crate) outcome: Outcome,
    /// `None` where a run has no trial of it.
    pub(crate) origins: [Option<Origin>; 2],
    /// Whether the run's own answer ranks by this figure.
    is_ranked: bool,
    /// How each run's figure did against the limits of that run.
    pub(crate) marks: [Mark; 2],
    /// Whether the user has set a limit on it for this subject in either run.
    has_limit: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Value {
    pub(crate) interval: Interval,
    /// The lowest and the highest possible value, if no more is known.
    pub(crate) range: Option<[f64; 2]>,
    /// Whether the harness was the limit, so that the subject may be better.
    pub(crate) is_limited: bool,
}

/// What became of a figure, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    /// The subject falls behind, and did not in the baseline.
    FallsBehind,
    /// The percentile reaches the failed messages.
    Failed,
    /// Only the baseline has the figure.
    Missing,
    Worse,
    /// The trials are clearly worse, but the harness was the limit, so the subject may not be to blame.
    SeemsWorse,
    /// It falls behind in both runs. Such a latency grows with the length of the load, so it has no ratio.
    StillBehind,
    /// It seems no worse, but the subject lost messages or is not verified.
    DeliveryInDoubt,
    NoLongerBehind,
    Better,
    /// More trials may show a change.
    NotDecided,
    TooFewTrials,
    /// The figure is zero in just one of the runs.
    NoRatio,
    /// The harness was the limit in one of the runs, so that figure cannot lose.
    HarnessLimited,
    /// A figure leaves out a part of the load, or is known only as a range.
    OnlyABound,
    Alike,
    /// The baseline lacks the figure.
    New,
}

impl Outcome {
    pub(crate) fn is_bad(self) -> bool {
        self <= Self::StillBehind
    }

    /// Whether the trials show neither a change nor that there is none.
    pub(crate) fn is_unproven(self) -> bool {
        (Self::NotDecided..=Self::OnlyABound).contains(&self)
    }

    pub(crate) fn is_behind(self) -> bool {
        matches!(self, Self::FallsBehind | Self::StillBehind)
    }

    fn from_verdict(verdict: ComparisonVerdict, ci95: Option<[f64; 2]>) -> Self {
        match (verdict, ci95) {
            (ComparisonVerdict::Worse, _) => Self::Worse,
            (ComparisonVerdict::Better, _) => Self::Better,
            (ComparisonVerdict::NotEnoughData, None) => Self::TooFewTrials,
            (ComparisonVerdict::NotEnoughData, Some(_)) => Self::OnlyABound,
            (ComparisonVerdict::Same, _) if is_decided(ci95, verdict) => Self::Alike,
            (ComparisonVerdict::Same, _) => Self::NotDecided,
        }
    }
}

impl<'r> RunChanges<'r> {
    pub(crate) fn between(baseline: &'r Concluded, run: &'r Concluded) -> Self {
        let runs = [baseline, run];
        let measures = measures(runs);
        let mut subjects = Vec::new();
        for after in &run.subjects {
            let sides = [run.counterpart(after, baseline), Some(after)];
            subjects.push(SubjectChanges::between(&after.name, runs, sides, &measures));
        }
        for before in &baseline.subjects {
            let is_matched =
                subjects.iter().any(|found| found.sides[0].is_some_and(|other| other.name == before.name));
            if !is_matched {
                subjects.push(SubjectChanges::between(&before.name, runs, [Some(before), None], &measures));
            }
        }
        subjects
            .sort_by_key(|subject| subject.gravest(|_| true).map_or(Outcome::New, |figure| figure.outcome));
        let only_in = |one: &Concluded, other: &Concluded| {
            let mut phases = one.measured_phases();
            let of_other = other.measured_phases();
            phases.retain(|phase| !of_other.contains(phase));
            phases
        };
        let is_warned = run.warnings.iter().any(|warning| warning.is(WarningCode::PacedOtherwise));
        Self {
            subjects,
            unmatched_phases: [only_in(baseline, run), only_in(run, baseline)],
            differences: differences_between(&run.run, &baseline.run),
            other_pacing: if is_warned { None } else { run.run.pacing_difference(&baseline.run) },
            gates_of_other_baseline: of_other_baseline(&run.run, baseline),
        }
    }
}

/// The metrics that have a limit, the one that is compared in each measured phase of the run, and those of its events.
fn measures(runs: [&Concluded; 2]) -> Vec<(Metric, String)> {
    let [baseline, run] = runs;
    let phases = run.measured_phases();
    // After a capacity search each run was measured at its own rate, so only throughput is comparable.
    if runs.iter().any(|run| run.capacity.is_some()) {
        return phases.into_iter().map(|phase| (Metric::Throughput, phase)).collect();
    }
    let mut measures = Vec::new();
    for phase in phases {
        let is_closed = run.phases_named(&phase).any(|phase| phase.model == Model::Closed);
        // A run that delivered nothing falls back on the figures of publishing. They must not stand in for the others.
        if !is_closed {
            measures
                .push((in_either(runs.map(|run| run.latency_metric(&phase)), Metric::EndToEndP95), phase));
        } else if baseline.curves().is_none() || run.curves().is_none() {
            measures.push((rate_metric(runs, &phase), phase));
        }
    }
    for event in runs.iter().rev().flat_map(|run| run.ranking_metrics().0) {
        if !measures.contains(&event) && run.measured_phases().contains(&event.1) {
            measures.push(event);
        }
    }
    let limited = limited_speeds(runs);
    measures.retain(|measure| !limited.contains(measure));
    [limited, measures].concat()
}

/// The latencies and rates of the later run's phases on which either run has a limit.
fn limited_speeds(runs: [&Concluded; 2]) -> Vec<(Metric, String)> {
    let mut all = Vec::new();
    for (metric, phase) in runs.iter().rev().flat_map(|run| run.limited_metrics()) {
        let is_speed = metric.is_latency() || metric.unit() == Unit::PerSecond;
        if is_speed && runs[1].measured_phases().contains(&phase) && !all.contains(&(metric, phase.clone())) {
            all.push((metric, phase));
        }
    }
    all
}

fn rate_metric(runs: [&Concluded; 2], phase: &str) -> Metric {
    in_either(runs.map(|run| run.rate_metric(phase)), Metric::Received)
}

/// `preferred` if either run has it, or else that of the later run.
fn in_either(metrics: [Metric; 2], preferred: Metric) -> Metric {
    if metrics.contains(&preferred) { preferred } else { metrics[1] }
}

impl<'r> SubjectChanges<'r> {
    fn between(
        name: &'r str,
        runs: [&Concluded; 2],
        sides: [Option<&'r Subject>; 2],
        measures: &[(Metric, String)],
    ) -> Self {
        let mut figures = Vec::new();
        let mut compared = measures.to_vec();
        for (metric, phase) in measures {
            let Some(change) = MainChange::in_phase(runs, sides, phase, *metric) else { continue };
            if change.outcome != Outcome::StillBehind {
                figures.push(change);
            } else if !runs.iter().all(|run| run.has_curve_for(phase)) {
                // Between two that fall behind, the rate tells which is worse.
                let rate = rate_metric(runs, phase);
                figures.push(change);
                if !compared.contains(&(rate, phase.clone())) {
                    figures.extend(MainChange::in_phase(runs, sides, phase, rate));
                    compared.push((rate, phase.clone()));
                }
            }
        }
        let mut also_worse = Vec::new();
        if let [Some(before), Some(after)] = sides {
            figures.extend(on_curves::changes(runs, [before, after]));
            let is_in_doubt =
                !matches!(runs[1].about(after).state, DeliveryState::NoneLost | DeliveryState::Passed);
            for figure in &mut figures {
                let seems_no_worse = matches!(
                    figure.outcome,
                    Outcome::NoLongerBehind | Outcome::Better | Outcome::Alike | Outcome::NotDecided
                );
                if is_in_doubt && seems_no_worse {
                    figure.outcome = Outcome::DeliveryInDoubt;
                }
            }
            for other in RunComparison::all(runs, [before, after]) {
                let has_backlog =
                    [before, after].iter().any(|side| side.row(&other.phase).grows_with_load(other.metric));
                let measure = (other.metric, other.phase);
                if other.verdict == ComparisonVerdict::Worse && !has_backlog && !compared.contains(&measure) {
                    also_worse.push(measure);
                }
            }
        }
        Self { name, sides, figures, also_worse }
    }

    /// The figures that speak for the subject: one for each way in which it did badly, or else its gravest.
    pub(crate) fn leads(&self) -> Vec<&MainChange> {
        let behind = self.gravest(Outcome::is_behind);
        let missing = self.gravest(|outcome| matches!(outcome, Outcome::Failed | Outcome::Missing));
        let worse = self.gravest(|outcome| matches!(outcome, Outcome::Worse | Outcome::SeemsWorse));
        let mut leads: Vec<_> = [behind, missing, worse].into_iter().flatten().collect();
        if leads.is_empty() {
            leads.extend(self.gravest(|outcome| outcome != Outcome::New));
        }
        leads
    }

    /// The figure with the gravest of the outcomes that `is_wanted` accepts. Among equals, that is one with a limit,
    /// and then the one that moved furthest, or the ranked one where a move means nothing.
    fn gravest(&self, is_wanted: impl Fn(Outcome) -> bool) -> Option<&MainChange> {
        let outcomes = self.figures.iter().map(|figure| figure.outcome);
        let outcome = outcomes.filter(|outcome| is_wanted(*outcome)).min()?;
        let prefers_ranked = outcome == Outcome::Alike || outcome.is_behind();
        let is_preferred = |figure: &MainChange| (figure.has_limit, prefers_ranked && figure.is_ranked);
        self.figures
            .iter()
            .filter(|figure| figure.outcome == outcome)
            .max_by(|a, b| is_preferred(a).cmp(&is_preferred(b)).then(a.distance().total_cmp(&b.distance())))
    }
}

impl MainChange {
    /// `None` if neither run has the figure.
    fn in_phase(
        runs: [&Concluded; 2],
        sides: [Option<&Subject>; 2],
        phase: &str,
        metric: Metric,
    ) -> Option<Self> {
        let values = sides.map(|side| Value::in_phase(side?, phase, metric));
        let is_behind = sides.map(|side| side.is_some_and(|side| side.row(phase).grows_with_load(metric)));
        let has_failed = sides.map(|side| side.is_some_and(|side| side.has_failed(phase, metric)));
        let is_limited = sides.iter().flatten().any(|side| side.row(phase).doubt.is_limited);
        let comparison = match sides {
            [Some(before), Some(after)] => compare_across(runs[0].seed, before, after, phase, metric),
            _ => None,
        };
        let outcome = match (values, is_behind, &comparison) {
            (_, [false, true], _) => Outcome::FallsBehind,
            (_, [true, true], _) => Outcome::StillBehind,
            _ if has_failed[1] => Outcome::Failed,
            ([None, None], ..) => return None,
            _ if has_failed[0] => Outcome::OnlyABound,
            ([Some(_), None], ..) => Outcome::Missing,
            ([None, Some(_)], ..) => Outcome::New,
            (_, [true, false], _) if sides[1].is_some_and(|after| kept_up(after, phase, metric)) => {
                Outcome::NoLongerBehind
            }
            (_, [true, false], _) => Outcome::OnlyABound,
            (.., Some(found)) => match Outcome::from_verdict(found.verdict, found.ci95) {
                Outcome::NotDecided | Outcome::TooFewTrials
                    if has_failed_gate(runs, sides, phase, metric) =>
                {
                    Outcome::Worse
                }
                Outcome::OnlyABound if seems_worse(sides, phase, metric) => Outcome::SeemsWorse,
                Outcome::Alike | Outcome::NotDecided | Outcome::OnlyABound if is_limited => {
                    Outcome::HarnessLimited
                }
                outcome => outcome,
            },
            ([Some(before), Some(after)], _, None) if before.interval.median == after.interval.median => {
                Outcome::Alike
            }
            (.., None) => Outcome::NoRatio,
        };
        let comparison = if is_behind.contains(&true) { None } else { comparison };
        // A run that lacks the phase has no load of its own there.
        let loads = match runs.map(|run| load_in(run, phase)) {
            [_, load] if runs[0].phases_named(phase).next().is_none() => [load.clone(), load],
            loads => loads,
        };
        let (_, ranked) = runs[1].ranking_metrics();
        Some(Self {
            metric,
            loads,
            values,
            ratio: comparison.as_ref().map(|found| found.ratio),
            ci95: comparison.and_then(|found| found.ci95),
            outcome,
            origins: values.map(|value| value.map(|_| Origin::Phase(phase.to_owned()))),
            marks: [0, 1].map(|at| sides[at].map_or(Mark::None, |side| runs[at].mark(side, phase, metric))),
            has_limit: (0..2).any(|at| sides[at].is_some_and(|side| runs[at].has_limit(side, phase, metric))),
            is_ranked: ranked.first().is_some_and(|first| first.0 == metric && first.1 == phase),
        })
    }

    /// The index of the run whose trials vary more.
    pub(crate) fn noisier_run(&self) -> Option<usize> {
        let [before, after] = self.values.map(|value| value?.interval.ci95.map(|[low, high]| high / low));
        Some(usize::from(after? > before?))
    }

    /// How far it moved, in either direction.
    pub(crate) fn distance(&self) -> f64 {
        self.ratio.map_or(0.0, |ratio| ratio.ln().abs())
    }
}

/// Whether the later figure has failed a gate that asks for no more than this baseline's figure.
fn has_failed_gate(runs: [&Concluded; 2], sides: [Option<&Subject>; 2], phase: &str, metric: Metric) -> bool {
    let [baseline, run] = runs;
    let Some(subject) = sides[1] else { return false };
    run.gates().iter().any(|gate| {
        let result = &gate.result;
        result.subject == subject.name
            && result.phase == phase
            && result.metric == metric.key()
            && gate.shows_regression()
            && !of_other_baseline(&run.run, baseline).contains(&result.gate.as_str())
    })
}

/// Whether the later figure would lose, had the harness not been its limit.
fn seems_worse(sides: [Option<&Subject>; 2], phase: &str, metric: Metric) -> bool {
    let [Some(before), Some(mut after)] = sides.map(|side| Some(side?.judged(phase, metric))) else {
        return false;
    };
    after.proves = match after.proves {
        Proves::Value | Proves::AtLeastAsGood => Proves::Value,
        Proves::AtMostAsGood | Proves::Nothing => Proves::AtMostAsGood,
    };
    after.compare(&before, Pairing::AcrossRuns).is_some_and(|found| found.verdict == ComparisonVerdict::Worse)
}

/// Whether that is proven for the whole load.
fn kept_up(subject: &Subject, phase: &str, metric: Metric) -> bool {
    let row = subject.row(phase);
    row.proves(metric).can_win() && row.keeping_up.is_some_and(|found| found.kept_up == KeptUp::Yes)
}

/// Names the phase where its load alone does not tell it from another.
fn load_in(run: &Concluded, phase: &str) -> String {
    let load = run.load_of(phase);
    let is_shared = run.measured_phases().iter().any(|other| other != phase && run.load_of(other) == load);
    if is_shared { format!("in {phase}") } else { load }
}

impl Value {
    fn in_phase(subject: &Subject, phase: &str, metric: Metric) -> Option<Self> {
        let interval = subject.figure(phase, metric)?;
        let row = subject.row(phase);
        // A figure that also leaves out a part of the load is a bound in neither direction.
        let is_limited = row.doubt.is_limited && row.proves(metric).can_win();
        Some(Self { interval, range: row.range(metric), is_limited })
    }

    /// A figure that is no bound.
    fn exact(interval: Interval) -> Self {
        Self { interval, range: None, is_limited: false }
    }
}
