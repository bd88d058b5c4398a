//! Properties that hold for every metric and every kind of subject.

use std::ops::Range;

use queuebench_model::{Direction, Metric, Unit, Verdict, condition::Operator};
use queuebench_numerics::bootstrap::seed_of;

use super::{
    gate,
    world::{Fate, Kind, MESSAGES, Story, run},
};
use crate::{
    conclusion::{
        Conclusion, FindingKind, Objective, VerdictTable,
        gate::ask,
        limit::{Judge, LimitOutcome, Measure},
        summarize,
    },
    export::{self, Format},
    histograms::Histograms,
    record::ComparisonVerdict,
    run::Run,
};

/// Each kind gets as many of them.
const SEEDS: Range<u64> = 0..56;
/// The laws that take long get only these with each change.
const FEW_SEEDS: Range<u64> = 0..14;

struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = seed_of(self.0, &["next"]);
        usize::try_from((self.0 >> 33) % end as u64).unwrap()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

#[derive(Clone, Debug)]
struct Case {
    kind: Kind,
    /// The last one is the hold, if `has_hold`.
    stories: Vec<Story>,
    has_hold: bool,
}

impl Case {
    fn draw(seed: u64) -> (Self, Dice) {
        let mut dice = Dice(seed);
        let kind = Kind::ALL[usize::try_from(seed).unwrap() % Kind::ALL.len()];
        let has_hold = dice.below(3) == 0;
        let trials = dice.pick(&[1, 2, 3, 3]) + usize::from(has_hold);
        let mut case = Self { kind, stories: vec![Story::healthy(); trials], has_hold };
        for _ in 0..dice.below(3) {
            case.harm(&mut dice);
        }
        (case, dice)
    }

    /// Makes one trial worse. Returns whether it has only delayed messages.
    fn harm(&mut self, dice: &mut Dice) -> bool {
        let at = dice.below(self.stories.len());
        let story = &mut self.stories[at];
        let dropped = if self.kind.groups() > 0 { Fate::Undelivered(0.0) } else { Fate::Unanswered };
        let worse = match dice.below(6) {
            0 => {
                *story = story.clone().with_outage(story.outage_s + dice.pick(&[0.6, 1.5]));
                return true;
            }
            1 => None,
            number => Some([Fate::Refused, Fate::Unanswered, Fate::Unsent, dropped][number - 2]),
        };
        // The slowest are those whose absence would help most. Over 1 % of them also change a cost.
        let took_s = |fate: &Fate| if let Fate::Served(took_s) = fate { *took_s } else { -1.0 };
        let mut served = Vec::from_iter(story.fates.iter_mut().filter(|fate| took_s(fate) > 0.0));
        if dice.below(2) == 0 {
            served.sort_by(|a, b| took_s(b).total_cmp(&took_s(a)));
        }
        let delay_s = dice.pick(&[0.005, 0.3, 2.0]);
        for fate in served.into_iter().take(dice.pick(&[3, 8, 12, 30, 130])) {
            *fate = match worse {
                None => Fate::Served(took_s(fate) + delay_s),
                Some(Fate::Undelivered(_)) => Fate::Undelivered(took_s(fate)),
                Some(other) => other,
            };
        }
        worse.is_none()
    }

    fn run(&self) -> Run {
        let (rounds, hold) = self.stories.split_at(self.stories.len() - usize::from(self.has_hold));
        run(self.kind, rounds, hold.first())
    }
}

/// Limits from far below to far above any figure of these runs.
fn limits(metric: Metric) -> impl Iterator<Item = (Operator, f64)> {
    let operator =
        if metric.better() == Direction::Lower { Operator::LessOrEqual } else { Operator::GreaterOrEqual };
    let limits = [
        0.0, 0.02, 0.1, 5.0, 45.0, 49.0, 95.0, 190.0, 199.0, 6e3, 9.6e3, 1.1e4, 1.93e4, 2.5e4, 1.2e5, 5e5,
        1.7e6, 9e6,
    ];
    let is_possible = move |limit: &f64| metric.unit() != Unit::Share || *limit <= 1.0;
    limits.into_iter().filter(is_possible).map(move |limit| (operator, limit))
}

#[test]
fn delayed_refused_or_dropped_messages_and_a_longer_outage_never_make_a_limit_pass() {
    assert_harm_makes_no_limit_pass(FEW_SEEDS);
}

