//! Says whether a service keeps up, what became of its results, and what its broker alone cannot show.

use queuebench_model::{
    Arrivals, GroupFigures, HttpFigures, Metric, ResultFigures, ServiceFigures, Unfollowed,
};

use super::replay::{load_words, with_p95};
use crate::{
    conclusion::{Carried, Caveat, Concluded, DeliveryState, LoadOutcome, Movement, Service, Subject},
    record::GateResult,
    run::Proof,
    text::{Clause, Scale, and, capitalized, count, distinct, rate, span},
};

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
    let times = all.iter().filter_map(|carried| both_times(run, carried.subject));
    verdicts.into_iter().chain(times).chain(lags.into_iter().zip(&all).filter_map(with_name)).collect()
}

/// Like `The p95 of orders is 3.1 ms until the response, and 58 ms until the result.`
fn both_times(run: &Concluded, subject: &Subject) -> Option<String> {
    if !subject.kind.has_url || subject.kind.proof != Proof::Results {
        return None;
    }
    let phase = run.latency_phase()?;
    let time = |metric: Metric| {
        let us = subject.median(&phase, metric).filter(|us| us.is_finite())?;
        Some(Scale::alone(metric.unit(), us))
    };
    let place = if run.measured_phases().len() > 1 { format!(" in {phase}") } else { String::new() };
    let result =
        time(Metric::EndToEndP95).map(|time| format!(", and {time} until the result")).unwrap_or_default();
    Some(format!(
        "The p95 of {}{place} is {} until the response{result}.",
        subject.name,
        time(Metric::ResponseP95)?
    ))
}

