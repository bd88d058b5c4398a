use queuebench_model::{
    Capacity, CapacityLimit, Clocks, ConsumerFigures, DeliveryVerdict, HoldResult, LoadVerdict,
};

use super::*;
use crate::{
    answer::answer,
    conclusion::Concluded,
    record::{self, Run, Trial},
    sample,
    statistics::summarize,
};

/// nats with a p99 of 10 ms, and kafka with the same until `change`. Phase 1 is judged.
fn run(change: impl Fn(&mut Trial)) -> Run {
    let conditions = vec!["end_to_end_p99_us < 100ms".parse().unwrap()];
    let objective = Objective {
        conditions,
        phase: "steady-2k".to_owned(),
        rate_per_s: 2_000.0,
        worker_limit_per_s: None,
    };
    let (mut run, _) = sample::raw(3);
    run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
    for subject in &mut run.subjects {
        subject.edit(|subject| objective.describe(subject));
        for trial in &mut subject.trials {
            trial.phases[1].end_to_end_us.p99 = 1e4;
            trial.phases[2].measured = false;
        }
    }
    run.subjects[1].trials.iter_mut().for_each(change);
    summarize(&mut run);
    run
}

fn set_condition(run: &mut Run, condition: &str) {
    let objective = Objective {
        conditions: vec![condition.parse().unwrap()],
        phase: "steady-2k".to_owned(),
        rate_per_s: 2_000.0,
        worker_limit_per_s: None,
    };
    run.subjects.iter_mut().for_each(|subject| subject.edit(|subject| objective.describe(subject)));
    summarize(run);
}

#[track_caller]
fn assert_kafka(verdict: Verdict, reason: &str, change: impl Fn(&mut Trial)) {
    let run = run(change);
    let kafka = Concluded::of_record(&run).conclusion().subjects[1].judgement.clone().unwrap();
    assert!(
        kafka.verdict == verdict && kafka.reasons.concat().contains(reason),
        "{:?}: {:?}",
        kafka.verdict,
        kafka.reasons
    );
}

#[test]
fn the_answer_names_who_meets_it_and_why_another_does_not() {
    let answer = answer(&run(|trial| trial.phases[1].end_to_end_us.p99 = 1e4 + 2e5 * f64::from(trial.index)));
    assert_eq!(
        answer.headline,
        "At 2,000 messages/s, nats meets end to end p99 < 100ms; kafka (in 2 of 3 trials) misses it. No message was lost."
    );
    let why = "kafka misses the objective: end to end p99 is 410 ms in trial 3; most of the latency arises after the acknowledgement";
    assert!(answer.details[0].starts_with(why), "{answer:?}");
}

#[test]
fn an_unreadable_queue_has_only_a_lower_bound_and_gets_no_advice_to_wait() {
    let said = |doubt: queuebench_model::Doubt| {
        let run = run(|trial| {
            trial.delivery.drain_deadline_passed = true;
            trial.edit(|trial| (trial.not_received, trial.doubt) = (800, Some(doubt.clone())));
        });
        crate::terminal::summary_within(&run, None, 400)
    };
    let unreadable = said(queuebench_model::Doubt::Unreadable("refused".to_owned()));
    assert!(unreadable.contains("≥10.0 ms") && !unreadable.contains("may only be late"), "{unreadable}");
    assert!(said(queuebench_model::Doubt::Uncounted).contains("may only be late"));
}

#[test]
fn the_reason_in_the_headline_is_not_repeated() {
    let answer = answer(&run(|trial| trial.delivery.lost = 5));
    let all = answer.headline + &answer.details.concat();
    assert_eq!(all.matches("as its settings allow").count(), 1, "{all}");
}

#[test]
fn the_wait_for_a_worker_is_explained() {
    let waiting = |trial: &mut Trial| {
        let phase = &mut trial.phases[1];
        phase.end_to_end_us.p99 = 2e5;
        phase.edit(|phase| {
            phase.consumers = Some(ConsumerFigures {
                waiting_us: phase.end_to_end_us,
                busy: vec![Some(0.4), Some(0.8)],
                planned_work_s: 1.0,
                concurrency: 1,
                prefetch: 10,
                ..ConsumerFigures::default()
            })
        });
    };
    assert_kafka(Verdict::Missed, "busy 60 % of the time", waiting);
    assert_kafka(Verdict::Missed, "80 %, and a message waits for its partition's consumer", |trial| {
        waiting(trial);
        trial.phases[1].edit(|phase| phase.unassigned = Some((0, 2)));
    });
}

