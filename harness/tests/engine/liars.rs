//! The harness against faulty queues: it counts every injected fault ("lie") exactly, and none for a correct queue.

mod evidence;

use std::time::Duration;

use queuebench_reports::record::{Delivery, DeliveryVerdict};

use crate::liar::Lie;
use crate::trial::{trial, trial_as};

const PROFILE: &str = r#"
name = "lies"
drain_deadline = "20s"
[workload]
payload = "128B"
producers = 1
consumers = 1
keys = { kind = "uniform", count = 1 }
[[phase]]
name = "steady"
model = "open"
rate = "20k/s"
duration = "1s"
"#;

fn caught(lie: Lie) -> (Delivery, u64) {
    // A phase gives up 2 s after its end, and a debug build beside other tests may need over 3 s for these messages.
    let (outcome, told) = trial(lie, &PROFILE.replace("20k/s", "4k/s").replace("\"1s\"", "\"5s\""));
    let delivery = outcome.trial.delivery;
    assert_eq!(delivery.attempted, 20_000, "the whole plan was sent");
    (delivery, told)
}

/// lost, duplicated, reordered, corrupted, stray, resurrected
fn counts(d: &Delivery) -> [u64; 6] {
    [d.lost, d.duplicated, d.reordered, d.corrupted, d.stray, d.resurrected]
}

#[test]
fn a_correct_queue_has_no_violations() {
    let (delivery, _) = caught(Lie::Honest);
    assert_eq!(counts(&delivery), [0; 6]);
    assert_eq!((delivery.acknowledged, delivery.received), (20_000, 20_000));
    assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
    assert!(!delivery.drain_deadline_passed);
}

#[test]
fn a_phase_ends_although_the_queue_frees_no_slot() {
    // The phase gives up 2 s after its planned end, while the queue is still silent.
    let stall = Lie::Stall { period: Duration::from_secs(600), length: Duration::from_secs(6) };
    let profile = PROFILE.replace("\"1s\"", "\"100ms\"") + "in_flight = 4";
    assert_eq!(trial(stall, &profile).0.trial.delivery.attempted, 4);
}

#[test]
fn the_load_begins_after_the_first_rebalance() {
    assert_eq!(caught(Lie::Rebalance { looks: 3 }).0.acknowledged, 20_000);
}

#[test]
fn one_lost_in_ten_thousand_is_found() {
    let (delivery, told) = caught(Lie::Lose { every: 10_000 });
    assert_eq!((told, counts(&delivery)), (2, [2, 0, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn every_duplicate_is_counted() {
    let (delivery, told) = caught(Lie::Duplicate { every: 777 });
    assert_eq!((told, counts(&delivery)), (25, [0, 25, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn a_message_that_reaches_two_consumers_counts_once_in_the_figures() {
    let profile = PROFILE.replace("consumers = 1", "consumers = 4").replace("20k/s", "2k/s");
    let (outcome, _) = trial_as(Lie::DuplicateLate { every: 2 }, &profile, false);
    let phase = &outcome.trial.phases[0];
    assert_eq!((outcome.trial.delivery.duplicated, phase.end_to_end_us.count), (1_000, 2_000));
    assert!(phase.received_per_s < 2_001.0, "{}", phase.received_per_s);
}

#[test]
fn a_duplicate_that_comes_after_everything_else_is_counted() {
    let (delivery, told) = caught(Lie::DuplicateLate { every: 20_000 });
    assert_eq!((told, counts(&delivery)), (1, [0, 1, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn every_overtaken_message_is_counted() {
    let (delivery, told) = caught(Lie::Reorder { every: 500 });
    assert!(told > 30);
    assert_eq!(counts(&delivery), [0, 0, told, 0, 0, 0]);
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn every_flipped_bit_is_counted_and_its_message_is_lost() {
    let (delivery, told) = caught(Lie::Corrupt { every: 1_000 });
    assert_eq!((told, counts(&delivery)), (20, [20, 0, 0, 20, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn foreign_messages_are_stray_and_no_violation() {
    let (delivery, told) = caught(Lie::Stray { every: 2_000 });
    assert_eq!((told, counts(&delivery)), (10, [0, 0, 0, 0, 10, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
}

#[test]
fn delivering_a_refused_message_is_a_violation() {
    let (delivery, told) = caught(Lie::Resurrect { every: 4_000 });
    assert_eq!((told, counts(&delivery)), (5, [0, 0, 0, 0, 0, 5]));
    assert_eq!((delivery.rejected, delivery.verdict), (5, DeliveryVerdict::Violated));
}

#[test]
fn what_is_forgotten_just_before_a_kill_is_lost() {
    let (delivery, told) = caught(Lie::ForgetBeforeKill);
    assert_eq!(counts(&delivery), [told, 0, 0, 0, 0, 0]);
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn what_a_failover_replays_or_reorders_is_counted() {
    assert_eq!(counts(&caught(Lie::ReplayAfterFailover { last: 41 }).0), [0, 41, 0, 0, 0, 0]);
    assert_eq!(counts(&caught(Lie::ReorderAfterFailover { last: 43 }).0), [0, 0, 43, 0, 0, 0]);
}

#[test]
fn a_log_that_is_rewritten_is_found_although_every_message_arrives() {
    let profile = format!("{PROFILE}[[fault]]\nat = '500ms'\nkind = 'restart'");
    let delivery = trial(Lie::RewriteAfterFailover { last: 47 }, &profile).0.trial.delivery;
    assert_eq!(counts(&delivery), [0; 6]);
    assert_eq!(delivery.violations, ["47 positions of the log held different messages for different reads"]);
}

#[test]
fn an_early_acknowledgement_is_a_loss_when_the_memory_is_gone() {
    let (delivery, _) = caught(Lie::AcknowledgeEarly { held: 37 });
    assert_eq!(counts(&delivery), [37, 0, 0, 0, 0, 0]);
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

/// Sends 100 messages whose consumer starts after a fault. Returns the counts of lies and of received messages.
fn after_a_fault(lie: Lie) -> (u64, u64) {
    let late = "consumers = 'absent'\n[[fault]]\nat = '100ms'\nkind = 'kill'\nduration = '100ms'";
    let (outcome, told) = trial(lie, &(PROFILE.replace("20k/s", "100/s") + late));
    (told, outcome.trial.delivery.received)
}

#[test]
fn a_late_consumer_waits_for_servers_that_recover_from_a_fault() {
    assert_eq!(after_a_fault(Lie::RefuseConsumers { attempts: 3 }), (3, 100));
}

#[test]
fn a_queue_that_seems_empty_while_it_recovers_has_lost_nothing() {
    assert_eq!(after_a_fault(Lie::HideWhileRecovering { every: 100 }), (1, 100));
}
