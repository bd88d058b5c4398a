//! Hooks and callbacks of a running node, the exported file, and the API's behaviour on followers.

use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc},
    time::Duration,
};

use parking_lot::Mutex;
use queuebench_cluster::{
    Builder, ChangeError, ClusterKit, Event, Hooks, PartitionRole, QueryError, Refusal, event::LeaseEnd,
    hooks::StreamItem,
};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, in_time, until};
use serde_json::Value;

use crate::cluster_nodes::support::{agreed, alone, start, start_again, stop_all, three};

/// Notes the kind of every event.
struct Kinds(mpsc::Sender<&'static str>);

impl Hooks for Kinds {
    fn event(&self, event: &Event) {
        let kind = match event {
            Event::NodeJoin(_) => "join",
            Event::NodeRejoin(_) => "rejoin",
            Event::NodeLeave(_) => "leave",
            Event::RebalanceStart(_) => "start",
            Event::PartitionChange(_) => "change",
            Event::RebalanceComplete(_) => "complete",
            Event::LeaseEnd(_) => "lease",
            Event::HealthChange(_) => "health",
            Event::StateReplaced(_) => return,
        };
        let _ = self.0.send(kind);
    }
}

#[test]
fn every_hook_is_called_on_every_node() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let listen = || {
            let (sender, events) = mpsc::channel();
            (Arc::new(Kinds(sender)), events)
        };
        let events = nodes.iter().map(|kit| {
            let (hooks, events) = listen();
            kit.add_hooks(hooks);
            (events, BTreeSet::new())
        });
        let mut events: Vec<_> = events.collect();
        let fourth = start(4, directory.path(), &[&nodes[1]]).await;
        until("four members", async || nodes.iter().all(|kit| agreed(kit, 4))).await;
        // It stops, is removed, and rejoins.
        fourth.stop().await;
        drop(fourth);
        until("three members", async || nodes.iter().all(|kit| agreed(kit, 3))).await;
        let (hooks, own) = listen();
        let fourth = start_again(4, directory.path(), &nodes[2], hooks).await;
        until("four members again", async || nodes.iter().all(|kit| agreed(kit, 4))).await;
        let kinds = ["change", "complete", "health", "join", "leave", "rejoin", "start"];
        until("each kind on each node", async || {
            events.iter_mut().all(|(events, seen)| {
                seen.extend(events.try_iter());
                seen.iter().eq(&kinds)
            })
        })
        .await;
        until("its return on itself", async || own.try_iter().any(|kind| kind == "rejoin")).await;
        fourth.stop().await;
        stop_all(&nodes).await;
    });
}

#[test]
fn hooks_given_to_the_builder_miss_nothing_and_callbacks_hear_their_kind() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let (sender, events) = mpsc::channel();
        let (joined, joins) = mpsc::channel();

        let kit = Builder::from(alone(directory.path()))
            .hooks(Arc::new(Kinds(sender)))
            .on_node_join(move |join| {
                let _ = joined.send((join.node.id.to_string(), join.is_bootstrap, join.cluster_size));
            })
            .start()
            .await
            .unwrap();
        kit.wait_for_partitions(DEADLINE).await.unwrap();
        let mut stream = kit.events();
        kit.wait_for_partitions(DEADLINE).await.unwrap();
        kit.grant_lease("l", "o", Duration::from_secs(5)).await.unwrap();
        kit.revoke_lease("l").await.unwrap();
        loop {
            let Some(StreamItem::Notice(notice)) = stream.next().await else { panic!("the stream ended") };
            if matches!(notice.event, Event::LeaseEnd(_)) {
                break;
            }
        }
        let mut kinds = Vec::new();
        until("the lease's end delivered", async || {
            kinds.extend(events.try_iter());
            kinds.contains(&"lease")
        })
        .await;
        assert_eq!(kinds[0], "join", "{kinds:?}");
        assert_eq!(
            until("the callback is called", async || joins.try_recv()).await,
            ("node-1".to_owned(), true, 1)
        );
        assert!(joins.try_recv().is_err(), "a callback hears its own kind only");
        kit.stop().await;
        // The node is still held here.
        let end = async { while stream.next().await.is_some() {} };
        in_time("the stream ends with the node", end).await;
    });
}

