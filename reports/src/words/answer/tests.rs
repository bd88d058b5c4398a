use std::fmt::Write as _;

use pretty_assertions::assert_eq;
use proptest::prelude::*;
use queuebench_model::{DeliveryVerdict, Durability, LoadVerdict, Metric, Provisioner};

use super::*;
use crate::{
    answer::{answer, imprecise, undecided},
    record::{ComparisonVerdict, Run, Subject},
    sample,
    statistics::summarize,
};

/// The sample run with the given p95 per round in the headline's phase.
fn with_p95(figures: &[(usize, [f64; 3])]) -> Run {
    let (mut run, _) = sample::raw(3);
    for (subject, values) in figures {
        for (trial, value) in run.subjects[*subject].trials.iter_mut().zip(values) {
            trial.phases[2].end_to_end_us.p95 = *value;
        }
    }
    summarize(&mut run);
    run
}

/// Fills in the statistics and returns the headline.
fn headline_of(mut run: Run) -> String {
    summarize(&mut run);
    answer(&run).headline
}

/// The whole answer: the headline, then one line per detail.
fn answer_text(run: &Run) -> String {
    let answer = answer(run);
    let mut text = format!("{}\n", answer.headline);
    for detail in answer.details {
        let _ = writeln!(text, "- {detail}");
    }
    text
}

/// The sample run with only nats and kafka.
fn pair(trials: u32) -> Run {
    let (mut run, _) = sample::raw(trials);
    run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
    run.skipped.clear();
    run
}

/// Adds a fault: the server is killed at 14 s and responds again a second later.
fn kill(subject: &mut Subject) {
    for trial in &mut subject.trials {
        trial.faults.push(sample::fault("kill", &subject.name, 14.0, 15.0));
        let late_us = 900_000.0 + 10_000.0 * f64::from(trial.index);
        for window in &mut trial.series.windows {
            if (14.0..15.0).contains(&window.start_s) {
                (window.acknowledged, window.response_p95_us) = (0, None);
            } else if (15.0..16.0).contains(&window.start_s) {
                window.response_p95_us = Some(late_us);
            }
        }
        trial.phases[2].end_to_end_us.p95 = late_us;
        trial.delivery.duplicated = 4;
    }
}

#[test]
fn subjects_are_not_ranked_if_a_fault_hit_only_one() {
    let mut run = pair(3);
    run.subjects.iter_mut().for_each(|subject| {
        subject.trials.iter_mut().for_each(|trial| trial.phases[1].measured = false);
    });
    kill(&mut run.subjects[0]);
    summarize(&mut run);
    insta::assert_snapshot!(answer_text(&run));
}

#[test]
fn the_outage_is_the_headline_if_p95_never_recovers() {
    let mut run = pair(3);
    kill(&mut run.subjects[0]);
    for trial in &mut run.subjects[0].trials {
        let later =
            trial.series.windows.iter_mut().filter(|window| window.start_s >= trial.faults[0].start_s);
        later.for_each(|window| window.response_p95_us = Some(800_000.0));
    }
    assert_eq!(
        headline_of(run.clone()),
        "After the fault, nats (unavailable for 1.0 s) had not regained the old p95 when the phase ended. No message was lost."
    );
    // On a ramp, the old p95 need not come back.
    run.profile["phase"] = serde_json::json!([{ "name": "steady-10k", "rate": { "from": "1k/s" } }]);
    assert_eq!(
        headline_of(run),
        "When its server was killed, nats was unavailable for 1.0 s. No message was lost."
    );
}

#[test]
fn one_trial_of_three_that_recovers_is_no_recovery() {
    let mut run = pair(3);
    kill(&mut run.subjects[0]);
    for trial in &mut run.subjects[0].trials[1..] {
        for window in trial.series.windows.iter_mut().filter(|window| window.start_s >= 15.0) {
            window.response_p95_us = Some(900_000.0);
        }
    }
    assert_eq!(
        headline_of(run),
        "After the fault, nats (unavailable for 1.0 s) had not regained the old p95 when the phase ended. No message was lost."
    );
}

