//! Decides which warnings stand beside the answer. A *caveat* is one that could change it, and says what to do.
//!
//! A *note* is any other warning that is particular to its run, and the outputs list it further down. What an ordinary run
//! has is *method*, which the manual explains and no output lists. The record keeps all three alike.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use queuebench_model::{Direction, Metric, Subject, TRIALS_MIN, Verdict};
use serde::Serialize;

use super::warnings::{bottleneck::what_to_raise, not_watched};
use crate::{
    conclusion::{
        Concluded, Range, SubjectConclusion, VerdictTable,
        statistics::{Rule, describe_unmetered_work, is_busy},
    },
    run::{Run, Warning, WarningCode},
    text::and,
};

pub(crate) const QUIET: &str = "Run it again on a quiet machine.";

/// A reason to doubt the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Caveat {
    pub(crate) title: String,
    /// What happened, and what to do. Backticks enclose flags and keys.
    pub(crate) text: String,
}

/// A run's warnings, by where they are shown.
#[derive(Debug)]
pub(crate) struct Placed<'r> {
    pub(crate) caveats: Vec<Caveat>,
    /// The warnings that no caveat quotes, and that are particular to the run.
    pub(crate) notes: Vec<&'r Warning>,
}

/// Places the warnings of a run. `is_open` says that more trials may change its answer.
pub(crate) fn place(run: &Concluded, is_open: bool) -> Placed<'_> {
    let question = Question::asked_by(run);
    let mut alike = IndexMap::<_, (String, Vec<&Warning>)>::new();
    let mut notes = Vec::new();
    for warning in &run.warnings {
        let Some(text) = question.caveat(warning) else {
            // The answer itself names these subjects.
            let is_in_answer = warning.is(WarningCode::Skipped) || warning.is(WarningCode::NotVerified);
            let is_in_other = warning.is(WarningCode::SubjectUnobserved)
                && run.warnings.iter().any(|other| other.is(WarningCode::NotWatched));
            if !is_in_answer && !is_in_other && !is_method(run, warning) {
                notes.push(warning);
            }
            continue;
        };
        let (_, warnings) =
            alike.entry((&warning.spelling, question.remedy(warning))).or_insert((text, Vec::new()));
        // A caveat quotes only its first warning.
        if warnings.first().is_some_and(|first| first.words() != warning.words()) {
            notes.push(warning);
        }
        warnings.push(warning);
    }
    let caveats = alike.into_values().map(|(text, warnings)| Caveat::from_warnings(&text, &warnings));
    Placed { caveats: caveats.chain(undecided_caveat(run, is_open)).collect(), notes }
}

impl Caveat {
    pub(crate) fn new(title: &str, text: String) -> Self {
        Self { title: title.to_owned(), text }
    }

    /// `text` is about the first of `warnings`, which are alike.
    fn from_warnings(text: &str, warnings: &[&Warning]) -> Self {
        let mut others: Vec<&str> =
            warnings.iter().filter_map(|warning| warning.subject.as_deref()).collect();
        others.retain(|name| Some(*name) != warnings[0].subject.as_deref());
        others.dedup();
        let also =
            if others.is_empty() { String::new() } else { format!(" This applies to {} too.", and(&others)) };
        Self { title: warnings[0].title(), text: format!("{text}{also}") }
    }
}

/// The caveat of an answer that more trials may change.
pub(crate) fn undecided_caveat(run: &Concluded, is_open: bool) -> Option<Caveat> {
    let advice = match run.rule {
        Rule::Fixed => "Raise `--trials`.",
        Rule::Sequential => "Raise `--budget`.",
    };
    is_open.then(|| Caveat {
        title: WarningCode::NotDecided.title().to_owned(),
        text: format!("The rounds vary too much to prove every difference or to rule it out. {advice}"),
    })
}

