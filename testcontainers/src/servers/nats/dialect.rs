//! The configuration of nats-server. A key inside a block is written with a dot, as in `jetstream.sync_interval`.

use std::collections::BTreeMap;

use queuebench_queue::Durability;
use serde_json::Value;

use crate::recipe::Endpoint;
use crate::recipe::setup::dialect::{Dialect, Item, ReadBack, Setting};
use crate::recipe::setup::rules::{Reason, Rules, is_listed, is_plain};
use crate::recipe::setup::settings::Settings;
use crate::recipe::setup::values;
use crate::recipe::setup::values::{GIB, KIB, MIB, TIB, Units};

mod parser;
mod variables;

const RULES: Rules = Rules {
    harmless: "jetstream.sync_interval write_timeout cluster.compression cluster.compression.mode cluster.pool_size \
        cluster.ping_interval cluster.ping_max cluster.write_deadline",
    withheld: &[
        (
            Reason::Address,
            "net http* server_name server_metadata* websocket* ws ws.* mqtt* prox* jetstream.domain",
        ),
        (Reason::Path, "include *.include log_* pid_file jetstream.store jetstream.storedir"),
        (
            Reason::Login,
            "authorization* accounts* operator* root* trusted* *resolver* system* default_sentinel ocsp* \
            *key jetstream.ek jetstream.prev_ek jetstream.cipher jetstream.tpm*",
        ),
        (Reason::MessagesInLog, "trace*"),
        (Reason::Peer, "cluster* gateway* leaf* jetstream.unique_tag jetstream.extension_hint"),
        (Reason::Run, "jetstream jetstream.enable* mappings* maps* no_header_support no_sys*"),
    ],
};

/// Other names of settings, each with the main one.
const ALIASES: [(&str, &str); 7] = [
    ("max_conn", "max_connections"),
    ("max_subs", "max_subscriptions"),
    ("max_sub_tokens", "max_subscription_tokens"),
    ("no_sublist_cache", "disable_sublist_cache"),
    ("jetstream.max_mem", "jetstream.max_memory_store"),
    ("jetstream.max_mem_store", "jetstream.max_memory_store"),
    ("jetstream.max_file", "jetstream.max_file_store"),
];

/// Of a number without quotes.
const UNITS: Units = &[
    ("k", 1e3),
    ("kb", KIB),
    ("ki", KIB),
    ("kib", KIB),
    ("m", 1e6),
    ("mb", MIB),
    ("mi", MIB),
    ("mib", MIB),
    ("g", 1e9),
    ("gb", GIB),
    ("gi", GIB),
    ("gib", GIB),
    ("t", 1e12),
    ("tb", TIB),
    ("ti", TIB),
    ("tib", TIB),
];
/// The monitoring page has these in nanoseconds, and a bare number in the file counts seconds.
const SPANS: &str = "ping_interval write_deadline";

pub(super) struct Nats;

impl Dialect for Nats {
    fn syntax(&self) -> &'static str {
        "`key: value` or a closed block, as in nats-server.conf"
    }

    fn parse(&self, text: &str) -> Result<Vec<Item>, usize> {
        parser::parse(text)
    }

    fn resolve(&self, settings: Vec<Setting>) -> Vec<Setting> {
        variables::fill_in(settings)
    }

    fn is_variable(&self, key: &str) -> bool {
        !outermost(key).contains(char::is_lowercase)
    }

    fn canonical(&self, key: &str) -> String {
        match key.to_ascii_lowercase() {
            key if key == "jetstream.sync" => "jetstream.sync_interval".to_owned(),
            key => key,
        }
    }

    fn meaning(&self, key: &str) -> String {
        ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, main)| main).to_owned()
    }

    /// The mode `s2_auto` has a list of thresholds.
    fn group<'a>(&self, key: &'a str) -> Option<&'a str> {
        const COMPRESSION: &str = "cluster.compression";
        key.starts_with(COMPRESSION).then_some(COMPRESSION)
    }

    /// A span needs quotes: without them, `2m` is two million.
    fn literal(&self, value: &str) -> String {
        let is_span = value != "yes" && value.ends_with(['s', 'm', 'h']);
        if is_plain(value) && !is_span { value.replace(' ', "") } else { format!("{value:?}") }
    }

    fn write(&self, settings: &[Setting]) -> String {
        write_block(settings.iter().map(|it| (it.key.as_str(), it.literal.as_str())).collect(), "")
    }

    fn not_stock(&self) -> &'static str {
        "max_payload max_pending"
    }

    fn rules(&self) -> &'static Rules {
        &RULES
    }

    /// The keys inside other blocks are the names of accounts, users and subjects.
    fn shown<'a>(&self, key: &'a str) -> &'a str {
        match outermost(key) {
            block if !is_listed("jetstream cluster", block) => block,
            _ => key.match_indices('.').nth(1).map_or(key, |(at, _)| &key[..at]),
        }
    }

    fn durability(&self, settings: &Settings, _: Durability) -> Option<Durability> {
        let flushes = settings.get("jetstream.sync_interval")? == "always";
        Some(if flushes { Durability::PowerLoss } else { Durability::ProcessCrash })
    }

    /// The monitoring page has the limits under their keys. The client reads JetStream's settings itself.
    fn read_back<'a>(&self, server: &'a Endpoint, keys: &'a [&'a str]) -> Option<ReadBack<'a>> {
        let url = server.monitoring_url.as_deref()?;
        Some(Box::pin(async move {
            let page =
                crate::machine::ask(crate::recipe::probe::host(url), "GET", "/varz", &Value::Null).await?;
            Ok(keys
                .iter()
                .filter_map(|&key| Some((key.to_owned(), page[Nats.meaning(key)].as_number()?.to_string())))
                .collect())
        }))
    }

    /// Zero stands for the default.
    fn differs(&self, asked: &Setting, reported: &str) -> bool {
        let is_amount = values::amount(&asked.literal, UNITS).is_some_and(|amount| amount > 0.0);
        is_amount && !is_listed(SPANS, &asked.key) && values::differ(&asked.literal, reported, UNITS)
    }
}

fn outermost(key: &str) -> &str {
    key.split('.').next().unwrap_or_default()
}

/// Writes each block once, because a second block of one name replaces the first.
fn write_block(settings: Vec<(&str, &str)>, indent: &str) -> String {
    let (mut text, mut blocks) = (String::new(), BTreeMap::<_, Vec<_>>::new());
    for (key, literal) in settings {
        match key.split_once('.') {
            Some((block, inner)) => blocks.entry(block).or_default().push((inner, literal)),
            None => text.extend([indent, key, ": ", literal, "\n"]),
        }
    }
    for (name, inner) in blocks {
        text.extend([indent, name, " {\n", &write_block(inner, &format!("{indent}  ")), indent, "}\n"]);
    }
    text
}
