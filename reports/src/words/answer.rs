//! Summarizes a run's comparisons in plain sentences.
//!
//! The headline depends on the load: the outage and the recovery after a fault, drain time after a backlog, the limit after a capacity
//! search, the ranges of a curve, who keeps up with a replay, otherwise what consumers get. It states a difference only if the interval's verdict
//! supports it. Every subject appears, with its figure or the reason why it has none. The gravest findings come first: a
//! fast queue that loses messages has not won.

use queuebench_model::Unit;

use crate::{
    conclusion::{Concluded, FindingKind, Scaling, Subject},
    run::WarningCode,
    text::and,
    words::{
        curve,
        findings::Worded,
        key_settings::key_settings,
        variants::{families, label},
    },
};

mod capacity;
mod caveats;
mod changes;
mod clients;
pub(crate) mod consumers;
pub(crate) mod drift;
mod evidence;
mod failover;
mod faults;
mod phrases;
mod program;
mod ranking;
mod replay;
mod service;
mod stages;

pub(crate) use capacity::slo_words;
pub(crate) use drift::findings as drifts;
pub(crate) use evidence::where_messages_lie;
pub(crate) use faults::describe_fault;
pub(crate) use phrases::{noun, short_noun};
pub(crate) use queuebench_outputs::summary::Line;

/// The answer of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// A few sentences for the top of a page.
    pub headline: String,
    /// The supporting sentences.
    pub details: Vec<String>,
}

/// The most sentences in a headline, besides its findings, its comparisons and those on recovery and drift.
const HEADLINE_SENTENCES: usize = 2;

/// Changes stand at the top only if the comparisons there take no more lines than this.
pub(crate) const COMPARISONS_MAX: usize = 4;

/// The sentences of an answer by their role, so that a short summary can choose among them.
#[derive(Debug, Default)]
pub(crate) struct Sentences {
    /// The gravest findings, which open the answer.
    pub(crate) first: Vec<Line>,
    /// The verdicts on an objective or a capacity, and what faults did.
    pub(crate) headline: Vec<String>,
    /// The gates that failed or are not decided.
    pub(crate) gates: Vec<Line>,
    /// A line for each question and group of equals.
    pub(crate) comparisons: Vec<Line>,
    /// What those lines leave out: drift, and missing subjects.
    pub(crate) reservations: Vec<String>,
    /// The changes between variants for which the top has no room.
    pub(crate) changes: Vec<Line>,
    /// What happened, beyond the figures.
    pub(crate) findings: Vec<String>,

    /// The figures for which the top has no room.
    pub(crate) figures: Vec<String>,
}

impl Sentences {
    /// The top of every output.
    pub(crate) fn lines(&self) -> Vec<Line> {
        let plain = |sentences: &[String]| sentences.iter().cloned().map(Line::from).collect();
        [
            self.first.clone(),
            plain(&self.headline),
            self.gates.clone(),
            self.comparisons.clone(),
            plain(&self.reservations),
        ]
        .concat()
    }

    /// All other sentences.
    pub(crate) fn details(self, run: &Concluded) -> Vec<String> {
        let changes = self.changes.iter().map(Line::to_string).collect();
        [self.findings, changes, self.figures, settings(run, |_| None), skipped(run)].concat()
    }
}

impl Answer {
    pub(crate) fn of(run: &Concluded) -> Self {
        let all = sentences(run);
        Self { headline: joined(&all.lines()), details: all.details(run) }
    }
}

/// The lines as running text.
pub(crate) fn joined(lines: &[Line]) -> String {
    lines.iter().map(Line::to_string).collect::<Vec<_>>().join(" ")
}

