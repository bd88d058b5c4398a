//! Replays on queues whose backlog is arithmetic.

#![expect(clippy::cast_possible_truncation, reason = "small invented counts")]

use queuebench_model::{Bottleneck, ConsumerFigures, Slice, Timeline, Track, Waits};
use serde_json::json;

use crate::{
    answer::answer,
    conclusion::{Conclusion, FindingKind},
    gate::differences,
    histograms::Histograms,
    record::{Phase, Run},
    render::{charts, html},
    sample,
    statistics::summarize,
    terminal::summary_within,
};

const SLICE_S: f64 = 0.25;
const SHOP: [(&str, f64, f64); 3] = [("usual", 500.0, 5.0), ("sale", 2_500.0, 3.0), ("after", 500.0, 7.0)];

/// A phase at one rate, on a queue that finishes `capacity_per_s` and else takes `wait_us`. It carries `backlog` on.
fn track(per_s: f64, slices: &[Slice], capacity_per_s: f64, wait_us: f64, backlog: &mut f64) -> Track {
    let inherited = *backlog as u64;
    let waits = |slice: &Slice| {
        let before = *backlog;
        *backlog = (before + (per_s - capacity_per_s) * SLICE_S).max(0.0);
        let us = wait_us + *backlog / capacity_per_s * 1e6;
        Waits {
            count: slice.due,
            min_us: us,
            mean_us: us,
            p95_us: us,
            done: (slice.due as f64 + before - *backlog) as u64,
            backlog: *backlog as u64,
            peak: before.max(*backlog) as u64,
            peak_s: if before > *backlog { slice.end_s - SLICE_S } else { slice.end_s },
        }
    };
    let slices: Vec<Waits> = slices.iter().map(waits).collect();
    Track {
        copies: 1,
        usual_wait_us: wait_us,
        inherited,
        done: slices.iter().map(|waits| waits.done).sum(),
        slices,
    }
}

/// A track counts the messages of all consumer groups together.
fn copy_to_groups(track: &mut Track, groups: u64) {
    track.copies = groups;
    track.inherited *= groups;
    track.done *= groups;
    for waits in &mut track.slices {
        for count in [&mut waits.count, &mut waits.done, &mut waits.backlog, &mut waits.peak] {
            *count *= groups;
        }
    }
}

/// `load` has each phase's name, rate and length. `queues` has the capacity and the usual p95 in ms of each subject.
fn replayed(load: &[(&str, f64, f64)], queues: &[(f64, f64)]) -> Run {
    let (mut run, _) = sample::raw(3);
    run.skipped.clear();
    run.subjects.remove(0);
    run.subjects.truncate(queues.len());
    let planned = |(name, per_s, length_s): &(&str, f64, f64)| json!({ "name": name, "model": "open", "rate": format!("{}k/s", per_s / 1e3), "duration": format!("{length_s}s") });
    run.profile["phase"] = load.iter().map(planned).collect();
    for (subject, (capacity_per_s, ms)) in run.subjects.iter_mut().zip(queues) {
        for trial in &mut subject.trials {
            let like = trial.phases[1].clone();
            trial.phases.clear();
            let mut start_s = 0.0;
            let mut backlog = 0.0;
            for &(name, per_s, length_s) in load {
                let slice =
                    |number: u32| Slice { end_s: f64::from(number) * SLICE_S, due: (per_s * SLICE_S) as u64 };
                let slices: Vec<Slice> = (1..=(length_s / SLICE_S) as u32).map(slice).collect();
                let deliveries = track(per_s, &slices, *capacity_per_s, ms * 1e3, &mut backlog);
                let mut phase = Phase {
                    name: name.to_owned(),
                    start_s,
                    end_s: start_s + length_s,
                    // Random arrivals miss the rate a little.
                    offered_per_s: Some(per_s * 0.995),
                    achieved_per_s: per_s * 0.995,
                    received_per_s: deliveries.done as f64 / length_s,
                    ..like.clone()
                };
                phase.end_to_end_us.p95 =
                    deliveries.slices.iter().map(|waits| waits.p95_us).fold(0.0, f64::max);
                let responses = track(per_s, &slices, 1e6, 100.0, &mut 0.0);
                let timeline = Timeline {
                    slices,
                    responses,
                    deliveries: Some(deliveries),
                    taken: None,
                    is_unread: false,
                };
                phase.edit(|phase| phase.timeline = Some(timeline));
                trial.phases.push(phase);
                start_s += length_s;
            }
        }
    }
    summarize(&mut run);
    run
}