fn assert_harm_makes_no_limit_pass(seeds: Range<u64>) {
    let changes_min = 1_000 * seeds.end / SEEDS.end;
    let mut changes = 0;
    for seed in seeds {
        let (case, mut dice) = Case::draw(seed);
        let mut worse = case.clone();
        let is_delay = worse.harm(&mut dice);
        let runs = [case.run(), worse.run()];
        let tables = [&runs[0], &runs[1]].map(VerdictTable::from_run);
        let judges = [0, 1].map(|at| Judge::new(&runs[at], &tables[at], &runs[at].subjects[0], &[]));
        let mut all = Vec::new();
        for metric in Metric::all().map(|metric| judges[0].figures.meaning(metric)) {
            all.extend(limits(metric).map(|(operator, limit)| (Measure::Metric(metric), operator, limit)));
        }
        // Slow is not behind: a delay of the first messages may well level the waits of a subject that fell behind.
        if !is_delay {
            all.push((Measure::KeptUp, Operator::Equal, 1.0));
        }
        for (measure, operator, limit) in all {
            let [before, after] =
                [&judges[0], &judges[1]].map(|judge| judge.rule("steady", measure, operator, limit));
            // A wait that may have hidden an outage is no outage itself, so only that doubt may go away.
            let was_doubt =
                measure == Measure::Metric(Metric::Unavailable) && before.outcome != LimitOutcome::Failed;
            let passes = [&before, &after].map(|verdict| verdict.outcome == LimitOutcome::Passed);
            assert!(
                passes != [false, true] || was_doubt,
                "seed {seed}, {measure:?} {operator:?} {limit}: {before:?}, then {after:?}"
            );
            changes += u64::from(passes == [true, false]);
        }
    }
    assert!(changes > changes_min, "the harm matters to only {changes} limits");
}

#[test]
fn a_gate_and_an_objective_give_a_condition_the_same_outcome() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in SEEDS.take(21) {
        // An objective judges its hold as a run of that one trial. The model of the engine compares those.
        let (case, mut dice) = Case::draw(seed);
        let run = Case { has_hold: false, ..case }.run();
        let table = VerdictTable::from_run(&run);
        for metric in Metric::all() {
            let (operator, limit) = dice.pick(&Vec::from_iter(limits(metric)));
            let text = format!(
                "{} {} {limit}",
                metric.key(),
                if operator == Operator::LessOrEqual { "<=" } else { ">=" }
            );
            let objective = Objective {
                conditions: vec![text.parse().unwrap()],
                phase: "steady".to_owned(),
                rate_per_s: 50.0,
                worker_limit_per_s: None,
            };
            let judgement = objective.judge(&run, &table, &run.subjects[0]);
            let line = gate(&run, &[&text]);
            let about = format!("seed {seed}: {line}, but {judgement:?}");
            assert_eq!(
                line.outcome == LimitOutcome::Failed,
                !judgement.miss.conditions.is_empty(),
                "{about}"
            );
            let names_it =
                judgement.reasons.iter().any(|reason| reason.contains(&format!(" is {}", line.figure)));
            assert!(
                line.outcome == LimitOutcome::Passed || names_it && judgement.verdict != Verdict::Met,
                "{about}"
            );
            let is_healthy = run
                .trials()
                .all(|trial| trial.delivery.received == MESSAGES as u64 && trial.outages.is_empty());
            let keeps_up = table.row(&run.subjects[0], "steady").lasting_backlog.is_none();
            assert!(
                line.outcome != LimitOutcome::Passed
                    || !is_healthy
                    || !keeps_up
                    || judgement.verdict == Verdict::Met,
                "{about}"
            );
            assert!(
                !line.is_inconclusive() || line.note.as_ref().is_some_and(|note| note.contains("; ")),
                "no advice: {line}"
            );
            seen.insert(line.outcome);
        }
    }
    assert!(seen.len() >= 3, "{seen:?}");
}

#[test]
fn no_limit_passes_where_the_answer_says_that_the_subject_failed_in_that_figure() {
    let mut kinds = std::collections::BTreeSet::new();
    for seed in SEEDS {
        let run = Case::draw(seed).0.run();
        for finding in Conclusion::from_run(run.clone()).findings {
            let denied = match finding.kind() {
                FindingKind::FellBehind => vec!["kept_up == 1".to_owned()],
                FindingKind::Rejections | FindingKind::CallsFailed => {
                    ["errors == 0", "error_share == 0", "rejected == 0", "max < 1min"]
                        .map(str::to_owned)
                        .into()
                }
                FindingKind::NotVerified => vec!["lost == 0".to_owned(), "max < 1min".to_owned()],
                FindingKind::Outage => {
                    let outage_us = finding.value().unwrap();
                    vec![format!("unavailable_us < {outage_us}"), format!("max_us < {}", outage_us * 0.9)]
                }
                _ => continue,
            };
            for text in denied {
                let line = gate(&run, &[&text]);
                assert!(!line.result.holds, "seed {seed}: {finding} {line}");
            }
            kinds.insert(finding.kind());
        }
    }
    assert_eq!(kinds.len(), 5, "{kinds:?}");
}

