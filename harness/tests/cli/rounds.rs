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

/// Runs so many trials beside a neighbour, and checks that all are kept and that it was seen. Returns the page.
fn run_disturbed(trials: usize) -> String {
    let dir = with_profile(PROFILE);
    beside_a_neighbour(|| {
        assert_exit(&queuebench(dir.path(), &[&COMPARE[..], &["--trials", &trials.to_string()]].concat()), 0);
    });
    let kept = record(dir.path())["subjects"][0]["trials"].take();
    assert_eq!(kept.as_array().map(Vec::len), Some(trials));
    let found = &kept[0]["phases"][0]["extra"]["disturbance"];
    assert!(found["windows"][0]["foreign_share"].as_f64() > Some(0.0), "{found}");
    page(dir.path())
}

#[test]
#[ignore = "needs every core"]
fn other_work_on_the_machine_is_in_the_record() {
    run_disturbed(1);
}

#[test]
#[ignore = "needs every core"]
fn long_check_a_fixed_number_of_disturbed_trials_is_kept_and_named_in_a_caveat() {
    assert!(run_disturbed(3).contains("Too few trials ran undisturbed"));
}

#[test]
fn a_provisional_report_is_there_while_the_run_goes_on() {
    let dir = with_profile(PROFILE);
    let run = start(dir.path(), &[&COMPARE[..], &["--trials", "200", "--duration", "100ms"]].concat());
    block_until("the provisional report is written", || {
        let folders = std::fs::read_dir(dir.path().join("reports/runs")).into_iter().flatten().flatten();
        let mut pages = folders.filter_map(|it| std::fs::read_to_string(it.path().join("index.html")).ok());
        pages.any(|page| page.contains("This report is provisional"))
    });
    signal(run.id(), rustix::process::Signal::INT);
    assert_exit(&finish(run), 130);
    assert!(!page(dir.path()).contains("This report is provisional"));
}
