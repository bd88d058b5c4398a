//! How a figure changed from one version, setting or run to another, with the interval of that change.

use std::fmt;

use queuebench_model::{Direction, Metric};

use crate::{
    conclusion::{Concluded, Difference, Shown, Subject},
    text::{
        Scale,
        ratio::{against, between},
    },
    words::{
        answer::{Line, short_noun},
        load::brief_load,
    },
};

/// Reads like `p95 48 % higher (41 to 55 %), from 221 ms to 328 ms at 200/s`.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The later figure divided by the earlier one.
    pub ratio: f64,
    /// The 95 % interval of the ratio, if there were enough trials.
    pub ci95: Option<[f64; 2]>,
    /// The words, without a question and a full stop.
    words: ChangeLine,
}

/// A change in words.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ChangeLine {
    /// For the answer.
    pub(crate) with_figures: Line,
    /// For its place below the table, which has the figures.
    pub(crate) brief: Line,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.words.with_figures.fmt(f)
    }
}

/// What changed for one subject. A figure is `None` if one of the runs lacks it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SubjectChange {
    /// Its name in the later run.
    pub subject: String,
    /// The p95 that a user gets.
    pub p95: Option<Change>,
    /// The rate that a user gets.
    pub throughput: Option<Change>,
}

/// The changes of every subject that both runs have.
pub(crate) fn changes_since(baseline: &Concluded, new: &Concluded) -> Vec<SubjectChange> {
    let of_subject = |to: &Subject| {
        let pair = Pair { run: new, from: new.counterpart(to, baseline)?, to };
        let highest = new.throughput_phase().or_else(|| new.latency_phase());
        Some(SubjectChange {
            subject: to.name.clone(),
            p95: new.latency_phase().and_then(|phase| pair.across_runs(&phase, new.latency_metric(&phase))),
            throughput: highest.and_then(|phase| pair.across_runs(&phase, new.rate_metric(&phase))),
        })
    };
    new.subjects.iter().filter_map(of_subject).collect()
}

/// Two subjects under the same load.
pub(crate) struct Pair<'r> {
    /// The run of the second.
    pub(crate) run: &'r Concluded,
    pub(crate) from: &'r Subject,
    pub(crate) to: &'r Subject,
}

impl Pair<'_> {
    /// The line for subjects that took turns in the same rounds. `None` if they went through different faults, and in a
    /// first look.
    pub(crate) fn line(&self, question: &str, phase: &str, metric: Metric) -> Option<ChangeLine> {
        let Self { run, from, to, .. } = *self;
        if let Some(failed) = Difference::failed_side([from, to], phase, metric) {
            let line = Line {
                question: question.to_owned(),
                result: format!("{} not compared", short_noun(metric, run.counted)),
                rest: format!(" ({} failed too much of the load) {}.", failed.name, brief_load(run, phase)),
                ..Line::default()
            };
            return Some(ChangeLine { with_figures: line.clone(), brief: line });
        }
        let difference = Difference::in_rounds(run, [from, to], phase, metric)?;
        let mut words = self.change(phase, metric, difference)?.words;
        for line in [&mut words.with_figures, &mut words.brief] {
            question.clone_into(&mut line.question);
            line.rest.push_str(match [to.promise.covers(from.promise), from.promise.covers(to.promise)] {
                [true, true] => ".",
                [true, false] => "; it guarantees more.",
                [false, _] => "; it guarantees less.",
            });
        }
        Some(words)
    }

    fn across_runs(&self, phase: &str, metric: Metric) -> Option<Change> {
        self.change(phase, metric, Difference::across_runs([self.from, self.to], phase, metric)?)
    }

    fn change(&self, phase: &str, metric: Metric, difference: Difference) -> Option<Change> {
        let Difference { ratio, ci95, shown, are_bounds } = difference;
        let figures = [self.from.figure(phase, metric)?, self.to.figure(phase, metric)?];
        let unknown = |why: &str| ("not compared".to_owned(), format!(" ({why})"));
        let (amount, doubt) = match shown {
            Shown::PartialLoad => unknown("a part of the load was rejected or never sent"),
            Shown::Backlog => match [self.from, self.to].map(|subject| subject.row(phase).fell_behind()) {
                [true, true] => unknown("both fell behind"),
                [true, false] => unknown("the first fell behind"),
                [false, _] => unknown("the second fell behind"),
            },
            Shown::TooFewTrials => unknown("too few trials"),
            Shown::HarnessLimited => unknown("queuebench was the bottleneck"),
            Shown::Change(ci95) => {
                let interval = between(ci95);
                (
                    against(ratio),
                    format!(" ({})", interval.trim_end_matches(" higher").trim_end_matches(" lower")),
                )
            }
            Shown::AtLeast(ratio) => (format!("at least {}", against(ratio)), String::new()),
            Shown::Same(share) => {
                (format!("the same within {:.0} %", (share * 100.0).ceil().max(1.0)), String::new())
            }
            Shown::Open(ci95) => ("not clearly changed".to_owned(), format!(" ({})", between(ci95))),
        };
        let scale = Scale::for_values(metric.unit(), figures.map(|it| it.median));
        let bound = if metric.better() == Direction::Lower { "at most " } else { "at least " };
        let [from, to] = [0, 1]
            .map(|at| format!("{}{}", if are_bounds[at] { bound } else { "" }, scale.labelled(&figures[at])));
        let load = brief_load(self.run, phase);
        let brief = Line {
            result: format!("{} {amount}", short_noun(metric, self.run.counted)),
            rest: format!("{doubt} {load}"),
            is_open: matches!(shown, Shown::Open(_)),
            ..Line::default()
        };
        let with_figures = Line { rest: format!("{doubt}, from {from} to {to} {load}"), ..brief.clone() };
        Some(Change { ratio, ci95, words: ChangeLine { with_figures, brief } })
    }
}

#[cfg(test)]
mod tests;
