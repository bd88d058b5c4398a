//! The answer of a comparison of runs, which holds each system against the first run that has it. The terminal, Markdown and the pages all show this one.

use indexmap::IndexMap;
use queuebench_outputs::summary::{ComparedRun, Line, Log, Note, Summary};

use super::{
    answer::{caveats, sentences},
    summary::{logs, note, of_run},
    title::subject_names,
};
use crate::{
    conclusion::{Caveat, Concluded, Outcome, RunChanges, Subject, SubjectChanges, place},
    run::WarningCode,
    text::{and, capitalized, when},
};
pub(crate) use table::ChangeTable;

mod lines;
mod table;

/// They stand for the runs where a name has no room, as in a chart. A history suits more runs.
pub(crate) const LETTERS: [&str; 12] = ["A", "B", "C", "D", "E", "F", "G", "H", "I", "J", "K", "L"];

/// A run under the words that name it in a sentence.
struct Named<'r> {
    run: &'r Concluded,
    /// Like `main`, or `the baseline`.
    label: String,
    /// The same above a column.
    heading: String,
    letter: &'static str,
}

/// A later run against an earlier one, in the systems that the earlier one is the first to have.
struct Pair<'c> {
    baseline: &'c Named<'c>,
    later: &'c Named<'c>,
    changes: RunChanges<'c>,
}

/// The words of a comparison.
pub(crate) struct Comparison {
    pub(crate) summary: Summary,
    /// The summary's tables, with what only a page can show.
    pub(crate) tables: Vec<ChangeTable>,
}

impl Comparison {
    /// Of at most as many runs as there are [`LETTERS`].
    pub(crate) fn of_runs(runs: &[&Concluded]) -> Self {
        Self::from_named_runs(&named(runs, "the new run"))
    }

    /// The run's own summary, in which the comparison leads. The run's own answer moves below its table.
    pub(crate) fn with_baseline(run: &Concluded, baseline: &Concluded) -> Self {
        let Self { summary: compared, tables } = Self::from_named_runs(&named(&[baseline, run], "this run"));
        let own = of_run(run);
        let is_said = |line: &&Line| compared.lines.iter().any(|other| other.result == line.result);
        let own_answer = own.lines.iter().filter(|line| !is_said(line)).map(Line::to_string);
        let findings: Vec<String> = own_answer.chain(compared.findings).collect();
        let summary = Summary {
            title: compared.title,
            lines: compared.lines,
            caveats: compared.caveats,
            runs: compared.runs,
            notes: compared.notes,
            tables: [compared.tables, own.tables].concat(),
            details: [findings.clone(), own.details].concat(),
            findings: [findings, own.findings].concat(),
            ..own
        };
        Self { summary, tables }
    }

