//! Throughput by number of processors, with the fitted law and the p95 of each count.

use queuebench_model::Metric;
use queuebench_outputs::chart::{CaptionedTable, Chart, Plot, ScalingPlot, Width};

use super::Sections;
use crate::{
    conclusion::Scaling,
    text::{millis, or_dash, rate, significant},
    views::{
        chart::{Section, section},
        limits,
    },
};

/// Number of segments in the fitted curve.
const STEPS: u32 = 60;

impl Sections<'_> {
    pub(super) fn scaling(&self) -> Option<Section> {
        let scalings = self.run.scalings();
        let charts =
            scalings.iter().enumerate().map(|(index, scaling)| self.scaling_chart(index, scaling)).collect();
        let mut text = format!(
            "Messages per second by number of processors that share the work, each with its p95 response time{}. ",
            if scalings.iter().any(|scaling| scaling.law.is_some()) {
                "; the line is the universal scalability law fitted to them"
            } else {
                ". Fitting the universal scalability law needs three processor counts"
            }
        );
        text.push_str(&scalings.iter().map(Scaling::words).collect::<Vec<_>>().join(" "));
        section("scaling", "Scaling", &text, "one", charts)
    }

    fn scaling_chart(&self, index: usize, scaling: &Scaling) -> Chart {
        let last = scaling.points.last().map(|point| point.subject.clone()).unwrap_or_default();
        let title = format!("{}: throughput by processors", scaling.backend);
        let description = match scaling.law {
            Some(_) => {
                "One dot per number of processors, labelled with its p95 response time; the fitted universal \
                 scalability law as a line."
            }
            None => "One dot per number of processors, labelled with its p95 response time.",
        };
        let most = f64::from(scaling.points.last().map_or(1, |point| point.processors));
        let counts = (0..=STEPS).map(|step| 1.0 + (most - 1.0) * f64::from(step) / f64::from(STEPS));
        let plot = ScalingPlot {
            ink: self.palette.ink(&last),
            points: scaling
                .points
                .iter()
                .map(|point| (point.processors.into(), point.per_s, point.p95_us))
                .collect(),
            fitted: counts.filter_map(|count| Some((count, scaling.law?.at(count)))).collect(),
            limits: limits::lines(self.run, Some(&scaling.phase), Metric::Throughput),
        };
        let caption = format!("{}, {}", scaling.backend, self.run.load_of(&scaling.phase));
        let chart = Chart::new(&format!("chart-scaling-{index}"), &title, description, Plot::Scaling(plot));
        Chart { table: table(scaling, &title), ..chart.with_caption(&caption).with_widths(Width::BOTH) }
    }
}

fn table(scaling: &Scaling, caption: &str) -> CaptionedTable {
    let one = scaling.points.first().map(|point| (point.per_s, f64::from(point.processors)));
    let rows = scaling.points.iter().map(|point| {
        let n = f64::from(point.processors);
        // Relative to linear scaling from the smallest processor count.
        let efficiency = one.map_or(1.0, |(per_s, count)| point.per_s / per_s / (n / count));
        vec![
            point.processors.to_string(),
            rate(point.per_s),
            or_dash(scaling.law.map(|law| rate(law.at(n)))),
            format!("{:.0} %", efficiency * 100.0),
            or_dash(point.p95_us.map(|us| format!("{} ms", millis(us)))),
            or_dash(point.cores_used.map(|used| significant(used, 2))),
        ]
    });
    let head = ["Processors", "Messages/s", "By the law", "Efficiency", "p95", "Cores busy"];
    CaptionedTable::new(caption, &head, rows)
}
