//! Reads the settings that decide a subject's figures out of `Subject::settings`.
//!
//! Backends use the same key for the same thing, such as `linger_ms`, so nothing here asks which backend it is.

use queuebench_model::{Settings, Subject};
use serde_json::Value;

use crate::text::unquoted;

/// The settings that a report names.
#[derive(Clone, Debug)]
pub(crate) struct Tuning {
    pub(crate) queue: QueueVariant,
    /// `tuned` or `stock`, or `tuned and stock` for a composite.
    pub(crate) client: Option<String>,
    /// `None` if the client does not wait for a batch.
    pub(crate) linger_ms: Option<String>,
    /// When it waits, like `if the broker is slower than that`. `None` if it always does.
    pub(crate) linger_condition: Option<String>,
    pub(crate) batch_messages: Option<u64>,
    pub(crate) compression: Option<String>,
    pub(crate) pool_size: Option<u64>,
    pub(crate) replicas: Option<u64>,
    /// Of a pipeline.
    pub(crate) processors: Option<u32>,
    /// Of a cluster.
    pub(crate) health_interval_ms: Option<u64>,
}

/// What makes two subjects of one backend different queues, whatever their clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueueVariant {
    /// `None` for a plain table.
    pub(crate) kind: Option<String>,
    /// The version of the server's extension that provides this kind.
    pub(crate) extension_version: Option<String>,
    pub(crate) poll_interval_ms: Option<u64>,
    pub(crate) is_leader_only: bool,
    pub(crate) has_share_groups: bool,
}

impl Tuning {
    pub(crate) fn is_stock(&self) -> bool {
        self.client.as_deref() == Some("stock")
    }

    pub(crate) fn from_subject(subject: &Subject) -> Self {
        let Subject { settings, setup, replicas, .. } = subject;
        let word = |key: &str| setting(settings, key).map(unquoted);
        let number = |key| setting(settings, key).and_then(Value::as_u64);
        // A plain table is recorded only where a profile names it.
        let kind = settings.get("kind").map(unquoted).filter(|kind| kind != "table");
        // A property of the client library overrides our key.
        let linger_ms = ["linger.ms", "queue.buffering.max.ms", "linger_ms"].into_iter().find_map(word);
        // An older record has only the setting, and only where its backend has a field for it.
        let clients = &setup.clients;
        Self {
            queue: QueueVariant {
                extension_version: kind
                    .as_ref()
                    .and_then(|kind| subject.server_setting(&format!("{kind}_version")).map(unquoted)),
                kind,
                poll_interval_ms: number("poll_interval_ms"),
                is_leader_only: word("acks").is_some_and(|acks| acks == "1"),
                has_share_groups: word("group_type").is_some_and(|kind| kind == "share"),
            },
            client: if clients.is_empty() { word("client") } else { Some(clients.join(" and ")) },
            linger_ms: linger_ms.filter(|ms| ms != "0"),
            linger_condition: settings
                .iter()
                .find_map(|(key, value)| linger_condition(key, &unquoted(value))),
            batch_messages: number("batch_messages"),
            compression: word("compression").filter(|codec| codec != "none"),
            pool_size: number("pool_size"),
            replicas: *replicas,
            processors: settings.get("processors").and_then(|count| count.as_u64()?.try_into().ok()),
            health_interval_ms: settings.get("health_interval_ms").and_then(Value::as_u64),
        }
    }
}

/// A setting of the subject itself, or of a table or child within it.
fn setting<'s>(settings: &'s Settings, key: &str) -> Option<&'s Value> {
    fn within<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
        match value {
            Value::Object(table) => {
                table.get(key).or_else(|| table.values().find_map(|value| within(value, key)))
            }
            Value::Array(list) => list.iter().find_map(|value| within(value, key)),
            _ => None,
        }
    }
    // A program's `settings` have meanings of their own.
    let mut known = settings.iter().filter(|(name, _)| *name != "settings");
    settings.get(key).or_else(|| known.find_map(|(_, value)| within(value, key)))
}

/// The condition that this setting of a client puts on its linger.
fn linger_condition(key: &str, value: &str) -> Option<String> {
    if key.ends_with("linger_only_if_slow") {
        return Some("if the broker is slower than that".to_owned());
    }
    // Records up to 0.1.9 have this one.
    key.ends_with("linger_from_in_flight").then(|| format!("if {value} or more messages are in flight"))
}
