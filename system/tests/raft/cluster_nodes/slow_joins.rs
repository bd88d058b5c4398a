//! A node that joins over a narrow link.

use std::time::Duration;

use queuebench_cluster::{ClusterKit, Options};
use queuebench_simulation::{
    simulate,
    sockets::{self, Listener},
};
use queuebench_waiting::until;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::watch,
};

use crate::cluster_nodes::{
    processes::free_address,
    support::{agreed, ask, options, start, stop_all, three},
};

/// Passes connections on to `target`, each at 8 KiB a second while `is_slow` is set. Short messages pass at once.
async fn relay(mut listener: Listener, target: String, is_slow: watch::Receiver<bool>) {
    loop {
        let near = listener.accept().await;
        let Ok(far) = sockets::connect(&target).await else { continue };
        let is_slow = is_slow.clone();
        tokio::spawn(async move {
            let (mut near_in, mut near_out) = tokio::io::split(near);
            let (mut far_in, mut far_out) = tokio::io::split(far);
            let there = async {
                let mut buffer = [0; 2 << 10];
                while let read @ 1.. = near_in.read(&mut buffer).await? {
                    if read == buffer.len() && *is_slow.borrow() {
                        tokio::time::sleep(Duration::from_millis(250)).await;
                    }
                    far_out.write_all(&buffer[..read]).await?;
                }
                far_out.shutdown().await
            };
            tokio::try_join!(there, tokio::io::copy(&mut far_in, &mut near_out))
        });
    }
}

#[test]
fn a_slow_joiner_delays_no_removal_rebalance_lease_or_other_join() {
    simulate(async {
        let directory = tempfile::tempdir().unwrap();
        let nodes = three(directory.path()).await;
        let [first, second, dying] = &nodes;
        until("a large value", async || first.set_custom_data("large", vec![7; 600_000]).await.is_ok()).await;

        let listener = Listener::open();
        let advertise_raft_addr = listener.address().to_string();
        let raft_addr = free_address();
        let is_slow = watch::Sender::new(true);
        let relay = tokio::spawn(relay(listener, raft_addr.clone(), is_slow.subscribe()));
        let slow = Options { raft_addr, advertise_raft_addr, ..options(4, directory.path(), &[first]) };
        let slow = ClusterKit::start(slow).await.unwrap();
        until("it says that it catches up", async || {
            ask(&slow, "GET", "/ready", "", "").await.1.contains("it is catching up with the leader")
        })
        .await;

        dying.stop().await;
        until("a lease", async || first.grant_lease("l", "o", Duration::from_millis(500)).await.is_ok())
            .await;
        until("a removal and its rebalance", async || agreed(first, 2) && agreed(second, 2)).await;
        until("the lease ends", async || first.read(|state| state.leases().lease("l").is_none())).await;
        let healthy = start(5, directory.path(), &[first]).await;
        until("a replacement", async || agreed(&healthy, 3)).await;
        assert!(slow.custom_data("large").is_err(), "the link was not slow");

        is_slow.send_replace(false);
        until("the slow node joins too", async || agreed(&slow, 4)).await;
        stop_all([first, second, &healthy, &slow]).await;
        relay.abort();
    });
}
