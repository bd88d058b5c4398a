//! Writes that are sent again while the first try is still under way.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, future::join_all};
use http::{Method, StatusCode};
use queuebench_kv::{
    client::{FORWARD, HttpAnswer, KvClient},
    command::Command,
    grpc::proto::PutRequest,
    server::KvServer,
    service::{Kv, KvError, Limits},
};
use queuebench_raft::{
    disk::memory::{Fault, MemoryDisk},
    identity::Membership,
    node::{NodeConfig, WriteError},
};
use queuebench_service::telemetry::metrics::Registry;
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use tempfile::TempDir;

use crate::{
    common::listen,
    kv_cluster::{
        cluster::{Cluster, assert_error, body, heal_network, others, route},
        grpc::keys,
    },
    process::LONG_ELECTION_TIMEOUT,
};

const ID: (&str, &str) = ("idempotency-key", "once");
static VALUE: [u8; 200_000] = [7; 200_000];

/// A store of one member that leads. Its disk may hang, so it runs on real time.
async fn single_member() -> (KvServer, MemoryDisk, TempDir) {
    let (dir, disk) = (tempfile::tempdir().unwrap(), MemoryDisk::new());
    let (listener, url) = listen().await;
    let founders = Membership::Founder(vec![url.clone()]);
    let config = NodeConfig {
        segment_bytes: 1 << 16,
        election_timeout: LONG_ELECTION_TIMEOUT,
        ..NodeConfig::new("kv1", &url, founders, dir.path())
    };
    let server = KvServer::start_on(listener.into(), config.into(), Arc::new(disk.clone())).await.unwrap();
    KvClient::new(&[url], DEADLINE).put(b"first", "1".into()).await.unwrap();
    (server, disk, dir)
}

/// Puts a large value with [`ID`] at a member, which forwards it unless it leads.
async fn put(cluster: &Cluster, member: usize, key: &str) -> HttpAnswer {
    let url = cluster.url(member, &format!("/kv/{key}"));
    let value = Bytes::from_static(&VALUE);
    cluster.client.send(Method::PUT, &url, &[ID, (FORWARD, "1")], value, DEADLINE).await.unwrap()
}

async fn until_replicating(cluster: &Cluster, member: usize) {
    until("the write is pending", async || {
        let progress = cluster.ask(member, Method::GET, "/raft/progress", &[ID], "").await.ok()?;
        (body(&progress)["replicating"] == true).then_some(())
    })
    .await;
}

/// Sends [`put`], and hangs up once the write is pending at that member.
async fn put_and_hang_up(cluster: &Cluster, member: usize, key: &str) {
    tokio::select! {
        answer = put(cluster, member, key) => panic!("the write did not wait: {answer:?}"),
        () = until_replicating(cluster, member) => {}
    }
}

async fn last_log_index(cluster: &Cluster, member: usize) -> u64 {
    let ask = async || cluster.json(member, "/raft/state").await?["last_log_index"].as_u64();
    until("the member tells its state", ask).await
}

#[tokio::test]
async fn retries_wait_for_a_write_that_was_dropped_or_timed_out() {
    let (server, disk, _dir) = single_member().await;
    let kv = server.kv().clone();
    let before = kv.node().applied_next();
    let dropped = Command::put("a", "v").with_request_id("dropped");
    let late = Command::put("b", "v").with_request_id("late");
    let reused = Command::put("c", "v").with_request_id("late");

    disk.fail_now(Fault::Stall);
    assert!(kv.write(&dropped, None).now_or_never().is_none());
    let mut first = pin!(kv.write(&late, None));
    assert!(first.as_mut().now_or_never().is_none());
    tokio::time::pause();
    tokio::time::advance(kv.node().write_timeout() + Duration::from_millis(10)).await;
    tokio::time::resume();
    assert!(matches!(first.await, Err(KvError::Write(WriteError::Unknown(_)))));

    let mut retries = pin!(join_all([&dropped, &late, &late, &reused].map(|again| kv.write(again, None))));
    assert!(retries.as_mut().now_or_never().is_none());
    disk.resume();
    let answers = retries.await;
    let revisions: Vec<_> = answers[..3].iter().map(|answer| answer.as_ref().unwrap().revision).collect();
    assert_eq!(revisions, [3, 4, 4]);
    assert!(matches!(answers[3], Err(KvError::IdReused)), "{answers:?}");
    assert_eq!(kv.write(&late, None).await.unwrap().revision, 4);

    let (next, _) = kv.node().write_at(Command::put("d", "v").encode_bytes()).await.unwrap();
    assert_eq!(next - before, 2, "the entries for two writes");
    server.shutdown().await;
}

