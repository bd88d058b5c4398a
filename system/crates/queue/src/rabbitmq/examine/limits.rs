//! Reads the limits of RabbitMQ, which only its management API shows.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::QueueError;
use crate::guest::budget::Storing;
use crate::guest::limits::{Gauge, Limit, Limited, Reading, Resource};
use crate::rabbitmq::address::Route;
use crate::rabbitmq::config::setting;
use crate::rabbitmq::{Rabbitmq, RabbitmqConfig, management};

const NODES: &str = "nodes?columns=name,mem_used,mem_limit,disk_free,disk_free_limit,fd_used,fd_total";
/// By default a node renews its figures every five seconds.
const LAG: Duration = Duration::from_secs(6);

struct Cluster {
    config: RabbitmqConfig,
    route: Route,
    /// By node, the disk that was free above its alarm when the gauge was opened. A node does not show its disk's size.
    disks: BTreeMap<String, u64>,
    /// Those of the virtual host and the user, when the gauge was opened. Counting their use lists all that they have.
    counted: Vec<Limit>,
}

impl Limited for Rabbitmq {
    fn gauge(config: &RabbitmqConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        Box::pin(open(config))
    }

    /// A quorum queue has a message in its log, and then in a segment.
    fn storing(_: &RabbitmqConfig) -> Storing {
        Storing { copies: 2, frees_consumed: true, is_for_each_group: true }
    }
}

async fn open(config: &RabbitmqConfig) -> Result<Box<dyn Gauge>, QueueError> {
    let route = Route::from_setting(&config.address).map_err(|reason| setting("address", &reason))?;
    let mut cluster = Cluster { config: config.clone(), route, disks: BTreeMap::new(), counted: Vec::new() };
    for node in cluster.list(NODES).await?.unwrap_or_default() {
        if let (Some(name), Some(free)) = (node["name"].as_str(), disk_above_alarm(&node)) {
            cluster.disks.insert(name.to_owned(), free);
        }
    }
    let vhost = utf8_percent_encode(&config.vhost, NON_ALPHANUMERIC).to_string();
    let user = utf8_percent_encode(&config.user, NON_ALPHANUMERIC).to_string();
    let of_vhost = cluster.limits_at(&format!("vhost-limits/{vhost}")).await;
    let of_user = cluster.limits_at(&format!("user-limits/{user}")).await;
    if let Some(most) = of_vhost["max-connections"].as_u64() {
        let used = cluster.count(&format!("vhosts/{vhost}/connections?columns=name")).await;
        let name = "the virtual host's `max-connections`";
        cluster.counted.push(Limit::new(Resource::Connections, name, most, used));
    }
    if let Some(most) = of_vhost["max-queues"].as_u64() {
        let used = cluster.count(&format!("queues/{vhost}?columns=name")).await;
        let name = "the virtual host's `max-queues`";
        cluster.counted.push(Limit::new(Resource::Groups("queues"), name, most, used));
    }
    if let Some(most) = of_user["max-connections"].as_u64() {
        let used = cluster.count(&format!("connections/username/{user}")).await;
        cluster.counted.push(Limit::new(Resource::Connections, "the user's `max-connections`", most, used));
    }
    Ok(Box::new(cluster))
}

fn disk_above_alarm(node: &Value) -> Option<u64> {
    Some(node["disk_free"].as_u64()?.saturating_sub(node["disk_free_limit"].as_u64()?))
}

impl Cluster {
    async fn list(&self, path: &str) -> Result<Option<Vec<Value>>, QueueError> {
        let answer = management::get(&self.config, &self.route, path).await;
        answer.map_err(|error| setting("address", &format!("`management`: {error}")))
    }

    /// The limits by their names; null if there are none. Old releases and other makers' servers lack these pages.
    async fn limits_at(&self, path: &str) -> Value {
        let Ok(Some(entries)) = self.list(path).await else { return Value::Null };
        entries.first().map_or(Value::Null, |entry| entry["value"].clone())
    }

    async fn count(&self, path: &str) -> Option<u64> {
        Some(self.list(path).await.ok()??.len() as u64)
    }

    /// A node that is down has no figures.
    fn add_node(&self, node: &Value, limits: &mut Vec<Limit>) {
        let name = node["name"].as_str().unwrap_or_default();
        if let Some(most) = node["mem_limit"].as_u64() {
            let setting = format!("`vm_memory_high_watermark` on {name}");
            limits.push(Limit::new(Resource::Memory, setting, most, node["mem_used"].as_u64()));
        }
        if let (Some(&at_first), Some(free)) = (self.disks.get(name), disk_above_alarm(node)) {
            let setting = format!("the free disk above `disk_free_limit` on {name}");
            limits.push(Limit::new(
                Resource::Storage,
                setting,
                at_first,
                Some(at_first.saturating_sub(free)),
            ));
        }
        if let Some(most @ 1..) = node["fd_total"].as_u64() {
            let setting = format!("the limit on open files on {name}");
            limits.push(Limit::new(Resource::Connections, setting, most, node["fd_used"].as_u64()));
        }
    }
}

impl Gauge for Cluster {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        Box::pin(async move {
            let mut reading = Reading { limits: self.counted.clone(), ..Reading::default() };
            let Some(nodes) = self.list(NODES).await? else {
                reading.unread.push(super::NEEDS_MANAGEMENT);
                return Ok(reading);
            };
            for node in &nodes {
                self.add_node(node, &mut reading.limits);
            }
            Ok(reading)
        })
    }

    fn lag(&self) -> Duration {
        LAG
    }
}
