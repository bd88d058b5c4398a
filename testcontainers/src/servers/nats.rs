//! nats-server: JetStream on file storage, alone or in a cluster.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::rustls::crypto::ring;
use async_nats::{ConnectErrorKind, ConnectOptions};
use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;
use queuebench_queue::address::Address;
use queuebench_queue::nats::{take_login, with_login};

use crate::install::{GoPackage, Installer, Program};
use crate::machine::Invocation;
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::{ATTEMPT, LOGIN_REFUSED, NotReady, Ready, Target, repeat};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::UpgradeRules;
use crate::recipe::{
    CONFIG_DIR, ContainerSpec, Endpoint, Layout, Lookup, ProcessorQueue, Readiness, Recipe, Replicas,
};
use crate::request::{Credentials, External, MAX_PAYLOAD_BYTES, StartError, StartOptions};

mod dialect;
mod upgrade;

/// What is built where no server is installed.
const PACKAGE: GoPackage = GoPackage { program: "nats-server", version: VERSION, arguments: go_arguments };
const VERSION: &str = "2.15.2";
/// The oldest release line that is used from `PATH`.
const OLDEST: (u32, u32) = (2, 12);
/// The Go package of that version.
const GO_PACKAGE: &str = "github.com/nats-io/nats-server/v2";
/// The official image.
const IMAGE: &str = "nats:2.15.2";
/// The image that `testcontainers/images/build-local.sh` builds when no registry is reachable.
const LOCAL_IMAGE: &str = "queuebench/nats:2.15.2";
/// The configuration's file name.
const CONFIG_FILE: &str = "nats.conf";

/// The server.
#[derive(Debug)]
pub(super) struct Nats;

impl Replicas for Nats {
    fn share_identity(&self) -> bool {
        false
    }

    fn in_sync<'a>(&'a self, replicas: &'a [Endpoint]) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let mut followers = 0;
            for replica in replicas {
                // Fails while a stream or a consumer of this server is behind.
                monitor(replica, "/healthz").await?;
                // Only the leader lists the others.
                let known = monitor(replica, "/jsz").await?;
                let known = known["meta_cluster"]["replicas"].as_array().into_iter().flatten();
                followers = followers
                    .max(known.filter(|peer| peer["current"] == true && peer["offline"] != true).count());
            }
            if followers + 1 == replicas.len() {
                Ok(())
            } else {
                Err(format!("{followers} servers follow the leader"))
            }
        })
    }

    fn leader<'a>(&'a self, replicas: &'a [Endpoint], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            for (index, replica) in replicas.iter().enumerate() {
                let Ok(info) = monitor(replica, "/jsz?streams=true&stream-leader-only=true").await else {
                    continue;
                };
                let accounts = info["account_details"].as_array().into_iter().flatten();
                let mut streams =
                    accounts.filter_map(|account| account["stream_detail"].as_array()).flatten();
                if streams.any(|stream| stream["name"] == queue && stream["cluster"]["leader"].is_string()) {
                    return Some(index);
                }
            }
            None
        })
    }

    /// The leader of the cluster's own metadata, which alone lists the other replicas.
    fn last_to_upgrade<'a>(
        &'a self,
        replicas: &'a [Endpoint],
        _: &'a str,
    ) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            for (index, replica) in replicas.iter().enumerate() {
                if monitor(replica, "/jsz")
                    .await
                    .is_ok_and(|info| info["meta_cluster"]["replicas"].is_array())
                {
                    return Some(index);
                }
            }
            None
        })
    }
}

impl Recipe for Nats {
    /// The duplicate window fills for two minutes.
    fn slow_cycle(&self) -> Duration {
        Duration::from_secs(120)
    }

