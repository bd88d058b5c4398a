//! Words the curves: who has the lowest p95 in which range, where each subject falls behind, and what its hold showed.

use indexmap::IndexMap;
use queuebench_model::{RateStep, StepLimit, Unit};

use super::answer::Line;
use crate::{
    conclusion::{
        Concluded, CurvePoint, Curves, DeliveryState, Range, RangeRanking, SubjectConclusion, SubjectCurve,
    },
    run::Counted,
    text::{Scale, and, capitalized, count, rate, span},
};

/// The answer of a run with a curve. Its first sentence is the result, and the others follow in a lighter type.
pub(super) fn lines(run: &Concluded, curves: &Curves) -> Vec<Line> {
    let mut results = leads(curves);
    let mut others = ends(curves);
    others.extend(prices(curves));
    others.extend(holds(curves));
    others.extend(failed_above(run));
    others.extend(none_lost(run));
    if results.is_empty() && !others.is_empty() {
        results.push(others.remove(0));
    }
    let mut lines: Vec<Line> = results.into_iter().map(Line::from).collect();
    if let Some(last) = lines.last_mut() {
        last.rest = others.iter().map(|sentence| format!(" {sentence}")).collect();
    }
    lines
}

/// A sentence for each group of equals. If nobody has a rival, one sentence has the latencies.
pub(super) fn leads(curves: &Curves) -> Vec<String> {
    if curves.rankings.is_empty() {
        return Vec::from_iter(latencies(curves));
    }
    curves.rankings.iter().map(|ranking| lead(curves, ranking)).collect()
}

fn lead(curves: &Curves, ranking: &RangeRanking) -> String {
    let (Some(first), Some(last)) = (ranking.ranges.first(), ranking.ranges.last()) else {
        return format!("There are too few trials to rank {} by p95.", and(&ranking.subjects));
    };
    let whole = [first.from_per_s, last.to_per_s];
    let mut clauses = Vec::new();
    let mut last_lead = None;
    // What is known comes first.
    let mut ranges: Vec<&Range> = worth_saying(&ranking.ranges).collect();
    if ranges.len() > 1 && !ranges[0].is_decided {
        ranges.rotate_left(1);
    }
    for range in ranges {
        let unit = if clauses.is_empty() { format!(" {}/s", curves.counted.many()) } else { "/s".to_owned() };
        let verb = match (range.is_decided, last_lead.is_some()) {
            (true, true) => "",
            (true, false) => " has the lowest p95",
            (false, _) if clauses.is_empty() => " have no clear order by p95",
            (false, _) => " have no clear order",
        };
        let lead = range.is_decided.then_some(&range.best);
        let who = if lead.is_some() && lead == last_lead { "again".to_owned() } else { and(&range.best) };
        clauses.push(format!("{who}{verb} {}{unit}{}", span_of(range, whole), margin(range)));
        last_lead = lead;
    }
    format!("{}{}.", among(curves, ranking), listed(&clauses))
}

/// Like ` (2 to 4 times faster)`. A small lead gets no words.
fn margin(range: &Range) -> String {
    let Some(factors) = range.factors.filter(|[least, _]| *least >= 1.5) else { return String::new() };
    match factors.map(times) {
        [least, most] if least == most => format!(" ({least} times faster)"),
        [least, most] => format!(" ({least} to {most} times faster)"),
    }
}

fn times(factor: f64) -> String {
    let text = format!("{factor:.*}", usize::from(factor < 3.0));
    text.strip_suffix(".0").unwrap_or(&text).to_owned()
}

/// What each composite costs beside its children.
fn prices(curves: &Curves) -> impl Iterator<Item = String> {
    curves.prices().map(|price| {
        let (weakest, share) = price.weakest;
        let carries =
            |bound: &str| format!(", and carries {bound}{:.0} % of what {weakest} does", share * 100.0);
        let throughput = match price.may_carry_more {
            [false, false] => carries(""),
            [true, false] => carries("at least "),
            [false, true] => carries("at most "),
            [true, true] => String::new(),
        };
        format!(
            "Writing to both has its price: {} has {} times the p95 of {} at {}/s{throughput}.",
            price.composite,
            times(price.fastest.1),
            price.fastest.0,
            rate(price.rate_per_s)
        )
    })
}

