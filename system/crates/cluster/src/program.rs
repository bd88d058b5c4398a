//! The node as a program: flags, lifecycle and exit codes. `clusternode` is a thin wrapper around it.
//!
//! It exits with 0 on SIGINT or SIGTERM, and with 1 if it cannot start or its disk fails. A second signal ends it at
//! once.

use std::{
    error::Error,
    net::{IpAddr, SocketAddr},
    num::NonZeroUsize,
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Parser;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use tokio::signal::unix::{SignalKind, signal};

use super::{Builder, Event, Hooks, Options, health::HealthSettings, node::is_loopback, tls::TlsOptions};
use queuebench_raft::program;

/// A node of a cluster that shares members, partitions, custom data and locks.
#[derive(Parser)]
#[command(name = "clusternode", version)]
pub struct Args {
    /// Id of this node, unique in the cluster; required
    #[arg(long, env = "NODE_ID", default_value = "")]
    node_id: String,
    /// Display name; derived from the id by default
    #[arg(long, env = "NODE_NAME", default_value = "")]
    node_name: String,
    /// Where HTTP listens, `:8080` or `host:8080`
    #[arg(long, env = "HTTP_ADDR")]
    http_addr: Option<String>,
    /// HTTP port; ignored if an HTTP address is given
    #[arg(long, env = "HTTP_PORT", default_value_t = 8_080)]
    http_port: u16,
    /// Host of the HTTP port, `::` for all interfaces; by default 127.0.0.1, or all interfaces if the Raft address or an
    /// advertised address names a host other than loopback
    #[arg(long, env = "BIND_HOST", default_value = "", hide_default_value = true)]
    bind_host: String,
    /// Where Raft listens; derived from the HTTP address by default
    #[arg(long, env = "RAFT_ADDR", default_value = "")]
    raft_addr: String,
    /// HTTP address to advertise, if it differs from the listen address
    #[arg(long, env = "ADVERTISE_ADDR", default_value = "")]
    advertise_addr: String,
    /// Raft address to advertise, if it differs from the listen address
    #[arg(long, env = "ADVERTISE_RAFT_ADDR", default_value = "")]
    advertise_raft_addr: String,
    /// Bootstrap a cluster unless a known member has one; a node without known members always bootstraps
    #[arg(long, env = "BOOTSTRAP", action = clap::ArgAction::Set, default_value = "false", value_parser = clap::builder::FalseyValueParser::new())]
    bootstrap: bool,
    /// HTTP addresses of known members, comma separated, without a scheme
    #[arg(long, env = "JOIN_ADDR", value_delimiter = ',')]
    join_addr: Vec<String>,
    /// Data directory
    #[arg(long, env = "DATA_DIR", default_value = "./clusterkit-data")]
    data_dir: PathBuf,
    /// Name of the cluster
    #[arg(long, env = "CLUSTER_NAME", default_value = "clusterkit-cluster")]
    cluster_name: String,
    /// Partition count of a new cluster; a non-numeric value means 16
    #[arg(long, env = "PARTITION_COUNT", default_value = "16")]
    partition_count: String,
    /// Replication factor of a new cluster; a non-numeric value means 3
    #[arg(long, env = "REPLICATION_FACTOR", default_value = "3")]
    replication_factor: String,
    /// Milliseconds without a leader before an election; 300 to 60000, at least twice the round trip between members
    #[arg(long, env = "ELECTION_MS", default_value_t = 500)]
    election_ms: u64,
    /// Remove members that do not answer
    #[arg(long, env = "HEALTH_CHECK", action = clap::ArgAction::Set, default_value = "true", value_parser = clap::builder::FalseyValueParser::new())]
    health_check: bool,
    /// Milliseconds between two health probes of the same member
    #[arg(long, env = "HEALTH_INTERVAL_MS", default_value_t = 5_000)]
    health_interval_ms: u64,
    /// Timeout of one health probe, in milliseconds
    #[arg(long, env = "HEALTH_TIMEOUT_MS", default_value_t = 2_000)]
    health_timeout_ms: u64,
    /// Consecutive failed probes before a member counts as failed
    #[arg(long, env = "HEALTH_FAILURES", default_value_t = 3)]
    health_failures: u32,
    /// Application addresses to publish, `name=host:port`, comma separated
    #[arg(long, env = "SERVICES", value_delimiter = ',', value_parser = service)]
    services: Vec<(String, String)>,
    /// Port of the application's store on this host; published as the service `kv`
    #[arg(long, env = "KV_PORT")]
    kv_port: Option<u16>,
    /// Shared secret required for joins and changes
    #[arg(long, env = "CLUSTER_SECRET", hide_env_values = true)]
    secret: Option<String>,
    /// Token required for removing members and rebalancing, instead of the secret
    #[arg(long, env = "CLUSTER_ADMIN_TOKEN", hide_env_values = true)]
    admin_token: Option<String>,
    /// Require the secret or a certificate for reads too; only /health and /ready stay open
    #[arg(long, env = "CLUSTER_PROTECT_READS", action = clap::ArgAction::Set, default_value = "false", value_parser = clap::builder::FalseyValueParser::new())]
    protect_reads: bool,
    /// This node's certificate (PEM): HTTP and Raft then speak TLS only
    #[arg(long, env = "TLS_CERT", requires_all = ["tls_key", "tls_authority"])]
    tls_cert: Option<PathBuf>,
    /// This node's private key (PEM)
    #[arg(long, env = "TLS_KEY", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Certificate authority of all members' certificates (PEM)
    #[arg(long, env = "TLS_AUTHORITY", requires = "tls_cert")]
    tls_authority: Option<PathBuf>,
    /// Require a member's certificate for joining, replication, administration and custom data
    #[arg(long, env = "TLS_CLIENT_CERTIFICATES", action = clap::ArgAction::Set, default_value = "false", value_parser = clap::builder::FalseyValueParser::new())]
    tls_client_certificates: bool,
    /// Form a single-node cluster from this node's data after a majority is permanently lost; set for one start
    #[arg(long, env = "FORCE_NEW_CLUSTER", action = clap::ArgAction::Set, default_value = "false", default_missing_value = "true", num_args = 0..=1, value_parser = clap::builder::FalseyValueParser::new())]
    force_new_cluster: bool,
    /// Bootstrap a cluster from this backup (`GET /backup`); ignored if the node already has data
    #[arg(long, env = "RESTORE")]
    restore: Option<PathBuf>,
    /// Leave the cluster on shutdown
    #[arg(long, env = "LEAVE_ON_STOP", value_parser = clap::builder::FalseyValueParser::new())]
    leave: bool,
    /// What to log, as in RUST_LOG
    #[arg(long, env = "LOG", default_value = "info,openraft=warn")]
    log: String,
}

/// Omits the secret and the admin token.
impl std::fmt::Debug for Args {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Args")
            .field("node_id", &self.node_id)
            .field("data_dir", &self.data_dir)
            .finish_non_exhaustive()
    }
}

