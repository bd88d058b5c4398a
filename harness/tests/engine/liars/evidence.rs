//! A queue is blamed or cleared only with evidence.

use std::time::{Duration, Instant};

use queuebench_model::{Fate, Outcome, Trial};
use queuebench_waiting::DEADLINE;

use super::PROFILE;
use crate::liar::Lie;
use crate::trial::{at_once, trial};

const SECOND: Duration = Duration::from_secs(1);

/// `rest` ends the profile.
fn hundred_messages_and(rest: &str, lie: Lie, drain_deadline: Duration) -> Trial {
    let phases = PROFILE.replace("5k/s", "500/s");
    trial(lie, &format!("drain_deadline = '{}s'{phases}{rest}", drain_deadline.as_secs())).0.trial
}

fn hundred_messages(lie: Lie, drain_deadline: Duration) -> Trial {
    hundred_messages_and("", lie, drain_deadline)
}

/// A trial that must not wait for its drain deadline. `rest` ends the profile.
fn without_the_deadline(lie: Lie, rest: &str) -> Trial {
    let began = Instant::now();
    let trial = hundred_messages_and(rest, lie, DEADLINE);
    assert!(began.elapsed() < DEADLINE, "it waited for the drain_deadline");
    trial
}

#[track_caller]
fn assert_not_verified(trial: &Trial, not_received: u64, cause: &str) {
    assert_eq!((trial.delivery.lost, trial.not_received), (0, not_received));
    assert!(trial.outcome().cause().is_some_and(|found| found.contains(cause)), "{:?}", trial.outcome());
}

#[test]
fn what_the_queue_still_holds_is_not_lost() {
    let trial = hundred_messages(Lie::Withhold { every: 30 }, SECOND);
    assert_not_verified(&trial, 3, "the queue still had 3");
    assert_evidence(&trial, Fate::Held, &[]);
}

#[test]
fn what_our_client_cannot_read_is_not_lost() {
    assert_not_verified(&hundred_messages(Lie::Undecodable, DEADLINE), 100, "unknown codec");
}

#[test]
#[ignore = "needs more than ten seconds"]
fn a_server_that_is_gone_at_the_end_is_not_cleared() {
    assert_not_verified(
        &hundred_messages(Lie::Die { after: 50 }, SECOND),
        0,
        "could not be read at the end: liar: gone",
    );
}

fn with_failing_consumers(lie: Lie, rest: &str) -> Trial {
    let trial = without_the_deadline(lie, rest);
    assert_eq!(trial.phases[0].response_us.count, 100);
    trial
}

#[test]
fn a_trial_whose_late_consumers_are_refused_keeps_its_figures() {
    let jobs = "[consumer]\nwork = '1ms'";
    // A backlog of up to 100 messages counts as drained at once, so the phase `more` adds ten.
    let drain = "[[phase]]\nname = 'more'\nmodel = 'open'\nrate = '100/s'\nduration = '100ms'\nconsumers = 'absent'\n\
        [[phase]]\nname = 'drain'\nmodel = 'open'\nrate = '100/s'\nduration = '100ms'";
    for (rest, sent) in [("", 100), (jobs, 100), (drain, 120)] {
        let lie = Lie::RefuseConsumers { attempts: u64::MAX };
        let trial = with_failing_consumers(lie, &format!("consumers = 'absent'\n{rest}"));
        assert_not_verified(&trial, sent, "could not be read at the end: liar: no leader yet");
        assert_eq!(trial.backlog.map(|backlog| backlog.time_to_parity_s), Some(0.0), "it never drained");
    }
}

#[test]
fn a_trial_whose_subscription_ends_keeps_what_had_arrived() {
    let trial = with_failing_consumers(Lie::EndSubscription { after: 60 }, "");
    assert_not_verified(&trial, 40, "the group is gone");
    assert_eq!(trial.phases[0].end_to_end_us.count, 60);
}

#[test]
fn a_short_drain_deadline_hides_no_loss() {
    let trial = hundred_messages(Lie::Lose { every: 30 }, SECOND);
    assert_eq!((trial.delivery.lost, trial.outcome()), (3, Outcome::Broken));
    assert_evidence(&trial, Fate::Lost, &[]);
}

#[test]
#[ignore = "needs several seconds"]
fn without_a_depth_only_the_last_message_shows_the_end() {
    let [last_arrives, last_is_lost] =
        at_once([30, 50], |every| hundred_messages(Lie::LoseUncounted { every }, 6 * SECOND));
    assert_eq!((last_arrives.delivery.lost, last_arrives.outcome()), (3, Outcome::Broken));
    assert_not_verified(&last_is_lost, 2, "does not tell");
}

