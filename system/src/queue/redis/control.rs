//! Questions to the server that are no messages: the stream, its groups, the depth, the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::Mutex;

use super::config::setting;
use super::connection::{Connection, Failure, within};
use super::entry::EntryId;
use super::resp::{Item, Malformed, Reply};
use super::{BACKEND, RedisConfig, failed};
use crate::{Depth, Durability, QueueError};

/// Settings that decide what an acknowledgement survives and what the server takes.
const EVIDENCE: [&str; 6] =
    ["appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save", "maxmemory", "maxmemory-policy"];

/// What a server says of itself, before there is a queue on it: what decides durability and limits, its version, and the
/// title of its process.
///
/// # Errors
/// As [`Redis::open`](super::Redis::open).
pub async fn inspect(config: RedisConfig) -> Result<BTreeMap<String, String>, QueueError> {
    let control = Control::open(Arc::new(config)).await?;
    let mut said = control.evidence().await?;
    said.extend(control.settings(&["proc-title-template"]).await?);
    Ok(said)
}

/// The connection for questions, made anew when it broke.
#[derive(Debug)]
pub(super) struct Control {
    config: Arc<RedisConfig>,
    connection: Mutex<Option<Connection>>,
}

/// What the server says of one group.
#[derive(Debug)]
struct Group {
    name: String,
    pending: u64,
    last_delivered: EntryId,
    /// Entries that were not delivered; none where the server lost count.
    lag: Option<u64>,
}

impl Control {
    pub(super) async fn open(config: Arc<RedisConfig>) -> Result<Self, QueueError> {
        let connection = Connection::open(&config).await?;
        Ok(Self { config, connection: Mutex::new(Some(connection)) })
    }

    async fn ask(&self, words: &[&[u8]]) -> Result<Reply, Failure> {
        let mut place = self.connection.lock().await;
        // Out of its place meanwhile: a question that was given up leaves a connection with an answer too many.
        let mut connection = match place.take() {
            Some(connection) => connection,
            None => Connection::connect(&self.config).await?,
        };
        let limit = self.config.answer_timeout();
        let mut answer = within(limit, connection.ask(words)).await;
        if matches!(answer, Err(Failure::Broken(_))) {
            connection = Connection::connect(&self.config).await?;
            answer = within(limit, connection.ask(words)).await;
        }
        if !matches!(answer, Err(Failure::Broken(_))) {
            *place = Some(connection);
        }
        answer
    }

    async fn told(&self, what: &str, words: &[&[u8]]) -> Result<Reply, QueueError> {
        self.ask(words).await.map_err(|error| failed(&format!("{what}: {error}")))
    }

    /// Refuses a durability that the server does not keep.
    pub(super) async fn check_durability(&self) -> Result<(), QueueError> {
        let wanted = self.config.durability;
        if wanted == Durability::Volatile {
            return Ok(());
        }
        let settings = self.settings(&EVIDENCE[..3]).await?;
        let of = |name: &str| settings.get(name).map_or("unknown", String::as_str);
        let (file, sync) = (of("appendonly"), of("appendfsync"));
        let keeps = match (file, sync) {
            ("yes", "always") => Durability::PowerLoss,
            ("yes", "no") => Durability::ProcessCrash,
            _ => Durability::Volatile,
        };
        if keeps >= wanted {
            return Ok(());
        }
        let needed = match wanted {
            Durability::PowerLoss => "power-loss needs `appendonly yes` and `appendfsync always`",
            _ => "process-crash needs `appendonly yes` and `appendfsync no` or `always`",
        };
        Err(setting(
            "durability",
            &format!(
                "{needed}; the server has `appendonly {file}`, `appendfsync {sync}`: change that, or set volatile"
            ),
        ))
    }

    async fn settings(&self, names: &[&str]) -> Result<BTreeMap<String, String>, QueueError> {
        let mut settings = BTreeMap::new();
        for name in names {
            // Hosted servers may keep their settings to themselves.
            let Ok(mut reply) = self.ask(&[b"CONFIG", b"GET", name.as_bytes()]).await else { continue };
            if reply.list().is_ok_and(|words| words == 2)
                && let (Ok(name), Ok(value)) = (reply.text(), reply.text())
            {
                settings.insert(text(&name), text(&value));
            }
        }
        Ok(settings)
    }

