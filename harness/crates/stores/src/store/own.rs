//! The store of a load test, on the trial that our own stores get.
//!
//! It has no revisions. So the id of a value stands in for one, and a compare-and-set turns that back into the bytes.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use queuebench_harness::clock::Nanos;
use queuebench_harness::event::Event;
use queuebench_harness::operation::functions::blame_own_code;
use queuebench_harness::plan::Plan;
use queuebench_harness::trial::{Measurement, TrialConfig};
use queuebench_harness::user_code::{AnyStore, Failure, OwnStore, Poller, Unanswered, Watch};
use tokio_util::sync::CancellationToken;

use super::access::{Access, REPEAT_LIMIT, Session};
use super::check::StateCheckError;
use super::client::Request;
use super::response::{ReadValue, StoreError, StoreResponse, decode};
use super::values::Values;
use super::{StoreResult, trial};

/// How long a key's first write is retried. A wrong address should not take a minute to show.
const FILL_LIMIT: Duration = Duration::from_secs(10);

/// Runs a trial of a load test's store; the history goes to `out`.
///
/// # Errors
/// When the store takes no write at all, or one of its calls panics or blocks.
pub fn measure_own(
    own: &OwnStore,
    plan: &Arc<Plan>,
    spec: &TrialConfig,
    out: &Path,
    stop: &CancellationToken,
    emit: &dyn Fn(&Event),
) -> anyhow::Result<(Measurement, StoreResult)> {
    let access = OwnAccess {
        store: Arc::clone(&own.store),
        values: Arc::new(Values::new(plan, &spec.profile)),
        prefix: format!("qb-{:016x}", spec.trial_id),
        watch: own.supervisor.watch(format!("the store `{}`", own.name), plan.phases.len()),
    };
    let (mut measurement, result) = access.watch.run(emit, {
        let access = access.clone();
        let plan = Arc::clone(plan);
        let spec = spec.clone();
        let out = out.to_owned();
        let stop = stop.clone();
        move |events| trial::with_access(access, &plan, &spec, &out, &stop, events)
    })?;
    blame_own_code(&mut measurement.trial, &access.watch);
    Ok((measurement, result))
}

#[derive(Clone)]
struct OwnAccess {
    store: Arc<dyn AnyStore>,
    values: Arc<Values>,
    prefix: String,
    watch: Arc<Watch>,
}

impl Access for OwnAccess {
    type Session = OwnSession;

    const HAS_REVISIONS: bool = false;

    fn prefix(&self) -> &str {
        &self.prefix
    }

    async fn connect(&self, _: u32) -> Result<OwnSession, String> {
        Ok(OwnSession { access: self.clone(), poller: self.watch.poller(), phase: Cell::new(None) })
    }

    fn timeout(&self) -> Duration {
        self.watch.supervisor.deadline
    }

    fn fill_limit(&self) -> Duration {
        FILL_LIMIT
    }

    fn is_stopped(&self) -> bool {
        self.watch.supervisor.is_stopped()
    }

    async fn until_faults_end(&self) {
        // The run reports a fault that hangs.
        let _ = tokio::time::timeout(REPEAT_LIMIT, self.watch.supervisor.until_faults_return()).await;
    }

    async fn equal_states(&self) -> Result<(), StateCheckError> {
        Ok(())
    }
}

struct OwnSession {
    access: OwnAccess,
    poller: Poller,
    /// `None` before and after the load.
    phase: Cell<Option<usize>>,
}

impl OwnSession {
    async fn call(&self, key: &str, request: Request) -> Result<StoreResponse, Failure> {
        let OwnAccess { store, values, .. } = &self.access;
        let written = |value: &[u8]| StoreResponse::Written(decode(value).cast_signed());
        match request {
            Request::Put { value } => store.put(key, &value).await.map(|()| written(&value)),
            Request::Get { .. } => {
                let id = store.get(key).await?.map(|value| values.id_if_whole(&value));
                Ok(StoreResponse::Read(id.map(|id| ReadValue { value: id, revision: id.cast_signed() })))
            }
            Request::Cas { expected, value } => {
                let expected = (expected != 0).then(|| values.bytes(expected.cast_unsigned()));
                let is_done = store.swap(key, expected.as_deref(), &value).await?;
                Ok(if is_done { written(&value) } else { StoreResponse::Conflict })
            }
            _ => Err(Failure::Refused("a test's store has only get, put and compare_and_swap".to_owned())),
        }
    }
}

impl Session for OwnSession {
    async fn request(&self, _: u32, key: &str, request: Request) -> Result<StoreResponse, StoreError> {
        let watch = &self.access.watch;
        let reason = match self.poller.call(self.phase.get(), self.call(key, request)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(Failure::Refused(reason))) => return Err(StoreError::Refused(reason)),
            Ok(Err(Failure::Unknown(reason))) => reason,
            Ok(Err(failure @ Failure::NoSwaps)) => {
                watch.fail("has no `compare_and_swap`, which the operation `cas` needs");
                failure.to_string()
            }
            Err(Unanswered::TimedOut) => format!("no answer within {:?}", watch.supervisor.deadline),
            Err(Unanswered::Panicked(panic)) => {
                watch.fail(&format!("panicked: {panic}"));
                panic
            }
            Err(Unanswered::Abandoned) => "the run has ended".to_owned(),
        };
        Err(StoreError::Unknown(reason))
    }

    fn enter_phase(&self, index: usize) {
        self.phase.set(Some(index));
    }

    fn new_leaders(&self) -> Vec<Nanos> {
        Vec::new()
    }
}
