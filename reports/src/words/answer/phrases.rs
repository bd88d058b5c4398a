//! The words for each metric that subjects are ranked by.

use queuebench_model::{Direction, Metric};

use crate::{run::Counted, text::capitalized};

pub(crate) fn noun(metric: Metric) -> &'static str {
    match metric {
        Metric::Received => "delivered throughput",
        Metric::EndToEndP95 => "end-to-end p95",
        _ => metric.title(),
    }
}

/// A plain `p95` or `throughput` is what a consumer or a store's client gets. Figures that end at the producer say so.
pub(crate) fn short_noun(metric: Metric, counted: Counted) -> &'static str {
    match (metric, counted) {
        (Metric::EndToEndP95, _) | (Metric::ResponseP95, Counted::Operations) => "p95",
        (Metric::Received, _) | (Metric::Throughput, Counted::Operations) => "throughput",
        (Metric::Throughput, Counted::Messages) => "acked throughput",
        _ => metric.title(),
    }
}

/// `Lowest p95` among rivals, and `p95` for a subject that has none.
pub(super) fn question(metric: Metric, counted: Counted, has_rivals: bool) -> String {
    let noun = short_noun(metric, counted);
    match metric {
        _ if !has_rivals && noun == "p95" => noun.to_owned(),
        _ if !has_rivals => capitalized(noun),
        Metric::Recovery | Metric::DrainTime => format!("Shortest {noun}"),
        _ if metric.better() == Direction::Lower => format!("Lowest {noun}"),
        _ => format!("Highest {noun}"),
    }
}
