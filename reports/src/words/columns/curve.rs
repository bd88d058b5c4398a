//! The columns of the answer in a run with a curve.

use queuebench_model::Unit;

use crate::{
    conclusion::{Concluded, Curves, Reach, Subject, SubjectCurve},
    text::{Scale, rate, significant, span},
    words::{
        curve::{check_length, own_part},
        load::megabytes_per_s,
    },
};

pub(crate) enum CurveColumn {
    /// The p95 at this rate.
    Latency(f64),
    KeptUp,
    /// The rate that lasted through `--hold`.
    Held,
}

#[derive(Default)]
pub(crate) struct CurveCell {
    pub(crate) value: String,
    pub(crate) interval: Option<String>,
    /// The same rate in MB/s, the p95 of a hold, or the other percentiles.
    pub(crate) aside: Option<String>,
    /// What a narrow column has in place of the two.
    pub(crate) brief: Option<String>,
    /// The rate whose trials show it.
    pub(crate) rate_per_s: f64,
}

impl CurveColumn {
    pub(crate) fn all(run: &Concluded, curves: &Curves) -> Vec<Self> {
        let mut rates_per_s = curves.table_rates_per_s();
        // The user's rate has a column of its own.
        rates_per_s.retain(|per_s| !run.is_own_rate(*per_s));
        let mut columns: Vec<Self> = rates_per_s.into_iter().map(Self::Latency).collect();
        columns.push(Self::KeptUp);
        if curves.subjects.iter().any(|subject| !subject.holds.is_empty()) {
            columns.push(Self::Held);
        }
        columns
    }

    /// Its cells have their units.
    pub(crate) fn heading(&self, run: &Concluded) -> String {
        match self {
            Self::Latency(rate_per_s) => format!("p95 at {}/s", rate(*rate_per_s)),
            Self::KeptUp => "kept up to".to_owned(),
            Self::Held => {
                let subjects = run.curves().into_iter().flat_map(|curves| &curves.subjects);
                let lengths_s = subjects.flat_map(|subject| &subject.holds).map(|hold| hold.length_s);
                format!("soaked for {}", span(lengths_s.fold(f64::INFINITY, f64::min)))
            }
        }
    }

    /// `None` if the subject has no such figure.
    pub(crate) fn cell(&self, run: &Concluded, subject: &Subject) -> Option<CurveCell> {
        let found = || run.curves()?.subject(&subject.name);
        match self {
            Self::Latency(rate_per_s) => latency(found()?, *rate_per_s, curve_scale(run)),
            Self::KeptUp => kept_up(run, found()?),
            Self::Held => {
                let hold = found()?.holds.last()?;
                if !hold.kept_up {
                    let (value, why) =
                        if hold.undecided { ("inconclusive", "at") } else { ("none", "falls behind at") };
                    let aside = Some(format!("{why} {}/s", rate(hold.offered_per_s)));
                    return Some(CurveCell { aside, ..CurveCell::plain(value, hold.offered_per_s) });
                }
                let p95 = format!("p95 {}", Scale::alone(Unit::Microseconds, hold.p95_us));
                Some(CurveCell {
                    aside: Some(p95),
                    ..CurveCell::plain(&format!("{}/s", rate(hold.offered_per_s)), hold.offered_per_s)
                })
            }
        }
    }
}

impl CurveCell {
    fn plain(value: &str, rate_per_s: f64) -> Self {
        Self { value: value.to_owned(), rate_per_s, ..Self::default() }
    }
}

/// One unit for all columns of latency.
pub(crate) fn curve_scale(run: &Concluded) -> Scale {
    let kept = run.curves().into_iter().flat_map(Curves::points).filter(|point| point.kept_up());
    Scale::for_values(Unit::Microseconds, kept.map(|point| point.median(|step| step.p95_us)))
}

fn latency(subject: &SubjectCurve, rate_per_s: f64, scale: Scale) -> Option<CurveCell> {
    let Some(point) = subject.curve.at(rate_per_s).filter(|point| point.kept_up()) else {
        let end = subject.curve.first_behind().filter(|end| end.offered_per_s <= rate_per_s);
        let missed = end.or(subject.curve.at(rate_per_s))?;
        return Some(CurveCell::plain(
            if missed.is_beyond_harness() { "queuebench's limit" } else { "falls behind" },
            missed.offered_per_s,
        ));
    };
    let p95 = point.p95_us()?;
    let [p50, p99] = [point.median(|step| step.p50_us), point.median(|step| step.p99_us)]
        .map(|us| significant(us / scale.factor, 2));
    Some(CurveCell {
        value: scale.labelled(&p95),
        interval: scale.figure(&p95).interval,
        aside: Some(format!("p50 {p50} · p99 {p99}")),
        brief: Some(format!("({p50}, {p99})")),
        rate_per_s,
    })
}

