//! A leader's followers share its uplink. The time is simulated.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    networks::{cut, ms, serving},
    simulated_cluster::SimulatedCluster,
};
use crate::timing::ELECTION_TIMEOUT;

/// Writes a value, and returns how long the members needed to apply it. The leader must stay.
pub(super) async fn time_to_store(
    cluster: &mut SimulatedCluster,
    members: &[usize],
    bytes: usize,
) -> Duration {
    let leader = cluster.nodes[cluster.leader().unwrap()].clone();
    let term = leader.status().term;
    let began = Instant::now();
    let value = cluster.begin_write(bytes).await;
    while !members.iter().all(|member| cluster.nodes[*member].machine.has(&value)) {
        assert!(cluster.nodes.iter().all(|node| node.status().term <= term), "there was an election");
        assert!(began.elapsed() < ms(120_000), "the value is not stored");
        sleep(ms(10)).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn large_values_fill_a_narrow_uplink_and_cost_no_election() {
    for (size, megabits, round_trip, bytes) in [(5, 2, 2, 400_000), (7, 2, 40, 60_000), (5, 1, 2, 50_000)] {
        let mut cluster = serving(&vec![ELECTION_TIMEOUT; size], ms(round_trip), 0).await;
        cluster.stop_clients();
        cluster.network.set_megabits_per_second(megabits);
        let all: Vec<usize> = (0..size).collect();
        let needed = cluster.network.time_for(0, bytes * (size - 1));
        let took = time_to_store(&mut cluster, &all, bytes).await;
        assert!(took < needed * 11 / 10 + ms(200), "{took:?} for bytes that need {needed:?}");
        assert_eq!(cluster.stop().await, Vec::<String>::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_when_its_uplink_becomes_narrow() {
    let mut cluster = serving(&[ELECTION_TIMEOUT; 5], ms(2), 0).await;
    cluster.stop_clients();
    for megabits in [1_000, 2] {
        cluster.network.set_megabits_per_second(megabits);
        time_to_store(&mut cluster, &[0, 1, 2, 3, 4], 200_000).await;
        sleep(ELECTION_TIMEOUT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_opens_behind_a_queue_does_not_lengthen_it() {
    let mut cluster = serving(&[ELECTION_TIMEOUT; 5], ms(2), 0).await;
    cluster.stop_clients();
    cluster.network.set_megabits_per_second(2);
    // A new leader opens its pipelined connections while it sends its first value.
    cluster.lead_with((cluster.leader().unwrap() + 1) % 5).await;
    sleep(ELECTION_TIMEOUT).await;
    let leader = cluster.leader().unwrap();
    for _ in 0..2 {
        time_to_store(&mut cluster, &[0, 1, 2, 3, 4], 200_000).await;
    }
    let longest = cluster.network.longest_wait(leader);
    assert!(longest < ELECTION_TIMEOUT * 3 / 4, "a packet waited for {longest:?}");
}

#[tokio::test(start_paused = true)]
async fn distant_followers_lose_no_time_to_each_other_or_to_a_slow_or_dead_one() {
    let round_trip = ms(100);
    let mut cluster = serving(&[ELECTION_TIMEOUT; 5], round_trip, 0).await;
    cluster.stop_clients();
    cluster.network.set_megabits_per_second(1_000);
    let leader = cluster.leader().unwrap();
    let [slow, dead] = [(leader + 1) % 5, (leader + 2) % 5];
    // The first value shows that the link is fast.
    time_to_store(&mut cluster, &[leader], 20_000).await;
    for is_healthy in [true, false] {
        if !is_healthy {
            cluster.network.set_downlink(slow, 1);
            cut(&mut cluster.network.loss.lock(), leader, dead);
        }
        // What a single follower needs, whose window begins with 16 KiB.
        for (bytes, round_trips) in [(12_000, 1), (200_000, 4), (1_400_000, 7)] {
            sleep(ELECTION_TIMEOUT).await;
            let took = time_to_store(&mut cluster, &[leader], bytes).await;
            assert!(took < round_trip * (round_trips + 1), "{bytes} bytes took {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn followers_get_equal_shares_of_a_full_uplink() {
    let mut cluster = serving(&[ELECTION_TIMEOUT; 3], ms(2), 0).await;
    cluster.stop_clients();
    cluster.network.set_megabits_per_second(20);
    let leader = cluster.leader().unwrap();
    let [early, late] = [(leader + 1) % 3, (leader + 2) % 3];
    // One follower has nearly all of the uplink before the other can ask for its share.
    cluster.network.set_downlink(late, 1);
    cluster.keep_writing(8, 200_000);
    sleep(ms(1_000)).await;
    cluster.network.set_downlink(late, 1_000);
    sleep(ms(2_000)).await;
    let delivered = || {
        [early, late].map(|member| {
            cluster.nodes[leader].network.delivered_bytes(cluster.nodes[member].identity.node())
        })
    };
    let before = delivered();
    sleep(ms(1_000)).await;
    let after = delivered();
    let [to_early, to_late] = [after[0] - before[0], after[1] - before[1]];
    assert!(to_late > to_early * 2 / 3, "{to_late} bytes beside {to_early}");
}
