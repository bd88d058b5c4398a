//! The servers of a run: each started once, for all subjects that need it.
//!
//! A *subject* is a system under test. It has one *part* for each server or cluster that it needs, and a *composite*
//! subject writes to several child queues. An *external* server is one that the user gave by address, and that the run
//! only connects to. `Via` says whether a server runs in a container or as a child process (`Native`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, Deployment, Endpoints, Part, SubjectRequest};
use queuebench_model::Provisioner;
use queuebench_reports::run::Run;
use queuebench_testcontainers as containers;
use tokio_util::sync::CancellationToken;

use super::reserve::Reserves;
use crate::run::trial::nemesis::ServerSet;
use crate::run::trial::sampler::Device;
use crate::ui::{self, Ui};

mod data;
mod facts;
pub(crate) mod log_names;
mod options;
mod releases;
mod upgrades;

/// All servers of a run.
pub(crate) struct Servers {
    ui: Ui,
    stop: CancellationToken,
    via: containers::Via,
    /// The servers that were given by address.
    given: Vec<(containers::Server, String)>,
    /// How all compared stores are started; decided before the first one starts.
    store_via: Option<containers::Via>,
    /// Whether faults break links between members.
    cuttable: bool,
    breakable_disks: bool,
    run_label: String,
    logs: PathBuf,
    /// The most that any subject needs under any load of the run.
    needs: containers::Needs,
    pub(super) reserves: Reserves,
    facts: facts::Facts,
    /// The disk under the servers' data, with its last idle rate.
    device: parking_lot::Mutex<Option<Device>>,
    releases: releases::Releases,
    /// The subjects for which the release of an upgrade cannot be had.
    without_upgrade: Vec<String>,
    pub(crate) log_names: log_names::LogNames,
    running: Vec<Entry>,
    /// Every kind of server started so far. The first server of a kind gets its plain name, also for its log.
    named: Vec<containers::Server>,
}

/// One server, or why it could not be started.
pub(crate) struct Entry {
    backend: containers::Server,
    deployment: Deployment,
    server: Result<Started, Failure>,
    /// The subjects that have used it, if the run started it.
    users: BTreeSet<String>,
}

/// Why a server could not be started.
#[derive(Clone)]
struct Failure {
    reason: String,
    log: Option<PathBuf>,
    /// Whether the server was there and began to run.
    has_run: bool,
    /// Whether this machine lacks a tool to start it. The run began by saying which.
    lacks_tool: bool,
}

impl From<containers::StartError> for Failure {
    fn from(error: containers::StartError) -> Self {
        use containers::StartError::{Build, Exited, MissingToolchain, NoWay, NotReady, Unsuitable};
        let log = match &error {
            Build { tail, .. } | Exited { tail, .. } | NotReady { tail, .. } => tail.path.clone(),
            _ => None,
        };
        let has_run = matches!(error, Exited { .. } | NotReady { .. } | Unsuitable { .. });
        let lacks_tool = matches!(error, MissingToolchain { .. } | NoWay { .. });
        Self { reason: error.to_string(), log: log.filter(|log| log.exists()), has_run, lacks_tool }
    }
}

impl Failure {
    /// Creates a failure that did not come from the server itself, and so has no log.
    fn with_reason(reason: String) -> Self {
        Self { reason, log: None, has_run: false, lacks_tool: false }
    }
}

/// What was started for a subject.
enum Started {
    One(Box<containers::Running>),
    Cluster(Box<containers::Cluster>),
}

impl Entry {
    fn new(backend: containers::Server, deployment: Deployment, server: Result<Started, Failure>) -> Self {
        Self { backend, deployment, server, users: BTreeSet::new() }
    }

    fn serves(&self, part: &Part) -> bool {
        self.backend == part.server && self.deployment == part.deployment
    }
}

