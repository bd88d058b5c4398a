//! Apache Kafka in KRaft mode: each node is broker and controller.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use queuebench_queue::Durability;

use crate::install::{self};

mod dialect;
mod jvm;
mod ready;
mod toolchains;
mod upgrade;
mod version;
mod wire;

use toolchains::{JAVA, MAVEN, java_home};

use crate::install::{Installer, Program};
use crate::machine::{Invocation, on_path};
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::Target;
use crate::recipe::releases::{Releases, numbers};
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::{Attempt, UpgradeRules};
use crate::recipe::{
    CONFIG_DIR, ContainerSpec, DATA_DIR, Endpoint, Layout, Lookup, ProcessorQueue, Readiness, Recipe,
    Replicas,
};
use crate::request::{Credentials, External, StartError, StartOptions};

/// The version that is fetched where none is cached.
const VERSION: &str = "4.4.0";
/// The logging binding that this version's distribution ships and its Maven artifacts leave out.
const LOG_BINDING_VERSION: &str = "2.25.5";
/// The same for Kafka 3.
const OLD_LOG_BINDING_VERSION: &str = "1.7.36";
/// The official image.
const IMAGE: &str = "apache/kafka:4.4.0";
/// The image that `testcontainers/images/build-local.sh` builds when no registry is reachable.
const LOCAL_IMAGE: &str = "queuebench/kafka:4.4.0";
/// The configuration's file name.
const CONFIG_FILE: &str = "server.properties";
/// The logging configuration's file name.
const LOG_CONFIG_FILE: &str = "log4j2.properties";
/// The same for Kafka 3, which finds it on the class path.
const OLD_LOG_CONFIG_FILE: &str = "log4j.properties";
/// The variables with the credentials for an external broker. The pipeline's processor reads the same ones.
const LOGIN_VARIABLES: [&str; 7] = [
    "KAFKA_SASL_USERNAME",
    "KAFKA_SASL_PASSWORD",
    "KAFKA_SECURITY_PROTOCOL",
    "KAFKA_SASL_MECHANISM",
    "KAFKA_SSL_CA",
    "KAFKA_SSL_CERT",
    "KAFKA_SSL_KEY",
];
/// The default number of partitions of the pipeline's processor.
const PROCESSOR_PARTITIONS_MIN: u32 = 4;

/// The server. Its program is `java`, with a directory of jars.
#[derive(Debug)]
pub(super) struct Kafka;

impl Replicas for Kafka {
    fn in_sync<'a>(&'a self, replicas: &'a [Endpoint]) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let metadata = ready::metadata(replicas).await?;
            let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
            match (
                metadata.brokers().len(),
                partitions.filter(|it| it.isr().len() < it.replicas().len()).count(),
            ) {
                (brokers, 0) if brokers == replicas.len() => Ok(()),
                (brokers, behind) => {
                    Err(format!("{brokers} brokers are up, {behind} partitions lack a replica"))
                }
            }
        })
    }

    fn leader<'a>(&'a self, replicas: &'a [Endpoint], queue: &'a str) -> LocalBoxFuture<'a, Option<usize>> {
        Box::pin(async move {
            let metadata = ready::metadata(replicas).await.ok()?;
            let topic = metadata.topics().iter().find(|topic| topic.name() == queue)?;
            usize::try_from(topic.partitions().iter().find(|partition| partition.id() == 0)?.leader() - 1)
                .ok()
        })
    }

    /// The active controller. Brokers do not name it to clients, but a node logs it when it becomes that.
    fn last_to_upgrade<'a>(
        &'a self,
        replicas: &'a [Endpoint],
        _: &'a str,
    ) -> LocalBoxFuture<'a, Option<usize>> {
        let epochs = replicas.iter().enumerate().filter_map(|(index, node)| {
            let log = fs::read(node.log_path()?).ok()?;
            Some((last_epoch_as_controller(&String::from_utf8_lossy(&log))?, index))
        });
        Box::pin(std::future::ready(epochs.max().map(|(_, index)| index)))
    }
}

fn last_epoch_as_controller(log: &str) -> Option<u64> {
    let rest = log.rsplit_once("Becoming the active controller at epoch ")?.1;
    rest.split(',').next()?.parse().ok()
}

