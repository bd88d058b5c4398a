//! The servers of a run: each started once, for all subjects that need it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use queuebench_model::Provisioner;
use queuebench_queue::Durability;
use queuebench_reports::run::Run;
use queuebench_testcontainers as containers;
use tokio_util::sync::CancellationToken;

use super::reserve::Reserves;
use crate::profile::Profile;
use crate::program::with_own_program;
use crate::run::trial::nemesis::ServerSet;
use crate::run::trial::sampler::Device;
use crate::subject::{Backend, Deployment, Endpoints, Part, SubjectRequest};
use crate::ui::{self, Ui};

mod data;
mod facts;
pub(crate) mod log_names;
mod releases;
mod upgrades;

/// All servers of a run.
pub(crate) struct Servers {
    ui: Ui,
    stop: CancellationToken,
    via: containers::Via,
    /// The servers that were given by address.
    given: Vec<(containers::Server, containers::External)>,
    /// Whether a variable such as `NATS_URL` may name a server.
    takes_external: bool,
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

/// What was started for a subject.
enum Started {
    One(Box<containers::Running>),
    Cluster(Box<containers::Cluster>),
}

impl Entry {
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
/// How much longer the start may take for each further replica.
const TIME_FOR_A_REPLICA: Duration = Duration::from_secs(60);
/// How long a server may take to stop at the end.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Where servers come from, and what they are set up for.
pub(crate) struct Provisioning<'a> {
    pub(crate) via: containers::Via,
    /// Servers that run already, beside those that the environment names.
    pub(crate) given: &'a [(containers::Server, containers::External)],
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
            takes_external: true,
            store_via: provisioning.profile.degrades_links().then_some(containers::Via::Native),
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
        subjects.iter().for_each(|subject| subject.raise_needs(profile, &mut self.needs));
    }

    /// Starts every server itself, whatever the environment names.
    pub(crate) fn ignore_external(&mut self) {
        self.takes_external = false;
    }

    /// Chooses the folder of the servers' data; `None` is the default.
    pub(crate) fn keep_data_in(&mut self, folder: Option<PathBuf>) {
        self.reserves.keep_data_in(folder.as_deref());
        self.needs.data_root = folder;
    }

    pub(crate) fn needs(&self) -> containers::Needs {
        self.needs.clone()
    }

    /// Adds to a record what is known of the servers' data and starts. Call it before the statistics.
    pub(crate) fn annotate(&self, run: &mut Run) {
        self.facts.annotate(run, &self.logs.with_file_name("log.txt"));
        facts::name_shared(run, &Vec::from_iter(self.running.iter().map(|entry| &entry.users)));
    }

    /// Removes the leftovers of killed runs, so that they do not disturb this one.
    pub(crate) async fn sweep(&self) {
        let cache = containers::StartOptions::default().cache_dir;
        for what in containers::sweep(&cache).await {
            self.ui.say(&format!("left behind by a killed run: {what}"));
        }
    }

    /// Decides how to start the stores among `requests`: all in containers or all as child processes, because the two
    /// have different network paths to the client.
    pub(crate) async fn choose_store_via(&mut self, requests: &[SubjectRequest]) {
        if self.via != containers::Via::Auto {
            return;
        }
        let stores = requests.iter().filter(|request| request.backend.is_store());
        for backend in stores.flat_map(|request| request.backend.server_kinds()) {
            let options = with_own_program(*backend, self.options(*backend));
            let ways = containers::survey(*backend, &options).await;
            let open = |way: &containers::ProvisionerStatus| {
                way.provisioner == containers::Provisioner::Docker && way.availability.is_open()
            };
            if options.external.is_none() && !ways.iter().any(open) {
                self.store_via = Some(containers::Via::Native);
            }
        }
    }

    /// A server's options from the environment, with its address if one was given.
    fn options(&self, backend: containers::Server) -> containers::StartOptions {
        let options = containers::StartOptions::from_env(backend);
        let given = self.given.iter().rev().find(|(server, _)| *server == backend);
        let external = given.map(|(_, at)| at.clone()).or(options.external).filter(|_| self.takes_external);
        containers::StartOptions { external, ..options }
    }

    /// How the nodes of a cluster subject are started: as children, unless containers are asked for.
    fn nodes_via(&self) -> containers::Via {
        if self.via == containers::Via::Docker { self.via } else { containers::Via::Native }
    }