#[test]
fn after_a_consumer_died_the_slowest_delivery_decides() {
    let mut run = pair(3);
    for (subject, (start_s, waited_us)) in run.subjects.iter_mut().zip([(13.0, 30e6), (16.0, 10e6)]) {
        for trial in &mut subject.trials {
            trial.faults.push(sample::fault("kill-consumer", "client", start_s, start_s));
            trial.phases[2].end_to_end_us.max = waited_us * f64::from(trial.index + 1);
        }
    }
    summarize(&mut run);
    let text = answer_text(&run);
    assert!(
        text.contains(
            "When a consumer was killed, kafka has the shortest time to recover: 20 s, against 60 s for nats."
        ),
        "{text}"
    );
    assert!(!text.contains("estimates"), "{text}");
}

#[test]
fn refusals_during_an_outage_do_not_hide_it() {
    let mut run = pair(3);
    kill(&mut run.subjects[0]);
    run.subjects[0].trials.iter_mut().for_each(|trial| trial.phases[2].errors = 10_000);
    assert_eq!(
        headline_of(run),
        "When its server was killed, nats was unavailable for 1.0 s. No message was lost."
    );
}

#[test]
fn subjects_with_the_same_fault_are_ranked_by_recovery() {
    let mut run = pair(3);
    run.subjects.iter_mut().for_each(kill);
    for trial in &mut run.subjects[1].trials {
        for window in &mut trial.series.windows {
            if (16.0..18.0).contains(&window.start_s) {
                window.response_p95_us = Some(800_000.0);
            }
        }
    }
    summarize(&mut run);
    insta::assert_snapshot!(answer_text(&run));
}

#[test]
fn one_trial_gives_its_figures_as_a_first_look() {
    let headline = headline_of(pair(1));
    assert!(
        headline.starts_with("A first look: at 10,000/s, nats has a p95 of 0.9")
            && headline.contains(", and kafka 3."),
        "{headline}"
    );
}

#[test]
fn a_disturbed_trial_is_excluded_but_its_subject_is_ranked() {
    let mut run = pair(4);
    for phase in &mut run.subjects[0].trials[1].phases {
        phase.load_verdict = LoadVerdict::GeneratorLimited;
        phase.end_to_end_us.p95 = 1e6;
    }
    summarize(&mut run);
    assert_eq!(run.subjects[0].summary["steady-10k"]["end_to_end_p95_us"].trials, 3);
    insta::assert_snapshot!(answer_text(&run));
}

#[test]
fn after_a_backlog_the_answer_is_about_the_drain() {
    let mut run = pair(3);
    for (subject, seconds) in run.subjects.iter_mut().zip([1.2, 3.7]) {
        for trial in &mut subject.trials {
            trial.phases[1].received_per_s = 0.0;
            let time_to_parity_s = seconds + 0.01 * f64::from(trial.index);
            trial.backlog = Some(crate::record::Backlog {
                messages: 16_000,
                build_s: 8.0,
                drain_per_s: 16_000.0 / time_to_parity_s,
                time_to_parity_s,
            });
        }
    }
    summarize(&mut run);
    insta::assert_snapshot!(answer_text(&run));
}

#[test]
fn a_backlog_that_outlasts_the_load_has_only_a_lower_bound() {
    let mut run = pair(3);
    // The open load ends 6 s after the consumers return.
    for (subject, time_to_parity_s) in run.subjects.iter_mut().zip([2.0, 9.0]) {
        for trial in &mut subject.trials {
            trial.phases.truncate(3);
            trial.phases[2].end_s = trial.phases[2].start_s + 6.0;
            trial.phases[1].received_per_s = 0.0;
            trial.backlog = Some(crate::record::Backlog { time_to_parity_s, ..Default::default() });
        }
    }
    summarize(&mut run);
    let judged = |limit: &str| {
        let gate: crate::conclusion::gate::Gate = format!("*.steady-10k.drain_us {limit}").parse().unwrap();
        Vec::from_iter(
            gate.evaluate(&run, None).unwrap().iter().map(|line| (line.result.holds, line.result.value)),
        )
    };
    assert_eq!(judged("< 20s"), [(true, Some(2e6)), (false, None)]);
    assert_eq!(judged("< 5s"), [(true, Some(2e6)), (false, Some(9e6))]);
    assert!(answer_text(&run).contains("against at least 9.0"), "{}", answer_text(&run));
}

