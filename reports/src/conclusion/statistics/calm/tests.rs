use queuebench_model::{DeliveryVerdict, LoadVerdict, Metric, Provisioner};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::*;
use crate::{
    conclusion::{
        statistics::{Rule, add_stall_warnings, is_decided},
        table::{Pairing, VerdictTable},
    },
    histograms::{Histograms, Key, Kind, Span, new_histogram},
    record::{ComparisonVerdict, Run, Subject, Trial},
    sample::{self, normal},
    statistics::summarize,
};

const PHASE: &str = "steady-2k";

/// A run of nats and kafka without trials, and a trial of one phase.
fn blank() -> (Run, Trial) {
    let (mut run, _) = sample::raw(1);
    run.subjects = run.subjects[1..3].to_vec();
    let mut trial = run.subjects[0].trials[0].clone();
    trial.phases.retain(|phase| phase.name == PHASE);
    trial.series.windows.clear();
    run.subjects.iter_mut().for_each(|subject| subject.trials.clear());
    (run, trial)
}

fn add(subject: &mut Subject, mut trial: Trial, p95_us: f64, is_disturbed: bool) {
    trial.index = subject.trials.len().try_into().unwrap();
    let foreign_share = Some(if is_disturbed { 0.6 } else { 0.0 });
    trial.phases[0].edit(|phase| {
        phase.disturbance =
            Some(sample::metered(Disturbance { foreign_share, ..Disturbance::default() }, is_disturbed, &[]))
    });
    trial.phases[0].end_to_end_us.p95 = p95_us;
    subject.trials.push(trial);
}

/// A character for each trial: `.` is calm, `D` disturbed and slow, `d` disturbed and fast, `S` calm and slow.
fn run_of(trials: [&str; 2]) -> Run {
    let (mut run, trial) = blank();
    for (subject, kinds) in run.subjects.iter_mut().zip(trials) {
        for kind in kinds.chars() {
            add(
                subject,
                trial.clone(),
                if kind.is_uppercase() { 50_000.0 } else { 500.0 },
                "dD".contains(kind),
            );
        }
    }
    summarize(&mut run);
    run
}

/// Each subject's median, and the number of trials behind it.
fn figures(run: &Run) -> [(f64, u32); 2] {
    [0, 1].map(|at| {
        crate::run::Run::decode(run).subjects[at]
            .figure(PHASE, Metric::EndToEndP95)
            .map(|it| (it.median, it.trials))
            .unwrap()
    })
}

fn warnings<'r>(run: &'r Run, code: &str) -> Vec<&'r str> {
    run.warnings.iter().filter(|warning| warning.code == code).map(|warning| &*warning.text).collect()
}

fn caveats(run: &Run) -> String {
    crate::conclusion::place(&crate::conclusion::Concluded::of_record(run), false)
        .caveats
        .into_iter()
        .map(|caveat| caveat.text)
        .collect()
}

#[test]
fn trials_are_left_out_for_the_machine_and_never_for_their_result() {
    let mut run = run_of(["DDD...", "SSSddd"]);
    summarize(&mut run);
    assert_eq!(figures(&run), [(500.0, 3), (50_000.0, 3)]);
    let [text] = warnings(&run, "disturbed-trials")[..] else { panic!("{:?}", run.warnings) };
    assert!(
        text.starts_with("The machine disturbed 6 of 12 trials (CPU of other processes up to 60 %)."),
        "{text}"
    );
    let pair = run.comparisons.iter().find(|it| it.metric == Metric::EndToEndP95.key()).unwrap();
    assert_eq!(pair.verdict, ComparisonVerdict::Better, "although no round was calm for both");
    assert!(!caveats(&run).contains("undisturbed"));
}

#[test]
fn a_server_that_starves_the_load_generator_stays_charged() {
    let mut run = run_of(["SS...", "....."]);
    run.subjects[0].trials[0].phases[0].load_verdict = LoadVerdict::GeneratorLimited;
    summarize(&mut run);
    assert_eq!(figures(&run)[0].1, 5);
}

#[test]
fn loss_and_errors_count_in_a_disturbed_trial_but_falling_behind_does_not() {
    let mut run = run_of(["D...", "...."]);
    let trial = &mut run.subjects[0].trials[0];
    trial.delivery.verdict = DeliveryVerdict::Violated;
    trial.phases[0].errors = 7;
    trial.phases[0].achieved_per_s /= 2.0;
    summarize(&mut run);
    assert_eq!(run.verdicts.delivery, Some(DeliveryVerdict::Violated));
    let gate: crate::conclusion::gate::Gate = "nats.steady-2k.errors == 0".parse().unwrap();
    assert!(!gate.evaluate(&run, None).unwrap()[0].result.holds);
    assert!(warnings(&run, "offered-rate-not-reached").is_empty());
}

#[test]
fn if_one_subject_lacks_calm_trials_all_count_and_a_caveat_says_so() {
    let run = run_of(["DD...", "DDDD."]);
    assert_eq!(figures(&run), [(500.0, 5), (50_000.0, 5)]);
    assert!(caveats(&run).contains("Too few trials ran undisturbed"));
    assert_eq!(warnings(&run, "machine-busy").len(), 1);
}

