//! The sentences of a comparison of runs. What went wrong or got worse stands first, and names every such subject.

use std::collections::BTreeMap;

use queuebench_model::Metric;
use queuebench_outputs::summary::Line;

use super::{
    Named, Pair, own_lines,
    table::{brief, figure_name, values},
};
use crate::{
    conclusion::{Concluded, FindingKind, MainChange, Outcome, SubjectChanges},
    text::{and, distinct},
    words::answer::{lapses, none_lost, short_noun},
};

/// Up to so many subjects that changed in one way have a line each. More share one.
const OWN_LINES_MAX: usize = 3;
/// A sentence lists at most so many figures.
const FIGURES_MAX: usize = 3;

/// A subject with the figure that speaks for it.
type Lead<'c> = (&'c SubjectChanges<'c>, &'c MainChange);

/// The lines of the answer, and the findings below its table.
pub(super) fn all(runs: &[Named<'_>], pairs: &[Pair<'_>]) -> (Vec<Line>, Vec<String>) {
    let mut bad_news = Vec::new();
    let mut others = Vec::new();
    let mut findings = Vec::new();
    let closing = none_lost(runs[0].run);
    let is_shared = runs.iter().all(|one| none_lost(one.run) == closing);
    let has_several = runs.len() > 2;
    for one in &runs[1..] {
        let (mut worse, mut rest, mut unmatched) = (Vec::new(), Vec::new(), Vec::new());
        for pair in pairs.iter().filter(|pair| pair.later.letter == one.letter) {
            let (own_worse, own_rest) = pair.lines();
            worse.extend(own_worse);
            rest.extend(own_rest);
            unmatched.extend(pair.unmatched(has_several));
            findings.extend(pair.changes.subjects.iter().filter_map(|subject| pair.also_worse(subject)));
        }
        let (_, mut gates) = own_lines(one.run);
        if let Some((last, closing)) = rest.last_mut().or(worse.last_mut()).zip(none_lost(one.run)) {
            // Beside a run that lost messages, the sentence must say which run it is about.
            let run = if is_shared { String::new() } else { format!(" in {}", one.label) };
            last.rest = format!("{} {}{run}.", last.rest, closing.trim_end_matches('.'));
        }
        rest.append(&mut unmatched);
        if has_several {
            for line in worse.iter_mut().chain(&mut rest) {
                line.question = format!("In {}", one.label);
            }
            for line in &mut gates {
                line.question = format!("{} in {}", line.question, one.label);
            }
        }
        let (failed, undecided): (Vec<_>, Vec<_>) = gates.into_iter().partition(|line| line.is_failure);
        bad_news.extend([what_went_wrong(one, true), worse, failed].concat());
        others.extend([rest, undecided].concat());
        others.extend(objective(one.run, false).map(|sentence| about(one, sentence.into(), false)));
    }
    ([bad_news, what_went_wrong(&runs[0], false), others].concat(), findings)
}

fn about(one: &Named<'_>, line: Line, is_failure: bool) -> Line {
    let result = match line.question.as_str() {
        "" => line.result,
        question => format!("{question}: {}", line.result),
    };
    Line { question: format!("In {}", one.label), result, is_failure, ..line }
}

/// A run that lost messages has not won by being faster.
fn what_went_wrong(one: &Named<'_>, is_failure: bool) -> Vec<Line> {
    let (mut lines, _) = own_lines(one.run);
    for finding in &one.run.conclusion().findings {
        // A capacity search has no objective of its own that would say so below.
        let found_no_rate = finding.kind == FindingKind::ObjectiveMissed && one.run.objective().is_none();
        if found_no_rate || matches!(finding.kind, FindingKind::CutShort | FindingKind::NotRecovered) {
            lines.push(finding.to_string().into());
        }
    }
    lines.extend(lapses::in_holds(one.run).map(Line::from));
    if one.run.partial && !one.run.conclusion().has(FindingKind::CutShort) {
        lines.push("the run is incomplete.".to_owned().into());
    }
    lines.extend(objective(one.run, true).map(Line::from));
    lines.into_iter().map(|line| about(one, line, is_failure)).collect()
}

/// The verdict on the run's objective. `is_missed` asks for it only if a subject fails to meet that, or only if none does.
fn objective(run: &Concluded, is_missed: bool) -> Option<String> {
    let headline = run.objective()?.headline(run);
    let findings = run.conclusion();
    let has_miss =
        findings.has(FindingKind::ObjectiveMissed) || findings.has(FindingKind::ObjectiveNotJudged);
    (has_miss == is_missed).then_some(headline)
}