#[test]
fn a_value_crosses_each_link_once_however_it_is_retried() {
    simulate(async {
        // The leader stays leader while its entries are held back.
        let cluster = Cluster::start(3, &["--election-ms=10000"]).await;
        cluster.write(Method::PUT, "/kv/first", "1").await;
        let leader = cluster.leader().await;
        let [one, other] = others(leader)[..] else { unreachable!() };
        let before = last_log_index(&cluster, leader).await;
        let hold = |held| {
            for follower in [one, other] {
                route(leader, follower).hold_large_requests.send_replace(held);
            }
        };
        hold(true);
        put_and_hang_up(&cluster, one, "k").await;
        until_replicating(&cluster, leader).await;

        let over_grpc = async |member| {
            let request =
                PutRequest { key: "k".into(), value: Bytes::from_static(&VALUE), request_id: ID.1.into() };
            keys(&cluster, member).await.put(request).await.unwrap().into_inner().revision
        };
        let over_http = async |member| body(&put(&cluster, member, "k").await)["revision"].as_i64().unwrap();
        let members = [leader, one, other];
        let retry_everywhere = async || {
            let reuse = |member| put(&cluster, member, "another");
            let (grpc, http, reused) = tokio::join!(
                join_all(members.map(over_grpc)),
                join_all(members.map(over_http)),
                join_all(members.map(reuse))
            );
            assert_eq!((grpc, http), (vec![3; 3], vec![3; 3]));
            for answer in reused {
                assert_error(&answer, StatusCode::UNPROCESSABLE_ENTITY, "idempotency_key_reused");
            }
        };
        let release = async {
            until_replicating(&cluster, other).await;
            hold(false);
        };
        tokio::join!(retry_everywhere(), release);
        // And again, now that it is applied.
        retry_everywhere().await;

        cluster.wait_for_equal_state().await;
        assert_eq!(last_log_index(&cluster, leader).await, before + 1);
        let copies = |from, to| route(from, to).carried_bytes() / VALUE.len();
        assert_eq!([copies(one, leader), copies(other, leader)], [1, 0], "forwarded");
        assert_eq!([copies(leader, one), copies(leader, other)], [1, 1], "replicated");
    });
}

#[test]
fn a_new_leader_answers_a_retry_from_the_entry_that_it_inherited() {
    simulate(async {
        let mut cluster = Cluster::start(4, &["--election-ms=2000"]).await;
        cluster.write(Method::PUT, "/kv/first", "1").await;
        let leader = cluster.leader().await;
        cluster.wait_for_equal_state().await;
        let [heir, rest @ ..] = [1, 2, 3].map(|step| (leader + step) % 4);
        let before = last_log_index(&cluster, heir).await;
        // Only the heir gets the entry. Two of four cannot commit it, and nobody else can win the next election.
        for other in rest {
            route(leader, other).hold_large_requests.send_replace(true);
            route(heir, other).hold_large_requests.send_replace(true);
        }
        put_and_hang_up(&cluster, leader, "k").await;
        until("the heir has the entry", async || last_log_index(&cluster, heir).await > before).await;
        cluster.kill(leader);
        assert_eq!(cluster.leader().await, heir);

        let release = async {
            until_replicating(&cluster, heir).await;
            for other in rest {
                route(heir, other).hold_large_requests.send_replace(false);
            }
        };
        let (answer, ()) = tokio::join!(put(&cluster, heir, "k"), release);
        assert_eq!((answer.status, &body(&answer)["revision"]), (StatusCode::OK, &3.into()));
        let proposed = until("metrics", async || {
            cluster.metric(heir, r#"kv_proposals_total{outcome="committed"}"#).await
        });
        assert!(proposed.await < 1.0, "the heir appended the write again");
    });
}

#[test]
fn a_retry_is_applied_if_the_pending_write_was_lost_with_its_leader() {
    simulate(async {
        let cluster = Cluster::start(3, &["--election-ms=1500"]).await;
        cluster.write(Method::PUT, "/kv/first", "1").await;
        let leader = cluster.leader().await;
        let follower = others(leader)[0];
        for other in others(leader) {
            route(leader, other).hold_large_requests.send_replace(true);
        }
        put_and_hang_up(&cluster, follower, "k").await;
        until_replicating(&cluster, leader).await;
        cluster.cut_off(leader);
        for other in others(leader) {
            route(leader, other).hold_large_requests.send_replace(false);
        }
        cluster.wait_for_leader(&others(leader)).await;
        // The old leader cannot tell the outcome.
        assert_ne!(put(&cluster, leader, "k").await.status, StatusCode::OK);

        let applied_at = async |member| {
            let retry =
                async || Some(put(&cluster, member, "k").await).filter(|answer| answer.status.is_success());
            body(&until("the retry succeeds", retry).await)
        };
        let answer = applied_at(follower).await;
        assert_eq!(answer["version"], 1);
        heal_network();
        assert_eq!(applied_at(leader).await, answer);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_over_quota_gets_the_result_of_the_first_try() {
    let (server, disk, _dir) = single_member().await;
    let kv = server.kv().clone();
    // The same member, as writers see it after the quota is used up.
    let limits = Limits { quota_bytes: 1, ..Limits::default() };
    let full = Kv::new(kv.node().clone(), limits, &Registry::default(), None);

    disk.fail_now(Fault::Stall);
    let once = Command::put("k", "v").with_request_id("once");
    let mut first = pin!(kv.write(&once, None));
    let mut again = pin!(full.write(&once, None));
    let other = Command::put("k", "w");
    let mut another = pin!(full.write(&other, None));
    assert!(first.as_mut().now_or_never().is_none() && again.as_mut().now_or_never().is_none());
    assert!(another.as_mut().now_or_never().is_none());
    disk.resume();
    let (first, again) = (first.await.unwrap(), again.await.unwrap());
    assert_eq!((first.revision, &first.outcomes), (again.revision, &again.outcomes));
    another.await.unwrap_err();
    server.shutdown().await;
}
