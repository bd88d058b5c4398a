//! Scenarios that run at the same time become workloads. Time is cut into *parts* wherever a stage of any of them begins or
//! ends, and each part is a phase.

use std::collections::BTreeSet;
use std::time::Duration;

use super::scenario::Scenario;
use crate::profile::document::Mapping;
use crate::profile::import::{open_phase, slug};
use crate::profile::{Phase, Profile, ProfileError, RateShape, Workload};
use crate::units::{Rate, Span};

const NAME_CHARS_MAX: usize = 30;

/// Whether any scenario begins before another has ended.
pub(super) fn exists(scenarios: &[Scenario<'_>]) -> bool {
    let overlaps =
        |a: &Scenario<'_>, b: &Scenario<'_>| a.start < b.start + b.length && b.start < a.start + a.length;
    scenarios.iter().enumerate().any(|(index, a)| scenarios[..index].iter().any(|b| overlaps(a, b)))
}

/// Gives the `profile` a workload like its own for each scenario, and the phases of all.
///
/// Each scenario is left with its share of these phases, which have the names by which a gate means them.
pub(super) fn into_workloads(
    scenarios: &mut [Scenario<'_>],
    options: &Mapping<'_>,
    profile: &mut Profile,
) -> Result<(), ProfileError> {
    let mut cuts = BTreeSet::new();
    for scenario in scenarios.iter() {
        if scenario.phases.iter().any(|phase| phase.rate.is_none()) {
            let message =
                "has users while other scenarios run; give it an arrival rate, or a time of its own";
            return Err(scenario.table.about("executor", message));
        }
        cuts.extend(with_starts(scenario).flat_map(|(start, phase)| [start, start + phase.duration.0]));
    }
    let cuts = Vec::from_iter(cuts);
    for (number, &[from, to]) in (1..).zip(cuts.array_windows()) {
        let part = open_phase(&format!("part-{number}"), RateShape::Constant(Rate::NONE), Span(to - from));
        profile.phases.push(Phase { rate: None, measured: false, ..part });
    }

    let like = std::mem::replace(&mut profile.workload, Workload::absent());
    for scenario in scenarios {
        let name = slug(&scenario.name, NAME_CHARS_MAX).replace('.', "-");
        if profile.workloads.insert(name.clone(), like.clone()).is_some() {
            return Err(scenario
                .table
                .about("executor", &format!("is of a second scenario called `{name}`; rename it")));
        }
        let mut own = Vec::new();
        for (part, &[from, to]) in profile.phases.iter_mut().zip(cuts.array_windows()) {
            let covers =
                |(start, phase): &(Duration, &Phase)| *start <= from && to <= *start + phase.duration.0;
            let Some((start, stage)) = with_starts(scenario).find(covers) else { continue };
            if stage.only_consumes() {
                continue;
            }
            let rate = rate_between(stage, from - start, to - start);
            part.rates.insert(name.clone(), rate.clone());
            part.measured = true;
            // The workloads share this bound, so none may get less than its own.
            part.in_flight = part.in_flight.max(Some(stage.in_flight()));
            let name = format!("{}.{name}", part.name);
            own.push(Phase { name, rate: Some(rate), duration: part.duration, ..stage.clone() });
        }
        scenario.phases = own;
    }
    check_sum_of_rates(options, &profile.phases)?;
    // A pause needs a rate too.
    let first = profile.workloads.keys().next().cloned().unwrap_or_default();
    for pause in profile.phases.iter_mut().filter(|part| part.rates.is_empty()) {
        pause.rates.insert(first.clone(), RateShape::Constant(Rate::NONE));
    }
    Ok(())
}

/// Yields each phase of a scenario with the time at which it begins.
fn with_starts<'s>(scenario: &'s Scenario<'_>) -> impl Iterator<Item = (Duration, &'s Phase)> {
    let mut next = scenario.start;
    scenario.phases.iter().map(move |phase| {
        let start = next;
        next += phase.duration.0;
        (start, phase)
    })
}

/// Returns the rate of an open `stage` between two times, which count from its start.
fn rate_between(stage: &Phase, begin: Duration, end: Duration) -> RateShape {
    match stage.rate.clone().expect("the stage is open") {
        RateShape::Ramp { from, to } => {
            let at = |time: Duration| {
                let share = time.div_duration_f64(stage.duration.0);
                Rate::per_second(from.get() * (1.0 - share) + to.get() * share)
            };
            RateShape::Ramp { from: at(begin), to: at(end) }
        }
        constant => constant,
    }
}

/// k6's `rps` bounds all scenarios together.
fn check_sum_of_rates(options: &Mapping<'_>, parts: &[Phase]) -> Result<(), ProfileError> {
    let Some(limit @ 1..) = options.number("rps")? else { return Ok(()) };
    for part in parts {
        if part.rates.values().filter_map(RateShape::peak_per_s).sum::<f64>() > f64::from(limit) {
            let message =
                format!("allows {limit}/s, and the scenarios together could send faster; take it out");
            return Err(options.about("rps", &message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::profile::Profile;

    const OPTIONS: &str = r#"{
        "scenarios": {
            "orders": { "executor": "constant-arrival-rate", "rate": 50, "duration": "10s", "preAllocatedVUs": 20 },
            "export": {
                "executor": "ramping-arrival-rate", "startTime": "6s", "startRate": 100, "preAllocatedVUs": 20,
                "stages": [{ "duration": "8s", "target": 300 }]
            }
        },
        "thresholds": { "http_req_duration{scenario:orders}": ["p(95)<250"] }
    }"#;

    #[test]
    fn scenarios_that_overlap_become_workloads_with_the_same_messages() {
        let profile = super::super::import(OPTIONS, "shop.json").unwrap().profile;
        let messages =
            |own: &Profile| Vec::from_iter(own.phases.iter().filter_map(|phase| own.planned_messages(phase)));
        let by_workload =
            Vec::from_iter(profile.workloads.keys().zip(profile.each_workload().iter().map(messages)));
        assert!(by_workload.contains(&(&"orders".to_owned(), vec![300.0, 200.0, 0.0])), "{by_workload:?}");
        assert!(by_workload.contains(&(&"export".to_owned(), vec![0.0, 600.0, 1_000.0])), "{by_workload:?}");
        assert_eq!(profile.gates, [1, 2].map(|part| format!("*.part-{part}.orders.response_p95_us < 250ms")));
    }

    #[test]
    fn a_bound_on_all_rates_counts_their_sum() {
        let error =
            super::super::import(&OPTIONS.replacen('{', r#"{ "rps": 240,"#, 1), "shop.json").err().unwrap();
        assert!(error.to_string().contains("`rps` allows 240/s"), "{error}");
    }
}
