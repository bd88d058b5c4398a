//! A user's own producer and workers, in any language, as the queue of a trial.
//!
//! The program runs once for each producer and each consumer of the load, and speaks the protocol of
//! `docs/guide/your-workers.md`. A `Program` publishes like any queue. It has no subscribers: its workers take
//! jobs by themselves, and `trial::jobs::program` counts what they report. A program that misbehaves stops the trial,
//! which then has no result. So its failure never counts as a loss.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_model::{Fault, Gauge, Obstacle, ProgramFigures, Trial};
use queuebench_queue::{
    ClientErrors, Completions, Depth, DepthError, Promise, Queue, QueueError, Statistics, SubscribeOptions,
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::null::Null;
use crate::client::service::WrongRequests;
use crate::clock::{self, Nanos};
use crate::description::program::{NAME, ProgramConfig};
use crate::profile::{FaultKind, Profile};
use crate::trial_config::TrialConfig;

mod group;
mod history;
mod output;
mod outstanding;
mod process;
mod producer;
mod protocol;
mod usage;

pub(crate) use history::{AttemptEnd, History};
use outstanding::Outstanding;
pub(crate) use process::{Heard, Launcher, Process, Role};
use producer::{Producer, ProgramPublisher};
pub(crate) use protocol::{JobId, Line, quoted};

/// A job between queue and worker may be in no count. So a depth is exact only after workers were silent this long.
const IDLE: Duration = Duration::from_secs(2);
/// How long the answer to the `depth` after the end of the workers may take.
const LAST_DEPTH_LIMIT: Duration = Duration::from_secs(3);

/// The first failure of each role among the programs of a trial. A process that crashes can take one of the other role
/// with it, and either may be noticed first.
#[derive(Clone)]
pub(crate) struct Failure {
    reasons: Arc<[OnceLock<String>; 2]>,
    /// Set if the failure is that the user's requests are wrong.
    pub(crate) wrong_requests: Arc<OnceLock<WrongRequests>>,
    /// Stops the trial.
    pub(crate) stop: CancellationToken,
}

impl Failure {
    pub(crate) fn new(stop: &CancellationToken) -> Self {
        Self { reasons: Arc::default(), wrong_requests: Arc::default(), stop: stop.child_token() }
    }

    pub(crate) fn report(&self, role: Role, reason: String) {
        self.reasons[role as usize].get_or_init(|| reason);
        self.stop.cancel();
    }

    pub(crate) fn reason(&self) -> Option<String> {
        let reasons: Vec<_> = self.reasons.iter().filter_map(OnceLock::get).map(String::as_str).collect();
        (!reasons.is_empty()).then(|| reasons.join("\n"))
    }
}

/// What the workers of a program have done so far.
#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) figures: ProgramFigures,
    pub(crate) jobs: Outstanding,
    /// The consumers that have a worker, or may still start one.
    pub(crate) supervised: usize,
    /// Whether a worker reported a job after the trial was over.
    pub(crate) has_uncounted_work: bool,
    /// When a job last started or ended.
    pub(crate) changed: Nanos,
    /// The times of the kills that are still to come, the next one last.
    pub(crate) kills_due: Vec<Duration>,
    pub(crate) kills: Vec<Fault>,
    /// The jobs in the queue by the latest depth, and when that was asked for.
    depth: Option<(u64, Nanos)>,
}

/// One queue of a user's program, with its producers running.
pub(crate) struct Program {
    producers: Vec<Producer>,
    publishers: AtomicUsize,
    last_sample: Once,
    pub(crate) launcher: Launcher,
    pub(crate) activity: Arc<Mutex<Activity>>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) failure: Failure,
}

impl Program {
    /// Opens the queues of a trial: that of its load, and then any witness's.
    pub(crate) async fn open_all(
        config: &ProgramConfig,
        trial: &TrialConfig,
        witness_load: Option<Profile>,
        failure: &Failure,
    ) -> Result<Vec<Arc<Self>>, String> {
        let mut all = vec![Arc::new(Self::open(config.clone(), trial, failure).await?)];
        if let Some(profile) = witness_load {
            let logs = config.logs.as_ref().map(|folder| folder.join("witness"));
            let config = ProgramConfig { queue: format!("{}_w", config.queue), logs, ..config.clone() };
            let trial = TrialConfig { profile: Arc::new(profile), ..trial.clone() };
            all.push(Arc::new(Self::open(config, &trial, failure).await?));
        }
        Ok(all)
    }

    /// Starts the producers. The first is ready before any other process starts, so it can create the queue.
    async fn open(config: ProgramConfig, trial: &TrialConfig, failure: &Failure) -> Result<Self, String> {
        let profile = &trial.profile;
        let launcher = Launcher::new(config, profile)?;
        let kills = profile.faults.iter().filter(|fault| fault.is(FaultKind::KillConsumer));
        let mut kills_due: Vec<_> = kills.map(|fault| fault.at.0).collect();
        kills_due.sort_by(|a, b| b.cmp(a));
        let activity = Arc::new(Mutex::new(Activity { kills_due, ..Activity::default() }));
        let history = Arc::default();
        let mut producers = vec![Producer::start(&launcher, 0, trial, failure, &activity, &history).await?];
        let others = (1..profile.workload.producers)
            .map(|index| Producer::start(&launcher, index, trial, failure, &activity, &history));
        producers.extend(futures_util::future::try_join_all(others).await?);
        Ok(Self {
            producers,
            publishers: AtomicUsize::new(0),
            last_sample: Once::new(),
            launcher,
            activity,
            history,
            failure: failure.clone(),
        })
    }

