//! Figures that only a limit names, and what the outputs make of failed messages.

use queuebench_model::Metric;

use super::{
    Concluded, Failed, Fate, Format, Gate, Histograms, Inconclusive, Kind, Passed, Story, against,
    assert_line, export, gate, run,
    world::{MESSAGES, PER_S},
};

/// The messages take 1 ms, 2 ms and so on, up to 200 ms.
fn rising() -> Story {
    let mut story = Story::healthy();
    story.fates = (1..=MESSAGES).map(|ms| Fate::Served(ms as f64 / 1e3)).collect();
    story
}

#[test]
fn a_limit_takes_any_percentile_and_the_mean() {
    for kind in [Kind::Queue, Kind::Store, Kind::Service] {
        let run = run(kind, &[rising()], None);
        assert_line(&gate(&run, &["p97.5 < 196ms"]), Passed, "195 ms");
        assert_line(&gate(&run, &["it.steady.p(97.5) < 194"]), Failed, "195 ms");
        assert_line(&gate(&run, &["mean < 101ms"]), Passed, "mean");
        assert_line(&gate(&run, &["mean < 100ms"]), Failed, "mean");
        // This trial has recorded no p75, which lies between its p50 and its p90.
        assert_line(&gate(&run, &["p75 < 181ms"]), Passed, "p75");
        assert_line(&gate(&run, &["p75 < 160ms"]), Inconclusive, "run it again with this limit");
        assert_line(&gate(&run, &["p75 < 99ms"]), Failed, "p75");
    }
}

#[test]
fn failed_messages_count_in_any_percentile_and_in_the_mean() {
    let mut story = rising();
    story.fates[..2].fill(Fate::Refused);
    let run = run(Kind::Queue, &[story], None);
    assert_line(&gate(&run, &["p97.5 < 196ms"]), Failed, "197 ms");
    assert_line(&gate(&run, &["p99.5 < 1min"]), Failed, "beyond any limit");
    assert_line(&gate(&run, &["mean < 1min"]), Failed, "beyond any limit");
    assert_line(&gate(&run, &["mean < 1min", "error_share < 2%"]), Passed, "mean");
}

#[test]
fn a_share_above_the_whole_is_refused() {
    for text in ["missing_share <= 5", "error_share < 101%"] {
        assert!(text.parse::<Gate>().unwrap_err().to_string().contains("from 0 to 1"), "{text}");
    }
    assert!("missing_share <= 5".parse::<Gate>().unwrap_err().to_string().ends_with("write 5%"));
    assert!("missing_share <= 1".parse::<Gate>().is_ok() && "error_share <= 100%".parse::<Gate>().is_ok());
}

#[test]
fn too_few_trials_pass_no_gate_that_they_do_not_decide() {
    let taking =
        |seconds| run(Kind::Service, &[Story::healthy().with(MESSAGES, Fate::Served(seconds))], None);
    let line = against(Some(&taking(0.3)), &taking(0.9), &["p95 <= 1.2x baseline"]);
    assert_line(&line, Inconclusive, "too few trials");
    assert_eq!(against(Some(&taking(0.3)), &taking(0.3), &["p95 <= 5x baseline"]).outcome, Passed);
}

#[test]
fn the_histograms_of_an_export_have_the_failed_messages() {
    let record = run(Kind::Queue, &[Story::healthy().with(30, Fate::Refused)], None).encode();
    let metrics = export::to_string(&record, &Histograms::default(), Format::OpenMetrics).unwrap();
    let series = r#"queuebench_latency_seconds_bucket{system="it",phase="steady",stage="e2e""#;
    assert!(metrics.contains(&format!("{series},le=\"10.0\"}} 0\n{series},le=\"+Inf\"}} 30\n")), "{metrics}");
}

#[test]
fn the_p95_over_time_has_a_gap_where_it_failed() {
    let mut story = Story::healthy();
    story.fates[50..100].iter_mut().step_by(2).for_each(|fate| *fate = Fate::Refused);
    let concluded = Concluded::from_run(run(Kind::Queue, &[story], None));
    let moments = &concluded.subjects[0].trials[0].moments;
    assert!(!moments.is_empty());
    for moment in moments {
        let has_failed = (1.0..2.0).contains(&f64::midpoint(moment.start_s, moment.end_s));
        assert_eq!(moment.p95_us.is_none(), has_failed, "{moment:?}");
    }
}

#[test]
fn a_service_that_stood_still_through_the_load_has_finished_nothing() {
    let mut story = Story::healthy();
    story.fates = (0..MESSAGES).map(|number| Fate::Served(4.5 - number as f64 / PER_S)).collect();
    let mut stalled = run(Kind::Service, &[story], None);
    // A trial counts what is done up to its shortest wait after the load.
    let phase = &mut stalled.subjects[0].trials[0].phases[0];
    phase.received_per_s = PER_S;
    phase.timeline.as_mut().unwrap().deliveries.as_mut().unwrap().done = MESSAGES as u64;
    assert_eq!(Concluded::from_run(stalled).subjects[0].median("steady", Metric::Received), Some(0.0));
}
