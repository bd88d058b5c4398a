//! Finds the values of a record that do not decode. The accessors pass over such a value, so it must be named.

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{
    Bottleneck, ConsumerFigures, ConsumerPeriod, CoreUse, DeliveryLimit, Disturbance, Doubt, EndedServer,
    Evidence, Hold, HoldResult, Holding, Incident, PacingFacts, ProgramFigures, ServerLimit, Upgrade,
    Witness, bottleneck, causes, consumers, cpu_use, disturbance, evidence, hold, holding, outcome, pacing,
    program, setup, stages, upgrade,
};
use crate::record::{Settings, Subject};

/// A key, and the check that its value has the type that its accessor reads.
type Key = (&'static str, fn(&Value) -> Result<(), serde_json::Error>);

fn decodes<T: DeserializeOwned>(value: &Value) -> Result<(), serde_json::Error> {
    T::deserialize(value).map(drop)
}

/// The keys of `Subject::settings` that counts and verdicts rest on.
const DECIDING_SETTINGS: &[Key] = &[
    (stages::STAGES, decodes::<stages::Stages>),
    (stages::RELEASED_HOLDS, decodes::<Vec<HoldResult>>),
    (Incident::Broken.key(), decodes::<String>),
    (Incident::NotVerified.key(), decodes::<String>),
];
/// The same in `Phase::extra`.
const DECIDING_EXTRAS: &[Key] = &[
    (outcome::NOT_VERIFIED, decodes::<String>),
    (outcome::NOT_RECEIVED, decodes::<u64>),
    (outcome::CONSUMER_RESTARTS, decodes::<u64>),
    (outcome::WITNESS, decodes::<Witness>),
    (causes::QUEUE_GONE, decodes::<String>),
    (stages::CUT_SHORT, decodes::<String>),
    (setup::UNSENT, decodes::<u64>),
];
const OTHER_SETTINGS: &[Key] = &[(hold::HOLD, decodes::<Hold>)];
const OTHER_EXTRAS: &[Key] = &[
    (bottleneck::BOTTLENECK, decodes::<Bottleneck>),
    (causes::ENDED_SERVERS, decodes::<Vec<EndedServer>>),
    (causes::SERVER_LIMITS, decodes::<Vec<ServerLimit>>),
    (consumers::FIGURES, decodes::<ConsumerFigures>),
    (consumers::PERIODS, decodes::<Vec<ConsumerPeriod>>),
    (cpu_use::CORES, decodes::<CoreUse>),
    (disturbance::DISTURBANCE, decodes::<Disturbance>),
    (evidence::EVIDENCE, decodes::<Evidence>),
    (holding::HOLDINGS, decodes::<Vec<Holding>>),
    (outcome::CLIENT_ERRORS, decodes::<u64>),
    (outcome::DELIVERY_LIMIT, decodes::<DeliveryLimit>),
    (outcome::DOUBT, decodes::<Doubt>),
    (pacing::PACING, decodes::<PacingFacts>),
    (program::PROGRAM, decodes::<ProgramFigures>),
    (upgrade::UPGRADES, decodes::<Vec<Upgrade>>),
    (setup::DISK_WRITES, decodes::<Vec<f64>>),
];

impl Subject {
    /// Names an unreadable value without which its counts or its verdict may be wrong.
    pub(super) fn unreadable_evidence(&self) -> Option<String> {
        self.unreadable(DECIDING_SETTINGS, DECIDING_EXTRAS).into_iter().next()
    }

    /// Names the unreadable values that only add figures or explanations.
    pub(crate) fn unreadable_details(&self) -> Vec<String> {
        self.unreadable(OTHER_SETTINGS, OTHER_EXTRAS)
    }

    /// One text for each key with a value that does not decode.
    fn unreadable(&self, settings: &[Key], extras: &[Key]) -> Vec<String> {
        let error_in = |map: &Settings, (key, decodes): &Key| {
            let error = decodes(map.get(*key)?).err()?;
            Some(format!("the record's value `{key}` cannot be read ({error})"))
        };
        let phases = || self.trials.iter().flat_map(|trial| &trial.phases);
        let in_settings = settings.iter().filter_map(|key| error_in(&self.settings, key));
        let in_extras =
            extras.iter().filter_map(|key| phases().find_map(|phase| error_in(&phase.extra, key)));
        in_settings.chain(in_extras).collect()
    }
}
