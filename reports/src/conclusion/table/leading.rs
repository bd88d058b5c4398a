//! Chooses the phases and the metrics that the answer leads with.

use queuebench_model::{Metric, Model, recovery::phase_of};

use super::{Row, VerdictTable};
use crate::{
    conclusion::statistics::{is_measured, latency_metric, open_load, peak_per_s, rate_metric, slowest_us},
    run::{Counted, Run},
};

/// A metric in a phase.
pub(crate) type PhaseMetric = (Metric, String);

#[derive(Debug, Default)]
pub(crate) struct Leading {
    /// The open phase in which latencies are compared.
    pub(crate) headline_phase: Option<String>,
    pub(crate) throughput_phase: Option<String>,
    /// The phase with the highest rate. `None` unless the run is a replay.
    pub(crate) peak_phase: Option<String>,
    /// What is ranked of events: the recovery, the p95 in a fault that only slows, and the drain time.
    pub(crate) events: Vec<PhaseMetric>,
    /// What is ranked of normal operation: the latency and the throughput.
    pub(crate) usual: Vec<PhaseMetric>,
}

impl Leading {
    pub(super) fn from_run(run: &Run, table: &VerdictTable) -> Self {
        let headline_phase = headline_phase(run, table);
        let throughput_phase = throughput_phase(run, table);
        let peak_phase = peak_phase(run, table, headline_phase.as_ref());
        let first = |metric: Metric| {
            let mut phases = run.measured_phases().into_iter();
            Some((
                metric,
                phases.find(|phase| is_measured(run, phase, metric) && tells_event(run, phase, metric))?,
            ))
        };
        let latency =
            peak_phase.clone().or(headline_phase.clone()).map(|phase| (latency_metric(run, &phase), phase));
        // At an open rate, nobody has the highest throughput: a subject keeps up, or it does not.
        let is_closed = |name: &String| run.phases_named(name).any(|phase| phase.model == Model::Closed);
        let throughput =
            throughput_phase.clone().filter(is_closed).map(|phase| (rate_metric(run, &phase), phase));
        Self {
            headline_phase,
            throughput_phase,
            peak_phase,
            events: [Metric::Recovery, Metric::FaultP95, Metric::DrainTime]
                .into_iter()
                .filter_map(first)
                .collect(),
            usual: latency.into_iter().chain(throughput).collect(),
        }
    }

    /// The phase whose latency is shown.
    pub(crate) fn latency_phase(&self) -> Option<String> {
        self.headline_phase.clone().or(self.throughput_phase.clone())
    }

    /// Those of events first.
    pub(crate) fn ranked(&self) -> impl Iterator<Item = &PhaseMetric> {
        self.events.iter().chain(&self.usual)
    }
}

/// Whether a metric tells what an event in this phase cost.
fn tells_event(run: &Run, phase: &str, metric: Metric) -> bool {
    let mut trials = run.trials().filter_map(|trial| Some((trial, trial.phase(phase)?)));
    match metric {
        // A slowed subject is slow until the fault ends, so its recovery is the fault's own length.
        Metric::Recovery => !trials.any(|(trial, phase)| {
            trial.faults.iter().any(|fault| fault.only_slows() && phase_of(trial, fault) == Some(phase))
        }),
        // A link that is slow from the start is a condition of the whole load.
        Metric::FaultP95 => trials.any(|(trial, phase)| {
            trial.slowed_latencies(phase).any(|latency| latency.usual_p95_us.is_some())
        }),
        _ => true,
    }
}

fn rows<'t>(run: &Run, table: &'t VerdictTable, phase: &str) -> impl Iterator<Item = &'t Row> {
    run.subjects.iter().map(move |subject| table.row(subject, phase))
}

/// Selects the measured open phase for comparing latency: the one with the highest rate that all subjects sustained
/// while the machine had room, or else the first. Phases without faults take precedence, and so does a longer phase with
/// the same load.
fn headline_phase(run: &Run, table: &VerdictTable) -> Option<String> {
    let open = |name: &String| {
        !run.only_consumes_in(name) && run.phases_named(name).all(|phase| phase.model == Model::Open)
    };
    let mut candidates: Vec<String> = run.measured_phases().into_iter().filter(open).collect();
    let is_fault_free = |name: &String| rows(run, table, name).all(|row| !row.conditions.had_fault());
    if candidates.iter().any(is_fault_free) {
        candidates.retain(is_fault_free);
    }
    let had_room = |row: &Row| !row.fell_behind() && !row.doubt.is_limited && !row.doubt.lacked_room;
    let best = candidates
        .iter()
        .filter(|name| rows(run, table, name).all(had_room))
        .max_by(|a, b| offered(run, a).total_cmp(&offered(run, b)))
        .or(candidates.first())?;
    let load = |name: &str| {
        run.planned(name).map(|phase| ["rate", "payload", "consumers"].map(|key| &phase.as_written[key]))
    };
    // On a tie, this takes the last.
    let alike = candidates.iter().filter(|name| load(name) == load(best)).chain([best]);
    alike.max_by_key(|name| run.planned_length(name)).cloned()
}

/// Selects the phase for comparing throughput: the longest closed one, or else the last one in which a subject fell
/// behind. For a store or a cluster, it takes the closed phase with the most clients.
fn throughput_phase(run: &Run, table: &VerdictTable) -> Option<String> {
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
    let overloads = |name: &&String| rows(run, table, name).any(Row::fell_behind);
    selected.copied().or_else(|| measured.iter().rfind(overloads)).cloned()
}

fn peak_phase(run: &Run, table: &VerdictTable, headline: Option<&String>) -> Option<String> {
    let phases = open_load(run)?;
    let highest = phases.iter().map(|phase| peak_per_s(run, phase)).fold(0.0, f64::max);
    let is_peak = |phase: &String| peak_per_s(run, phase) == highest;
    let changes = phases.iter().any(|phase| run.rate_varies(phase) || !is_peak(phase));
    let has_faults = run.trials().any(|trial| !trial.faults.is_empty());
    if !changes && !has_faults {
        return None;
    }
    // Equal peaks that overload a subject differ by the backlog that each inherits. The first would flatter it.
    let overloads =
        |phase: &&String| !has_faults && is_peak(phase) && rows(run, table, phase).any(Row::fell_behind);
    if let Some(worst) =
        phases.iter().filter(overloads).max_by(|a, b| slowest_us(run, a).total_cmp(&slowest_us(run, b)))
    {
        return Some(worst.clone());
    }
    // Among other equals, that is one without a fault.
    headline.cloned().filter(is_peak).or_else(|| phases.into_iter().find(is_peak))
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
            VerdictTable::from_run(&Run::decode(&run)).leading.latency_phase().unwrap()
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
            VerdictTable::from_run(&Run::decode(&run)).leading.headline_phase.unwrap()
        };
        assert_eq!([headline(0.7), headline(0.9)], ["steady-10k", "steady-2k"]);
    }
}
