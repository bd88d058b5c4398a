//! Gathers all that the terminal, Markdown and the top of the page say about a run.

use std::collections::HashSet;

use queuebench_model::Metric;
use queuebench_outputs::summary::{Log, Note, Summary, SummaryTable, Weight};

use super::{
    answer::{caveats, sentences, settings},
    hold,
    key_settings::many_changed_defaults,
    summary_table,
    title::{description_with_promise, title},
};
use crate::{
    conclusion::{Concluded, FindingKind, LogQuote, Subject, is_routine, place},
    run::{Warning, WarningCode},
    text::{count, plural, without_log},
};

pub(crate) fn of_run(run: &Concluded) -> Summary {
    let said = sentences(run);
    let lines = said.lines();
    let placed = place(run, lines.iter().any(|line| line.is_open));
    let (caveats, mut notes) = caveats::split(caveats::all(run, placed.caveats));
    notes.extend(placed.notes.into_iter().map(|warning| note(run, warning)));
    // Subjects that share a server have the same warning about it.
    let mut texts = HashSet::new();
    notes.retain(|note| texts.insert(note.text.clone()));
    Summary {
        title: title(run),
        lines,
        legend: super::legend::for_run(run),
        caveats,
        logs: logs([run]),
        runs: Vec::new(),
        is_partial: run.partial,
        meta: Some(format!(
            "{} · {} cores · seed {} · {}",
            run.profile.name, run.environment.cores, run.seed, run.started_at
        )),
        tables: super::fault_cost::lead(run, summary_table::for_run(run)),
        by_size: super::sizes::for_summary(run),
        burst_note: hold::burst_note(run),
        subjects: run
            .groups()
            .into_iter()
            .flat_map(|group| group.subjects)
            .filter_map(|subject| Some((subject.name.clone(), description_with_promise(run, subject)?)))
            .collect(),
        findings: said.findings.clone(),
        changes: said.changes.clone(),
        settings: settings(run, many_changed_defaults),
        details: said.details(run),
        gates: run.gates().iter().map(ToString::to_string).collect(),
        notes,
        skipped: run
            .skipped
            .iter()
            .map(|skipped| (skipped.subject.clone(), without_log(&skipped.reason).0))
            .collect(),
        command: run.command.clone(),
    }
}

pub(super) fn note(run: &Concluded, warning: &Warning) -> Note {
    let weight = if is_routine(run, warning) { Weight::Usual } else { Weight::Grave };
    Note {
        title: warning.title(),
        code: Some(warning.spelling.clone()),
        text: note_text(run, warning),
        weight,
    }
}

/// The text of a warning, without the counts that the first lines have.
pub(super) fn note_text(run: &Concluded, warning: &Warning) -> String {
    let subject = warning.subject.as_deref().and_then(|name| run.subject(name));
    let shortened = match warning.code {
        Some(WarningCode::ErrorsSeen) => subject.and_then(|subject| unanswered(run, subject)),
        Some(WarningCode::DeliveryViolated) => subject.and_then(|subject| breach(run, subject, warning)),
        _ => None,
    };
    shortened.unwrap_or_else(|| warning.words())
}

fn unanswered(run: &Concluded, subject: &Subject) -> Option<String> {
    let name = &subject.name;
    let things = run.counted.many();
    match run.about(subject).counts.unknown {
        0 => run
            .finding(subject, FindingKind::Rejections)
            .map(|_| format!("The {things} that {name} rejected have no response time.")),
        unknown => Some(format!(
            "{name} left {} {} without a clear answer, and so without a response time.",
            count(unknown),
            if unknown == 1 { run.counted.one() } else { things }
        )),
    }
}

fn breach(run: &Concluded, subject: &Subject, warning: &Warning) -> Option<String> {
    let breach = run.breach(warning)?;
    let further = match &breach.further_violations[..] {
        [] => String::new(),
        all => format!(", also in this way: {}", all.join("; ")),
    };
    Some(format!(
        "{} broke its {} in {} of {}{further}.",
        subject.name,
        run.counted.promise(),
        breach.trials,
        plural(subject.trials.len(), "trial")
    ))
}

/// The first quote of each log: of findings, of failed trials, and of servers that did not start.
pub(super) fn logs<'r>(runs: impl IntoIterator<Item = &'r Concluded>) -> Vec<Log> {
    let mut all = Vec::new();
    for run in runs {
        all.extend(run.conclusion().findings.iter().filter_map(|finding| finding.log.clone()));
        for warning in run.warnings.iter().filter(|warning| !warning.is(WarningCode::Skipped)) {
            all.extend(LogQuote::from_lines(
                format!("{}, and its log ends with", warning.title()),
                &warning.log(),
            ));
        }
        for skipped in &run.skipped {
            all.extend(LogQuote::from_lines(
                format!("The log of {} ends with", skipped.subject),
                &without_log(&skipped.reason).1,
            ));
        }
    }
    let mut titles = HashSet::new();
    all.retain(|log| titles.insert(log.title.clone()));
    all.into_iter().map(|LogQuote { title, lines }| Log { title, lines }).collect()
}

/// The run's table for a terminal, the fullest first. Memory goes first, then CPU. After a hold and for a
/// pipeline, memory stays.
pub(crate) fn narrowing_tables(run: &Concluded) -> Vec<SummaryTable> {
    let columns: &[fn(Metric) -> bool] = if hold::held(run).is_some() || run.compared == "pipeline" {
        &[|_| true, |metric| metric == Metric::RssPeak || !metric.is_cost()]
    } else {
        &[|_| true, |metric| metric != Metric::RssPeak, |metric| !metric.is_cost()]
    };
    columns.iter().map(|is_shown| summary_table::with(run, is_shown)).collect()
}
