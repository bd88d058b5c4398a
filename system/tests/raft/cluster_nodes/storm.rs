//! A storm: nodes are killed, paused and started again while values are written and
//! members are removed; in the end all agree, and nothing acknowledged is lost.
//!
//! `QUEUEBENCH_STORM_SECONDS=300` runs the long form on real processes, `QUEUEBENCH_STORM_SEED=n` the same faults again, and
//! `QUEUEBENCH_STORM_KEEP=1` keeps logs and data.

use std::{collections::BTreeMap, path::Path, time::Duration};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use queuebench_simulation::simulate;
use queuebench_waiting::until;
use rand::{Rng, RngExt as _, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::Value;
use tokio::time::Instant;

use crate::cluster_nodes::{
    order,
    processes::{Process, agree, leader_among},
    support::HEALTH,
};

const NODES: usize = 5;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}: not a number")))
}

pub(crate) async fn form(directory: &Path, count: usize) -> Vec<Process> {
    let mut nodes: Vec<_> = (1..=count).map(Process::new).collect();
    let first = nodes[0].http.clone();
    for node in &mut nodes {
        let known = if node.number == 1 { Vec::new() } else { vec![first.clone()] };
        node.start(directory, &known);
    }
    agree(&nodes).await;
    nodes
}

/// The other nodes, which a restarted node contacts.
fn others(nodes: &[Process], number: usize) -> Vec<String> {
    nodes.iter().filter(|node| node.number != number).map(|node| node.http.clone()).collect()
}

#[derive(Default)]
struct Writer {
    acknowledged: BTreeMap<String, String>,
    next: u64,
    refused: u64,
}

