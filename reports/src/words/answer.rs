//! Answers the question that a run asked, in at most two sentences.
//!
//! The question follows from the load: an objective, a capacity, an upgrade, a fault, who keeps up, a curve, or else who is
//! fastest. The answer states a difference only if the trials prove it, and leaves every other figure to the table. What
//! was lost or broke a promise stands before it: a fast queue that loses messages has not won. Whoever did not carry
//! the load is always named, even if that takes a further sentence.

use queuebench_model::{Metric, Unit};

use crate::{
    conclusion::{Concluded, DeliveryState, Ending, FindingKind, Scaling, Subject},
    run::{Proof, WarningCode},
    text::and,
    words::{curve, findings::Worded, key_settings::key_settings, variants::label},
};

mod capacity;
pub(crate) mod caveats;
mod changes;
mod clients;
pub(crate) mod consumers;
pub(crate) mod drift;
mod evidence;
mod failover;
mod faults;
pub(crate) mod lapses;
pub(crate) mod own_choices;
mod parts;
mod phases;
mod phrases;
mod program;
mod ranking;
mod replay;
mod service;
mod stages;
mod trace;

pub(crate) use capacity::slo_words;
pub(crate) use drift::findings as drifts;
pub(crate) use evidence::where_messages_lie;
pub(crate) use faults::describe_fault;
pub(crate) use phrases::{noun, short_noun};
pub(crate) use queuebench_outputs::summary::Line;
pub(crate) use service::service_notes;

/// The answer of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// A few sentences for the top of a page.
    pub headline: String,
    /// The supporting sentences.
    pub details: Vec<String>,
}

pub(crate) const SENTENCES_MAX: usize = 2;
/// A second sentence that only adds figures must leave the answer within this. A unit counts as a word.
const WORDS_MAX: usize = 45;

/// The sentences about a run, by their place.
#[derive(Debug, Default)]
pub(crate) struct Sentences {
    /// What was lost, broke a promise, failed a gate or was cut short, the gravest first.
    pub(crate) first: Vec<Line>,
    /// The answer to the run's question.
    pub(super) reply: Vec<Line>,
    /// Whether the reply begins with the verdict on an objective.
    has_verdict: bool,
    /// Who did not carry the load and who did, if the reply had no room for it. It follows the reply all the same.
    owed: Vec<Line>,
    /// That nothing was lost, where that is proven.
    closing: Option<&'static str>,
    /// The changes between variants that are not the answer.
    pub(crate) changes: Vec<Line>,
    /// What happened, beyond the figures of the table.
    pub(crate) findings: Vec<String>,
}

impl Sentences {
    pub(crate) fn lines(&self) -> Vec<Line> {
        let Some((verdict, reply)) = self.reply.split_first().filter(|_| self.has_verdict) else {
            return top(&self.first, &self.reply, self.closing);
        };
        // Only what has failed the run, or is graver than that, goes before the verdict on an objective.
        let place = self.first.iter().rposition(|line| line.is_failure).map_or(0, |last| last + 1);
        let mut first = self.first.clone();
        first.insert(place, verdict.clone());
        top(&first, reply, self.closing)
    }

    /// All other sentences.
    pub(crate) fn details(self, run: &Concluded) -> Vec<String> {
        let changes = self.changes.iter().map(Line::to_string).collect();
        [self.findings, changes, settings(run, |_| None), skipped(run)].concat()
    }
}

impl Answer {
    pub(crate) fn from_run(run: &Concluded) -> Self {
        let all = sentences(run);
        let headline = joined(&all.lines());
        let mut details = all.details(run);
        details.extend(caveats::of_figures(run).into_iter().map(|caveat| caveat.text));
        Self { headline, details }
    }
}

/// The lines as running text.
pub(crate) fn joined(lines: &[Line]) -> String {
    lines.iter().map(Line::to_string).collect::<Vec<_>>().join(" ")
}

/// Adds as many of `optional` to the answer as it has room for, and returns their number.
pub(crate) fn fill(reply: &mut Vec<Line>, optional: impl IntoIterator<Item = Line>) -> usize {
    let words = |line: &Line| line.to_string().split_whitespace().count();
    let before = reply.len();
    for next in optional {
        let has_room =
            reply.len() < SENTENCES_MAX && reply.iter().chain([&next]).map(words).sum::<usize>() <= WORDS_MAX;
        if !has_room && !reply.is_empty() {
            break;
        }
        reply.push(next);
    }
    reply.len() - before
}

