//! The `kvnode` program: flags, start, shutdown and exit codes.
//!
//! Exits with 0 on SIGINT or SIGTERM, and 1 when it cannot start or has failed.

use std::{
    error::Error, io, net::SocketAddr, num::NonZeroUsize, path::PathBuf, process::ExitCode, sync::Arc,
    time::Duration,
};

use clap::{Parser, builder::FalseyValueParser};
use futures_util::future::{BoxFuture, LocalBoxFuture};
use jiff::{Span, SpanRelativeTo};
use opentelemetry::trace::TracerProvider as _;
use tokio::signal::unix::SignalKind;

use super::{
    server::{KvConfig, KvServer, Ports, Secrets},
    service::Limits,
};
use queuebench_raft::{
    address::MemberUrl,
    disk::RealDisk,
    identity::Membership,
    node::{NodeConfig, watchdog},
    program,
    serve::Listener,
    tls::TlsOptions,
};
use queuebench_service::{bearer, telemetry::logging};

/// A member of a durable, linearizable key-value cluster.
#[derive(Parser)]
#[command(name = "kvnode", version)]
pub struct Args {
    /// Name of this node, unique in the cluster
    #[arg(long, env = "KV_ID")]
    id: String,
    /// Address to listen on, for clients and peers; without a host, on all interfaces
    /// [default: 127.0.0.1:8081, or :8081 if --advertise names a host other than loopback]
    #[arg(long, env = "KV_ADDR")]
    addr: Option<String>,
    /// Public URL of this node; localhost and the port it listens on if not given
    #[arg(long, env = "KV_ADVERTISE", value_parser = url)]
    advertise: Option<String>,
    /// URLs of the other founding members, comma separated; none for a cluster of one
    #[arg(long, env = "KV_PEERS", default_value = "", hide_default_value = true, value_parser = urls)]
    peers: Urls,
    /// Separate address for peer connections; peers that connect to --addr are redirected there
    #[arg(long, env = "KV_RAFT_ADDR")]
    raft_addr: Option<String>,
    /// Address of the gRPC API; off if not given
    #[arg(long, env = "KV_GRPC_ADDR")]
    grpc_addr: Option<String>,
    /// Data directory
    #[arg(long, env = "KV_DATA")]
    data: PathBuf,
    /// Start empty and wait to be added to a cluster
    #[arg(long, env = "KV_JOIN", value_parser = FalseyValueParser::new())]
    join: bool,
    /// Turn this node's data directory into a single-node cluster, after the other members are permanently lost; acts
    /// once, and again only after a start without it
    #[arg(long, env = "KV_FORCE_NEW_CLUSTER", value_parser = FalseyValueParser::new())]
    force_new_cluster: bool,
    /// Log entries after which a snapshot is taken; large entries cause one sooner
    #[arg(long, env = "KV_SNAPSHOT_ENTRIES", default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(10..))]
    snapshot_entries: u64,
    /// Estimated bytes of data at which writes stop; 0 for the default of 2 GiB, negative for no limit
    #[arg(long, env = "KV_QUOTA_BYTES", default_value_t = 0, allow_negative_numbers = true)]
    quota_bytes: i64,
    /// Revisions of history to keep; older ones are compacted continuously; 0 keeps all
    #[arg(long, env = "KV_HISTORY_REVISIONS", default_value_t = Limits::default().history_revisions)]
    history_revisions: u64,
    /// Maximum number of client connections; by default 10,000, or fewer under a lower open-file limit
    #[arg(long, env = "KV_CONNECTIONS")]
    connections: Option<NonZeroUsize>,
    /// Milliseconds between heartbeats; the node raises --election-ms to three times this, if it is less
    #[arg(long, env = "KV_HEARTBEAT_MS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(10..))]
    heartbeat_ms: u64,
    /// Minimum milliseconds without a leader before an election; a disk flush must take at most a third of it
    #[arg(long, env = "KV_ELECTION_MS", default_value_t = 500, value_parser = clap::value_parser!(u64).range(50..))]
    election_ms: u64,
    /// Pre-allocated bytes of a log segment; smaller ones lower the most disk space that a member takes
    #[arg(long, env = "KV_SEGMENT_BYTES", default_value_t = 64 << 20, value_parser = clap::value_parser!(u64).range(65_536..))]
    segment_bytes: u64,
    /// Reach the peer with this public URL at another one, as in http://kv2:8080=http://127.0.0.1:9002;
    /// repeated or comma separated
    #[arg(long, env = "KV_DETOURS", value_delimiter = ',', value_name = "URL=URL", value_parser = detour)]
    detour: Vec<(String, String)>,
    /// This node's certificate (PEM), valid for server and client authentication; all ports then accept only TLS, and
    /// the URLs of this node and its peers must begin with https
    #[arg(long, env = "KV_TLS_CERT", requires_all = ["tls_key", "tls_authority"])]
    tls_cert: Option<PathBuf>,
    /// Its private key (PEM)
    #[arg(long, env = "KV_TLS_KEY", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// The authority of all members' certificates (PEM)
    #[arg(long, env = "KV_TLS_AUTHORITY", requires = "tls_cert")]
    tls_authority: Option<PathBuf>,
    /// Require a certificate of that authority from clients too, not only from peers
    #[arg(long, env = "KV_TLS_CLIENT_CERTIFICATES", value_parser = FalseyValueParser::new(), requires = "tls_cert")]
    tls_client_certificates: bool,
    /// Secret that members present to each other to replicate; the same on all members
    #[arg(long, env = "KV_CLUSTER_SECRET", hide_env_values = true)]
    cluster_secret: Option<String>,
    /// Bearer token for changing members, transferring leadership and clearing alarms
    #[arg(long, env = "KV_ADMIN_TOKEN", hide_env_values = true)]
    admin_token: Option<String>,
    /// Where to export traces by OTLP (gRPC), as in http://localhost:4317; off if not given
    #[arg(long, env = "OTEL_EXPORTER_OTLP_ENDPOINT")]
    otlp_endpoint: Option<String>,
    /// Runtime threads; one is fastest when several nodes share few cores
    #[arg(long, env = "KV_THREADS", default_value_t = program::threads())]
    threads: NonZeroUsize,
    /// What to log, as in RUST_LOG
    #[arg(long, env = "KV_LOG", default_value = "info,openraft=warn")]
    log: String,
}

