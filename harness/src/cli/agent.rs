//! The hidden commands that `--on` runs on other machines.

use queuebench_harness::units::Span;

use super::stop_on_signal;
use crate::exit::Exit;
use crate::program::runtime;
use crate::run::testbed::{agent, pod};

pub(super) fn serve(is_in_pod: bool) -> anyhow::Result<Exit> {
    runtime()?.block_on(async { agent::serve(is_in_pod, stop_on_signal()).await }).map(|()| Exit::Done)
}

pub(super) fn pod(start_timeout: Span) -> anyhow::Result<Exit> {
    runtime()?.block_on(async {
        let stop = stop_on_signal();
        pod::hold(start_timeout.0, &stop).await?;
        // Kubernetes replaces only a pod that failed.
        Ok(if stop.is_cancelled() { Exit::Interrupted } else { Exit::Done })
    })
}
