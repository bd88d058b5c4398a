//! Asks PostgreSQL what it is and allows.

use futures_util::future::BoxFuture;
use serde_json::Value;

use super::address::{Route, USED};
use super::consumer::POLL_INTERVAL;
use super::control::Control;
use super::variant::{Kind, POOL_SIZE, Variant};
use super::{BACKEND, Postgres, PostgresConfig, STOCK_BEHIND_POOLER, failed, pgmq, sql};
use crate::address::Address;
use crate::guest::{Choices, Existing, Findings, Flushing, Guest, Proof, RUN_PREFIX, Replication};
use crate::{ClientKind, Durability, QueueError};

mod limits;

/// The first release with `pg_partition_root`.
const OLDEST: (u32, u32) = (12, 0);

impl Guest for Postgres {
    fn queue_name(config: &PostgresConfig) -> &str {
        &config.table
    }

    fn examine<'a>(config: &'a PostgresConfig) -> BoxFuture<'a, Result<Findings, QueueError>> {
        Box::pin(async move {
            let (control, mut findings) = (Control::default(), Findings::for_backend(BACKEND));
            let variant = Variant::read(config)?;
            findings.unused.extend(match variant.client {
                ClientKind::Tuned => Some("pool_size"),
                ClientKind::Stock => (config.batch_messages > 1).then_some("batch_messages"),
            });
            let [version] = control.row(config, "SHOW server_version").await?;
            if findings.version(Some(&version), OLDEST) {
                findings.parameters(&Address::read(&config.address).map_err(|reason| failed(&reason))?, USED);
                durability(&control, config, &variant, &mut findings).await?;
                server(&control, config, &variant, &mut findings).await?;
                if variant.kind == Kind::Table || has_pgmq(&control, config, &mut findings).await? {
                    table(&control, config, &variant, &mut findings).await?;
                }
            }
            Ok(findings)
        })
    }

    fn discard<'a>(config: &'a PostgresConfig, _: &'a [String]) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(
            async move { Control::default().query(config, &Variant::read(config)?.remove()).await.map(drop) },
        )
    }

    /// Spells out what a variant implies, so that the record shows it.
    fn defaults(settings: &Value, choices: Choices<'_>) -> Vec<(&'static str, Value)> {
        // Publishers write a table for each group, so they must know how many there are.
        let mut defaults = Vec::from_iter((choices.groups > 1).then(|| ("groups", choices.groups.into())));
        if settings["client"] == "stock" {
            defaults.extend([("batch_messages", 1.into()), ("pool_size", POOL_SIZE.into())]);
        }
        if settings["kind"] == "pgmq" {
            defaults.push(("poll_interval_ms", pgmq::POLL_INTERVAL_MS.into()));
        }
        defaults
    }
}

/// The proven class. Fails if it is not the one that the settings ask for, or a stronger one.
pub(super) async fn durability(
    control: &Control,
    config: &PostgresConfig,
    variant: &Variant,
    findings: &mut Findings,
) -> Result<Durability, QueueError> {
    let query = format!(
        "SELECT current_setting('fsync'), current_setting('synchronous_standby_names'), \
         (SELECT count(*) FROM pg_stat_replication), (SELECT relpersistence FROM pg_class WHERE oid = {})",
        sql::find(&variant.relation(&variant.tables[0]))
    );
    let [fsync, names, standbys, persistence] = control.row(config, &query).await?;
    let is_unlogged = persistence == "u";
    let waits = config.durability != Durability::Volatile && !is_unlogged;
    let flushing = match fsync.as_str() {
        _ if !waits => Flushing::InMemory,
        "on" => Flushing::Flushed,
        _ => Flushing::Written,
    };
    let nodes = 1 + standbys.parse().unwrap_or(0);
    let is_synchronous = waits && !names.is_empty();
    if is_synchronous && nodes == 1 {
        findings.obstacles.push("commits wait for a synchronous standby, and none is connected".to_owned());
    }
    let replication =
        if is_synchronous { Replication::Synchronous(nodes) } else { Replication::Unprotected(nodes) };
    findings.fact("flushing", format!("fsync = {fsync}"));
    findings.fact("replicas", format!("{standbys} standbys, synchronous_standby_names = '{names}'"));
    findings.proof = Proof { flushing, replication, asked: Some(config.durability) };
    let lacks = match config.durability {
        _ if is_unlogged => {
            "the table is unlogged, so a crash empties it; want the durability volatile".to_owned()
        }
        Durability::NodeLoss => "node-loss needs `synchronous_standby_names` on the server".to_owned(),
        _ => format!("power-loss needs `fsync = on`; the server has `fsync = {fsync}`"),
    };
    findings.proof.require(BACKEND, lacks)
}

