//! RabbitMQ: one node, or several that find each other from a list.

use std::fmt::Write as _;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, thread};

use futures_util::future::LocalBoxFuture;
use queuebench_queue::client::{Client as _, QueueSpec};
use queuebench_queue::message::Message;
use queuebench_queue::rabbitmq::{Rabbitmq as Queue, RabbitmqConfig, inspect, other_product, read_address};
use queuebench_queue::{Outcome, Producer, Queue as _};

use crate::install::{CondaPackage, Installer, Program};
use crate::machine::{Invocation, is_executable, on_path};
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::{Ready, Target, repeat};
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::UpgradeRules;
use crate::recipe::{
    CONDA_IMAGE, ContainerSpec, Endpoint, Layout, Lookup, Peer, Readiness, Recipe, Replicas,
};
use crate::request::{External, StartError, StartOptions, of_url};

mod dialect;
mod upgrade;

/// Makes an Erlang node listen for its peers on loopback only.
const ON_LOOPBACK: &str = "-kernel inet_dist_use_interface {127,0,0,1}";
/// What is installed if no server is found. Its start scripts do not quote their own paths.
const PACKAGE: CondaPackage =
    CondaPackage { name: PROGRAM, version: "4.2", program: PROGRAM, takes_spaces: false };
/// The package of conda-forge, and the program in it.
const PROGRAM: &str = "rabbitmq-server";
/// The actual server in a Linux distribution's package. The wrapper on `PATH` starts only the system's own node.
const PACKAGED: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
/// The official image.
const IMAGE: &str = "rabbitmq:4.2";
const CONFIG_FILE: &str = "rabbitmq.conf";
/// The default of `max_message_size`.
const USUAL_PAYLOAD_BYTES: usize = 16 << 20;
const PLUGINS_FILE: &str = "enabled_plugins";

/// The server.
#[derive(Debug)]
pub(super) struct Rabbitmq;

