//! Reads the limits of NATS: those of the account, of the server, and of a stream that the user named.
//!
//! Any client sees its account's. The server's are on its monitoring port. Without that, a single server still tells how
//! many bytes a new stream could reserve, though not what other accounts have stored.

use std::time::Duration;

use async_nats::jetstream::Context;
use futures_util::future::BoxFuture;
use queuebench_nats_admin::{account, monitor};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::context;
use crate::QueueError;
use crate::guest::RUN_PREFIX;
use crate::guest::budget::Storing;
use crate::guest::limits::{Gauge, Limit, Limited, Reading, Resource};
use crate::nats::connect::failed;
use crate::nats::{Nats, NatsConfig, NatsRetention, NatsStorage};

/// The servers of a cluster tell each other every 1.5 s what an account uses.
const CLUSTER_LAG: Duration = Duration::from_secs(2);
/// The codes with which the server refuses to reserve memory or storage.
const CANNOT_RESERVE: [u64; 2] = [10028, 10047];
/// The reservable bytes are sought between these powers of two.
const EXPONENTS: (f64, f64) = (10.0, 50.0);
/// So many halvings find them to within 1 %.
const HALVINGS: usize = 12;

/// The names that one kind of storage has in the server's answers and settings.
struct Kind {
    resource: Resource,
    field: &'static str,
    of_account: &'static str,
    of_server: &'static str,
}

const FILE: Kind = Kind {
    resource: Resource::Storage,
    field: "storage",
    of_account: "the account's `max_file`",
    of_server: "`max_file_store`",
};
const MEMORY: Kind = Kind {
    resource: Resource::Memory,
    field: "memory",
    of_account: "the account's `max_mem`",
    of_server: "`max_memory_store`",
};

struct Server {
    config: NatsConfig,
    js: Context,
    kind: Kind,
    is_clustered: bool,
    /// Each says that the user could read this when the gauge was opened. Asking in vain takes a whole timeout.
    shows_account: bool,
    has_monitor: bool,
    /// Whether the load's stream was there before, and so belongs to others.
    shares_stream: bool,
    /// The server's limit, less what other accounts have reserved.
    reservable: Option<u64>,
}

impl Limited for Nats {
    fn gauge(config: &NatsConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        Box::pin(open(config))
    }

    fn storing(config: &NatsConfig) -> Storing {
        Storing { frees_consumed: config.retention != NatsRetention::Limits, ..Storing::KEEPS_ALL }
    }
}

async fn open(config: &NatsConfig) -> Result<Box<dyn Gauge>, QueueError> {
    let js = context(config).await?;
    let mut server = Server {
        config: config.clone(),
        is_clustered: js.client().server_info().cluster.is_some(),
        js,
        kind: if config.storage == NatsStorage::File { FILE } else { MEMORY },
        shows_account: false,
        has_monitor: false,
        shares_stream: false,
        reservable: None,
    };
    server.has_monitor = matches!(server.monitor_page().await, Some(Ok(_)));
    if let Ok(account) = server.ask("INFO".to_owned()).await {
        server.shows_account = true;
        server.shares_stream =
            !config.stream.starts_with(RUN_PREFIX) && server.stream_info().await?.is_some();
        // A cluster checks a stream's settings before its reservation.
        if !server.has_monitor && !server.is_clustered {
            let reserved = account[format!("reserved_{}", server.kind.field)].as_u64().unwrap_or(0);
            server.reservable = server.seek_reservable().await.map(|free| free + reserved);
        }
    }
    Ok(Box::new(server))
}

impl Server {
    async fn ask(&self, subject: String) -> Result<Value, QueueError> {
        let answer = timeout(self.config.request_timeout(), account::ask(&self.js, subject)).await;
        answer.map_err(|_| failed("no answer about the server's limits"))?.map_err(failed)
    }

    /// `None` if the load's stream does not exist.
    async fn stream_info(&self) -> Result<Option<Value>, QueueError> {
        let info = self.ask(format!("STREAM.INFO.{}", self.config.stream)).await?;
        Ok(if info.get("config").is_some() { Some(info) } else { None })
    }

    /// `None` without `monitor_url`.
    async fn monitor_page(&self) -> Option<Result<Value, String>> {
        Some(monitor::server_page(self.config.monitor_url.as_ref()?, self.config.request_timeout()).await)
    }

    /// The most bytes that a new stream could reserve; `None` if the server does not tell.
    async fn seek_reservable(&self) -> Option<u64> {
        let (mut low, mut high) = EXPONENTS;
        if self.can_reserve(high).await? {
            return None;
        }
        for _ in 0..HALVINGS {
            let middle = low.midpoint(high);
            if self.can_reserve(middle).await? {
                low = middle;
            } else {
                high = middle;
            }
        }
        Some(power_of_two(low))
    }

    /// Asks for a stream that the server never creates, because it has one subject twice. The server checks the
    /// reservation first, so its refusal tells whether there is room.
    async fn can_reserve(&self, exponent: f64) -> Option<bool> {
        let name = format!("{RUN_PREFIX}probe");
        let stream = json!({
            "name": name,
            "subjects": [name, name],
            "storage": self.config.storage,
            "max_bytes": power_of_two(exponent),
        });
        let asking = account::send(&self.js, format!("STREAM.CREATE.{name}"), &stream);
        let answer = timeout(self.config.request_timeout(), asking).await.ok()?.ok()?;
        Some(!CANNOT_RESERVE.contains(&answer["error"]["err_code"].as_u64()?))
    }

