//! The curve through the whole program: when a run has one, and where it ends.

use super::*;

fn has_curve(command: &str) -> bool {
    let run = queuebench(with_profile(QUICK).path(), &words(&format!("{command} --dry-run")));
    assert_exit(&run, 0);
    text(&run.stdout).contains("A curve: ")
}

#[test]
fn a_run_has_a_curve_by_default_only_if_the_user_chose_no_load() {
    for command in [
        "compare queues",
        "compare pipeline --backends nats",
        "compare queues --backends nats --payload 1KiB --hold 1m",
        "compare kv --curve",
    ] {
        assert!(has_curve(command), "{command}");
    }
    for flags in [
        "--no-curve",
        "--profile standard",
        "--rate 5k/s",
        "--duration 2s",
        "--trials 3",
        "--faults kill-leader",
        "--sweep consumers=1,2",
        "--at nats=127.0.0.1:1",
    ] {
        assert!(!has_curve(&format!("compare queues --backends nats {flags}")), "{flags}");
    }
    assert!(!has_curve("compare kv") && has_curve("compare queues --backends nats --rate 5k/s --curve"));
    let swept = words("compare queues --curve --sweep consumers=1,2");
    assert_fails(
        &queuebench(with_profile(QUICK).path(), &swept),
        2,
        "--curve cannot be combined with --sweep",
    );
}

#[test]
fn every_run_begins_with_its_length_and_a_long_one_names_a_shorter_one() {
    let said = |command: &str| text(&queuebench(with_profile(QUICK).path(), &words(command)).stderr);
    let long = said("compare kv --dry-run");
    assert!(long.contains("7 min for 6 trials") && long.contains("`--profile kv-steady`"), "{long}");
    for (command, wanted) in [
        ("compare queues --backends memory --profile steady --trials 2", "for 2 trials;"),
        ("compare queues --backends memory,nats", "to measure the curve"),
        ("compare queues --backends memory,nats --no-curve --budget 4m", "to 4 min for trials until"),
        ("capacity --backends memory --slo p99<1s", "up to 15 min"),
    ] {
        let all = said(&format!("{command} --dry-run"));
        let first = all.lines().find(|line| !line.starts_with("objective")).unwrap_or_default();
        assert!(
            first.contains("this takes") && first.contains(wanted) && !all.contains("first look"),
            "{all}"
        );
    }
}

/// Forty workers with 27 ms of work finish at most 1,481 messages a second, which is 1 % short of a step.
#[test]
#[ignore = "needs a calm machine"]
fn timed_a_curve_ends_where_arithmetic_says() {
    let dir = with_profile(QUICK);
    let command = "compare queues --backends memory --rate 200/s --duration 1s --work 27ms --concurrency 20 --trials 1 --curve";
    assert_exit(&queuebench(dir.path(), &words(command)), 0);
    let table = std::fs::read_to_string(dir.path().join("reports/runs/latest/curve.csv"))
        .expect("the run has a curve");
    let rows: Vec<Vec<&str>> = table.lines().skip(1).map(|line| line.split(',').collect()).collect();
    let verdicts: Vec<_> = rows.iter().map(|row| (row[1], row[6])).collect();
    assert_eq!(verdicts, [("200", "true"), ("500", "true"), ("1000", "true"), ("1500", "false")], "{table}");
    assert!(page(dir.path()).contains("Limited by the workers"));

    let record = record(dir.path());
    assert_eq!(record["subjects"][0]["trials"].as_array().map(Vec::len), Some(1));
    let steps = record["subjects"][0]["settings"]["curve"]["steps"].as_array().expect("a list");
    assert!(
        steps.iter().all(|step| step["offered_per_s"].as_f64() <= Some(2_000.0)),
        "a climb stops when it is far behind"
    );
}
