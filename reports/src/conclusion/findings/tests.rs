use queuebench_model::{
    ConsumerFigures, Delivery, DeliveryVerdict, EndedServer, Evidence, Fate, LoadVerdict, Metric,
    ProgramFigures, Stretch, ViolationKind, Witness,
};
use serde_json::json;

use super::*;
use crate::{
    answer::answer,
    conclusion::{
        Concluded, Conclusion, Ending,
        main_change::{Outcome, RunChanges},
        objective::Objective,
    },
    record::{Run, Subject, Trial},
    sample,
    statistics::summarize,
    terminal,
};

/// nats alone, after `change`.
fn nats(trials: u32, change: impl FnOnce(&mut Run)) -> Run {
    let (mut run, _) = sample::raw(trials);
    run.subjects.retain(|subject| subject.name == "nats");
    run.skipped.clear();
    change(&mut run);
    summarize(&mut run);
    run
}

fn trial(run: &mut Run) -> &mut Trial {
    &mut run.subjects[0].trials[0]
}

fn kinds(run: &Run) -> Vec<FindingKind> {
    Conclusion::of_record(run).findings.iter().map(Finding::kind).collect()
}

fn judge(gate: &str, run: &mut Run, baseline: Option<&Run>) {
    run.asked.clear();
    crate::gate::add_gate(run, gate, baseline);
}

#[test]
fn an_allowed_loss_leads_under_any_fault() {
    let run = nats(1, |run| {
        trial(run).faults.push(sample::fault("rolling-restart", "nats", 14.0, 15.0));
        trial(run).delivery.lost = 99;
        trial(run).delivery.acknowledged = 15_000;
    });
    let headline = answer(&run).headline;
    let wanted = "With the rolling restart, nats lost 99 of 15,000 acknowledged messages, as allowed. A first look: at 2,000/s, nats has a p95";
    assert!(headline.starts_with(wanted), "{headline}");
    assert_eq!(Conclusion::of_record(&run).ending, Ending::Done);
}

#[test]
fn an_allowed_loss_is_not_blamed_for_a_promise_that_broke_in_another_way() {
    let run = nats(1, |run| {
        let ledger = &mut trial(run).delivery;
        ledger.acknowledged = 5_000;
        ledger.lost = 783;
        ledger.verdict = DeliveryVerdict::Violated;
        ledger.violations.push("2 messages arrived altered".to_owned());
    });
    assert_eq!(
        answer(&run).headline,
        "nats broke its delivery guarantee: 2 messages arrived altered. nats lost 783 of 5,000 acknowledged messages, as allowed."
    );
}

#[test]
fn a_loss_is_counted_over_all_stages() {
    let run = nats(1, |run| {
        let ledger = &mut trial(run).delivery;
        ledger.acknowledged = 200;
        ledger.lost = 5;
        ledger.verdict = DeliveryVerdict::Violated;
        let mut hold = run.subjects[0].decode();
        let mut held = hold.trials[0].clone();
        held.delivery.lost = 37;
        hold.count_trial(Stage::Holds, false, &held);
        run.subjects[0].edit(|subject| subject.count_stage(&hold, "hold"));
    });
    let finding = &Conclusion::of_record(&run).findings[0];
    assert_eq!((finding.count(), finding.out_of(), finding.stage()), (Some(42), Some(400), None));
    let wanted = "nats lost 42 of 400 acknowledged messages (5 in the rounds, 37 in the soak test).";
    assert_eq!(finding.to_string(), wanted);
    assert_eq!(answer(&run).headline, wanted);
}

#[test]
fn a_server_that_kept_nothing_has_not_lost_none() {
    let mut run = nats(1, |run| {
        let trial = trial(run);
        let delivery = Delivery { acknowledged: 30, lost: 12, ..trial.delivery.clone() };
        trial.faults.push(sample::fault("kill", "nats", 14.0, 15.0));
        trial.edit(|trial| {
            trial.witness = Some(Witness {
                delivery,
                not_verified: None,
                is_apart: true,
                before_fault: 12,
                violation_kinds: Vec::new(),
            })
        });
    });
    let summary = terminal::summary_within(&run, None, 400);
    let wanted =
        "nats came back without its data: it lost 12 of 30 acknowledged messages in the control queue";
    assert!(summary.starts_with(wanted), "{summary}");
    assert!(!summary.contains("none lost"), "{summary}");
    assert_eq!(Conclusion::of_record(&run).subjects[0].counts.lost, 0, "the user's load lost nothing");
    judge("nats.delivery.lost == 0", &mut run, None);
    assert_eq!(
        (
            Conclusion::of_record(&run).gates.all[0].result.value,
            Conclusion::of_record(&run).gates.all[0].result.holds
        ),
        (Some(12.0), false)
    );
}

