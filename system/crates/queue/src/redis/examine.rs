//! Asks Redis what it is and allows. A managed server may forbid any of these commands.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use super::connection::{Connection, ConnectionError, beside, within};
use super::control::{Control, EVIDENCE, text};
use super::{BACKEND, Redis, RedisConfig, address, entry, failed, other_product};
use crate::guest::{Choices, Existing, Findings, Flushing, Guest, Proof, RUN_PREFIX, Replication, UNREAD};
use crate::{Durability, QueueError};

mod limits;

/// The first release that counts a group's lag.
const OLDEST: (u32, u32) = (7, 0);
/// The search for leftovers gives up after this many steps of 1,000 keys.
const SCANS_MAX: usize = 200;
/// Each command of a trial, in a form that the server accepts. `KEY` stands for the stream.
const COMMANDS: [&str; 12] = [
    "TYPE KEY",
    "XADD KEY * f v",
    "XGROUP CREATE KEY g 0",
    "XGROUP DESTROY KEY g",
    "XREADGROUP GROUP g c STREAMS KEY >",
    "XACK KEY g 0",
    "XCLAIM KEY g c 0 0",
    "XAUTOCLAIM KEY g c 0 0",
    "XINFO GROUPS KEY",
    "XPENDING KEY g",
    "XTRIM KEY MINID 0",
    "UNLINK KEY",
];

impl Guest for Redis {
    fn queue_name(config: &RedisConfig) -> &str {
        &config.stream
    }

    fn examine<'a>(config: &'a RedisConfig) -> BoxFuture<'a, Result<Findings, QueueError>> {
        Box::pin(examine(Arc::new(config.clone())))
    }

    fn discard<'a>(config: &'a RedisConfig, _: &'a [String]) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move { Control::open(Arc::new(config.clone())).await?.remove().await })
    }

    fn defaults(_: &Value, choices: Choices<'_>) -> Vec<(&'static str, Value)> {
        let mut defaults = Vec::new();
        if !choices.is_given {
            return defaults;
        }
        // As it ships, Redis promises nothing. So a given server is taken as it is, unless a class is asked for.
        defaults.push(("durability", json!(Durability::Volatile)));
        // Others know a name that the user chose, and may add to that stream or read it later.
        if choices.named.contains(&"stream") {
            defaults.push(("trim", json!(false)));
        }
        defaults
    }
}

async fn examine(config: Arc<RedisConfig>) -> Result<Findings, QueueError> {
    let (control, mut findings) = (Control::open(Arc::clone(&config)).await?, Findings::for_backend(BACKEND));
    let broken = |error: ConnectionError| failed(&error.to_string());
    let info = control.info().await?;
    let field = |name: &str| info.get(name).map(String::as_str);
    if let Some((product, version)) = other_product(&info) {
        findings.compatible(product, Some(version));
    } else if !findings.version(field("valkey_version").or(field("redis_version")), OLDEST) {
        return Ok(findings);
    }
    let (given, _) = address::from_setting(&config.address).map_err(|reason| failed(&reason))?;
    let of_tls = [&address::TLS_FILES[..], &[address::VERIFY]].concat();
    findings.parameters(&given, if config.tls.is_some() { &of_tls } else { &[] });
    durability(&control, &config, &mut findings).await?;
    let replicas = field("connected_slaves").and_then(|count| count.parse::<usize>().ok());
    findings.proof.replication = Replication::Unprotected(1 + replicas.unwrap_or(0));
    findings.fact("replicas", replicas.map_or(UNREAD.to_owned(), |count| format!("{count} asynchronous")));
    if matches!(field("role"), Some("slave" | "replica")) || field("redis_mode") == Some("sentinel") {
        findings.obstacles.push("the server takes no writes: give the primary's address".to_owned());
        return Ok(findings);
    }
    for status in ["aof_last_write_status", "rdb_last_bgsave_status"] {
        findings.cautions.extend(
            (field(status) == Some("err")).then(|| format!("the server cannot write its files ({status})")),
        );
    }
    within(config.connect_timeout(), rights(&config, &mut findings)).await.map_err(broken)?;
    if findings.obstacles.is_empty() {
        findings.existing = existing(&control, &config).await.map_err(broken)?;
    }

    // Each trial's stream may fall to another node of a cluster.
    let mut nodes = Vec::new();
    for host in primaries(&control).await {
        nodes.push(
            Control::of_node(&beside(&given.hosts[0], &host), Arc::clone(&config)).await.map_err(broken)?,
        );
    }
    match nodes.len() {
        0 => nodes.push(control),
        count => findings.fact("cluster", format!("{count} primaries; a stream lives on one")),
    }
    for node in &nodes {
        memory(node, &node.info().await?, &mut findings).await?;
        if let Some(streams) = streams_of_runs(node).await {
            findings.queues(streams.iter().map(String::as_str));
        }
    }
    findings.hazards.dedup();
    findings.cautions.dedup();
    Ok(findings)
}

