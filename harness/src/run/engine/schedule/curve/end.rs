//! Chooses the rates of the long trials that show where a subject's curve ends.
//!
//! *Checks* go down the ladder until a rate lasts. If the curve has a precision, the search of `capacity` then closes in
//! between that rate and the one at which the subject fell behind.

use queuebench_model::{CurveRecord, RateStep, StepLimit};
use queuebench_reports::conclusion::Curve;

use crate::capacity::{Bounds, Search, Verdict};
use crate::run::experiment::curve::ladder;

/// The most checks of a subject.
const CHECKS_MAX: usize = 6;
/// After so many checks that failed, each further one halves the rate.
const CLOSE_CHECKS_MAX: usize = 4;
/// A low delivered rate takes the next check down to no less than this share of the failed rate, about two ladder
/// steps.
const CHECK_SHARE_MIN: f64 = 0.625;
/// After so many trials, the search confirms the best rate so far.
const SEARCHING_TRIALS_MAX: usize = 15;
/// As many as a point of the curve needs.
const CONFIRMATIONS: u32 = 3;

/// How far the long trials of one subject are.
#[derive(Clone, Default)]
pub(super) struct End {
    /// `None` until a check has lasted. It stays when it is over, so that a subject gets only one.
    search: Option<Search>,
}

impl End {
    /// Returns the rate of the next long trial, or `None` if the subject needs no more.
    pub(super) fn next_rate(&mut self, record: &CurveRecord, precision: Option<f64>) -> Option<f64> {
        if let Some(per_s) = rate_to_check(record) {
            return Some(per_s);
        }
        if self.search.is_none() {
            self.search = search_above_check(record, precision?);
        }
        let search = self.search.as_mut()?;
        if record.search.len() >= SEARCHING_TRIALS_MAX {
            search.skip_to_confirmation();
        }
        search.next().map(|(per_s, _)| per_s)
    }

    /// Records the result of the trial that `next_rate` asked for.
    pub(super) fn add(&mut self, step: RateStep, record: &mut CurveRecord) {
        let Some(search) = self.search.as_mut().filter(|search| search.next().is_some()) else {
            record.checks.push(step);
            return;
        };
        let verdict = verdict_of(&step);
        search.tell(verdict);
        record.search.push(step);

        // Even the rate of the check has failed its confirmation. So it lasted by luck, and the checks go on below it.
        let has_found_none = search.next().is_none() && search.found().0.is_none();
        if let Some(check) = record.checks.last_mut()
            && has_found_none
            && verdict == Verdict::Broke
            && step.offered_per_s <= check.offered_per_s
        {
            *check = step;
        }
    }
}

/// Returns `None` unless a check has lasted, and the subject itself fell behind further above it than the `precision`.
fn search_above_check(record: &CurveRecord, precision: f64) -> Option<Search> {
    let [from_per_s, to_per_s] = Curve::reported(record).lasted_and_missed_per_s()?;
    let growth = to_per_s / from_per_s;
    if growth <= 1.0 + precision {
        return None;
    }
    Some(Search::between(Bounds { from_per_s, to_per_s, growth, precision, confirmations: CONFIRMATIONS }))
}

fn verdict_of(step: &RateStep) -> Verdict {
    if step.kept_up {
        Verdict::Held
    } else if step.undecided || step.limited_by == Some(StepLimit::Harness) {
        Verdict::HarnessLimited
    } else {
        Verdict::Broke
    }
}

/// Returns the rate of a subject's next check: first the highest rate that it kept up with, and a lower one after each
/// check that failed. Returns `None` if it needs no further check.
fn rate_to_check(record: &CurveRecord) -> Option<f64> {
    let Some(last) = record.checks.last() else {
        return Curve::reported(record).last_kept().map(|point| point.offered_per_s);
    };
    if last.kept_up || record.checks.len() >= CHECKS_MAX {
        return None;
    }
    // Repeat the first disturbed check, since other work on the machine must not lower a subject's result. Repeat no
    // more, since the machine may never be calm.
    if last.disturbed && record.checks.iter().filter(|check| check.disturbed).count() == 1 {
        return Some(last.offered_per_s);
    }
    // The result is rounded down to the ladder, so 0.99 gives the next lower rate. Later checks halve the rate.
    let share = if record.checks.len() < CLOSE_CHECKS_MAX { 0.99 } else { 0.5 };
    // A subject seldom sustains more than it delivered while it was behind, so go down to that rate. But an overload
    // can make a server far slower than it is. So the second check skips no rate, and later ones skip few.
    let share_min = if record.checks.len() == 1 { 1.0 } else { CHECK_SHARE_MIN };
    let likely_per_s = last.delivered_per_s.max(share_min * last.offered_per_s);
    let most_per_s = likely_per_s.min(share * last.offered_per_s);
    ladder().rfind(|rung| rung.per_s <= most_per_s).map(|rung| rung.per_s)
}
