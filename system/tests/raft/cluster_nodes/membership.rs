//! Members that die, come back, are replaced and leave; locks; nothing acknowledged is lost.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use queuebench_cluster::{
    ChangeError, ClusterKit, Hooks, Refusal,
    event::{
        ClusterStatus, NodeLeave, NodeRejoin, PartitionChange, Rebalance, RebalanceComplete, RejoinKind,
    },
};
use queuebench_simulation::simulate;
use queuebench_waiting::until;
use tokio::time::Instant;

use crate::cluster_nodes::support::{HEALTH, agreed, get, start, start_again, stop_all, three};

/// The events that a node's hooks received, in order.
struct Recorder(mpsc::Sender<String>);

impl Recorder {
    fn new() -> (Arc<Self>, mpsc::Receiver<String>) {
        let (sender, events) = mpsc::channel();
        (Arc::new(Self(sender)), events)
    }

    /// Records a running node's events from now on.
    fn attach(kit: &ClusterKit) -> mpsc::Receiver<String> {
        let (recorder, events) = Self::new();
        kit.add_hooks(recorder);
        events
    }

    fn record(&self, what: String) {
        let _ = self.0.send(what);
    }
}

impl Hooks for Recorder {
    fn node_rejoin(&self, rejoin: &NodeRejoin) {
        self.record(format!("rejoin {} {:?}", rejoin.node.id, rejoin.kind));
    }
    fn node_leave(&self, leave: &NodeLeave) {
        self.record(format!("leave {} {:?}", leave.node.id, leave.reason));
    }
    fn rebalance_start(&self, _: &Rebalance) {
        self.record("start".to_owned());
    }
    fn partition_change(&self, _: &PartitionChange) {
        self.record("change".to_owned());
    }
    fn rebalance_complete(&self, _: &RebalanceComplete) {
        self.record("complete".to_owned());
    }
}

/// Drains the events received so far, without repeated lines.
fn drain(events: &mpsc::Receiver<String>) -> Vec<String> {
    let mut lines: Vec<_> = events.try_iter().collect();
    lines.dedup();
    lines
}

#[test]
fn a_dead_member_is_removed_soon_after_its_last_probe() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = Vec::from(three(directory.path()).await);
        let gone = nodes.remove(nodes.iter().position(|kit| !kit.is_leader()).unwrap());
        let died = Instant::now();
        gone.stop().await;
        drop(gone);
        until("the dead one removed", async || nodes.iter().all(|kit| agreed(kit, 2))).await;
        let took = died.elapsed();
        let allowed = HEALTH.detection() + HEALTH.interval * 2 + Duration::from_secs(1);
        assert!(took < allowed, "agreement took {took:?}, allowed are {allowed:?}");
    });
}

#[test]
fn a_dead_member_is_removed_and_returns_with_its_old_directory() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = Vec::from(three(directory.path()).await);
        for number in 0..50 {
            nodes[number % 3].set_custom_data(&format!("key-{number}"), format!("{number}")).await.unwrap();
        }
        let dead = nodes.iter().position(|kit| !kit.is_leader()).unwrap();
        let number = u32::try_from(dead).unwrap() + 1;
        let gone = nodes.remove(dead);
        let living: Vec<_> = nodes.iter().collect();
        let recorders: Vec<_> = nodes.iter().map(Recorder::attach).collect();
        gone.stop().await;
        drop(gone);
        until("the dead one removed", async || living.iter().all(|kit| agreed(kit, 2))).await;
        living[0].set_custom_data("while-away", "x").await.unwrap();
        let (own, own_events) = Recorder::new();
        let back = start_again(number, directory.path(), living[0], own).await;
        let rejoined = format!("rejoin node-{number} {:?}", RejoinKind::Returned);
        until("the dead one back", async || agreed(&back, 3) && living.iter().all(|kit| agreed(kit, 3)))
            .await;
        for number in 0..50 {
            assert_eq!(back.custom_data(&format!("key-{number}")).unwrap(), format!("{number}"));
        }
        assert_eq!(back.custom_data("while-away").unwrap(), "x");
        for events in &recorders {
            let mut all = Vec::new();
            until("hooks delivered", async || {
                all.extend(drain(events));
                all.dedup();
                all.iter().filter(|line| *line == "complete").count() == 2
            })
            .await;
            let left = format!("leave node-{number} HealthCheckFailure");
            assert_eq!(all, [&left, "start", "change", "complete", &rejoined, "start", "change", "complete"]);
        }
        // The returning node gets its own rejoin event too, before its partition changes.
        let mut own = Vec::new();
        until("its own hooks delivered", async || {
            own.extend(drain(&own_events));
            own.dedup();
            own.ends_with(&[rejoined.as_str(), "start", "change", "complete"].map(str::to_owned))
        })
        .await;
        back.stop().await;
        stop_all(living).await;
    });
}