fn shop() -> Run {
    replayed(&SHOP, &[(1_300.0, 5.0), (10_000.0, 18.0), (2_300.0, 30.0)])
}

#[test]
fn the_answer_names_who_carries_the_whole_load_and_how_far_the_others_fall_behind() {
    assert_eq!(
        answer(&shop()).headline,
        "Only kafka keeps up with the whole load, with a p95 of up to 18.0 ms. composite falls 600 messages behind in sale, \
         and nats falls 3,600 messages behind in sale. No message was lost."
    );
}

#[test]
fn the_workers_are_named_only_if_no_queue_could_have_avoided_most_of_the_backlog() {
    // The sale brings 7,500 messages in 3 s. Each worker finishes 100 a second.
    let named = "The workers finish at most 1,300/s, so about 3,600 messages would wait with any queue.";
    let cases = [(1, 13, Some(named)), (1, 24, None), (1, 30, None), (3, 13, Some(named)), (3, 22, None)];
    for (groups, workers, wanted) in cases {
        let mut run = replayed(&SHOP, &[(1_300.0, 5.0)]);
        let figures = ConsumerFigures {
            busy: vec![Some(0.5); groups as usize],
            concurrency: workers,
            done: 100,
            planned_work_s: 1.0,
            ..ConsumerFigures::default()
        };
        for phase in run.subjects[0].trials.iter_mut().flat_map(|trial| &mut trial.phases) {
            phase.edit(|phase| {
                phase.consumers = Some(figures.clone());
                copy_to_groups(phase.timeline.as_mut().unwrap().deliveries.as_mut().unwrap(), groups);
            });
        }
        summarize(&mut run);
        let said = summary_within(&run, None, 200);
        let caveat = format!("△ Limited by the workers: {}", wanted.unwrap_or_default());
        assert_eq!(said.contains(&caveat), wanted.is_some(), "{said}");
    }
}

#[test]
fn each_outcome_has_its_sentence() {
    let [strong, weak] = [(1e4, 5.0), (1_300.0, 5.0)];
    for (load, queues, wanted) in [
        (
            &SHOP[..],
            [strong, strong].as_slice(),
            "nats and kafka keep up with the whole load, with a p95 of up to 5.00 ms. At 2,500/s, nats and kafka tie",
        ),
        (&SHOP, &[strong], "nats keeps up with the whole load, with a p95 of up to 5.00 ms."),
        (&SHOP, &[weak, weak], "None keeps up with the whole load. nats falls"),
        (
            &SHOP[..2],
            &[(400.0, 5.0)],
            "nats does not keep up with the whole load. It falls behind in usual, reaches a backlog of 6,800 messages in sale",
        ),
        (&SHOP[1..2], &[strong, strong], "At 2,500/s, nats and kafka tie"),
        (
            &SHOP[1..2],
            &[weak],
            "nats does not keep up with 2,500 messages/s. It falls 3,600 messages behind, and has not caught up when the load ends.",
        ),
    ] {
        let headline = answer(&replayed(load, queues)).headline;
        assert!(headline.starts_with(wanted) && !headline.contains("hroughput"), "{headline}");
    }
}

#[test]
fn the_backlog_of_a_subject_that_the_harness_limited_is_not_hidden() {
    let mut run = replayed(&SHOP[..2], &[(1_300.0, 5.0), (1e4, 18.0), (1e4, 60.0)]);
    for trial in &mut run.subjects[0].trials {
        trial.phases[1].edit(|phase| phase.set_bottleneck(Bottleneck::Machine { harness_share: 0.66 }));
    }
    summarize(&mut run);
    let headline = answer(&run).headline;
    for wanted in [
        "nats fell 3,600 messages behind, but queuebench was the bottleneck.",
        "kafka and composite keep up with the whole load",
    ] {
        assert!(headline.contains(wanted), "{headline}");
    }
}

#[test]
fn no_ratio_is_taken_of_a_latency_in_a_backlog() {
    let mut run = replayed(&SHOP[1..2], &[(1e4, 5.0), (1_300.0, 5.0)]);
    run.subjects[1].backend = "nats".to_owned();
    summarize(&mut run);
    let page = html(&run, &Histograms::default()).unwrap();
    assert!(
        page.contains("p95 not compared</b> (the second fell behind)")
            && page.contains("<small>kafka fell behind<")
    );
    let pairs =
        page.split_once("Pair by pair").unwrap().1.split_once("data-label=\"End to end p95\"").unwrap().1;
    assert!(!pairs.split_once("</td>").unwrap().0.contains(" times "));
}

