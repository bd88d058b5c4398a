use queuebench_model::{
    Evidence, Fault, FaultCost, FaultKind, Latency, MessagesHit, Metered, Phase, Silence, Stretch, Victim,
};

use super::LimitOutcome::{self, Failed, Inconclusive, Passed, Tolerated};
use crate::{
    conclusion::{
        Concluded, Conclusion, Ending,
        gate::{self, Gate, GateVerdict},
        summarize,
    },
    export::{self, Format},
    histograms::{Histograms, Key, Kind as LatencyKind, Span, new_histogram},
    history::{self, HistoryQuery},
    run::Run,
    views::stored::StoredRun,
};
use world::{Fate, Kind, Story, run};

mod figures;
mod laws;
mod world;

/// The line of the first of these gates.
fn against(baseline: Option<&Run>, run: &Run, gates: &[&str]) -> GateVerdict {
    let gates: Vec<Gate> = gates.iter().map(|text| text.parse().unwrap()).collect();
    let mut run = run.clone();
    gate::ask(&mut run, &gates, baseline.cloned()).unwrap();
    Conclusion::from_run(run).gates.all.remove(0)
}

fn gate(run: &Run, gates: &[&str]) -> GateVerdict {
    against(None, run, gates)
}

#[track_caller]
fn assert_line(line: &GateVerdict, outcome: LimitOutcome, words: &str) {
    assert!(line.outcome == outcome && line.to_string().contains(words), "{:?}: {line}", line.outcome);
    assert_eq!(line.result.holds, outcome <= Tolerated, "{line}");
}

fn healthy() -> Story {
    Story::healthy()
}

fn slow(took_s: f64) -> Story {
    healthy().with(world::MESSAGES, Fate::Served(took_s))
}

fn one(kind: Kind, story: Story) -> Run {
    run(kind, &[story], None)
}

#[test]
fn a_healthy_run_of_any_kind_passes() {
    for kind in Kind::ALL {
        let run = run(kind, &[healthy(), healthy(), healthy()], Some(&healthy()));
        for text in [
            "p(95)<200",
            "p(99.9) < 1s",
            "max < 1s",
            "errors == 0",
            "kept_up == 1",
            "throughput >= 49/s",
            "lag < 10",
            "unavailable == 0",
            "rejected == 0",
        ] {
            assert_line(&gate(&run, &[text]), Passed, "✓");
        }
    }
}

#[test]
fn six_percent_of_failures_break_the_p95_and_not_the_p50() {
    for (fate, words) in [
        (Fate::Refused, "12 failed or were refused"),
        (Fate::Unanswered, "12 got no response"),
        (Fate::Unsent, "12 were never sent"),
        (Fate::Undelivered(0.01), "12 did not arrive"),
    ] {
        let run = one(Kind::TwoGroups, healthy().with(12, fate));
        assert_line(
            &gate(&run, &["p95 < 1min"]),
            Failed,
            &format!("beyond any limit, and the limit is 60.0 s; of 200 messages, {words}"),
        );
        assert_line(&gate(&run, &["p50 < 11ms"]), Passed, "");
    }
}

#[test]
fn a_record_without_further_percentiles_gives_a_range() {
    let mut run = one(Kind::Queue, healthy().with(12, Fate::Refused));
    run.subjects[0].trials[0].phases[0].ranks = Default::default();
    assert_line(&gate(&run, &["p50 < 11ms"]), Inconclusive, "too few percentiles");
    assert_line(&gate(&run, &["p50 < 19ms"]), Passed, "");
}

#[test]
fn failures_that_the_user_allows_or_plans_are_left_out_and_counted() {
    let refusing = one(Kind::Queue, healthy().with(20, Fate::Refused));
    for grant in ["error_share <= 10%", "errors <= 20", "rejected <= 20"] {
        assert_line(&gate(&refusing, &["p95 < 1s", grant]), Passed, "it leaves out 20 messages");
    }
    for no_grant in ["error_share < 10%", "missing_share < 50%", "lost == 0"] {
        assert_line(&gate(&refusing, &["p95 < 1s", no_grant]), Failed, "");
    }

    let with_fault = |rejected| {
        let mut run = refusing.clone();
        let trial = &mut run.subjects[0].trials[0];
        let victim = Victim::Servers { names: "it".to_owned(), role: None };
        trial.faults.push(Fault { kind: FaultKind::Kill, victim, start_s: 1.0, end_s: Some(1.4) });
        trial.fault_costs.push(FaultCost {
            faults: vec![0],
            hit: MessagesHit { rejected, ..Default::default() },
            ..Default::default()
        });
        gate(&run, &["p95 < 1s"])
    };
    assert_line(&with_fault(20), Passed, "it leaves out 20 messages");
    assert_line(&with_fault(5), Failed, "15 failed or were refused; it leaves out 5 messages");
}

