//! The effect of each fault on each subject.

use queuebench_outputs::chart::CaptionedTable;

use crate::{
    conclusion::{Concluded, ReadCount, faults::FaultEstimate},
    run::Counted,
    text::{capitalized, count, millis, or_dash},
    words::{answer::describe_fault, fault_cost},
};

/// A heading, the figure, and its formatter.
type Column = (&'static str, fn(&FaultEstimate) -> Option<f64>, fn(f64) -> String);

const COLUMNS: [Column; 9] = [
    ("Down, s", |fault| fault.unavailable_s, seconds),
    ("Rate back, s", |fault| fault.rate_back_s, seconds),
    ("p95 back, s", |fault| fault.p95_back_s, seconds),
    ("p95 before, ms", |fault| fault.p95_before_us, millis),
    ("Worst p95, ms", |fault| fault.worst_p95_us, millis),
    ("p95 after, ms", |fault| fault.p95_after_us, millis),
    ("Peak backlog", |fault| fault.peak_backlog, whole),
    ("Delivery back, s", |fault| fault.delivery_back_s, seconds),
    ("Drained, s", |fault| fault.drained_s, seconds),
];

/// Summed over all trials: a median would hide a loss.
const COUNTS: [(&str, ReadCount); 5] = [
    ("Lost", |counts| counts.lost),
    ("Duplicated", |counts| counts.duplicated),
    ("Reordered", |counts| counts.reordered),
    ("Rejected", |counts| counts.rejected),
    ("Unknown", |counts| counts.unknown),
];

/// The columns that mean nothing without consumers.
const OF_QUEUES: [&str; 5] = ["Duplicated", "Reordered", "Peak backlog", "Delivery back, s", "Drained, s"];

fn seconds(value: f64) -> String {
    format!("{value:.1}")
}

#[expect(clippy::cast_possible_truncation, reason = "a median of counts")]
fn whole(value: f64) -> String {
    count(value.ceil() as u64)
}

/// A row for each subject and fault; `None` for a run without faults.
pub(crate) fn faults(run: &Concluded) -> Option<CaptionedTable> {
    let Some(costs) = fault_cost::table(run) else { return estimates(run) };
    Some(CaptionedTable {
        caption: fault_cost::TITLE.to_owned(),
        head: costs.head.iter().map(|heading| capitalized(heading)).collect(),
        rows: costs.rows.into_iter().map(|row| row.into_iter().map(|(text, _)| text).collect()).collect(),
    })
}

/// The table of a record before 0.1.5.
fn estimates(run: &Concluded) -> Option<CaptionedTable> {
    let mut table = with_all_columns(run)?;
    if run.counted == Counted::Operations {
        while let Some(at) = table.head.iter().position(|heading| OF_QUEUES.contains(&heading.as_str())) {
            for row in table.rows.iter_mut().chain([&mut table.head]) {
                row.remove(at);
            }
        }
    }
    Some(table)
}

fn with_all_columns(run: &Concluded) -> Option<CaptionedTable> {
    let mut rows = Vec::new();
    for subject in &run.subjects {
        for (index, first) in subject.trials.iter().take(1).flat_map(|trial| &trial.faults).enumerate() {
            let estimate = subject.estimate_of_fault(index);
            let mut cells = COLUMNS.map(|(_, figure, written)| or_dash(figure(&estimate).map(written)));
            if estimate.outlasts_phase {
                cells[0].insert_str(0, "≥ ");
            }
            let counts = COUNTS.map(|(heading, of)| match index {
                0 if heading == "Lost" && run.about(subject).not_verified().is_some() => "?".to_owned(),
                0 => count(of(&run.about(subject).in_trials)),
                _ => String::new(),
            });
            rows.push(
                [format!("{}: {}", subject.name, describe_fault(subject, first))]
                    .into_iter()
                    .chain(counts)
                    .chain(cells)
                    .collect(),
            );
        }
    }
    let head = ["System and fault"]
        .into_iter()
        .chain(COUNTS.map(|(heading, _)| heading))
        .chain(COLUMNS.map(|(heading, ..)| heading));
    let caption = "What each fault did, estimated from the record's windows".to_owned();
    (!rows.is_empty()).then(|| CaptionedTable { caption, head: head.map(str::to_owned).collect(), rows })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_shows_the_outage_and_the_latency_around_it() {
        let (mut run, _) = crate::sample::raw(1);
        assert!(faults(&Concluded::of_record(&run)).is_none());
        let trial = &mut run.subjects[1].trials[0];
        trial.faults.push(crate::sample::fault("power-cut", "nats", 5.0, 6.0));
        trial.delivery.lost = 1_234;
        for window in &mut trial.series.windows {
            (window.acknowledged, window.response_p95_us) = match window.start_s {
                ..5.0 => (1_000, Some(2e3)),
                5.0..6.0 => (0, None),
                6.0..6.5 => (3_000, Some(9e5)),
                _ => (1_000, Some(1e3)),
            };
            window.backlog = Some(if (6.0..7.0).contains(&window.start_s) { 800 } else { 2 });
        }
        let row = &faults(&Concluded::of_record(&run)).unwrap().rows[0];
        assert_eq!(row[6..], ["1.0", "1.0", "1.5", "2.00", "900", "1.00", "800", "0.0", "2.5"]);
        assert_eq!(row[..2], ["nats: power cut", "1,234"]);
    }
}
