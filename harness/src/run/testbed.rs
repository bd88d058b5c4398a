//! The testbed: the servers or machines on which all benchmarks of an experiment are tried. It keeps no results.
//!
//! A *subject* is a system under test, and a *benchmark* is a subject with a complete load. A *deployment* is how a
//! subject's servers are set up, such as their version, replicas and settings.

use std::collections::BTreeSet;
use std::rc::Rc;

use queuebench_harness::profile::{FaultKind, Profile};
use queuebench_harness::subject::service::WrongRequests;
use queuebench_harness::subject::{Deployment, SubjectRequest, configure_at};
use queuebench_model::{DeliveryVerdict, Doubt, Durability, Subject};
use queuebench_queue::with_causes;
use queuebench_reports::run::Warning;
use queuebench_testcontainers::{Provisioner, Running};
use tokio_util::sync::CancellationToken;

use super::experiment::placement::Whereabouts;
use super::experiment::record::visible_settings;
use super::trial::remote::Machines;
use super::trial::shards::Finished;
use crate::admission;
use crate::run::experiment::Isolation;
use crate::ui::{TrialBar, Ui};

pub(crate) mod agent;
pub(crate) mod benchmark;
pub(crate) mod command_folder;
pub(crate) mod conditions;
pub(crate) mod deployment;
mod external;
pub(crate) mod pod;
pub(crate) mod preparation;
mod reserve;
pub(crate) mod servers;
mod setup;
mod shipped;
pub(crate) mod trial_process;
pub(crate) mod warm_up;

use queuebench_harness::user_code::UserCode;

use super::trial::limits::Limit;
use benchmark::{Benchmark, TrialResult};
use external::{FullServers, UsageLock};
use servers::Servers;
use trial_process::TrialParams;
use warm_up::WarmUp;

pub(crate) struct Testbed {
    pub(crate) servers: Servers,
    /// The other machines that generate the load. If there are any, this process starts no server and connects to none.
    pub(crate) machines: Option<Rc<Machines>>,
    /// Present if a queuebench on another machine has sent this machine its whole command to run.
    pub(crate) whereabouts: Option<Whereabouts>,
    /// Whether the run has one subject, and no sweep.
    pub(crate) has_one_benchmark: bool,
    pub(crate) isolation: Isolation,
    pub(crate) user_code: UserCode,
    pub(crate) ui: Ui,
    pub(crate) stop: CancellationToken,
    pub(crate) seed: u64,
    /// The subjects whose servers were started, each once for each of its deployments.
    pub(crate) started: Vec<SubjectRequest>,
    /// The started subjects that have had their warm-up.
    warm: Vec<SubjectRequest>,
    /// How often servers were started afresh and warmed up for a trial.
    fresh_starts: u32,
    broken_passes: Vec<BrokenPass>,
    usage_locks: Vec<UsageLock>,
    full_servers: FullServers,
    /// The user's word for the free bytes of each external server.
    pub(crate) stated_room: Option<u64>,
    sent_bytes: external::SentBytes,
    /// Whether the latest trial failed because it ran out of open files.
    pub(crate) is_at_fixed_limit: bool,
    /// Present if the latest trial failed because a service refused all its requests as wrong.
    pub(crate) wrong_requests: Option<WrongRequests>,
}

/// A pass in which a subject broke its guarantee, of a warm-up that the testbed began by itself: while other servers
/// were being built, or on fresh servers.
struct BrokenPass {
    point: usize,
    subject: String,
    finished: Finished,
}

