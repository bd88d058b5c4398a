//! How a figure changed from one version, setting or run to another, with the interval of that change.

use std::fmt;

use queuebench_model::Subject;

use crate::{
    conclusion::{gate::counterpart, has_high_error_share},
    record::ComparisonVerdict,
    run::{AckPromise, Run},
    statistics::{
        Direction, Metric, NOISE_THRESHOLD, Rule, Scale, brief_load, compare, fault_set, is_decided,
        is_limited, latency_metric, latency_phase, rate_metric, ratio_across, throughput_phase, unsent_share,
        verdict,
    },
    text::ratio::{against, between},
    words::answer::{Line, short_noun},
};

/// Reads like `p95 48 % higher (41 to 55 %), from 221 ms to 328 ms at 200/s`.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The later figure divided by the earlier one.
    pub ratio: f64,
    /// The 95 % interval of the ratio, if there were enough trials.
    pub ci95: Option<[f64; 2]>,
    /// The words, without a question and a full stop.
    words: Line,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.words.fmt(f)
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

/// The changes of every subject that both runs have. Their statistics must be filled in.
pub(crate) fn changes_since(baseline: &Run, new: &Run) -> Vec<SubjectChange> {
    let of_subject = |to: &Subject| {
        let pair = Pair { run: new, from: counterpart(new, to, baseline)?, to };
        let highest = throughput_phase(new).or_else(|| latency_phase(new));
        Some(SubjectChange {
            subject: to.name.clone(),
            p95: latency_phase(new).and_then(|phase| pair.across_runs(&phase, latency_metric(new, &phase))),
            throughput: highest.and_then(|phase| pair.across_runs(&phase, rate_metric(new, &phase))),
        })
    };
    new.subjects.iter().filter_map(of_subject).collect()
}

/// Two subjects under the same load.
pub(crate) struct Pair<'r> {
    /// The run of the second.
    pub(crate) run: &'r Run,
    pub(crate) from: &'r Subject,
    pub(crate) to: &'r Subject,
}

impl Pair<'_> {
    /// The line for subjects that took turns in the same rounds. `None` if they went through different faults.
    pub(crate) fn line(&self, question: &str, phase: &str, metric: Metric) -> Option<Line> {
        let Self { run, from, to, .. } = *self;
        let found = compare(Rule::of(run), to, from, phase, metric)
            .filter(|_| fault_set(from, phase) == fault_set(to, phase))?;
        let words = self.change(phase, metric, found.ratio, found.ci95, found.verdict)?.words;
        let promise = if AckPromise::of(to).covers(AckPromise::of(from)) { "" } else { "; it promises less" };
        Some(Line { question: question.to_owned(), rest: format!("{}{promise}.", words.rest), ..words })
    }

    /// Rounds of two runs share no disturbances, so they are not paired.
    fn across_runs(&self, phase: &str, metric: Metric) -> Option<Change> {
        let (ratio, ci95) = ratio_across(self.from, self.to, phase, metric)?;
        let found =
            ci95.map_or(ComparisonVerdict::NotEnoughData, |it| verdict(it, metric.better(), NOISE_THRESHOLD));
        self.change(phase, metric, ratio, ci95, found)
    }

    fn change(
        &self,
        phase: &str,
        metric: Metric,
        ratio: f64,
        ci95: Option<[f64; 2]>,
        verdict: ComparisonVerdict,
    ) -> Option<Change> {
        let both = [self.from, self.to];
        let figures = [self.from.figure(phase, metric)?, self.to.figure(phase, metric)?];
        let limited = both.map(|it| is_limited(it, phase));
        let is_partial = matches!(metric, Metric::EndToEndP95 | Metric::ResponseP95)
            && both.iter().any(|it| has_high_error_share(it, phase) || unsent_share(it, phase).is_some());
        let unknown = |why: &str| ("not compared".to_owned(), format!(" ({why})"));
        let mut is_open = false;
        let (amount, doubt) = match (ci95, verdict, limited) {
            _ if is_partial => unknown("a part of the load was rejected or never sent"),
            (None, ..) => unknown("too few trials"),
            (Some(ci95), ComparisonVerdict::Better | ComparisonVerdict::Worse, [false, false]) => {
                let interval = between(ci95);
                (
                    against(ratio),
                    format!(" ({})", interval.trim_end_matches(" higher").trim_end_matches(" lower")),
                )
            }
            // The better one may be better still, so only the near end of the interval holds.
            (Some([low, high]), ComparisonVerdict::Better, [false, true])
            | (Some([low, high]), ComparisonVerdict::Worse, [true, false]) => {
                (format!("at least {}", against(if ratio > 1.0 { low } else { high })), String::new())
            }
            (_, _, [true, _] | [_, true]) => unknown("the harness was the limit"),
            (Some([low, high]), ..) if is_decided(ci95, verdict) => {
                let percent = ((high - 1.0).max(1.0 - low) * 100.0).ceil().max(1.0);
                (format!("the same within {percent:.0} %"), String::new())
            }
            (Some(ci95), ..) => {
                is_open = true;
                ("not clearly changed".to_owned(), format!(" ({})", between(ci95)))
            }
        };
        let scale = Scale::of(metric.unit(), figures.map(|it| it.median));
        let bound = if metric.better() == Direction::Lower { "at most " } else { "at least " };
        let [from, to] = [0, 1].map(|at| {
            format!("{}{}", if limited[at] && !is_partial { bound } else { "" }, scale.labelled(&figures[at]))
        });
        let words = Line {
            question: String::new(),
            result: format!("{} {amount}", short_noun(metric, self.run.counted())),
            rest: format!("{doubt}, from {from} to {to} {}", brief_load(self.run, phase)),
            is_open,
            is_failure: false,
        };
        Some(Change { ratio, ci95, words })
    }
}

#[cfg(test)]
mod tests;
