//! The answer of a capacity search.

use queuebench_model::{Capacity, CapacityLimit, CapacitySearch};

use super::stages::open_capacity;
use crate::{
    conclusion::{Concluded, Group, gate::Slo, held_far_above},
    run::{highest_held, is_unfinished},
    text::{and, rate},
    words::{load::rate_unit, objective::hold},
};

/// States the highest rate at which each subject meets the objective.
pub(super) fn sentences(run: &Concluded, search: &CapacitySearch) -> Vec<String> {
    let (slo, unit) = (slo_words(search), rate_unit(run));
    let open: Vec<String> = search.subjects.iter().filter_map(|it| open_capacity(run, it)).collect();
    let search = closed(run, search);
    let found = by_rate(&search);
    let clauses = by_promise(run, &found);
    let was_stopped = |capacity: &Capacity| run.partial && capacity.limited_by == CapacityLimit::Time;
    let (unfinished, none): (Vec<&Capacity>, Vec<&Capacity>) = search
        .subjects
        .iter()
        .filter(|c| c.highest_per_s.is_none())
        .partition(|c| is_unfinished(c) || was_stopped(c));
    let (unsteady, none): (Vec<&Capacity>, Vec<&Capacity>) =
        none.into_iter().partition(|c| highest_held(c).is_some());
    let (unfinished, none) = (names(&unfinished), names(&none));
    let mut sentences = Vec::new();
    if !clauses.is_empty() {
        sentences.push(format!("With {slo}, {}.", clauses.join("; ")));
    }
    let it = if clauses.is_empty() { slo.as_str() } else { "it" };
    if !none.is_empty() {
        let verb = if none.len() == 1 { "meets" } else { "meet" };
        sentences.push(format!("{} {verb} {it} at no rate that was tried.", and(&none)));
    }
    for capacity in unsteady {
        sentences.push(format!(
            "{} met {it} at up to {} {unit} in single trials, but at no rate in repeated ones.",
            capacity.subject,
            rate(highest_held(capacity).unwrap_or_default())
        ));
    }
    if !unfinished.is_empty() {
        sentences.push(format!("The search ended before a rate was found for {}.", and(&unfinished)));
    }
    sentences.extend((!open.is_empty()).then(|| open.join(" ")));
    if sentences.is_empty() {
        sentences.push("Nothing was measured.".to_owned());
    }
    sentences
}

/// Without the subjects that have neither a rate nor a miss.
fn closed(run: &Concluded, search: &CapacitySearch) -> CapacitySearch {
    let mut search = search.clone();
    search.subjects.retain(|capacity| open_capacity(run, capacity).is_none());
    search
}

/// Those with a rate, the highest first.
fn by_rate(search: &CapacitySearch) -> Vec<(&Capacity, f64)> {
    let mut found: Vec<(&Capacity, f64)> =
        search.subjects.iter().filter_map(|capacity| Some((capacity, capacity.highest_per_s?))).collect();
    found.sort_by(|a, b| b.1.total_cmp(&a.1));
    found
}

/// How long each rate lasted, and where the limit may be higher.
pub(super) fn findings(run: &Concluded, search: &CapacitySearch) -> Vec<String> {
    let search = closed(run, search);
    let unit = rate_unit(run);
    let was_held =
        |capacity: &Capacity| run.subject(&capacity.subject).is_some_and(|it| !it.holds.is_empty());
    let claimed = search.subjects.iter().filter(|it| it.highest_per_s.is_some() || was_held(it));
    let claimed: Vec<_> = claimed.filter_map(|it| run.subject(&it.subject)).collect();
    let mut details = hold::sentences(run, &claimed, &run.measured_phases().pop().unwrap_or_default());
    if search.subjects.iter().any(|c| c.highest_per_s.is_some() && c.limited_by != CapacityLimit::Slo) {
        details.push(
            "Where it says \u{201c}at least\u{201d}, the search ended before it located the limit, which may be higher."
                .to_owned(),
        );
    }
    for (capacity, _) in by_rate(&search).into_iter().filter(|(capacity, _)| !was_held(capacity)) {
        if let Some(held) = held_far_above(capacity) {
            details.push(format!(
                "{} met the objective at {} {unit} in a single trial, so its limit varied during the search.",
                capacity.subject,
                rate(held)
            ));
        }
    }
    details
}

/// One clause for each group of equal promises.
fn by_promise(run: &Concluded, found: &[(&Capacity, f64)]) -> Vec<String> {
    let groups = run.groups();
    let clause = |group: &Group<'_>| {
        let members = found
            .iter()
            .filter(|(capacity, _)| group.subjects.iter().any(|subject| subject.name == capacity.subject));
        let rates: Vec<String> =
            members.map(|(capacity, highest)| rate_clause(capacity, *highest, &rate_unit(run))).collect();
        let label = if groups.len() > 1 { format!(", {}", group.label) } else { String::new() };
        (!rates.is_empty()).then(|| and(&rates) + &label)
    };
    groups.iter().filter_map(clause).collect()
}

/// Formats the objective's conditions as a phrase.
pub(crate) fn slo_words(search: &CapacitySearch) -> String {
    let words: Vec<String> = search
        .slo
        .iter()
        .map(|text| text.parse::<Slo>().map_or_else(|_| text.clone(), |slo| slo.words()))
        .collect();
    and(&words)
}

fn names<'c>(capacities: &[&'c Capacity]) -> Vec<&'c str> {
    capacities.iter().map(|capacity| capacity.subject.as_str()).collect()
}

fn rate_clause(capacity: &Capacity, highest: f64, unit: &str) -> String {
    let at_least = if capacity.limited_by == CapacityLimit::Slo { "" } else { "at least " };
    format!("{} carries {at_least}{} {unit}", capacity.subject, rate(highest))
}
