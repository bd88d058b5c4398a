//! The tables of the page, from the answer to every trial.

use serde::Serialize;

use crate::{
    columns::summary_columns,
    figures::count,
    load::{load_of, phases_of, rate_varies},
    palette::Palette,
    record::{Provisioner, Run, Subject},
    scale::{Figure, column_scale},
    statistics::{Metric, is_limited, measured_phases},
    words::{Counted, capitalized, describe_permitted_loss, durability, provisioner},
};

mod faults;
mod gates;
mod ledger;
mod pairs;
mod settings;
mod trials;

pub(super) use faults::faults;
pub(super) use gates::{GateRow, gates};
pub(super) use ledger::{Ledger, backlog, ledger};
pub(super) use pairs::{Pairs, comparison_state, pairs};
pub(super) use settings::{Settings, environment, gib, harness_overhead, settings};
pub(super) use trials::{Trials, trials};

/// The table right below the answer.
#[derive(Debug, Serialize)]
pub(super) struct AnswerTable {
    /// Heading, unit and load of each column of figures.
    columns: Vec<Column>,
    rows: Vec<AnswerRow>,
}

#[derive(Debug, Serialize)]
struct Column {
    title: String,
    unit: String,
    /// Title and unit in short form, for phones.
    brief: String,
}

#[derive(Debug, Serialize)]
struct AnswerRow {
    subject: Name,
    cells: Vec<Cell>,
    durability: &'static str,
    verdict: State,
    promise: String,
}

/// A subject's name with its colour.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Name {
    name: String,
    place: u8,
    how: String,
}

#[derive(Debug, Serialize)]
struct Cell {
    figure: Option<Figure>,
    /// Link to the figure's source in the table of trials.
    href: String,
    flag: Option<&'static str>,
}

/// A status, shown as a symbol and a word.
#[derive(Debug, Serialize)]
pub(super) struct State {
    sign: &'static str,
    word: String,
    class: &'static str,
}

impl State {
    fn good(word: impl Into<String>) -> Self {
        Self { sign: "✓", word: word.into(), class: "good" }
    }

    fn bad(word: impl Into<String>) -> Self {
        Self { sign: "✗", word: word.into(), class: "bad" }
    }

    fn plain(sign: &'static str, word: impl Into<String>) -> Self {
        Self { sign, word: word.into(), class: "plain" }
    }
}

/// The name cell of a subject.
pub(super) fn name(subject: &Subject, palette: &Palette) -> Name {
    Name { name: subject.name.clone(), place: palette.place(&subject.name), how: how(subject) }
}

fn how(subject: &Subject) -> String {
    let provisioner = provisioner(subject.provisioner);
    if subject.version.is_empty() || subject.provisioner == Provisioner::Embedded {
        provisioner.to_owned()
    } else {
        format!("{provisioner} · {}", subject.version)
    }
}

pub(super) fn answer(run: &Run, palette: &Palette) -> AnswerTable {
    let mut answer = measured(run, palette);
    if let Some(search) = &run.capacity {
        let unit = format!("messages/s with {}", crate::answer::slo_words(search));
        let brief = "highest messages/s".to_owned();
        answer.columns.insert(0, Column { title: "Highest rate".to_owned(), unit, brief });
        for (index, (row, subject)) in answer.rows.iter_mut().zip(&run.subjects).enumerate() {
            let found = search.subjects.iter().find(|capacity| capacity.subject == subject.name);
            let highest = found.and_then(|found| found.highest_per_s);
            let value = highest.map_or_else(|| "none".to_owned(), crate::figures::rate);
            let phase = measured_phases(run).into_iter().next().unwrap_or_default();
            row.cells.insert(
                0,
                Cell {
                    figure: Some(Figure { value, interval: found.and_then(crate::words::capacity_interval) }),
                    href: row_id(run, index, &phase),
                    flag: found.and_then(crate::words::capacity_flag),
                },
            );
        }
    }
    answer
}

fn measured(run: &Run, palette: &Palette) -> AnswerTable {
    let counted = Counted::of(run);
    let columns = summary_columns(run);
    let heads = columns
        .iter()
        .map(|(metric, phase)| {
            let word = column_scale(run, phase, *metric).word;
            let (title, unit) = match metric {
                Metric::Throughput => {
                    ("Throughput".to_owned(), format!("{}/s {}", counted.many(), load_of(run, phase)))
                }
                Metric::CpuPerMessage => ("CPU".to_owned(), format!("{word}/{}, whole trial", counted.one())),
                Metric::RssPeak => ("Memory".to_owned(), format!("{word} at peak")),
                metric => (capitalized(metric.title()), format!("{word} {}", short_load(run, phase))),
            };
            Column { title, unit, brief: counted.short_heading(*metric, word) }
        })
        .collect();
    let rows = run
        .subjects
        .iter()
        .enumerate()
        .map(|(index, subject)| AnswerRow {
            subject: name(subject, palette),
            cells: columns
                .iter()
                .map(|(metric, phase)| Cell {
                    figure: subject
                        .figure(phase, *metric)
                        .map(|interval| column_scale(run, phase, *metric).figure(&interval)),
                    href: row_id(run, index, phase),
                    flag: match metric {
                        Metric::CpuPerMessage | Metric::RssPeak => None,
                        _ => load_flag(subject, phase),
                    },
                })
                .collect(),
            durability: durability(subject.durability),
            verdict: verdict(run, subject),
            promise: promise(subject),
        })
        .collect();
    AnswerTable { columns: heads, rows }
}

fn short_load(run: &Run, phase: &str) -> String {
    if run.capacity.is_some() {
        return "at that rate".to_owned();
    }
    let offered = phases_of(run, phase).find_map(|phase| phase.offered_per_s);
    match offered.filter(|_| Counted::of(run) == Counted::Messages && !rate_varies(run, phase)) {
        Some(offered) => format!("at {}", super::axis::rate_tick(offered)),
        None => load_of(run, phase),
    }
}

/// A warning label for the figures of a phase, if they need one.
fn load_flag(subject: &Subject, phase: &str) -> Option<&'static str> {
    if is_limited(subject, phase) {
        Some("△ harness was the limit")
    } else if subject.fell_behind(phase) {
        Some("△ fell behind the plan")
    } else {
        None
    }
}

fn verdict(run: &Run, subject: &Subject) -> State {
    if subject.trials.is_empty() {
        return State::plain("–", "not measured");
    }
    let lost = subject.total(|delivery| delivery.lost);
    if subject.broke_promise() {
        return State::bad(if lost > 0 {
            format!("{} lost", count(lost))
        } else {
            "promise broken".to_owned()
        });
    }
    if run.not_verified(subject).is_some() {
        return State::plain("?", "not verified");
    }
    // The run reports an undecided history as a warning.
    let undecided = run.warnings.iter().any(|warning| {
        warning.code == "consistency-undecided" && warning.subject.as_ref() == Some(&subject.name)
    });
    if undecided {
        return State::plain("?", "undecided");
    }
    if lost > 0 {
        State::plain("△", describe_permitted_loss(subject, lost))
    } else {
        State::good("none lost")
    }
}

fn promise(subject: &Subject) -> String {
    subject.trials.first().map_or_else(String::new, |trial| {
        let promise = &trial.delivery.promise;
        if promise.ordered_per_key {
            format!("{}, in order", promise.delivery)
        } else {
            promise.delivery.clone()
        }
    })
}

fn row_id(run: &Run, subject: usize, phase: &str) -> String {
    let phase = measured_phases(run).iter().position(|name| name == phase).unwrap_or(0);
    format!("data-{subject}-{phase}")
}
