//! Scenarios that run at the same time become workloads. Time is cut into *parts* wherever a stage of any of them begins or
//! ends, and each part is a phase.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use queuebench_messages::units::{Rate, Span};

use super::scenario::Scenario;
use crate::profile::document::Mapping;
use crate::profile::import::{open_phase, slug};
use crate::profile::{Phase, Profile, ProfileError, RateShape, Workload};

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
        cuts.extend(with_times(scenario).flat_map(|(time, _)| [time.start, time.end]));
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
            let stage = with_times(scenario).find(|(time, _)| time.start <= from && to <= time.end);
            let Some((time, stage)) = stage.filter(|(_, stage)| !stage.only_consumes()) else { continue };
            let rate = rate_between(stage, from - time.start, to - time.start);
            if let Some(rate) = &rate {
                part.rates.insert(name.clone(), rate.clone());
                // The open workloads share this bound, so none may get less than its own.
                part.in_flight = part.in_flight.max(Some(stage.in_flight()));
            } else {
                part.closed.insert(name.clone(), stage.in_flight());
            }
            part.measured = true;
            let name = format!("{}.{name}", part.name);
            own.push(Phase { name, rate, duration: part.duration, ..stage.clone() });
        }
        scenario.phases = own;
    }
    check_sum_of_rates(options, &profile.phases)?;
    // A pause needs a rate too.
    let first = profile.workloads.keys().next().cloned().unwrap_or_default();
    for pause in profile.phases.iter_mut().filter(|part| !part.measured) {
        pause.rates.insert(first.clone(), RateShape::Constant(Rate::NONE));
    }
    if profile.phases.len() > 1 && profile.phases.iter().any(|part| !part.closed.is_empty()) {
        let wait = "before and after each part with users, all scenarios wait until their backlog is gone";
        profile.differences.push(wait.to_owned());
    }
    Ok(())
}

/// Yields each phase of a scenario with its time. That is in whole milliseconds, or three steps of a ramp would end a
/// nanosecond before their stage does.
fn with_times<'s>(scenario: &'s Scenario<'_>) -> impl Iterator<Item = (Range<Duration>, &'s Phase)> {
    let rounded = |time: Duration| {
        let later = time + Duration::from_micros(500);
        Duration::new(later.as_secs(), later.subsec_millis() * 1_000_000)
    };
    let mut next = scenario.start;
    scenario.phases.iter().map(move |phase| {
        let start = next;
        next += phase.duration.0;
        (rounded(start)..rounded(next), phase)
    })
}

/// Returns the rate of a `stage` between two times, which count from its start. A stage of users has none.
fn rate_between(stage: &Phase, begin: Duration, end: Duration) -> Option<RateShape> {
    Some(match stage.rate.clone()? {
        RateShape::Ramp { from, to } => {
            let at = |time: Duration| {
                let share = time.div_duration_f64(stage.duration.0).min(1.0);
                Rate::per_second(from.get() * (1.0 - share) + to.get() * share)
            };
            RateShape::Ramp { from: at(begin), to: at(end) }
        }
        constant => constant,
    })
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
    fn users_beside_a_rate_become_a_closed_workload() {
        let crowd = r#""scenarios": {
            "crowd": { "executor": "ramping-vus", "startVUs": 3, "stages": [{ "duration": "10s", "target": 6 }] },"#;
        let options = OPTIONS.replace(r#""scenarios": {"#, crowd);
        let profile = super::super::import(&options, "shop.json").unwrap().profile;
        let users = profile
            .phases
            .iter()
            .map(|part| (part.duration.0.as_millis(), part.closed.get("crowd").copied()));
        assert_eq!(
            Vec::from_iter(users),
            [(3_333, Some(4)), (2_667, Some(5)), (667, Some(5)), (3_333, Some(6)), (4_000, None)]
        );
        assert!(profile.phases[..4].iter().all(|part| part.rates.contains_key("orders")));
        assert_eq!(profile.differences.len(), 2, "{:?}", profile.differences);
    }

    #[test]
    fn a_bound_on_all_rates_counts_their_sum() {
        let error =
            super::super::import(&OPTIONS.replacen('{', r#"{ "rps": 240,"#, 1), "shop.json").err().unwrap();
        assert!(error.to_string().contains("`rps` allows 240/s"), "{error}");
    }
}
