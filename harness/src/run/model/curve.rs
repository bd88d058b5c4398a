//! The curve on subjects whose capacity is known.

use queuebench_model::{RateStep, Stage};
use queuebench_reports::answer::answer;
use serde_json::{Value, json};

use super::Played;
use super::case::{Case, Gate, Harm, Load, Mishap, Mode, SOUND, Truth};

fn case(subjects: &[Truth]) -> Case {
    Case {
        mode: Mode::Curve,
        load: Load::Steady,
        trials: "'auto'",
        hold: None,
        limits_memory: false,
        gate: None,
        subjects: subjects.to_vec(),
        mishaps: Vec::new(),
    }
}

fn curve(played: &Played, subject: usize) -> Value {
    json!(played.conclusion)["curve"]["subjects"][subject].clone()
}

fn rates(curve: &Value) -> Vec<f64> {
    curve["points"].as_array().unwrap().iter().map(|point| point["offered_per_s"].as_f64().unwrap()).collect()
}

#[test]
fn a_curve_ends_within_one_step_below_the_capacity() {
    for capacity_per_s in [45.0, 1_100.0, 25_000.0, 63_000.0, 1_200_000.0] {
        for refuses in [false, true] {
            let case = Case {
                gate: Some(Gate::NoneRejected),
                ..case(&[Truth { capacity_per_s, refuses, ..SOUND }])
            };
            let played = Played::from_case(&case, false);
            let curve = curve(&played, 0);
            let [kept, behind] = [0, 1].map(|at| curve["falls_behind_between_per_s"][at].as_f64().unwrap());
            assert!(kept <= capacity_per_s && capacity_per_s < behind && behind <= 1.5 * kept, "{curve}");
            let points = curve["points"].as_array().unwrap();
            // The last two are the rate that was checked, and the one at which it fell behind.
            let has_trials = |point: &Value| point["p95_us"]["trials"].as_u64() >= Some(2);
            assert!(points.len() >= 4 && points[..points.len() - 2].iter().all(has_trials), "{curve}");
            assert!(
                curve["kept_up_to_per_s"] == kept && curve["kept_up_for_s"].as_f64() >= Some(10.0),
                "{curve}"
            );
            // The rounds have 200/s.
            assert_eq!(
                played.exit_code(),
                if refuses && capacity_per_s < 200.0 { 3 } else { 0 },
                "{capacity_per_s}"
            );
        }
    }
}

#[test]
fn a_search_locates_the_end_of_a_curve_within_its_precision() {
    for capacity_per_s in [45.0, 171.0, 1_010.0, 6_900.0] {
        let truth = Truth { capacity_per_s, ..SOUND };
        let played = Played::from_case(&Case { mode: Mode::PreciseCurve, ..case(&[truth]) }, true);
        let curve = curve(&played, 0);
        let [kept, behind] = [0, 1].map(|at| curve["falls_behind_between_per_s"][at].as_f64().unwrap());
        assert!((kept / capacity_per_s - 1.0).abs() < 0.05 && capacity_per_s < behind, "{curve}");
        assert!(
            curve["kept_up_to_per_s"] == kept && curve["kept_up_for_s"].as_f64() >= Some(10.0),
            "{curve}"
        );
    }
}

#[test]
fn a_search_names_no_winner_within_a_step_of_the_ladder_and_its_rate_gets_the_soak_test() {
    let headline = |capacity_per_s| {
        let subjects =
            [Truth { capacity_per_s: 1_100.0, ..SOUND }, Truth { name: "nats", capacity_per_s, ..SOUND }];
        let case = Case { mode: Mode::PreciseCurve, hold: Some("60s"), ..case(&subjects) };
        let played = Played::from_case(&case, false);
        let curve = curve(&played, 0);
        assert!(curve["held_per_s"] == curve["kept_up_to_per_s"] && curve["held_per_s"] != 1e3, "{curve}");
        answer(&played.report.run).headline
    };
    assert!(!headline(1_250.0).contains("nats carries the most"), "{}", headline(1_250.0));
    assert!(headline(1_900.0).contains("nats carries the most"), "{}", headline(1_900.0));
}

