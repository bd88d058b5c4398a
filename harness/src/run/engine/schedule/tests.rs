use queuebench_harness::subject::SubjectRequest;

use super::*;
use crate::capacity::{Bounds, Search, Verdict};
use crate::run::experiment::probe::hold_profile;
use crate::run::experiment::{CapacityTask, Gates};
use crate::run::testbed::warm_up::WarmUpPlan;

const PROFILE: &str = r#"
name = "own"
trials = 2
workload = { payload = "256B" }
phase = [{ name = "steady", model = "open", rate = "100/s", duration = "1s", payload = "64KiB", keys = { kind = "uniform", count = 1 } }]
fault = [{ at = "100ms", kind = "kill-consumer" }]
"#;

fn benchmarks(points: &[usize]) -> Vec<Benchmark> {
    let profile = Profile::parse(PROFILE, "test").unwrap();
    let benchmark = |&point| Benchmark {
        point,
        request: SubjectRequest::new("memory", &profile, None).unwrap(),
        warm_up: WarmUpPlan::from_profile(&profile, false),
        beside: Vec::new(),
        profile: profile.clone(),
        output: Default::default(),
    };
    points.iter().map(benchmark).collect()
}

/// The trials of a schedule, all of which fail, and what it keeps of each.
fn trials(schedule: &mut dyn Schedule, benchmarks: &[Benchmark]) -> Vec<(TrialOrder, Keep)> {
    let (mut record, mut all) = (Run::default(), Vec::new());
    schedule.begin(benchmarks, Duration::ZERO);
    while let Some(step) = schedule.next(benchmarks, &[&record], Duration::ZERO) {
        if let Step::RunTrial(order) = step {
            let Decision { keep, .. } = schedule.take_result(
                &benchmarks[order.benchmark],
                &order,
                &TrialResult::Failed(String::new()),
                &mut record,
            );
            all.push((*order, keep));
        }
    }
    all
}

const BOUNDS: Bounds =
    Bounds { from_per_s: 200.0, to_per_s: 1e3, growth: 2.0, precision: 0.2, confirmations: 1 };

#[test]
fn each_round_rotates_the_subjects_and_reverses_the_points() {
    let benchmarks = benchmarks(&[0, 0, 1, 1]);
    let mut rounds = Rounds::new(&benchmarks[0].profile, &Gates::default(), vec![String::new(); 2]);
    let trials = trials(&mut rounds, &benchmarks);
    assert_eq!(Vec::from_iter(trials.iter().map(|(order, _)| order.benchmark)), [0, 1, 2, 3, 3, 2, 1, 0]);
}

#[test]
fn a_benchmark_that_failed_on_a_fixed_limit_gets_no_further_trial() {
    let benchmarks = benchmarks(&[0, 0]);
    let mut rounds = Rounds::new(&benchmarks[0].profile, &Gates::default(), vec![String::new()]);
    rounds.begin(&benchmarks, Duration::ZERO);
    let mut tried = Vec::new();
    while let Some(Step::RunTrial(order)) = rounds.next(&benchmarks, &[&Run::default()], Duration::ZERO) {
        tried.push(order.benchmark);
        rounds.give_up(0);
    }
    assert_eq!(tried, [0, 1, 1]);
}

#[test]
fn probes_and_holds_send_the_messages_of_their_phase() {
    let (benchmarks, step) = (benchmarks(&[0]), Duration::from_secs(1));
    let task = CapacityTask { slo: Vec::new(), bounds: BOUNDS, step, time_limit: step * 60 };
    let probes = trials(&mut Searches::new(task, None), &benchmarks);
    assert_eq!(Vec::from_iter(probes.iter().map(|(_, keep)| *keep)), [Keep::Nothing, Keep::Always]);
    let own = &benchmarks[0].profile.phases[0];
    for profile in [&probes[0].0.profile, &hold_profile(&benchmarks[0].profile, own, None, step * 60)] {
        profile.check().unwrap();
        assert!(!profile.has_faults());
        assert!(profile.phases.iter().all(|phase| (&phase.payload, phase.keys) == (&own.payload, own.keys)));
    }
}

#[test]
fn a_search_for_headroom_stays_above_the_rate_that_was_met() {
    let mut search = Search::above(BOUNDS, 100.4);
    while let Some((rate, _)) = search.next() {
        assert!(rate >= 100.4, "{rate}");
        search.tell(Verdict::Broke);
    }
    assert_eq!(search.found().0, None);
}
