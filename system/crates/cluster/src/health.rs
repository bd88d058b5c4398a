//! Failure detection, based on the probes of several members.
//!
//! The leader and a few other members probe each member ([`targets`]: [`OBSERVERS`] each, chosen by hash, so the number
//! of probes grows linearly with the cluster). All members also probe the leader and every member that the leader
//! cannot reach ([`FailureDetector::suspects`]). The leader proposes a removal only when it and at least one other
//! observer have reached the failure threshold, and no observer has reached the member. One broken link therefore
//! removes no member. The leader never decides without a quorum, never removes a member that has just joined, and never
//! leaves too few members for a quorum.
//!
//! Members keep their failure counts across leader changes. A new leader's own counts may be stale, and contradicting
//! reports may not have arrived yet. It therefore waits one detection period, unless every responsive member has
//! already probed the suspect and reported.
//!
//! This module reads no clock: callers pass in times as durations since the process started. Memory is bounded by
//! members × members.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{event::ClusterStatus, name::NodeId, placement::key_hash};

/// How many members besides the leader watch each member.
pub const OBSERVERS: usize = 3;

/// Settings of the health probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthSettings {
    /// The time between two probes of the same member.
    pub interval: Duration,
    /// The timeout of one probe.
    pub timeout: Duration,
    /// How many consecutive probes must fail.
    pub failure_threshold: u32,
}

impl Default for HealthSettings {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5), timeout: Duration::from_secs(2), failure_threshold: 3 }
    }
}

impl HealthSettings {
    /// Replaces each zero with its default.
    #[must_use]
    pub fn or_default(self) -> Self {
        let default = Self::default();
        let time = |given: Duration, default| if given.is_zero() { default } else { given };
        Self {
            interval: time(self.interval, default.interval),
            timeout: time(self.timeout, default.timeout),
            failure_threshold: if self.failure_threshold == 0 {
                default.failure_threshold
            } else {
                self.failure_threshold
            },
        }
    }

    /// The longest time to detect a failed member, once all observers probe it.
    #[must_use]
    pub fn detection(&self) -> Duration {
        self.interval * self.failure_threshold + self.timeout
    }

    /// How long an observer's report stays valid.
    #[must_use]
    pub fn freshness(&self) -> Duration {
        self.interval * 2 + self.timeout
    }
}

/// The members that `me` probes: the next [`OBSERVERS`] on a ring ordered by the hash of the ids, regardless of the
/// order of `members`. Every member thus has the same number of observers.
#[must_use]
pub fn targets<'a>(me: &NodeId, members: impl Iterator<Item = &'a NodeId>) -> BTreeSet<NodeId> {
    let mut ring: Vec<_> = members.map(|node| (key_hash(node.as_str().as_bytes()), node)).collect();
    ring.sort_unstable();
    let Some(mine) = ring.iter().position(|(_, node)| *node == me) else { return BTreeSet::new() };
    let others = OBSERVERS.min(ring.len() - 1);
    (1..=others).map(|step| ring[(mine + step) % ring.len()].1.clone()).collect()
}

/// An observer's probe results for one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ProbeHistory {
    /// Consecutive failed probes.
    pub failures: u32,
    /// When a probe last succeeded.
    pub answered_at: Option<Duration>,
    /// When the member was last probed.
    pub asked_at: Option<Duration>,
}

/// An observer's report to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The reporting member.
    pub observer: NodeId,
    /// The observer's Raft id. Another machine may have taken over its node id.
    pub raft_id: u64,
    /// Consecutive failed probes for each recently probed member.
    pub failures: BTreeMap<NodeId, u32>,
}

/// One member's probe results.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    seen: BTreeMap<NodeId, ProbeHistory>,
    /// Each member's incarnation, and when this node first saw it.
    starts: BTreeMap<NodeId, (Option<u64>, Duration)>,
}

impl Observations {
    /// Records the result of a probe.
    pub fn record(&mut self, node: &NodeId, answered: bool, now: Duration) {
        let seen = self.seen.entry(node.clone()).or_default();
        seen.asked_at = Some(now);
        if answered {
            seen.failures = 0;
            seen.answered_at = Some(now);
        } else {
            seen.failures = seen.failures.saturating_add(1);
        }
    }

    /// The members to probe now: the watched ones, and those retained from the last round. A dead leader stops being
    /// watched once a new one is elected, but its failures must still be counted.
    #[must_use]
    pub fn due(&self, watched: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.seen.keys().chain(watched).cloned().collect()
    }

    /// Forgets nodes that are not members, and responsive members that are not watched.
    pub fn retain(&mut self, watched: &BTreeSet<NodeId>, is_member: impl Fn(&NodeId) -> bool) {
        self.seen.retain(|node, seen| is_member(node) && (watched.contains(node) || seen.failures > 0));
    }

    /// Returns when this node first saw each member's current incarnation. For a restarted member, it drops the probe
    /// results and the detector's reports about the previous incarnation.
    pub fn members<'a>(
        &mut self,
        listed: impl Iterator<Item = (&'a NodeId, Option<u64>)>,
        mut detector: Option<&mut FailureDetector>,
        now: Duration,
    ) -> BTreeMap<NodeId, Duration> {
        let before = std::mem::take(&mut self.starts);
        for (node, start) in listed {
            let since = match before.get(node) {
                Some((known, since)) if *known == start => *since,
                Some(_) => {
                    self.seen.remove(node);
                    detector.iter_mut().for_each(|detector| detector.forget(node));
                    now
                }
                None => now,
            };
            self.starts.insert(node.clone(), (start, since));
        }
        self.starts.iter().map(|(node, (_, since))| (node.clone(), *since)).collect()
    }