#[test]
fn the_headline_has_the_best_server_and_the_next_one() {
    let run = with_p95(&[(1, [1_000.0; 3]), (2, [4_500.0, 4_400.0, 4_600.0]), (3, [9_000.0; 3])]);
    let result = answer(&run);
    assert_eq!(
        result.headline,
        "At 10,000/s, nats has the lowest p95: 1.00 ms, against 4.50 ms for kafka. With 256 in flight, kafka has the \
         highest throughput: 118,000/s, against 61,800/s for nats. No message was lost."
    );
    assert_eq!(result.details.last().unwrap(), "redpanda could not be started and is missing here.");
}

#[test]
fn a_tie_is_called_a_tie() {
    let text =
        answer_text(&with_p95(&[(1, [990.0, 1_000.0, 1_010.0]), (2, [1_000.0; 3]), (3, [9_000.0; 3])]));
    assert!(text.contains("nats and kafka tie for the lowest p95 (about 1.00 ms)."), "{text}");
}

#[test]
fn an_unproven_wide_gap_is_no_tie() {
    let text = answer_text(&with_p95(&[
        (1, [1_000.0, 1_000.0, 9_000.0]),
        (2, [900.0, 5_000.0, 5_000.0]),
        (3, [20_000.0; 3]),
    ]));
    assert!(text.contains("inconclusive between nats (1.0 ms) and kafka (5.0 ms)."), "{text}");
}

#[test]
fn subjects_that_are_not_shown_to_be_alike_are_no_tie() {
    let text =
        answer_text(&with_p95(&[(1, [1_000.0, 1_000.0, 3_000.0]), (2, [1_400.0; 3]), (3, [2_000.0; 3])]));
    assert!(text.contains("inconclusive between nats (1.0 ms) and kafka (1.40 ms)."), "{text}");
}

#[test]
fn where_all_subjects_refuse_the_headline_says_so() {
    let mut run = pair(3);
    for trial in run.subjects.iter_mut().flat_map(|subject| &mut subject.trials) {
        trial.phases[2].errors = trial.phases[2].response_us.count;
    }
    let headline = headline_of(run);
    assert!(headline.starts_with("At 10,000/s, nats and kafka did not accept all requests."), "{headline}");
}

#[test]
fn quick_refusals_do_not_win() {
    let (mut run, _) = sample::raw(3);
    for trial in &mut run.subjects[1].trials {
        trial.phases[2].end_to_end_us.p95 = 1.0;
        trial.phases[2].errors = trial.phases[2].response_us.count;
    }
    summarize(&mut run);
    let result = answer(&run);
    assert!(result.headline.starts_with("At 10,000/s, kafka has the lowest p95"), "{}", result.headline);
    assert!(
        result.details.iter().any(|text| text.starts_with("nats did not accept all requests at 10,000")),
        "{result:?}"
    );
}

#[test]
fn a_varying_rate_is_described_by_its_phase_name() {
    let (mut run, _) = sample::run();
    let phase = Concluded::of_record(&run).headline_phase().unwrap();
    run.profile =
        serde_json::json!({ "phase": [{ "name": phase, "rate": { "from": "1k/s", "to": "30k/s" } }] });
    assert_eq!(Concluded::of_record(&run).load_of(&phase), format!("in {phase}"));
}

#[test]
fn two_trials_do_not_make_a_winner() {
    let headline = headline_of(sample::raw(2).0);
    assert!(headline.starts_with("A first look: "), "{headline}");
    assert!(!headline.contains("lowest") && !headline.contains("tie"), "{headline}");
}

#[test]
fn a_broken_promise_comes_before_any_figure() {
    let (mut run, _) = sample::raw(3);
    let delivery = &mut run.subjects[2].trials[1].delivery;
    delivery.lost = 1_234;
    delivery.verdict = DeliveryVerdict::Violated;
    summarize(&mut run);
    let result = answer(&run);
    assert!(result.headline.starts_with("kafka lost 1,234 of 3,"), "{}", result.headline);
    assert!(result.headline.ends_with(" acknowledged messages."), "{}", result.headline);
}

