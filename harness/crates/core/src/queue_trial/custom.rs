//! Adds a backend of a user's own, and opens its queues for a trial.

use queuebench_queue::client::Client;
use serde::Deserialize as _;
use serde_json::Value;

use super::open::Opening;
use super::{PassResult, QueueTrial};
use crate::added_backends;
use crate::description::custom::Custom;

/// A custom backend's entry points, monomorphized for its types.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct CustomBackend {
    description: Custom,
    pub(super) run: fn(&Value, Opening<'_, QueueTrial<'_>>) -> anyhow::Result<PassResult>,
}

impl CustomBackend {
    /// The entry points of `C`.
    pub fn of<C: Client>() -> Self {
        Self {
            description: Custom::of::<C>(),
            run: |settings, opening| Ok(C::choose(&C::Config::deserialize(settings)?, opening)?),
        }
    }

    /// Adds the backend to the list. Fails if its name is taken or its server is unknown.
    pub fn register(self) -> Result<(), String> {
        self.description.register()?;
        added_backends::add(self.description.name, self.description.client, self);
        Ok(())
    }

    pub(super) fn find(name: &str) -> Option<Self> {
        added_backends::entries::<Self>().into_iter().find(|added| added.description.name == name)
    }
}
