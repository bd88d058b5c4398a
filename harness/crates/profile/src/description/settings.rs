//! Builds a subject's settings from its request, the profile and the servers' addresses.

use queuebench_queue::client::QueueSpec;
use queuebench_queue::guest::{self, Choices};
use queuebench_queue::{BuiltInAbilities as _, Durability, QueueConfig};
use queuebench_testcontainers::{Running, Server};
use serde_json::Value;

use super::keys::STRATEGY;
use super::overrides::Source;
use super::pipeline::PipelineConfig;
use super::{Backend, ClientSettings, Configured, Deployment, Family, SettingsError, SubjectRequest};
use crate::cluster::{ClusterConfig, ClusterOperation};
use crate::profile::{Keys, Profile};
use crate::store::{Api, StoreAccess, StoreConfig, StoreOperation};

/// Where the servers of a subject are.
#[derive(Clone, Debug, Default)]
pub struct Endpoints<'a> {
    pub running: Vec<&'a Running>,
    /// External servers that are not connected yet. They have no monitoring port for us.
    pub external: Vec<Server>,
}

impl<'a> Endpoints<'a> {
    /// The server of this kind, or its replicas.
    pub fn of_kind(&self, server: Server) -> impl Iterator<Item = &'a Running> {
        self.running.iter().copied().filter(move |running| running.backend() == server)
    }

    /// Whether any of them was given by its address, and is not started by the run.
    pub(super) fn has_given(&self) -> bool {
        !self.external.is_empty() || self.running.iter().any(|running| running.external_access().is_some())
    }

    /// Their addresses as a comma-separated list.
    pub fn addresses(&self, server: Server) -> String {
        self.of_kind(server).map(Running::address).collect::<Vec<_>>().join(",")
    }
}

/// Stands in for a server's monitoring URL until the server runs.
const MONITORING_PLACEHOLDER: &str = "http://127.0.0.1:8222";

/// The settings of `request` for one trial. Everything that the trial creates on a server carries `name`.
///
/// # Errors
/// When an override is unknown or invalid.
pub fn configure_at(
    request: &SubjectRequest,
    profile: &Profile,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    let source = Source { request, profile, parent: None };
    let config = configure_from(source, endpoints, name)?;
    check_stamp(source, &config.client)?;
    Ok(config)
}

/// Refuses the stamp in a header for a client whose messages have none.
fn check_stamp(source: Source<'_>, client: &ClientSettings) -> Result<(), SettingsError> {
    let backend = source.request.backend;
    // A user's own client gets the header and must pass it on.
    if source.profile.workload.stamp.is_in_body() || backend.is_custom() {
        return Ok(());
    }
    if client.abilities().is_some_and(|abilities| abilities.has_headers()) {
        return Ok(());
    }
    Err(source.refuse(format!(
        "{backend} cannot have the stamp in a header; leave it out of this run, or give `workload.stamp = \"body\"`"
    )))
}

/// The settings of a subject, or of a composite's child.
pub(super) fn configure_from(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    let family = source.request.backend.family();
    // The keys of a service's server are checked when the client of its broker is configured.
    if family != Family::Service {
        check_keys_of_harness(source, endpoints)?;
    }
    match family {
        Family::Service => super::service::configure(source, endpoints, name),
        Family::Function | Family::TestStore => super::function::configure(source),
        Family::Program => super::program::configure(source, endpoints, name),
        Family::Composite => super::composite::configure(source, endpoints, name),
        Family::Store => configure_store(source, &endpoints.running, name),
        Family::Cluster => configure_cluster(source, name),
        Family::Pipeline(queue) => {
            // The processor uses an external server's stream or topic as it is, so the replica count cannot be verified.
            if Deployment::from_request(source.request).replicas > 1 && endpoints.has_given() {
                return Err(source.refuse("a pipeline has replicas only on servers that the run starts"));
            }
            configure_pipeline(source, queue, endpoints, name)
        }
        Family::Queue | Family::InProcessQueue | Family::Custom => configure_queue(source, endpoints, name),
    }
}

/// Checks the keys of a subject's table that are no settings of its client: those of its server, and `message_ids`.
fn check_keys_of_harness(source: Source<'_>, endpoints: &Endpoints<'_>) -> Result<(), SettingsError> {
    Deployment::check(source)?;
    let is_given = Deployment::from_request(source.request).at.is_some() || endpoints.has_given();
    super::deployment::setup::check(source, is_given)?;
    super::ids::check(source)
}

