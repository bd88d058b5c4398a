//! A run: all trials of all subjects, into one folder.
//!
//! Servers are started once and serve all trials, unless one damages them. Every trial is a fresh process
//! ([`shard`](crate::shard)) over a fresh stream or topic. Trials of the subjects are interleaved, in an
//! order that rotates from round to round. The record is written after every trial, so a run that is killed
//! leaves what it measured.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;

use anyhow::Context as _;
use queuebench_queue::with_causes;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::histograms::Histograms;
use queuebench_reports::objective::Objective;
use queuebench_reports::record::{self, Run, Skipped, Subject, Warning};
use queuebench_reports::statistics::{stall_warnings, summarize};
use queuebench_testcontainers::{External, Via};
use tokio_util::sync::CancellationToken;

use crate::admission;
use crate::clock::{self, Nanos};
use crate::cluster::ClusterConfig;
use crate::consistency::Verdict;
use crate::plan::mix;
use crate::profile::Profile;
use crate::subject::{Deployment, SubjectConfig, SubjectRequest, configure_at};
use crate::ui::Ui;

mod calibrate;
mod capacity;
mod conditions;
pub mod environment;
mod failover;
mod gates;
mod growth;
mod guest;
mod meter;
mod nemesis;
mod nodes;
mod preparation;
mod process;
mod question;
pub(crate) mod remote;
mod renewal;
mod rounds;
mod sampler;
pub(crate) mod secrets;
mod servers;
mod services;
mod setup;
mod shard_coordinator;
mod shard_handle;
mod shards;
mod sweep;
mod timeline;
mod trial_process;
mod unable;
mod warm_up;

pub use capacity::CapacityTask;
use environment::CpuTicks;
pub use gates::Gates;
pub(crate) use question::Question;
use remote::Machines;
use servers::Servers;
use shards::Finished;
pub use shards::ShardFailure;
pub(crate) use shards::time_limit;
pub(crate) use sweep::{PointPlan, SweepPlan};
pub use timeline::TimelineError;

/// What is done with the subjects.
#[derive(Clone, Debug)]
pub enum Task {
    /// The profile's trials, round by round.
    Rounds,
    /// A search for the highest rate that holds an objective.
    Capacity(CapacityTask),
}

/// What to run.
#[derive(Clone, Debug)]
pub struct RunSpec {
    /// What is done with the subjects.
    pub task: Task,
    /// The gates that the finished run must pass.
    pub gates: Gates,
    /// `queues`, or what else was compared.
    pub compared: String,
    /// In the order of the command.
    pub subjects: Vec<SubjectRequest>,
    /// The load.
    pub profile: Profile,
    /// The seed of payloads, keys, arrivals and trial order.
    pub seed: u64,
    /// How servers may be started.
    pub via: Via,
    /// Servers that run already, beside those that the environment names.
    pub servers: Vec<(queuebench_testcontainers::Server, External)>,
    /// Subjects that must not be skipped, and servers that no subject may be skipped for.
    pub require: Vec<String>,
    /// Where run folders go.
    pub out: PathBuf,
    /// The command line that repeats it.
    pub command: String,
}

/// How a run ended.
#[derive(Debug)]
pub struct RunReport {
    /// The record.
    pub run: Run,
    /// The run's folder.
    pub folder: PathBuf,
    /// Ended by a stop signal.
    pub interrupted: bool,
    /// Trials that gave no result, each in a sentence.
    pub failures: Vec<String>,
    /// Subjects that could not be started and are required, or need a server that is.
    pub missing: Vec<Skipped>,
}

impl RunReport {
    /// Whether a capacity search found a rate for every subject; true if the run was no search.
    pub fn objective_held(&self) -> bool {
        let mut searched = self.run.capacity.iter().flat_map(|search| &search.subjects);
        searched.all(|subject| subject.highest_per_s.is_some())
    }
}

/// Runs all trials and draws the report.
///
/// # Errors
/// When the folder cannot be written. A subject that cannot be started is skipped and listed; a trial that
/// fails is listed; neither is an error here.
pub async fn run(spec: RunSpec, ui: &Ui, stop: &CancellationToken) -> anyhow::Result<RunReport> {
    Box::pin(run_on(spec, Question::default(), None, ui, stop)).await
}