/// Leaves out a single undecided rate, and the rates in which the lead passes from one subject to another.
fn worth_saying(ranges: &[Range]) -> impl Iterator<Item = &Range> {
    let is_crossing = |at: usize| {
        let sides = at.checked_sub(1).map(|before| &ranges[before]).zip(ranges.get(at + 1));
        sides.is_some_and(|(before, after)| {
            let is_side = |name| before.best.contains(name) || after.best.contains(name);
            before.best != after.best && ranges[at].best.iter().all(is_side)
        })
    };
    let is_said = move |(at, range): &(usize, &Range)| {
        range.is_decided || ranges.len() == 1 || range.from_per_s < range.to_per_s && !is_crossing(*at)
    };
    ranges.iter().enumerate().filter(is_said).map(|(_, range)| range)
}

fn span_of(range: &Range, [lowest, highest]: [f64; 2]) -> String {
    let [from, to] = [range.from_per_s, range.to_per_s].map(rate);
    match (range.from_per_s == lowest, range.to_per_s == highest) {
        _ if from == to => format!("at {from}"),
        (true, false) => format!("up to {to}"),
        (false, true) => format!("from {from}"),
        _ => format!("from {from} to {to}"),
    }
}

/// The words that set a group apart from the other subjects.
fn among(curves: &Curves, ranking: &RangeRanking) -> String {
    let is_priced = |subject: &SubjectCurve| curves.prices().any(|price| price.composite == subject.name);
    let mut others = curves
        .subjects
        .iter()
        .filter(|subject| !ranking.subjects.contains(&subject.name) && !is_priced(subject))
        .peekable();
    if others.peek().is_none() {
        String::new()
    } else if ranking.conditions.is_embedded {
        "In our own process, ".to_owned()
    } else if others.all(|other| other.conditions.is_embedded) {
        "Of the servers, ".to_owned()
    } else {
        format!("{}, ", capitalized(ranking.conditions.promise.qualifier()))
    }
}

/// Each subject's p95 at its lowest rate, and at the highest that leaves it room.
fn latencies(curves: &Curves) -> Option<String> {
    let figure = |point: &CurvePoint| {
        Some(format!(
            "{} at {}/s",
            Scale::alone(Unit::Microseconds, point.p95_us()?.median),
            rate(point.offered_per_s)
        ))
    };
    let clause = |subject: &SubjectCurve| {
        let first = subject.curve.points.iter().find(|point| point.kept_up());
        let mut figures: Vec<String> =
            first.into_iter().chain(subject.curve.last_with_room()).filter_map(figure).collect();
        figures.dedup();
        (!figures.is_empty()).then(|| format!("{} has a p95 of {}", subject.name, and(&figures)))
    };
    let clauses: Vec<String> = curves.main_subjects().into_iter().filter_map(clause).collect();
    (!clauses.is_empty()).then(|| format!("{}.", clauses.join("; ")))
}

/// Where each subject falls behind, and what besides the subject set that limit.
pub(super) fn ends(curves: &Curves) -> Vec<String> {
    let mut subjects = curves.main_subjects();
    subjects.retain(|subject| !subject.curve.points.is_empty());
    let kept_per_s =
        |subject: &SubjectCurve| subject.curve.last_kept().map_or(0.0, |point| point.offered_per_s);
    subjects.sort_by(|a, b| kept_per_s(a).total_cmp(&kept_per_s(b)));
    let mut by_limit = IndexMap::<_, Vec<&str>>::new();
    for subject in &subjects {
        if let Some(limit) = subject.curve.first_behind().and_then(CurvePoint::limited_by) {
            by_limit.entry(limit_words(limit)).or_default().push(subject.name.as_str());
        }
    }
    let (lasted, others): (Vec<&SubjectCurve>, _) =
        subjects.iter().partition(|subject| subject.curve.lasted().is_some());
    let mut sentences: Vec<String> =
        [throughputs(&lasted), falls_behind(&others)].into_iter().flatten().collect();
    for (words, names) in by_limit {
        let sentence = if names.len() == subjects.len() {
            capitalized(words)
        } else {
            format!("For {}, {words}", and(&names))
        };
        sentences.push(format!("{sentence}."));
    }
    sentences
}

/// The one throughput of each subject, the highest first. `subjects` are by rising rate.
///
/// A check comes after minutes of lower rates, and a cold server may carry less. Its p95 is not given, since so near the
/// limit the next trial can have one that is many times higher.
fn throughputs(subjects: &[&SubjectCurve]) -> Option<String> {
    let checks: Vec<RateStep> =
        subjects.iter().map(|subject| subject.curve.lasted()).collect::<Option<_>>()?;
    let length = check_length(checks.iter().map(|check| check.length_s).reduce(f64::min)?);
    let mut clauses = Vec::new();
    for (subject, check) in subjects.iter().zip(checks).rev() {
        let bound = if subject.curve.first_behind().is_none() { "at least " } else { "" };
        let carried = format!("{bound}{}/s", rate(check.offered_per_s));
        clauses.push(if clauses.is_empty() {
            format!("{} carries {carried} for {length}", subject.name)
        } else {
            format!("{} {carried}", subject.name)
        });
    }
    Some(format!("Once warm, {}.", listed(&clauses)))
}

