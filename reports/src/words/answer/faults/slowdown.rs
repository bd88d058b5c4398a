//! Answers a fault that only slows with its latency, and names who did not bear it.

use queuebench_model::{FaultKind, Metric};

use crate::{
    conclusion::{
        Concluded, Lead, Subject,
        faults::{FaultResult, Slowdown},
    },
    text::{Clause, and, count, distinct},
    words::fault_cost::{self, time},
};

/// The sentence has the figures of so many subjects. The table has all.
const NAMED_MAX: usize = 3;

/// Like `While the disk was slow, redis had a p95 of 250 ms (usually 2.1 ms).` `None` without such a fault.
pub(super) fn sentence(run: &Concluded) -> Option<String> {
    let mut slowest = Vec::new();
    let mut things = Vec::new();
    for subject in &run.subjects {
        let results = events(run, subject);
        for fault in results.iter().flat_map(|result| &result.faults) {
            things.push(if fault.kind == FaultKind::SlowDisk { "the disk" } else { "a link" });
        }
        slowest.extend(results.into_iter().max_by(|a, b| by_latency(a, b)).map(|result| (subject, result)));
    }
    slowest.sort_by(|a, b| by_latency(a.1, b.1));

    let winner = winner(run);
    let clause = |(subject, result): &(&Subject, &FaultResult)| {
        let (noun, figure) = result.slowness()?;
        let verb = if winner.as_ref() == Some(&subject.name) {
            "had the lowest p95,".to_owned()
        } else {
            format!("had {noun}")
        };
        Some(Clause::new(&subject.name, &verb, &format!(" {figure}")))
    };
    let mut clauses: Vec<Clause> = slowest.iter().filter_map(clause).collect();
    clauses.first()?;
    if clauses.len() > NAMED_MAX {
        let more = clauses.split_off(NAMED_MAX - 1).len();
        clauses.push(Clause::whole(format!("the table has the other {more}")));
    }
    let parts = [vec![Clause::join(&clauses)], strains(run)].concat();
    Some(format!("While {} was slow, {}.", distinct(things).join(" or "), parts.join("; ")))
}

/// A subject's faults that only slow, and that have a usual latency to stand against.
fn events<'r>(run: &'r Concluded, subject: &Subject) -> Vec<&'r FaultResult> {
    let mut results = fault_cost::results(run, subject);
    results.retain(|result| result.slowdown.is_some_and(|slowdown| slowdown.is_event));
    results
}

fn by_latency(a: &FaultResult, b: &FaultResult) -> std::cmp::Ordering {
    let [a, b] = [a, b].map(|result| {
        let p95_s = result.slowdown.and_then(|slowdown| slowdown.p95_us).map(|us| us / 1e6);
        p95_s.or(result.longest_delay_s).unwrap_or(f64::INFINITY)
    });
    a.total_cmp(&b)
}

/// The subject that is proven to beat all others. Among unequal promises, the sentence only gives the figures.
fn winner(run: &Concluded) -> Option<String> {
    let (events, _) = run.ranking_metrics();
    let (metric, phase) = events.into_iter().find(|(metric, _)| *metric == Metric::FaultP95)?;
    match &run.leads(&phase, metric)[..] {
        [(_, Lead::Held(names))] if names.len() == 1 && run.groups().len() == 1 => names.first().cloned(),
        _ => None,
    }
}

/// Names every subject that fell behind, failed requests, or stayed slow after the fault.
fn strains(run: &Concluded) -> Vec<String> {
    let mut behind = Vec::new();
    let mut all = Vec::new();
    for subject in &run.subjects {
        let name = if run.subjects.len() == 1 { "it" } else { &subject.name };
        let results = events(run, subject);
        let slowdowns: Vec<Slowdown> = results.iter().filter_map(|result| result.slowdown).collect();
        if slowdowns.iter().any(|slowdown| slowdown.fell_behind) {
            behind.push(name);
        }
        let failed: u64 = results.iter().map(|result| result.hit.rejected + result.hit.unknown).sum();
        if failed > 0 {
            let things = if failed == 1 { run.counted.one() } else { run.counted.many() };
            all.push(format!("{name} rejected or did not answer {} {things}", count(failed)));
        }
        if let Some(seconds) = slowdowns.iter().filter_map(|slowdown| slowdown.lingered_s).reduce(f64::max) {
            all.push(format!("{name} needed {} after the fault to recover", time(seconds)));
        }
    }
    if !behind.is_empty() {
        all.insert(0, format!("{} fell behind", and(&behind)));
    }
    all
}

#[cfg(test)]
mod tests;
