//! `docs/reference/settings.md`: the settings of each backend's client.

use std::fmt::Write as _;

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Endpoints, SubjectRequest, configure_at};
use queuebench_queue::QueueConfig;

use super::comments::{Member, members, spelt};
use super::{MADE_BY, assert_current, row, source};

/// Each backend, the type of its settings, and the files of `system/crates/queue/src` that describe them.
const BACKENDS: [(&str, &str, &[&str]); 7] = [
    ("kafka", "KafkaConfig", &["kafka/config.rs"]),
    ("nats", "NatsConfig", &["nats/config.rs", "nats/config/access.rs"]),
    ("postgres", "PostgresConfig", &["postgres/config.rs", "wire.rs"]),
    ("rabbitmq", "RabbitmqConfig", &["rabbitmq/config.rs", "wire.rs"]),
    ("redis", "RedisConfig", &["redis/config.rs", "wire.rs"]),
    ("composite", "CompositeConfig", &["composite/config.rs", "composite/strategy.rs"]),
    ("memory", "MemoryConfig", &["memory.rs"]),
];

/// A profile says these in the keys that every system has, which the page of the profile explains.
const OF_EVERY_SYSTEM: [&str; 5] = ["address", "brokers", "durability", "replicas", "servers"];
/// The address and the variables of a server usually give these, so they come last.
const OF_THE_LOG_IN: [&str; 7] = ["auth", "database", "password", "sasl", "tls", "user", "vhost"];

/// A field's comment, and the values or keys of its type.
fn meaning(source: &str, field: &Member) -> String {
    let mut text = field.comment.clone();
    for name in &field.types {
        for variant in members(source, &format!("pub enum {name}")) {
            let _ = write!(text, "<br>`{}`: {}", spelt(&variant.name, '-'), variant.comment);
        }
        for inner in members(source, &format!("pub struct {name}")) {
            let _ = write!(text, "<br>`.{}`: {}", inner.name, inner.comment);
        }
    }
    text
}

/// Leaves out the default of the Rust library, which need not be that of a run.
fn without_default(meaning: &str) -> String {
    let sentences = meaning.split_inclusive(". ").filter(|sentence| !sentence.starts_with("Default "));
    sentences.collect::<String>().trim_end().to_owned()
}

#[test]
fn the_reference_explains_every_setting_of_every_backend() {
    let mut page = format!(
        "# Client settings\n\n{MADE_BY}\n\n\
         Give one with `--set kafka.linger_ms=5`, or in a profile:\n\n    [subjects.kafka]\n    linger_ms = 5\n\n\
         The defaults are those of the profile `standard`. Without a name for a topic, stream, table or exchange, each trial \
         creates its own. The log-in and TLS usually come from [the address and variables](../guide/your-broker.md#log-in). \
         Their keys are at the end of each table.\n"
    );
    let profile = Profile::load("standard", |_| ()).unwrap();
    for (backend, config, files) in BACKENDS {
        let source = source("system/crates/queue/src", files);
        let mut fields = members(&source, &format!("pub struct {config}"));
        assert!(!fields.is_empty(), "{config} is not in {files:?}");
        let request = SubjectRequest::new(backend, &profile, None).unwrap();
        let configured = configure_at(&request, &profile, &Endpoints::default(), "trialname").unwrap().json;
        let settings = &configured[backend];
        assert!(settings.is_object(), "{configured}");

        let _ = write!(page, "\n## {backend}\n\n| key | default | meaning |\n|---|---|---|\n");
        for key in QueueConfig::keys(backend) {
            assert!(
                fields.iter().any(|field| field.name == key),
                "`{key}` of {backend} is no field of {config}"
            );
        }
        fields.retain(|field| !OF_EVERY_SYSTEM.contains(&field.name.as_str()));
        fields.sort_by_key(|field| OF_THE_LOG_IN.contains(&field.name.as_str()));
        for field in &fields {
            let key = field.name.as_str();
            assert!(!field.comment.is_empty(), "no comment explains `{key}` of {backend}");
            let meaning = meaning(&source, field);
            let value = &settings[key];
            let is_of_trial =
                ["children", "monitor_url"].contains(&key) || value.to_string().contains("trialname");
            page += &match (value.is_null(), is_of_trial) {
                (_, true) => row(&[&format!("`{key}`"), "", &without_default(&meaning)]),
                (true, _) => row(&[&format!("`{key}`"), "", &meaning]),
                _ => row(&[&format!("`{key}`"), &format!("`{value}`"), &without_default(&meaning)]),
            };
        }
    }
    assert_current("docs/reference/settings.md", &page);
}