/// Whether a warning that is no caveat says only how we measure.
fn is_method(run: &Concluded, warning: &Warning) -> bool {
    match warning.code {
        Some(
            WarningCode::BudgetSpent
            | WarningCode::ClosedModelPercentiles
            | WarningCode::CoresShared
            | WarningCode::DisturbedTrials
            | WarningCode::EmbeddedResources
            | WarningCode::MemoryShared
            | WarningCode::NotWarm
            | WarningCode::SharedProcess
            | WarningCode::ShortCalibration
            | WarningCode::UnstableTrials,
        ) => true,
        // Nobody takes a queue in our own process for a durable one.
        Some(WarningCode::DurabilityDiffers) => {
            let servers = run.subjects.iter().filter(|subject| !subject.is_embedded());
            servers.map(|subject| subject.promise).collect::<BTreeSet<_>>().len() < 2
        }
        // The median absorbs a few limited trials, and our threads are the usual limit of an in-process queue.
        Some(WarningCode::GeneratorLimited) => {
            let subject = warning.subject.as_deref().and_then(|name| run.subject(name));
            // The table of a curve marks its limited figures.
            run.curves().is_some()
                || subject.zip(warning.phase.as_deref()).is_some_and(|(subject, phase)| {
                    subject.is_embedded() || !subject.row(phase).doubt.is_limited
                })
        }
        Some(WarningCode::OfferedRateNotReached | WarningCode::ConsumersFellBehind) => {
            run.curves().is_some() && run.measured_phases().iter().all(|phase| run.has_curve_for(phase))
        }
        // A search confirms its rate in its own way. Without any trial, the answer says that nothing was measured.
        Some(WarningCode::TooFewTrials) => run.capacity.is_some() || run.trials().next().is_none(),
        _ => false,
    }
}

/// Whether a terminal leaves this note to the page, because the answer or the table says most of it.
pub(crate) fn is_routine(run: &Concluded, note: &Warning) -> bool {
    let concluded = note.subject.as_deref().and_then(|name| run.conclusion().subject(name));
    match note.code {
        Some(WarningCode::ErrorsSeen) => concluded.is_some_and(|subject| subject.counts.unknown == 0),
        Some(WarningCode::DeliveryViolated) => {
            run.breach(note).is_some_and(|breach| breach.further_violations.is_empty())
        }
        Some(WarningCode::OfferedRateNotReached) | None => false,
        Some(WarningCode::Handler | WarningCode::OtherProcesses | WarningCode::RareStalls) => true,
        Some(code) => WarningCode::ALL.contains(&code),
    }
}

/// What a run was asked.
struct Question<'r> {
    run: &'r Run,
    table: &'r VerdictTable,
    concluded: &'r Concluded,
    /// The figures that the answer rests on, each with its phase.
    figures: Vec<(Metric, String)>,
    /// Whether figures are judged against a limit, and not only against each other.
    has_limit: bool,
}

impl<'r> Question<'r> {
    fn asked_by(concluded: &'r Concluded) -> Self {
        let (run, objective) = (&*concluded.run, concluded.objective());
        let (events, mut usual) = concluded.ranking_metrics();
        // A curve takes the place of that ranking, and marks its own points.
        if concluded.curves().is_some() && objective.is_none() {
            usual.clear();
        }
        let mut figures = [events, usual].concat();
        for condition in objective.iter().flat_map(|it| &it.conditions) {
            figures.extend(run.measured_phases().into_iter().map(|phase| (condition.metric(), phase)));
        }
        let ranked = figures.len();
        for gate in concluded.gates().iter().map(|verdict| &verdict.result) {
            figures.extend(gate.metric.parse::<Metric>().ok().map(|it| (it, gate.phase.clone())));
        }
        Self {
            run,
            table: &concluded.table,
            concluded,
            has_limit: objective.is_some() || run.capacity.is_some() || figures.len() > ranked,
            figures,
        }
    }

    fn phases(&self) -> impl Iterator<Item = &str> {
        self.figures.iter().map(|(_, phase)| phase.as_str())
    }

