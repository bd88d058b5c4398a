//! Runs one trial, from the opening of its queues to their removal.
//!
//! The *subject* is the system under test, and a *topic* is one of its opened queues. A *shard* is one of the processes
//! that send the load together. A *witness* is an extra queue on the same servers that gets a light load and is read
//! only after the trial, to show what a restarted server has lost.
//!
//! The entry points are not generic, so the loops of every built-in backend are compiled with this crate's optimisation
//! and not with the caller's.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use queuebench_queue::{self as queue, QueueConfig, QueueError};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::client::program::{Failure, Program};
use crate::client::service::Service;
use crate::description::pipeline::PipelineConfig;
use crate::description::program::ProgramConfig;
use crate::description::service::ServiceConfig;
use crate::description::{ClientSettings, SettingsError};
use crate::event::{Event, Order, Step};
use crate::guard::{self, Guard};
use crate::plan::Plan;
use crate::profile::{Consumers, ScheduledFault};
use crate::runtime::block_on;
use crate::trial::{self, Measurement, Topic, TrialConfig, TrialError, witness};

mod custom;
mod open;
mod own_code;

pub use custom::CustomBackend;
use open::{Opening, Topics};

/// The time limit for each of these steps: reading the server's settings, closing a topic, and removing it.
const CLOSE_DEADLINE: Duration = Duration::from_secs(10);

/// The most failures to close or remove a topic that get a warning each. Further ones are only counted.
const WARNINGS_MAX: usize = 4;

/// A trial over whichever queue is opened for it.
pub struct QueueTrial<'a> {
    pub plan: Arc<Plan>,
    /// Runs the connections that belong to the queue rather than to a producer or consumer.
    pub runtime: &'a Runtime,
    /// What the coordinator of several shards tells this one.
    pub orders: Option<mpsc::Receiver<Order>>,
    /// Present if the shards are on several machines.
    pub clocks: Option<Arc<trial::ShardClocks>>,
    /// The backends whose servers belong to somebody else, and whose limits the load must stay within.
    pub guarded: &'a [String],
    pub stop: &'a CancellationToken,
    pub spec: TrialConfig,
    pub emit: &'a dyn Fn(&Event),
}

impl std::fmt::Debug for QueueTrial<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueueTrial").field("spec", &self.spec).finish_non_exhaustive()
    }
}

type ServerSettings = BTreeMap<String, String>;

/// The result of a trial: its measurement, the delivery guarantee that the queue gave, and the server's settings.
type PassResult = Result<(Measurement, queue::Promise, ServerSettings), TrialError>;

