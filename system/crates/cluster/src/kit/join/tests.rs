use futures_util::FutureExt as _;
use http::StatusCode;
use queuebench_simulation::simulate;
use queuebench_waiting::{block_until, until};

use super::{JoinRequest, PEER_TIMEOUT, has_cluster, should_bootstrap};
use crate::{
    ClusterKit, Options,
    client::PeerClient,
    kit::tests::{options, start},
};

#[test]
fn an_identity_alone_does_not_count_as_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    assert!(!has_cluster(directory.path()));
    std::fs::create_dir(directory.path().join("raft")).unwrap();
    for (meta, has) in
        [(r#"{"node":1,"cluster":null}"#, false), (r#"{"node":1,"cluster":2}"#, true), ("{", true)]
    {
        std::fs::write(directory.path().join("raft/meta"), meta).unwrap();
        assert_eq!(has_cluster(directory.path()), has, "{meta}");
    }
}

#[test]
fn a_node_that_a_cluster_refuses_does_not_bootstrap_another() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let shared_secret = Some("s3cret".to_owned());
        let closed = Options { shared_secret, protect_reads: true, ..options(1, directory.path(), &[]) };
        let first = ClusterKit::start(closed).await.unwrap();
        until("a cluster of one", async || first.topology().partition_count() > 0).await;
        let second = Options { bootstrap: true, ..options(2, directory.path(), &[&first]) };
        assert!(
            !should_bootstrap(
                &second.check().unwrap(),
                &PeerClient::new(None, None, queuebench_raft::timing::Timing::default())
            )
            .await
        );
        first.stop().await;
    });
}

#[test]
fn a_node_configured_for_another_cluster_is_refused() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let named = |name: &str, number, known: &[&ClusterKit]| Options {
            cluster_name: name.to_owned(),
            ..options(number, directory.path(), known)
        };
        let first = ClusterKit::start(named("production", 1, &[])).await.unwrap();
        until("a cluster of one", async || first.topology().partition_count() > 0).await;
        let other = ClusterKit::start(named("testing", 4, &[])).await.unwrap();
        until("another cluster of one", async || other.topology().partition_count() > 0).await;
        let stray = ClusterKit::start(named("staging", 2, &[&other, &first])).await.unwrap();
        let address = first.node().http_addr();
        let refused =
            first.0.client.post(&address, "/join", &stray.join_request(), PEER_TIMEOUT).await.unwrap();
        assert_eq!(refused.status, StatusCode::CONFLICT);
        let text = String::from_utf8_lossy(&refused.body);
        assert!(
            text.contains("cluster `production`") && text.contains("node-2") && text.contains("`staging`"),
            "{text}"
        );
        // Successive membership checks start at different contacts.
        for value in 0..9 {
            first.set_custom_data("k", value.to_string()).await.unwrap();
        }
        let [before, ahead, after] = [0, 1, 2].map(|look| stray.listed_elsewhere(0, look));
        let [before, ahead, after] = [before.await, ahead.await, after.await].map(|told| told.unwrap().index);
        assert!(before < ahead && after < ahead, "{before}, {ahead}, {after}");
        // The stray node keeps retrying. Meanwhile, a node without a cluster name is admitted.
        let open = start(3, directory.path(), &[&first]).await;
        until("two members", async || first.read(|state| state.members().len()) == 2).await;
        assert!(first.read(|state| state.members().contains_key(open.node_id())));
        let older = r#"{"node":{"id":"n","ip":":1"},"raft_addr":"127.0.0.1:1"}"#;
        assert_eq!(serde_json::from_str::<JoinRequest>(older).unwrap().cluster_name, None);
        for kit in [stray.clone(), other, open, first] {
            kit.stop().await;
        }
        // No leader ever confirmed the stray node. `confirm` must yield; run it on a thread that can be abandoned.
        let runtime = tokio::runtime::Handle::current();
        let thread = std::thread::spawn(move || {
            let _context = runtime.enter();
            crate::kit::query::confirm(stray).now_or_never()
        });
        block_until("a stopped node that yields", || thread.is_finished());
        assert!(thread.join().unwrap().is_none());
    });
}
