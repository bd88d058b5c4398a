//! A trial from the opening of its queues to their removal.
//!
//! The entry points are not generic, so the loops of every built-in backend are compiled with this crate's optimisation
//! and not with the caller's.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use queuebench_queue::{self as queue, Queue, QueueConfig};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::client::program::{Failure, Program};
use crate::client::service::Service;
use crate::description::program::ProgramConfig;
use crate::description::service::ServiceConfig;
use crate::description::{ClientSettings, SettingsError, SubjectConfig};
use crate::event::{Event, Order, Step};
use crate::plan::Plan;
use crate::profile::Consumers;
use crate::trial::{self, Measurement, Topic, TrialConfig, TrialError, witness};

mod custom;
mod open;
mod own_code;

pub use custom::CustomBackend;
use open::Opening;
pub use open::{Task, with_queues};

/// How long reading the settings, closing and removing may take each.
const CLOSE_DEADLINE: Duration = Duration::from_secs(10);

/// So many failures to close or remove a topic are quoted.
const WARNINGS_MAX: usize = 4;

/// A trial over whichever queue is opened for it.
#[doc(hidden)]
pub struct QueueTrial<'a> {
    pub plan: Arc<Plan>,
    /// Runs the connections that belong to the queue rather than to a producer or consumer.
    pub runtime: &'a Runtime,
    pub orders: Option<mpsc::Receiver<Order>>,
    /// Present if the shards are on several machines.
    pub clocks: Option<Arc<trial::ShardClocks>>,
    pub stop: &'a CancellationToken,
    pub spec: TrialConfig,
    pub emit: &'a dyn Fn(&Event),
}

impl std::fmt::Debug for QueueTrial<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueueTrial").field("spec", &self.spec).finish_non_exhaustive()
    }
}

type Settings = std::collections::BTreeMap<String, String>;

/// The outcome, what the queue promised, and the settings quoted from its server.
type PassResult = Result<(Measurement, queue::Promise, Settings), TrialError>;

impl Task for QueueTrial<'_> {
    type Output = PassResult;

    fn run<Q: Queue>(self, topics: Vec<Arc<Q>>) -> Self::Output {
        self.over(&trial::erase(&topics))
    }

    fn run_with<Q: Queue>(self, topics: Vec<Arc<Q>>, abilities: queue::Abilities) -> Self::Output {
        self.over(&trial::erase_with(&topics, abilities))
    }

    fn watch_opening(&self, topics: usize) -> Box<dyn FnMut() -> Result<(), queue::QueueError> + '_> {
        let mut preparation = trial::Preparation::new(Step::Opening, topics);
        Box::new(move || {
            preparation.advance(&mut |event| (self.emit)(&event));
            // With few topics, a trial that is stopped at once still has its record.
            if topics > trial::TOPICS_AT_ONCE && self.stop.is_cancelled() {
                Err(trial::interrupted())
            } else {
                Ok(())
            }
        })
    }
}

/// A task that only hands over the opened queues.
struct Erase;

impl Task for Erase {
    type Output = Vec<Arc<dyn Topic>>;

    fn run<Q: Queue>(self, topics: Vec<Arc<Q>>) -> Self::Output {
        trial::erase(&topics)
    }

    fn run_with<Q: Queue>(self, topics: Vec<Arc<Q>>, abilities: queue::Abilities) -> Self::Output {
        trial::erase_with(&topics, abilities)
    }
}

