//! Rounds on a machine that is never calm.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use queuebench_waiting::{DEADLINE, block_until};

use super::*;

const PROFILE: &str = r#"
name = "rounds"
workload = { payload = "128B" }
phase = [{ name = "steady", model = "open", rate = "200/s", duration = "400ms" }]
"#;

/// Keeps every core busy during `work`.
fn beside_a_neighbour(work: impl FnOnce() + Send) {
    let is_done = AtomicBool::new(false);
    let start = Instant::now();
    let spin = || {
        while !is_done.load(Ordering::Relaxed) && start.elapsed() < DEADLINE {
            std::hint::spin_loop();
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(spin);
        }
        let result = scope.spawn(work).join();
        is_done.store(true, Ordering::Relaxed);
        result.expect("the checks hold");
    });
}

#[test]
#[ignore = "needs every core"]
fn a_fixed_number_of_disturbed_trials_is_kept_and_named_in_a_caveat() {
    beside_a_neighbour(|| {
        let dir = with_profile(PROFILE);
        assert_exit(&queuebench(dir.path(), &[&COMPARE[..], &["--trials", "3"]].concat()), 0);
        let record = record(dir.path());
        let trials = record["subjects"][0]["trials"].as_array().expect("a list");
        assert_eq!(trials.len(), 3);
        let found = &trials[0]["phases"][0]["extra"]["disturbance"];
        assert!(found["windows"][0]["foreign_share"].as_f64() > Some(0.0), "{found}");
        assert!(page(dir.path()).contains("Too few trials ran undisturbed"), "{}", record["warnings"]);
    });
}

#[test]
fn a_provisional_report_is_there_while_the_run_goes_on() {
    let dir = with_profile(PROFILE);
    let run = start(dir.path(), &[&COMPARE[..], &["--trials", "200"]].concat());
    block_until("the provisional report is written", || {
        let folders = std::fs::read_dir(dir.path().join("reports/runs")).into_iter().flatten().flatten();
        let mut pages = folders.filter_map(|it| std::fs::read_to_string(it.path().join("index.html")).ok());
        pages.any(|page| page.contains("This report is provisional"))
    });
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);
    assert!(!page(dir.path()).contains("This report is provisional"));
}
