//! How much a subject carries, and the one rule for who carries more: of two subjects, or of one subject in two runs.

use queuebench_model::TRIALS_MIN;

use super::SubjectCurve;
use crate::conclusion::is_mostly_our_delay;

/// The smallest step of the ladder. A search has finer ones than two runs of one subject differ by.
const STEP_MIN: f64 = 1.25;

/// The end of a curve. A hold takes the place of the shorter trials.
pub(crate) struct Reach<'c> {
    pub(crate) name: &'c str,
    /// `None` if it kept up with no rate.
    pub(crate) per_s: Option<f64>,
    /// The next rate, if the subject itself fell behind at it.
    pub(crate) behind_per_s: Option<f64>,
    /// The p95 at that rate, and whether most of it was our own delay.
    pub(crate) p95_us: Option<(f64, bool)>,
    pub(crate) held_s: Option<f64>,
    /// Those at the highest rate that it kept up with in short trials.
    pub(crate) trials: usize,
    has_raised_limit: bool,
    is_searched: bool,
}

impl<'c> Reach<'c> {
    pub(crate) fn on_curve(subject: &'c SubjectCurve) -> Self {
        let kept = subject.curve.last_kept();
        let end_per_s = subject.curve.own_end().map(|end| end.offered_per_s);
        let failed_hold = subject.holds.iter().rfind(|hold| !hold.kept_up && !hold.undecided);
        Self {
            name: &subject.name,
            per_s: match subject.holds.last() {
                Some(hold) => hold.kept_up.then_some(hold.offered_per_s),
                None => kept.map(|point| point.offered_per_s),
            },
            behind_per_s: failed_hold.map(|hold| hold.offered_per_s).or(end_per_s),
            p95_us: match subject.holds.last() {
                Some(hold) => Some((hold.p95_us, is_mostly_our_delay(hold))),
                None => kept.map(|point| {
                    (point.median(|step| step.p95_us), point.check.as_ref().is_some_and(is_mostly_our_delay))
                }),
            }
            .filter(|(us, _)| *us > 0.0),
            has_raised_limit: subject.has_raised_limit,
            is_searched: subject.curve.is_searched,
            held_s: subject.holds.last().map(|hold| hold.length_s),
            trials: kept.map_or(0, |point| point.trials),
        }
    }

    /// The highest first.
    pub(crate) fn ranked(rivals: &[&'c SubjectCurve]) -> Vec<Self> {
        let mut all: Vec<Self> = rivals.iter().map(|subject| Self::on_curve(subject)).collect();
        all.sort_by(|a, b| b.per_s.unwrap_or(0.0).total_cmp(&a.per_s.unwrap_or(0.0)));
        all
    }

    /// Two runs of one subject often end a step apart. So it must have kept up, in three trials, with a rate above the one
    /// at which the other fell behind.
    pub(crate) fn beats(&self, other: &Self) -> bool {
        let Some((end, own)) = other.behind_per_s.zip(self.per_s) else { return false };
        let is_above = if self.is_searched || other.is_searched { end * STEP_MIN <= own } else { end < own };
        is_above && self.trials >= TRIALS_MIN && (other.has_raised_limit || !self.has_raised_limit)
    }
}
