//! Tables of message or operation outcomes, and of backlogs.

use queuebench_model::{Metric, Outcome, condition::LedgerCount};
use queuebench_outputs::chart::CaptionedTable;
use serde::Serialize;

use super::{Name, State, name, promise};
use crate::{
    conclusion::{Concluded, FindingKind, ReadCount, Subject},
    run::{Counted, Proof},
    text::{count, significant},
    views::palette::Palette,
    words::{marks::marked, summary_table::delivery},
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

/// A column of the ledger.
#[derive(Clone, Copy)]
struct Field {
    title: &'static str,
    read: ReadCount,
    /// What a gate calls the counts that it adds up.
    gated: &'static [LedgerCount],
}

impl Field {
    const ACKNOWLEDGED: Self = Self::new("Acknowledged", |counts| counts.acknowledged, &[]);
    const RECEIVED: Self = Self::new("Received", |counts| counts.received, &[]);
    const LOST: Self = Self::new("Lost", |counts| counts.lost, &[LedgerCount::Lost]);
    const DUPLICATED: Self = Self::new("Duplicated", |counts| counts.duplicated, &[LedgerCount::Duplicated]);
    const REORDERED: Self = Self::new("Reordered", |counts| counts.reordered, &[LedgerCount::Reordered]);
    const REDELIVERED: Self = Self::new("of these, redelivered", |counts| counts.reordered_redelivered, &[]);
    const UNKNOWN: Self = Self::new("Unknown", |counts| counts.unknown, &[LedgerCount::Unknown]);
    const REJECTED: Self = Self::new("Rejected", |counts| counts.rejected, &[LedgerCount::Rejected]);
    const FAILED: Self = Self::new(
        "Failed",
        |counts| counts.rejected + counts.unknown,
        &[LedgerCount::Rejected, LedgerCount::Unknown],
    );
    const CORRUPTED: Self = Self::new("Corrupted", |counts| counts.corrupted, &[LedgerCount::Corrupted]);
    const STRAY: Self = Self::new("Stray", |counts| counts.stray, &[LedgerCount::Stray]);
    const RESURRECTED: Self = Self::new("Resurrected", |counts| counts.resurrected, &[]);

    const fn new(title: &'static str, read: ReadCount, gated: &'static [LedgerCount]) -> Self {
        Self { title, read, gated }
    }

    fn called(self, title: &'static str) -> Self {
        Self { title, ..self }
    }

    fn occurs_in(self, run: &Concluded) -> bool {
        run.each().any(|(_, concluded)| (self.read)(&concluded.counts) > 0)
    }

    fn cell(self, run: &Concluded, subject: &Subject) -> String {
        let is_missed = self.gated.iter().any(|count| run.count_misses_limit(subject, *count));
        marked(count((self.read)(&run.about(subject).counts)), is_missed)
    }
}

/// The columns that apply to the run.
fn fields(run: &Concluded) -> Vec<Field> {
    let mut fields = vec![Field::ACKNOWLEDGED, Field::UNKNOWN, Field::REJECTED];
    match run.kind.proof {
        Proof::Calls => return vec![Field::ACKNOWLEDGED.called("Succeeded"), Field::FAILED],
        Proof::Responses => {}
        Proof::GroupOnly => {
            fields.push(Field::RECEIVED.called("Passed"));
            if Field::LOST.occurs_in(run) {
                fields.push(Field::LOST.called("Dead letters"));
            }
        }
        Proof::Results => fields.extend([
            Field::RECEIVED.called("With a result"),
            Field::LOST.called("Missing"),
            Field::DUPLICATED.called("Repeated"),
        ]),
        _ if run.counted == Counted::Operations => return fields_of_operations(run),
        Proof::Ledger | Proof::ReadBack | Proof::History => return fields_of_messages(run),
    }
    fields
}

fn fields_of_operations(run: &Concluded) -> Vec<Field> {
    let mut fields = vec![
        Field::ACKNOWLEDGED.called("Done"),
        Field::REJECTED.called("Refused"),
        Field::UNKNOWN,
        Field::LOST.called("Writes lost"),
    ];
    if run.kind.proof == Proof::ReadBack {
        fields.push(Field::CORRUPTED.called("Wrong responses"));
    }
    fields
}

fn fields_of_messages(run: &Concluded) -> Vec<Field> {
    let mut fields =
        vec![Field::ACKNOWLEDGED, Field::RECEIVED, Field::LOST, Field::DUPLICATED, Field::REORDERED];
    if Field::REDELIVERED.occurs_in(run) {
        fields.push(Field::REDELIVERED);
    }
    fields.extend([Field::UNKNOWN, Field::REJECTED, Field::CORRUPTED, Field::STRAY]);
    if Field::RESURRECTED.occurs_in(run) {
        fields.push(Field::RESURRECTED);
    }
    fields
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
                counts: fields.iter().map(|field| field.cell(run, subject)).collect(),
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
        head: fields.iter().map(|field| field.title).collect(),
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
            let drain_us = backlog.time_to_parity_s * 1e6;
            let is_missed = run
                .measured_phases()
                .iter()
                .any(|phase| run.misses_limit(subject, phase, Metric::DrainTime, drain_us));
            vec![
                subject.name.clone(),
                (trial.index + 1).to_string(),
                count(backlog.messages),
                format!("{} s", significant(backlog.build_s, 3)),
                if_drained(format!("{}/s", significant(backlog.drain_per_s, 3))),
                marked(if_drained(format!("{} s", significant(backlog.time_to_parity_s, 3))), is_missed),
            ]
        })
        .collect();
    let head = ["System", "Trial", "Messages waiting", "Built in", "Drained at", "Drained after"];
    (!rows.is_empty()).then(|| CaptionedTable::new("Backlog by system and trial", &head, rows))
}