impl Recipe for Kafka {
    /// Java compiles in stages.
    fn warms_up_in_stages(&self) -> bool {
        true
    }

    fn address_variable(&self) -> Option<&'static str> {
        Some("KAFKA_BROKERS")
    }

    fn has_url_scheme(&self) -> bool {
        false
    }

    fn external(&self, address: String, lookup: &dyn Fn(&str) -> Option<String>) -> External {
        let [user, password, security_protocol, sasl_mechanism, ca, certificate, key] =
            LOGIN_VARIABLES.map(lookup);
        let credentials = Credentials {
            user,
            password,
            security_protocol,
            sasl_mechanism,
            tls_ca: ca.map(PathBuf::from),
            tls_certificate: certificate.map(PathBuf::from),
            tls_key: key.map(PathBuf::from),
            ..Credentials::default()
        };
        External { address, credentials }
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        let wanted = "want host:port, separated by commas; a log-in goes into KAFKA_SASL_USERNAME and KAFKA_SASL_PASSWORD";
        if address.contains(['@', '?']) { Err(wanted.to_owned()) } else { Ok(()) }
    }

    fn processor_environment(&self, queue: &ProcessorQueue<'_>) -> Option<Vec<(&'static str, String)>> {
        // A processor without a partition would have no work.
        let partitions = PROCESSOR_PARTITIONS_MIN.max(queue.processors.into());
        let mut variables = vec![
            ("KAFKA_BROKERS", queue.addresses.clone()),
            ("KAFKA_TOPIC", queue.name.to_owned()),
            ("KAFKA_PARTITIONS", partitions.to_string()),
            ("KAFKA_CONSUMER_GROUP", format!("{}-group", queue.name)),
        ];
        if queue.external.is_none() {
            // Credentials in the environment are meant for another broker. An empty variable counts as unset.
            variables.extend(LOGIN_VARIABLES.map(|name| (name, String::new())));
        }
        Some(variables)
    }

    fn fixed_heap_bytes(&self, memory_limit: Option<u64>) -> Option<u64> {
        jvm::heap_bytes(memory_limit)
    }

    fn environment(&self, layout: &Layout, _: &Path) -> Result<Vec<(&'static str, String)>, StartError> {
        Ok(Vec::from_iter(layout.needs.setup.memory_bytes.and_then(jvm::heap_within)))
    }

    fn shrunk(&self) -> Option<String> {
        jvm::note()
    }

    fn replicas(&self) -> Option<&dyn Replicas> {
        Some(self)
    }

    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("min.insync.replicas", "1"),
            ("log.flush.interval.messages", "9223372036854775807"),
            ("message.max.bytes", "1048588"),
            ("auto.create.topics.enable", "true"),
            ("group.initial.rebalance.delay.ms", "3000"),
            ("offsets.topic.num.partitions", "50"),
        ]
    }

    fn dialect(&self) -> Option<&'static dyn Dialect> {
        Some(&dialect::Kafka)
    }

    fn configuration(&self, layout: &Layout) -> Vec<(&'static str, String)> {
        vec![
            (CONFIG_FILE, config(layout)),
            (LOG_CONFIG_FILE, LOG_CONFIG.to_owned()),
            (OLD_LOG_CONFIG_FILE, OLD_LOG_CONFIG.to_owned()),
        ]
    }

    /// A data directory that was formatted before keeps its cluster id.
    fn identity(&self, unique: u128, data_dir: &Path) -> String {
        formatted_as(data_dir).unwrap_or_else(|| cluster_id(unique))
    }

    fn until_ready<'a>(&self, target: &'a Target<'a>, limit: Duration) -> Readiness<'a> {
        Box::pin(ready::until_ready(target, limit))
    }

    fn version_in_log(&self, log: &str) -> Option<String> {
        let rest = log.rsplit_once("Kafka version: ")?.1;
        Some(rest.chars().take_while(|c| !c.is_whitespace()).collect())
    }

    fn given(&self, program: &Path, options: &StartOptions) -> Result<Program, StartError> {
        if !program.is_dir() {
            return Err(Program::not(program, "a directory of Kafka's jars"));
        }
        let java = JAVA.find(options).ok_or_else(|| JAVA.missing("kafka", options))?;
        Ok(Program::with_files(java, program.to_owned()))
    }

    fn find<'a>(&self, options: &'a StartOptions) -> Lookup<'a> {
        let there = Some(cached(VERSION, options)).filter(|jars| jars.is_dir());
        let jars = distribution_on_path().or(there);
        let found = JAVA.find(options).zip(jars).map(|(java, jars)| Program::with_files(java, jars));
        Box::pin(std::future::ready(Ok(found)))
    }

    fn upgrade_rules(&self) -> UpgradeRules {
        upgrade::RULES
    }

    fn write_lasting_files<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::write_lasting_files(members))
    }

    fn finalize_upgrade<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::finalize_upgrade(members))
    }

    fn balance_leaders<'a>(&self, members: &'a [Endpoint]) -> Attempt<'a> {
        Box::pin(upgrade::balance_leaders(members))
    }

    fn limits(&self) -> &'static [Limit] {
        &[
            Limit {
                what: "its retention by size",
                signs: &["due to log retention size", "due to retention size"],
                keys: &["retention.bytes", "log.retention.bytes"],
                effect: Effect::Drops,
            },
            Limit {
                what: "its retention by age",
                signs: &["due to log retention time", "due to retention time"],
                keys: &["retention.ms", "log.retention.ms", "log.retention.minutes", "log.retention.hours"],
                effect: Effect::Drops,
            },
            Limit {
                what: "its limit on the size of a message",
                signs: &["broker: message size too large"],
                keys: &["max.message.bytes"],
                effect: Effect::Refuses,
            },
        ]
    }

    fn releases(&self) -> &'static [Releases] {
        &[Releases { name: "Kafka", oldest: "3.3", image: "apache/kafka:", installer: &Self }]
    }

    fn installer(&self) -> &dyn Installer {
        self
    }

    fn version_of<'a>(&'a self, program: &'a Program) -> LocalBoxFuture<'a, Option<String>> {
        let jars = fs::read_dir(program.location()).into_iter().flatten().flatten();
        let version = jars.into_iter().find_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            Some(name.strip_prefix("kafka_2.13-")?.strip_suffix(".jar")?.to_owned())
        });
        Box::pin(std::future::ready(version))
    }

    fn prepare(&self, program: &Program, config_dir: &Path, layout: &Layout) -> Option<Invocation> {
        let config = config_dir.join(CONFIG_FILE).display().to_string();
        let tool = [
            "kafka.tools.StorageTool",
            "format",
            "--ignore-formatted",
            "-t",
            layout.identity(),
            "-c",
            &config,
        ];
        Some(java_call(program, config_dir, jvm::SHORT_LIVED, &tool))
    }

    fn serve(&self, program: &Program, config_dir: &Path) -> Invocation {
        let config = config_dir.join(CONFIG_FILE).display().to_string();
        java_call(
            program,
            config_dir,
            &format!("{} {}", jvm::heap(), jvm::performance()),
            &["kafka.Kafka", &config],
        )
    }

    fn images(&self) -> &'static [&'static str] {
        &[IMAGE, "queuebench/like-kafka:4.4.0", LOCAL_IMAGE]
    }

    /// The official image's own entrypoint rewrites the configuration from variables and needs to write
    /// into the image; the distribution's scripts below it do not.
    fn contained(&self, layout: &Layout, _: Option<&Program>) -> ContainerSpec {
        let config = format!("{CONFIG_DIR}/{CONFIG_FILE}");
        let script = format!(
            "test -f {DATA_DIR}/meta.properties || \
             KAFKA_JVM_PERFORMANCE_OPTS={short_lived} /opt/kafka/bin/kafka-storage.sh format -t {id} -c {config} || exit 1; \
             exec /opt/kafka/bin/kafka-server-start.sh {config}",
            id = layout.identity(),
            short_lived = jvm::SHORT_LIVED,
        );
        ContainerSpec {
            entrypoint: Some("/bin/sh"),
            arguments: vec!["-c".to_owned(), script],
            environment: vec![
                ("KAFKA_HEAP_OPTS", jvm::heap()),
                ("KAFKA_JVM_PERFORMANCE_OPTS", jvm::performance()),
                ("KAFKA_LOG4J_OPTS", format!("-Dlog4j2.configurationFile={CONFIG_DIR}/{LOG_CONFIG_FILE}")),
                // If this is empty, the distribution's script starts JMX, which listens on every interface.
                ("KAFKA_JMX_OPTS", "-Dqueuebench.jmx=off".to_owned()),
                ("CLASSPATH", CONFIG_DIR.to_owned()),
                // The distribution's script writes its GC log there.
                ("LOG_DIR", "/tmp/kafka-logs".to_owned()),
            ],
        }
    }
}

