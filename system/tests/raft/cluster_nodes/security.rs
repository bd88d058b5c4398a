//! TLS on both ports, members' certificates, and what stays closed without them.

use std::{fs::Permissions, os::unix::fs::PermissionsExt, path::Path};

use queuebench_cluster::{Builder, ClusterKit, Options, tls::TlsOptions};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::cluster_nodes::support::{alone, ask_at, ask_on, options, status_of, stop_all};
use crate::common::certificates::certificates;
use crate::process::LONG_ELECTION_TIMEOUT;

/// A client that trusts the authority, with a member's certificate or without.
pub(crate) fn connector(tls: &TlsOptions, certified: bool) -> TlsConnector {
    let identity = certified.then_some((&*tls.certificates, &*tls.key));
    TlsConnector::from(queuebench_raft::tls::client(&tls.authority, identity).unwrap())
}

/// Status line with headers, and body.
pub(crate) async fn ask_secured(
    tls: &TlsConnector,
    address: &str,
    method: &str,
    path: &str,
    headers: &str,
) -> std::io::Result<(String, String)> {
    let tcp = TcpStream::connect(address).await?;
    let stream = tls.connect(ServerName::try_from("127.0.0.1").unwrap(), tcp).await?;
    ask_on(stream, address, method, path, headers, "{}").await
}

async fn status(tls: &TlsConnector, address: &str, method: &str, path: &str, headers: &str) -> String {
    status_of(&ask_secured(tls, address, method, path, headers).await.unwrap().0)
}

