//! What somebody's service did in a trial, as its broker showed it.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use super::Trial;
use crate::Phase;

mod shards;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceFigures {
    /// `None` unless its messages were HTTP requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpFigures>,
    /// `None` unless its group was watched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupFigures>,
    /// `None` unless its results were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<ResultFigures>,
    /// The stages that the user named.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<Arrivals>,
    /// `None` unless they were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Arrivals>,
    /// From the end of the load until it was done with the last message; `None` unless the trial saw that.
    pub catch_up_s: Option<f64>,
    /// If the trial ended first, the same time at the pace that it had. `None` also if it stood still.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimated_catch_up_s: Option<f64>,
    /// Whether the broker's own counts differ from what the trial saw. The trial's `not_verified` has the cause.
    #[serde(skip_serializing_if = "Not::not")]
    pub has_gap: bool,
    /// Whether the messages that the trial did not see done may be done all the same. They are no backlog then.
    #[serde(skip_serializing_if = "Not::not")]
    pub may_be_done: bool,
}

/// What became of a service's HTTP requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HttpFigures {
    /// `HTTP/1.1` or `HTTP/2`.
    pub protocol: String,
    /// The number of responses with each status.
    pub statuses: BTreeMap<String, u64>,
    /// The requests without a whole response within the timeout.
    pub timed_out: u64,
    /// The requests whose connection could not be opened, or broke.
    pub disconnected: u64,
    /// The accepted requests whose response had no id at `id_from`.
    pub without_id: u64,
    /// How often a request was sent again, because HTTP/2 proved that the server had not processed it.
    pub repeats: u64,
    /// The requests at the trial's end that got the status 401, because the token had expired.
    pub after_expiry: u64,
}

impl Trial {
    /// The requests that a service refused because our token had expired.
    pub fn refused_after_expiry(&self) -> u64 {
        self.service.as_ref().and_then(|service| service.http.as_ref()).map_or(0, |http| http.after_expiry)
    }
}

impl HttpFigures {
    /// Adds those of another shard or trial.
    #[must_use]
    pub fn merged(mut self, other: Self) -> Self {
        for (status, count) in other.statuses {
            *self.statuses.entry(status).or_default() += count;
        }
        self.timed_out += other.timed_out;
        self.disconnected += other.disconnected;
        self.without_id += other.without_id;
        self.repeats += other.repeats;
        self.after_expiry += other.after_expiry;
        self
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupFigures {
    /// As the broker counts it: on the input and its stages, and with the messages of others.
    pub largest_lag: u64,
    /// The lag before the first message.
    pub earlier_backlog: u64,
    /// Whether the broker did not always tell the lag. Both figures above are lower bounds then.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_lag_unknown: bool,
    /// The messages that others added meanwhile; `None` if the broker does not tell.
    pub of_others: Option<u64>,
    /// In place of that, if the broker counts those and its own redeliveries as one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub further_deliveries: Option<u64>,
    /// Whether it had no member for some seconds while messages waited.
    pub had_no_member: bool,
    /// The longest time in which messages waited and it passed none.
    pub longest_standstill_s: f64,
    /// The longest time that one of its steps covered; `None` unless it moved in steps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_step_s: Option<f64>,
    /// The acknowledged messages that it had not passed when the trial ended.
    pub not_passed: u64,
    /// Like `orders-2`. They had a lag and stood still at the end, although others moved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub still_partitions: Vec<String>,
    /// How many times the broker handed it a message. Only trials of several shards have it, and only if the broker tells.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unfollowed: Vec<Unfollowed>,
}

/// A destination that grew and may have got our messages. The user has not said whether it does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unfollowed {
    pub name: String,
    /// What would follow it, like `--then orders-retry@billing-retry`.
    pub flag: String,
}

impl Unfollowed {
    pub fn takes_dead_letters(&self) -> bool {
        self.flag.starts_with("--dead-letters ")
    }
}

/// What arrived in a further stage, or among the dead letters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Arrivals {
    pub name: String,
    /// The trial's messages. In a stage each visit counts. The ledger has dead letters as `lost`.
    pub ours: u64,
    pub of_others: u64,
    /// Those that do not show whose they are.
    pub unidentified: u64,
    /// Whether it is a stage that we could not read to its end. The counts say nothing then.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_unread: bool,
}

impl Arrivals {
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Whether we could not tell which of our messages went there, or how often.
    pub fn hides_ours(&self) -> bool {
        self.is_unread || self.ours == 0 && self.unidentified > 0
    }
}

