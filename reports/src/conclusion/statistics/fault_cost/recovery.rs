//! Finds when new messages were served as before a fault.

use queuebench_model::{FaultCost, RecoveryDoubt, Trial, caught_up_at_s, had_backlog};

use super::{BRIEF_S, Bin, CALM_S, Effect, LASTING_S, Period, lasting_or_longest, length};

/// The load has risen if a second has so many standard deviations more messages than random arrivals gave before.
const RISE_DEVIATIONS: f64 = 3.0;

impl Effect<'_> {
    pub(super) fn judge_recovery(&self, trial: &Trial, cost: &mut FaultCost, had_calm_time: bool) {
        let end_s = self.trouble_end_s(trial, cost);
        let load_after_s = self.load.bins.last().map_or(0.0, |bin| bin.last_s) - end_s;
        if !had_calm_time {
            cost.recovery_doubt = Some(RecoveryDoubt::NoCalmTime);
        } else if self.has_own_backlog(trial, cost, end_s) {
            cost.recovery_doubt = Some(RecoveryDoubt::OwnBacklog);
        } else if load_after_s >= LASTING_S {
            cost.recovered_at_s = Some(end_s);
        } else if load_after_s > cost.resolution_s.max(BRIEF_S) {
            cost.recovery_doubt = Some(RecoveryDoubt::TooLittleLoad);
        }
    }

    fn trouble_end_s(&self, trial: &Trial, cost: &FaultCost) -> f64 {
        let start_s = self.episode.start_s;
        let mut troubles = self.troubles.clone();
        // A few late messages when a member rejoins do not make the whole fault a time of trouble.
        let hit_load_s = cost.hit.total() as f64 * self.load.spacing_s(self.episode);
        if hit_load_s.max(cost.outage_s()) < LASTING_S {
            troubles.retain(|[from_s, _]| *from_s < start_s + CALM_S);
        }
        let mut end_s = start_s + cost.outage_s();
        end_s = lasting_or_longest(troubles).last().map_or(end_s, |[_, to_s]| to_s.max(end_s));
        // Short outages count if they last together.
        let (short, mut counted): (Vec<Period>, Vec<Period>) =
            cost.outages_s.iter().partition(|gap| length(gap) < LASTING_S);
        if short.iter().map(length).sum::<f64>() >= LASTING_S {
            counted.extend(short);
        }
        let Some(back_s) = counted.iter().map(|[_, to_s]| *to_s).reduce(f64::max) else { return end_s };
        // Long work hides a long wait below the delay threshold. The backlog shows it.
        let caught_up_s =
            caught_up_at_s(trial, back_s - BRIEF_S).filter(|_| cost.delayed_after_s > LASTING_S);
        end_s.max(back_s).max(caught_up_s.unwrap_or(0.0))
    }

    /// Whether the load itself may be the reason for waits that outlast the outage.
    fn has_own_backlog(&self, trial: &Trial, cost: &FaultCost, end_s: f64) -> bool {
        let start_s = self.episode.start_s;
        let outlasts_outage = end_s > start_s + cost.outage_s() + CALM_S;
        if had_backlog(trial, start_s - LASTING_S..start_s) {
            // If that backlog passed for calm, the delay threshold hides it.
            return outlasts_outage || cost.delayed_after_s > LASTING_S;
        }
        // If a higher load could be carried, no message waits longer than the outage lasted.
        let has_waited_longer = cost.longest_delay_s > Some(cost.outage_s() + cost.delayed_after_s);
        outlasts_outage && has_waited_longer && self.has_load_risen(end_s)
    }

    /// Whether some second of the trouble had clearly more messages than any second of the calm time.
    fn has_load_risen(&self, end_s: f64) -> bool {
        let calm = busiest_second(self.load.due_within(self.usual.calm));
        let during = busiest_second(self.load.due_within([self.usual.calm[1], end_s]));
        during > calm + RISE_DEVIATIONS * calm.sqrt()
    }
}

/// The most messages that became due within one second.
fn busiest_second(bins: &[Bin<'_>]) -> f64 {
    let mut oldest = 0;
    let mut sent = 0;
    let mut most = 0;
    for bin in bins {
        sent += bin.counts.sent;
        while bins[oldest].first_s <= bin.first_s - 1.0 {
            sent -= bins[oldest].counts.sent;
            oldest += 1;
        }
        most = sent.max(most);
    }
    most as f64
}
