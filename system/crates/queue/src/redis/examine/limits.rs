//! Reads the limits of Redis. A trial's stream may fall to any primary of a cluster, so each counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, try_join_all};

use super::primaries;
use crate::QueueError;
use crate::guest::budget::Storing;
use crate::guest::limits::{Gauge, Limit, Limited, Reading, Resource};
use crate::redis::connection::beside;
use crate::redis::control::Control;
use crate::redis::{Redis, RedisConfig, address, failed};

struct Nodes(Vec<Node>);

struct Node {
    control: Control,
    /// Such as " on 10.0.0.1:6379"; empty for a single server.
    place: String,
    /// The limits as `CONFIG GET` has them, for a server whose `INFO` does not.
    settings: BTreeMap<String, String>,
}

impl Limited for Redis {
    fn gauge(config: &RedisConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        Box::pin(open(Arc::new(config.clone())))
    }

    fn storing(config: &RedisConfig) -> Storing {
        Storing { frees_consumed: config.trim, ..Storing::KEEPS_ALL }
    }
}

async fn open(config: Arc<RedisConfig>) -> Result<Box<dyn Gauge>, QueueError> {
    let control = Control::open(Arc::clone(&config)).await?;
    let (given, _) = address::from_setting(&config.address).map_err(|reason| failed(&reason))?;
    let mut nodes = Vec::new();
    for host in primaries(&control).await {
        let host = beside(&given.hosts[0], &host);
        let of_node = Control::of_node(&host, Arc::clone(&config)).await;
        let of_node = of_node.map_err(|error| failed(&error.to_string()))?;
        nodes.push(Node::new(of_node, format!(" on {host}")).await?);
    }
    if nodes.is_empty() {
        nodes.push(Node::new(control, String::new()).await?);
    }
    Ok(Box::new(Nodes(nodes)))
}

impl Node {
    async fn new(control: Control, place: String) -> Result<Self, QueueError> {
        let settings = control.settings(&["maxmemory", "maxmemory-policy", "maxclients"]).await?;
        Ok(Self { control, place, settings })
    }

    fn add_limits(&self, info: &BTreeMap<String, String>, reading: &mut Reading) {
        let place = &self.place;
        match self.number(info, "maxmemory") {
            None => reading.unread.push("`maxmemory` cannot be read without INFO or CONFIG"),
            Some(0) => {}
            Some(most) => {
                // The buffers of replicas and of the append-only file do not count against the limit.
                let exempt = self.number(info, "mem_not_counted_for_evict").unwrap_or(0);
                let used = self.number(info, "used_memory").map(|used| used.saturating_sub(exempt));
                reading.limits.push(Limit::new(Resource::Memory, format!("`maxmemory`{place}"), most, used));
            }
        }
        if self.may_evict_unseen(info) {
            reading.blind_spot = Some(
                "this user cannot see how full the server is, so the load may make it evict the keys of others: allow INFO",
            );
        }
        match self.number(info, "maxclients") {
            None => reading.unread.push("`maxclients` cannot be read without INFO or CONFIG"),
            Some(most) => {
                let of_cluster = self.number(info, "cluster_connections").unwrap_or(0);
                let used = self.number(info, "connected_clients").map(|clients| clients + of_cluster);
                reading.limits.push(Limit::new(
                    Resource::Connections,
                    format!("`maxclients`{place}"),
                    most,
                    used,
                ));
            }
        }
    }

    /// An eviction takes the keys of every database, and no reply tells of it.
    fn may_evict_unseen(&self, info: &BTreeMap<String, String>) -> bool {
        let policy = info.get("maxmemory_policy").or(self.settings.get("maxmemory-policy"));
        if policy.is_some_and(|policy| policy == "noeviction") {
            return false;
        }
        match self.number(info, "maxmemory") {
            Some(0) => false,
            Some(_) => self.number(info, "used_memory").is_none(),
            None => true,
        }
    }

    fn number(&self, info: &BTreeMap<String, String>, name: &str) -> Option<u64> {
        info.get(name).or(self.settings.get(name))?.parse().ok()
    }
}

impl Gauge for Nodes {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        Box::pin(async move {
            let mut questions = Vec::new();
            for node in &self.0 {
                questions.push(node.control.info());
            }
            let answers = try_join_all(questions).await?;
            let mut reading = Reading::default();
            for (node, info) in self.0.iter().zip(&answers) {
                node.add_limits(info, &mut reading);
            }
            reading.unread.sort_unstable();
            reading.unread.dedup();
            Ok(reading)
        })
    }
}
