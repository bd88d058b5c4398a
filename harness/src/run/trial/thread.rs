//! A trial on a thread of this process, for a caller that cannot be started again.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use queuebench_harness::user_code::UserCode;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::process::ShardEvent;
use crate::event::Update;
use crate::plan::Shard;
use crate::profile::LoadEnd;
use crate::program::{catch_panic, spawn_main_thread};
use crate::shard::{self, Coordination, ShardSpec};

/// The only shard of a trial. Nothing can kill a thread, so dropping this only tells it to stop.
pub(super) struct ShardThread {
    out: PathBuf,
    ended: oneshot::Receiver<anyhow::Result<()>>,
    stop: CancellationToken,
    pub(super) load_end: LoadEnd,
}

impl ShardThread {
    pub(super) fn start(
        spec: &ShardSpec,
        user_code: &UserCode,
        out: &Path,
        events: mpsc::Sender<ShardEvent>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
        let (end, ended) = oneshot::channel();
        let load_end = LoadEnd::default();
        let this =
            Self { out: out.to_owned(), ended, stop: CancellationToken::new(), load_end: load_end.clone() };
        // A trial must not wait for its runner. It has a few events a second, and a time limit.
        let (sender, mut emitted) = mpsc::unbounded_channel();
        let (spec, out, stop) = (spec.clone(), this.out.clone(), this.stop.clone());
        let user_code = user_code.clone();
        spawn_main_thread("trial", move || {
            let UserCode { handler, messages, .. } = user_code.clone();
            let coordination =
                Coordination { has_runner: true, user_code, load_end, ..Coordination::default() };
            let emit = |update: &Update| drop(sender.send(update.clone()));
            let run = || shard::run(spec, Shard::WHOLE, &out, coordination, &stop, &emit);
            let result = catch_panic(run);
            let handled = handler.map_or(Ok(()), |it| it.check().map_err(anyhow::Error::msg));
            let made = match messages.as_ref().and_then(|messages| messages.failure()) {
                Some(failure) => Err(anyhow!("{failure}")),
                None => Ok(()),
            };
            let _ = end.send(made.and(handled).and(result));
        })?;
        // It ends with the thread, which holds the sender.
        tokio::spawn(async move {
            while let Some(event) = emitted.recv().await {
                let _ = events.send((0, Some(event))).await;
            }
            let _ = events.send((0, None)).await;
        });
        Ok(this)
    }

    /// The folder of its results.
    pub(super) fn out(&self) -> &Path {
        &self.out
    }

    /// Makes the trial drain briefly and write what it measured.
    pub(super) fn terminate(&self) {
        self.stop.cancel();
    }

    /// How the trial ended. Call it once, after its last event.
    pub(super) async fn wait(&mut self) -> anyhow::Result<()> {
        (&mut self.ended).await.unwrap_or_else(|_| Err(anyhow!("the trial's thread panicked")))
    }
}

impl Drop for ShardThread {
    fn drop(&mut self) {
        self.terminate();
    }
}