    fn add_server(&self, page: &Value, limits: &mut Vec<Limit>) {
        let Kind { resource, field, of_server, .. } = self.kind;
        let jetstream = &page["jetstream"];
        if let Some(most) = limit_at(&jetstream["config"][format!("max_{field}")]) {
            limits.push(Limit::new(resource, of_server, most, jetstream["stats"][field].as_u64()));
        }
        if let Some(most) = limit_at(&page["max_connections"]) {
            limits.push(Limit::new(
                Resource::Connections,
                "`max_connections`",
                most,
                page["connections"].as_u64(),
            ));
        }
    }

    /// Adds the limits of a stream that the load shares with others. A limit on consumers holds for each stream alone.
    async fn add_stream(&self, account: &Value, limits: &mut Vec<Limit>) -> Result<(), QueueError> {
        let Some(info) = self.stream_info().await? else { return Ok(()) };
        let settings = &info["config"];
        let of_consumers = [&settings["max_consumers"], &account["limits"]["max_consumers"]];
        if let Some(most) = of_consumers.into_iter().filter_map(limit_at).min() {
            let used = info["state"]["consumer_count"].as_u64();
            limits.push(Limit::new(Resource::Groups("consumers"), "`max_consumers`", most, used));
        }
        // A stream that discards its oldest messages refuses no write.
        if let Some(most) = limit_at(&settings["max_bytes"])
            && settings["discard"] == "new"
        {
            let used = info["state"]["bytes"].as_u64();
            limits.push(Limit::new(self.kind.resource, "the stream's `max_bytes`", most, used));
        }
        Ok(())
    }
}

/// Adds the limits of an `account` for streams with so many `replicas`.
fn add_account(
    account: &Value,
    kind: &Kind,
    replicas: u64,
    reservable: Option<u64>,
    limits: &mut Vec<Limit>,
) {
    let Kind { resource, field, of_account, of_server } = *kind;
    let of_replicas = account["tiers"].get(format!("R{replicas}"));
    let tier = of_replicas.unwrap_or(account);
    let own = limit_at(&tier["limits"][format!("max_{field}")]);
    if let Some(most) = own {
        // The use is that of all replicas. So is an account's one limit, but that of a tier is for each replica.
        let used = tier[field].as_u64();
        limits.push(match of_replicas {
            Some(_) => Limit::new(resource, of_account, most, used.map(|used| used / replicas)),
            None => Limit { copies: replicas, ..Limit::new(resource, of_account, most, used) },
        });
    }
    // A reservation also fails at the account's limit, and then says nothing of the server's.
    if let Some(most) = reservable
        && own.is_none_or(|own| most < own - own / 50)
    {
        limits.push(Limit::new(resource, of_server, most, account[field].as_u64()));
    }
    if let Some(most) = limit_at(&tier["limits"]["max_streams"]) {
        let used = tier["streams"].as_u64();
        limits.push(Limit::new(Resource::Streams, "the account's `max_streams`", most, used));
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the exponent is at most 50")]
fn power_of_two(exponent: f64) -> u64 {
    exponent.exp2() as u64
}

/// The server writes "no limit" as -1 or 0.
fn limit_at(value: &Value) -> Option<u64> {
    value.as_u64().filter(|limit| *limit > 0)
}

impl Gauge for Server {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        Box::pin(async move {
            let mut reading = Reading::default();
            if self.shows_account {
                let account = self.ask("INFO".to_owned()).await?;
                if let Some(reason) = account["error"]["description"].as_str() {
                    return Err(failed(format!("asking for the account's limits: {reason}")));
                }
                let replicas = self.config.replicas.max(1) as u64;
                add_account(&account, &self.kind, replicas, self.reservable, &mut reading.limits);
                if self.shares_stream {
                    self.add_stream(&account, &mut reading.limits).await?;
                } else {
                    reading.reserved_by_topic = self.config.max_bytes.unwrap_or(0);
                }
            } else {
                reading
                    .unread
                    .push("the account's limits cannot be read without the right to `$JS.API.INFO`");
            }
            if self.has_monitor
                && let Some(page) = self.monitor_page().await
            {
                self.add_server(&page.map_err(failed)?, &mut reading.limits);
            } else if self.reservable.is_some() {
                reading.unread.push(
                    "`max_connections` and what other accounts store cannot be read without `monitor_url`",
                );
            } else {
                reading.unread.push("the server's own limits cannot be read without `monitor_url`");
            }
            Ok(reading)
        })
    }

    fn lag(&self) -> Duration {
        if self.is_clustered { CLUSTER_LAG } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replicas_of_a_tier_share_no_limit_and_those_of_a_plain_account_do() {
        let figures = json!({ "storage": 900, "limits": { "max_storage": 2_000 } });
        let bytes_that_fit = |account: &Value| {
            let mut limits = Vec::new();
            add_account(account, &FILE, 3, None, &mut limits);
            limits[0].room() / limits[0].copies
        };
        assert_eq!(bytes_that_fit(&json!({ "tiers": { "R3": figures } })), 1_200);
        assert_eq!(bytes_that_fit(&figures), 200);
    }
}
