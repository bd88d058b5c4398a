//! The HTTP API as existing clients use it.

use queuebench_cluster::{ClusterKit, Options};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use serde_json::{Value, json};

use crate::cluster_nodes::support::{alone, ask, get, options, start, status_of, stop_all, three};

#[test]
fn three_nodes_show_the_same_cluster() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let shown = get(&nodes[0], "/cluster").await;
        assert_eq!(shown["hash_config"]["algorithm"], "md5");
        assert_eq!(shown["hash_config"]["modulo"], 16);
        let partitions = &shown["cluster"]["partition_map"]["partitions"];
        assert_eq!(partitions["partition-0"]["primary_node"], "node-3");
        assert_eq!(partitions["partition-0"]["replica_nodes"], serde_json::json!(["node-2", "node-1"]));
        assert!(shown["cluster"]["nodes"][0]["advertise_addr"].is_null());
        for node in &nodes[1..] {
            assert_eq!(get(node, "/cluster").await, shown);
        }
        for node in &nodes {
            assert_eq!(get(node, "/ready").await["valid_partitions"], 16);
            assert_eq!(get(node, "/partitions").await["count"], 16);
            assert_eq!(get(node, "/nodes?limit=2").await["has_more"], true);
            assert_eq!(get(node, "/nodes?offset=-1").await["offset"], 0);
            let located = get(node, "/partitions/key?key=user:1").await;
            assert_eq!(located["partition"]["id"], "partition-0");
            assert_eq!(located["primary"]["id"], "node-3");
            let statistics = get(node, "/consensus/stats").await;
            assert!(
                statistics["commit_index"].as_u64().unwrap() > 0 && statistics["term"].as_u64().unwrap() > 0
            );
            let leader = get(node, "/consensus/leader").await;
            assert!(leader["leader_id"].is_string(), "{leader}");
            assert_eq!(leader["leader_id"], get(node, "/consensus/stats").await["leader"]);
            assert!(!leader["elected_at"].as_str().unwrap().starts_with("0001"), "{leader}");
            assert_eq!(get(node, "/health/detailed").await["healthy"], true);
            assert!(get(node, "/metrics").await["request_count"].as_u64().unwrap() > 0);
        }
        for node in nodes {
            node.stop().await;
            node.stop().await;
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_requests_are_answered_as_documented() {
    let directory = tempfile::tempdir().unwrap();
    let kit = ClusterKit::start(alone(directory.path())).await.unwrap();
    kit.wait_for_partitions(DEADLINE).await.unwrap();
    let status =
        async |method: &str, path: &str, body: &str| status_of(&ask(&kit, method, path, "", body).await.0);
    assert_eq!(status("GET", "/join", "").await, "405");
    assert_eq!(status("POST", "/cluster", "").await, "405");
    assert_eq!(status("GET", "/elsewhere", "").await, "404");
    assert_eq!(status("GET", "/partitions/key", "").await, "400");
    assert_eq!(status("POST", "/join", "{").await, "400");
    let climbing = r#"{"node":{"id":"../x","ip":":1"},"raft_addr":"127.0.0.1:1","raft_id":5}"#;
    assert_eq!(status("POST", "/join", climbing).await, "400");
    assert_eq!(status("PUT", "/custom-data/a/../b", "x").await, "400");
    assert_eq!(status("GET", "/custom-data/none", "").await, "404");
    assert_eq!(status("PUT", "/custom-data/big", &"x".repeat((1 << 20) + 1)).await, "413");
    assert_eq!(status("POST", "/join", &"x".repeat((2 << 20) + 1)).await, "413");
    kit.stop().await;
}

/// The requests go to a follower, which forwards changes to the leader.
#[test]
fn data_and_partitions_are_changed_over_http() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let kit = nodes.iter().find(|kit| !kit.is_leader()).unwrap();
        let change = async |method: &str, path: &str, body: &str| {
            let (head, body) = ask(kit, method, path, "", body).await;
            (status_of(&head), serde_json::from_str(&body).unwrap_or(Value::Null))
        };
        let done = |message: &str| ("200".to_owned(), json!({ "success": true, "message": message }));

        assert_eq!(change("POST", "/custom-data/a/b", "x").await, done("stored"));
        until("the value on every node", async || {
            let held = async |kit: &ClusterKit| ask(kit, "GET", "/custom-data/a/b", "", "").await.1 == "x";
            held(&nodes[0]).await && held(&nodes[1]).await && held(&nodes[2]).await
        })
        .await;
        assert_eq!(change("DELETE", "/custom-data/a/b", "").await, done("deleted"));
        until("no value", async || change("GET", "/custom-data/a/b", "").await.0 == "404").await;
        let (status, synchronised) = change("POST", "/sync", "{}").await;
        assert_eq!((status.as_str(), &synchronised["success"]), ("200", &json!(true)));

        let figures = json!({
            "total_partitions": 16,
            "partitions_per_node": { "node-1": 6, "node-2": 6, "node-3": 4 },
            "replicas_per_node": { "node-1": 10, "node-2": 10, "node-3": 12 },
        });
        assert_eq!(get(kit, "/partitions/stats").await, figures);
        assert_eq!(get(kit, "/rebalance/plan").await["changes"], json!([]));
        // Give the rebalance something to correct.
        let by_hand =
            json!({ "id": "partition-0", "primary_node": "node-1", "replica_nodes": ["node-2", "node-3"] });
        kit.propose_action("update_partition", &by_hand).await.unwrap();
        let mut plan = Value::Null;
        until("a plan that changes one partition", async || {
            plan = get(kit, "/rebalance/plan").await;
            plan["changes"].as_array().is_some_and(|changes| changes.len() == 1)
        })
        .await;
        assert_eq!(plan["changes"][0]["before"], by_hand);
        assert_eq!(plan["changes"][0]["after"]["primary_node"], "node-3");
        let as_planned = json!({ "topology_version": plan["topology_version"] }).to_string();
        let (status, rebalanced) = change("POST", "/rebalance", &as_planned).await;
        assert_eq!((status.as_str(), &rebalanced["data"]), ("200", &json!({ "changed": 1 })));
        assert_eq!(change("POST", "/rebalance", &as_planned).await.0, "409", "the plan is overtaken");
        until("the assignment as it was", async || get(kit, "/partitions/stats").await == figures).await;

        until("both others are seen and healthy", async || {
            let seen = get(kit, "/health/nodes").await;
            let seen = seen.as_array().unwrap();
            seen.len() == 2 && seen.iter().all(|node| node["healthy"] == true && node["node_id"].is_string())
        })
        .await;
        stop_all(&nodes).await;
    });
}

