//! Words a ranking as one sentence, with a clause for each group of equals.

use std::cmp::Reverse;

use queuebench_model::{Direction, Metric};

use super::{Line, faults, phrases};
use crate::{
    conclusion::{Concluded, Conditions, Entry, Rivals, Standing, ranking},
    text::{Clause, and, capitalized, range_of_times},
    words::{
        fault_cost,
        load::{brief_load, column_scale},
    },
};

/// A sentence names at most so many subjects. The table has the others.
const NAMED_MAX: usize = 4;

/// Like `At 2,000/s, nats has the lowest p95: 2.4 ms, against 14 ms for kafka.` `None` if nobody has a sound figure.
pub(super) fn sentence(run: &Concluded, phase: &str, metric: Metric) -> Option<Line> {
    // With nobody to rank it against, the line of its gate says it all.
    if run.subjects.len() == 1 && has_gate_line(run, phase, metric) {
        return None;
    }
    let groups = main_groups(run, phase, metric);
    // Nobody had anything to recover from.
    let entries = || groups.iter().flat_map(|rivals| &rivals.all);
    if metric == Metric::Recovery && entries().all(|entry| entry.interval.median <= 0.0) {
        return None;
    }
    let conditions: Vec<&Conditions> = groups.iter().map(|rivals| &rivals.conditions).collect();
    let subjects = groups.iter().map(|rivals| rivals.all.len()).sum::<usize>();
    let room = if subjects <= NAMED_MAX { NAMED_MAX } else { NAMED_MAX / groups.len() };
    let question = Question { run, phase, metric, is_only_group: groups.len() == 1, room };
    let load = match metric {
        Metric::Recovery => faults::opening(run),
        _ => capitalized(&brief_load(run, phase)),
    };
    let apart = |rivals: &Rivals<'_>| rivals.conditions.among(&conditions);
    let clauses: Vec<Clause> =
        groups.iter().flat_map(|rivals| question.clauses(rivals, &apart(rivals))).collect();
    let text = if clauses.is_empty() {
        let refusing = run.subjects.iter().filter(|subject| subject.row(phase).gains_by_failures(metric));
        let names: Vec<&str> = refusing.map(|subject| subject.name.as_str()).collect();
        names.first()?;
        format!("{load}, {} did not accept all requests.", and(&names))
    } else if clauses.len() == groups.len() {
        format!("{load}, {}.", Clause::join(&clauses))
    } else {
        // The words that set a group apart stand once, before its clauses.
        let part = |rivals| format!("{}, {}", apart(rivals), Clause::join(&question.clauses(rivals, "")));
        format!("{load}{}.", groups.iter().map(part).collect::<Vec<_>>().join(";"))
    };
    Some(Line {
        is_open: groups.iter().any(|rivals| rivals.standing == Standing::Level { is_open: true }),
        ..Line::from(text)
    })
}

/// A sentence for each subject that beats others although it promises more.
pub(super) fn wins_across_promises(run: &Concluded, phase: &str, metric: Metric) -> Vec<String> {
    let sentence = |rivals: &Rivals<'_>| {
        let verb = if rivals.also_beaten.len() == 1 { "guarantees" } else { "guarantee" };
        format!(
            "In {} {}, {} also beats {}, which {verb} less.",
            phrases::short_noun(metric, run.counted),
            brief_load(run, phase),
            rivals.all[0].name(),
            and(&rivals.also_beaten)
        )
    };
    main_groups(run, phase, metric)
        .iter()
        .filter(|rivals| !rivals.also_beaten.is_empty())
        .map(sentence)
        .collect()
}

/// The largest groups, in the order of the table. A queue in our own process is only a yardstick beside a server.
fn main_groups<'r>(run: &'r Concluded, phase: &'r str, metric: Metric) -> Vec<Rivals<'r>> {
    let mut groups = ranking(run, phase, metric);
    let has_servers = groups.iter().any(|rivals| !rivals.conditions.is_embedded);
    groups.retain(|rivals| rivals.conditions.is_ranked() && !(has_servers && rivals.conditions.is_embedded));
    groups.truncate(NAMED_MAX);
    groups.sort_by_key(|group| Reverse(group.conditions.promise));
    groups
}

fn has_gate_line(run: &Concluded, phase: &str, metric: Metric) -> bool {
    let mut lines = run.gates().iter().filter(|line| !line.result.holds || line.is_inconclusive());
    lines.any(|line| line.result.phase == phase && line.result.metric == metric.key())
}

