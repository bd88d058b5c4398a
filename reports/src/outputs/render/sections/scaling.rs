//! Throughput by number of processors, with the fitted law and the p95 of each count.

use plotters::style::text_anchor::HPos;

use super::{Sections, section};
use crate::{
    outputs::render::{
        axis::{Axis, rate_tick, trimmed},
        canvas::Ink,
        curves::Width,
        page::{Chart, Section, Table, Variant},
        sheet::{Caption, Margin, Sheet, Size, chart, text_width},
    },
    statistics::{
        load::load_of,
        scaling::{Scaling, scalings},
    },
    text::{
        figures::{millis, rate, significant},
        or_dash,
    },
};

/// Number of segments in the fitted curve.
const STEPS: u32 = 60;
/// Minimum vertical distance between two labels.
const LABEL_HEIGHT: f64 = 14.0;

impl Sections<'_> {
    pub(super) fn scaling(&self) -> Option<Section> {
        let scalings = scalings(self.run);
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
        let ink = Ink::Subject(self.palette.place(&last));
        let title = format!("{}: throughput by processors", scaling.backend);
        let description = match scaling.law {
            Some(_) => {
                "One dot per number of processors, labelled with its p95 response time; the fitted universal \
                 scalability law as a line."
            }
            None => "One dot per number of processors, labelled with its p95 response time.",
        };
        let id = format!("chart-scaling-{index}");
        let variants = Variant::for_widths(
            &Caption { id: &id, title: &title, description },
            &Width::BOTH,
            &|caption, width| draw(caption, scaling, ink, width),
        );
        let caption = format!("{}, {}", scaling.backend, load_of(self.run, &scaling.phase));
        Chart { caption, variants, table: table(scaling, &title) }
    }
}

fn draw(caption: &Caption<'_>, scaling: &Scaling, ink: Ink, width: Width) -> String {
    let size = match width {
        Width::Wide => Size { width: 1080, height: 320 },
        Width::Narrow => Size { width: 344, height: 280 },
    };
    let most = f64::from(scaling.points.last().map_or(1, |point| point.processors));
    let fitted: Vec<(f64, f64)> = scaling.law.map_or_else(Vec::new, |law| {
        let at = |step: u32| 1.0 + (most - 1.0) * f64::from(step) / f64::from(STEPS);
        (0..=STEPS).map(|step| (at(step), law.at(at(step)))).collect()
    });
    let highest =
        scaling.points.iter().map(|p| p.per_s).chain(fitted.iter().map(|(_, x)| *x)).fold(0.0, f64::max);
    let axes = (Axis::linear(0.0, most * 1.08), Axis::linear(0.0, highest * 1.25));
    let margin = Margin { left: 58.0, right: 24.0, top: 10.0, bottom: 24.0 };
    chart(caption, size, margin, axes, |sheet: &Sheet<'_>| {
        let counts: Vec<f64> = scaling.points.iter().map(|point| f64::from(point.processors)).collect();
        sheet.x_axis(&counts, trimmed);
        sheet.y_axis(&sheet.y.ticks(5), rate_tick);
        if !fitted.is_empty() {
            sheet.curve(fitted, ink, 1.5, 0.6);
        }
        let mut taken: Vec<(f64, f64, f64)> = Vec::new();
        for point in &scaling.points {
            let at = (f64::from(point.processors), point.per_s);
            sheet.dot(at, 4.5, ink);
            let Some(p95_us) = point.p95_us else { continue };
            let ms = format!("{} ms", significant(p95_us / 1e3, 2));
            let text = if width == Width::Wide { format!("p95 {ms}") } else { ms };
            let (x, y) = (sheet.x_of(at.0), sheet.y_of(at.1));
            let half = text_width(&text) / 2.0;
            let is_free = |label: &f64| {
                taken.iter().all(|(from, to, other)| {
                    x + half <= *from || *to <= x - half || (label - other).abs() >= LABEL_HEIGHT
                })
            };
            // Above the point, or below it; where neither is free, the table has the figure.
            if let Some(label) = [y - 10.0, y + 19.0].into_iter().find(is_free) {
                sheet.text((x, label), HPos::Center, Ink::Text, false, &text);
                taken.push((x - half, x + half, label));
            }
        }
    })
}

fn table(scaling: &Scaling, caption: &str) -> Table {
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
    Table::new(caption, &head, rows.collect())
}
