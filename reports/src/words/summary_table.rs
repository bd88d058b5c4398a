//! The table of the answer in plain cells, for Markdown and terminals.

use std::fmt;

use queuebench_model::{Metric, Unit};
use queuebench_outputs::summary::SummaryTable;
use serde::Serialize;

use crate::{
    conclusion::{Concluded, DeliveryState, Finding, FindingKind, Subject},
    run::Proof,
    text::{count, or_dash},
    words::{
        columns::{CapacityCell, Column, CurveColumn, phase_heading, short_heading_in},
        hold,
        key_settings::decisive_settings,
        load::{brief_load, column_scale, failed_note, is_leading, range_cell},
        marks::{self, marked},
        title::origin,
    },
};

const IN_WITNESS: &str = "lost in the control queue, as allowed";

pub(crate) fn for_run(run: &Concluded) -> SummaryTable {
    with(run, &|_| true)
}

/// The table with only some of its metrics. A run with an objective has a table of its own.
pub(crate) fn with(run: &Concluded, is_shown: &dyn Fn(Metric) -> bool) -> SummaryTable {
    if let Some(objective) = run.objective() {
        return objective.table(run);
    }
    let columns = Column::all(run, is_shown);
    let mut head = vec!["system".to_owned()];
    head.extend(columns.iter().map(|column| heading(run, column)));
    if run.kind.has_promise {
        head.push("ack survives".to_owned());
    }
    head.push(run.kind.terms.verdict_heading.to_owned());
    let missed = run.missed_metrics();
    let is_secondary = |at: &usize| match &columns[at - 1] {
        Column::Figure(Metric::Recovery | Metric::DrainTime | Metric::RssPeak, _) => false,
        Column::Figure(metric, phase) => {
            !is_leading(run, phase, *metric) && !missed.contains(&(*metric, phase.clone()))
        }
        // Under a fault, the time to recover says more.
        // The lines of the answer have them too.
        Column::Lag(_) => true,
        Column::Backlog(_) => !run.ranking_metrics().0.is_empty(),
        _ => false,
    };
    // The lines of the answer name the promises where they differ, so that column is secondary too.
    let promise = run.kind.has_promise.then_some(columns.len() + 1);
    let row = |subject: &Subject| {
        let how = origin(subject, " ");
        let below = match decisive_settings(run, subject) {
            _ if subject.kind.is_test_code => String::new(),
            decisive if decisive.is_empty() => how,
            decisive => format!("{how}; {decisive}"),
        };
        let mut cells = vec![(subject.name.clone(), below)];
        cells.extend(columns.iter().map(|column| cell(run, subject, column)));
        if run.kind.has_promise {
            cells.push((subject.promise.brief(), String::new()));
        }
        cells.push((delivery(run, subject).to_string(), String::new()));
        cells
    };
    SummaryTable {
        right_aligned: (0..head.len()).map(|at| (1..=columns.len()).contains(&at)).collect(),
        head,
        secondary: promise.into_iter().chain((1..=columns.len()).filter(is_secondary)).collect(),
        rows: run.groups().into_iter().flat_map(|group| group.subjects).map(row).collect(),
        // A capacity keeps its smaller text, which may say "at least".
        intervals_from: 1 + usize::from(run.capacity.is_some()),
    }
}

fn heading(run: &Concluded, column: &Column) -> String {
    let short = |metric, phase| short_heading_in(run, metric, column_scale(run, phase, metric).word);
    match column {
        Column::Capacity => format!("highest {}/s", run.counted.many()),
        Column::Figure(metric @ (Metric::CpuPerMessage | Metric::RssPeak), phase) => short(*metric, phase),
        // They stand on both sides of the p95, whose heading says the rest.
        Column::Figure(metric @ (Metric::EndToEndP50 | Metric::ResponseP50), phase) => {
            format!("p50 {}", column_scale(run, phase, *metric).word)
        }
        Column::Figure(metric @ (Metric::EndToEndP99 | Metric::ResponseP99), phase) => {
            format!("p99 {}", column_scale(run, phase, *metric).word)
        }
        Column::Figure(metric, phase) if phase_heading(run, phase, *metric).is_some() => {
            format!("p95 {} in {phase}", column_scale(run, phase, *metric).word)
        }
        Column::Figure(metric, phase) | Column::Missed(metric, phase) => {
            format!("{} {}", short(*metric, phase), brief_load(run, phase))
        }
        Column::Held(metric, phase) => {
            format!("{} {}", short(*metric, phase), hold::held(run).unwrap_or_default())
        }
        Column::Program(column) => column.heading(),
        Column::Curve(column @ CurveColumn::Latency(_)) => format!("{} (p50, p99)", column.heading(run)),
        Column::Curve(column) => column.heading(run),
        Column::Backlog(column) => column.heading().to_owned(),
        Column::Lag(column) => column.heading().to_owned(),
    }
}

