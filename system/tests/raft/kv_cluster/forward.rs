//! Writes over gRPC at members that do not lead.

use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use queuebench_kv::grpc::proto::{CompareAndSetRequest, DeleteRequest, PutRequest};
use tonic::Code;

use crate::kv_cluster::{
    cluster::{Cluster, until},
    grpc::keys,
};

fn put(key: impl Into<String>, value: Vec<u8>, id: &'static str) -> PutRequest {
    PutRequest { key: key.into().into(), value: value.into(), request_id: id.into() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_does_the_same_at_every_member() {
    let cluster = Cluster::start(3, &["--quota-bytes=20000"]).await;
    let leader = cluster.leader().await;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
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
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs more than ten seconds"]
async fn reported_write_outcomes_are_true_while_leaders_change() {
    let mut cluster = Cluster::start(3, &[]).await;
    let (mut done, mut refused, mut unknown) = (0, 0, 0);
    for round in 0..6 {
        let leader = cluster.leader().await;
        let (next, asked) = ((leader + 1) % 3, (leader + 2) % 3);
        let writers = (0..8).map(|writer| {
            let client = keys(&cluster, asked);
            async move {
                let mut keys = client.await;
                let mut outcomes = Vec::new();
                let until = Instant::now() + Duration::from_secs(1);
                while Instant::now() < until {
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
                cluster.signal(leader, "TERM");
            }
        };
        let (outcomes, ()) = tokio::join!(writers, fault);
        if round % 2 == 1 {
            cluster.until_ended(leader).await;
            cluster.spawn(leader);
            cluster.wait_until_whole(leader).await;
        }
        for (key, said) in outcomes.into_iter().flatten() {
            let found = until("the key is looked for", async || {
                let answer = cluster.get(asked, &format!("/kv/{key}")).await.ok()?.status;
                [StatusCode::OK, StatusCode::NOT_FOUND].contains(&answer).then_some(answer == StatusCode::OK)
            });
            match (said, found.await) {
                (Code::Ok, true) => done += 1,
                (Code::Unavailable, false) => refused += 1,
                (Code::DeadlineExceeded, _) => unknown += 1,
                (said, found) => panic!("{key}: the answer was {said:?}, and the key is there: {found}"),
            }
        }
    }
    eprintln!("writes through a follower: {done} done, {refused} refused, {unknown} unknown");
    assert!(done > 100 && refused + unknown > 0, "no write met a change of leaders, so nothing is proved");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_forwarded_to_a_paused_leader_is_unknown_and_can_be_retried() {
    forward_to_a_paused_leader().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn timed_a_forwarded_write_ends_at_its_deadline() {
    let waited = forward_to_a_paused_leader().await;
    assert!(waited < Duration::from_secs(15), "a deadline of 6 s took {waited:?}");
}

/// Returns how long the write waited.
async fn forward_to_a_paused_leader() -> Duration {
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    let mut there = keys(&cluster, (leader + 1) % 3).await;
    there.put(put("first", Vec::new(), "")).await.unwrap();
    cluster.signal(leader, "STOP");
    let began = Instant::now();
    let silent = there.put(put("k", b"v".to_vec(), "once")).await;
    let waited = began.elapsed();
    cluster.signal(leader, "CONT");
    assert_eq!(silent.unwrap_err().code(), Code::DeadlineExceeded);
    cluster.leader().await;
    let repeated = there.put(put("k", b"v".to_vec(), "once")).await.unwrap().into_inner();
    assert_eq!(repeated.version, 1, "the same id is applied once");
    waited
}