async fn server(
    control: &Control,
    config: &PostgresConfig,
    variant: &Variant,
    findings: &mut Findings,
) -> Result<(), QueueError> {
    let query = format!(
        "SELECT current_setting('transaction_read_only'), current_setting('shared_buffers'), \
         (SELECT string_agg(slot_name, ', ') FROM pg_replication_slots WHERE NOT active), \
         (SELECT string_agg(relname, ' ') FROM pg_class WHERE relkind IN ('r', 'p') AND NOT relispartition \
           AND relname LIKE '{RUN_PREFIX}%')"
    );
    let [read_only, buffers, idle_slots, tables] = control.row(config, &query).await?;
    findings.fact("memory", format!("shared_buffers = {buffers}"));
    findings.queues(tables.split(' '));
    if read_only == "on" {
        findings.obstacles.push("the server takes no writes: give the primary's address".to_owned());
    }
    if !idle_slots.is_empty() {
        findings
            .cautions
            .push(format!("idle replication slots keep the load's log on the disk: {idle_slots}"));
    }
    let (is_pooled, is_encrypted) = control.is_pooled_and_encrypted().await;
    findings.fact("encryption", if is_encrypted { "TLS" } else { "none" });
    if is_encrypted && Route::from_config(config).is_ok_and(|route| route.encrypts_unverified()) {
        findings.cautions.push(
            "`sslmode=require` checks no certificate, as in psql; `sslmode=verify-full` does".to_owned(),
        );
    }
    findings.fact("pooler", if is_pooled { "yes" } else { "none" });
    if is_pooled && variant.client == ClientKind::Stock {
        findings.obstacles.push(STOCK_BEHIND_POOLER.to_owned());
    } else if is_pooled {
        findings.cautions.push(format!(
            "behind a pooler, statements are parsed each time, and idle consumers poll every {} ms",
            variant.poll_interval.unwrap_or(POLL_INTERVAL).as_millis()
        ));
    }
    Ok(())
}

async fn has_pgmq(
    control: &Control,
    config: &PostgresConfig,
    findings: &mut Findings,
) -> Result<bool, QueueError> {
    let Some(version) = pgmq::version(control, config).await? else {
        findings.obstacles.push(pgmq::MISSING.to_owned());
        return Ok(false);
    };
    findings.fact("pgmq", version);
    let [queues] = control.row(config, "SELECT string_agg(queue_name, ' ') FROM pgmq.list_queues()").await?;
    findings.queues(queues.split(' '));
    Ok(true)
}

async fn table(
    control: &Control,
    config: &PostgresConfig,
    variant: &Variant,
    findings: &mut Findings,
) -> Result<(), QueueError> {
    let (schema, remedy) = match variant.kind {
        Kind::Table => {
            ("current_schema()", "name another with `?options=-csearch_path%3DNAME` in the address")
        }
        Kind::Pgmq => ("'pgmq'", "ask for the right to create a queue"),
    };
    let query = format!(
        "SELECT {}, current_user, current_database(), {schema}, has_schema_privilege({schema}, 'CREATE'), \
         (SELECT string_agg(pubname, ', ') FROM pg_publication WHERE puballtables)",
        sql::find(&variant.relation(&variant.tables[0]))
    );
    let [found, user, database, schema, may_create, publications] = control.row(config, &query).await?;
    let may = if may_create == "t" { "may" } else { "may not" };
    let rights =
        format!("`{user}` {may} create tables in the schema `{schema}` of the database `{database}`");
    if !found.is_empty() && variant.tables.len() > 1 {
        findings
            .obstacles
            .push(format!("several groups need new tables, and {found} exists: choose another `table`"));
    } else if !found.is_empty() {
        // Any row counts in a table that is not laid out as ours.
        let query = format!(
            "SELECT 1 FROM {found} AS it WHERE to_jsonb(it) ->> 'done' IS DISTINCT FROM 'true' LIMIT 1"
        );
        let oldest = control.query(config, &query).await?.first().map(|_| crate::message::Message::default());
        let what = format!("the table `{}`", config.table);
        findings.existing = Some(Existing { what, oldest, readers: Vec::new(), is_consumed: true });
        findings.unused.push("partitions");
    } else if may_create != "t" {
        findings.obstacles.push(format!("{rights}: {remedy}"));
    } else if !publications.is_empty() {
        findings.hazards.push(format!(
            "publications of all tables ({publications}) would send the load to their subscribers, which stop at a table that they lack"
        ));
    }
    findings.fact("rights", rights);
    Ok(())
}