#[test]
fn an_etag_changes_with_the_assignment_and_with_nothing_else() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let head = ask(&nodes[0], "GET", "/cluster", "", "").await.0;
        let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap().to_owned();
        let unchanged =
            async || ask(&nodes[0], "GET", "/cluster", &format!("if-none-match: {tag}\r\n"), "").await.0;
        nodes[1].set_custom_data("flags", "{}").await.unwrap();
        until("the value everywhere", async || nodes.iter().all(|kit| kit.custom_data("flags").is_ok()))
            .await;
        assert!(unchanged().await.contains(" 304 "));
        let leader = nodes.iter().find(|kit| kit.is_leader()).unwrap();
        let victim = nodes.iter().find(|kit| !kit.is_leader()).unwrap();
        leader.remove_node(victim.node_id()).await.unwrap();
        let version = nodes[0].topology().version();
        until("the new assignment", async || nodes[0].read(|state| state.rebalance_due().is_none())).await;
        assert!(nodes[0].topology().version() >= version);
        assert!(unchanged().await.contains(" 200 "));
        stop_all(&nodes).await;
    });
}

#[test]
fn followers_send_joins_and_removals_to_the_leader() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let follower = nodes.iter().find(|kit| !kit.is_leader()).unwrap();
        let leader = nodes.iter().find(|kit| kit.is_leader()).unwrap();
        let (head, body) = ask(follower, "POST", "/remove-node", "", r#"{"node_id":"node-9"}"#).await;
        assert!(head.contains(" 307 "), "{head}");
        assert!(
            head.contains(&format!("location: http://{}/remove-node", leader.node().http_addr())),
            "{head}"
        );
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(
            (&body["error"], &body["leader_id"]),
            (&"not the leader".into(), &leader.node_id().as_str().into())
        );
        let (head, _) = ask(leader, "POST", "/remove-node", "", r#"{"node_id":"node-9"}"#).await;
        assert!(head.contains(" 404 "), "{head}");
        stop_all(&nodes).await;
    });
}

