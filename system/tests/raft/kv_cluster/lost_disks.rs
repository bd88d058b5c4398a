//! Disks that come back older or empty, and the recovery procedures of `docs/system/kv.md`.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Output};

use http::{Method, StatusCode};
use queuebench_simulation::simulate;
use queuebench_waiting::until;

use crate::{
    common::copy_dir,
    kv_cluster::{cluster::Cluster, kvctl},
};

/// A stopped cluster of three, in which the members `behind` are restored to before the last write.
async fn roll_back(behind: &[usize]) -> Cluster {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.write(Method::PUT, "/kv/k", "old").await;
    cluster.wait_for_equal_state().await;
    let copies = tempfile::tempdir().unwrap();
    cluster.stop_all().await;
    for index in behind {
        copy_dir(&cluster.data_dir(*index), &copies.path().join(index.to_string()));
    }
    cluster.spawn_all();
    cluster.write(Method::PUT, "/kv/k", "new").await;
    cluster.wait_for_equal_state().await;
    cluster.stop_all().await;
    for index in behind {
        copy_dir(&copies.path().join(index.to_string()), &cluster.data_dir(*index));
    }
    cluster
}

/// The member neither votes nor serves and says why, after its next start too.
async fn assert_excluded(cluster: &mut Cluster, index: usize, reason: &str) {
    for round in 0..2 {
        if round > 0 {
            cluster.stop(index).await;
            cluster.spawn(index);
        }
        until("the member says what it has lost", async || {
            let ready = cluster.get(index, "/readyz").await.ok()?;
            let read = cluster.get(index, "/kv/k?consistency=serializable").await.ok()?;
            let says = [&ready, &read].map(|answer| {
                answer.status == StatusCode::SERVICE_UNAVAILABLE
                    && String::from_utf8_lossy(&answer.body).contains(reason)
            });
            (says == [true; 2]).then_some(())
        })
        .await;
    }
}

async fn join(cluster: &mut Cluster, leader: usize, name: &str) -> usize {
    let joiner = cluster.start_joiner(name).await;
    let member = serde_json::json!({ "id": name, "url": cluster.members[joiner].url }).to_string();
    until("the joiner is a member", async || {
        let added = cluster.ask(leader, Method::POST, "/raft/members", &[], member.clone()).await.ok()?;
        (added.status == StatusCode::OK).then_some(())
    })
    .await;
    cluster.wait_until_whole(joiner).await;
    joiner
}

#[test]
fn a_rolled_back_member_is_excluded_until_it_is_added_again() {
    simulate(async {
        let mut cluster = roll_back(&[0]).await;
        cluster.spawn_all();
        assert_excluded(&mut cluster, 0, "came back with an older copy").await;
        let leader = cluster.wait_for_leader(&[1, 2]).await;
        assert_eq!(cluster.get(leader, "/kv/k").await.unwrap().body, "new");
        cluster.stop(0).await;
        let removed = cluster.write_at(&[1, 2], Method::DELETE, "/raft/members/kv1", "").await;
        assert_eq!(removed.status, StatusCode::OK);
        let again = join(&mut cluster, leader, "kv1").await;
        assert_eq!(cluster.get(again, "/kv/k").await.unwrap().body, "new");
    });
}

#[test]
fn a_leader_detects_a_member_restored_from_a_live_copy() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        cluster.write(Method::PUT, "/kv/k", "old").await;
        cluster.wait_for_equal_state().await;
        let member = (cluster.leader().await + 1) % 3;
        let saved = tempfile::tempdir().unwrap();
        copy_dir(&cluster.data_dir(member), saved.path());
        cluster.write(Method::PUT, "/kv/k", "new").await;
        cluster.wait_for_equal_state().await;
        cluster.stop(member).await;
        copy_dir(saved.path(), &cluster.data_dir(member));
        cluster.spawn(member);
        assert_excluded(&mut cluster, member, "came back with an older copy").await;
    });
}

#[test]
fn a_rolled_back_majority_elects_no_leader_while_the_intact_member_runs() {
    simulate(async {
        let mut cluster = roll_back(&[0, 1]).await;
        cluster.spawn(2);
        cluster.until_status(2, "/healthz", StatusCode::OK).await;
        for index in [0, 1] {
            cluster.spawn(index);
        }
        for index in [0, 1] {
            assert_excluded(&mut cluster, index, "came back with an older copy").await;
        }
        assert_eq!(cluster.get(2, "/readyz").await.unwrap().status, StatusCode::SERVICE_UNAVAILABLE);
        // The administrator declares this member's state authoritative.
        cluster.stop_all().await;
        cluster.spawn_with(2, &["--force-new-cluster"]);
        cluster.wait_for_leader(&[2]).await;
        join(&mut cluster, 2, "kv1").await;
        // Leaving the flag set does no harm.
        cluster.stop(2).await;
        cluster.spawn_with(2, &["--force-new-cluster"]);
        cluster.wait_for_leader(&[2, 3]).await;
        let members = cluster.json(2, "/raft/members").await.unwrap();
        assert_eq!(members["members"].as_array().unwrap().len(), 2, "{members}");
        // Either of them may lead now.
        assert_eq!(cluster.write_at(&[2, 3], Method::GET, "/kv/k", "").await.body, "new");
        // After a start without the flag, it acts again.
        cluster.stop(3).await;
        cluster.stop(2).await;
        cluster.spawn(2);
        cluster.until_status(2, "/healthz", StatusCode::OK).await;
        cluster.stop(2).await;
        cluster.spawn_with(2, &["--force-new-cluster"]);
        cluster.wait_for_leader(&[2]).await;
        assert_eq!(cluster.get(2, "/kv/k").await.unwrap().body, "new");
    });
}

