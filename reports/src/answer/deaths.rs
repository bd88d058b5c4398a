//! Describes in one sentence how a cluster handled node failures.

use crate::{
    figures::significant,
    record::{Run, Subject},
    statistics::{DeathFigure, deaths, over_deaths},
    words::plural,
};

/// Reports medians over all of a subject's node deaths. Returns `None` if no node died.
pub(super) fn sentence(run: &Run, subject: &Subject) -> Option<String> {
    let died = deaths(subject).count();
    if died == 0 {
        return None;
    }
    let figure = |figure| over_deaths(run, subject, figure).map(|interval| significant(interval.median, 3));
    let death_count = plural(died, "death");
    let (Some(detected), Some(agreed)) = (figure(DeathFigure::Detected), figure(DeathFigure::Agreed)) else {
        return Some(format!(
            "{}: in {death_count} the others did not agree before the node was back.",
            subject.name
        ));
    };
    // A median of counts is a multiple of 0.5, so it needs no rounding.
    let moved = over_deaths(run, subject, DeathFigure::Moved).map_or(0.0, |interval| interval.median);
    let undecided = deaths(subject).filter(|(_, death)| death.agreed_s.is_none()).count();
    let mut text = format!(
        "{}: a node death was detected after {detected} s and agreed on after {agreed} s, {moved} partitions moved \
         (medians of {death_count})",
        subject.name
    );
    if undecided > 0 {
        text.push_str(&format!("; in {undecided} the others did not agree before the node was back"));
    }
    text.push('.');
    Some(text)
}