    fn from_named_runs(runs: &[Named<'_>]) -> Self {
        let Some((baseline, later)) = runs.split_first() else {
            return Self { summary: Summary::default(), tables: Vec::new() };
        };
        let pairs = pairs(runs);
        let mut tables: Vec<_> = pairs.iter().map(ChangeTable::from_pair).collect();
        tables.retain(|table| !table.rows.is_empty());
        let (lines, findings) = lines::all(runs, &pairs);
        let (of_runs, notes) = caveats_and_notes(runs);
        let (caveats, further) =
            caveats::split([differences(&pairs), of_runs, Vec::from_iter(not_decided(&pairs))].concat());
        let summary = Summary {
            title: if pairs.iter().all(|pair| pair.baseline.letter == baseline.letter) {
                title(baseline, later)
            } else {
                format!("{} runs compared", runs.len())
            },
            lines,
            caveats,
            logs: later.iter().flat_map(logs_of).collect(),
            runs: runs.iter().map(legend).collect(),
            tables: tables.iter().map(|table| (None, table.plain())).collect(),
            details: findings.clone(),
            findings,
            gates: later.iter().flat_map(|one| gates(one, later.len() > 1)).collect(),
            notes: further.into_iter().chain(notes).collect(),
            command: runs.iter().map(|one| one.run.command.as_str()).collect::<Vec<_>>().join("\n"),
            ..Summary::default()
        };
        Self { summary, tables }
    }
}

/// Holds each later run against the earlier ones that are the first to have one of its systems.
fn pairs<'c>(runs: &'c [Named<'c>]) -> Vec<Pair<'c>> {
    let concluded = Vec::from_iter(runs.iter().map(|one| one.run));
    let mut all = Vec::new();
    for (index, later) in runs.iter().enumerate().skip(1) {
        let returns_later = |subject: &Subject| {
            runs[index + 1..].iter().any(|next| next.run.subject(&subject.name).is_some())
        };
        for (earlier_index, baseline) in runs[..index].iter().enumerate() {
            let mut changes = RunChanges::between(baseline.run, later.run);
            // The first run also stands for the systems that no other run has.
            let belongs_here =
                |subject: &Subject| match later.run.first_counterpart(subject, &concluded[..index]) {
                    Some((first, _)) => first == earlier_index,
                    None => earlier_index == 0 && !returns_later(subject),
                };
            let has_own = later.run.subjects.iter().any(belongs_here);
            let is_first_of_all = earlier_index == 0;
            changes.subjects.retain(|subject| subject.sides[1].map_or(is_first_of_all, belongs_here));
            if has_own || is_first_of_all && later.run.subjects.is_empty() {
                all.push(Pair { baseline, later, changes });
            }
        }
    }
    all
}

/// `second` stands for the later of two runs if it has no name. If two runs would read alike, all get their letters.
fn named<'r>(runs: &[&'r Concluded], second: &str) -> Vec<Named<'r>> {
    let mut all = Vec::new();
    for (run, letter) in runs.iter().copied().zip(LETTERS) {
        let unnamed = match runs.len() {
            _ if all.is_empty() => "the baseline".to_owned(),
            2 => second.to_owned(),
            _ => format!("run {letter}"),
        };
        let heading = run.name.clone().unwrap_or_else(|| unnamed.trim_start_matches("the ").to_owned());
        all.push(Named { run, label: run.name.clone().unwrap_or(unnamed), heading, letter });
    }
    let is_repeated = |(index, one): (usize, &Named<'_>)| {
        all[..index].iter().any(|other| other.label == one.label || other.heading == one.heading)
    };
    if all.iter().enumerate().any(is_repeated) {
        for (one, letter) in all.iter_mut().zip(LETTERS) {
            if one.label == format!("run {letter}") {
                continue;
            }
            one.label = format!("{} ({letter})", one.label);
            one.heading = format!("{} ({letter})", one.heading);
        }
    }
    all
}

/// Like `pr-12 against main`. A single run without a name goes by its subjects.
fn title(baseline: &Named<'_>, later: &[Named<'_>]) -> String {
    let who = match later {
        [] => return baseline.heading.clone(),
        [one] if one.run.name.is_none() => subject_names(one.run).unwrap_or_else(|| capitalized(&one.label)),
        [first, ..] => {
            let all = and(&Vec::from_iter(later.iter().map(|one| one.label.as_str())));
            if first.run.name.is_none() { capitalized(&all) } else { all }
        }
    };
    format!("{who} against {}", baseline.label)
}

fn legend(one: &Named<'_>) -> ComparedRun {
    ComparedRun {
        letter: one.letter,
        name: one.heading.clone(),
        id: one.run.id.clone(),
        when: when(&one.run.started_at),
        command: one.run.command.clone(),
    }
}

fn gates(one: &Named<'_>, names_run: bool) -> Vec<String> {
    let run = if names_run { format!("In {}: ", one.label) } else { String::new() };
    one.run.gates().iter().map(|result| format!("{run}{result}")).collect()
}

fn logs_of(one: &Named<'_>) -> Vec<Log> {
    let labelled = |Log { title, lines }| Log { title: format!("In {}: {title}", one.label), lines };
    logs([one.run]).into_iter().map(labelled).collect()
}

