//! Loads whose figures one can work out on paper.

use queuebench_reports::conclusion::Conclusion;
use queuebench_reports::gate::{self, Gate};
use queuebench_reports::run::Run;
use serde_json::Value;

use super::case::{Case, Phase, Shape, Subject, Work};
use super::queue;
use super::record::Load;

/// Four workers finish 200 messages a second. Each phase has a rate and a length in seconds.
fn four_workers(subject: Subject, phases: &[(f64, f64)]) -> Case {
    let capacity_per_s = 200.0;
    let mut planned = Vec::new();
    let mut start_s = 0.0;
    for (per_s, length_s) in phases {
        let shape = Shape::Steady { load: per_s / capacity_per_s, is_poisson: false };
        planned.push(Phase { time: start_s..start_s + length_s, shape });
        start_s += length_s;
    }
    Case {
        seed: 0,
        subject,
        phases: planned,
        capacity_per_s,
        partitions: &[0],
        workers: 4,
        mean_work_s: 0.02,
        work: Work::Fixed,
        way_s: 0.0002,
        burst_every_s: None,
        rejected_share: 0.0,
        own_pause: None,
        in_flight: None,
        begins_unread: false,
        fault: None,
    }
}

fn run(case: &Case) -> Run {
    let load = Load::for_case(case);
    load.run(case, &queue::play(case, &load.dues(case)))
}

/// What is concluded of each phase, by its name.
fn phases(run: &Run) -> Value {
    serde_json::to_value(Conclusion::from_run(run.clone())).unwrap()["subjects"][0]["phases"].take()
}

#[track_caller]
fn assert_near(found: Option<f64>, wanted: f64) {
    assert!(
        found.is_some_and(|found| (found / wanted - 1.0).abs() < 0.03),
        "{found:?}, and {wanted} on paper"
    );
}

#[test]
fn an_overload_of_five_percent_fails_the_gate() {
    let mut run = run(&four_workers(Subject::Store, &[(210.0, 1.0), (210.0, 5.0)]));
    let steady = &phases(&run)["p1"];
    assert_eq!(steady["kept_up"], "no");
    assert!(steady["largest_backlog"].as_u64() >= Some(50) && steady["catch_up_s"].is_null(), "{steady}");
    gate::ask(&mut run, &["*.p1.kept_up == 1".parse::<Gate>().unwrap()], None).unwrap();
    assert!(!Conclusion::from_run(run).gates.all[0].result.holds);
}

#[test]
fn fast_and_slow_calls_keep_up_below_their_capacity_and_not_above_it() {
    for (per_s, kept_up) in [(130.0, "yes"), (260.0, "no")] {
        let case = four_workers(Subject::Store, &[(per_s, 10.0)]);
        let case = Case { workers: 20, mean_work_s: 0.1, work: Work::Mixed, ..case };
        assert_eq!(phases(&run(&case))["p0"]["kept_up"], kept_up, "{per_s}/s");
    }
}

#[test]
fn the_backlog_of_a_rush_reaches_the_next_phase_of_a_queue_and_of_an_operation() {
    for subject in [Subject::Jobs, Subject::Store] {
        let run = run(&four_workers(subject, &[(80.0, 1.0), (400.0, 3.0), (80.0, 3.0)]));
        let found = phases(&run);
        let [morning, rush, afternoon] = ["p0", "p1", "p2"].map(|name| &found[name]);
        assert_eq!([&morning["kept_up"], &rush["kept_up"], &afternoon["kept_up"]], ["yes", "no", "yes"]);
        assert_near(morning["delivered_per_s"].as_f64(), 80.0);
        // The rush adds 200 messages a second to the backlog, and the afternoon inherits it.
        for phase in [rush, afternoon] {
            assert_near(phase["delivered_per_s"].as_f64(), 200.0);
            assert_near(phase["largest_backlog"].as_f64(), 600.0);
        }

        let p95_s = |index: usize| {
            let phase = &run.subjects[0].trials[0].phases[index];
            let latency = if subject == Subject::Store { phase.response_us } else { phase.end_to_end_us };
            Some(latency.p95 / 1e6)
        };
        assert_near(p95_s(0), 0.0204);
        // The last message of the rush waits for 600, which takes 3 s. Each second of the afternoon takes 0.6 s off that.
        assert_near(p95_s(1), 0.95 * 3.0);
        assert_near(p95_s(2), 3.0 - 0.05 * 3.0 * 0.6);
    }
}

#[test]
fn jobs_that_outlast_their_phase_are_no_backlog_and_lower_no_rate() {
    let case = Case { workers: 1_000, mean_work_s: 4.0, ..four_workers(Subject::Jobs, &[(200.0, 2.0)]) };
    let phase = &phases(&run(&case))["p0"];
    assert_eq!(phase["kept_up"], "yes");
    assert_near(phase["delivered_per_s"].as_f64(), 200.0);
}