impl Recipe for Rabbitmq {
    fn address_variable(&self) -> Option<&'static str> {
        Some("AMQP_URL")
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        let Ok(url) = read_address(&address) else { return External::at(address) };
        let variables = ["AMQP_USER", "AMQP_PASSWORD", "AMQP_CA", "AMQP_CERT", "AMQP_KEY"];
        of_url(&url, url.scheme == "amqps", variables, lookup)
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        read_address(address).map(drop)
    }

    fn url(&self, address: &str, _: Option<&str>) -> Option<String> {
        Some(format!("amqp://guest:guest@{address}"))
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        Some(self)
    }

    fn payload_limit(&self) -> Option<&'static str> {
        Some("max_message_size")
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("max_message_size", "16777216")]
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Rabbitmq)
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        let mut text = format!(
            "listeners.tcp.default = {bind}:{port}\n\
             cluster_name = {identity}\n\
             loopback_users = none\n\
             log.console.use_colors = off\n\
             log.connection.level = warning\n",
            bind = layout.bind,
            port = layout.port,
            identity = layout.identity(),
        );
        // It would set its memory alarm by the machine's memory, and be killed before it holds publishers back.
        if let Some(bytes) = layout.needs.setup.memory_bytes {
            let _ = writeln!(text, "total_memory_available_override_value = {bytes}");
        }
        if layout.needs.payload_bytes > USUAL_PAYLOAD_BYTES {
            let _ = writeln!(text, "max_message_size = {}", layout.needs.payload_bytes);
        }
        if !layout.membership.others.is_empty() {
            for peer in layout.membership.all() {
                let _ = writeln!(
                    text,
                    "cluster_formation.classic_config.nodes.{} = {}",
                    peer.number,
                    node_name(peer)
                );
            }
        }
        vec![(CONFIG_FILE, text), (PLUGINS_FILE, "[].\n".to_owned())]
    }

    fn environment(
        &self,
        layout: &Layout,
        config_dir: &Path,
    ) -> Result<Vec<(&'static str, String)>, StartError> {
        // The cookie is random, because anyone who knows it can run arbitrary code in a node.
        static COOKIE: LazyLock<u128> = LazyLock::new(rand::random);
        let file = |name| config_dir.join(name).display().to_string();
        let mut variables = vec![
            ("HOME", layout.data_dir.clone()),
            ("ERL_CRASH_DUMP_SECONDS", "0".to_owned()),
            ("RABBITMQ_NODENAME", node_name(&layout.membership.own)),
            ("RABBITMQ_DIST_PORT", layout.peer_port.to_string()),
            ("RABBITMQ_ERLANG_COOKIE", format!("{:032x}", *COOKIE)),
            ("RABBITMQ_CONFIG_FILE", file(CONFIG_FILE)),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", file(PLUGINS_FILE)),
            // These files do not exist; naming them keeps the machine's own configuration out.
            ("RABBITMQ_CONF_ENV_FILE", file("rabbitmq-env.conf")),
            ("RABBITMQ_ADVANCED_CONFIG_FILE", file("advanced.config")),
            ("RABBITMQ_CONFIG_FILES", file("conf.d")),
            ("RABBITMQ_MNESIA_BASE", layout.data_dir.clone()),
            ("RABBITMQ_LOG_BASE", layout.data_dir.clone()),
            ("RABBITMQ_LOGS", "-".to_owned()),
            // 3.9 does not know the setting `distribution.listener.interface`.
            ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", ON_LOOPBACK.to_owned()),
            // Its tools are Erlang nodes too, and would listen on every interface. Several schedulers spin on
            // the cores that the load needs.
            (
                "RABBITMQ_CTL_ERL_ARGS",
                format!("+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none {ON_LOOPBACK}"),
            ),
            // Makes the start script exec the server instead of forking it, so that signals reach it.
            ("RUNNING_UNDER_SYSTEMD", "true".to_owned()),
        ];
        // A container with a network of its own starts its own port mapper.
        if layout.bind == "127.0.0.1" {
            let port = port_mapper().map_err(StartError::io("start Erlang's port mapper"))?;
            variables.push(("ERL_EPMD_PORT", port.to_string()));
        }
        Ok(variables)
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(repeat(limit, async move |connect_timeout_ms| {
            let mut info =
                inspect(&RabbitmqConfig { connect_timeout_ms, ..target.settings::<Queue>()? }).await?;
            target.check_identity(&info.remove("cluster_name").unwrap_or_default())?;
            let named = |version| match other_product(&info) {
                Some(product) => format!("{product} {version}"),
                None => version,
            };
            Ok(Ready { version: info.get("version").cloned().map(named) })
        }))
    }

    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a> {
        let own = on_path(PROGRAM)
            .filter(|path| !["/usr/sbin", "/usr/bin", "/sbin"].iter().any(|system| path.starts_with(system)));
        let found = own
            .or_else(|| PACKAGE.cached(options))
            .or_else(|| is_executable(PACKAGED.as_ref()).then(|| PACKAGED.into()));
        Box::pin(std::future::ready(Ok(found.map(Program::at))))
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        upgrade::RULES
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its memory alarm",
                signs: &["memory resource limit alarm set", "low on memory"],
                keys: &["vm_memory_high_watermark"],
                effect: Effect::Refuses,
            },
            Limit {
                what: "its disk alarm",
                signs: &["disk resource limit alarm set", "low on disk"],
                keys: &["disk_free_limit"],
                effect: Effect::GuardsDisk,
            },
            Limit {
                what: "its limit on a queue's length",
                signs: &["the server sent a nack"],
                keys: &["*.max_length", "*.max_length_bytes"],
                effect: Effect::RefusesWithoutReason { unless: None },
            },
            Limit {
                what: "its limit on the size of a message",
                signs: &["is larger than configured max size"],
                keys: &["max_message_size"],
                effect: Effect::Refuses,
            },
        ]
    }

    /// It logs an alarm once, which may be as early as its start.
    fn standing_alarms(&self, read_log: &dyn Fn() -> String) -> Vec<String> {
        let log = read_log();
        let since_start = log.rsplit("Starting RabbitMQ").next().unwrap_or_default();
        let mut standing = Vec::new();
        for resource in ["memory", "disk"] {
            let alarm = format!("{resource} resource limit alarm ");
            let last = since_start.lines().rfind(|line| line.contains(&alarm));
            standing.extend(last.filter(|line| line.contains("alarm set")).map(str::to_owned));
        }
        standing
    }

    fn releases(&self) -> &'static [Releases] {
        &[Releases { name: "RabbitMQ", oldest: "3.9", image: "rabbitmq:", installer: &PACKAGE }]
    }

    fn installer(&self) -> &dyn Installer {
        &PACKAGE
    }

    /// The program has no `--version`; it would start the server.
    fn version_of<'a>(&'a self, _: &'a Program) -> LocalBoxFuture<'a, Option<String>> {
        Box::pin(std::future::ready(None))
    }

    /// The start script looks for Erlang on `PATH`, as an upgrade does for the tools. conda puts both beside the script.
    fn serve(&self, program: &Program, _: &Path) -> Invocation {
        let beside = Path::new(".").join(&program.executable).with_file_name("");
        // The script changes its directory first.
        let beside = std::path::absolute(&beside).unwrap_or(beside);
        let path = format!("{}:{}", beside.display(), env::var("PATH").unwrap_or_default());
        Invocation { env: vec![("PATH".to_owned(), path)], ..program.call([]) }
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-rabbitmq:4.2", CONDA_IMAGE]
    }

    fn contained(&self, _: &Layout, _: Option<&Program>) -> ContainerSpec {
        ContainerSpec { entrypoint: Some(PROGRAM), ..ContainerSpec::default() }
    }
}

