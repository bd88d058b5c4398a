use pretty_assertions::assert_eq;
use queuebench_model::{DeliveryVerdict, LoadVerdict};

use super::*;
use crate::{
    comparison::{markdown, markdown_with_baseline, terminal, terminal_with_baseline},
    histograms::Histograms,
    record::{Phase, Run},
    render::html_runs,
    sample,
    statistics::summarize,
    words::answer::joined,
};

const STEADY: [f64; 3] = [109.5, 110.0, 110.5];
const SLOW: [f64; 3] = [700.0, 708.0, 716.0];

/// A run of `billing` at 2,000/s, with this end-to-end p95 in each trial. Its publish latency never changes.
fn billing(name: &str, p95_ms: &[f64]) -> Run {
    let (mut run, _) = sample::raw(3);
    run.subjects = vec![run.subjects[1].clone()];
    run.skipped.clear();
    run.subjects[0].name = "billing".to_owned();
    run.subjects[0].trials.truncate(p95_ms.len());
    for (trial, ms) in run.subjects[0].trials.iter_mut().zip(p95_ms) {
        trial.phases.truncate(2);
        trial.phases[1].end_to_end_us.p95 = ms * 1e3;
    }
    named_run(run, name)
}

fn named_run(mut run: Run, name: &str) -> Run {
    if !name.is_empty() {
        run.profile["run_name"] = name.into();
    }
    summarize(&mut run);
    run
}

/// The whole sample, after a change to every phase of some subjects.
fn queues(name: &str, subjects: &[&str], change: impl Fn(&mut Phase)) -> Run {
    let (mut run, _) = sample::raw(3);
    run.skipped.clear();
    for subject in &mut run.subjects {
        // Equal trials decide every comparison.
        let first = subject.trials[0].phases.clone();
        for trial in &mut subject.trials {
            trial.phases.clone_from(&first);
            if subjects.contains(&subject.name.as_str()) {
                trial.phases.iter_mut().for_each(&change);
            }
        }
    }
    named_run(run, name)
}

fn changed(mut run: Run, change: impl FnOnce(&mut Run)) -> Run {
    change(&mut run);
    summarize(&mut run);
    run
}

fn each_phase(run: Run, change: impl Fn(&mut Phase)) -> Run {
    changed(run, |run| run.subjects[0].trials.iter_mut().for_each(|trial| change(&mut trial.phases[1])))
}

fn summary(runs: &[&Run]) -> Summary {
    let runs: Vec<Concluded> = runs.iter().map(|run| Concluded::of_record(run)).collect();
    Comparison::of_runs(&Vec::from_iter(&runs)).summary
}

fn answer(runs: &[&Run]) -> String {
    joined(&summary(runs).lines)
}

fn caveat_titles(runs: &[&Run]) -> Vec<String> {
    summary(runs).caveats.into_iter().map(|caveat| caveat.title).collect()
}

fn page(runs: &[&Run]) -> String {
    let none = Histograms::default();
    html_runs(&Vec::from_iter(runs.iter().map(|run| (*run, &none)))).unwrap()
}

fn lose(run: &mut Run) {
    let delivery = &mut run.subjects[0].trials[0].delivery;
    delivery.lost = 402;
    delivery.verdict = DeliveryVerdict::Violated;
}

fn fall_behind(phase: &mut Phase) {
    phase.achieved_per_s /= 2.0;
    phase.received_per_s /= 2.0;
    phase.load_verdict = LoadVerdict::OfferedRateNotReached;
}