fn kept_up(run: &Concluded, subject: &SubjectCurve) -> Option<CurveCell> {
    let lowest = subject.curve.points.first()?;
    let Some(kept) = subject.curve.last_kept() else {
        return Some(CurveCell::plain("none", lowest.offered_per_s));
    };
    let bound = if subject.curve.own_end().is_none() { "at least " } else { "" };
    let p95 = Scale::alone(Unit::Microseconds, kept.median(|step| step.p95_us));
    let below = match kept.check {
        Some(check) => format!("p95 {p95} in {}{}", check_length(check.length_s), own_part(&check)),
        None if kept.kept_share() < 1.0 => {
            format!("p95 {p95}, in {} of {} trials", kept.kept_trials(), kept.steps.len())
        }
        None => format!("p95 {p95}"),
    };
    Some(CurveCell {
        value: format!("{bound}{}/s", rate(kept.offered_per_s)),
        // That some trials fell behind is worth the room. The column of a hold has the p95 of that.
        brief: Reach::on_curve(subject).p95().filter(|_| kept.check.is_some() && subject.holds.is_empty()),
        interval: Some(below),
        aside: megabytes_per_s(run, None, kept.offered_per_s),
        rate_per_s: kept.offered_per_s,
    })
}

#[cfg(test)]
mod tests {
    use queuebench_model::{RateStep, StepLimit};

    use super::*;

    /// The throughput of a subject, and its p95 at the next rate, at which it fell behind with this limit.
    fn cells(name: &str, limited_by: Option<StepLimit>) -> [String; 2] {
        let (mut run, _) = crate::sample::raw(3);
        let kept = RateStep { offered_per_s: 500.0, p95_us: 1e3, kept_up: true, ..RateStep::default() };
        let behind = RateStep { offered_per_s: 1e3, kept_up: false, limited_by, ..kept };
        for subject in &mut run.subjects {
            subject.edit(|it| it.curve.steps = [kept, behind].repeat(3));
        }
        let run = Concluded::of_record(&run);
        let subject = run.subjects.iter().find(|subject| subject.name == name).unwrap();
        [CurveColumn::KeptUp, CurveColumn::Latency(1e3)].map(|it| it.cell(&run, subject).unwrap().value)
    }

    #[test]
    fn a_machine_that_only_our_threads_have_filled_is_our_limit() {
        assert_eq!(cells("memory", Some(StepLimit::Machine)), ["at least 500/s", "queuebench's limit"]);
        assert_eq!(cells("memory", None), ["500/s", "falls behind"], "its capacity may be the limit");
        assert_eq!(cells("nats", Some(StepLimit::Machine)), ["500/s", "falls behind"]);
    }

    #[test]
    fn the_length_of_a_step_leaves_out_the_checks() {
        let (mut run, _) = crate::sample::raw(3);
        let step = RateStep {
            offered_per_s: 500.0,
            length_s: 1.0,
            p95_us: 1e3,
            kept_up: true,
            ..RateStep::default()
        };
        run.subjects[1].edit(|subject| {
            subject.curve.steps = vec![step; 3];
            subject.curve.checks = vec![RateStep { length_s: 10.0, ..step }];
        });
        assert_eq!(Concluded::of_record(&run).curves().unwrap().step_length_s(), Some(1.0));
    }

    #[test]
    fn a_hold_that_did_not_last_names_its_rate_and_whether_it_was_decided() {
        for (undecided, wanted) in [(false, "none, falls behind at 500/s"), (true, "inconclusive, at 500/s")]
        {
            let (mut run, _) = crate::sample::raw(3);
            let step = RateStep { offered_per_s: 500.0, p95_us: 1e3, kept_up: true, ..RateStep::default() };
            run.subjects[1].edit(|subject| {
                subject.curve.steps = vec![step; 3];
                subject.curve.holds = vec![RateStep { kept_up: false, undecided, ..step }];
            });
            let run = Concluded::of_record(&run);
            let cell = CurveColumn::Held.cell(&run, &run.subjects[1]).unwrap();
            assert_eq!(format!("{}, {}", cell.value, cell.aside.unwrap()), wanted);
        }
    }
}