/// Do not stop them: the last one would wait two election timeouts for a successor.
async fn two_members(tls: &TlsOptions, directory: &Path) -> (ClusterKit, ClusterKit) {
    let start = async |number: u32, known: &[&ClusterKit]| {
        let options = Options {
            tls: Some(tls.clone()),
            replication_factor: 2,
            remove_silent: false,
            ..options(number, directory, known)
        };
        Builder::from(options).election_timeout(LONG_ELECTION_TIMEOUT).start().await.unwrap()
    };
    let first = start(1, &[]).await;
    let second = start(2, &[&first]).await;
    let assigned = async || [&first, &second].iter().all(|kit| kit.topology().partition_count() > 0);
    until("two members with partitions", assigned).await;
    (first, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_certificates_form_a_cluster_and_others_stay_out() {
    let directory = tempfile::tempdir().unwrap();
    let tls = certificates(directory.path());
    let (first, second) = two_members(&tls, directory.path()).await;

    second.set_custom_data("k", "v").await.unwrap();
    until("the value on both", async || first.custom_data("k").is_ok()).await;
    let address = first.node().http_addr();
    let (member, stranger) = (connector(&tls, true), connector(&tls, false));
    for (method, path) in [
        ("POST", "/join"),
        ("POST", "/remove-node"),
        ("POST", "/rebalance"),
        ("GET", "/custom-data/k"),
        ("GET", "/internal/listed?id=x"),
    ] {
        assert_eq!(status(&stranger, &address, method, path, "").await, "401", "{method} {path}");
        assert_ne!(status(&member, &address, method, path, "").await, "401", "{method} {path}");
    }
    for path in ["/health", "/ready", "/cluster"] {
        assert_eq!(status(&stranger, &address, "GET", path, "").await, "200", "{path}");
    }
    let raft = first.read(|state| state.members()[first.node_id()].member.raft_addr.clone());
    assert_eq!(status(&stranger, &raft, "POST", "/raft/stream", "").await, "401");
    assert_eq!(status(&member, &raft, "POST", "/raft/stream", "").await, "400", "not an upgrade");
    let plain = ask_at(&address, "GET", "/health", "", "").await;
    assert!(plain.is_err() || !plain.unwrap().0.contains(" 200 "), "nothing is answered without TLS");
}

/// With TLS, members always present certificates, so no other client passes as a member.
#[tokio::test(flavor = "multi_thread")]
async fn with_tls_alone_only_members_join_and_replicate() {
    let directory = tempfile::tempdir().unwrap();
    let tls = TlsOptions { require_client_certificates: false, ..certificates(directory.path()) };
    let (first, _second) = two_members(&tls, directory.path()).await;

    let (address, stranger) = (first.node().http_addr(), connector(&tls, false));
    for (method, path) in [("POST", "/join"), ("GET", "/internal/listed?id=x")] {
        assert_eq!(status(&stranger, &address, method, path, "").await, "401", "{method} {path}");
    }
    assert_eq!(status(&stranger, first.raft_addr(), "POST", "/raft/stream", "").await, "401");
    assert_eq!(status(&stranger, &address, "GET", "/rebalance/plan", "").await, "200", "as before");
}

/// Other users of the machine would read stored values in the log.
#[tokio::test(flavor = "multi_thread")]
async fn data_is_for_its_owner_alone() {
    fn look(path: &Path, seen: &mut Vec<String>) {
        let found = std::fs::metadata(path).unwrap();
        let expected = if found.is_dir() { 0o700 } else { 0o600 };
        assert_eq!(found.permissions().mode() & 0o777, expected, "{}", path.display());
        seen.push(path.file_name().unwrap().to_string_lossy().into_owned());
        if found.is_dir() {
            std::fs::read_dir(path).unwrap().for_each(|entry| look(&entry.unwrap().path(), seen));
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let alone = alone(directory.path());
    let data = alone.data_dir.clone();
    let kit = ClusterKit::start(alone.clone()).await.unwrap();
    until("a cluster of one", async || kit.topology().partition_count() > 0).await;
    // A stop does not wait for this write, and its temporary file would vanish during the look.
    until("the founder's address is stored", async || data.join("founder").exists()).await;
    kit.stop().await;
    drop(kit);
    let mut seen = Vec::new();
    look(&data, &mut seen);
    for name in ["cluster-state.json", "raft", "meta", "wal"] {
        assert!(seen.iter().any(|found| found == name), "{name} is not in {seen:?}");
    }
    // As an earlier version left it.
    let log = data.join("raft/wal");
    std::fs::set_permissions(&log, Permissions::from_mode(0o755)).unwrap();
    ClusterKit::start(alone).await.unwrap().stop().await;
    look(&log, &mut seen);
}

#[test]
fn nobody_replicates_without_the_secret_and_reads_can_be_closed_too() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let with = |number: u32, secret: &str, known: &[&ClusterKit]| Options {
            shared_secret: Some(secret.to_owned()),
            protect_reads: true,
            replication_factor: 1,
            ..options(number, directory.path(), known)
        };
        let first = ClusterKit::start(with(1, "s3cret", &[])).await.unwrap();
        until("a cluster of one", async || first.topology().partition_count() > 0).await;
        let address = first.node().http_addr();
        let status = async |address: &str, method: &str, path: &str, headers: &str| {
            status_of(&ask_at(address, method, path, headers, "").await.unwrap().0)
        };
        let right = "authorization: Bearer s3cret\r\n";
        for path in
            ["/cluster", "/nodes", "/partitions", "/metrics", "/consensus/stats", "/partitions/key?key=a"]
        {
            assert_eq!(status(&address, "GET", path, "").await, "401", "{path}");
            assert_eq!(status(&address, "GET", path, right).await, "200", "{path}");
        }
        for path in ["/health", "/ready"] {
            assert_eq!(status(&address, "GET", path, "").await, "200", "{path}");
        }
        let raft = first.read(|state| state.members()[first.node_id()].member.raft_addr.clone());
        assert_eq!(status(&raft, "POST", "/raft/stream", "").await, "401");
        assert_eq!(status(&raft, "POST", "/raft/stream", right).await, "400", "not an upgrade");
        let stranger = ClusterKit::start(with(2, "other", &[&first])).await.unwrap();
        let member = ClusterKit::start(with(3, "s3cret", &[&first])).await.unwrap();
        until("the one with the secret is in", async || first.read(|state| state.members().len()) == 2).await;
        assert!(first.read(|state| !state.members().contains_key(stranger.node_id())));
        stop_all(&[stranger, member, first]).await;
    });
}

#[tokio::test]
async fn a_certificate_that_cannot_be_read_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let tls = TlsOptions { key: "/nonexistent/node.key".into(), ..certificates(directory.path()) };
    let error = ClusterKit::start(Options { tls: Some(tls), ..options(1, directory.path(), &[]) });
    let error = error.await.unwrap_err();
    assert!(error.to_string().contains("/nonexistent/node.key"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_an_admin_token_a_certificate_administers_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let tls = certificates(directory.path());
    let kit = ClusterKit::builder("node-1", "127.0.0.1:0").raft_addr("127.0.0.1:0").replication_factor(1);
    let kit = kit
        .data_dir(directory.path().join("data"))
        .tls(tls.clone())
        .admin_token("root\n")
        .start()
        .await
        .unwrap();
    kit.wait_for_partitions(DEADLINE).await.unwrap();
    let address = kit.node().http_addr();
    let member = connector(&tls, true);
    for path in ["/rebalance", "/remove-node"] {
        assert_eq!(status(&member, &address, "POST", path, "").await, "401");
    }
    assert_eq!(
        status(&member, &address, "POST", "/rebalance", "Authorization: Bearer root\r\n").await,
        "200"
    );
    let (_, metrics) = ask_secured(&member, &address, "GET", "/metrics/prometheus", "").await.unwrap();
    assert!(metrics.contains("tls_certificate_expires_timestamp_seconds"), "{metrics}");
    kit.stop().await;
}
