//! Says whether a service keeps up, what became of its results, and what its broker alone cannot show.

use queuebench_model::{GroupFigures, ResultFigures};

use super::replay::{load_words, with_p95};
use crate::{
    conclusion::{Backlog, Carried, CatchUp, Caveat, Concluded, LoadOutcome, Service, Subject},
    run::Proof,
    text::{Clause, capitalized, count, rate, span},
};

/// A shorter standstill may be the time between two commits.
const STANDSTILL_S: f64 = 7.0;

/// The verdict on each service, and then its lag.
pub(super) fn sentences(run: &Concluded) -> Vec<String> {
    let all = run.carried();
    let (verdicts, lags): (Vec<String>, Vec<String>) =
        all.iter().filter_map(|carried| verdict_and_lag(run, carried)).unzip();
    let with_name = |(lag, carried): (String, &Carried<'_>)| match all.len() {
        _ if lag.is_empty() => None,
        // After an objective, it stands below the table.
        1 if run.objective().is_none() => Some(format!("{}.", capitalized(&lag))),
        _ => Some(format!("{}: {lag}.", carried.subject.name)),
    };
    verdicts.into_iter().chain(lags.into_iter().zip(&all).filter_map(with_name)).collect()
}

fn verdict_and_lag(run: &Concluded, carried: &Carried<'_>) -> Option<(String, String)> {
    let Carried { subject, outcome, backlog, behind_by, .. } = carried;
    let Service { figures, hides_work } = run.about(subject).service?;
    let name = &subject.name;
    let place =
        |phase: &str| if run.measured_phases().len() > 1 { format!(" in {phase}") } else { String::new() };
    if let Some(missing @ 1..) = figures.results.map(|results| results.missing_at_end) {
        let verdict = format!("{name} gives no results by the end of the load.");
        return Some((verdict, format!("the last {} have none", messages(missing))));
    }
    let mut clauses = Vec::new();
    let verdict = match outcome {
        LoadOutcome::KeptUp => {
            format!("{name} keeps up with {}{}.", load_words(run), with_p95(run, &[subject]))
        }
        LoadOutcome::FellBehind { phase } => {
            let found = subject.row(phase).keeping_up.filter(|_| !run.rate_varies(phase));
            if subject.row(phase).producers_fell_behind() {
                clauses.push("its broker does not take the messages fast enough".to_owned());
            } else if let Some(found) = found {
                let verb = if hides_work { "takes" } else { "finishes" };
                clauses.push(format!("it {verb} {}/s", rate(found.delivered_per_s)));
            }
            let load =
                if place(phase).is_empty() { load_words(run) } else { format!("the load{}", place(phase)) };
            format!("{name} does not keep up with {load}.")
        }
        LoadOutcome::Failed { phase } => {
            format!("The broker of {name} does not accept all messages{}.", place(phase))
        }
        LoadOutcome::NotDecided => format!("The run does not decide whether {name} keeps up."),
    };
    let has_caught_up = figures.catch_up_s.is_some();
    let end = match (figures.catch_up_s, figures.estimated_catch_up_s) {
        // The backlog of a rush may be gone before the load ends.
        (Some(_), _) if let Some(Backlog { catch_up: CatchUp::AfterSeconds(seconds), .. }) = behind_by => {
            format!("it needs {} to catch up", span(*seconds))
        }
        (Some(seconds), _) if hides_work => {
            format!("it has taken all messages {} after the load", span(seconds))
        }
        (Some(seconds), _) if subject.kind.proof == Proof::GroupOnly => {
            format!("it has caught up at most {} after the load", span(seconds))
        }
        (Some(seconds), _) => format!("it has caught up {} after the load", span(seconds)),
        (None, Some(seconds)) => {
            format!("at its pace it needs about {} after the load to catch up", span(seconds))
        }
        (None, None) => "it has not caught up".to_owned(),
    };
    match figures.group.map(|group| group.largest_lag).or(backlog.map(|backlog| backlog.messages)) {
        Some(0) if hides_work => {
            clauses.push("its queue was always empty: it takes messages at once, or gets none".to_owned())
        }
        // Its broker has removed messages.
        _ if !has_caught_up && run.about(subject).not_received() == 0 => {}
        Some(lag) => clauses.extend([format!("its largest lag is {}", messages(lag)), end]),
        None if *outcome == LoadOutcome::KeptUp => {
            clauses.extend(["it has no lag to speak of".to_owned(), end])
        }
        None => clauses.push(end),
    }
    Some((verdict, Clause::join(&Vec::from_iter(clauses.into_iter().map(Clause::whole)))))
}

fn messages(number: u64) -> String {
    format!("{} message{}", count(number), if number == 1 { "" } else { "s" })
}

fn services(run: &Concluded) -> impl Iterator<Item = (&Subject, Service)> {
    run.subjects.iter().filter_map(|subject| Some((subject, run.about(subject).service?)))
}

/// What a reader must know before trusting the answer.
pub(super) fn caveats(run: &Concluded) -> Vec<Caveat> {
    let mut all = Vec::new();
    let unseen = if services(run).any(|(_, service)| service.hides_work) {
        Some(
            "This broker shows only that it has handed a message out. The service may still hold it, or drop it; `--results` shows that.",
        )
    } else if services(run).any(|(subject, _)| subject.kind.proof == Proof::GroupOnly) {
        Some(
            "The broker shows only that the group has passed a message, and about when. The service may have dropped it; \
             `--results` shows that, with exact latencies.",
        )
    } else {
        None
    };
    all.extend(unseen.map(|text| Caveat::new("Results not read", text.to_owned())));
    for (subject, service) in services(run) {
        let facts = service.figures.group.map(|group| of_group(&subject.name, group)).unwrap_or_default();
        if !facts.is_empty() {
            all.push(Caveat::new("Consumer group", facts.join(" ")));
        }
    }
    all
}

fn of_group(name: &str, group: GroupFigures) -> Vec<String> {
    let mut all = Vec::new();
    if group.had_no_member {
        all.push(format!("The group of {name} had no member while messages waited."));
    } else if group.longest_standstill_s >= STANDSTILL_S {
        all.push(format!("The group of {name} did not move for {}.", span(group.longest_standstill_s)));
    }
    if group.earlier_backlog > 0 {
        all.push(format!(
            "{name} had a lag of {} before the load, which counts as wait.",
            messages(group.earlier_backlog)
        ));
    }
    if let Some(added @ 1..) = group.of_others {
        all.push(format!("Others sent {name} {} meanwhile, which count as lag and wait.", messages(added)));
    }
    all
}

/// The late and repeated results of each service. The table has the missing ones.
pub(super) fn results(run: &Concluded) -> Vec<String> {
    let sentence = |(subject, service): (&Subject, Service)| {
        let ResultFigures { timeout_s, late, of_others, .. } = service.figures.results?;
        let others = if of_others > 0 {
            format!(" The run ignored {} of others.", count(of_others))
        } else {
            String::new()
        };
        Some(format!(
            "Results of {}: {} later than {}, {} repeated.{others}",
            subject.name,
            count(late),
            span(timeout_s),
            count(run.about(subject).in_trials.duplicated),
        ))
    };
    services(run).filter_map(sentence).collect()
}
