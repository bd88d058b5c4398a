//! The trials that count at each rate of a curve.

use queuebench_model::RateStep;

use super::{Group, Row, Trials, target};
use crate::{
    conclusion::{Concluded, CurvePoint, Origin, SubjectCurve},
    text::{Scale, rate, significant, span},
    views::{palette::Palette, tables::name},
    words::{columns::curve_scale, curve::limit_label, load::FAILED},
};

pub(super) fn table(run: &Concluded, palette: &Palette) -> Trials {
    let scale = curve_scale(run);
    let mut groups = Vec::new();
    for subject in &run.subjects {
        let Some(curve) = run.curves().and_then(|curves| curves.subject(&subject.name)) else { continue };
        let mut rates_per_s = Vec::from_iter(curve.curve.points.iter().map(|point| point.offered_per_s));
        rates_per_s.extend(curve.holds.iter().map(|hold| hold.offered_per_s));
        rates_per_s.sort_by(f64::total_cmp);
        rates_per_s.dedup();
        for per_s in rates_per_s {
            groups.push(Group {
                id: target(run, subject, &Origin::Rate(per_s)),
                subject: name(subject, palette),
                label: format!("{}/s", rate(per_s)),
                rows: rows(curve, per_s, scale),
            });
        }
    }
    let mut head = vec!["length".to_owned(), "delivered/s".to_owned()];
    head.extend(["p50", "p95", "p99"].map(|percentile| format!("{percentile} {}", scale.word)));
    head.push("load".to_owned());
    Trials { title: "On the curve", head, groups }
}

fn rows(curve: &SubjectCurve, per_s: f64, scale: Scale) -> Vec<Row> {
    let mut rows = Vec::new();
    if let Some(point) = curve.curve.at(per_s) {
        // A rate that only a long trial had has that as its only step.
        let short = point.steps.iter().filter(|step| Some(**step) != point.check);
        rows.extend((1..).zip(short).map(|(number, step)| row(format!("trial {number}"), step, scale)));
        match &point.check {
            Some(check) => rows.push(row("long trial".to_owned(), check, scale).shown_above()),
            None if point.steps.len() > 1 => rows.push(medians(point, scale)),
            None => {}
        }
    }
    let holds = curve.holds.iter().filter(|hold| hold.offered_per_s == per_s);
    rows.extend(holds.map(|hold| row("soak test".to_owned(), hold, scale)));
    rows
}

fn row(title: String, step: &RateStep, scale: Scale) -> Row {
    let verdict = match (step.kept_up, step.undecided) {
        (true, _) => "kept up",
        (false, true) => "inconclusive",
        (false, false) => "fell behind",
    };
    let remarks = [Some(verdict), step.limited_by.map(limit_label), step.disturbed.then_some("disturbed")];
    let mut texts = vec![span(step.length_s), rate(step.delivered_per_s)];
    texts.extend([step.p50_us, step.p95_us, step.p99_us].map(|us| latency(us, scale)));
    texts.push(Vec::from_iter(remarks.into_iter().flatten()).join(", "));
    Row::plain(title, texts)
}

fn medians(point: &CurvePoint, scale: Scale) -> Row {
    let p95 = point.p95_us().map_or_else(|| FAILED.to_owned(), |p95| scale.figure(&p95).value);
    let texts = [
        String::new(),
        rate(point.median(|step| step.delivered_per_s)),
        latency(point.median(|step| step.p50_us), scale),
        p95,
        latency(point.median(|step| step.p99_us), scale),
        format!("kept up in {} of {}", point.kept_trials(), point.steps.len()),
    ];
    Row::plain("median".to_owned(), texts).shown_above()
}

fn latency(us: f64, scale: Scale) -> String {
    if us.is_finite() { significant(us / scale.factor, 3) } else { FAILED.to_owned() }
}
