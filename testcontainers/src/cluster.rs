//! A cluster whose members start together and can be faulted one by one: etcd, our key-value store, our coordination
//! cluster, or the replicas of a broker.
//!
//! Members know each other from the start, so all ports are chosen before any member runs, and no member is ready
//! before a majority is. In containers they talk over their own network, and clients connect through a second network
//! or through ports published on loopback. As child processes they talk over loopback, through proxies in this process
//! if their links must be cuttable (`faults/links.rs`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};
use queuebench_faults::{Links, MemberLinks};

use crate::install::Program;
use crate::machine::{Port, Ports};
use crate::recipe::{Endpoint, Entry, Members, Membership, Peer};
use crate::request::{ContainerNetwork, External, FaultError, Server, StartError, StartOptions, Via};
use crate::running::Running;
use crate::running::start::{
    PORT_ATTEMPTS, connect, free_port, sweep_for, swept_engine, with_first_available,
};
use crate::ways::NativeServer;
use crate::ways::docker::{ClientNetwork, DockerServer, Engine, NetworkEndpoint, PeerNetwork};

mod changes;
mod faults;
mod upgrade;

/// Maximum number of members.
const MEMBERS_MAX: usize = 9;

const FIXED: &str = "a broker's replicas are fixed at start";

/// A running cluster.
#[derive(Debug)]
pub struct Cluster {
    backend: Server,
    members: Vec<Running>,
    /// The members' peer identities, in the same order; empty for an external cluster.
    peers: Vec<Peer>,
    /// How the members were started, for adding more; `None` for an external cluster.
    provisioning: Option<Provisioning>,
    options: StartOptions,
    /// The number of the next member; numbers are never reused.
    next: usize,
}

/// How the members are started and connected.
#[derive(Clone, Debug)]
enum Provisioning {
    Docker {
        engine: Engine,
        network: Arc<PeerNetwork>,
    },
    Native {
        program: Program,
        links: Option<Arc<Links>>,
    },
    /// Containers on the host network. Brokers redirect clients to each other, so they all listen on loopback.
    HostNetwork {
        engine: Engine,
        links: Option<Arc<Links>>,
    },
}

impl Provisioning {
    fn links(&self) -> Option<&Arc<Links>> {
        match self {
            Self::Docker { .. } => None,
            Self::Native { links, .. } | Self::HostNetwork { links, .. } => links.as_ref(),
        }
    }
}

impl Cluster {
    /// The members, for injecting faults or reading pids.
    pub fn members(&self) -> &[Running] {
        &self.members
    }

    /// The client addresses of all members, comma-separated.
    pub fn addresses(&self) -> String {
        self.members.iter().map(Running::address).collect::<Vec<_>>().join(",")
    }

    /// A member's name; `None` for an external member.
    pub fn name(&self, member: usize) -> Option<&str> {
        self.peers.get(member).map(|peer| peer.name.as_str())
    }