#[test]
fn a_low_latency_is_not_enough() {
    assert_kafka(Verdict::Met, "", |_| ());
    assert_kafka(Verdict::Missed, "broke", |trial| trial.delivery.verdict = DeliveryVerdict::Violated);
    assert_kafka(Verdict::Missed, "it lost", |trial| trial.delivery.lost = 1);
    assert_kafka(Verdict::Missed, "did not accept", |trial| trial.phases[1].errors = 50);
    assert_kafka(Verdict::Missed, "acknowledged only 900/s", |trial| {
        (trial.phases[1].achieved_per_s, trial.phases[1].load_verdict) =
            (900.0, LoadVerdict::OfferedRateNotReached);
    });
    assert_kafka(Verdict::Missed, "got only 800/s", |trial| {
        trial.phases[1].received_per_s = 800.0;
        trial.series.windows.clear();
    });
    assert_kafka(Verdict::NotJudged, "not verified", |trial| trial.set_not_verified("unreadable"));
}

#[test]
fn a_limit_on_errors_allows_rejections_but_no_request_without_an_answer() {
    for (condition, errors, unknown, wanted) in [
        ("errors < 100", 50, 0, Verdict::Met),
        ("errors < 100", 0, 50, Verdict::Missed),
        ("error_share < 5%", 0, 50, Verdict::Met),
    ] {
        let mut run = run(|trial| (trial.phases[1].errors, trial.phases[1].unknown) = (errors, unknown));
        set_condition(&mut run, condition);
        assert_eq!(verdict_of_kafka(&run), wanted, "{condition}, {errors} rejected, {unknown} unknown");
    }
}

#[test]
fn the_in_process_queue_meets_it_only_for_a_run_without_servers() {
    let mut run = run(|trial| trial.phases[1].end_to_end_us.p99 = 2e5);
    let passes = |run: &Run| Concluded::of_record(run).conclusion().passed();
    assert!(passes(&run), "nats meets it");
    run.subjects[0].backend = "memory".to_owned();
    assert!(!passes(&run));
    assert!(answer(&run).details[0].contains("does not count"), "{:?}", answer(&run));
    run.subjects.truncate(1);
    summarize(&mut run);
    assert!(passes(&run));
}

#[test]
fn a_limit_on_the_outage_that_is_finer_than_the_load_is_not_judged() {
    for (condition, wanted) in [("unavailable < 1ms", Verdict::NotJudged), ("unavailable < 2s", Verdict::Met)]
    {
        let mut run = run(|trial| {
            let start_s = trial.phases[1].start_s + 1.0;
            trial.faults.push(sample::fault("restart", "kafka", start_s, start_s + 0.1));
        });
        set_condition(&mut run, condition);
        assert_eq!(verdict_of_kafka(&run), wanted, "{condition}");
    }
}

#[test]
fn the_harness_excuses_no_more_than_its_own_delay() {
    for (load_verdict, lag_us, wanted, reason) in [
        (LoadVerdict::GeneratorLimited, 1.5e5, Verdict::NotJudged, "queuebench was the bottleneck"),
        (LoadVerdict::GeneratorLimited, 7e3, Verdict::Missed, "p99 is 200 ms"),
        (LoadVerdict::Ok, 1.5e5, Verdict::NotJudged, "queuebench sent late"),
        (LoadVerdict::Ok, 5e4, Verdict::Missed, "p99 is 200 ms"),
    ] {
        assert_kafka(wanted, reason, |trial| {
            let phase = &mut trial.phases[1];
            phase.end_to_end_us.p99 = 2e5;
            phase.schedule_lag_us.p99 = lag_us;
            phase.schedule_lag_us.max = lag_us;
            phase.load_verdict = load_verdict;
        });
    }
}

#[test]
fn a_bound_of_ours_does_not_excuse_the_way_to_the_server() {
    for (fastest_us, wanted, reason) in [
        (1e3, Verdict::NotJudged, "queuebench was the bottleneck"),
        (1.9e5, Verdict::Missed, "p99 is 200 ms"),
    ] {
        assert_kafka(wanted, reason, |trial| {
            for phase in &mut trial.phases {
                phase.response_us.min = fastest_us;
                phase.end_to_end_us.min = fastest_us;
            }
            trial.phases[1].end_to_end_us.p99 = 2e5;
            trial.phases[1].end_to_end_us.max = 9e5;
            trial.edit(|trial| trial.phases[1].set_bottleneck(queuebench_model::Bottleneck::Window));
        });
    }
}