/// Omits the secret and the admin token.
impl std::fmt::Debug for Args {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Args").field("id", &self.id).field("data", &self.data).finish_non_exhaustive()
    }
}

/// A larger quota is accepted with a warning, because restarts and snapshots become slow.
const QUOTA_BYTES_WARNED: u64 = 8 << 30;
const DURATION_SECONDS_MAX: f64 = 86_400.0;

/// URLs without their closing slash.
#[derive(Debug, Clone)]
struct Urls(Vec<String>);

/// Parses the URL of a node: scheme, host and port.
///
/// # Errors
/// A message that says what is wrong with the URL.
pub fn url(text: &str) -> Result<String, String> {
    let url = text.trim().trim_end_matches('/');
    match MemberUrl::parse(url) {
        Some(parsed) if parsed.path.is_empty() => Ok(url.to_owned()),
        _ => Err(
            "a URL must be of the form http://host:port or https://host:port, an IPv6 address in brackets: \
                  http://[::1]:8081"
                .into(),
        ),
    }
}

/// Parses a time of up to a day, as in `500ms`, `1m` or `1m30s`. A number alone means seconds.
///
/// # Errors
/// A message that says what would be right.
pub fn duration(text: &str) -> Result<Duration, String> {
    let seconds = match text.parse::<Span>() {
        Ok(span) => span.to_duration(SpanRelativeTo::days_are_24_hours()).ok().map(|time| time.as_secs_f64()),
        Err(_) => float_seconds(text),
    };
    match seconds {
        Some(seconds) if seconds > 0.0 && seconds <= DURATION_SECONDS_MAX => {
            Ok(Duration::from_secs_f64(seconds))
        }
        _ => Err("use a time of up to a day, as in 5, 5s, 500ms or 1m30s".into()),
    }
}

/// Seconds or milliseconds as any floating-point number, such as `5`, `.5s` or `1e3ms`, which jiff's format does not have.
fn float_seconds(text: &str) -> Option<f64> {
    match text.strip_suffix("ms") {
        Some(milliseconds) => Some(milliseconds.parse::<f64>().ok()? / 1000.0),
        None => text.strip_suffix('s').unwrap_or(text).parse().ok(),
    }
}

fn urls(text: &str) -> Result<Urls, String> {
    let given = text.split(',').filter(|part| !part.trim().is_empty());
    given.map(url).collect::<Result<_, _>>().map(Urls)
}

fn detour(text: &str) -> Result<(String, String), String> {
    let (public, other) = text.split_once('=').ok_or("a detour must be of the form URL=URL")?;
    Ok((url(public)?, url(other)?))
}