/// As [`run`], with the shards on `machines` if there are any.
pub(crate) async fn run_on(
    spec: RunSpec,
    question: Question,
    machines: Option<Rc<Machines>>,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<RunReport> {
    let short_id = short_id(spec.seed);
    let id = RunFolder::id_of(jiff::Timestamp::now(), &spec.profile.name, &short_id);
    let profile = secrets::shown(&spec.profile)?;
    let environment = match &machines {
        Some(machines) => machines.environment().await?,
        None => environment::gather(&spec.out).await,
    };
    spec.gates.check_fit(&profile, &environment)?;
    let folder = RunFolder::create(&spec.out, &id)?;
    ui.log_to(folder.log_file()?);
    let mut work = ActiveRun::new(spec, folder, short_id, environment, ui, stop)?;
    work.machines = machines;
    let result = Box::pin(work.answer(question)).await;
    // Stop every server that was started, also after an error.
    work.servers.stop().await;
    result?;
    ui.stop_logging();
    work.finish()
}

/// The record of a run that has measured nothing yet.
pub(crate) fn empty_record(id: String) -> Run {
    Run {
        format: record::FORMAT.to_owned(),
        id,
        started_at: String::new(),
        finished_at: None,
        partial: true,
        compared: String::new(),
        command: String::new(),
        seed: 0,
        profile: serde_json::Value::Null,
        environment: record::Environment::default(),
        subjects: Vec::new(),
        comparisons: Vec::new(),
        skipped: Vec::new(),
        warnings: Vec::new(),
        capacity: None,
        gates: Vec::new(),
        calibration: None,
        verdicts: record::Verdicts::default(),
    }
}

/// A run under way.
struct ActiveRun {
    spec: RunSpec,
    servers: Servers,
    /// With these, the run starts no server and reaches none.
    machines: Option<Rc<Machines>>,
    ui: Ui,
    stop: CancellationToken,
    record: Run,
    histograms: Histograms,
    /// The histograms of the trials since the folder was last written.
    unsaved: Histograms,
    failures: Vec<String>,
    missing: Vec<Skipped>,
    visits: Vec<guest::Visit>,
    trials_begun: usize,
    /// In a sweep, the trials of all points.
    trials_planned: Option<usize>,
    objective: Option<Objective>,
    /// The share of the cores that other processes used, in each trial that shows it.
    shares_of_others: Vec<f64>,
    short_id: String,
    started_at: jiff::Timestamp,
    /// The start of the run on the trials' monotonic clock.
    started_ns: Nanos,
    /// When the budget began: after the servers were built.
    begun: Instant,
    folder: RunFolder,
}

impl ActiveRun {
    fn new(
        spec: RunSpec,
        folder: RunFolder,
        short_id: String,
        environment: record::Environment,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> anyhow::Result<Self> {
        let (started_at, started_ns) = (jiff::Timestamp::now(), clock::now());
        Ok(Self {
            servers: Servers::new(&spec, &short_id, folder.path(), ui, stop),
            machines: None,
            ui: ui.clone(),
            stop: stop.clone(),
            record: Run {
                started_at: started_at.to_string(),
                compared: spec.compared.clone(),
                command: spec.command.clone(),
                seed: spec.seed,
                profile: secrets::shown(&spec.profile)?,
                environment,
                ..empty_record(folder.id().to_owned())
            },
            histograms: Histograms::default(),
            unsaved: Histograms::default(),
            failures: Vec::new(),
            missing: Vec::new(),
            visits: Vec::new(),
            trials_begun: 0,
            trials_planned: None,
            objective: None,
            shares_of_others: Vec::new(),
            short_id,
            started_at,
            started_ns,
            begun: Instant::now(),
            folder,
            spec,
        })
    }

    async fn trials(&mut self) -> anyhow::Result<()> {
        // Save now, so that a killed run leaves a record that renders.
        self.save()?;
        self.servers.sweep().await;
        self.skip_unable();
        let wanted = self.spec.subjects.clone();
        self.servers.choose_store_via(&wanted).await;
        let is_one_at_a_time = matches!(self.spec.task, Task::Rounds)
            && self.spec.profile.trials == 1
            && self.spec.profile.breaks_disks();
        // The machine is idle now. But servers are busy for a second or two after their start, so without a warm-up
        // the calibration comes between their start and their first trial.
        let calibrates_first = is_one_at_a_time || !self.spec.profile.warm_up_limit().is_zero();
        if calibrates_first {
            self.calibrate().await;
        }
        if self.machines.is_none() {
            self.prepare(if is_one_at_a_time { &[] } else { &wanted }).await;
        }
        self.begun = Instant::now();
        let mut ticks = CpuTicks::now();
        if is_one_at_a_time {
            self.one_at_a_time(&wanted).await?;
        } else {
            let requests = self.start_subjects(&wanted).await?;
            self.save()?;
            if !self.missing.is_empty() || requests.is_empty() || self.stop.is_cancelled() {
                return Ok(());
            }
            if !calibrates_first {
                self.calibrate().await;
            }
            // Restart the count: minutes of building servers would dilute the stolen share.
            ticks = CpuTicks::now().filter(|_| self.machines.is_none());
            for (at, request) in requests.iter().enumerate() {
                self.warm_up(at, request).await;
            }
            // A first run begins right after its build, which keeps the machine busy for some seconds more.
            if calibrates_first && self.record.calibration.is_some_and(calibrate::is_disturbed) {
                self.calibrate().await;
            }
            match self.spec.task.clone() {
                Task::Rounds => self.rounds(&requests).await?,
                Task::Capacity(task) => self.search(&task, &requests).await?,
            }
        }
        self.record.environment.cpu_stolen_share = ticks.and_then(CpuTicks::stolen_since);
        Ok(())
    }

    async fn calibrate(&mut self) {
        match calibrate::calibrate(
            self.folder.path(),
            self.spec.seed,
            self.machines.as_deref(),
            &self.ui,
            &self.stop,
        )
        .await
        {
            Ok(latest) => {
                self.record.calibration = calibrate::least_disturbed(self.record.calibration, latest)
            }
            Err(failure) => self.failures.push(format!("calibration: {}", with_causes(&*failure))),
        }
    }

    /// Starts the servers of these subjects; records those that cannot be started as skipped.
    async fn start_subjects(&mut self, wanted: &[SubjectRequest]) -> anyhow::Result<Vec<SubjectRequest>> {
        let mut ready = Vec::new();
        for request in wanted.iter().cloned() {
            let started = match &self.machines {
                Some(machines) => machines.probe(&request, &self.spec).await?.map(Some),
                None => self.servers.start_for(&request).await.map(|()| None),
            };
            let probed = match started {
                Ok(probed) => probed,
                Err(reason) => {
                    self.ui.say(&format!("skipping {}: {reason}", request.name));
                    let is_required = |name: &str| self.spec.require.iter().any(|required| required == name);
                    let is_missed =
                        is_required(&request.name) || self.servers.absent(&request).any(is_required);
                    let skipped = Skipped { subject: request.name, reason };
                    self.missing.extend(is_missed.then(|| skipped.clone()));
                    self.record.skipped.push(skipped);
                    continue;
                }
            };
            // Wrong settings are found before the first trial.
            let config = configure_at(
                &request,
                &self.spec.profile,
                &self.servers.endpoints(&request),
                admission::PROBE,
            )?;
            let admission = match &probed {
                Some(probed) => probed.admission.clone(),
                None => self.admit(&request, &config).await,
            };
            if !self.take_admission(&request, &admission) {
                continue;
            }
            let mut subject = Subject {
                name: request.name.clone(),
                backend: request.backend.name().to_owned(),
                version: self.servers.version(&request),
                provisioner: self.servers.provisioner(&request),
                // The requested class, until a trial reports the client's promise.
                durability: match request.backend.is_embedded() {
                    true => record::Durability::Volatile,
                    false => crate::shard::recorded_durability(Deployment::of(&request).durability),
                },
                settings: visible_settings(&config),
                trials: Vec::new(),
                summary: indexmap::IndexMap::default(),
            };
            if let Some(probed) = probed {
                probed.describe(&mut subject);
            }
            admission.describe(&mut subject);
            if let Some(objective) = &self.objective {
                objective.describe(&mut subject);
            }
            self.record.subjects.push(subject);
            self.record_setup(&request, &config);
            self.warn_of_conditions(&request);
            ready.push(request);
        }
        Ok(ready)
    }

    /// Adds a warning to the record, about one subject or about the whole run.
    fn warn(&mut self, code: &str, subject: Option<&str>, text: String) {
        self.record.warnings.push(Warning {
            code: code.to_owned(),
            subject: subject.map(str::to_owned),
            text,
        });
    }

    /// Records a trial's consistency verdict; the run gets the worst of all trials.
    fn take_consistency(&mut self, subject: &str, store: &crate::store::StoreResult) {
        let known = self.record.verdicts.consistency.as_deref().and_then(Verdict::of_word);
        let worst = known.map_or(store.consistency, |known| known.max(store.consistency));
        self.record.verdicts.consistency = Some(worst.word().to_owned());
        if store.consistency != Verdict::Linearizable {
            let findings = store.findings.join("; ");
            let text = format!("of {} operations on {} keys: {findings}", store.operations, store.keys);
            self.warn(&format!("consistency-{}", store.consistency.word()), Some(subject), text);
        }
    }

    fn take(&mut self, at: usize, finished: Finished) {
        if let Some(store) = &finished.result.store {
            let subject = self.record.subjects[at].name.clone();
            self.take_consistency(&subject, store);
        }
        let subject = &mut self.record.subjects[at];
        let Finished { result, histograms, usage, warnings, faults, deaths } = finished;
        let begun = result.record.started_ns;
        let mut trial = result.record.trial;
        trial.faults = faults;
        trial.deaths = deaths;
        usage.fill(&mut trial, begun);
        subject.durability = result.durability;
        if subject.version.is_empty() {
            subject.version = result.server_settings.get("version").cloned().unwrap_or_default();
        }
        for (key, value) in result.server_settings {
            subject.settings.insert(format!("server.{key}"), value.into());
        }
        for text in warnings {
            let warning = Warning { code: "subject".to_owned(), subject: Some(subject.name.clone()), text };
            // Several trials may give the same warning.
            if !self.record.warnings.contains(&warning) {
                self.record.warnings.push(warning);
            }
        }
        subject.trials.push(trial);
        let policy =
            admission::explain_loss(subject).filter(|warning| !self.record.warnings.contains(warning));
        self.record.warnings.extend(policy);
        let begun_s = clock::seconds(begun.saturating_sub(self.started_ns));
        for known in [&mut self.histograms, &mut self.unsaved] {
            known.merge_at(begun_s, &histograms).expect("all of a run's histograms have the same range");
        }
    }

    /// Writes the record so far, marked partial, so that a killed run still renders. The reader computes its
    /// statistics: computing them here would take longer after every trial.
    fn save(&mut self) -> anyhow::Result<()> {
        self.folder.write_record(&self.record)?;
        self.folder.append_histograms(&std::mem::take(&mut self.unsaved), self.started_at)?;
        Ok(())
    }

    fn judge(&mut self) {
        self.record.warnings.extend(self.record.subjects.iter().flat_map(remote::clock_warnings));
        summarize(&mut self.record);
        self.warn_of_other_processes();
        self.record.warnings.extend(stall_warnings(&self.record, &self.histograms));
        // If a required subject is missing, no load ran and there is nothing to judge.
        if self.missing.is_empty() {
            if let Err(error) = self.spec.gates.judge(&mut self.record) {
                self.failures.push(error.to_string());
            }
            if self.spec.profile.judge_growth {
                growth::judge(&mut self.record);
            }
        }
    }

    fn finish(mut self) -> anyhow::Result<RunReport> {
        let interrupted = self.stop.is_cancelled();
        self.record.finished_at = Some(jiff::Timestamp::now().to_string());
        self.record.partial = interrupted || !self.failures.is_empty();
        for failure in self.failures.clone() {
            self.warn("trial-failed", None, failure);
        }
        // The points of a sweep have been judged, and gave it their verdicts.
        if !queuebench_reports::sweep::is_sweep(&self.folder) {
            self.judge();
        }
        self.folder.write_record(&self.record)?;
        self.folder.write_histograms(&self.histograms, self.started_at)?;
        let _ = std::fs::remove_dir_all(self.folder.path().join("shards"));
        // Rename the folder first: under its partial name, the report would show the run as interrupted.
        let folder = self.folder.finish()?;
        queuebench_reports::render::write_all(&folder).context("drawing the report")?;
        Ok(RunReport {
            run: self.record,
            folder: folder.path().to_owned(),
            interrupted,
            failures: self.failures,
            missing: self.missing,
        })
    }
}

/// A subject's configuration as the record shows it: without secrets and the names that differ from trial to trial.
pub(crate) fn visible_settings(config: &serde_json::Value) -> record::Settings {
    let mut config = config.clone();
    secrets::hide(&mut config);
    if let Some(store) = config.get("store").and_then(|v| v.as_object()) {
        let shown = store.iter().filter(|(key, _)| !["prefix", "endpoints"].contains(&key.as_str()));
        return shown.map(|(key, value)| (key.clone(), value.clone())).collect();
    }
    if let Some(cluster) = config.get("cluster").and_then(|v| v.as_object()) {
        let shown = cluster.iter().filter(|(key, _)| !ClusterConfig::PLACES.contains(&key.as_str()));
        return shown.map(|(key, value)| (key.clone(), value.clone())).collect();
    }
    let typed = serde_json::from_value::<SubjectConfig>(config.clone());
    let value = typed.ok().and_then(|c| serde_json::to_value(c).ok());
    let value = value.or_else(|| crate::subject::custom::of_config(&config).map(|_| config));
    let settings =
        value.as_ref().and_then(|v| v.as_object()).and_then(|v| v.values().next()?.as_object().cloned());
    settings
        .unwrap_or_default()
        .into_iter()
        .filter(|(key, value)| {
            !value.is_null() && !["stream", "subject", "topic", "table", "exchange"].contains(&key.as_str())
        })
        .collect()
}

/// The part of a run's id that goes into the names of its queues.
fn short_id(seed: u64) -> String {
    format!("{:06x}", (uuid_seed() ^ seed) & 0xff_ffff)
}

/// A seed that differs between runs started in the same second on one machine.
pub(crate) fn uuid_seed() -> u64 {
    mix(clock::now(), u64::from(std::process::id()))
}