pub(crate) fn sentences(run: &Concluded) -> Sentences {
    let mut all =
        run.capacity.as_ref().map_or_else(|| of_trials(run), |search| capacity::answer(run, search));
    if let Some(objective) = run.objective() {
        objective.lead(run, &mut all);
    }
    let worded = Worded::of(&run.conclusion().findings, &|_| String::new(), faults::spared(run).as_deref());
    all.first = worded.first;
    all.gates = worded.gates;
    if let Some(curves) = run.curves() {
        let place = if run.own_rate().is_some() { all.comparisons.len() } else { 0 };
        all.comparisons.splice(place..place, curve::lines(run, curves));
    }
    let overflow = all.headline.split_off(HEADLINE_SENTENCES.min(all.headline.len()));
    all.findings.splice(0..0, worded.details.into_iter().chain(program::jobs(run)).chain(overflow));
    // No limit on the headline's length may drop these.
    all.headline.extend(faults::unrecovered(run));
    all.headline.extend(faults::undecided(run));
    all.comparisons.extend(service::remarks(run));
    all.reservations.extend(drift::headline(run));
    all.reservations.extend(run.curves().into_iter().flat_map(curve::reservations));
    all.reservations.extend(missing(run));
    all.headline.extend(stages::headline(run));
    all.findings.extend(stages::findings(run));
    all.findings.extend(evidence::findings(run));
    all.findings.extend(drift::findings(run));
    all.findings.extend(consumers::findings(run));
    all.findings.extend(run.subjects.iter().filter_map(evidence::client_errors));

    all
}

fn of_trials(run: &Concluded) -> Sentences {
    if !run.subjects.iter().any(|subject| subject.summary.values().any(|phase| !phase.is_empty())) {
        return Sentences {
            headline: vec!["Nothing was measured.".to_owned()],
            findings: unmeasured(run),
            ..Sentences::default()
        };
    }
    let (events, usual) = run.ranking_metrics();
    let mut all = Sentences {
        headline: Vec::from_iter(faults::nothing_lost_in_power_cut(run)),
        ..Sentences::default()
    };
    // With one subject, what an upgrade did is the whole answer.
    let is_rehearsal =
        [FindingKind::Upgrade, FindingKind::UpgradeRefused].map(|kind| run.conclusion().has(kind));
    let is_rehearsal = is_rehearsal.contains(&true) && run.subjects.len() == 1;
    let is_broken = run.conclusion().has(FindingKind::PromiseBroken)
        || events.is_empty() && faults::unrecovered(run).is_some();
    all.findings.extend(run.subjects.iter().filter_map(|subject| faults::sentence(run, subject)));
    all.findings.extend(run.subjects.iter().flat_map(|subject| super::upgrade::details(run, subject)));
    for (metrics, is_of_events) in [(events, true), (usual, false)] {
        let rankings: Vec<_> =
            metrics.iter().map(|(metric, phase)| ranking::by_metric(run, phase, *metric)).collect();
        let mut ranks: Vec<_> = rankings.iter().flat_map(|ranking| ranking.lines.clone()).collect();
        let mut changes = changes::lines(run, &metrics);
        // Among variants of a single backend, the question is what changed, and not who wins.
        let covers_all = families(run).len() == 1
            && changes.len() == metrics.len() * (run.subjects.len() - 1)
            && changes.len() <= COMPARISONS_MAX;
        let is_answered = is_broken || is_rehearsal || !all.lines().is_empty() || run.objective().is_some();
        if covers_all {
            ranks.clear();
        }
        // A curve answers for every rate what a ranking of the rounds answers for one, and from more trials.
        // Only a rate that the user gave still leads.
        let has_curve = !is_of_events && run.curves().is_some();
        if has_curve && run.own_rate().is_none() {
            ranks.clear();
        }
        if !is_answered {
            all.comparisons.append(&mut ranks);
        }
        // The outage leads, and leaves the ranking by recovery its place.
        if is_of_events {
            all.headline.extend(faults::outage(run));
        }
        // A curve gives each subject one throughput, so the change of a burst does not stand beside it.
        if has_curve {
            let (rates, others): (Vec<_>, Vec<_>) =
                metrics.iter().cloned().partition(|(metric, _)| metric.unit() == Unit::PerSecond);
            all.changes.extend(changes::lines(run, &rates));
            changes = changes::lines(run, &others);
        }
        if all.comparisons.len() + changes.len() <= COMPARISONS_MAX {
            all.comparisons.append(&mut changes);
        }
        all.changes.extend(changes);
        // The sentence on a fault leaves the time to recover to its ranking, so a short summary needs both.
        let others = if is_of_events { &mut all.findings } else { &mut all.figures };
        others.extend(ranks.iter().map(Line::to_string));
        all.figures.extend(
            rankings
                .into_iter()
                .filter_map(|ranking| ranking.rest)
                .filter(|_| run.subjects.len() > 1 && !has_curve),
        );
    }
    all.comparisons.splice(0..0, service::lines(run));
    let carried = replay::line(run).filter(|_| !run.has_services());
    let has_carried = carried.is_some() || run.has_services();
    match carried {
        Some(line) if is_broken || is_rehearsal => all.findings.push(line.to_string()),
        Some(line) => all.comparisons.insert(0, line),
        None => {}
    }
    all.findings.extend(run.subjects.iter().filter_map(failover::sentence));
    all.findings.extend(clients::sentences(run));
    all.findings.extend(caveats::sentences(run));
    if !has_carried {
        all.findings.extend(run.measured_phases().iter().filter_map(|phase| fell_behind(run, phase)));
    }
    all.findings.extend(run.headline_phase().and_then(|phase| refused(run, &phase)));
    all.findings.extend(run.scalings().iter().map(Scaling::words));
    all
}

