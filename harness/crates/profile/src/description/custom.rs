//! What the run knows of a backend that a user's program adds through `Harness::with` or `LoadTest::with`.

use std::any::TypeId;

use queuebench_queue::client::{Client, QueueSpec};
use queuebench_queue::{Abilities, fields};
use queuebench_testcontainers::Server;
use serde::Deserialize as _;
use serde_json::Value;

use super::overrides::Source;
use super::{Backend, SettingsError};
use crate::added_backends;

/// A custom backend's entry points, monomorphized for its types.
#[derive(Clone, Copy, Debug)]
pub struct Custom {
    pub name: &'static str,
    pub knows_ids: bool,
    pub client: TypeId,
    pub(super) server: Option<&'static str>,
    pub(super) is_in_process: bool,
    pub(super) configure: fn(Source<'_>, &QueueSpec<'_>) -> Result<Value, SettingsError>,
    pub(super) keys: fn() -> Option<&'static [&'static str]>,
    pub(super) abilities: fn(&Value) -> Option<Abilities>,
}

impl Custom {
    /// The entry points of `C`.
    pub fn for_client<C: Client>() -> Self {
        Self {
            name: C::NAME,
            knows_ids: C::KNOWS_IDS,
            client: TypeId::of::<C>(),
            server: C::SERVER,
            is_in_process: C::IN_PROCESS,
            configure: configure_client::<C>,
            keys: fields::names::<C::Config>,
            abilities: abilities_of_client::<C>,
        }
    }

    /// Adds the backend to the list. Fails if its name is taken or its server is unknown.
    pub fn register(self) -> Result<(), String> {
        if Backend::known().any(|backend| backend.name() == self.name)
            || ["store", "pipeline"].contains(&self.name)
        {
            return Err(format!("the name `{}` is taken: give the backend another", self.name));
        }
        let brokers: Vec<_> =
            Server::ALL.into_iter().filter(|server| !server.has_members()).map(Server::name).collect();
        if let Some(server) = self.server
            && !brokers.contains(&server)
        {
            return Err(format!(
                "the `SERVER` of {} is `{server}`; want one of {}",
                self.name,
                brokers.join(", ")
            ));
        }
        if self.is_in_process && self.server.is_some() {
            return Err(format!("{} has both `IN_PROCESS` and a `SERVER`; want one of them", self.name));
        }
        added_backends::add(self.name, self.client, self);
        Ok(())
    }
}

/// The client's defaults for `spec` with the profile's settings over them, once the client has checked them.
fn configure_client<C: Client>(source: Source<'_>, spec: &QueueSpec<'_>) -> Result<Value, SettingsError> {
    let defaults = serde_json::to_value(C::fresh(spec)).map_err(|error| source.refuse(error))?;
    let (settings, config) = source.read_over_with_json::<C::Config>(defaults)?;
    C::check(&config).map_err(|error| source.refuse_setting(error))?;
    Ok(settings)
}

/// `None` if the client cannot read these settings.
fn abilities_of_client<C: Client>(settings: &Value) -> Option<Abilities> {
    let config = C::Config::deserialize(settings).ok()?;
    Some(C::abilities(&config))
}

/// The backends that were added, as far as this thread sees them.
pub fn all() -> Vec<Custom> {
    added_backends::entries()
}

pub fn find(name: &str) -> Option<Custom> {
    all().into_iter().find(|custom| custom.name == name)
}
