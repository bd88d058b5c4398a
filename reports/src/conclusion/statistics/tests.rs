use pretty_assertions::assert_eq;
use proptest::prelude::*;
use queuebench_model::{DeliveryVerdict, Durability, LoadVerdict, Provisioner};

use super::*;
use crate::{
    record::{self, Comparison, ComparisonVerdict, Run},
    run::WarningCode,
    sample,
    statistics::summarize,
};

fn codes(run: &Run) -> Vec<&str> {
    run.warnings.iter().map(|warning| warning.code.as_str()).collect()
}

/// The sample with chosen p95 of nats and kafka in the first measured phase, one value per round.
fn with_p95(nats: &[f64], kafka: &[f64]) -> Run {
    let (mut run, _) = sample::raw(u32::try_from(nats.len()).unwrap());
    for (subject, values) in [(1, nats), (2, kafka)] {
        for (trial, value) in run.subjects[subject].trials.iter_mut().zip(values) {
            trial.phases[1].response_us.p95 = *value;
        }
    }
    summarize(&mut run);
    run
}

fn nats_against_kafka<'r>(run: &'r Run, metric: &str, phase: &str) -> &'r Comparison {
    let mut of_pair = run.comparisons.iter().filter(|c| c.a == "nats" && c.b == "kafka");
    of_pair.find(|c| c.metric == metric && c.phase == phase).unwrap()
}

fn p95_of_pair(run: &Run) -> &Comparison {
    nats_against_kafka(run, "response_p95_us", "steady-2k")
}

#[test]
fn a_summary_is_the_median_over_trials_and_the_range_of_three() {
    let run = with_p95(&[900.0, 1_000.0, 1_300.0], &[1.0, 1.0, 1.0]);
    let summary = run.subjects[1].summary["steady-2k"]["response_p95_us"];
    assert_eq!(summary, Interval { median: 1_000.0, ci95: Some([900.0, 1_300.0]), trials: 3 });
    let phases: Vec<&String> = run.subjects[1].summary.keys().collect();
    assert_eq!(phases, ["steady-2k", "steady-10k", "saturation"], "the warm-up is not summarized");
}

#[test]
fn cpu_is_the_subjects_or_the_embedding_process_and_absent_where_nothing_was_seen() {
    let (mut run, _) = sample::raw(3);
    run.subjects[1].provisioner = Provisioner::External;
    for trial in &mut run.subjects[1].trials {
        trial.resources.subject_observed = false;
    }
    summarize(&mut run);
    let cpu = |subject: usize| run.subjects[subject].summary["steady-2k"].get("cpu_us_per_message");
    assert_eq!(cpu(0).unwrap().trials, 3, "embedded: the trial's process");
    assert_eq!(cpu(1), None, "external and unseen");
    assert!(cpu(2).unwrap().median > 10.0, "the server's own");
    let compared =
        run.comparisons.iter().filter(|c| c.metric == "cpu_us_per_message" && c.phase == "steady-2k");
    let pairs: Vec<_> = compared.map(|c| (c.a.as_str(), c.b.as_str())).collect();
    assert_eq!(pairs, [("kafka", "composite")], "embedded cost is not compared with a server's");
}

#[test]
fn ratios_are_paired_by_round() {
    // Each round is twice as slow as the one before; within a round kafka takes twice as long.
    let run = with_p95(&[100.0, 200.0, 400.0], &[200.0, 400.0, 800.0]);
    let pair = p95_of_pair(&run);
    assert!((pair.ratio - 0.5).abs() < 1e-12);
    assert!(pair.ci95.unwrap()[1] < 0.7, "although the trials of the two overlap");
    assert_eq!(pair.verdict, ComparisonVerdict::Better);
}

#[test]
fn a_verdict_needs_an_interval_beyond_the_noise() {
    let verdict = |nats: [f64; 3], kafka: [f64; 3]| p95_of_pair(&with_p95(&nats, &kafka)).verdict;
    assert_eq!(verdict([100.0; 3], [100.0, 110.0, 130.0]), ComparisonVerdict::Same, "touches equality");
    assert_eq!(verdict([100.0; 3], [106.0, 108.0, 109.0]), ComparisonVerdict::Same, "within 10 %");
    assert_eq!(verdict([100.0; 3], [112.0, 140.0, 190.0]), ComparisonVerdict::Better, "lower is better");
    assert_eq!(verdict([111.0, 112.0, 113.0], [100.0; 3]), ComparisonVerdict::Worse);
    let of_five = with_p95(&[100.0; 5], &[106.0, 107.0, 108.0, 108.0, 109.0]);
    assert_eq!(p95_of_pair(&of_five).verdict, ComparisonVerdict::Better, "five trials need only 5 %");
}

#[test]
fn a_latency_that_leaves_out_rejected_messages_wins_in_no_comparison() {
    let rejecting = |p95s: &[f64]| {
        let mut run = with_p95(&[100.0; 3], p95s);
        for trial in &mut run.subjects.iter_mut().find(|subject| subject.name == "kafka").unwrap().trials {
            trial.phases.iter_mut().for_each(|phase| phase.errors = phase.response_us.count);
        }
        summarize(&mut run);
        run
    };
    let sound = with_p95(&[100.0; 3], &[100.0; 3]);
    let run = rejecting(&[10.0; 3]);
    let is_of_p95 = |metric: &str| metric.contains("p95");
    assert!(!run.comparisons.iter().any(|pair| pair.b == "kafka" && is_of_p95(&pair.metric)));
    let changes = crate::entry::compare_runs(&sound, &run);
    assert!(!changes.iter().any(|change| change.subject == "kafka" && is_of_p95(&change.metric.key())));
    let compared = crate::comparison::markdown_with_baseline(&run, &sound);
    assert!(compared.contains("kafka fails too much of the load"), "{compared}");

    // Nor does it win if all its refusals fall into one trial.
    let mut run = with_p95(&[100.0; 3], &[10.0; 3]);
    for phase in
        &mut run.subjects.iter_mut().find(|subject| subject.name == "kafka").unwrap().trials[1].phases
    {
        phase.errors = 20 * phase.response_us.count;
    }
    summarize(&mut run);
    assert_eq!(p95_of_pair(&run).verdict, ComparisonVerdict::NotEnoughData);
    assert!(crate::terminal::summary_within(&run, None, 300).contains("failed in some trials"));
}