#[test]
fn a_power_cut_tells_the_load_from_the_witness_queue() {
    let run = nats(1, |run| {
        let trial = trial(run);
        trial.delivery = Delivery { lost: 401, ..sample::delivery(1_050) };
        trial.faults.push(sample::fault("power-cut", "nats", 14.0, 15.0));
        trial.edit(|trial| {
            trial.witness = Some(Witness {
                delivery: Delivery { lost: 401, ..sample::delivery(1_000) },
                not_verified: None,
                is_apart: false,
                before_fault: 401,
                violation_kinds: Vec::new(),
            })
        });
    });
    let summary = terminal::summary_within(&run, None, 400);
    let wanted = "In a power cut, nats lost 401 of the 1,000 messages that waited in a \
                  control queue, as allowed.";
    assert!(summary.starts_with(wanted) && summary.contains("△ 401 lost in the control queue"), "{summary}");
    let finding = json!(Conclusion::of_record(&run).findings[0]);
    assert_eq!(
        [&finding["count"], &finding["out_of"], &finding["in_witness"]["out_of"]],
        [401, 1_050, 1_000]
    );
}

#[test]
fn rejections_are_not_called_falling_behind() {
    for (rejected, falls_behind) in [(8_000, false), (1_000, true)] {
        let run = nats(1, |run| {
            // It offers 16,000 messages, of which half are acknowledged.
            let phase = &mut trial(run).phases[1];
            phase.achieved_per_s = 1_000.0;
            phase.errors = rejected;
            phase.load_verdict = LoadVerdict::OfferedRateNotReached;
        });
        let is_said = run.warnings.iter().any(|warning| warning.text.contains("wait in a backlog"));
        assert_eq!(is_said, falls_behind);
    }
}

#[test]
fn only_a_kill_excuses_requests_without_an_answer_and_only_a_few() {
    let objective = Objective {
        conditions: vec!["end_to_end_p50_us < 5s".parse().unwrap()],
        phase: "steady-2k".to_owned(),
        rate_per_s: 2_000.0,
        worker_limit_per_s: None,
    };
    for (fault, unknown, wanted) in
        [("kill", 3, Verdict::Met), ("cut", 3, Verdict::Missed), ("kill", 8_000, Verdict::Missed)]
    {
        let run = nats(1, |run| {
            run.subjects[0].edit(|subject| objective.describe(subject));
            trial(run).faults.push(sample::fault(fault, "nats", 5.0, 6.0));
            trial(run).phases[1].unknown = unknown;
        });
        let concluded = Conclusion::of_record(&run).subjects.remove(0);
        assert_eq!(concluded.verdict, Some(wanted), "{fault}: {:?}", concluded.reasons);
        assert!(
            concluded.reasons.iter().all(|reason| reason.ends_with("got no answer")),
            "{:?}",
            concluded.reasons
        );
    }
}

#[test]
fn a_gate_finds_another_version_in_its_baseline_unless_there_are_two() {
    let mut baseline = nats(3, |run| run.subjects[0].name = "nats@2.10".to_owned());
    let gate = "*.steady-2k.response_p95_us <= 10x baseline";
    for name in ["nats", "nats@2.11", "new"] {
        let mut run = nats(3, |run| run.subjects[0].name = name.to_owned());
        judge(gate, &mut run, Some(&baseline));
        assert!(
            Conclusion::of_record(&run).gates.all[0].result.holds && kinds(&run).is_empty(),
            "{}",
            Conclusion::of_record(&run).gates.all[0]
        );
    }
    baseline.subjects.push(Subject { name: "nats@2.9".to_owned(), ..baseline.subjects[0].clone() });
    let mut run = nats(3, |_| ());
    judge(gate, &mut run, Some(&baseline));
    assert!(answer(&run).headline.contains("; the baseline has no such figure"), "{:?}", answer(&run));
}

