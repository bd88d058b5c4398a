//! Apache Kafka in KRaft mode: each node is broker and controller.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

mod configuration;
mod dialect;
mod jars;
mod jvm;
mod ready;
mod toolchains;
mod upgrade;
mod version;
mod wire;

use configuration::{CONFIG_FILE, LOG_CONFIG_FILE};
use toolchains::JAVA;

use crate::install::{Installer, Program};
use crate::machine::Invocation;
use crate::recipe::limit::{Effect, Limit};
use crate::recipe::probe::Target;
use crate::recipe::releases::Releases;
use crate::recipe::setup::dialect::Dialect;
use crate::recipe::upgrade::{Attempt, UpgradeRules};
use crate::recipe::{
    CONFIG_DIR, ContainerSpec, DATA_DIR, Endpoint, Layout, Lookup, ProcessorQueue, Readiness, Recipe,
    Replicas,
};
use crate::request::{Credentials, External, StartError, StartOptions};

/// The official image.
const IMAGE: &str = "apache/kafka:4.4.0";
/// The image that `testcontainers/images/build-local.sh` builds when no registry is reachable.
const LOCAL_IMAGE: &str = "queuebench/kafka:4.4.0";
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

    fn payload_limit(&self) -> Option<&'static str> {
        Some("message.max.bytes")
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
        configuration::files(layout)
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
        let jars = jars::find(options);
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

fn java_call(program: &Program, config_dir: &Path, options: &str, call: &[&str]) -> Invocation {
    let log = format!("-Dlog4j2.configurationFile={}", config_dir.join(LOG_CONFIG_FILE).display());
    // Java expands the star itself; no shell is involved.
    let jars = format!("{}:{}/*", config_dir.display(), program.location().display());
    let before = options.split_whitespace().map(str::to_owned).chain([log, "-cp".to_owned(), jars]);
    program.call(before.chain(call.iter().map(|&word| word.to_owned())))
}

fn formatted_as(data_dir: &Path) -> Option<String> {
    let text = fs::read_to_string(data_dir.join("meta.properties")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("cluster.id=").map(str::to_owned))
}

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

#[cfg(test)]
mod tests {
    use queuebench_pipeline::config::ProcessorConfig;

    use super::*;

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
}
