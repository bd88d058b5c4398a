//! Selects the phases for the headline and describes their load.

use queuebench_model::{Model, Subject};

use crate::{
    conclusion::statistics::{Vote, fault_set, is_limited, keeping_up},
    run::{Counted, Run},
    text::rate,
};

/// Selects the measured open phase for comparing latency: the one with the highest rate that all subjects sustained
/// while the machine had room, or else the first. Phases without faults take precedence, and so does a longer phase with
/// the same load.
pub(crate) fn headline_phase(run: &Run) -> Option<String> {
    let open = |name: &String| run.phases_named(name).all(|phase| phase.model == Model::Open);
    let mut candidates: Vec<String> = run.measured_phases().into_iter().filter(open).collect();
    let is_fault_free =
        |name: &String| run.subjects.iter().all(|subject| fault_set(subject, name).is_empty());
    if candidates.iter().any(is_fault_free) {
        candidates.retain(is_fault_free);
    }
    let best = candidates
        .iter()
        .filter(|name| {
            run.subjects
                .iter()
                .all(|subject| !is_limited(subject, name) && !is_overloaded(run, subject, name))
        })
        .filter(|name| run.subjects.iter().all(|subject| had_room(subject, name)))
        .max_by(|a, b| offered(run, a).total_cmp(&offered(run, b)))
        .or(candidates.first())?;
    let load = |name: &str| {
        run.planned(name).map(|phase| ["rate", "payload", "consumers"].map(|key| &phase.as_written[key]))
    };
    // On a tie, this takes the last.
    let alike = candidates.iter().filter(|name| load(name) == load(best)).chain([best]);
    alike.max_by_key(|name| run.planned_length(name)).cloned()
}

/// Selects the phase whose latency is shown: the headline's, or else the one for throughput.
pub(crate) fn latency_phase(run: &Run) -> Option<String> {
    headline_phase(run).or_else(|| throughput_phase(run))
}

/// Selects the phase for comparing throughput: the longest closed one, or else the last one in which a subject fell
/// behind. For a store or a cluster, it takes the closed phase with the most clients.
pub(crate) fn throughput_phase(run: &Run) -> Option<String> {
    let measured = run.measured_phases();
    let closed: Vec<_> = measured
        .iter()
        .filter(|name| run.phases_named(name).any(|phase| phase.model == Model::Closed))
        .collect();
    let clients = |name: &str| run.phases_named(name).filter_map(|phase| phase.in_flight).max();
    // On a tie, take the first.
    let selected = closed.iter().rev().max_by_key(|name| {
        (clients(name).filter(|_| run.counted() == Counted::Operations), run.planned_length(name))
    });
    // If all subjects kept up in an open phase, its throughput only reflects the offered rate.
    let overloads = |name: &&String| run.subjects.iter().any(|subject| is_overloaded(run, subject, name));
    selected.copied().or_else(|| measured.iter().rfind(overloads)).cloned()
}

/// Describes a phase's load: "at 2,000 messages/s", "with 256 in flight", or the phase's name. A store's phases always
/// use the name, because only the name identifies the operations.
pub(crate) fn load_of(run: &Run, phase: &str) -> String {
    if run.capacity.is_some() {
        return "at each one's highest rate".to_owned();
    }
    if run.counted() == Counted::Operations || run.rate_varies(phase) {
        return format!("in {phase}");
    }
    let Some(first) = run.phases_named(phase).next() else { return phase.to_owned() };
    match (first.model, run.asked_per_s(phase), first.in_flight) {
        (Model::Open, Some(offered), _) => format!("at {} messages/s", rate(offered)),
        (Model::Closed, _, Some(in_flight)) => format!("with {in_flight} in flight"),
        (Model::Closed, ..) => "at full load".to_owned(),
        (Model::Open, ..) => format!("in {phase}"),
    }
}

fn is_overloaded(run: &Run, subject: &Subject, phase: &str) -> bool {
    keeping_up(run, subject, phase).is_some_and(|found| found.fell_behind())
}

/// Whether most trials left the machine room. Without it, a latency shows the wait for a core.
fn had_room(subject: &Subject, phase: &str) -> bool {
    !Vote::in_phase(subject, phase, |_, phase| phase.filled_machine()).is_most()
}

fn offered(run: &Run, phase: &str) -> f64 {
    run.phases_named(phase).filter_map(|phase| phase.offered_per_s).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_the_longer_of_two_phases_with_one_load() {
        let (mut run, _) = crate::sample::run();
        let mut shown = |model, lengths: [&str; 2]| {
            let plan = |name, length| serde_json::json!({ "name": name, "rate": "2k/s", "duration": length });
            run.profile["phase"] = [plan("steady-2k", lengths[0]), plan("steady-10k", lengths[1])].into();
            let trials = run.subjects.iter_mut().flat_map(|subject| &mut subject.trials);
            trials.flat_map(|trial| &mut trial.phases).for_each(|phase| phase.model = model);
            latency_phase(&Run::decode(&run)).unwrap()
        };
        assert_eq!(shown(Model::Closed, ["1s", "1m 10s"]), "steady-10k");
        assert_eq!(shown(Model::Closed, ["1s", "1s"]), "steady-2k");
        assert_eq!(shown(Model::Open, ["70s", "1500ms"]), "steady-2k");
    }

    #[test]
    fn the_headline_has_the_highest_rate_at_which_the_machine_had_room() {
        let headline = |busy_share| {
            let (mut run, _) = crate::sample::run();
            for phase in run.subjects.iter_mut().flat_map(|it| &mut it.trials).flat_map(|it| &mut it.phases) {
                phase.load_verdict = crate::record::LoadVerdict::Ok;
            }
            for trial in &mut run.subjects[1].trials {
                trial.phases[2].edit(|phase| {
                    phase.core_use = Some(queuebench_model::CoreUse { busy_share, harness_share: 0.2 })
                });
            }
            headline_phase(&Run::decode(&run)).unwrap()
        };
        assert_eq!([headline(0.7), headline(0.9)], ["steady-10k", "steady-2k"]);
    }
}