    /// The warning with its advice, if it could change the answer.
    fn caveat(&self, warning: &Warning) -> Option<String> {
        const LOWER_RATE: &str = "Lower the rate to measure latency without a backlog.";
        let run = self.run;
        let subject = warning.subject.as_deref().and_then(|name| run.subject(name));
        let is_about = |phase: &str| warning.phase.as_deref() == Some(phase);
        let is_metered = run.subjects.iter().any(Subject::is_metered);
        let advice = match warning.code? {
            // These texts end with their own advice.
            WarningCode::DataInMemory
            | WarningCode::SideBySide
            | WarningCode::TimeShrunk
            | WarningCode::TooFewCores
            | WarningCode::UnoptimisedBuild => "",
            WarningCode::NotWarm if self.gains_when_warm(subject?) => "",
            WarningCode::GeneratorLimited
                if self.phases().any(|it| is_about(it) && self.is_held_back(subject, it)) =>
            {
                ""
            }

            WarningCode::NotWatched if not_watched::may_change_answer(run) => {
                "To see more, run it on Linux with `/proc`."
            }
            WarningCode::TooFewTrials
                if run.capacity.is_none() && !run.partial && run.trials().next().is_some() =>
            {
                "Use `--trials 3` or more."
            }
            WarningCode::MachineBusy | WarningCode::CpuStolen | WarningCode::OtherProcesses
                if self.is_objective_proven() =>
            {
                return None;
            }
            WarningCode::MachineBusy if describe_unmetered_work(run).is_some() => QUIET,
            WarningCode::MachineBusy if self.phases().any(|phase| is_busy(run, phase)) => {
                return Some(format!(
                    "Too few trials ran undisturbed, so the figures include disturbed ones. {QUIET}"
                ));
            }
            // Where each trial was metered, the figures leave the disturbed ones out.
            WarningCode::MachineBusy | WarningCode::CpuStolen | WarningCode::OtherProcesses
                if !is_metered =>
            {
                QUIET
            }
            // A search follows every one of its trials, and no trial with a fault is left out.
            WarningCode::OtherProcesses
                if run.capacity.is_some() || run.subjects.iter().any(Subject::has_fault_costs) =>
            {
                QUIET
            }
            WarningCode::Stalls if self.phases().any(is_about) => {
                "Use longer phases, so that every trial meets the stalls."
            }
            WarningCode::RareStalls if self.has_limit && subject?.hold.as_ref().is_none() => {
                "Add `--hold 2m` to measure across the stalls."
            }
            WarningCode::OfferedRateNotReached
                if self.table.row(subject?, &self.steady_phase()?).producers_fell_behind() =>
            {
                LOWER_RATE
            }
            WarningCode::ConsumersFellBehind if is_about(&self.steady_phase()?) => LOWER_RATE,
            WarningCode::PacedOtherwise => {
                "Measure the baseline again, with this version and the same `pacing_slack`."
            }
            WarningCode::ProvisionerDiffers => "Start all in one way, with `--via`.",
            WarningCode::DrainDeadlinePassed => "Raise `drain_deadline` in the profile.",
            WarningCode::TrialFailed => "Look for the cause in the run's log.txt and logs/.",
            WarningCode::ServerPolicy => "Exempt the run's queues from the server's policies.",
            WarningCode::OneShardOnly if run.subjects.len() > 1 => "Use `--shards 1` for an equal load.",
            WarningCode::ShardsApart => "Start the shards together.",
            WarningCode::ShardsUnchecked => "Run the shards again with this version.",
            WarningCode::ShardSettingsDiffer => "Give every shard the same profile.",
            WarningCode::ClockUncertainty | WarningCode::ClockToleranceExceeded
                if self.has_gate_within_clock_doubt(subject?) =>
            {
                "A gate's limit lies within that uncertainty, so the gate is inconclusive, and fails the run."
            }
            // It ends with its own advice.
            WarningCode::ClockToleranceExceeded => "",
            WarningCode::OwnMessagesTimed => {
                "Run it again: today's queuebench measures the latency of every message."
            }
            WarningCode::FaultNotApplied if !subject?.is_embedded() => {
                "A fault's target must be a server that the run starts. A fault of the link between servers needs replicas."
            }
            _ => return None,
        };
        Some(format!("{}. {advice}", warning.words().trim_end_matches('.')).trim_end().to_owned())
    }

    fn has_gate_within_clock_doubt(&self, subject: &Subject) -> bool {
        let is_unjudged = |gate: &&crate::record::GateResult| gate.value.is_none() && gate.limit.is_some();
        let results = self.concluded.gates().iter().map(|verdict| &verdict.result);
        results.filter(|gate| gate.subject == subject.name).filter(is_unjudged).any(|gate| {
            let row = self.table.row(subject, &gate.phase);
            // Otherwise the figure itself is missing, or is a lower bound.
            let is_only_doubt = |metric| {
                row.clock_doubt(metric).is_some() && !row.is_cut_short && row.omission(metric).is_none()
            };
            gate.metric.parse().is_ok_and(is_only_doubt)
        })
    }

