//! The cluster serves whenever a majority can reach each other, and stays linearizable. The time is simulated.

use queuebench_simulation::network::Losses;
use rand::{RngExt as _, SeedableRng as _, seq::IndexedRandom as _, seq::SliceRandom as _};
use rand_pcg::Pcg64Mcg;
use tokio::time::sleep;

use super::{
    shared_uplinks::time_to_store,
    simulated_cluster::{Call, SimulatedCluster},
    *,
};
use crate::timing::ELECTION_TIMEOUT;

pub(super) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A cluster that has acknowledged a write, and has had time to settle.
pub(super) async fn serving(elections: &[Duration], round_trip: Duration, seed: u64) -> SimulatedCluster {
    let cluster = SimulatedCluster::start(elections, round_trip, seed).await;
    let election = *elections.iter().min().unwrap();
    assert!(cluster.time_to_serve(Call::Write, election * 40).await.is_some(), "no cluster has formed");
    sleep(election * 2).await;
    cluster
}

async fn assert_serves_within(cluster: SimulatedCluster, limit: Duration) {
    assert!(cluster.time_to_serve(Call::Write, limit).await.is_some(), "no write within {limit:?}");
    for call in [Call::Read, Call::LeaseRead] {
        assert!(cluster.time_to_serve(call, limit).await.is_some(), "no {call:?} within {limit:?}");
    }
    assert_eq!(cluster.stop().await, Vec::<String>::new());
}

