//! How a table marks a figure that missed a limit and a system that fell behind, and how a chart labels a limit.

use queuebench_model::{KeepingUp, Metric};

use super::{hold, load::is_leading};
use crate::{
    conclusion::{Concluded, DrawnLimit, Mark, Subject},
    text::{Scale, and},
};

/// It stands before a figure that missed a limit.
pub(crate) const MISSED: &str = "✗ ";

pub(crate) fn marked(text: String, is_missed: bool) -> String {
    if is_missed { format!("{MISSED}{text}") } else { text }
}

/// The figure that missed a limit which the median meets. `None` also if the soak test's column has it.
pub(crate) fn other_miss(run: &Concluded, subject: &Subject, phase: &str, metric: Metric) -> Option<String> {
    let Mark::MissedElsewhere(figure) = run.mark(subject, phase, metric) else { return None };
    let has_own_column = hold::has_column(run, phase, metric) && run.hold_misses_limit(subject, metric);
    (!has_own_column).then_some(figure)
}

/// What stands below a figure in place of its interval, if it has a limit that failed or grew with a backlog.
pub(crate) fn note(run: &Concluded, subject: &Subject, phase: &str, metric: Metric) -> Option<String> {
    if let Some(figure) = other_miss(run, subject, phase, metric) {
        return Some(marked(figure, true));
    }
    let fell_behind = subject.row(phase).keeping_up.as_ref().is_some_and(KeepingUp::fell_behind);
    (fell_behind && metric.is_latency() && is_leading(run, phase, metric)).then(|| "fell behind".to_owned())
}

/// Like ` for redis in sale`. Empty if the limit holds for all that a chart shows.
pub(crate) fn scope(limit: &DrawnLimit) -> String {
    let subjects =
        if limit.subjects.is_empty() { String::new() } else { format!(" for {}", and(&limit.subjects)) };
    let phase = limit.phase.as_ref().map(|phase| format!(" in {phase}")).unwrap_or_default();
    subjects + &phase
}

/// Like `limit 10 ms for redis`.
pub(crate) fn limit_label(limit: &DrawnLimit, metric: Metric) -> String {
    format!("limit {}{}", Scale::alone(metric.unit(), limit.value), scope(limit))
}
