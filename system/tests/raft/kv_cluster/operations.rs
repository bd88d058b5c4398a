//! Seeded days of an operator: kills, restarts, removals, new members and emptied disks.
//!
//! After each step every running member must be ready, and take writes, exactly if a majority runs.

use std::time::Duration;

use http::{Method, StatusCode};
use queuebench_simulation::simulate;
use queuebench_waiting::until;
use rand::{RngExt as _, SeedableRng as _, seq::IndexedRandom as _};
use serde_json::json;

use crate::{
    common::seeds,
    kv_cluster::cluster::{Cluster, assert_error, body},
};

/// The store, and what the operator knows about it.
struct Store {
    cluster: Cluster,
    running: Vec<usize>,
    dead: Vec<usize>,
    acknowledged: Vec<String>,
}

impl Store {
    async fn start() -> Self {
        let cluster = Cluster::start(3, &[]).await;
        Self { cluster, running: vec![0, 1, 2], dead: Vec::new(), acknowledged: Vec::new() }
    }

    fn has_majority(&self) -> bool {
        self.running.len() > self.dead.len()
    }

    fn kill(&mut self, member: usize) {
        self.cluster.kill(member);
        self.running.retain(|other| *other != member);
        self.dead.push(member);
    }

    fn restart(&mut self, member: usize) {
        self.cluster.spawn(member);
        self.dead.retain(|other| *other != member);
        self.running.push(member);
    }

    /// Repeats a change that is refused only for the moment: a slow member looks silent.
    async fn change(&self, method: Method, path: &str, request: String) {
        until("the change is made", async || {
            let answer = self.cluster.write_at(&self.running, method.clone(), path, request.clone()).await;
            // An attempt that timed out may have removed the member.
            [StatusCode::OK, StatusCode::NOT_FOUND].contains(&answer.status).then_some(())
        })
        .await;
    }

    /// Asks for a removal, which must be refused if it would take the majority.
    async fn remove(&mut self, member: usize) {
        let path = format!("/raft/members/{}", self.cluster.members[member].name);
        let runs = self.running.contains(&member);
        if runs && self.running.len() - 1 <= self.dead.len() {
            let refused = self.cluster.write_at(&self.running, Method::DELETE, &path, "").await;
            let code = if self.dead.is_empty() { "invalid_change" } else { "member_unreachable" };
            assert_error(&refused, StatusCode::CONFLICT, code);
            for dead in &self.dead {
                let message = body(&refused)["message"].to_string();
                assert!(message.contains(&self.cluster.members[*dead].name), "{message}");
            }
            return;
        }
        self.change(Method::DELETE, &path, String::new()).await;
        if runs {
            self.kill(member);
        }
        self.dead.retain(|other| *other != member);
    }

    async fn add(&mut self) {
        let name = format!("kv{}", self.cluster.members.len() + 1);
        let new = self.cluster.start_joiner(&name).await;
        let request = json!({ "id": name, "url": self.cluster.members[new].url }).to_string();
        self.change(Method::POST, "/raft/members", request).await;
        self.running.push(new);
    }

    /// A dead member starts as usual on an empty disk, and is then replaced as the manual says.
    async fn lose_disk(&mut self, member: usize) {
        std::fs::remove_dir_all(self.cluster.data_dir(member)).unwrap();
        self.cluster.spawn(member);
        self.cluster.until_status(member, "/readyz", StatusCode::SERVICE_UNAVAILABLE).await;
        self.cluster.kill(member);
        self.remove(member).await;
        self.add().await;
    }

    async fn takes_a_write(&self, member: usize, path: &str) -> bool {
        let url = self.cluster.url(member, path);
        let forward = [("x-kv-forward", "1")];
        let put = self.cluster.client.send(Method::PUT, &url, &forward, "v".into(), Duration::from_secs(1));
        put.await.is_ok_and(|answer| answer.status == StatusCode::OK)
    }

    async fn check(&mut self, step: usize) {
        for member in self.running.clone() {
            let path = format!("/kv/{step}-{member}");
            if self.has_majority() {
                self.cluster.until_status(member, "/readyz", StatusCode::OK).await;
                until("a write", async || self.takes_a_write(member, &path).await).await;
                self.acknowledged.push(path);
            } else {
                self.cluster.until_status(member, "/healthz", StatusCode::OK).await;
                let ready = self.cluster.get(member, "/readyz").await;
                assert!(!ready.is_ok_and(|ready| ready.status == StatusCode::OK), "ready without a majority");
                assert!(!self.takes_a_write(member, &path).await);
            }
        }
    }
}

async fn operate(seed: u64, steps: usize) {
    let mut random = rand_pcg::Pcg64::seed_from_u64(seed);
    let mut store = Store::start().await;
    store.check(0).await;
    for step in 1..=steps {
        eprintln!("seed {seed}, step {step}: {:?} run, {:?} are dead", store.running, store.dead);
        let running = store.running.choose(&mut random).copied();
        let dead = store.dead.choose(&mut random).copied();
        let can_change = store.has_majority();
        match (random.random_range(0..6), running, dead) {
            (0, _, Some(member)) if can_change => store.lose_disk(member).await,
            (1, _, Some(member)) if can_change => store.remove(member).await,
            (2, Some(member), _) if can_change => store.remove(member).await,
            (3, ..) if can_change && store.running.len() + store.dead.len() < 5 => store.add().await,
            (4, Some(member), _) | (_, Some(member), None) => store.kill(member),
            (_, _, Some(member)) => store.restart(member),
            (_, None, None) => unreachable!("the last member is never removed"),
        }
        store.check(step).await;
    }
    for member in store.dead.clone() {
        store.restart(member);
    }
    store.check(steps + 1).await;
    store.cluster.wait_for_equal_state().await;
    for path in &store.acknowledged {
        store.cluster.until_status(store.running[0], path, StatusCode::OK).await;
    }
}

#[test]
fn a_removal_that_would_take_the_majority_is_refused() {
    simulate(async {
        let mut store = Store::start().await;
        store.check(0).await;
        let leader = store.cluster.leader().await;
        until("the leader in the log", async || store.cluster.log_of(leader).contains("a leader is elected"))
            .await;
        // The removal follows the death at once, before any timeout has noticed it.
        store.kill((leader + 1) % 3);
        store.remove((leader + 2) % 3).await;
        store.check(1).await;
    });
}

#[test]
fn the_store_outlasts_its_operator() {
    simulate(operate(1, 12));
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_store_outlasts_its_operator() {
    for seed in seeds(4) {
        simulate(operate(seed, 30));
    }
}
