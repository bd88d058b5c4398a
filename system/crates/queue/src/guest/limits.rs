//! The one rule for the limits of a server that the run did not start: with the load, the server uses at most
//! [`FILL_PERCENT`] of each. The rest is for its other users.
//!
//! Each backend only reads its server, through a *gauge*. This module compares a reading with what a load demands, and
//! has the words for a load that is refused or stopped. Stores have no queue client, and take the share and the words.
//! Where a server does not show its room, [`budget`](super::budget) holds instead.

use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::budget::{Budget, Room, Storing};
use super::{RUN_PREFIX, is_named_after, parts};
use crate::{Client, QueueConfig, QueueError};

/// The share of a limit up to which a load may fill a server.
pub const FILL_PERCENT: u64 = 75;

/// Returns what a load may still take of a limit of `most`, of which `used` is taken.
pub fn room(most: u64, used: u64) -> u64 {
    (most.saturating_mul(FILL_PERCENT) / 100).saturating_sub(used)
}

/// Says that a load was stopped short of a limit. `ways_out` is what the user can do beside `--allow-harm`.
pub fn stopped_short(what: &str, limit: &str, figures: &str, ways_out: &str) -> String {
    format!(
        "the load was stopped before {what} reached {FILL_PERCENT}% of {limit} ({figures} at the last look, and the \
         writes since could take the rest): {ways_out}, or pass --allow-harm"
    )
}

/// Says that a load was stopped because `server` gave this `reply`.
pub fn stopped_at_reply(server: &str, reply: &str) -> String {
    format!(
        "the load was stopped because {server} said that it is full ({reply}): send less load, make room there, or pass \
         --allow-harm"
    )
}

/// Formats a number of bytes roughly, like `3.8 GiB`.
pub fn rough_size(mut bytes: f64) -> String {
    for unit in ["KiB", "MiB", "GiB"] {
        bytes /= 1024.0;
        if bytes < 1000.0 {
            let decimals = usize::from(bytes < 10.0);
            return format!("{bytes:.decimals$} {unit}");
        }
    }
    format!("{:.1} TiB", bytes / 1024.0)
}

/// What a server has only so much of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// In bytes.
    Memory,
    /// In bytes.
    Storage,
    Connections,
    /// One for each topic.
    Streams,
    /// One for each consumer group of each topic. The text is the server's word for them.
    Groups(&'static str),
}

impl Resource {
    pub fn is_in_bytes(self) -> bool {
        matches!(self, Self::Memory | Self::Storage)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Storage => "storage",
            Self::Connections => "connections",
            Self::Streams => "streams",
            Self::Groups(word) => word,
        }
    }

    fn figure(self, amount: u64) -> String {
        if self.is_in_bytes() { rough_size(amount as f64) } else { amount.to_string() }
    }
}

/// One limit of a server at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    pub resource: Resource,
    /// As the server's operator knows it, such as "`maxmemory`".
    pub setting: String,
    pub most: u64,
    /// `None` if the server does not show it.
    pub used: Option<u64>,
    /// How often each stored byte counts against it.
    pub copies: u64,
}

impl Limit {
    pub fn new(resource: Resource, setting: impl Into<String>, most: u64, used: Option<u64>) -> Self {
        Self { resource, setting: setting.into(), most, used, copies: 1 }
    }

    /// What a load may still take. If the use is unknown, that is an upper bound.
    pub fn room(&self) -> u64 {
        room(self.most, self.used.unwrap_or(0))
    }

    fn figures(&self) -> String {
        let most = self.resource.figure(self.most);
        match self.used {
            Some(used) => format!("{} of {most} in use", self.resource.figure(used)),
            None => format!("at most {most}, and the use cannot be read"),
        }
    }

    /// Says that a load on `backend` was stopped short of this limit.
    pub fn stopped_short(&self, backend: &str) -> String {
        let what = format!("the {} of {backend}", self.resource.name());
        stopped_short(&what, &self.setting, &self.figures(), "lower the rate, the payload or the duration")
    }

