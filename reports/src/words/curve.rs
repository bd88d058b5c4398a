//! Words the curves: who is fastest at which rates, who carries the most, and what limits both.

use indexmap::IndexMap;
use queuebench_model::{RateStep, StepLimit, Unit};

use crate::{
    conclusion::{
        Caveat, Concluded, CurvePoint, Curves, QUIET, Range, Reach, SubjectConclusion, SubjectCurve,
        is_mostly_our_delay,
    },
    run::WarningCode,
    text::{Clause, Scale, and, capitalized, count, rate, span},
};

/// A sentence gives the figures of so many subjects. The table has the others.
const NAMED_MAX: usize = 3;

/// Two sentences for one group of equals, or one for each of several.
pub(super) fn sentences(curves: &Curves) -> Vec<String> {
    let groups = curves.main_groups();
    if let [rivals] = &groups[..]
        && rivals.len() > 1
    {
        let mut fastest = fastest(curves, rivals, &format!(" {}/s", curves.counted.many()));
        if fastest.is_empty() {
            let words =
                if rivals.len() == 2 { "Neither is clearly faster" } else { "None is clearly fastest" };
            fastest.push(Clause::whole(words.to_owned()));
        }
        return [fastest, carried(rivals, true)].iter().filter_map(|clauses| sentence("", clauses)).collect();
    }
    let of_group = |rivals: &Vec<&SubjectCurve>| {
        let mut clauses = fastest(curves, rivals, "/s");
        clauses.truncate(1);
        clauses.extend(carried(rivals, false));
        sentence(&opening(&groups, rivals), &clauses)
    };
    groups.iter().filter_map(of_group).collect()
}

/// The same without the latencies.
pub(super) fn throughputs(curves: &Curves) -> Vec<String> {
    let groups = curves.main_groups();
    groups.iter().filter_map(|rivals| sentence(&opening(&groups, rivals), &carried(rivals, true))).collect()
}

fn sentence(opening: &str, clauses: &[Clause]) -> Option<String> {
    (!clauses.is_empty()).then(|| format!("{opening}{}.", Clause::join(clauses)))
}

/// The words that set a group apart from the others.
fn opening(groups: &[Vec<&SubjectCurve>], rivals: &[&SubjectCurve]) -> String {
    if groups.len() == 1 {
        return String::new();
    }
    format!("{}, ", capitalized(rivals[0].conditions.promise.qualifier()))
}

/// The ranges in which one subject is proven fastest. Without rivals or enough trials, the p95 at the lowest rate.
fn fastest(curves: &Curves, rivals: &[&SubjectCurve], unit: &str) -> Vec<Clause> {
    let ranking = curves.rankings.iter().find(|ranking| ranking.subjects.contains(&rivals[0].name));
    let ranges = ranking.map_or(&[][..], |ranking| &ranking.ranges);
    let Some((first, last)) = ranges.first().zip(ranges.last()) else { return latencies(rivals) };
    let mut leads: Vec<&Range> = ranges.iter().filter(|range| range.is_decided).collect();
    // At the highest rates, the one that carries the most leads because it alone keeps up.
    let carriers = Reach::ranked(rivals);
    let has_no_rival = last != first && carriers.iter().skip(1).all(|it| it.per_s < Some(last.from_per_s));
    if (leads.len() > 1 || has_no_rival) && leads.last() == Some(&last) && last.best[0] == carriers[0].name {
        leads.pop();
    }
    let clause = |(at, range): (usize, &&Range)| {
        let unit = if at == 0 { unit } else { "/s" };
        let [from, to] = [range.from_per_s, range.to_per_s].map(rate);
        let rates = match (range.from_per_s == first.from_per_s, range.to_per_s == last.to_per_s) {
            _ if from == to => format!(" at {from}{unit}"),
            (true, true) => " at every rate".to_owned(),
            (true, false) => format!(" up to {to}{unit}"),
            (false, true) => format!(" from {from}{unit}"),
            (false, false) => format!(" from {from} to {to}{unit}"),
        };
        Clause::new(&range.best[0], "is fastest", &rates)
    };
    leads.iter().take(2).enumerate().map(clause).collect()
}

/// Each subject's p95 at the lowest rate that it kept up with.
fn latencies(subjects: &[&SubjectCurve]) -> Vec<Clause> {
    let clause = |subject: &&SubjectCurve| {
        let point = subject.curve.points.iter().find(|point| point.kept_up())?;
        let p95 = Scale::alone(Unit::Microseconds, point.p95_us()?.median);
        Some(Clause::new(
            &subject.name,
            "has a p95 of",
            &format!(" {p95} at {}/s", rate(point.offered_per_s)),
        ))
    };
    subjects.iter().filter_map(clause).take(NAMED_MAX).collect()
}

