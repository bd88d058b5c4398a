//! A member is ready while commits advance at it. The time is simulated.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{
    narrow_links::{LARGE, assert_writes_after, three_at},
    networks::{cut, ms},
    simulated_cluster::SimulatedCluster,
};
use crate::timing::ELECTION_TIMEOUT;

async fn reasons(cluster: &SimulatedCluster) -> Vec<Option<&'static str>> {
    join_all(cluster.nodes.iter().map(|node| node.why_not_serving())).await
}

#[tokio::test(start_paused = true)]
async fn busy_members_are_ready_until_they_are_cut_off() {
    let mut cluster = three_at(100, 2).await;
    let leader = cluster.leader().unwrap();
    // Each write waits for 2.6 s behind the others.
    cluster.keep_writing(16, 1_000_000);
    for _ in 0..5 {
        sleep(ms(250)).await;
        assert_eq!(reasons(&cluster).await, [None; 3]);
    }
    let status = cluster.nodes[leader].status();
    assert!(status.last_log_index.unwrap() >= status.commit_index.unwrap() + 15, "not busy: {status:?}");

    let [first, second] = [(leader + 1) % 3, (leader + 2) % 3];
    cut(&mut cluster.network.loss.lock(), leader, first);
    let found = reasons(&cluster).await;
    assert_eq!([leader, first, second].map(|member| found[member].is_none()), [true, false, true]);
    cut(&mut cluster.network.loss.lock(), first, second);
    cut(&mut cluster.network.loss.lock(), leader, second);
    assert!(reasons(&cluster).await.iter().all(Option::is_some));
}

#[tokio::test(start_paused = true)]
async fn no_member_is_ready_while_nothing_commits() {
    let mut cluster = three_at(2, 2).await;
    cluster.begin_write(LARGE).await;
    for node in &cluster.nodes {
        node.read_barrier(super::ReadPolicy::ReadIndex).await.unwrap();
        let reason = node.why_not_serving().await;
        assert!(reason.is_some_and(|reason| reason.contains("not committed")), "{reason:?}");
    }
    assert_writes_after(&cluster, LARGE * 2).await;
    sleep(ELECTION_TIMEOUT).await;
    for node in &cluster.nodes {
        assert_eq!(node.why_not_serving().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_is_ready_only_when_it_has_caught_up() {
    let mut cluster = three_at(1_000, 2).await;
    let leader = cluster.nodes[cluster.leader().unwrap()].clone();
    let away = (cluster.leader().unwrap() + 1) % 3;
    let node = cluster.nodes[away].clone();
    assert_eq!(node.why_not_serving().await, None);
    for member in 0..3 {
        cut(&mut cluster.network.loss.lock(), away, member);
    }
    // No probe sees that it is away.
    sleep(ELECTION_TIMEOUT * 3).await;
    for _ in 0..60 {
        cluster.begin_write(100_000).await;
    }
    assert_writes_after(&cluster, 12_000_000).await;
    let left_at = node.applied_next();
    let missed = leader.applied_next();
    // A request of 1 MiB takes less time than a probe waits, so each probe sees commits.
    cluster.network.set_downlink(away, 12);
    *cluster.network.loss.lock() = vec![vec![0.0; 3]; 3];
    let becomes_ready = async {
        node.applied.clone().wait_for(|next| *next > left_at).await.unwrap();
        while node.why_not_serving().await.is_some() {
            sleep(ms(100)).await;
        }
    };
    tokio::time::timeout(ms(20_000), becomes_ready).await.unwrap();
    assert!(node.applied_next() >= missed, "ready at {} of {missed}", node.applied_next());
}