#[test]
fn the_timeline_marks_the_backlog_of_those_that_fell_behind() {
    let page = html(&shop(), &Histograms::default()).unwrap();
    assert!(page.contains("3,600 behind") && page.contains("600 behind"));
    let calm = html(&replayed(&SHOP, &[(1e4, 5.0)]), &Histograms::default()).unwrap();
    assert!(!calm.contains("0 behind"));
    assert!(
        !page.contains("p95 against throughput"),
        "a phase's p95 depends on the backlog that it inherits"
    );
}

#[test]
fn a_rush_that_is_not_measured_or_never_ran_is_not_kept_up_with() {
    let mut unmeasured = replayed(&[SHOP[0], SHOP[1], ("after", 400.0, 7.0)], &[(1_300.0, 5.0)]);
    unmeasured.profile["phase"][1]["measured"] = false.into();
    let mut interrupted = replayed(&[("night", 100.0, 3.0), SHOP[0], SHOP[1]], &[(1_300.0, 5.0)]);
    for trial in &mut unmeasured.subjects[0].trials {
        trial.phases[1].measured = false;
    }
    for trial in &mut interrupted.subjects[0].trials {
        trial.phases.pop();
    }
    let [unmeasured, interrupted] = [unmeasured, interrupted].map(|mut run| {
        summarize(&mut run);
        answer(&run).headline
    });
    assert!(unmeasured.contains("falls 3,600 messages behind in sale"), "{unmeasured}");
    assert!(!interrupted.contains("keeps up"), "{interrupted}");
}

#[test]
fn the_table_follows_a_backlog_as_far_as_the_answer() {
    let mut run = replayed(&SHOP, &[(2_000.0, 1.0)]);
    run.profile["phase"][2]["measured"] = false.into();
    for after in run.subjects[0].trials.iter_mut().map(|trial| &mut trial.phases[2]) {
        after.measured = false;
        // The sale leaves 1,500 messages, and a stall just after it adds 100.
        after.edit(|after| {
            after.timeline.as_mut().unwrap().deliveries.as_mut().unwrap().slices[0].peak = 1_600
        });
    }
    summarize(&mut run);
    let text = summary_within(&run, None, 200);
    assert_eq!(text.matches("1,600").count(), 2, "{text}");
}

#[test]
fn of_equal_peaks_that_overload_the_worst_is_ranked() {
    let load = [("first", 2_500.0, 3.0), ("lull", 500.0, 1.0), ("second", 2_500.0, 3.0)];
    let run = crate::conclusion::Concluded::of_record(&replayed(&load, &[(1_300.0, 5.0)]));
    assert_eq!(run.ranking_metrics().1[0].1, "second");
}

#[test]
fn the_first_screen_has_the_timeline_and_the_p95_of_each_phase() {
    let run = shop();
    let none = Histograms::default();
    let page = html(&run, &none).unwrap().replace("&#x2f;", "/");
    let (top, _) = page.split_once(">Load: ").unwrap();
    let mut rest = top;
    for wanted in [
        "chart-replay-wide",
        ">sale</text>",
        "p95, at the time when a message was due",
        "<b>p95, usual</b>ms at 500/s",
        "<b>p95, sale</b>ms at 2,500/s",
        "<b>p95, after</b>",
        "Largest backlog",
        "fell behind: 1,300/s",
        ">3,600<",
    ] {
        rest = rest.split_once(wanted).unwrap_or_else(|| panic!("no {wanted}")).1;
    }
    let files = charts(&run, &none);
    assert!(!page.contains("chart-latency-0"));
    assert!(files.iter().all(|(name, _)| page.contains(name.trim_end_matches(".svg"))), "a file of no chart");

    let terminal = summary_within(&run, None, 80);
    let row = terminal.lines().find(|line| line.starts_with("  nats  ")).unwrap();
    assert_eq!(
        row.split_whitespace().take(6).collect::<Vec<_>>(),
        ["nats", "5.00", "2,770", "2,620", "3,600", "4.5"]
    );
}

#[test]
fn of_many_phases_the_table_has_the_usual_one_the_peak_and_the_worst() {
    let day = [
        ("night", 100.0, 3.0),
        ("morning", 500.0, 3.0),
        ("noon", 2_500.0, 3.0),
        ("lunch", 2_000.0, 3.0),
        ("evening", 400.0, 3.0),
    ];
    let page = html(&replayed(&day, &[(1_300.0, 5.0)]), &Histograms::default()).unwrap();
    let shown =
        day.iter().map(|(name, ..)| *name).filter(|name| page.contains(&format!("<b>p95, {name}</b>")));
    assert_eq!(Vec::from_iter(shown), ["morning", "noon", "lunch"]);
}