#[test]
fn dead_letters_count_unless_the_profile_makes_jobs_fail() {
    let mut run = one(Kind::Jobs, healthy());
    let phase = &mut run.subjects[0].trials[0].phases[0];
    phase.end_to_end_us.count -= 20;
    phase.consumers.as_mut().unwrap().dead_lettered = 20;
    assert_line(&gate(&run, &["p95 < 1s"]), Failed, "20 ended in the dead-letter queue");
    assert_line(&gate(&run, &["waiting_p99 < 1s"]), Passed, "");
    assert_line(&gate(&run, &["p95 < 1s", "dead_letters <= 20"]), Passed, "leaves out 20");
    run.profile.work.always_fail = Some("10%".to_owned());
    assert_line(&gate(&run, &["p95 < 1s"]), Passed, "leaves out 20");
}

#[test]
fn requests_without_a_response_may_be_errors() {
    let run = one(Kind::Store, healthy().with(80, Fate::Unanswered));
    assert_line(&gate(&run, &["errors == 0"]), Inconclusive, "errors is between 0 and 80");
    assert_line(&gate(&run, &["errors <= 80"]), Passed, "");
    assert_line(&gate(&run, &["rejected == 0"]), Inconclusive, "got no response");
}

#[test]
fn every_trial_must_meet_a_limit() {
    let with = |second: Story| run(Kind::Queue, &[healthy(), second, healthy()], None);
    assert_line(&gate(&with(slow(0.3)), &["p95 < 100ms"]), Failed, "300 ms in trial 2");
    assert_line(&gate(&with(slow(0.3)), &["max < 100ms"]), Failed, "300 ms in trial 2");
    assert_line(&gate(&with(slow(0.3)), &["max < 1s"]), Passed, "300 ms in trial 2");
    assert_line(&gate(&with(healthy().with(20, Fate::Refused)), &["p95 < 100ms"]), Failed, "in trial 2");
    assert_line(&gate(&with(healthy().with(2, Fate::Refused)), &["p95 < 100ms"]), Passed, "");
    let mut stalled = with(healthy().with_outage(2.0));
    assert_line(&gate(&stalled, &["p95 < 100ms"]), Failed, "an outage of 2");
    assert_line(&gate(&stalled, &["unavailable < 1s"]), Failed, "2.00 s in trial 2");
    assert_line(&gate(&stalled, &["unavailable < 10s"]), Passed, "");
    assert_line(&gate(&stalled, &["lag < 50"]), Failed, "in trial 2");
    // Whoever restarts a broker also disturbs the machine.
    stalled.subjects[0].trials[1].phases[0].is_left_out = true;
    assert_line(&gate(&stalled, &["p95 < 100ms"]), Failed, "in trial 2");
}

#[test]
fn outages_add_up_whether_or_not_they_were_found() {
    let mut story = healthy();
    for first in [5, 110] {
        for (later, fate) in story.fates[first..first + 60].iter_mut().enumerate() {
            *fate = Fate::Served(1.2 - later as f64 / 50.0);
        }
    }
    let mut run = one(Kind::Service, story.with_outage(0.001));
    run.subjects[0].trials[0].phases[0].silence = Some(Silence { suspect_s: 2.4, with_steps_s: 2.4 });
    let mut outage = run.subjects[0].trials[0].outages.remove(0);
    assert_line(&gate(&run, &["unavailable < 2s"]), Inconclusive, "may hide outages");
    assert_line(&gate(&run, &["unavailable < 3s"]), Passed, "");
    outage.length_s = 1.2;
    run.subjects[0].trials[0].outages = vec![outage; 2];
    assert_line(&gate(&run, &["unavailable < 2s"]), Failed, "2.40 s");
    // A record of an earlier release does not say how long its subject was silent.
    run.subjects[0].trials[0].phases[0].silence = None;
    run.subjects[0].trials[0].outages.clear();
    assert_line(&gate(&run, &["unavailable < 2s"]), Inconclusive, "may hide outages");
    assert_line(&gate(&run, &["unavailable < 3s"]), Passed, "");
}