    /// Takes the last sample of CPU and memory. Each worker calls it before it ends, so the sample has them all.
    pub(crate) fn end_sampling(&self) {
        self.last_sample.call_once(|| self.launcher.sampler.sample());
    }

    /// Notes that a consumer has ended for good. After the last one, a server that hid the held jobs has them all back.
    /// So one more depth tells whether the missing ones are lost.
    pub(crate) async fn end_consumer(&self) {
        let is_needed = {
            let mut activity = self.activity.lock();
            activity.supervised -= 1;
            activity.supervised == 0 && activity.jobs.missing > 0 && !activity.has_uncounted_work
        };
        if !is_needed || !self.launcher.config.hides_held_jobs() || self.failure.stop.is_cancelled() {
            return;
        }
        sleep(IDLE).await;
        let asked = clock::now();
        if let Ok(Ok((waiting, held))) = timeout(LAST_DEPTH_LIMIT, self.producers[0].depth()).await {
            let mut activity = self.activity.lock();
            activity.depth = Some((u64::from(waiting) + u64::from(held.unwrap_or(0)), asked));
            activity.figures.cannot_count_held = false;
        }
    }

    /// Adds the program's figures and the kills to the record, after the workers have ended.
    pub(crate) fn add_figures(&self, trial: &mut Trial) {
        let mut activity = self.activity.lock();
        let exact = activity.depth.filter(|(_, asked)| activity.changed + clock::nanos(IDLE) <= *asked);
        let usage = self.launcher.sampler.usage(trial.delivery.acknowledged);
        if usage.cpu_s.is_none() {
            trial.not_measured.add(Gauge::ProgramUsage, Obstacle::System);
        }
        trial.program = Some(ProgramFigures {
            usage,
            final_depth: exact.map(|(depth, _)| depth),
            unended: activity.jobs.unended(),
            done_twice: Some(activity.jobs.done_twice),
            ..activity.figures
        });
        trial.faults.append(&mut activity.kills);
        if trial.delivery.corrupted > 0 && trial.delivery.received == 0 {
            self.failure.report(Role::Worker,
                "the workers gave a wrong `crc` for every job; want the CRC-32 (as in zlib) of `body` in UTF-8"
                    .to_owned(),
            );
        }
        if let Some(at) = activity.kills_due.last()
            && !self.failure.stop.is_cancelled()
        {
            self.failure
                .report(Role::Worker, format!("the kill-consumer at {at:?} found no worker in a job"));
        }
    }
}

fn failed(reason: impl Into<String>) -> QueueError {
    QueueError::Failed { backend: NAME, reason: reason.into() }
}

impl Queue for Program {
    type Publisher = ProgramPublisher;
    /// There never is one.
    type Subscriber = <Null as Queue>::Subscriber;

    fn backend(&self) -> &'static str {
        NAME
    }

    fn promise(&self) -> Promise {
        let ProgramConfig { promise: delivery, durability, .. } = self.launcher.config;
        Promise { delivery, durability, ordered_per_key: false, ordered_among_consumers: false }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<ProgramPublisher, QueueError> {
        let producer = self.producers.get(self.publishers.fetch_add(1, Relaxed));
        Ok(producer.ok_or_else(|| failed("every producer has a publisher"))?.publisher(completions))
    }

    async fn subscriber(&self, _: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        Err(failed("its workers take their jobs by themselves"))
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        let asked = clock::now();
        let answer = self.producers[0].depth().await;
        let mut activity = self.activity.lock();
        let in_work = activity.jobs.in_work(asked.saturating_sub(clock::nanos(IDLE)));
        let (waiting, held) = match answer {
            // A worker can finish its job without the queue, so nothing is certain yet.
            Err(DepthError::Gone { .. }) if in_work > 0 => {
                return Err(
                    failed("the queue no longer exists, and workers have not ended all their jobs").into()
                );
            }
            // Some brokers cannot count their messages. Once every job is done, no count could show a loss. A queue that
            // has counted before is in trouble instead.
            Err(DepthError::Failed(_))
                if activity.depth.is_none() && activity.jobs.missing + in_work == 0 =>
            {
                return Ok(Depth { ready: None, unacknowledged: None });
            }
            answer => answer?,
        };
        let cannot_count_held = held.is_none() || self.launcher.config.hides_held_jobs();
        let waiting = u64::from(waiting);
        let held = u64::from(held.unwrap_or(0));
        activity.depth = Some((waiting + held, asked));
        activity.figures.cannot_count_held = cannot_count_held;
        // The drain must wait for every job that may still come, and `ledger::held` then says where each one is. A queue
        // that acknowledges early no longer counts the jobs in work.
        let unseen = if cannot_count_held { activity.jobs.missing.saturating_sub(waiting) } else { 0 };
        Ok(Depth { ready: Some(waiting), unacknowledged: Some(unseen.max(held + in_work)) })
    }

    fn statistics(&self) -> Statistics {
        Statistics::default()
    }

    fn client_errors(&self) -> ClientErrors {
        self.producers.iter().map(Producer::errors).sum()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        Ok(self.producers[0].version.iter().map(|it| ("program_version".to_owned(), it.clone())).collect())
    }

    /// The first producer stays for [`remove`](Self::remove).
    async fn close(&self, _: Duration) -> Result<(), QueueError> {
        futures_util::future::join_all(self.producers[1..].iter().map(Producer::end)).await;
        Ok(())
    }

    async fn remove(&self) -> Result<(), QueueError> {
        self.producers[0].remove_queue();
        self.producers[0].end().await;
        Ok(())
    }
}