impl Installer for Kafka {
    fn version(&self) -> &'static str {
        VERSION
    }

    fn tool(&self, options: &StartOptions) -> Result<PathBuf, StartError> {
        let java = JAVA.provider("kafka", options)?;
        if cached(VERSION, options).is_dir() { Ok(java) } else { MAVEN.provider("kafka", options) }
    }

    fn lacking(&self, version: &str, options: &StartOptions) -> Vec<&'static str> {
        let maven = MAVEN.lacking(options).filter(|_| !cached(version, options).is_dir());
        JAVA.lacking(options).into_iter().chain(maven).collect()
    }

    fn install<'a>(
        &'a self,
        version: &'a str,
        options: &'a StartOptions,
    ) -> LocalBoxFuture<'a, Result<Program, StartError>> {
        Box::pin(async move {
            let java = JAVA.obtain("kafka", options).await?;
            let target = cached(version, options);
            if target.is_dir() {
                return Ok(Program::with_files(java, target));
            }
            let mvn = MAVEN.obtain("kafka", options).await?;
            let step = format!("fetching kafka {version} with maven, once");
            let jars = install::once(options, &step, &target, "jars", |directory| {
                let pom = directory.join("pom.xml");
                fs::write(&pom, project(version))
                    .map_err(StartError::io(format!("write {}", pom.display())))?;
                let output = format!("-DoutputDirectory={}", directory.join("jars").display());
                // With the short name of the plugin, Maven would not say why it cannot download that.
                let copy = "org.apache.maven.plugins:maven-dependency-plugin:copy-dependencies";
                let goal = ["--batch-mode", "--quiet", copy, "-DincludeScope=runtime"];
                Ok(Invocation {
                    program: mvn,
                    args: goal.map(str::to_owned).into_iter().chain([output]).collect(),
                    env: java_home(&java)
                        .map(|home| ("JAVA_HOME".to_owned(), home.display().to_string()))
                        .into_iter()
                        .collect(),
                    directory: Some(directory.to_owned()),
                })
            });
            let jars = jars.await?;
            Ok(Program::with_files(java, jars))
        })
    }
}