/// A run whose user asked for `wanted` trials. The machine stood still for 0.3 s in those at `disturbed`.
fn asked_for(wanted: usize, kind: Kind, stories: &[Story], disturbed: &[usize]) -> Run {
    let mut run = run(kind, stories, None);
    let mut profile = run.profile.as_written.clone();
    profile["trials"] = wanted.into();
    run.profile = profile.into();
    for index in disturbed {
        let phase = &mut run.subjects[0].trials[*index].phases[0];
        phase.disturbance = Some(Metered { disturbed: true, ..Metered::default() });
        phase.schedule_lag_us.max = 3e5;
        phase.schedule_lag_us.p99 = 3e5;
    }
    summarize(&mut run);
    run
}

#[test]
fn a_disturbed_trial_is_set_aside_and_must_be_repeated() {
    let paused = || healthy().with(20, Fate::Served(0.3));
    let judged = |wanted, kind, stories: &[Story]| {
        gate(&asked_for(wanted, kind, stories, &[stories.len() / 2]), &["p95 < 100ms"])
    };
    let open = judged(3, Kind::Queue, &[healthy(), paused(), healthy()]);
    assert_line(&open, Inconclusive, "the machine was busy");
    assert!(open.wants_repeat);
    assert_line(
        &judged(2, Kind::Queue, &[healthy(), paused(), healthy()]),
        Passed,
        "it sets aside 1 disturbed trial",
    );
    assert!(judged(1, Kind::Queue, &[paused()]).wants_repeat);
    let of_service = judged(1, Kind::Service, &[paused()]);
    assert_line(&of_service, Inconclusive, "queuebench sent late");
    assert!(!of_service.wants_repeat);
    // The pause explains no more than its own length.
    let slower = healthy().with(20, Fate::Served(0.45));
    assert_line(&judged(2, Kind::Queue, &[healthy(), slower, healthy()]), Failed, "450 ms in trial 2");
}

#[test]
fn only_a_first_trial_that_alone_missed_is_a_cold_start() {
    let judged = |stories: &[Story]| gate(&asked_for(3, Kind::Service, stories, &[]), &["p95 < 100ms"]);
    let open = judged(&[slow(0.3), healthy(), healthy()]);
    assert_line(&open, Inconclusive, "cold start");
    assert!(open.wants_repeat);
    assert_line(
        &judged(&[slow(0.3), healthy(), healthy(), healthy()]),
        Passed,
        "the first trial as a cold start",
    );
    assert_line(&judged(&[slow(0.3), healthy(), healthy(), slow(0.2)]), Failed, "300 ms in trial 1");
    assert_line(&judged(&[slow(0.3)]), Failed, "");
    assert_line(&judged(&[healthy().with(20, Fate::Refused), healthy(), healthy(), healthy()]), Failed, "");
}

#[test]
fn two_trials_beyond_the_noise_of_the_baseline_fail_an_undecided_gate() {
    let service = |took_s: &[f64]| run(Kind::Service, &Vec::from_iter(took_s.iter().map(|s| slow(*s))), None);
    let judged = |before: &[f64], now: &[f64]| {
        against(Some(&service(before)), &service(now), &["p95 <= 1.2x baseline"])
    };
    let calm = [0.1, 0.102, 0.098, 0.1, 0.101];
    assert_line(
        &judged(&calm, &[0.1, 0.1, 1.5, 1.5, 1.5]),
        Failed,
        "3 of 5 trials miss the limit by more than",
    );
    assert_line(&judged(&calm, &[0.1, 0.1, 0.1, 0.1, 0.2]), Tolerated, "the interval includes the limit");
    let uneven = [0.1, 0.1, 0.1, 0.15, 0.15];
    assert_line(&judged(&calm, &uneven), Failed, "2 of 5 trials");
    assert_line(&judged(&uneven, &uneven), Tolerated, "");
    // A cold start is no noise.
    assert_line(&judged(&[0.9, 0.102, 0.098, 0.1, 0.101], &uneven), Failed, "2 of 5 trials");
}

