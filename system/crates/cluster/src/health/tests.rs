use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{FailureDetector, HealthSettings, OBSERVERS, Observations, VerdictInput, status, targets};
use crate::{event::ClusterStatus, fixtures::id, name::NodeId};

const SETTINGS: HealthSettings = HealthSettings {
    interval: Duration::from_secs(5),
    timeout: Duration::from_secs(2),
    failure_threshold: 3,
};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The leader is node 1; everybody has been a member from the start.
struct Case {
    detector: FailureDetector,
    members: BTreeMap<NodeId, Duration>,
    mine: Observations,
    has_quorum: bool,
}

impl Case {
    fn with_members(members: usize) -> Self {
        let members = (1..=members).map(|number| (id(number), secs(0))).collect();
        let detector = FailureDetector::new(SETTINGS, secs(0));
        Self { detector, members, mine: Observations::default(), has_quorum: true }
    }

    fn failed(mut self, node: usize, times: u32) -> Self {
        (0..times).for_each(|_| self.mine.record(&id(node), false, secs(90)));
        self
    }

    fn reported(mut self, observer: usize, node: usize, failures: u32, at: u64) -> Self {
        let mut seen = Observations::default();
        if failures == 0 {
            seen.record(&id(node), true, secs(at));
        }
        (0..failures).for_each(|_| seen.record(&id(node), false, secs(at)));
        self.detector.record_report(seen.report(&id(observer), 0), secs(at));
        self
    }

    fn input(&self) -> VerdictInput<'_> {
        VerdictInput {
            me: self.members.get_key_value(&id(1)).unwrap().0,
            members: &self.members,
            observations: &self.mine,
            has_quorum: self.has_quorum,
            now: secs(100),
        }
    }

    fn verdict(&self) -> Option<NodeId> {
        self.detector.verdict(&self.input())
    }
}

#[test]
fn two_observers_at_the_failure_threshold_remove_a_member() {
    assert_eq!(Case::with_members(3).failed(2, 3).reported(3, 2, 3, 99).verdict(), Some(id(2)));
    assert_eq!(Case::with_members(3).failed(2, 2).reported(3, 2, 3, 99).verdict(), None);
    assert_eq!(Case::with_members(3).failed(2, 3).reported(3, 2, 2, 99).verdict(), None);
}

#[test]
fn one_broken_link_removes_no_member() {
    assert_eq!(Case::with_members(3).failed(2, 99).verdict(), None, "nobody else said anything");
    assert_eq!(Case::with_members(3).failed(2, 99).reported(3, 2, 0, 99).verdict(), None, "another hears it");
    let split = Case::with_members(5).failed(2, 99).reported(3, 2, 9, 99).reported(4, 2, 0, 99);
    assert_eq!(split.verdict(), None, "one who hears it outweighs all who do not");
    assert_eq!(Case::with_members(3).reported(3, 2, 99, 99).verdict(), None, "the leader hears it");
}

#[test]
fn stale_reports_are_ignored() {
    assert_eq!(Case::with_members(3).failed(2, 3).reported(3, 2, 3, 87).verdict(), None);
    assert_eq!(Case::with_members(3).failed(2, 3).reported(3, 2, 3, 88).verdict(), Some(id(2)));
    let outdated_veto = Case::with_members(4).failed(2, 3).reported(3, 2, 3, 99).reported(4, 2, 0, 10);
    assert_eq!(outdated_veto.verdict(), Some(id(2)));
}

#[test]
fn reports_from_non_members_and_from_the_suspect_are_ignored() {
    assert_eq!(Case::with_members(3).failed(2, 3).reported(9, 2, 3, 99).verdict(), None);
    assert_eq!(Case::with_members(3).failed(2, 3).reported(2, 2, 3, 99).verdict(), None);
}

