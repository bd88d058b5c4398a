//! A store as the clients of one trial reach it.

use std::sync::Arc;

use queuebench_harness::allowance::Allowance;

use super::{StoreAccess, StoreConfig};

/// The settings of a store's clients. Clones share one allowance.
#[derive(Clone, Debug)]
pub struct Target {
    /// What a profile can set.
    pub config: StoreConfig,
    /// What the run adds.
    pub access: StoreAccess,
    pub(super) allowance: Arc<Allowance>,
}

impl Target {
    /// A target with an allowance of its own.
    pub fn new(config: StoreConfig, access: StoreAccess) -> Self {
        Self { config, access, allowance: Arc::default() }
    }

    /// The same target, whose writes are charged to the `allowance` of a trial.
    #[must_use]
    pub fn charged_to(self, allowance: &Arc<Allowance>) -> Self {
        Self { allowance: Arc::clone(allowance), ..self }
    }

    /// The allowance, unless the run started the store or may harm it.
    pub(super) fn guarding_allowance(&self) -> Option<Arc<Allowance>> {
        if self.access.guards_quota { Some(Arc::clone(&self.allowance)) } else { None }
    }
}
