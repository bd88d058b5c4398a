//! A subject's highest rate, as the tables of a capacity search show it.

use queuebench_model::{Capacity, CapacityLimit, Verdict};

use crate::{
    conclusion::{Concluded, Subject, verdict_label},
    run::{highest_held, is_unfinished},
    text::rate,
};

#[derive(Default)]
pub(crate) struct CapacityCell {
    /// The rate, or why there is none.
    pub(crate) value: String,
    /// Where the limit lies, if the objective set it.
    pub(crate) interval: Option<String>,
    pub(crate) flag: Option<&'static str>,
    /// Whether the subject may carry more.
    pub(crate) is_lower_bound: bool,
}

impl CapacityCell {
    /// `None` if the run is no search.
    pub(crate) fn for_subject(run: &Concluded, subject: &Subject) -> Option<Self> {
        let found = run.capacity.as_ref()?.subjects.iter().find(|it| it.subject == subject.name);
        let conclusion = run.about(subject);
        if let Some((found, highest)) = found.zip(conclusion.highest_per_s) {
            let flag = why_at_least(found.limited_by);
            let interval = found.limit_ci95.filter(|_| flag.is_none());
            let interval = interval.map(|[low, high]| format!("{}–{}", rate(low), rate(high)));
            return Some(Self { value: rate(highest), interval, flag, is_lower_bound: flag.is_some() });
        }
        let (value, flag) = match conclusion.verdict {
            Some(open @ (Verdict::NotJudged | Verdict::CutShort)) => {
                (verdict_label(open), found.filter(|it| is_unfinished(it)).map(|_| "the search did not end"))
            }
            _ => ("none", found.map(why_none)),
        };
        Some(Self { value: value.to_owned(), flag, ..Self::default() })
    }
}

fn why_at_least(limit: CapacityLimit) -> Option<&'static str> {
    match limit {
        CapacityLimit::Slo => None,
        CapacityLimit::Harness => Some("at least: limited by queuebench"),
        CapacityLimit::UpperBound => Some("at least: the search reached its highest rate"),
        CapacityLimit::Time => Some("at least: the search did not finish"),
    }
}

fn why_none(found: &Capacity) -> &'static str {
    match found.limited_by {
        CapacityLimit::Harness => "no rate could be judged",
        _ if highest_held(found).is_some() => "no rate passed repeatedly",
        _ => "objective met at no rate",
    }
}
