//! Ranks the subjects by one metric and describes the result and its certainty.
//!
//! Subjects are ranked together only under the same conditions: the same durability, all servers or all embedded, and
//! the same faults. If the harness limited a subject, the subject is at least as good as its figure, so it can win but
//! cannot be beaten.

use std::cmp::Reverse;

use super::has_high_error_share;
use crate::{
    load::load_of,
    ratio::{Amount, Ratio, Share},
    record::{Comparison, ComparisonVerdict, Durability, Interval, Provisioner, Run, Subject},
    scale::column_scale,
    sort::sort_by,
    statistics::{Direction, FaultSet, Metric, fault_set, is_decided, is_limited},
    words::{Counted, and, capitalized, survives},
};

/// The ranking of all subjects by one metric, in sentences.
pub(super) struct Ranking {
    /// Compares the best subject with the runner-up.
    pub(super) headline: String,
    /// The other subjects that the best one beats, and each subject's figure or the reason why it has none.
    pub(super) more: Vec<String>,
}

/// A subject with its figure.
#[derive(Clone, Copy)]
struct Entry<'r> {
    /// Index into the run's subjects.
    index: usize,
    subject: &'r Subject,
    interval: Interval,
    is_limited: bool,
}

impl<'r> Entry<'r> {
    fn name(&self) -> &'r str {
        &self.subject.name
    }
}

/// What subjects must have in common to be ranked.
#[derive(Clone, Debug, PartialEq)]
struct Conditions {
    is_embedded: bool,
    durability: Durability,
    faults: FaultSet,
}

/// Ranks a run's subjects by one metric in one phase.
struct Ranker<'r> {
    run: &'r Run,
    phase: &'r str,
    metric: Metric,
}

/// Subjects that may be ranked against each other, the best first.
type Group<'r> = (Conditions, Vec<Entry<'r>>);

pub(super) fn by_metric(run: &Run, phase: &str, metric: Metric) -> Ranking {
    let ranker = Ranker { run, phase, metric };
    let (groups, mut unranked) = ranker.groups();
    let Some(((conditions, main), others)) = groups.split_first() else {
        let headline = if run.subjects.iter().any(|subject| subject.figure(phase, metric).is_some()) {
            format!(
                "{} no subject accepted all requests, so none is ranked by {}.",
                ranker.load(),
                noun(metric)
            )
        } else {
            format!("{} no subject has a {}.", ranker.load(), metric.title())
        };
        return Ranking { headline, more: vec![ranker.line(&[], &unranked)] };
    };
    for (other_conditions, group) in others {
        let why = other_conditions.why_not_comparable(conditions);
        let apart = group.iter().map(|entry| format!("{} {} ({why})", entry.name(), ranker.figure(entry)));
        unranked.extend(apart);
    }
    let (headline, more) = if main.len() == 1 && !others.is_empty() {
        ranker.describe_separately(&groups)
    } else {
        ranker.rank(main)
    };
    let mut more: Vec<String> = more.into_iter().collect();
    if run.subjects.len() > 1 {
        more.push(ranker.line(main, &unranked));
    }
    Ranking { headline, more }
}

/// Lists the undecided pairs of a group's best subject and another member, as indices into the run's subjects.
pub(super) fn undecided(run: &Run, phase: &str, metric: Metric) -> Vec<[usize; 2]> {
    let ranker = Ranker { run, phase, metric };
    let (groups, _) = ranker.groups();
    let mut open = Vec::new();
    for (_, group) in &groups {
        let Some((best, others)) = group.split_first() else { continue };
        for other in others.iter().filter(|other| !ranker.is_decided(best, other)) {
            open.push([best.index, other.index]);
        }
    }
    open
}

/// Returns the headline's winner and runner-up if the interval of their ratio spans a factor of 2 or more.
pub(super) fn imprecise(run: &Run, phase: &str, metric: Metric) -> Option<[usize; 2]> {
    let ranker = Ranker { run, phase, metric };
    let (groups, _) = ranker.groups();
    let [best, next, ..] = &groups.first()?.1[..] else { return None };
    let [low, high] = ranker.comparison(best.name(), next.name())?.ci95?;
    (high >= 2.0 * low && !best.is_limited && !next.is_limited).then_some([best.index, next.index])
}

impl Conditions {
    /// Explains why a subject under these conditions is not ranked with those under `others`.
    fn why_not_comparable(&self, others: &Self) -> String {
        if self.is_embedded != others.is_embedded {
            return if self.is_embedded { "runs in this process" } else { "is a server" }.to_owned();
        }
        if self.faults != others.faults {
            return if self.faults.is_empty() { "no fault hit it" } else { "hit by a fault" }.to_owned();
        }
        format!("its acknowledgements survive {}", survives(self.durability))
    }
}