#[test]
fn a_gate_that_passes_for_want_of_proof_says_so() {
    for trials in [3, 5] {
        let baseline = nats(trials, |_| ());
        let mut run = baseline.clone();
        judge("nats.steady-2k.response_p95_us <= 1.001x baseline", &mut run, Some(&baseline));
        assert_eq!(kinds(&run), [FindingKind::GateUndecided]);
        assert!(
            Conclusion::of_record(&run).gates.all[0].result.holds
                && answer(&run).headline.starts_with("Gate inconclusive: nats.steady-2k")
        );
        let page = crate::render::html(&run, &Default::default()).unwrap();
        assert!(
            !page.contains("</span> passed")
                && Conclusion::of_record(&run).gates.all[0]
                    .to_string()
                    .contains("only --strict would fail it"),
            "{}",
            Conclusion::of_record(&run).gates.all[0]
        );
    }
}

#[test]
fn a_value_that_does_not_decode_is_named_and_is_not_zero() {
    // The statistics were filled in before the damage.
    let mut run = nats(1, |_| ());
    run.subjects[0].settings.insert("stages".to_owned(), json!({ "ledgers": "many" }));
    assert_eq!(Conclusion::of_record(&run).ending, Ending::NotVerified);
    assert!(
        answer(&run).headline.starts_with("nats is not verified: the record's value `stages` cannot be read")
    );

    let run = nats(1, |run| drop(trial(run).phases[1].extra.insert("evidence".to_owned(), json!(7))));
    assert_eq!(kinds(&run), [FindingKind::UnreadableValue]);
    assert!(answer(&run).details[0].contains("`evidence`"), "{:?}", answer(&run));
}

#[test]
fn a_crash_test_without_a_crash_does_not_pass() {
    let run = nats(1, |run| {
        run.warnings.push(sample::warning(WarningCode::FaultNotApplied, Some("nats"), String::new()))
    });
    assert_eq!(kinds(&run), [FindingKind::NoFaultInjected]);
    assert!(!Conclusion::of_record(&run).passed());
}

#[test]
fn a_log_is_quoted_in_whole_lines() {
    let line = format!("fatal: {}", "no room ".repeat(18));
    let run = nats(1, |run| {
        let last_lines = vec!["starting".to_owned(), line.clone()];
        trial(run).edit(|trial| {
            trial.ended_servers =
                vec![EndedServer { name: "nats".to_owned(), how: "status 1".to_owned(), last_lines }]
        });
    });
    let summary = terminal::summary_within(&run, None, 100);
    assert!(summary.contains(&format!("logs/nats.log ends with:\n  | starting\n  | {line}\n")), "{summary}");
}

#[test]
fn restarts_of_a_consumer_are_told_and_can_be_gated() {
    let mut run = nats(1, |run| trial(run).edit(|trial| trial.consumer_restarts = 2));
    assert!(answer(&run).headline.starts_with("A consumer of nats ended 2 times and was started again"));
    judge("nats.delivery.consumer_restarts == 0", &mut run, None);
    assert_eq!(kinds(&run), [FindingKind::ConsumerRestarts, FindingKind::GateFailed]);
}

#[test]
fn the_answer_tells_what_each_child_of_a_composite_holds() {
    let child = |name: &str, holds| Holding {
        child: name.to_owned(),
        holds,
        is_read_to_end: true,
        ..Holding::default()
    };
    let with = |kafka: Holding, alone| {
        let redis = Holding { alone, ..child("redis", 2_000) };
        nats(1, |run| trial(run).edit(|trial| trial.holdings = vec![redis, kafka]))
    };
    let agreeing = kinds(&with(child("kafka", 2_000), 0));
    assert!(
        agreeing.contains(&FindingKind::ChildrenAgree) && !agreeing.contains(&FindingKind::ChildrenDiffer)
    );

    for (kafka, wanted) in [
        (child("kafka", 1_588), "412 messages are only in redis (redis has 2,000 and kafka has 1,588)."),
        (
            Holding { missing: 12, ..child("kafka", 1_588) },
            "412 messages are only in redis; kafka lost 12 messages that it had acknowledged",
        ),
        (
            Holding { missing: 12, is_read_to_end: false, ..child("kafka", 1_588) },
            "412 messages came only from redis; kafka was not read to its end",
        ),
    ] {
        let headline = answer(&with(kafka, 412)).headline;
        assert!(headline.starts_with(&format!("nats: none lost; {wanted}")), "{headline}");
    }
}