#[test]
fn our_own_delay_is_no_regression() {
    let before = run(Kind::Service, &[healthy(), healthy(), healthy()], None);
    let paused = healthy().with(100, Fate::Served(0.3));
    let now = asked_for(3, Kind::Service, &[paused.clone(), paused.clone(), paused], &[0, 1, 2]);
    assert_line(
        &against(Some(&before), &now, &["p95 <= 1.2x baseline"]),
        Inconclusive,
        "queuebench sent late",
    );
}

#[test]
fn a_topic_that_fails_its_messages_fails_a_limit_on_their_latency() {
    let mut run = one(Kind::Queue, healthy().with(8, Fate::Refused));
    assert_line(&gate(&run, &["p95 < 1s"]), Passed, "");
    let breakdown = serde_json::json!({
        "until": "answered", "parts": 25, "standing_out": 0, "others_us": Latency::default(),
        "slowest": [{ "topic": 3, "latency_us": Latency::default(), "largest_backlog": 0, "failed": 8 }],
    });
    run.subjects[0].trials[0].phases[0].breakdowns = vec![serde_json::from_value(breakdown).unwrap()];
    assert_line(&gate(&run, &["p95 < 1s"]), Failed, "topic 3 of 25 failed 8 of its 8 messages");
    assert_line(&gate(&run, &["p95 < 1s", "error_share < 5%"]), Passed, "");
}

#[test]
fn a_long_wait_is_no_outage_and_one_before_the_measured_load_is() {
    let mut uneven = one(Kind::Jobs, healthy().with(2, Fate::Served(2.0)));
    assert_line(&gate(&uneven, &["unavailable < 1s"]), Passed, "");
    uneven.subjects[0].trials[0].phases[0].silence = None;
    assert_line(&gate(&uneven, &["unavailable < 1s"]), Passed, "");

    let mut run = one(Kind::Queue, healthy());
    let mut outage = one(Kind::Queue, healthy().with_outage(2.0)).subjects[0].trials[0].outages.remove(0);
    outage.start_s = -2.5;
    let trial = &mut run.subjects[0].trials[0];
    trial.phases.insert(0, Phase { name: "warmup".to_owned(), start_s: -3.0, ..Phase::default() });
    trial.outages.push(outage);
    assert_line(&gate(&run, &["unavailable < 1s"]), Failed, "2.00 s");
}

#[test]
fn the_errors_of_a_service_include_its_missing_results() {
    let mut run = one(Kind::Service, healthy());
    let trial = &mut run.subjects[0].trials[0];
    trial.phases[0].end_to_end_us.count -= 4;
    trial.delivery.lost = 4;
    assert_line(&gate(&run, &["error_share < 1%"]), Failed, "2.00 %");
    assert_line(&gate(&run, &["max < 1s", "error_share < 5%"]), Passed, "leaves out 4 messages");
    assert_line(
        &gate(&one(Kind::WatchedService, healthy()), &["error_share < 1%"]),
        Inconclusive,
        "--results",
    );
}

#[test]
fn a_gate_that_does_not_fit_still_fails_after_one_that_passes() {
    let mut record = one(Kind::Queue, healthy()).encode();
    let mut ask = |text: &str| {
        let _ = record.revise(|run| gate::ask(run, &[text.parse().unwrap()], None));
        record.verdicts.gate.clone().unwrap()
    };
    assert_eq!(["lost == 0", "other.*.p95 < 1s", "lost == 0"].map(&mut ask), ["passed", "failed", "failed"]);
}

#[test]
fn a_hold_counts_only_at_the_users_own_rate() {
    let overloaded = Story {
        fates: (0..200).map(|number| Fate::Served(f64::from(number + 1) / 50.0)).collect(),
        outage_s: 0.0,
    };
    let mut run = run(Kind::Service, &[healthy()], Some(&overloaded));
    for text in ["kept_up == 1", "p95 < 1s", "throughput >= 45/s", "lag < 20"] {
        assert_line(&gate(&run, &[text]), Failed, "in its soak test");
    }
    let mut of_release = run.clone();
    of_release.subjects[0].hold.as_mut().unwrap().trial = None;
    assert_line(&gate(&of_release, &["kept_up == 1"]), Failed, "in its soak test");
    assert_line(&gate(&of_release, &["p95 < 1s"]), Failed, "in its soak test");
    run.subjects[0].stages.figures_from = queuebench_model::Stage::Probes;
    assert_line(&gate(&run, &["kept_up == 1"]), Passed, "");
}

