//! A node's configuration: the user's [`Options`], and the validated [`Settings`].
//!
//! Validation runs before anything starts and reports all problems together. Two documented options have no field:
//! `SyncInterval`, because the replicated log is the only synchronisation, and `Logger`, because all logging uses
//! `tracing`.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use queuebench_raft::{address::Address, timing::Timing};
use queuebench_service::telemetry::redact;

use super::{
    command::ClusterConfig,
    health::HealthSettings,
    name::{NodeId, default_node_name},
    node::{
        Node, STATUS_ACTIVE, check_address, check_reachable, check_services, is_loopback, parse_address,
        with_host,
    },
    tls::TlsOptions,
};

const DEFAULT_CLUSTER_NAME: &str = "clusterkit-cluster";
const DEFAULT_SNAPSHOT_ENTRIES: u64 = 8_192;
/// The log retains this many entries in any case.
const MIN_SNAPSHOT_ENTRIES: u64 = 100;

/// A node's options. All fields but the first two have a default.
#[derive(Clone)]
pub struct Options {
    /// Id of this node; required.
    pub node_id: String,
    /// Where HTTP listens, `:8080` or `host:8080`; required, and published as it is.
    pub http_addr: String,
    /// The display name; derived from the id if empty.
    pub node_name: String,
    /// Where Raft listens; made from `http_addr` if empty. For `:8080` that is loopback.
    pub raft_addr: String,
    /// Where others reach this node's HTTP. If empty, `http_addr`; if that names no host, with the host of Raft.
    pub advertise_addr: String,
    /// Where others reach this node's Raft; `raft_addr` if empty.
    pub advertise_raft_addr: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The cluster's name; `clusterkit-cluster` if empty. A cluster with another name rejects this node, but a node
    /// with the default name joins any cluster. A node that has a cluster's data stays with that cluster.
    pub cluster_name: String,
    /// The partition count of a new cluster; 0 for 16. An existing cluster keeps its own.
    pub partition_count: u32,
    /// The replication factor of a new cluster, including the primary; 0 for 3.
    pub replication_factor: usize,
    /// HTTP addresses of known members, without a scheme. If empty, this node bootstraps a cluster, unless a member
    /// of the cluster that it founded before calls it back within two seconds.
    pub join_addrs: Vec<String>,
    /// Bootstraps a cluster despite `join_addrs`, unless one of those nodes reports an existing cluster. A node that
    /// has lost its disk therefore rejoins. The node waits at most 15 s for unresponsive nodes.
    pub bootstrap: bool,
    /// Whether members that do not answer are removed.
    pub remove_silent: bool,
    /// Health probe settings; a zero selects the default.
    pub health: HealthSettings,
    /// Application addresses, by service name.
    pub services: BTreeMap<String, String>,
    /// How long to wait after the last join or leave, so that one rebalance covers them all.
    pub rebalance_delay: Duration,
    /// Log entries between snapshots; 0 for 8,192. The log retains half as many. A member that has missed more receives
    /// a snapshot instead, and its hooks are notified.
    pub snapshot_entries: u64,
    /// The secret required for joins, changes, custom data and requests between members. `None` requires no secret.
    pub shared_secret: Option<String>,
    /// The token required for removing members and rebalancing over HTTP, instead of the secret or a certificate.
    pub admin_token: Option<String>,
    /// Encrypts HTTP and Raft, and optionally authenticates members by certificate.
    pub tls: Option<TlsOptions>,
    /// Whether reading members, partitions and metrics requires the same credentials as changing them. Only the probes
    /// `/health` and `/ready` then stay open.
    pub protect_reads: bool,
    /// Forms a single-node cluster from this node's data, after a majority is permanently lost. The other members are
    /// removed, and rejoin with empty data directories. It takes effect once; unset it for the next start.
    pub force_new_cluster: bool,
    /// A backup (`GET /backup`) from which this node bootstraps a new cluster, unless it already has data.
    pub restore: Option<PathBuf>,
}