#[test]
fn a_removal_must_leave_a_majority() {
    assert_eq!(Case::with_members(2).failed(2, 9).verdict(), None);
    let three_of_five = Case::with_members(5)
        .failed(2, 3)
        .failed(3, 3)
        .failed(4, 3)
        .reported(5, 2, 3, 99)
        .reported(5, 3, 3, 99);
    assert_eq!(three_of_five.verdict(), None);
    let two_of_five = Case::with_members(5).failed(2, 3).failed(3, 3).reported(5, 2, 3, 99);
    assert_eq!(two_of_five.verdict(), Some(id(2)));
    let mut cut_off = Case::with_members(3).failed(2, 3).reported(3, 2, 3, 99);
    cut_off.has_quorum = false;
    assert_eq!(cut_off.verdict(), None);
}

#[test]
fn a_new_leader_and_a_new_member_get_a_grace_period() {
    let mut case = Case::with_members(4).failed(2, 3).reported(3, 2, 3, 99);
    case.members.insert(id(2), secs(86));
    assert_eq!(case.verdict(), None);
    case.members.insert(id(2), secs(85));
    assert_eq!(case.verdict(), Some(id(2)));
    case.detector.since = secs(86);
    assert_eq!(case.verdict(), None);
}

#[test]
fn a_new_leader_skips_the_grace_period_once_all_have_reported() {
    let mut case = Case::with_members(5).failed(2, 3).failed(5, 3).reported(3, 2, 3, 99);
    case.detector.since = secs(86);
    assert_eq!(case.verdict(), None, "node 4 may have heard from it");
    let mut case = case.reported(4, 3, 0, 99);
    assert_eq!(case.verdict(), None, "node 4 has not asked it yet");
    case = case.reported(4, 2, 1, 99);
    assert_eq!(case.verdict(), Some(id(2)), "node 5 is silent too, and not waited for");
    case.detector.since = secs(90);
    assert_eq!(case.verdict(), None, "what the leader saw is from before it led");
}

#[test]
fn an_answer_clears_a_member() {
    let mut case = Case::with_members(3).failed(2, 9).reported(3, 2, 9, 99);
    case.mine.record(&id(2), true, secs(99));
    assert_eq!(case.verdict(), None);
    assert_eq!(case.detector.suspects(&case.input()), BTreeSet::new());
    case.mine.record(&id(2), false, secs(99));
    assert_eq!(case.detector.suspects(&case.input()), [id(2)].into());
}

#[test]
fn failed_probes_of_a_leader_still_count_after_a_leader_change() {
    let watched: BTreeSet<_> = [id(2)].into();
    let mut seen = Observations::default();
    // Nodes 3 and 4 led one after the other, and 9 is no member any more.
    for number in [2, 3, 4, 9] {
        seen.record(&id(number), true, secs(1));
    }
    let is_member = |node: &NodeId| *node != id(9);
    assert_eq!(seen.due(&watched), BTreeSet::from([2, 3, 4, 9].map(id)));
    seen.record(&id(3), false, secs(6));
    seen.record(&id(9), false, secs(6));
    seen.retain(&watched, is_member);
    assert_eq!(seen.due(&watched), BTreeSet::from([2, 3].map(id)));
    seen.record(&id(3), true, secs(11));
    seen.retain(&watched, is_member);
    assert_eq!(seen.due(&watched), watched);
}

#[test]
fn every_member_has_a_few_observers() {
    for size in [1, 2, 3, 4, 5, 40] {
        let members: Vec<_> = (0..size).map(id).collect();
        let mut watched = BTreeMap::<NodeId, usize>::new();
        for me in &members {
            let mine = targets(me, members.iter());
            assert!(!mine.contains(me));
            assert_eq!(mine, targets(me, members.iter().rev()), "whatever the order");
            mine.into_iter().for_each(|target| *watched.entry(target).or_default() += 1);
        }
        for node in &members {
            assert_eq!(watched.get(node).copied().unwrap_or(0), OBSERVERS.min(size - 1), "{node} of {size}");
        }
    }
}

#[test]
fn health_is_critical_without_a_majority_or_leader() {
    assert_eq!(status(3, 0, true), ClusterStatus::Healthy);
    assert_eq!(status(3, 1, true), ClusterStatus::Degraded);
    assert_eq!(status(3, 2, true), ClusterStatus::Critical);
    assert_eq!(status(4, 2, true), ClusterStatus::Critical);
    assert_eq!(status(3, 0, false), ClusterStatus::Critical);
}