/// Reports each ended lease, then blocks until the sender of `held` is dropped.
struct Ends {
    sender: mpsc::Sender<String>,
    held: Mutex<mpsc::Receiver<()>>,
}

impl Hooks for Ends {
    fn lease_end(&self, end: &LeaseEnd) {
        self.sender.send(end.lease.clone()).unwrap();
        let _ = self.held.lock().recv();
    }
}

type LeaseHook = (ClusterKit, mpsc::Receiver<String>, mpsc::Sender<()>);

async fn start_with_lease_hook(directory: &std::path::Path) -> LeaseHook {
    let ((sender, events), (hold, held)) = (mpsc::channel(), mpsc::channel());
    let hooks = Arc::new(Ends { sender, held: Mutex::new(held) });
    let kit = Builder::from(alone(directory)).hooks(hooks).start().await.unwrap();
    kit.wait_for_partitions(DEADLINE).await.unwrap();
    (kit, events, hold)
}

async fn end_leases(kit: &ClusterKit, leases: &[&str]) {
    for lease in leases {
        kit.grant_lease(lease, "o", DEADLINE).await.unwrap();
        kit.revoke_lease(lease).await.unwrap();
    }
}

/// Its hook blocks, which a simulation does not allow.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_loses_no_event() {
    let directory = tempfile::tempdir().unwrap();
    let (kit, events, hold) = start_with_lease_hook(directory.path()).await;
    end_leases(&kit, &["a", "b", "c"]).await;
    assert_eq!(events.recv_timeout(DEADLINE).unwrap(), "a");
    // The hook returns while the node stops.
    tokio::join!(kit.stop(), async { drop(hold) });
    assert_eq!(events.try_iter().collect::<Vec<_>>(), ["b", "c"]);
    drop(kit);

    let (kit, events, hold) = start_with_lease_hook(directory.path()).await;
    end_leases(&kit, &["d", "e", "f"]).await;
    assert_eq!(events.recv_timeout(DEADLINE).unwrap(), "d", "delivered events are not repeated");
    // The hook hangs until `hold` is dropped.
    in_time("a hook that hangs is not waited for", kit.stop()).await;
    drop((kit, hold));

    // A start that fails keeps the undelivered events for the next one.
    let mut foreign = alone(directory.path());
    foreign.node_id = "another-node".to_owned();
    assert!(Builder::from(foreign).start().await.is_err());

    let (kit, events, hold) = start_with_lease_hook(directory.path()).await;
    drop(hold);
    end_leases(&kit, &["g"]).await;
    kit.stop().await;
    assert_eq!(
        events.try_iter().collect::<Vec<_>>(),
        ["d", "e", "f", "g"],
        "starting with the event that was being delivered"
    );
}

