//! One shard of one trial, as a process of its own.
//!
//! It reads a [`ShardSpec`], runs its part of the plan and writes events as JSON lines to standard output. It leaves
//! `trial.json` (record and ledger) and `histograms.hlog` in its folder. It knows of no other shard, so
//! an existing scheduler can start many, and [`merge`](crate::merge) joins their results. `queuebench plan` prints the
//! specification for them.

use std::cell::Cell;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use queuebench_harness::allowance::Allowance;
use queuebench_harness::clock;
use queuebench_harness::counts::Counters;
use queuebench_harness::envelope::Envelope;
use queuebench_harness::event::{Event, Order, Update};
use queuebench_harness::ledger::Ledger;
use queuebench_harness::plan::{Plan, Shard};
use queuebench_harness::profile::{EndOrder, LoadEnd, MessageIds, Profile};
use queuebench_harness::subject::service::WrongRequests;
use queuebench_harness::subject::{ClientSettings, Deployment, QueueTrial, SubjectRequest};
use queuebench_harness::trial::{ShardClocks, TrialConfig};
use queuebench_harness::user_code::UserCode;
use queuebench_model::histograms::Histograms;
use queuebench_model::{Durability, Fact};
use queuebench_queue as queue;
use queuebench_queue::guest::budget::Room;
use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::whole_file;

mod operated;
mod origin;

pub(crate) use origin::Origin;

pub use queuebench_harness::shard_output::ShardOutput;

/// All that a shard needs to know.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShardSpec {
    /// The subject's name.
    pub(crate) subject: String,
    /// Its queue's settings, as [`ClientSettings`] reads them.
    pub(crate) config: serde_json::Value,
    /// The load.
    pub(crate) profile: Profile,
    /// The seed of payloads, keys and arrivals.
    pub(crate) seed: u64,
    /// The round, from 0.
    pub(crate) index: u32,
    /// Place in the order of the round, from 0.
    pub(crate) position: u32,
    /// The id that every message of the trial carries.
    pub(crate) trial_id: u64,
    /// Whether messages carry ids.
    pub(crate) message_ids: MessageIds,
    /// Whether the subject runs inside the shard's process.
    pub(crate) embedded: bool,
    /// The backends whose servers the run did not start, and whose limits the load must stay within.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) guarded: Vec<String>,
    #[serde(default)]
    pub(crate) room: Room,
}

impl ShardSpec {
    /// The first trial of a subject whose settings [`configure_at`](queuebench_harness::subject::configure_at) made.
    pub(crate) fn new(
        request: &SubjectRequest,
        config: serde_json::Value,
        mut profile: Profile,
        seed: u64,
        trial_id: u64,
    ) -> Self {
        // This subject's settings are in `config`, and a shard must not see those of other subjects.
        profile.subjects.clear();
        let message_ids = request.message_ids(&profile, &config).unwrap_or(MessageIds::None);
        Self {
            subject: request.name.clone(),
            config,
            profile,
            seed,
            index: 0,
            position: 0,
            trial_id,
            message_ids,
            embedded: request.backend.is_embedded(),
            guarded: Vec::new(),
            room: Room::default(),
        }
    }

    /// Whether a runner's coordinator keeps it in step with others: further `shards`, or those of other workloads.
    pub(crate) fn takes_orders(&self, shards: u16) -> bool {
        shards > 1 || self.profile.among.is_some()
    }

    /// Keeps the load within the limits of the subject's servers of the `given` kinds, unless the user allows harm.
    pub(crate) fn guard(&mut self, request: &SubjectRequest, given: &[Server], room: Room) {
        if Deployment::allows_harm(request) {
            return;
        }
        self.guarded = given.iter().map(|server| server.name().to_owned()).collect();
        if request.backend.is_custom() && Deployment::from_request(request).at.is_some() {
            self.guarded.push(request.backend.name().to_owned());
        }
        self.room = room;
    }
}

/// The file name of a shard's record and ledger.
pub const RECORD_FILE: &str = "trial.json";
/// The file name of a shard's histograms.
pub(crate) const HISTOGRAMS_FILE: &str = "histograms.hlog";

/// A line on the standard input of a shard that is coordinated, or whose load is extended.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Input {
    Order(Order),
    /// How far each shard's clock is ahead of the runner's.
    Clocks {
        offsets_ns: Vec<i64>,
    },
    EndLoad(EndOrder),
}

