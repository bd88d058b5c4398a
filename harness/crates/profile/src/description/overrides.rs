//! Applies a profile's overrides to a subject's defaults. Keys are applied one at a time, so that an error names the
//! wrong key and its line.

use queuebench_queue::QueueError;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{ClientSettings, Configured, SettingsError, SubjectRequest};
use crate::profile::{Profile, with_suggestion};

/// The keys whose values may be, or contain, a password.
const KEYS_WITH_SECRETS: [&str; 5] = ["auth", "sasl", "password", "tls", "properties"];

/// The subject and profile that the overrides come from, to locate errors.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) request: &'a SubjectRequest,
    pub(super) profile: &'a Profile,
    /// The composite whose child `request` is.
    pub(super) parent: Option<&'a SubjectRequest>,
}

impl Source<'_> {
    /// An error about the subject as a whole.
    pub(super) fn refuse(self, reason: impl std::fmt::Display) -> SettingsError {
        self.refuse_key(&[], reason)
    }

    /// An error about a key below the subject's table.
    pub(super) fn refuse_key(self, keys: &[&str], reason: impl std::fmt::Display) -> SettingsError {
        let place = match self.parent {
            None => self.profile.place_of(&self.request.name, keys),
            Some(parent) => {
                let mut path = parent.path_of_child(&self.request.name);
                path.extend(keys);
                self.profile.place_of(&parent.name, &path)
            }
        };
        let mut reason = reason.to_string();
        // Serde quotes a value of the wrong type, and that may be a password.
        if keys.iter().any(|key| KEYS_WITH_SECRETS.contains(key))
            && !reason.starts_with("unknown field")
            && let Some((_, expected)) = reason.rsplit_once(", expected")
        {
            reason = format!("cannot be read; expected{expected}");
        }
        SettingsError::Override { place, reason: with_suggestion(reason) }
    }

    /// An error about a key that the subject's settings lack, or whose type the value does not fit.
    pub(super) fn cannot_read(self, key: &str, error: &serde_json::Error) -> SettingsError {
        SettingsError::Unreadable(Box::new(self.refuse_key(&[key], error)))
    }

    /// Applies the profile's overrides to the JSON object `settings` and deserializes the result.
    pub(super) fn read_over<T: DeserializeOwned>(self, settings: Value) -> Result<T, SettingsError> {
        self.read_over_with_json(settings).map(|(_, read)| read)
    }

    /// Like `read_over`, but also returns the JSON, which keeps the secrets that `T` may not serialize.
    pub(super) fn read_over_with_json<T: DeserializeOwned>(
        self,
        mut settings: Value,
    ) -> Result<(Value, T), SettingsError> {
        for (key, setting) in self.settings() {
            settings[key] = serde_json::to_value(setting).map_err(|e| self.refuse_key(&[key], e))?;
            T::deserialize(&settings).map_err(|e| self.cannot_read(key, &e))?;
        }
        let read = T::deserialize(&settings).map_err(|e| self.refuse(e))?;
        Ok((settings, read))
    }

    /// Applies the profile's overrides to a queue's settings.
    pub(super) fn overlay(self, value: &mut Value) -> Result<(), SettingsError> {
        let backend = self.request.backend;
        for (key, setting) in self.settings() {
            let Some(settings) = value.get_mut(backend.name()).and_then(Value::as_object_mut) else {
                return Err(self.refuse_key(&[key], format!("{backend} has no settings here")));
            };
            let setting = serde_json::to_value(setting).map_err(|e| self.refuse_key(&[key], e))?;
            settings.insert(key.clone(), setting);
            ClientSettings::queue_from_json(value).map_err(|e| self.cannot_read(key, &e))?;
        }
        Ok(())
    }

    /// Reads the settings of a queue or of the null subject, and runs the queue's own validation.
    pub(super) fn validate(self, json: Value) -> Result<Configured, SettingsError> {
        let client = ClientSettings::queue_from_json(&json).map_err(|e| self.refuse(e))?;
        if let ClientSettings::Queue(queue) = &client {
            queue.validate().map_err(|error| self.refuse_setting(error))?;
        }
        Ok(Configured { client, json })
    }

    /// The profile's client settings, without the keys that the harness reads itself.
    fn settings(&self) -> impl Iterator<Item = (&String, &toml::Value)> {
        self.request
            .overrides
            .iter()
            .filter(|(key, _)| !self.request.is_key_of_harness(key))
            .filter(|(key, _)| !self.request.is_key_of_children(key))
    }

    /// Attributes a rejected setting to the profile if the profile sets it. Otherwise it came from a flag or an
    /// address.
    pub(super) fn refuse_setting(self, error: QueueError) -> SettingsError {
        if let QueueError::Setting { setting, reason, .. } = &error {
            let keys: Vec<&str> = setting.split('.').collect();
            if self.request.overrides.contains_key(keys[0]) {
                return self.refuse_key(&keys, reason);
            }
        }
        SettingsError::Queue { subject: self.parent.unwrap_or(self.request).name.clone(), source: error }
    }
}
