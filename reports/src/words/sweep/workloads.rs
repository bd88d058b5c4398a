//! The answer of a run with several workloads: whether one hurts another, and what a search found for all together.

use crate::{
    conclusion::{
        sweep::{Point, Sweep},
        workloads::{Effect, Interference},
    },
    text::{Scale, and, capitalized, rate},
    words::{
        answer::{Line, sentences, slo_words},
        columns::CapacityCell,
    },
};

impl Sweep {
    /// The gravest first.
    pub(super) fn workload_sentences(&self) -> Vec<String> {
        if self.each().any(|run| run.capacity.is_some()) {
            return self.subjects().into_iter().filter_map(|name| self.carried_together(name)).collect();
        }
        let mut sentences = Vec::from_iter(self.interferences().iter().map(interference_sentence));
        // The tables have only latencies, so a fault, a backlog or a top speed needs the words of the workload's own report.
        let has_compared = !sentences.is_empty();
        for point in &self.points {
            let (of_events, _) = point.run.ranking_metrics();
            let has_more = !of_events.is_empty() || point.run.throughput_phase().is_some();
            let has_fault = point.run.subjects.iter().any(|subject| subject.faults().next().is_some());
            if !has_compared || has_more || has_fault {
                sentences.extend(own_sentence(point));
            }
        }
        sentences
    }

    /// Like `nats carries 770/s of payments and 1,630/s of export together, with end to end p99 < 50ms.`
    fn carried_together(&self, name: &str) -> Option<String> {
        let objective = slo_words(self.each().next()?.capacity.as_ref()?);
        let mut parts = Vec::new();
        let mut is_lower_bound = false;
        for Point { run, values, .. } in &self.points {
            let found = run.capacity.as_ref()?.subjects.iter().find(|found| found.subject == name)?;
            let Some(per_s) = found.highest_per_s else {
                return Some(format!(
                    "{name} holds {objective} for all workloads at no rate that was tried."
                ));
            };
            is_lower_bound |= CapacityCell::for_subject(run, run.subject(name)?)?.is_lower_bound;
            parts.push(format!("{}/s of {}", rate(per_s), values.last()?));
        }
        let bound = if is_lower_bound { "at least " } else { "" };
        Some(format!("{name} carries {bound}{} together, with {objective}.", and(&parts)))
    }
}

/// The first reply of a workload's own report, like `For payments: At 50/s, nats has the lowest p95.`
fn own_sentence(Point { run, values, .. }: &Point) -> Option<String> {
    if run.is_idle_from_first_fault() {
        return Some(format!("For {}: It sent nothing during or after the fault.", values.last()?));
    }
    let said = sentences(run);
    let Line { result, rest, .. } = said.reply.first()?;
    Some(format!("For {}: {}{rest}", values.last()?, capitalized(result)))
}

/// Like `During bulk, the p99 of payments rises from 7 ms to 21 ms on redis, and stays level on nats.`
fn interference_sentence(found: &Interference<'_>) -> String {
    let Interference { workload, phase, metric, subjects } = found;
    let from_to = |medians: [f64; 2]| {
        let [calm, busy] = medians.map(|us| Scale::alone(metric.unit(), us));
        format!("from {calm} to {busy}")
    };
    let mut clauses = Vec::new();
    let mut level = Vec::new();
    for &(name, effect) in subjects {
        match effect {
            Effect::Fails => clauses.push(format!("reaches failed messages on {name}")),
            Effect::Rises(medians) => clauses.push(format!("rises {} on {name}", from_to(medians))),
            Effect::Falls(medians) => clauses.push(format!("falls {} on {name}", from_to(medians))),
            Effect::Unproven(medians) => {
                let verb = if medians[1] > medians[0] { "may rise" } else { "may fall" };
                clauses.push(format!("{verb} {} on {name}", from_to(medians)));
            }
            Effect::Level => level.push(name),
        }
    }
    if !level.is_empty() {
        clauses.push(format!("stays level on {}", and(&level)));
    }
    let percentile = if metric.quantile() == Some(0.99) { "p99" } else { "p95" };
    let clauses = match clauses.split_last() {
        Some((last, earlier)) if !earlier.is_empty() => format!("{}, and {last}", earlier.join(", ")),
        _ => clauses.concat(),
    };
    format!("During {phase}, the {percentile} of {workload} {clauses}.")
}
