//! Words a ranking: one line for each group of equals.

use std::cmp::Reverse;

use crate::{
    conclusion::{
        groups::Conditions,
        ranking::{Entry, Group, Ranker, Unranked, are_far_apart},
    },
    facts::Counted,
    record::{Run, Subject},
    sort::sort_by,
    statistics::{
        Direction, Metric, fault_set,
        load::{brief_load, load_of},
        scale::column_scale,
    },
    text::{and, capitalized, figures::significant},
    words::answer::{Line, phrases},
};

/// A line lists at most so many subjects in a row. The table has the others.
const LISTED_MAX: usize = 4;

fn shortened(mut items: Vec<String>) -> Vec<String> {
    if items.len() > LISTED_MAX {
        let more = items.split_off(LISTED_MAX - 1).len();
        items.push(format!("{more} more"));
    }
    items
}

impl Ranker<'_> {
    /// The lines, in the order of the table.
    pub(super) fn lines(&self, groups: &[Group<'_>]) -> Vec<Line> {
        let mut listed: Vec<_> = groups.iter().collect();
        let place = |(conditions, _): &Group<'_>| (conditions.is_embedded, Reverse(conditions.promise));
        sort_by(&mut listed, |a, b| place(a).cmp(&place(b)));
        let all: Vec<_> =
            self.run.subjects.iter().map(|it| Conditions::of(self.run, it, self.phase)).collect();
        let line = |group: &&Group<'_>| {
            let (conditions, entries) = group;
            let distinction: String = conditions.among(&all).iter().map(|it| format!(", {it}")).collect();
            let mut line = match &entries[..] {
                [one] => self.alone(one),
                several => self.among(several),
            };
            line.question = self.question(entries.len() > 1) + &distinction;
            line.rest += &self.across(group, groups).unwrap_or_default();
            line.rest.push('.');
            line
        };
        listed.iter().map(line).chain(self.refusals()).collect()
    }

    fn question(&self, has_rivals: bool) -> String {
        let question = phrases::question(self.metric, Counted::of(self.run), has_rivals);
        format!("{question} {}", brief_load(self.run, self.phase))
    }

    fn alone(&self, entry: &Entry<'_>) -> Line {
        let Some(share) = entry.unsent else {
            return Line::from(format!("{}, {}", entry.name(), self.figure(entry)));
        };
        let (percent, many) = (significant((share * 100.0).min(99.9), 3), Counted::of(self.run).many());
        Line {
            result: format!("not known for {}", entry.name()),
            rest: format!(" ({percent} % of the {many} were never sent)"),
            ..Line::default()
        }
    }

    /// Names those whom nobody beats, and then the others in brackets.
    fn among(&self, entries: &[Entry<'_>]) -> Line {
        let all: Vec<_> = entries.iter().collect();
        let (beaten, best): (Vec<&Entry<'_>>, Vec<_>) =
            all.iter().partition(|one| all.iter().any(|other| self.beats(other, one)));
        let figures = |entries: &[&Entry<'_>]| shortened(entries.iter().map(|it| self.named(it)).collect());
        let line = |result: &str, others: &[&Entry<'_>]| Line {
            result: result.to_owned(),
            rest: if others.is_empty() {
                String::new()
            } else {
                format!(" ({})", figures(others).join(", "))
            },
            ..Line::default()
        };
        let has_interval = |other: &&Entry<'_>| {
            self.comparison(best[0].name(), other.name()).is_some_and(|it| it.ci95.is_some())
        };
        match &best[..] {
            [winner] => line(&format!("{}, {}", winner.name(), self.figure(winner)), &beaten),
            _ if best.iter().any(|it| it.unsent.is_some()) => {
                line("not known, as a part of the load was never sent", &all)
            }
            _ if best.iter().any(|it| it.is_limited) => line("not known, as the harness was the limit", &all),
            [first, others @ ..] if others.iter().all(has_interval) => {
                let result = if are_far_apart(&best) { "not decided between" } else { "a tie of" };
                Line {
                    is_open: others.iter().any(|other| !self.is_decided(first, other)),
                    ..line(&format!("{result} {}", and(&figures(&best))), &beaten)
                }
            }
            _ => line("too few trials to tell", &all),
        }
    }

    /// Says whom a group's best subject beats although it promises more.
    fn across(&self, (conditions, group): &Group<'_>, groups: &[Group<'_>]) -> Option<String> {
        let best = group.first()?;
        let weaker = groups.iter().filter(|(other, _)| other != conditions && conditions.may_beat(other));
        let beaten = weaker.flat_map(|(_, group)| group).filter(|other| self.beats(best, other));
        let names = shortened(beaten.map(|entry| entry.name().to_owned()).collect());
        let verb = if names.len() == 1 { "promises" } else { "promise" };
        (!names.is_empty())
            .then(|| format!("; {} also beats {}, which {verb} less", best.name(), and(&names)))
    }

    /// Names the subjects that are not ranked because of their rejections.
    fn refusals(&self) -> Option<Line> {
        let refusing = self.run.subjects.iter().filter(|subject| self.refuses(subject));
        let names = shortened(refusing.map(|subject| subject.name.clone()).collect());
        (!names.is_empty()).then(|| Line {
            question: self.question(false),
            result: format!("not ranked for {}", and(&names)),
            rest: ", which did not accept all requests.".to_owned(),
            ..Line::default()
        })
    }
}