#[test]
fn harness_limited_subjects_are_not_beaten_and_lagging_ones_are_named() {
    let (mut run, _) = sample::raw(3);
    for trial in &mut run.subjects[1].trials {
        trial.phases[1].load_verdict = LoadVerdict::GeneratorLimited;
        trial.phases[3].load_verdict = LoadVerdict::GeneratorLimited;
    }
    run.subjects[3].trials[..2].iter_mut().for_each(|trial| trial.phases[2].achieved_per_s /= 2.0);
    summarize(&mut run);
    let result = answer(&run);
    assert!(
        result.headline.contains("the highest throughput is not known, as queuebench was the bottleneck"),
        "{}",
        result.headline
    );
    assert!(result.headline.contains("composite did not keep up at 10,000 messages/s; "), "{result:?}");
}

#[test]
fn a_subject_without_its_queue_is_not_called_slow() {
    let (mut run, _) = sample::raw(1);
    let trial = &mut run.subjects[1].trials[0];
    trial.phases[2].achieved_per_s /= 2.0;
    trial.edit(|trial| trial.queue_gone = Some("stream not found".to_owned()));
    summarize(&mut run);
    let said = format!("{:?} {:?}", answer(&run), run.warnings);
    assert!(said.contains("nats came back without its queue"), "{said}");
    assert!(!said.contains("did not keep up") && !said.contains("fell behind"), "{said}");
    let nats = &Concluded::of_record(&run).subjects[1];
    assert!(
        !nats.row(&nats.trials[0].phases[2].name).producers_fell_behind(),
        "the page's table would flag it"
    );
}

#[test]
fn runs_with_one_or_no_subject_have_a_headline() {
    let mut run = pair(3);
    run.subjects.truncate(1);
    let headline = headline_of(run.clone());
    assert!(headline.starts_with("At 10,000/s, nats has a p95 of 0.93 ms."), "{headline}");
    run.subjects.clear();
    assert_eq!(answer(&run).headline, "Nothing was measured.");
}

/// A subject of a generated run.
#[derive(Clone, Debug)]
struct GeneratedSubject {
    trials: usize,
    p95_us: [f64; 4],
    per_s: f64,
    limited: [bool; 4],
    refuses: bool,
    is_hit: bool,
    is_embedded: bool,
    durability: Durability,
}

impl GeneratedSubject {
    /// In three rounds, or in two of its trials against all of the other's. The figures may leave out a limited trial.
    fn is_faster_than(&self, other: &Self) -> bool {
        let unlimited = |at: &usize| !other.limited[*at];
        let beats_all =
            |own: &usize| (0..other.trials).filter(unlimited).all(|at| self.p95_us[*own] < other.p95_us[at]);
        (0..4).filter(|at| self.p95_us[*at] < other.p95_us[*at]).count() >= 3
            || (0..self.trials).filter(beats_all).count() >= 2
    }
}

fn generated() -> impl Strategy<Value = GeneratedSubject> {
    let sometimes = || prop::bool::weighted(0.2);
    let durability = prop::sample::select(vec![Durability::ProcessCrash, Durability::PowerLoss]);
    let figures = (0_usize..=4, prop::array::uniform4(50.0_f64..1e6), 10.0_f64..1e6);
    let troubles = (prop::array::uniform4(sometimes()), sometimes(), sometimes());
    (figures, troubles, sometimes(), durability).prop_map(
        |((trials, p95_us, per_s), (limited, refuses, is_hit), is_embedded, durability)| GeneratedSubject {
            trials,
            p95_us,
            per_s,
            limited,
            refuses,
            is_hit,
            is_embedded,
            durability,
        },
    )
}