/// The top of every output. `closing` ends its last line.
pub(crate) fn top(first: &[Line], reply: &[Line], closing: Option<&str>) -> Vec<Line> {
    let mut lines = [first, reply].concat();
    if let Some((last, closing)) = lines.last_mut().zip(closing) {
        last.rest = format!("{} {closing}", last.rest);
    }
    lines
}

/// Calls an answer a first look if its run has too few trials for a verdict on speed.
pub(crate) fn mark_first_look(run: &Concluded, reply: &mut [Line]) {
    let has_few_trials = run.warnings.iter().any(|warning| warning.is(WarningCode::TooFewTrials));
    let is_first_look = has_few_trials && run.capacity.is_none() && run.trials().next().is_some();
    let Some(line) = reply.first_mut().filter(|line| is_first_look && line.question.is_empty()) else {
        return;
    };
    "A first look".clone_into(&mut line.question);
    // The name of a subject keeps its spelling.
    if !run.subjects.iter().any(|subject| line.result.starts_with(&subject.name))
        && let Some(initial) = line.result.get_mut(..1)
    {
        initial.make_ascii_lowercase();
    }
}

pub(crate) fn sentences(run: &Concluded) -> Sentences {
    let worded =
        Worded::from_findings(&run.conclusion().findings, &|_| String::new(), faults::spared(run).as_deref());
    let power_cut = faults::nothing_lost_in_power_cut(run);
    let mut all = Sentences {
        first: worded.first,
        closing: none_lost(run).filter(|_| power_cut.is_none()),
        findings: worded.details,
        ..Sentences::default()
    };
    all.first.extend(power_cut.into_iter().chain(stages::headline(run)).map(Line::from));
    all.findings.extend(program::jobs(run));
    if let Some(objective) = run.objective() {
        let is_failure = run.conclusion().ending == Ending::ObjectiveNotMet;
        all.has_verdict = true;
        all.reply.push(Line { is_failure, ..objective.headline(run).into() });
        all.findings.extend(objective.explanations(run));
    }
    if let Some(search) = &run.capacity {
        all.reply.extend(capacity::sentences(run, search).into_iter().map(Line::from));
        all.findings.extend(capacity::findings(run, search));
    } else if run.subjects.iter().any(|subject| subject.summary.values().any(|phase| !phase.is_empty())) {
        all.reply.extend(worded.upgrades);
        all.add_events(run);
        all.add_speed(run);
        all.owed.extend(lapses::in_phases(run).into_iter().chain(lapses::in_holds(run)).map(Line::from));
        all.owed.extend(phases::sentence(run).filter(|_| !is_broken(run)).map(Line::from));
        all.findings.extend(findings_of_trials(run));
    } else {
        if all.reply.is_empty() {
            all.reply.push("Nothing was measured.".to_owned().into());
        }
        all.add_if_room(run.curves().into_iter().flat_map(curve::sentences));
    }
    let overflow = all.reply.split_off(SENTENCES_MAX.min(all.reply.len()));
    all.findings.splice(0..0, overflow.iter().map(Line::to_string));
    all.reply.append(&mut all.owed);
    all.reply.extend(parts::sentences(run).into_iter().map(Line::from));
    mark_first_look(run, &mut all.reply);

    all.findings.extend(trace::findings(run));
    all.findings.extend(unmeasured(run));
    all.findings.extend(curve::failed_above(run));
    all.findings.extend(stages::findings(run));
    all.findings.extend(evidence::findings(run));
    all.findings.extend(drift::findings(run));
    all.findings.extend(consumers::findings(run));
    all.findings.extend(run.subjects.iter().filter_map(evidence::client_errors));
    all
}

impl Sentences {
    /// What faults did, and whether the subjects kept up.
    fn add_events(&mut self, run: &Concluded) {
        self.reply.extend(faults::sentences(run).into_iter().map(Line::from));
        if self.reply.is_empty() && !is_broken(run) {
            // A fault without an outage, such as the kill of a consumer, may still hold messages up for long.
            let (events, _) = run.ranking_metrics();
            let ranked = events.iter().filter_map(|(metric, phase)| ranking::sentence(run, phase, *metric));
            self.reply.extend(ranked);
        }
        if run.kind.leads_with_lag {
            self.reply.extend(service::sentences(run).into_iter().map(Line::from));
            return;
        }
        let Some(replay::KeepingUp { verdict, with_figure, names_carriers, shortfall }) =
            replay::keeping_up(run)
        else {
            return;
        };
        let has_shortfall = run.has_shortfall();
        if self.reply.is_empty() && !is_broken(run) {
            self.reply.push(with_figure.into());
        } else if has_shortfall && names_carriers {
            self.add_always(verdict);
        } else {
            self.findings.push(verdict);
        }
        match shortfall {
            Some(shortfall) if has_shortfall => self.add_always(shortfall),
            _ if is_broken(run) => {}
            _ => self.add_if_room(shortfall),
        }
    }

