//! The harness against faulty queues: it counts every injected fault ("lie") exactly, and none for a correct queue.

mod evidence;

use queuebench_reports::record::{Delivery, DeliveryVerdict};

use crate::liar::Lie;
use crate::trial::{at_once, trial, trial_as};

/// 1,000 messages.
const PROFILE: &str = r#"
name = "lies"
[workload]
payload = "128B"
producers = 1
consumers = 1
keys = { kind = "uniform", count = 1 }
[[phase]]
name = "steady"
model = "open"
rate = "5k/s"
duration = "200ms"
"#;

fn caught(lie: Lie) -> (Delivery, u64) {
    let (outcome, told) = trial(lie, PROFILE);
    let delivery = outcome.trial.delivery;
    assert_eq!(delivery.attempted, 1_000, "the whole plan was sent");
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
    assert_eq!((delivery.acknowledged, delivery.received), (1_000, 1_000));
    assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
    assert!(!delivery.drain_deadline_passed);
}

#[test]
fn a_phase_ends_although_the_queue_frees_no_slot() {
    let profile = format!("{PROFILE}in_flight = 4");
    assert_eq!(trial(Lie::AnswerAtFlush, &profile).0.trial.delivery.attempted, 4);
}

#[test]
fn the_load_begins_after_the_first_rebalance() {
    assert_eq!(caught(Lie::Rebalance { looks: 3 }).0.acknowledged, 1_000);
}

#[test]
fn each_kind_of_loss_is_counted() {
    let lies = [
        Lie::Lose { every: 500 },
        Lie::Corrupt { every: 50 },
        Lie::ForgetBeforeKill { last: 31 },
        Lie::AcknowledgeEarly { held: 37 },
    ];
    let found = at_once(lies, |lie| caught(lie).0);
    let wanted = [[2, 0, 0, 0, 0, 0], [20, 0, 0, 20, 0, 0], [31, 0, 0, 0, 0, 0], [37, 0, 0, 0, 0, 0]];
    assert_eq!(found.each_ref().map(counts), wanted, "{lies:?}");
    assert_eq!(found.map(|delivery| delivery.verdict), [DeliveryVerdict::Violated; 4], "{lies:?}");
}

#[test]
#[ignore = "needs most of a core"]
fn long_check_one_lost_in_ten_thousand_is_found() {
    let (outcome, told) = trial(Lie::Lose { every: 10_000 }, &PROFILE.replace("200ms", "4s"));
    let delivery = outcome.trial.delivery;
    assert_eq!((told, counts(&delivery)), (2, [2, 0, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn every_duplicate_is_counted() {
    let (delivery, told) = caught(Lie::Duplicate { every: 39 });
    assert_eq!((told, counts(&delivery)), (25, [0, 25, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn a_message_that_reaches_two_consumers_counts_once_in_the_figures() {
    let profile = PROFILE.replace("consumers = 1", "consumers = 4").replace("5k/s", "2k/s");
    let (outcome, _) = trial_as(Lie::DuplicateBehind { messages: 51 }, &profile, false);
    let phase = &outcome.trial.phases[0];
    assert_eq!((outcome.trial.delivery.duplicated, phase.end_to_end_us.count), (400 - 51, 400));
    assert!(phase.received_per_s < 2_001.0, "{}", phase.received_per_s);
}

/// The duplicate must come within the quiet time after the last message.
#[test]
#[ignore = "needs a calm machine"]
fn timed_a_duplicate_that_comes_after_everything_else_is_counted() {
    let (delivery, told) = caught(Lie::DuplicateLate { every: 1_000 });
    assert_eq!((told, counts(&delivery)), (1, [0, 1, 0, 0, 0, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn every_overtaken_message_is_counted() {
    let (delivery, told) = caught(Lie::Reorder { every: 25 });
    assert!(told > 30);
    assert_eq!(counts(&delivery), [0, 0, told, 0, 0, 0]);
    assert_eq!(delivery.verdict, DeliveryVerdict::Violated);
}

#[test]
fn foreign_messages_are_stray_and_no_violation() {
    let (delivery, told) = caught(Lie::Stray { every: 100 });
    assert_eq!((told, counts(&delivery)), (10, [0, 0, 0, 0, 10, 0]));
    assert_eq!(delivery.verdict, DeliveryVerdict::Kept);
}

#[test]
fn delivering_a_refused_message_is_a_violation() {
    let (delivery, told) = caught(Lie::Resurrect { every: 200 });
    assert_eq!((told, counts(&delivery)), (5, [0, 0, 0, 0, 0, 5]));
    assert_eq!((delivery.rejected, delivery.verdict), (5, DeliveryVerdict::Violated));
}

#[test]
fn what_a_failover_replays_or_reorders_is_counted() {
    assert_eq!(counts(&caught(Lie::ReplayAfterFailover { last: 41 }).0), [0, 41, 0, 0, 0, 0]);
    assert_eq!(counts(&caught(Lie::ReorderAfterFailover { last: 43 }).0), [0, 0, 43, 0, 0, 0]);
}

#[test]
fn a_log_that_is_rewritten_is_found_although_every_message_arrives() {
    let profile = format!("{PROFILE}[[fault]]\nat = '100ms'\nkind = 'restart'");
    let delivery = trial(Lie::RewriteAfterFailover { last: 47 }, &profile).0.trial.delivery;
    assert_eq!(counts(&delivery), [0; 6]);
    assert_eq!(delivery.violations, ["47 positions of the log held different messages for different reads"]);
}

/// Sends 100 messages whose consumer starts after a fault. Returns the counts of lies and of received messages.
fn after_a_fault(lie: Lie) -> (u64, u64) {
    let late = "consumers = 'absent'\n[[fault]]\nat = '50ms'\nkind = 'kill'\nduration = '50ms'";
    let (outcome, told) = trial(lie, &(PROFILE.replace("5k/s", "500/s") + late));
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
