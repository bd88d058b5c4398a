//! Runs all shards of one trial: has them started and supervised, and merges their results.

use std::borrow::Cow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use queuebench_harness::user_code::UserCode;
use queuebench_model::histograms::Histograms;
use queuebench_reports::gate::judged;
use queuebench_reports::run::Run;
use queuebench_testcontainers::Cores;
use tokio_util::sync::CancellationToken;

use self::crew::Crew;
use super::extension::LoadExtension;
use super::remote::RemoteTrial;
use super::sampler::{Device, TrialUsage};
use super::timeline::Timeline;
use super::together::Together;
use crate::merge::Merged;
use crate::metrics::TrialMetrics;
use crate::run::experiment::Isolation;
use crate::shard::{self, ShardOutput, ShardSpec};
use crate::ui::TrialBar;

mod crew;

/// The merged results of a trial's shards.
pub(crate) struct Finished {
    pub(crate) result: ShardOutput,
    pub(crate) histograms: Histograms,
    pub(crate) usage: TrialUsage,
    pub(crate) warnings: Vec<String>,
    /// Those of the trial's other workloads. Only the first has them.
    pub(crate) beside: Vec<Finished>,
}

impl Finished {
    pub(crate) fn trial(&self) -> &queuebench_model::Trial {
        &self.result.trial
    }

    /// Returns the trial with the verdict that the user's limits in `record` give it. A limit may, for example, allow a
    /// service to leave some results missing.
    pub(crate) fn judged(&self, record: &Run) -> Cow<'_, queuebench_model::Trial> {
        judged(record, &self.result.subject, self.trial())
    }
}

/// What the runner needs while the shards work.
pub(crate) struct TrialContext<'a> {
    pub(crate) bar: &'a TrialBar,
    pub(crate) metrics: Option<&'a TrialMetrics>,
    /// The subject's processes; asked again while faults change them.
    pub(crate) pids: &'a dyn Fn() -> Vec<i32>,
    /// Tasks of the subject's services, if they are watched.
    pub(crate) tasks: Option<Arc<AtomicU64>>,
    /// The disk under the subject's data.
    pub(crate) device: Option<Device>,
    pub(crate) timeline: &'a Timeline<'a>,
    /// Present if the load goes on until the faults are over.
    pub(crate) extension: Option<LoadExtension>,
    pub(crate) stop: &'a CancellationToken,
    /// Present if the shards run on other machines.
    pub(crate) remote: Option<&'a RemoteTrial>,
    pub(crate) isolation: Isolation,
    pub(crate) user_code: UserCode,
    /// The cores of the shards, if the servers have others.
    pub(crate) cores: Option<Cores>,
    /// Present if other workloads run at the same time.
    pub(crate) together: Option<&'a Together>,
    /// Whether these shards have the first or only workload, whose crew injects the faults and shows the progress.
    pub(crate) leads: bool,
}

/// Why a trial's processes produced no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShardFailure {
    /// A process failed, with this message.
    #[error("{0}")]
    Failed(String),
    /// The processes exceeded the time limit that follows from their plan.
    #[error("it did not end within {0:?} and was killed")]
    TimeLimit(Duration),
}

/// Why a shard has ended its load: a server that the run did not start is too near a limit.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct StoppedAtLimit(pub(crate) String);

/// How long the shards may take to end after a stop signal.
pub(crate) const STOP_LIMIT: Duration = Duration::from_secs(45);

/// Runs the trial in `shard_count` shards, whose folders are below `out`. Returns their merged results, together with
/// what the runner saw: the faults and the resource usage.
pub(crate) async fn run_shards(
    spec: &ShardSpec,
    shard_count: u16,
    out: &Path,
    trial_context: &TrialContext<'_>,
) -> anyhow::Result<Finished> {
    let mut crew = Crew::start(spec, shard_count, out, trial_context)?;
    crew.supervise().await?;
    let Crew { shards, sampler, mut warnings, started_ns, .. } = crew;
    let mut folders = Vec::new();
    for shard in shards {
        folders.push(shard.results().await?);
    }
    let (mut result, histograms) = match &folders[..] {
        // One folder needs no merging. A trial of several shards also has only one if it was interrupted before its
        // load, when only the first shard had started.
        [folder] => shard::read(folder)?,
        folders => {
            warnings.push(
                "latencies over time are the highest of its shards in each window, an upper bound".to_owned(),
            );
            let merged = Merged::from_folders(folders)?;
            (merged.result, merged.histograms)
        }
    };
    trial_context.timeline.add_to_record(&mut result.trial, spec.profile.workload_name());
    let mut finished = Finished { result, histograms, usage: sampler.finish(), warnings, beside: Vec::new() };
    if let Some(extension) = trial_context.extension {
        extension.add_to_record(&mut finished);
    }
    if let Some(remote) = trial_context.remote {
        // This machine's samples say nothing about remote shards, so they are dropped. The start time that the shards
        // recorded is on their own clocks, so the runner's takes its place.
        finished.usage = TrialUsage::default();
        finished.result.started_ns = started_ns;
        remote.complete(&mut finished).await?;
    }
    Ok(finished)
}