/// A check that sent its last messages late took a little longer than it should. That proves no more.
pub(super) fn check_length(length_s: f64) -> String {
    span((length_s + 0.1).floor())
}

/// Says so if most of a p95 passed before the message was sent, and the subject was not the reason.
pub(super) fn own_part(check: &RateStep) -> &'static str {
    let is_ours = matches!(check.limited_by, Some(StepLimit::Machine | StepLimit::Harness));
    if is_ours && check.schedule_lag_p95_us * 2.0 > check.p95_us { ", mostly our own delay" } else { "" }
}

/// Where each subject ends by its short trials alone. `subjects` are by rising rate.
fn falls_behind(subjects: &[&SubjectCurve]) -> Option<String> {
    let mut clauses: Vec<String> = Vec::new();
    for subject in subjects {
        let name = &subject.name;
        let Some(behind) = subject.curve.first_behind() else {
            let kept_per_s = subject.curve.last_kept()?.offered_per_s;
            clauses
                .push(format!("{name} keeps up with {}/s, the highest rate that it got", rate(kept_per_s)));
            continue;
        };
        // Those that never fall behind come last, so the verb of the first clause serves the others.
        let is_first = clauses.iter().all(|clause| clause.contains(" keeps up with "));
        let verb = if is_first { " falls behind" } else { "" };
        clauses.push(match subject.curve.end_per_s() {
            Some([from, to]) => format!("{name}{verb} between {} and {}/s", rate(from), rate(to)),
            None => format!("{name}{verb} already at {}/s", rate(behind.offered_per_s)),
        });
    }
    (!clauses.is_empty()).then(|| format!("{}.", listed(&clauses)))
}

fn limit_words(limit: StepLimit) -> &'static str {
    match limit {
        StepLimit::Machine => "this machine is full at the next rate, so more cores may carry more",
        StepLimit::Harness => "our own client is the limit at the next rate, so the subject may carry more",
        StepLimit::Workers => "the workers can finish no more, whatever the queue",
    }
}

/// The same for a point. Busy cores lengthen its p95, but a server that batches may carry far more on them.
pub(crate) fn limit_label(limit: StepLimit) -> &'static str {
    match limit {
        StepLimit::Machine => "cores over 80 % busy",
        StepLimit::Harness => "harness was the limit",
        StepLimit::Workers => "workers were the limit",
    }
}

fn holds(curves: &Curves) -> Option<String> {
    let held: Vec<&SubjectCurve> =
        curves.main_subjects().into_iter().filter(|subject| !subject.holds.is_empty()).collect();
    let length =
        span(held.iter().flat_map(|subject| &subject.holds).map(|hold| hold.length_s).reduce(f64::min)?);
    let clause = |subject: &&SubjectCurve| {
        let (name, last) = (&subject.name, subject.holds.last()?);
        let [first_rate, last_rate] = [&subject.holds[0], last].map(|hold| rate(hold.offered_per_s));
        match (last.kept_up, subject.holds.len()) {
            (true, 1) => None,
            (true, _) => Some(format!("{name} kept up with {last_rate}/s but not with {first_rate}/s")),
            (false, _) if last.undecided => Some(format!("{name} was not decided at {last_rate}/s")),
            (false, _) => Some(format!("{name} fell behind even at {last_rate}/s")),
        }
    };
    let lowered: Vec<String> = held.iter().filter_map(clause).collect();
    let rest = if lowered.len() < held.len() { "; the others kept up with their highest rates" } else { "" };
    Some(match (&held[..], &lowered[..]) {
        ([only], []) => format!(
            "In a hold of {length}, {} kept up with {}/s.",
            only.name,
            rate(only.holds[0].offered_per_s)
        ),
        (_, []) => format!("In a hold of {length}, each kept up with its highest rate."),
        _ => format!("In a hold of {length}, {}{rest}.", listed(&lowered)),
    })
}