impl Started {
    fn set(&self) -> ServerSet<'_> {
        match self {
            Self::One(server) => ServerSet::One(server),
            Self::Cluster(cluster) => ServerSet::Cluster(cluster),
        }
    }
}

/// How long a server at a given address may take to answer.
pub(crate) const EXTERNAL_LIMIT: Duration = Duration::from_secs(10);
/// How long a server may take to stop at the end.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Where servers come from, and what they are set up for.
pub(crate) struct Provisioning<'a> {
    pub(crate) via: containers::Via,
    /// Servers that run already, each with its address as it was written.
    pub(crate) given: &'a [(containers::Server, String)],
    /// Its faults decide whether links and disks must be breakable.
    pub(crate) profile: &'a Profile,
    /// The folder that takes the logs. Its disk keeps a reserve.
    pub(crate) out: &'a Path,
}

impl Servers {
    pub(crate) fn new(
        provisioning: &Provisioning<'_>,
        run_label: &str,
        folder: &Path,
        ui: &Ui,
        stop: &CancellationToken,
    ) -> Self {
        Self {
            ui: ui.clone(),
            stop: stop.clone(),
            via: provisioning.via,
            given: provisioning.given.to_vec(),
            store_via: if provisioning.profile.degrades_links() {
                Some(containers::Via::Native)
            } else {
                None
            },
            breakable_disks: provisioning.profile.breaks_disks(),
            cuttable: provisioning.profile.cuts(),
            run_label: run_label.to_owned(),
            logs: folder.join("logs"),
            needs: containers::Needs::default(),
            reserves: Reserves::new(provisioning.out),
            facts: facts::Facts::default(),
            device: parking_lot::Mutex::default(),
            releases: releases::Releases::default(),
            without_upgrade: Vec::new(),
            log_names: log_names::LogNames::default(),
            running: Vec::new(),
            named: Vec::new(),
        }
    }

    /// Makes the servers that start from now on large enough for this load, too.
    pub(crate) fn size_for(&mut self, profile: &Profile, subjects: &[SubjectRequest]) {
        for subject in subjects {
            subject.raise_needs(profile, &mut self.needs);
        }
    }

    /// Chooses the folder of the servers' data; `None` is the default.
    pub(crate) fn keep_data_in(&mut self, folder: Option<PathBuf>) {
        self.reserves.keep_data_in(folder.as_deref());
        self.needs.data_root = folder;
    }

    pub(crate) fn needs(&self) -> containers::Needs {
        self.needs.clone()
    }

    /// Adds to a record where the servers kept their data, which did not start as asked, and which subjects shared a
    /// server. Call it before the statistics are computed.
    pub(crate) fn annotate(&self, run: &mut Run) {
        self.facts.annotate(run, &self.logs.with_file_name("log.txt"));
        facts::mark_shared_servers(run, &Vec::from_iter(self.running.iter().map(|entry| &entry.users)));
    }

    /// Removes the leftovers of killed runs, so that they do not disturb this one.
    pub(crate) async fn sweep(&self) {
        let cache = containers::StartOptions::default().cache_dir;
        for what in containers::sweep(&cache).await {
            self.ui.say(&format!("left behind by a killed run: {what}"));
        }
    }

    /// Returns one future for each kind of server that `requests` need, which builds or pulls it if it is missing.
    /// Returns none if there is only one kind: nothing could run side by side, and starting the server builds it too.
    pub(crate) fn builds(
        &self,
        requests: &[SubjectRequest],
    ) -> Vec<impl Future<Output = Result<containers::Server, Box<Entry>>> + use<>> {
        let mut wanted: Vec<(containers::Server, Deployment)> = Vec::new();
        for Part { server, deployment, .. } in requests.iter().flat_map(SubjectRequest::parts) {
            // `obtain_releases` has already fetched the servers for which a version or a fork is named.
            if !deployment.setup.names_release() && wanted.iter().all(|(known, _)| *known != server) {
                wanted.push((server, deployment));
            }
        }
        if wanted.len() < 2 {
            return Vec::new();
        }
        let mut builds = Vec::new();
        for (backend, deployment) in wanted {
            let mut options = self.options_for(backend, &deployment, "");
            options.progress = self.progress();
            builds.push(async move {
                match containers::prepare(backend, options).await {
                    Ok(_) => Ok(backend),
                    Err(error) => Err(Box::new(Entry::new(backend, deployment, Err(error.into())))),
                }
            });
        }
        builds
    }