queuebench_service::redacted_debug!(Options {
    node_id,
    http_addr,
    node_name,
    raft_addr,
    advertise_addr,
    advertise_raft_addr,
    data_dir,
    cluster_name,
    partition_count,
    replication_factor,
    join_addrs,
    bootstrap,
    remove_silent,
    health,
    services,
    rebalance_delay,
    snapshot_entries,
    shared_secret: redact::secret,
    admin_token: redact::secret,
    tls,
    protect_reads,
    force_new_cluster,
    restore
});

impl Default for Options {
    fn default() -> Self {
        Self {
            node_id: String::new(),
            http_addr: String::new(),
            node_name: String::new(),
            raft_addr: String::new(),
            advertise_addr: String::new(),
            advertise_raft_addr: String::new(),
            data_dir: "./clusterkit-data".into(),
            cluster_name: DEFAULT_CLUSTER_NAME.to_owned(),
            partition_count: 16,
            replication_factor: 3,
            join_addrs: Vec::new(),
            bootstrap: false,
            remove_silent: false,
            health: HealthSettings::default(),
            services: BTreeMap::new(),
            rebalance_delay: Duration::from_millis(250),
            snapshot_entries: DEFAULT_SNAPSHOT_ENTRIES,
            shared_secret: None,
            admin_token: None,
            tls: None,
            protect_reads: false,
            force_new_cluster: false,
            restore: None,
        }
    }
}

/// Everything that is wrong with the options, one problem a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct OptionsError(pub Vec<String>);

/// Options that have been checked and completed.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's published details.
    pub node: Node,
    /// Where HTTP listens; `:8080` is every address of this machine.
    pub http_listen: String,
    /// Where Raft listens, in the same format.
    pub raft_listen: String,
    /// Where others reach Raft.
    pub raft_addr: String,
    /// The settings to use if this node bootstraps a cluster.
    pub cluster: ClusterConfig,
    /// The options as they were written.
    pub options: Options,
}

/// The minimum probe interval and probe timeout.
const MIN_HEALTH: Duration = Duration::from_millis(10);

/// An election timeout spans at least three heartbeats.
const MIN_ELECTION: Duration = Duration::from_millis(300);
const MAX_ELECTION: Duration = Duration::from_secs(60);

/// The default Raft port for an HTTP port: 8080 gives 10001, 8081 gives 10002, and so on. 0 gives 0.
fn raft_port(http_port: u16) -> Option<u16> {
    if http_port == 0 {
        return Some(0);
    }
    let port = i32::from(http_port) - 8_080 + 10_001;
    u16::try_from(port).ok().filter(|port| *port > 0)
}

fn derive_raft_addr(http_addr: &str) -> Result<String, String> {
    if let Some(http) = parse_address(http_addr)
        && let Some(port) = raft_port(http.port)
    {
        return Ok(Address { port, ..http }.to_string());
    }
    Err(format!(
        "cannot derive a Raft port from HTTPAddr {http_addr:?} (its port + 1921 must be 1 to 65535): set RaftAddr"
    ))
}

impl Settings {
    /// Where a peer's Raft is reached, as a URL.
    #[must_use]
    pub fn raft_url(&self, address: &str) -> String {
        format!("{}://{address}", self.scheme())
    }

    /// The configured cluster name, unless it is the default.
    #[must_use]
    pub fn named_cluster(&self) -> Option<&str> {
        Some(self.cluster.cluster_name.as_str()).filter(|name| *name != DEFAULT_CLUSTER_NAME)
    }

    /// `https` with TLS, otherwise `http`. All members of a cluster use the same scheme.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        if self.options.tls.is_some() { "https" } else { "http" }
    }
}

impl Options {
    /// Options of a node with this id and HTTP address, and the defaults for the rest.
    #[must_use]
    pub fn new(node_id: impl Into<String>, http_addr: impl Into<String>) -> Self {
        Self { node_id: node_id.into(), http_addr: http_addr.into(), ..Self::default() }
    }

