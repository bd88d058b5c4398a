//! Data directories that earlier releases wrote.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use queuebench_kv::{client::KvClient, server::start_at, service::Consistency, store::Store};
use queuebench_raft::{disk::RealDisk, identity::Membership, node::NodeConfig};
use queuebench_simulation::simulate;
use queuebench_waiting::{DEADLINE, until};

use crate::{common::released_data, kv_cluster::cluster::bind};

#[test]
fn data_of_the_first_release_opens_whole() {
    simulate(async {
        let dir = released_data();
        let known: Vec<_> = (19311..=19313).map(|port| format!("http://127.0.0.1:{port}")).collect();
        let listeners = [bind().await, bind().await, bind().await];
        let urls: Vec<_> = listeners.iter().map(|(_, url)| url.clone()).collect();
        let detours: BTreeMap<_, _> = known.iter().cloned().zip(urls.iter().cloned()).collect();
        let mut servers = Vec::new();
        for (index, (listener, _)) in listeners.into_iter().enumerate() {
            let name = format!("kv{}", index + 1);
            let founders = Membership::Founder(known.clone());
            let config = NodeConfig {
                detours: detours.clone(),
                segment_bytes: 1 << 16,
                ..NodeConfig::new(&name, &known[index], founders, dir.path().join(&name))
            };
            servers.push(start_at(listener, config.into(), Arc::new(RealDisk)).await.unwrap());
        }
        KvClient::new(&urls, DEADLINE).put(b"new", "v".into()).await.unwrap();
        for server in &servers {
            let read = |store: &Store| {
                let value = |key: String| store.get(&Bytes::from(key)).map(|pair| pair.value);
                let keys: Vec<_> = (1..=400).map(|number| value(format!("key/{number}"))).collect();
                (value("ready".into()), value("new".into()), keys)
            };
            // It may not know the leader yet.
            let read = async || server.kv().read(Consistency::Linearizable, read).await.ok();
            let (ready, new, keys) = until("a linearizable read", read).await;
            assert_eq!((ready, new), (Some("yes".into()), Some("v".into())));
            for (number, value) in (1..).zip(keys) {
                let written = (number % 10 != 1).then(|| Bytes::from(format!("value é {number}")));
                assert_eq!(value, written, "key/{number}");
            }
        }
        for server in servers {
            server.shutdown().await;
        }
    });
}