/// What else than the subjects may explain a change.
fn differences(pairs: &[Pair<'_>]) -> Vec<Caveat> {
    let mut all = Vec::new();
    for Pair { baseline, later: one, changes: found } in pairs {
        if !found.differences.is_empty() {
            let text = format!(
                "The baseline differs, and that alone may explain a change: {}.",
                found.differences.join("; ")
            );
            all.push(Caveat::new(
                &format!("Not measured alike in {} and {}", baseline.label, one.label),
                text,
            ));
        }
        if let Some(text) = &found.other_pacing {
            let title = format!("{} in {}", WarningCode::PacedOtherwise.title(), one.label);
            all.push(Caveat::new(&title, text.clone()));
        }
        if !found.gates_of_other_baseline.is_empty() {
            let gates = Vec::from_iter(found.gates_of_other_baseline.iter().map(|gate| format!("`{gate}`")));
            let verb = if gates.len() == 1 { "was" } else { "were" };
            let text = format!(
                "In {}, {} {verb} judged against another run than {}. To judge a gate again, run `report --baseline` and give it with `--gate`.",
                one.label,
                and(&gates),
                baseline.label
            );
            all.push(Caveat::new("Another baseline", text));
        }
    }
    all
}

fn not_decided(pairs: &[Pair<'_>]) -> Option<Caveat> {
    let mut noisier = Vec::new();
    for Pair { baseline, later: one, changes: found } in pairs {
        let leads = found.subjects.iter().flat_map(SubjectChanges::leads);
        for figure in leads.filter(|figure| figure.outcome == Outcome::NotDecided) {
            noisier.push(figure.noisier_run().map(|index| &[*baseline, *one][index].label));
        }
    }
    noisier.dedup();
    let which = match noisier[..] {
        [] => return None,
        [Some(label)] => format!(" Those of {label} vary most."),
        _ => String::new(),
    };
    let text = format!(
        "The trials vary too much to prove a change or to rule it out.{which} Use a quieter machine, or more `--trials`."
    );
    Some(Caveat::new(WarningCode::NotDecided.title(), text))
}

/// Those of every run, with the baseline's last. What several runs share is said once.
fn caveats_and_notes(runs: &[Named<'_>]) -> (Vec<Caveat>, Vec<Note>) {
    let mut caveats = IndexMap::<(String, String), Vec<&str>>::new();
    let mut notes = IndexMap::<String, (Note, Vec<&str>)>::new();
    for one in runs.iter().skip(1).chain(runs.first()) {
        // Whether a run decided among its own subjects does not matter here.
        let placed = place(one.run, false);
        for Caveat { title, text } in caveats::all(one.run, placed.caveats) {
            caveats.entry((title, text)).or_default().push(&one.label);
        }
        for note in placed.notes.into_iter().map(|warning| note(one.run, warning)) {
            notes.entry(note.text.clone()).or_insert((note, Vec::new())).1.push(&one.label);
        }
    }
    let which = |mut labels: Vec<&str>| {
        labels.dedup();
        match labels.len() {
            2 if runs.len() == 2 => "both runs".to_owned(),
            3.. if labels.len() == runs.len() => "all runs".to_owned(),
            _ => and(&labels),
        }
    };
    let caveats = caveats
        .into_iter()
        .map(|((title, text), labels)| Caveat::new(&format!("{title} in {}", which(labels)), text));
    let notes = notes
        .into_values()
        .map(|(note, labels)| Note { text: format!("{} (in {})", note.text, which(labels)), ..note });
    (caveats.collect(), notes.collect())
}

/// What a run's own answer has above its reply: what went wrong, and the lines of its gates.
fn own_lines(run: &Concluded) -> (Vec<Line>, Vec<Line>) {
    sentences(run).first.into_iter().partition(|line| !line.question.starts_with("Gate "))
}

#[cfg(test)]
mod tests;
