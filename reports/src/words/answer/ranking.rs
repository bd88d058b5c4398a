//! Words a ranking: one line for each group of equals.

use std::cmp::Reverse;

use queuebench_model::{Direction, Metric};

use super::{Line, phrases};
use crate::{
    conclusion::{Concluded, Entry, Ranking, Rivals, Standing, Subject, Unranked},
    sort::sort_by,
    text::{and, capitalized, range_of_times, significant},
    words::load::{brief_load, column_scale},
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

/// The entries of a group whose figures its line has no room for.
fn unlisted<'a, 'r>(rivals: &'a Rivals<'r>) -> Vec<&'a Entry<'r>> {
    let lists = match (&rivals.all[..], rivals.standing) {
        ([one], _) if one.unsent.is_some() => return vec![one],
        (_, Standing::Won | Standing::Level { .. }) => vec![&rivals.best, &rivals.beaten],
        _ => vec![&rivals.all],
    };
    lists
        .into_iter()
        .filter(|list| list.len() > LISTED_MAX)
        .flat_map(|list| &list[LISTED_MAX - 1..])
        .collect()
}

/// All subjects by one metric.
pub(super) struct WordedRanking {
    pub(super) lines: Vec<Line>,
    /// On the subjects whose figures the lines leave out.
    pub(super) rest: Option<String>,
}

pub(super) fn by_metric(run: &Concluded, phase: &str, metric: Metric) -> WordedRanking {
    let question = Question { run, phase, metric };
    let ranking = Ranking::of(run, phase, metric);
    // The lines have the order of the table.
    let mut listed: Vec<_> = ranking.groups.iter().collect();
    let place = |rivals: &Rivals<'_>| (rivals.conditions.is_embedded, Reverse(rivals.conditions.promise));
    sort_by(&mut listed, |a, b| place(a).cmp(&place(b)));
    // With nobody to rank it against, the line of its gate says it all.
    if run.subjects.len() == 1 && has_gate_line(run, phase, metric) {
        listed.clear();
    }
    let lines = listed.iter().map(|rivals| question.line(rivals)).chain(question.refusals(&ranking.refusing));
    WordedRanking { lines: lines.collect(), rest: question.rest(&ranking) }
}

fn has_gate_line(run: &Concluded, phase: &str, metric: Metric) -> bool {
    let mut results = run.gates.iter().filter(|result| !result.holds || result.is_undecided());
    results.any(|result| result.phase == phase && result.metric == metric.key())
}

/// Who is best by a metric in a phase?
struct Question<'r> {
    run: &'r Concluded,
    phase: &'r str,
    metric: Metric,
}