#[test]
fn subjects_meet_at_equal_rates_and_the_answer_names_the_fastest_and_the_strongest() {
    let quick = Truth { name: "nats", capacity_per_s: 3_500.0, ..SOUND };
    let strong = Truth { name: "kafka", capacity_per_s: 60_000.0, round_trip_ms: 4.0, ..SOUND };
    let played = Played::from_case(&case(&[quick, strong]), true);
    let [of_quick, of_strong] = [0, 1].map(|subject| rates(&curve(&played, subject)));
    assert_eq!(of_quick, [200.0, 500.0, 1e3, 2e3, 3e3, 4e3]);
    assert_eq!(of_strong, [&of_quick[..4], &[5e3, 1e4, 2e4, 5e4, 7e4]].concat());
    assert_eq!(
        answer(&played.report.run).headline,
        "At 200/s, nats has the lowest p95: 1.00 ms, against 4.00 ms for kafka. kafka carries the most: 50,000/s (p95 4.00 ms), \
         against 3,000/s (p95 1.00 ms) for nats. No message was lost."
    );
    assert!(
        played
            .report
            .run
            .subjects
            .iter()
            .all(|subject| subject.trials.len() == 3 && subject.summary.len() == 1)
    );

    let read = |name: &str| std::fs::read_to_string(played.report.folder.join(name)).unwrap();
    let table = read("curve.csv");
    let rows: Vec<&str> = table.lines().collect();
    assert_eq!(rows[0], "subject,offered_per_s,delivered_per_s,p50_us,p95_us,p99_us,kept_up");
    assert_eq!(rows[5], "nats,3000,3000.0,1000.000,1000.000,1000.000,true");
    assert!(rows[6].starts_with("nats,4000,3500.0,") && rows[6].ends_with(",false"), "{table}");
    assert!(read("charts/chart-curve-wide.svg").contains("aria-label=\"kafka at 50,000/s, p95 4.00 ms"));
    let summary = read("summary.md");
    for wanted in
        ["| falls behind | falls behind | 3,000/s<br><sub>p95 1.00 ms</sub>", "and the highest 10 s"]
    {
        assert!(summary.contains(wanted), "{summary}");
    }
}

#[test]
fn no_rate_gets_more_trials_than_its_verdict_needs() {
    let played = Played::from_case(&case(&[SOUND]), false);
    let subject = played.report.run.subjects[0].decode();
    let at = |per_s: f64| subject.curve.steps.iter().filter(move |step| step.offered_per_s == per_s);
    // The coarse rates are ranked. It carries 800/s.
    assert_eq!([200.0, 500.0, 700.0, 1e3].map(|per_s| at(per_s).count()), [3, 3, 2, 2]);
    let round_s = subject.trials[0].phases.iter().find(|phase| phase.measured).unwrap().length_s();
    assert!(at(200.0).all(|step| step.length_s < round_s), "a longer phase of the rounds is no step");
}

#[test]
fn a_phase_of_the_rounds_that_is_like_a_step_is_not_measured_again() {
    let played = Played::from_case(&Case { load: Load::OneSecond, ..case(&[SOUND]) }, false);
    let subject = played.report.run.subjects[0].decode();
    let steps = subject.curve.steps.iter().filter(|step| step.offered_per_s == 200.0);
    assert_eq!((subject.trials.len(), steps.count()), (3, 3));
}

#[test]
fn a_short_curve_has_a_column_for_the_highest_rate_that_most_subjects_keep() {
    let subjects = [("redis", 800.0), ("nats", 1_600.0), ("kafka", 4_500.0)];
    let played = Played::from_case(
        &case(&subjects.map(|(name, capacity_per_s)| Truth { name, capacity_per_s, ..SOUND })),
        true,
    );
    let summary = std::fs::read_to_string(played.report.folder.join("summary.md")).unwrap();
    assert!(summary.contains("| p95 at 1,000/s (p50, p99) | kept up to |"), "{summary}");
}

#[test]
fn a_rate_that_lasts_only_a_few_seconds_is_not_the_throughput() {
    let tires = Truth { capacity_per_s: 7_500.0, lasting_share: 0.5, fresh_s: 3, ..SOUND };
    let played = Played::from_case(&case(&[tires]), true);
    let curve = curve(&played, 0);
    assert_eq!(curve["falls_behind_between_per_s"], json!([3e3, 4e3]), "{curve}");
    let headline = answer(&played.report.run).headline;
    assert!(headline.contains("redis carries 3,000/s (p95 1.00 ms)."), "{headline}");
    let table = std::fs::read_to_string(played.report.folder.join("curve.csv")).unwrap();
    assert!(table.lines().rfind(|row| row.ends_with("true")).unwrap().starts_with("redis,3000,"), "{table}");
}