#[test]
fn headroom_is_a_lower_bound_unless_the_objective_ended_the_search() {
    let mut run = run(|_| ());
    for (highest_per_s, limited_by, shown) in [
        (Some(3_000.0), CapacityLimit::Slo, "1.5×"),
        (Some(3_000.0), CapacityLimit::Time, "≥ 1.5×"),
        (Some(1_900.0), CapacityLimit::Slo, "none found"),
        (Some(1_900.0), CapacityLimit::Time, "unknown"),
        (None, CapacityLimit::Time, "unknown"),
        (None, CapacityLimit::Harness, "unknown"),
    ] {
        let found = Capacity {
            subject: String::new(),
            highest_per_s,
            limit_ci95: None,
            limited_by,
            probes: Vec::new(),
        };
        run.subjects[0].edit(|subject| subject.headroom = Some((found.highest_per_s, found.limited_by)));
        assert_eq!(crate::words::summary_table::for_run(&Concluded::of_record(&run)).rows[0][3].0, shown);
    }
}

#[test]
fn every_measured_open_phase_is_judged() {
    assert_kafka(Verdict::Missed, "in steady-10k, end to end p99 is 2.70 s", |trial| {
        (trial.phases[2].measured, trial.phases[2].end_to_end_us.p99) = (true, 2.7e6);
    });
    assert_kafka(Verdict::Met, "", |trial| trial.phases[3].end_to_end_us.p99 = 2.7e6);
}

fn verdict_of_kafka(run: &Run) -> Verdict {
    Concluded::of_record(run).conclusion().subjects[1].verdict.unwrap()
}

#[test]
fn a_subject_that_was_spared_the_fault_is_not_judged() {
    let mut run = run(|_| ());
    let (code, subject) = (crate::run::WarningCode::FaultNotApplied.to_string(), Some("kafka".to_owned()));
    run.warnings.push(record::Warning { code, subject, text: String::new() });
    assert_eq!(verdict_of_kafka(&run), Verdict::NotJudged);
}

#[test]
fn only_its_own_disturbed_trials_excuse_a_subject_and_never_from_arithmetic() {
    for (disturbed, workers, wanted) in
        [(0, 9e3, Verdict::Missed), (1, 9e3, Verdict::NotJudged), (1, 1e3, Verdict::Missed)]
    {
        let mut run = run(|trial| {
            trial.phases[1].end_to_end_us.p99 = 2e5;
            trial.phases[1].schedule_lag_us.max = 1.5e5;
        });
        run.subjects[0].settings.insert("objective.worker_limit_per_s".to_owned(), workers.into());
        for trial in &mut run.subjects[disturbed].trials {
            trial.phases[1]
                .edit(|phase| phase.disturbance = Some(sample::metered(Default::default(), true, &[])));
        }
        summarize(&mut run);
        assert_eq!(verdict_of_kafka(&run), wanted);
    }
}

#[test]
fn other_programs_excuse_no_backlog_of_a_peak_that_is_beyond_the_workers() {
    for (peak, wanted) in [("4k/s", Verdict::NotJudged), ("10k/s", Verdict::Missed)] {
        let busy = queuebench_model::Disturbance { foreign_share: Some(0.5), ..Default::default() };
        let mut run = run(|trial| {
            trial.phases[1].end_to_end_us.p99 = 1e6;
            trial.phases[1].achieved_per_s /= 2.0;
            trial.phases[1].edit(|phase| phase.disturbance = Some(sample::metered(busy, true, &[])));
        });
        let rate = serde_json::json!({ "base": "1k/s", "peak": peak });
        run.profile["phase"] = serde_json::json!([{ "name": "steady-2k", "rate": rate }]);
        run.subjects[0].settings.insert("objective.worker_limit_per_s".to_owned(), 9e3.into());
        summarize(&mut run);
        assert_eq!(verdict_of_kafka(&run), wanted, "{peak}");
    }
}

#[test]
fn what_fails_its_hold_is_not_claimed() {
    let hold = |rate_per_s, verdict| HoldResult {
        rate_per_s: Some(rate_per_s),
        length_s: 90.0,
        verdict: Some(verdict),
        missed: Vec::new(),
        reasons: vec!["slow".to_owned()],
    };
    for (last, wanted) in [
        (Verdict::Met, "kafka met it at 4,000/s in short trials, but not for 90 s"),
        (Verdict::Missed, "kafka misses the objective: it passed short trials, but not a soak test of 90 s."),
    ] {
        let mut run = run(|_| ());
        run.subjects[1]
            .edit(|subject| subject.stages.holds = vec![hold(4e3, Verdict::Missed), hold(2e3, last)]);
        assert_eq!(verdict_of_kafka(&run), last);
        assert_eq!(answer(&run).headline.contains("in its soak test (slow)"), last == Verdict::Missed);
        let details = answer(&run).details.join(" ");
        assert!(details.contains(wanted) && details.contains("nats met it for "), "{details}");
        assert_eq!(
            crate::terminal::summary_within(&run, None, 100).contains("soaked 90 s"),
            last == Verdict::Met
        );
    }
}

