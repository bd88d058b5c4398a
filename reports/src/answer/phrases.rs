//! The words for a lead and for a figure in each metric.

use crate::{
    ratio::{Amount, Ratio, Share},
    statistics::{Direction, Metric},
    words::Counted,
};

/// The verb for one subject, the verb for several, and the end of the phrase.
fn verb(metric: Metric) -> [&'static str; 3] {
    match metric {
        Metric::Throughput => ["carries", "carry", ""],
        Metric::Received => ["delivers", "deliver", ""],
        Metric::EndToEndP95 => ["delivers", "deliver", " at p95"],
        Metric::DrainTime => ["drains the backlog", "drain the backlog", ""],
        Metric::Recovery => ["recovers from the fault", "recover from the fault", ""],
        _ => ["answers", "answer", " at p95"],
    }
}

/// Describes the lead of so many `leaders`, like `delivers 7 times sooner than kafka at p95`.
pub(super) fn lead(metric: Metric, leaders: usize, ratio: Option<Ratio>, others: &str) -> String {
    let [one, several, end] = verb(metric);
    let share = if metric.better() == Direction::Higher { Share::More } else { Share::Less };
    // "Delivers faster" could mean the rate.
    let faster = if metric == Metric::EndToEndP95 { "sooner" } else { "faster" };
    let amount = match (share, ratio.map(|ratio| ratio.amount(share))) {
        (Share::More, None) => "more than".to_owned(),
        (Share::More, Some(Amount::Times(times))) => format!("{times} as much as"),
        (Share::More, Some(Amount::Percent(percent))) => format!("{percent} more than"),
        (Share::Less, None) => format!("{faster} than"),
        (Share::Less, Some(Amount::Times(times))) => format!("{times} {faster} than"),
        (Share::Less, Some(Amount::Percent(percent))) if metric == Metric::EndToEndP95 => {
            format!("{percent} sooner than")
        }
        (Share::Less, Some(Amount::Percent(percent))) => format!("in {percent} less time than"),
    };
    format!("{} {amount} {others}{end}", if leaders == 1 { one } else { several })
}

/// Describes a figure, like `answers within 0.735 ms at p95`.
pub(super) fn fact(metric: Metric, figure: &str, counted: Counted) -> String {
    let [verb, _, end] = verb(metric);
    match metric {
        Metric::Throughput | Metric::Received => {
            format!("{verb} {}", figure.replacen("/s", &format!(" {}/s", counted.many()), 1))
        }
        Metric::DrainTime | Metric::Recovery => format!("{verb} in {figure}"),
        _ => format!("{verb} within {figure}{end}"),
    }
}

pub(crate) fn noun(metric: Metric) -> &'static str {
    match metric {
        Metric::Received => "delivered throughput",
        Metric::EndToEndP95 => "end-to-end p95",
        _ => metric.title(),
    }
}
