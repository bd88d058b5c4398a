//! The table of a comparison: a row for each subject and figure, with the baseline, the later run and the change.

use queuebench_model::{Direction, Metric};
use queuebench_outputs::summary::SummaryTable;
use serde::Serialize;

use super::{Named, Pair};
use crate::{
    conclusion::{DeliveryState, MainChange, Mark, Origin, Outcome, SubjectChanges, Value},
    run::Counted,
    text::{
        Scale, or_dash, range_of_times,
        ratio::{against, between},
        significant, with_unit,
    },
    words::{
        answer::short_noun,
        marks::marked,
        summary_table::{State, delivery},
    },
};

#[derive(Debug, Serialize)]
pub(crate) struct ChangeTable {
    /// The names of the baseline and of the later run.
    runs: [String; 2],
    #[serde(skip)]
    pub(crate) letters: [&'static str; 2],
    pub(crate) rows: Vec<ChangeRow>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ChangeRow {
    pub(crate) subject: String,
    /// Whether it is its subject's first row.
    is_first: bool,
    figure: String,
    /// Each run's text, and the smaller one below it.
    values: [(String, String); 2],
    /// Whether each run's figure missed a limit of that run.
    is_missed: [bool; 2],
    /// `None` in the row of a delivery.
    change: Option<State>,
    /// The interval of the ratio.
    detail: String,
    /// For each run, the subject's name there and the trials from which its figure comes.
    #[serde(skip)]
    pub(crate) origins: [Option<(String, Origin)>; 2],
    /// The metric in the unit of its figures. `None` in the row of a delivery.
    #[serde(skip)]
    pub(crate) metric: Option<(Metric, Scale)>,
}

impl ChangeTable {
    pub(super) fn from_pair(Pair { baseline, later, changes }: &Pair<'_>) -> Self {
        let runs = [*baseline, *later];
        let mut rows = Vec::new();
        for subject in &changes.subjects {
            let first = rows.len();
            rows.extend(delivery_row(runs, subject));
            rows.extend(subject.figures.iter().map(|figure| row(subject, figure, runs[1].run.counted)));
            if let Some(row) = rows.get_mut(first) {
                row.is_first = true;
            }
        }
        Self { runs: runs.map(|one| one.heading.clone()), letters: runs.map(|one| one.letter), rows }
    }

    /// For Markdown and terminals.
    pub(super) fn plain(&self) -> SummaryTable {
        let cells = |row: &ChangeRow| {
            let [before, after] = row.values.clone();
            let change = row.change.as_ref().map(State::to_string).unwrap_or_default();
            let plain = |text: &String| (text.clone(), String::new());
            vec![plain(&row.subject), plain(&row.figure), before, after, (change, row.detail.clone())]
        };
        let [baseline, later] = self.runs.clone();
        SummaryTable {
            head: vec!["system".to_owned(), "figure".to_owned(), baseline, later, "change".to_owned()],
            right_aligned: vec![false, false, true, true, false],
            secondary: Vec::new(),
            rows: self.rows.iter().map(cells).collect(),
            intervals_from: 2,
        }
    }
}

/// `None` where the answer says that nothing was lost, or the subject had no trial.
fn delivery_row(runs: [&Named<'_>; 2], subject: &SubjectChanges<'_>) -> Option<ChangeRow> {
    let sides = [0, 1].map(|index| Some((runs[index].run, subject.sides[index]?)));
    let (_, doubted) = sides.into_iter().flatten().find(|(run, side)| {
        !matches!(run.about(side).state, DeliveryState::NoneLost | DeliveryState::NotMeasured)
    })?;
    Some(ChangeRow {
        subject: subject.name.to_owned(),
        is_first: false,
        figure: doubted.kind.terms.verdict_heading.to_owned(),
        values: sides
            .map(|side| (or_dash(side.map(|(run, side)| delivery(run, side).to_string())), String::new())),
        is_missed: [false; 2],
        change: None,
        detail: String::new(),
        origins: [None, None],
        metric: None,
    })
}

fn row(subject: &SubjectChanges<'_>, figure: &MainChange, counted: Counted) -> ChangeRow {
    let scale = scale(figure);
    let interval =
        |value: Option<Value>| scale.figure(&value.filter(|value| value.range.is_none())?.interval).interval;
    let [before, after] = figure.values.map(|value| or_dash(value.map(|value| cell(figure, value))));
    let mut below = figure.values.map(|value| interval(value).unwrap_or_default());
    if figure.loads[0] != figure.loads[1] {
        below = figure.loads.each_ref().map(|load| brief(load));
    }
    // A version is a part of a name, so the baseline may know the subject under another.
    if let [Some(old), Some(new)] = subject.sides
        && old.name != new.name
    {
        below = [old.name.clone(), new.name.clone()];
    }
    for (below, mark) in below.iter_mut().zip(&figure.marks) {
        if let Mark::MissedElsewhere(other) = mark {
            *below = marked(other.clone(), true);
        }
    }
    let [below_before, below_after] = below;
    let is_missed = figure.marks.each_ref().map(|mark| *mark == Mark::Missed);
    let (change, detail) = change(figure);
    ChangeRow {
        subject: subject.name.to_owned(),
        is_first: false,
        figure: figure_name(figure, counted),
        values: [(marked(before, is_missed[0]), below_before), (marked(after, is_missed[1]), below_after)],
        is_missed,
        change: Some(change),
        detail,
        origins: [0, 1].map(|at| Some((subject.sides[at]?.name.clone(), figure.origins[at].clone()?))),
        metric: Some((figure.metric, scale)),
    }
}

fn change(figure: &MainChange) -> (State, String) {
    let interval = figure.ci95.map(between).unwrap_or_default();
    let amount = figure.ratio.filter(|ratio| *ratio > 0.0).map(against);
    let with_amount =
        |word: &str| amount.as_ref().map_or(word.to_owned(), |amount| format!("{word}, {amount}"));
    let state = match figure.outcome {
        Outcome::FallsBehind => State::bad("falls behind"),
        Outcome::Failed => State::bad("failed"),
        Outcome::Missing => State::plain("–", "not measured"),
        Outcome::Worse => State::bad(with_amount("worse")),
        Outcome::SeemsWorse => State::plain("△", with_amount("seems worse")),
        Outcome::StillBehind => State::plain("△", "falls behind in both"),
        Outcome::DeliveryInDoubt => State::plain("?", "delivery in doubt"),
        Outcome::NoLongerBehind => State::good("no longer falls behind"),
        Outcome::Better => State::good(with_amount("better")),
        Outcome::NotDecided => State::plain("?", "inconclusive"),
        Outcome::TooFewTrials => State::plain("?", "too few trials"),
        Outcome::NoRatio => State::plain("?", "no ratio to zero"),
        Outcome::HarnessLimited => State::plain("?", "limited by queuebench"),
        Outcome::OnlyABound => State::plain("?", "only a bound"),
        Outcome::Alike => State::plain("≈", "alike"),
        Outcome::New => State::plain("–", "new"),
    };
    let is_judged = matches!(
        figure.outcome,
        Outcome::Worse | Outcome::SeemsWorse | Outcome::Better | Outcome::NotDecided | Outcome::Alike
    );
    (state, if is_judged { interval } else { String::new() })
}

/// Like `p95 at 500/s`. Where the runs had different loads, their cells name them.
pub(super) fn figure_name(figure: &MainChange, counted: Counted) -> String {
    let noun = short_noun(figure.metric, counted);
    let [before, after] = &figure.loads;
    if before == after { format!("{noun} {}", brief(after)) } else { noun }
}

pub(super) fn brief(load: &str) -> String {
    load.replace(" messages/s", "/s")
}

fn scale(figure: &MainChange) -> Scale {
    Scale::for_values(figure.metric.unit(), figure.values.iter().flatten().map(|value| value.interval.median))
}

/// A number in the unit of both runs. It has the three digits that a gate's result has too.
fn number(figure: &MainChange, number: f64) -> String {
    significant(number / scale(figure).factor, 3)
}

/// Like `708 ms`, `≤708 ms` or `690–708 ms`.
fn cell(figure: &MainChange, value: Value) -> String {
    let number = |value| number(figure, value);
    let text = match value.range {
        // A histogram has no zero.
        Some([..1.0, f64::INFINITY]) => return "?".to_owned(),
        Some([..1.0, highest]) => format!("≤{}", number(highest)),
        Some([lowest, f64::INFINITY]) => format!("≥{}", number(lowest)),
        Some([lowest, highest]) => format!("{}–{}", number(lowest), number(highest)),
        None => format!("{}{}", bound(figure, value, ["≤", "≥"]), number(value.interval.median)),
    };
    with_unit(&text, scale(figure).word)
}

/// The baseline's value and the later run's for a sentence, like `708 ms` or `at most 708 ms`.
pub(super) fn values(figure: &MainChange) -> [Option<String>; 2] {
    let text = |value: Value| match value.range {
        Some(range) => range_of_times(range),
        None => {
            let median = with_unit(&number(figure, value.interval.median), scale(figure).word);
            format!("{}{median}", bound(figure, value, ["at most ", "at least "]))
        }
    };
    figure.values.map(|value| value.map(text))
}

/// What stands before a figure that the harness held back.
fn bound(figure: &MainChange, value: Value, [at_most, at_least]: [&'static str; 2]) -> &'static str {
    match figure.metric.better() {
        _ if !value.is_limited => "",
        Direction::Lower => at_most,
        _ => at_least,
    }
}
