//! The table of the answer in plain cells, for Markdown and terminals.

use crate::{
    conclusion::{groups::groups, objective::Objective},
    facts::{AckPromise, Counted, promise::provisioner},
    record::{Run, Subject},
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
}

impl SummaryTable {
    pub(crate) fn of(run: &Run) -> Self {
        Self::with(run, |_| true)
    }

    /// The table with only some of its metrics. A run with an objective has a table of its own.
    pub(crate) fn with(run: &Run, is_shown: fn(Metric) -> bool) -> Self {
        if let Some(objective) = Objective::of(run) {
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
        Self { head, right_aligned, secondary, rows }
    }
}

fn row(run: &Run, subject: &Subject, columns: &[(Metric, String)]) -> Vec<(String, String)> {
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
    cells.push((delivery(run, subject), String::new()));
    cells
}

fn delivery(run: &Run, subject: &Subject) -> String {
    let lost = subject.total(|delivery| delivery.lost);
    match (subject.trials.is_empty(), subject.broke_promise(), lost) {
        (true, ..) => "not measured".to_owned(),
        _ if run.not_verified(subject).is_some() => "? not verified".to_owned(),
        (_, true, 0) => "✗ promise broken".to_owned(),
        (_, true, lost) => format!("✗ {} lost", count(lost)),
        (_, false, 0) => "✓ none lost".to_owned(),
        (_, false, lost) => format!("△ {}", describe_permitted_loss(subject, lost)),
    }
}

/// Describes acknowledged messages that are missing although no guarantee was violated.
pub(crate) fn describe_permitted_loss(subject: &Subject, lost: u64) -> String {
    // They may have been in transit when the trial stopped.
    let late =
        subject.trials.iter().any(|trial| trial.delivery.lost > 0 && trial.delivery.drain_deadline_passed);
    let why = if late { "not yet received" } else { "lost, as allowed" };
    format!("{} {why}", count(lost))
}