    pub(super) fn requires_certificates(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.require_client_certificates)
    }

    /// Checks and completes the options.
    ///
    /// # Errors
    ///
    /// Everything that is wrong.
    pub fn check(self) -> Result<Settings, OptionsError> {
        self.check_with(Timing::default())
    }

    pub(super) fn check_with(self, Timing { election }: Timing) -> Result<Settings, OptionsError> {
        let mut problems = Vec::new();
        if !(MIN_ELECTION..=MAX_ELECTION).contains(&election) {
            problems.push(format!(
                "the election timeout (ELECTION_MS) is {election:?}: want {MIN_ELECTION:?} to {MAX_ELECTION:?}"
            ));
        }
        let node_id = match self.node_id.as_str() {
            "" => Err("NodeID is required".to_owned()),
            text => text.parse::<NodeId>().map_err(|error| error.to_string()),
        };
        let node_id = node_id.map_err(|problem| problems.push(problem)).ok();
        let mut note = |checked: Result<(), String>| problems.extend(checked.err());
        let address = |field, text: &str| check_address(field, text).map_err(|error| error.to_string());
        note(match self.http_addr.as_str() {
            "" => Err("HTTPAddr is required".to_owned()),
            text => address("HTTPAddr", text),
        });
        let raft_addr = match self.raft_addr.as_str() {
            "" if self.http_addr.is_empty() => Ok(String::new()),
            "" => derive_raft_addr(&self.http_addr),
            text => address("RaftAddr", text).map(|()| text.to_owned()),
        };
        if !self.advertise_addr.is_empty() {
            note(address("AdvertiseAddr", &self.advertise_addr));
        }
        if !self.advertise_raft_addr.is_empty() {
            let reachable = check_reachable("AdvertiseRaftAddr", &self.advertise_raft_addr);
            note(reachable.map_err(|error| error.to_string()));
        }
        self.join_addrs.iter().for_each(|text| note(address("JoinAddr", text)));
        note(check_services(&self.services).map_err(|error| error.to_string()));
        let cluster = ClusterConfig {
            cluster_name: match self.cluster_name.as_str() {
                "" => DEFAULT_CLUSTER_NAME.to_owned(),
                name => name.to_owned(),
            },
            partition_count: if self.partition_count == 0 { 16 } else { self.partition_count },
            replication_factor: if self.replication_factor == 0 { 3 } else { self.replication_factor },
        };
        note(cluster.check());
        if let Some(secret) = &self.shared_secret
            && (secret.is_empty() || !secret.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            problems
                .push("SharedSecret: use one or more printable ASCII characters without spaces".to_owned());
        }
        if let Some(token) = &self.admin_token {
            problems.extend(queuebench_service::bearer::read("CLUSTER_ADMIN_TOKEN", token).err());
        }
        if self.protect_reads && self.shared_secret.is_none() && !self.requires_certificates() {
            problems.push("ProtectReads needs a shared secret, or TLS with client certificates".to_owned());
        }
        let health = self.health.or_default();
        if health.interval.min(health.timeout) < MIN_HEALTH {
            problems.push(format!("HealthCheck: interval and timeout must be at least {MIN_HEALTH:?}"));
        }
        let snapshot_entries =
            if self.snapshot_entries == 0 { DEFAULT_SNAPSHOT_ENTRIES } else { self.snapshot_entries };
        if snapshot_entries < MIN_SNAPSHOT_ENTRIES {
            problems
                .push(format!("SnapshotEntries {snapshot_entries}: must be at least {MIN_SNAPSHOT_ENTRIES}"));
        }
        let raft_listen = raft_addr.map_err(|problem| problems.push(problem)).ok();
        let raft_addr = match (&raft_listen, self.advertise_raft_addr.as_str()) {
            (Some(listen), "") => routable(listen).map_err(|problem| problems.push(problem)).ok(),
            (_, text) => Some(text.to_owned()),
        };
        if let Some(raft_addr) = &raft_addr
            && is_loopback(raft_addr)
            && !is_loopback(&self.advertise_addr)
            && !self.advertise_addr.is_empty()
        {
            problems.push(format!(
                "AdvertiseAddr {} is for other machines, but Raft is at {raft_addr}: set AdvertiseRaftAddr",
                self.advertise_addr
            ));
        }
        let (Some(id), Some(raft_listen), Some(raft_addr), true) =
            (node_id, raft_listen, raft_addr, problems.is_empty())
        else {
            return Err(OptionsError(problems));
        };
        let name = if self.node_name.is_empty() { default_node_name(&id) } else { self.node_name.clone() };
        let node = Node {
            id,
            ip: self.http_addr.clone(),
            port: 0,
            name,
            status: STATUS_ACTIVE.to_owned(),
            services: self.services.clone(),
            advertise_addr: match self.advertise_addr.as_str() {
                "" => at_host_of_raft(&self.http_addr, &raft_addr),
                given => Some(given.to_owned()),
            },
        };
        node.check().map_err(|error| OptionsError(vec![error.to_string()]))?;
        let http_listen = self.http_addr.clone();
        let options = Self { health, snapshot_entries, ..self };
        Ok(Settings { node, http_listen, raft_listen, raft_addr, cluster, options })
    }
}

