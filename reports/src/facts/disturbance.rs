//! What else the machine did during a phase: the keys `disturbance` and `left_out` of `Phase::extra`.

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::record::{Phase, Subject, Trial};

pub(super) const DISTURBANCE: &str = "disturbance";
const LEFT_OUT: &str = "left_out";

/// Signals that a subject cannot cause, over some stretch of time. One that could not be measured is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Disturbance {
    /// The share of the cores that the hypervisor withheld.
    pub stolen_share: Option<f64>,
    /// The share of the cores that processes outside the run used.
    pub foreign_share: Option<f64>,
    /// The share of the time in which the machine stood still.
    pub hiccup_share: Option<f64>,
}

/// The known causes for which the machine stood still. Both are parts of [`Disturbance::hiccup_share`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
pub struct Pauses {
    /// The share of the time in which a CPU quota held the run up.
    pub throttled_share: f64,
    /// The time in which the machine was suspended, as a share of the phase; at most 1.
    pub suspended_share: f64,
}

impl Phase {
    /// Adds to what [`set_disturbance`](Self::set_disturbance) has recorded.
    #[doc(hidden)]
    pub fn set_pauses(&mut self, pauses: Pauses) {
        if let Some(found) = self.extra.get_mut(DISTURBANCE) {
            found["throttled_share"] = pauses.throttled_share.into();
            found["suspended_share"] = pauses.suspended_share.into();
        }
    }

    pub(crate) fn pauses(&self) -> Pauses {
        self.extra.get(DISTURBANCE).and_then(|found| Pauses::deserialize(found).ok()).unwrap_or_default()
    }

    /// Records the disturbance of the whole phase, and of the windows that begin at the given seconds.
    #[doc(hidden)]
    pub fn set_disturbance(
        &mut self,
        whole: Disturbance,
        is_disturbed: bool,
        windows: &[(f64, Disturbance)],
    ) {
        let window = |(start_s, disturbance): &(f64, Disturbance)| {
            let mut window = json!(disturbance);
            window["start_s"] = json!(start_s);
            window
        };
        let mut value = json!(whole);
        value["disturbed"] = is_disturbed.into();
        value["windows"] = windows.iter().map(window).collect();
        self.extra.insert(DISTURBANCE.to_owned(), value);
    }

    #[doc(hidden)]
    pub fn disturbance(&self) -> Option<Disturbance> {
        Disturbance::deserialize(self.extra.get(DISTURBANCE)?).ok()
    }

    /// The start of each window, and the share of the machine that the run did not get in it.
    pub(crate) fn disturbed_shares(&self) -> Vec<(f64, f64)> {
        let share = |window: &serde_json::Value| {
            let found = Disturbance::deserialize(window).ok()?;
            let shares = [found.stolen_share, found.foreign_share, found.hiccup_share];
            Some((window["start_s"].as_f64()?, shares.into_iter().flatten().sum()))
        };
        let windows = self.extra.get(DISTURBANCE).and_then(|found| found["windows"].as_array());
        windows.into_iter().flatten().filter_map(share).collect()
    }

    /// Whether the machine was disturbed during the phase; false if that was not measured.
    pub fn is_disturbed(&self) -> bool {
        self.extra.get(DISTURBANCE).is_some_and(|found| found["disturbed"] == true)
    }

    /// Whether the figures leave the phase out, because it was disturbed and enough others were calm.
    pub fn is_left_out(&self) -> bool {
        self.extra.contains_key(LEFT_OUT)
    }

    pub(crate) fn set_left_out(&mut self, is_left_out: bool) {
        if is_left_out {
            self.extra.insert(LEFT_OUT.to_owned(), true.into());
        } else {
            self.extra.retain(|key, _| key != LEFT_OUT);
        }
    }
}

impl Subject {
    /// The phases of that name that are not left out, with their trials.
    pub(crate) fn counted(&self, name: &str) -> impl Iterator<Item = (&Trial, &Phase)> {
        let all = self.trials.iter().filter_map(move |trial| Some((trial, trial.phase(name)?)));
        all.filter(|(_, phase)| !phase.is_left_out())
    }

    /// Whether the machine's disturbance was measured during its trials.
    pub(crate) fn is_metered(&self) -> bool {
        self.trials.iter().flat_map(|trial| &trial.phases).any(|phase| phase.extra.contains_key(DISTURBANCE))
    }
}
