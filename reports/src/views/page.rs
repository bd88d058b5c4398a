//! The page of a single run.

use indexmap::IndexMap;
use queuebench_outputs::{
    chart::CaptionedTable,
    render::standalone,
    summary::{Note, Summary},
};
use serde::Serialize;
use serde_json::Value;

use super::again::Again;
use super::change_table::{ColouredTable, OnPage, coloured, compared_metrics};
use super::{sections, stages, tables};
use crate::{
    conclusion::{Concluded, FindingKind},
    histograms::Histograms,
    run::{Counted, PlannedPhase, Proof, WarningCode},
    text::{count, distinct, plural, rate, span, unquoted, when},
    views::{chart::Section, palette::Palette},
    words::{
        answer::{describe_fault, none_lost, service_notes},
        columns::work_words,
        load::{message_size, only_operation, range_of_sizes},
        run_comparison::{Comparison, LETTERS},
        sizes, summary,
    },
};

/// The page.
#[derive(Debug, Serialize)]
pub(crate) struct Page {
    title: String,
    /// The size of the messages, and who sends and gets them.
    workload: Vec<String>,
    summary: Summary,
    /// The load, in one line.
    load: String,
    service_notes: Vec<String>,
    meta: Vec<String>,
    /// Against the baseline, if the run is shown with one.
    change_tables: Vec<ColouredTable>,
    /// What the run was asked.
    first: Option<Section>,
    /// The search for headroom and the hold.
    stages: Vec<minijinja::Value>,
    objective: Option<minijinja::Value>,
    answer_table: tables::AnswerTable,
    consumers_compete: bool,
    interval_note: String,
    notes: Vec<Notes>,
    sections: Vec<Section>,
    gates: Vec<tables::GateRow>,
    pairs: tables::Pairs,
    ledger: tables::Ledger,
    /// Whether the load consists of operations rather than messages.
    operations: bool,
    /// Whether the table of the objective has costs.
    has_costs: bool,
    /// What the ledger's table shows.
    counts: &'static str,
    backlog: Option<CaptionedTable>,
    consumers: Vec<CaptionedTable>,
    parts: Option<CaptionedTable>,
    sizes: Vec<CaptionedTable>,
    faults: Option<CaptionedTable>,
    settings: Vec<tables::Settings>,
    environment: Vec<(String, String)>,
    harness_overhead: Vec<(String, String)>,
    trials: Vec<tables::Trials>,
    /// Empty without a baseline.
    baseline_trials: Vec<tables::Trials>,
    again: Again,
    /// Whether the run is a point of a sweep, whose page is two folders up.
    is_point: bool,
    profile: String,
    record: String,
    /// Each subject's palette index, for the script.
    places: String,
}

