//! Administrative commands: the stream, its groups, its depth and the server's settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use tokio::sync::Mutex;

use super::connection::{Connection, ConnectionError, within};
use super::entry::EntryId;
use super::resp::{Item, Malformed, Reply};
use super::{BACKEND, RedisConfig, failed};
use crate::guest::skips_old_messages;
use crate::{Depth, DepthError, QueueError};

/// Server settings that determine durability and the memory limit.
pub(super) const EVIDENCE: [&str; 7] = [
    "appendonly",
    "appendfsync",
    "no-appendfsync-on-rewrite",
    "io-threads",
    "save",
    "maxmemory",
    "maxmemory-policy",
];

/// Reads a server's durability and memory settings, version and process title, without opening a queue.
///
/// # Errors
/// As [`Redis::open`](super::Redis::open).
pub async fn inspect(config: RedisConfig) -> Result<BTreeMap<String, String>, QueueError> {
    let control = Control::open(Arc::new(config)).await?;
    let mut info = control.evidence().await?;
    info.extend(control.settings(&["proc-title-template"]).await?);
    Ok(info)
}

/// The server's values of those of `names` that it knows.
pub async fn read_settings(
    config: RedisConfig,
    names: &[&str],
) -> Result<BTreeMap<String, String>, QueueError> {
    Control::open(Arc::new(config)).await?.settings(names).await
}

/// The fields of the server's `INFO`.
pub async fn read_info(config: RedisConfig) -> Result<BTreeMap<String, String>, QueueError> {
    Control::open(Arc::new(config)).await?.info().await
}

/// Other makers' servers, each with the field of `INFO` that has its own version.
const OTHER_PRODUCTS: [(&str, &str); 3] =
    [("Dragonfly", "dragonfly_version"), ("Garnet", "garnet_version"), ("Kvrocks", "kvrocks_version")];

/// The name and the version of a server that only speaks the protocol of Redis, from the fields of its `INFO`.
pub fn other_product(info: &BTreeMap<String, String>) -> Option<(&'static str, &str)> {
    OTHER_PRODUCTS.iter().find_map(|&(product, field)| Some((product, info.get(field)?.as_str())))
}

/// The connection for administrative commands. It reconnects after a failure.
#[derive(Debug)]
pub(super) struct Control {
    config: Arc<RedisConfig>,
    connection: Mutex<Option<Connection>>,
    /// That of a stream which was there before.
    old_end: OnceLock<End>,
}

/// The end of a stream.
#[derive(Clone, Copy, Debug)]
struct End {
    last: EntryId,
    /// The entries that it has ever had.
    added: u64,
}

/// One group in the reply to `XINFO GROUPS`.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) consumers: u64,
    pub(super) pending: u64,
    pub(super) last_delivered: EntryId,
    /// The number of delivered entries; `None` if the server cannot tell.
    pub(super) entries_read: Option<u64>,
    /// The same of those that are not delivered.
    pub(super) lag: Option<u64>,
}

impl Control {
    pub(super) async fn open(config: Arc<RedisConfig>) -> Result<Self, QueueError> {
        let connection = Connection::open(&config).await?;
        Ok(Self { config, connection: Mutex::new(Some(connection)), old_end: OnceLock::new() })
    }

    /// Asks one node of a cluster, whichever keys it has.
    pub(super) async fn of_node(host: &str, config: Arc<RedisConfig>) -> Result<Self, ConnectionError> {
        let connection = within(config.answer_timeout(), Connection::handshake(host, &config)).await?;
        Ok(Self { config, connection: Mutex::new(Some(connection)), old_end: OnceLock::new() })
    }

    pub(super) fn config(&self) -> &RedisConfig {
        &self.config
    }

