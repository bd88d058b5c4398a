//! A queue is blamed or cleared only with evidence.

use queuebench_reports::record::{Outcome, Trial};

use crate::common::trial;
use crate::liar::Lie;

fn hundred_messages(lie: Lie, drain_deadline: &str) -> Trial {
    trial(lie, &crate::PROFILE.replace("20k/s", "100/s").replace("20s", drain_deadline)).0.trial
}

#[track_caller]
fn assert_not_verified(trial: &Trial, not_received: u64, cause: &str) {
    assert_eq!((trial.delivery.lost, trial.not_received()), (0, not_received));
    assert!(trial.outcome().cause().is_some_and(|found| found.contains(cause)), "{:?}", trial.outcome());
}

#[test]
fn what_the_queue_still_holds_is_not_lost() {
    assert_not_verified(&hundred_messages(Lie::Withhold { every: 30 }, "2s"), 3, "the queue still held 3");
}

#[test]
fn what_our_client_cannot_read_is_not_lost() {
    assert_not_verified(&hundred_messages(Lie::Undecodable, "20s"), 100, "unknown codec");
}

#[test]
fn a_server_that_is_gone_at_the_end_is_not_cleared() {
    assert_not_verified(
        &hundred_messages(Lie::Die { after: 50 }, "2s"),
        0,
        "could not be read at the end: liar: gone",
    );
}

#[test]
fn a_short_drain_deadline_hides_no_loss() {
    let trial = hundred_messages(Lie::Lose { every: 30 }, "1s");
    assert_eq!((trial.delivery.lost, trial.outcome()), (3, Outcome::Broken));
}

#[test]
fn without_a_depth_only_the_last_message_shows_the_end() {
    let trial = hundred_messages(Lie::LoseUncounted { every: 30 }, "6s");
    assert_eq!((trial.delivery.lost, trial.outcome()), (3, Outcome::Broken));
    assert_not_verified(&hundred_messages(Lie::LoseUncounted { every: 50 }, "6s"), 2, "does not tell");
}