pub(super) fn cut(losses: &mut Losses, one: usize, other: usize) {
    losses[one][other] = 1.0;
    losses[other][one] = 1.0;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_lets_its_last_follower_go() {
    let [leader, follower, dead, far @ ..] = [0, 1, 2, 3, 4];
    // The longer timeout is that of the last member in a rolling change.
    for followers_timeout in [ELECTION_TIMEOUT, ms(3_000)] {
        let mut elections = [ELECTION_TIMEOUT; 5];
        elections[follower] = followers_timeout;
        let cluster = serving(&elections, ms(2), 0).await;
        cluster.lead_with(leader).await;
        sleep(ELECTION_TIMEOUT).await;
        for member in 0..5 {
            cut(&mut cluster.network.loss.lock(), dead, member);
        }
        for member in far {
            cut(&mut cluster.network.loss.lock(), leader, member);
        }
        assert_serves_within(cluster, followers_timeout + ELECTION_TIMEOUT * 4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn distant_members_form_a_cluster_and_outlast_a_second_of_loss() {
    for election in [ELECTION_TIMEOUT, ms(3_000)] {
        let cluster = serving(&[election; 3], ms(400), 0).await;
        *cluster.network.loss.lock() = vec![vec![1.0; 3]; 3];
        sleep(ms(1_000)).await;
        *cluster.network.loss.lock() = vec![vec![0.0; 3]; 3];
        assert_serves_within(cluster, ms(7_000)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_stays_although_every_heartbeat_is_answered_late() {
    let cluster = serving(&[ELECTION_TIMEOUT; 3], ms(200), 0).await;
    // Responses to entries renew the lease too.
    cluster.stop_clients();
    let leader = &cluster.nodes[cluster.leader().unwrap()];
    let term = leader.status().term;
    sleep(ELECTION_TIMEOUT * 8).await;
    leader.write("far".into()).await.unwrap();
    assert_eq!(leader.status().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_distant_leader_hands_over_before_it_stops() {
    let cluster = serving(&[ELECTION_TIMEOUT; 3], ms(200), 0).await;
    let old = cluster.leader().unwrap();
    cluster.nodes[old].hand_over().await;
    assert!(cluster.leader().is_some_and(|leader| leader != old));
    cluster.nodes[old].shutdown(ms(1_000)).await;
    assert_serves_within(cluster, ms(1_500)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_serves_no_stale_read_by_its_lease() {
    // The longer timeout is that of the last member in a rolling change.
    for leaders_timeout in [ELECTION_TIMEOUT, ms(3_000)] {
        let cluster = serving(&[leaders_timeout, ELECTION_TIMEOUT, ELECTION_TIMEOUT], ms(2), 0).await;
        cluster.lead_with(0).await;
        cluster.read_only_by_lease(true);
        sleep(ELECTION_TIMEOUT).await;
        for member in 0..3 {
            cut(&mut cluster.network.loss.lock(), 0, member);
        }
        let leased = cluster.nodes[0].read_leased(|_| ()).await;
        assert!(leased.is_ok(), "the leader had no lease: {leased:?}");
        sleep(ELECTION_TIMEOUT * 4).await;
        assert_serves_within(cluster, ELECTION_TIMEOUT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_missed_its_removal_learns_of_it() {
    let cluster = serving(&[ELECTION_TIMEOUT; 3], ms(2), 0).await;
    let leader = cluster.leader().unwrap();
    let gone = (leader + 1) % 3;
    for member in 0..3 {
        cut(&mut cluster.network.loss.lock(), gone, member);
    }
    cluster.nodes[leader].remove_member(cluster.nodes[gone].identity.node()).await.unwrap();
    sleep(ELECTION_TIMEOUT * 6).await;
    assert!(!cluster.nodes[gone].is_removed(), "it only knows that it is cut off");
    *cluster.network.loss.lock() = vec![vec![0.0; 3]; 3];
    sleep(ELECTION_TIMEOUT * 8).await;
    let removed: Vec<_> = (0..3).filter(|member| cluster.nodes[*member].is_removed()).collect();
    assert_eq!(removed, [gone]);
}

/// The last two are the largest entries of the cluster library, which encodes 1 MiB in base64, and of the store.
const VALUE_BYTES: [usize; 8] = [100, 100, 100, 20_000, 20_000, 200_000, 1_398_104, 1_572_864];

/// Gives each way its own fate: it is sound, cut, or loses some packets.
fn draw_losses(size: usize, random: &mut Pcg64Mcg) -> Losses {
    let mut losses = vec![vec![0.0; size]; size];
    let fates =
        [[0.0, 0.0], [0.0, 0.0], [1.0, 1.0], [1.0, 1.0], [0.0, 1.0], [1.0, 0.0], [0.1, 0.1], [0.5, 0.5]];
    for (one, other) in (0..size).flat_map(|one| (0..one).map(move |other| (one, other))) {
        [losses[one][other], losses[other][one]] = *fates.choose(random).unwrap();
    }
    losses
}

/// Draws a cluster and five networks in which a majority can reach each other. Before some, nothing is promised for a
/// while. Each member has an election timeout of its own, and each network gets a value of a drawn size to carry. The
/// members' own random timeouts do not follow the seed.
async fn check_five_networks(seed: u64) {
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let size = if seed.is_multiple_of(2) { 3 } else { 5 };
    let [round_trip, election] =
        [[2, 500], [40, 500], [200, 500], [400, 1_000]].choose(&mut random).unwrap().map(ms);
    let elections: Vec<_> =
        (0..size).map(|_| election * *[1, 1, 1, 4].choose(&mut random).unwrap()).collect();
    let mut cluster = serving(&elections, round_trip, seed).await;
    let megabits = *[4, 10, 1_000].choose(&mut random).unwrap();
    cluster.network.set_megabits_per_second(megabits);
    // A failover may have to outwait a dead connection, open another, and repeat its election.
    let mut limit = *elections.iter().max().unwrap() * 8 + round_trip * 20;
    for _ in 0..5 {
        cluster.read_only_by_lease(random.random());
        if random.random() {
            *cluster.network.loss.lock() = draw_losses(size, &mut random);
            sleep(ms(random.random_range(100..4_000))).await;
        }
        let mut members: Vec<usize> = (0..size).collect();
        members.shuffle(&mut random);
        // A majority with the leader in it is the easy case.
        members.sort_by_key(|member| Some(*member) == cluster.leader());
        let majority = &members[..=size / 2];
        let mut losses = draw_losses(size, &mut random);
        let loss = *[0.0, 0.0, 0.01].choose(&mut random).unwrap();
        for from in majority {
            for to in majority {
                losses[*from][*to] = loss;
            }
        }
        let bytes = *VALUE_BYTES.choose(&mut random).unwrap();
        cluster.begin_write(bytes).await;
        // The window begins with 16 KiB, and doubles in a round trip.
        let window_growth = round_trip * bytes.div_ceil(16 << 10).next_power_of_two().ilog2();
        // Two leaders may send the value, and the next majority may lack the earlier ones too.
        limit += (cluster.network.time_for(0, bytes * (size - 1)) + window_growth) * 2;
        cluster.network.loss.lock().clone_from(&losses);
        let outage = cluster.time_to_serve(Call::Write, limit).await;
        let outage = outage.unwrap_or_else(|| panic!("seed {seed}: no write within {limit:?} in {losses:?}"));
        println!(
            "round trip {round_trip:?}, {elections:?}, {megabits} Mbit/s, {bytes} bytes: a write after {outage:?}"
        );
        sleep(ms(random.random_range(0..1_000))).await;
    }
    assert_eq!(cluster.stop().await, Vec::<String>::new(), "seed {seed}");
}

fn check_drawn(check: impl AsyncFn(u64), seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(check(seed));
    }
}

/// Draws a cluster whose members each have one narrow uplink, and maybe a slow and a dead follower. No value may cost an
/// election, or take much longer than the uplink needs for a copy to each follower.
async fn check_shared_uplink(seed: u64) {
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let size = *[3, 5, 5, 7].choose(&mut random).unwrap();
    let [round_trip, election] =
        [[2, 500], [40, 500], [100, 500], [400, 1_000]].choose(&mut random).unwrap().map(ms);
    let mut megabits = *[2, 2, 4, 10].choose(&mut random).unwrap();
    // Seven members on uplinks of 2 Mbit/s need a longer election timeout if they are also 100 ms apart.
    if size == 7 && round_trip >= ms(100) {
        megabits = megabits.max(4);
    }
    let mut cluster = serving(&vec![election; size], round_trip, seed).await;
    cluster.network.set_megabits_per_second(megabits);
    let leader = cluster.leader().unwrap();
    let mut healthy: Vec<usize> = (0..size).map(|offset| (leader + offset) % size).collect();
    if random.random() {
        cluster.network.set_downlink(healthy.pop().unwrap(), 1);
    }
    if size > 3 && random.random() {
        let dead = healthy.pop().unwrap();
        for member in 0..size {
            cut(&mut cluster.network.loss.lock(), dead, member);
        }
    }
    println!("seed {seed}: {size} members, {healthy:?} healthy, {round_trip:?}, {megabits} Mbit/s");
    for _ in 0..3 {
        let bytes = random.random_range(10_000..400_000);
        let limit = cluster.network.time_for(leader, bytes * (size - 1)) * 5 / 4 + round_trip * 8 + election;
        let took = time_to_store(&mut cluster, &healthy, bytes).await;
        assert!(took < limit, "seed {seed}: {bytes} bytes took {took:?}");
        sleep(ms(random.random_range(0..500))).await;
    }
    assert_eq!(cluster.stop().await, Vec::<String>::new(), "seed {seed}");
}

#[test]
fn a_leader_stays_on_drawn_uplinks() {
    // This draws five members at 2 Mbit/s, with a slow and a dead follower.
    check_drawn(check_shared_uplink, [36]);
}

#[test]
#[ignore = "needs several minutes"]
fn long_check_a_leader_stays_on_forty_drawn_uplinks() {
    check_drawn(check_shared_uplink, 0..40);
}

#[test]
fn writes_resume_in_drawn_networks_with_a_connected_majority() {
    // These draw both sizes of cluster, mixed timeouts, and the largest values on the narrowest links.
    check_drawn(check_five_networks, [0, 3]);
}

#[test]
#[ignore = "needs several minutes"]
fn long_check_writes_resume_in_five_hundred_drawn_networks() {
    check_drawn(check_five_networks, 0..100);
}
