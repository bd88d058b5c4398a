//! Who is best by one figure, how sure that is, and what is said of everybody else.
//!
//! Only those are ranked that went through the same: of one durability, all servers or all embedded, and hit by the
//! same faults. Where the harness was the limit, a subject is at least as good as its figure: that may win, but
//! nobody wins against it.

use std::cmp::Reverse;

use super::{faults, load::load_of, refuses};
use crate::{
    figures::with_unit,
    ratio::{Amount, Ratio, Share},
    record::{Comparison, ComparisonVerdict, Durability, Interval, Provisioner, Run, Subject},
    statistics::{Direction, Metric, is_decided, is_limited},
    words::{Counted, and, capitalized, column_scale, survives},
};

/// What one figure says of all subjects.
pub(super) struct Standing {
    /// Who is best, and against whom.
    pub(super) headline: String,
    /// Whom else the best one beats, and the figure of every subject or why it has none.
    pub(super) more: Vec<String>,
}

/// A subject with its figure.
#[derive(Clone, Copy)]
struct Placed<'r> {
    subject: &'r Subject,
    interval: Interval,
    is_limited: bool,
}

impl<'r> Placed<'r> {
    fn name(&self) -> &'r str {
        &self.subject.name
    }
}

/// What subjects must have in common to be ranked.
#[derive(Clone, Debug, PartialEq)]
struct Terms {
    is_embedded: bool,
    durability: Durability,
    faults: faults::Marks,
}

/// One figure of a run in one of its phases.
struct Yardstick<'r> {
    run: &'r Run,
    phase: &'r str,
    metric: Metric,
}

/// Subjects that may be ranked against each other, the best first.
type Group<'r> = (Terms, Vec<Placed<'r>>);

pub(super) fn standing(run: &Run, phase: &str, metric: Metric) -> Standing {
    let yardstick = Yardstick { run, phase, metric };
    let (groups, mut unranked) = yardstick.groups();
    let Some(((terms, main), others)) = groups.split_first() else {
        let headline = format!("{} no subject has a {}.", yardstick.load(), metric.title());
        return Standing { headline, more: vec![yardstick.line(&[], &unranked)] };
    };
    for (other_terms, group) in others {
        let why = other_terms.unlike(terms);
        let apart =
            group.iter().map(|placed| format!("{} {} ({why})", placed.name(), yardstick.figure(placed)));
        unranked.extend(apart);
    }
    let (headline, more) =
        if main.len() == 1 && !others.is_empty() { yardstick.apart(&groups) } else { yardstick.rank(main) };
    let mut more: Vec<String> = more.into_iter().collect();
    if run.subjects.len() > 1 {
        more.push(yardstick.line(main, &unranked));
    }
    Standing { headline, more }
}

/// Pairs of a best subject and another of its group that nothing tells apart yet, by their places in the run.
pub(super) fn undecided(run: &Run, phase: &str, metric: Metric) -> Vec<[usize; 2]> {
    let yardstick = Yardstick { run, phase, metric };
    let place =
        |placed: &Placed<'_>| run.subjects.iter().position(|subject| std::ptr::eq(subject, placed.subject));
    let (groups, _) = yardstick.groups();
    let mut open = Vec::new();
    for (_, group) in &groups {
        let Some((best, others)) = group.split_first() else { continue };
        for other in others.iter().filter(|other| !yardstick.is_decided(best, other)) {
            open.extend(place(best).zip(place(other)).map(|(best, other)| [best, other]));
        }
    }
    open
}

/// The winner and the runner-up of the headline, while the interval of their ratio spans a factor of 2 or more.
pub(super) fn imprecise(run: &Run, phase: &str, metric: Metric) -> Option<[usize; 2]> {
    let yardstick = Yardstick { run, phase, metric };
    let (groups, _) = yardstick.groups();
    let [best, next, ..] = &groups.first()?.1[..] else { return None };
    let [low, high] = yardstick.comparison(best.name(), next.name())?.ci95?;
    let place = |placed: &Placed<'_>| run.subjects.iter().position(|subject| subject.name == placed.name());
    (high >= 2.0 * low && !best.is_limited && !next.is_limited).then_some([place(best)?, place(next)?])
}

