//! Tables of message or operation outcomes, and of backlogs.

use queuebench_model::Outcome;
use queuebench_outputs::chart::CaptionedTable;
use serde::Serialize;

use super::{Name, State, name, promise};
use crate::{
    conclusion::{Concluded, FindingKind, ReadCount},
    run::{Counted, Proof},
    text::{count, significant},
    views::palette::Palette,
    words::summary_table::delivery,
};

/// The ledger's counts.
#[derive(Debug, Serialize)]
pub(crate) struct Ledger {
    head: Vec<&'static str>,
    rows: Vec<LedgerRow>,
    has_promises: bool,
}

#[derive(Debug, Serialize)]
struct LedgerRow {
    subject: Name,
    counts: Vec<String>,
    promise: String,
    verdict: State,
    violations: Vec<String>,
}

/// A count of the ledger and its name.
type Field = (&'static str, ReadCount);

/// The columns that apply to the run.
fn fields(run: &Concluded) -> Vec<Field> {
    let of_broker: [Field; 3] =
        [("Acknowledged", |d| d.acknowledged), ("Unknown", |d| d.unknown), ("Rejected", |d| d.rejected)];
    let of_results: [Field; 3] =
        [("With a result", |d| d.received), ("Missing", |d| d.lost), ("Repeated", |d| d.duplicated)];
    match run.kind.proof {
        Proof::Calls => vec![("Succeeded", |d| d.acknowledged), ("Failed", |d| d.rejected + d.unknown)],
        Proof::GroupOnly if run.each().any(|(_, concluded)| concluded.counts.lost > 0) => {
            [&of_broker[..], &[("Passed", |d| d.received), ("Dead letters", |d| d.lost)]].concat()
        }
        Proof::GroupOnly => [&of_broker[..], &[("Passed", |d| d.received)]].concat(),
        Proof::Results => [of_broker, of_results].concat(),
        Proof::Ledger | Proof::ReadBack | Proof::History => fields_of_promise(run),
    }
}

fn fields_of_promise(run: &Concluded) -> Vec<Field> {
    let occurs = |count: ReadCount| run.each().any(|(_, concluded)| count(&concluded.counts) > 0);
    let of_operations: [(bool, Field); 5] = [
        (true, ("Done", |d| d.acknowledged)),
        (true, ("Refused", |d| d.rejected)),
        (true, ("Unknown", |d| d.unknown)),
        (true, ("Writes lost", |d| d.lost)),
        (run.kind.proof == Proof::ReadBack, ("Wrong responses", |d| d.corrupted)),
    ];
    let of_messages: [(bool, Field); 11] = [
        (true, ("Acknowledged", |d| d.acknowledged)),
        (true, ("Received", |d| d.received)),
        (true, ("Lost", |d| d.lost)),
        (true, ("Duplicated", |d| d.duplicated)),
        (true, ("Reordered", |d| d.reordered)),
        (occurs(|d| d.reordered_redelivered), ("of these, redelivered", |d| d.reordered_redelivered)),
        (true, ("Unknown", |d| d.unknown)),
        (true, ("Rejected", |d| d.rejected)),
        (true, ("Corrupted", |d| d.corrupted)),
        (true, ("Stray", |d| d.stray)),
        (occurs(|d| d.resurrected), ("Resurrected", |d| d.resurrected)),
    ];
    let all = if run.counted == Counted::Operations { &of_operations[..] } else { &of_messages };
    all.iter().filter(|(applies, _)| *applies).map(|(_, field)| *field).collect()
}

pub(crate) fn ledger(run: &Concluded, palette: &Palette) -> Ledger {
    let fields = fields(run);
    let rows = run
        .groups()
        .into_iter()
        .flat_map(|group| group.subjects)
        .filter(|subject| !subject.trials.is_empty())
        .map(|subject| {
            let concluded = run.about(subject);
            let errors = concluded.errors.iter().filter(|_| subject.kind.proof == Proof::Calls);
            // They say why a guarantee is kept although messages are missing.
            let excuses =
                [FindingKind::AllowedLoss, FindingKind::AllowedWitnessLoss, FindingKind::Undelivered];
            let excuses = excuses.into_iter().filter_map(|kind| run.finding(subject, kind));
            LedgerRow {
                subject: name(subject, palette),
                counts: fields.iter().map(|(_, field)| count(field(&concluded.counts))).collect(),
                promise: promise(run, subject),
                verdict: match concluded.outcome {
                    _ if !subject.kind.has_promise => delivery(run, subject),
                    Some(Outcome::Kept) => State::good("kept"),
                    Some(Outcome::Broken) => State::bad("broken"),
                    _ => State::plain("?", "not verified"),
                },
                violations: concluded
                    .violations
                    .iter()
                    .cloned()
                    .chain(excuses.map(ToString::to_string))
                    .chain(concluded.not_verified().map(str::to_owned))
                    .chain(errors.map(|(text, times)| format!("{} × {text}", count(*times))))
                    .collect(),
            }
        })
        .collect();
    Ledger {
        head: fields.iter().map(|(title, _)| *title).collect(),
        rows,
        has_promises: run.kind.has_promise,
    }
}

/// Build, drain and parity of backlog phases; `None` when the profile has none.
pub(crate) fn backlog(run: &Concluded) -> Option<CaptionedTable> {
    let rows: Vec<Vec<String>> = run
        .subjects
        .iter()
        .flat_map(|subject| subject.trials.iter().map(move |trial| (subject, trial)))
        .filter_map(|(subject, trial)| Some((subject, trial, trial.backlog?)))
        .map(|(subject, trial, backlog)| {
            let if_drained =
                |figure: String| if backlog.time_to_parity_s > 0.0 { figure } else { "–".to_owned() };
            vec![
                subject.name.clone(),
                (trial.index + 1).to_string(),
                count(backlog.messages),
                format!("{} s", significant(backlog.build_s, 3)),
                if_drained(format!("{}/s", significant(backlog.drain_per_s, 3))),
                if_drained(format!("{} s", significant(backlog.time_to_parity_s, 3))),
            ]
        })
        .collect();
    let head = ["System", "Trial", "Messages waiting", "Built in", "Drained at", "Drained after"];
    (!rows.is_empty()).then(|| CaptionedTable::new("Backlog by system and trial", &head, rows))
}