impl<'c> Pair<'c> {
    /// The lines on what got worse, and the others.
    fn lines(&'c self) -> (Vec<Line>, Vec<Line>) {
        let mut by_outcome = BTreeMap::<Outcome, Vec<Lead<'c>>>::new();
        for subject in &self.changes.subjects {
            for figure in subject.leads() {
                by_outcome.entry(figure.outcome).or_default().push((subject, figure));
            }
        }
        let mut worse = Vec::new();
        let mut rest = Vec::new();
        for (outcome, leads) in by_outcome {
            let lines = if outcome.is_bad() { &mut worse } else { &mut rest };
            let own_lines_max = if outcome <= Outcome::Better { OWN_LINES_MAX } else { 1 };
            if leads.len() <= own_lines_max {
                lines.extend(leads.into_iter().map(|lead| self.own_line(lead)));
            } else {
                lines.push(self.shared_line(outcome, &leads));
            }
        }
        if worse.is_empty() && rest.is_empty() {
            let runs = format!("{} and {}", self.baseline.label, self.later.label);
            rest.push(format!("Nothing is compared, as {runs} have no system and phase in common.").into());
        }
        (worse, rest)
    }

    /// Like `billing is slower than in main: a p95 of 708 ms, against 110 ms.`
    fn own_line(&self, (subject, figure): Lead<'_>) -> Line {
        let claim = self.claim(subject.name, false, figure.outcome);
        if subject.sides[1].is_none_or(|side| side.trials.is_empty()) {
            return format!("{} was not measured in {}.", subject.name, self.later.label).into();
        }
        let others = |is_wanted: &dyn Fn(Outcome) -> bool| {
            let others = subject.figures.iter().filter(|other| !std::ptr::eq(*other, figure));
            let wanted = others.filter(|other| is_wanted(other.outcome));
            let names: Vec<String> = wanted.map(|other| figure_name(other, self.later.run.counted)).collect();
            (!names.is_empty()).then(|| list(names))
        };
        let rest = if figure.outcome.is_bad() {
            others(&|outcome| outcome == figure.outcome)
                .map(|names| format!(" The same goes for its {names}."))
        } else if figure.outcome.is_unproven() {
            None
        } else {
            // A gain in one figure must not cover for another that may have got worse.
            others(&Outcome::is_unproven).map(|names| format!(" Nothing is proven of its {names}."))
        };
        let rest = rest.unwrap_or_default();
        Line { result: format!("{claim}: {}.", self.figures((subject, figure))), rest, ..Line::default() }
    }