/// The proven class. Fails if the server refutes the one that the settings ask for.
pub(super) async fn durability(
    control: &Control,
    config: &RedisConfig,
    findings: &mut Findings,
) -> Result<Durability, QueueError> {
    let mut settings = control.settings(&EVIDENCE[..4]).await?;
    if settings.is_empty() && control.info().await?.get("aof_enabled").is_some_and(|enabled| enabled == "0") {
        settings.insert("appendonly".to_owned(), "no".to_owned());
    }
    let of = |name: &str| settings.get(name).map_or("unknown", String::as_str);
    let (file, sync) = (of("appendonly"), of("appendfsync"));
    let skips = of("no-appendfsync-on-rewrite") == "yes";
    let threads = settings.get("io-threads").filter(|threads| *threads != "1");
    let replies_early = threads.is_some() && sync == "no" && !threads_wait_for_the_file(control).await?;
    let flushing = match (file, sync) {
        ("unknown", _) | ("yes", "unknown") => Flushing::Unread,
        ("yes", "always") if !skips => Flushing::Flushed,
        ("yes", "always" | "no") if !replies_early => Flushing::Written,
        _ => Flushing::InMemory,
    };
    let mut has = format!(
        "`appendonly {file}`, `appendfsync {sync}`{}",
        if skips { ", `no-appendfsync-on-rewrite yes`" } else { "" }
    );
    if let Some(threads) = threads.filter(|_| replies_early) {
        has = format!("{has}, `io-threads {threads}`");
    }
    let needed = match config.durability {
        Durability::PowerLoss => {
            "power-loss needs `appendonly yes` and `appendfsync always`, also during a rewrite"
        }
        _ if replies_early => "process-crash needs `appendfsync always`, or `io-threads 1`",
        _ => "process-crash needs `appendonly yes` and `appendfsync no` or `always`",
    };
    findings.fact("flushing", if flushing == Flushing::Unread { UNREAD } else { &has });
    findings.proof = Proof { flushing, asked: Some(config.durability), ..Proof::default() };
    let proven = if flushing == Flushing::Written { "process-crash" } else { "volatile" };
    findings.proof.require(BACKEND, format!("{needed}; the server has {has}: change that, or set {proven}"))
}

/// From version 8 on, the I/O threads of Redis and Valkey may send a reply before the main thread has written the file.
async fn threads_wait_for_the_file(control: &Control) -> Result<bool, QueueError> {
    let info = control.info().await?;
    let version = info.get("valkey_version").or_else(|| info.get("redis_version"));
    Ok(version.is_some_and(|version| version.starts_with("7.")))
}