#[test]
fn duplicates_at_the_bound_of_a_composite_name_its_setting() {
    let headline = |forgotten, duplicated| {
        let lagging = Holding { child: "kafka".to_owned(), forgotten, ..Holding::default() };
        let run = nats(1, |run| {
            trial(run).delivery.duplicated = duplicated;
            trial(run).edit(|trial| trial.holdings = vec![Holding::default(), lagging]);
        });
        answer(&run).headline
    };
    let named =
        "stopped tracking 1,200 messages before kafka had delivered its copy. Raise the composite's `window`";
    assert!(headline(1_200, 900).contains(named), "{}", headline(1_200, 900));
    assert!(!headline(0, 900).contains("window") && !headline(1_200, 0).contains("window"));
}

#[test]
fn each_count_is_said_once() {
    let (mut run, _) = sample::raw(1);
    for (subject, rejected) in run.subjects.iter_mut().zip([771, 772, 773]) {
        let trial = &mut subject.trials[0];
        trial.delivery.rejected = rejected;
        trial.delivery.unknown = 1;
        trial.edit(|trial| trial.rejections = vec![("OOM".to_owned(), rejected)]);
    }
    let trial = &mut run.subjects[1].trials[0];
    trial.faults.push(sample::fault("kill", "nats", 14.0, 15.0));
    trial.delivery.lost = 774;
    trial.delivery.duplicated = 775;
    trial.edit(|trial| {
        trial.add_fact(queuebench_model::Fact::anomaly(
            ViolationKind::Lost,
            "774 acknowledged messages were never received".to_owned(),
        ))
    });
    let stretches = vec![Stretch { fate: Fate::Lost, count: 774, time_s: Some([13.0, 14.0]) }];
    trial.edit(|trial| trial.add_evidence(Evidence { stretches, ..Evidence::default() }));
    trial.edit(|trial| {
        trial.program = Some(ProgramFigures { done_twice: Some(0), ..ProgramFigures::default() })
    });
    trial.phases[1].edit(|phase| {
        phase.consumers =
            Some(ConsumerFigures { retry_method: Some("nak".to_owned()), ..ConsumerFigures::default() })
    });
    summarize(&mut run);

    let answer = answer(&run);
    let terminal = terminal::summary_within(&run, None, 400);
    let sentences: String = terminal.lines().filter(|line| !line.contains(['✓', '✗'])).collect();
    for count in ["771", "772", "773", "774", "775"] {
        let times = |text: &str| text.split([' ', '(']).filter(|word| *word == count).count();
        assert_eq!(
            times(&format!("{} {}", answer.headline, answer.details.join(" "))),
            1,
            "{count}: {answer:?}"
        );
        assert!(times(&sentences) <= 1, "{count}: {terminal}");
    }
}

#[test]
fn the_log_of_a_failed_trial_is_quoted_in_a_few_whole_lines_too() {
    let log: String = (1..=20).map(|number| format!("\n  | line {number} {}", "of it ".repeat(20))).collect();
    let failure = sample::warning(WarningCode::TrialFailed, None, format!("nats trial 2: it ended{log}"));
    let summary = terminal::summary_within(&nats(1, |run| run.warnings.push(failure)), None, 100);
    assert!(summary.contains("it ended. Look for the cause"), "{summary}");
    assert!(
        summary.contains(&log[log.find("\n  | line 16").unwrap()..]) && !summary.contains("line 15"),
        "{summary}"
    );
}

#[test]
fn the_comparison_with_a_baseline_calls_worse_what_has_failed_its_gate() {
    let baseline = nats(5, |_| ());
    // Two trials are as fast as before, so the interval of the ratio decides nothing.
    let mut run = nats(5, |run| {
        for trial in &mut run.subjects[0].trials[2..] {
            trial.phases[1].end_to_end_us.p95 *= 15.0;
        }
    });
    let outcome = |run: &Run| {
        let (before, after) = (Concluded::of_record(&baseline), Concluded::of_record(run));
        let changes = RunChanges::between(&before, &after).subjects.remove(0).figures;
        changes.into_iter().find(|change| change.metric == Metric::EndToEndP95).unwrap().outcome
    };
    assert_eq!(outcome(&run), Outcome::NotDecided);

    judge("*.steady-2k.p95 <= 1.2x baseline", &mut run, Some(&baseline));
    assert_eq!(Conclusion::of_record(&run).ending, Ending::GateFailed);
    assert_eq!(outcome(&run), Outcome::Worse);
}
