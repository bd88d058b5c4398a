//! `clusternode` as it is documented: its variables, its messages and its status.

use std::process::{Command, Stdio};

use queuebench_cluster::placement::partition_of;
use queuebench_simulation::simulate;
use queuebench_waiting::until;
use serde_json::{Value, json};

use crate::{
    cluster_nodes::{
        processes::Process,
        security::{ask_secured, connector},
        storm::form,
        support::ask_at,
    },
    common::certificates::certificates,
};

fn run(variables: &[(&str, &str)]) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let program = Command::new(env!("CARGO_BIN_EXE_clusternode"))
        .env_clear()
        .env("DATA_DIR", directory.path())
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    (program.status.code(), String::from_utf8(program.stderr).unwrap())
}

#[test]
fn missing_settings_are_reported_with_the_documented_messages() {
    for (variables, words) in [
        (&[][..], "NodeID is required"),
        (&[("NODE_ID", "n"), ("HTTP_ADDR", "")], "HTTPAddr is required"),
        // Protection that was asked for and cannot be given.
        (
            &[("NODE_ID", "n"), ("TLS_CLIENT_CERTIFICATES", "true")],
            "set TLS_CERT, TLS_KEY and TLS_AUTHORITY too",
        ),
        (&[("NODE_ID", "n"), ("CLUSTER_PROTECT_READS", "true")], "ProtectReads needs a shared secret"),
        (
            &[("NODE_ID", "n"), ("SERVICES", "kv=9080")],
            "invalid service address format for 'kv': 9080 (expected format: ':port' or 'host:port')",
        ),
    ] {
        let (code, text) = run(variables);
        assert!(code == Some(1) && text.contains(words), "{code:?} {text}");
    }
}

/// An older node has its only copy of the state in a file of this name.
#[test]
fn the_state_of_an_older_node_is_not_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let state = directory.path().join("cluster-state.json");
    std::fs::write(&state, "{}").unwrap();
    std::fs::create_dir(directory.path().join("raft")).unwrap();
    std::fs::write(directory.path().join("raft/raft.db"), "").unwrap();
    let (code, text) = run(&[("NODE_ID", "n"), ("DATA_DIR", directory.path().to_str().unwrap())]);
    assert!(code == Some(1) && text.contains("an older node keeps its state there"), "{code:?} {text}");
    assert_eq!(std::fs::read_to_string(&state).unwrap(), "{}");
}

/// Beside a Service called `kv`, Kubernetes sets KV_PORT to a URL, unless the pod disables service links.
#[test]
fn pods_disable_service_links_that_would_set_node_variables() {
    let (code, text) = run(&[("NODE_ID", "n"), ("KV_PORT", "tcp://10.0.0.1:80")]);
    assert!(code == Some(2) && text.contains("--kv-port"), "{code:?} {text}");
    let pods = include_str!("../../../deploy/cluster/statefulset.yaml");
    assert!(pods.contains("enableServiceLinks: false"), "nodes would not start beside such a Service");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_made_by_the_documented_variables() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Process::new(7);
    let (address, raft) = (node.http.clone(), node.raft.clone());
    let port = address.rsplit_once(':').unwrap().1;
    node.spawn(
        directory.path(),
        &[
            ("NODE_ID", "node-7"),
            ("HTTP_PORT", port),
            ("KV_PORT", "9086"),
            ("RAFT_ADDR", &raft),
            ("BOOTSTRAP", "true"),
            ("JOIN_ADDR", ""),
            ("DATA_DIR", directory.path().join("a/b").to_str().unwrap()),
            ("PARTITION_COUNT", "many"),
            ("REPLICATION_FACTOR", "1"),
            ("CLUSTER_NAME", ""),
            ("HEALTH_INTERVAL_MS", "0"),
        ],
    );
    until("a cluster of one", async || node.get("/ready").await.is_some()).await;
    let shown = node.json("/cluster").await.unwrap();
    assert_eq!(
        shown["cluster"]["nodes"].to_string(),
        format!(
            r#"[{{"id":"node-7","ip":"127.0.0.1:{port}","port":0,"name":"Server-7","status":"active","services":{{"kv":":9086"}}}}]"#
        )
    );
    let config = r#"{"cluster_name":"clusterkit-cluster","partition_count":16,"replication_factor":1}"#;
    assert_eq!(shown["cluster"]["config"].to_string(), config);
    let exported = directory.path().join("a/b/cluster-state.json");
    until("the state is exported where it was asked for", async || exported.exists()).await;
    // Every byte of a key counts, whether it is text or not.
    for (query, key) in
        [("%FF%00x", &b"\xff\0x"[..]), ("a+b%2Bc", b"a b+c"), ("", b""), ("%C3%A4", "ä".as_bytes())]
    {
        let found = node.json(&format!("/partitions/key?other=1&key={query}")).await.unwrap();
        assert_eq!(found["partition"]["id"], partition_of(key, 16).to_string(), "{query}");
    }
    // Figures are JSON unless text is what a client names first.
    for (accept, text) in [
        ("*/*", false),
        ("application/json, text/plain, */*", false),
        ("application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.1", true),
        ("text/plain", true),
    ] {
        let accept = format!("accept: {accept}\r\n");
        let (_, body) = ask_at(&address, "GET", "/metrics", &accept, "").await.unwrap();
        assert_eq!(body.starts_with("# TYPE"), text, "{accept}{body}");
        assert_eq!(body.starts_with(r#"{"node_count":1,"partition_count":16,"#), !text, "{accept}{body}");
    }
}

#[test]
fn nodes_that_all_only_join_name_the_setting_that_founds_a_cluster() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = [1, 2].map(Process::new);
        let known: Vec<_> = nodes.iter().map(|node| node.http.clone()).collect();
        for node in &mut nodes {
            node.start(directory.path(), &known);
        }
        for node in &nodes {
            let log = directory.path().join(format!("{}.log", node.id()));
            until("the advice", async || std::fs::read_to_string(&log).unwrap().contains("BOOTSTRAP=true"))
                .await;
        }
    });
}

