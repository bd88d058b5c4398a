//! A store as the clients of one trial reach it.

use std::sync::Arc;

use super::etcd::Allowance;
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
}
