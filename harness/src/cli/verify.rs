//! `queuebench verify`: checks a recorded history for linearizability.

use std::path::PathBuf;

use clap::Args;
use queuebench_stores::consistency::{STEPS_MAX, Verdict, history, judge};

use super::print;
use crate::exit::Exit;
use crate::run::experiment::Usage;

/// Arguments of `queuebench verify`.
#[derive(Debug, Args)]
pub(super) struct Verify {
    /// A JSON lines file, as `compare kv` writes to `histories/`
    history: PathBuf,
    /// Search steps per key before the key counts as undecided
    #[arg(long, value_name = "N", default_value_t = STEPS_MAX)]
    steps: u64,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Verify {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let entries = history::read(&self.history)
            .map_err(|error| Usage::new(format!("{}: {error}", self.history.display())))?;
        let judged = judge(&entries, self.steps);
        if self.json {
            print(&serde_json::to_string_pretty(&serde_json::json!({
                "verdict": judged.verdict.word(),
                "operations": judged.operations,
                "keys": judged.keys,
                "searched": judged.searched,
                "lost": judged.lost,
                "findings": judged.findings,
            }))?);
        } else {
            let counted =
                |count: usize, word: &str| format!("{count} {word}{}", if count == 1 { "" } else { "s" });
            let operations = counted(judged.operations, "operation");
            print(&format!("{}: {operations} on {}", judged.verdict.word(), counted(judged.keys, "key")));
            for finding in &judged.findings {
                print(&format!("  {finding}"));
            }
        }
        // An undecided history is not proven linearizable, so it fails.
        Ok(match judged.verdict {
            Verdict::Linearizable => Exit::Done,
            Verdict::Undecided => Exit::Failed,
            Verdict::Violated => Exit::Violated,
        })
    }
}
