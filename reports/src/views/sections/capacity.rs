//! Latency against rate, from the trials of a capacity search.

use queuebench_model::{Capacity, CapacitySearch, LoadVerdict, Metric, Probe, ProbeKind, Unit};
use queuebench_outputs::chart::{
    CaptionedTable, Chart, Estimate, LoadCurve, LoadLine, LoadPoint, Plot, Width,
};

use super::Sections;
use crate::{
    conclusion::{DrawnLimit, gate::Slo},
    run::Counted,
    text::{Scale, capitalized, count, millis, or_dash, rate},
    views::{
        chart::{Section, section},
        limits,
    },
    words::answer::slo_words,
};

impl Sections<'_> {
    pub(super) fn capacity(&self) -> Option<Section> {
        let search = self.run.capacity.as_ref()?;
        let (metric, limit_us) = shown(search, self.run.counted);
        let line = |capacity: &Capacity| LoadLine {
            name: capacity.subject.clone(),
            ink: self.palette.ink(&capacity.subject),
            points: points(capacity, metric),
        };
        let lines: Vec<LoadLine> =
            search.subjects.iter().map(line).filter(|line| !line.points.is_empty()).collect();
        if lines.is_empty() {
            return None;
        }
        let plot = LoadCurve {
            lines,
            own_delay_us: Vec::new(),
            limits: Vec::from_iter(limit_us.map(|us| limits::line(&DrawnLimit::for_all(metric, us)))),
            rate_title: format!("{} offered per second", self.run.counted.many()),
            legend: ["met the objective", "missed it"],
        };
        let title = format!("{} against throughput", metric.title());
        let description =
            "One line per system through the rates that were tried; a ring marks where the objective broke.";
        let chart = Chart::new("chart-capacity", &title, description, Plot::LoadCurve(plot));
        let chart = Chart {
            table: table_of_search(search, self.run.counted),
            ..chart.with_caption(&capitalized(&title)).with_widths(Width::BOTH)
        };
        let promise = self.run.kind.terms.must_keep;
        let text = format!(
            "Each point is one trial at an offered rate, or the median if the rate was repeated. The objective: {}, \
             and {promise}. A rate is confirmed once most of {} further trials \
             meet the objective. Further right is better.",
            slo_words(search),
            search.confirmations
        );
        section("capacity", "Highest rate", &text, "one", vec![chart])
    }
}

/// The latency that the chart shows: the first one that an objective limits, else p95.
fn shown(search: &CapacitySearch, counted: Counted) -> (Metric, Option<f64>) {
    let p95 = if counted == Counted::Messages { Metric::EndToEndP95 } else { Metric::ResponseP95 };
    search
        .slo
        .iter()
        .filter_map(|text| text.parse::<Slo>().ok())
        .find(|slo| latency(slo.metric()).is_some())
        .map_or((p95, None), |slo| (slo.metric(), Some(slo.limit())))
}

/// The accessor for this latency of a probe.
fn latency(metric: Metric) -> Option<fn(&Probe) -> f64> {
    Some(match metric {
        Metric::ResponseP50 => |p| p.response_us.p50,
        Metric::ResponseP95 => |p| p.response_us.p95,
        Metric::ResponseP99 => |p| p.response_us.p99,
        Metric::ResponseP999 => |p| p.response_us.p999,
        Metric::ResponseP90 => |p| p.response_us.p90,
        Metric::ResponseMax => |p| p.response_us.max,
        Metric::EndToEndP90 => |p| p.end_to_end_us.p90,
        Metric::EndToEndP999 => |p| p.end_to_end_us.p999,
        Metric::EndToEndMax => |p| p.end_to_end_us.max,
        Metric::EndToEndP50 => |p| p.end_to_end_us.p50,
        Metric::EndToEndP95 => |p| p.end_to_end_us.p95,
        Metric::EndToEndP99 => |p| p.end_to_end_us.p99,
        _ => return None,
    })
}

/// By rising rate. A rate that was tried more than once gets the median latency and the
/// majority result.
fn points(capacity: &Capacity, metric: Metric) -> Vec<LoadPoint> {
    let Some(latency) = latency(metric) else { return Vec::new() };
    let mut probes: Vec<&Probe> = capacity.probes.iter().filter(|probe| latency(probe) > 0.0).collect();
    probes
        .sort_by(|a, b| a.offered_per_s.total_cmp(&b.offered_per_s).then(latency(a).total_cmp(&latency(b))));
    probes
        .chunk_by(|a, b| a.offered_per_s.total_cmp(&b.offered_per_s).is_eq())
        .map(|same| {
            let held = same.iter().filter(|probe| probe.holds).count();
            let [lowest, middle, highest] = [0, same.len() / 2, same.len() - 1].map(|at| same[at]);
            LoadPoint {
                rate_per_s: middle.offered_per_s,
                latency_us: Estimate {
                    median: latency(middle),
                    ci95: Some([latency(lowest), latency(highest)]),
                },
                is_kept: held * 2 > same.len(),
                is_limited: middle.load_verdict == LoadVerdict::GeneratorLimited,
                hint: vec![
                    format!("{} at {}/s", capacity.subject, rate(middle.offered_per_s)),
                    format!("{} {}", metric.title(), Scale::alone(Unit::Microseconds, latency(middle))),
                    format!("met the objective in {held} of {} trials", same.len()),
                ],
            }
        })
        .collect()
}

pub(crate) fn table_of_search(search: &CapacitySearch, counted: Counted) -> CaptionedTable {
    let (metric, _) = shown(search, counted);
    let rows = search.subjects.iter().flat_map(|capacity| {
        capacity.probes.iter().map(|probe| {
            vec![
                capacity.subject.clone(),
                kind(probe.kind).to_owned(),
                rate(probe.offered_per_s),
                rate(probe.achieved_per_s),
                or_dash(latency(metric).map(|of| millis(of(probe)))),
                count(probe.lost),
                if probe.holds { "met".to_owned() } else { probe.reason.clone().unwrap_or_default() },
            ]
        })
    });
    let metric = format!("{} ms", metric.title());
    let head = ["System", "Step", "Offered/s", "Acked/s", metric.as_str(), "Lost", "Objective"];
    CaptionedTable::new("Every trial of the search", &head, rows)
}

fn kind(kind: ProbeKind) -> &'static str {
    match kind {
        ProbeKind::Growth => "growth",
        ProbeKind::Bisection => "bisection",
        ProbeKind::Confirmation => "confirmation",
    }
}
