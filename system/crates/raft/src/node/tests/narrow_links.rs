//! Large values on links with little bandwidth. The time is simulated.

use std::collections::BTreeMap;

use tokio::time::{Instant, sleep};

use super::{
    networks::{cut, ms, serving},
    simulated_cluster::{Call, SimulatedCluster},
};
use crate::{
    node::lag::{self, Cause},
    timing::ELECTION_TIMEOUT,
};

pub(super) const LARGE: usize = 1_400_000;

pub(super) async fn three_at(megabits: u32, round_trip_ms: u64) -> SimulatedCluster {
    let cluster = serving(&[ELECTION_TIMEOUT; 3], ms(round_trip_ms), 0).await;
    cluster.network.set_megabits_per_second(megabits);
    cluster
}

/// Why the leader would say that a member lags, after it has watched for a second.
async fn cause_of_lag(cluster: &SimulatedCluster, member: usize) -> Option<Cause> {
    let leader = &cluster.nodes[cluster.leader().unwrap()];
    let before = lag::look(leader, &BTreeMap::new());
    sleep(ms(1_000)).await;
    lag::look(leader, &before)[&cluster.nodes[member].identity.node()].cause
}

/// Waits for the next write, which comes after all that is in the log.
pub(super) async fn assert_writes_after(cluster: &SimulatedCluster, bytes: usize) {
    let needed = cluster.network.time_for(0, bytes);
    let limit = needed * 2 + ELECTION_TIMEOUT * 4;
    let took = cluster.time_to_serve(Call::Write, limit).await;
    println!("the bytes need {needed:?}: a write after {took:?}");
    assert!(took.is_some(), "no write within {limit:?}");
}

#[tokio::test(start_paused = true)]
async fn a_large_value_crosses_a_narrow_link_once_and_delays_no_heartbeat() {
    for (megabits, round_trip_ms) in [(4, 2), (10, 200)] {
        let mut cluster = three_at(megabits, round_trip_ms).await;
        let leader = cluster.nodes[cluster.leader().unwrap()].clone();
        let term = leader.status().term;
        let sent_before = cluster.network.sent_bytes();
        cluster.begin_write(LARGE).await;
        let read_meanwhile = async {
            sleep(ELECTION_TIMEOUT * 2).await;
            // The leader needs a response to a new heartbeat for this.
            let began = Instant::now();
            leader.read_barrier(super::ReadPolicy::ReadIndex).await.unwrap();
            assert!(
                began.elapsed() < (ELECTION_TIMEOUT + ms(round_trip_ms)) * 3 / 2,
                "{:?}",
                began.elapsed()
            );
        };
        tokio::join!(assert_writes_after(&cluster, LARGE * 2), read_meanwhile);
        assert_eq!(leader.status().term, term, "there was an election");
        let sent = cluster.network.sent_bytes() - sent_before;
        assert!(sent < LARGE * 2 * 11 / 10, "{sent} bytes were sent");
        assert_eq!(cluster.stop().await, Vec::<String>::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_far_behind_catches_up_and_the_leader_knows_why_it_lags() {
    let mut cluster = three_at(1_000, 2).await;
    let leader = cluster.leader().unwrap();
    let behind = (leader + 1) % 3;
    for member in 0..3 {
        cut(&mut cluster.network.loss.lock(), behind, member);
    }
    sleep(ELECTION_TIMEOUT * 3).await;
    assert_eq!(cause_of_lag(&cluster, behind).await, Some(Cause::Silent));
    for _ in 0..30 {
        cluster.begin_write(100_000).await;
    }
    assert_writes_after(&cluster, 6_000_000).await;
    cluster.network.set_megabits_per_second(3);
    *cluster.network.loss.lock() = vec![vec![0.0; 3]; 3];

    let wanted = cluster.nodes[leader].applied_next();
    let limit = cluster.network.time_for(leader, 3_000_000) * 2;
    let mut applied = cluster.nodes[behind].applied.clone();
    let catch_up =
        async { tokio::time::timeout(limit, applied.wait_for(|next| *next >= wanted)).await.is_ok() };
    let watch = async {
        sleep(limit / 4).await;
        cause_of_lag(&cluster, behind).await
    };
    let (caught_up, cause) = tokio::join!(catch_up, watch);
    assert!(caught_up, "it has not caught up within {limit:?}");
    assert_eq!(cause, Some(Cause::Slow));
    assert_eq!(cause_of_lag(&cluster, behind).await, None);
    assert_eq!(cluster.stop().await, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_sends_no_value_that_its_followers_have() {
    let mut cluster = three_at(1_000, 2).await;
    for _ in 0..3 {
        cluster.begin_write(LARGE).await;
    }
    assert_writes_after(&cluster, LARGE * 6).await;
    sleep(ELECTION_TIMEOUT).await;
    cluster.network.set_megabits_per_second(4);
    let sent_before = cluster.network.sent_bytes();
    cluster.lead_with((cluster.leader().unwrap() + 1) % 3).await;
    assert_writes_after(&cluster, 0).await;
    let sent = cluster.network.sent_bytes() - sent_before;
    assert!(sent < LARGE / 10, "{sent} bytes were sent");
    assert_eq!(cluster.stop().await, Vec::<String>::new());
}