fn service(text: &str) -> Result<(String, String), String> {
    let (name, address) = text.split_once('=').ok_or("a service is written name=host:port")?;
    Ok((name.to_owned(), address.to_owned()))
}

impl Args {
    /// Where HTTP listens. The node stays on loopback unless one of its addresses is for other machines.
    fn listen_address(&self) -> String {
        if let Some(address) = &self.http_addr {
            return address.clone();
        }
        let port = self.http_port;
        let own_addresses = [&self.raft_addr, &self.advertise_addr, &self.advertise_raft_addr];
        let serves_other_machines =
            own_addresses.iter().any(|address| !address.is_empty() && !is_loopback(address));
        match self.bind_host.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => format!(":{port}"),
            Ok(ip) => SocketAddr::new(ip, port).to_string(),
            Err(_) if !self.bind_host.is_empty() => format!("{}:{port}", self.bind_host),
            Err(_) if serves_other_machines => format!(":{port}"),
            Err(_) => format!("127.0.0.1:{port}"),
        }
    }

    /// Converts the flags to options. Fails rather than start a node without the requested protection.
    fn options(self) -> Result<Options, String> {
        if self.tls_client_certificates && self.tls_cert.is_none() {
            let missing = "TLS_CLIENT_CERTIFICATES (--tls-client-certificates) requires \
                           TLS: set TLS_CERT, TLS_KEY and TLS_AUTHORITY too";
            return Err(missing.to_owned());
        }
        let http_addr = self.listen_address();
        let files = self.tls_cert.zip(self.tls_key).zip(self.tls_authority);
        let tls = files.map(|((certificates, key), authority)| TlsOptions {
            certificates,
            key,
            authority,
            require_client_certificates: self.tls_client_certificates,
        });
        let store = self.kv_port.map(|port| ("kv".to_owned(), format!(":{port}")));
        let known = self.join_addr.into_iter().filter(|address| !address.is_empty());
        Ok(Options {
            node_name: self.node_name,
            raft_addr: self.raft_addr,
            advertise_addr: self.advertise_addr,
            advertise_raft_addr: self.advertise_raft_addr,
            data_dir: self.data_dir,
            cluster_name: self.cluster_name,
            partition_count: self.partition_count.parse().unwrap_or(0),
            replication_factor: self.replication_factor.parse().unwrap_or(0),
            join_addrs: known.collect(),
            bootstrap: self.bootstrap,
            remove_silent: self.health_check,
            health: HealthSettings {
                interval: Duration::from_millis(self.health_interval_ms),
                timeout: Duration::from_millis(self.health_timeout_ms),
                failure_threshold: self.health_failures,
            },
            // A `kv` entry in `--services` overrides `--kv-port`.
            services: store.into_iter().chain(self.services).collect(),
            shared_secret: self.secret.filter(|secret| !secret.is_empty()),
            admin_token: self.admin_token,
            tls,
            protect_reads: self.protect_reads,
            force_new_cluster: self.force_new_cluster,
            restore: self.restore,
            ..Options::new(self.node_id, http_addr)
        })
    }
}

