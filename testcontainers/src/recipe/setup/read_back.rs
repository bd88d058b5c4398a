//! Checks that a started server has the settings that it was given.
//!
//! Kafka, PostgreSQL and Redis report their values, and NATS its limits. RabbitMQ and etcd only check them when they start.
//! For NATS, RabbitMQ and etcd, a key that was left out counts as misspelt only if it resembles one that we would take.

use std::collections::BTreeMap;

use super::dialect::Reported;
use super::settings::Settings;

/// What a started server made of a user's settings.
#[derive(Debug, Default)]
pub struct AppliedSettings {
    /// Each setting with the value that the server reports, or else with the one that it accepted.
    pub values: BTreeMap<String, String>,
    /// A line with the file's keys that only older releases have, like those of [`Settings::left_out`].
    pub dropped: Option<String>,
}

impl Settings {
    /// `release` names the server in an error.
    pub(crate) fn compare(&self, release: &str, reported: &Reported) -> Result<AppliedSettings, String> {
        let mut applied = AppliedSettings::default();
        let mut unknown = Vec::new();
        let mut dropped = Vec::new();
        let mut differences = Vec::new();
        for (key, setting) in &self.taken {
            match reported.get(key) {
                _ if self.dialect.is_set_by_client(key) => {
                    _ = applied.values.insert(key.clone(), setting.value.clone())
                }
                Some(value) if self.dialect.differs(setting, value) => {
                    differences.push(format!("`{key}` is {value}, and not {}", setting.value));
                }
                Some(value) => _ = applied.values.insert(key.clone(), value.clone()),
                None if self.is_dropped(key) => dropped.push(key.as_str()),
                None if self.dialect.ignores_unknown_keys() => unknown.push(key.as_str()),
                None => _ = applied.values.insert(key.clone(), setting.value.clone()),
            }
        }
        unknown.extend(
            self.unknown_words.iter().map(String::as_str).filter(|key| self.is_misspelt(key, reported)),
        );
        if !unknown.is_empty() {
            return Err(format!("{release} has no setting `{}`", unknown.join("`, `")));
        }
        if !differences.is_empty() {
            return Err(format!(
                "{release} runs with other values than were asked for: {}",
                differences.join("; ")
            ));
        }
        if !dropped.is_empty() {
            applied.dropped = Some(format!("keys that {release} no longer has: {}", dropped.join(", ")));
        }
        Ok(applied)
    }

    /// A file may be written for an older release. A key of `server_settings` must have an effect.
    fn is_dropped(&self, key: &str) -> bool {
        self.dialect.is_dropped_later(key) && !self.named.contains(key)
    }

    /// For a key that the server did not get. If the server cannot be asked, this finds the mistakes that change a
    /// measurement: those in a key whose words would have been taken.
    fn is_misspelt(&self, key: &str, reported: &Reported) -> bool {
        if self.dialect.reports_every_key() {
            !reported.contains_key(key) && !self.dialect.is_dropped_later(key)
        } else {
            self.dialect.rules().resembles_harmless(key)
        }
    }
}