#[test]
fn an_intact_member_that_returns_to_a_rolled_back_majority_is_excluded() {
    simulate(async {
        let mut cluster = roll_back(&[0, 1]).await;
        for index in [0, 1] {
            cluster.spawn(index);
        }
        cluster.write_at(&[0, 1], Method::PUT, "/kv/k", "other").await;
        cluster.spawn(2);
        assert_excluded(&mut cluster, 2, "came back with an older copy").await;
        cluster.write_at(&[0, 1], Method::PUT, "/kv/k", "again").await;
        // The decision survives a restart.
        cluster.stop(0).await;
        cluster.spawn(0);
        cluster.write_at(&[0, 1], Method::PUT, "/kv/k", "and again").await;
    });
}

#[test]
fn empty_disks_do_not_bootstrap_while_a_founder_is_down_or_has_data() {
    simulate(async {
        let mut cluster = Cluster::start(3, &[]).await;
        cluster.write(Method::PUT, "/kv/k", "v").await;
        cluster.wait_for_equal_state().await;
        cluster.stop_all().await;
        for index in [0, 1] {
            fs::remove_dir_all(cluster.data_dir(index)).unwrap();
            cluster.spawn(index);
        }
        for index in [0, 1] {
            until("it waits for the last founder", async || {
                let ready = cluster.get(index, "/readyz").await.ok()?;
                let said = String::from_utf8_lossy(&ready.body).into_owned();
                said.contains(&format!("{}: connection", cluster.members[2].url)).then_some(())
            })
            .await;
        }
        cluster.spawn(2);
        for index in [0, 1] {
            assert_excluded(&mut cluster, index, "lost its data directory").await;
        }
        assert_eq!(cluster.json(2, "/raft/state").await.unwrap()["members"].as_array().unwrap().len(), 3);
    });
}

fn kvctl(args: &[&str]) -> Output {
    kvctl::command().args(args).output().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_a_serving_member_comes_back_as_a_cluster() {
    let mut cluster = Cluster::start(1, &[]).await;
    for number in 0..50 {
        cluster.write(Method::PUT, &format!("/kv/{number}"), vec![b'v'; 10_000]).await;
    }
    let before = cluster.json(0, "/raft/hash").await.unwrap();
    let (dir, url) = (tempfile::tempdir().unwrap(), cluster.members[0].url.clone());
    let file = dir.path().join("backup");
    let file = file.to_str().unwrap();
    let saved = kvctl(&["--seeds", &url, "backup", file]);
    assert!(saved.status.success(), "{saved:?}");
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    let nowhere = kvctl(&["--seeds", &url, "backup", &format!("{file}.d/backup")]);
    assert_eq!(nowhere.status.code(), Some(1), "a wrong path is not a missing leader: {nowhere:?}");
    // macOS has no such device.
    if fs::exists("/dev/full").unwrap() {
        std::os::unix::fs::symlink("/dev/full", format!("{file}.unfinished")).unwrap();
        let full = kvctl(&["--seeds", &url, "backup", file]);
        assert_eq!(full.status.code(), Some(1), "nor is a full disk: {full:?}");
        assert!(String::from_utf8_lossy(&full.stderr).contains("backup.unfinished: No space"), "{full:?}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "only the earlier backup stays");
    cluster.write(Method::PUT, "/kv/later", "v").await;
    cluster.stop(0).await;

    let data = cluster.data_dir(0);
    // With the slash that a shell's completion adds.
    let typed = format!("{}/", data.display());
    let restore = ["restore", file, "--id", "kv1", "--advertise", &url, "--data", &typed];
    let refused = kvctl(&restore);
    assert_eq!(refused.status.code(), Some(1), "it wrote over data");
    fs::remove_dir_all(&data).unwrap();
    let damaged = fs::read(file).unwrap();
    fs::write(file, &damaged[..damaged.len() - 1]).unwrap();
    assert_eq!(kvctl(&restore).status.code(), Some(1), "a part of a backup was taken");
    assert!(!data.exists());
    fs::write(file, &damaged).unwrap();
    let restored = kvctl(&restore);
    assert!(restored.status.success(), "{restored:?}");
    cluster.spawn(0);
    cluster.wait_for_leader(&[0]).await;
    assert_eq!(cluster.json(0, "/raft/hash").await.unwrap(), before);
    join(&mut cluster, 0, "kv2").await;
}