/// The ledger has the missing results as `lost`, and the repeated ones as `duplicated`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ResultFigures {
    pub timeout_s: f64,
    /// The results that took longer than that.
    pub late: u64,
    /// The last messages in a row that have none, if the service stopped giving results. Otherwise 0.
    pub missing_at_end: u64,
    /// Those that belong to none of the trial's messages.
    pub of_others: u64,
    /// The broker's own copies of the trial's messages, which are no results.
    pub copies: u64,
    /// The messages without a result that had one which failed `expect`.
    pub unexpected: u64,
    /// The fields of the last such result of one of them, with their types and sizes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unexpected_fields: Option<String>,
    /// The places of `expect` at which that result has another value.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmet_places: Vec<String>,
    /// Without `expect`, the fields of a result that looks like most others, with their types and sizes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub typical_fields: Option<String>,
    /// Only in records up to 0.1.9: the unexpected result itself, without its credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unexpected_example: Option<String>,
    /// Only in records up to 0.1.9: the typical result itself, without its credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub typical_example: Option<String>,
    /// The other ones that had some results, but fewer than `results_per_message`.
    pub incomplete: u64,
    /// The messages that had several differing results, where the user did not say which one counts.
    pub differing: u64,
    /// Whether that was most of them.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_ambiguous: bool,
}

impl ServiceFigures {
    /// Whether the trial could tell which messages were done, and so when the service had caught up.
    pub fn shows_progress(&self) -> bool {
        !self.has_gap
            && !self.may_be_done
            && !self.results.as_ref().is_some_and(|results| results.is_ambiguous)
            && self.open_ends().is_empty()
    }

    /// Where a message may still wait, or have failed, after the group has passed it. Results settle that question.
    pub fn open_ends(&self) -> &[Unfollowed] {
        self.group.as_ref().filter(|_| self.results.is_none()).map_or(&[], |group| &group.unfollowed)
    }
}

impl ResultFigures {
    /// Whether a message that is not done had results.
    pub fn has_uncounted(&self) -> bool {
        self.unexpected + self.incomplete > 0
    }
}

impl GroupFigures {
    /// A shorter standstill may be the time between two commits, which Kafka's consumers make every 5 s by default.
    pub const STANDSTILL_S: f64 = 7.0;
}

impl Trial {
    /// Whether the subject is a service whose results were read.
    pub fn has_results(&self) -> bool {
        self.service.as_ref().is_some_and(|service| service.results.is_some())
    }

    pub fn dead_letters_of_service(&self) -> Option<&Arrivals> {
        self.service.as_ref()?.dead_letters.as_ref()
    }

    /// Whether the trial sees which messages of a service fail.
    pub fn sees_failures(&self) -> bool {
        self.has_results() || self.dead_letters_of_service().is_some()
    }

    /// Whether a service may still have been at work when the trial ended, or the trial has missed a part of that work.
    pub fn may_fail_unseen(&self) -> bool {
        self.service.as_ref().is_some_and(|service| !service.shows_progress())
            || self.phases.iter().any(|phase| phase.watched.is_some_and(|watched| watched.hides_work))
    }

    /// Whether it has lost messages, and a service has dead-lettered them all.
    pub fn lost_only_dead_letters(&self) -> bool {
        self.dead_letters_of_service()
            .is_some_and(|letters| letters.ours > 0 && letters.ours >= self.delivery.lost)
    }

    /// The messages of a phase that a service has not finished. One that turned up among the dead letters after it counted
    /// as done has a latency. Nobody knows its phase then, so it counts in each.
    pub fn missing_in(&self, phase: &Phase) -> u64 {
        let without_latency = |phase: &Phase| phase.acknowledged().saturating_sub(phase.end_to_end_us.count);
        let taken_back = match self.dead_letters_of_service() {
            Some(letters) => self
                .delivery
                .lost
                .saturating_sub(self.phases.iter().map(without_latency).sum())
                .min(letters.ours),
            None => 0,
        };
        (without_latency(phase) + taken_back).min(phase.acknowledged())
    }

    /// Whether a latency ends at a message's first result, although a later one may be the true end.
    pub fn has_ambiguous_results(&self) -> bool {
        let results = self.service.as_ref().and_then(|service| service.results.as_ref());
        results.is_some_and(|results| results.is_ambiguous)
    }
}
