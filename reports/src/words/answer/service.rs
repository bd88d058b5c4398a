//! Says whether a service keeps up, what became of its results, and what its broker alone cannot show.

use queuebench_model::{GroupFigures, ResultFigures};

use super::Line;
use crate::{
    conclusion::{Backlog, Carried, CatchUp, Concluded, LoadOutcome, Service, Subject},
    text::{capitalized, count, rate, span},
};

/// A shorter standstill may be the time between two commits.
const STANDSTILL_S: f64 = 7.0;

/// One for each service.
pub(super) fn lines(run: &Concluded) -> Vec<Line> {
    run.carried().iter().filter_map(|carried| line(run, carried)).collect()
}

fn line(run: &Concluded, carried: &Carried<'_>) -> Option<Line> {
    let Carried { subject, outcome, backlog, behind_by, .. } = carried;
    let Service { figures, hides_work } = run.about(subject).service?;
    let name = &subject.name;
    let place =
        |phase: &str| if run.measured_phases().len() > 1 { format!(" in {phase}") } else { String::new() };
    if let Some(missing @ 1..) = figures.results.map(|results| results.missing_at_end) {
        let rest = format!(" The last {} have none.", messages(missing));
        return Some(Line { rest, ..Line::from(format!("{name} gives no results by the end of the load.")) });
    }
    let mut rest = String::new();
    let result = match outcome {
        LoadOutcome::KeptUp => format!("{name} keeps up with the load."),
        LoadOutcome::FellBehind { phase } => {
            let found = subject.row(phase).keeping_up.filter(|_| !run.rate_varies(phase));
            if subject.row(phase).producers_fell_behind() {
                rest += " Its broker does not take the messages fast enough.";
            } else if let Some(found) = found {
                rest += &format!(
                    " It {} {}/s.",
                    if hides_work { "takes" } else { "finishes" },
                    rate(found.delivered_per_s)
                );
            }
            format!("{name} does not keep up with the load{}.", place(phase))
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
        (Some(seconds), _) if subject.is_only_watched() => {
            format!("it has caught up at most {} after the load", span(seconds))
        }
        (Some(seconds), _) => format!("it has caught up {} after the load", span(seconds)),
        (None, Some(seconds)) => {
            format!("at its pace it needs about {} after the load to catch up", span(seconds))
        }
        (None, None) => "it has not caught up".to_owned(),
    };
    rest += &match figures.group.map(|group| group.largest_lag).or(backlog.map(|backlog| backlog.messages)) {
        Some(0) if hides_work => {
            " Its queue was always empty: it takes messages at once, or gets none.".to_owned()
        }
        // Its broker has removed messages.
        _ if !has_caught_up && run.about(subject).not_received() == 0 => String::new(),
        Some(lag) => format!(" Its largest lag is {}, and {end}.", messages(lag)),
        None if *outcome == LoadOutcome::KeptUp => format!(" It has no lag to speak of, and {end}."),
        None => format!(" {}.", capitalized(&end)),
    };
    Some(Line { rest, ..Line::from(result) })
}

fn messages(number: u64) -> String {
    format!("{} message{}", count(number), if number == 1 { "" } else { "s" })
}

fn services(run: &Concluded) -> impl Iterator<Item = (&Subject, Service)> {
    run.subjects.iter().filter_map(|subject| Some((subject, run.about(subject).service?)))
}

/// What belongs beside the answer, and does not stand out.
pub(super) fn remarks(run: &Concluded) -> impl Iterator<Item = Line> {
    results(run).into_iter().chain(reservations(run)).map(|rest| Line { rest, ..Line::default() })
}

/// What a reader must know before trusting the answer.
fn reservations(run: &Concluded) -> Vec<String> {
    let mut all = Vec::new();
    for (subject, service) in services(run) {
        all.extend(service.figures.group.into_iter().flat_map(|group| of_group(&subject.name, group)));
    }
    if services(run).any(|(_, service)| service.hides_work) {
        all.push(
            "This broker shows only that it has handed a message out. The service may still hold it, or drop it; --results shows that."
                .to_owned(),
        );
    } else if services(run).any(|(subject, _)| subject.is_only_watched()) {
        all.push(
            "The broker shows only that the group has passed a message, and about when. The service may have dropped it; \
             --results shows that, with exact latencies."
                .to_owned(),
        );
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

/// The counts of each service whose results were read.
fn results(run: &Concluded) -> Vec<String> {
    let sentence = |(subject, service): (&Subject, Service)| {
        let ResultFigures { timeout_s, late, of_others, .. } = service.figures.results?;
        let concluded = run.about(subject);
        let counts = concluded.in_trials;
        let open = match concluded.not_received() {
            0 => String::new(),
            open => format!(", {} still awaited", count(open)),
        };
        let others = if of_others > 0 {
            format!(" The run ignored {} of others.", count(of_others))
        } else {
            String::new()
        };
        Some(format!(
            "Results of {} for {}: {} missing{open}, {} later than {}, {} repeated.{others}",
            subject.name,
            messages(counts.acknowledged),
            count(counts.lost),
            count(late),
            span(timeout_s),
            count(counts.duplicated),
        ))
    };
    services(run).filter_map(sentence).collect()
}
