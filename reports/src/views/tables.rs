//! The tables of the page, from the answer to every trial.

use minijinja::{Value, context, value::Serde};
use queuebench_model::{Metric, Unit};
use serde::Serialize;

use crate::{
    conclusion::{Concluded, Objective, ObjectiveResult, Origin, Subject},
    run::provisioner,
    text::{Figure, capitalized},
    views::palette::Palette,
    words::{
        answer::slo_words,
        columns::{
            CapacityCell, Column, CurveCell, CurveColumn, behind_note, heading_in, phase_heading,
            short_heading_in,
        },
        hold,
        key_settings::{decisive_settings, key_settings},
        load::{brief_load, column_scale, failed_note, is_leading, megabytes_served, range_cell, rate_unit},
        marks::other_miss,
        summary_table::{State, delivery},
        title::{description, origin},
    },
};

mod consumers;
mod faults;
mod gates;
mod ledger;
mod pairs;
mod parts;
mod settings;
mod trials;

pub(super) use consumers::consumers;
pub(super) use faults::faults;
pub(super) use gates::{GateRow, gates};
pub(super) use ledger::{Ledger, backlog, ledger};
pub(super) use pairs::{Pairs, comparison_state, pairs};
pub(super) use parts::parts;
pub(super) use settings::{Settings, environment, harness_overhead, memory, settings};
pub(super) use trials::{Trials, target, trials};

/// The table right below the answer.
#[derive(Debug, Serialize)]
pub(super) struct AnswerTable {
    /// Heading, unit and load of each column of figures.
    columns: Vec<Heading>,
    groups: Vec<AnswerGroup>,
}

/// The subjects of one promise.
#[derive(Debug, Serialize)]
struct AnswerGroup {
    label: String,
    survives: &'static str,
    fsync: Option<&'static str>,
    rows: Vec<AnswerRow>,
}

#[derive(Debug, Serialize)]
struct Heading {
    title: String,
    unit: String,
    /// Title and unit in short form, for phones.
    brief: String,
    /// Whether the answer ranks by it.
    leads: bool,
}

#[derive(Debug, Serialize)]
struct AnswerRow {
    setup: Setup,
    cells: Vec<Cell>,
    verdict: State,
}

/// A subject's name in its row, and its fold below the table.
#[derive(Debug, Serialize)]
struct Setup {
    subject: Name,
    /// The few words that decide its result.
    decisive: String,
    description: String,
    settings: String,
    changed_defaults: Vec<String>,
    /// Its delivery promise.
    promise: String,
}

impl Setup {
    fn from_subject(run: &Concluded, subject: &Subject, palette: &Palette) -> Self {
        Self {
            subject: name(subject, palette),
            decisive: decisive_settings(run, subject),
            description: description(run, subject),
            settings: key_settings(run, subject),
            changed_defaults: subject.setup.changed_defaults.clone(),
            promise: promise(run, subject),
        }
    }
}

/// A subject's name with its colour.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Name {
    name: String,
    place: u8,
    how: String,
}

#[derive(Debug, Default, Serialize)]
struct Cell {
    figure: Option<Figure>,
    /// Link to the figure's source in the table of trials.
    href: String,
    /// The figure in another unit.
    aside: Option<String>,
    flag: Option<String>,
    /// Whether this figure missed a limit of the user's.
    is_missed: bool,
    /// The figure that missed one in its place, like `3.01 s in trial 2`.
    other_miss: Option<String>,
}

/// The name cell of a subject.
pub(super) fn name(subject: &Subject, palette: &Palette) -> Name {
    Name { name: subject.name.clone(), place: palette.place(&subject.name), how: how(subject) }
}

fn how(subject: &Subject) -> String {
    if subject.kind.is_test_code {
        subject.backend.clone()
    } else if subject.is_embedded() {
        provisioner(subject.provisioner).to_owned()
    } else {
        origin(subject, " · ")
    }
}