impl Question<'_> {
    fn line(&self, rivals: &Rivals<'_>) -> Line {
        let mut line = match &rivals.all[..] {
            [one] => self.alone(one),
            _ => self.among(rivals),
        };
        let distinction: String = rivals.distinction.iter().map(|words| format!(", {words}")).collect();
        line.question = self.words(rivals.all.len() > 1) + &distinction;
        let weaker = shortened(rivals.also_beaten.iter().map(ToString::to_string).collect());
        if !weaker.is_empty() {
            let verb = if weaker.len() == 1 { "promises" } else { "promise" };
            line.rest +=
                &format!("; {} also beats {}, which {verb} less", rivals.all[0].name(), and(&weaker));
        }
        line.rest.push('.');
        line
    }

    fn words(&self, has_rivals: bool) -> String {
        let question = phrases::question(self.metric, self.run.counted, has_rivals);
        format!("{question} {}", brief_load(self.run, self.phase))
    }

    fn alone(&self, entry: &Entry<'_>) -> Line {
        let Some(share) = entry.unsent else {
            return Line::from(format!("{}, {}", entry.name(), self.figure(entry)));
        };
        let percent = significant((share * 100.0).min(99.9), 3);
        Line {
            result: format!("not known for {}", entry.name()),
            rest: format!(" ({percent} % of the {} were never sent)", self.run.counted.many()),
            ..Line::default()
        }
    }

    /// Names those whom nobody beats, and then the others in brackets.
    fn among(&self, rivals: &Rivals<'_>) -> Line {
        let Rivals { all, best, beaten, standing, .. } = rivals;
        let figures =
            |entries: &[Entry<'_>]| shortened(entries.iter().map(|entry| self.named(entry)).collect());
        let (limited, unlimited): (Vec<Entry<'_>>, Vec<Entry<'_>>) =
            best.iter().partition(|entry| entry.is_limited);
        let mut left_out = String::new();
        let (result, others) = match standing {
            Standing::Won => (format!("{}, {}", best[0].name(), self.figure(&best[0])), beaten),
            Standing::Unsent => ("not known, as a part of the load was never sent".to_owned(), all),
            // One that is so far behind must not hide how the others compare.
            Standing::HarnessLimited
                if limited.iter().all(|entry| are_far_apart(&best[0], entry))
                    && unlimited.len() + beaten.len() > 1 =>
            {
                let leaders = match &unlimited[..] {
                    [only] => format!("{}, {}", only.name(), self.figure(only)),
                    several => format!("not decided between {}", and(&figures(several))),
                };
                let names = Vec::from_iter(limited.iter().map(Entry::name));
                left_out = format!("; this leaves out {}, where the harness was the limit", and(&names));
                (leaders, beaten)
            }
            Standing::HarnessLimited => ("not known, as the harness was the limit".to_owned(), all),
            Standing::Level { is_open } => {
                let result = if *is_open { "not decided between" } else { "a tie of" };
                (format!("{result} {}", and(&figures(best))), beaten)
            }
            Standing::TooFewTrials => ("too few trials to tell".to_owned(), all),
        };
        Line {
            result,
            rest: if others.is_empty() {
                left_out
            } else {
                format!(" ({}){left_out}", figures(others).join(", "))
            },
            is_open: matches!(standing, Standing::Level { is_open: true }),
            ..Line::default()
        }
    }

    /// Names the subjects that are not ranked because of their rejections.
    fn refusals(&self, refusing: &[&str]) -> Option<Line> {
        let names = shortened(refusing.iter().map(ToString::to_string).collect());
        (!names.is_empty()).then(|| Line {
            question: self.words(false),
            result: format!("not ranked for {}", and(&names)),
            rest: ", which did not accept all requests.".to_owned(),
            ..Line::default()
        })
    }

    /// `nats 1.8 ms`.
    fn named(&self, entry: &Entry<'_>) -> String {
        format!("{} {}", entry.name(), self.figure(entry))
    }

    fn figure(&self, entry: &Entry<'_>) -> String {
        let figure = column_scale(self.run, self.phase, self.metric).labelled(&entry.interval);
        match (entry.is_limited, self.metric.better()) {
            _ if let Some(range) = entry.range => range_of_times(range),
            _ if entry.unsent.is_some() => format!("{figure} for the part that was sent"),
            _ if entry.is_lower_bound => format!("at least {figure}"),
            (false, _) => figure,
            (true, Direction::Lower) => format!("at most {figure}"),
            (true, Direction::Higher) => format!("at least {figure}"),
        }
    }

    fn why_missing(&self, subject: &Subject) -> &'static str {
        match self.metric {
            _ if subject.trials.is_empty() => "completed no trial",
            Metric::Recovery if !subject.row(self.phase).conditions.had_fault() => "no fault hit it",
            Metric::Recovery if subject.figure(self.phase, Metric::Unavailable).is_none() => {
                "its recovery could not be measured"
            }
            Metric::Recovery if subject.recovery_doubt().is_some() => "its recovery is not decided",
            Metric::Recovery => "had not recovered when the phase ended",
            Metric::DrainTime => "did not catch up",
            Metric::EndToEndP95 => "no deliveries",
            _ => "no responses",
        }
    }

    /// The figures that the lines leave out, and why a subject is not ranked; `None` if the lines say it all.
    fn rest(&self, ranking: &Ranking<'_>) -> Option<String> {
        let unlisted = ranking.groups.iter().flat_map(unlisted).map(|entry| self.named(entry));
        let unranked = ranking.unranked.iter().filter_map(|unranked| match unranked {
            Unranked::NoFigure(name) => {
                Some(format!("{name} ({})", self.why_missing(self.run.subject(name)?)))
            }
            Unranked::Refuses(entry) => Some(format!("{} (did not accept all requests)", self.named(entry))),
        });
        let lists = [("of the others", Vec::from_iter(unlisted)), ("not ranked", Vec::from_iter(unranked))];
        let filled = lists.iter().filter(|(_, list)| !list.is_empty());
        let parts: Vec<_> = filled.map(|(what, list)| format!("{what}: {}", list.join(", "))).collect();
        let figure = capitalized(phrases::noun(self.metric));
        (!parts.is_empty())
            .then(|| format!("{figure} {}, {}.", self.run.load_of(self.phase), parts.join("; ")))
    }
}

/// Whether one figure is ten times the other.
fn are_far_apart(a: &Entry<'_>, b: &Entry<'_>) -> bool {
    (a.interval.median / b.interval.median).log10().abs() >= 1.0
}
