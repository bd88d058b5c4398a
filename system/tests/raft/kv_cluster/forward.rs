//! Writes over gRPC at members that do not lead.

use std::{collections::BTreeSet, time::Duration};

use http::{Method, StatusCode};
use queuebench_kv::grpc::proto::{CompareAndSetRequest, DeleteRequest, PutRequest};
use queuebench_simulation::simulate;
use tokio::time::Instant;
use tonic::Code;

use crate::kv_cluster::{
    cluster::{Cluster, body},
    grpc::keys,
};

fn put(key: impl Into<String>, value: Vec<u8>, id: &'static str) -> PutRequest {
    PutRequest { key: key.into().into(), value: value.into(), request_id: id.into() }
}

#[test]
fn a_write_does_the_same_at_every_member() {
    simulate(async {
        let cluster = Cluster::start(3, &["--quota-bytes=20000"]).await;
        let leader = cluster.leader().await;
        let one = (leader + 1) % 3;
        let other = (leader + 2) % 3;
        let mut there = keys(&cluster, one).await;
        let first = there.put(put("a", b"1".to_vec(), "once")).await.unwrap().into_inner();
        assert_eq!((first.revision, first.version), (2, 1));
        for member in [other, leader] {
            let again = keys(&cluster, member).await.put(put("a", b"1".to_vec(), "once")).await.unwrap();
            assert_eq!(again.into_inner(), first, "the same id is applied once, whoever is asked");
        }
        let mut change =
            CompareAndSetRequest { key: "a".into(), value: "2".into(), ..CompareAndSetRequest::default() };
        assert!(!there.compare_and_set(change.clone()).await.unwrap().into_inner().succeeded);
        change.expected_mod_revision = first.revision;
        assert!(there.compare_and_set(change).await.unwrap().into_inner().succeeded);
        assert_eq!(cluster.get(leader, "/kv/a").await.unwrap().body, "2");
        let large = there.put(put("large", vec![0; 1_600_000], "")).await.unwrap_err();
        assert_eq!(large.code(), Code::InvalidArgument, "{large}");

        // The leader's quota applies to forwarded writes, and its alarm is raised.
        let mut written = 0;
        let full = loop {
            match there.put(put(format!("k{written}"), vec![0; 1000], "")).await {
                Ok(_) => written += 1,
                Err(full) => break full,
            }
            assert!(written < 100, "the quota does not hold");
        };
        assert_eq!((full.code(), written > 0), (Code::ResourceExhausted, true), "{full}");
        assert_eq!(cluster.json(leader, "/alarms").await.unwrap()["alarms"][0], "no_space");
        let delete = DeleteRequest { key: "a".into(), ..DeleteRequest::default() };
        assert_eq!(there.delete(delete).await.unwrap().into_inner().deleted, 1);
    });
}

#[test]
fn reported_write_outcomes_are_true_while_leaders_change() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        let mut done = 0;
        let mut refused = 0;
        let mut unknown = 0;
        for round in 0..2 {
            let leader = cluster.leader().await;
            let next = (leader + 1) % 3;
            let asked = (leader + 2) % 3;
            let writers = (0..4).map(|writer| {
                let client = keys(&cluster, asked);
                async move {
                    let mut keys = client.await;
                    let mut outcomes = Vec::new();
                    let end = Instant::now() + Duration::from_millis(600);
                    while Instant::now() < end {
                        let key = format!("{round}-{writer}-{}", outcomes.len());
                        let written = keys.put(put(key.clone(), Vec::new(), "")).await;
                        outcomes.push((key, written.map_or_else(|error| error.code(), |_| Code::Ok)));
                    }
                    outcomes
                }
            });
            let writers = futures_util::future::join_all(writers);
            let fault = async {
                tokio::time::sleep(Duration::from_millis(300)).await;
                if round % 2 == 0 {
                    let body = format!(r#"{{"to":"{}"}}"#, cluster.members[next].name);
                    let moved = cluster.ask(leader, Method::POST, "/raft/transfer", &[], body).await.unwrap();
                    assert_eq!(moved.status, StatusCode::OK);
                } else {
                    cluster.terminate(leader);
                }
            };
            let (outcomes, ()) = tokio::join!(writers, fault);
            if round % 2 == 1 {
                cluster.until_ended(leader).await;
                cluster.spawn(leader);
                cluster.wait_until_whole(leader).await;
            }
            let list = format!("/kv/?prefix={round}-&limit=1000");
            let list = body(&cluster.until_status(asked, &list, StatusCode::OK).await);
            assert_eq!(list["more"], false);
            let stored: BTreeSet<_> =
                list["kvs"].as_array().unwrap().iter().map(|pair| pair["key"].as_str().unwrap()).collect();
            for (key, said) in outcomes.into_iter().flatten() {
                match (said, stored.contains(key.as_str())) {
                    (Code::Ok, true) => done += 1,
                    (Code::Unavailable, false) => refused += 1,
                    (Code::DeadlineExceeded, _) => unknown += 1,
                    (said, found) => panic!("{key}: the answer was {said:?}, and the key is there: {found}"),
                }
            }
        }
        eprintln!("writes through a follower: {done} done, {refused} refused, {unknown} unknown");
        assert!(
            done > 100 && refused + unknown > 0,
            "no write met a change of leaders, so nothing is proved"
        );
    });
}

#[test]
fn a_write_forwarded_to_a_paused_leader_is_unknown_and_can_be_retried() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let mut there = keys(&cluster, (leader + 1) % 3).await;
        there.put(put("first", Vec::new(), "")).await.unwrap();
        cluster.pause(leader);
        let began = Instant::now();
        let silent = there.put(put("k", b"v".to_vec(), "once")).await;
        let waited = began.elapsed();
        cluster.resume(leader);
        assert_eq!(silent.unwrap_err().code(), Code::DeadlineExceeded);
        cluster.leader().await;
        let repeated = there.put(put("k", b"v".to_vec(), "once")).await.unwrap().into_inner();
        assert_eq!(repeated.version, 1, "the same id is applied once");
        assert!(waited < Duration::from_secs(15), "a deadline of 6 s took {waited:?}");
    });
}
