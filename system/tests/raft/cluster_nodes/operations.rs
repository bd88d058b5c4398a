//! Seeded days of an operator: kills, restarts, removals and emptied disks. Every node keeps its first start line.
//!
//! After each step every running node must be ready exactly if it takes a write. In the end there is one cluster.

use std::path::Path;

use queuebench_simulation::simulate;
use queuebench_waiting::until;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use crate::{
    cluster_nodes::{
        processes::{Process, agree},
        storm::form,
        support::{ask_at, status_of},
    },
    common::seeds,
};

struct Nodes<'a> {
    all: Vec<Process>,
    directory: &'a Path,
    acknowledged: Vec<String>,
}

impl<'a> Nodes<'a> {
    async fn form(directory: &'a Path) -> Self {
        Self { all: form(directory, 3).await, directory, acknowledged: Vec::new() }
    }

    fn start(&mut self, node: usize) {
        let known = if node == 0 { Vec::new() } else { vec![self.all[0].http.clone()] };
        self.all[node].start(self.directory, &known);
    }

    /// Asks each running node in turn, since only the leader removes. Returns whether one did.
    async fn remove(&self, node: usize) -> bool {
        let request = json!({ "node_id": self.all[node].id() }).to_string();
        for asked in self.all.iter().filter(|asked| asked.runs()) {
            let answer = ask_at(&asked.http, "POST", "/remove-node", "", &request).await;
            if answer.is_ok_and(|(head, _)| status_of(&head) == "200") {
                return true;
            }
        }
        false
    }

    /// The manual's recipe. The other nodes run, or the lost disk might be that of a majority.
    async fn lose_disk(&mut self, node: usize, is_removed: bool) {
        self.heal().await;
        self.all[node].kill();
        if is_removed {
            self.remove(node).await;
        }
        std::fs::remove_dir_all(self.directory.join(self.all[node].id())).unwrap();
        self.start(node);
        self.heal().await;
    }

    async fn check(&mut self, step: usize) {
        for node in self.all.iter().filter(|node| node.runs()) {
            let key = format!("{step}-{}", node.id());
            until("it listens", async || node.get("/health").await.is_some()).await;
            let is_ready = until("readiness agrees with a write", async || {
                let is_ready = node.get("/ready").await.is_some();
                (is_ready == node.put(&key, "v").await).then_some(is_ready)
            });
            if is_ready.await {
                self.acknowledged.push(key);
            }
        }
    }

    /// Starts the dead nodes. All must then be voters of one cluster that has every acknowledged write.
    async fn heal(&mut self) {
        for node in 0..self.all.len() {
            if !self.all[node].runs() {
                self.start(node);
            }
        }
        agree(&self.all).await;
        for node in &self.all {
            until("readiness", async || node.get("/ready").await.is_some()).await;
            let has_two_peers =
                async || node.json("/consensus/stats").await.is_some_and(|stats| stats["num_peers"] == 2);
            until("two peers", has_two_peers).await;
            for key in &self.acknowledged {
                until(key, async || node.get(&format!("/custom-data/{key}")).await.is_some()).await;
            }
        }
    }
}

#[allow(clippy::print_stdout, reason = "a failure shows its seed and its steps")]
async fn operate(seed: u64, steps: usize) {
    let directory = tempfile::tempdir().unwrap();
    let mut random = rand_pcg::Pcg64::seed_from_u64(seed);
    let mut nodes = Nodes::form(directory.path()).await;
    for step in 0..steps {
        let node = random.random_range(0..3);
        let action = random.random_range(0..5);
        println!("seed {seed}, step {step}: action {action} on node {}", node + 1);
        match action {
            0 => nodes.lose_disk(node, random.random()).await,
            1 => {
                if nodes.remove(node).await {
                    // It stays out until it is restarted.
                    nodes.all[node].kill();
                }
            }
            _ if nodes.all[node].runs() => nodes.all[node].kill(),
            _ => nodes.start(node),
        }
        nodes.check(step).await;
    }
    nodes.heal().await;
}

#[test]
fn a_first_node_that_lost_its_disk_founds_no_second_cluster() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = Nodes::form(directory.path()).await;
        nodes.check(0).await;
        nodes.lose_disk(0, true).await;
        nodes.lose_disk(0, false).await;
    });
}

#[test]
fn a_first_node_says_that_it_waits_for_more() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut first = Process::new(1);
        first.start(directory.path(), &[]);
        let reason = "the replication factor needs 3 members, and the cluster has 1 so far";
        until("the reason", async || first.not_ready().await.is_some_and(|body| body.contains(reason))).await;
        let (_, body) = ask_at(&first.http, "GET", "/partitions/key?key=k", "", "").await.unwrap();
        assert_eq!(body, format!("no partitions available: {reason}\n"));
    });
}

#[test]
fn the_cluster_outlasts_its_operator() {
    simulate(operate(1, 8));
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_cluster_outlasts_its_operator() {
    for seed in seeds(3) {
        simulate(operate(seed, 20));
    }
}