    /// The options for the nodes of a cluster subject. `name` is the prefix of their log names.
    pub(crate) fn node_options(&self, name: &str) -> containers::StartOptions {
        let backend = containers::Server::Cluster;
        containers::StartOptions {
            via: self.nodes_via(),
            run_label: self.run_label.clone(),
            name: Some(name.to_owned()),
            log_dir: Some(self.logs.clone()),
            cuttable: self.cuttable,
            breakable_disk: self.breakable_disks,
            ..with_own_program(backend, containers::StartOptions::from_env(backend))
        }
    }

    /// One future for each kind of server that `requests` need, which builds or pulls it if it is missing. A single
    /// kind needs none: its start does the same.
    pub(crate) fn builds(
        &self,
        requests: &[SubjectRequest],
    ) -> Vec<impl Future<Output = Result<containers::Server, Box<Entry>>> + use<>> {
        let mut wanted: Vec<(containers::Server, Deployment)> = Vec::new();
        for Part { server, deployment, .. } in requests.iter().flat_map(SubjectRequest::parts) {
            if !deployment.setup.names_release() && wanted.iter().all(|(known, _)| *known != server) {
                wanted.push((server, deployment));
            }
        }
        if wanted.len() < 2 {
            wanted.clear();
        }
        let build = |(backend, deployment): (containers::Server, Deployment)| {
            let ui = self.ui.clone();
            let progress = containers::Progress::new(move |text| ui.say(text));
            let options = containers::StartOptions { progress, ..self.options_for(backend, &deployment, "") };
            async move {
                match containers::prepare(backend, &options).await {
                    Ok(()) => Ok(backend),
                    Err(error) => Err(Box::new(Entry {
                        backend,
                        deployment,
                        server: Err(error.into()),
                        users: BTreeSet::new(),
                    })),
                }
            }
        };
        wanted.into_iter().map(build).collect()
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
            self.facts.keeps_data(&request.name, self.data_folder()).await;
        }
        if let Err(Failure { reason, log, lacks_tool, .. }) = self.start_missing(request).await {
            if lacks_tool {
                self.facts.without_tool.insert(request.name.clone());
            }
            self.facts.failed.insert(request.name.clone(), log);
            // The reason outlives the name that the folder has during the run.
            return Err(
                reason.replace(&*self.logs.to_string_lossy(), &facts::finished(&self.logs).to_string_lossy())
            );
        }
        let is_its_own = self.started_for(request);
        for entry in self.running.iter_mut().filter(|entry| is_its_own(entry)) {
            entry.users.insert(request.name.clone());
        }
        let replaced = self.of(request).find_map(containers::Running::container_failure).map(str::to_owned);
        self.facts.replaced.extend(replaced.map(|failure| (request.name.clone(), failure)));
        Ok(())
    }

    async fn start_missing(&mut self, request: &SubjectRequest) -> Result<(), Failure> {
        let parts = request.parts();
        for part in &parts {
            if self.find(part).is_none() {
                let server = Box::pin(self.start(part, request)).await;
                let deployment = part.deployment.clone();
                self.running.push(Entry { backend: part.server, deployment, server, users: BTreeSet::new() });
                self.named.push(part.server);
            }
            if let Some(Err(failure)) = self.find(part) {
                return Err(failure.clone());
            }
        }
        let usable = async {
            self.check_age(request)?;
            for part in &parts {
                self.install_extensions(part).await?;
            }
            Ok(())
        };
        usable.await.map_err(|reason| Failure { reason, log: None, has_run: false, lacks_tool: false })
    }

    /// Installs on the subject's primary the extensions that the subject needs.
    async fn install_extensions(&self, part: &Part) -> Result<(), String> {
        let Some(primary) = self.first_of(part) else { return Ok(()) };
        let ui = self.ui.clone();
        let progress = containers::Progress::new(move |text| ui.say(text));
        let options = containers::StartOptions { progress, ..Default::default() };
        let installed = self
            .stop
            .run_until_cancelled(containers::Extension::install_all(
                &part.request.server_extensions(),
                primary,
                &options,
            ))
            .await;
        installed.ok_or("interrupted")?.map_err(|error| error.to_string())
    }

    fn options_for(
        &self,
        backend: containers::Server,
        deployment: &Deployment,
        subject: &str,
    ) -> containers::StartOptions {
        let Deployment { at, image, program, replicas, durability, .. } = deployment.clone();
        let given = self.options(backend);
        let own_address = at.and_then(|address| containers::External::at_for(backend, &address));
        let via = match (&own_address, &image, &program) {
            (Some(_), ..) => containers::Via::Auto,
            (_, Some(_), _) => containers::Via::Docker,
            (.., Some(_)) => containers::Via::Native,
            _ if self.releases.native.contains(&backend) && given.external.is_none() => {
                containers::Via::Native
            }
            _ => self
                .store_via
                .filter(|_| backend.has_members() && given.external.is_none())
                .unwrap_or(self.via),
        };
        let external = own_address.or(given.external).filter(|_| via == containers::Via::Auto);
        let flushed = if durability == Durability::PowerLoss && durability != backend.default_durability() {
            "-flushed"
        } else {
            ""
        };
        let is_first = !self.named.contains(&backend) && !deployment.setup.names_release();
        let options = containers::StartOptions {
            // An external server is either up or not. Ours has to start first, and its replicas share the cores.
            time_limit: if external.is_some() {
                EXTERNAL_LIMIT
            } else {
                given.time_limit + TIME_FOR_A_REPLICA * u32::from(replicas).saturating_sub(1)
            },
            via,
            external,
            // The variable names an image of the usual release.
            image: image.or(given.image.filter(|_| !deployment.setup.names_release())),
            program,
            durability,
            cuttable: self.cuttable,
            breakable_disk: self.breakable_disks,
            run_label: self.run_label.clone(),
            log_dir: Some(self.logs.clone()),
            name: Some(if is_first { format!("{backend}{flushed}") } else { format!("{backend}.{subject}") }),
            ..given
        };
        with_own_program(backend, options)
    }

    async fn start(&self, part: &Part, request: &SubjectRequest) -> Result<Started, Failure> {
        let backend = part.server;
        let deployment = &part.deployment;
        let mut user = request.plain_name();
        if part.child().is_some_and(|child| child != backend.name()) {
            user = format!("{user}.{}", part.request.plain_name());
        }
        let mut options = self.options_for(backend, deployment, &user);
        let verb = if options.external.is_some() { "connecting to" } else { "starting" };
        let step = self.ui.step(&format!("{verb} {}", deployment.setup.fork.unwrap_or(backend.name())));
        options.progress = step.progress();
        let usual = options.name.clone();
        options.name = options.name.map(|usual| self.log_names.take(usual, backend, request));
        let names = options.name.clone().zip(usual);
        let nodes = match options.external {
            Some(_) => 1,
            None => deployment.replicas.into(),
        };
        let mut needs = part.request.with_client_settings(self.needs());
        needs.setup = deployment.setup.clone();
        let starting = async {
            let started = match nodes {
                1 if !backend.has_members() => {
                    containers::start_with(backend, options, needs).await.map(Box::new).map(Started::One)
                }
                _ => containers::start_cluster_with(backend, nodes, &options, needs)
                    .await
                    .map(Box::new)
                    .map(Started::Cluster),
            };
            started.map_err(Failure::from)
        };
        let started = tokio::select! {
            started = starting => started,
            () = self.stop.cancelled() => Err(Failure { reason: "interrupted".to_owned(), log: None, has_run: false, lacks_tool: false }),
        };
        if let Some((name, usual)) = names {
            self.log_names.link(&self.logs, &name, &usual, nodes);
        }
        match &started {
            Ok(started) => {
                let members = started.set().members();
                let text = members.first().map(ui::server_line).unwrap_or_default();
                let of = if members.len() > 1 { format!(", {} nodes", members.len()) } else { String::new() };
                step.done(&format!("{text}{of}"));
            }
            Err(failure) => step.fail(&failure.reason),
        }
        started
    }

    fn find(&self, part: &Part) -> Option<&Result<Started, Failure>> {
        self.running.iter().find(|entry| entry.serves(part)).map(|entry| &entry.server)
    }

    fn set_of(&self, part: &Part) -> Option<ServerSet<'_>> {
        self.find(part)?.as_ref().ok().map(Started::set)
    }

    /// The part's server, or its first member.
    fn first_of(&self, part: &Part) -> Option<&containers::Running> {
        self.set_of(part)?.members().first()
    }

    /// The part's servers, if we started them.
    fn breakable_of(&self, part: &Part) -> Option<ServerSet<'_>> {
        self.set_of(part).filter(|set| set.members().iter().any(|member| member.external_access().is_none()))
    }

    fn sets<'a>(&'a self, request: &SubjectRequest) -> impl Iterator<Item = ServerSet<'a>> {
        request.parts().into_iter().filter_map(|part| self.set_of(&part))
    }

    fn of<'a>(&'a self, request: &SubjectRequest) -> impl Iterator<Item = &'a containers::Running> {
        self.sets(request).flat_map(ServerSet::members)
    }

    /// The names of the servers that `request` needs and that are not running.
    pub(crate) fn absent(&self, request: &SubjectRequest) -> impl Iterator<Item = &'static str> {
        request.parts().into_iter().filter(|part| self.set_of(part).is_none()).map(|part| part.server.name())
    }

    /// Whether a server with the user's settings did not come up. That is an error, and no reason to skip a subject.
    pub(crate) fn refused_settings(&self, request: &SubjectRequest) -> bool {
        let has_run = |part: &Part| matches!(self.find(part), Some(Err(Failure { has_run: true, .. })));
        request.parts().iter().any(|part| part.deployment.setup.configures() && has_run(part))
    }

    pub(crate) fn endpoints(&self, request: &SubjectRequest) -> Endpoints<'_> {
        Endpoints { running: self.of(request).collect(), external: Vec::new() }
    }

    pub(crate) fn pids(&self, request: &SubjectRequest) -> Vec<i32> {
        self.of(request).flat_map(containers::Running::pids).collect()
    }

    /// The cores of each server that is confined to some.
    pub(crate) fn cores(&self, request: &SubjectRequest) -> Vec<&containers::Cores> {
        self.of(request).filter_map(containers::Running::cores).collect()
    }

    /// The servers that we started, and so may inject faults into.
    pub(crate) fn breakable(&self, request: &SubjectRequest) -> Vec<ServerSet<'_>> {
        request.parts().iter().filter_map(|part| self.breakable_of(part)).collect()
    }

    /// As [`breakable`](Self::breakable), each with its name if it is the child of a composite.
    pub(crate) fn breakable_children(
        &self,
        request: &SubjectRequest,
    ) -> Vec<(Option<String>, ServerSet<'_>)> {
        let named = |part: &Part| Some((part.child().map(str::to_owned), self.breakable_of(part)?));
        request.parts().iter().filter_map(named).collect()
    }

    /// The version that the servers report; our own for an embedded subject.
    pub(crate) fn version(&self, request: &SubjectRequest) -> String {
        let mut versions: Vec<_> = self.of(request).map(|s| s.version().to_owned()).collect();
        // Members of a cluster are of one version.
        versions.dedup();
        if versions.is_empty() && !request.backend.finds_own_server() {
            env!("CARGO_PKG_VERSION").to_owned()
        } else {
            versions.join(" + ")
        }
    }

    pub(crate) fn provisioner(&self, request: &SubjectRequest) -> Provisioner {
        // A composite's servers are all started the same way unless one is external, which then counts.
        let own = request.backend.has_own_processes();
        // A subject with processes of our own is labelled by those, whatever servers they use.
        let in_containers =
            request.backend == Backend::Cluster && self.nodes_via() == containers::Via::Docker;
        let mut found = match own {
            _ if in_containers => Provisioner::Docker,
            _ if request.backend.finds_own_server() => Provisioner::External,
            true => Provisioner::Native,
            false => Provisioner::Embedded,
        };
        for server in self.of(request) {
            let one = match server.provisioner() {
                containers::Provisioner::Docker => Provisioner::Docker,
                containers::Provisioner::Native => Provisioner::Native,
                containers::Provisioner::External => Provisioner::External,
            };
            if found != Provisioner::External && !own || one == Provisioner::External {
                found = one;
            }
        }
        found
    }

    /// Stops the servers that were started for `request`, so that [`start_for`](Self::start_for) starts fresh ones.
    pub(crate) async fn discard(&mut self, request: &SubjectRequest) {
        self.stop_where(self.started_for(request)).await;
    }

    fn started_for(&self, request: &SubjectRequest) -> impl Fn(&Entry) -> bool + use<> {
        let mut ours = request.parts();
        ours.retain(|part| self.breakable_of(part).is_some());
        move |entry| ours.iter().any(|part| entry.serves(part))
    }

    /// Stops all of them.
    pub(crate) async fn stop(&mut self) {
        self.stop_where(|_| true).await;
    }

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
