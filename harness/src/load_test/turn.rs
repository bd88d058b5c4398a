//! Makes load tests take turns, because two loads at once would measure each other.
//!
//! The lock is a file, since nextest gives each test its own process.

use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail};
use queuebench_harness::subject::custom::Scope;
use queuebench_reports::run::{Warning, WarningCode};
use tokio_util::sync::CancellationToken;

use crate::ui::say;

/// How often a load test that waits for its turn asks again.
const INTERVAL: Duration = Duration::from_millis(50);

/// Who else may run during a test's turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Alone,
    /// The other tests that said so too.
    SideBySide,
}

impl Turn {
    /// Waits until the test may run, with its `clients`. The turn lasts until the file is dropped.
    pub(super) fn wait(self, root: &Path, clients: &Scope, stop: &CancellationToken) -> anyhow::Result<File> {
        let cannot_use = || format!("cannot use {}", root.display());
        fs::create_dir_all(root).with_context(cannot_use)?;
        let file = File::create(root.join(".turn")).with_context(cannot_use)?;
        let mut has_said = false;
        while !stop.is_cancelled() {
            let locked = match self {
                Self::Alone => file.try_lock(),
                Self::SideBySide => file.try_lock_shared(),
            };
            match locked {
                Ok(()) if clients.try_share() => return Ok(file),
                Ok(()) => file.unlock().with_context(cannot_use)?,
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error).with_context(cannot_use),
            }
            if !has_said {
                say("waiting for another load test to end");
                has_said = true;
            }
            std::thread::sleep(INTERVAL);
        }
        bail!("the load test was dropped")
    }
}

pub(super) fn side_by_side_note() -> Warning {
    let text = "Other load tests may have run at the same time. The counts are exact, but latencies and rates depend on \
                those tests. Leave out `.side_by_side()` to measure speed.";
    Warning::new(WarningCode::SideBySide, None, text.to_owned())
}
