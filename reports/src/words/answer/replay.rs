//! Says who kept up with all of an open load, and how far the others fell behind.

use super::Line;
use crate::{
    conclusion::{Backlog, Carried, CatchUp, Concluded, LoadOutcome},
    text::{and, count, rate, span, whole},
};

/// So many subjects that fell behind get a sentence each. The table has the others.
const SENTENCES_MAX: usize = 3;

/// `None` for a constant load that nobody fell behind with, because its p95 says it all.
pub(super) fn line(run: &Concluded) -> Option<Line> {
    let all = run.carried();
    let named = |is_meant: fn(&LoadOutcome) -> bool| {
        let meant = all.iter().filter(|carried| is_meant(&carried.outcome));
        Vec::from_iter(meant.map(|carried| carried.subject.name.as_str()))
    };
    let kept = named(|outcome| *outcome == LoadOutcome::KeptUp);
    let behind = named(|outcome| matches!(outcome, LoadOutcome::FellBehind { .. }));
    if behind.is_empty() && (run.replay.is_none() || kept.is_empty()) {
        return None;
    }
    let undecided = named(|outcome| *outcome == LoadOutcome::NotDecided);
    let mut rest: Vec<String> = all.iter().filter_map(|carried| shortfall(run, carried)).collect();
    if rest.len() > SENTENCES_MAX {
        let more = rest.split_off(SENTENCES_MAX - 1).len();
        rest.push(format!("The table has the other {more}."));
    }
    let mut unexplained = Vec::new();
    for carried in all.iter().filter(|carried| carried.outcome == LoadOutcome::NotDecided) {
        match excused_backlog(run, carried).filter(|_| rest.len() < SENTENCES_MAX) {
            Some(sentence) => rest.push(sentence),
            None => unexplained.push(carried.subject.name.as_str()),
        }
    }
    if !unexplained.is_empty() {
        rest.push(format!(
            "The trials do not decide whether {} {}.",
            and(&unexplained),
            keeps_up(&unexplained)
        ));
    }
    if let Some(backlog) = run.unavoidable_backlog(&all) {
        rest.push(format!(
            "The workers finish at most {}/s, so about {} {} would wait with any queue.",
            rate(backlog.limit_per_s),
            whole(backlog.messages),
            run.counted.many()
        ));
    }
    let load = if run.replay.is_some() { "the whole load" } else { "the load" };
    let result = match (&kept[..], all.len()) {
        ([], 1) => format!("{} does not keep up with {load}", behind[0]),
        ([], _) if undecided.is_empty() => format!("None keeps up with {load}"),
        ([], _) => format!("None is shown to keep up with {load}"),
        ([_, _], 2) => format!("Both keep up with {load}"),
        ([_, _, ..], subjects) if kept.len() == subjects => format!("All keep up with {load}"),
        (_, 2..) if undecided.is_empty() => format!("Only {} {} with {load}", and(&kept), keeps_up(&kept)),
        _ => format!("{} {} with {load}", and(&kept), keeps_up(&kept)),
    };
    let is_kept_in_a_fault = |carried: &Carried<'_>| {
        carried.outcome == LoadOutcome::KeptUp && carried.subject.faults().next().is_some()
    };
    // It may be that of a stall which no fault explains, so the sentence names no cause.
    let backlogs =
        all.iter().filter(|carried| is_kept_in_a_fault(carried)).filter_map(|carried| carried.backlog);
    let largest = backlogs.map(|backlog| backlog.messages).max();
    let exception =
        largest.map(|messages| format!(", with a backlog of up to {}", count(messages))).unwrap_or_default();
    let rest = rest.iter().map(|sentence| format!(" {sentence}")).collect();
    Some(Line { rest, ..Line::from(format!("{result}{exception}.")) })
}

fn keeps_up(names: &[&str]) -> &'static str {
    if names.len() == 1 { "keeps up" } else { "keep up" }
}

/// A backlog that never cleared belongs in the answer, even if the harness may have caused it.
fn excused_backlog(run: &Concluded, carried: &Carried<'_>) -> Option<String> {
    let Carried { subject, outcome: LoadOutcome::NotDecided, backlog: Some(backlog), .. } = carried else {
        return None;
    };
    let is_limited = run.measured_phases().iter().any(|phase| subject.row(phase).doubt.is_limited);
    (is_limited && backlog.catch_up == CatchUp::NotYet).then(|| {
        let messages = count(backlog.messages);
        format!(
            "{} fell {messages} {} behind, but the harness was the limit.",
            subject.name,
            run.counted.many()
        )
    })
}

/// Like `redis falls 3,600 messages behind in sale, and needs 4.5 s to catch up.`
fn shortfall(run: &Concluded, carried: &Carried<'_>) -> Option<String> {
    let Carried { subject, outcome, behind_by, largest_in, .. } = carried;
    let name = if run.subjects.len() == 1 { "It" } else { &subject.name };
    let place =
        |phase: &str| if run.measured_phases().len() > 1 { format!(" in {phase}") } else { String::new() };
    match (outcome, behind_by) {
        (LoadOutcome::FellBehind { phase }, Some(Backlog { messages, catch_up })) => {
            let end = |actor: &str| match catch_up {
                CatchUp::AfterSeconds(seconds) => {
                    format!(", and {actor}needs {} to catch up", span(*seconds))
                }
                CatchUp::NotYet => format!(", and {actor}has not caught up when the load ends"),
                CatchUp::NotKnown => String::new(),
            };
            let things = run.counted.many();
            let messages = count(*messages);
            Some(match largest_in {
                None => format!("{name} falls {messages} {things} behind{}{}.", place(phase), end("")),
                Some(other) => format!(
                    "{name} falls behind in {phase}. Its backlog reaches {messages} {things} in {other}{}.",
                    end("it ")
                ),
            })
        }
        (LoadOutcome::Failed { phase }, _) => {
            Some(format!("{name} does not accept all requests{}.", place(phase)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