/// The server looks a command up, and checks the rights to it, when a transaction queues it. The transaction is never executed.
async fn rights(config: &RedisConfig, findings: &mut Findings) -> Result<(), ConnectionError> {
    let mut connection = Connection::connect(config).await?;
    if connection.request(&[b"MULTI"]).await.is_err() {
        findings.fact("rights", UNREAD);
        return Ok(());
    }
    let mut denied = Vec::new();
    let mut unknown = Vec::new();
    for command in COMMANDS.into_iter().filter(|command| config.trim || !command.starts_with("XTRIM")) {
        let words: Vec<_> = command
            .split(' ')
            .map(|word| if word == "KEY" { &config.stream } else { word }.as_bytes())
            .collect();
        match connection.request(&words).await {
            Err(ConnectionError::Refused(reason)) if reason.starts_with("NOPERM") => {
                denied.push(text(words[0]))
            }
            Err(ConnectionError::Refused(reason))
                if reason.to_ascii_lowercase().contains("unknown command") =>
            {
                unknown.push(text(words[0]));
            }
            Ok(_) | Err(ConnectionError::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    unknown.dedup();
    if !unknown.is_empty() {
        findings
            .obstacles
            .push(format!("the server lacks commands that a run needs: {}", unknown.join(", ")));
        return Ok(());
    }
    denied.dedup();
    if denied.is_empty() {
        findings.fact("rights", "all commands that a run needs");
    } else {
        findings.obstacles.push(format!(
            "the user may not call {} on the key `{}`",
            denied.join(", "),
            config.stream
        ));
    }
    Ok(())
}

async fn existing(control: &Control, config: &RedisConfig) -> Result<Option<Existing>, ConnectionError> {
    let readers = match control.groups().await {
        Err(ConnectionError::Refused(reason)) if !reason.starts_with("NOPERM") => return Ok(None),
        groups => groups?.into_iter().map(|group| group.name).collect(),
    };
    let mut reply =
        control.request(&[b"XRANGE", config.stream.as_bytes(), b"-", b"+", b"COUNT", b"1"]).await?;
    let oldest = (reply.list()? > 0).then(|| {
        let mut entries = VecDeque::new();
        let first = entry::read(&mut reply, None, &mut entries).ok().and_then(|()| entries.pop_front());
        first.map(|entry| entry.message).unwrap_or_default()
    });
    Ok(Some(Existing {
        what: format!("the stream `{}`", config.stream),
        oldest,
        readers,
        is_consumed: config.trim,
    }))
}

/// The nodes of a cluster that have slots; none for a single server.
async fn primaries(control: &Control) -> Vec<String> {
    let reply = control.request(&[b"CLUSTER", b"NODES"]).await;
    let nodes = text(&reply.ok().and_then(|mut reply| reply.text().ok()).unwrap_or_default());
    let primary = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, place, _flags, _primary, _, _, _, "connected", _slots, ..] => {
            let (host, rest) = place.split_once('@')?;
            // A certificate names a node by its announced host name.
            Some(match rest.split(',').nth(1).filter(|name| !name.is_empty()) {
                Some(name) => format!("{name}:{}", host.rsplit(':').next()?),
                None => host.to_owned(),
            })
        }
        _ => None,
    };
    nodes.lines().filter_map(primary).collect()
}

async fn memory(
    node: &Control,
    info: &BTreeMap<String, String>,
    findings: &mut Findings,
) -> Result<(), QueueError> {
    let settings = node.settings(&["maxmemory", "maxmemory-policy"]).await?;
    let limit = info.get("maxmemory").or(settings.get("maxmemory"));
    let Some(policy) = info.get("maxmemory_policy").or(settings.get("maxmemory-policy")) else {
        findings.fact("memory", UNREAD);
        findings.dropping_policies = None;
        // The rule for limits refuses a server that may evict unseen.
        return Ok(());
    };
    let limit = limit.map_or("unknown", String::as_str);
    let has = format!("`maxmemory {limit}`, `maxmemory-policy {policy}`");
    // No policy evicts a key below `maxmemory`, and the rule for limits keeps the load there.
    if limit != "0" && policy.starts_with("allkeys") {
        findings.drops(has.clone());
    }
    findings.fact("memory", has);
    Ok(())
}

async fn streams_of_runs(node: &Control) -> Option<Vec<String>> {
    let (mut cursor, mut names, pattern) = (bytes::Bytes::from("0"), Vec::new(), format!("{RUN_PREFIX}*"));
    for _ in 0..SCANS_MAX {
        let mut reply =
            node.request(&[b"SCAN", &cursor, b"MATCH", pattern.as_bytes(), b"COUNT", b"1000"]).await.ok()?;
        reply.list().ok()?;
        cursor = reply.text().ok()?;
        for _ in 0..reply.list().ok()? {
            names.push(text(&reply.text().ok()?));
        }
        if cursor == "0" {
            return Some(names);
        }
    }
    None
}