#[test]
fn the_answer_says_what_the_trials_prove() {
    let main = billing("main", &STEADY);
    for (p95_ms, wanted) in [
        (&SLOW[..], "billing is slower than in main: a p95 of 708 ms, against 110 ms."),
        (&[54.0, 55.0, 56.0], "billing is faster than in main: a p95 of 55.0 ms, against 110 ms."),
        (&STEADY, "billing is as fast as in main: a p95 of 110 ms, against 110 ms."),
        (
            &[70.0, 120.0, 200.0],
            "billing is not clearly slower or faster than in main: a p95 of 120 ms, against 110 ms.",
        ),
        (&[150.0], "billing has too few trials for a comparison with main: a p95 of 150 ms, against 110 ms."),
    ] {
        let later = billing("pr-12", p95_ms);
        assert_eq!(answer(&[&main, &later]), format!("{wanted} No message was lost."));
        let is_open = caveat_titles(&[&main, &later]).contains(&"Inconclusive".to_owned());
        assert_eq!(is_open, wanted.contains("not clearly"));
    }
}

#[test]
fn every_output_has_the_answer_and_its_table() {
    const SENTENCE: &str = "billing is slower than in main: a p95 of 708 ms, against 110 ms.";
    let main = billing("main", &STEADY);
    let later = billing("pr-12", &SLOW);
    let runs = [&main, &later];
    let in_markdown = [markdown(&runs), markdown_with_baseline(&later, &main)];
    for text in &in_markdown {
        let top = format!("# pr-12 against main\n\n- **{SENTENCE}** No message was lost.\n");
        assert!(text.starts_with(&top), "{text}");
        assert!(text.contains("\n\n| system | figure | main | pr-12 | change |\n"), "{text}");
    }
    assert!(in_markdown[1].contains("|\n\n| system | p50 ms | end to end p95"), "{}", in_markdown[1]);
    let in_terminal = [terminal(&runs, 100), terminal_with_baseline(&later, &main, None, 100)];
    for text in in_markdown.into_iter().chain(in_terminal).chain([page(&runs)]) {
        assert!(text.contains(SENTENCE) && text.contains("worse, 6 times higher"), "{text}");
    }
}

#[test]
fn a_run_that_lost_messages_is_never_faster() {
    let main = billing("main", &STEADY);
    let lossy = changed(billing("pr-12", &[54.0, 55.0, 56.0]), lose);
    let said = answer(&[&main, &lossy]);
    assert!(said.starts_with("In pr-12: billing lost 402 of"), "{said}");
    assert!(!said.contains("faster") && !said.contains("No message was lost"), "{said}");
    let table = terminal(&[&main, &lossy], 100);
    assert!(table.contains("✗ 402 lost") && !table.contains("better"), "{table}");

    let mended = answer(&[&changed(main, lose), &billing("pr-12", &STEADY)]);
    assert!(mended.starts_with("In main: billing lost 402 of"), "{mended}");
    assert!(mended.ends_with("No message was lost in pr-12."), "{mended}");
}

#[test]
fn a_trial_whose_messages_do_not_arrive_helps_no_gate() {
    let main = billing("main", &STEADY);
    let gate: crate::gate::Gate = "p95 <= 1.2x baseline".parse().unwrap();
    // The few messages that did arrive were fast.
    for arrived in [0, 3] {
        let later = changed(billing("pr-12", &[312.0, 314.0, 100.0]), |run| {
            let trial = &mut run.subjects[0].trials[2];
            trial.phases[1].end_to_end_us.count = arrived;
            trial.edit(|trial| trial.not_received = 37);
        });
        assert!(!gate.evaluate(&later, Some(&main)).unwrap()[0].result.holds, "{arrived}");
    }
}

#[test]
fn a_gate_against_another_baseline_is_told_from_the_comparison() {
    let main = billing("main", &STEADY);
    let mut later = billing("pr-12", &SLOW);
    for gate in ["p95 <= 1.1x baseline", "p95 < 1s"] {
        crate::gate::add_gate(&mut later, gate, Some(&main));
    }
    assert_eq!(caveat_titles(&[&main, &later]), [""; 0]);
    let caveats = summary(&[&billing("old", &SLOW), &later]).caveats;
    assert_eq!(caveats[0].title, "Another baseline");
    assert!(
        caveats[0]
            .text
            .starts_with("In pr-12, `p95 <= 1.1x baseline` was judged against another run than old.")
    );
}