    pub(super) async fn request(&self, words: &[&[u8]]) -> Result<Reply, ConnectionError> {
        let mut slot = self.connection.lock().await;
        // Take the connection out, so that cancelling this call drops it together with its unread reply.
        let mut connection = match slot.take() {
            Some(connection) => connection,
            None => Connection::connect(&self.config).await?,
        };
        let limit = self.config.answer_timeout();
        let mut answer = within(limit, connection.request(words)).await;
        if matches!(answer, Err(ConnectionError::Broken(_) | ConnectionError::NotReady(_))) {
            connection = Connection::connect(&self.config).await?;
            answer = within(limit, connection.request(words)).await;
        }
        if !matches!(answer, Err(ConnectionError::Broken(_))) {
            *slot = Some(connection);
        }
        answer
    }

    async fn request_with_context(&self, what: &str, words: &[&[u8]]) -> Result<Reply, QueueError> {
        self.request(words).await.map_err(|error| failed(&format!("{what}: {error}")))
    }

    /// The fields of `INFO`. For a user who may not call it, the version and role from `HELLO`.
    pub(super) async fn info(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let read = async {
            let mut fields = BTreeMap::new();
            match self.request(&[b"INFO"]).await {
                Err(ConnectionError::Refused(_)) => {}
                reply => {
                    let info = text(&reply?.text()?);
                    let pairs = info.lines().filter_map(|line| line.split_once(':'));
                    return Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
                }
            }
            let Ok(mut hello) = self.request(&[b"HELLO", b"2"]).await else { return Ok(fields) };
            for _ in 0..hello.list()? / 2 {
                let name = match &*hello.text()? {
                    b"version" => "redis_version",
                    b"mode" => "redis_mode",
                    b"role" => "role",
                    _ => {
                        hello.skip()?;
                        continue;
                    }
                };
                fields.insert(name.to_owned(), text(&hello.text()?));
            }
            Ok(fields)
        };
        read.await.map_err(|error: ConnectionError| failed(&format!("asking for the version: {error}")))
    }

    pub(super) async fn settings(&self, names: &[&str]) -> Result<BTreeMap<String, String>, QueueError> {
        let mut settings = BTreeMap::new();
        for name in names {
            // Hosted servers may forbid `CONFIG GET`.
            let Ok(mut reply) = self.request(&[b"CONFIG", b"GET", name.as_bytes()]).await else { continue };
            if reply.list().is_ok_and(|words| words == 2)
                && let (Ok(name), Ok(value)) = (reply.text(), reply.text())
            {
                settings.insert(text(&name), text(&value));
            }
        }
        Ok(settings)
    }

    /// Creates the stream if it does not exist. Returns whether it did so.
    pub(super) async fn ensure_stream(&self) -> Result<bool, QueueError> {
        const OPENING: &[u8] = b"queuebench-opening";
        let stream = self.config.stream.as_bytes();
        let mut kind = self.request_with_context("asking for the stream", &[b"TYPE", stream]).await?;
        match &*kind.text().map_err(|error| failed(&error.to_string()))? {
            b"stream" => {
                if let Some(end) = self.end().await {
                    self.old_end.get_or_init(|| end);
                }
                return Ok(false);
            }
            b"none" => {}
            other => {
                return Err(QueueError::Clash {
                    backend: BACKEND,
                    name: self.config.stream.clone(),
                    differences: format!("it is a {}, wanted a stream", String::from_utf8_lossy(other)),
                });
            }
        }
        // Only creating a group creates an empty stream. The stream remains after the group is destroyed.
        let what = "creating the stream";
        match self.request(&[b"XGROUP", b"CREATE", stream, OPENING, b"$", b"MKSTREAM"]).await {
            Err(ConnectionError::Refused(reason)) if reason.starts_with("BUSYGROUP") => return Ok(false),
            made => made.map_err(|error| failed(&format!("{what}: {error}")))?,
        };
        self.request_with_context(what, &[b"XGROUP", b"DESTROY", stream, OPENING]).await?;
        Ok(true)
    }

    /// Whether the server evicts keys without an expiry, and has done so. A stream then goes with all its groups.
    pub(super) async fn has_evicted(&self) -> bool {
        let Ok(info) = self.info().await else { return false };
        info.get("maxmemory_policy").is_some_and(|policy| policy.starts_with("allkeys"))
            && info.get("evicted_keys").is_some_and(|count| count != "0")
    }

