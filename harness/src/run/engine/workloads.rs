//! Joins the benchmarks whose workloads run at the same time, so that a schedule sees one for each trial.

use super::Part;
use crate::run::testbed::Skip;
use crate::run::testbed::benchmark::Benchmark;
use crate::ui::Ui;

/// Moves each further workload of a subject beside its first. A subject that may not get all workloads gets none, since
/// its load would be easier than that of the others. `required` names the subjects that may not be skipped.
pub(super) fn join(
    ready: Vec<Benchmark>,
    parts: &mut [Part],
    required: &[String],
    ui: &Ui,
) -> Vec<Benchmark> {
    let workloads = usize::from(parts[0].point.profile.workloads_at_once());
    // The workloads are the last axis, so the parts of one trial lie this far apart.
    let distance = parts.len() / workloads;
    let mut joined: Vec<Benchmark> = Vec::new();
    for benchmark in ready {
        let is_its_first = |first: &&mut Benchmark| {
            first.point % distance == benchmark.point % distance
                && first.request.name == benchmark.request.name
        };
        match joined.iter_mut().find(is_its_first) {
            Some(first) => first.beside.push(benchmark),
            None => joined.push(benchmark),
        }
    }
    for first in joined.extract_if(.., |first| 1 + first.beside.len() < workloads) {
        for Benchmark { point, request, .. } in first.with_those_beside() {
            let journal = &mut parts[*point].journal;
            journal.record.subjects.retain(|subject| subject.name != request.name);
            let reason = "it does not get another of the workloads".to_owned();
            journal.skip(&request.name, Skip::Unable(reason), required, ui);
        }
    }
    joined
}

/// Returns the workload of a benchmark that plans the most messages.
pub(super) fn busiest(first: &Benchmark) -> &Benchmark {
    if first.beside.is_empty() {
        return first;
    }
    let messages = |Benchmark { profile, .. }: &Benchmark| -> f64 {
        profile.phases.iter().filter_map(|phase| profile.planned_messages(phase)).sum()
    };
    first.with_those_beside().max_by(|a, b| messages(a).total_cmp(&messages(b))).unwrap_or(first)
}