/// The requests that failed above the rates that a subject kept up with. They fail nothing, but they show how it ends.
fn failed_above(run: &Concluded) -> Vec<String> {
    let sentence = |subject: &SubjectConclusion| {
        let failed = Some(subject.failed_in_overload()).filter(|failed| *failed > 0)?;
        let most_frequent = subject.errors.iter().max_by_key(|(_, count)| **count);
        let cause =
            most_frequent.map(|(text, _)| format!(", most often with: {}", text.trim_end_matches('.')));
        Some(format!(
            "At rates that it did not keep up with, {} failed {} {}{}.",
            subject.name,
            count(failed),
            if failed == 1 { "request" } else { "requests" },
            cause.unwrap_or_default()
        ))
    };
    run.conclusion().subjects.iter().filter_map(sentence).collect()
}

fn none_lost(run: &Concluded) -> Option<String> {
    let subjects = &run.conclusion().subjects;
    let is_proven = subjects
        .iter()
        .all(|subject| subject.state == DeliveryState::NoneLost && subject.not_received() == 0);
    (is_proven && run.counted == Counted::Messages).then(|| "No message was lost.".to_owned())
}

/// What puts the curves in doubt.
pub(super) fn reservations(curves: &Curves) -> Vec<String> {
    let mut sentences = Vec::new();
    for subject in &curves.subjects {
        if let Some(cause) = &subject.ended_early {
            sentences.push(format!(
                "The curve of {} is not complete: {}.",
                subject.name,
                cause.trim_end_matches('.')
            ));
        }
    }
    let disturbed = curves.points().filter(|point| point.is_disturbed()).count();
    if disturbed > 0 {
        let all = curves.points().count();
        sentences.push(format!("Other work on the machine disturbed {disturbed} of the {all} points, so run it again on a quiet one."));
    }
    sentences
}

/// Clauses as one sentence: `a`, `a, and b`, `a, b, and c`.
fn listed(clauses: &[String]) -> String {
    match clauses {
        [rest @ .., last] if !rest.is_empty() => format!("{}, and {last}", rest.join(", ")),
        _ => clauses.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{conclusion::Conditions, run::Run, sample};

    /// Each range has its best subjects, and its lowest and highest rate.
    fn said(ranges: &[(&[&str], f64, f64)]) -> String {
        let range = |(best, from_per_s, to_per_s): &(&[&str], f64, f64)| Range {
            from_per_s: *from_per_s,
            to_per_s: *to_per_s,
            best: best.iter().map(ToString::to_string).collect(),
            is_decided: best.len() == 1,
            factors: None,
        };
        let ranking = RangeRanking {
            subjects: Vec::new(),
            ranges: ranges.iter().map(range).collect(),
            conditions: Conditions::of(&Run::decode(&sample::raw(1).0).subjects[1], ""),
        };
        lead(&Curves { subjects: Vec::new(), rankings: Vec::new(), counted: Counted::Messages }, &ranking)
    }

    #[test]
    fn a_p95_that_passed_before_sending_is_not_put_down_to_the_server() {
        let trial = sample::raw(1).0.subjects[1].trials[0].decode();
        let step = crate::conclusion::rate_step(&trial, &trial.phases[1], Some(1)).unwrap();
        let late = RateStep { p95_us: 597e3, schedule_lag_p95_us: 543e3, limited_by: None, ..step };
        assert_eq!(own_part(&late), "", "the server may have held the sender back");
        let on_a_full_machine = RateStep { limited_by: Some(StepLimit::Machine), ..late };
        assert_eq!(own_part(&on_a_full_machine), ", mostly our own delay");
        assert_eq!(own_part(&RateStep { schedule_lag_p95_us: 300.0, ..on_a_full_machine }), "");
        assert_eq!([9.999, 10.53].map(check_length), ["10 s", "10 s"]);
    }

    #[test]
    fn the_rates_in_which_the_lead_passes_on_get_no_words() {
        assert_eq!(
            said(&[(&["a"], 10.0, 30.0), (&["a", "b"], 40.0, 50.0), (&["b"], 70.0, 100.0)]),
            "a has the lowest p95 up to 30 messages/s, and b from 70/s."
        );
        assert_eq!(
            said(&[(&["a"], 10.0, 30.0), (&["a", "b"], 40.0, 50.0)]),
            "a has the lowest p95 up to 30 messages/s, and a and b have no clear order from 40/s."
        );
        assert_eq!(
            said(&[(&["a"], 10.0, 30.0), (&["a", "b"], 40.0, 40.0), (&["a"], 50.0, 100.0)]),
            "a has the lowest p95 up to 30 messages/s, and again from 50/s."
        );
        assert_eq!(
            said(&[(&["a", "b"], 10.0, 30.0), (&["b"], 40.0, 50.0)]),
            "b has the lowest p95 from 40 messages/s, and a and b have no clear order up to 30/s."
        );
    }
}
