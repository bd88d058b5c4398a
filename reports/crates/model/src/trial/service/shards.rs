//! How the figures of a service add up over shards. Each shard follows its own messages, and all see the same group and results.

use super::{Arrivals, GroupFigures, HttpFigures, ResultFigures, ServiceFigures};
use crate::trial::merge::{add_new, combine};
use crate::{Fact, Trial};

impl ServiceFigures {
    /// The `shard` has sent so many messages.
    pub(in crate::trial) fn merged(self, shard: Self, sent: u64) -> Self {
        let later = |a: Option<f64>, b: Option<f64>| Some(a?.max(b?));
        let catch_up_s = later(self.catch_up_s, shard.catch_up_s);
        let expected_s = |it: &Self| it.catch_up_s.or(it.estimated_catch_up_s);
        Self {
            catch_up_s,
            estimated_catch_up_s: later(expected_s(&self), expected_s(&shard))
                .filter(|_| catch_up_s.is_none()),
            http: combine(self.http, shard.http, HttpFigures::merged),
            has_gap: self.has_gap || shard.has_gap,
            may_be_done: self.may_be_done || shard.may_be_done,
            group: self.group.zip(shard.group).map(|(known, of_shard)| known.merged(of_shard, sent)),
            results: combine(self.results, shard.results, ResultFigures::merged),
            stages: self
                .stages
                .into_iter()
                .zip(&shard.stages)
                .map(|(known, of_shard)| known.merged(of_shard))
                .collect(),
            dead_letters: combine(self.dead_letters, shard.dead_letters, |known, of_shard| {
                known.merged(&of_shard)
            }),
        }
    }
}

impl Arrivals {
    fn merged(self, shard: &Self) -> Self {
        Self {
            name: self.name,
            ours: self.ours + shard.ours,
            of_others: self.of_others.max(shard.of_others),
            unidentified: self.unidentified.max(shard.unidentified),
            is_unread: self.is_unread || shard.is_unread,
        }
    }
}

impl GroupFigures {
    fn merged(mut self, shard: Self, sent: u64) -> Self {
        add_new(&mut self.still_partitions, shard.still_partitions);
        add_new(&mut self.unfollowed, shard.unfollowed);
        Self {
            largest_lag: self.largest_lag.max(shard.largest_lag),
            earlier_backlog: self.earlier_backlog.max(shard.earlier_backlog),
            is_lag_unknown: self.is_lag_unknown || shard.is_lag_unknown,
            // A shard takes the messages of the other shards for those of others.
            of_others: self.of_others.map(|others| others.saturating_sub(sent)),
            further_deliveries: self.further_deliveries.map(|count| count.saturating_sub(sent)),
            unfollowed: self.unfollowed,
            had_no_member: self.had_no_member || shard.had_no_member,
            longest_standstill_s: self.longest_standstill_s.max(shard.longest_standstill_s),
            longest_step_s: combine(self.longest_step_s, shard.longest_step_s, f64::max),
            not_passed: self.not_passed + shard.not_passed,
            still_partitions: self.still_partitions,
            deliveries: self.deliveries.max(shard.deliveries),
        }
    }
}

impl ResultFigures {
    fn merged(self, shard: Self) -> Self {
        Self {
            timeout_s: self.timeout_s,
            late: self.late + shard.late,
            // A filter may take all messages of one shard. A service that has stopped leaves those of every shard.
            missing_at_end: match (self.missing_at_end, shard.missing_at_end) {
                (0, _) | (_, 0) => 0,
                (known, of_shard) => known + of_shard,
            },
            of_others: self.of_others.max(shard.of_others),
            copies: self.copies + shard.copies,
            unexpected: self.unexpected + shard.unexpected,
            unmet_places: if self.unexpected_fields.is_some() {
                self.unmet_places
            } else {
                shard.unmet_places
            },
            unexpected_fields: self.unexpected_fields.or(shard.unexpected_fields),
            typical_fields: self.typical_fields.or(shard.typical_fields),
            unexpected_example: self.unexpected_example.or(shard.unexpected_example),
            typical_example: self.typical_example.or(shard.typical_example),
            incomplete: self.incomplete + shard.incomplete,
            differing: self.differing + shard.differing,
            is_ambiguous: self.is_ambiguous || shard.is_ambiguous,
        }
    }
}

impl Trial {
    /// Adds what the merged shards of a service show together. `removed` is the cause to name if the group has passed more messages
    /// than its broker handed out. No single shard can see that.
    pub fn join_shards_of_service(&mut self, removed: &str) {
        let Some(mut service) = self.service.clone() else { return };
        let acknowledged = self.delivery.acknowledged;
        let lacks_deliveries = service.group.as_ref().is_some_and(|group| {
            group.deliveries.is_some_and(|count| count < acknowledged.saturating_sub(group.not_passed))
        });
        // A result proves its message done, whatever else the broker did.
        let has_all_results = service.results.is_some() && self.delivery.lost + self.not_received == 0;
        if lacks_deliveries && !has_all_results {
            (service.has_gap, service.may_be_done) = (true, true);
            (service.catch_up_s, service.estimated_catch_up_s) = (None, None);
            self.add_fact(Fact::Unproven(removed.to_owned()));
        }
        self.take_service(service);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    /// A shard of 100 messages, beside another. Seven more came from elsewhere.
    fn shard(deliveries: u64, lost: u64, catch_up_s: f64) -> Trial {
        let group =
            GroupFigures { of_others: Some(107), deliveries: Some(deliveries), ..GroupFigures::default() };
        let results = (lost > 0).then(ResultFigures::default);
        let service = ServiceFigures {
            group: Some(group),
            results,
            catch_up_s: Some(catch_up_s),
            ..ServiceFigures::default()
        };
        let counts = serde_json::json!({
            "attempted": 100, "acknowledged": 100, "rejected": 0, "unknown": 0, "received": 100 - lost, "lost": lost,
            "duplicated": 0, "reordered": 0, "corrupted": 0, "stray": 0, "verdict": "kept",
            "promise": { "delivery": "at-least-once", "ordered_per_key": false },
        });
        let mut trial =
            Trial { service: Some(service), ..Trial::new(serde_json::from_value(counts).unwrap()) };
        trial.allow_missing_results(false);
        trial
    }

    fn merged(mut first: Trial, second: Trial) -> Trial {
        first.absorb(second);
        first.join_shards_of_service("removed");
        first
    }

    #[test]
    fn the_other_shards_are_no_others_and_the_last_one_ends_the_catching_up() {
        let trial = merged(shard(180, 0, 0.5), shard(207, 0, 2.0));
        assert_eq!(trial.not_verified, None);
        let service = trial.service.unwrap();
        assert_eq!((service.group.unwrap().of_others, service.catch_up_s), (Some(7), Some(2.0)));
    }

    #[test]
    fn messages_that_the_broker_removed_show_only_in_the_sum_and_allow_no_pass_and_no_blame() {
        for lost in [0, 25] {
            let trial = merged(shard(150, lost, 0.5), shard(150, lost, 0.5));
            assert_eq!(
                (trial.outcome(), trial.not_received),
                (Outcome::NotVerified("removed".to_owned()), 2 * lost)
            );
        }
    }

    #[test]
    fn missing_results_are_one_violation() {
        let trial = merged(shard(207, 3, 0.5), shard(207, 4, 0.5));
        assert_eq!(trial.delivery.violations, ["7 messages had no result"]);
    }
}
