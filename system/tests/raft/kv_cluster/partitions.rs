//! Links between nodes are cut, silently: a member in the minority neither confirms a write nor answers a
//! linearizable read, and all members recover once the links do.

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_simulation::{network, simulate};
use tokio::time::Instant;

use crate::kv_cluster::{
    cluster::{Cluster, heal_network, others},
    faults::start_load,
    healing::assert_healed_in_time,
};

#[test]
fn a_leader_in_the_minority_confirms_nothing_and_reads_nothing_stale() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let load = start_load(&cluster, 2);
        for round in 0..2 {
            let value = |version: &str| Bytes::from(format!("{version}-{round}"));
            assert_eq!(cluster.write(Method::PUT, "/kv/k", value("before")).await.status, StatusCode::OK);
            let old = cluster.leader().await;
            let lost = network().lost_packets();
            cluster.cut_off(old);
            let new = cluster.wait_for_leader(&others(old)).await;
            assert_ne!(new, old);
            let written = cluster.write_at(&others(old), Method::PUT, "/kv/k", value("after")).await;
            assert_eq!(written.status, StatusCode::OK);
            // The old leader may not answer, but must not return a stale value.
            for _ in 0..3 {
                if let Ok(read) = cluster.get(old, "/kv/k").await
                    && read.status == StatusCode::OK
                {
                    assert_eq!(read.body, value("after"), "a stale read in the minority");
                }
            }
            let lonely = cluster.ask(old, Method::PUT, "/kv/lonely", &[], "x").await;
            assert!(
                !lonely.is_ok_and(|answer| answer.status == StatusCode::OK),
                "a write without a majority"
            );
            let stale = cluster.get(old, "/kv/k?consistency=serializable").await.unwrap();
            assert_eq!(stale.body, value("before"), "a local read needs nobody");
            assert!(network().lost_packets() > lost, "no link was cut, so nothing is proved");

            let began = Instant::now();
            heal_network();
            cluster.wait_until_whole(old).await;
            assert_healed_in_time(began);
            // The first read that it answers must be current.
            assert_eq!(cluster.until_status(old, "/kv/k", StatusCode::OK).await.body, value("after"));
        }
        load.verify(&cluster).await;
    });
}

#[test]
fn a_follower_in_the_minority_neither_disturbs_the_majority_nor_answers_for_it() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        cluster.write(Method::PUT, "/kv/k", "before").await;
        cluster.wait_for_equal_state().await;
        let leader = cluster.leader().await;
        let term = |state: serde_json::Value| state["term"].as_u64().unwrap();
        let before = term(cluster.json(leader, "/raft/state").await.unwrap());
        let apart = (leader + 1) % 3;
        cluster.cut_off(apart);
        for number in 0..50 {
            let written = cluster.write_at(&others(apart), Method::PUT, "/kv/k", format!("{number}")).await;
            assert_eq!(written.status, StatusCode::OK);
        }
        let read = cluster.get(apart, "/kv/k").await;
        assert!(
            !read.is_ok_and(|read| read.status == StatusCode::OK),
            "a linearizable read without a majority"
        );
        assert!(network().lost_packets() > 0, "no link was cut, so nothing is proved");
        let began = Instant::now();
        heal_network();
        cluster.wait_for_equal_state().await;
        assert_healed_in_time(began);
        assert_eq!(cluster.until_status(apart, "/kv/k", StatusCode::OK).await.body, "49");
        // Thanks to pre-vote, its return did not depose the leader.
        assert_eq!(term(cluster.json(leader, "/raft/state").await.unwrap()), before, "pre-vote is off");
    });
}