#[test]
fn the_throughput_of_a_service_is_what_it_finishes() {
    let half = Story {
        fates: (0..200).map(|number| Fate::Served(f64::from(number + 1) / 50.0)).collect(),
        outage_s: 0.0,
    };
    assert_line(&gate(&one(Kind::Service, half), &["throughput >= 45/s"]), Failed, "received_per_s is 2");
}

#[test]
fn a_trial_without_the_figure_leaves_a_limit_inconclusive() {
    let lacking = |trials: usize| {
        let mut run = run(Kind::Queue, &[healthy(), healthy(), healthy()], None);
        for trial in &mut run.subjects[0].trials[..trials] {
            trial.phases[0].cost.disk_bytes = None;
        }
        gate(&run, &["disk_bytes_per_message < 1kB"])
    };
    assert_line(&lacking(0), Passed, "");
    assert_line(&lacking(1), Inconclusive, "not known in trial 1");

    let mut run = one(Kind::Queue, healthy());
    run.subjects[0].stages.failed_rounds = 2;
    assert_line(&gate(&run, &["p95 < 1s"]), Inconclusive, "a trial failed");
    assert_line(&gate(&run, &["p95 < 1ms"]), Failed, "");
}

#[test]
fn a_baseline_hides_neither_failures_nor_an_outage_and_its_own_range_counts() {
    let thrice = |kind, story: Story| run(kind, &[story.clone(), story.clone(), story], None);
    let no_slower = ["p95 <= 2x baseline"];
    let before = thrice(Kind::Queue, healthy());
    assert_line(&against(Some(&before), &before, &no_slower), Passed, "equal to the baseline");
    let refusing = thrice(Kind::Queue, healthy().with(130, Fate::Refused));
    assert_line(&against(Some(&before), &refusing, &no_slower), Failed, "beyond any limit");
    // The p95 of the few that a baseline served is no figure to fail by.
    assert_line(&against(Some(&refusing), &before, &no_slower), Passed, "");
    let slower = thrice(Kind::Queue, slow(0.4));
    assert_line(&against(Some(&refusing), &slower, &no_slower), Inconclusive, "baseline's messages failed");
    let stalled = run(Kind::Queue, &[healthy(), healthy().with_outage(2.0), healthy()], None);
    assert_line(&against(Some(&before), &stalled, &no_slower), Failed, "in trial 2");
    // A build whose hold has always been slower has not become worse.
    let held = run(Kind::Queue, &[healthy(), healthy(), healthy()], Some(&slow(0.4)));
    assert_line(&against(Some(&held), &held, &no_slower), Passed, "");

    let watched = thrice(Kind::WatchedService, slow(0.001));
    let slower = thrice(Kind::WatchedService, slow(0.04));
    assert_line(
        &against(Some(&watched), &slower, &no_slower),
        Tolerated,
        "output topic or queue with --results",
    );
    assert_line(&against(Some(&watched), &thrice(Kind::WatchedService, slow(0.3)), &no_slower), Failed, "");
}

#[test]
fn a_run_that_measured_nothing_is_no_regression() {
    let ending = |mut run: Run| {
        gate::ask(&mut run, &["p95 < 1s".parse().unwrap()], None).unwrap();
        assert_eq!(crate::record::Run::from_finished(run.clone()).verdicts.gate.as_deref(), Some("failed"));
        Conclusion::from_run(run).ending
    };
    assert_eq!(ending(one(Kind::Queue, healthy().with(200, Fate::Unanswered))), Ending::NotVerified);
    assert_eq!(ending(run(Kind::Queue, &[], None)), Ending::NotVerified);
    assert_eq!(ending(one(Kind::Queue, healthy().with(199, Fate::Unanswered))), Ending::GateFailed);
}