pub(super) fn answer(run: &Concluded, palette: &Palette) -> AnswerTable {
    let columns = Column::all(run, &|_| true);
    let row = |subject: &Subject| AnswerRow {
        setup: Setup::from_subject(run, subject, palette),
        cells: columns.iter().map(|column| cell(run, subject, column)).collect(),
        verdict: delivery(run, subject),
    };
    let groups = run.groups().into_iter().map(|group| AnswerGroup {
        label: capitalized(&group.label),
        survives: group.subjects[0].promise.class_survives(),
        fsync: group.subjects[0].promise.fsync(),
        rows: group.subjects.into_iter().map(row).collect(),
    });
    AnswerTable {
        columns: columns.iter().map(|column| heading(run, column)).collect(),
        groups: groups.collect(),
    }
}

fn cell(run: &Concluded, subject: &Subject, column: &Column) -> Cell {
    Cell { is_missed: column.is_missed(run, subject), ..unmarked_cell(run, subject, column) }
}

fn unmarked_cell(run: &Concluded, subject: &Subject, column: &Column) -> Cell {
    let plain = |value| Figure { value, interval: None };
    let link = |origin| target(run, subject, &origin);
    match column {
        Column::Capacity => {
            let CapacityCell { value, interval, flag, .. } =
                CapacityCell::for_subject(run, subject).unwrap_or_default();
            Cell {
                figure: Some(Figure { value, interval }),
                href: link(Origin::Search),
                flag: flag.map(str::to_owned),
                ..Cell::default()
            }
        }
        Column::Figure(metric, phase) | Column::Missed(metric, phase) => {
            let interval = subject.figure(phase, *metric);
            let rate =
                interval.filter(|_| metric.unit() == Unit::PerSecond && is_leading(run, phase, *metric));
            Cell {
                figure: range_cell(run, subject, phase, *metric)
                    .map(plain)
                    .or(interval.map(|interval| column_scale(run, phase, *metric).figure(&interval))),
                href: link(Origin::Phase(phase.clone())),
                other_miss: other_miss(run, subject, phase, *metric),
                aside: rate.and_then(|rate| megabytes_served(run, subject, phase, rate.median)),
                flag: behind_note(run, subject, phase, *metric)
                    .filter(|_| subject.row(phase).unsent_share.is_none())
                    .map(|note| format!("△ {note}"))
                    .or_else(|| failed_note(subject, phase, *metric).map(|note| format!("△ {note}")))
                    .or_else(|| flag(run, subject, phase, *metric).map(str::to_owned)),
                ..Cell::default()
            }
        }
        Column::Held(metric, phase) => {
            let (value, drift) = hold::cell(run, subject, phase, *metric).unzip();
            Cell {
                figure: value.map(plain),
                href: link(Origin::Phase(
                    subject.hold.as_ref().map_or(phase, |hold| &hold.trend.phase).clone(),
                )),
                flag: drift.flatten().map(str::to_owned),
                ..Cell::default()
            }
        }
        Column::Backlog(column) => Cell {
            figure: column.cell(run, subject).map(plain),
            href: link(Origin::WholeTrials),
            ..Cell::default()
        },
        Column::Lag(column) => Cell {
            figure: column.cell(run, subject).map(plain),
            href: link(Origin::WholeTrials),
            ..Cell::default()
        },
        Column::Program(column) => Cell {
            figure: column.cell(subject).map(plain),
            href: link(Origin::WholeTrials),
            ..Cell::default()
        },
        Column::Curve(column) => {
            let Some(CurveCell { value, interval, aside, rate_per_s, .. }) = column.cell(run, subject) else {
                return Cell::default();
            };
            Cell {
                figure: Some(Figure { value, interval }),
                href: link(Origin::Rate(rate_per_s)),
                aside,
                ..Cell::default()
            }
        }
    }
}

