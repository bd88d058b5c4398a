//! The tables of the page, from the answer to every trial.

use serde::Serialize;

use crate::{
    conclusion::{
        Concluded,
        groups::groups,
        objective::{Judgement, Objective},
    },
    facts::{
        Counted,
        promise::{provisioner, survives},
    },
    outputs::render::palette::Palette,
    record::{Provisioner, Run, Subject},
    statistics::{
        Metric, consumers_fell_behind, is_limited,
        leading::{is_leading, ranking_metrics},
        load::{load_of, phases_of, rate_varies},
        measured_phases,
        scale::{Figure, column_scale},
        unsent_share,
    },
    text::capitalized,
    words::{
        columns::{CapacityCell, ProgramColumn, summary_columns},
        hold,
        key_settings::key_settings,
        summary_table::{State, delivery},
        variants::label,
    },
};

mod consumers;
mod faults;
mod gates;
mod ledger;
mod pairs;
mod settings;
mod trials;

pub(super) use consumers::consumers;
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
    groups: Vec<AnswerGroup>,
}

/// The subjects of one promise.
#[derive(Debug, Serialize)]
struct AnswerGroup {
    label: String,
    survives: &'static str,
    rows: Vec<AnswerRow>,
}

#[derive(Debug, Serialize)]
struct Column {
    title: String,
    unit: String,
    /// Title and unit in short form, for phones.
    brief: String,
    /// Whether the answer ranks by it.
    leads: bool,
}

#[derive(Debug, Serialize)]
struct AnswerRow {
    subject: Name,
    cells: Vec<Cell>,
    /// What sets it apart from other subjects of its backend.
    label: Option<String>,
    settings: String,
    changed_defaults: Vec<String>,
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

pub(super) fn answer(run: &Concluded<'_>, palette: &Palette) -> AnswerTable {
    let columns = summary_columns(run);
    let row = |&(index, subject): &(usize, &Subject)| {
        let cells = columns.iter().flat_map(|(metric, phase)| {
            let cell = Cell {
                figure: subject
                    .figure(phase, *metric)
                    .map(|interval| column_scale(run, phase, *metric).figure(&interval)),
                href: row_id(run, index, phase),
                flag: flag(run, subject, phase, *metric),
            };
            let held = hold::has_column(run, phase, *metric).then(|| {
                let (value, drift) = hold::cell(run, subject, phase, *metric).unzip();
                Cell {
                    figure: value.map(|value| Figure { value, interval: None }),
                    href: "drift".to_owned(),
                    flag: drift.flatten(),
                }
            });
            std::iter::once(cell).chain(held)
        });
        let cells = cells.chain(ProgramColumn::of(run).iter().map(|column| Cell {
            figure: column.cell(subject).map(|value| Figure { value, interval: None }),
            href: row_id(run, index, &measured_phases(run).into_iter().next().unwrap_or_default()),
            flag: None,
        }));
        AnswerRow {
            subject: name(subject, palette),
            cells: capacity_cell(run, index).into_iter().chain(cells).collect(),
            label: label(run, subject),
            settings: key_settings(run, subject),
            changed_defaults: subject.setup().changed_defaults,
            verdict: delivery(run, subject),
            promise: promise(run, subject),
        }
    };
    let capacity = run.capacity.iter().map(|search| Column {
        title: "Highest rate".to_owned(),
        unit: format!(
            "{} with {}",
            crate::facts::counted::rate_unit(run),
            crate::words::answer::slo_words(search)
        ),
        brief: format!("highest {}/s", Counted::of(run).many()),
        leads: true,
    });
    let groups = groups(run).into_iter().map(|group| AnswerGroup {
        label: capitalized(&group.label),
        survives: survives(group.subjects[0].1.durability),
        rows: group.subjects.iter().map(row).collect(),
    });
    AnswerTable {
        columns: capacity
            .chain(columns.iter().flat_map(|(metric, phase)| {
                std::iter::once(column(run, *metric, phase)).chain(held_column(run, *metric, phase))
            }))
            .chain(ProgramColumn::of(run).iter().map(|column| Column {
                title: capitalized(column.title),
                unit: column.detail.to_owned(),
                brief: column.heading(),
                leads: false,
            }))
            .collect(),
        groups: groups.collect(),
    }
}

/// The table of an objective, with what the page adds to each row.
pub(super) fn objective(run: &Concluded<'_>, objective: &Objective, palette: &Palette) -> minijinja::Value {
    let row = |(subject, judgement): (&Subject, &Judgement)| {
        minijinja::context! {
            subject => name(subject, palette),
            label => label(run, subject),
            settings => key_settings(run, subject),
            changed_defaults => subject.setup().changed_defaults,
            verdict => judgement.verdict,
        }
    };
    minijinja::context! {
        table => objective.table(run),
        rows => run.judgements().into_iter().map(row).collect::<Vec<_>>(),
        explanations => objective.explanations(run),
    }
}

fn capacity_cell(run: &Concluded<'_>, index: usize) -> Option<Cell> {
    let CapacityCell { value, interval, flag, .. } = CapacityCell::of(run, &run.subjects[index])?;
    Some(Cell {
        figure: Some(Figure { value, interval }),
        href: row_id(run, index, &measured_phases(run).into_iter().next().unwrap_or_default()),
        flag,
    })
}

fn column(run: &Run, metric: Metric, phase: &str) -> Column {
    let (counted, word, load) =
        (Counted::of(run), column_scale(run, phase, metric).word, short_load(run, phase));
    let unit = match metric {
        Metric::Throughput | Metric::Received => format!("per s, {}", load.trim_start_matches("with ")),
        Metric::CpuPerMessage => format!("{word}/{}, whole trial", counted.one()),
        Metric::PhaseCpuPerMessage => format!("{word}/{} {load}", counted.one()),
        Metric::RssPeak => format!("{word} at peak"),
        _ => format!("{word} {load}"),
    };
    let (events, usual) = ranking_metrics(run);
    let leads = run.capacity.is_none() && events.iter().chain(&usual).any(|(ranked, _)| *ranked == metric);
    Column {
        title: capitalized(counted.heading(metric)),
        unit,
        brief: counted.short_heading(metric, word),
        leads,
    }
}

fn held_column(run: &Run, metric: Metric, phase: &str) -> Option<Column> {
    let held = hold::held(run).filter(|_| hold::has_column(run, phase, metric))?;
    let (beside, word) = (column(run, metric, phase), column_scale(run, phase, metric).word);
    Some(Column {
        unit: format!("{}, {held}", word.replace("/s", "per s")),
        brief: format!("{}, {held}", beside.brief),
        ..beside
    })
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

/// A warning label for a figure. Of the figures of one phase, only the leading ones carry it.
fn flag(run: &Run, subject: &Subject, phase: &str, metric: Metric) -> Option<&'static str> {
    if metric == Metric::RssPeak {
        subject.memory_note()
    } else if !is_leading(run, phase, metric) {
        None
    } else if unsent_share(subject, phase).is_some() {
        Some("△ not all were sent")
    } else if consumers_fell_behind(run, subject, phase) {
        Some("△ backlog grew")
    } else if is_limited(subject, phase) {
        Some("△ harness was the limit")
    } else if subject.fell_behind(phase) {
        Some("△ fell behind the plan")
    } else {
        None
    }
}

fn promise(run: &Concluded<'_>, subject: &Subject) -> String {
    run.about(subject).promise.as_ref().map_or_else(String::new, |promise| {
        if promise.ordered_per_key && run.consumers_compete() {
            format!("{}, in order for each consumer", promise.delivery)
        } else if promise.ordered_per_key {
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