/// What a run's folder has beside its record.
#[derive(Default)]
pub(crate) struct Surroundings {
    /// The records of the stages after the rounds, each with the name of its folder.
    pub(crate) stages: Vec<(&'static str, Concluded)>,
    pub(crate) profile_text: Option<String>,
    pub(crate) is_point: bool,
}

/// The notes of one title.
#[derive(Debug, Serialize)]
pub(super) struct Notes {
    title: String,
    /// One for each subject or phase that it is about.
    texts: Vec<String>,
}

impl Page {
    /// `record` is the run's, ready for a script element.
    pub(crate) fn from_run(
        run: &Concluded,
        histograms: &Histograms,
        record: String,
        Surroundings { stages, profile_text, is_point }: &Surroundings,
        baseline: Option<&Concluded>,
    ) -> Self {
        let palette = Palette::for_runs([run]);
        let Comparison { mut summary, tables: change_tables } = match baseline {
            Some(baseline) => Comparison::with_baseline(run, baseline),
            None => Comparison { summary: summary::of_run(run), tables: Vec::new() },
        };
        let sections::Charts { first, sections } = sections::all(run, histograms, &palette);
        // The page has these sentences beside their tables and charts.
        let mut placed: Vec<String> = summary.changes.iter().map(ToString::to_string).collect();
        placed.extend(run.objective().into_iter().flat_map(|objective| objective.explanations(run)));
        placed.extend(first.iter().chain(&sections).flat_map(|section| section.findings.clone()));
        summary.details.retain(|sentence| !placed.contains(sentence));
        let places: Vec<_> =
            run.subjects.iter().map(|subject| palette.place(&subject.name).to_string()).collect();
        let compared = compared_metrics(&change_tables);
        let mut on_page = vec![OnPage { letter: LETTERS[1], run, prefix: String::new() }];
        on_page.extend(baseline.map(|run| OnPage {
            letter: LETTERS[0],
            run,
            prefix: "baseline-".to_owned(),
        }));
        Self {
            title: format!("{} · {} · queuebench", summary.title, run.profile.name),
            workload: workload(run),
            load: load(run),
            service_notes: service_notes(run),
            meta: meta(run),
            change_tables: coloured(change_tables, &on_page, &palette),
            first,
            stages: stages.iter().map(|(id, stage)| stages::follow_up(id, stage, &palette)).collect(),
            objective: run.objective().map(|objective| tables::objective(run, objective, &palette)),
            answer_table: tables::answer(run, &palette),
            consumers_compete: run.profile.consumers_compete,
            interval_note: interval_note(run),
            notes: notes(&summary.notes),
            summary,
            sections,
            gates: tables::gates(run),
            pairs: tables::pairs(run, &palette),
            ledger: tables::ledger(run, &palette),
            operations: run.counted == Counted::Operations,
            has_costs: run.kind.sees_its_work,
            counts: run.kind.terms.counts,
            faults: tables::faults(run),
            backlog: tables::backlog(run),
            consumers: tables::consumers(run),
            parts: tables::parts(run),
            sizes: sizes::for_page(run),
            settings: tables::settings(run, &palette),
            environment: tables::environment(run),
            harness_overhead: tables::harness_overhead(run),
            trials: tables::trials(run, &palette, &compared),
            baseline_trials: baseline.map(|run| tables::trials(run, &palette, &compared)).unwrap_or_default(),
            again: Again::from_profile(run, profile_text.as_deref()),
            is_point: *is_point,
            profile: format!("{:#}", run.profile.as_written),
            record,
            places: places.join(","),
        }
    }

    /// The charts of the run itself as SVG files: name and content.
    pub(crate) fn chart_files(&self) -> Vec<(String, String)> {
        let sections = self.first.iter().chain(&self.sections);
        sections.flat_map(|section| &section.charts).flat_map(standalone).collect()
    }
}

pub(super) fn notes(notes: &[Note]) -> Vec<Notes> {
    let mut by_title = IndexMap::<_, Vec<String>>::new();
    for note in notes {
        by_title.entry(note.title.clone()).or_default().push(note.text.clone());
    }
    by_title.into_iter().map(|(title, texts)| Notes { title, texts }).collect()
}

/// Describes payload, keys, consumers, work, rates and faults from the profile; empty for a record without a profile.
pub(super) fn load(run: &Concluded) -> String {
    let workload = &run.profile.as_written["workload"];
    // Show scalars as they are, and tables by their size, count and kind.
    let word = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Object(table) => {
            let parts = ["size", "count", "kind"].iter().filter_map(|key| table.get(*key));
            let parts: Vec<String> = range_of_sizes(value).into_iter().chain(parts.map(unquoted)).collect();
            Some(parts.join(" ")).filter(|text| !text.is_empty())
        }
        _ => None,
    };
    let mut facts = Vec::new();
    for key in ["payload", "keys"] {
        facts.extend(
            word(&workload[key]).map(|word| format!("{} {key}", if word == "none" { "no" } else { &word })),
        );
    }
    facts.extend(clients(run));
    facts.extend(of_workload(run, "partitions").map(|partitions| plural(partitions, "partition")));
    let work = &run.profile.work;
    facts.extend((work.concurrency > 1).then(|| format!("{} workers per consumer", work.concurrency)));
    facts.extend(work_words(run));
    if run.kind.acts_on_messages {
        facts = Vec::from_iter(users_messages(run));
    }
    if run.counted == Counted::Operations {
        facts = Vec::from_iter(only_operation(run).map(|name| format!("operation {name}")));
    }
    // A search runs neither the phases nor the events of its profile.
    if run.capacity.is_some() {
        return facts.join(" · ");
    }
    for PlannedPhase { name, as_written: phase, .. } in
        run.profile.phases.iter().filter(|phase| phase.is_measured)
    {
        let load = match (&phase["rate"], &phase["in_flight"]) {
            // A record has 18.98/s as 68328/h.
            (Value::String(_), _) if let Some(per_s @ 1.0..) = run.asked_per_s(name) => {
                format!("{}/s", rate(per_s))
            }
            (Value::String(written), _) => written.clone(),
            (Value::Object(rate), _) if rate.contains_key("from") => {
                let end = |key: &str| rate.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
                format!("{} to {}", end("from"), end("to"))
            }
            (Value::Null, Value::Number(in_flight)) => format!("{in_flight} in flight"),
            _ => "a changing rate".to_owned(),
        };
        facts.push(format!("{name} {load}"));
    }
    facts.extend(
        work.events
            .iter()
            .filter_map(|event| Some(format!("{} at {}", event.label(), span(event.period_s()?.0)))),
    );
    let faults =
        run.subjects.iter().flat_map(|subject| subject.faults().map(|fault| describe_fault(subject, fault)));
    let faults: Vec<String> = faults.collect();
    facts.extend((!faults.is_empty()).then(|| format!("faults: {}", distinct(&faults).join(", "))));
    facts.join(" · ")
}