/// Why a benchmark gets no load.
pub(crate) enum Skip {
    /// The subject cannot do what the load asks.
    Unable(String),
    /// These of its servers did not start.
    Absent { servers: Vec<&'static str>, reason: String },
    /// The load could harm a server of somebody else.
    Refused(String),
}

/// Whether both are the same subject on the same servers. A sweep can give a subject other servers at each point.
fn is_same_deployment(a: &SubjectRequest, b: &SubjectRequest) -> bool {
    a.name == b.name && a.deployments() == b.deployments()
}

/// Whether a server that runs as a process of this machine has ended.
fn has_ended(server: &Running) -> bool {
    server.provisioner() == Provisioner::Native && server.pids().is_empty()
}

impl Testbed {
    pub(crate) fn new(
        servers: Servers,
        machines: Option<Rc<Machines>>,
        isolation: Isolation,
        user_code: UserCode,
        seed: u64,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> Self {
        Self {
            servers,
            machines,
            whereabouts: None,
            has_one_benchmark: false,
            isolation,
            user_code,
            ui: ui.clone(),
            stop: stop.clone(),
            seed,
            started: Vec::new(),
            warm: Vec::new(),
            fresh_starts: 0,
            broken_passes: Vec::new(),
            usage_locks: Vec::new(),
            full_servers: FullServers::default(),
            stated_room: None,
            sent_bytes: external::SentBytes::default(),
            is_at_fixed_limit: false,
            wrong_requests: None,
        }
    }

    /// Returns the subject's name as it appears in the names of its trials' files. That form drops special characters,
    /// so two subjects can clash: the second then gets `~2`, and so on.
    fn file_stem(&self, request: &SubjectRequest) -> String {
        let plain = request.plain_name();
        let earlier_namesakes: BTreeSet<&str> = self
            .started
            .iter()
            .take_while(|other| other.name != request.name)
            .filter(|other| other.plain_name() == plain)
            .map(|other| other.name.as_str())
            .collect();
        if earlier_namesakes.is_empty() { plain } else { format!("{plain}~{}", earlier_namesakes.len() + 1) }
    }

    /// Starts the servers of a benchmark, and checks that they may get its load. Returns the subject's record without
    /// trials, or why it is skipped, and in both cases the warnings about it. An error ends the whole run.
    pub(crate) async fn admit(
        &mut self,
        benchmark: &Benchmark,
    ) -> anyhow::Result<(Result<Subject, Skip>, Vec<Warning>)> {
        let Benchmark { request, profile, .. } = benchmark;
        // With load machines, one of them connects to the servers and examines them, and `probed` is its report.
        // Otherwise the servers are started here, and `probed` is `None`.
        let started = match &self.machines {
            Some(machines) => machines.probe(request, profile, self.stated_room).await?.map(Some),
            None => self.servers.start_for(request).await.map(|()| None),
        };
        let probed = match started {
            Ok(probed) => probed,
            Err(reason) => return Ok((Err(self.skip_after_failed_start(request, reason)), Vec::new())),
        };
        if !self.started.iter().any(|known| is_same_deployment(known, request)) {
            self.started.push(request.clone());
        }
        // Fetch the releases that the profile's upgrades need, so that no trial waits for a download.
        if let Err(skip) = self.servers.obtain_upgrades(benchmark).await {
            return Ok((Err(skip), Vec::new()));
        }
        // Ask the servers whether the user's settings are in effect.
        let deployment = match deployment::read_back(&self.servers, request, &self.ui).await {
            Ok(deployment) => deployment,
            Err(reason) => return Ok((Err(Skip::Refused(reason)), Vec::new())),
        };

        // Build the client's settings once now, so that wrong ones are found before the first trial.
        let config = configure_at(request, profile, &self.servers.endpoints(request), admission::PROBE)?.json;
        // The admission says whether the servers can take this load without harm, and has the warnings about them.
        let (admission, usage_lock) = match &probed {
            Some(probed) => (probed.admission.clone(), None),
            None => external::examine(self, benchmark, &config).await,
        };
        self.usage_locks.extend(usage_lock);
        // The user named a destination that the server lacks. That ends the run, unless another subject or another
        // point of a sweep leaves something to report.
        if admission.is_misnamed
            && self.has_one_benchmark
            && let Some(reason) = admission.refusal
        {
            return Err(admission::Misnamed(reason).into());
        }
        let mut warnings = admission.warnings.clone();
        for warning in &warnings {
            self.ui.say(&warning.text);
        }
        if let Some(reason) = admission.refusal {
            return Ok((Err(Skip::Refused(reason)), warnings));
        }

        let mut subject = self.new_subject(request, &config);
        if let Some(probed) = probed {
            probed.describe(&mut subject);
        }
        admission.describe(&mut subject);
        setup::describe_members(&self.servers, benchmark, &mut subject);
        if self.servers.upgrade_stops_flushing(benchmark) {
            // After the upgrade the server does not flush, so the record must not claim that data survives a power
            // loss.
            subject.withdraw_flushing();
        }
        subject.deployment = deployment;
        subject.setup = setup::describe(&self.servers, benchmark, &config);
        warnings.extend(conditions::benchmark_warnings(&self.servers, benchmark));
        warnings.extend(self.servers.upgrade_warnings(benchmark));
        Ok((Ok(subject), warnings))
    }

    /// Classifies a failed start: as refused if a server ran and failed with the user's own settings, or else as
    /// absent.
    fn skip_after_failed_start(&self, request: &SubjectRequest, reason: String) -> Skip {
        if self.servers.refused_settings(request) {
            Skip::Refused(reason)
        } else {
            Skip::Absent { servers: self.servers.absent(request).collect(), reason }
        }
    }

    /// Begins the record of a subject whose servers run, and whose client has the settings `config`.
    fn new_subject(&self, request: &SubjectRequest, config: &serde_json::Value) -> Subject {
        // This is the durability that was asked for. The first trial replaces it with what the client guarantees.
        let durability = if request.backend.is_embedded() {
            Durability::Volatile
        } else {
            crate::shard::recorded_durability(Deployment::from_request(request).durability)
        };
        let provisioner = self.servers.provisioner(request);
        let mut subject = Subject::new(&request.name, request.backend.name(), provisioner, durability);
        subject.version = self.servers.version(request);
        subject.settings = visible_settings(config);
        subject.load_platform = self.whereabouts.as_ref().map(|here| here.platform.clone());
        subject
    }

    /// Warms up a benchmark. Returns `None` if no warm-up was completed, as when another benchmark of its subject has
    /// warmed up the same servers.
    pub(crate) async fn warm_up(&mut self, benchmark: &Benchmark) -> Option<WarmUp> {
        if self.warm.iter().any(|known| is_same_deployment(known, &benchmark.request)) {
            return None;
        }
        self.warm.push(benchmark.request.clone());
        warm_up::run_passes(self, benchmark, &self.started, "warm", &self.stop).await
    }

    /// Keeps the pass of `warm_up` that broke a guarantee, if there is one, until the engine asks for it.
    fn keep_broken_pass(&mut self, benchmark: &Benchmark, warm_up: Option<WarmUp>) {
        if let Some(WarmUp { broken: Some(finished), .. }) = warm_up {
            let subject = benchmark.request.name.clone();
            self.broken_passes.push(BrokenPass { point: benchmark.point, subject, finished: *finished });
        }
    }

    /// Hands over the kept passes in which the benchmark broke its guarantee.
    pub(crate) fn take_broken_passes(&mut self, benchmark: &Benchmark) -> Vec<Finished> {
        self.broken_passes
            .extract_if(.., |pass| pass.point == benchmark.point && pass.subject == benchmark.request.name)
            .map(|pass| pass.finished)
            .collect()
    }

    /// Runs one trial, after starting any server that is missing. Afterwards it stops the servers if the trial may have
    /// damaged them, so that the next trial gets fresh ones.
    pub(crate) async fn trial(
        &mut self,
        benchmark: &Benchmark,
        params: &TrialParams<'_>,
        bar: &TrialBar,
    ) -> TrialResult {
        let request = &benchmark.request;
        self.is_at_fixed_limit = false;
        self.wrong_requests = None;
        if let Err(reason) = self.ready_servers(benchmark, bar).await {
            return TrialResult::Failed(reason);
        }
        // Watch for limits that the servers or the machine reach, so that `explain` can name one as a failure's cause.
        let limits = self.servers.watch_limits(request).with_counters().await;
        let finished = Box::pin(trial_process::run_pass(self, benchmark, params, bar)).await;
        let finished = limits.explain(finished).await;
        let is_interrupted = self.stop.is_cancelled();
        // If the load was ended because the disk or the memory ran short, stopping the servers frees that space.
        let filled_machine = self.servers.reserves.take_reached().is_some();
        let keeps_servers = match &finished {
            Ok(first) => {
                let mut all = std::iter::once(first).chain(&first.beside);
                !filled_machine
                    && all.all(|finished| self.left_servers_sound(request, params.profile, finished))
            }
            Err(_) => false,
        };
        if !keeps_servers {
            self.servers.discard(request).await;
            self.warm.retain(|known| !is_same_deployment(known, request));
        }
        match finished {
            Ok(finished) if is_interrupted => TrialResult::Interrupted(Box::new(finished)),
            Ok(finished) => TrialResult::Whole(Box::new(finished)),
            Err(failure) => {
                self.is_at_fixed_limit = matches!(failure.downcast_ref(), Some(Limit::OpenFiles));
                self.wrong_requests = failure.downcast_ref().cloned();
                TrialResult::Failed(with_causes(&*failure))
            }
        }
    }

    /// Makes sure that the benchmark's servers run and that this machine has room for a trial. Servers that were
    /// discarded are started afresh and warmed up. An error is the reason why the trial cannot run.
    async fn ready_servers(&mut self, benchmark: &Benchmark, bar: &TrialBar) -> Result<(), String> {
        if self.machines.is_some() {
            return Ok(());
        }
        let lacks_server = self.servers.absent(&benchmark.request).next().is_some();
        if lacks_server {
            bar.remark("starting fresh servers, so that no earlier trial affects this one");
            self.servers.forget_failures();
        }
        // Call this even if all servers run: another subject may have restarted a shared server without the extensions
        // that this subject needs.
        self.servers.start_for(&benchmark.request).await?;
        if lacks_server {
            self.warm.push(benchmark.request.clone());
            // With a label of its own, this warm-up does not replace the evidence of an earlier one.
            self.fresh_starts += 1;
            let label = format!("warm{}", self.fresh_starts);
            let warm_up = warm_up::run_passes(self, benchmark, &[], &label, &self.stop).await;
            self.keep_broken_pass(benchmark, warm_up);
        }
        self.make_room(&benchmark.request, bar).await
    }

    /// If this machine's disk or memory is too full for another load, stops all servers to free their data, and starts
    /// those of `request` afresh. They get no warm-up, which might fill the space again. Fails if there is still no
    /// room.
    async fn make_room(&mut self, request: &SubjectRequest, bar: &TrialBar) -> Result<(), String> {
        let Some(shortage) = self.servers.reserves.take_reached().or_else(|| self.servers.shortage(request))
        else {
            return Ok(());
        };
        bar.warn(&format!("starting fresh servers without a warm-up, because {shortage}"));
        for started in &self.started {
            self.servers.discard(started).await;
        }
        self.servers.start_for(request).await?;
        match self.servers.shortage(request) {
            Some(shortage) => Err(format!("it got no load, because {shortage}")),
            None => Ok(()),
        }
    }

    /// Whether the `finished` trial left its servers undamaged, so that the next trial may use them.
    fn left_servers_sound(&self, request: &SubjectRequest, profile: &Profile, finished: &Finished) -> bool {
        // Damage to files can stay hidden until a later trial.
        let damages_files = profile.faults.iter().any(|fault| {
            fault.cuts_power() || fault.is(FaultKind::FullDisk) || fault.is(FaultKind::FailingDisk)
        });
        let trial = finished.trial();
        let went_well = trial.delivery.acknowledged > 0
            && trial.delivery.verdict != DeliveryVerdict::Violated
            && !matches!(trial.doubt, Some(Doubt::Unreadable(_)))
            && !trial.lost_server_or_queue();
        // `breakable` gives the servers that this run started itself.
        let lost_member = self.servers.breakable(request).iter().flat_map(|set| set.members()).any(has_ended);
        // A trial with an upgrade must begin on the old release, with data that no newer release has touched.
        let was_upgraded = !trial.upgrades.is_empty();
        went_well && !damages_files && !lost_member && !was_upgraded
    }

    /// Returns why a load was stopped at a limit of one of the subject's external servers, if one was.
    pub(crate) fn stopped_at_limit(&self, request: &SubjectRequest) -> Option<String> {
        self.full_servers.stop_of(request).map(|stop| stop.0)
    }

    /// Stops all servers.
    pub(crate) async fn clear(&mut self) {
        self.servers.stop().await;
        self.started.clear();
        self.warm.clear();
    }
}