    /// The index of the leader, according to the first member that knows one.
    pub fn leader(&self) -> BoxFuture<'_, Option<usize>> {
        Box::pin(async move {
            let name = changes::leader(self.kind()?, &self.hosts()).await?;
            self.peers.iter().position(|peer| peer.name == name)
        })
    }

    /// Starts one more member and waits until it has joined and is ready; returns its index.
    ///
    /// # Errors
    /// See [`StartError`]. After an error the membership may include a member that is not running.
    pub fn add(&mut self) -> LocalBoxFuture<'_, Result<usize, StartError>> {
        Box::pin(async move {
            let reason = |reason: &str| StartError::Option { option: "nodes", reason: reason.to_owned() };
            let provisioning = self
                .provisioning
                .clone()
                .ok_or_else(|| reason("members cannot be added to an external cluster"))?;
            let kind = self.kind().ok_or_else(|| reason(FIXED))?;
            if self.members.len() >= MEMBERS_MAX {
                return Err(reason(&format!("there are {MEMBERS_MAX} members already")));
            }
            let plan =
                MemberPlan::choose(&provisioning, self.backend, Entry::Joiner, self.next, rand::random())
                    .await?;
            self.next += 1;
            let (hosts, peer) = (self.hosts(), plan.peer.clone());
            let limit = self.options.time_limit;
            let add_member = async {
                let admitted = changes::until_done(&hosts, limit, |host| kind.add_member(host, &peer)).await;
                admitted.map_err(|last| StartError::Unreachable {
                    backend: self.backend,
                    address: hosts.join(","),
                    waited: limit,
                    last,
                })
            };
            let start =
                Box::pin(plan.start(&provisioning, self.backend, &self.options, &self.peers, Entry::Joiner));
            let started = if kind.must_be_added_first() {
                add_member.await?;
                start.await?
            } else {
                // Run both at once: the member is not ready until it is added, and cannot be added until it responds.
                tokio::try_join!(start, add_member)?.0
            };
            self.members.push(started);
            self.peers.push(peer);
            Ok(self.members.len() - 1)
        })
    }

    /// Removes a member from the membership, then stops it. The indices of later members drop by one.
    ///
    /// # Errors
    /// When the removal does not succeed within the start time limit, or the member cannot be stopped.
    pub fn remove(
        &mut self,
        member: usize,
        deadline: Duration,
    ) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            let backend = self.backend;
            let Some(name) = self.name(member) else {
                return Err(FaultError::External { backend, address: self.addresses(), verb: "removed" });
            };
            let kind = self.kind().ok_or_else(|| FaultError::Refused {
                backend,
                verb: "removed",
                reason: FIXED.to_owned(),
            })?;
            let mut hosts = self.hosts();
            // Ask the leaving member last. It may be the leader, so it cannot be skipped.
            let own = hosts.remove(member);
            hosts.push(own);
            let removed =
                changes::until_done(&hosts, self.options.time_limit, |host| kind.remove_member(host, name))
                    .await;
            removed.map_err(|reason| FaultError::Refused { backend, verb: "removed", reason })?;
            self.peers.remove(member);
            self.members.remove(member).stop(deadline).await
        })
    }

    /// Stops every member, as [`Running::stop`] does. Stops them concurrently, since the last ones would otherwise shut
    /// down without a quorum. Leaves external members alone.
    ///
    /// # Errors
    /// The error of the first member that could not be stopped.
    pub fn stop(&self, deadline: Duration) -> BoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            join_all(self.members.iter().map(|member| member.stop(deadline))).await.into_iter().collect()
        })
    }

    fn kind(&self) -> Option<&'static dyn Members> {
        self.backend.recipe().members()
    }

    fn endpoints(&self) -> Vec<Endpoint> {
        self.members.iter().map(Running::endpoint).collect()
    }

    fn hosts(&self) -> Vec<String> {
        self.members.iter().map(|member| member.address().to_owned()).collect()
    }
}

