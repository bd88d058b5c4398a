//! Removals and stops in the moment before a health probe could notice a death.

use std::path::Path;

use futures_util::future::join_all;
use queuebench_simulation::simulate;
use queuebench_waiting::until;

use crate::cluster_nodes::processes::{Process, agree, leader_among};

/// Nodes that probe each other only once.
async fn form_without_probes(directory: &Path, count: usize) -> Vec<Process> {
    let mut nodes: Vec<_> = (1..=count).map(Process::new).collect();
    let first = [nodes[0].http.clone()];
    for node in &mut nodes {
        let known = if node.number == 1 { &[][..] } else { &first };
        node.start_with(directory, known, &[("HEALTH_INTERVAL_MS", "600000")]);
    }
    agree(&nodes).await;
    // A follower probes new members within a second.
    for node in &nodes {
        until("it leads, or has probed the leader", async || {
            let Some(leader) = node.json("/consensus/leader").await else { return false };
            let probed = node.get("/health/nodes").await.unwrap_or_default();
            leader["leader_id"] == node.id() || probed.contains(&leader["leader_id"].to_string())
        })
        .await;
    }
    nodes
}

#[test]
fn after_the_leaders_death_a_live_member_stays_and_the_dead_one_can_go() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form_without_probes(directory.path(), 3).await;
        let dead = leader_among(&nodes, &[0, 1, 2]).await;
        nodes[dead].kill();
        let leader = leader_among(&nodes, &[(dead + 1) % 3, (dead + 2) % 3]).await;
        let live = 3 - dead - leader;
        assert_eq!(nodes[leader].remove(&nodes[live]).await, "409");
        until("the dead member is removed", async || nodes[leader].remove(&nodes[dead]).await == "200").await;
        agree(&nodes).await;
    });
}

#[test]
fn removals_at_the_same_moment_leave_a_majority() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form_without_probes(directory.path(), 5).await;
        let leader = leader_among(&nodes, &[0, 1, 2, 3, 4]).await;
        nodes[(leader + 1) % 5].kill();
        // Each would be safe alone. All three would leave the leader with the dead member.
        let removals = (2..5).map(|offset| nodes[leader].remove(&nodes[(leader + offset) % 5]));
        let statuses = join_all(removals).await;
        let removed = statuses.iter().filter(|status| *status == "200").count();
        assert!((1..=2).contains(&removed), "{statuses:?}");
    });
}

#[test]
fn a_leader_that_is_told_to_stop_has_a_successor_when_it_exits() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form_without_probes(directory.path(), 3).await;
        let old = leader_among(&nodes, &[0, 1, 2]).await;
        assert!(nodes[old].end().await);
        let log = std::fs::read_to_string(directory.path().join(format!("{}.log", nodes[old].id()))).unwrap();
        assert!(log.contains("handed over the leadership"), "{log}");
        assert!(nodes[(old + 1) % 3].put("key", "value").await);
    });
}
