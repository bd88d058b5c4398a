//! Runs a trial on a thread of this process, for a calling program that cannot be started again as a shard's process.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use queuebench_harness::event::{Order, Update};
use queuebench_harness::plan::Shard;
use queuebench_harness::profile::LoadEnd;
use queuebench_harness::user_code::UserCode;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::process::ShardEvent;
use crate::program::{catch_panic, spawn_main_thread};
use crate::shard::{self, Coordination, ShardSpec};

/// The only shard of a workload. Nothing can kill a thread, so dropping this only tells it to stop.
pub(super) struct ShardThread {
    out: PathBuf,
    ended: oneshot::Receiver<anyhow::Result<()>>,
    stop: CancellationToken,
    pub(super) load_end: LoadEnd,
    pub(super) orders: mpsc::Sender<Order>,
}

impl ShardThread {
    /// Starts the trial's thread, and a task that passes its updates on to `events`.
    pub(super) fn start(
        spec: &ShardSpec,
        user_code: &UserCode,
        out: &Path,
        events: mpsc::Sender<ShardEvent>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let (end, ended) = oneshot::channel();
        // A shard takes each order before it asks for the next.
        let (orders, ordered) = mpsc::channel(1);
        let this = Self {
            out: out.to_owned(),
            ended,
            stop: CancellationToken::new(),
            load_end: LoadEnd::default(),
            orders,
        };
        // The channel is unbounded, since a trial must not wait for its runner. It cannot grow far: a trial has a few
        // events a second, and a time limit.
        let (update_sender, mut updates) = mpsc::unbounded_channel();
        let coordination = Coordination {
            orders: spec.takes_orders(1).then_some(ordered),
            has_runner: true,
            user_code: user_code.clone(),
            load_end: this.load_end.clone(),
            ..Coordination::default()
        };
        let user_code = user_code.clone();
        let spec = spec.clone();
        let out = this.out.clone();
        let stop = this.stop.clone();
        spawn_main_thread("trial", move || {
            let send = |update: &Update| drop(update_sender.send(update.clone()));
            let result = catch_panic(|| shard::run(spec, Shard::WHOLE, &out, coordination, &stop, &send));
            // A failure of the user's code explains any failure of the trial.
            let _ = end.send(check_user_code(&user_code).and(result));
        })?;
        // This task ends with the thread, which holds the sender. `None` tells the runner that no event follows.
        tokio::spawn(async move {
            while let Some(update) = updates.recv().await {
                let _ = events.send((0, Some(update))).await;
            }
            let _ = events.send((0, None)).await;
        });
        Ok(this)
    }

    /// Returns the folder into which the trial writes its results.
    pub(super) fn out(&self) -> &Path {
        &self.out
    }

    /// Makes the trial drain briefly and write what it measured.
    pub(super) fn terminate(&self) {
        self.stop.cancel();
    }

    /// Waits for the trial's thread to end, and returns its error if it failed. Call it once, after its last event.
    pub(super) async fn wait(&mut self) -> anyhow::Result<()> {
        (&mut self.ended).await.unwrap_or_else(|_| Err(anyhow!("the trial's thread panicked")))
    }
}

impl Drop for ShardThread {
    fn drop(&mut self) {
        self.terminate();
    }
}

/// Fails if the user's code in a load test has failed: the function that makes its messages, or its handler.
fn check_user_code(user_code: &UserCode) -> anyhow::Result<()> {
    if let Some(messages) = &user_code.messages
        && let Some(failure) = messages.failure()
    {
        anyhow::bail!("{failure}");
    }
    if let Some(handler) = &user_code.handler {
        handler.check().map_err(anyhow::Error::msg)?;
    }
    Ok(())
}
