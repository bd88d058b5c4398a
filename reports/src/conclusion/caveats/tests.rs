use queuebench_model::{Bottleneck, Disturbance, Durability, LoadVerdict};

use super::*;
use crate::{
    conclusion::objective::Objective,
    export::{self, Format},
    histograms::Histograms,
    record::{Run, Subject, Warning},
    sample,
    statistics::summarize,
    terminal,
    words::answer::sentences,
};

fn titles(run: &mut Run) -> Vec<String> {
    summarize(run);
    place(
        &Concluded::of_record(run),
        sentences(&Concluded::of_record(run)).lines().iter().any(|line| line.is_open),
    )
    .caveats
    .into_iter()
    .map(|caveat| caveat.title)
    .collect()
}

fn notes(run: &Run) -> Vec<String> {
    place(&Concluded::of_record(run), false).notes.iter().map(|note| note.spelling.clone()).collect()
}

fn warn(run: &mut Run, code: &str) {
    let text = format!("kafka had {code}.");
    run.warnings.push(Warning { code: code.to_owned(), subject: Some("kafka".to_owned()), text });
}

fn set_p95(subject: &mut Subject, p95_us: &[f64]) {
    subject.trials.iter_mut().zip(p95_us).for_each(|(trial, us)| trial.phases[2].end_to_end_us.p95 = *us);
}

#[test]
fn the_outputs_list_only_what_is_particular_to_a_run_and_the_record_keeps_all() {
    let (mut run, _) = sample::raw(6);
    run.subjects[1].trials[0].phases[2].load_verdict = LoadVerdict::GeneratorLimited;
    run.subjects[1].trials[0].phases[1].response_us.p95 *= 3.0;
    run.subjects[0]
        .trials
        .iter_mut()
        .for_each(|it| it.phases[3].load_verdict = LoadVerdict::GeneratorLimited);
    for code in ["budget-spent", "rare-stalls"] {
        warn(&mut run, code);
    }
    assert_eq!(titles(&mut run), [""; 0]);
    assert!(run.warnings.len() >= 6);
    for format in [Format::Html, Format::Markdown] {
        let text = export::to_string(&run, &Histograms::default(), format).unwrap();
        let below = text.split_once("Notes on this run").unwrap().1.split("</main>").next().unwrap();
        assert!(below.contains("kafka had rare-stalls.") && !below.contains("budget-spent"), "{below}");
    }
    assert_eq!(notes(&run), ["rare-stalls"]);

    run.subjects[2].durability = Durability::PowerLoss;
    for trial in &mut run.subjects[1].trials {
        trial.phases[1].load_verdict = LoadVerdict::GeneratorLimited;
    }
    summarize(&mut run);
    assert_eq!(notes(&run), ["durability-differs", "generator-limited", "rare-stalls"]);
}

#[test]
fn a_limit_of_the_harness_matters_in_the_phases_of_the_answer() {
    for (phase, wanted) in [(1, &[][..]), (3, &["Limited by queuebench"])] {
        let (mut run, _) = sample::raw(3);
        for trial in &mut run.subjects[1].trials {
            trial.phases[phase].load_verdict = LoadVerdict::GeneratorLimited;
        }
        assert_eq!(titles(&mut run), wanted);
    }
}

#[test]
fn a_cold_start_matters_unless_the_subject_leads_anyway() {
    for (kafka_us, matters) in [(100.0, false), (4_000.0, true)] {
        let (mut run, _) = sample::raw(4);
        warn(&mut run, "not-warm");
        set_p95(&mut run.subjects[2], &[kafka_us; 4]);
        assert_eq!(titles(&mut run).contains(&"Not warm".to_owned()), matters);
    }
}

#[test]
fn two_caveats_stand_above_the_table_and_the_others_are_named_below_it() {
    let (mut run, _) = sample::raw(1);
    for code in ["not-warm", "unoptimised-build", "data-in-memory"] {
        warn(&mut run, code);
    }
    assert_eq!(titles(&mut run).len(), 4);
    let text = terminal::summary_within(&run, None, 200);
    let (above, below) = text.split_once("none lost").unwrap();
    assert_eq!([above.matches("△ ").count(), below.matches("kafka had").count()], [2, 0], "{text}");
    assert!(below.contains("further caveats: Data in memory; Too few trials."), "{text}");
}

#[test]
fn only_a_wide_interval_asks_for_more_trials() {
    for (kafka_us, wanted) in [([990.0, 1e3, 1_010.0], &[][..]), ([500.0, 1e3, 2e3], &["Inconclusive"])] {
        let (mut run, _) = sample::raw(3);
        set_p95(&mut run.subjects[1], &[1e3; 3]);
        set_p95(&mut run.subjects[2], &kafka_us);
        assert_eq!(titles(&mut run), wanted);
    }
}

#[test]
fn every_output_gives_the_advice_above_its_table() {
    let (mut run, histograms) = sample::raw(1);
    assert_eq!(titles(&mut run), ["Too few trials"]);
    let export = |format| export::to_string(&run, &histograms, format).unwrap();
    for text in [export(Format::Html), export(Format::Markdown), terminal::summary_within(&run, None, 200)] {
        assert!(text.split_once("none lost").unwrap().0.contains("--trials 3"));
    }
}

