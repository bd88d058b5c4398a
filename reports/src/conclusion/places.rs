//! Places the lost, repeated, altered and held messages in time: before, across or after the nearest fault.

use std::collections::BTreeMap;

use queuebench_model::{Evidence, Fate, Fault};

use super::TrialSeries;

/// A fault takes a moment to strike, and answers are still on their way then. They count as before it.
const STRIKE_S: f64 = 0.1;

/// The messages that lie nearest to one fault, in all trials.
pub(crate) struct Place<'t> {
    /// As the first of these trials had it; `None` without faults.
    pub(crate) fault: Option<(&'t TrialSeries, &'t Fault)>,
    pub(crate) count: u64,
    /// Since the fault began, or the load.
    pub(crate) time_s: [f64; 2],
}

/// Where messages lie against the start of their fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// They end nearer to their own start than to the fault.
    WellBefore,
    JustBefore,
    Across,
    After,
}

impl Place<'_> {
    pub(crate) fn side(&self) -> Side {
        match self.time_s {
            [from_s, _] if from_s >= 0.0 => Side::After,
            [_, to_s] if to_s > STRIKE_S => Side::Across,
            [from_s, to_s] if to_s < from_s / 2.0 => Side::WellBefore,
            _ => Side::JustBefore,
        }
    }
}

/// In the order of the faults.
pub(crate) fn places<'t>(fate: Fate, found: &[(&'t TrialSeries, &Evidence)]) -> Vec<Place<'t>> {
    let mut by_fault = BTreeMap::new();
    for &(trial, evidence) in found {
        for (count, [from, to]) in
            evidence.stretches_with(fate).filter_map(|stretch| Some((stretch.count, stretch.time_s?)))
        {
            let distance = |fault: &Fault| (fault.start_s - to).max(from - fault.start_s);
            let nearest =
                trial.faults.iter().enumerate().min_by(|a, b| distance(a.1).total_cmp(&distance(b.1)));
            let time_s = [from, to].map(|at| at - nearest.map_or(0.0, |(_, fault)| fault.start_s));
            // Messages from both sides of an outage would seem to fill it.
            let side = nearest.map(|(index, _)| (index, time_s[0] > STRIKE_S));
            let fault = nearest.map(|(_, fault)| (trial, fault));
            let place = by_fault.entry(side).or_insert(Place { fault, count: 0, time_s });
            place.count += count;
            place.time_s = [place.time_s[0].min(time_s[0]), place.time_s[1].max(time_s[1])];
        }
    }
    by_fault.into_values().collect()
}
