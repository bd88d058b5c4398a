//! The parts of a record that need no measurement.

use queuebench_harness::clock;
use queuebench_harness::plan::mix;
use queuebench_harness::profile::{EXPECT, hide_expectation};
use queuebench_harness::subject::ClientSettings;
use queuebench_model::Settings;
use queuebench_stores::cluster::ClusterConfig;
use serde_json::{Value, json};

use super::secrets;

/// Returns a subject's configuration as the record shows it: without secrets, and without the names and addresses that
/// differ from trial to trial.
pub(crate) fn visible_settings(config: &Value) -> Settings {
    const QUEUE_NAMES: [&str; 5] = ["stream", "subject", "topic", "table", "exchange"];
    let mut config = config.clone();
    secrets::hide(&mut config);
    // The settings of its kind of client, and the keys among them that are not shown.
    let (table, left_out): (Value, &[&str]) = match ClientSettings::from_json(&config) {
        Ok(ClientSettings::Program(program)) => return program.shown().collect(),
        Ok(ClientSettings::Store { config, .. }) => (json!(config), &["prefix", "endpoints"]),
        Ok(ClientSettings::Cluster(config)) => (json!(config), &ClusterConfig::PLACES),
        Ok(ClientSettings::Queue(queue)) => (json!(queue)[queue.backend()].take(), &QUEUE_NAMES),
        // The settings of the broker's client are not shown. Most describe a queue that the run would create, and for a
        // service it creates none.
        Ok(ClientSettings::Service { config, .. }) => {
            let mut table = json!(config);
            if let Some(expectations) = table.get_mut(EXPECT) {
                let hidden = config.expect.iter().map(|one| hide_expectation(&one.to_string()));
                *expectations = hidden.collect();
            }
            (table, &[])
        }
        Ok(ClientSettings::Custom(_, settings)) => (settings, &QUEUE_NAMES),
        Ok(ClientSettings::Pipeline { config, strategy, .. }) => {
            let mut table = json!(config);
            table["strategy"] = json!(strategy);
            (table, &[])
        }
        Ok(ClientSettings::Null | ClientSettings::Function) | Err(_) => return Settings::new(),
    };
    let Value::Object(table) = table else { return Settings::new() };
    table.into_iter().filter(|(key, value)| !value.is_null() && !left_out.contains(&key.as_str())).collect()
}

/// Makes six hexadecimal digits that differ from run to run. They go into the names of the run's queues.
pub(crate) fn short_id(seed: u64) -> String {
    format!("{:06x}", (uuid_seed() ^ seed) & 0xff_ffff)
}

/// A seed that differs between runs started in the same second on one machine.
pub(crate) fn uuid_seed() -> u64 {
    mix(clock::now(), u64::from(std::process::id()))
}
