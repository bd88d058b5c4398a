//! `kind = "pgmq"`: the calls of pgmq's SQL functions.
//!
//! pgmq is fast only with many messages in each commit. The tuned client commits the messages that are waiting, and never
//! waits for more. A closed phase always has many waiting, so its rate is pgmq's best case. An open phase makes smaller
//! commits, and may fall behind at a lower rate.

use std::time::Duration;

use postgres_protocol::escape::escape_literal;

use super::config::setting;
use super::control::Control;
use super::{PostgresAck, PostgresConfig, failed, sql};
use crate::{ClientKind, QueueError};

/// The default of `pgmq.read_with_poll`. That function would block the connection that also acknowledges.
pub(super) const POLL_INTERVAL_MS: u32 = 100;
pub(super) const MISSING: &str = "the database lacks pgmq 1.10 or later: install it there (`CREATE EXTENSION pgmq`), \
    since a run does so only in servers that it starts";
const LONGEST_NAME: usize = 47;

/// The version of pgmq; `None` if it is missing or too old.
pub(super) async fn version(
    control: &Control,
    config: &PostgresConfig,
) -> Result<Option<String>, QueueError> {
    // This is the newest of the functions that we call.
    let query = "SELECT coalesce((SELECT extversion FROM pg_extension WHERE extname = 'pgmq'), \
        substring(obj_description(to_regnamespace('pgmq'), 'pg_namespace') FROM '^pgmq (.+)'), 'unknown') \
        WHERE to_regprocedure('pgmq.set_vt(text, bigint[], timestamptz)') IS NOT NULL";
    Ok(control.query(config, query).await?.pop())
}

/// Runs pgmq's installation script, unless the database has pgmq.
pub async fn install_pgmq(config: &PostgresConfig, script: &str, release: &str) -> Result<(), QueueError> {
    let control = Control::default();
    if version(&control, config).await?.is_some() {
        return Ok(());
    }
    control.query(config, script).await?;
    version(&control, config).await?.ok_or_else(|| failed("want the script of pgmq 1.10 or later"))?;
    // Without an extension, nothing else records the version.
    let comment = escape_literal(&format!("pgmq {release}"));
    control.query(config, &format!("COMMENT ON SCHEMA pgmq IS {comment}")).await.map(drop)
}

pub(super) fn queue_name(table: &str) -> Result<String, QueueError> {
    if table.len() > LONGEST_NAME || !table.is_ascii() || table.contains(['$', ';']) {
        let reason =
            format!("pgmq wants at most {LONGEST_NAME} bytes of ASCII without `$` or `;`, not `{table}`");
        return Err(setting("table", &reason));
    }
    // pgmq also refuses two dashes in a row, which a subject's name may bring.
    Ok(table.replace("--", "-_").to_ascii_lowercase())
}

pub(super) fn relation(queue: &str) -> String {
    format!("pgmq.\"q_{queue}\"")
}

pub(super) fn archive(queue: &str) -> String {
    format!("pgmq.\"a_{queue}\"")
}

/// `pgmq.create` does not say whether the queue was there, and only its creator may change or remove it.
pub(super) fn create(queue: &str) -> String {
    let (table, queue) = (relation(queue), escape_literal(queue));
    format!(
        "SET LOCAL transaction_isolation = 'read committed'; DO $$ BEGIN PERFORM pgmq.acquire_queue_lock({queue}); \
         IF EXISTS (SELECT FROM pgmq.list_queues() WHERE lower(queue_name) = {queue}) THEN RAISE duplicate_table; END IF; \
         PERFORM pgmq.create({queue}); END $$; ALTER TABLE {table} SET ({})",
        sql::VACUUM
    )
}

pub(super) fn remove(queue: &str) -> String {
    format!("SELECT pgmq.drop_queue({})", escape_literal(queue))
}

/// Sends to each queue in turn. A topic would do the same, but also reach the wildcard bindings of others.
pub(super) fn send(queues: &[String], client: ClientKind, delay: Duration) -> String {
    let (function, array) = if client == ClientKind::Stock { ("send", "") } else { ("send_batch", "[]") };
    let due = sql::after(delay);
    let call = |queue: &String| {
        format!(
            "(SELECT count(*) FROM pgmq.{function}({}, sent, NULL::jsonb{array}, {due}))",
            escape_literal(queue)
        )
    };
    let calls = queues.iter().map(call).collect::<Vec<_>>().join(", ");
    format!("SELECT {calls} FROM CAST($1::text{array} AS jsonb{array}) AS sent")
}

/// The visibility timeout is in whole seconds.
pub(super) fn read(queue: &str) -> String {
    format!(
        "SELECT msg_id, read_ct, message::text \
         FROM pgmq.read({}, (($2::bigint + 999) / 1000)::integer, $1::bigint::integer)",
        escape_literal(queue)
    )
}

pub(super) fn read_and_acknowledge(config: &PostgresConfig, queue: &str) -> String {
    let name = escape_literal(queue);
    match config.acknowledge {
        PostgresAck::Delete => format!(
            "SELECT msg_id, read_ct + 1, message::text FROM pgmq.pop({name}, $1::bigint::integer) WHERE $2::bigint > 0"
        ),
        PostgresAck::Mark => format!("{} WHERE pgmq.archive({name}, msg_id)", read(queue)),
    }
}

pub(super) fn hold(queue: &str) -> String {
    let until = "clock_timestamp() + $2::bigint * interval '1 millisecond'";
    without_rows(&format!("pgmq.set_vt({}, $1::bigint[], {until})", escape_literal(queue)))
}

pub(super) fn acknowledge(config: &PostgresConfig, queue: &str, client: ClientKind) -> String {
    let function = if config.acknowledge == PostgresAck::Mark { "archive" } else { "delete" };
    let array = if client == ClientKind::Stock { "" } else { "[]" };
    without_rows(&format!("pgmq.{function}({}, $1::bigint{array})", escape_literal(queue)))
}

/// Calls a function and drops its rows, which would mix with the messages in the same response.
fn without_rows(call: &str) -> String {
    format!("SELECT FROM {call} HAVING count(*) < 0")
}

pub(super) fn depth(queue: &str) -> String {
    format!(
        "SELECT queue_length, queue_length - queue_visible_length FROM pgmq.metrics({})",
        escape_literal(queue)
    )
}