#[test]
fn a_run_is_told_which_limits_point_the_wrong_way_or_cannot_decide() {
    let parsed = |text: &str| text.parse::<Gate>().unwrap();
    for text in ["p99 > 100ms", "throughput < 5/s", "kept_up == 0", "p95 >= 1.1x baseline", "errors != 0"] {
        assert!(parsed(text).wrong_way().is_some(), "{text}");
    }
    for text in [
        "p99 < 100ms",
        "throughput > 5/s",
        "kept_up == 1",
        "errors == 0",
        "error_share == 3%",
        "dead_letters > 0",
    ] {
        assert_eq!(parsed(text).wrong_way(), None, "{text}");
    }
    let gate = parsed("p95 <= 1.2x baseline");
    let three = run(Kind::Service, &[healthy(), healthy(), healthy()], None);
    assert!(
        gate.cannot_decide(&three, Some(1)).unwrap().contains("cannot be decided, as this run has 1 trial")
    );
    assert!(
        gate.cannot_decide(&one(Kind::Service, healthy()), None)
            .unwrap()
            .contains("the baseline has 1 trial")
    );
    assert!(gate.may_not_decide(&one(Kind::WatchedService, healthy())).unwrap().contains("--results"));
    assert_eq!(gate.cannot_decide(&three, Some(3)), None);
    assert_eq!(parsed("errors <= 1x baseline").cannot_decide(&three, Some(1)), None);
    assert_eq!(parsed("p95 <= 5x baseline").cannot_decide(&three, Some(1)), None);
}

#[test]
fn missing_results_that_a_limit_allows_may_not_come_in_a_row() {
    let gates = ["unavailable < 500ms", "missing_share < 60%"];
    let with_missing = |story: Story| {
        let mut run = one(Kind::Service, story.clone());
        let trial = &mut run.subjects[0].trials[0];
        let mut stretches = Vec::new();
        for (number, fate) in story.fates.iter().enumerate() {
            if matches!(fate, Fate::Undelivered(_)) {
                let time_s = Some([trial.phases[0].start_s + number as f64 / world::PER_S; 2]);
                stretches.push(Stretch { fate: queuebench_model::Fate::Lost, count: 1, time_s });
            }
        }
        trial.evidence = Some(Evidence { stretches, ..Evidence::default() });
        (trial.delivery.lost, trial.not_received) = (100, 0);
        run
    };
    let filter = with_missing(healthy().with(100, Fate::Undelivered(0.01)));
    assert_eq!(gate(&filter, &gates).outcome, Passed, "{}", gate(&filter, &gates));

    let mut story = healthy();
    story.fates[50..150].fill(Fate::Undelivered(0.01));
    assert_line(&gate(&with_missing(story), &gates), Inconclusive, "was completed");
}

#[test]
fn a_failed_percentile_is_no_good_number_in_the_chart_the_history_or_openmessaging() {
    let record = one(Kind::Queue, healthy().with(20, Fate::Refused)).encode();
    let mut served = new_histogram();
    served.record_n(1_000_000, 180).unwrap();
    let mut histograms = Histograms::default();
    let span = Span { start_s: 0.0, length_s: 4.0 };
    histograms.add(Key::new("it", 0, "steady", LatencyKind::EndToEnd), span, &served).unwrap();
    let exported = |format| export::to_string(&record, &histograms, format).unwrap();

    let omb: serde_json::Value = serde_json::from_str(&exported(Format::Omb)).unwrap();
    let ms = |ending: &str| omb[format!("aggregatedEndToEndLatency{ending}")].as_f64().unwrap();
    assert!(ms("75pct") < 1.1 && ms("95pct") >= 3_600_000.0, "{omb}");

    let page = exported(Format::Html);
    let chart = &page[page.find("id=\"percentiles\"").unwrap()..];
    assert!(chart[..chart.find("</table>").unwrap()].contains(">failed<"), "{chart}");
    assert!(page[page.find("id=\"parts\"").unwrap()..].contains("p95 failed"), "{page}");

    let runs = [StoredRun::from_run(&Concluded::of_record(&record), None)];
    let lines = history::failed_figures(&runs, &HistoryQuery::of_answer());
    assert_eq!(lines, [format!("it in steady, end to end p95: failed in {}", record.id)]);
}