    /// Records the builds that failed, so that they are not tried again.
    pub(crate) fn record_failures(&mut self, failures: impl Iterator<Item = Box<Entry>>) {
        self.running.extend(failures.map(|entry| *entry));
    }

    /// Lets the servers that did not start be tried again.
    pub(crate) fn forget_failures(&mut self) {
        self.running.retain(|entry| entry.server.is_ok());
    }

    /// Starts the servers that `request` needs and that are not running yet.
    ///
    /// # Errors
    /// Why a server cannot be started, in a sentence.
    pub(crate) async fn start_for(&mut self, request: &SubjectRequest) -> Result<(), String> {
        if self.keeps_data(request) {
            self.facts.note_data_folder(&request.name, self.data_folder()).await;
        }
        if let Err(Failure { reason, log, lacks_tool, .. }) = self.start_missing(request).await {
            if lacks_tool {
                self.facts.without_tool.insert(request.name.clone());
            }
            self.facts.failed.insert(request.name.clone(), log);
            // The run's folder is renamed at the end, so the log paths in the reason must have its final name.
            let final_logs = facts::final_path(&self.logs);
            return Err(reason.replace(&*self.logs.to_string_lossy(), &final_logs.to_string_lossy()));
        }
        let parts = self.parts_that_we_started(request);
        for entry in &mut self.running {
            if parts.iter().any(|part| entry.serves(part)) {
                entry.users.insert(request.name.clone());
            }
        }
        // Note it for a warning if a container failed and the server runs as a child process instead.
        let container_failure = self.members_for(request).find_map(containers::Running::container_failure);
        if let Some(failure) = container_failure.map(str::to_owned) {
            self.facts.replaced.insert(request.name.clone(), failure);
        }
        Ok(())
    }

    /// Starts each of the subject's servers that has not been tried yet, and makes sure that they can serve it. A server
    /// that has failed before fails again without a new attempt.
    async fn start_missing(&mut self, request: &SubjectRequest) -> Result<(), Failure> {
        let parts = request.parts();
        for part in &parts {
            if self.find(part).is_none() {
                let server = Box::pin(self.start(part, request)).await;
                self.running.push(Entry::new(part.server, part.deployment.clone(), server));
                self.named.push(part.server);
            }
            if let Some(Err(failure)) = self.find(part) {
                return Err(failure.clone());
            }
        }
        self.check_age(request).map_err(Failure::with_reason)?;
        for part in &parts {
            self.install_extensions(part).await.map_err(Failure::with_reason)?;
        }
        Ok(())
    }

    /// Installs on the subject's primary the extensions that the subject needs.
    async fn install_extensions(&self, part: &Part) -> Result<(), String> {
        let Some(primary) = self.first_of(part) else { return Ok(()) };
        let options = containers::StartOptions { progress: self.progress(), ..Default::default() };
        let extensions = part.request.server_extensions();
        let installing = containers::Extension::install_all(&extensions, primary, &options);
        let installed = self.stop.run_until_cancelled(installing).await;
        installed.ok_or("interrupted")?.map_err(|error| error.to_string())
    }

