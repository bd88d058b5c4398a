//! `postgresql.conf`.

use queuebench_queue::Durability;
use queuebench_queue::postgres::read_settings;

use crate::recipe::Endpoint;
use crate::recipe::setup::dialect::{
    Dialect, Item, ReadBack, Setting, parse_lines, unquoted, without_comment, write_lines,
};
use crate::recipe::setup::rules::{Reason, Rules, is_listed};
use crate::recipe::setup::settings::Settings;
use crate::recipe::setup::values;
use crate::recipe::setup::values::{GIB, KIB, MIB, TIB, Units};

const RULES: Rules = Rules {
    harmless: "compute_query_id constraint_exclusion default_toast_compression *shared_memory_type huge_pages \
        io_method log_error_verbosity log_min_error_statement log_min_messages plan_cache_mode stats_fetch_consistency \
        tcp_user_timeout track_functions wal_compression wal_level wal_sync_method",
    withheld: &[
        (Reason::Address, "unix_socket_* bonjour* cluster_name"),
        (Reason::Path, "include* *_file logging_collector log_destination *tablespace*"),
        (
            Reason::MessagesInLog,
            "debug_print_* log_min_duration_* log_parameter_max_length* log_statement log_transaction_sample_rate",
        ),
        (Reason::Login, "krb_* gss_* oauth_*"),
        (
            Reason::Peer,
            "primary_* synchronous_standby_names synchronized_standby_slots sync_replication_slots \
            hot_standby recovery_target* recovery_min_apply_delay",
        ),
        (Reason::Run, "default_transaction_isolation default_transaction_read_only"),
        // A key with a dot belongs to an extension.
        (Reason::Program, "archive_mode *.*"),
    ],
};

/// In bytes and in milliseconds.
const UNITS: Units = &[
    ("b", 1.0),
    ("kb", KIB),
    ("mb", MIB),
    ("gb", GIB),
    ("tb", TIB),
    ("us", 1e-3),
    ("ms", 1.0),
    ("s", 1e3),
    ("min", 6e4),
    ("h", 3.6e6),
    ("d", 8.64e7),
];

pub(super) struct Postgres;

impl Dialect for Postgres {
    fn syntax(&self) -> &'static str {
        "`key = value`, as in postgresql.conf"
    }

    fn parse(&self, text: &str) -> Result<Vec<Item>, usize> {
        parse_lines(text, |line| {
            // The equals sign is optional.
            let (key, rest) = without_comment(line).split_once(['=', ' ', '\t'])?;
            let value = rest.trim_start_matches(['=', ' ', '\t']);
            Some(match key.to_ascii_lowercase().as_str() {
                "include" | "include_if_exists" => Item::include(unquoted(value)),
                "include_dir" => Item::include(&format!("{}/*.conf", unquoted(value))),
                key => Item::setting(key, value),
            })
        })
    }

    /// `ALTER SYSTEM` writes it.
    fn companion(&self) -> Option<&'static str> {
        Some("postgresql.auto.conf")
    }

    fn literal(&self, value: &str) -> String {
        format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
    }

    fn write(&self, settings: &[Setting]) -> String {
        write_lines(settings, " = ")
    }

    fn not_stock(&self) -> &'static str {
        "fsync shared_buffers max_wal_size max_connections"
    }

    /// `initdb` writes the locale's settings there, such as the language of full-text search.
    fn stock_preamble(&self, settings: &[Setting]) -> String {
        let data = settings.iter().find(|setting| setting.key == "data_directory");
        data.map(|data| format!("include '{}/postgresql.conf'\n", data.value)).unwrap_or_default()
    }

    fn only_for_load(&self) -> &'static str {
        "default_transaction_isolation synchronous_commit"
    }

    fn rules(&self) -> &'static Rules {
        &RULES
    }

    fn complaints(&self) -> &'static [&'static str] {
        &["unrecognized configuration parameter", "for parameter \""]
    }

    /// Our sessions set `synchronous_commit` to `on` or `off`, so another level would have no effect.
    fn objection(&self, key: &str, value: &str) -> Option<Reason> {
        match key {
            "synchronous_commit"
                if !is_listed("on off true false yes no 1 0", &value.to_ascii_lowercase()) =>
            {
                Some(Reason::Run)
            }
            _ => RULES.objection(key, value),
        }
    }

    fn our_tuning(&self) -> &'static [&'static str] {
        &["shared_buffers", "max_wal_size"]
    }

    fn durability(&self, settings: &Settings, _: Durability) -> Option<Durability> {
        if settings.is_on("synchronous_commit") == Some(false) {
            return Some(Durability::Volatile);
        }
        Some(if settings.is_on("fsync")? { Durability::PowerLoss } else { Durability::ProcessCrash })
    }

    fn read_back<'a>(&self, server: &'a Endpoint, keys: &'a [&'a str]) -> Option<ReadBack<'a>> {
        let config = super::own_client(server.address());
        Some(Box::pin(async move { read_settings(&config, keys).await.map_err(|error| error.to_string()) }))
    }

    fn is_set_by_client(&self, key: &str) -> bool {
        key == "synchronous_commit"
    }

    fn reports_every_key(&self) -> bool {
        true
    }

    /// The server rounds an amount to the setting's own unit, which a bare number counts too. It chooses a value itself
    /// for -1, and for some zeros.
    fn differs(&self, asked: &Setting, reported: &str) -> bool {
        let has_unit = |value: &str| value.ends_with(|c: char| c.is_ascii_alphabetic());
        let (Some(wanted), Some(found)) =
            (values::amount(&asked.value, UNITS), values::amount(reported, UNITS))
        else {
            return values::differ(&asked.value, reported, UNITS);
        };
        let is_comparable = wanted > 0.0 && has_unit(&asked.value) == has_unit(reported);
        is_comparable && !(0.5..=2.0).contains(&(found / wanted))
    }

    /// It takes any key with a dot for that of an extension.
    fn ignores_unknown_keys(&self) -> bool {
        true
    }
}