#[test]
fn a_fault_is_marked_on_the_timeline() {
    let mut run = replayed(&SHOP[..1], &[(1e4, 5.0)]);
    for trial in &mut run.subjects[0].trials {
        trial.faults.push(sample::fault("pause", "nats", 2.0, 3.0));
    }
    summarize(&mut run);
    let files = charts(&run, &Histograms::default());
    let file = |name: &str| &files.iter().find(|(own, _)| own == name).unwrap().1;
    assert!(file("chart-replay-wide.svg").contains(">offered</text>"));
    assert!(file("chart-replay-narrow.svg").contains(">paused</text>"));
}

#[test]
fn at_an_open_rate_nobody_has_the_better_throughput_for_keeping_up() {
    let mut run = replayed(&SHOP, &[(1e4, 5.0), (1e4, 5.0), (1_300.0, 5.0)]);
    run.profile["trials"] = "auto".into();
    for phase in run.subjects[0].trials.iter_mut().flat_map(|trial| &mut trial.phases) {
        phase.received_per_s *= 1.002;
    }
    summarize(&mut run);
    let verdict = |other: &str| {
        let mut of_sale =
            run.comparisons.iter().filter(|found| found.phase == "sale" && found.metric == "received_per_s");
        json!(of_sale.find(|found| found.a == "nats" && found.b == other).unwrap().verdict)
    };
    assert_eq!([verdict("kafka"), verdict("composite")], ["same", "better"]);
}

#[test]
fn a_backlog_is_ours_only_if_our_limit_can_hold_consumers_back() {
    let findings = |bottleneck: Bottleneck| {
        let mut run = replayed(&SHOP[..2], &[(1_300.0, 5.0)]);
        for trial in &mut run.subjects[0].trials {
            trial.phases[1].edit(|phase| phase.set_bottleneck(bottleneck.clone()));
        }
        summarize(&mut run);
        let all = Conclusion::of_record(&run).findings;
        Vec::from_iter(
            all.iter().filter(|finding| finding.kind() == FindingKind::FellBehind).map(ToString::to_string),
        )
    };
    assert_eq!(findings(Bottleneck::ConsumerThread { busy_share: 0.99 }), [""; 0]);
    assert_eq!(
        findings(Bottleneck::ProducerThread { busy_share: 0.99 }),
        ["nats did not keep up: its consumers took less than was offered in sale."]
    );
}

/// The run as a release before 0.1.6 recorded it.
fn without_timelines(mut run: Run) -> Run {
    for phase in
        run.subjects.iter_mut().flat_map(|subject| &mut subject.trials).flat_map(|trial| &mut trial.phases)
    {
        phase.edit(|phase| phase.timeline = None);
    }
    summarize(&mut run);
    run
}

#[test]
fn an_old_record_does_not_say_what_happened_between_its_phases() {
    let mut run = replayed(&SHOP, &[(1_300.0, 5.0)]);
    // Those are the windows of another load.
    run.subjects[0].trials.iter_mut().for_each(|trial| trial.series.windows.clear());
    let headline = answer(&without_timelines(run)).headline;
    assert!(headline.contains("behind in sale.") && !headline.contains("caught up"), "{headline}");
}

#[test]
fn a_baseline_whose_load_waited_at_other_places_is_another_load() {
    let on_one_clock = replayed(&SHOP, &[(1e4, 5.0)]);
    let mut waiting = on_one_clock.clone();
    for phase in [1, 2] {
        waiting.profile["phase"][phase]["drain_first"] = true.into();
    }
    let old = without_timelines(on_one_clock.clone());
    for (run, baseline, wanted) in [
        (
            &on_one_clock,
            &waiting,
            "it drained its backlog before sale (`drain_first`), and this run does not",
        ),
        (&waiting, &on_one_clock, "its load did not wait before sale (`drain_first`), and this one does"),
        (&on_one_clock, &old, "it drained its backlog before sale, as queuebench always did up to 0.1.5"),
    ] {
        let found = differences(run, baseline).concat();
        assert!(found.starts_with(wanted), "{found}");
    }
    assert_eq!(differences(&waiting, &old), [""; 0]);
}

#[test]
fn a_sweep_says_where_its_subjects_keep_up() {
    use crate::conclusion::sweep::{Axis, Sweep};
    let points =
        [1_300.0, 2_600.0, 5_200.0].map(|per_s| (replayed(&SHOP[1..2], &[(per_s, 5.0); 2]), String::new()));
    let values = ["1", "2", "4"].map(str::to_owned).into();
    let axis = Axis { key: "consumers".to_owned(), values, numbers: Some(vec![1.0, 2.0, 4.0]) };
    let whole = Run { subjects: Vec::new(), ..points[0].0.clone() };
    let headline = Sweep::from_records(whole, vec![axis], points.into()).answer().headline;
    assert!(
        headline.starts_with("nats and kafka keep up at consumers = 2 and 4, and fall behind at 1."),
        "{headline}"
    );
}