/// Runs a node until it is asked to stop or fails. Installs logging for the whole process.
pub fn run(args: Args) -> ExitCode {
    let filter = args.log.clone();
    let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    program::run(&filter, cores, serve(args, Box::pin(shutdown_signal()), Box::pin(shutdown_signal())))
}

/// Runs a node on the caller's runtime, until it fails or `stop` ends. While it stops, `interrupted` ends it at once.
pub fn serve(
    args: Args,
    stop: BoxFuture<'static, ()>,
    interrupted: BoxFuture<'static, ()>,
) -> LocalBoxFuture<'static, Result<(), Box<dyn Error>>> {
    Box::pin(start_and_serve(args, stop, interrupted))
}

/// Logs cluster events. Events from commands carry the command's timestamp as `at`. These lines and their order are the
/// same on every node, so logs can be compared side by side.
struct Log;

impl Hooks for Log {
    fn event(&self, event: &Event) {
        match event {
            // There is one for each copy of a partition.
            Event::PartitionChange(change) => {
                tracing::debug!(at = %change.timestamp, ?change, "partition change");
            }
            Event::NodeJoin(join) => {
                tracing::info!(at = %join.timestamp, node = %join.node.id, size = join.cluster_size, "joined");
            }
            Event::NodeRejoin(rejoin) => {
                let (node, kind, away) = (&rejoin.node.id, rejoin.kind, rejoin.offline);
                tracing::info!(at = %rejoin.timestamp, %node, ?kind, ?away, "came back");
            }
            Event::NodeLeave(leave) => {
                tracing::info!(at = %leave.timestamp, node = %leave.node.id, reason = ?leave.reason, "left");
            }
            Event::RebalanceStart(start) => {
                tracing::debug!(at = %start.timestamp, ?start, "rebalance begins")
            }
            Event::RebalanceComplete(done) => {
                let (moved, trigger) = (done.rebalance.partitions_to_move, done.rebalance.trigger);
                let at = done.rebalance.timestamp;
                tracing::info!(%at, moved, ?trigger, took = ?done.duration, "rebalanced");
            }
            Event::LeaseEnd(end) => tracing::debug!(at = %end.timestamp, ?end, "a lease has ended"),
            // These events are local to this node.
            Event::HealthChange(change) => {
                tracing::warn!(status = ?change.status, silent = ?change.unhealthy_node_ids, "health changed");
            }
            Event::StateReplaced(replaced) => tracing::info!(?replaced, "caught up by a snapshot"),
        }
    }