/// Who is best by a metric in a phase?
struct Question<'r> {
    run: &'r Concluded,
    phase: &'r str,
    metric: Metric,
    is_only_group: bool,
    /// How many subjects of a group get a figure.
    room: usize,
}

impl Question<'_> {
    /// `apart` sets the group apart from the others, like ` with flushing`.
    fn clauses(&self, rivals: &Rivals<'_>, apart: &str) -> Vec<Clause> {
        let Rivals { all, best, beaten, standing, is_first_look, best_of_unlimited, .. } = rivals;
        let title = phrases::best(self.metric, self.run.counted);
        let unknown = |why: &str| Clause::whole(format!("{title}{apart} is not known, as {why}"));
        let clause = match standing {
            _ if all.len() == 1 || *is_first_look => return self.figures(all, apart),
            Standing::TooFewTrials => return self.figures(all, apart),
            Standing::Won => self.winner(&best[0], beaten, apart),
            Standing::Level { is_open: true } => self.undecided(best, apart),
            Standing::Level { is_open: false } => Clause::new(
                &and(&self.few(best, |entry| entry.name().to_owned())),
                &format!("tie for {title}"),
                &format!("{apart} (about {})", self.figure(&best[0])),
            ),
            Standing::OwnChoice => {
                let named = self.few(best, |entry| format!("{} ({})", entry.name(), self.figure(entry)));
                unknown(&format!(
                    "the difference between {} may come from a setting of queuebench",
                    and(&named)
                ))
            }
            Standing::Unsent => unknown("a part of the load was never sent"),
            Standing::ClocksUncertain => unknown("the shards' clocks are too uncertain"),
            // It must not hide how the others compare.
            Standing::HarnessLimited if let Some(leader) = best_of_unlimited => {
                let limited = Vec::from_iter(all.iter().filter(|entry| entry.is_limited).map(Entry::name));
                unknown(&format!(
                    "queuebench was the bottleneck for {}; {} leads the others with {}",
                    and(&limited),
                    leader.name(),
                    self.figure(leader)
                ))
            }
            Standing::HarnessLimited => unknown("queuebench was the bottleneck"),
        };
        vec![clause]
    }

    /// The figures of the best, without a verdict.
    fn figures(&self, entries: &[Entry<'_>], apart: &str) -> Vec<Clause> {
        let verb = phrases::has(self.metric, self.run.counted);
        let clause =
            |entry: &Entry<'_>| Clause::new(entry.name(), &verb, &format!(" {}{apart}", self.figure(entry)));
        entries.iter().take(self.room).map(clause).collect()
    }

    fn winner(&self, winner: &Entry<'_>, beaten: &[Entry<'_>], apart: &str) -> Clause {
        let figure = self.figure(winner);
        let figures = match beaten.first() {
            Some(next) if self.is_only_group => {
                format!(": {figure}, against {} for {}", self.figure(next), next.name())
            }
            _ => format!("{apart} ({figure})"),
        };
        Clause::new(winner.name(), &format!("has {}", phrases::best(self.metric, self.run.counted)), &figures)
    }

    fn undecided(&self, best: &[Entry<'_>], apart: &str) -> Clause {
        let named = self.few(best, |entry| format!("{} ({})", entry.name(), self.figure(entry)));
        let title = phrases::best(self.metric, self.run.counted);
        Clause::whole(format!("{title}{apart} is inconclusive between {}", and(&named)))
    }

    /// The words for as many entries as a group has room for, and a count of the others.
    fn few(&self, entries: &[Entry<'_>], words: impl Fn(&Entry<'_>) -> String) -> Vec<String> {
        let room = self.room.max(3);
        let mut all: Vec<String> = entries.iter().map(words).collect();
        if all.len() > room {
            let more = all.split_off(room - 1).len();
            all.push(format!("{more} more"));
        }
        all
    }

    fn figure(&self, entry: &Entry<'_>) -> String {
        let figure = match self.metric {
            // As the table of the faults writes it.
            Metric::Recovery => fault_cost::time(entry.interval.median / 1e6),
            _ => column_scale(self.run, self.phase, self.metric).labelled(&entry.interval),
        };
        match (entry.is_limited, self.metric.better()) {
            _ if let Some(range) = entry.range => range_of_times(range),
            _ if entry.unsent.is_some() => format!("{figure} for the part that was sent"),
            _ if entry.is_lower_bound => format!("at least {figure}"),
            (false, _) => figure,
            (true, Direction::Lower) => format!("at most {figure}"),
            (true, Direction::Higher) => format!("at least {figure}"),
        }
    }
}
