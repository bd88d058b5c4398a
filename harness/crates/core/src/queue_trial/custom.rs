//! Adds a backend of a user's own, and opens its queues for a trial.

use queuebench_queue::client::Client;
use serde::Deserialize as _;
use serde_json::Value;

use super::open::{Opening, Topics};
use crate::added_backends;
use crate::description::custom::Custom;

/// A custom backend's entry points, monomorphized for its types.
#[derive(Clone, Copy, Debug)]
pub struct CustomBackend {
    description: Custom,
    pub(super) open: fn(&Value, Opening<'_>) -> anyhow::Result<Topics>,
}

impl CustomBackend {
    /// Collects the entry points of the user's client type `C`.
    pub fn for_client<C: Client>() -> Self {
        Self { description: Custom::for_client::<C>(), open: open_with_client::<C> }
    }

    /// Makes the backend available to runs under its name. Fails if the name is taken or its server is unknown.
    pub fn register(self) -> Result<(), String> {
        self.description.register()?;
        added_backends::add(self.description.name, self.description.client, self);
        Ok(())
    }

    /// Returns the registered backend of this name, or `None` if there is none.
    pub(super) fn find(name: &str) -> Option<Self> {
        added_backends::entries::<Self>().into_iter().find(|added| added.description.name == name)
    }
}

/// Parses a subject's `settings` as the configuration of the client `C`, and opens the queues with that client.
fn open_with_client<C: Client>(settings: &Value, opening: Opening<'_>) -> anyhow::Result<Topics> {
    let config = C::Config::deserialize(settings)?;
    // `choose` picks the backend's client for these settings, and calls `Visit::visit` of `opening` with its type.
    Ok(C::choose(&config, opening)?)
}