    fn missed(&self, events: u64) {
        tracing::warn!(events, "the event logger fell behind and missed events");
    }
}

async fn start_and_serve(
    args: Args,
    stop: BoxFuture<'static, ()>,
    interrupted: BoxFuture<'static, ()>,
) -> Result<(), Box<dyn Error>> {
    let leave = args.leave;
    let election_timeout = Duration::from_millis(args.election_ms);
    let kit = Builder::from(args.options()?)
        .election_timeout(election_timeout)
        .hooks(Arc::new(Log))
        .start()
        .await?;
    let serving = async {
        // A program that starts nodes on free ports parses their addresses from this line.
        let (scheme, http) = (kit.0.settings.scheme(), kit.node().http_addr());
        tracing::info!(raft = kit.0.settings.raft_addr, "{} listening on {scheme}://{http}", kit.node_id());
        kit.failed().await
    };
    tokio::select! {
        // The first poll of `stop` installs the signal handlers. Whoever has read the address may send a signal.
        biased;
        () = stop => {}
        reason = serving => return Err(format!("this node has failed: {reason}").into()),
    }
    let end = async {
        if leave && let Err(error) = kit.leave().await {
            tracing::warn!(%error, "leaving the cluster failed; this node stops but remains a member");
        }
        kit.stop().await;
    };
    tokio::select! {
        () = end => {}
        () = interrupted => tracing::warn!("received a second shutdown signal; exiting now"),
    }
    Ok(())
}

async fn shutdown_signal() {
    let mut terminate = signal(SignalKind::terminate()).ok();
    let terminated = async {
        match &mut terminate {
            Some(terminate) => drop(terminate.recv().await),
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = terminated => {}
    }
}

#[cfg(test)]
mod tests {
    use queuebench_raft::timing::Timing;

    use super::*;
    use crate::client::PeerClient;

    #[test]
    fn a_node_listens_on_loopback_unless_an_address_says_otherwise() {
        for (flags, http, raft) in [
            ("", "127.0.0.1:8080", "127.0.0.1:10001"),
            ("--http-port 8081 --advertise-addr localhost:80", "127.0.0.1:8081", "127.0.0.1:10002"),
            ("--http-addr :8080", ":8080", "127.0.0.1:10001"),
            ("--http-addr :8080 --raft-addr :9001", ":8080", ":9001"),
            ("--bind-host :: --http-port 8081", ":8081", "127.0.0.1:10002"),
            ("--bind-host ::1", "[::1]:8080", "[::1]:10001"),
            ("--raft-addr :9001 --advertise-raft-addr node2:9001", ":8080", ":9001"),
            ("--raft-addr node2:9001", ":8080", "node2:9001"),
        ] {
            let line = format!("clusternode --node-id n {flags}");
            let settings = Args::parse_from(line.split_whitespace()).options().unwrap().check().unwrap();
            assert_eq!(
                (settings.http_listen.as_str(), settings.raft_listen.as_str()),
                (http, raft),
                "{flags}"
            );
        }
    }

    #[test]
    fn debug_output_hides_secrets() {
        let secret = || Some("hunter2".to_owned());
        let args = Args::parse_from(["clusternode", "--secret", "hunter2", "--admin-token", "hunter2"]);
        let options = Options { shared_secret: secret(), admin_token: secret(), ..Options::default() };
        let shown = format!("{args:?} {options:?} {:?}", PeerClient::new(secret(), None, Timing::default()));
        assert!(!shown.contains("hunter2") && shown.contains("shared_secret: Some"), "{shown}");
    }
}