    /// Returns why a load that takes `need` of this limit is refused, or `None` if it fits.
    pub fn hazard(&self, need: u64) -> Option<String> {
        let Self { resource, setting, .. } = self;
        let name = resource.name();
        let room = self.room();
        let figures = self.figures();
        if resource.is_in_bytes() && room == 0 {
            return Some(format!(
                "the server's {name} is over {FILL_PERCENT}% of {setting} ({figures}), and the rest is left to others"
            ));
        }
        if need <= room {
            return None;
        }
        let (demand, way_out) = if resource.is_in_bytes() {
            (format!("at least {} of {name}", resource.figure(need)), "lower its rate, payload or duration")
        } else {
            (format!("{need} {name}"), "give it fewer topics, producers or consumers")
        };
        Some(format!(
            "the load needs {demand}, and has room for {} within {FILL_PERCENT}% of {setting} ({figures}): {way_out}",
            resource.figure(room)
        ))
    }

    /// Returns why a load whose topics reserve so many `bytes` is refused, or `None` if they fit.
    fn hazard_of_reserving(&self, bytes: u64) -> Option<String> {
        let reserved = bytes.saturating_mul(self.copies);
        if !self.resource.is_in_bytes() || reserved <= self.room() {
            return None;
        }
        Some(format!(
            "the load's streams reserve {}, and there is room for {} within {FILL_PERCENT}% of {} ({}): lower `max_bytes`",
            self.resource.figure(reserved),
            self.resource.figure(self.room()),
            self.setting,
            self.figures()
        ))
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ({})", self.resource.name(), self.figures(), self.setting)
    }
}

/// What a server shows of its limits at one moment.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    pub limits: Vec<Limit>,
    /// The limits that this user cannot see, each as a clause.
    pub unread: Vec<&'static str>,
    /// Set if the server may delete the data of others at such a limit, and so never says that it is full.
    pub blind_spot: Option<&'static str>,
    /// The bytes that each new topic of the load takes from the server's other users, however empty it stays.
    pub reserved_by_topic: u64,
}

/// What a load asks of each of its servers, over all its shards.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// The topics that are opened, counted once for each shard.
    pub open_topics: u64,
    pub producers: u64,
    pub consumers: u64,
    /// The connections that read the server's limits, beside that of the present reading.
    pub gauges: u64,
    pub new_topics: u64,
    pub new_groups: u64,
    /// The groups that read each message.
    pub groups: u64,
    /// The payloads that it is certain to send.
    pub sent_bytes: u64,
    /// The most of those that wait for their consumers by plan.
    pub backlog_bytes: u64,
    /// The most that its consumers fetch at once from a backlog.
    pub fetch_bytes: u64,
    /// The messages of all its trials, each with what a server stores beside it.
    pub run_bytes: u64,
    /// Whether others consume the messages, so that we do not see when.
    pub is_consumed_by_others: bool,
    pub room: Room,
}

/// The connections to one server that each part of a load opens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionsOf {
    pub(crate) topic: u64,
    pub(crate) producer: u64,
    pub(crate) consumer: u64,
}

/// An open way to read a server's limits, again and again.
pub(crate) trait Gauge: Send + Sync {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>>;

    /// How long it may take until a reading shows a write.
    fn lag(&self) -> Duration {
        Duration::ZERO
    }
}

/// A backend whose server has limits.
pub(crate) trait Limited: Client {
    fn gauge(config: &Self::Config) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>>;

    fn storing(_config: &Self::Config) -> Storing {
        Storing::KEEPS_ALL
    }

    /// Unless a backend says otherwise, each file that its client has open is a connection.
    fn connections(config: &Self::Config) -> ConnectionsOf {
        let [topic, producer, consumer] = Self::abilities(config).footprint.files.map(u64::from);
        ConnectionsOf { topic, producer, consumer }
    }
}

/// The server of one queue, or of one child of a composite, with an open gauge.
pub struct GaugedServer {
    queue: QueueConfig,
    gauge: Box<dyn Gauge>,
    connections: ConnectionsOf,
    storing: Storing,
}

impl fmt::Debug for GaugedServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GaugedServer").field("backend", &self.backend()).finish_non_exhaustive()
    }
}

macro_rules! gauges {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        #[allow(unused_variables, reason = "a build may have no backend with a server")]
        async fn open_part(part: &QueueConfig) -> Result<Option<GaugedServer>, QueueError> {
            match part {
                $($(#[cfg($gate)])? QueueConfig::$variant(config) => {
                    let gauge = <$client>::gauge(config).await?;
                    let connections = <$client>::connections(config);
                    Ok(Some(GaugedServer { queue: part.clone(), gauge, connections, storing: <$client>::storing(config) }))
                })+
                _ => Ok(None),
            }
        }
    };
}

with_clients!(gauges);