    /// What helps against a limit of the harness. One subject may need more threads, and another a larger window.
    fn remedy(&self, warning: &Warning) -> Option<String> {
        let subject = self
            .run
            .subject(warning.subject.as_deref()?)
            .filter(|_| warning.is(WarningCode::GeneratorLimited))?;
        what_to_raise(
            subject,
            self.table,
            warning.phase.as_deref().filter(|phase| self.phases().any(|own| own == *phase))?,
        )
    }

    /// The phase whose latency is the answer. Under a limit, under a fault and under one open load, falling behind is a
    /// result.
    fn steady_phase(&self) -> Option<String> {
        let has_events = !self.table.leading.events.is_empty()
            || !self.concluded.carried().is_empty()
            || self.run.trials().any(|trial| !trial.faults.is_empty());
        self.concluded
            .headline_phase()
            .filter(|_| !self.has_limit && !has_events && self.concluded.curves().is_none())
    }

    fn rivals(&self, subject: &Subject, phase: &str) -> Vec<&'r Subject> {
        let own = &self.table.row(subject, phase).conditions;
        let others = self.run.subjects.iter().filter(|other| other.name != subject.name);
        others.filter(|other| own.ranks_with(&self.table.row(other, phase).conditions)).collect()
    }

    /// An in-process queue runs on our own threads, so they are its usual limit.
    fn is_held_back(&self, subject: Option<&Subject>, phase: &str) -> bool {
        subject.is_some_and(|it| {
            let is_usual = it.is_embedded() && self.rivals(it, phase).is_empty();
            let is_compared = self.concluded.objective().is_none() && !is_usual;
            self.table.row(it, phase).doubt.is_limited && (is_compared || self.falls_short(it))
        })
    }

    /// Whether a better figure could change a verdict against a limit.
    fn falls_short(&self, subject: &Subject) -> bool {
        let verdict = self.concluded.conclusion().subject(&subject.name).and_then(|it| it.verdict);
        let misses = verdict.is_some_and(|verdict| verdict != Verdict::Met);
        let mut results = self.concluded.gates().iter().map(|verdict| &verdict.result);
        let fails = results.any(|gate| gate.subject == subject.name && !gate.holds);
        misses || fails || self.run.capacity.is_some()
    }

    /// Whether the answer is that every subject meets the objective. Other work only adds time, so it cannot undo that.
    fn is_objective_proven(&self) -> bool {
        let is_met = |subject: &SubjectConclusion| subject.verdict == Some(Verdict::Met);
        self.concluded.conclusion().subjects.iter().all(is_met)
            && self.concluded.objective().is_some()
            && self.concluded.gates().iter().all(|gate| gate.outcome == super::LimitOutcome::Passed && gate.result.baseline.is_none())
            // A search for headroom may find more on a quiet machine.
            && self.run.subjects.iter().all(|subject| subject.headroom.is_none())
    }

    /// Whether better figures of a subject could give another answer: it misses a limit, or it may overtake a rival.
    fn gains_when_warm(&self, subject: &Subject) -> bool {
        if self.has_limit {
            return self.falls_short(subject);
        }
        let trails = |(metric, phase): &(Metric, String)| {
            let sign = if metric.better() == Direction::Lower { 1.0 } else { -1.0 };
            let figure = |subject: &Subject| Some(sign * subject.figure(phase, *metric)?.median);
            let mut of_rivals = self.rivals(subject, phase).into_iter().filter_map(figure);
            figure(subject).is_some_and(|own| of_rivals.any(|rival| rival < own))
        };
        let mut rankings = self.concluded.curves().into_iter().flat_map(|curves| &curves.rankings);
        let trails_on_curve = rankings.any(|ranking| {
            let leads = |range: &Range| range.best == [subject.name.as_str()];
            ranking.subjects.contains(&subject.name) && !ranking.ranges.iter().all(leads)
        });
        subject.trials.len() < TRIALS_MIN || trails_on_curve || self.figures.iter().any(trails)
    }
}

#[cfg(test)]
mod tests;