#[test]
fn more_throughput_is_better() {
    let (run, _) = sample::run();
    let found = nats_against_kafka(&run, "throughput_per_s", "saturation");
    assert_eq!(found.verdict, ComparisonVerdict::Worse);
    assert!((found.ratio - 61_800.0 / 118_200.0).abs() < 0.05);
}

#[test]
fn two_trials_give_figures_but_neither_interval_nor_verdict() {
    let run = with_p95(&[100.0, 120.0], &[900.0, 1_000.0]);
    let summary = run.subjects[1].summary["steady-2k"]["response_p95_us"];
    assert_eq!(summary, Interval { median: 110.0, ci95: None, trials: 2 });
    assert_eq!(p95_of_pair(&run).verdict, ComparisonVerdict::NotEnoughData);
    assert_eq!(p95_of_pair(&run).ci95, None);
    assert!(codes(&run).contains(&"too-few-trials"));
}

#[test]
fn the_sample_has_exactly_the_expected_warnings() {
    let (run, _) = sample::run();
    assert_eq!(
        codes(&run),
        ["durability-differs", "closed-model-percentiles", "cores-shared", "embedded-resources"]
    );
    assert_eq!(run.verdicts.delivery, Some(DeliveryVerdict::Kept));
}

#[test]
fn every_warning_code_is_raised_by_its_condition() {
    let (mut run, _) = sample::raw(2);
    run.partial = true;
    run.environment.load_average_1m = Some(1.9);
    run.environment.cpu_stolen_share = Some(0.3);
    run.subjects[1].provisioner = Provisioner::Native;
    run.subjects[1].trials[0].phases[1].load_verdict = LoadVerdict::GeneratorLimited;
    run.subjects[1].trials.iter_mut().for_each(|trial| trial.phases[2].achieved_per_s /= 2.0);
    run.subjects[2].trials[0].phases[1].response_us.p95 *= 3.0;
    run.subjects[2].trials[0].delivery.drain_deadline_passed = true;
    run.subjects[2].trials[0].delivery.unknown = 3;
    let broken = &mut run.subjects[2].trials[1].delivery;
    broken.verdict = DeliveryVerdict::Violated;
    broken.lost = 12;
    broken.violations.push("12 acknowledged messages never arrived".to_owned());
    for trial in &mut run.subjects[3].trials {
        trial.resources.subject_observed = false;
    }
    summarize(&mut run);
    let mut found = codes(&run);
    found.dedup();
    let all: Vec<&str> = WarningCode::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!(found, all, "all of them, the weightiest first");
    assert_eq!(run.verdicts.delivery, Some(DeliveryVerdict::Violated));
    let text = |code: &str| &run.warnings.iter().find(|w| w.code == code).unwrap().text;
    assert_eq!(
        text("delivery-violated"),
        "kafka broke its delivery guarantee in 1 of 2 trials: 12 acknowledged messages never arrived."
    );
    assert_eq!(
        text("durability-differs"),
        "Acknowledgements of memory survive nothing; acknowledgements of nats, kafka and composite survive a \
         crash of the server."
    );
}

#[test]
fn summarizing_again_changes_nothing_and_keeps_warnings_of_the_runner() {
    let (mut run, _) = sample::run();
    run.warnings.push(record::Warning {
        code: "port-clash".to_owned(),
        subject: Some("kafka".to_owned()),
        text: "9092 was taken, 9192 was used.".to_owned(),
    });
    let before = run.clone();
    summarize(&mut run);
    assert_eq!(run, before);
}

#[test]
fn equal_durability_and_enough_cores_warn_of_nothing() {
    let (mut run, _) = sample::raw(3);
    run.environment.cores = 16;
    run.subjects.remove(0);
    for subject in &mut run.subjects {
        subject.durability = Durability::PowerLoss;
        for trial in &mut subject.trials {
            trial.phases.retain(|phase| phase.name != "saturation");
        }
    }
    summarize(&mut run);
    assert_eq!(codes(&run), Vec::<&str>::new());
}

#[test]
fn a_run_without_trials_is_summarized_to_nothing() {
    let (mut run, _) = sample::raw(0);
    summarize(&mut run);
    assert_eq!(run.comparisons, []);
    assert!(run.subjects.iter().all(|subject| subject.summary.is_empty()));
    assert_eq!(run.verdicts.delivery, None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Median and interval lie within the values, and the interval holds the median.
    #[test]
    fn an_interval_lies_within_its_values(
        values in prop::collection::vec(0.001_f64..1e9, 3..12), seed in any::<u64>(),
    ) {
        let found = interval(&values, seed).unwrap();
        let [low, high] = found.ci95.unwrap();
        let min = values.iter().copied().fold(f64::INFINITY, f64::min);
        let max = values.iter().copied().fold(0.0, f64::max);
        prop_assert!(min <= low && low <= found.median && found.median <= high && high <= max);
        prop_assert_eq!(interval(&values, seed), Some(found), "the same seed, the same interval");
        if values.len() <= 5 {
            prop_assert_eq!([low, high], [min, max]);
        }
    }
}
