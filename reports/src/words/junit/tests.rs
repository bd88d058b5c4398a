use pretty_assertions::assert_eq;
use queuebench_model::DeliveryVerdict;

use super::*;
use crate::{
    conclusion::{Objective, sweep::Axis},
    record::{self, Run},
    sample,
    statistics::summarize,
};

/// nats and kafka, after a change to the record.
fn run(change: impl FnOnce(&mut Run)) -> Run {
    let (mut run, _) = sample::raw(3);
    run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
    run.skipped.clear();
    change(&mut run);
    summarize(&mut run);
    run
}

fn with_gate(mut run: Run, gate: &str, baseline: Option<&Run>) -> Run {
    crate::gate::add_gate(&mut run, gate, baseline);
    run
}

fn cases(run: &Run) -> Vec<TestCase> {
    of_run(&Concluded::of_record(run)).cases
}

/// Exactly one case does not pass.
#[track_caller]
fn assert_only(run: &Run, status: Status, name: &str, words: &str) {
    let mut others = cases(run);
    others.retain(|case| case.status != Status::Passed);
    let [case] = &others[..] else { panic!("{others:#?}") };
    assert_eq!((case.status, case.name.as_str()), (status, name));
    assert!(case.message.contains(words), "{}", case.message);
}

#[test]
fn a_good_run_passes_each_gate_and_promise() {
    let run = with_gate(run(|_| {}), "*.delivery.lost == 0", None);
    let cases = cases(&run);
    assert_eq!(
        Vec::from_iter(cases.iter().map(|case| (case.class, case.name.as_str(), case.status))),
        [
            (GATES, "nats in delivery: *.delivery.lost == 0", Status::Passed),
            (GATES, "kafka in delivery: *.delivery.lost == 0", Status::Passed),
            (PROMISES, "nats: delivery promise", Status::Passed),
            (PROMISES, "kafka: delivery promise", Status::Passed),
            (RUN, "the run is complete", Status::Passed),
        ]
    );
}

#[test]
fn a_failed_gate_is_a_failure_with_the_line_of_the_terminal() {
    let run = with_gate(run(|_| {}), "nats.steady-2k.p95 < 1ns", None);
    assert_only(
        &run,
        Status::Failure,
        "nats in steady-2k: nats.steady-2k.p95 < 1ns",
        &Concluded::of_record(&run).gates()[0].to_string(),
    );
}

#[test]
fn a_gate_that_is_not_decided_is_skipped() {
    let brief = run(|run| run.subjects.iter_mut().for_each(|subject| subject.trials.truncate(3)));
    let gate = "nats.steady-2k.p95 <= 1.001x baseline";
    let run = with_gate(brief.clone(), gate, Some(&brief));
    assert_only(&run, Status::Skipped, &format!("nats in steady-2k: {gate}"), "? nats");
}

#[test]
fn a_gate_without_a_result_fails() {
    let mut run = run(|_| {});
    run.verdicts.gate = Some("failed".to_owned());
    assert_only(&run, Status::Failure, "every gate fits the run", "does not fit");
}

#[test]
fn each_subject_meets_the_objective_or_misses_it() {
    let objective = Objective {
        conditions: vec!["p99 < 100ms".parse().unwrap()],
        phase: "steady-2k".to_owned(),
        rate_per_s: 2_000.0,
        worker_limit_per_s: None,
    };
    let judged = |kafka_p99_us: f64, change: fn(&mut record::Trial)| {
        run(|run| {
            for (subject, p99_us) in run.subjects.iter_mut().zip([1e4, kafka_p99_us]) {
                subject.edit(|subject| objective.describe(subject));
                for trial in &mut subject.trials {
                    trial.phases[1].end_to_end_us.p99 = p99_us;
                    trial.phases[2].measured = false;
                }
            }
            change(&mut run.subjects[1].trials[0]);
        })
    };
    let missed = judged(2e5, |_| {});
    assert_eq!(cases(&missed)[0].message, "nats meets end to end p99 < 100ms.");
    let finding = Concluded::of_record(&missed).conclusion().findings[0].to_string();
    assert_only(&missed, Status::Failure, "kafka: end to end p99 < 100ms", &finding);

    let open = &cases(&judged(1e4, |trial| trial.set_not_verified("it hung")))[1];
    assert_eq!((open.class, open.status), (OBJECTIVES, Status::Skipped));
}

#[test]
fn a_broken_promise_fails_and_an_unproven_one_is_an_error() {
    let broken = run(|run| {
        let delivery = &mut run.subjects[0].trials[0].delivery;
        delivery.lost = 5;
        delivery.verdict = DeliveryVerdict::Violated;
    });
    assert_only(&broken, Status::Failure, "nats: delivery promise", "nats lost 5 of ");
    let unproven = run(|run| run.subjects[0].trials[0].set_not_verified("it hung"));
    assert_only(&unproven, Status::Error, "nats: delivery promise", "nats is not verified: it hung.");
}

#[test]
fn what_was_not_measured_is_an_error() {
    let absent = record::Skipped { subject: "redis".to_owned(), reason: "no such program".to_owned() };
    let lacking = run(|run| run.skipped.push(absent));
    assert_only(&lacking, Status::Error, "redis: delivery promise", "no such program");
    let untried = run(|run| run.subjects[1].trials.clear());
    assert_only(&untried, Status::Error, "kafka: delivery promise", "not measured");
    assert_only(&run(|run| run.partial = true), Status::Error, "the run is complete", "ended early");
}

#[test]
fn the_cases_of_a_sweep_name_their_point() {
    let axis = Axis { key: "consumers".to_owned(), values: vec!["1".into(), "2".into()], numbers: None };
    let point = |gate: &str| (with_gate(run(|_| {}), gate, None), String::new());
    let points = vec![point("nats.delivery.lost == 0"), point("nats.delivery.lost > 0")];
    let whole = Run { subjects: Vec::new(), partial: true, ..run(|_| {}) };
    let suites = of_sweep(&Sweep::from_records(whole, vec![axis], points));
    let cases = || suites.iter().flat_map(|suite| &suite.cases);
    let others = cases().filter(|case| case.status != Status::Passed).map(|case| case.name.as_str());
    assert_eq!(
        Vec::from_iter(others),
        ["the run is complete", "nats in delivery: nats.delivery.lost > 0 (consumers = 2)"]
    );
    assert_eq!(crate::text::distinct(cases().map(|case| &case.name)).len(), 9, "each has a name of its own");
}