/// Starts `nodes` members of `backend` and waits until each is ready. [`Via::Auto`](crate::Via::Auto) uses the first
/// available provisioner, as [`start`](crate::start) does. The single-server options `port` and `data_dir` are ignored.
///
/// # Errors
/// See [`StartError`]; members that had been started are stopped again.
pub fn start_cluster(
    backend: Server,
    nodes: usize,
    options: &StartOptions,
) -> LocalBoxFuture<'_, Result<Cluster, StartError>> {
    Box::pin(async move {
        let forms_cluster = |server: &Server| server.has_members() || server.has_replicas();
        if !forms_cluster(&backend) {
            let clusters = Server::ALL.into_iter().filter(forms_cluster).map(Server::name);
            let clusters = clusters.collect::<Vec<_>>().join(", ");
            let reason = format!("{backend} is started as one server; clusters are of {clusters}");
            return Err(StartError::Option { option: "backend", reason });
        }
        if !(1..=MEMBERS_MAX).contains(&nodes) {
            return Err(StartError::Option {
                option: "nodes",
                reason: format!("{nodes} is not between 1 and {MEMBERS_MAX}"),
            });
        }
        if options.via == Via::Auto
            && let Some(external) = &options.external
        {
            return connect_external(backend, external, options).await;
        }
        let docker = async {
            let engine = swept_engine(options).await?;
            if backend.has_replicas() {
                if engine.network(options.container_network) != ContainerNetwork::Host {
                    return Err(StartError::NoHostNetwork {});
                }
                let links = options.cuttable.then(Arc::<Links>::default);
                return start_on(Provisioning::HostNetwork { engine, links }, backend, nodes, options).await;
            }
            let id: u128 = rand::random();
            let name = format!("{}-{id:032x}", options.name.as_deref().unwrap_or(backend.name()));
            let network = PeerNetwork::create(&engine, &name, &options.run_label).await?;
            start_on(Provisioning::Docker { engine, network }, backend, nodes, options).await
        };
        let native = async {
            sweep_for(options).await;
            let program = Program::obtain(backend, options).await?;
            let links = options.cuttable.then(Arc::<Links>::default);
            start_on(Provisioning::Native { program, links }, backend, nodes, options).await
        };
        let (mut cluster, failure) =
            with_first_available(backend, options, Box::pin(docker), Box::pin(native)).await?;
        for member in &mut cluster.members {
            member.container_failure.clone_from(&failure);
        }
        Ok(cluster)
    })
}

/// Connects to an external cluster, one member per address.
async fn connect_external(
    backend: Server,
    external: &External,
    options: &StartOptions,
) -> Result<Cluster, StartError> {
    let addresses = external.address.split(',').map(|address| address.trim().trim_start_matches("http://"));
    let each = addresses.filter(|address| !address.is_empty()).map(|address| {
        let member = External { address: address.trim_end_matches('/').to_owned(), ..external.clone() };
        connect(backend, member, options.time_limit, options.needs.kafka_client.as_deref())
    });
    let members = join_all(each).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let next = members.len();
    Ok(Cluster { backend, members, peers: Vec::new(), provisioning: None, options: options.clone(), next })
}

async fn start_on(
    provisioning: Provisioning,
    backend: Server,
    nodes: usize,
    options: &StartOptions,
) -> Result<Cluster, StartError> {
    let mut attempt = 1;
    let (members, peers) = loop {
        match start_members(&provisioning, backend, nodes, options).await {
            Err(error) if error.is_port_clash() && attempt < PORT_ATTEMPTS => attempt += 1,
            started => break started?,
        }
    };
    let options = options.clone();
    let cluster = Cluster { backend, members, peers, provisioning: Some(provisioning), options, next: nodes };
    cluster.until_in_sync().await?;
    Ok(cluster)
}

async fn start_members(
    provisioning: &Provisioning,
    backend: Server,
    nodes: usize,
    options: &StartOptions,
) -> Result<(Vec<Running>, Vec<Peer>), StartError> {
    let id = rand::random();
    let plans = join_all(
        (0..nodes).map(|number| MemberPlan::choose(provisioning, backend, Entry::Founder, number, id)),
    )
    .await;
    let plans = plans.into_iter().collect::<Result<Vec<_>, _>>()?;
    let peers: Vec<Peer> = plans.iter().map(|plan| plan.peer.clone()).collect();
    let starts =
        plans.into_iter().map(|plan| plan.start(provisioning, backend, options, &peers, Entry::Founder));
    let mut started = Vec::new();
    let mut failed: Option<StartError> = None;
    for result in join_all(starts).await {
        match result {
            Ok(member) => started.push(member),
            // Prefer the error of a member that exited: it is why the others found no quorum.
            Err(error) if failed.is_none() || matches!(error, StartError::Exited { .. }) => {
                failed = Some(error);
            }
            Err(_) => {}
        }
    }
    failed.map_or(Ok((started, peers)), Err)
}