#[test]
fn without_the_secret_nobody_joins_or_changes_anything() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let secret = Options { shared_secret: Some("s3cret".to_owned()), ..alone(directory.path()) };
        let kit = ClusterKit::start(secret).await.unwrap();
        until("a cluster of one", async || kit.topology().partition_count() > 0).await;
        for (method, path) in [
            ("POST", "/join"),
            ("POST", "/sync"),
            ("POST", "/remove-node"),
            ("PUT", "/custom-data/k"),
            ("GET", "/custom-data/k"),
            ("POST", "/rebalance"),
            ("GET", "/internal/listed?id=x"),
        ] {
            for header in ["", "authorization: Bearer wrong\r\n"] {
                assert!(
                    ask(&kit, method, path, header, "{}").await.0.contains(" 401 "),
                    "{method} {path} {header}"
                );
            }
        }
        let right = "authorization: Bearer s3cret\r\n";
        assert!(ask(&kit, "PUT", "/custom-data/k", right, "v").await.0.contains(" 200 "));
        assert_eq!(ask(&kit, "GET", "/custom-data/k", right, "").await.1, "v");
        assert_eq!(get(&kit, "/cluster").await["cluster"]["custom_data"], Value::Null);
        kit.stop().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_is_taken_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let http_addr = format!("127.0.0.1:{}", taken.local_addr().unwrap().port());
    let error =
        ClusterKit::start(Options { http_addr, ..options(1, directory.path(), &[]) }).await.unwrap_err();
    assert!(error.to_string().contains("failed to start HTTP server"), "{error}");
}

#[test]
fn a_directory_keeps_the_id_of_its_node() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let kit = start(1, directory.path(), &[]).await;
        until("a member", async || kit.read(|state| state.members().len() == 1)).await;
        kit.stop().await;
        drop(kit);
        until("another id is refused", async || {
            let other = Options { node_id: "node-2".to_owned(), ..options(1, directory.path(), &[]) };
            let error = ClusterKit::start(other).await.unwrap_err().to_string();
            error.contains("belongs to node 'node-1', not to node 'node-2'")
        })
        .await;
    });
}

#[test]
fn deployment_files_name_only_variables_that_the_program_knows() {
    let help = std::process::Command::new(env!("CARGO_BIN_EXE_clusternode")).arg("--help").output().unwrap();
    let help = String::from_utf8(help.stdout).unwrap();
    // However wide the terminal is.
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let files = [
        include_str!("../../../deploy/cluster/compose.yaml"),
        include_str!("../../../deploy/cluster/statefulset.yaml"),
    ];
    let mut named = std::collections::BTreeSet::new();
    for line in files.iter().flat_map(|file| file.lines()) {
        let word = line.trim().trim_start_matches("- name: ").split(':').next().unwrap();
        let variable = word.len() > 3 && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
        named.extend(variable.then_some(word));
    }
    assert!(named.len() >= 10, "{named:?}");
    for variable in named {
        let known = ["=", "]"].iter().any(|end| help.contains(&format!("[env: {variable}{end}")));
        assert!(known, "clusternode knows no {variable}");
    }
}