/// Members authenticate by certificate; other clients need the secret, even to read.
#[tokio::test(flavor = "multi_thread")]
async fn variables_enable_authentication_and_leave_on_stop() {
    let directory = tempfile::tempdir().unwrap();
    let tls = certificates(directory.path());
    let start = async |number: usize, known: &str| {
        let variables = [
            ("NODE_NAME", "Alpha"),
            ("JOIN_ADDR", known),
            ("REPLICATION_FACTOR", "2"),
            ("SERVICES", "kv=:9080,admin=localhost:9081"),
            ("TLS_CERT", tls.certificates.to_str().unwrap()),
            ("TLS_KEY", tls.key.to_str().unwrap()),
            ("TLS_AUTHORITY", tls.authority.to_str().unwrap()),
            ("TLS_CLIENT_CERTIFICATES", "true"),
            ("CLUSTER_SECRET", "s3cret"),
            ("CLUSTER_PROTECT_READS", "true"),
            ("LEAVE_ON_STOP", "true"),
        ];
        Process::start_patient(number, directory.path(), &variables).await
    };
    let first = start(1, "").await;
    let mut leaving = start(2, &first.http).await;
    let (member, stranger) = (connector(&tls, true), connector(&tls, false));
    let nodes = async || -> Option<Value> {
        let (_, body) = ask_secured(&member, &first.http, "GET", "/cluster", "").await.ok()?;
        Some(serde_json::from_str::<Value>(&body).ok()?["cluster"]["nodes"].clone())
    };
    let count = async || nodes().await.and_then(|nodes| Some(nodes.as_array()?.len()));
    until("two members", async || count().await == Some(2)).await;
    let second_shown = nodes().await.unwrap()[1].clone();
    assert_eq!((&second_shown["id"], &second_shown["name"]), (&json!("node-2"), &json!("Alpha")));
    assert_eq!(second_shown["services"], json!({ "admin": "localhost:9081", "kv": ":9080" }));
    for (headers, status) in [("", " 401 "), ("authorization: Bearer s3cret\r\n", " 200 ")] {
        let (head, _) = ask_secured(&stranger, &first.http, "GET", "/cluster", headers).await.unwrap();
        assert!(head.contains(status), "{headers:?}: {head}");
    }
    assert!(leaving.end().await);
    until("the one that has ended is no member", async || count().await == Some(1)).await;
}

/// The node does not learn of its removal, and its applied state still lists it.
#[test]
fn a_node_that_was_removed_while_it_was_paused_is_not_ready() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = form(directory.path(), 3).await;
        let leader = nodes[0].json("/consensus/leader").await.unwrap()["leader_id"].clone();
        let leads = nodes.iter().find(|node| leader == node.id()).unwrap();
        let victim = nodes.iter().find(|node| leader != node.id()).unwrap();
        victim.pause();
        let body = format!(r#"{{"node_id":"{}"}}"#, victim.id());
        let (head, answer) = ask_at(&leads.http, "POST", "/remove-node", "", &body).await.unwrap();
        assert!(head.contains(" 200 "), "{head}{answer}");
        victim.resume();
        until("the removed node says why it is not ready", async || {
            victim.not_ready().await.is_some_and(|why| why.contains("was removed from the cluster"))
        })
        .await;
        until("the others are two and ready", async || {
            leads.json("/ready").await.is_some_and(|ready| ready["nodes"] == 2)
        })
        .await;
    });
}

#[test]
fn a_leader_without_a_quorum_reports_no_leader() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = form(directory.path(), 3).await;
        let leader =
            async || nodes[0].json("/consensus/leader").await?["leader_id"].as_str().map(str::to_owned);
        let name = until("a leader", leader).await;
        let (leads, followers): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| name == node.id());
        let healthy = async || leads[0].json("/health/detailed").await.unwrap()["healthy"].clone();
        assert_eq!(healthy().await, true);
        for node in &followers {
            node.pause();
        }
        until("the leader without followers names none", async || {
            let (head, body) = ask_at(&leads[0].http, "GET", "/consensus/leader", "", "").await.unwrap();
            head.contains(" 404 ") && body.trim_end() == "no leader elected"
        })
        .await;
        assert_eq!(healthy().await, false);
        assert_eq!(leads[0].json("/consensus/stats").await.unwrap()["leader"], "");
        for node in &followers {
            node.resume();
        }
        until("it is well again", async || healthy().await == true).await;
    });
}