/// The HTTP address to advertise for a node that listens everywhere and has its Raft peers on other machines. They would
/// take `:8080` for themselves.
fn at_host_of_raft(http_addr: &str, raft_addr: &str) -> Option<String> {
    let names_host = check_reachable("HTTPAddr", http_addr).is_ok();
    if names_host || is_loopback(raft_addr) {
        return None;
    }
    let host = parse_address(raft_addr)?.host;
    let port = parse_address(http_addr)?.port;
    Some(Address { host, port }.to_string())
}

/// The Raft address to advertise for a listen address. Rejects wildcard hosts; a bare port means loopback.
fn routable(listen: &str) -> Result<String, String> {
    let ip = parse_address(listen).and_then(|address| address.ip());
    if ip.is_some_and(|ip| ip.is_unspecified()) {
        return Err(format!("RaftAddr {listen} is no address others can reach: set AdvertiseRaftAddr"));
    }
    Ok(with_host(listen))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{HealthSettings, Options, Settings};

    fn check(options: Options) -> Result<Settings, String> {
        options.check().map_err(|error| error.to_string())
    }

    #[test]
    fn missing_options_are_reported_with_the_specified_messages() {
        let error = check(Options::default()).unwrap_err();
        assert_eq!(error, "NodeID is required\nHTTPAddr is required");
    }

    #[test]
    fn optional_settings_have_defaults() {
        let settings = check(Options::new("node-1", ":8080")).unwrap();
        assert_eq!((settings.node.name.as_str(), settings.node.ip.as_str()), ("Server-1", ":8080"));
        assert_eq!((settings.cluster.partition_count, settings.cluster.replication_factor), (16, 3));
        assert_eq!(settings.cluster.cluster_name, "clusterkit-cluster");
    }

    #[test]
    fn zeros_stand_for_the_defaults() {
        let health =
            HealthSettings { interval: Duration::ZERO, timeout: Duration::ZERO, failure_threshold: 0 };
        let options =
            Options { partition_count: 0, replication_factor: 0, health, ..Options::new("n", ":1") };
        let settings = check(options).unwrap();
        assert_eq!(settings.options.health, HealthSettings::default());
        assert_eq!((settings.cluster.partition_count, settings.cluster.replication_factor), (16, 3));
        assert_eq!(
            check(Options { snapshot_entries: 0, ..Options::new("n", ":1") })
                .unwrap()
                .options
                .snapshot_entries,
            8_192
        );
        let too_often = Options { snapshot_entries: 99, ..Options::new("n", ":1") };
        assert!(check(too_often).unwrap_err().contains("SnapshotEntries 99: must be at least 100"));
        let health = HealthSettings { interval: Duration::from_nanos(1), ..health };
        assert!(check(Options { health, ..Options::new("n", ":1") }).unwrap_err().contains("at least 10ms"));
    }

    #[test]
    fn raft_addresses_follow_from_http_addresses() {
        for (http, raft) in [
            (":8080", "127.0.0.1:10001"),
            (":8081", "127.0.0.1:10002"),
            (":18080", "127.0.0.1:20001"),
            ("10.0.0.5:8080", "10.0.0.5:10001"),
            ("127.0.0.1:0", "127.0.0.1:0"),
        ] {
            assert_eq!(check(Options::new("n", http)).unwrap().raft_addr, raft);
        }
        assert!(check(Options::new("n", ":64000")).unwrap_err().contains("set RaftAddr"));
    }

    #[test]
    fn a_wildcard_address_cannot_be_advertised() {
        let options = || Options { raft_addr: "0.0.0.0:9001".to_owned(), ..Options::new("n", ":8080") };
        assert!(check(options()).unwrap_err().contains("set AdvertiseRaftAddr"));
        let advertise_raft_addr = "10.0.0.5:9001".to_owned();
        let settings = check(Options { advertise_raft_addr, ..options() }).unwrap();
        assert_eq!(
            (settings.raft_addr.as_str(), settings.raft_listen.as_str()),
            ("10.0.0.5:9001", "0.0.0.0:9001")
        );
        for nowhere in [":9001", "0.0.0.0:9001", "[::]:9001"] {
            let advertise_raft_addr = nowhere.to_owned();
            let error = check(Options { advertise_raft_addr, ..options() }).unwrap_err();
            assert!(error.contains("AdvertiseRaftAddr") && error.contains(nowhere), "{error}");
        }
    }

    #[test]
    fn a_remotely_reachable_node_needs_a_reachable_raft_address() {
        let options = |advertise_addr: &str| Options {
            advertise_addr: advertise_addr.to_owned(),
            ..Options::new("n", ":8080")
        };
        assert!(check(options("10.0.0.5:8080")).unwrap_err().contains("set AdvertiseRaftAddr"));
        let advertise_raft_addr = "10.0.0.5:9001".to_owned();
        check(Options { advertise_raft_addr, ..options("10.0.0.5:8080") }).unwrap();
        for here in ["localhost:8080", "127.0.0.1:8080", "[::1]:8080", ":8080"] {
            check(options(here)).unwrap();
        }
    }

    #[test]
    fn http_without_a_host_is_reached_at_the_host_of_raft() {
        for (http, raft, reached) in [
            (":8080", "node2:9001", "node2:8080"),
            ("0.0.0.0:8080", "[fd00::2]:9001", "[fd00::2]:8080"),
            ("10.0.0.5:8080", "node2:9001", "10.0.0.5:8080"),
            (":8080", ":9001", "127.0.0.1:8080"),
        ] {
            let node = check(Options { raft_addr: raft.to_owned(), ..Options::new("n", http) }).unwrap().node;
            assert_eq!((node.ip.as_str(), node.http_addr().as_str()), (http, reached));
        }
    }

    #[test]
    fn an_empty_cluster_name_is_the_default_one() {
        let settings = check(Options { cluster_name: String::new(), ..Options::new("n", ":1") }).unwrap();
        assert_eq!(settings.cluster.cluster_name, "clusterkit-cluster");
    }

    #[test]
    fn all_problems_are_reported_together() {
        let error = check(Options {
            cluster_name: "../c".to_owned(),
            join_addrs: vec!["http://h".to_owned()],
            services: [("kv".to_owned(), "9080".to_owned())].into(),
            ..Options::new("a/b", "host")
        })
        .unwrap_err();
        for part in ["node id", "HTTPAddr", "JoinAddr", "invalid service address", "cluster name"] {
            assert!(error.contains(part), "{part} is not in {error}");
        }
    }
}