#[test]
fn failed_sends_are_not_waited_for_once_every_acknowledged_message_has_arrived() {
    let trial = without_the_deadline(Lie::FailUncounted { after: 10 }, "");
    assert_eq!((trial.delivery.received, trial.delivery.unknown, trial.delivery.lost), (10, 90, 0));
}

#[test]
fn nothing_is_waited_for_if_nothing_was_acknowledged() {
    assert_not_verified(&without_the_deadline(Lie::Unreachable, ""), 0, "nothing was acknowledged");
}

#[test]
fn a_message_with_an_unknown_outcome_does_not_end_the_wait_for_an_acknowledged_one() {
    let trial = without_the_deadline(Lie::DelayBehindUnknown, "");
    assert_eq!((trial.delivery.acknowledged, trial.delivery.received), (99, 100));
}

#[test]
fn a_sound_queue_leaves_no_evidence() {
    assert_eq!(hundred_messages(Lie::Honest, DEADLINE).evidence, None);
}

#[test]
fn the_evidence_names_a_repeated_message() {
    let trial = hundred_messages(Lie::Duplicate { every: 30 }, DEADLINE);
    assert_evidence(&trial, Fate::Repeated, &["received", "received again"]);
}

/// The evidence names every thirtieth message, and its times.
#[track_caller]
fn assert_evidence(trial: &Trial, fate: Fate, outcomes: &[&str]) {
    let evidence = trial.evidence.as_ref().unwrap();
    let found: Vec<_> = evidence.messages.iter().map(|it| (it.fate, it.sequence.unwrap())).collect();
    assert_eq!(found, [29, 59, 89].map(|sequence| (fate, sequence)));
    assert_eq!(evidence.stretches.iter().map(|it| it.count).sum::<u64>(), 3);
    let first = &evidence.messages[0];
    assert_eq!(first.id.as_deref(), Some("0000000000000063-0000-0000000000001d"));
    let ([from, to], [_, acknowledged]) = (first.sent_s.unwrap(), first.acknowledged_s.unwrap());
    assert!((0.057..3.0).contains(&to) && to - from < 0.002 && from <= acknowledged, "{first:?}");
    assert_eq!(first.deliveries.iter().map(|it| &it.outcome).collect::<Vec<_>>(), outcomes);
}

#[test]
fn every_altered_message_is_listed() {
    let evidence = hundred_messages(Lie::Corrupt { every: 30 }, SECOND).evidence.unwrap();
    let altered = evidence.messages.iter().filter(|it| it.fate == Fate::Altered);
    let outcomes: Vec<_> = altered.map(|it| &it.deliveries.last().unwrap().outcome).collect();
    assert_eq!(outcomes, ["received with a wrong checksum"; 3]);
}

#[test]
#[ignore = "needs several seconds"]
fn the_evidence_is_bounded_and_has_the_key_whichever_producer_sent_it() {
    // With consumers, the second phase would wait ten seconds for what the first has lost.
    let profile = PROFILE.replace("producers = 1", "producers = 3").replace("count = 1", "count = 2");
    let profile = profile.replace("200ms", "500ms")
        + "consumers = 'absent'\n\
           [[phase]]\nname = 'rush'\nmodel = 'closed'\nin_flight = 3\nduration = '20ms'\nconsumers = 'absent'\n";
    let (outcome, told) = trial(Lie::LoseKey("key-000001"), &profile);
    let evidence = outcome.trial.evidence.unwrap();
    assert_eq!(evidence.stretches.iter().map(|it| it.count).sum::<u64>(), told);
    assert!(told > 1_000 && (500..=1_000).contains(&evidence.messages.len()));
    assert!(evidence.messages.iter().all(|it| it.key.as_deref() == Some("key-000001")));
}

/// 300 messages wait for one worker. The producer keeps the phase going until long after they are done.
#[test]
fn a_late_producer_does_not_excuse_a_backlog_that_outlasts_its_phase() {
    let profile = "name = 'drain'\nworkload = { payload = '128B', consumers = 1 }\nconsumer.work = '1ms'\n\
        phase = [{ name = 'build', model = 'open', rate = '3k/s', duration = '100ms', consumers = 'paused' }, \
        { name = 'drain', model = 'open', rate = '100/s', duration = '150ms', end_after_drain = '100ms' }]";
    let lie = Lie::SlowFlush(SECOND);
    assert_not_verified(&trial(lie, profile).0.trial, 0, "phase drain reached its `duration` of 150ms");
}
