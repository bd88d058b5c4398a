//! A fault that is a function of a load test.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::Supervisor;
use crate::runtime::text_of_panic;
use crate::runtime::{on_this_thread, spawn_thread};

/// How long a fault may go on after its trial.
const RETURN_LIMIT: Duration = Duration::from_secs(60);

/// The user's function.
pub type FaultFunction = Arc<dyn Fn() -> LocalBoxFuture<'static, anyhow::Result<()>> + Send + Sync>;

#[derive(Clone)]
pub struct OwnFault {
    pub name: String,
    pub function: FaultFunction,
    pub supervisor: Supervisor,
}

impl OwnFault {
    /// Calls the function and waits for it. `over` says that the trial has ended. An error, a panic or a hang ends the run.
    pub async fn inject(&self, over: &CancellationToken) {
        let _running = self.supervisor.faults.token();
        let (end, ended) = oneshot::channel();
        let this = self.clone();
        // On a thread of its own, a function that blocks holds up neither the run nor the test's clients.
        let thread = spawn_thread("fault".to_owned(), Box::new(move || drop(end.send(this.call()))));
        let overdue = async {
            over.cancelled().await;
            tokio::time::sleep(RETURN_LIMIT).await;
        };
        let failure = match thread {
            Err(error) => Some(format!("got no thread: {error}")),
            Ok(_) => tokio::select! {
                failure = ended => failure.ok().flatten(),
                () = overdue => Some(format!("hangs: it had not returned {RETURN_LIMIT:?} after its trial")),
            },
        };
        if let Some(how) = failure {
            self.supervisor.fail(format!("the fault `{}` {how}", self.name));
        }
    }

    /// Says how the function failed, if it did.
    fn call(&self) -> Option<String> {
        let call = self.supervisor.stop.run_until_cancelled(async { (self.function)().await });
        let run = || match &self.supervisor.runtime {
            Some(runtime) => runtime.block_on(call).transpose(),
            None => on_this_thread()?.block_on(call).transpose(),
        };
        match catch_unwind(AssertUnwindSafe(run)) {
            Ok(result) => result.err().map(|error| format!("failed: {error}")),
            Err(panic) => Some(format!("panicked: {}", text_of_panic(&*panic))),
        }
    }
}

impl fmt::Debug for OwnFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