#[test]
fn bursts_are_left_out_on_a_machine_that_is_never_quite_calm() {
    let mut run = run_of(["...DDD", "...DDD"]);
    let slight = Disturbance { stolen_share: Some(0.08), ..Disturbance::default() };
    for trial in run.subjects.iter_mut().flat_map(|subject| &mut subject.trials[..3]) {
        trial.phases[0].edit(|phase| phase.disturbance = Some(sample::metered(slight, true, &[])));
    }
    summarize(&mut run);
    assert_eq!(figures(&run), [(500.0, 3); 2]);
    assert!(caveats(&run).contains("Too few trials ran undisturbed"));
}

#[test]
fn load_before_calm_trials_is_no_busy_machine() {
    let mut run = run_of(["...", "..."]);
    run.environment.load_average_1m = Some(64.0);
    summarize(&mut run);
    assert!(warnings(&run, "machine-busy").is_empty());
}

#[test]
fn disturbed_trials_are_repeated_a_bounded_number_of_times() {
    assert_eq!(short_of_calm_trials(&run_of(["S..", ".d."]).into(), 3), [1]);
    assert_eq!(short_of_calm_trials(&run_of(["DDDDDDDD", "DDDDDDDDD"]).into(), 3), [0]);
}

#[test]
fn an_unlucky_subject_is_behind_unless_all_are() {
    assert_eq!(behind_in_calm_trials(&run_of(["S.D..", ".dD.d"]).into()), [1]);
    assert!(behind_in_calm_trials(&run_of(["DD.", "D.D"]).into()).is_empty());
}

#[test]
fn an_embedded_subject_leaves_the_time_to_the_servers() {
    let mut run = run_of(["...", "..."]);
    run.subjects[0].provisioner = Provisioner::Embedded;
    assert_eq!(short_of_calm_trials(&run.clone().into(), 6), [1]);
}

#[test]
fn a_stall_in_one_calm_trial_of_six_is_a_caveat() {
    let mut run = run_of(["S.....", "D....."]);
    let mut histograms = Histograms::default();
    for subject in &run.subjects {
        for trial in &subject.trials {
            let mut histogram = new_histogram();
            histogram.record_n(if trial.index == 0 { 50_000_000 } else { 500_000 }, 100).unwrap();
            let key = Key::new(&subject.name, trial.index, PHASE, Kind::EndToEnd);
            histograms.add(key, Span::default(), &histogram).unwrap();
        }
    }
    run.warnings.clear();
    run.judge_with(|run| add_stall_warnings(run, &histograms));
    assert!(caveats(&run).starts_with("nats was far slower") && !caveats(&run).contains("kafka"));
}

/// How many runs of at most 16 rounds end with a difference. Calm trials vary by 20 %. A neighbour is there for a share
/// `busy` of the trials, in bursts, and makes them about ten times slower. The meter sees a share `seen` of those.
fn differences(runs: u64, ratio: f64, busy: f64, seen: f64) -> u64 {
    let (empty, _) = blank();
    let empty = crate::run::Run::decode(&empty);
    // A calm trial, and a disturbed one.
    let trials = crate::run::Run::decode(&run_of([".D", ""])).subjects.remove(0).trials;
    let differs = |seed: &u64| {
        let (mut rng, mut run) = (Pcg64::seed_from_u64(*seed), empty.clone());
        let (mut is_hit, mut verdict) = (rng.random_bool(busy), None);
        for round in 0..16 {
            for at in [round % 2, (round + 1) % 2] {
                if rng.random_bool(0.7) {
                    is_hit = rng.random_bool(busy);
                }
                let noise = 0.2 * normal(&mut rng) + if is_hit { 2.3 + 0.7 * normal(&mut rng) } else { 0.0 };
                let p95_us = [500.0, 500.0 * ratio][at] * noise.exp();
                let mut trial = trials[usize::from(is_hit && rng.random_bool(seen))].clone();
                trial.index = round.try_into().unwrap();
                trial.phases[0].end_to_end_us.p95 = p95_us;
                run.subjects[at].trials.push(trial);
            }
            leave_out_disturbed(&mut run);
            let table = VerdictTable::from_run(&run);
            let [a, b] = [0, 1].map(|at| table.figure(&run, &run.subjects[at], PHASE, Metric::EndToEndP95));
            let pair = a.compare(&b, Pairing::InRounds(Rule::Sequential)).unwrap();
            verdict = Some(pair.verdict);
            if is_decided(pair.ci95, pair.verdict) && short_of_calm_trials(&run, 6).is_empty() {
                break;
            }
        }
        matches!(verdict, Some(ComparisonVerdict::Better | ComparisonVerdict::Worse))
    };
    let found = (0..runs).filter(differs).count() as u64;
    println!("ratio {ratio}, busy {busy:.2}, seen {seen}: {found} of {runs} differ");
    found
}

/// Equals rarely differ, and a factor of two is found. `docs/figures.md` has its figures.
#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_a_thousand_runs_beside_a_neighbour() {
    let runs = 1_000;
    let third = 1.0 / 3.0;
    for (busy, seen) in [(0.0, 1.0), (third, 1.0), (third, 0.0), (2.0 * third, 1.0), (1.0, 1.0)] {
        assert!(differences(runs, 1.0, busy, seen) * 20 < runs);
        let found = differences(runs, 2.0, busy, seen);
        assert_eq!(found * 5 >= runs * 4, busy < 0.5 && seen > 0.5, "{found}");
    }
}