#[test]
fn a_worse_tail_is_named_below_the_table() {
    let later = each_phase(billing("pr-12", &STEADY), |phase| phase.end_to_end_us.p99 *= 13.0);
    let findings = summary(&[&billing("main", &STEADY), &later]).findings;
    assert_eq!(findings, ["In pr-12, billing has a worse end to end p99 in steady-2k than in main."]);
}

#[test]
fn an_open_comparison_names_the_run_that_varies() {
    let steady = billing("steady", &STEADY);
    let noisy = billing("noisy", &[47.0, 77.0, 134.0]);
    for runs in [[&steady, &noisy], [&noisy, &steady]] {
        let caveats = summary(&runs).caveats;
        assert!(caveats.last().unwrap().text.contains("Those of noisy vary most."), "{caveats:?}");
    }
}

#[test]
fn falling_behind_leads_and_has_no_ratio() {
    let main = billing("main", &STEADY);
    let behind = each_phase(billing("pr-12", &SLOW), fall_behind);
    let said = answer(&[&main, &behind]);
    assert!(
        said.starts_with("billing falls behind: a p95 of 708 ms at 2,000/s, against 110 ms in main."),
        "{said}"
    );
    assert!(!terminal(&[&main, &behind], 100).contains("times higher"));
    assert!(answer(&[&behind, &main]).starts_with("billing no longer falls behind"));

    let further = each_phase(billing("pr-13", &SLOW), |phase| (0..2).for_each(|_| fall_behind(phase)));
    let said = answer(&[&behind, &further]);
    assert!(said.contains("is slower than in pr-12: a throughput of 500/s, against 1,000/s."), "{said}");
    assert!(said.contains("billing falls behind, as in pr-12"), "{said}");
}

#[test]
fn a_run_without_its_figures_leads_with_that() {
    let main = billing("main", &STEADY);
    let failed = changed(billing("pr-12", &[]), |run| run.partial = true);
    let said = answer(&[&main, &failed]);
    assert!(said.starts_with("In pr-12: the run is incomplete."), "{said}");

    // Its publish latency is as good as before.
    let silent = each_phase(billing("pr-12", &STEADY), |phase| phase.end_to_end_us = Default::default());
    let said = answer(&[&main, &silent]);
    assert!(said.starts_with("billing lacks a figure of main: no p95, against 110 ms."), "{said}");
}

#[test]
fn every_subject_that_got_worse_is_named() {
    let main = queues("main", &[], |_| ());
    let slower = |phase: &mut Phase| phase.end_to_end_us.p95 *= 2.0;
    let lines = summary(&[&main, &queues("pr-12", &["nats", "kafka"], slower)]).lines;
    let lines: Vec<String> = lines.iter().map(Line::to_string).collect();
    assert!(lines[0].starts_with("nats is slower than in main: a p95 of"), "{lines:?}");
    assert!(lines[1].starts_with("kafka is slower") && lines[1].contains("The same goes for its p95 at"));
    assert_eq!(lines[2], "memory and composite are as fast as in main. No message was lost.");

    let all = answer(&[&main, &queues("pr-12", &["memory", "nats", "kafka", "composite"], slower)]);
    assert!(all.starts_with("memory, nats, kafka and composite are slower than in main."), "{all}");
}

#[test]
fn a_closed_phase_is_judged_by_its_throughput_and_a_gain_elsewhere_does_not_hide_it() {
    let later = queues("pr-12", &["nats"], |phase| match phase.name.as_str() {
        "saturation" => phase.received_per_s /= 2.0,
        _ => phase.end_to_end_us.p95 /= 4.0,
    });
    let said = answer(&[&queues("main", &[], |_| ()), &later]);
    assert!(said.starts_with("nats is slower than in main: a throughput of"), "{said}");
    assert!(said.contains("with 256 in flight, against") && !said.contains("faster"), "{said}");
}

