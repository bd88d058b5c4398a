//! What a trial leaves for whoever asks why it went wrong: the servers that ended, and the file of its messages.

use std::path::Path;
use std::time::Duration;

use queuebench_harness::clock;
use queuebench_harness::plan::{Plan, Shard};
use queuebench_model::{EndedServer, Fact};
use queuebench_testcontainers::{Ending, Running};

use crate::evidence;
use crate::run::trial::shards::Finished;
use crate::shard::ShardSpec;

/// How many lines of a server's log the summary quotes.
const QUOTED_LINES: usize = 3;
const LINE_CHARS: usize = 160;

/// Adds to a trial's result those of the `servers` that ended by themselves, if any did. If the trial failed, the first
/// such server is named in its error instead.
pub(super) async fn note_ended_servers(
    finished: anyhow::Result<Finished>,
    servers: Vec<&Running>,
) -> anyhow::Result<Finished> {
    let mut ended = Vec::new();
    for server in servers {
        ended.extend(server.take_endings().await.into_iter().map(recorded));
    }
    let Some(first) = ended.first() else { return finished };
    let mut finished =
        finished.map_err(|failure| failure.context(format!("{first} ({})", first.last_words())))?;
    let of_others = finished.beside.iter_mut().map(|other| &mut other.result.trial);
    for trial in of_others.chain([&mut finished.result.trial]) {
        trial.add_fact(Fact::ServerEnded(first.to_string()));
        trial.ended_servers.clone_from(&ended);
    }
    Ok(finished)
}

/// Converts a server's ending into its form in the record, with the last few lines of the server's log.
fn recorded(ending: Ending) -> EndedServer {
    let Ending { name, how, last_lines } = ending;
    let quoted = &last_lines[last_lines.len().saturating_sub(QUOTED_LINES)..];
    EndedServer { name, how, last_lines: quoted.iter().map(|line| printable(line)).collect() }
}

fn printable(line: &str) -> String {
    line.chars().filter(|c| !c.is_control()).take(LINE_CHARS).collect()
}

/// Writes the evidence, a file about the messages that went wrong in a trial, into the folder `run`. A failure to write
/// is only a warning: a full disk must not cost the trial its result.
pub(super) fn keep_evidence(finished: &mut Finished, spec: &ShardSpec, shards: u16, run: &Path, name: &str) {
    let result = &mut finished.result;
    // If any shard may receive any message, only the merged result shows which messages went wrong.
    if shards > 1 && !spec.profile.shards_follow_own_messages() {
        evidence::add_of_shards(result, || Plan::new(&spec.profile, spec.seed, Shard::WHOLE).ok());
    }
    let since_start = Duration::from_nanos(clock::now().saturating_sub(result.started_ns));
    let started_at = jiff::Timestamp::now().checked_sub(since_start).ok();
    if let Err(error) = evidence::write(result, run, name, started_at) {
        finished.warnings.push(format!("{error:#}"));
    }
}