/// The ports and peer identity chosen for a member before it starts.
struct MemberPlan {
    ports: Ports,
    peer: Peer,
}

impl MemberPlan {
    async fn choose(
        provisioning: &Provisioning,
        backend: Server,
        entry: Entry,
        number: usize,
        id: u128,
    ) -> Result<Self, StartError> {
        let ports = (free_port()?, free_port()?, free_port()?);
        let name = match backend.recipe().replicas() {
            Some(replicas) if replicas.share_identity() => {
                backend.recipe().identity(id, "/dev/null".as_ref())
            }
            _ => format!("{}-{number}-{id:032x}", backend.name()),
        };
        let reached = async |port: &Port| match (provisioning, provisioning.links()) {
            (Provisioning::Docker { .. }, _) => Ok(format!("{}:{}", host(&name), port.number())),
            (_, Some(links)) if !takes_detours(backend, entry) => {
                let proxy = links.open(None, number, port.number()).await;
                Ok(proxy.map_err(StartError::io("open a proxy"))?.to_string())
            }
            _ => Ok(format!("127.0.0.1:{}", port.number())),
        };
        let (address, side_address) = (reached(&ports.0).await?, reached(&ports.1).await?);
        let peer_address = reached(&ports.2).await?;
        let peer = Peer { name, address, side_address, peer_address, number };
        Ok(Self { ports, peer })
    }

    async fn start(
        self,
        provisioning: &Provisioning,
        backend: Server,
        options: &StartOptions,
        peers: &[Peer],
        entry: Entry,
    ) -> Result<Running, StartError> {
        let name = options.name.as_deref().unwrap_or(backend.name());
        let options = StartOptions {
            name: Some(format!("{name}-{}", self.peer.number)),
            data_dir: None,
            port: None,
            ..options.clone()
        };
        let others: Vec<_> = peers.iter().filter(|peer| **peer != self.peer).cloned().collect();
        let mut detours = Vec::new();
        if let Provisioning::Native { links: Some(links), .. } = provisioning
            && takes_detours(backend, entry)
        {
            for other in &others {
                let port = other.address.rsplit(':').next().and_then(|port| port.parse().ok());
                let proxy = links.open(Some(self.peer.number), other.number, port.unwrap_or_default()).await;
                let proxy = proxy.map_err(StartError::io("open a proxy"))?;
                detours.push((other.address.clone(), proxy.to_string()));
            }
        }
        let link = provisioning.links().cloned().map(|links| MemberLinks { links, member: self.peer.number });
        let host = host(&self.peer.name);
        let membership = Some(Membership { own: self.peer, others, entry, detours });
        match provisioning {
            Provisioning::Docker { engine, network } => {
                let (run, wanted) = (&options.run_label, options.container_network);
                let clients = Arc::new(ClientNetwork::create(engine, &host, run, wanted).await?);
                let endpoint = Some(NetworkEndpoint { network: Arc::clone(network), host, clients });
                DockerServer::start(engine, backend, &options, self.ports, membership, endpoint, None)
                    .await
                    .map(Running::docker)
            }
            Provisioning::HostNetwork { engine, .. } => {
                DockerServer::start(engine, backend, &options, self.ports, membership, None, link)
                    .await
                    .map(Running::docker)
            }
            Provisioning::Native { program, .. } => {
                NativeServer::start(backend, program, &options, self.ports, membership, link)
                    .await
                    .map(Running::native)
            }
        }
    }
}

/// Whether the member gets its own proxy to each other member. Joiners do not, because the founders were not configured
/// with proxies for them.
fn takes_detours(backend: Server, entry: Entry) -> bool {
    entry == Entry::Founder && backend.recipe().members().is_some_and(Members::take_detours)
}

/// The name of a member's container, which is also its host name on the peer network.
fn host(member: &str) -> String {
    format!("queuebench-{member}")
}
