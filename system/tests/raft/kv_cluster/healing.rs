//! How soon a cluster is whole again after each kind of fault. The tests beside each fault check what it must not lose.
//!
//! These check that too, so they are no `timed_` tests: a second try would hide a write that was lost once.

use std::time::Duration;

use crate::kv_cluster::{disks, faults, partitions};

/// How long a cluster may take, from a fault on, until all its members are back and have the same log.
const WHOLE: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_a_kill_or_a_pause() {
    faults::kill_one_at_a_time(WHOLE).await;
    faults::kill_all_at_once(WHOLE).await;
    faults::pause_the_leader(WHOLE).await;
    faults::leave_a_follower_behind(WHOLE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_a_cut_or_a_change_of_members() {
    partitions::cut_off_the_leader(WHOLE).await;
    partitions::cut_off_a_follower(WHOLE).await;
    faults::change_the_members(WHOLE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_a_fault_of_its_disks() {
    disks::cut_the_power(WHOLE).await;
    disks::stall_the_leaders_disk(WHOLE).await;
    disks::fill_the_leaders_disk(WHOLE).await;
}