fn cell(run: &Concluded, subject: &Subject, column: &Column) -> (String, String) {
    let found = match column {
        // The column is too narrow for the flag. The page has it.
        Column::Capacity => CapacityCell::for_subject(run, subject).map(|cell| {
            (cell.value, if cell.is_lower_bound { Some("at least".to_owned()) } else { cell.interval })
        }),
        Column::Figure(metric, phase) | Column::Missed(metric, phase)
            if let Some(range) = range_cell(run, subject, phase, *metric) =>
        {
            Some((range, None))
        }
        Column::Figure(metric, phase) | Column::Missed(metric, phase) => {
            subject.figure(phase, *metric).map(|interval| {
                let figure = column_scale(run, phase, *metric).figure(&interval);
                let note = if *metric == Metric::RssPeak {
                    subject.memory_note()
                } else {
                    failed_note(subject, phase, *metric)
                };
                let note = note.map(str::to_owned);
                let note = note.or_else(|| marks::note(run, subject, phase, *metric));
                let is_capped = metric.unit() == Unit::PerSecond && subject.row(phase).doubt.is_limited;
                (format!("{}{}", if is_capped { "≥" } else { "" }, figure.value), note.or(figure.interval))
            })
        }
        Column::Held(metric, phase) => {
            hold::cell(run, subject, phase, *metric).map(|(value, drift)| (value, drift.map(str::to_owned)))
        }
        Column::Backlog(column) => column.cell(run, subject).map(|value| (value, None)),
        Column::Lag(column) => column.cell(run, subject).map(|value| (value, None)),
        Column::Program(column) => column.cell(subject).map(|value| (value, None)),
        Column::Curve(column) => column.cell(run, subject).map(|cell| match column {
            CurveColumn::KeptUp => (cell.value, cell.brief.or(cell.interval)),
            _ => (cell.value, cell.brief.or(cell.aside).or(cell.interval)),
        }),
    };
    let (value, below) = found.unzip();
    (marked(or_dash(value), column.is_missed(run, subject)), below.flatten().unwrap_or_default())
}

/// What became of a subject's messages, as every table says it.
pub(crate) fn delivery(run: &Concluded, subject: &Subject) -> State {
    let concluded = run.about(subject);
    if let Some(failed) = run.finding(subject, FindingKind::CallsFailed) {
        let words = format!("{} failed", count(failed.count().unwrap_or(0)));
        return if failed.is_of_forbidden_errors() { State::bad(words) } else { State::plain("△", words) };
    }
    let terms = subject.kind.terms;
    match concluded.state {
        DeliveryState::NoneLost => match concluded.failed_in_overload() {
            failed @ 1.. if subject.kind.proof == Proof::Calls => {
                State::plain("△", format!("{} failed in overload", count(failed)))
            }
            _ => State::good(terms.none_lost),
        },
        DeliveryState::Passed => State::plain("–", "results not read"),
        DeliveryState::NotMeasured => State::plain("–", "not measured"),
        DeliveryState::Broken => {
            match run.finding(subject, FindingKind::PromiseBroken).and_then(Finding::count) {
                Some(lost) => State::bad(format!("{} {}", count(lost), terms.lost)),
                None => State::bad("guarantee broken"),
            }
        }
        DeliveryState::NotVerified => State::plain("?", "not verified"),
        DeliveryState::Undecided => State::plain("?", "undecided"),
        DeliveryState::Missing => {
            let allowed = format!("{}, as allowed", terms.lost);
            let kinds = [
                (FindingKind::AllowedLoss, allowed.as_str()),
                (FindingKind::AllowedWitnessLoss, IN_WITNESS),
                (FindingKind::Undelivered, "not yet received"),
            ];
            let part = |(kind, words): (FindingKind, &str)| {
                let finding = run.finding(subject, kind)?;
                let all = finding.count()?;
                Some(match finding.in_witness.map_or(0, |witness| witness.count.min(all)) {
                    0 => format!("{} {words}", count(all)),
                    unread if unread == all => format!("{} {IN_WITNESS}", count(all)),
                    unread => {
                        format!("{} lost of the load; {} {IN_WITNESS}", count(all - unread), count(unread))
                    }
                })
            };
            State::plain("△", kinds.into_iter().filter_map(part).collect::<Vec<_>>().join("; "))
        }
    }
}

/// A status, shown as a symbol and a word.
#[derive(Debug, Serialize)]
pub(crate) struct State {
    sign: &'static str,
    word: String,
    class: &'static str,
}

impl State {
    pub(crate) fn good(word: impl Into<String>) -> Self {
        Self { sign: "✓", word: word.into(), class: "good" }
    }

    pub(crate) fn bad(word: impl Into<String>) -> Self {
        Self { sign: "✗", word: word.into(), class: "bad" }
    }

    pub(crate) fn plain(sign: &'static str, word: impl Into<String>) -> Self {
        Self { sign, word: word.into(), class: "plain" }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.sign, self.word)
    }
}
