//! Compares a subject's curves in two runs: by the p95 at the rates of the baseline's table, and by the highest rate that
//! it kept up with.

use queuebench_model::{Interval, Metric, TRIALS_MIN};

use super::{MainChange, Outcome, Value};
use crate::{
    conclusion::{
        Concluded, Mark, Origin, Reach, Subject, SubjectCurve,
        table::{Compared, Figure, Pairing},
    },
    run::Counted,
    text::rate,
};

/// Empty unless both runs have a curve.
pub(super) fn changes(runs: [&Concluded; 2], sides: [&Subject; 2]) -> Vec<MainChange> {
    let [Some(first), Some(second)] = runs.map(Concluded::curves) else { return Vec::new() };
    let Some(before) = first.subject(&sides[0].name) else { return Vec::new() };
    let after = second.subject(&sides[1].name);
    let [latency, carried] = match first.counted {
        Counted::Messages => [Metric::EndToEndP95, Metric::Received],
        Counted::Operations => [Metric::ResponseP95, Metric::Throughput],
    };
    let mut changes = Vec::new();
    for rate_per_s in first.table_rates_per_s() {
        let load = format!("at {} {}/s on the curve", rate(rate_per_s), first.counted.many());
        changes.extend(after.and_then(|after| p95_at([before, after], rate_per_s, latency, load)));
    }
    changes.extend(throughput(before, after, carried));
    changes
}

/// `None` unless the subject kept up with the rate in both runs.
fn p95_at(sides: [&SubjectCurve; 2], rate_per_s: f64, metric: Metric, load: String) -> Option<MainChange> {
    let [first, second] = sides.map(|side| side.curve.at(rate_per_s).filter(|point| point.kept_up()));
    let points = [first?, second?];
    let [before, after] =
        points.map(|point| Figure::of_values(metric, point.steps.iter().map(|step| step.p95_us)));
    let Compared { ratio, ci95, verdict, .. } = after.compare(&before, Pairing::AcrossRuns)?;
    Some(MainChange {
        metric,
        loads: [load.clone(), load],
        values: points.map(|point| point.p95_us().map(Value::exact)),
        ratio: Some(ratio),
        ci95,
        outcome: Outcome::from_verdict(verdict, ci95),
        origins: [rate_per_s; 2].map(|per_s| Some(Origin::Rate(per_s))),
        is_ranked: false,
        marks: [Mark::None, Mark::None],
        has_limit: false,
    })
}

fn throughput(before: &SubjectCurve, after: Option<&SubjectCurve>, metric: Metric) -> Option<MainChange> {
    let first = Reach::on_curve(before);
    let second = after.map(Reach::on_curve);
    let rates_per_s = [first.per_s, second.as_ref().and_then(|second| second.per_s)];
    let outcome = match (rates_per_s, &second) {
        ([None, None], _) => return None,
        ([None, Some(_)], _) => Outcome::New,
        ([_, None], _) if after.is_some_and(|after| after.curve.first_behind().is_some()) => {
            Outcome::FallsBehind
        }
        ([_, None], _) | (_, None) => Outcome::Missing,
        (_, Some(second)) if second.beats(&first) => Outcome::Better,
        (_, Some(second)) if first.beats(second) => Outcome::Worse,
        (_, Some(second)) if first.trials.min(second.trials) < TRIALS_MIN => Outcome::TooFewTrials,
        // A curve that never fell behind by itself does not show where it ends.
        (_, Some(second)) if first.behind_per_s.and(second.behind_per_s).is_none() => Outcome::OnlyABound,
        _ => Outcome::Alike,
    };
    let value = |reach: &Reach<'_>| {
        let trials = reach.trials.try_into().unwrap_or(u32::MAX);
        Some(Value::exact(Interval { median: reach.per_s?, ci95: None, trials }))
    };
    Some(MainChange {
        metric,
        loads: ["on the curve"; 2].map(str::to_owned),
        values: [value(&first), second.as_ref().and_then(value)],
        ratio: rates_per_s[0].zip(rates_per_s[1]).map(|(first, second)| second / first),
        ci95: None,
        outcome,
        origins: rates_per_s.map(|per_s| per_s.map(Origin::Rate)),
        is_ranked: false,
        marks: [Mark::None, Mark::None],
        has_limit: false,
    })
}