/// A sweep of the rate over 1,000 and 4,000/s. `change` gets the run of each point with its rate.
fn sweep_of_rates(queues: &[(f64, f64)], change: impl Fn(&mut Run, f64)) -> String {
    use crate::conclusion::sweep::{Axis, Sweep};
    let rates = [1e3, 4e3];
    let points = rates.map(|per_s| {
        let mut run = replayed(&[("steady", per_s, 5.0)], queues);
        change(&mut run, per_s);
        (run, String::new())
    });
    let values = ["1k/s", "4k/s"].map(str::to_owned).into();
    let axis = Axis { key: "rate".to_owned(), values, numbers: Some(rates.into()) };
    let whole = Run { subjects: Vec::new(), ..points[0].0.clone() };
    Sweep::from_records(whole, vec![axis], points.into()).answer().headline
}

#[test]
fn a_sweep_names_who_carries_every_point_and_who_carries_none() {
    let headline = sweep_of_rates(&[(2e3, 5.0), (1e4, 80.0), (500.0, 5.0)], |_, _| {});
    let wanted = "kafka keeps up at every point; nats keeps up at rate = 1k/s, and falls behind at 4k/s; composite falls \
                  behind at every point.";
    assert!(headline.starts_with(wanted), "{headline}");
}

#[test]
fn a_sweep_names_the_point_whose_hold_fails() {
    let headline = sweep_of_rates(&[(1e4, 5.0), (1e4, 80.0)], |run, per_s| {
        sample::attach(run, &replayed(&[("steady", per_s, 15.0)], &[(2e3, 5.0), (1e4, 80.0)]));
    });
    let wanted = "nats keeps up at rate = 1k/s; kafka keeps up at every point. nats falls behind in its soak test at rate = \
                  4k/s, with a p95 of 15";
    assert!(headline.starts_with(wanted), "{headline}");
}

/// nats beats kafka in the short trials. `held` has its capacity and its usual p95 in the hold.
fn with_hold(held: (f64, f64)) -> Run {
    let mut run = replayed(&[("steady", 1e3, 5.0)], &[(1e4, 5.0), (1e4, 80.0)]);
    sample::attach(&mut run, &replayed(&[("steady", 1e3, 15.0)], &[held, (1e4, 80.0)]));
    run
}

#[test]
fn a_comparison_of_runs_leads_with_a_hold_that_failed() {
    let said = crate::comparison::terminal(&[&with_hold((1e4, 5.0)), &with_hold((650.0, 5.0))], 200);
    assert!(said.starts_with("In the new run: nats falls behind in its soak test"), "{said}");
}

#[test]
fn a_subject_that_does_worse_in_its_hold_is_named_and_beats_nobody() {
    for (held, kind, wanted) in [
        (
            (1e4, 9.0),
            FindingKind::Lead,
            "At 1,000/s, nats has the lowest p95: 5.00 ms, against 80.0 ms for kafka.",
        ),
        (
            (1e4, 400.0),
            FindingKind::SlowedDown,
            "At 1,000/s, kafka has a p95 of 80.0 ms. nats slows down in its soak test, with a p95 of 400 ms against 5.00 ms in \
             short trials.",
        ),
        (
            (650.0, 5.0),
            FindingKind::FellBehind,
            "Only kafka keeps up with 1,000 messages/s, with a p95 of 80.0 ms. nats falls behind in its soak test, with a p95 \
             of 8.08 s against 5.00 ms in short trials.",
        ),
    ] {
        let run = with_hold(held);
        assert_eq!(answer(&run).headline, format!("{wanted} No message was lost."));
        let findings = Conclusion::of_record(&run).findings;
        assert_eq!(
            Vec::from_iter(findings.iter().map(|it| (it.kind(), it.subject()))),
            [(kind, Some("nats"))]
        );
    }
}

#[test]
fn nobody_is_the_only_one_beside_a_subject_without_a_trial() {
    let mut run = shop();
    run.subjects[2].trials.clear();
    summarize(&mut run);
    let said = answer(&run);
    assert!(said.headline.starts_with("A first look: kafka keeps up with the whole"), "{said:?}");
    assert!(said.details.contains(&"composite completed no trial.".to_owned()), "{said:?}");
}
