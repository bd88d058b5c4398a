//! Decides what a trial with a service proves, from the ledger's counts, the broker's own counts and the group's
//! progress.
//!
//! A *gap* is a reason why our observations prove nothing. Any gap prevents a pass. A gap that `explains_missing` also
//! keeps the service from being blamed for missing messages.

use std::time::Duration;

use queuebench_model::{Arrivals, Doubt, Fact, Latency, Trial, Watched};
use queuebench_queue::service::Gap;

use super::Seen;
use crate::client::service::UnderWay;
use crate::clock::{self, Nanos};
use crate::description::service::ServiceConfig;
use crate::plan::Shard;
use crate::profile::Profile;

impl Seen {
    /// Adds the service's figures to `trial`, with the reason if it is not verified, and the time that it needed to catch up.
    pub(in crate::trial) fn add_to(
        mut self,
        trial: &mut Trial,
        config: &ServiceConfig,
        under_way: &UnderWay,
        profile: &Profile,
    ) {
        for (phase, earliest) in trial.phases.iter_mut().zip(&self.earliest) {
            phase.watched = Some(Watched {
                earliest_us: Latency::from_nanoseconds(earliest),
                hides_work: self.hides_work,
            });
        }
        self.gaps.extend(self.gap_of_unidentified_dead_letters(trial, config));
        // A result proves its message done, whatever else the broker did.
        let has_all_results = config.results.is_some() && trial.delivery.lost + trial.not_received == 0;
        self.gaps.retain(|gap| !(gap.explains_missing && has_all_results));
        // The first gap is the one that the user is told, so those that explain missing messages come first.
        self.gaps.sort_by_key(|gap| !gap.explains_missing);
        self.figures.has_gap = !self.gaps.is_empty();
        self.figures.may_be_done |= self.gaps.iter().any(|gap| gap.explains_missing);
        // This judges the trial anew, which the checks below rely on. The completed figures are stored again at the
        // end.
        trial.take_service(self.figures.clone());
        // Only a trial that waited until the drain deadline can tell a late result from one that the service will never
        // give.
        let has_waited = matches!(trial.doubt, Some(Doubt::Unsettled(_)));
        self.figures.may_be_done |= trial.lacks_messages() && !has_waited && self.not_passed() == 0;
        if trial.delivery.acknowledged > 0
            && let Some(cause) = self.why_not_verified(trial, has_waited, profile, under_way.ids.shard)
        {
            trial.add_fact(Fact::Unproven(cause));
        }
        // If the last messages in a row have no result, the service has stopped, and has no time to catch up.
        let mut has_stopped = false;
        if trial.delivery.lost > 0
            && let Some(results) = &mut self.figures.results
        {
            results.missing_at_end = under_way.missing_at_end();
            has_stopped = results.missing_at_end > 0;
        }
        if let Some(load) = under_way.load()
            && !has_stopped
            && self.figures.shows_progress()
        {
            self.add_catch_up(trial, [*load.start(), *load.end()], config.timeout.0);
        }
        trial.take_service(self.figures);
    }

    /// A dead letter of unknown origin may be one of our messages, even one that has had its result. Only those that the missing
    /// results account for leave no doubt.
    fn gap_of_unidentified_dead_letters(&self, trial: &Trial, config: &ServiceConfig) -> Option<Gap> {
        let Arrivals { name, ours, unidentified, .. } = self.figures.dead_letters.as_ref()?;
        let without_result =
            if config.results.is_some() { trial.delivery.lost + trial.not_received } else { 0 };
        if *unidentified <= without_result.saturating_sub(*ours) {
            return None;
        }
        let letters = if *unidentified == 1 {
            "1 dead letter".to_owned()
        } else {
            format!("{unidentified} dead letters")
        };
        let cause = if self.only_counts_dead_letters {
            format!(
                "the queue `{name}` got {letters}, and queuebench cannot read whose they are; give --dead-letters its exchange"
            )
        } else {
            format!(
                "`{name}` got {letters} without an id of the run, but they may still come from it; put {{{{id}}}} in a field that the service keeps in its dead letters"
            )
        };
        Some(Gap { cause, explains_missing: false })
    }

    /// How many of our messages the group had not passed at the end.
    fn not_passed(&self) -> u64 {
        self.figures.group.as_ref().map_or(0, |group| group.not_passed)
    }

    /// Returns the reason why the trial does not prove the service done with every message; `None` if nothing is open.
    /// `has_waited` says whether the trial waited until the drain deadline.
    fn why_not_verified(
        &self,
        trial: &Trial,
        has_waited: bool,
        profile: &Profile,
        shard: Shard,
    ) -> Option<String> {
        if let Some(gap) = self.gaps.first() {
            return Some(gap.cause.clone());
        }
        let of_shard = if shard.of > 1 { format!(" of shard {}", shard.index) } else { String::new() };
        let all = format!("{} messages{of_shard}", trial.delivery.acknowledged);
        let when = if has_waited {
            format!("{} after the load", profile.drain_deadline)
        } else {
            "when the trial ended".to_owned()
        };
        let advice = if has_waited { " (--drain-deadline waits longer)" } else { "" };
        let not_passed = self.not_passed();
        if trial.lacks_messages() && (!self.figures.may_be_done || not_passed == 0) {
            Some(format!("it was not done with {} of {all} {when}{advice}", trial.not_received))
        } else if not_passed > 0 {
            let is_answered = self.figures.results.is_some() && trial.delivery.lost == 0;
            let results = if is_answered { "all results came, but " } else { "" };
            Some(format!("{results}its group had not passed {not_passed} of {all} {when}{advice}"))
        } else if self.figures.dead_letters.is_some() && trial.doubt.is_some() {
            Some(format!("it was done only {when}, too late to wait for its dead letters{advice}"))
        } else {
            None
        }
    }

    /// Notes how long after the load the service was done. If it was still at work when the trial ended, estimates that
    /// time from its pace so far. `start` and `end` are the first and the last due time of the load.
    fn add_catch_up(&mut self, trial: &Trial, [start, end]: [Nanos; 2], timeout: Duration) {
        if self.done == 0 {
            return;
        }
        let last_done_s = clock::seconds(self.last_done.saturating_sub(end));
        let is_at_work = self.ended.saturating_sub(self.last_done) < 2 * clock::nanos(timeout);
        if !trial.lacks_messages() && self.not_passed() == 0 {
            self.figures.catch_up_s = Some(last_done_s);
        } else if is_at_work {
            #[expect(clippy::cast_precision_loss, reason = "counts of messages")]
            let left_per_done = trial.not_received as f64 / self.done as f64;
            let worked_s = clock::seconds(self.last_done.saturating_sub(start));
            let estimate_s = last_done_s + left_per_done * worked_s;
            // If the estimate has already passed, the service has lost its pace, and no estimate is given.
            if estimate_s > clock::seconds(self.ended.saturating_sub(end)) {
                self.figures.estimated_catch_up_s = Some(estimate_s);
            }
        }
    }
}