/// All subjects by one metric.
pub(super) struct Ranking {
    pub(super) lines: Vec<Line>,
    /// Each subject's figure, or the reason why it has none.
    pub(super) figures: String,
}

pub(super) fn by_metric(run: &Run, phase: &str, metric: Metric) -> Ranking {
    let ranker = Ranker { run, phase, metric };
    let (groups, unranked) = ranker.groups();
    Ranking { lines: ranker.lines(&groups), figures: ranker.all_figures(&groups, &unranked) }
}

impl Ranker<'_> {
    /// `nats 1.8 ms`.
    fn named(&self, entry: &Entry<'_>) -> String {
        format!("{} {}", entry.name(), self.figure(entry))
    }

    fn figure(&self, entry: &Entry<'_>) -> String {
        let figure = column_scale(self.run, self.phase, self.metric).labelled(&entry.interval);
        match (entry.is_limited, self.metric.better()) {
            _ if entry.unsent.is_some() => format!("{figure} for the part that was sent"),
            (false, _) => figure,
            (true, Direction::Lower) => format!("at most {figure}"),
            (true, Direction::Higher) => format!("at least {figure}"),
        }
    }

    fn why_missing(&self, subject: &Subject) -> &'static str {
        match self.metric {
            _ if subject.trials.is_empty() => "completed no trial",
            Metric::Recovery if fault_set(subject, self.phase).is_empty() => "no fault hit it",
            Metric::Recovery if subject.figure(self.phase, Metric::Unavailable).is_none() => {
                "its recovery could not be measured"
            }
            Metric::Recovery => "had not recovered when the phase ended",
            Metric::DrainTime => "did not catch up",
            Metric::EndToEndP95 => "no deliveries",
            _ => "no responses",
        }
    }

    /// Lists every subject's figure, group by group.
    fn all_figures(&self, groups: &[Group<'_>], unranked: &[Unranked<'_>]) -> String {
        let mut parts = Vec::new();
        for (index, (conditions, group)) in groups.iter().enumerate() {
            let figures: Vec<String> = group.iter().map(|entry| self.named(entry)).collect();
            let apart = if index == 0 {
                String::new()
            } else {
                format!("ranked apart, {}: ", conditions.qualifier(&groups[0].0))
            };
            parts.push(apart + &figures.join(", "));
        }
        if !unranked.is_empty() {
            let why = |unranked: &Unranked<'_>| match unranked {
                Unranked::NoFigure(subject) => format!("{} ({})", subject.name, self.why_missing(subject)),
                Unranked::Refuses(entry) => format!("{} (did not accept all requests)", self.named(entry)),
            };
            parts.push(format!("not ranked: {}", unranked.iter().map(why).collect::<Vec<_>>().join(", ")));
        }
        format!(
            "{} {}: {}.",
            capitalized(phrases::noun(self.metric)),
            load_of(self.run, self.phase),
            parts.join("; ")
        )
    }
}