impl Terms {
    /// Why a subject under these terms is not ranked with those under others.
    fn unlike(&self, others: &Self) -> String {
        if self.is_embedded != others.is_embedded {
            return if self.is_embedded { "runs in this process" } else { "is a server" }.to_owned();
        }
        if self.faults != others.faults {
            return if self.faults.is_empty() { "no fault hit it" } else { "hit by a fault" }.to_owned();
        }
        format!("its acknowledgements survive {}", survives(self.durability))
    }
}

impl<'r> Yardstick<'r> {
    /// The groups, the one that tells most first, and what is said of subjects that are in none.
    fn groups(&self) -> (Vec<Group<'r>>, Vec<String>) {
        let Self { run, phase, metric } = *self;
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut unranked = Vec::new();
        for subject in &run.subjects {
            let interval = subject.summary.get(phase).and_then(|summary| summary.get(metric.key()));
            let Some(interval) = interval.copied() else {
                unranked.push(format!("{} ({})", subject.name, self.why_missing(subject)));
                continue;
            };
            let placed = Placed { subject, interval, is_limited: is_limited(subject, phase) };
            // Both count acknowledgements only, so refusals gain nothing there.
            if !matches!(metric, Metric::Throughput | Metric::Recovery) && refuses(subject, phase) {
                unranked.push(format!("{} {} (did not accept all)", subject.name, self.figure(&placed)));
                continue;
            }
            let terms = Terms {
                // A queue inside the process crosses no network: it is no match for a server, whatever it promises.
                is_embedded: subject.provisioner == Provisioner::Embedded,
                durability: subject.durability,
                faults: faults::marks(subject, phase),
            };
            match groups.iter_mut().find(|(known, _)| *known == terms) {
                Some((_, group)) => group.push(placed),
                None => groups.push((terms, vec![placed])),
            }
        }
        for (_, group) in &mut groups {
            group.sort_by(|a, b| match metric.better() {
                Direction::Lower => a.interval.median.total_cmp(&b.interval.median),
                Direction::Higher => b.interval.median.total_cmp(&a.interval.median),
            });
        }
        groups.sort_by_key(|(terms, group)| {
            (Reverse(group.len()), terms.is_embedded, Reverse(terms.durability))
        });
        (groups, unranked)
    }

    /// Whether two differ, or are so close that it does not matter.
    fn is_decided(&self, best: &Placed<'_>, other: &Placed<'_>) -> bool {
        if best.is_limited && other.is_limited {
            // More trials would not help.
            return true;
        }
        let Some(comparison) = self.comparison(best.name(), other.name()) else { return true };
        is_decided(comparison.ci95, comparison.verdict)
    }

    fn load(&self) -> String {
        capitalized(&load_of(self.run, self.phase))
    }

    fn figure(&self, placed: &Placed<'_>) -> String {
        let scale = column_scale(self.run, self.phase, self.metric);
        let figure = with_unit(&scale.figure(&placed.interval).value, scale.word);
        match (placed.is_limited, self.metric.better()) {
            (false, _) => figure,
            (true, Direction::Lower) => format!("{figure} or less"),
            (true, Direction::Higher) => format!("{figure} or more"),
        }
    }