    fn address_variable(&self) -> Option<&'static str> {
        Some("NATS_URL")
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        let path = |name| lookup(name).map(PathBuf::from);
        // Move credentials out of the URL: the client ignores them there, and errors and records show addresses.
        let (servers, login) = take_login(&address);
        let tls = Credentials {
            tls_ca: path("NATS_CA"),
            tls_certificate: path("NATS_CERT"),
            tls_key: path("NATS_KEY"),
            ..Credentials::default()
        };
        let credentials = match login {
            Some(login) => tls.with_nats_auth(login),
            None => Credentials {
                user: lookup("NATS_USER"),
                password: lookup("NATS_PASSWORD"),
                token: lookup("NATS_TOKEN"),
                credentials_file: path("NATS_CREDS"),
                ..tls
            },
        };
        External { address: queuebench_queue::address::without_login(&servers.join(",")), credentials }
    }

    fn processor_environment(&self, queue: &ProcessorQueue<'_>) -> Option<Vec<(&'static str, String)>> {
        // The processor reads credentials only from the URL.
        let auth = queue.external.and_then(|external| external.credentials.nats_auth());
        let url = auth.map_or_else(|| queue.addresses.clone(), |auth| with_login(&queue.addresses, &auth));
        Some(vec![
            ("NATS_URL", url),
            ("NATS_REPLICAS", queue.replicas.to_string()),
            ("NATS_STREAM", queue.name.to_owned()),
        ])
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        Some(self)
    }

    fn payload_limit(&self) -> Option<&'static str> {
        Some("max_payload")
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("sync_interval", "2m"), ("max_payload", "1048576"), ("max_pending", "67108864")]
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Nats)
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        vec![(CONFIG_FILE, config(layout))]
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(repeat(limit, async move |_| attempt(target).await))
    }

    fn has_monitoring(&self) -> bool {
        true
    }

    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a> {
        Box::pin(async move {
            Ok(Program::installed(PACKAGE.program, OLDEST, &PACKAGE.cache_path(options)).await)
        })
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        upgrade::RULES
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its limit on stored bytes",
                signs: &["jetstream file resource limits exceeded for server"],
                keys: &["jetstream.max_file_store", "jetstream.max_file"],
                effect: Effect::GuardsDisk,
            },
            Limit {
                what: "its limit on bytes in memory",
                signs: &["jetstream memory resource limits exceeded for server"],
                keys: &["jetstream.max_memory_store", "jetstream.max_mem"],
                effect: Effect::Refuses,
            },
            // The log of 2.11 does not say which of those two it has reached, so the stream's storage decides.
            Limit {
                what: "its limit on stored bytes",
                signs: &["insufficient resources"],
                keys: &["jetstream.max_file_store", "jetstream.max_file"],
                effect: Effect::RefusesWithoutReason { unless: Some(("stream.storage", "memory")) },
            },
            Limit {
                what: "its limit on bytes in memory",
                signs: &["insufficient resources"],
                keys: &["jetstream.max_memory_store", "jetstream.max_mem"],
                effect: Effect::RefusesWithoutReason { unless: Some(("stream.storage", "file")) },
            },
            Limit {
                what: "its limit on connections",
                signs: &["maximum connections exceeded"],
                keys: &["max_connections", "max_conn"],
                effect: Effect::IsFull,
            },
            Limit {
                what: "its limit on the messages of a stream",
                signs: &["maximum messages exceeded"],
                keys: &["max_msgs"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its limit on the bytes of a stream",
                signs: &["maximum bytes exceeded"],
                keys: &["max_bytes"],
                effect: Effect::Refuses,
            },
        ]
    }

    fn releases(&self) -> &'static [Releases] {
        &[Releases { name: "NATS", oldest: "2.9", image: "nats:", installer: &PACKAGE }]
    }

    fn installer(&self) -> &dyn Installer {
        &PACKAGE
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        program.call(["-c".to_owned(), config_dir.join(CONFIG_FILE).display().to_string()])
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-nats:2.15.2", LOCAL_IMAGE]
    }

    fn published(&self, layout: &Layout) -> Vec<u16> {
        vec![layout.port, layout.side_port]
    }

    fn contained(&self, _: &Layout, _: Option<&Program>) -> ContainerSpec {
        // The entrypoint of the official image (and of its Alpine variant) hands arguments to the server.
        let arguments = vec!["-c".to_owned(), format!("{CONFIG_DIR}/{CONFIG_FILE}")];
        ContainerSpec { arguments, ..ContainerSpec::default() }
    }
}

async fn monitor(server: &Endpoint, path: &str) -> Result<serde_json::Value, String> {
    let url = server.monitoring_url.as_deref().unwrap_or_default();
    crate::machine::ask(crate::recipe::probe::host(url), "GET", path, &serde_json::Value::Null).await
}

fn go_arguments(_: &Path, version: &str) -> Result<Vec<String>, StartError> {
    Ok(vec!["install".into(), format!("{GO_PACKAGE}@v{version}")])
}

/// The configuration file. Strings are quoted, so a path with spaces stays one word.
fn config(layout: &Layout) -> String {
    let mut text = format!(
        "server_name: {name:?}\n\
         listen: \"{bind}:{port}\"\n\
         http: \"{bind}:{side_port}\"\n\
         max_payload: {message}\n\
         max_pending: {pending}\n\
         jetstream {{\n  store_dir: {data:?}\n",
        message = layout.needs.message_limit(),
        // The server drops a consumer for which more than this waits. Its default is 64 of the longest messages.
        pending = layout.needs.payload_bytes.max(MAX_PAYLOAD_BYTES).saturating_mul(64),
        name = layout.identity(),
        bind = layout.bind,
        port = layout.port,
        side_port = layout.side_port,
        data = layout.data_dir,
    );
    if layout.durability == Durability::PowerLoss {
        text.push_str("  sync_interval: always\n");
    }
    let _ = writeln!(text, "}}");
    let routes: Vec<_> =
        layout.membership.others.iter().map(|peer| format!("nats://{}", peer.peer_address)).collect();
    if !routes.is_empty() {
        let (port, own) = (layout.peer_port, &layout.membership.own.peer_address);
        let _ = writeln!(text, "cluster {{\n  name: queuebench\n  listen: \"127.0.0.1:{port}\"");
        let _ = writeln!(text, "  advertise: {own:?}\n  routes: {routes:?}\n}}");
    }
    text
}