    /// Starts or reaches the servers of one part of a subject, and shows the user how that went.
    async fn start(&self, part: &Part, request: &SubjectRequest) -> Result<Started, Failure> {
        let backend = part.server;
        let deployment = &part.deployment;
        let mut subject = request.plain_name();
        // The server of a composite's child gets the child's name too, unless that is only the name of the server's
        // kind.
        if part.child().is_some_and(|child| child != backend.name()) {
            subject = format!("{subject}.{}", part.request.plain_name());
        }
        let mut options = self.options_for(backend, deployment, &subject);
        let verb = if options.external.is_some() { "connecting to" } else { "starting" };
        let step = self.ui.step(&format!("{verb} {}", deployment.setup.fork.unwrap_or(backend.name())));
        options.progress = step.progress();
        // Make the name unique, so that no server overwrites the log of another.
        options.name = options.name.map(|usual| self.log_names.take(usual, backend, request));
        let nodes = if options.external.is_some() { 1 } else { deployment.replicas.into() };
        options.needs = part.request.with_client_settings(self.needs());
        options.needs.setup = deployment.setup.clone();
        let starting = async {
            if nodes == 1 && !backend.has_members() {
                let server = containers::start(backend, options).await?;
                Ok(Started::One(Box::new(server)))
            } else {
                let cluster = containers::start_cluster(backend, nodes, &options).await?;
                Ok(Started::Cluster(Box::new(cluster)))
            }
        };
        let started: Result<Started, Failure> = tokio::select! {
            started = starting => started,
            () = self.stop.cancelled() => Err(Failure::with_reason("interrupted".to_owned())),
        };
        match &started {
            Ok(started) => {
                let members = started.set().members();
                let first = members.first().map(ui::server_line).unwrap_or_default();
                let count =
                    if members.len() > 1 { format!(", {} nodes", members.len()) } else { String::new() };
                step.done(&format!("{first}{count}"));
            }
            Err(failure) => step.fail(&failure.reason),
        }
        started
    }

    /// The part's servers, or why they did not start; `None` if they have not been tried.
    fn find(&self, part: &Part) -> Option<&Result<Started, Failure>> {
        self.running.iter().find(|entry| entry.serves(part)).map(|entry| &entry.server)
    }