impl Reach<'_> {
    /// Like `at least 30,000/s (p95 2.6 ms)`.
    fn figure(&self) -> Option<String> {
        let bound = if self.behind_per_s.is_none() { "at least " } else { "" };
        let held = self.held_s.map(|length_s| format!(" for {}", span(length_s))).unwrap_or_default();
        let p95 = self.p95().map(|p95| format!(" ({p95})")).unwrap_or_default();
        Some(format!("{bound}{}/s{held}{p95}", rate(self.per_s?)))
    }

    /// A high rate may come with a p95 that nobody would accept.
    pub(super) fn p95(&self) -> Option<String> {
        let (us, is_mostly_ours) = self.p95_us?;
        Some(format!("p95 {}{}", if is_mostly_ours { "≤" } else { "" }, Scale::alone(Unit::Microseconds, us)))
    }

    fn clause(&self) -> Option<Clause> {
        Some(match self.figure() {
            Some(figure) => Clause::new(self.name, "carries", &format!(" {figure}")),
            None => {
                Clause::new(self.name, "falls behind", &format!(" already at {}/s", rate(self.behind_per_s?)))
            }
        })
    }
}

/// Who carries the most, or else the figures of those that may. With `has_room`, it also gives the next one.
fn carried(rivals: &[&SubjectCurve], has_room: bool) -> Vec<Clause> {
    let all = Reach::ranked(rivals);
    let best = &all[0];
    let (beaten, leaders): (Vec<_>, Vec<_>) = all.iter().partition(|other| best.beats(other));
    match (&leaders[..], beaten.first(), best.figure()) {
        ([_], Some(next), Some(figure)) => {
            let figures = match next.figure().filter(|_| has_room) {
                Some(other) => format!(": {figure}, against {other} for {}", next.name),
                None => format!(", {figure}"),
            };
            vec![Clause::new(best.name, "carries the most", &figures)]
        }
        _ => leaders.iter().filter_map(|leader| leader.clause()).take(NAMED_MAX).collect(),
    }
}

/// What besides the subjects set the ends of their curves.
pub(super) fn limits(curves: &Curves) -> Vec<Caveat> {
    let mut by_limit = IndexMap::<_, Vec<&str>>::new();
    let subjects = curves.main_groups().concat();
    for subject in &subjects {
        if let Some(limit) = subject.curve.first_behind().and_then(CurvePoint::limited_by) {
            by_limit.entry(limit_words(limit)).or_default().push(subject.name.as_str());
        }
    }
    let caveat = |([title, cause, remedy], names): ([&str; 3], Vec<&str>)| {
        let who = match names.len() {
            2.. if names.len() == subjects.len() => "each".to_owned(),
            count if count > NAMED_MAX => format!("{count} of the {}", subjects.len()),
            _ => and(&names),
        };
        Caveat::new(title, format!("{cause}, so {who} may carry more{remedy}."))
    };
    by_limit.into_iter().map(caveat).collect()
}

fn limit_words(limit: StepLimit) -> [&'static str; 3] {
    match limit {
        StepLimit::Machine => ["Full machine", "This machine's cores were full", " on a larger one"],
        StepLimit::Harness => ["Limited by queuebench", "queuebench's client could not do more", ""],
        StepLimit::Workers => ["Limited by the workers", "The workers were all busy", " with more workers"],
    }
}

/// A check that sent its last messages late took a little longer than it should. That proves no more.
pub(super) fn check_length(length_s: f64) -> String {
    span((length_s + 0.1).floor())
}

/// Says so if most of a p95 passed before the message was sent, and the subject was not the reason.
pub(super) fn own_part(check: &RateStep) -> &'static str {
    if is_mostly_our_delay(check) { ", mostly queuebench's delay" } else { "" }
}

/// The limit of a point. Busy cores lengthen its p95, but a server that batches may carry far more on them.
pub(crate) fn limit_label(limit: StepLimit) -> &'static str {
    match limit {
        StepLimit::Machine => "cores over 80 % busy",
        StepLimit::Harness => "limited by queuebench",
        StepLimit::Workers => "workers were the limit",
    }
}