    /// Makes sure that there is a stream; true if there was none.
    pub(super) async fn ensure_stream(&self) -> Result<bool, QueueError> {
        const OPENING: &[u8] = b"queuebench-opening";
        let stream = self.config.stream.as_bytes();
        let mut kind = self.told("asking for the stream", &[b"TYPE", stream]).await?;
        match &*kind.text().map_err(|error| failed(&error.to_string()))? {
            b"stream" => return Ok(false),
            b"none" => {}
            other => {
                return Err(QueueError::Clash {
                    backend: BACKEND,
                    name: self.config.stream.clone(),
                    differences: format!("it is a {}, wanted a stream", String::from_utf8_lossy(other)),
                });
            }
        }
        // Only a group makes a stream without an entry, and it stays when the group goes.
        let what = "creating the stream";
        match self.ask(&[b"XGROUP", b"CREATE", stream, OPENING, b"$", b"MKSTREAM"]).await {
            Err(Failure::Refused(reason)) if reason.starts_with("BUSYGROUP") => return Ok(false),
            made => made.map_err(|error| failed(&format!("{what}: {error}")))?,
        };
        self.told(what, &[b"XGROUP", b"DESTROY", stream, OPENING]).await?;
        Ok(true)
    }

    /// Makes sure that the group is there; it gets the stream from its beginning.
    pub(super) async fn ensure_group(&self, group: &str) -> Result<(), QueueError> {
        let stream = self.config.stream.as_bytes();
        match self.ask(&[b"XGROUP", b"CREATE", stream, group.as_bytes(), b"0", b"ENTRIESREAD", b"0"]).await {
            Err(Failure::Refused(reason)) if reason.starts_with("BUSYGROUP") => Ok(()),
            made => made.map(drop).map_err(|error| failed(&format!("creating group `{group}`: {error}"))),
        }
    }

    async fn groups(&self) -> Result<Vec<Group>, Failure> {
        let mut reply = self.ask(&[b"XINFO", b"GROUPS", self.config.stream.as_bytes()]).await?;
        let mut groups = Vec::new();
        for _ in 0..reply.list()? {
            groups.push(Group::read(&mut reply)?);
        }
        Ok(groups)
    }

    /// Of the deepest of these groups; of the whole stream where there are none.
    pub(super) async fn depth(&self, groups: &BTreeSet<String>) -> Result<Depth, QueueError> {
        let wrong = |error: Failure| failed(&format!("asking for the depth: {error}"));
        if groups.is_empty() {
            let mut length = self.ask(&[b"XLEN", self.config.stream.as_bytes()]).await.map_err(wrong)?;
            let ready = match length.next() {
                Ok(Item::Number(length)) => u64::try_from(length).ok(),
                _ => None,
            };
            return Ok(Depth { ready, unacknowledged: Some(0) });
        }
        let all = self.groups().await.map_err(wrong)?;
        let own = all.iter().filter(|group| groups.contains(&group.name));
        let deepest = own.max_by_key(|group| group.pending + group.lag.unwrap_or(0));
        let deepest = deepest.ok_or_else(|| failed("the groups of the stream are gone"))?;
        Ok(Depth { ready: deepest.lag, unacknowledged: Some(deepest.pending) })
    }

    /// Removes what all groups have processed, in whole blocks, which costs least.
    pub(super) async fn trim(&self) -> Result<(), Failure> {
        let stream = self.config.stream.as_bytes();
        let mut needed: Option<EntryId> = None;
        for group in self.groups().await? {
            let mut first = EntryId(group.last_delivered.0, group.last_delivered.1.saturating_add(1));
            if group.pending > 0 {
                let mut pending = self.ask(&[b"XPENDING", stream, group.name.as_bytes()]).await?;
                pending.list()?;
                pending.skip()?;
                if let Item::Text(oldest) = pending.next()? {
                    first = EntryId::read(&oldest).ok_or(Malformed)?;
                }
            }
            needed = Some(needed.map_or(first, |needed| needed.min(first)));
        }
        if let Some(needed) = needed {
            self.ask(&[b"XTRIM", stream, b"MINID", b"~", needed.to_string().as_bytes()]).await?;
        }
        Ok(())
    }

    pub(super) async fn evidence(&self) -> Result<BTreeMap<String, String>, QueueError> {
        let mut evidence = self.settings(&EVIDENCE).await?;
        let mut info = self.told("asking for the version", &[b"INFO", b"server"]).await?;
        let info = text(&info.text().map_err(|error| failed(&error.to_string()))?);
        for line in info.lines() {
            if let Some((name @ ("redis_version" | "valkey_version" | "redis_mode"), value)) =
                line.split_once(':')
            {
                evidence.insert(name.to_owned(), value.trim().to_owned());
            }
        }
        Ok(evidence)
    }

    pub(super) async fn remove(&self) -> Result<(), QueueError> {
        self.told("deleting the stream", &[b"UNLINK", self.config.stream.as_bytes()]).await.map(drop)
    }
}

impl Group {
    fn read(reply: &mut Reply) -> Result<Self, Malformed> {
        let mut group = Self { name: String::new(), pending: 0, last_delivered: EntryId(0, 0), lag: None };
        for _ in 0..reply.list()? / 2 {
            let name = reply.text()?;
            match (&*name, reply.next()?) {
                (b"name", Item::Text(name)) => group.name = text(&name),
                (b"pending", Item::Number(count)) => group.pending = u64::try_from(count).unwrap_or(0),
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

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