/// Each subject's key settings. `fold` may give a few words in place of its list of changed defaults.
pub(super) fn settings(run: &Concluded, fold: fn(&Subject) -> Option<String>) -> Vec<String> {
    let sentence = |subject: &Subject| {
        let key = key_settings(run, subject);
        let changed = match fold(subject) {
            Some(words) => format!("; {words} (see the report)"),
            None if subject.setup.changed_defaults.is_empty() => String::new(),
            None => format!("; not default: {}", subject.setup.changed_defaults.join(", ")),
        };
        let label = label(run, subject).filter(|label| !subject.name.contains(label));
        let label = label.map(|label| format!(" ({label})")).unwrap_or_default();
        (!key.is_empty()).then(|| format!("{}{label}: {key}{changed}.", subject.name))
    };
    run.subjects.iter().filter_map(sentence).collect()
}

fn fell_behind(run: &Concluded, phase: &str) -> Option<String> {
    if run.has_curve_for(phase) {
        return None;
    }
    let names = names_where(run, &|subject| subject.row(phase).producers_fell_behind())?;
    Some(format!("{names} did not keep up {}.", run.load_of(phase)))
}

fn refused(run: &Concluded, phase: &str) -> Option<String> {
    let names = names_where(run, &|subject| subject.row(phase).failed.are_many())?;
    Some(format!(
        "{names} did not accept all requests {}: the response times cover only accepted requests and are not ranked.",
        run.load_of(phase)
    ))
}

/// Names the subjects that meet a condition; `None` if none does.
fn names_where(run: &Concluded, condition: &dyn Fn(&Subject) -> bool) -> Option<String> {
    let matching = run.subjects.iter().filter(|subject| condition(subject));
    let names: Vec<&str> = matching.map(|subject| subject.name.as_str()).collect();
    (!names.is_empty()).then(|| and(&names))
}

/// Names the subjects that started but completed no trial.
fn unmeasured(run: &Concluded) -> Vec<String> {
    let without = run.subjects.iter().filter(|subject| subject.trials.is_empty());
    without.map(|subject| format!("{} completed no trial.", subject.name)).collect()
}

/// Names the skipped subjects that the user expects.
pub(crate) fn missing(run: &Concluded) -> Option<String> {
    let warnings = run.warnings.iter().filter(|warning| warning.is(WarningCode::Skipped));
    let texts: Vec<_> = warnings.map(|warning| warning.words()).collect();
    (!texts.is_empty()).then(|| format!("{}.", texts.join("; ")))
}

fn skipped(run: &Concluded) -> Vec<String> {
    run.skipped
        .iter()
        .map(|skipped| match skipped.is_unable {
            true => format!("{} {}.", skipped.subject, skipped.reason),
            false => format!("{} could not be started and is missing here.", skipped.subject),
        })
        .collect()
}

#[cfg(test)]
mod tests;