/// How a shard is tied to the others.
#[derive(Default)]
pub(crate) struct Coordination {
    pub(crate) orders: Option<mpsc::Receiver<Order>>,
    pub(crate) clocks: Option<Arc<ShardClocks>>,
    /// Whether a runner started it, which knows the plan and starts each shard once.
    pub(crate) has_runner: bool,
    pub(crate) load_end: LoadEnd,
    /// Only on a thread of a load test.
    pub(crate) user_code: UserCode,
}

/// Runs a shard in this process: events go to `send`, results to `out`. With orders in its `coordination`, a coordinator
/// decides when phases begin and when the trial ends. Without, the shard decides by its own counts.
///
/// # Errors
/// When the subject cannot be used, the folder cannot be written, or the load was stopped at a server's limit.
pub(crate) fn run(
    spec: ShardSpec,
    shard: Shard,
    out: &Path,
    coordination: Coordination,
    stop: &CancellationToken,
    send: &dyn Fn(&Update),
) -> anyhow::Result<()> {
    let stop = stop.child_token();
    let allowance = Arc::new(Allowance::stopping(stop.clone()).with_room(spec.room));
    let is_announced = Cell::new(false);
    let send_with_news = |update: &Update| {
        announce_stop(&allowance, &is_announced, send);
        send(update);
    };
    let result = run_within(&allowance, spec, shard, out, coordination, &stop, &send_with_news);
    announce_stop(&allowance, &is_announced, send);
    if let Some(WrongRequests(reason)) = result.as_ref().err().and_then(anyhow::Error::downcast_ref) {
        send(&Update { event: Event::WrongRequests { reason: reason.clone() }, counts: Vec::new() });
    }
    // The stop explains whatever else went wrong.
    match allowance.reason() {
        Some(reason) => anyhow::bail!("{reason}"),
        None => result,
    }
}

/// Tells the runner, once, that the `allowance` has ended the load.
fn announce_stop(allowance: &Allowance, is_announced: &Cell<bool>, send: &dyn Fn(&Update)) {
    if let Some(reason) = allowance.reason()
        && !is_announced.replace(true)
    {
        send(&Update { event: Event::StoppedAtLimit { reason: reason.to_owned() }, counts: Vec::new() });
    }
}

/// Runs the shard's trial, whose writes are charged to `allowance`.
fn run_within(
    allowance: &Arc<Allowance>,
    spec: ShardSpec,
    shard: Shard,
    out: &Path,
    coordination: Coordination,
    stop: &CancellationToken,
    send: &dyn Fn(&Update),
) -> anyhow::Result<()> {
    let Coordination { orders, clocks, has_runner, load_end, user_code } = coordination;
    let is_coordinated = orders.is_some();
    let plan = Arc::new(Plan::new(&spec.profile, spec.seed, shard)?);
    let origin = if has_runner { None } else { Some(Origin::from_spec(&spec, is_coordinated)?) };
    let mut profile = spec.profile.with_final_reader();
    // Measuring the default must not delay the first phase.
    profile.fix_pacing_slack();
    // Shards can share topics only under a coordinator. Without one, each has its own topics and uses its own counts.
    let first_topic = if is_coordinated { 0 } else { shard.index.saturating_mul(profile.workload.topics) };
    let counters = Arc::new(Counters::new(profile.phases.len()));
    let trial = TrialConfig {
        subject: spec.subject.clone(),
        index: spec.index,
        position: spec.position,
        profile: Arc::new(profile),
        seed: spec.seed,
        shard,
        first_topic,
        trial_id: spec.trial_id,
        message_ids: spec.message_ids,
        embedded: spec.embedded,
        user_code,
        load_end,
        counters,
        allowance: Arc::clone(allowance),
    };
    let emit: &dyn Fn(&Event) = &|event| {
        // Without a runner, the events go to the log of a scheduler.
        if !has_runner && matches!(event, Event::Sample { .. }) {
            return;
        }
        send(&Update { event: event.clone(), counts: trial.counters.take() });
    };
    let client = ClientSettings::from_json(&spec.config).context("`config` does not describe a system")?;
    if matches!(client, ClientSettings::Program(_)) && !has_runner {
        anyhow::bail!("a program runs only in a run with --allow-programs");
    }
    if let Some((output, histograms)) = operated::run(&client, &plan, &trial, out, stop, emit)? {
        return write(out, output, &histograms);
    }

    let runtime = QueueTrial::runtime()?;
    let mut of_this_process = trial.clone();
    // A scheduler may start an index twice. With one id, each copy would take the other's messages for its own.
    if !has_runner && !is_coordinated {
        of_this_process.trial_id = Envelope::id_of_process(spec.trial_id, rand::random());
    }
    let guarded = &spec.guarded;
    let task =
        QueueTrial { plan, runtime: &runtime, orders, clocks, guarded, stop, spec: of_this_process, emit };
    let (measurement, promise, server_settings) = task.over_client(client)??;
    let workload = &trial.profile.workload;
    let promise = Ledger::promise_to(workload.has_keys(), promise);
    let (mut output, histograms) =
        ShardOutput::new(&trial, measurement, recorded_durability(promise.durability));
    output.promise = Some(promise);
    output.groups = workload.groups;
    output.server_settings = server_settings;

    // A shard that ran twice still writes its files, and fails only then.
    let ran_once = check_ran_once(&output);
    if let Err(cause) = &ran_once {
        output.trial.add_fact(Fact::RanTwice(cause.to_string()));
    }
    let since_start = Duration::from_nanos(clock::now().saturating_sub(output.started_ns));
    let origin = origin.map(|origin| Origin { started_at: jiff::Timestamp::now() - since_start, ..origin });
    write_files(out, &output.into_json(serde_json::to_value(origin)?)?, &histograms)?;
    runtime.shutdown_timeout(Duration::from_secs(1));
    ran_once
}

