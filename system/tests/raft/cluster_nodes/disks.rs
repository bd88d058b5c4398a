//! Members that start from an older copy, a surviving disk or a backup.

use queuebench_simulation::{simulate, sockets};
use queuebench_waiting::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{
    cluster_nodes::{processes::Process, storm::form},
    common::copy_dir,
};

/// The node has lost acknowledged writes, so it must serve no stale values and must report why.
#[test]
fn a_node_on_an_older_copy_of_its_disk_serves_no_old_values() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form(directory.path(), 3).await;
        assert!(nodes[0].put("key", "old").await);
        let mut back = nodes.pop().unwrap();
        until("the value there", async || back.get("/custom-data/key").await.is_some()).await;
        back.end().await;
        let disk = directory.path().join(back.id());
        let older = directory.path().join("older");
        copy_dir(&disk, &older);
        let known = [nodes[0].http.clone(), nodes[1].http.clone()];
        back.start(directory.path(), &known);
        until("the new value there", async || {
            nodes[0].put("key", "new").await
                && back.get("/custom-data/key").await.is_some_and(|value| value == "new")
        })
        .await;
        back.end().await;
        copy_dir(&older, &disk);
        back.start(directory.path(), &known);
        until("it says why it is not ready", async || {
            assert_ne!(back.get("/custom-data/key").await.as_deref(), Some("old"));
            back.not_ready().await.is_some_and(|why| why.contains("older copy of its data directory"))
        })
        .await;
        assert_eq!(nodes[1].get("/custom-data/key").await.as_deref(), Some("new"));
    });
}

/// The other members are permanently lost. One disk is enough to continue, and new machines replace them.
#[test]
fn a_cluster_of_one_is_made_from_a_disk_that_is_left() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form(directory.path(), 3).await;
        assert!(nodes[0].put("key", "value").await);
        let mut left = nodes.pop().unwrap();
        until("the value there", async || left.get("/custom-data/key").await.is_some()).await;
        nodes.clear();
        left.kill();
        left.start_with(directory.path(), &[], &[("FORCE_NEW_CLUSTER", "true")]);
        left.until_ready_alone().await;
        assert_eq!(left.get("/custom-data/key").await.as_deref(), Some("value"));
        let mut new = Process::new(1);
        let elsewhere = tempfile::tempdir().unwrap();
        new.start(elsewhere.path(), &[left.http.clone()]);
        until("a new machine has joined", async || {
            new.get("/custom-data/key").await.is_some() && new.get("/ready").await.is_some()
        })
        .await;
        // Leaving the setting on loses no member.
        left.kill();
        left.start_with(directory.path(), &[new.http.clone()], &[("FORCE_NEW_CLUSTER", "true")]);
        until("it is a member as before", async || {
            left.put("after", "x").await && left.json("/nodes").await.is_some_and(|nodes| nodes["total"] == 2)
        })
        .await;
    });
}

/// In HTTP/1.0 a response has no chunks, and ends with its connection.
async fn download(address: &str, path: &str) -> Vec<u8> {
    let mut stream = sockets::connect(address).await.unwrap();
    stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    assert!(response[8..].starts_with(b" 200 "), "{}", String::from_utf8_lossy(&response));
    let head_end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    response.split_off(head_end + 4)
}

#[test]
fn a_backup_of_a_serving_node_begins_another_cluster() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = form(directory.path(), 3).await;
        assert!(nodes[0].put("key", "value").await);
        let backup = directory.path().join("cluster.backup");
        std::fs::write(&backup, download(&nodes[2].http, "/backup").await).unwrap();
        drop(nodes);
        let mut new = Process::new(1);
        let elsewhere = tempfile::tempdir().unwrap();
        for value in ["value", "later"] {
            // The second start finds data and keeps it.
            new.start_with(elsewhere.path(), &[], &[("RESTORE", backup.to_str().unwrap())]);
            new.until_ready_alone().await;
            assert_eq!(new.get("/custom-data/key").await.as_deref(), Some(value));
            assert!(new.put("key", "later").await);
            new.kill();
        }
    });
}
