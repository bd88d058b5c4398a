//! The parts of a record that need no measurement.

use queuebench_reports::record::{self, Run, Warning};
use queuebench_reports::statistics::WarningCode;

use super::secrets;
use crate::clock;
use crate::cluster::ClusterConfig;
use crate::plan::mix;
use crate::subject::SubjectConfig;

/// The record of a run that has measured nothing yet.
pub(crate) fn empty_record(id: String) -> Run {
    Run {
        format: record::FORMAT.to_owned(),
        id,
        started_at: String::new(),
        finished_at: None,
        partial: true,
        compared: String::new(),
        command: String::new(),
        seed: 0,
        profile: serde_json::Value::Null,
        environment: record::Environment::default(),
        subjects: Vec::new(),
        comparisons: Vec::new(),
        skipped: Vec::new(),
        warnings: Vec::new(),
        capacity: None,
        gates: Vec::new(),
        calibration: None,
        verdicts: record::Verdicts::default(),
    }
}

/// A subject's configuration as the record shows it: without secrets and the names that differ from trial to trial.
pub(crate) fn visible_settings(config: &serde_json::Value) -> record::Settings {
    let mut config = config.clone();
    secrets::hide(&mut config);
    if let Some(shown) = crate::subject::program::ProgramConfig::shown(&config) {
        return shown.collect();
    }
    if let Some(store) = config.get("store").and_then(|v| v.as_object()) {
        let shown = store.iter().filter(|(key, _)| !["prefix", "endpoints"].contains(&key.as_str()));
        return shown.map(|(key, value)| (key.clone(), value.clone())).collect();
    }
    if let Some(cluster) = config.get("cluster").and_then(|v| v.as_object()) {
        let shown = cluster.iter().filter(|(key, _)| !ClusterConfig::PLACES.contains(&key.as_str()));
        return shown.map(|(key, value)| (key.clone(), value.clone())).collect();
    }
    let typed = serde_json::from_value::<SubjectConfig>(config.clone());
    let value = typed.ok().and_then(|c| serde_json::to_value(c).ok());
    let value = value.or_else(|| crate::subject::custom::of_config(&config).map(|_| config));
    let settings =
        value.as_ref().and_then(|v| v.as_object()).and_then(|v| v.values().next()?.as_object().cloned());
    settings
        .unwrap_or_default()
        .into_iter()
        .filter(|(key, value)| {
            !value.is_null() && !["stream", "subject", "topic", "table", "exchange"].contains(&key.as_str())
        })
        .collect()
}

/// The part of a run's id that goes into the names of its queues.
pub(crate) fn short_id(seed: u64) -> String {
    format!("{:06x}", (uuid_seed() ^ seed) & 0xff_ffff)
}

/// A seed that differs between runs started in the same second on one machine.
pub(crate) fn uuid_seed() -> u64 {
    mix(clock::now(), u64::from(std::process::id()))
}

/// A warning about one subject or about the whole run.
pub(crate) fn warning(code: WarningCode, subject: Option<&str>, text: String) -> Warning {
    Warning::new(code, subject, text)
}