impl Writer {
    /// Writes to the nodes in turn until a deadline.
    async fn write_until(&mut self, nodes: &[Process], deadline: Instant) {
        while Instant::now() < deadline {
            let running: Vec<_> = nodes.iter().filter(|node| node.runs()).collect();
            let node = running[usize::try_from(self.next).unwrap() % running.len()];
            // Each key is written once: an unanswered write could be applied late and overwrite a newer one.
            let (key, value) = (format!("key-{}", self.next), self.next.to_string());
            self.next += 1;
            if node.put(&key, &value).await {
                self.acknowledged.insert(key, value);
            } else {
                self.refused += 1;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Everything acknowledged is in the file that each node exports, a moment later.
    async fn check(&self, nodes: &[Process], directory: &Path) {
        for node in nodes.iter().filter(|node| node.runs()) {
            let file = directory.join(node.id()).join("cluster-state.json");
            until(&format!("{} exports every value", node.id()), async || {
                let exported: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
                let holds = |(key, value): &(&String, &String)| {
                    exported["custom_data"][key.as_str()] == BASE64_STANDARD.encode(value)
                };
                let missing: Vec<_> = self.acknowledged.iter().filter(|entry| !holds(entry)).collect();
                if missing.is_empty() { Ok(()) } else { Err(format!("it lacks {missing:?}")) }
            })
            .await;
        }
    }
}

/// It hits at most two of five nodes, so that a majority remains.
struct Fault {
    victims: Vec<usize>,
    paused: bool,
    lasts: Duration,
}

impl Fault {
    fn draw(random: &mut impl Rng) -> Self {
        let positions: Vec<_> = (0..NODES).collect();
        let count = random.random_range(1..=2);
        let victims = positions.sample(random, count).copied().collect();
        let paused = random.random_bool(0.4);
        Self { victims, paused, lasts: Duration::from_millis(random.random_range(200..3_500)) }
    }
}

/// One fault, its end, and agreement after it.
async fn fault(
    nodes: &mut [Process],
    directory: &Path,
    Fault { victims, paused, lasts }: Fault,
    random: &mut impl Rng,
    writer: &mut Writer,
) -> String {
    for victim in &victims {
        if paused { nodes[*victim].pause() } else { nodes[*victim].kill() }
    }
    let removed = remove_a_survivor(nodes, &victims, random).await;
    writer.write_until(nodes, Instant::now() + lasts).await;
    for victim in &victims {
        if paused {
            nodes[*victim].resume();
        } else {
            let known = others(nodes, nodes[*victim].number);
            nodes[*victim].start(directory, &known);
        }
    }
    if let Some(removed) = removed {
        // A member that was removed on purpose stays out until it is restarted.
        let known = others(nodes, nodes[removed].number);
        nodes[removed].kill();
        nodes[removed].start(directory, &known);
    }
    let took = agree(nodes).await;
    let fault = if paused { "paused" } else { "killed" };
    format!("{fault} {victims:?} for {lasts:?}, removed {removed:?}, agreed {took:?} later")
}

/// Asks for the removal of a live member right after a fault, and returns that member unless the leader refused.
async fn remove_a_survivor(nodes: &[Process], victims: &[usize], random: &mut impl Rng) -> Option<usize> {
    let survivors: Vec<_> = (0..nodes.len()).filter(|position| !victims.contains(position)).collect();
    let offset = random.random_range(1..survivors.len());
    let leader = leader_among(nodes, &survivors).await;
    let member = *survivors.iter().cycle().skip_while(|position| **position != leader).nth(offset).unwrap();
    match nodes[leader].remove(&nodes[member]).await.as_str() {
        "200" => {
            let (members, _) = nodes[leader].view().await.unwrap();
            let live = survivors.iter().filter(|position| members.contains(&nodes[**position].id())).count();
            assert!(live * 2 > members.len(), "only {live} of {members:?} answer after a removal");
            Some(member)
        }
        "409" => None,
        // The leader has changed meanwhile, so the outcome may be unknown.
        _ => Some(member),
    }
}

#[test]
fn processes_that_are_killed_and_paused_agree_again_and_lose_nothing() {
    // Two dead nodes allow no removal, and one paused node does.
    let lasts = Duration::from_millis(500);
    let mut faults = [
        Fault { victims: vec![0, 3], paused: false, lasts },
        Fault { victims: vec![1], paused: true, lasts },
    ]
    .into_iter();
    simulate(storm(1, |_| faults.next()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a calm machine"]
async fn long_check_real_processes_that_are_killed_and_paused_lose_nothing() {
    let seed = number("QUEUEBENCH_STORM_SEED").unwrap_or_else(rand::random);
    println!("again with QUEUEBENCH_STORM_SEED={seed}");
    let lasts = Duration::from_secs(number("QUEUEBENCH_STORM_SECONDS").unwrap_or(12));
    let mut first_fault = None;
    let next_fault = |random: &mut Pcg64Mcg| {
        let began = *first_fault.get_or_insert_with(Instant::now);
        if began.elapsed() < lasts { Some(Fault::draw(random)) } else { None }
    };
    storm(seed, next_fault).await;
}

#[allow(clippy::print_stdout, reason = "a failure shows its faults")]
async fn storm(seed: u64, mut next_fault: impl FnMut(&mut Pcg64Mcg) -> Option<Fault>) {
    let mut directory = tempfile::tempdir().unwrap();
    if std::env::var_os("QUEUEBENCH_STORM_KEEP").is_some() {
        directory.disable_cleanup(true);
        println!("logs and data stay in {}", directory.path().display());
    }
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let mut nodes = form(directory.path(), NODES).await;
    let mut writer = Writer::default();
    let mut faults = 0;
    while let Some(next) = next_fault(&mut random) {
        println!("{}", fault(&mut nodes, directory.path(), next, &mut random, &mut writer).await);
        faults += 1;
    }
    writer.check(&nodes, directory.path()).await;
    let events = order::check(&nodes, directory.path());
    println!(
        "{faults} faults, {} writes, {} without an acknowledgement, {} values held on all nodes, {events} events told \
         in one order",
        writer.next,
        writer.refused,
        writer.acknowledged.len()
    );
    assert!(faults > 0 && !writer.acknowledged.is_empty());
}

/// What one death cost.
struct Failover {
    of_leader: bool,
    detected: Duration,
    agreed: Duration,
    moved: usize,
    hooks: u64,
}

/// Hooks that one node has delivered so far.
async fn delivered(node: &Process) -> u64 {
    let figures = node.get("/metrics/prometheus").await.unwrap();
    let line = figures.lines().find_map(|line| line.strip_prefix("cluster_hooks_delivered_total "));
    line.unwrap().parse().unwrap()
}

/// Kills a follower or, every other time, the leader, and waits until the others have taken over what it had.
async fn death(nodes: &mut [Process], directory: &Path, round: usize) -> Failover {
    let count = nodes.len();
    let leader = async || {
        let leader = nodes[0].json("/consensus/leader").await?;
        nodes.iter().position(|node| leader["leader_id"] == node.id())
    };
    let leader = until("a leader", leader).await;
    let followers: Vec<_> = (0..count).filter(|at| *at != leader).collect();
    let of_leader = round % 2 == 1;
    let victim = if of_leader { leader } else { followers[round / 2 % followers.len()] };
    let witness = followers[(round / 2 + 1) % followers.len()];
    // Members that have only just joined or returned may have no partitions yet, and nothing would move.
    let id = format!("{:?}", nodes[victim].id());
    until("the victim has partitions", async || {
        nodes[witness].view().await.is_some_and(|(_, partitions)| partitions.to_string().contains(&id))
    })
    .await;
    let (before, hooks) = (nodes[witness].view().await.unwrap().1, delivered(&nodes[witness]).await);
    nodes[victim].kill();
    let died = Instant::now();
    until("the death is noticed", async || {
        for node in nodes.iter().filter(|node| node.runs()) {
            if node.view().await.is_some_and(|(ids, _)| ids.len() < count) {
                return true;
            }
        }
        false
    })
    .await;
    let detected = died.elapsed();
    agree(nodes).await;
    let agreed = died.elapsed();
    let after = nodes[witness].view().await.unwrap().1;
    let (before, after) = (before.as_object().unwrap(), after.as_object().unwrap());
    let moved = before.iter().filter(|(id, partition)| after[*id] != **partition).count();
    // Hooks run after the change becomes visible.
    let new_hooks = async || Some(delivered(&nodes[witness]).await - hooks).filter(|count| *count > 0);
    let hooks = until("a hook reports the failure", new_hooks).await;
    let known = others(nodes, nodes[victim].number);
    nodes[victim].start(directory, &known);
    agree(nodes).await;
    Failover { of_leader, detected, agreed, moved, hooks }
}

#[test]
fn a_killed_process_is_detected_and_all_agree_within_a_second_more() {
    simulate(time_deaths(false));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a calm machine"]
async fn long_check_a_cluster_heals_soon_after_a_real_process_is_killed() {
    time_deaths(number("QUEUEBENCH_STORM_SECONDS").is_some()).await;
}

#[allow(clippy::print_stdout, reason = "the times are the result of the long form")]
async fn time_deaths(long: bool) {
    let (sizes, rounds) = if long { (vec![3, 5, 7], 8) } else { (vec![5], 2) };
    let mut deaths = Vec::new();
    for size in sizes {
        let directory = tempfile::tempdir().unwrap();
        let mut nodes = form(directory.path(), size).await;
        for round in 0..rounds {
            let died = death(&mut nodes, directory.path(), round).await;
            let Failover { of_leader, detected, agreed, moved, hooks } = &died;
            println!(
                "{size} nodes, {}: detected after {detected:?}, agreed after {agreed:?}, \
                 {moved} of 64 partitions changed, {hooks} hooks told on one node",
                who(*of_leader)
            );
            assert!(*moved > 0 && *hooks > 0);
            deaths.push(died);
        }
    }
    let allowed = HEALTH.detection() + Duration::from_secs(1);
    for of_leader in [false, true] {
        let mut deaths: Vec<_> = deaths.iter().filter(|death| death.of_leader == of_leader).collect();
        deaths.sort_by_key(|death| death.agreed);
        let mut spans: Vec<_> =
            deaths.iter().map(|death| death.agreed.saturating_sub(death.detected)).collect();
        spans.sort();
        let within = deaths.iter().filter(|death| death.agreed <= allowed).count();
        let (count, last) = (deaths.len(), deaths.len() - 1);
        println!(
            "{count} deaths of a {}: agreed after {:?}, {:?} in the middle, {:?} at most, {:?} to {:?} after the \
             detection; {within} within {allowed:?}, which is the failure detection and a second",
            who(of_leader),
            deaths[0].agreed,
            deaths[count / 2].agreed,
            deaths[last].agreed,
            spans[0],
            spans[last],
        );
        // The claim is for most deaths, so real processes need the many of the long form.
        if long || queuebench_simulation::is_running() {
            assert!(within * 10 >= count * 9, "{within} of {count} within {allowed:?}");
        } else {
            assert!(spans[0] <= Duration::from_secs(10), "from detection to agreement it took {spans:?}");
        }
    }
}

fn who(leads: bool) -> &'static str {
    if leads { "leader" } else { "follower" }
}
