//! Writes that are sent again while the first try is still under way.

use std::{pin::pin, sync::Arc};

use futures_util::FutureExt as _;
use queuebench_system::{
    kv::{
        client::KvClient,
        command::Command,
        server::KvServer,
        service::{Kv, Limits},
    },
    raft::{
        disk::memory::{Fault, MemoryDisk},
        identity::Membership,
        node::NodeConfig,
    },
    telemetry::metrics::Registry,
};

use crate::{cluster::HEAL, common::listen};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_over_quota_gets_the_result_of_the_first_try() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), MemoryDisk::new());
    let (listener, url) = listen().await;
    let founders = Membership::Founder(vec![url.clone()]);
    let config = NodeConfig { segment_bytes: 1 << 16, ..NodeConfig::new("kv1", &url, founders, dir.path()) };
    let server = KvServer::start_on(listener.into(), config.into(), Arc::new(disk.clone())).await.unwrap();
    let kv = server.kv().clone();
    // Wait until the node is leader.
    KvClient::new(&[url], HEAL).put(b"first", "1".into()).await.unwrap();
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