#[test]
fn a_dead_member_of_three_keeps_its_vote_until_an_administrator_takes_it() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = Vec::from(three(directory.path()).await);
        let first = nodes.iter().position(|kit| !kit.is_leader()).unwrap();
        nodes.remove(first).stop().await;
        until("the first one removed", async || nodes.iter().all(|kit| agreed(kit, 2))).await;
        let second = nodes.remove(nodes.iter().position(|kit| !kit.is_leader()).unwrap());
        second.stop().await;

        let number = u32::try_from(first).unwrap() + 1;
        let back = start_again(number, directory.path(), &nodes[0], Recorder::new().0).await;
        until("a write with two of three", async || back.set_custom_data("key", "x").await.is_ok()).await;
        let is_replaced = |kit: &ClusterKit| {
            agreed(kit, 2) && kit.snapshot().nodes().iter().all(|node| node.id != *second.node_id())
        };
        until("the first one in, and the second one out", async || is_replaced(&back)).await;
        assert_eq!(back.consensus_stats().num_peers, 2);

        until("the vote taken", async || back.remove_node(second.node_id()).await.is_ok()).await;
        until("two voters", async || back.consensus_stats().num_peers == 1).await;
        back.stop().await;
        nodes[0].stop().await;
    });
}

#[test]
fn a_new_machine_takes_over_an_old_name() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        nodes[0].set_custom_data("kept", "x").await.unwrap();
        let old = nodes.iter().position(|kit| !kit.is_leader()).unwrap();
        let number = u32::try_from(old).unwrap() + 1;
        let living: Vec<_> =
            nodes.iter().enumerate().filter(|(at, _)| *at != old).map(|(_, kit)| kit).collect();
        nodes[old].stop().await;
        let elsewhere = tempfile::tempdir().unwrap();
        let new = start(number, elsewhere.path(), &[living[1]]).await;
        // While it replays the log, it also shows the three members from before that write.
        until("the earlier write", async || new.custom_data("kept").is_ok_and(|value| value == "x")).await;
        until("the new one in", async || agreed(&new, 3) && living.iter().all(|kit| agreed(kit, 3))).await;
        // Its vote counts in place of the old one: the cluster goes on without another.
        until("the old vote is no longer counted", async || {
            get(living[0], "/consensus/stats").await["num_peers"] == 2
        })
        .await;
        let other = living.iter().position(|kit| !kit.is_leader());
        if let Some(other) = other {
            living[other].stop().await;
        }
        new.set_custom_data("after", "y").await.unwrap();
        new.stop().await;
        stop_all(living).await;
    });
}

