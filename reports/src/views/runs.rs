//! The page of several runs side by side, each system compared with the first run that has it.

use queuebench_model::Metric;
use queuebench_outputs::summary::Summary;
use serde::Serialize;

use super::{
    change_table::{ColouredTable, OnPage, coloured, compared_metrics},
    page::{Notes, notes},
    tables,
};
use crate::{
    conclusion::{Concluded, Mark, RunComparison, Subject},
    histograms::Histograms,
    text::{Figure, Scale, distinct, ratio},
    views::{chart::Section, palette::Palette},
    words::{
        answer::short_noun,
        marks::other_miss,
        run_comparison::{Comparison, LETTERS},
        summary_table::State,
    },
};
use differences::differences;

mod charts;
mod differences;

/// The most runs that a page holds.
pub const RUNS_MAX: usize = LETTERS.len();

/// The page.
#[derive(Debug, Serialize)]
pub(crate) struct Page {
    title: String,
    summary: Summary,
    notes: Vec<Notes>,
    /// The curves of all runs in one chart.
    curves: Option<Section>,
    /// The table of the answer: one for each pair of runs.
    change_tables: Vec<ColouredTable>,
    differences: Vec<Vec<String>>,
    tables: Vec<PhaseTable>,
    sections: Vec<Section>,
    /// Those of each run.
    trials: Vec<Vec<tables::Trials>>,
    records: Vec<String>,
}

/// A later run against an earlier one in one phase.
#[derive(Debug, Serialize)]
struct PhaseTable {
    phase: String,
    letters: [&'static str; 2],
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    subject: String,
    place: u8,
    metric: String,
    unit: &'static str,
    cells: [Cell; 2],
    ratio: String,
    interval: Option<String>,
    state: State,
}

#[derive(Debug, Serialize)]
struct Cell {
    figure: Figure,
    /// Whether it missed a limit of its run.
    is_missed: bool,
    /// The figure that missed one in its place, like `3.01 s in trial 2`.
    other_miss: Option<String>,
}

/// A run under its letter.
#[derive(Clone, Copy)]
struct LabelledRun<'r> {
    letter: &'static str,
    run: &'r Concluded,
    histograms: &'r Histograms,
}

/// An earlier and a later run, and the systems that the earlier one is the first to have.
struct Pair<'r> {
    runs: [LabelledRun<'r>; 2],
    /// Each system in both runs, with its figures.
    subjects: Vec<([&'r Subject; 2], Vec<RunComparison>)>,
}

fn pairs<'r>(runs: &[LabelledRun<'r>]) -> Vec<Pair<'r>> {
    let concluded = Vec::from_iter(runs.iter().map(|one| one.run));
    let mut all = Vec::new();
    for (index, later) in runs.iter().enumerate() {
        for (earlier_index, earlier) in runs[..index].iter().enumerate() {
            let mut subjects = Vec::new();
            for subject in &later.run.subjects {
                if let Some((first_index, before)) = later.run.first_counterpart(subject, &concluded[..index])
                    && first_index == earlier_index
                {
                    let sides = [before, subject];
                    let mut figures = RunComparison::all([earlier.run, later.run], sides);
                    figures.sort_by_key(|figure| Metric::all().position(|metric| metric == figure.metric));
                    subjects.push((sides, figures));
                }
            }
            all.push(Pair { runs: [*earlier, *later], subjects });
        }
    }
    all
}

impl Pair<'_> {
    fn figures(&self) -> impl Iterator<Item = &RunComparison> {
        self.subjects.iter().flat_map(|(_, figures)| figures)
    }

    /// `None` if the two share no figure in this phase.
    fn table(&self, phase: &str, names_runs: bool, palette: &Palette) -> Option<PhaseTable> {
        let runs = self.runs.map(|one| one.run);
        let mut rows = Vec::new();
        for (sides, figures) in &self.subjects {
            let of_phase = figures.iter().filter(|figure| figure.phase == phase);
            rows.extend(of_phase.map(|figure| row(runs, *sides, figure, palette)));
        }
        if rows.is_empty() {
            return None;
        }
        let letters = self.runs.map(|one| one.letter);
        let mut phase = format!("{phase}: {}", runs[0].load_of(phase));
        if names_runs {
            phase += &format!(", {} against {}", letters[1], letters[0]);
        }
        Some(PhaseTable { phase, letters, rows })
    }
}

impl Page {
    /// `records` are those of the runs, each ready for a script element.
    pub(crate) fn from_runs(runs: &[(Concluded, &Histograms)], records: Vec<String>) -> Self {
        let letters = LETTERS.into_iter().zip(runs);
        let runs: Vec<LabelledRun<'_>> =
            letters.map(|(letter, (run, histograms))| LabelledRun { letter, run, histograms }).collect();
        let palette = Palette::for_runs(runs.iter().map(|one| one.run));
        let pairs = pairs(&runs);
        let phases = distinct(pairs.iter().flat_map(Pair::figures).map(|figure| &figure.phase));
        let mut tables = Vec::new();
        for phase in &phases {
            tables.extend(pairs.iter().filter_map(|pair| pair.table(phase, runs.len() > 2, &palette)));
        }
        let Comparison { summary, tables: change_tables } =
            Comparison::of_runs(&Vec::from_iter(runs.iter().map(|one| one.run)));
        let metrics = compared_metrics(&change_tables);
        let on_page = Vec::from_iter(runs.iter().map(|one| OnPage {
            letter: one.letter,
            run: one.run,
            prefix: format!("{}-", one.letter),
        }));
        Self {
            trials: runs.iter().map(|one| tables::trials(one.run, &palette, &metrics)).collect(),
            title: format!("{} · queuebench", summary.title),
            notes: notes(&summary.notes),
            summary,
            change_tables: coloured(change_tables, &on_page, &palette),
            curves: charts::curves(&runs, &palette),
            differences: differences(&runs),
            tables,
            sections: charts::sections(&runs, &pairs, &phases, &palette),
            records,
        }
    }
}

fn row(runs: [&Concluded; 2], sides: [&Subject; 2], comparison: &RunComparison, palette: &Palette) -> Row {
    let RunComparison { ref phase, metric, first, second, .. } = *comparison;
    let scale = Scale::for_values(metric.unit(), [first.median, second.median]);
    let cell = |at: usize, figure| Cell {
        figure: scale.figure(&figure),
        is_missed: runs[at].mark(sides[at], phase, metric) == Mark::Missed,
        other_miss: other_miss(runs[at], sides[at], phase, metric),
    };
    // A latency that grows with a backlog has no ratio.
    let (ratio, interval) = match sides.map(|side| side.row(phase).grows_with_load(metric)) {
        [false, false] => (ratio::against(comparison.ratio), comparison.ci95.map(ratio::between)),
        [true, false] => ("no longer falls behind".to_owned(), None),
        [false, true] => ("now falls behind".to_owned(), None),
        [true, true] => ("falls behind in both".to_owned(), None),
    };
    Row {
        subject: sides[1].name.clone(),
        place: palette.place(&sides[1].name),
        metric: match metric {
            Metric::Throughput | Metric::Received => short_noun(metric, runs[1].counted),
            _ => metric.title().into_owned(),
        },
        unit: scale.word,
        cells: [cell(0, first), cell(1, second)],
        ratio,
        interval,
        state: tables::comparison_state(comparison.verdict, comparison.ci95),
    }
}