/// Runs a node until it is asked to stop or fails. Installs logging for the whole process.
pub fn run(args: Args) -> ExitCode {
    let (filter, threads) = (args.log.clone(), args.threads);
    let interrupted = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    program::run(&filter, threads, serve(args, Box::pin(shutdown_signal()), Box::pin(interrupted)))
}

async fn shutdown_signal() -> io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(SignalKind::terminate())?;
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// Runs a node on the caller's runtime, until it fails or `stop` ends. While it stops, `interrupted` ends it at once.
pub fn serve(
    args: Args,
    stop: BoxFuture<'static, io::Result<()>>,
    interrupted: BoxFuture<'static, ()>,
) -> LocalBoxFuture<'static, Result<(), Box<dyn Error>>> {
    Box::pin(start_and_serve(args, stop, interrupted))
}

async fn bind(flag: &str, address: &str) -> Result<Listener, String> {
    Listener::bind(address).await.map_err(|error| format!("{flag} {address}: {error}"))
}

async fn bind_if(flag: &str, address: Option<&String>) -> Result<Option<Listener>, String> {
    match address.filter(|address| !address.is_empty()) {
        Some(address) => bind(flag, address).await.map(Some),
        None => Ok(None),
    }
}

impl Args {
    /// Where clients and peers are served. The node stays on loopback unless one of its addresses is for other machines.
    fn listen_address(&self) -> &str {
        if let Some(address) = &self.addr {
            return address;
        }
        match self.advertise.as_deref().and_then(MemberUrl::parse) {
            Some(url) if !url.address.is_loopback() => ":8081",
            _ => "127.0.0.1:8081",
        }
    }

    fn tls(&self) -> Option<TlsOptions> {
        let files = self.tls_cert.clone().zip(self.tls_key.clone()).zip(self.tls_authority.clone());
        files.map(|((certificates, key), authority)| TlsOptions {
            certificates,
            key,
            authority,
            require_client_certificates: self.tls_client_certificates,
        })
    }

    fn secrets(&self) -> Result<Secrets, String> {
        let read = |setting, text: &Option<String>| {
            text.as_ref().map(|text| bearer::read(setting, text)).transpose()
        };
        Ok(Secrets {
            cluster: read("KV_CLUSTER_SECRET", &self.cluster_secret)?,
            admin: read("KV_ADMIN_TOKEN", &self.admin_token)?,
        })
    }

    fn limits(&self) -> Limits {
        let quota_bytes = match self.quota_bytes {
            0 => Limits::default().quota_bytes,
            // Negative: no limit.
            bytes => u64::try_from(bytes).unwrap_or(0),
        };
        if quota_bytes > QUOTA_BYTES_WARNED {
            tracing::warn!(
                quota_bytes,
                "the quota is over 8 GiB: all of it is held in memory and in snapshots"
            );
        }
        Limits { quota_bytes, history_revisions: self.history_revisions }
    }

    /// Builds the node's configuration from the flags and the bound address.
    fn node(&self, address: SocketAddr) -> Result<NodeConfig, String> {
        let scheme = if self.tls_cert.is_some() { "https" } else { "http" };
        let own = self.advertise.clone();
        let own = own.unwrap_or_else(|| format!("{scheme}://localhost:{}", address.port()));
        let mut founders = self.peers.0.clone();
        founders.push(own.clone());
        for url in &founders {
            if MemberUrl::parse(url).is_none_or(|given| given.scheme != scheme) {
                return Err(format!(
                    "{url}: members with --tls-cert are reached by https, those without by http"
                ));
            }
        }
        founders.sort();
        founders.dedup();
        let membership = match (self.join, self.peers.0.is_empty()) {
            (true, true) => Membership::Joiner,
            (true, false) => return Err("--join waits to be added and takes no --peers".into()),
            (false, _) => Membership::Founder(founders),
        };
        Ok(NodeConfig {
            heartbeat: Duration::from_millis(self.heartbeat_ms),
            election_timeout: Duration::from_millis(self.election_ms),
            snapshot_entries: self.snapshot_entries,
            segment_bytes: self.segment_bytes,
            detours: self.detour.iter().cloned().collect(),
            // With several threads, an inline flush would hold up tasks that the other threads cannot steal.
            flush_in_place: self.threads.get() == 1,
            force_new_cluster: self.force_new_cluster,
            ..NodeConfig::new(&self.id, &own, membership, &self.data)
        })
    }
}

