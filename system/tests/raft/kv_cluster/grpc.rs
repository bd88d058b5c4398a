//! The gRPC API as a generated client sees it, and as clients abuse it.

use std::convert::Infallible;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use hyper_util::rt::TokioIo;
use queuebench_kv::grpc::proto::{
    AddMemberRequest, CompareAndSetRequest, Consistency, DeleteRequest, GetRequest, PutRequest, RangeRequest,
    RemoveMemberRequest, StatusRequest, TransferLeadershipRequest, cluster_client::ClusterClient,
    key_value_client::KeyValueClient,
};
use queuebench_simulation::{simulate, sockets};
use queuebench_waiting::{in_time, until};
use tokio::task::JoinSet;
use tonic::{Code, transport::Channel};
use tower::ServiceExt as _;

use crate::kv_cluster::{cluster::Cluster, interface::fill_budget};

pub(crate) async fn connect(cluster: &Cluster, index: usize) -> Channel {
    let url = format!("http://127.0.0.1:{}", cluster.members[index].grpc_port);
    let connector = tower::service_fn(|uri: http::Uri| async move {
        sockets::connect(uri.authority().unwrap().as_str()).await.map(TokioIo::new)
    });
    Channel::from_shared(url).unwrap().connect_with_connector(connector).await.unwrap()
}

pub(crate) async fn keys(cluster: &Cluster, index: usize) -> KeyValueClient<Channel> {
    KeyValueClient::new(connect(cluster, index).await)
}

