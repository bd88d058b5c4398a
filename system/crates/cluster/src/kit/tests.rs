//! In-process nodes on simulated time, to test leader-only operations and event delivery.

use std::{path::Path, sync::Arc, time::Duration};

use futures_util::future::join_all;
use queuebench_simulation::simulate;
use queuebench_waiting::{in_time, until};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::ClusterKit;
use crate::{
    Builder, ChangeError, CommandOutput, Event, Hooks, Options, Refusal,
    event::{NodeRejoin, RejoinKind},
};

/// Options for a node with replication factor 1 that joins through `known`.
pub(super) fn options(number: u32, directory: &Path, known: &[&ClusterKit]) -> Options {
    Options {
        raft_addr: "127.0.0.1:0".to_owned(),
        data_dir: directory.join(format!("node-{number}")),
        join_addrs: known.iter().map(|kit| kit.node().http_addr()).collect(),
        replication_factor: 1,
        ..Options::new(format!("node-{number}"), "127.0.0.1:0")
    }
}

pub(super) async fn start(number: u32, directory: &Path, known: &[&ClusterKit]) -> ClusterKit {
    ClusterKit::start(options(number, directory, known)).await.unwrap()
}

/// Whether the cluster has this many members, assigned partitions and no pending rebalance.
fn agreed(kit: &ClusterKit, members: usize) -> bool {
    kit.read(|state| {
        state.members().len() == members && state.rebalance_due().is_none() && state.assignment().is_some()
    })
}

/// Three members with a vote each.
async fn three(directory: &Path, set: impl Fn(Options) -> Options) -> Vec<ClusterKit> {
    let first = ClusterKit::start(set(options(1, directory, &[]))).await.unwrap();
    let mut nodes = vec![first];
    for number in 2..=3 {
        let next = ClusterKit::start(set(options(number, directory, &[&nodes[0]]))).await.unwrap();
        nodes.push(next);
    }
    until("three members", async || nodes.iter().all(|kit| agreed(kit, 3) && kit.0.voters().len() == 3))
        .await;
    nodes
}

/// Retries `act` on the current leader until it succeeds.
async fn by_leader(nodes: &[ClusterKit], act: impl AsyncFn(&ClusterKit) -> Result<(), ChangeError>) {
    until("the leader makes the change", async || {
        let leader = nodes.iter().find(|kit| kit.is_leader()).ok_or(ChangeError::NoLeader)?;
        act(leader).await
    })
    .await;
}

/// Forwards events to a channel.
struct EventForwarder(UnboundedSender<Event>);

impl Hooks for EventForwarder {
    fn event(&self, event: &Event) {
        self.0.send(event.clone()).unwrap_or_default();
    }
}

/// Starts a node and returns its events.
async fn start_with_events(options: &Options) -> (ClusterKit, UnboundedReceiver<Event>) {
    let (sender, events) = unbounded_channel();
    let kit = Builder::from(options.clone()).hooks(Arc::new(EventForwarder(sender))).start().await.unwrap();
    (kit, events)
}

/// The next event from the log. Skips health changes, which can arrive at any time.
async fn next(events: &mut UnboundedReceiver<Event>) -> Event {
    loop {
        let event = in_time("an event arrives", events.recv()).await.unwrap();
        if !matches!(event, Event::HealthChange(_)) {
            return event;
        }
    }
}

async fn next_rejoin(events: &mut UnboundedReceiver<Event>) -> NodeRejoin {
    loop {
        if let Event::NodeRejoin(rejoin) = next(events).await {
            return rejoin;
        }
    }
}

#[test]
fn the_leader_changes_voters_and_every_node_serves_leases_and_locks() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path(), |options| options).await;
        let leader = nodes.iter().find(|kit| kit.is_leader()).unwrap();
        let follower = nodes.iter().find(|kit| kit.node_id() != leader.node_id()).unwrap();

        until("the leader has asked everybody", async || {
            let watched = leader.watched();
            watched.len() == 2 && watched.iter().all(|seen| seen.healthy && seen.last_seen.is_some())
        })
        .await;

        let ttl = Duration::from_secs(60);
        let CommandOutput::Lease { expires_at: granted } = follower.grant_lease("l", "o", ttl).await.unwrap()
        else {
            panic!("no lease")
        };
        let token = follower.acquire_lock("lock", "l").await.unwrap();
        let CommandOutput::Lease { expires_at: kept } = leader.keep_lease("l").await.unwrap() else {
            panic!("no lease")
        };
        assert!(kept > granted);
        follower.release_lock("lock", "l").await.unwrap();
        let again = follower.release_lock("lock", "l").await;
        assert_eq!(again, Err(ChangeError::Refused(Refusal::LockNotHeld("lock".to_owned()))));
        leader.grant_lease("m", "p", ttl).await.unwrap();
        assert!(leader.acquire_lock("lock", "m").await.unwrap() > token);

        let hurried = leader.with_timeout(Duration::ZERO).set_custom_data("k", "v").await;
        assert_eq!(hurried, Err(ChangeError::Late), "nothing is begun in no time");
        follower.with_timeout(Duration::from_secs(9)).set_custom_data("k", "w").await.unwrap();

        // The same machine under another host name, which the leader must use from now on.
        let elsewhere = follower.raft_addr().replace("127.0.0.1", "localhost");
        by_leader(&nodes, async |kit| kit.add_voter(follower.node_id(), &elsewhere).await).await;
        let raft_id = follower.0.raft.identity().node();
        until("its new address", async || {
            let members = leader.0.raft.status().members;
            members
                .iter()
                .any(|member| member.node == raft_id && member.voter && member.url.ends_with(&elsewhere))
        })
        .await;
        leader.set_custom_data("k", "x").await.unwrap();
        until("the value there", async || follower.custom_data("k").is_ok_and(|value| value == "x")).await;
        let statistics = leader.consensus_stats();
        assert!(statistics.last_log_term > 0 && statistics.last_log_term <= statistics.term);

        by_leader(&nodes, async |kit| kit.remove_server(follower.node_id()).await).await;
        until("two members", async || {
            nodes.iter().all(|kit| kit.node_id() == follower.node_id() || agreed(kit, 2))
        })
        .await;
        until("its vote is gone", async || !leader.0.voters().contains(&raft_id)).await;
        for kit in &nodes {
            kit.stop().await;
        }
    });
}

