//! The chart that sets p95 against throughput.

use queuebench_outputs::chart::{Chart, Mark, Plot, Scatter, Width};

use crate::{
    conclusion::groups,
    facts::Run,
    statistics::{latency_metric, latency_phase, load_of, rate_metric, throughput_phase},
    text::capitalized,
    views::palette::Palette,
};

/// p95 against throughput; `None` if no subject has both. The table of the answer holds its data.
pub(crate) fn overview(run: &Run, palette: &Palette) -> Option<Chart> {
    let steady = latency_phase(run)?;
    let highest = throughput_phase(run).unwrap_or_else(|| steady.clone());
    let (latency, rate) = (latency_metric(run, &steady), rate_metric(run, &highest));
    let groups = groups(run);
    let mut marks = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        marks.extend(group.subjects.iter().filter_map(|subject| {
            Some(Mark {
                name: subject.name.clone(),
                ink: palette.ink(&subject.name),
                group: index,
                rate: subject.figure(&highest, rate)?.estimate(),
                latency: subject.figure(&steady, latency)?.estimate(),
            })
        }));
    }
    if marks.is_empty() {
        return None;
    }
    let title =
        |metric, phase| format!("{} {}", capitalized(run.counted.heading(metric)), load_of(run, phase));
    let scatter = Scatter {
        marks,
        legend: groups.iter().map(|group| group.label.clone()).filter(|_| groups.len() > 1).collect(),
        rate_title: title(rate, &highest),
        latency_title: title(latency, &steady),
    };
    let description = "One mark per subject with its intervals. Subjects of one shape make the same promise.";
    let chart = Chart::new("chart-overview", "p95 against throughput", description, Plot::Scatter(scatter));
    Some(chart.with_caption("").with_widths(Width::BOTH))
}