#[test]
fn the_table_the_exports_and_a_gate_have_the_same_figure() {
    let mut failed = 0;
    for seed in SEEDS {
        let (case, _) = Case::draw(seed);
        let run = run(case.kind, &case.stories[..1], None);
        let record = run.encode();
        let exported = |format| export::to_string(&record, &Histograms::default(), format).unwrap();
        let csv = exported(Format::Csv);
        let bencher: serde_json::Value = serde_json::from_str(&exported(Format::Bencher)).unwrap();
        for (metric, measure, factor) in [
            (Metric::ResponseP50, "latency", 1e3),
            (Metric::ResponseP95, "p95-latency", 1e3),
            (Metric::Throughput, "throughput", 1.0),
        ] {
            let sign = if metric.better() == Direction::Lower { "<=" } else { ">=" };
            let line = gate(&run, &[&format!("{} {sign} 1", metric.key())]);
            let row =
                csv.lines().find(|row| row.contains(&format!(",{},", metric.key()))).unwrap_or_default();
            let in_csv = row.split(',').nth(7).unwrap_or_default();
            let in_bencher = bencher["it/world/steady"][measure]["value"].as_f64();
            let about = format!("seed {seed}: {line}, but {row}");
            if line.figure.starts_with("beyond any limit") {
                assert_eq!((in_csv, in_bencher), ("failed", None), "{about}");
                failed += 1;
            } else if let Some(value) = line.result.value {
                assert_eq!((in_csv.parse(), in_bencher), (Ok(value), Some(value * factor)), "{about}");
            }
        }
        let has_failed = gate(&run, &["p95 < 1min"]).figure.starts_with("beyond any limit");
        let markdown = exported(Format::Markdown);
        assert!(!has_failed || markdown.contains("| failed"), "seed {seed}: {markdown}");
    }
    assert!(failed > 5, "only {failed} figures have failed");
}

#[test]
fn a_stored_record_is_concluded_as_it_was() {
    for seed in SEEDS.take(21) {
        let (case, mut dice) = Case::draw(seed);
        let baseline = case.run();
        let mut worse = case;
        worse.harm(&mut dice);
        let gates =
            ["p95 < 25ms", "p95 <= 1.2x baseline", "error_share < 5%"].map(|text| text.parse().unwrap());
        let mut record = worse.run().encode();
        record.revise(|run| ask(run, &gates, Some(baseline))).unwrap();
        let lines =
            |record| Vec::from_iter(Conclusion::of_record(record).gates.all.iter().map(ToString::to_string));
        let mut stored: crate::record::Run = serde_json::from_value(serde_json::json!(record)).unwrap();
        stored.revise(|_| {});
        assert_eq!((lines(&stored), &stored), (lines(&record), &record), "seed {seed}");
    }
}

#[test]
fn a_percentile_is_that_of_all_messages_that_were_due() {
    for seed in SEEDS {
        let (case, _) = Case::draw(seed);
        let story = &case.stories[0];
        let run = run(case.kind, std::slice::from_ref(story), None);
        let table = VerdictTable::from_run(&run);
        let judge = Judge::new(&run, &table, &run.subjects[0], &[]);
        let took_us =
            |fate: &Fate| if let Fate::Served(took_s) = fate { took_s * 1e6 } else { f64::INFINITY };
        let mut all_us = Vec::from_iter(story.fates.iter().map(took_us));
        all_us.sort_by(f64::total_cmp);
        for (metric, rank) in [
            (Metric::EndToEndP50, 100),
            (Metric::EndToEndP95, 190),
            (Metric::EndToEndP99, 198),
            (Metric::EndToEndMax, 200),
        ] {
            let truth_us = all_us[rank - 1];
            let [lowest, highest] = judge.rounds("steady", judge.figures.meaning(metric))[0].1.range;
            // A histogram has three digits.
            let is_exact = case.kind == Kind::WatchedService || lowest == highest;
            assert!(
                is_exact && lowest <= truth_us * 1.002 && truth_us <= highest * 1.002,
                "seed {seed}, {metric:?}: {lowest} to {highest} for {truth_us}"
            );
        }
    }
}

#[test]
fn harm_to_a_trial_never_turns_a_loser_into_a_winner() {
    assert_harm_makes_no_winner(FEW_SEEDS);
}

fn assert_harm_makes_no_winner(seeds: Range<u64>) {
    let losses_min = 50 * seeds.end / SEEDS.end;
    let mut losses = 0;
    for seed in seeds {
        let mut dice = Dice(seed);
        let kind = dice.pick(&Kind::ALL);
        let healthy = Case { kind, stories: vec![Story::healthy(); 3], has_hold: false };
        let mut loser = healthy.clone();
        for fate in loser.stories.iter_mut().flat_map(|story| &mut story.fates) {
            if let Fate::Served(took_s) = fate {
                *took_s += 0.05;
            }
        }
        let rival =
            queuebench_model::Subject { name: "rival".to_owned(), ..healthy.run().subjects.remove(0) };
        let with_verdict = |case: &Case, wanted: ComparisonVerdict| {
            let mut run = case.run();
            run.subjects.push(rival.clone());
            summarize(&mut run);
            Vec::from_iter(run.comparisons.into_iter().filter(|it| it.verdict == wanted).map(|it| it.metric))
        };
        losses += with_verdict(&loser, ComparisonVerdict::Worse).len();
        for _ in 0..=dice.below(6) {
            loser.harm(&mut dice);
        }
        assert_eq!(with_verdict(&loser, ComparisonVerdict::Better), [""; 0], "seed {seed}");
    }
    assert!(losses as u64 > losses_min, "it lost only {losses} comparisons before the harm");
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_harm_helps_nobody_in_further_runs() {
    assert_harm_makes_no_limit_pass(SEEDS);
    assert_harm_makes_no_winner(SEEDS);
}
