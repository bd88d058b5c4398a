//! Who does not answer, decided from what several members saw.
//!
//! A member is asked by a few others ([`targets`]: [`OBSERVERS`] each, chosen by hash, so that the number of
//! questions grows with the cluster and not with its square) and by the leader; everybody asks the leader itself,
//! and whomever it cannot reach ([`Judge::suspects`]). The leader proposes a removal only when it has failed
//! to reach a member as often as the threshold, at least one other has too, and nobody has heard from it:
//! one broken link removes nobody. It never decides without a quorum, about a member that has only just
//! joined, or so that too few are left to decide anything.
//!
//! Members go on counting while the leader changes. What a new leader has counted itself may be out of date,
//! and those who would contradict may not have told it yet: it waits for as long as a death takes to be
//! noticed, unless everybody who answers it has asked the silent member and told it.
//!
//! Nothing here looks at a clock: times are durations since the process started, passed in. Memory is
//! bounded by members × members.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{event::ClusterStatus, name::NodeId, placement::key_hash};

/// How many members besides the leader watch each member.
pub const OBSERVERS: usize = 3;

/// How members are watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthSettings {
    /// Between two questions to the same member.
    pub interval: Duration,
    /// For one answer.
    pub timeout: Duration,
    /// How many questions in a row must go unanswered.
    pub failure_threshold: u32,
}

impl Default for HealthSettings {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5), timeout: Duration::from_secs(2), failure_threshold: 3 }
    }
}

impl HealthSettings {
    /// The same with the default for whatever is zero.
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

    /// How long a silent member stays undecided, at most, once everybody asks it.
    #[must_use]
    pub fn detection(&self) -> Duration {
        self.interval * self.failure_threshold + self.timeout
    }

    /// How long what an observer said counts.
    #[must_use]
    pub fn freshness(&self) -> Duration {
        self.interval * 2 + self.timeout
    }
}

/// Whom a member watches: the [`OBSERVERS`] that follow it when all stand in a circle ordered by the hash of
/// their ids, whatever the order of `members`. So everybody is watched by as many.
#[must_use]
pub fn targets<'a>(me: &NodeId, members: impl Iterator<Item = &'a NodeId>) -> BTreeSet<NodeId> {
    let mut circle: Vec<_> = members.map(|node| (key_hash(node.as_str().as_bytes()), node)).collect();
    circle.sort_unstable();
    let Some(mine) = circle.iter().position(|(_, node)| *node == me) else { return BTreeSet::new() };
    let others = OBSERVERS.min(circle.len() - 1);
    (1..=others).map(|step| circle[(mine + step) % circle.len()].1.clone()).collect()
}

/// What an observer knows of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Seen {
    /// Questions in a row that went unanswered.
    pub failures: u32,
    /// When it last answered.
    pub answered_at: Option<Duration>,
    /// When it was last asked.
    pub asked_at: Option<Duration>,
}

/// What an observer tells the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Who saw it.
    pub observer: NodeId,
    /// Which machine that is, by its Raft id: another one may have taken its name. 0 if it does not say.
    #[serde(default)]
    pub raft_id: u64,
    /// Questions in a row that went unanswered, for each member asked lately.
    pub failures: BTreeMap<NodeId, u32>,
}

/// What one member has seen of others.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    seen: BTreeMap<NodeId, Seen>,
    /// Which start of each member is known, and since when.
    starts: BTreeMap<NodeId, (Option<u64>, Duration)>,
}

impl Observations {
    /// Notes whether a member answered.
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

    /// The members to probe now: the watched ones, and those probed last time. A leader that has died is not
    /// watched any more as soon as another one leads; its silence is noticed all the same.
    #[must_use]
    pub fn due(&self, watched: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.seen.keys().chain(watched).cloned().collect()
    }

    /// Forgets nodes that are no members, or not watched any more; of the latter only those that answer.
    pub fn retain(&mut self, watched: &BTreeSet<NodeId>, is_member: impl Fn(&NodeId) -> bool) {
        self.seen.retain(|node, seen| is_member(node) && (watched.contains(node) || seen.failures > 0));
    }

    /// Since when the present start of each listed member is known. What was seen of an earlier one is forgotten,
    /// and so is what the judge heard.
    pub fn members<'a>(
        &mut self,
        listed: impl Iterator<Item = (&'a NodeId, Option<u64>)>,
        mut judge: Option<&mut Judge>,
        now: Duration,
    ) -> BTreeMap<NodeId, Duration> {
        let before = std::mem::take(&mut self.starts);
        for (node, start) in listed {
            let since = match before.get(node) {
                Some((known, since)) if *known == start => *since,
                Some(_) => {
                    self.seen.remove(node);
                    judge.iter_mut().for_each(|judge| judge.forget(node));
                    now
                }
                None => now,
            };
            self.starts.insert(node.clone(), (start, since));
        }
        self.starts.iter().map(|(node, (_, since))| (node.clone(), *since)).collect()
    }