    /// The number of members at the last update.
    #[must_use]
    pub fn listed(&self) -> usize {
        self.starts.len()
    }

    /// The probe results for one member.
    #[must_use]
    pub fn get(&self, node: &NodeId) -> ProbeHistory {
        self.seen.get(node).copied().unwrap_or_default()
    }

    /// The probe results for all probed members.
    pub fn iter(&self) -> impl Iterator<Item = (&NodeId, ProbeHistory)> {
        self.seen.iter().map(|(node, seen)| (node, *seen))
    }

    /// Builds the report for the leader.
    #[must_use]
    pub fn report(&self, observer: &NodeId, raft_id: u64) -> Report {
        let failures = self.seen.iter().map(|(node, seen)| (node.clone(), seen.failures)).collect();
        Report { observer: observer.clone(), raft_id, failures }
    }
}

/// The inputs to the leader's verdict.
#[derive(Clone, Debug)]
pub struct VerdictInput<'a> {
    /// The leader itself.
    pub me: &'a NodeId,
    /// All members, and when this leader first saw their current incarnation.
    pub members: &'a BTreeMap<NodeId, Duration>,
    /// The leader's own probe results.
    pub observations: &'a Observations,
    /// Whether a majority has confirmed its leadership lately.
    pub has_quorum: bool,
    /// The current time.
    pub now: Duration,
}

/// Collects the observers' reports on the leader and decides on removals. A new leader starts with no reports.
#[derive(Clone, Debug)]
pub struct FailureDetector {
    settings: HealthSettings,
    since: Duration,
    reports: BTreeMap<NodeId, (Duration, Report)>,
}

impl FailureDetector {
    /// Creates the detector of a leader whose term starts at `now`.
    #[must_use]
    pub fn new(settings: HealthSettings, now: Duration) -> Self {
        Self { settings, since: now, reports: BTreeMap::new() }
    }

    /// Stores a report, replacing the observer's previous one.
    pub fn record_report(&mut self, report: Report, now: Duration) {
        self.reports.insert(report.observer.clone(), (now, report));
    }

    /// Forgets the reports by and about a member, for example after its restart or removal.
    pub fn forget(&mut self, node: &NodeId) {
        self.reports.remove(node);
        for (_, report) in self.reports.values_mut() {
            report.failures.remove(node);
        }
    }

    /// The members that the leader cannot reach. All members should probe them.
    #[must_use]
    pub fn suspects(&self, input: &VerdictInput<'_>) -> BTreeSet<NodeId> {
        let failing = |node: &&NodeId| *node != input.me && input.observations.get(node).failures > 0;
        input.members.keys().filter(failing).cloned().collect()
    }

    /// The member to remove. Returns at most one, so that each decision sees the result of the previous one.
    #[must_use]
    pub fn verdict(&self, input: &VerdictInput<'_>) -> Option<NodeId> {
        let threshold = self.settings.failure_threshold;
        let grace = self.settings.interval * threshold;
        if !input.has_quorum {
            return None;
        }
        let is_new = input.now.saturating_sub(self.since) < grace;
        let failing = |node: &NodeId| node != input.me && input.observations.get(node).failures >= threshold;
        let total = input.members.len();
        let answering = input.members.keys().filter(|node| !failing(node)).count();
        if answering <= total / 2 {
            return None;
        }
        let settled = |node: &NodeId| {
            input.members.get(node).is_some_and(|since| input.now.saturating_sub(*since) >= grace)
        };
        let removable = |node: &&NodeId| {
            failing(node)
                && settled(node)
                && self.confirmed(node, input)
                && (!is_new || self.unanimous(node, input, failing))
        };
        input.members.keys().find(removable).cloned()
    }

    /// Whether this leader has probed `node` in its term, and every responsive member has reported on `node`.
    fn unanimous(&self, node: &NodeId, input: &VerdictInput<'_>, failing: impl Fn(&NodeId) -> bool) -> bool {
        let has_reported = |other: &NodeId| {
            self.reports.get(other).is_some_and(|(_, report)| report.failures.contains_key(node))
        };
        let others = input.members.keys().filter(|other| *other != node && *other != input.me);
        input.observations.get(node).asked_at.is_some_and(|at| at > self.since)
            && others.filter(|other| !failing(other)).all(has_reported)
    }

    /// Whether another observer has reached the failure threshold for `node`, and no observer has reached `node`.
    fn confirmed(&self, node: &NodeId, input: &VerdictInput<'_>) -> bool {
        let fresh = self.reports.values().filter(|(at, report)| {
            report.observer != *node
                && report.observer != *input.me
                && input.members.contains_key(&report.observer)
                && input.now.saturating_sub(*at) <= self.settings.freshness()
        });
        let counts: Vec<u32> = fresh.filter_map(|(_, report)| report.failures.get(node).copied()).collect();
        let answered = counts.contains(&0);
        !answered && counts.iter().any(|failures| *failures >= self.settings.failure_threshold)
    }
}

/// The cluster status for a number of unresponsive members. Without a reachable leader it is critical.
#[must_use]
pub fn status(total: usize, unhealthy: usize, has_leader: bool) -> ClusterStatus {
    let healthy = total.saturating_sub(unhealthy);
    if !has_leader || healthy <= total / 2 {
        ClusterStatus::Critical
    } else if unhealthy > 0 {
        ClusterStatus::Degraded
    } else {
        ClusterStatus::Healthy
    }
}

#[cfg(test)]
mod tests;
