use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::{
    disk::memory::MemoryDisk,
    types::{Command, Entry, LeaderId},
};

/// A machine with empty replies and a configurable snapshot size.
#[derive(Default)]
struct Weight(AtomicUsize);

impl Machine for Weight {
    type Frozen = usize;

    fn apply(&self, _index: u64, _command: Bytes) -> Bytes {
        Bytes::new()
    }

    fn freeze(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn write(bytes: &usize, out: &mut dyn Write) -> io::Result<()> {
        io::copy(&mut io::repeat(1).take(*bytes as u64), out).map(|_| ())
    }

    fn restore(&self, _input: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn a_large_snapshot_waits_until_the_log_has_grown() {
    const LARGE: usize = 20 << 20;
    let machine = Arc::new(Weight::default());
    let store = SnapshotStore::open(Arc::new(MemoryDisk::new()), "/snap".into()).unwrap();
    let (mut replica, _applied) = Replica::open(machine.clone(), store.clone(), Arc::default()).unwrap();
    let mut next = 0;
    let mut apply = async |replica: &mut Replica<Weight>, bytes: usize| {
        let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index: next };
        next += 1;
        let entry = Entry { log_id, payload: Payload::Normal(Command(vec![0; bytes].into())) };
        replica.apply(futures_util::stream::iter([Ok((entry, None))])).await.unwrap();
    };
    // Small ones are taken whenever Raft asks.
    for bytes in [1, 1, LARGE] {
        machine.0.store(bytes, Ordering::Relaxed);
        apply(&mut replica, 1).await;
        replica.try_create_snapshot_builder(false).await.unwrap().build_snapshot().await.unwrap();
    }
    apply(&mut replica, LARGE / 8).await;
    assert!(replica.try_create_snapshot_builder(false).await.is_none());
    apply(&mut replica, LARGE / 4).await;
    assert!(replica.try_create_snapshot_builder(false).await.is_some());
    assert!(replica.try_create_snapshot_builder(false).await.is_none());
    assert!(replica.try_create_snapshot_builder(true).await.is_some());
    store.want();
    assert!(replica.try_create_snapshot_builder(false).await.is_some());
    assert!(replica.try_create_snapshot_builder(false).await.is_none());
}