#[test]
fn both_apis_serve_the_same_store() {
    simulate(async {
        let cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        let mut keys = keys(&cluster, leader).await;
        let put = |key: &'static str, value: &'static str| PutRequest {
            key: key.into(),
            value: value.into(),
            request_id: "once".into(),
        };
        let first = keys.put(put("a", "1")).await.unwrap().into_inner();
        assert_eq!((first.revision, first.version), (2, 1));
        assert_eq!(keys.put(put("a", "1")).await.unwrap().into_inner(), first, "the same id is applied once");
        assert_eq!(cluster.get(follower, "/kv/a").await.unwrap().body, "1");

        let mut change = CompareAndSetRequest {
            key: "a".into(),
            value: "2".into(),
            expected_mod_revision: 1,
            ..CompareAndSetRequest::default()
        };
        assert!(!keys.compare_and_set(change.clone()).await.unwrap().into_inner().succeeded);
        change.expected_mod_revision = first.revision;
        assert!(keys.compare_and_set(change).await.unwrap().into_inner().succeeded);

        // A follower serves reads itself.
        let mut there = self::keys(&cluster, follower).await;
        let get = |consistency: Consistency| GetRequest { key: "a".into(), consistency: consistency.into() };
        let found = there.get(get(Consistency::Linearizable)).await.unwrap().into_inner();
        let pair = found.pair.unwrap();
        assert_eq!((&pair.value[..], pair.mod_revision, pair.version), (&b"2"[..], 3, 2));

        for key in ["p1", "p2", "p3"] {
            keys.put(PutRequest { key: key.into(), ..PutRequest::default() }).await.unwrap();
        }
        let range = RangeRequest { key: "p".into(), end: "q".into(), limit: 2, ..RangeRequest::default() };
        let page = keys.range(range.clone()).await.unwrap().into_inner();
        assert_eq!((page.pairs.len(), page.more), (2, true));
        let all = keys.range(RangeRequest { limit: 0, ..range.clone() }).await.unwrap().into_inner();
        assert_eq!((all.pairs.len(), all.more), (3, false));
        let future = keys.range(RangeRequest { revision: 99, ..range }).await.unwrap_err();
        assert_eq!(future.code(), Code::OutOfRange);
        let delete = DeleteRequest { key: "a".into(), ..DeleteRequest::default() };
        assert_eq!(keys.delete(delete.clone()).await.unwrap().into_inner().deleted, 1);
        assert_eq!(keys.delete(delete).await.unwrap().into_inner().deleted, 0);
        assert!(keys.get(get(Consistency::Linearizable)).await.unwrap().into_inner().pair.is_none());
        assert_eq!(keys.put(PutRequest::default()).await.unwrap_err().code(), Code::InvalidArgument);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_of_large_values_is_no_larger_than_clients_take() {
    let cluster = Cluster::start(1, &[]).await;
    let mut keys = keys(&cluster, 0).await;
    let put = |key: &'static str, bytes| PutRequest {
        key: key.into(),
        value: vec![0u8; bytes].into(),
        ..PutRequest::default()
    };
    for key in ["a", "b", "c"] {
        keys.put(put(key, 1_572_864)).await.unwrap();
    }
    assert_eq!(keys.put(put("d", 1_572_865)).await.unwrap_err().code(), Code::InvalidArgument);
    let page = keys.range(RangeRequest::default()).await.unwrap().into_inner();
    assert_eq!((page.pairs.len(), page.more), (2, true));
}

/// A put that announces 1.5 MB, sends 200 kB of them and then nothing.
fn unfinished() -> http::Request<tonic::body::Body> {
    let begin = [Bytes::from_static(&[0, 0, 0x17, 0, 0]), Bytes::from(vec![0u8; 200_000])];
    let body = Body::from_stream(stream::iter(begin.map(Ok::<_, Infallible>)).chain(stream::pending()));
    let request = http::Request::post("/queuebench.kv.v1.KeyValue/Put");
    request.header("content-type", "application/grpc").body(tonic::body::Body::new(body)).unwrap()
}

#[test]
fn unfinished_calls_stay_within_the_byte_budget() {
    simulate(async {
        let cluster = Cluster::start(1, &[]).await;
        let mut keys = keys(&cluster, 0).await;
        let put =
            |bytes| PutRequest { key: "k".into(), value: vec![0u8; bytes].into(), ..PutRequest::default() };
        let _slow = fill_budget(&cluster).await;
        let channel = connect(&cluster, 0).await;
        let mut calls = JoinSet::new();
        for _ in 0..40 {
            calls.spawn(channel.clone().oneshot(unfinished()));
        }
        // Five of them fit into a megabyte.
        for _ in 0..35 {
            let refused = in_time("one more is refused", calls.join_next()).await;
            let refused = refused.unwrap().unwrap().unwrap();
            assert_eq!(refused.headers()["grpc-status"], "8");
        }
        keys.put(put(1_000)).await.unwrap();
        assert_eq!(keys.put(put(900_000)).await.unwrap_err().code(), Code::ResourceExhausted);
        // The budget of disconnected clients and of answered calls is free again.
        calls.shutdown().await;
        until("there is room", async || keys.clone().put(put(900_000)).await.ok()).await;
        for _ in 0..3 {
            keys.put(put(900_000)).await.unwrap();
        }
    });
}

#[test]
fn members_are_listed_added_and_made_leader() {
    simulate(async {
        let mut cluster = Cluster::start(1, &[]).await;
        let joiner = cluster.start_joiner("kv2").await;
        let mut members = ClusterClient::new(connect(&cluster, 0).await);
        let add =
            AddMemberRequest { id: "kv2".into(), url: cluster.members[joiner].url.clone(), learner: false };
        let added = members.add_member(add.clone()).await.unwrap().into_inner().members;
        assert!(added.iter().any(|member| member.id == "kv2" && member.voter), "{added:?}");
        let liar = AddMemberRequest { id: "kv3".into(), ..add };
        assert_eq!(members.add_member(liar).await.unwrap_err().code(), Code::InvalidArgument);
        let transfer = |to: &str| TransferLeadershipRequest { to: to.into() };
        assert_eq!(members.transfer_leadership(transfer("kv9")).await.unwrap_err().code(), Code::NotFound);
        members.transfer_leadership(transfer("kv2")).await.unwrap();
        let status = members.status(StatusRequest {}).await.unwrap().into_inner();
        assert_eq!((&*status.id, &*status.role, &*status.leader), ("kv1", "follower", "kv2"));
        assert_eq!(status.members.len(), 2);
        // Only the leader changes the membership; other members name the leader.
        let refused = members.remove_member(RemoveMemberRequest { id: "kv1".into() }).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable);
        assert_eq!(refused.metadata().get("x-raft-leader").unwrap(), "kv2");
        assert_eq!(refused.metadata().get("x-raft-leader-url").unwrap(), &*cluster.members[joiner].url);
    });
}
