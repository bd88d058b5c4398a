//! What clients see of the bounds on a member's disk, at their real sizes.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use http::{Method, StatusCode};
use queuebench_kv::{client::HttpClient, server::start_at};
use queuebench_raft::{
    disk::{Disk, DiskFile, RealDisk},
    identity::Membership,
    node::NodeConfig,
};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};

use crate::kv_cluster::cluster::{Cluster, assert_error, bind, body};

const VALUE_BYTES: usize = 500_000;

fn bytes_in(folder: &Path) -> u64 {
    let files = folder.read_dir().into_iter().flatten().flatten();
    files.flat_map(|file| file.metadata()).map(|file| file.len()).sum()
}

/// Bytes of the log and the snapshots in a data directory.
fn used_bytes(dir: &Path) -> u64 {
    bytes_in(&dir.join("wal")) + bytes_in(&dir.join("snap"))
}

/// The file system, as if it had only so many bytes for one data directory.
#[derive(Debug)]
struct Share {
    dir: PathBuf,
    bytes: u64,
}

impl Disk for Share {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<Option<u64>> {
        Ok(Some(self.bytes.saturating_sub(used_bytes(&self.dir))))
    }
}

#[test]
fn overwriting_one_key_cuts_the_log() {
    simulate(async {
        let cluster = Cluster::start(1, &["--quota-bytes=20000000", "--history-revisions=1"]).await;
        let value = Bytes::from(vec![1; VALUE_BYTES]);
        for _ in 0..40 {
            assert_eq!(cluster.write(Method::PUT, "/kv/one", value.clone()).await.status, StatusCode::OK);
        }
        // A snapshot is due after 16 MiB, and 8 MiB of what it covers are kept. Its own size depends on how far the history was
        // compacted at that moment, so only the log has a bound here.
        let log = cluster.data_dir(0).join("wal");
        until("the log is cut", async || bytes_in(&log) < 17_000_000).await;
        assert!(cluster.metric(0, "raft_log_bytes").await.unwrap() < 12_000_000.0);
    });
}

#[test]
fn a_disk_below_the_quota_answers_507_until_deletes_make_room() {
    simulate(async {
        let dir = tempfile::tempdir().unwrap();
        let (listener, url) = bind().await;
        let config = NodeConfig::new("only", &url, Membership::Founder(vec![url.clone()]), dir.path());
        let disk = Arc::new(Share { dir: dir.path().into(), bytes: 24 << 20 });
        let server = start_at(listener, config.into(), disk).await.unwrap();
        let client = HttpClient::with_tls(None);
        let ask = async |method: Method, key: u32| {
            let value = Bytes::from(vec![1; if method == Method::PUT { VALUE_BYTES } else { 0 }]);
            client.send(method, &format!("{url}/kv/{key}"), &[], value, DEADLINE).await.unwrap()
        };
        let until_ok = async |method: Method, key| {
            let is_ok = async || ask(method.clone(), key).await.status == StatusCode::OK;
            until(&format!("{method} {key}"), is_ok).await;
        };
        // Their history would not fit.
        for _ in 0..12 {
            until_ok(Method::PUT, 0).await;
        }
        let mut keys = 1;
        let refused = loop {
            let answer = ask(Method::PUT, keys).await;
            match answer.status {
                StatusCode::OK => keys += 1,
                // The room may end between the two checks of one write.
                StatusCode::TOO_MANY_REQUESTS => {}
                _ => break answer,
            }
            assert!(keys < 20, "the disk has no room for a snapshot of so many values");
        };
        assert_error(&refused, StatusCode::INSUFFICIENT_STORAGE, "no_space");
        assert!(body(&refused)["message"].as_str().unwrap().starts_with("database space exceeded"));
        assert_eq!(ask(Method::GET, 0).await.body.len(), VALUE_BYTES);
        for key in 0..keys {
            until_ok(Method::DELETE, key).await;
        }
        until_ok(Method::PUT, 0).await;
        assert_eq!(*server.kv().node().fatal().borrow(), None);
        server.shutdown().await;
    });
}
