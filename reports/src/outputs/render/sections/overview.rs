//! The chart that sets p95 against throughput.

use crate::{
    conclusion::groups::groups,
    facts::Counted,
    outputs::render::{
        canvas::Ink,
        curves::Width,
        page::{Chart, Table, Variant},
        palette::Palette,
        scatter::{Mark, Scatter},
        sheet::Caption,
    },
    record::Run,
    statistics::{
        leading::{latency_metric, rate_metric},
        load::{latency_phase, load_of, throughput_phase},
    },
    text::capitalized,
};

/// p95 against throughput; `None` if no subject has both. The table of the answer holds its data.
pub(in crate::outputs::render) fn overview(run: &Run, palette: &Palette) -> Option<Chart> {
    let steady = latency_phase(run)?;
    let highest = throughput_phase(run).unwrap_or_else(|| steady.clone());
    let (latency, rate) = (latency_metric(run, &steady), rate_metric(run, &highest));
    let groups = groups(run);
    let mut marks = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        marks.extend(group.subjects.iter().filter_map(|(_, subject)| {
            Some(Mark {
                name: &subject.name,
                ink: Ink::Subject(palette.place(&subject.name)),
                group: index,
                rate: subject.figure(&highest, rate)?,
                latency: subject.figure(&steady, latency)?,
            })
        }));
    }
    if marks.is_empty() {
        return None;
    }
    let title =
        |metric, phase| format!("{} {}", capitalized(Counted::of(run).heading(metric)), load_of(run, phase));
    let scatter = Scatter {
        marks,
        legend: groups.iter().map(|group| group.label.as_str()).filter(|_| groups.len() > 1).collect(),
        rate_title: title(rate, &highest),
        latency_title: title(latency, &steady),
    };
    let caption = Caption {
        id: "chart-overview",
        title: "p95 against throughput",
        description: "One mark per subject with its intervals. Subjects of one shape make the same promise.",
    };
    let variants =
        Variant::for_widths(&caption, &Width::BOTH, &|caption, width| scatter.draw(caption, width));
    Some(Chart { caption: String::new(), variants, table: Table::default() })
}