impl QueueTrial<'_> {
    /// Starts a runtime for the field `runtime`.
    pub fn runtime() -> std::io::Result<Runtime> {
        Builder::new_multi_thread().worker_threads(1).thread_name("queue").enable_all().build()
    }

    /// Opens the subject's queues and runs the trial.
    pub fn over_client(self, client: ClientSettings) -> anyhow::Result<PassResult> {
        match client {
            ClientSettings::Null => Ok(self.over_built_in(&SubjectConfig::Null)?),
            ClientSettings::Queue(queue) => Ok(self.over_built_in(&queue.into())?),
            ClientSettings::Pipeline { config, witnesses, .. } => {
                Ok(self.over_pipeline(&SubjectConfig::Pipeline(config), witnesses)?)
            }
            ClientSettings::Custom(custom, settings) => self.over_custom(custom.name, &settings),
            ClientSettings::Program(program) => self.over_program(&program),
            ClientSettings::Service { config, queue } => self.over_service(&config, &queue),
            ClientSettings::Function | ClientSettings::Store { .. } | ClientSettings::Cluster(_) => {
                anyhow::bail!("{} takes operations, and has no queue", self.spec.subject)
            }
        }
    }

    /// Opens the queues of a built-in backend and runs the trial.
    fn over_built_in(self, config: &SubjectConfig) -> Result<PassResult, SettingsError> {
        let has_witness = self.needs_witness() && config.queue().is_some();
        let of_shard = config.queue().filter(|_| self.spec.shard.index > 0).map(|mut queue| {
            queue.distinguish(&format!("shard-{}", self.spec.shard.index));
            SubjectConfig::from(queue)
        });
        let config = of_shard.as_ref().unwrap_or(config);
        with_queues(&self.spec.subject.clone(), config, self.topics(has_witness), self.runtime, self)
    }

    /// Opens a pipeline, and the `witnesses` on its brokers if a fault can wipe those. Then runs the trial.
    fn over_pipeline(
        self,
        config: &SubjectConfig,
        witnesses: Vec<QueueConfig>,
    ) -> Result<PassResult, SettingsError> {
        let subject = &self.spec.subject;
        let mut topics = with_queues(subject, config, self.topics(false), self.runtime, Erase)?;
        // The processors also read while the profile's consumers are absent.
        if self.can_have_witness() && self.spec.profile.timeline().into_iter().any(|fault| fault.can_wipe()) {
            for queue in witnesses {
                topics.extend(with_queues(subject, &queue.into(), 0..1, self.runtime, Erase)?);
            }
        }
        Ok(self.over(&topics))
    }

    /// Opens the queues of a user's backend and runs the trial.
    fn over_custom(self, name: &str, settings: &Value) -> anyhow::Result<PassResult> {
        let custom = CustomBackend::find(name).with_context(|| format!("the backend `{name}` is gone"))?;
        (custom.run)(
            settings,
            Opening { topics: self.topics(self.needs_witness()), runtime: self.runtime, task: self },
        )
    }

    /// Starts a user's program and runs the trial.
    fn over_program(self, config: &ProgramConfig) -> anyhow::Result<PassResult> {
        let failure = Failure::new(self.stop);
        // Only a power cut depends on how the program stores its jobs. Otherwise its workers need not see the witness's.
        let has_own_witness = self.needs_witness() && witness::meets_power_cut(&self.spec.profile);
        let witness_load = has_own_witness.then(|| witness::profile(&self.spec.profile, 1));
        let opening = Program::open_all(config, &self.spec, witness_load, &failure);
        let opened = crate::runtime::block_on(self.runtime, self.stop.run_until_cancelled(opening));
        let queues = opened.unwrap_or_else(|| Err("interrupted before the program was ready".to_owned()));
        let programs = queues.map_err(anyhow::Error::msg)?;
        let mut topics =
            Vec::from_iter(programs.into_iter().map(|program| trial::erase_receivers(program, None)));
        if let Some(queue) = config.witness_queue().filter(|_| self.needs_witness() && !has_own_witness) {
            topics.extend(with_queues(&self.spec.subject, &queue.into(), 0..1, self.runtime, Erase)?);
        }
        let result = QueueTrial { stop: &failure.stop, ..self }.over(&topics);
        failure.reason().map_or(Ok(result), |reason| Err(anyhow::anyhow!("{reason}")))
    }

    /// Connects to a service's broker and runs the trial.
    fn over_service(self, config: &ServiceConfig, broker: &QueueConfig) -> anyhow::Result<PassResult> {
        let failure = Failure::new(self.stop);
        let TrialConfig { profile, trial_id, shard, .. } = &self.spec;
        let opening = Service::open(config, broker, profile, *trial_id, *shard, failure.clone());
        let opened = crate::runtime::block_on(self.runtime, self.stop.run_until_cancelled(Box::pin(opening)));
        let service = opened.context("interrupted before the first message")??;
        let topics = [trial::erase_receivers(Arc::new(service), Some(broker.abilities()))];
        let result = QueueTrial { stop: &failure.stop, ..self }.over(&topics);
        failure.reason().map_or(Ok(result), |reason| Err(anyhow::anyhow!("{reason}")))
    }

    /// One shard of a trial has the witness. Shards without a coordinator get no faults.
    fn can_have_witness(&self) -> bool {
        let shard = self.spec.shard;
        shard.index == 0 && (shard.of == 1 || self.orders.is_some())
    }

    fn needs_witness(&self) -> bool {
        self.can_have_witness() && witness::is_needed(&self.spec.profile)
    }

    fn topics(&self, has_witness: bool) -> Range<u16> {
        let end = self.spec.first_topic.saturating_add(self.spec.profile.queues());
        self.spec.first_topic..end.saturating_add(has_witness.into())
    }

    fn over(self, topics: &[Arc<dyn Topic>]) -> PassResult {
        let emit = self.emit;
        let stop = self.stop.child_token();
        let mut on_event = |event: Event| {
            if own_code::check_clients(topics, &self.spec.user_code).is_err() {
                stop.cancel();
            }
            emit(&event);
        };
        // Any shard may create the group of consumers that come late. It must stay until the first shard, which ends last, removes it.
        let comes_late = self.spec.profile.phases.iter().any(|phase| phase.consumers == Consumers::Absent);
        let removes = !comes_late || self.orders.is_none() || self.spec.shard.index == 0;
        let (loaded, witnesses) = topics.split_at(self.spec.profile.queues().into());
        let load = |events: &mut dyn FnMut(Event)| {
            trial::run_erased(
                loaded,
                &self.plan,
                &self.spec,
                &stop,
                self.orders,
                self.clocks.as_ref(),
                events,
            )
        };
        let outcome = if witnesses.is_empty() {
            load(&mut on_event)
        } else {
            witness::run_beside(witnesses, &*loaded[0], &self.spec, &stop, &mut on_event, load)
        };
        let settings = crate::runtime::block_on(self.runtime, async {
            // The settings of all topics are the same but for their names.
            let settings = tokio::time::timeout(CLOSE_DEADLINE, topics[0].effective_settings()).await;
            let mut warnings = trial::for_each_topic(topics, |topic| end(topic, removes)).await.concat();
            if let more @ 1.. = warnings.len().saturating_sub(WARNINGS_MAX) {
                warnings.truncate(WARNINGS_MAX);
                warnings.push(format!("closing or removing a topic failed {more} more times"));
            }
            for text in warnings {
                emit(&Event::Warning { text });
            }
            settings
        });
        let settings = match settings {
            Ok(Ok(settings)) => settings,
            Ok(Err(error)) => {
                emit(&Event::Warning { text: format!("cannot read the server's settings: {error}") });
                Settings::new()
            }
            Err(_) => Settings::new(),
        };
        own_code::check_clients(topics, &self.spec.user_code)?;
        let mut outcome = outcome?;
        own_code::check_headers(&outcome.trial, loaded[0].backend(), &self.spec.profile)?;
        own_code::add_facts(&mut outcome, loaded, &self.spec);
        Ok((outcome, topics[0].promise(), settings))
    }
}

/// Closes a queue and removes what the trial created. The results are complete by now, so failures here are only
/// returned as warnings.
async fn end(queue: &Arc<dyn Topic>, removes: bool) -> Vec<String> {
    let mut failed = Vec::new();
    if let Err(error) = queue.close(CLOSE_DEADLINE).await {
        failed.push(format!("closing: {error}"));
    }
    if !removes {
        return failed;
    }
    match tokio::time::timeout(CLOSE_DEADLINE, queue.remove()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => failed.push(format!("removing what the trial created: {error}")),
        Err(_) => failed.push("removing what the trial created took too long".to_owned()),
    }
    failed
}