#[test]
fn a_rate_that_the_checks_passed_over_is_not_the_throughput() {
    let played = Played::from_case(&case(&[Truth { capacity_per_s: 5_500.0, ..SOUND }]), false);
    let mut run = played.report.run.clone();
    run.subjects[0].edit(|subject| {
        let lasted = subject.curve.checks[0];
        subject.curve.checks =
            vec![RateStep { kept_up: false, ..lasted }, RateStep { offered_per_s: 1e3, ..lasted }];
    });
    let headline = answer(&run).headline;
    assert!(headline.contains("redis carries 1,000/s (p95 1.00 ms)."), "{headline}");
}

#[test]
fn many_duplicates_on_the_curve_are_in_the_answer() {
    let played = Played::from_case(&case(&[SOUND]), false);
    let mut run = played.report.run.clone();
    assert!(!answer(&run).headline.contains("duplicates"));
    run.subjects[0].edit(|subject| {
        let overloaded = subject.stages.ledgers.iter_mut().find(|ledger| ledger.overload).unwrap();
        (overloaded.delivery.received, overloaded.delivery.duplicated) = (1_240_000, 1_134_095);
    });
    let wanted = "redis delivered 1,134,095 duplicates of 1,240,000 messages on the curve, in trials that overloaded it.";
    assert!(answer(&run).headline.contains(wanted), "{}", answer(&run).headline);
}

#[test]
fn a_hold_lowers_a_rate_that_does_not_last_and_fails_nothing() {
    let case = Case { hold: Some("60s"), ..case(&[Truth { lasting_share: 0.7, ..SOUND }]) };
    let played = Played::from_case(&case, true);
    let held: Vec<_> = played
        .tried
        .iter()
        .filter(|trial| trial.stage == Stage::Holds)
        .map(|trial| trial.rate_per_s)
        .collect();
    assert_eq!((held, played.exit_code()), (vec![Some(700.0), Some(500.0)], 0));
    let said = answer(&played.report.run);
    assert!(said.headline.contains("redis carries 500/s for 60 s (p95 1.00 ms)."), "{said:?}");
    let table = queuebench_reports::terminal::summary_within(&played.report.run, None, 200);
    let row = table.lines().find(|line| line.starts_with("  redis  ")).unwrap();
    assert!(row.split_once("700/s").is_some_and(|(_, held)| held.contains("500/s")), "{table}");
}

#[test]
fn only_a_broken_promise_on_the_curve_fails_the_run() {
    for (harm, exit_code, wanted) in [
        (Harm::Loss, 4, "messages on the curve, and broke its delivery guarantee in its ramp 1"),
        (Harm::Crash, 0, "The curve of redis is not complete: its trials failed (its process ended)."),
        (Harm::Neighbour, 0, "△ Busy machine: Other work disturbed"),
    ] {
        let mishap = Mishap { harm, stage: Stage::Curve, spared: 0, subject: 0, point: None };
        let played = Played::from_case(&Case { mishaps: vec![mishap], ..case(&[SOUND]) }, false);
        let said = queuebench_reports::terminal::summary_within(&played.report.run, None, 400);
        let (top, _) = said.split_once("───").unwrap();
        assert!(played.exit_code() == exit_code && top.contains(wanted), "{}: {top}", played.exit_code());
    }
}

#[test]
fn a_curve_ends_at_a_subject_that_has_died() {
    let mishap = Mishap { harm: Harm::Death, stage: Stage::Curve, spared: 1, subject: 0, point: None };
    let played = Played::from_case(&Case { mishaps: vec![mishap], ..case(&[SOUND]) }, false);
    let curve = curve(&played, 0);
    assert!(curve["ended_early"].as_str().is_some_and(|why| why.contains("every request failed")), "{curve}");
    let when_dead = played.tried.iter().filter(|trial| trial.had(Harm::Death)).count();
    assert!(when_dead <= 2, "no climb goes on at a dead subject, but it got {when_dead} trials");
}