#[test]
fn a_figure_that_the_harness_held_back_is_a_bound_and_only_seems_worse() {
    let main = billing("main", &STEADY);
    let held_back = |p95_ms| {
        each_phase(billing("pr-12", p95_ms), |phase| phase.load_verdict = LoadVerdict::GeneratorLimited)
    };
    assert_eq!(
        answer(&[&main, &held_back(&SLOW)]),
        "billing seems slower than in main, but queuebench was the bottleneck: a p95 of at most 708 ms, against 110 ms. No \
         message was lost."
    );
    assert!(terminal(&[&main, &held_back(&STEADY)], 100).contains("≤110 ms  ? limited by queuebench"));
}

#[test]
fn a_gain_names_the_figures_that_are_not_decided() {
    let later = changed(queues("pr-12", &["nats"], |phase| phase.end_to_end_us.p95 /= 4.0), |run| {
        for (trial, factor) in run.subjects[1].trials.iter_mut().zip([2.0, 8.0, 30.0]) {
            trial.phases[2].end_to_end_us.p95 *= factor;
        }
    });
    let said = answer(&[&queues("main", &[], |_| ()), &later]);
    assert!(
        said.starts_with("nats is faster") && said.contains("Nothing is proven of its p95 at 10,000/s."),
        "{said}"
    );
}

#[test]
fn the_table_begins_with_the_subject_that_did_worst() {
    let later = queues("pr-12", &["kafka"], |phase| phase.end_to_end_us.p95 *= 2.0);
    assert_eq!(summary(&[&queues("main", &[], |_| ()), &later]).tables[0].1.rows[0][0].0, "kafka");
}

#[test]
fn a_store_is_judged_by_its_response_time() {
    let store = |name, factor: f64| {
        let run = changed(billing(name, &STEADY), |run| {
            run.compared = "kv".to_owned();
            run.subjects[0].backend = "etcd".to_owned();
        });
        each_phase(run, |phase| phase.response_us.p95 = 2e3 * factor)
    };
    let said = answer(&[&store("main", 1.0), &store("pr-12", 3.0)]);
    assert!(said.starts_with("billing is slower than in main: a p95 of 6.00 ms, against 2.00 ms."), "{said}");
}

#[test]
fn what_only_one_run_has_is_named() {
    let main = changed(queues("main", &[], |_| ()), |run| drop(run.subjects.remove(0)));
    let later = changed(queues("pr-12", &[], |_| ()), |run| {
        run.subjects.remove(2);
        run.subjects
            .iter_mut()
            .flat_map(|subject| &mut subject.trials)
            .for_each(|trial| trial.phases.truncate(3));
    });
    assert_eq!(
        answer(&[&main, &later]),
        "kafka was not measured in pr-12. nats and composite are as fast as in main. No message was lost. Only pr-12 \
         has memory. Only main has the phase saturation."
    );
}

#[test]
fn another_version_is_compared_as_a_gate_compares_it() {
    let version = |run, name: &str| changed(run, |run| run.subjects[0].name = name.to_owned());
    let old = version(billing("", &STEADY), "nats@2.11");
    let new = version(billing("", &SLOW), "nats@2.12");
    assert!(answer(&[&old, &new]).starts_with("nats@2.12 is slower than in the baseline"));
    assert!(markdown(&[&old, &new]).contains("110 ms<br><sub>nats@2.11</sub>"));
}

#[test]
fn each_caveat_names_its_run() {
    let warn = |run, code| {
        changed(run, |run| run.warnings.push(sample::warning(code, None, "So it was.".to_owned())))
    };
    let main = warn(warn(billing("main", &STEADY), WarningCode::DataInMemory), WarningCode::UnoptimisedBuild);
    let later = warn(warn(billing("pr-12", &SLOW), WarningCode::ServerPolicy), WarningCode::UnoptimisedBuild);
    let mut titles = caveat_titles(&[&main, &later]);
    assert_eq!(titles.len(), 2, "the page has the third");
    titles.push(summary(&[&main, &later]).notes.remove(0).title);
    titles.sort();
    let mut wanted = [
        format!("{} in main", WarningCode::DataInMemory.title()),
        format!("{} in pr-12", WarningCode::ServerPolicy.title()),
        format!("{} in both runs", WarningCode::UnoptimisedBuild.title()),
    ];
    wanted.sort();
    assert_eq!(titles, wanted);
    for text in [page(&[&main, &later]), markdown_with_baseline(&later, &main)] {
        assert!(wanted.iter().all(|title| text.contains(title)), "{text}");
    }
}