#[test]
fn every_query_answers_alike_on_every_node() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        for kit in &nodes {
            let partition = kit.partition("user:1").unwrap();
            assert_eq!(partition.id.to_string(), "partition-0");
            let ids = |nodes: Vec<Arc<queuebench_cluster::Node>>| -> Vec<String> {
                nodes.iter().map(|node| node.id.to_string()).collect()
            };
            assert_eq!(ids(kit.nodes(&partition)), ["node-3", "node-2", "node-1"]);
            assert_eq!(ids(kit.replicas(&partition)), ["node-2", "node-1"]);
            assert_eq!(ids(kit.nodes_for_key("user:1").unwrap()), ["node-3", "node-2", "node-1"]);
            assert_eq!(ids(kit.replica_nodes("user:1").unwrap()), ["node-2", "node-1"]);
            assert_eq!(kit.primary(&partition).unwrap().id.as_str(), "node-3");
            assert_eq!(kit.primary_node("user:1").unwrap().id.as_str(), "node-3");
            let (primary, replicas) = kit.all_nodes_for_key("user:1").unwrap();
            assert_eq!((primary.id.as_str(), replicas.len()), ("node-3", 2));
            let mine = kit.node_id().as_str() == "node-3";
            assert_eq!((kit.is_primary(&partition), kit.is_replica(&partition)), (mine, !mine));
            assert_eq!(kit.is_primary_for_key("user:1"), mine);
            let role = if mine { PartitionRole::Primary } else { PartitionRole::Replica };
            assert_eq!(kit.responsibility("user:1").unwrap().role, Some(role));
            let listed: Vec<_> = kit.list_partitions().iter().map(|partition| partition.id.0).collect();
            assert_eq!(listed, (0..16).collect::<Vec<_>>());
            assert_eq!(kit.partitions_for_node(kit.node_id()).len(), 16);
            let stats = kit.partition_stats();
            assert_eq!(stats.partitions_per_node.values().copied().collect::<Vec<_>>(), [6, 6, 4]);
            assert_eq!(stats.replicas_per_node.values().copied().collect::<Vec<_>>(), [10, 10, 12]);
            assert_eq!(kit.cluster().unwrap().nodes.len(), 3);
            assert!(kit.health_check().healthy && kit.metrics().node_count == 3);
            assert_eq!(kit.wait_for_leader(Duration::from_secs(5)).await.unwrap(), kit.leader().unwrap());
        }
        let follower = nodes.iter().find(|kit| !kit.is_leader()).unwrap();
        let error = follower.add_voter(follower.node_id(), "127.0.0.1:1").await.unwrap_err();
        assert_eq!(error.to_string(), "only leader can add voters");
        let error = follower.remove_server(follower.node_id()).await.unwrap_err();
        assert_eq!(error.to_string(), "only leader can remove servers");
        let error = follower.create_partitions().await.unwrap_err();
        assert_eq!(error, ChangeError::Refused(Refusal::PartitionsExist));
        let data = serde_json::json!({"key": "a", "value": "eA=="});
        follower.propose_action("set_custom_data", &data).await.unwrap();
        let unknown = follower.propose_action("fly", &Value::Null).await.unwrap_err();
        assert!(unknown.to_string().contains("`fly`"), "{unknown}");
        for kit in &nodes {
            kit.catch_up().await.unwrap();
            assert_eq!(kit.custom_data("a").unwrap(), "x");
            assert_eq!(kit.custom_data_keys(), ["a"]);
            assert_eq!(kit.custom_data("b"), Err(QueryError::UnknownKey("b".to_owned())));
        }
        stop_all(&nodes).await;
    });
}

fn exported(kit: &ClusterKit, directory: &std::path::Path) -> Option<Value> {
    let path = directory.join(kit.node_id().as_str()).join("cluster-state.json");
    // A reader always finds a complete file.
    std::fs::read(path).ok().map(|bytes| serde_json::from_slice(&bytes).unwrap())
}

#[test]
fn the_exported_file_follows_members_partitions_and_custom_data_on_every_node() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        for number in 0..50 {
            nodes[number % 3].set_custom_data("counter", number.to_string()).await.unwrap();
        }
        for kit in &nodes {
            until("the file shows it all", async || {
                exported(kit, directory.path()).is_some_and(|file| {
                    // 49 in base64.
                    file["custom_data"]["counter"] == "NDk="
                        && file["nodes"].as_array().is_some_and(|nodes| nodes.len() == 3)
                        && file["partition_map"]["partitions"].as_object().is_some_and(|all| all.len() == 16)
                })
            })
            .await;
        }
        nodes[0].delete_custom_data("counter").await.unwrap();
        nodes[0].stop().await;
        let last = exported(&nodes[0], directory.path()).unwrap();
        let deleted = nodes[0].read(|state| state.custom_data().get("counter").is_none());
        assert_eq!(last["custom_data"].is_null(), deleted, "stopping writes what was applied last");
        stop_all(&nodes[1..]).await;
    });
}
