//! What the answer says in some chosen cases.

use queuebench_model::Stage;
use queuebench_reports::answer::answer;
use queuebench_reports::{stored, terminal};

use super::Played;
use super::case::{Case, Harm, Load, Mishap, Mode, SOUND, Truth};

fn case(mode: Mode, truth: Truth, mishap: Option<(Harm, Stage)>) -> Case {
    let subjects = vec![truth];
    let mishaps = Vec::from_iter(mishap.map(|(harm, stage)| Mishap {
        harm,
        stage,
        spared: 0,
        subject: 0,
        point: None,
    }));
    Case {
        mode,
        load: Load::Steady,
        trials: "1",
        hold: Some("60s"),
        limits_memory: false,
        gate: None,
        subjects,
        mishaps,
    }
}

/// Looks for each text in the terminal's summary, the answer's details and the list of runs.
#[track_caller]
fn assert_says(case: &Case, exit_code: u8, wanted: &[&str]) {
    let played = Played::from_case(case, false);
    let listed = stored::to_text(&stored::stored(played.folder.path()).unwrap().runs);
    let run = &played.report.run;
    let all = [terminal::summary_within(run, None, 400), answer(run).details.join(" "), listed].join("\n");
    assert_eq!(played.exit_code(), exit_code, "{all}");
    for text in wanted {
        assert!(all.contains(text), "no \"{text}\" in:\n{all}");
    }
}

#[test]
fn a_promise_that_breaks_after_the_rounds_is_broken() {
    for (mode, stage, place) in [
        (Mode::Headroom, Stage::Probes, "guarantee in its probe at 400/s"),
        (Mode::Comparison, Stage::Holds, "guarantee in its soak test"),
    ] {
        assert_says(&case(mode, SOUND, Some((Harm::Loss, stage))), 4, &["✗ guarantee broken", place]);
    }
}

#[test]
fn an_allowed_loss_in_the_hold_is_in_the_answer_and_the_table() {
    let case = case(Mode::Comparison, Truth { may_lose: true, ..SOUND }, Some((Harm::Loss, Stage::Holds)));
    assert_says(
        &case,
        0,
        &["redis lost 2 of 12,800 acknowledged messages in the soak test, as allowed.", "2 lost, as allowed"],
    );
}

#[test]
fn an_objective_or_a_capacity_that_fails_its_hold_is_not_claimed() {
    for mode in [Mode::Objective, Mode::Capacity] {
        let case = case(mode, Truth { lasting_share: 0.1, ..SOUND }, None);
        assert_says(&case, 3, &["short trials, but not", "the backlog grew", "✗ objective not met"]);
    }
}

#[test]
fn a_hold_that_is_cut_short_names_the_cause_and_what_it_had_shown() {
    let failing = Truth { lasting_share: 0.1, refuses: true, ..SOUND };
    for (harm, exit_code, cause) in [(Harm::CtrlC, 130, "interrupted"), (Harm::FullMachine, 1, "nearly full")]
    {
        let shown = format!("{cause}; until then, it did not accept 20");
        let wanted = ["redis was cut short", "soak test at 200/s ended after 30 s", &shown, "△ incomplete"];
        assert_says(&case(Mode::Objective, failing, Some((harm, Stage::Holds))), exit_code, &wanted);
    }
}

#[test]
fn a_hold_names_its_rate_and_what_it_cannot_judge() {
    let case = Case { load: Load::Outage, ..case(Mode::Objective, SOUND, None) };
    assert_says(&case, 0, &["MiB soaked at 200/s", "only the short trials show time unavailable < 3s"]);
}

#[test]
fn the_answer_to_an_objective_has_the_duplicates() {
    for (stage, wanted) in
        [(Stage::Rounds, "redis delivered 2 duplicates of"), (Stage::Holds, " messages in the soak test.")]
    {
        let case = Case { load: Load::Join, ..case(Mode::Objective, SOUND, Some((Harm::Duplicates, stage))) };
        assert_says(&case, 0, &[wanted]);
    }
}

#[test]
fn a_search_without_a_rate_blames_the_subject_only_on_a_calm_machine() {
    let far = case(Mode::Capacity, Truth { round_trip_ms: 150.0, ..SOUND }, None);
    assert_says(&far, 3, &["redis meets end to end p99 < 100ms at no rate that was tried"]);
    let disturbed = case(Mode::Capacity, SOUND, Some((Harm::Neighbour, Stage::Probes)));
    assert_says(
        &disturbed,
        3,
        &["redis has an inconclusive result", "the machine was busy", "? objective inconclusive"],
    );
}