impl Replicas for Rabbitmq {
    /// AMQP cannot list nodes. They are one cluster if each of them routes a message to a queue of the first.
    fn in_sync<'a>(&'a self, replicas: &'a [Endpoint]) -> LocalBoxFuture<'a, Result<(), String>> {
        let open =
            |node: &Endpoint| Queue::open(Queue::fresh(&QueueSpec::new("queuebench-probe", node.address())));
        let attempt = async move {
            let first = open(&replicas[0]).await?;
            first.declare_group("probe").await?;
            for node in &replicas[1..] {
                let queue = open(node).await?;
                let outcome = Producer::open(&queue, 1).await?.publish(Message::new("")).await?.await;
                if outcome != Outcome::Acknowledged {
                    return Err(format!("the node at {} has not joined", node.address()).into());
                }
            }
            Ok::<_, Box<dyn std::error::Error>>(first.remove().await?)
        };
        Box::pin(async { attempt.await.map_err(|error| error.to_string()) })
    }

    /// AMQP does not report leaders either, but a node logs it when it becomes one.
    fn leader<'a>(&'a self, replicas: &'a [Endpoint], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        let terms = replicas.iter().enumerate().filter_map(|(index, node)| {
            let log = fs::read(node.log_path()?).ok()?;
            Some((last_term_led(&String::from_utf8_lossy(&log), queue)?, index))
        });
        Box::pin(std::future::ready(terms.max().map(|(_, index)| index)))
    }
}

/// The latest term in which the node led a quorum queue, or wrote a stream, behind this exchange. A user's program
/// gives that name to its quorum queue.
fn last_term_led(log: &str, exchange: &str) -> Option<u64> {
    let (quorum, stream) = (format!("'{exchange}."), format!("{exchange}_stream"));
    let own = format!("'{exchange}'");
    let terms = log.lines().filter_map(|line| match line {
        _ if line.contains(&quorum) || line.contains(&own) => line.split_once("-> leader in term: "),
        _ if line.contains(&stream) && line.contains("started writer") => line.rsplit_once(" in "),
        _ => None,
    });
    terms.filter_map(|(_, term)| term.split(' ').next()?.parse().ok()).max()
}

/// A node is named after the port at which the others reach it.
fn node_name(peer: &Peer) -> String {
    format!("qb-{}@localhost", peer.peer_address.rsplit(':').next().unwrap_or_default())
}

/// Replaces `epmd`, which would outlive the run as a daemon and let nodes bypass our proxies. One thread serves all
/// nodes until this process exits. Returns its port.
fn port_mapper() -> io::Result<u16> {
    static PORT: parking_lot::Mutex<Option<u16>> = parking_lot::Mutex::new(None);
    let mut port = PORT.lock();
    if let Some(port) = *port {
        return Ok(port);
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let number = listener.local_addr()?.port();
    thread::Builder::new().name("port-mapper".to_owned()).spawn(move || {
        // A node counts as registered for as long as its connection stays open.
        let mut registered = Vec::<TcpStream>::new();
        for stream in listener.incoming().flatten() {
            registered.retain(|node| {
                node.peek(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
            });
            registered.extend(map_port(stream).ok().flatten());
        }
    })?;
    Ok(*port.insert(number))
}

/// Answers one request of the EPMD protocol; returns the connection of a node that registered.
fn map_port(mut stream: TcpStream) -> io::Result<Option<TcpStream>> {
    const REGISTER: u8 = 120;
    const REGISTERED: [u8; 2] = [118, 0];
    const FIND: u8 = 122;
    const FOUND: [u8; 2] = [119, 0];
    const NORMAL_NODE_OF_VERSION_6: [u8; 6] = [77, 0, 0, 6, 0, 5];
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut request = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut request)?;
    match &request[..] {
        [REGISTER, ..] => {
            let incarnation: u32 = rand::random_range(4..u32::MAX);
            stream.write_all(&[&REGISTERED[..], &incarnation.to_be_bytes()].concat())?;
            stream.set_nonblocking(true)?;
            return Ok(Some(stream));
        }
        [FIND, b'q', b'b', b'-', port @ ..] => {
            let port: u16 = String::from_utf8_lossy(port).parse().map_err(io::Error::other)?;
            stream
                .write_all(&[&FOUND[..], &port.to_be_bytes(), &NORMAL_NODE_OF_VERSION_6, &[0; 4]].concat())?;
        }
        [FIND, ..] => stream.write_all(&[FOUND[0], 1])?,
        // A request for the list of names; reply with an empty list.
        _ => stream.write_all(&u32::from(stream.local_addr()?.port()).to_be_bytes())?,
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_the_server_and_its_credentials() {
        let external = Rabbitmq.external("amqps://me:s%40cret@host/%2f?heartbeat=5".to_owned(), &|_| None);
        let config = Queue::fresh(&QueueSpec::new("q", &external.address));
        assert_eq!((config.address.as_str(), config.vhost.as_str()), ("host:5671?heartbeat=5", "/"));
        assert_eq!(external.credentials.password.as_deref(), Some("s@cret"));
    }
}