/// Applies the generated subjects to the sample's open phase at 10,000/s and its closed phase.
fn run_of(subjects: &[GeneratedSubject]) -> Run {
    let (mut run, _) = sample::raw(4);
    for (subject, generated) in run.subjects.iter_mut().zip(subjects) {
        subject.durability = generated.durability;
        subject.provisioner = if generated.is_embedded { Provisioner::Embedded } else { Provisioner::Native };
        if generated.is_hit {
            kill(subject);
        }
        subject.trials.truncate(generated.trials);
        for (at, trial) in subject.trials.iter_mut().enumerate() {
            trial.phases.drain(..2);
            trial.phases[0].end_to_end_us.p95 = generated.p95_us[at];
            trial.phases[1].received_per_s = generated.per_s * (1.0 + 0.01 * f64::from(trial.index));
            for phase in &mut trial.phases {
                if generated.limited[at] {
                    phase.load_verdict = LoadVerdict::GeneratorLimited;
                }
                phase.errors = if generated.refuses { phase.response_us.count } else { 0 };
            }
        }
    }
    summarize(&mut run);
    run
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_answer_agrees_with_the_figures(subjects in prop::collection::vec(generated(), 4)) {
        let run = run_of(&subjects);
        let text = answer_text(&run);
        let run = Concluded::of_record(&run);
        let reply = joined(&sentences(&run).reply);
        prop_assert!(reply.matches(". ").count() < 2 && reply.split(' ').count() <= 50, "it is short: {reply}");
        for forbidden in ["×", " 1/", "(1/", "NaN", "inf", " 0 times"] {
            prop_assert!(!text.contains(forbidden), "{forbidden} is not said: {text}");
        }
        let known = |name: &str| run.subjects.iter().position(|subject| subject.name == name);
        // By the last phase all have recovered.
        let terms = |at: usize, metric: Metric| {
            let GeneratedSubject { is_embedded, durability, is_hit, .. } = subjects[at];
            (is_embedded, durability, is_hit && metric != Metric::Received)
        };
        for (metric, phase) in run.ranking_metrics().1 {
            for rivals in crate::conclusion::ranking(&run, &phase, metric) {
                let equals: Vec<usize> = rivals.all.iter().filter_map(|entry| known(entry.name())).collect();
                let beaten = rivals.beaten.iter().map(|entry| (&equals[..], entry.name()));
                for (candidates, b) in beaten.chain(rivals.also_beaten.iter().map(|name| (&equals[..1], *name))) {
                    let b = known(b).unwrap();
                    let lost = terms(b, metric);
                    for won in candidates.iter().map(|a| terms(*a, metric)) {
                        prop_assert!((won.0, won.2) == (lost.0, lost.2) && won.1 >= lost.1, "unfair: {text}");
                    }
                    let b = &subjects[b];
                    let is_beaten = candidates.iter().map(|a| &subjects[*a]).any(|a| match metric {
                        Metric::Received => a.per_s > b.per_s,
                        _ => !a.refuses && a.is_faster_than(b),
                    });
                    prop_assert!(is_beaten, "a loser has worse figures than another: {text}");
                }
            }
        }
        for comparison in run.comparisons.iter().filter(|c| c.verdict == ComparisonVerdict::NotEnoughData) {
            let is_bound = |name: &String| {
                let subject = run.subject(name).unwrap();
                subject.row(&comparison.phase).doubt.is_limited || subject.row(&comparison.phase).has_many_failures
            };
            prop_assert!(comparison.ci95.is_none() || is_bound(&comparison.a) || is_bound(&comparison.b));
        }
    }
}

#[test]
fn a_certain_winner_needs_more_trials_while_its_ratio_is_imprecise() {
    let open_in_p95 = |nats: [f64; 3]| {
        let mut run = with_p95(&[(1, nats), (2, [9_000.0; 3])]);
        run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
        summarize(&mut run);
        [undecided(&run), imprecise(&run)].map(|open| open.iter().any(|one| one.what.contains("p95")))
    };
    assert_eq!(open_in_p95([250.0, 400.0, 600.0]), [false, true]);
    assert_eq!(open_in_p95([390.0, 400.0, 410.0]), [false, false]);
}

mod fairness;

#[test]
fn a_subject_that_the_harness_limited_does_not_hide_who_leads_the_others() {
    let mut run = with_p95(&[(1, [1_000.0; 3]), (2, [4_000.0; 3]), (3, [9_000.0; 3])]);
    for phase in run.subjects[3].trials.iter_mut().flat_map(|trial| &mut trial.phases) {
        phase.load_verdict = LoadVerdict::GeneratorLimited;
    }
    let headline = headline_of(run);
    let wanted = "the lowest p95 is not known, as queuebench was the bottleneck for composite; nats leads the others with";
    assert!(headline.contains(wanted), "{headline}");
}