    /// Creates the group if it does not exist, and returns whether it did so. A new group reads from the start.
    ///
    /// A stream that the server has evicted is created too. One that somebody has deleted is an error.
    pub(super) async fn ensure_group(&self, group: &str) -> Result<bool, QueueError> {
        let stream = self.config.stream.as_bytes();
        let old_end = self.old_end.get().filter(|_| skips_old_messages(&self.config.stream, group));
        let (id, entries_read) = old_end.map_or((EntryId(0, 0), 0), |end| (end.last, end.added));
        let [id, entries_read] = [id.to_string(), entries_read.to_string()];
        let create: &[&[u8]] = &[
            b"XGROUP",
            b"CREATE",
            stream,
            group.as_bytes(),
            id.as_bytes(),
            b"ENTRIESREAD",
            entries_read.as_bytes(),
        ];
        let mut made = self.request(create).await;
        if matches!(&made, Err(ConnectionError::Refused(reason)) if reason.contains("key to exist"))
            && self.has_evicted().await
        {
            made = self.request(&[create, &[b"MKSTREAM"]].concat()).await;
        }
        match made {
            Err(ConnectionError::Refused(reason)) if reason.starts_with("BUSYGROUP") => Ok(false),
            made => made.map(|_| true).map_err(|error| failed(&format!("creating group `{group}`: {error}"))),
        }
    }

    /// `None` if the server does not tell.
    async fn end(&self) -> Option<End> {
        let mut info = self.request(&[b"XINFO", b"STREAM", self.config.stream.as_bytes()]).await.ok()?;
        let mut last = None;
        // Both come before the fields whose values are lists.
        for _ in 0..info.list().ok()? / 2 {
            match (&*info.text().ok()?, info.next().ok()?) {
                (b"last-generated-id", Item::Text(id)) => last = EntryId::read(&id),
                (b"entries-added", Item::Number(count)) => {
                    return Some(End { last: last?, added: u64::try_from(count).ok()? });
                }
                _ => {}
            }
        }
        None
    }

    pub(super) async fn groups(&self) -> Result<Vec<Group>, ConnectionError> {
        let mut reply = self.request(&[b"XINFO", b"GROUPS", self.config.stream.as_bytes()]).await?;
        let mut groups = Vec::new();
        for _ in 0..reply.list()? {
            groups.push(Group::read(&mut reply)?);
        }
        Ok(groups)
    }

    /// The depth of the deepest of `groups`, or the stream's length if `groups` is empty.
    pub(super) async fn depth(&self, groups: &BTreeSet<String>) -> Result<Depth, DepthError> {
        let to_error = |error: ConnectionError| match error {
            ConnectionError::Refused(reason) if reason.contains("no such key") => {
                DepthError::gone(BACKEND, &reason)
            }
            error => failed(&format!("asking for the depth: {error}")).into(),
        };
        if groups.is_empty() {
            let mut length =
                self.request(&[b"XLEN", self.config.stream.as_bytes()]).await.map_err(to_error)?;
            let ready = match length.next() {
                Ok(Item::Number(length)) => u64::try_from(length).ok(),
                _ => None,
            };
            // A stream that does not exist has the length 0 too.
            if ready == Some(0)
                && let Err(error @ DepthError::Gone { .. }) = self.groups().await.map_err(to_error)
            {
                return Err(error);
            }
            return Ok(Depth { ready, unacknowledged: Some(0) });
        }
        let mut own = self.groups().await.map_err(to_error)?;
        own.retain(|group| groups.contains(&group.name));
        // Redis 7.2 does not restore a group's count of read entries from its append-only file, so its lag stays too high.
        for group in own.iter_mut().filter(|group| group.lag != Some(0)) {
            if self.has_entry_after(group.last_delivered).await == Some(false) {
                group.lag = Some(0);
            }
        }
        let deepest = own.iter().max_by_key(|group| group.pending + group.lag.unwrap_or(0));
        let deepest = deepest.ok_or_else(|| failed("the groups of the stream are gone"))?;
        Ok(Depth { ready: deepest.lag, unacknowledged: Some(deepest.pending) })
    }