    fn why_missing(&self, subject: &Subject) -> &'static str {
        match self.metric {
            _ if subject.trials.is_empty() => "no trial of it came to an end",
            Metric::Recovery if faults::marks(subject, self.phase).is_empty() => "no fault hit it",
            Metric::Recovery => "not as before when the phase ended",
            Metric::DrainTime => "did not catch up",
            _ => "nothing was answered",
        }
    }

    /// The figure of everybody.
    fn line(&self, ranked: &[Placed<'_>], unranked: &[String]) -> String {
        let title = match self.metric {
            Metric::ResponseP95 => "p95".to_owned(),
            metric => capitalized(metric.title()),
        };
        let ranked: Vec<String> =
            ranked.iter().map(|placed| format!("{} {}", placed.name(), self.figure(placed))).collect();
        let mut parts = Vec::new();
        if !ranked.is_empty() {
            parts.push(ranked.join(", "));
        }
        if !unranked.is_empty() {
            parts.push(format!("not ranked: {}", unranked.join(", ")));
        }
        format!("{title} {}: {}.", load_of(self.run, self.phase), parts.join("; "))
    }

    /// Nobody is like another, so each stands alone.
    fn apart(&self, groups: &[Group<'_>]) -> (String, Option<String>) {
        let facts: Vec<String> =
            groups.iter().flat_map(|(_, group)| group).map(|placed| self.fact(placed)).collect();
        let facts: Vec<&str> = facts.iter().map(String::as_str).collect();
        let (first, second) = (&groups[0].0, &groups[1].0);
        let names = |is: fn(&Terms) -> bool| -> Vec<&str> {
            let those = groups.iter().filter(|(terms, _)| is(terms));
            those.flat_map(|(_, group)| group.iter().map(Placed::name)).collect()
        };
        let why = if first.is_embedded != second.is_embedded {
            let embedded = names(|terms| terms.is_embedded);
            format!("{} {} in this process", and(&embedded), if embedded.len() == 1 { "runs" } else { "run" })
        } else if first.faults != second.faults {
            match &names(|terms| !terms.faults.is_empty())[..] {
                hit if hit.len() == facts.len() => "different faults hit them".to_owned(),
                hit => format!("a fault hit only {}", and(hit)),
            }
        } else {
            "their acknowledgements survive different things".to_owned()
        };
        (format!("{} {}. They are not ranked, as {why}.", self.load(), and(&facts)), None)
    }

    /// Who is best, how sure that is, and against whom else.
    fn rank(&self, ordered: &[Placed<'_>]) -> (String, Option<String>) {
        let load = self.load();
        let (best, rest) = ordered.split_first().expect("a group has a subject");
        // A subject that may be better than its figure cannot be beaten by it.
        let rest: Vec<&Placed<'_>> = rest.iter().filter(|other| !other.is_limited).collect();
        if rest.is_empty() {
            if best.is_limited && ordered.len() > 1 {
                let said =
                    format!("{load} the harness itself was the limit: no figure there is a subject's.");
                return (said, None);
            }
            return (format!("{load} {}.", self.fact(best)), None);
        }
        let mut equal = Vec::new();
        let mut beaten = Vec::new();
        let mut unknown = false;
        for other in &rest {
            match self.held_against(best, other) {
                Some((ratio, ComparisonVerdict::Better)) => beaten.push((other.name(), ratio)),
                Some((_, ComparisonVerdict::NotEnoughData)) | None => unknown = true,
                Some(_) => equal.push(other.name()),
            }
        }
        let noun = noun(self.metric);
        if unknown {
            // A subject outside this group may have a better figure, so the sentence says whom the best one leads.
            let said = format!(
                "{load} {} is ahead of {} in {noun}, but there are too few trials to tell.",
                best.name(),
                and(&rest.iter().map(|other| other.name()).collect::<Vec<_>>())
            );
            return (said, None);
        }
        let leads = |(name, ratio): &(&str, Ratio)| self.lead(*ratio, name);
        if equal.is_empty() {
            let (next, others) =
                beaten.split_first().expect("the rest is not empty and nothing in it is equal");
            let said = format!("{load} {} {}.", best.name(), leads(next));
            let others: Vec<String> = others.iter().map(leads).collect();
            let others: Vec<&str> = others.iter().map(String::as_str).collect();
            let more = (!others.is_empty()).then(|| format!("{} {}.", best.name(), and(&others)));
            return (said, more);
        }
        let tie =
            format!("{load} no difference in {noun} could be shown between {}", self.peers(best, &equal));
        if beaten.is_empty() {
            return (format!("{tie}."), None);
        }
        let behind: Vec<&str> = beaten.iter().map(|(name, _)| *name).collect();
        // Only the best is known to beat the rest; its peers are not judged here.
        (format!("{tie}; {} {} {}.", best.name(), outdoes(self.metric), and(&behind)), None)
    }

    /// The best and those that are no different from it; they may well differ from one another.
    fn peers(&self, best: &Placed<'_>, equal: &[&str]) -> String {
        let differ = equal.iter().enumerate().any(|(at, a)| {
            equal[at + 1..].iter().any(|b| {
                let verdict = self.find(a, b).map(|(_, verdict)| verdict);
                matches!(verdict, Some(ComparisonVerdict::Better | ComparisonVerdict::Worse))
            })
        });
        if differ {
            return format!("{} and any of {}", best.name(), and(equal));
        }
        let mut peers = vec![best.name()];
        peers.extend(equal);
        and(&peers)
    }

    fn held_against(&self, best: &Placed<'_>, other: &Placed<'_>) -> Option<(Ratio, ComparisonVerdict)> {
        let (mut ratio, verdict) = self.find(best.name(), other.name())?;
        if best.is_limited {
            // It may be better still.
            ratio.ci95[1] = f64::INFINITY;
        }
        Some((ratio, verdict))
    }

    fn comparison(&self, a: &str, b: &str) -> Option<&'r Comparison> {
        self.run.comparisons.iter().find(|c| {
            let is_pair = (c.a == a && c.b == b) || (c.a == b && c.b == a);
            is_pair && c.metric == self.metric.key() && c.phase == self.phase
        })
    }

    /// The comparison of two subjects, turned so that the first is the one in question and more is better.
    fn find(&self, a: &str, b: &str) -> Option<(Ratio, ComparisonVerdict)> {
        let comparison = self.comparison(a, b)?;
        let swapped = comparison.a != a;
        let verdict = match (comparison.verdict, swapped) {
            (ComparisonVerdict::Better, true) => ComparisonVerdict::Worse,
            (ComparisonVerdict::Worse, true) => ComparisonVerdict::Better,
            (verdict, _) => verdict,
        };
        let [low, high] = comparison.ci95.unwrap_or([comparison.ratio; 2]);
        // Fewer microseconds are more speed, so a latency's ratio is turned over, and so is that of a swapped pair.
        let invert = swapped != (self.metric.better() == Direction::Lower);
        let ratio = if invert {
            Ratio { median: 1.0 / comparison.ratio, ci95: [1.0 / high, 1.0 / low] }
        } else {
            Ratio { median: comparison.ratio, ci95: [low, high] }
        };
        Some((ratio, verdict))
    }

    /// `answers 7 times faster than kafka at p95`.
    fn lead(&self, ratio: Ratio, other: &str) -> String {
        let share = if self.metric == Metric::Throughput { Share::More } else { Share::Less };
        match (self.metric, ratio.amount(share)) {
            (Metric::Throughput, Amount::Times(times)) => format!("carries {times} as much as {other}"),
            (Metric::Throughput, Amount::Percent(percent)) => format!("carries {percent} more than {other}"),
            (Metric::DrainTime, Amount::Times(times)) => {
                format!("drains the backlog {times} faster than {other}")
            }
            (Metric::DrainTime, Amount::Percent(percent)) => {
                format!("drains the backlog in {percent} less time than {other}")
            }
            (Metric::Recovery, Amount::Times(times)) => {
                format!("recovers from the fault {times} faster than {other}")
            }
            (Metric::Recovery, Amount::Percent(percent)) => {
                format!("recovers from the fault in {percent} less time than {other}")
            }
            (_, Amount::Times(times)) => format!("answers {times} faster than {other} at p95"),
            (_, Amount::Percent(percent)) => format!("answers in {percent} less time than {other} at p95"),
        }
    }

    /// `nats answers within 0.735 ms at p95`.
    fn fact(&self, placed: &Placed<'_>) -> String {
        let (name, figure) = (placed.name(), self.figure(placed));
        match self.metric {
            Metric::Throughput => {
                let figure = figure.replacen("/s", &format!(" {}/s", Counted::of(self.run).many()), 1);
                format!("{name} carries {figure}")
            }
            Metric::DrainTime => format!("{name} drains the backlog in {figure}"),
            Metric::Recovery => format!("{name} recovers from the fault in {figure}"),
            _ => format!("{name} answers within {figure} at p95"),
        }
    }
}

fn noun(metric: Metric) -> &'static str {
    match metric {
        Metric::Throughput => "throughput",
        Metric::DrainTime => "time to drain the backlog",
        Metric::Recovery => "time to recover",
        _ => "p95 response time",
    }
}

fn outdoes(metric: Metric) -> &'static str {
    match metric {
        Metric::Throughput => "carries more than",
        Metric::DrainTime => "drains the backlog faster than",
        Metric::Recovery => "recovers faster than",
        _ => "answers faster than",
    }
}
