//! The options with which k6 sends less than its scenarios say. Each is refused unless the phases keep it anyway.

use super::scenario::{Scenario, span};
use crate::profile::document::Mapping;
use crate::profile::{Phase, ProfileError, RateShape};

pub(super) const KEYS: [&str; 3] = ["rps", "minIterationDuration", "executionSegment"];

const STATE_THE_RATE: &str =
    "take it out, and state the rate in a scenario with the executor constant-arrival-rate";

pub(super) fn check(options: &Mapping<'_>, scenarios: &[Scenario<'_>]) -> Result<(), ProfileError> {
    if options.text("executionSegment")?.is_some_and(|segment| !["0:1", "1", "100%"].contains(&segment)) {
        let message = "asks for a part of the load; take it out, and give the scenarios the rates and users of that part";
        return Err(options.about("executionSegment", message));
    }
    // In k6, zero turns either limit off.
    let most_per_s = options.number("rps")?.filter(|&limit| limit > 0);
    let shortest = span(options, "minIterationDuration")?.filter(|limit| !limit.0.is_zero());
    for phase in scenarios.iter().flat_map(|scenario| &scenario.phases) {
        let name = &phase.name;
        let peak_per_s = peak_per_s(phase);
        if let Some(limit) = most_per_s
            && peak_per_s > f64::from(limit)
        {
            let message = format!("allows {limit}/s, and phase `{name}` could send faster; {STATE_THE_RATE}");
            return Err(options.about("rps", &message));
        }
        if let Some(shortest) = shortest {
            let limit_per_s = f64::from(phase.in_flight()) / shortest.0.as_secs_f64();
            if peak_per_s > limit_per_s {
                let message = format!(
                    "allows the users of phase `{name}` {limit_per_s:.1}/s, and it could send faster; {STATE_THE_RATE}"
                );
                return Err(options.about("minIterationDuration", &message));
            }
        }
    }
    Ok(())
}

/// The highest rate of an imported phase. Only the system limits that of a closed one.
fn peak_per_s(phase: &Phase) -> f64 {
    phase.rate.as_ref().and_then(RateShape::peak_per_s).unwrap_or(f64::INFINITY)
}