/// Opens a gauge on the server of each part of `queue` that is of one of these `backends`.
pub async fn open(queue: &QueueConfig, backends: &[String]) -> Result<Vec<GaugedServer>, QueueError> {
    let mut servers = Vec::new();
    for part in parts(queue) {
        if backends.iter().any(|backend| backend == part.backend()) {
            servers.extend(open_part(part).await?);
        }
    }
    Ok(servers)
}

impl GaugedServer {
    pub fn backend(&self) -> &'static str {
        self.queue.backend()
    }

    pub async fn read(&self) -> Result<Reading, QueueError> {
        self.gauge.read().await
    }

    /// How long it may take until a reading shows a write.
    pub fn lag(&self) -> Duration {
        self.gauge.lag()
    }

    /// Returns why a load with this `demand` is refused, as a clause for each limit that it does not fit.
    pub fn hazards(&self, reading: &Reading, demand: &Demand) -> Vec<String> {
        let mut hazards = Vec::from_iter(reading.blind_spot.map(str::to_owned));
        let reserved = reading.reserved_by_topic.saturating_mul(demand.new_topics);
        for limit in &reading.limits {
            hazards.extend(limit.hazard(self.need(limit, demand)));
            hazards.extend(limit.hazard_of_reserving(reserved));
        }
        if let Some(budget) = self.budget(reading, demand) {
            let need = if budget.frees_consumed() { demand.backlog_bytes } else { demand.run_bytes };
            hazards.extend(budget.hazard(need));
        }
        hazards
    }

    /// Whether a `reading` tells how much more the server can hold.
    pub fn shows_room(&self, reading: &Reading) -> bool {
        let of_messages =
            if self.queue.abilities().stores_in_memory { Resource::Memory } else { Resource::Storage };
        reading.limits.iter().any(|limit| limit.resource == of_messages && limit.used.is_some())
    }

    /// `None` if the server shows its room, and the user has stated none.
    pub fn budget(&self, reading: &Reading, demand: &Demand) -> Option<Budget> {
        if self.shows_room(reading) && demand.room.stated.is_none() {
            return None;
        }
        let mut storing = self.storing;
        // A queue that the user named may have readers of others.
        storing.frees_consumed &= !demand.is_consumed_by_others && is_named_after(&self.queue, RUN_PREFIX);
        Some(Budget::new(self.backend(), demand.room, storing).for_groups(demand.groups))
    }

    /// How much of `limit` the load is certain to take.
    fn need(&self, limit: &Limit, demand: &Demand) -> u64 {
        let abilities = self.queue.abilities();
        // The owner of a queue that the user named may have it trimmed.
        let keeps_all = abilities.keeps_processed && is_named_after(&self.queue, RUN_PREFIX);
        let kept = if keeps_all { demand.sent_bytes } else { demand.backlog_bytes };
        let stored = kept.saturating_mul(limit.copies);
        match limit.resource {
            // What consumers fetch is in the server's replies too.
            Resource::Memory if abilities.stores_in_memory => {
                stored.saturating_add(demand.fetch_bytes.min(demand.backlog_bytes))
            }
            Resource::Storage if !abilities.stores_in_memory => stored,
            Resource::Memory | Resource::Storage => 0,
            Resource::Connections => {
                let ConnectionsOf { topic, producer, consumer } = self.connections;
                demand.open_topics * topic
                    + demand.producers * producer
                    + demand.consumers * consumer
                    + demand.gauges
            }
            Resource::Streams => demand.new_topics,
            Resource::Groups(_) => demand.new_groups,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_leaves_a_quarter_of_a_limit_to_others() {
        let clients = Limit::new(Resource::Connections, "`maxclients`", 100, Some(5));
        assert_eq!(clients.hazard(70), None);
        let refusal = clients.hazard(71).unwrap();
        let figures =
            "needs 71 connections, and has room for 70 within 75% of `maxclients` (5 of 100 in use)";
        assert!(refusal.contains(figures), "{refusal}");
        assert_eq!(Limit { used: Some(90), ..clients }.hazard(0), None, "a load that opens none");
    }

    #[test]
    fn a_server_that_is_too_full_gets_no_load_however_small() {
        let memory = |used| Limit::new(Resource::Memory, "`maxmemory`", 8 << 20, used);
        assert!(
            memory(Some(6 << 20)).hazard(0).unwrap().contains("over 75% of `maxmemory` (6.0 MiB of 8.0 MiB")
        );
        assert_eq!(memory(None).hazard(6 << 20), None);
        assert!(memory(None).hazard(7 << 20).unwrap().contains("the use cannot be read"));
    }
}
