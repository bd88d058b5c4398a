//! Reads the limits of PostgreSQL on connections. It shows no client how much of its disk is free.

use futures_util::future::BoxFuture;

use crate::guest::budget::Storing;
use crate::guest::limits::{ConnectionsOf, Gauge, Limit, Limited, Reading, Resource};
use crate::postgres::control::Control;
use crate::postgres::variant::Variant;
use crate::postgres::{Postgres, PostgresConfig};
use crate::{ClientKind, QueueError};

/// The limit and the use of the server, of the role and of the database. A negative limit is none, and that of a role does
/// not hold for a superuser. `reserved_connections` exists since version 16.
const QUERY: &str = "SELECT current_setting('max_connections')::int \
       - current_setting('superuser_reserved_connections')::int \
       - coalesce(current_setting('reserved_connections', true)::int, 0), \
     (SELECT count(*) FROM pg_stat_activity WHERE datname IS NOT NULL AND usename IS NOT NULL), \
     (SELECT CASE WHEN rolsuper THEN -1 ELSE rolconnlimit END FROM pg_roles WHERE rolname = session_user), \
     (SELECT count(*) FROM pg_stat_activity WHERE datname IS NOT NULL AND usename = session_user), \
     (SELECT datconnlimit FROM pg_database WHERE datname = current_database()), \
     (SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND usename IS NOT NULL)";
/// In the order of [`QUERY`].
const SETTINGS: [&str; 3] = [
    "`max_connections` less the reserved ones",
    "the role's `CONNECTION LIMIT`",
    "the database's `CONNECTION LIMIT`",
];

struct Server {
    config: PostgresConfig,
    control: Control,
}

impl Limited for Postgres {
    fn gauge(config: &PostgresConfig) -> BoxFuture<'_, Result<Box<dyn Gauge>, QueueError>> {
        let server: Box<dyn Gauge> = Box::new(Server { config: config.clone(), control: Control::default() });
        Box::pin(std::future::ready(Ok(server)))
    }

    /// A row is in its table until a vacuum, in the write-ahead log, and perhaps there again when its page next changes.
    fn storing(_: &PostgresConfig) -> Storing {
        Storing { copies: 3, frees_consumed: false, is_for_each_group: true }
    }

    fn connections(config: &PostgresConfig) -> ConnectionsOf {
        let pool = match Variant::read(config) {
            Ok(variant) if variant.client == ClientKind::Stock => variant.pool_size as u64,
            _ => 1,
        };
        // Beside its pool, a consumer may listen.
        ConnectionsOf { topic: 2, producer: pool, consumer: pool + 1 }
    }
}

impl Gauge for Server {
    fn read(&self) -> BoxFuture<'_, Result<Reading, QueueError>> {
        Box::pin(async move {
            let mut reading = Reading::default();
            let Ok(fields) = self.control.try_query(&self.config, QUERY).await? else {
                reading.unread.push("`max_connections` cannot be read");
                return Ok(reading);
            };
            // Our connections end at the pooler, which shares a few of the server's among them.
            if self.control.was_pooled() {
                reading.unread.push("the pooler's limit on connections cannot be read");
                return Ok(reading);
            }
            for (setting, figures) in SETTINGS.into_iter().zip(fields.chunks(2)) {
                if let [most, used] = figures
                    && let Ok(most) = most.parse()
                {
                    reading.limits.push(Limit::new(Resource::Connections, setting, most, used.parse().ok()));
                }
            }
            Ok(reading)
        })
    }
}