fn cached(version: &str, options: &StartOptions) -> PathBuf {
    options.cache_dir.join(format!("kafka-{version}"))
}

/// The jars of a distribution whose `bin` directory is on `PATH`.
fn distribution_on_path() -> Option<PathBuf> {
    let script = on_path("kafka-server-start.sh")?.canonicalize().ok()?;
    let jars = script.parent()?.parent()?.join("libs");
    jars.is_dir().then_some(jars)
}

fn java_call(program: &Program, config_dir: &Path, options: &str, call: &[&str]) -> Invocation {
    let log = format!("-Dlog4j2.configurationFile={}", config_dir.join(LOG_CONFIG_FILE).display());
    // Java expands the star itself; no shell is involved.
    let jars = format!("{}:{}/*", config_dir.display(), program.location().display());
    let before = options.split_whitespace().map(str::to_owned).chain([log, "-cp".to_owned(), jars]);
    program.call(before.chain(call.iter().map(|&word| word.to_owned())))
}

/// The Maven POM that lists the jars to fetch.
fn project(version: &str) -> String {
    let dependency = |group: &str, artifact: &str, version: &str| {
        format!(
            "    <dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>\n"
        )
    };
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n  <modelVersion>4.0.0</modelVersion>\n  \
         <groupId>queuebench</groupId><artifactId>kafka-jars</artifactId><version>1</version>\n  \
         <dependencies>\n{}{}{}  </dependencies>\n</project>\n",
        dependency("org.apache.kafka", "kafka_2.13", version),
        dependency("org.apache.kafka", "kafka-tools", version),
        if version.starts_with("3.") {
            dependency("org.slf4j", "slf4j-reload4j", OLD_LOG_BINDING_VERSION)
        } else {
            dependency("org.apache.logging.log4j", "log4j-slf4j-impl", LOG_BINDING_VERSION)
        },
    )
}

