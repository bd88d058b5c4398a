//! The table of the answer in plain cells, for Markdown and terminals.

use std::fmt;

use serde::Serialize;

use crate::{
    conclusion::{Concluded, DeliveryState, Finding, FindingKind, groups::groups},
    facts::{AckPromise, Counted, promise::provisioner},
    record::Subject,
    statistics::{Metric, Unit, is_limited, leading::is_leading, load::load_of, scale::column_scale},
    text::figures::{count, with_unit},
    words::{
        columns::{CapacityCell, ProgramColumn, summary_columns},
        hold,
    },
};

/// The table of the answer.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct SummaryTable {
    pub(crate) head: Vec<String>,
    pub(crate) right_aligned: Vec<bool>,
    /// The indices of the columns that stand beside the leading figures.
    pub(crate) secondary: Vec<usize>,
    /// A cell's text, and the smaller one below it.
    pub(crate) rows: Vec<Vec<(String, String)>>,
    /// The first column whose smaller text is only an interval or a hint.
    pub(crate) intervals_from: usize,
}

impl SummaryTable {
    pub(crate) fn of(run: &Concluded<'_>) -> Self {
        Self::with(run, &|_| true)
    }

    /// The table with only some of its metrics. A run with an objective has a table of its own.
    pub(crate) fn with(run: &Concluded<'_>, is_shown: &dyn Fn(Metric) -> bool) -> Self {
        if let Some(objective) = run.objective() {
            return objective.table(run);
        }
        let counted = Counted::of(run);
        let mut columns = summary_columns(run);
        columns.retain(|(metric, _)| is_shown(*metric));
        let mut head = vec!["subject".to_owned()];
        let mut right_aligned = vec![false];
        if run.capacity.is_some() {
            head.push(format!("highest {}/s", counted.many()));
            right_aligned.push(true);
        }
        let mut secondary = Vec::new();
        for (metric, phase) in &columns {
            secondary.extend(
                (!is_leading(run, phase, *metric)
                    && !matches!(metric, Metric::Recovery | Metric::DrainTime | Metric::RssPeak))
                .then_some(head.len()),
            );
            let heading = counted.short_heading(*metric, column_scale(run, phase, *metric).word);
            head.push(match metric {
                Metric::CpuPerMessage | Metric::RssPeak => heading.clone(),
                _ => format!("{heading} {}", load_of(run, phase).replace(" messages/s", "/s")),
            });
            right_aligned.push(true);
            if hold::has_column(run, phase, *metric) {
                head.push(format!("{heading} {}", hold::held(run).unwrap_or_default()));
                right_aligned.push(true);
            }
        }
        head.extend(ProgramColumn::of(run).iter().map(ProgramColumn::heading));
        right_aligned.resize(head.len(), true);
        let verdict = if counted == Counted::Messages { "delivery" } else { "verdict" };
        for title in ["ack survives", verdict] {
            head.push(title.to_owned());
            right_aligned.push(false);
        }
        let rows = groups(run)
            .iter()
            .flat_map(|group| &group.subjects)
            .map(|(_, subject)| row(run, subject, &columns))
            .collect();
        // A capacity keeps its smaller text, which may say "at least".
        Self { head, right_aligned, secondary, rows, intervals_from: 1 + usize::from(run.capacity.is_some()) }
    }
}

fn row(run: &Concluded<'_>, subject: &Subject, columns: &[(Metric, String)]) -> Vec<(String, String)> {
    let how = provisioner(subject.provisioner);
    let mut cells = vec![(subject.name.clone(), with_unit(how, &subject.version))];
    if let Some(CapacityCell { value, interval, is_lower_bound, .. }) = CapacityCell::of(run, subject) {
        // The column is too narrow for the flag. The page has it.
        cells
            .push((value, if is_lower_bound { "at least".to_owned() } else { interval.unwrap_or_default() }));
    }
    for (metric, phase) in columns {
        cells.push(subject.figure(phase, *metric).map_or_else(
            || ("–".to_owned(), String::new()),
            |interval| {
                let figure = column_scale(run, phase, *metric).figure(&interval);
                let note = subject.memory_note().filter(|_| *metric == Metric::RssPeak).map(str::to_owned);
                let is_capped = metric.unit() == Unit::PerSecond && is_limited(subject, phase);
                let sign = if is_capped { "≥" } else { "" };
                (format!("{sign}{}", figure.value), note.or(figure.interval).unwrap_or_default())
            },
        ));
        if hold::has_column(run, phase, *metric) {
            let (value, drift) = hold::cell(run, subject, phase, *metric).unzip();
            cells.push((crate::text::or_dash(value), drift.flatten().unwrap_or_default().to_owned()));
        }
    }
    let of_program = ProgramColumn::of(run).iter().map(|it| crate::text::or_dash(it.cell(subject)));
    cells.extend(of_program.map(|text| (text, String::new())));
    cells.push((AckPromise::of(subject).brief(), String::new()));
    cells.push((delivery(run, subject).to_string(), String::new()));
    cells
}

/// What became of a subject's messages, as every table says it.
pub(crate) fn delivery(run: &Concluded<'_>, subject: &Subject) -> State {
    let concluded = run.about(subject);
    match concluded.state {
        DeliveryState::NotMeasured => State::plain("–", "not measured"),
        DeliveryState::Broken => {
            match run.finding(subject, FindingKind::PromiseBroken).and_then(Finding::count) {
                Some(lost) => State::bad(format!("{} lost", count(lost))),
                None => State::bad("promise broken"),
            }
        }
        DeliveryState::NotVerified => State::plain("?", "not verified"),
        DeliveryState::Undecided => State::plain("?", "undecided"),
        DeliveryState::NoneLost => State::good("none lost"),
        DeliveryState::Missing => {
            let kinds = [
                (FindingKind::AllowedLoss, "lost, as allowed"),
                (FindingKind::AllowedWitnessLoss, "lost in the witness queue, as allowed"),
                (FindingKind::Undelivered, "not yet received"),
            ];
            let part = |(kind, words): (FindingKind, &str)| {
                Some(format!("{} {words}", count(run.finding(subject, kind)?.count()?)))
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
