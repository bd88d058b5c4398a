//! Membership storms, simulated: the same decisions as in production (state machine, failure detector, leader's
//! reconciliation) on simulated nodes, links, disks and time, replayable by seed.
//!
//! Raft is modelled by its guarantees and not tested here (`consensus.rs`). `QUEUEBENCH_SIM_SEEDS=10000` runs the long
//! form, and `QUEUEBENCH_SIM_SEED=n` replays one storm. Both need `-- --ignored`.

mod consensus;
mod invariants;
mod leases;
mod node;
mod scale;
mod storm;
mod world;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable}: not a number")))
}

#[test]
#[ignore = "needs both cores for several seconds"]
fn storms_leave_nothing_broken() {
    let (first, count) = match number("QUEUEBENCH_SIM_SEED") {
        Some(seed) => (seed, 1),
        None => (0, number("QUEUEBENCH_SIM_SEEDS").unwrap_or(100)),
    };
    let next = AtomicU64::new(first);
    let total = storm::Totals::default();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + count {
                        break;
                    }
                    let run = catch_unwind(AssertUnwindSafe(|| storm::run(seed, &total)));
                    assert!(run.is_ok(), "storm failed; again with QUEUEBENCH_SIM_SEED={seed}");
                }
            });
        }
    });
    println!("{count} storms: {total}");
    if count >= 100 {
        total.assert_eventful();
    }
}

#[test]
fn the_same_seed_gives_the_same_storm() {
    let [first, second] = [storm::Totals::default(), storm::Totals::default()];
    storm::run(7, &first);
    storm::run(7, &second);
    assert_eq!(first.to_string(), second.to_string());
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_a_hundred_nodes_agree() {
    scale::report();
}

#[test]
fn a_death_is_agreed_on_within_its_detection_and_a_second() {
    scale::deaths();
}
