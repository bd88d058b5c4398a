//! Learners, and nodes that cannot be added, that move, that are gone, and that are named like others.

use http::{Method, StatusCode};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};
use serde_json::{Value, json};

use crate::{
    common::free_port,
    kv_cluster::cluster::{Cluster, assert_error, body},
};

async fn add(cluster: &Cluster, leader: usize, new: usize) -> (StatusCode, Value) {
    add_as(cluster, leader, new, false).await
}

async fn add_as(cluster: &Cluster, leader: usize, new: usize, learner: bool) -> (StatusCode, Value) {
    let new = &cluster.members[new];
    let member = json!({ "id": new.name, "url": new.url, "learner": learner }).to_string();
    let url = cluster.url(leader, "/raft/members");
    let answer = cluster.client.send(Method::POST, &url, &[], member.into(), DEADLINE).await.unwrap();
    (answer.status, body(&answer))
}

#[test]
fn a_node_that_raft_cannot_reach_gets_no_vote() {
    simulate(async {
        let port = free_port();
        let nobody = free_port();
        let detour = format!("--detour=http://127.0.0.1:{port}=http://127.0.0.1:{nobody}");
        let mut cluster = Cluster::start(1, &[&detour]).await;
        let joiner = cluster.start_joiner_at("kv2", port).await;
        let (status, refused) = add(&cluster, 0, joiner).await;
        assert_eq!((status, refused["error"].as_str()), (StatusCode::CONFLICT, Some("member_unreachable")));
        // With its vote nothing could be committed any more.
        let written = cluster.put(0, "/kv/k", "v").await;
        assert_eq!(written.status, StatusCode::OK);
        let members = cluster.json(0, "/raft/members").await.unwrap();
        assert_eq!(members["members"].as_array().unwrap().len(), 1);
    });
}

#[test]
fn a_member_that_moved_is_added_where_it_is() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        for _ in 0..2 {
            cluster.write(Method::PUT, "/kv/k", "before").await;
            let leader = cluster.leader().await;
            let moved = (leader + 1) % 3;
            cluster.kill(moved);
            cluster.move_to(moved, free_port());
            cluster.spawn(moved);
            cluster.until_status(moved, "/healthz", StatusCode::OK).await;
            let (status, members) = add(&cluster, leader, moved).await;
            assert_eq!(status, StatusCode::OK, "{members}");
            cluster.write(Method::PUT, "/kv/k", "after").await;
            cluster.wait_until_whole(moved).await;
            // The others send vote requests and redirect clients to its new address.
            let name = &cluster.members[moved].name;
            let url = &cluster.members[moved].url;
            for member in 0..3 {
                let state = cluster.json(member, "/raft/state").await.unwrap();
                let known = state["members"].as_array().unwrap().iter().find(|known| known["id"] == **name);
                assert_eq!(known.unwrap()["url"], **url);
            }
        }
    });
}

#[test]
fn no_two_members_have_the_same_name() {
    simulate(async {
        let mut cluster = Cluster::start(1, &[]).await;
        let first = cluster.start_joiner("kv2").await;
        assert_eq!(add(&cluster, 0, first).await.0, StatusCode::OK);
        let second = cluster.start_joiner("kv2").await;
        let (status, refused) = add(&cluster, 0, second).await;
        assert_eq!((status, refused["error"].as_str()), (StatusCode::CONFLICT, Some("invalid_change")));
        // Adding the existing member again succeeds.
        assert_eq!(add(&cluster, 0, first).await.0, StatusCode::OK);
    });
}

#[test]
fn a_learner_follows_until_it_gets_its_vote() {
    simulate(async {
        let mut cluster = Cluster::start(1, &[]).await;
        cluster.write(Method::PUT, "/kv/k", "v").await;
        let learner = cluster.start_joiner("kv2").await;
        let (status, members) = add_as(&cluster, 0, learner, true).await;
        assert_eq!((status, &members["members"][1]["voter"]), (StatusCode::OK, &json!(false)), "{members}");
        cluster.wait_until_whole(learner).await;
        assert_eq!(cluster.json(learner, "/raft/state").await.unwrap()["role"], "learner");
        assert_eq!(cluster.get(learner, "/kv/k").await.unwrap().body, "v");
        let refused = cluster.ask(0, Method::POST, "/raft/transfer", &[], r#"{"to":"kv2"}"#).await.unwrap();
        assert_error(&refused, StatusCode::CONFLICT, "invalid_change");
        assert!(body(&refused)["message"].as_str().unwrap().contains("'kv2' is a learner"), "{refused:?}");
        // Writes do not wait for the learner.
        cluster.pause(learner);
        assert_eq!(cluster.put(0, "/kv/k", "w").await.status, StatusCode::OK);
        cluster.resume(learner);

        let (status, members) = add(&cluster, 0, learner).await;
        assert_eq!((status, &members["members"][1]["voter"]), (StatusCode::OK, &json!(true)), "{members}");
        let (status, refused) = add_as(&cluster, 0, learner, true).await;
        assert_eq!((status, refused["error"].as_str()), (StatusCode::CONFLICT, Some("invalid_change")));
        // Do what the error message suggests.
        let removed = cluster.ask(0, Method::DELETE, "/raft/members/kv2", &[], "").await.unwrap();
        assert_eq!(removed.status, StatusCode::OK, "{:?}", removed.body);
        let (status, members) = add_as(&cluster, 0, learner, true).await;
        assert_eq!((status, &members["members"][1]["voter"]), (StatusCode::OK, &json!(false)), "{members}");
    });
}

#[test]
fn leadership_is_not_handed_to_a_member_that_is_gone() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        let leader = cluster.leader().await;
        let gone = (leader + 1) % 3;
        cluster.kill(gone);
        let before = cluster.json(leader, "/raft/state").await.unwrap()["term"].clone();
        let to = json!({ "to": cluster.members[gone].name }).to_string();
        let refused = cluster.ask(leader, Method::POST, "/raft/transfer", &[], to).await.unwrap();
        assert_error(&refused, StatusCode::CONFLICT, "member_unreachable");
        let written = cluster.put(leader, "/kv/k", "v").await;
        assert_eq!(written.status, StatusCode::OK, "the leader gave up its place");
        assert_eq!(cluster.json(leader, "/raft/state").await.unwrap()["term"], before);
    });
}

#[test]
fn members_that_all_moved_find_each_other_when_one_is_told() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        for index in 0..3 {
            cluster.stop(index).await;
            if index == 0 {
                // The first member now lacks an entry and cannot win an election. The last one can.
                cluster.write(Method::PUT, "/kv/k", "before").await;
            }
            cluster.move_to(index, free_port());
        }
        cluster.spawn_all();
        until("the last says what is missing", async || {
            let ready = cluster.get(2, "/readyz").await.ok()?;
            assert_ne!(ready.status, StatusCode::OK);
            std::str::from_utf8(&ready.body).unwrap().contains("POST /raft/members").then_some(())
        })
        .await;
        for moved in [0, 1, 2] {
            until("the last takes the new address", async || {
                let (status, _) = add(&cluster, 2, moved).await;
                (status == StatusCode::OK).then_some(())
            })
            .await;
        }
        cluster.write(Method::PUT, "/kv/k", "after").await;
        let members = cluster.json(2, "/raft/members").await.unwrap();
        for member in members["members"].as_array().unwrap() {
            assert!(cluster.members.iter().any(|known| member["url"] == *known.url), "{members}");
        }
    });
}
