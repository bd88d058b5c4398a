//! The runs that the judge gets wrong without one of its exceptions.
//!
//! A new exception needs a line here. If no seed draws its case, it needs a computed queue in the tests of its rule. An
//! exception that no test needs is to be deleted.

use std::ops::Range;

use queuebench_model::LoadVerdict;

use super::case::{Case, Phase, Shape, Subject, Work};
use super::check::{self, Mistake};
use super::queue;
use super::record::Load;

/// Each seed with the exception that it needs. A change of [`Case::draw`] needs new seeds.
const OF_KEEPING_UP: [(u64, &str); 16] = [
    (1, "the usual wait takes only the first message of a batch"),
    (90, "slower work stays the usual wait in the next phase"),
    (108, "waits that jump and stay level are slower work"),
    (126, "waits that swing by a factor of two are not level"),
    (360, "waits that jump where the server may stall are a backlog"),
    (2_479, "waits that a phase inherits are no jump"),
    (120, "a burst puts no more in work than the subject then finishes"),
    (1_285, "more messages are in work while the rate is higher"),
    (449, "a handful of messages is no backlog"),
    (1_414, "a gain of ten messages is no overload"),
    (1_216, "a second of the load is a large backlog in any phase"),
    (556, "a higher rate may take a little longer"),
    (261, "waits that tend to rise and leave a backlog prove nothing"),
    (958, "waits that rise within a peak are an overload"),
    (107, "a large backlog within a peak is an overload"),
    (354, "a stall within a peak is no overload"),
];

const OF_FAULTS: [(u64, &str); 12] = [
    (116, "of short gaps without service in between, only the longest counts"),
    (118, "messages that are on time divide two gaps"),
    (2_158, "so does any service, if the later gap is more than a lull of the load"),
    (2_079, "brief gaps do not add up"),
    (512, "a silence in publishing counts below the delay threshold"),
    (1_252, "a silence that the calm time had too does not"),
    (4_210, "only the last calm slices set the threshold"),
    (327, "a load with errors may go on having them"),
    (3_514, "a short spell counts in the first second of a fault"),
    (101, "with long work, the recovery lasts until the backlog is gone"),
    (1_122, "a backlog before the fault leaves the recovery undecided"),
    (337, "so does a load that rises meanwhile"),
];

#[test]
fn the_run_that_needs_an_exception_is_judged_rightly() {
    let mut wrong = Vec::new();
    for (seed, exception) in OF_KEEPING_UP.into_iter().chain(OF_FAULTS) {
        let mut mistakes = check::run(&Case::draw(seed)).mistakes;
        mistakes.retain(|(kind, ..)| *kind != Mistake::Undecided);
        if !mistakes.is_empty() {
            wrong.push(format!("seed {seed}, where {exception}: {mistakes:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The mistakes in a run without a fault, in which our producers stand still. `pause` gets the end of the first phase.
fn mistakes_with_pause(seed: u64, pause: fn(f64) -> Range<f64>) -> Vec<(Mistake, &'static str, String)> {
    let drawn = Case::draw(seed);
    let own_pause = Some(pause(drawn.phases[0].time.end));
    check::run(&Case { own_pause, fault: None, ..drawn }).mistakes
}

#[test]
fn a_backlog_that_our_pause_leaves_is_not_the_subjects() {
    for (seed, exception) in [(18, "it proves nothing in its own phase"), (11, "nor in the next one")] {
        let mut mistakes = mistakes_with_pause(seed, |end_s| 0.7 * end_s..end_s + 0.05);
        mistakes.retain(|(kind, ..)| *kind != Mistake::Undecided);
        assert_eq!(mistakes, [], "{exception}");
    }
}

#[test]
fn our_pause_does_not_excuse_an_overload() {
    let exceptions =
        [(9, "the server was slower than our lag"), (38, "our lag is a small part of the waits")];
    for (seed, exception) in exceptions {
        assert_eq!(mistakes_with_pause(seed, |end_s| 0.5 * end_s..0.5 * end_s + 0.3), [], "{exception}");
    }
}

/// A second of jobs at 50/s, with a worker for each.
fn light_load() -> Case {
    Case {
        seed: 0,
        subject: Subject::Jobs,
        phases: vec![steady(0.0..1.0)],
        capacity_per_s: 50.0,
        partitions: &[0],
        workers: 50,
        mean_work_s: 0.001,
        work: Work::Fixed,
        way_s: 0.0001,
        burst_every_s: None,
        rejected_share: 0.0,
        own_pause: None,
        in_flight: None,
        begins_unread: false,
        fault: None,
    }
}

fn steady(time: Range<f64>) -> Phase {
    Phase { time, shape: Shape::Steady { load: 1.0, is_poisson: false } }
}

/// That of the first phase.
fn load_verdict(case: &Case) -> LoadVerdict {
    let load = Load::for_case(case);
    load.run(case, &queue::play(case, &load.dues(case))).subjects[0].trials[0].phases[0].load_verdict
}

#[test]
fn a_lag_that_changes_no_figure_is_not_our_limit() {
    let verdict = |(pause_s, mean_work_s): (f64, f64)| {
        load_verdict(&Case { mean_work_s, own_pause: Some(0.0..pause_s), ..light_load() })
    };
    // A long lag, one under a millisecond, and one that is a small part of long work.
    let verdicts = [(0.03, 0.001), (0.0008, 0.001), (0.03, 2.0)].map(verdict);
    assert_eq!(verdicts, [LoadVerdict::GeneratorLimited, LoadVerdict::Ok, LoadVerdict::Ok]);
}

#[test]
fn a_lag_behind_the_servers_answers_is_not_our_limit() {
    // Each answer takes 40 ms, and a message is due every 20 ms.
    let blocked = Case { way_s: 0.02, in_flight: Some(1), ..light_load() };
    assert_eq!(load_verdict(&blocked), LoadVerdict::OfferedRateNotReached);
}

#[test]
fn our_lag_counts_while_messages_wait_for_paused_consumers() {
    let phases = vec![steady(0.0..1.0), steady(1.0..2.0)];
    let unread = Case { phases, begins_unread: true, own_pause: Some(0.0..0.03), ..light_load() };
    assert_eq!(load_verdict(&unread), LoadVerdict::GeneratorLimited);
}

#[test]
fn our_lag_does_not_excuse_a_subject_that_acknowledges_nothing() {
    let refusing = Case { rejected_share: 1.0, own_pause: Some(0.0..0.03), ..light_load() };
    assert_eq!(load_verdict(&refusing), LoadVerdict::OfferedRateNotReached);
}