    /// How many members were listed last.
    #[must_use]
    pub fn listed(&self) -> usize {
        self.starts.len()
    }

    /// What is known of one member.
    #[must_use]
    pub fn get(&self, node: &NodeId) -> Seen {
        self.seen.get(node).copied().unwrap_or_default()
    }

    /// Everybody watched, and what is known of them.
    pub fn iter(&self) -> impl Iterator<Item = (&NodeId, Seen)> {
        self.seen.iter().map(|(node, seen)| (node, *seen))
    }

    /// What to tell the leader.
    #[must_use]
    pub fn report(&self, observer: &NodeId, raft_id: u64) -> Report {
        let failures = self.seen.iter().map(|(node, seen)| (node.clone(), seen.failures)).collect();
        Report { observer: observer.clone(), raft_id, failures }
    }
}

/// What the leader has to look at when it decides.
#[derive(Clone, Debug)]
pub struct Scene<'a> {
    /// The leader itself.
    pub me: &'a NodeId,
    /// All members, and when this leader first knew of their present start.
    pub members: &'a BTreeMap<NodeId, Duration>,
    /// What the leader has seen itself.
    pub observations: &'a Observations,
    /// Whether a majority has confirmed its leadership lately.
    pub has_quorum: bool,
    /// Now.
    pub now: Duration,
}

/// The leader's memory of what others told it; a new leader begins with none.
#[derive(Clone, Debug)]
pub struct Judge {
    settings: HealthSettings,
    since: Duration,
    reports: BTreeMap<NodeId, (Duration, Report)>,
}

impl Judge {
    /// A judge that begins to lead now.
    #[must_use]
    pub fn new(settings: HealthSettings, now: Duration) -> Self {
        Self { settings, since: now, reports: BTreeMap::new() }
    }

    /// Takes what a member saw; only its last word counts.
    pub fn hear(&mut self, report: Report, now: Duration) {
        self.reports.insert(report.observer.clone(), (now, report));
    }

    /// Forgets what was said by and about a member, as after its restart or removal.
    pub fn forget(&mut self, node: &NodeId) {
        self.reports.remove(node);
        for (_, report) in self.reports.values_mut() {
            report.failures.remove(node);
        }
    }

    /// Whom the leader cannot reach: everybody should ask them now.
    #[must_use]
    pub fn suspects(&self, scene: &Scene<'_>) -> BTreeSet<NodeId> {
        let failing = |node: &&NodeId| *node != scene.me && scene.observations.get(node).failures > 0;
        scene.members.keys().filter(failing).cloned().collect()
    }

    /// Who is to be removed: at most one at a time, so that each decision sees what became of the last.
    #[must_use]
    pub fn verdict(&self, scene: &Scene<'_>) -> Option<NodeId> {
        let threshold = self.settings.failure_threshold;
        let grace = self.settings.interval * threshold;
        if !scene.has_quorum {
            return None;
        }
        let is_new = scene.now.saturating_sub(self.since) < grace;
        let failing = |node: &NodeId| node != scene.me && scene.observations.get(node).failures >= threshold;
        let total = scene.members.len();
        let answering = scene.members.keys().filter(|node| !failing(node)).count();
        if answering <= total / 2 {
            return None;
        }
        let settled = |node: &NodeId| {
            scene.members.get(node).is_some_and(|since| scene.now.saturating_sub(*since) >= grace)
        };
        let condemned = |node: &&NodeId| {
            failing(node)
                && settled(node)
                && self.confirmed(node, scene)
                && (!is_new || self.unanimous(node, scene, failing))
        };
        scene.members.keys().find(condemned).cloned()
    }

    /// This leader has asked the member since it began to lead, and so has everybody who answers and told it.
    fn unanimous(&self, node: &NodeId, scene: &Scene<'_>, failing: impl Fn(&NodeId) -> bool) -> bool {
        let told = |other: &NodeId| {
            self.reports.get(other).is_some_and(|(_, report)| report.failures.contains_key(node))
        };
        let others = scene.members.keys().filter(|other| *other != node && *other != scene.me);
        scene.observations.get(node).asked_at.is_some_and(|at| at > self.since)
            && others.filter(|other| !failing(other)).all(told)
    }

    /// Somebody else has failed as often, and nobody has heard from it.
    fn confirmed(&self, node: &NodeId, scene: &Scene<'_>) -> bool {
        let fresh = self.reports.values().filter(|(at, report)| {
            report.observer != *node
                && report.observer != *scene.me
                && scene.members.contains_key(&report.observer)
                && scene.now.saturating_sub(*at) <= self.settings.freshness()
        });
        let said: Vec<u32> = fresh.filter_map(|(_, report)| report.failures.get(node).copied()).collect();
        let heard = said.contains(&0);
        !heard && said.iter().any(|failures| *failures >= self.settings.failure_threshold)
    }
}

/// What so many silent members make of a cluster; without a leader in reach it is critical.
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