/// Ready when a client connects, the server reports the configured name, and JetStream responds.
async fn attempt(target: &Target<'_>) -> Result<Ready, NotReady> {
    let servers: Vec<&str> = target.address.split(',').map(str::trim).collect();
    // A given server may ask for TLS, which panics without a default provider if a program links two.
    if target.identity.is_none() {
        #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
        let _ = ring::default_provider().install_default();
    }
    let is_denied = Arc::new(AtomicBool::new(false));
    let noted = Arc::clone(&is_denied);
    let client = options(target.credentials)
        .await
        .map_err(NotReady::Never)?
        .event_callback(move |event| {
            noted.fetch_or(
                event.to_string().to_lowercase().contains("permissions violation"),
                Ordering::Relaxed,
            );
            std::future::ready(())
        })
        .connection_timeout(ATTEMPT)
        .max_reconnects(0)
        .connect(servers)
        .await
        .map_err(|error| match error.kind() {
            ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
                NotReady::Never(LOGIN_REFUSED.to_owned())
            }
            _ => NotReady::Yet(error.to_string()),
        })?;
    let info = client.server_info();
    target.check_identity(&info.server_name)?;
    let domain =
        Address::read(target.address).ok().and_then(|mut address| address.parameters.remove("domain"));
    let mut jetstream = match &domain {
        Some(domain) => async_nats::jetstream::with_domain(client.clone(), domain),
        None => async_nats::jetstream::new(client.clone()),
    };
    jetstream.set_timeout(ATTEMPT);
    // The library's own type for this answer has fields that NATS 2.9 does not send.
    let account = match jetstream.request::<_, _, serde_json::Value>("INFO", &serde_json::json!({})).await {
        Ok(answer) => answer["error"]["description"].as_str().map_or(Ok(()), |it| Err(it.to_owned())),
        Err(error) => Err(error.to_string()),
    };
    let _ = client.drain().await;
    match account {
        Ok(()) => Ok(Ready { version: Some(info.version) }),
        // A user who only loads a service need not ask about the account.
        Err(_) if (info.jetstream || domain.is_some()) && is_denied.load(Ordering::Relaxed) => {
            Ok(Ready { version: Some(info.version) })
        }
        Err(reason) if let Some(domain) = domain => {
            Err(NotReady::Never(format!("no JetStream answers in the domain `{domain}`: {reason}")))
        }
        Err(reason) if !info.jetstream && target.identity.is_none() => Err(NotReady::Never(format!(
            "JetStream is not enabled: {reason}. To `load` a service behind a leaf node, add its domain to the address, \
             like `?domain=hub`"
        ))),
        Err(reason) => Err(NotReady::Yet(format!("JetStream does not answer: {reason}"))),
    }
}

async fn options(credentials: &Credentials) -> Result<ConnectOptions, String> {
    let mut options = ConnectOptions::new().name("queuebench probe");
    if let (Some(user), Some(password)) = (&credentials.user, &credentials.password) {
        options = options.user_and_password(user.clone(), password.clone());
    }
    if let Some(token) = &credentials.token {
        options = options.token(token.clone());
    }
    if let Some(file) = &credentials.credentials_file {
        options = options
            .credentials_file(file)
            .await
            .map_err(|error| format!("credentials file {}: {error}", file.display()))?;
    }
    if let Some(ca) = &credentials.tls_ca {
        options = options.add_root_certificates(ca.clone()).require_tls(true);
    }
    if let (Some(certificate), Some(key)) = (&credentials.tls_certificate, &credentials.tls_key) {
        options = options.add_client_certificate(certificate.clone(), key.clone()).require_tls(true);
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::sample;

    #[test]
    fn the_local_image_has_the_version_that_is_built() {
        let script = include_str!("../../images/build-local.sh");
        assert!(script.contains(&format!("nats_version={VERSION}\n")) && script.contains(GO_PACKAGE));
        assert_eq!(LOCAL_IMAGE, format!("queuebench/nats:{VERSION}"));
    }

    #[test]
    fn only_power_loss_syncs_each_message() {
        let mut layout = Layout { data_dir: "/a b/data".to_owned(), ..sample() };
        assert!(!config(&layout).contains("sync_interval"));
        assert!(config(&layout).contains("store_dir: \"/a b/data\""));
        layout.durability = Durability::PowerLoss;
        assert!(config(&layout).contains("sync_interval: always"));
    }
}
