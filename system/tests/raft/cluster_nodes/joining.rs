//! `/join` as it is documented, called by a client other than the joining node.

use queuebench_cluster::{ClusterKit, Options};
use queuebench_simulation::{
    simulate,
    sockets::{self, Listener},
};
use queuebench_waiting::until;
use serde_json::{Value, json};

use crate::cluster_nodes::processes::free_address;
use crate::cluster_nodes::support::{agreed, ask, ask_at, get, options, start, stop_all, three};

async fn join(kit: &ClusterKit, node: &Value, raft_addr: &str) -> (String, String) {
    let body = json!({ "node": node, "raft_addr": raft_addr }).to_string();
    ask(kit, "POST", "/join", "", &body).await
}

fn raft_addr(kit: &ClusterKit, of: &ClusterKit) -> String {
    kit.read(|state| state.members()[of.node_id()].member.raft_addr.clone())
}

/// A node may bootstrap a cluster if none exists, but its seed does not answer yet.
#[test]
fn a_known_member_that_is_late_is_waited_for() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let first = start(1, directory.path(), &[]).await;
        until("a cluster of one", async || first.read(|state| state.members().len() == 1)).await;
        let mut late = Listener::open();
        let join_addrs = vec![late.address().to_string()];
        let http_addr = free_address();
        let second = Options { http_addr, join_addrs, bootstrap: true, ..options(2, directory.path(), &[]) };
        let waiting = second.http_addr.clone();
        let second = tokio::spawn(ClusterKit::start(second));
        drop(late.accept().await);
        // Meanwhile it is alive but reports no members, or others would take it for a node without a cluster.
        for (path, status) in [("/health", " 200 "), ("/ready", " 503 "), ("/cluster", " 503 ")] {
            let (head, body) = ask_at(&waiting, "GET", path, "", "").await.unwrap();
            assert!(head.contains(status) && !body.contains("nodes"), "{path}: {head}\n{body}");
        }
        // From now on the first node answers there.
        let address = first.node().http_addr();
        let relay = tokio::spawn(async move {
            loop {
                let mut from = late.accept().await;
                let mut to = sockets::connect(&address).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut from, &mut to).await });
            }
        });
        let second = second.await.unwrap().unwrap();
        until("one cluster of two", async || {
            [&first, &second].iter().all(|kit| kit.read(|state| state.members().len() == 2))
        })
        .await;
        assert_eq!(get(&second, "/nodes").await["total"], 2);
        second.stop().await;
        first.stop().await;
        relay.abort();
    });
}

/// `:port` is every address of the machine, of both families.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs IPv6"]
async fn a_node_without_a_host_listens_on_ipv6_too() {
    let directory = tempfile::tempdir().unwrap();
    let open = Options { http_addr: ":0".to_owned(), ..options(1, directory.path(), &[]) };
    let kit = ClusterKit::start(open).await.unwrap();
    let port = kit.node().ip.clone();
    for host in ["127.0.0.1", "[::1]"] {
        let (head, _) = ask_at(&format!("{host}{port}"), "GET", "/health", "", "").await.unwrap();
        assert!(head.contains(" 200 "), "{host}: {head}");
    }
    kit.stop().await;
}

#[test]
fn the_leader_accepts_a_join_request_without_extension_fields() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let leader = nodes.iter().find(|kit| kit.is_leader()).unwrap();
        let follower = nodes.iter().find(|kit| !kit.is_leader()).unwrap();
        let address = raft_addr(leader, follower);
        // A member again, with another service: the voters stay the same and its entry is rewritten.
        let mut node = serde_json::to_value(follower.node()).unwrap();
        node["services"] = json!({ "kv": ":1234" });
        let (head, body) = join(follower, &node, &address).await;
        assert!(head.contains(" 307 ") && head.contains("location: "), "{head}");
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(
            (&body["error"], &body["leader_ip"]),
            (&json!("not the leader"), &json!(leader.node().ip))
        );
        let (head, body) = join(leader, &node, &address).await;
        assert!(head.contains(" 200 ") && head.contains("content-type: application/json"), "{head}{body}");
        let expected = json!({
            "success": true,
            "message": "Node joined successfully",
            "data": { "node_id": follower.node_id(), "cluster_id": "test", "node_count": 3 },
        });
        assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), expected);
        let shows =
            |kit: &ClusterKit| kit.topology().node(follower.node_id()).unwrap().services["kv"].clone();
        until("the new service everywhere", async || nodes.iter().all(|kit| shows(kit) == ":1234")).await;
        let (head, body) = join(leader, &node, ":9001").await;
        assert!(head.contains(" 400 ") && body.contains("no address others can reach"), "{head}{body}");
        // No node listens at the address.
        let nobody = json!({ "id": "node-9", "ip": "127.0.0.1:1", "name": "Server-9", "status": "active" });
        let (head, body) = join(leader, &nobody, "127.0.0.1:2").await;
        assert!(head.contains(" 500 ") && body.starts_with("failed to add to raft: "), "{head}{body}");
        // A node that knows no member listens there: the leader checks its identity.
        let lonely =
            Options { join_addrs: vec!["127.0.0.1:1".to_owned()], ..options(4, directory.path(), &[]) };
        let lonely = ClusterKit::start(lonely).await.unwrap();
        let mut node = serde_json::to_value(lonely.node()).unwrap();
        node["name"] = json!("");
        let (head, body) = join(leader, &node, lonely.raft_addr()).await;
        assert!(head.contains(" 200 ") && body.contains(r#""node_count":4"#), "{head}{body}");
        until("four members", async || agreed(&lonely, 4) && nodes.iter().all(|kit| agreed(kit, 4))).await;
        assert_eq!(leader.topology().node(lonely.node_id()).unwrap().name, "Server-4");
        lonely.stop().await;
        stop_all(&nodes).await;
    });
}