async fn start_and_serve(
    args: Args,
    stop: BoxFuture<'static, io::Result<()>>,
    interrupted: BoxFuture<'static, ()>,
) -> Result<(), Box<dyn Error>> {
    let listeners = Ports {
        http: bind("--addr", args.listen_address()).await?,
        grpc: bind_if("--grpc-addr", args.grpc_addr.as_ref()).await?,
        peers: bind_if("--raft-addr", args.raft_addr.as_ref()).await?,
    };
    let node = args.node(listeners.http.local_addr()?)?;
    let (url, flush_in_place) = (node.url.clone(), node.flush_in_place);
    let endpoint = args.otlp_endpoint.as_ref().filter(|endpoint| !endpoint.is_empty());
    let traces = endpoint.map(|endpoint| logging::provider("kvnode", endpoint)).transpose()?;
    let tracer = traces.as_ref().map(|traces| traces.tracer("kvnode"));
    let connections = args.connections.map(NonZeroUsize::get);
    let config = KvConfig { node, limits: args.limits(), tls: args.tls(), tracer, connections };
    let server = KvServer::launch(listeners, config, Arc::new(RealDisk), args.secrets()?).await?;
    if flush_in_place {
        watchdog::spawn_disk_watchdog(server.kv().node(), |reason| {
            tracing::error!(reason, "this node exits");
            std::process::exit(1);
        })?;
    }
    tracing::info!(id = args.id, address = %server.address(), url, "serving");
    let ended = run_until_signal(server, stop, interrupted).await;
    if let Some(traces) = traces {
        // Exports the remaining spans and waits for that.
        let sent = tokio::task::spawn_blocking(move || traces.shutdown()).await?;
        if let Err(error) = sent {
            tracing::warn!(%error, "traces were not all exported");
        }
    }
    ended
}

async fn run_until_signal(
    server: KvServer,
    stop: BoxFuture<'static, io::Result<()>>,
    interrupted: BoxFuture<'static, ()>,
) -> Result<(), Box<dyn Error>> {
    let mut fatal = server.kv().node().fatal();
    tokio::select! {
        signalled = stop => signalled?,
        failed = fatal.wait_for(Option::is_some) => {
            let reason = failed.ok().and_then(|reason| reason.clone());
            // Acknowledged writes are on disk, and a failed node cannot shut down cleanly.
            return Err(reason.unwrap_or_else(|| "this node has failed".into()).into());
        }
    }
    tracing::info!("stopping");
    tokio::select! {
        () = server.shutdown() => Ok(()),
        () = interrupted => Err("interrupted again".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::{duration, url};

    #[test]
    fn a_duration_has_units_or_is_a_number_of_seconds() {
        for (text, milliseconds) in [
            ("1m", 60_000),
            ("1m30s", 90_000),
            ("2 minutes", 120_000),
            ("1d", 86_400_000),
            ("500ms", 500),
            ("1.5s", 1500),
            ("5", 5000),
            ("0.25", 250),
            (".5s", 500),
            ("1e3ms", 1000),
        ] {
            assert_eq!(duration(text).unwrap().as_millis(), milliseconds, "{text}");
        }
        for bad in ["", "0", "0s", "-1s", "1m ago", "25h", "1 month", "soon", "NaN", "inf"] {
            assert!(duration(bad).unwrap_err().contains("up to a day"), "{bad}");
        }
    }

    #[test]
    fn urls_name_a_host_and_a_port() {
        for good in ["http://kv1:8080", "https://10.0.0.1:1/", "http://[::1]:8081"] {
            assert_eq!(url(good).unwrap(), good.trim_end_matches('/'));
        }
        for bad in
            ["kv1:8080", "http://kv1", "http://:8080", "http://::1:8081", "http://[::1:8081", "http://a/b:1"]
        {
            assert!(url(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_node_listens_on_loopback_unless_an_address_says_otherwise() {
        for (flags, wanted) in [
            ("", "127.0.0.1:8081"),
            ("--advertise http://localhost:8081", "127.0.0.1:8081"),
            ("--advertise http://kv1:8081", ":8081"),
            ("--advertise http://kv1:8081 --addr 127.0.0.1:9", "127.0.0.1:9"),
            ("--addr :8080", ":8080"),
        ] {
            let line = format!("kvnode --id a --data d {flags}");
            let args = <super::Args as clap::Parser>::parse_from(line.split_whitespace());
            assert_eq!(args.listen_address(), wanted, "{flags}");
        }
    }

    #[test]
    fn debug_output_hides_secrets() {
        let line = "kvnode --id a --data d --cluster-secret hunter2 --admin-token hunter2";
        let shown = format!("{:?}", <super::Args as clap::Parser>::parse_from(line.split(' ')));
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}
