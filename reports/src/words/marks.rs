//! How a table marks a figure that missed a limit and a system that fell behind.

use queuebench_model::{KeepingUp, Metric};

use super::{hold, load::is_leading};
use crate::conclusion::{Concluded, Mark, Subject};

/// It stands before a figure that missed a limit.
pub(crate) const MISSED: &str = "✗ ";

pub(crate) fn marked(text: String, is_missed: bool) -> String {
    if is_missed { format!("{MISSED}{text}") } else { text }
}

/// The text of a subject's median, marked if that missed a limit.
pub(crate) fn marked_median(
    text: String,
    run: &Concluded,
    subject: &Subject,
    phase: &str,
    metric: Metric,
) -> String {
    marked(text, run.mark(subject, phase, metric) == Mark::Missed)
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
