//! The async functions of a load test. `operation::functions` runs them.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures_util::future::LocalBoxFuture;

use super::Supervisor;

/// The user's function from the number of a call to its result, with the error as text.
pub type Function = Box<dyn Fn(u64) -> LocalBoxFuture<'static, Result<(), String>> + Send + Sync>;

/// The functions of a run. The first panic of one ends the run.
#[derive(Clone)]
pub struct Functions(pub(crate) Arc<OfRun>);

pub(crate) struct OfRun {
    pub(crate) by_subject: Vec<(String, Function)>,
    pub(crate) supervisor: Supervisor,
    pub(crate) next_number: AtomicU64,
}

impl Functions {
    pub fn new(by_subject: Vec<(String, Function)>, supervisor: Supervisor) -> Self {
        Self(Arc::new(OfRun { by_subject, supervisor, next_number: AtomicU64::new(0) }))
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.by_subject.iter().map(|(name, _)| name)).finish()
    }
}