fn formatted_as(data_dir: &Path) -> Option<String> {
    let text = fs::read_to_string(data_dir.join("meta.properties")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("cluster.id=").map(str::to_owned))
}

/// `server.properties`. Internal topics get few partitions, because one node creates them all on first use.
fn config(layout: &Layout) -> String {
    let Layout { bind, port, side_port, peer_port, data_dir, membership, .. } = layout;
    let voters: Vec<_> =
        membership.all().iter().map(|peer| format!("{}@{}", peer.number + 1, peer.side_address)).collect();
    let (replicas, in_sync) = (voters.len().to_string(), (voters.len() / 2 + 1).to_string());
    let mut listeners = format!("PLAINTEXT://{bind}:{port},CONTROLLER://127.0.0.1:{side_port}");
    let mut advertised = format!("PLAINTEXT://127.0.0.1:{port}");
    if voters.len() > 1 {
        let _ = write!(listeners, ",REPLICATION://127.0.0.1:{peer_port}");
        // Earlier releases refuse an advertised controller. They take its address from the voters.
        let version = layout.needs.setup.version.as_deref().and_then(numbers);
        if version.is_none_or(|version| version[..] >= [3, 9][..]) {
            let _ = write!(advertised, ",CONTROLLER://{}", membership.own.side_address);
        }
        let _ = write!(advertised, ",REPLICATION://{}", membership.own.peer_address);
    }
    let mut text = String::new();
    for (key, value) in [
        ("process.roles", "broker,controller"),
        ("node.id", &(membership.own.number + 1).to_string()),
        ("controller.quorum.voters", &voters.join(",")),
        ("listeners", &listeners),
        ("advertised.listeners", &advertised),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT"),
        ("controller.listener.names", "CONTROLLER"),
        ("inter.broker.listener.name", if voters.len() > 1 { "REPLICATION" } else { "PLAINTEXT" }),
        ("default.replication.factor", &replicas),
        ("min.insync.replicas", &in_sync),
        ("log.dirs", &escape(data_dir)),
        ("auto.create.topics.enable", "false"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.replication.factor", &replicas),
        ("offsets.topic.num.partitions", "8"),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", &in_sync),
        ("transaction.state.log.num.partitions", "8"),
        ("share.coordinator.state.topic.replication.factor", &replicas),
        ("share.coordinator.state.topic.min.isr", &in_sync),
        ("share.coordinator.state.topic.num.partitions", "8"),
        // These change no default. They widen what a subject's `group_settings` may ask for.
        ("group.share.min.heartbeat.interval.ms", "100"),
        ("group.share.min.record.lock.duration.ms", "1000"),
        // A deleted topic's files otherwise stay for a minute, and the kernel writes them out during other trials.
        ("log.segment.delete.delay.ms", "100"),
        ("log.initial.task.delay.ms", "100"),
        ("message.max.bytes", &layout.needs.message_limit().to_string()),
    ] {
        let _ = writeln!(text, "{key}={value}");
    }
    if layout.durability == Durability::PowerLoss {
        text.push_str("log.flush.interval.messages=1\n");
    }
    text
}

/// Logs everything to standard output, which the provisioner redirects.
const LOG_CONFIG: &str = "rootLogger.level = INFO\n\
     rootLogger.appenderRefs = stdout\n\
     rootLogger.appenderRef.stdout.ref = stdout\n\
     appender.stdout.type = Console\n\
     appender.stdout.name = stdout\n\
     appender.stdout.layout.type = PatternLayout\n\
     appender.stdout.layout.pattern = %d{ISO8601} %p %m (%c{1})%n\n";
const OLD_LOG_CONFIG: &str = "log4j.rootLogger = INFO, stdout\n\
     log4j.appender.stdout = org.apache.log4j.ConsoleAppender\n\
     log4j.appender.stdout.layout = org.apache.log4j.PatternLayout\n\
     log4j.appender.stdout.layout.ConversionPattern = %d{ISO8601} %p %m (%c{1})%n\n";

/// A cluster id in Kafka's form: 16 bytes in URL-safe base64 without padding, 22 characters. The last
/// character carries two bits, hence always `A`; none starts with a dash, which would look like a flag.
fn cluster_id(random: u128) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut id = String::from("q");
    for step in 0..20 {
        let index = usize::try_from((random >> (step * 6)) & 63).unwrap_or_default();
        id.push(char::from(ALPHABET[index]));
    }
    id.push('A');
    id
}

