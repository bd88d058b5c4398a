//! A user's function that does the work of each job.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use roaring::RoaringTreemap;
use tokio::runtime::Handle;
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::messages::Origin;
use crate::runtime::text_of_panic;

/// How many ids of one mistake are named.
const IDS_SHOWN: usize = 5;

/// One delivery of a message to your handler.
#[derive(Clone, Debug)]
#[warn(missing_docs)]
pub struct Job {
    pub(crate) origin: Origin,
    pub(crate) body: Bytes,
    pub(crate) key: Bytes,
    pub(crate) attempt: u32,
}

#[warn(missing_docs)]
impl Job {
    /// The number of the message, which `LoadTest::messages` got too. Each delivery of a message has the same.
    ///
    /// Ids count from 0 through the whole run, so no two messages share one, whatever their system or trial.
    pub fn id(&self) -> u64 {
        self.origin.id
    }

    /// The name of the system that delivered it, like `nats@2.11.3`.
    pub fn subject(&self) -> &str {
        &self.origin.subject
    }

    /// Whether it only warms up a server before the trials. The report's counts leave these jobs out.
    ///
    /// The jobs of a trial's unmeasured phase are counted, so they are no warm-up in this sense.
    pub fn is_warm_up(&self) -> bool {
        self.origin.is_warm_up
    }

    /// The body, without the stamp that queuebench adds to it.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The message's key; `None` if the load has no keys.
    pub fn key(&self) -> Option<&[u8]> {
        (!self.key.is_empty()).then_some(&self.key)
    }

    /// 1 at first, and one more after each failed attempt.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }
}

/// The user's function, with its error as text.
pub type Function = Box<dyn Fn(Job) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// How a handler is called.
pub struct Calls {
    pub function: Function,
    /// A call that takes longer counts as a hang.
    pub timeout: Duration,
    /// Whether a job that fails its last attempt becomes a dead letter. Otherwise it ends the run.
    pub allows_dead_letters: bool,
    /// The runtime whose threads poll the calls. A call that blocks then stops neither a consumer nor the user's test.
    pub threads: Handle,
    /// The user's runtime. The sockets and tasks that a call opens belong to it, so a pool still works after the run.
    pub caller: Option<Handle>,
    /// The run's stop signal, which a failure cancels.
    pub stop: CancellationToken,
}

/// The handler of a run. Its first failure ends the run.
#[derive(Clone)]
pub struct Handler {
    calls: Arc<Calls>,
    failure: Arc<OnceLock<String>>,
    first_error: Arc<OnceLock<String>>,
    handled: Arc<Mutex<Handled>>,
}

/// The ids of the jobs that a handler got.
#[derive(Clone, Debug, Default)]
pub struct Handled {
    /// The jobs outside warm-ups for which it returned `Ok`.
    done: RoaringTreemap,
    of_warm_ups: RoaringTreemap,
    /// Acknowledged messages that the queue lost, or still held at the end.
    undelivered: RoaringTreemap,
}

impl Handled {
    /// What keeps `ids` from having each acknowledged message exactly once, a sentence for each kind of mistake.
    pub fn mistakes_in(&self, ids: impl IntoIterator<Item = u64>) -> Vec<String> {
        let mut given = RoaringTreemap::new();
        let mut repeated = RoaringTreemap::new();
        for id in ids {
            if !self.of_warm_ups.contains(id) && !given.insert(id) {
                repeated.insert(id);
            }
        }
        let mut mistakes = Vec::new();
        if self.done.is_empty() {
            mistakes.push("no handler has finished a job".to_owned());
        }
        let kinds = [
            ("missing", &self.done - &given),
            ("acknowledged, but the queue did not deliver them", &self.undelivered - &given - &self.done),
            ("more than once", repeated),
            ("given to the handler, which never returned Ok for them", &given - &self.done),
        ];
        for (kind, ids) in kinds.iter().filter(|(_, ids)| !ids.is_empty()) {
            let first: Vec<_> = ids.iter().take(IDS_SHOWN).map(|id| id.to_string()).collect();
            let more = if ids.len() > first.len() as u64 { ", …" } else { "" };
            mistakes.push(format!("{kind}: {} (ids {}{more})", ids.len(), first.join(", ")));
        }
        mistakes
    }
}

impl Handler {
    pub fn new(calls: Calls) -> Self {
        Self {
            calls: Arc::new(calls),
            failure: Arc::default(),
            first_error: Arc::default(),
            handled: Arc::default(),
        }
    }

    pub fn handled(&self) -> Handled {
        self.handled.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn allows_dead_letters(&self) -> bool {
        self.calls.allows_dead_letters
    }

    fn note(&self, origin: &Origin, result: &Result<(), String>) {
        let mut handled = self.handled.lock().unwrap_or_else(PoisonError::into_inner);
        if origin.is_warm_up {
            handled.of_warm_ups.insert(origin.id);
        } else if result.is_ok() {
            handled.done.insert(origin.id);
        }
        if let Err(error) = result {
            self.first_error.get_or_init(|| error.clone());
        }
    }

    pub(crate) fn note_undelivered(&self, ids: Vec<u64>) {
        self.handled.lock().unwrap_or_else(PoisonError::into_inner).undelivered.extend(ids);
    }

    /// Why the handler ended the run.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// The error of the first failed attempt. With a long backoff, a trial ends before a job's last attempt.
    pub fn first_error(&self) -> Option<&str> {
        self.first_error.get().map(String::as_str)
    }

    /// Fails if calls were skipped, so that the trial's counts mean nothing.
    pub fn check(&self) -> Result<(), String> {
        match self.calls.stop.is_cancelled() {
            true => Err(self.failure().unwrap_or("the load test was dropped").to_owned()),
            false => Ok(()),
        }
    }

    pub(crate) fn fail(&self, how: &str) {
        self.failure.get_or_init(|| format!("the handler {how}"));
        self.calls.stop.cancel();
    }

    /// Makes one attempt. After the stop signal it skips the call, so that the queue drains at once.
    pub(crate) async fn call(&self, job: Job) -> Result<(), String> {
        let Calls { timeout, threads, stop, .. } = &*self.calls;
        let calls = Arc::clone(&self.calls);
        let origin = job.origin.clone();
        let call = async move {
            let mut call = pin!(async { (calls.function)(job).await });
            poll_fn(|context| {
                let _entered = calls.caller.as_ref().map(Handle::enter);
                call.as_mut().poll(context)
            })
            .await
        };
        let in_time =
            async { tokio::time::timeout(*timeout, AbortOnDropHandle::new(threads.spawn(call))).await };
        match stop.run_until_cancelled(in_time).await {
            Some(Ok(Ok(result))) => {
                self.note(&origin, &result);
                return result;
            }
            Some(Ok(Err(panic))) => self.fail(&format!("panicked: {}", message_of(panic))),
            Some(Err(_)) => self.fail(&format!(
                "hangs: a job was not done within {timeout:?}; raise `handler_timeout` if it needs longer"
            )),
            None => {}
        }
        Ok(())
    }
}

fn message_of(error: JoinError) -> String {
    let Ok(panic) = error.try_into_panic() else { return "its runtime has ended".to_owned() };
    text_of_panic(&*panic)
}

impl fmt::Debug for Handler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.calls.fmt(f)
    }
}

impl fmt::Debug for Calls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}