fn heading(run: &Concluded, column: &Column) -> Heading {
    match column {
        Column::Capacity => Heading {
            title: "Highest rate".to_owned(),
            unit: format!(
                "{} with {}",
                rate_unit(run),
                run.capacity.as_ref().map(slo_words).unwrap_or_default()
            ),
            brief: format!("highest {}/s", run.counted.many()),
            leads: true,
        },
        Column::Figure(metric, phase) | Column::Missed(metric, phase) => {
            heading_of_figure(run, *metric, phase)
        }
        Column::Held(metric, phase) => {
            let held = hold::held(run).unwrap_or_default();
            let beside = heading_of_figure(run, *metric, phase);
            let unit = column_scale(run, phase, *metric).word.replace("/s", "per s");
            Heading { unit: format!("{unit}, {held}"), brief: format!("{}, {held}", beside.brief), ..beside }
        }
        Column::Backlog(column) => Heading {
            title: capitalized(column.heading()),
            unit: String::new(),
            brief: column.heading().to_owned(),
            leads: false,
        },
        Column::Lag(column) => Heading {
            title: capitalized(column.heading()),
            unit: column.detail().to_owned(),
            brief: column.heading().to_owned(),
            leads: false,
        },
        Column::Program(column) => Heading {
            title: capitalized(column.title),
            unit: column.detail.to_owned(),
            brief: column.heading(),
            leads: false,
        },
        Column::Curve(column) => {
            let title = column.heading(run);
            // A capital would turn p95 into another word.
            let title = if matches!(column, CurveColumn::Latency(_)) { title } else { capitalized(&title) };
            Heading { brief: title.clone(), title, unit: String::new(), leads: true }
        }
    }
}

/// The table of an objective, with what the page adds to each row.
pub(super) fn objective(run: &Concluded, objective: &Objective, palette: &Palette) -> Value {
    let row = |(subject, judgement): (&Subject, &ObjectiveResult)| {
        let targets = objective.origins(run, subject, judgement);
        let targets = targets.iter().map(|origin| Some(target(run, subject, origin.as_ref()?)));
        context! {
            setup => Serde(Setup::from_subject(run, subject, palette)),
            verdict => Serde(judgement.verdict),
            targets => Serde(Vec::from_iter(targets)),
        }
    };
    context! {
        table => Serde(objective.table(run)),
        rows => run.judgements().into_iter().map(row).collect::<Vec<_>>(),
        explanations => Serde(objective.explanations(run)),
    }
}

fn heading_of_figure(run: &Concluded, metric: Metric, phase: &str) -> Heading {
    let (counted, word, load) = (run.counted, column_scale(run, phase, metric).word, short_load(run, phase));
    let unit = match metric {
        Metric::Throughput | Metric::Received => format!("per s, {}", load.trim_start_matches("with ")),
        Metric::CpuPerMessage => format!("{word}/{}, whole trial", counted.one()),
        Metric::PhaseCpuPerMessage => format!("{word}/{} {load}", counted.one()),
        Metric::RssPeak => format!("{word} at peak"),
        _ => format!("{word} {load}"),
    };
    if let Some(title) = phase_heading(run, phase, metric) {
        let unit = if run.rate_varies(phase) { word.to_owned() } else { unit };
        return Heading { brief: format!("{title}, {unit}"), title, unit, leads: true };
    }
    let (events, usual) = run.ranking_metrics();
    let leads = run.capacity.is_none() && events.iter().chain(&usual).any(|(ranked, _)| *ranked == metric);
    Heading {
        title: capitalized(&heading_in(run, metric)),
        unit,
        brief: short_heading_in(run, metric, word),
        leads,
    }
}

fn short_load(run: &Concluded, phase: &str) -> String {
    if run.capacity.is_some() {
        return "at that rate".to_owned();
    }
    brief_load(run, phase)
}

/// A warning label for a figure. Of the figures of one phase, only the leading ones carry it.
pub(super) fn flag(run: &Concluded, subject: &Subject, phase: &str, metric: Metric) -> Option<&'static str> {
    if metric == Metric::RssPeak {
        subject.memory_note()
    } else if !is_leading(run, phase, metric) {
        None
    } else if subject.row(phase).unsent_share.is_some() {
        Some("△ not all were sent")
    } else if subject.row(phase).consumers_fell_behind {
        Some(if subject.kind.is_service { "△ fell behind" } else { "△ consumers fell behind" })
    } else if subject.row(phase).doubt.is_limited {
        Some("△ limited by queuebench")
    } else if subject.row(phase).producers_fell_behind() {
        Some("△ fell behind the plan")
    } else {
        None
    }
}

fn promise(run: &Concluded, subject: &Subject) -> String {
    if !subject.kind.has_promise {
        return String::new();
    }
    run.about(subject).promise.as_ref().map_or_else(String::new, |promise| {
        if promise.ordered_per_key && run.profile.consumers_compete {
            format!("{}, in order for each consumer", promise.delivery)
        } else if promise.ordered_per_key {
            format!("{}, in order", promise.delivery)
        } else {
            promise.delivery.clone()
        }
    })
}