#[test]
fn another_load_or_machine_is_the_first_caveat() {
    let main = billing("main", &STEADY);
    let later = changed(billing("pr-12", &SLOW), |run| {
        run.environment.cores = 8;
        run.profile["workload"]["payload"] = "1KiB".into();
    });
    let later = each_phase(later, |phase| phase.offered_per_s = Some(1_000.0));
    let Summary { caveats, lines, .. } = summary(&[&main, &later]);
    assert_eq!(caveats[0].title, "Not measured alike in main and pr-12");
    assert!(caveats[0].text.contains("`workload.payload`") && caveats[0].text.contains("another machine"));
    assert!(lines[0].result.ends_with("708 ms at 1,000/s, against 110 ms at 2,000/s."), "{lines:?}");
}

#[test]
fn runs_without_names_or_with_the_same_one_are_told_apart() {
    let names = |given: &[&str]| {
        let runs: Vec<Run> = given.iter().map(|name| billing(name, &STEADY)).collect();
        let Summary { title, runs, .. } = summary(&Vec::from_iter(&runs));
        format!("{title}: {}", Vec::from_iter(runs.into_iter().map(|run| run.name)).join(", "))
    };
    assert_eq!(names(&["", ""]), "billing against the baseline: baseline, new run");
    assert_eq!(names(&["main", "main"]), "main (B) against main (A): main (A), main (B)");
    assert_eq!(names(&["", "baseline"]), "baseline (B) against the baseline (A): baseline (A), baseline (B)");
    assert_eq!(names(&["main", "", "fix"]), "Run B and fix against main: main, run B, fix");
}

#[test]
fn of_several_runs_the_worse_one_leads() {
    let runs = [billing("main", &STEADY), billing("one", &STEADY), billing("two", &SLOW)];
    let said = answer(&Vec::from_iter(&runs));
    assert!(said.starts_with("In two: billing is slower than in main"), "{said}");
    assert!(said.contains("In one: billing is as fast as in main"), "{said}");
    assert_eq!(terminal(&Vec::from_iter(&runs), 100).matches("change\n").count(), 2);
}

#[test]
fn the_gates_of_the_later_run_stand_in_the_answer() {
    let gated = |mut run: Run| {
        crate::gate::add_gate(&mut run, "*.*.p95 < 1ms", None);
        run
    };
    let main = billing("main", &STEADY);
    let later = billing("pr-12", &SLOW);
    assert!(!answer(&[&gated(main.clone()), &later]).contains("Gate"));
    let text = markdown_with_baseline(&gated(later), &main);
    assert_eq!(text.matches("Gate failed").count(), 1, "{text}");
    assert!(text.contains("## Gates\n\n- ✗ "), "{text}");
}

#[test]
fn a_name_stays_text() {
    const NAME: &str = "<i>|*a*&lt;`~";
    let runs = [&billing(NAME, &STEADY), &billing(NAME, &SLOW)];
    let text = markdown(&runs);
    assert!(!text.contains("<i>") && text.contains(r"| &lt;i&gt;\|\*a\*&amp;lt;\`\~ (A) |"), "{text}");
    assert!(!page(&runs).contains("<i>"));
    assert!(!crate::render::html(runs[0], &Histograms::default()).unwrap().contains("<i>|"));
    assert!(!terminal(&[&billing("a\u{1b}[2J", &STEADY), runs[1]], 100).contains('\u{1b}'));
}
