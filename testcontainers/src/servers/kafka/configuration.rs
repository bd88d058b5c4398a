//! Writes the files that configure a node.

use std::fmt::Write as _;

use queuebench_queue::Durability;

use crate::recipe::Layout;
use crate::recipe::releases::numbers;

/// The configuration's file name.
pub(super) const CONFIG_FILE: &str = "server.properties";
/// The logging configuration's file name.
pub(super) const LOG_CONFIG_FILE: &str = "log4j2.properties";
/// The same for Kafka 3, which finds it on the class path.
const OLD_LOG_CONFIG_FILE: &str = "log4j.properties";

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

/// The name and the text of each file.
pub(super) fn files(layout: &Layout) -> Vec<(&'static str, String)> {
    vec![
        (CONFIG_FILE, config(layout)),
        (LOG_CONFIG_FILE, LOG_CONFIG.to_owned()),
        (OLD_LOG_CONFIG_FILE, OLD_LOG_CONFIG.to_owned()),
    ]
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
        // A trial's consumers start together. One that misses the first assignment costs two heartbeats of 3 s.
        ("group.initial.rebalance.delay.ms", "100"),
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
    use super::*;
    use crate::recipe::{Membership, sample};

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
}
