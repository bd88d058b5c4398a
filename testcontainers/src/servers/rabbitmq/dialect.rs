//! `rabbitmq.conf`. The server checks every key against its schema when it starts.

use crate::recipe::setup::dialect::{Dialect, Item, Setting, parse_lines, without_comment, write_lines};
use crate::recipe::setup::rules::{Reason, Rules, is_listed};

const RULES: Rules = Rules {
    harmless: "cluster_partition_handling collect_statistics connection_max channel_max* default_queue_type \
        queue_leader_locator queue_master_locator vm_memory_calculation_strategy tcp_listen_options.backlog \
        tcp_listen_options.buffer tcp_listen_options.exit_on_close tcp_listen_options.keepalive \
        tcp_listen_options.linger.* tcp_listen_options.nodelay tcp_listen_options.recbuf tcp_listen_options.sndbuf",
    withheld: &[
        (Reason::Address, "cluster_name proxy_protocol reverse_dns_lookups distribution.*"),
        (Reason::Path, "include log.*"),
        (Reason::Login, "default_vhost default_permissions.* credential_validator.* trust_store.*"),
        // Definitions hold shovels and federation links, and can come from a URL.
        (Reason::Peer, "cluster_formation.* cluster_partition_handling.* definitions.* *load_definitions"),
        (
            Reason::Program,
            "management* prometheus.* mqtt.* stomp.* web_* shovel.* federation.* stream.* aws.*",
        ),
    ],
};

pub(super) struct Rabbitmq;

impl Dialect for Rabbitmq {
    fn syntax(&self) -> &'static str {
        "`key = value`, as in rabbitmq.conf; advanced.config is not read"
    }

    fn parse(&self, text: &str) -> Result<Vec<Item>, usize> {
        parse_lines(text, |line| match without_comment(line).split_once('=') {
            Some((key, value)) => Some(Item::setting(key.trim(), value.trim())),
            None => Some(Item::include(without_comment(line).strip_prefix("include ")?.trim())),
        })
    }

    /// An absolute limit beats a relative one, and a newer name the older.
    fn meaning(&self, key: &str) -> String {
        key.replace(".relative", ".absolute").replace("queue_master_locator", "queue_leader_locator")
    }

    fn ranks_keys(&self) -> bool {
        true
    }

    /// A policy or a limit has a pattern that says where it holds, and `pause_if_all_down` has a list of nodes.
    fn group<'a>(&self, key: &'a str) -> Option<&'a str> {
        let parts = match key.split('.').next()? {
            "default_policies" | "default_limits" => 3,
            "cluster_partition_handling" => 1,
            _ => return None,
        };
        Some(key.match_indices('.').nth(parts - 1).map_or(key, |(end, _)| &key[..end]))
    }

    /// Our queues refuse messages at a limit on their length, but a stream drops its oldest.
    fn drops_silently(&self, key: &str) -> bool {
        key.starts_with("default_policies.") && is_listed("*.message_ttl *.expires *.max_length_bytes", key)
    }

    fn write(&self, settings: &[Setting]) -> String {
        write_lines(settings, " = ")
    }

    fn not_stock(&self) -> &'static str {
        "log.connection.level"
    }

    fn rules(&self) -> &'static Rules {
        &RULES
    }

    fn complaints(&self) -> &'static [&'static str] {
        &["You've tried to set", "Error transforming datatype", " invalid, "]
    }
}
