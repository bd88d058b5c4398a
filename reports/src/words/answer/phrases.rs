//! The words for each metric that subjects are ranked by.

use queuebench_model::{Direction, Metric};

use crate::run::Counted;

pub(crate) fn noun(metric: Metric) -> String {
    match metric {
        Metric::Received => "delivered throughput".to_owned(),
        Metric::EndToEndP95 => "end-to-end p95".to_owned(),
        _ => metric.title().into_owned(),
    }
}

/// A plain `p95` or `throughput` is what a consumer or a store's client gets. Figures that end at the producer say so.
pub(crate) fn short_noun(metric: Metric, counted: Counted) -> String {
    match (metric, counted) {
        (Metric::EndToEndP95, _) | (Metric::ResponseP95, Counted::Operations) => "p95".to_owned(),
        (Metric::Received, _) | (Metric::Throughput, Counted::Operations) => "throughput".to_owned(),
        (Metric::Throughput, Counted::Messages) => "acked throughput".to_owned(),
        _ => metric.title().into_owned(),
    }
}

/// Like `the lowest p95`.
pub(super) fn best(metric: Metric, counted: Counted) -> String {
    let superlative = match metric {
        Metric::Recovery | Metric::DrainTime => "shortest",
        _ if metric.better() == Direction::Lower => "lowest",
        _ => "highest",
    };
    format!("the {superlative} {}", short_noun(metric, counted))
}

/// The words between a subject and its figure, like `has a p95 of`.
pub(super) fn has(metric: Metric, counted: Counted) -> String {
    match metric {
        Metric::Recovery => "recovers in".to_owned(),
        Metric::DrainTime => "drains its backlog in".to_owned(),
        Metric::Throughput if counted == Counted::Messages => "acknowledges".to_owned(),
        _ => format!("has a {} of", short_noun(metric, counted)),
    }
}

/// The words before a figure, like `a p95 of`.
pub(super) fn with(metric: Metric, counted: Counted) -> String {
    let noun = short_noun(metric, counted);
    format!("{} {noun} of", if noun.starts_with(['a', 'e']) { "an" } else { "a" })
}