fn of_workload(run: &Concluded, key: &str) -> Option<usize> {
    usize::try_from(run.profile.as_written["workload"][key].as_u64()?).ok()
}

/// Like `1,000 topics, each with 1 producer` and `2 groups of 4 consumers`.
fn clients(run: &Concluded) -> Vec<String> {
    let number = |key| of_workload(run, key);
    let many = |number: usize, one: &str| {
        if number == 1 { plural(1, one) } else { format!("{} {one}s", count(number as u64)) }
    };
    let producers = number("producers").map(|producers| match number("topics") {
        Some(topics @ 2..) => format!("{}, each with {}", many(topics, "topic"), many(producers, "producer")),
        _ => many(producers, "producer"),
    });
    let consumers = number("consumers").map(|consumers| match number("groups") {
        Some(0) => "no consumers".to_owned(),
        Some(groups @ 2..) => format!("{groups} groups of {}", many(consumers, "consumer")),
        _ => many(consumers, "consumer"),
    });
    producers.into_iter().chain(consumers).collect()
}

fn users_messages(run: &Concluded) -> Option<String> {
    let path = std::path::Path::new(run.profile.as_written["workload"]["message"]["path"].as_str()?);
    Some(format!("messages of {}", path.file_name()?.display()))
}

fn workload(run: &Concluded) -> Vec<String> {
    let mut facts = vec![format!("profile {}", run.profile.name)];
    if run.kind.acts_on_messages {
        facts.extend(users_messages(run));
    } else if run.counted == Counted::Messages {
        facts.extend(message_size(run).map(|size| format!("{size} messages")));
        facts.extend(Some(clients(run).join(", ")).filter(|text| !text.is_empty()));
    }
    facts
}

/// The fewest and the most trials of the subjects that have any, and both in words: `3`, or `3 to 6`.
fn trial_counts(run: &Concluded) -> (usize, usize, String) {
    let counts = run.subjects.iter().map(|subject| subject.trials.len()).filter(|count| *count > 0);
    let (fewest, most) = (counts.clone().min().unwrap_or(0), counts.max().unwrap_or(0));
    (fewest, most, if fewest == most { most.to_string() } else { format!("{fewest} to {most}") })
}

fn meta(run: &Concluded) -> Vec<String> {
    let trials = match trial_counts(run) {
        (_, most @ 0..2, _) => plural(most, "trial"),
        (.., trials) => format!("{trials} interleaved trials"),
    };
    let cores = plural(run.environment.cores as usize, "core");
    let is_shared = run.warnings.iter().any(|warning| warning.is(WarningCode::CoresShared));
    let machine = match tables::memory(run) {
        _ if is_shared => format!("load and servers share {cores}"),
        Some(memory) => format!("{cores}, {memory}"),
        None => cores,
    };
    let mut meta = vec![trials, machine, when(&run.started_at)];
    meta.extend(duration(run));
    // Otherwise the answer ends with it.
    if none_lost(run).is_none() {
        meta.push(delivery_in_words(run));
    }
    meta
}

