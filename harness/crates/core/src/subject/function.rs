//! The backend `operation`: an async function of a load test. No flag or profile can name it.

use serde_json::Value;

use super::overrides::Source;
use super::{Backend, BackendName, ClientSettings, Kind, SettingsError, SubjectRequest};

/// A user's own backend may have this name too.
pub(super) const NAME: &str = "operation";
const FUNCTION: Backend = Backend(Kind::Function);

#[doc(hidden)]
impl Backend {
    /// Whether it is an operation of a load test.
    pub fn is_function(self) -> bool {
        self == FUNCTION
    }

    /// Whether it answers requests, and so has no consumers.
    pub fn takes_operations(self) -> bool {
        self.is_store() || self == Self::Cluster || self.is_function()
    }
}

impl BackendName {
    /// The operation of this name.
    pub fn of_function(name: &str) -> Self {
        Self { name: name.to_owned(), backend: FUNCTION }
    }
}

impl SubjectRequest {
    /// The operation of this name.
    #[doc(hidden)]
    pub fn of_function(name: &str) -> Self {
        Self { name: name.to_owned(), backend: FUNCTION, durability: None, overrides: toml::Table::new() }
    }
}

pub(super) fn configure(source: Source<'_>) -> Result<Value, SettingsError> {
    if let Some(key) = source.request.overrides.keys().next() {
        return Err(source.refuse_key(&[key], "an operation has no settings"));
    }
    if let Some(phase) = source.profile.phases.iter().find(|phase| phase.operation.is_some()) {
        return Err(
            source.refuse(format!("phase `{}` has the `operation` of a store; leave it out", phase.name))
        );
    }
    Ok(ClientSettings::Function.to_json())
}
