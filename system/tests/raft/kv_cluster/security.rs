//! Members and clients over TLS, and which of them are refused.

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_kv::client::HttpClient;
use queuebench_raft::tls::{Tls, TlsOptions, client};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};

use crate::{
    common::certificates::certificates,
    kv_cluster::{
        cluster::{Cluster, get_with},
        grpc::connect,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_replicate_over_tls_and_clients_present_the_required_credentials() {
    let folder = tempfile::tempdir().unwrap();
    let tls = certificates(folder.path());
    let anybody = HttpClient::with_tls(Some(client(&tls.authority, None).unwrap()));
    for (flags, seen) in [(&[][..], StatusCode::OK), (&["--tls-client-certificates"], StatusCode::FORBIDDEN)]
    {
        let cluster = Cluster::start_secure(3, flags, &tls).await;
        assert_eq!(cluster.write(Method::PUT, "/kv/k", "v").await.status, StatusCode::OK);
        cluster.wait_for_equal_state().await;
        let url = &cluster.members[cluster.leader().await].url;
        assert_eq!(get_with(&anybody, &format!("{url}/kv/k")).await.unwrap().status, seen);
        assert_eq!(get_with(&anybody, &format!("{url}/readyz")).await.unwrap().status, StatusCode::OK);
        // Only members replicate, whatever clients may do.
        let stream = format!("{url}/raft/stream");
        let refused = anybody.send(Method::POST, &stream, &[], Bytes::new(), DEADLINE).await.unwrap();
        assert_eq!(refused.status, StatusCode::FORBIDDEN);
        assert!(HttpClient::new().get(&format!("{url}/readyz")).await.is_err());
    }
}

#[test]
fn administration_and_replication_each_have_their_own_secret() {
    simulate(async {
        use queuebench_kv::grpc::proto::{RemoveMemberRequest, cluster_client::ClusterClient};

        let cluster = Cluster::start(3, &["--admin-token=root", "--cluster-secret=peer"]).await;
        assert_eq!(cluster.write(Method::PUT, "/kv/k", "v").await.status, StatusCode::OK);
        let leader = cluster.leader().await;
        let ask = async |method, path: &str, token: &str| {
            let url = cluster.url(leader, path);
            let headers = [("authorization", &*format!("Bearer {token}"))];
            cluster.client.send(method, &url, &headers, Bytes::new(), DEADLINE).await.unwrap().status
        };
        let id = cluster.members[(leader + 1) % 3].name.clone();
        let member = format!("/raft/members/{id}");
        for (method, path, token) in [
            (Method::DELETE, &*member, "peer"),
            (Method::POST, "/raft/members", "rootroot"),
            (Method::POST, "/raft/transfer", "roo"),
            (Method::DELETE, "/alarms", ""),
            (Method::POST, "/raft/stream", "root"),
        ] {
            assert_eq!(ask(method, path, token).await, StatusCode::FORBIDDEN, "{path}");
        }
        let mut grpc = ClusterClient::new(connect(&cluster, leader).await);
        let refused = grpc.remove_member(RemoveMemberRequest { id }).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unauthenticated);
        assert_eq!(ask(Method::GET, "/raft/members", "").await, StatusCode::OK);
        assert_eq!(ask(Method::DELETE, &member, "root").await, StatusCode::OK);
        let log = cluster.log_of(leader);
        assert!(log.contains(&format!("{member}\" asked_by=127.0.0.1:")), "{log}");
        assert!(log.contains("can read and write every key") && !log.contains("KV_ADMIN_TOKEN"), "{log}");
    });
}

#[test]
fn a_node_refuses_its_own_certificate_when_its_peers_would() {
    let (folder, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let tls = certificates(folder.path());
    for (options, reason) in [
        (
            TlsOptions { certificates: folder.path().join("expired.pem"), ..tls.clone() },
            "expired on 2020-01-01",
        ),
        (
            TlsOptions { authority: certificates(other.path()).authority, ..tls },
            "signed by another authority",
        ),
    ] {
        let error = Tls::load(&options).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_in_place_and_a_foreign_one_is_explained_once_on_both_sides() {
    let folder = tempfile::tempdir().unwrap();
    let tls = certificates(folder.path());
    let mut cluster = Cluster::start_secure(3, &[], &tls).await;
    std::fs::copy(folder.path().join("renewed.pem"), &tls.certificates).unwrap();
    let renewed = async || {
        let expires = cluster.metric(0, "tls_certificate_expires_timestamp_seconds").await;
        (expires == Some(4_102_444_800.0)).then_some(())
    };
    until("the new certificate is in use", renewed).await;

    let leader = cluster.leader().await;
    let stranger = (leader + 1) % 3;
    cluster.kill(stranger);
    // A new authority in the same files: running members keep the old one, and a restarted member loads the new one.
    certificates(folder.path());
    // With its data, it would first wait out the lease that it has granted.
    std::fs::remove_dir_all(cluster.data_dir(stranger)).unwrap();
    cluster.spawn(stranger);
    let member = format!("member={}", cluster.members[stranger].name);
    let lines = |index, word: &str| {
        cluster
            .log_of(index)
            .lines()
            .filter(|line| line.contains(word) && line.contains("another authority"))
            .count()
    };
    let explained = async || lines(leader, &member) > 0 && lines(stranger, "refused our certificate") > 0;
    until("both sides say why", explained).await;
    // Time for ten more heartbeats that fail.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    for _ in 0..10 {
        cluster.write_at(&[leader, (leader + 2) % 3], Method::PUT, "/kv/k", "v").await;
    }
    assert!(cluster.log_of(leader).matches("failed to send a heartbeat").count() <= 1);
    assert_eq!(lines(leader, &member), 1, "{}", cluster.log_of(leader));
}
