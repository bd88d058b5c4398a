//! etcd's YAML file. etcd ignores an unknown key there and refuses an unknown flag, so it gets these settings as flags.

use crate::recipe::setup::dialect::{Dialect, Item, Setting, write_lines};
use crate::recipe::setup::rules::{Reason, Rules, is_listed};

mod parser;

const RULES: Rules = Rules {
    harmless: "auto-compaction-mode backend-bbolt-freelist-type log-level metrics initial-election-tick-advance",
    withheld: &[
        (Reason::Address, "name cors *distributed-tracing*"),
        (Reason::Path, "*-file debug log-* logger enable-log-rotation"),
        (Reason::Login, "*-transport-security cipher-suites"),
        (Reason::Peer, "initial-cluster* discovery* proxy* force-new-cluster"),
        // A store's trial expects every acknowledged write to be on disk, and its probe uses the gateway.
        (Reason::Run, "unsafe-no-fsync enable-grpc-gateway enable-v2 version help"),
    ],
};

/// The file has these spans in nanoseconds, and a flag needs the unit.
const SPANS: &str = "*-interval *-timeout *-time *-duration";
const IN_MILLISECONDS: &str = "heartbeat-interval election-timeout";

pub(super) struct Etcd;

impl Dialect for Etcd {
    fn syntax(&self) -> &'static str {
        "`key: value`, as in etcd's YAML file"
    }

    fn parse(&self, text: &str) -> Result<Vec<Item>, usize> {
        parser::parse(text)
    }

    /// One key of etcd 3.6 is spelt unlike its flag.
    fn canonical(&self, key: &str) -> String {
        key.to_ascii_lowercase().replace("snapshot-catch-up-entries", "snapshot-catchup-entries")
    }

    /// A flag that has matured keeps its experimental name for one more release.
    fn meaning(&self, key: &str) -> String {
        key.trim_start_matches("experimental-").to_owned()
    }

    fn literal(&self, value: &str) -> String {
        serde_json::Value::from(value).to_string()
    }

    fn write(&self, settings: &[Setting]) -> String {
        write_lines(settings, ": ")
    }

    fn not_stock(&self) -> &'static str {
        "quota-backend-bytes"
    }

    fn rules(&self) -> &'static Rules {
        &RULES
    }

    fn complaints(&self) -> &'static [&'static str] {
        &["flag provided but not defined", "for flag -"]
    }

    fn arguments(&self, settings: &[Setting]) -> Option<Vec<String>> {
        Some(settings.iter().map(flag).collect())
    }
}

fn flag(Setting { key, value, .. }: &Setting) -> String {
    let lacks_unit =
        is_listed(SPANS, key) && !is_listed(IN_MILLISECONDS, key) && value.parse::<u64>().is_ok();
    format!("--{key}={value}{}", if lacks_unit { "ns" } else { "" })
}