#[test]
fn a_member_behind_the_purged_log_gets_a_snapshot_and_an_event() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let often = |options| Options { snapshot_entries: 100, ..options };
        let mut nodes = three(directory.path(), often).await;
        let follower = nodes.iter().rposition(|kit| !kit.is_leader()).unwrap();
        let away = nodes.remove(follower);
        let number = u32::try_from(follower).unwrap() + 1;
        away.stop().await;
        let last = away.0.raft.status().last_log_index.unwrap();
        drop(away);
        for _ in 0..6 {
            let writes = (0..50).map(async |number| {
                nodes[0].set_custom_data(&format!("key-{number}"), "x").await.unwrap();
            });
            join_all(writes).await;
        }
        let is_cut = |kit: &ClusterKit| kit.0.raft.status().purged_index.is_some_and(|purged| purged > last);
        until("the log is cut", async || nodes.iter().all(is_cut)).await;
        nodes[0].set_custom_data("last", "x").await.unwrap();
        let (again, mut events) =
            start_with_events(&often(options(number, directory.path(), &[&nodes[0]]))).await;
        let event = next(&mut events).await;
        let Event::StateReplaced(replaced) = event else { panic!("{event:?} came first") };
        assert!(replaced.from_index <= last && replaced.to_index > last, "{replaced:?}");
        let returned = next_rejoin(&mut events).await;
        assert_eq!((&returned.node.id, returned.kind), (again.node_id(), RejoinKind::Restarted));
        again.catch_up().await.unwrap();
        assert_eq!(again.custom_data("last").unwrap(), "x");
        nodes.push(again);
        for kit in &nodes {
            kit.stop().await;
        }
    });
}

#[test]
fn a_member_rejoins_after_a_restart_with_another_cluster_name() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let first = start(1, directory.path(), &[]).await;
        until("a cluster of one", async || agreed(&first, 1)).await;
        first.stop().await;
        drop(first);
        let renamed = Options { cluster_name: "renamed".to_owned(), ..options(1, directory.path(), &[]) };
        let (again, mut events) = start_with_events(&renamed).await;
        let returned = next_rejoin(&mut events).await;
        assert_eq!(returned.kind, RejoinKind::Restarted);
        again.stop().await;
    });
}

#[test]
fn a_replacement_node_does_not_get_its_predecessors_events() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let first = start(1, directory.path(), &[]).await;
        until("a cluster of one", async || agreed(&first, 1)).await;
        let old = start(2, directory.path(), &[&first]).await;
        until("two members", async || agreed(&first, 2)).await;
        old.leave().await.unwrap();
        until("one member", async || agreed(&first, 1)).await;
        let elsewhere = directory.path().join("new");
        let (new, mut events) = start_with_events(&options(2, &elsewhere, &[&first])).await;
        until("two members again", async || agreed(&new, 2)).await;
        let event = next(&mut events).await;
        let Event::NodeRejoin(NodeRejoin { node, kind, .. }) = event else { panic!("{event:?}") };
        assert_eq!((&node.id, kind), (new.node_id(), RejoinKind::Returned));
        new.stop().await;
        first.stop().await;
    });
}

#[test]
fn the_election_timeout_is_checked_and_reaches_raft() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let start = |millis| {
            let builder = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0");
            builder.data_dir(directory.path()).election_timeout(Duration::from_millis(millis)).start()
        };
        let error = start(3).await.unwrap_err().to_string();
        assert!(error.contains("(ELECTION_MS) is 3ms: want 300ms to 60s"), "{error}");
        let kit = start(3_000).await.unwrap();
        assert_eq!(kit.0.raft.write_timeout(), Duration::from_secs(5 + 2 * 3));
        assert_eq!(kit.scaled(Duration::from_secs(2)), Duration::from_secs(12));
        kit.stop().await;
    });
}