/// A properties file is read as Latin-1, and a backslash starts an escape in it.
fn escape(path: &str) -> String {
    let escaped = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    path.encode_utf16().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use queuebench_system::pipeline::config::ProcessorConfig;

    use super::*;
    use crate::recipe::Membership;
    use crate::recipe::sample;

    fn layout(durability: Durability) -> Layout {
        Layout {
            bind: "0.0.0.0",
            port: 9092,
            side_port: 9093,
            durability,
            membership: Membership::alone("a".to_owned(), 9092, 9093, 9094),
            ..sample()
        }
    }

    #[test]
    fn clients_are_sent_to_loopback_whatever_is_bound() {
        let text = config(&layout(Durability::ProcessCrash));
        assert!(text.contains("listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://127.0.0.1:9093\n"));
        assert!(text.contains("advertised.listeners=PLAINTEXT://127.0.0.1:9092\n"));
        assert!(!text.contains("flush.interval"));
        assert!(config(&layout(Durability::PowerLoss)).contains("log.flush.interval.messages=1\n"));
    }

    #[test]
    fn a_controller_is_advertised_only_to_a_release_that_allows_it() {
        for (version, is_advertised) in [(Some("3.8.1"), false), (Some("3.9.0"), true), (None, true)] {
            let mut layout = layout(Durability::ProcessCrash);
            layout.membership.others.push(layout.membership.own.clone());
            layout.needs.setup.version = version.map(str::to_owned);
            let text = config(&layout);
            let advertised = text.lines().find(|line| line.starts_with("advertised.")).unwrap();
            assert_eq!(advertised.contains("CONTROLLER"), is_advertised, "{version:?}");
        }
    }

    #[test]
    fn the_least_number_of_partitions_is_the_default_of_the_processor() {
        assert_eq!(PROCESSOR_PARTITIONS_MIN, ProcessorConfig::default().kafka_partitions);
    }

    #[test]
    fn a_cluster_id_has_the_form_that_kafka_checks() {
        for random in [0, 1, u128::MAX, 0x1234_5678_9abc_def0_1234_5678_9abc_def0] {
            let id = cluster_id(random);
            assert_eq!(id.len(), 22);
            assert!(id.starts_with('q') && id.ends_with('A'));
        }
        assert_ne!(cluster_id(1), cluster_id(2));
    }

    #[test]
    fn the_version_is_read_from_the_log() {
        let log = "x INFO Kafka version: 4.4.0 (AppInfoParser)\n";
        assert_eq!(Kafka.version_in_log(log).as_deref(), Some("4.4.0"));
        assert_eq!(Kafka.version_in_log("nothing"), None);
    }

    #[test]
    fn a_formatted_directory_keeps_its_cluster() {
        let data = tempfile::tempdir().unwrap();
        assert_ne!(Kafka.identity(1, data.path()), Kafka.identity(2, data.path()));
        fs::write(data.path().join("meta.properties"), "#\nnode.id=1\ncluster.id=abc\n").unwrap();
        assert_eq!(Kafka.identity(1, data.path()), "abc");
    }

    #[test]
    fn the_local_image_has_the_version_that_is_fetched() {
        let script = include_str!("../../images/build-local.sh");
        assert!(script.contains(&format!("kafka_version={VERSION}\n")));
        assert!(script.contains(&format!("log_binding_version={LOG_BINDING_VERSION}\n")));
        assert_eq!(LOCAL_IMAGE, format!("queuebench/kafka:{VERSION}"));
        assert_eq!(IMAGE, format!("apache/kafka:{VERSION}"));
    }
}