impl QueueTrial<'_> {
    /// Starts the one-thread tokio runtime that a caller lends to the trial in the field `runtime`.
    pub fn runtime() -> std::io::Result<Runtime> {
        Builder::new_multi_thread().worker_threads(1).thread_name("queue").enable_all().build()
    }

    /// Opens the subject's queues with the given `client`, and runs the trial on them.
    ///
    /// The outer error means that the queues could not be opened, or that a user's program or service failed. The inner
    /// error means that the trial itself failed.
    pub fn over_client(self, client: ClientSettings) -> anyhow::Result<PassResult> {
        let guard = self.open_guard(&client)?;
        let topics = match client {
            ClientSettings::Null => self.open_null()?,
            ClientSettings::Queue(queue) => self.open_queue(queue)?,
            ClientSettings::Pipeline { config, witnesses, .. } => self.open_pipeline(&config, &witnesses)?,
            ClientSettings::Custom(custom, settings) => self.open_custom(custom.name, &settings)?,
            ClientSettings::Program(program) => return self.over_program(&program, guard),
            ClientSettings::Service { config, queue } => {
                return self.over_service(&config, queue.as_ref(), guard);
            }
            ClientSettings::Function | ClientSettings::Store { .. } | ClientSettings::Cluster(_) => {
                anyhow::bail!("{} takes operations, and has no queue", self.spec.subject)
            }
        };
        Ok(self.run(&topics, guard))
    }

    /// Reads the limits of the guarded servers, before any client of the load connects. Fails if they have no room for it.
    fn open_guard(&self, client: &ClientSettings) -> anyhow::Result<Option<Guard>> {
        if self.guarded.is_empty() {
            return Ok(None);
        }
        let opening = Box::pin(Guard::open(client, self.guarded, &self.spec, self.starts_first()));
        let guard = block_on(self.runtime, opening).context("reading the server's limits")?;
        if let Some(reason) = self.spec.allowance.reason() {
            anyhow::bail!("{reason}");
        }
        Ok(Some(guard))
    }

    /// Opens the topics of the null subject. That subject stores nothing, so it gets no witness.
    fn open_null(&self) -> Result<Topics, SettingsError> {
        self.reported_opening(self.loaded_topics()).open_null().map_err(|error| self.opening_error(error))
    }

    /// Opens the queues of a built-in backend, with a witness if the trial needs one.
    fn open_queue(&self, mut queue: QueueConfig) -> Result<Topics, SettingsError> {
        let shard = self.spec.shard.index;
        if shard > 0 {
            // Some settings, such as Kafka's transactional id, must differ between the shards' clients.
            queue.distinguish(&format!("shard-{shard}"));
        }
        self.reported_opening(self.topics_with_witness())
            .open_queue(&queue)
            .map_err(|error| self.opening_error(error))
    }

    /// Opens a pipeline as the subject. If a fault restarts its brokers, which may lose their data, this also opens a
    /// witness for each of the queue settings in `witnesses`.
    fn open_pipeline(
        &self,
        config: &PipelineConfig,
        witnesses: &[QueueConfig],
    ) -> Result<Topics, SettingsError> {
        let opening = Opening::new(self.loaded_topics(), self.runtime);
        let mut topics = opening.open_pipeline(config).map_err(|error| self.opening_error(error))?;
        // Unlike `needs_witness`, this also counts faults that come while the profile's consumers are absent: the
        // pipeline's processors read all the time, so no backlog is left that would show a loss.
        let can_be_wiped = self.spec.profile.faults.iter().any(ScheduledFault::can_wipe);
        if self.can_have_witness() && can_be_wiped {
            for queue in witnesses {
                topics.extend(self.open_separate_witness(queue)?);
            }
        }
        Ok(topics)
    }

    /// Opens the queues of the backend that a user has registered as `name`, with a witness if the trial needs one.
    fn open_custom(&self, name: &str, settings: &Value) -> anyhow::Result<Topics> {
        let custom = CustomBackend::find(name).with_context(|| format!("the backend `{name}` is gone"))?;
        (custom.open)(settings, self.reported_opening(self.topics_with_witness()))
    }

    /// Opens a single witness queue with a built-in client. This is for a pipeline or a user's program, whose own
    /// client does not open the witness.
    fn open_separate_witness(&self, queue: &QueueConfig) -> Result<Topics, SettingsError> {
        Opening::new(0..1, self.runtime).open_queue(queue).map_err(|error| self.opening_error(error))
    }

    /// Prepares to open the topics with these numbers. The returned `Opening` reports its progress after each topic,
    /// and gives up if the trial is stopped while many topics are being opened.
    fn reported_opening(&self, topics: Range<u16>) -> Opening<'_> {
        let count = topics.len();
        let mut preparation = trial::Preparation::new(Step::Opening, count);
        Opening::new(topics, self.runtime).after_each(move || {
            preparation.advance(&mut |event| (self.emit)(&event));
            // A few topics are opened to the end even after a stop, so that the stopped trial still gets a record.
            if count > trial::TOPICS_AT_ONCE && self.stop.is_cancelled() {
                return Err(trial::interrupted());
            }
            Ok(())
        })
    }

    /// Adds the subject's name to the error of a queue that could not be opened.
    fn opening_error(&self, source: QueueError) -> SettingsError {
        SettingsError::Queue { subject: self.spec.subject.clone(), source }
    }

    /// Starts a user's program as the subject, opens a witness if one is needed, and runs the trial.
    fn over_program(self, config: &ProgramConfig, guard: Option<Guard>) -> anyhow::Result<PassResult> {
        // Notes why the program failed, if it does, and then stops the trial.
        let failure = Failure::new(self.stop);
        // What survives a power cut depends on how the program stores its jobs, so in that case the program itself
        // sends the witness's messages. Otherwise a built-in client sends them, and the program's workers need not see
        // them.
        let program_fills_witness = self.needs_witness() && witness::meets_power_cut(&self.spec.profile);
        let witness_load =
            if program_fills_witness { Some(witness::profile(&self.spec.profile, 1)) } else { None };

        let opening = Program::open_all(config, &self.spec, witness_load, &failure);
        let opened = block_on(self.runtime, self.stop.run_until_cancelled(opening));
        let programs =
            opened.context("interrupted before the program was ready")?.map_err(anyhow::Error::msg)?;
        // `erase_receivers` wraps each program as a `Topic`. `None` gives it the default abilities.
        let mut topics: Topics =
            programs.into_iter().map(|program| trial::erase_receivers(program, None)).collect();
        if self.needs_witness()
            && !program_fills_witness
            && let Some(queue) = config.witness_queue()
        {
            topics.extend(self.open_separate_witness(&queue)?);
        }
        self.run_until_failure(&topics, guard, &failure)
    }

    /// Connects to the broker from which a user's service reads, and runs the trial against that service.
    fn over_service(
        self,
        config: &ServiceConfig,
        broker: Option<&QueueConfig>,
        guard: Option<Guard>,
    ) -> anyhow::Result<PassResult> {
        // Notes why the service failed, if it does, and then stops the trial.
        let failure = Failure::new(self.stop);
        let TrialConfig { profile, seed, trial_id, shard, .. } = &self.spec;
        let opening = Service::open(config, broker, profile, *seed, *trial_id, *shard, failure.clone());
        let opened = block_on(self.runtime, self.stop.run_until_cancelled(Box::pin(opening)));
        let service = opened.context("interrupted before the first message")??;
        // `erase_receivers` wraps the service as the trial's only `Topic`.
        let topics = [trial::erase_receivers(Arc::new(service), broker.map(QueueConfig::abilities))];
        self.run_until_failure(&topics, guard, &failure)
    }

    /// Runs the trial over a user's program or service. If the client reports to `failure` meanwhile, the trial stops,
    /// and the reported reason is returned as the error in place of the trial's result.
    fn run_until_failure(
        self,
        topics: &[Arc<dyn Topic>],
        guard: Option<Guard>,
        failure: &Failure,
    ) -> anyhow::Result<PassResult> {
        // `failure.stop` is a child of `self.stop`, so either of them stops the trial.
        let result = QueueTrial { stop: &failure.stop, ..self }.run(topics, guard);
        if let Some(wrong) = failure.wrong_requests.get() {
            return Err(wrong.clone().into());
        }
        match failure.reason() {
            Some(reason) => anyhow::bail!("{reason}"),
            None => Ok(result),
        }
    }

    /// Whether this shard is the one that may open a witness. Only the first shard does. If several shards run without
    /// a coordinator to send them `orders`, nobody injects faults, so none of them needs a witness.
    fn can_have_witness(&self) -> bool {
        self.starts_first()
    }

    /// Whether no other shard of the trial connects before this one.
    fn starts_first(&self) -> bool {
        let shard = self.spec.shard;
        shard.index == 0 && (shard.of == 1 || self.orders.is_some())
    }

    /// Whether this shard must open a witness: it is the shard for that, and a fault makes a server start again.
    fn needs_witness(&self) -> bool {
        self.can_have_witness() && witness::is_needed(&self.spec.profile)
    }

    /// Returns the numbers of the topics that the load is sent to, followed by that of the dead-letter queue if there
    /// is one.
    fn loaded_topics(&self) -> Range<u16> {
        let first = self.spec.first_topic;
        first..first.saturating_add(self.spec.profile.queues())
    }

    /// Returns the numbers of the load's topics, and one more for the witness if this shard needs one.
    fn topics_with_witness(&self) -> Range<u16> {
        let mut topics = self.loaded_topics();
        if self.needs_witness() {
            topics.end = topics.end.saturating_add(1);
        }
        topics
    }

    /// Whether this shard deletes its topics from the server when the trial ends.
    ///
    /// Usually every shard does. But if consumers are absent at first, any shard may be the one that creates their
    /// group. The group must stay until all shards are done, so only the first shard, which ends last, removes the
    /// topics then.
    fn removes_topics(&self) -> bool {
        let consumers_come_late =
            self.spec.profile.phases.iter().any(|phase| phase.consumers == Consumers::Absent);
        let is_coordinated = self.orders.is_some();
        let leaves_it_to_first_shard = consumers_come_late && is_coordinated && self.spec.shard.index > 0;
        !leaves_it_to_first_shard
    }

    /// Runs the load on the opened `topics`, closes them, and checks that the clients themselves worked. In `topics`,
    /// the load's topics come first and any witnesses after them.
    fn run(mut self, topics: &[Arc<dyn Topic>], guard: Option<Guard>) -> PassResult {
        let removes = self.removes_topics();
        let orders = self.orders.take();
        let (loaded, witnesses) = topics.split_at(self.spec.profile.queues().into());

        // Dead letters are not charged to the allowance, so the guard must not count their answers.
        let charged = &loaded[..usize::from(self.spec.profile.workload.topics)];
        let watching = guard.map(|guard| self.runtime.spawn(Box::pin(guard.watch(charged.to_vec()))));
        let stop = self.stop.child_token();
        let measured = self.measure(loaded, witnesses, orders, &stop, &mut |event| {
            // Events come all through the trial, so a check at each one soon notices a client that has failed for good.
            if own_code::check_clients(topics, &self.spec.user_code).is_err() {
                stop.cancel();
            }
            (self.emit)(&event);
        });
        if let Some(watching) = watching {
            watching.abort();
            guard::check_replies(loaded, &self.spec.allowance);
        }
        let server_settings = block_on(self.runtime, self.close(topics, removes));

        // A client's failure explains any error of the trial, so it is returned in preference to that error.
        own_code::check_clients(topics, &self.spec.user_code)?;
        let mut measurement = measured?;
        own_code::check_headers(&measurement.trial, loaded[0].backend(), &self.spec.profile)?;
        // Marks the delivery verdict as unproven if a user's client or handler mostly failed.
        own_code::add_facts(&mut measurement, loaded, &self.spec);
        Ok((measurement, topics[0].promise(), server_settings))
    }

    /// Sends the load to the `loaded` topics and returns its measurement. Any `witnesses` get their own light load at
    /// the same time, and are read and checked afterwards.
    fn measure(
        &self,
        loaded: &[Arc<dyn Topic>],
        witnesses: &[Arc<dyn Topic>],
        orders: Option<mpsc::Receiver<Order>>,
        stop: &CancellationToken,
        on_event: &mut dyn FnMut(Event),
    ) -> Result<Measurement, TrialError> {
        let clocks = self.clocks.as_ref();
        if witnesses.is_empty() {
            return trial::run_erased(loaded, &self.plan, &self.spec, stop, orders, clocks, on_event);
        }
        witness::run_beside(witnesses, &*loaded[0], &self.spec, stop, on_event, |on_event| {
            trial::run_erased(loaded, &self.plan, &self.spec, stop, orders, clocks, on_event)
        })
    }

    /// Reads the server's settings for the record, closes the topics and, if `removes` is true, deletes them from the
    /// server. Returns the settings, or an empty map if they cannot be read.
    ///
    /// The trial's results are complete by this time, so a failure here causes at most a warning.
    async fn close(&self, topics: &[Arc<dyn Topic>], removes: bool) -> ServerSettings {
        // The topics differ only in their names, so the first one's settings stand for all.
        let read = tokio::time::timeout(CLOSE_DEADLINE, topics[0].effective_settings()).await;

        let failures = trial::for_each_topic(topics, |topic| close_topic(topic, removes)).await.concat();
        for failure in failures.iter().take(WARNINGS_MAX) {
            self.warn(failure.clone());
        }
        if failures.len() > WARNINGS_MAX {
            let more = failures.len() - WARNINGS_MAX;
            self.warn(format!("closing or removing a topic failed {more} more times"));
        }

        match read {
            Ok(Ok(settings)) => settings,
            Ok(Err(error)) => {
                self.warn(format!("cannot read the server's settings: {error}"));
                ServerSettings::new()
            }
            Err(_timed_out) => ServerSettings::new(),
        }
    }

    fn warn(&self, text: String) {
        (self.emit)(&Event::Warning { text });
    }
}

/// Closes a topic and, if `removes` is true, deletes what the trial created on the server. Returns a text for each
/// failure.
async fn close_topic(topic: &Arc<dyn Topic>, removes: bool) -> Vec<String> {
    let mut failures = Vec::new();
    if let Err(error) = topic.close(CLOSE_DEADLINE).await {
        failures.push(format!("closing: {error}"));
    }
    if !removes {
        return failures;
    }
    match tokio::time::timeout(CLOSE_DEADLINE, topic.remove()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => failures.push(format!("removing what the trial created: {error}")),
        Err(_timed_out) => failures.push("removing what the trial created took too long".to_owned()),
    }
    failures
}