fn with_clocks(p99_us: f64, clocks: Clocks) -> impl Fn(&mut Trial) {
    move |trial| {
        trial.phases[1].end_to_end_us.p99 = p99_us;
        trial.phases[1].edit(|phase| phase.clocks = clocks);
    }
}

fn uncertain(us: u64) -> Clocks {
    Clocks { uncertainty_us: Some(us), ..Clocks::default() }
}

#[test]
fn only_a_limit_within_the_uncertainty_of_the_clocks_is_not_judged() {
    let far = Clocks { is_through_runner: true, ..uncertain(103_000) };
    let why = "between 51.0 ms and 257 ms in trial 1: the clocks of the load generators (shards) agree only within ±103 ms; let the shards reach";
    assert_kafka(Verdict::NotJudged, why, with_clocks(154e3, far));
    // Every corrected latency was below zero.
    assert_kafka(Verdict::NotJudged, "is at most 103 ms", with_clocks(0.001, far));
    assert_kafka(Verdict::Missed, "between 101 ms and 307 ms", with_clocks(204e3, far));
    assert_kafka(Verdict::Met, "", with_clocks(50e3, uncertain(49_000)));
    assert_kafka(Verdict::NotJudged, "closer to each other", with_clocks(99.9e3, uncertain(200)));
    assert_kafka(Verdict::NotJudged, "closer to each other", with_clocks(100.1e3, uncertain(200)));
    assert_kafka(Verdict::Missed, "p99 is 101 ms", with_clocks(101e3, uncertain(200)));
}

#[test]
fn a_stored_sample_of_own_messages_proves_no_latency() {
    let sampled = Clocks { has_own_latencies_only: true, ..uncertain(10_000) };
    assert_kafka(Verdict::NotJudged, "both sent and received", with_clocks(34e3, sampled));
}

#[test]
fn a_gate_within_the_uncertainty_of_the_clocks_has_no_value() {
    let now = run(with_clocks(104e3, uncertain(103_000)));
    let exact = run(|_| ());
    let judge = |gate: &str, baseline| {
        let gate: crate::gate::Gate = format!("kafka.steady-2k.end_to_end_p99_us {gate}").parse().unwrap();
        gate.evaluate(&now, baseline).unwrap().remove(0)
    };
    let found = ["< 500us", "< 50ms", "< 150ms", "< 210ms"].map(|gate| judge(gate, None));
    let found = found.map(|line| (line.result.holds, line.result.value.is_some()));
    assert_eq!(found, [(false, true), (false, false), (false, false), (true, true)]);
    // The figure is ten times the baseline's, and the truth may be a tenth of it.
    let found =
        ["< 0.05x", "< 2x", "< 15x", "< 30x"].map(|gate| judge(&format!("{gate} baseline"), Some(&exact)));
    let found = found.map(|line| (line.result.holds, line.result.value.is_some()));
    assert_eq!(found, [(false, true), (false, false), (false, false), (true, true)]);
}

#[test]
fn nobody_wins_or_ties_within_the_uncertainty_of_the_clocks() {
    let headline = |of_kafka_us: f64, uncertainty_us| {
        let (mut run, _) = sample::raw(3);
        run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
        for (subject, p95_us) in run.subjects.iter_mut().zip([1_000.0, of_kafka_us]) {
            for phase in subject.trials.iter_mut().flat_map(|trial| &mut trial.phases) {
                phase.end_to_end_us.p95 = p95_us;
                phase.edit(|phase| phase.clocks = uncertain(uncertainty_us));
            }
        }
        summarize(&mut run);
        answer(&run).headline
    };
    for (of_kafka_us, uncertainty_us, wanted) in [
        (4_000.0, 20, "nats has the lowest p95"),
        (4_000.0, 800, "nats has the lowest p95"),
        (4_000.0, 2_000, "clocks are too uncertain"),
        (1_000.0, 2_000, "clocks are too uncertain"),
        (1_000.0, 20, "tie for the lowest p95"),
    ] {
        let headline = headline(of_kafka_us, uncertainty_us);
        assert!(headline.contains(wanted), "±{uncertainty_us}: {headline}");
    }
}