#[test]
fn a_limit_of_the_harness_cannot_undo_an_objective_that_is_met() {
    for (slo, matters) in [("response_p99_us < 1s", false), ("response_p99_us < 1us", true)] {
        let (mut run, _) = sample::raw(3);
        let conditions = vec![slo.parse().unwrap()];
        let objective = Objective {
            conditions,
            phase: "steady-2k".to_owned(),
            rate_per_s: 2e3,
            worker_limit_per_s: None,
        };
        run.subjects.iter_mut().for_each(|subject| subject.edit(|subject| objective.describe(subject)));
        run.subjects[1]
            .trials
            .iter_mut()
            .for_each(|it| it.phases[1].load_verdict = LoadVerdict::GeneratorLimited);
        assert_eq!(titles(&mut run).contains(&"Limited by queuebench".to_owned()), matters);
    }
}

#[test]
fn a_busy_machine_cannot_undo_an_objective_that_is_met() {
    for (slo, matters) in [("response_p99_us < 1s", false), ("response_p99_us < 1us", true)] {
        let (mut run, _) = sample::raw(3);
        let conditions = vec![slo.parse().unwrap()];
        let objective = Objective {
            conditions,
            phase: "steady-2k".to_owned(),
            rate_per_s: 2e3,
            worker_limit_per_s: None,
        };
        let busy = Disturbance { foreign_share: Some(0.5), ..Disturbance::default() };
        for subject in &mut run.subjects {
            subject.edit(|subject| objective.describe(subject));
            for trial in &mut subject.trials {
                trial.phases[1].edit(|phase| phase.disturbance = Some(sample::metered(busy, true, &[])));
            }
        }
        assert_eq!(titles(&mut run).contains(&"Busy machine".to_owned()), matters);
        assert_eq!(notes(&run).contains(&"machine-busy".to_owned()), !matters);
    }
}

#[test]
fn workers_without_room_are_a_caveat_of_an_objective_that_is_met() {
    for (limit_per_s, matters) in [(2e3, true), (3e3, false)] {
        let (mut run, _) = sample::raw(3);
        let conditions = vec!["p99 < 1s".parse().unwrap()];
        let worker_limit_per_s = Some(limit_per_s);
        let objective =
            Objective { conditions, phase: "steady-2k".to_owned(), rate_per_s: 2e3, worker_limit_per_s };
        run.subjects.iter_mut().for_each(|subject| subject.edit(|subject| objective.describe(subject)));
        summarize(&mut run);
        assert_eq!(terminal::summary_within(&run, None, 200).contains("△ No room"), matters);
    }
}

#[test]
fn subjects_share_a_caveat_only_if_the_same_remedy_helps() {
    let (mut run, _) = sample::raw(3);
    for trial in &mut run.subjects[1].trials {
        trial.phases[3].load_verdict = LoadVerdict::GeneratorLimited;
    }
    for trial in run.subjects[2..].iter_mut().flat_map(|subject| &mut subject.trials) {
        trial.phases[3].edit(|phase| phase.set_bottleneck(Bottleneck::Linger { linger_ms: 5.0 }));
    }
    assert_eq!(titles(&mut run).len(), 2);
    assert!(
        place(&Concluded::of_record(&run), false).caveats[1]
            .text
            .ends_with("`linger_ms`. This applies to composite too.")
    );
}

#[test]
fn a_run_that_measured_nothing_is_not_told_to_use_more_trials() {
    let (mut run, _) = sample::raw(1);
    assert!(titles(&mut run).contains(&"Too few trials".to_owned()));
    run.subjects.iter_mut().for_each(|subject| subject.trials.clear());
    assert!(!titles(&mut run).contains(&"Too few trials".to_owned()));
    assert!(!notes(&run).contains(&"too-few-trials".to_owned()));
}

#[test]
fn what_the_system_hides_is_one_caveat_if_it_could_change_the_answer() {
    use queuebench_model::{Gauge, Obstacle, Usage};

    let (mut run, _) = sample::raw(6);
    let hide = |run: &mut Run, gauge, obstacle| {
        for trial in &mut run.subjects[1].trials {
            trial.edit(|trial| {
                trial.resources.subject = Usage::default();
                trial.not_measured.add(gauge, obstacle);
            });
        }
        let caveats = titles(run).into_iter().filter(|title| title == "Not observable").count();
        let mut notes = notes(run);
        notes.retain(|code| code == "not-watched" || code == "subject-unobserved");
        (caveats, notes.join(" "))
    };
    assert_eq!(hide(&mut run, Gauge::Cpu, Obstacle::Unseen), (0, "subject-unobserved".to_owned()));
    assert_eq!(hide(&mut run, Gauge::NetworkBytes, Obstacle::Permission), (0, "not-watched".to_owned()));
    assert_eq!(hide(&mut run, Gauge::StolenTime, Obstacle::System), (1, String::new()));
    let text = &run.warnings.iter().find(|warning| warning.code == "not-watched").unwrap().text;
    assert!(text.contains("stolen time; the CPU and network bytes of nats."), "{text}");
}