/// The requests that failed above the rates that a subject kept up with. They fail nothing, but they show how it ends.
pub(super) fn failed_above(run: &Concluded) -> Vec<String> {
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

/// What puts the curves in doubt.
pub(super) fn doubts(curves: &Curves) -> Vec<Caveat> {
    let mut all = Vec::new();
    for subject in &curves.subjects {
        if let Some(cause) = &subject.ended_early {
            let text =
                format!("The curve of {} is not complete: {}.", subject.name, cause.trim_end_matches('.'));
            all.push(Caveat::new("Ended early", text));
        }
    }
    all.extend(disturbance(&curves.disturbed_subjects()));
    all
}

/// `names` are the subjects whose disturbed trials could change the answer.
pub(super) fn disturbance(names: &[&str]) -> Option<Caveat> {
    names.first()?;
    let text = format!("Other work disturbed {} at rates that decide the result. {QUIET}", and(names));
    Some(Caveat::new(WarningCode::MachineBusy.title(), text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        conclusion::{Conditions, Curve, RangeRanking},
        run::{Counted, Run},
        sample,
    };

    /// It keeps up with the rates up to `kept_per_s`, and falls behind at the next one.
    fn subject(name: &str, kept_per_s: f64) -> SubjectCurve {
        let run = Run::decode(&sample::raw(1).0);
        let trial = &run.subjects[1].trials[0];
        let like = crate::conclusion::rate_step(trial, &trial.phases[1], Some(1)).unwrap();
        let rates = [10.0, 30.0, 40.0, 50.0, 70.0, 100.0];
        let tried = rates.iter().filter(|per_s| **per_s <= kept_per_s).count() + 1;
        let step = |&offered_per_s: &f64| RateStep {
            offered_per_s,
            kept_up: offered_per_s <= kept_per_s,
            p95_us: offered_per_s * 100.0,
            ..like
        };
        let steps: Vec<RateStep> = rates.iter().take(tried).flat_map(|per_s| [step(per_s); 3]).collect();
        let mut found = SubjectCurve::new(&run.subjects[1], Curve::from_steps(&steps));
        found.name = name.to_owned();
        found
    }

    /// Each range has its best subjects, and its lowest and highest rate.
    fn said(subjects: Vec<SubjectCurve>, ranges: &[(&[&str], f64, f64)]) -> String {
        let range = |(best, from_per_s, to_per_s): &(&[&str], f64, f64)| Range {
            from_per_s: *from_per_s,
            to_per_s: *to_per_s,
            best: best.iter().map(ToString::to_string).collect(),
            is_decided: best.len() == 1,
        };
        let conditions: Conditions = subjects[0].conditions.clone();
        let names = subjects.iter().map(|subject| subject.name.clone()).collect();
        let ranking =
            RangeRanking { subjects: names, ranges: ranges.iter().map(range).collect(), conditions };
        sentences(&Curves { subjects, rankings: vec![ranking], counted: Counted::Messages }).join(" ")
    }

    #[test]
    fn a_p95_that_passed_before_sending_is_not_put_down_to_the_server() {
        let trial = sample::raw(1).0.subjects[1].trials[0].decode();
        let step = crate::conclusion::rate_step(&trial, &trial.phases[1], Some(1)).unwrap();
        let late = RateStep { p95_us: 597e3, schedule_lag_p95_us: 543e3, limited_by: None, ..step };
        assert_eq!(own_part(&late), "", "the server may have held the sender back");
        let on_a_full_machine = RateStep { limited_by: Some(StepLimit::Machine), ..late };
        assert_eq!(own_part(&on_a_full_machine), ", mostly queuebench's delay");
        assert_eq!(own_part(&RateStep { schedule_lag_p95_us: 300.0, ..on_a_full_machine }), "");
        assert_eq!([9.999, 10.53].map(check_length), ["10 s", "10 s"]);
    }

    #[test]
    fn only_the_proven_leads_get_words() {
        let pair = || vec![subject("a", 30.0), subject("b", 70.0)];
        assert_eq!(
            said(pair(), &[(&["a"], 10.0, 30.0), (&["b"], 40.0, 70.0)]),
            "a is fastest up to 30 messages/s. b carries the most: 70/s (p95 7.00 ms), against 30/s (p95 3.00 ms) for a."
        );
        assert!(
            said(pair(), &[(&["a", "b"], 10.0, 70.0)]).starts_with("Neither is clearly faster. b carries")
        );
        assert!(said(pair(), &[(&["b"], 10.0, 70.0)]).starts_with("b is fastest at every rate. b carries"));
        let interrupted =
            said(pair(), &[(&["a"], 10.0, 10.0), (&["a", "b"], 30.0, 30.0), (&["a"], 40.0, 70.0)]);
        assert!(
            interrupted.starts_with("a is fastest at 10 messages/s, and again from 40/s."),
            "{interrupted}"
        );
    }

    #[test]
    fn keeping_up_alone_is_not_called_being_fastest() {
        let from = |per_s| {
            let subjects = vec![subject("a", 40.0), subject("b", 70.0)];
            said(subjects, &[(&["a", "b"], 10.0, 30.0), (&["b"], per_s, 70.0)])
        };
        assert!(from(40.0).starts_with("b is fastest from 40 messages/s."), "{}", from(40.0));
        assert!(from(50.0).starts_with("Neither is clearly faster. b carries the most"), "{}", from(50.0));
    }

    #[test]
    fn nobody_carries_the_most_while_another_may_carry_as_much() {
        let carried = |subjects| {
            said(subjects, &[(&["a", "b"], 10.0, 30.0)]).replace("Neither is clearly faster. ", "")
        };
        assert_eq!(
            carried(vec![subject("a", 40.0), subject("b", 50.0)]),
            "b carries 50/s (p95 5.00 ms), and a 40/s (p95 4.00 ms)."
        );
        let mut never_behind = subject("a", 30.0);
        never_behind.curve.points.pop();
        assert_eq!(
            carried(vec![never_behind, subject("b", 70.0)]),
            "b carries 70/s (p95 7.00 ms), and a at least 30/s (p95 3.00 ms)."
        );
    }
}
