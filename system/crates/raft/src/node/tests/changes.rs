//! A membership change that a leader leaves halfway, and nodes of another cluster.

use openraft::{ChangeMembers, RaftMetrics};

use super::*;

fn halfway(metrics: &RaftMetrics<Types>) -> bool {
    metrics.membership_config.membership().get_joint_config().len() > 1
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_finishes_an_interrupted_membership_change() {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::found(dir.path(), 5).await;
    let mut nodes = places.nodes();
    // The first leader may not last. One that commits a write has a majority, and takes changes.
    let (leader, _) = write(&nodes, "w").await;
    let old = nodes.remove(leader);
    // Only a change of several voters takes two steps.
    let other = nodes.remove(0);
    let gone = BTreeSet::from([old.identity.node(), other.identity.node()]);
    // Let the leader take the first step of the change, and block the second.
    let _changing = old.changing.clone().try_lock_owned().unwrap();
    let change = ChangeMembers::RemoveVoters(gone.clone());
    assert!(old.raft.change_membership(change, false).now_or_never().is_none());
    for node in &nodes {
        until_metrics(node, "the first step arrives", halfway).await;
    }
    stop(other).await;
    stop(old).await;
    for node in &nodes {
        until_metrics(node, "the second step", |metrics| {
            let membership = metrics.membership_config.membership();
            !halfway(metrics) && gone.iter().all(|node| membership.get_node(node).is_none())
        })
        .await;
    }
    stop_all(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::nearby(2);
    let alone = |place: usize| NodeConfig {
        membership: founder(&[&places.urls[place]]),
        ..places.founder(place, dir.path())
    };
    let one = places.start(0, alone(0)).await;
    let other = places.start(1, alone(1)).await;
    echoes(&one).await;
    let (node, url) = (other.identity.node(), other.identity.name());
    let refused = one.add_member(node, &url, true).await.unwrap_err().to_string();
    assert!(refused.contains("belongs to cluster"), "{refused}");
    assert_eq!(one.status().members.len(), 1);
    stop(one).await;
    stop(other).await;
}
