//! The keys `pacing_slack` and `pacing_slack_above`: how long a message may wait for others so that one wake-up sends them all,
//! and above which rate it does.

use std::time::Duration;

use queuebench_messages::clock::{self, Pacing};
use queuebench_messages::units::{Rate, Span};
use queuebench_model::PacingFacts;

use super::Profile;

pub(super) const SLACK_MAX: Duration = Duration::from_millis(10);

/// By default a group has more than so many messages. Smaller ones add more latency than they save. Decision 6 has the
/// measurements.
const GROUP_MIN: u32 = 5;

/// How long a message may wait for others, and at which rates.
struct Slack {
    wait: Duration,
    /// The rate above which messages wait. `None` if that follows from `wait`.
    above: Option<Rate>,
}

impl Profile {
    /// Lets one of several workloads use the default slack from its part of the usual rate on, if all together send more
    /// than that rate. Their wake-ups cost the same cores. A workload with few messages still waits for none.
    pub fn share_pacing_slack(&mut self, all_per_s: f64) {
        let is_default = self.pacing_slack.is_none() && self.pacing_slack_above.is_none();
        if is_default
            && let Some(above) = self.slack().above
            && all_per_s > above.get() * f64::from(self.shards)
        {
            self.pacing_slack_above =
                Some(Rate::per_second(above.get() / f64::from(self.workloads_at_once())));
        }
    }

    /// Returns how long a message of an open phase may wait after its due time, so that one wake-up sends several. The
    /// wait counts in its latency. The default depends on what a wake-up costs on this machine, which the first call
    /// measures.
    pub fn pacing_slack(&self) -> Duration {
        self.slack().wait
    }

    /// Returns the slack that the profile sets, or else the default for this machine.
    fn slack(&self) -> Slack {
        if let Some(Span(wait)) = self.pacing_slack {
            return Slack { wait, above: self.pacing_slack_above };
        }
        if self.pacing == Pacing::Spin {
            // A pacer that spins never sleeps, so it has no wake-ups to save.
            return Slack { wait: Duration::ZERO, above: None };
        }
        let per_s = groups_pay_above_per_s(clock::wake_up_cost());
        Slack {
            // At that rate, `GROUP_MIN` messages become due within this time.
            wait: Duration::from_secs(GROUP_MIN.into()) / per_s,
            above: Some(self.pacing_slack_above.unwrap_or(Rate::per_second(per_s.into()))),
        }
    }

    /// Describes how this process paces open phases: whether it spins, its slack, and the rate above which the slack
    /// applies.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is positive, and the cast saturates"
    )]
    pub fn pacing_facts(&self) -> PacingFacts {
        let slack = self.slack();
        let above_per_s = slack.above.map(|rate| rate.get().ceil() as u64);
        PacingFacts::new(self.pacing == Pacing::Spin, slack.wait, above_per_s)
    }

    /// Writes the slack that this process would use into the profile. Each shard would otherwise measure a default of
    /// its own.
    pub fn fix_pacing_slack(&mut self) {
        let slack = self.slack();
        self.pacing_slack = Some(Span(slack.wait));
        self.pacing_slack_above = slack.above;
    }

    /// Adopts the slack of an `earlier` run, so that both runs pace alike. Does nothing if the profile sets its own
    /// slack, if only one of the two runs spins, or if the earlier slack is more than a profile allows.
    pub fn take_pacing_slack(&mut self, earlier: PacingFacts) {
        let is_default = self.pacing_slack.is_none() && self.pacing_slack_above.is_none();
        let paces_alike = earlier.spins() == (self.pacing == Pacing::Spin);
        if !is_default || !paces_alike || earlier.slack() > SLACK_MAX {
            return;
        }
        self.pacing_slack = Some(Span(earlier.slack()));
        // A profile cannot have a rate that is zero or infinite.
        let above_per_s = earlier.waits_above_per_s();
        if earlier.above_per_s().is_some() && above_per_s.is_normal() {
            self.pacing_slack_above = Some(Rate::per_second(above_per_s));
        }
    }

    /// Copies the keys `pacing`, `pacing_slack` and `pacing_slack_above`.
    pub fn pace_like(&mut self, other: &Self) {
        self.pacing = other.pacing;
        self.pacing_slack = other.pacing_slack;
        self.pacing_slack_above = other.pacing_slack_above;
    }
}

/// Returns the rate, in messages per second, above which it pays to send several messages for each wake-up of the
/// pacer. `wake_up` is the cost of one wake-up on this machine.
///
/// That is about the rate at which our wake-ups alone take a tenth of a core, since each also wakes the server and a
/// consumer. The steps are wide, so that one machine gets the same slack in every run.
fn groups_pay_above_per_s(wake_up: Duration) -> u32 {
    match wake_up.as_micros() {
        ..1 => 100_000,
        1..3 => 50_000,
        3..15 => 20_000,
        15.. => 10_000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profile(keys: &str) -> Profile {
        let text = format!(
            "name = 'p'\n{keys}\nworkload.payload = '1KiB'\n[[phase]]\nname = 'a'\nmodel = 'open'\nrate = '1/s'\nduration = '1s'"
        );
        Profile::parse(&text, "p").unwrap()
    }

    #[test]
    fn a_dearer_wake_up_is_shared_from_a_lower_rate_on() {
        let rates =
            [500, 2_000, 6_000, 10_000, 40_000].map(|ns| groups_pay_above_per_s(Duration::from_nanos(ns)));
        assert_eq!(rates, [100_000, 50_000, 20_000, 20_000, 10_000]);
    }

    #[test]
    fn fixing_the_default_changes_nothing_and_a_given_slack_applies_from_two_messages_on() {
        let mut fixed = profile("");
        fixed.fix_pacing_slack();
        let passed_on = Profile::parse(&toml::to_string(&fixed).unwrap(), "p").unwrap();
        assert_eq!(passed_on.pacing_facts(), profile("").pacing_facts());
        assert_eq!(profile("pacing_slack = '250us'").pacing_facts().waits_above_per_s(), 8e3);
    }

    #[test]
    fn the_slack_of_a_baseline_replaces_only_the_default() {
        let slack = Duration::from_micros(300);
        for earlier in [PacingFacts::new(false, slack, None), PacingFacts::new(false, slack, Some(777))] {
            for (keys, is_taken) in [("", true), ("pacing_slack = '1ms'", false), ("pacing = 'spin'", false)]
            {
                let mut later = profile(keys);
                later.take_pacing_slack(earlier);
                assert_eq!(later.pacing_facts() == earlier, is_taken, "{keys}");
                assert_eq!(later == profile(keys), !is_taken, "{keys}");
            }
        }
    }
}
