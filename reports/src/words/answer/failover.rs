//! Describes in one sentence how a cluster handled node failures.

use crate::{
    conclusion::{FailoverFigure, Subject},
    text::{plural, significant},
};

/// Reports medians over all of a subject's node deaths. Returns `None` if no node died.
pub(super) fn sentence(subject: &Subject) -> Option<String> {
    let died = subject.failovers().count();
    if died == 0 {
        return None;
    }
    let figure = |figure| subject.failover_median(figure).map(|interval| significant(interval.median, 3));
    let death_count = plural(died, "death");
    let (Some(detected), Some(agreed)) = (figure(FailoverFigure::Detected), figure(FailoverFigure::Agreed))
    else {
        return Some(format!(
            "{}: in {death_count} the others did not agree before the node was back.",
            subject.name
        ));
    };
    // A median of counts is a multiple of 0.5, so it needs no rounding.
    let moved = subject.failover_median(FailoverFigure::Moved).map_or(0.0, |interval| interval.median);
    let undecided = subject.failovers().filter(|(_, failover)| failover.agreed_s.is_none()).count();
    let mut text = format!(
        "{}: a node death was detected after {detected} s and agreed on after {agreed} s, {moved} partitions moved \
         (medians of {death_count})",
        subject.name
    );
    if undecided > 0 {
        text.push_str(&format!("; in {undecided} the others did not agree before the node was back"));
    }
    text.push('.');
    if let Some(ms) = subject.tuning.health_interval_ms {
        text.push_str(&format!(" These times follow from health checks every {ms} ms."));
    }
    Some(text)
}