impl<'r> Ranker<'r> {
    /// Returns the groups, largest first, and a description of each subject that is in no group.
    fn groups(&self) -> (Vec<Group<'r>>, Vec<String>) {
        let Self { run, phase, metric } = *self;
        let mut groups: Vec<Group<'r>> = Vec::new();
        let mut unranked = Vec::new();
        for (index, subject) in run.subjects.iter().enumerate() {
            let Some(interval) = subject.figure(phase, metric) else {
                unranked.push(format!("{} ({})", subject.name, self.why_missing(subject)));
                continue;
            };
            let entry = Entry { index, subject, interval, is_limited: is_limited(subject, phase) };
            // Throughput and recovery count only acknowledgements, so rejections cannot improve them.
            if !matches!(metric, Metric::Throughput | Metric::Recovery)
                && has_high_error_share(subject, phase)
            {
                unranked.push(format!(
                    "{} {} (did not accept all requests)",
                    subject.name,
                    self.figure(&entry)
                ));
                continue;
            }
            let conditions = Conditions {
                // An embedded queue uses no network, so it is never comparable with a server.
                is_embedded: subject.provisioner == Provisioner::Embedded,
                durability: subject.durability,
                faults: fault_set(subject, phase),
            };
            match groups.iter_mut().find(|(known, _)| *known == conditions) {
                Some((_, group)) => group.push(entry),
                None => groups.push((conditions, vec![entry])),
            }
        }
        for (_, group) in &mut groups {
            sort_by(group, |a, b| match metric.better() {
                Direction::Lower => a.interval.median.total_cmp(&b.interval.median),
                Direction::Higher => b.interval.median.total_cmp(&a.interval.median),
            });
        }
        let priority = |(conditions, group): &Group<'_>| {
            (Reverse(group.len()), conditions.is_embedded, Reverse(conditions.durability))
        };
        sort_by(&mut groups, |a, b| priority(a).cmp(&priority(b)));
        (groups, unranked)
    }

    /// Whether two subjects differ for certain, or are so close that the difference does not matter.
    fn is_decided(&self, best: &Entry<'_>, other: &Entry<'_>) -> bool {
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

    fn figure(&self, entry: &Entry<'_>) -> String {
        let figure = column_scale(self.run, self.phase, self.metric).labelled(&entry.interval);
        match (entry.is_limited, self.metric.better()) {
            (false, _) => figure,
            (true, Direction::Lower) => format!("{figure} or less"),
            (true, Direction::Higher) => format!("{figure} or more"),
        }
    }

    fn why_missing(&self, subject: &Subject) -> &'static str {
        match self.metric {
            _ if subject.trials.is_empty() => "completed no trial",
            Metric::Recovery if fault_set(subject, self.phase).is_empty() => "no fault hit it",
            Metric::Recovery => "had not recovered when the phase ended",
            Metric::DrainTime => "did not catch up",
            _ => "no responses",
        }
    }

    /// Lists every subject's figure.
    fn line(&self, ranked: &[Entry<'_>], unranked: &[String]) -> String {
        let title = match self.metric {
            Metric::ResponseP95 => "p95".to_owned(),
            metric => capitalized(metric.title()),
        };
        let ranked: Vec<String> =
            ranked.iter().map(|entry| format!("{} {}", entry.name(), self.figure(entry))).collect();
        let mut parts = Vec::new();
        if !ranked.is_empty() {
            parts.push(ranked.join(", "));
        }
        if !unranked.is_empty() {
            parts.push(format!("not ranked: {}", unranked.join(", ")));
        }
        format!("{title} {}: {}.", load_of(self.run, self.phase), parts.join("; "))
    }

    /// Describes each subject separately, because no two are comparable.
    fn describe_separately(&self, groups: &[Group<'_>]) -> (String, Option<String>) {
        let facts: Vec<String> =
            groups.iter().flat_map(|(_, group)| group).map(|entry| self.fact(entry)).collect();
        let (first, second) = (&groups[0].0, &groups[1].0);
        let names = |is: fn(&Conditions) -> bool| -> Vec<&str> {
            let those = groups.iter().filter(|(conditions, _)| is(conditions));
            those.flat_map(|(_, group)| group.iter().map(Entry::name)).collect()
        };
        let why = if first.is_embedded != second.is_embedded {
            let embedded = names(|conditions| conditions.is_embedded);
            format!("{} {} in this process", and(&embedded), if embedded.len() == 1 { "runs" } else { "run" })
        } else if first.faults != second.faults {
            match &names(|conditions| !conditions.faults.is_empty())[..] {
                hit if hit.len() == facts.len() => "different faults hit them".to_owned(),
                hit => format!("a fault hit only {}", and(hit)),
            }
        } else {
            "their acknowledgements survive different things".to_owned()
        };
        (format!("{} {}. They are not ranked, as {why}.", self.load(), and(&facts)), None)
    }

    /// Names the best subject, the certainty of its lead, and the other subjects that it beats.
    fn rank(&self, ordered: &[Entry<'_>]) -> (String, Option<String>) {
        let load = self.load();
        let (best, rest) = ordered.split_first().expect("a group has a subject");
        // A subject that the harness limited may be better than its figure, so it cannot be beaten.
        let rest: Vec<&Entry<'_>> = rest.iter().filter(|other| !other.is_limited).collect();
        if rest.is_empty() {
            if best.is_limited && ordered.len() > 1 {
                let text = format!(
                    "{load} the harness itself was the limit: the figures do not measure the subjects."
                );
                return (text, None);
            }
            return (format!("{load} {}.", self.fact(best)), None);
        }
        let mut equal = Vec::new();
        let mut beaten = Vec::new();
        let mut unknown = false;
        for other in &rest {
            match self.compare_with_best(best, other) {
                Some((ratio, ComparisonVerdict::Better)) => beaten.push((other.name(), ratio)),
                Some((_, ComparisonVerdict::NotEnoughData)) | None => unknown = true,
                Some(_) => equal.push(other.name()),
            }
        }
        let noun = noun(self.metric);
        if unknown {
            // A subject outside this group may have a better figure, so name the subjects that the best one leads.
            let text = format!(
                "{load} {} is ahead of {} in {noun}, but there are too few trials to tell.",
                best.name(),
                and(&rest.iter().map(|other| other.name()).collect::<Vec<_>>())
            );
            return (text, None);
        }
        let leads = |(name, ratio): &(&str, Ratio)| self.lead(*ratio, name);
        if equal.is_empty() {
            let (next, others) =
                beaten.split_first().expect("the rest is not empty and nothing in it is equal");
            let text = format!("{load} {} {}.", best.name(), leads(next));
            let others: Vec<String> = others.iter().map(leads).collect();
            let more = (!others.is_empty()).then(|| format!("{} {}.", best.name(), and(&others)));
            return (text, more);
        }
        let tie =
            format!("{load} no difference in {noun} could be shown between {}", self.peers(best, &equal));
        if beaten.is_empty() {
            return (format!("{tie}."), None);
        }
        let behind: Vec<&str> = beaten.iter().map(|(name, _)| *name).collect();
        // Only the best is known to beat the rest; its peers are not judged here.
        (format!("{tie}; {} {} {}.", best.name(), comparative(self.metric), and(&behind)), None)
    }

    /// Names the best subject and those tied with it. The tied subjects may differ from one another.
    fn peers(&self, best: &Entry<'_>, equal: &[&str]) -> String {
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

    fn compare_with_best(&self, best: &Entry<'_>, other: &Entry<'_>) -> Option<(Ratio, ComparisonVerdict)> {
        let (mut ratio, verdict) = self.find(best.name(), other.name())?;
        if best.is_limited {
            // The harness limited the best subject, so its lead has no upper bound.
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

    /// Returns the comparison of `a` with `b`, oriented so that a ratio above 1 means that `a` is better.
    fn find(&self, a: &str, b: &str) -> Option<(Ratio, ComparisonVerdict)> {
        let comparison = self.comparison(a, b)?;
        let swapped = comparison.a != a;
        let verdict = match (comparison.verdict, swapped) {
            (ComparisonVerdict::Better, true) => ComparisonVerdict::Worse,
            (ComparisonVerdict::Worse, true) => ComparisonVerdict::Better,
            (verdict, _) => verdict,
        };
        let [low, high] = comparison.ci95.unwrap_or([comparison.ratio; 2]);
        // Invert the ratio if lower is better, and invert it again for a swapped pair.
        let invert = swapped != (self.metric.better() == Direction::Lower);
        let ratio = if invert {
            Ratio { median: 1.0 / comparison.ratio, ci95: [1.0 / high, 1.0 / low] }
        } else {
            Ratio { median: comparison.ratio, ci95: [low, high] }
        };
        Some((ratio, verdict))
    }

    /// Describes a lead, like `answers 7 times faster than kafka at p95`.
    fn lead(&self, ratio: Ratio, other: &str) -> String {
        let share = if self.metric == Metric::Throughput { Share::More } else { Share::Less };
        let (verb, suffix) = match self.metric {
            Metric::Throughput => ("carries", ""),
            Metric::DrainTime => ("drains the backlog", ""),
            Metric::Recovery => ("recovers from the fault", ""),
            _ => ("answers", " at p95"),
        };
        let amount = match (share, ratio.amount(share)) {
            (Share::More, Amount::Times(times)) => format!("{times} as much as"),
            (Share::More, Amount::Percent(percent)) => format!("{percent} more than"),
            (Share::Less, Amount::Times(times)) => format!("{times} faster than"),
            (Share::Less, Amount::Percent(percent)) => format!("in {percent} less time than"),
        };
        format!("{verb} {amount} {other}{suffix}")
    }

    /// Describes one subject's figure, like `nats answers within 0.735 ms at p95`.
    fn fact(&self, entry: &Entry<'_>) -> String {
        let (name, figure) = (entry.name(), self.figure(entry));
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

fn comparative(metric: Metric) -> &'static str {
    match metric {
        Metric::Throughput => "carries more than",
        Metric::DrainTime => "drains the backlog faster than",
        Metric::Recovery => "recovers faster than",
        _ => "answers faster than",
    }
}