fn verdict_and_lag(run: &Concluded, carried: &Carried<'_>) -> Option<(String, String)> {
    let Carried { subject, outcome, largest_lag, .. } = carried;
    let Service { figures, hides_work, length_needed_s, .. } = run.about(subject).service.as_ref()?;
    let hides_work = *hides_work;
    let name = &subject.name;
    let place =
        |phase: &str| if run.measured_phases().len() > 1 { format!(" in {phase}") } else { String::new() };
    if let Some(results) = figures.results.as_ref().filter(|results| results.missing_at_end > 0) {
        let that_count = if results.has_uncounted() { " that count" } else { "" };
        let verdict = format!("{name} gives no results{that_count} by the end of the load.");
        return Some((verdict, format!("the last {} have none", messages(results.missing_at_end))));
    }
    let mut clauses = Vec::new();
    let verdict = match outcome {
        LoadOutcome::KeptUp => {
            format!("{name} keeps up with {}{}.", load_words(run), with_p95(run, &[subject]))
        }
        LoadOutcome::FellBehind { phase } => {
            let found = subject.row(phase).keeping_up.filter(|_| !run.rate_varies(phase));
            if subject.row(phase).producers_fell_behind() {
                let words = if subject.kind.has_url {
                    "it does not answer the requests fast enough"
                } else {
                    "its broker does not take the messages fast enough"
                };
                clauses.push(words.to_owned());
            } else if let Some(found) = found {
                let verb = if hides_work { "takes" } else { "finishes" };
                clauses.push(format!("it {verb} {}/s", rate(found.delivered_per_s)));
            }
            let load =
                if place(phase).is_empty() { load_words(run) } else { format!("the load{}", place(phase)) };
            format!("{name} does not keep up with {load}.")
        }
        LoadOutcome::Failed { phase } if subject.kind.has_url => {
            format!("{name} does not accept all requests{}.", place(phase))
        }
        LoadOutcome::Failed { phase } => {
            format!("The broker of {name} does not accept all messages{}.", place(phase))
        }
        LoadOutcome::DidNotLast => format!("{name} keeps up with {} only in short trials.", load_words(run)),
        LoadOutcome::NotDecided if !figures.open_ends().is_empty() => {
            let names = Vec::from_iter(figures.open_ends().iter().map(|one| one.name.clone()));
            format!(
                "The run does not decide whether {name} keeps up: its messages may go on to {}.",
                and(&names)
            )
        }
        LoadOutcome::NotDecided => match length_needed_s {
            Some(seconds) if !hides_work && run.about(subject).is_sound() => format!(
                "The run does not decide whether {name} keeps up: that takes a load of at least {}.",
                span(*seconds)
            ),
            _ => format!("The run does not decide whether {name} keeps up."),
        },
    };
    let end = match (figures.catch_up_s, figures.estimated_catch_up_s) {
        (Some(after_load_s), _) if let Some(seconds) = carried.longer_catch_up_s(after_load_s) => {
            format!("it needs {} to catch up", span(seconds))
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
    let group = figures.group.as_ref();
    let at_least = if group.is_some_and(|group| group.is_lag_unknown) { "at least " } else { "" };
    match group.map_or(*largest_lag, |group| group.largest_lag) {
        0 if hides_work => {
            clauses.push("its queue was always empty: it takes messages at once, or gets none".to_owned())
        }
        _ if !figures.shows_progress() || subject.kind.proof == Proof::Responses => {}
        lag => clauses.extend([format!("its largest lag is {at_least}{}", messages(lag)), end]),
    }
    let mut lag = Clause::join(&Vec::from_iter(clauses.into_iter().map(Clause::whole)));
    // These are medians, which hide a single trial that never caught up.
    if run.about(subject).state == DeliveryState::NotVerified
        && figures.catch_up_s.is_some()
        && subject.trials.len() > 1
    {
        lag.insert_str(0, "in a typical trial, ");
    }
    Some((verdict, lag))
}

fn messages(number: u64) -> String {
    format!("{} message{}", count(number), if number == 1 { "" } else { "s" })
}

fn services(run: &Concluded) -> impl Iterator<Item = (&Subject, &Service)> {
    run.subjects.iter().filter_map(|subject| Some((subject, run.about(subject).service.as_ref()?)))
}

/// What a reader must know before trusting the answer.
pub(super) fn caveats(run: &Concluded) -> Vec<Caveat> {
    let mut all = Vec::new();
    for (subject, service) in services(run) {
        all.extend(further_stages(run, subject, &service.figures));
        all.extend(without_ids(&subject.name, service));
        all.extend(service.figures.results.iter().flat_map(|results| of_results(&subject.name, results)));
    }
    all.extend(services(run).find_map(|(subject, _)| not_allowed(run, subject)));
    let unseen = if services(run).any(|(_, service)| service.hides_work) {
        Some(
            "This broker shows only that it has handed a message out. The service may still have it, or drop it; `--results` shows that.",
        )
    } else if services(run).any(|(subject, _)| subject.kind.proof == Proof::GroupOnly) {
        Some(
            "The broker shows only that the group has committed or acknowledged a message, and about when. The service may have dropped it; with `--results`, the run checks that and gives exact latencies.",
        )
    } else if services(run).any(|(subject, _)| subject.kind.proof == Proof::Responses) {
        Some(
            "The run measures only the responses. The service may have dropped a request after accepting it; with `--at` and `--results`, the run checks that.",
        )
    } else {
        None
    };
    all.extend(unseen.map(|text| Caveat::new("Results not read", text.to_owned())));
    for (subject, service) in services(run) {
        let Some(group) = &service.figures.group else { continue };
        let mut facts = of_group(&subject.name, group, service.movement);
        if group.of_others.or(group.further_deliveries) > Some(0) && service.figures.results.is_none() {
            facts.push(
                "If those are its own retries, the figures miss them: give `--then` the name of the service's input topic or queue."
                    .to_owned(),
            );
        }
        if !facts.is_empty() {
            all.push(Caveat::new("Consumer group", facts.join(" ")));
        }
    }
    all
}

/// The messages without a result that are not known to have failed.
fn unanswered(run: &Concluded, subject: &Subject, figures: &ServiceFigures) -> u64 {
    let failed = figures.dead_letters.as_ref().map_or(0, |letters| letters.ours);
    run.about(subject).counts.lost.saturating_sub(failed)
}

/// Results settle the question of retries, unless some are missing. A message may become a dead letter after its result.
fn further_stages(run: &Concluded, subject: &Subject, figures: &ServiceFigures) -> Option<Caveat> {
    let mut grown = figures.group.as_ref()?.unfollowed.clone();
    let is_settled = figures.results.is_some()
        && unanswered(run, subject, figures) == 0
        && run.about(subject).state != DeliveryState::NotVerified;
    if is_settled {
        grown.retain(Unfollowed::takes_dead_letters);
    }
    if grown.is_empty() {
        return None;
    }
    let names = Vec::from_iter(grown.iter().map(|one| format!("`{}`", one.name)));
    let flags = Vec::from_iter(grown.iter().map(|one| one.flag.as_str()));
    let flag_name = |one: &Unfollowed| format!("{} none", one.flag.split(' ').next().unwrap_or_default());
    let mut denials = Vec::from_iter(grown.iter().map(flag_name));
    denials.sort();
    denials.dedup();
    let text = format!(
        "{} grew during the load, so messages of {} may wait or have failed there. If the run's messages go there, give `{}`. If not, \
         give `{}`.",
        and(&names),
        subject.name,
        flags.join("` and `"),
        denials.join("` and `")
    );
    Some(Caveat::new("Not followed", text))
}

/// The stages in which the figures rest on an assumption. Results need none.
fn without_ids(name: &str, service: &Service) -> Option<Caveat> {
    let blind = service.figures.stages.iter().filter(|stage| stage.hides_ours());
    let names = distinct(blind.map(|stage| &stage.name));
    if names.is_empty() || service.figures.results.is_some() {
        return None;
    }
    let names = and(&Vec::from_iter(names.iter().map(|name| format!("`{name}`"))));
    let mut text = format!(
        "The run cannot tell its messages from others in {names}, so all that waits there counts against {name}."
    );
    if !service.hides_work {
        text.push_str(
            " queuebench assumes that each message goes through that stage once. If a message can go through it twice, give that `--then` twice.",
        );
    }
    Some(Caveat::new("Stage without ids", text))
}

/// A gate on missing results can hold while those fail the run.
fn not_allowed(run: &Concluded, subject: &Subject) -> Option<Caveat> {
    let holds = |result: &GateResult| {
        result.holds && result.subject == subject.name && result.metric == Metric::MissingShare.key()
    };
    let text = "A gate allows missing results only in the phases that it names, and only up to its limit in each trial and soak test. A service that stops giving results still fails, and dead letters need a gate on `dead_letters`.";
    (run.about(subject).is_broken() && run.gates().iter().any(|verdict| holds(&verdict.result)))
        .then(|| Caveat::new("Not allowed", text.to_owned()))
}

fn of_results(name: &str, results: &ResultFigures) -> Vec<Caveat> {
    let mut all = Vec::new();
    if results.differing > 0 {
        let which =
            if results.is_ambiguous { "most messages".to_owned() } else { messages(results.differing) };
        let text = format!(
            "{name} gave several differing results for {which}, so a latency is only that of the first. Say which \
             one counts, with `--expect` or `--results-per-message`."
        );
        all.push(Caveat::new("Several results", text));
    }
    if results.unexpected > 0 {
        let example = unexpected_result(results);
        let text = format!(
            "For {}, {name} gave results that fail `--expect`{example}",
            messages(results.unexpected)
        );
        all.push(Caveat::new("Unexpected results", text));
    }
    if results.incomplete > 0 {
        let text = format!(
            "For {}, {name} gave some results, but fewer than `--results-per-message`.",
            messages(results.incomplete)
        );
        all.push(Caveat::new("Too few results", text));
    }
    all
}

/// Ends the sentence on the results that fail `--expect`, with what the record knows of one.
fn unexpected_result(results: &ResultFigures) -> String {
    if let Some(fields) = &results.unexpected_fields {
        return format!(
            ". One result has another value or none in {}. That result has {fields}.",
            and(&results.unmet_places)
        );
    }
    match &results.unexpected_example {
        Some(example) => format!(", such as: {example}"),
        None => ".".to_owned(),
    }
}

fn of_group(name: &str, group: &GroupFigures, movement: Movement) -> Vec<String> {
    let mut all = Vec::new();
    match movement {
        Movement::Usual => {}
        Movement::NoMember => all.push(format!("The group of {name} had no member while messages waited.")),
        Movement::StoodStill(seconds) => {
            all.push(format!("The group of {name} did not move for {}.", span(seconds)))
        }
        Movement::InSteps(seconds) => {
            all.push(format!("The group of {name} committed in batches, up to {} apart.", span(seconds)));
        }
    }
    if !group.still_partitions.is_empty() {
        all.push(format!("{name} stands still on {}.", and(&group.still_partitions)));
    }
    if group.is_lag_unknown {
        all.push(format!(
            "The broker did not always tell the lag of {name}, so more messages may have waited."
        ));
    }
    if group.earlier_backlog > 0 {
        all.push(format!(
            "{name} had a lag of {} before the load, which counts as wait.",
            messages(group.earlier_backlog)
        ));
    }
    if let Some(added @ 1..) = group.of_others {
        all.push(format!(
            "Others sent {name} {} meanwhile, which add to its lag and latency.",
            messages(added)
        ));
    }
    if let Some(further @ 1..) = group.further_deliveries {
        all.push(format!(
            "The broker made {} more deliveries to {name} than the run sent messages. It does not tell whether those are \
             redeliveries or the messages of others.",
            count(further)
        ));
    }
    all
}

/// What became of each service's results and dead letters. The table has the missing ones.
pub(super) fn results(run: &Concluded) -> Vec<String> {
    let mut all = Vec::new();
    for (subject, Service { figures, .. }) in services(run) {
        let name = &subject.name;
        all.extend(figures.http.as_ref().map(|http| responses(name, http)));
        if let Some(results) = &figures.results {
            all.push(late_and_repeated(run, subject, results));
            if run.about(subject).is_broken() && unanswered(run, subject, figures) > 0 {
                all.push(format!(
                    "The run waited {} for a further result. If {name} needs longer, as for a retry, raise `--timeout`.",
                    span(results.timeout_s)
                ));
            }
            all.extend(typical_result(name, results));
        }
        for stage in figures.stages.iter().filter(|stage| !stage.is_unread) {
            all.push(format!("Messages in the stage `{}` of {name}: {}.", stage.name, whose(stage)));
        }
        if let Some(letters) = &figures.dead_letters {
            all.push(format!("Dead letters of {name} in `{}`: {}.", letters.name, whose(letters)));
        }
    }
    all
}

/// Like `Requests to orders over HTTP/1.1: 1,180 with status 202, 17 with status 429, 3 timed out.`
fn responses(name: &str, http: &HttpFigures) -> String {
    let mut counts = Vec::from_iter(
        http.statuses.iter().map(|(status, number)| format!("{} with status {status}", count(*number))),
    );
    for (number, what) in
        [(http.timed_out, "timed out"), (http.disconnected, "with a connection that failed")]
    {
        if number > 0 {
            counts.push(format!("{} {what}", count(number)));
        }
    }
    let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(", ") };
    let mut words = format!("Requests to {name} over {}: {counts}.", http.protocol);
    if http.repeats > 0 {
        let repeats = count(http.repeats);
        words.push_str(&format!(" Repeats of requests that the server turned away unprocessed: {repeats}."));
    }
    words
}

fn typical_result(name: &str, results: &ResultFigures) -> Option<String> {
    let example = match &results.typical_fields {
        Some(fields) => format!("{fields}. Its values are shown only if the output is a terminal."),
        None => results.typical_example.clone()?,
    };
    Some(format!("Without --expect, any result counts. A typical one of {name} has {example}"))
}

/// A page shows these below its table, and folds the other details away.
pub(crate) fn service_notes(run: &Concluded) -> Vec<String> {
    let mut all = Vec::new();
    for (subject, Service { figures, .. }) in services(run) {
        let name = &subject.name;
        // Without an objective, it is a part of the answer.
        if run.objective().is_some() {
            all.extend(both_times(run, subject));
        }
        all.extend(figures.http.as_ref().map(|http| responses(name, http)));
        all.extend(figures.results.as_ref().and_then(|results| typical_result(name, results)));
    }
    all
}

fn whose(arrivals: &Arrivals) -> String {
    let mut counts = vec![format!("{} of this run", count(arrivals.ours))];
    if arrivals.of_others > 0 {
        counts.push(format!("{} of others", count(arrivals.of_others)));
    }
    if arrivals.unidentified > 0 {
        if arrivals.ours == 0 {
            counts.remove(0);
        }
        counts.push(format!("{} of unknown origin", count(arrivals.unidentified)));
    }
    counts.join(", ")
}

fn late_and_repeated(run: &Concluded, subject: &Subject, results: &ResultFigures) -> String {
    let ResultFigures { timeout_s, late, of_others, copies, .. } = *results;
    let mut ignored = Vec::new();
    if of_others > 0 {
        ignored.push(format!("{} of others", count(of_others)));
    }
    if copies > 0 {
        ignored.push(format!("{} that the broker itself had copied", messages(copies)));
    }
    let others =
        if ignored.is_empty() { String::new() } else { format!(" The run ignored {}.", and(&ignored)) };
    format!(
        "Results of {}: {} later than {}, {} repeated.{others}",
        subject.name,
        count(late),
        span(timeout_s),
        count(run.about(subject).in_trials.duplicated),
    )
}
