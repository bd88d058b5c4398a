//! The settings of a composite and their defaults. Unknown keys are refused.

use serde::{Deserialize, Serialize};

use super::BACKEND;
use super::strategy::{MAX_CHILDREN, Strategy};
use crate::QueueError;

/// Settings of a [`Composite`](super::Composite). `C` is the settings of a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompositeConfig<C> {
    /// The children, 2 to 16, in the order in which they are opened and closed.
    pub children: Vec<C>,
    /// How many children must have a message.
    #[serde(default)]
    pub strategy: Strategy,
    /// How many processed messages each group remembers. One that lacks a child's copy is remembered for longer, so a child
    /// may lag by 24 times as many. Default 65,536.
    #[serde(default = "defaults::window")]
    pub window: usize,
    /// The most messages per publisher that still wait for a child's response. Default 4,096.
    #[serde(default = "defaults::max_in_flight")]
    pub max_in_flight: u32,
    /// After this time without a response, the child counts as down and its outcome as unknown. Default 10,000.
    #[serde(default = "defaults::answer_timeout_ms")]
    pub answer_timeout_ms: u64,
    /// How long a child that is down is skipped before the next probe. Default 1,000.
    #[serde(default = "defaults::retry_after_ms")]
    pub retry_after_ms: u64,
}

mod defaults {
    pub(super) fn window() -> usize {
        65_536
    }

    pub(super) fn max_in_flight() -> u32 {
        4_096
    }

    pub(super) fn answer_timeout_ms() -> u64 {
        10_000
    }

    pub(super) fn retry_after_ms() -> u64 {
        1_000
    }
}

impl<C> CompositeConfig<C> {
    /// The defaults over these children.
    pub fn new(children: Vec<C>) -> Self {
        Self {
            children,
            strategy: Strategy::default(),
            window: defaults::window(),
            max_in_flight: defaults::max_in_flight(),
            answer_timeout_ms: defaults::answer_timeout_ms(),
            retry_after_ms: defaults::retry_after_ms(),
        }
    }

    /// Checks the composite's own settings, not those of its children.
    ///
    /// # Errors
    /// The first impossible setting.
    pub fn validate(&self) -> Result<(), QueueError> {
        let setting =
            |setting, reason: String| Err(QueueError::Setting { backend: BACKEND, setting, reason });
        let count = self.children.len();
        if !(2..=MAX_CHILDREN).contains(&count) {
            return setting("children", format!("there are {count}; a composite has 2 to {MAX_CHILDREN}"));
        }
        for (name, value) in [
            ("window", self.window as u64),
            ("max_in_flight", u64::from(self.max_in_flight)),
            ("answer_timeout_ms", self.answer_timeout_ms),
            ("retry_after_ms", self.retry_after_ms),
        ] {
            if value == 0 {
                return setting(name, "must be at least 1".to_owned());
            }
        }
        Ok(())
    }
}
