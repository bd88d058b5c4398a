//! A member whose state differs from the others'.

use queuebench_kv::{command::Command, service::KvError};
use queuebench_raft::{machine::Machine as _, node::reads::ReadError};

use super::*;

#[test]
fn a_state_that_differs_stops_reads_and_writes_until_it_is_cleared() {
    simulate(async {
        let cluster = Disks::start().await;
        let client = cluster.client();
        client.put(b"a", Bytes::from_static(b"1")).await.unwrap();
        let leader = cluster.leader().await;
        let kv = |index: usize| cluster.server(index).kv();
        let checks = |index: usize| kv(index).node().machine().read(Store::checks);
        let differs = |index: usize| kv(index).node().machine().read(Store::is_corrupt);

        kv(leader).compare_states().await.unwrap();
        // All members have reported, and the later hashes matched the first.
        until("a comparison", async || (0..3).all(|index| checks(index).1 == 3)).await;
        assert!(!differs(leader));

        // Simulates a memory fault or a bug.
        kv((leader + 1) % 3).node().machine().apply(0, Command::put("a", "2").encode_bytes());
        kv(leader).compare_states().await.unwrap();
        // Two hashes can raise the alarm. A third that came after it was cleared would raise it again.
        let has_ended = |index: usize| differs(index) && checks(index).1 == 3;
        until("the alarm on all members", async || (0..3).all(has_ended)).await;
        for index in 0..3 {
            let read = kv(index).read(Consistency::Serializable, Store::revision).await;
            assert!(matches!(read, Err(ReadError::Corrupt)), "{read:?}");
        }
        let refused = kv(leader).write_anywhere(&Command::put("b", "1"), None).await.unwrap_err();
        assert!(matches!(refused, KvError::Refused(_)), "{refused}");
        kv(cluster.leader().await).set_alarm(false).await.unwrap();
        kv(leader).write_anywhere(&Command::put("b", "1"), None).await.unwrap();
    });
}