/// The settings of a single queue, be it built in or a user's own.
fn configure_queue(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    let deployment = Deployment::from_request(request);
    let mut spec = QueueSpec {
        name,
        address: deployment.at.as_deref(),
        monitoring: None,
        partitions: profile.workload.partitions,
        in_flight: profile.max_in_flight() as usize,
        durability: durability_of_client(request, &deployment),
        replicas: deployment.replicas,
    };
    let Some(custom) = super::custom::find(request.backend.name()) else {
        return configure_built_in_queue(source, endpoints, spec);
    };
    let started = match request.backend.server_kinds().first() {
        Some(server) => endpoints.addresses(*server),
        None => String::new(),
    };
    if !started.is_empty() {
        spec.address = Some(&started);
    }
    let settings = (custom.configure)(source, &spec)?;
    Ok(ClientSettings::Custom(custom, settings).into())
}

/// The durability class that a queue's client asks its server for.
fn durability_of_client(request: &SubjectRequest, deployment: &Deployment) -> Durability {
    if let Some(requested) = request.durability {
        return requested;
    }
    // The client asks for no more than the server is set to give. It finds a stronger class by itself.
    if request.configured_durability() == Some(Durability::Volatile) {
        return Durability::Volatile;
    }
    deployment.usual_durability()
}

/// Starts from the backend's defaults and fits them to the load. The profile's settings go over those, and the log-in of
/// a given server comes last.
fn configure_built_in_queue(
    source: Source<'_>,
    endpoints: &Endpoints<'_>,
    spec: QueueSpec<'_>,
) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    let defaults = match request.backend {
        Backend::Null => ClientSettings::Null,
        single => match default_queue(single, endpoints, spec) {
            Some(queue) => ClientSettings::Queue(queue),
            None => return Err(source.refuse(format!("this program was built without {single}"))),
        },
    };
    let mut json = defaults.to_json();
    super::needs::fit_payload_limit(request, profile, &mut json);
    super::needs::fit_connections(profile, &mut json);
    if let Some(nats) = endpoints.of_kind(Server::Nats).next() {
        super::needs::fit_inbound_queue(profile, nats.version(), &mut json);
    }

    source.overlay(&mut json)?;
    if request.overrides.contains_key("groups") {
        return Err(source.refuse_key(&["groups"], "follows the load: set `workload.groups`"));
    }
    complete_defaults(source, endpoints, &mut json);

    for running in &endpoints.running {
        let backend = running.backend().name();
        if let Some(settings) = json.get_mut(backend) {
            QueueConfig::admit(backend, settings, &running.credentials());
        }
    }
    // Find invalid settings before any server starts.
    source.validate(json)
}

/// Lets the backend choose the settings that depend on the load, and on which others the user has named.
fn complete_defaults(source: Source<'_>, endpoints: &Endpoints<'_>, json: &mut Value) {
    let Source { request, profile, .. } = source;
    let mut named: Vec<_> = request.overrides.keys().map(String::as_str).collect();
    if request.durability.is_some() {
        named.push("durability");
    }
    let delays = profile.consumer.as_ref().is_some_and(|consumer| !consumer.delay.0.is_zero());
    let groups = profile.workload.reading_groups();
    for &server in request.backend.server_kinds() {
        let is_given = endpoints.external.contains(&server)
            || endpoints.of_kind(server).any(|running| running.external_access().is_some());
        if let Some(settings) = json.get_mut(server.name()) {
            guest::complete(server.name(), settings, Choices { named: &named, is_given, delays, groups });
        }
    }
}

/// The default settings of a single-backend queue, or `None` if this build has no such client.
fn default_queue(backend: Backend, endpoints: &Endpoints<'_>, spec: QueueSpec<'_>) -> Option<QueueConfig> {
    let mut addresses = String::new();
    let mut monitoring = None;
    if let Some(&server) = backend.server_kinds().first() {
        addresses = endpoints.addresses(server);
        if let Some(running) = endpoints.of_kind(server).next() {
            monitoring = running.monitoring_url();
        } else if !endpoints.external.contains(&server) {
            monitoring = Some(MONITORING_PLACEHOLDER.to_owned());
        }
    }
    let address = if addresses.is_empty() { None } else { Some(addresses.as_str()) };
    QueueConfig::fresh(backend.name(), &QueueSpec { address, monitoring: monitoring.as_deref(), ..spec })
}