    /// `None` if the server does not tell, as when the user may not ask.
    async fn has_entry_after(&self, id: EntryId) -> Option<bool> {
        let (stream, after) = (self.config.stream.as_bytes(), format!("({id}"));
        let mut entries =
            self.request(&[b"XRANGE", stream, after.as_bytes(), b"+", b"COUNT", b"1"]).await.ok()?;
        Some(entries.list().ok()? > 0)
    }

    /// Removes entries that all groups have processed. It removes only whole blocks, which is cheapest.
    /// It stops at the oldest pending entry, so one such entry keeps all later ones in the server's memory.
    pub(super) async fn trim(&self) -> Result<(), ConnectionError> {
        let stream = self.config.stream.as_bytes();
        let mut needed: Option<EntryId> = None;
        for group in self.groups().await? {
            let mut first = EntryId(group.last_delivered.0, group.last_delivered.1.saturating_add(1));
            if group.pending > 0 {
                let mut pending = self.request(&[b"XPENDING", stream, group.name.as_bytes()]).await?;
                pending.list()?;
                pending.skip()?;
                if let Item::Text(oldest) = pending.next()? {
                    first = EntryId::read(&oldest).ok_or(Malformed)?;
                }
            }
            needed = Some(needed.map_or(first, |needed| needed.min(first)));
        }
        if let Some(needed) = needed {
            let needed = needed.to_string();
            let command: &[&[u8]] = &[b"XTRIM", stream, b"MINID", b"~", needed.as_bytes()];
            // One call removes at most 10,000 entries by default, so that other clients do not wait long.
            while matches!(self.request(command).await?.next()?, Item::Number(1..)) {}
        }
        Ok(())
    }

    pub(super) async fn evidence(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let mut evidence = self.settings(&EVIDENCE).await?;
        let info = self.info().await?.into_iter();
        evidence.extend(info.filter(|(name, _)| {
            ["redis_version", "valkey_version", "redis_mode"].contains(&name.as_str())
                || OTHER_PRODUCTS.iter().any(|(_, field)| field == name)
        }));
        Ok(evidence)
    }

    pub(super) async fn remove_group(&self, group: &str) -> Result<(), QueueError> {
        match self.request(&[b"XGROUP", b"DESTROY", self.config.stream.as_bytes(), group.as_bytes()]).await {
            // The stream's owner has deleted it.
            Err(ConnectionError::Refused(reason)) if reason.contains("key to exist") => Ok(()),
            reply => reply.map(drop).map_err(|error| failed(&format!("deleting group `{group}`: {error}"))),
        }
    }

    pub(super) async fn remove(&self) -> Result<(), QueueError> {
        self.request_with_context("deleting the stream", &[b"UNLINK", self.config.stream.as_bytes()])
            .await
            .map(drop)
    }
}

impl Group {
    fn read(reply: &mut Reply) -> Result<Self, Malformed> {
        let mut group = Self {
            name: String::new(),
            consumers: 0,
            pending: 0,
            last_delivered: EntryId(0, 0),
            entries_read: None,
            lag: None,
        };
        for _ in 0..reply.list()? / 2 {
            let name = reply.text()?;
            match (&*name, reply.next()?) {
                (b"name", Item::Text(name)) => group.name = text(&name),
                (b"pending", Item::Number(count)) => group.pending = u64::try_from(count).unwrap_or(0),
                (b"consumers", Item::Number(count)) => group.consumers = u64::try_from(count).unwrap_or(0),
                (b"entries-read", Item::Number(count)) => group.entries_read = u64::try_from(count).ok(),
                (b"lag", Item::Number(count)) => group.lag = u64::try_from(count).ok(),
                (b"last-delivered-id", Item::Text(id)) => {
                    group.last_delivered = EntryId::read(&id).ok_or(Malformed)?;
                }
                _ => {}
            }
        }
        Ok(group)
    }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