    /// The part's servers, if they run.
    fn set_of(&self, part: &Part) -> Option<ServerSet<'_>> {
        self.find(part)?.as_ref().ok().map(Started::set)
    }

    /// The part's server, or its first member.
    fn first_of(&self, part: &Part) -> Option<&containers::Running> {
        self.set_of(part)?.members().first()
    }

    /// Returns the part's servers if this run started them, and so may inject faults into them.
    fn breakable_of(&self, part: &Part) -> Option<ServerSet<'_>> {
        self.set_of(part).filter(|set| set.members().iter().any(|member| member.external_access().is_none()))
    }

    /// All running servers of a subject: each member of each of its parts.
    fn members_for<'a>(&'a self, request: &SubjectRequest) -> impl Iterator<Item = &'a containers::Running> {
        request.parts().into_iter().filter_map(|part| self.set_of(&part)).flat_map(ServerSet::members)
    }

    /// The names of the servers that `request` needs and that are not running.
    pub(crate) fn absent(&self, request: &SubjectRequest) -> impl Iterator<Item = &'static str> {
        request.parts().into_iter().filter(|part| self.set_of(part).is_none()).map(|part| part.server.name())
    }

    /// Whether a server that has settings from the user began to run but did not become ready. The settings are the
    /// likely cause, so the run reports an error and does not merely skip the subject.
    pub(crate) fn refused_settings(&self, request: &SubjectRequest) -> bool {
        request.parts().iter().any(|part| {
            let failed_while_running = matches!(self.find(part), Some(Err(Failure { has_run: true, .. })));
            part.deployment.setup.configures() && failed_while_running
        })
    }

    pub(crate) fn endpoints(&self, request: &SubjectRequest) -> Endpoints<'_> {
        Endpoints { running: self.members_for(request).collect(), external: Vec::new() }
    }

    pub(crate) fn pids(&self, request: &SubjectRequest) -> Vec<i32> {
        self.members_for(request).flat_map(containers::Running::pids).collect()
    }

    /// The cores of each server that is confined to some.
    pub(crate) fn cores(&self, request: &SubjectRequest) -> Vec<&containers::Cores> {
        self.members_for(request).filter_map(containers::Running::cores).collect()
    }

    /// Returns the subject's servers that this run started, and so may inject faults into.
    pub(crate) fn breakable(&self, request: &SubjectRequest) -> Vec<ServerSet<'_>> {
        request.parts().iter().filter_map(|part| self.breakable_of(part)).collect()
    }

    /// Returns the same servers as `breakable`, each with the name of the composite's child that it serves, if any.
    pub(crate) fn breakable_children(
        &self,
        request: &SubjectRequest,
    ) -> Vec<(Option<String>, ServerSet<'_>)> {
        let mut children = Vec::new();
        for part in request.parts() {
            if let Some(set) = self.breakable_of(&part) {
                children.push((part.child().map(str::to_owned), set));
            }
        }
        children
    }

    /// Returns the version that the subject's servers report, or queuebench's own if the subject has no server.
    pub(crate) fn version(&self, request: &SubjectRequest) -> String {
        let mut versions: Vec<_> = self.members_for(request).map(|s| s.version().to_owned()).collect();
        // Members of a cluster are of one version.
        versions.dedup();
        if versions.is_empty() && !request.backend.finds_own_server() {
            env!("CARGO_PKG_VERSION").to_owned()
        } else {
            versions.join(" + ")
        }
    }

    /// Returns how the subject was started, for the record.
    pub(crate) fn provisioner(&self, request: &SubjectRequest) -> Provisioner {
        let backend = request.backend;
        let of_servers: Vec<_> = self.members_for(request).map(containers::Running::provisioner).collect();
        // A composite's servers are all started the same way unless one is external, which then counts.
        if backend.finds_own_server() || of_servers.contains(&containers::Provisioner::External) {
            return Provisioner::External;
        }
        // A subject with processes of our own is labelled by those, whatever servers they use.
        if backend == Backend::Cluster && self.nodes_via() == containers::Via::Docker {
            return Provisioner::Docker;
        }
        if backend.has_own_processes() {
            return Provisioner::Native;
        }
        match of_servers.last() {
            Some(containers::Provisioner::Docker) => Provisioner::Docker,
            Some(_) => Provisioner::Native,
            None => Provisioner::Embedded,
        }
    }

    /// Stops the servers that were started for `request`, so that [`start_for`](Self::start_for) starts fresh ones.
    pub(crate) async fn discard(&mut self, request: &SubjectRequest) {
        let parts = self.parts_that_we_started(request);
        self.stop_where(|entry| parts.iter().any(|part| entry.serves(part))).await;
    }

    fn parts_that_we_started(&self, request: &SubjectRequest) -> Vec<Part> {
        let mut parts = request.parts();
        parts.retain(|part| self.breakable_of(part).is_some());
        parts
    }

    /// Stops all servers that this run started, and forgets the others.
    pub(crate) async fn stop(&mut self) {
        self.stop_where(|_| true).await;
    }

    /// Forgets the entries for which `is_meant` is true, and stops those of their servers that this run started.
    async fn stop_where(&mut self, is_meant: impl Fn(&Entry) -> bool) {
        for entry in self.running.extract_if(.., |entry| is_meant(entry)).collect::<Vec<_>>() {
            let stopped = match entry.server {
                Ok(Started::One(server)) if server.provisioner() != containers::Provisioner::External => {
                    server.stop(STOP_DEADLINE).await
                }
                Ok(Started::Cluster(cluster)) => cluster.stop(STOP_DEADLINE).await,
                Ok(Started::One(_)) | Err(_) => Ok(()),
            };
            if let Err(error) = stopped {
                self.ui.say(&format!("stopping {}: {error}", entry.backend.name()));
            }
        }
    }
}
