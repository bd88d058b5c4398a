//! The backends `operation` and `store`: async functions of a load test. No flag or profile can name them.

use super::overrides::Source;
use super::{Backend, BackendName, ClientSettings, Configured, Kind, SettingsError, SubjectRequest};
use crate::profile::Keys;
use crate::store::StoreOperation;

/// A user's own backend may have this name too.
pub(super) const NAME: &str = "operation";
pub(super) const STORE_NAME: &str = "store";
const FUNCTION: Backend = Backend(Kind::Function);
const OWN_STORE: Backend = Backend(Kind::OwnStore);

impl BackendName {
    /// The operation of this name.
    pub fn of_function(name: &str) -> Self {
        Self { name: name.to_owned(), backend: FUNCTION }
    }

    /// The test's store of this name.
    pub fn of_own_store(name: &str) -> Self {
        Self { name: name.to_owned(), backend: OWN_STORE }
    }
}

impl SubjectRequest {
    /// The subject, if `named` is an operation or a store of a load test.
    pub fn of_function(named: &BackendName) -> Option<Self> {
        let BackendName { name, backend } = named.clone();
        if !backend.traits().is_test_code {
            return None;
        }
        Some(Self { name, backend, durability: None, overrides: toml::Table::new() })
    }
}

pub(super) fn configure(source: Source<'_>) -> Result<Configured, SettingsError> {
    let is_store = source.request.backend == OWN_STORE;
    if let Some(key) = source.request.overrides.keys().next() {
        let what = if is_store { "a test's store" } else { "an operation" };
        return Err(source.refuse_key(&[key], format!("{what} has no settings")));
    }
    if is_store {
        return configure_store(source);
    }
    if let Some(phase) = source.profile.phases.iter().find(|phase| phase.operation.is_some()) {
        return Err(
            source.refuse(format!("phase `{}` has the `operation` of a store; leave it out", phase.name))
        );
    }
    Ok(ClientSettings::Function.into())
}

fn configure_store(source: Source<'_>) -> Result<Configured, SettingsError> {
    if source.profile.workload.keys == Keys::None {
        return Err(source.refuse("a store needs keys in the profile's workload"));
    }
    for phase in &source.profile.phases {
        if let Err(reason) = check_store_operation(phase.operation.as_deref()) {
            return Err(source.refuse(format!("phase `{}`: {reason}", phase.name)));
        }
    }
    Ok(ClientSettings::Function.into())
}

/// A test's store has only the operations of the trait `Store`.
fn check_store_operation(word: Option<&str>) -> Result<(), String> {
    let operation = StoreOperation::of_phase(word)?;
    if matches!(operation, StoreOperation::GetSerializable | StoreOperation::Range) {
        return Err(format!("a test's store has no `{}`; want put, get, mixed or cas", operation.name()));
    }
    Ok(())
}