    fn shared_line(&self, outcome: Outcome, leads: &[Lead<'_>]) -> Line {
        let names: Vec<&str> = leads.iter().map(|(subject, _)| subject.name).collect();
        let furthest = leads.iter().max_by(|(_, a), (_, b)| a.distance().total_cmp(&b.distance()));
        let rest = match furthest {
            Some(lead) if lead.1.ratio.is_some() && outcome != Outcome::Alike => {
                format!(" {} differs most, with {}.", lead.0.name, self.figures(*lead))
            }
            _ => String::new(),
        };
        Line { result: format!("{}.", self.claim(&and(&names), true, outcome)), rest, ..Line::default() }
    }

    fn claim(&self, who: &str, is_plural: bool, outcome: Outcome) -> String {
        let baseline = &self.baseline.label;
        let [is, s, has] = if is_plural { ["are", "", "have"] } else { ["is", "s", "has"] };
        match outcome {
            Outcome::FallsBehind => format!("{who} fall{s} behind"),
            Outcome::Failed => format!("{who} fail{s} too much of the load for a figure"),
            Outcome::Missing => format!("{who} lack{s} a figure of {baseline}"),
            Outcome::Worse => format!("{who} {is} slower than in {baseline}"),
            Outcome::SeemsWorse => {
                format!("{who} seem{s} slower than in {baseline}, but queuebench was the bottleneck")
            }
            Outcome::StillBehind => format!("{who} fall{s} behind, as in {baseline}"),
            Outcome::DeliveryInDoubt => {
                format!("{who} {is} not compared with {baseline}, as the figures may leave out what was lost")
            }
            Outcome::NoLongerBehind => format!("{who} no longer fall{s} behind"),
            Outcome::Better => format!("{who} {is} faster than in {baseline}"),
            Outcome::NotDecided => format!("{who} {is} not clearly slower or faster than in {baseline}"),
            Outcome::TooFewTrials => format!("{who} {has} too few trials for a comparison with {baseline}"),
            Outcome::HarnessLimited => {
                format!("No change from {baseline} is proven for {who}, as queuebench was the bottleneck")
            }
            Outcome::OnlyABound => {
                format!("No change from {baseline} is proven for {who}, as a figure is only a bound")
            }
            Outcome::NoRatio => format!("No change from {baseline} is proven for {who}, as a figure is zero"),
            Outcome::Alike => format!("{who} {is} as fast as in {baseline}"),
            Outcome::New => format!("{who} {has} no figure in {baseline}"),
        }
    }

    /// Like `a p95 of 708 ms, against 110 ms`. It names the load unless that is the only one of both runs.
    fn figures(&self, (subject, figure): Lead<'_>) -> String {
        let noun = short_noun(figure.metric, self.later.run.counted);
        let article = if noun.starts_with(['a', 'e']) { "an" } else { "a" };
        let [before_load, after_load] = figure.loads.each_ref().map(|load| format!(" {}", brief(load)));
        let is_same_load = before_load == after_load;
        let is_only_load = is_same_load
            && !figure.outcome.is_behind()
            && subject.figures.iter().all(|other| other.loads == figure.loads);
        let after_load = if is_only_load { "" } else { &after_load };
        let before_load = if is_same_load { "" } else { &before_load };
        // The other claims name the baseline themselves.
        let run = match figure.outcome {
            Outcome::FallsBehind | Outcome::NoLongerBehind => format!(" in {}", self.baseline.label),
            _ => String::new(),
        };
        let [before, after] = values(figure);
        let after =
            after.map_or_else(|| format!("no {noun}"), |value| format!("{article} {noun} of {value}"));
        let before = before.map(|value| format!(", against {value}{before_load}{run}")).unwrap_or_default();
        format!("{after}{after_load}{before}")
    }

    /// The subjects and phases that are new, and the phases that are gone. Among several runs, a third may have them too.
    fn unmatched(&self, has_several: bool) -> Option<Line> {
        let [gone, new] = self
            .changes
            .unmatched_phases
            .each_ref()
            .map(|phases| Vec::from_iter(phases.iter().map(|phase| format!("the phase {phase}"))));
        let is_new =
            |subject: &&SubjectChanges<'_>| subject.sides[0].is_none_or(|side| side.trials.is_empty());
        let subjects =
            self.changes.subjects.iter().filter(is_new).filter(|subject| !subject.figures.is_empty());
        let new: Vec<String> = subjects.map(|subject| subject.name.to_owned()).chain(new).collect();
        let mut sentences = Vec::new();
        for (one, other, names) in [(self.later, self.baseline, new), (self.baseline, self.later, gone)] {
            if names.is_empty() {
                continue;
            }
            sentences.push(if has_several {
                format!("Unlike {}, {} has {}.", other.label, one.label, and(&names))
            } else {
                format!("Only {} has {}.", one.label, and(&names))
            });
        }
        (!sentences.is_empty()).then(|| sentences.join(" ").into())
    }

    /// The figures that the table leaves out.
    fn also_worse(&self, subject: &SubjectChanges<'_>) -> Option<String> {
        let name = |(metric, phase): &(Metric, String)| match metric {
            // These are of a whole trial, and so repeat in every phase.
            Metric::CpuPerMessage | Metric::RssPeak => metric.title().into_owned(),
            _ => format!("{} in {phase}", metric.title()),
        };
        let names: Vec<String> = subject.also_worse.iter().map(name).collect();
        let names: Vec<String> = distinct(&names).into_iter().map(str::to_owned).collect();
        (!names.is_empty()).then(|| {
            let Self { baseline, later, .. } = self;
            format!(
                "In {}, {} has a worse {} than in {}.",
                later.label,
                subject.name,
                list(names),
                baseline.label
            )
        })
    }
}

/// Like `a, b, c and 2 more figures`.
fn list(mut figures: Vec<String>) -> String {
    if figures.len() > FIGURES_MAX + 1 {
        let more = figures.split_off(FIGURES_MAX).len();
        figures.push(format!("{more} more figures"));
    }
    and(&figures)
}