/// The pipeline's settings. The addresses of its services are filled in when they run.
fn configure_pipeline(
    source: Source<'_>,
    queue: Backend,
    endpoints: &Endpoints<'_>,
    name: &str,
) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    let promised = if queue.is_embedded() {
        Durability::Volatile
    } else {
        Deployment::from_request(request).usual_durability()
    };
    if request.durability.is_some_and(|wanted| wanted != promised) {
        return Err(source.refuse(format!("what {} acknowledges survives {promised:?}", request.backend)));
    }
    if profile.workload.groups > 1 {
        return Err(source.refuse("a pipeline processes each message once: `workload.groups` must be 1"));
    }
    if profile.workload.topics > 1 {
        return Err(source.refuse("a pipeline has one input topic: `workload.topics` must be 1"));
    }
    let config = serde_json::to_value(PipelineConfig::over(queue)).map_err(|e| source.refuse(e))?;
    let config: PipelineConfig = source.read_over(config)?;
    config.validate().map_err(|e| source.refuse(e))?;
    let strategy = match request.overrides.get(STRATEGY) {
        Some(word) => {
            Some(word.clone().try_into().map_err(|error| source.refuse_key(&[STRATEGY], error.message()))?)
        }
        None => None,
    };
    let mut broker = None;
    if endpoints.running.iter().any(|running| running.external_access().is_some()) {
        let of_queue = SubjectRequest {
            name: request.name.clone(),
            backend: queue,
            durability: None,
            overrides: toml::Table::new(),
        };
        broker = Some(Box::new(configure_from(Source { request: &of_queue, ..source }, endpoints, name)?));
    }
    Ok(ClientSettings::Pipeline { config, strategy, witnesses: Vec::new(), broker }.into())
}

/// The settings of a store.
fn configure_store(
    source: Source<'_>,
    members: &[&Running],
    name: &str,
) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    if request.durability.is_some_and(|wanted| wanted != Durability::PowerLoss) {
        return Err(
            source.refuse("both stores flush before they answer: what they acknowledge survives power-loss")
        );
    }
    if profile.workload.keys == Keys::None {
        return Err(source.refuse("a store needs keys in the profile's workload"));
    }
    for phase in &profile.phases {
        StoreOperation::of_phase(phase.operation.as_deref())
            .map_err(|reason| source.refuse(format!("phase `{}`: {reason}", phase.name)))?;
    }
    let api = if request.backend == Backend::Etcd { Api::Etcd } else { Api::Kv };
    let store = StoreConfig::at(api, members.iter().map(|member| member.direct_address()), name);
    let config: StoreConfig = source.read_over(serde_json::json!(store))?;
    let Some(external) = members.iter().find_map(|member| member.external_access()) else {
        return Ok(ClientSettings::Store { config, access: StoreAccess::default() }.into());
    };
    let access = StoreAccess::external(&external.credentials, Deployment::allows_harm(request));
    let mut configured = Configured::from(ClientSettings::Store { config, access });
    // `StoreAccess` does not serialize its password, but the shard needs it.
    configured.json["access"]["password"] = external.credentials.password.clone().into();
    Ok(configured)
}

/// The settings of a cluster. The nodes' addresses are filled in when they run.
fn configure_cluster(source: Source<'_>, name: &str) -> Result<Configured, SettingsError> {
    let Source { request, profile, .. } = source;
    if request.durability.is_some_and(|wanted| wanted != Durability::PowerLoss) {
        return Err(
            source.refuse("a cluster flushes before it answers: what it acknowledges survives power-loss")
        );
    }
    if profile.workload.keys == Keys::None {
        return Err(source.refuse("a cluster needs keys in the profile's workload"));
    }
    if profile.faults.iter().any(|fault| fault.target.is_none() && !fault.is_own()) {
        return Err(source.refuse("a fault must name the node: `target` is follower or leader"));
    }
    for phase in &profile.phases {
        ClusterOperation::of_phase(phase.operation.as_deref())
            .map_err(|reason| source.refuse(format!("phase `{}`: {reason}", phase.name)))?;
    }
    if let Some(key) = ClusterConfig::PLACES.iter().find(|key| request.overrides.contains_key(**key)) {
        return Err(source.refuse(format!("`{key}` is filled in for each trial")));
    }
    let config: ClusterConfig = source.read_over(serde_json::json!({ "prefix": name }))?;
    config.validate().map_err(|e| source.refuse(e))?;
    Ok(ClientSettings::Cluster(config).into())
}