    fn add_always(&mut self, sentence: String) {
        let place = if self.reply.len() < SENTENCES_MAX { &mut self.reply } else { &mut self.owed };
        place.push(sentence.into());
    }

    /// Who is fastest, or what a version or setting changes. A run that asked something else leaves that to its table.
    fn add_speed(&mut self, run: &Concluded) {
        let (events, mut usual) = run.ranking_metrics();
        // A curve gives each subject one throughput, so that of a burst does not stand beside it.
        if run.curves().is_some() {
            usual.retain(|(metric, _)| metric.unit() != Unit::PerSecond);
        }
        let ranked = |measures: &[(Metric, String)]| {
            Vec::from_iter(
                measures.iter().filter_map(|(metric, phase)| ranking::sentence(run, phase, *metric)),
            )
        };
        let all_keep_up = self.reply.len() == 1 && replay::all_keep_up(run);
        let is_asked = (self.reply.is_empty() || all_keep_up) && !is_broken(run);
        let mut changes = changes::lines(run, &usual);
        if let Some(curves) = run.curves() {
            // A curve answers for every rate what the rounds answer for one. Only a rate that the user gave still leads.
            if is_asked && run.own_rate().is_some() {
                fill(&mut self.reply, ranked(&usual));
                self.add_if_room(curve::throughputs(curves));
            } else {
                self.add_if_room(curve::sentences(curves));
            }
        } else if !is_broken(run) && changes::are_the_question(run, &usual, &changes) {
            let said = fill(&mut self.reply, changes.iter().map(|change| change.with_figures.clone()));
            changes.drain(..said);
        } else if is_asked {
            // Where all keep up, an undecided lead is not worth a sentence and its caveat.
            fill(&mut self.reply, ranked(&usual).into_iter().filter(|line| !(all_keep_up && line.is_open)));
        }
        self.changes =
            changes::lines(run, &events).into_iter().chain(changes).map(|change| change.brief).collect();
    }

    /// For sentences whose figures the table has too, so that they need no place below it.
    fn add_if_room(&mut self, sentences: impl IntoIterator<Item = String>) {
        let room = SENTENCES_MAX.saturating_sub(self.reply.len());
        self.reply.extend(sentences.into_iter().take(room).map(Line::from));
    }
}

fn is_broken(run: &Concluded) -> bool {
    run.conclusion().has(FindingKind::PromiseBroken)
}

fn findings_of_trials(run: &Concluded) -> Vec<String> {
    let mut all = Vec::from_iter(run.subjects.iter().filter_map(|subject| faults::sentence(run, subject)));
    all.extend(faults::undecided(run));
    all.extend(run.subjects.iter().flat_map(|subject| super::upgrade::details(run, subject)));
    all.extend(service::results(run));
    all.extend(run.subjects.iter().filter_map(failover::sentence));
    if run.curves().is_none() {
        let (_, usual) = run.ranking_metrics();
        all.extend(
            usual.iter().flat_map(|(metric, phase)| ranking::wins_across_promises(run, phase, *metric)),
        );
    }
    all.extend(clients::sentences(run));
    all.extend(run.headline_phase().and_then(|phase| refused(run, &phase)));
    all.extend(run.scalings().iter().map(Scaling::words));
    all
}

/// `None` unless every subject is proven to have lost nothing. The run does not know what a test's functions did.
pub(crate) fn none_lost(run: &Concluded) -> Option<&'static str> {
    let subjects = &run.conclusion().subjects;
    let is_proven = subjects
        .iter()
        .all(|subject| subject.state == DeliveryState::NoneLost && subject.not_received() == 0);
    if !is_proven || subjects.is_empty() {
        None
    } else if run.kind.proof == Proof::Ledger
        && subjects.iter().any(|subject| subject.counts.rejected + subject.counts.unknown > 0)
    {
        Some("No acknowledged message was lost.")
    } else {
        run.kind.terms.all_kept
    }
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

fn refused(run: &Concluded, phase: &str) -> Option<String> {
    let names = names_where(run, &|subject| subject.row(phase).has_many_failures)?;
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

/// Names the subjects that started but completed no trial. The answer of a search names them itself.
fn unmeasured(run: &Concluded) -> Vec<String> {
    if run.capacity.is_some() {
        return Vec::new();
    }
    let without = run.subjects.iter().filter(|subject| subject.trials.is_empty());
    without.map(|subject| format!("{} completed no trial.", subject.name)).collect()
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