/// Two machines under one name, both alive: the one started later keeps it.
async fn take_over(of_leader: bool) {
    let directory = tempfile::tempdir().unwrap();
    let nodes = three(directory.path()).await;
    let at = nodes.iter().position(|kit| kit.is_leader() == of_leader).unwrap();
    let number = u32::try_from(at).unwrap() + 1;
    let mut living = Vec::from(nodes);
    let old = living.remove(at);
    let events = Recorder::attach(&living[0]);
    let elsewhere = tempfile::tempdir().unwrap();
    let new = start(number, elsewhere.path(), &[&living[1]]).await;
    let is_out = |kit: &ClusterKit| !kit.readiness().ready && !kit.health_check().healthy;
    until("the old one out", async || is_out(&old)).await;
    until("the new one in", async || agreed(&new, 3) && living.iter().all(|kit| agreed(kit, 3))).await;
    until("the old vote gone", async || get(&living[0], "/consensus/stats").await["num_peers"] == 2).await;
    let rejoins = events.try_iter().filter(|line| line.starts_with("rejoin")).count();
    assert_eq!(rejoins, 1, "they do not take the name from one another");
    until("the new one is ready, with another leader", async || is_out(&old) && new.readiness().ready).await;
    // Started again, the old one is the later start.
    old.stop().await;
    drop(old);
    let old = start_again(number, directory.path(), &living[0], Recorder::new().0).await;
    until("the new one out", async || is_out(&new)).await;
    until("the old one in", async || agreed(&old, 3) && old.readiness().ready).await;
    stop_all(living.iter().chain([&old, &new])).await;
}

#[test]
fn a_follower_whose_name_was_taken_stays_out() {
    simulate(take_over(false));
}

#[test]
fn a_leader_whose_name_was_taken_stays_out() {
    simulate(take_over(true));
}

#[test]
fn a_member_that_leaves_is_not_missed() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let events = [&nodes[0], &nodes[1]].map(Recorder::attach);
        nodes[2].leave().await.unwrap();
        until("two members", async || nodes[..2].iter().all(|kit| agreed(kit, 2))).await;
        for events in &events {
            until("its reason delivered", async || {
                events.try_iter().any(|line| line == "leave node-3 GracefulShutdown")
            })
            .await;
        }
        let refused = nodes[0].remove_node(&"node-9".parse().unwrap()).await;
        assert_eq!(refused, Err(ChangeError::Refused(Refusal::UnknownNode("node-9".parse().unwrap()))));
        nodes[1].set_custom_data("k", "v").await.unwrap();
        let removed = usize::from(nodes[0].is_leader());
        let stays = &nodes[1 - removed];
        let events = &events[1 - removed];
        let removed = &nodes[removed];
        // Refused as long as the vote of the one that left counts.
        until("it is removed", async || stays.remove_node(removed.node_id()).await.is_ok()).await;
        let expected = format!("leave {} RemovedByAdmin", removed.node_id());
        until("its reason delivered", async || events.try_iter().any(|line| line == expected)).await;
        stop_all(&nodes[..2]).await;
    });
}

#[test]
fn a_node_that_is_left_alone_tells_its_hooks_that_it_is_critical() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let [witness, second, third] = three(directory.path()).await;
        let (sender, events) = mpsc::channel();

        witness.on_cluster_health_change(move |change| {
            let _ = sender.send(change.status);
        });
        // Stop both at once, or the remaining two would remove the first.
        tokio::join!(second.stop(), third.stop());
        drop((second, third));
        until("the others are missed", async || {
            events.try_iter().any(|status| status == ClusterStatus::Critical)
        })
        .await;
        let back = start_again(2, directory.path(), &witness, Recorder::new().0).await;
        until("a majority is back", async || {
            events.try_iter().any(|status| status != ClusterStatus::Critical)
        })
        .await;
        stop_all(&[back, witness]).await;
    });
}

#[test]
fn locks_are_fenced_across_nodes() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let ttl = Duration::from_secs(30);
        nodes[0].grant_lease("a", "alice", ttl).await.unwrap();
        nodes[1].grant_lease("b", "bob", ttl).await.unwrap();
        let first = nodes[1].acquire_lock("the-lock", "a").await.unwrap();
        let held = nodes[2].acquire_lock("the-lock", "b").await.unwrap_err();
        assert_eq!(held.to_string(), "lock `the-lock` is held by `alice`");
        nodes[2].revoke_lease("a").await.unwrap();
        let second = nodes[0].acquire_lock("the-lock", "b").await.unwrap();
        assert!(second > first);
        nodes[0].grant_lease("short", "carol", Duration::from_millis(300)).await.unwrap();
        until("the lease has ended", async || {
            nodes.iter().all(|kit| kit.read(|state| state.leases().lease("short").is_none()))
        })
        .await;
        stop_all(&nodes).await;
    });
}