/// Fails if the shard received messages of a second copy of itself. Two copies share its topics, so neither one's ledger
/// says anything about the server.
pub(crate) fn check_ran_once(result: &ShardOutput) -> anyhow::Result<()> {
    let index = result.shard.index;
    let strays = result.ledger.strays_of_same_plan();
    anyhow::ensure!(
        strays == 0,
        "shard {index} ran twice: it received {strays} messages of its other copy; make a new plan and start each \
         index once"
    );
    Ok(())
}

/// The record's name for a queue's class of durability.
pub(crate) fn recorded_durability(class: queue::Durability) -> Durability {
    match class {
        queue::Durability::Volatile => Durability::Volatile,
        queue::Durability::ProcessCrash => Durability::ProcessCrash,
        queue::Durability::PowerLoss => Durability::PowerLoss,
        queue::Durability::NodeLoss => Durability::NodeLoss,
    }
}

/// Sends one event to the runner. Write errors are ignored: the parent-death signal reports a dead runner.
pub(crate) fn print_event(update: &Update) {
    let mut out = std::io::stdout().lock();
    if let Ok(line) = serde_json::to_string(update) {
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    }
}

/// Writes a shard's result files, without an origin.
///
/// # Errors
/// Names the file that cannot be written.
pub fn write(out: &Path, output: ShardOutput, histograms: &Histograms) -> anyhow::Result<()> {
    write_files(out, &output.into_json(serde_json::Value::Null)?, histograms)
}

fn write_files(out: &Path, record: &[u8], histograms: &Histograms) -> anyhow::Result<()> {
    std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    whole_file::write(&out.join(HISTOGRAMS_FILE), histograms.to_hlog(jiff::Timestamp::now())?.as_bytes())?;
    // Written last: if this file exists, the others do.
    whole_file::write(&out.join(RECORD_FILE), record)
}

/// The bound of each of a shard's result files.
const RESULT_BYTES_MAX: u64 = 2 << 30;

/// Reads a shard's result files.
///
/// # Errors
/// Names the file that is missing or malformed.
pub fn read(folder: &Path) -> anyhow::Result<(ShardOutput, Histograms)> {
    let (output, _origin, histograms) = read_with_origin(folder)?;
    Ok((output, histograms))
}

pub(crate) fn read_with_origin(folder: &Path) -> anyhow::Result<(ShardOutput, Option<Origin>, Histograms)> {
    let path = folder.join(RECORD_FILE);
    let text = queuebench_os::text::read_bytes(&path, RESULT_BYTES_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let malformed = || format!("{} is malformed", path.display());
    let (result, origin) = ShardOutput::from_json(&text).with_context(malformed)?;
    let origin = serde_json::from_value(origin).with_context(malformed)?;
    Ok((result, origin, read_histograms(&folder.join(HISTOGRAMS_FILE))?))
}

fn read_histograms(path: &Path) -> anyhow::Result<Histograms> {
    let text = queuebench_os::text::read_file(path, RESULT_BYTES_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    Histograms::from_hlog(&text).with_context(|| format!("{} is malformed", path.display()))
}