fn delivery_in_words(run: &Concluded) -> String {
    let conclusion = run.conclusion();
    let counted = run.counted;
    let is_broken = conclusion.has(FindingKind::PromiseBroken);
    if run.trials().next().is_none() {
        return "nothing was measured".to_owned();
    }
    let terms = run.kind.terms;
    let has_lost = conclusion.subjects.iter().any(|subject| subject.counts.lost > 0);
    if run.kind.proof == Proof::Calls {
        let words = if conclusion.has(FindingKind::CallsFailed) {
            "calls failed"
        } else if conclusion.subjects.iter().any(|subject| subject.failed_in_overload() > 0) {
            "calls failed only in overload"
        } else {
            terms.nothing_lost
        };
        return words.to_owned();
    }
    if let Some(some_lost) = terms.some_lost
        && !conclusion.has(FindingKind::NotVerified)
    {
        return if has_lost { some_lost } else { terms.nothing_lost }.to_owned();
    }
    if conclusion.has(FindingKind::NotVerified) && !is_broken {
        let checked = if counted == Counted::Messages { "delivery" } else { "consistency" };
        return format!("{checked} is not verified");
    }
    let outcome = if conclusion.has(FindingKind::Undelivered) { "not received" } else { "lost" };
    if has_lost {
        // The answer below it has the counts.
        format!("acknowledged {} were {outcome}", counted.many())
    } else if is_broken {
        "a guarantee was broken".to_owned()
    } else if conclusion.has(FindingKind::AllowedWitnessLoss) {
        "messages were lost that waited unread in a separate control queue".to_owned()
    } else {
        terms.nothing_lost.to_owned()
    }
}

fn duration(run: &Concluded) -> Option<String> {
    let start: jiff::Timestamp = run.started_at.parse().ok()?;
    let end: jiff::Timestamp = run.finished_at.as_ref()?.parse().ok()?;
    let seconds = end.duration_since(start).as_secs();
    Some(match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    })
}

fn interval_note(run: &Concluded) -> String {
    if run.curves().is_some() {
        return "Figures are medians, with the range of their trials below.".to_owned();
    }
    let mut note = match trial_counts(run) {
        (_, 0..3, _) => "Medians over trials, without intervals: those need three trials.".to_owned(),
        (_, 3..6, trials) => format!(
            "Medians over {trials} trials; below each is their range, as they are too few for a tighter \
             confidence interval."
        ),
        (0..6, _, trials) => format!(
            "Medians over {trials} trials; below each is its 95 % bootstrap confidence interval, or with fewer than six trials \
             the range from lowest to highest."
        ),
        (.., trials) => {
            format!("Medians over {trials} trials; below each is its 95 % bootstrap confidence interval.")
        }
    };
    note += &match run.counted {
        Counted::Messages => {
            let end = run.kind.terms.latency_ends.unwrap_or(if work_words(run).is_empty() {
                "a consumer has it, and publish latency (the response time) until it is acknowledged"
            } else {
                "it is done, with work and retries, and publish latency (the response time) until it is acknowledged"
            });
            format!(" End to end runs from the moment a message was due until {end}.")
        }
        Counted::Operations => {
            " Response time runs from the moment an operation was due to its response.".to_owned()
        }
    };
    if run.profile.consumer_groups > 1 {
        note += &format!(" Delivered is the sum over {} consumer groups.", run.profile.consumer_groups);
    }
    if run.subjects.iter().any(|subject| subject.is_embedded()) {
        note.push_str(" CPU and memory of an embedded system include queuebench.");
    }
    note
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_with_different_numbers_of_trials_are_described_as_such() {
        let (mut run, _) = crate::sample::run();
        assert_eq!(meta(&Concluded::of_record(&run))[0], "3 interleaved trials");
        run.subjects[1].trials.extend_from_within(..);
        assert_eq!(meta(&Concluded::of_record(&run))[0], "3 to 6 interleaved trials");
        let note = interval_note(&Concluded::of_record(&run));
        assert!(note.starts_with("Medians over 3 to 6 trials") && note.contains("bootstrap"), "{note}");
    }
}
