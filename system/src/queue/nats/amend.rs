//! Updates an existing stream or consumer. Only explicit settings and those that the promise needs are changed.
//!
//! An update replaces the whole configuration. It therefore starts from the server's configuration as JSON, because the
//! client's types omit the fields of newer servers.

use async_nats::jetstream::Context;
use async_nats::jetstream::consumer::{self, pull};
use async_nats::jetstream::stream::{Config, DiscardPolicy};
use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::NatsConfig;
use super::config::covers;
use super::connect::chain;

/// The stream settings that may be changed, by their server-side names.
const STREAM_SETTINGS: [&str; 13] = [
    "subjects",
    "storage",
    "retention",
    "discard",
    "max_msgs",
    "max_bytes",
    "max_msgs_per_subject",
    "max_age",
    "duplicate_window",
    "num_replicas",
    "no_ack",
    "sealed",
    "persist_mode",
];

/// The consumer settings that may be changed.
const CONSUMER_SETTINGS: [&str; 6] =
    ["ack_policy", "deliver_policy", "filter_subject", "ack_wait", "max_ack_pending", "max_deliver"];

/// The target configuration of an existing stream. `wanted` is what a new stream would get. A setting that `config`
/// leaves at its default keeps the value in `found`.
pub(super) fn target_stream(config: &NatsConfig, wanted: &Config, found: &Config) -> Config {
    let defaults = NatsConfig::default();
    let mut target = wanted.clone();
    target.subjects = target_subjects(wanted, found);
    target.max_message_size = found.max_message_size;
    if config.max_messages.is_none() {
        target.max_messages = found.max_messages;
    }
    if config.max_bytes.is_none() {
        target.max_bytes = found.max_bytes;
    }
    if config.max_age_ms.is_none() {
        target.max_age = found.max_age;
    }
    if config.duplicate_window_ms == defaults.duplicate_window_ms {
        target.duplicate_window = found.duplicate_window;
    }
    if !target.max_age.is_zero() {
        target.duplicate_window = target.duplicate_window.min(target.max_age);
    }
    if config.replicas == defaults.replicas {
        target.num_replicas = found.num_replicas;
    }
    // The discard policy matters only with a limit. There, `old` would drop undelivered messages.
    if target.max_messages <= 0 && target.max_bytes <= 0 && found.discard == DiscardPolicy::Old {
        target.discard = DiscardPolicy::Old;
    }
    target
}

/// The existing subjects, plus each of ours that none of them covers.
fn target_subjects(wanted: &Config, found: &Config) -> Vec<String> {
    let mut subjects = found.subjects.clone();
    for own in &wanted.subjects {
        if !subjects.iter().any(|existing| covers(existing, own)) {
            // A stream's subjects must not overlap.
            subjects.retain(|existing| !covers(own, existing));
            subjects.push(own.clone());
        }
    }
    subjects
}

/// The target configuration of an existing consumer. Settings left at their defaults keep the values in `found`.
pub(super) fn target_consumer(
    config: &NatsConfig,
    wanted: &pull::Config,
    found: &consumer::Config,
) -> pull::Config {
    let defaults = NatsConfig::default();
    let mut target = wanted.clone();
    if config.ack_wait_ms == defaults.ack_wait_ms {
        target.ack_wait = found.ack_wait;
    }
    if config.max_ack_pending == defaults.max_ack_pending && found.max_ack_pending > 0 {
        target.max_ack_pending = found.max_ack_pending;
    }
    if wanted.filter_subject.is_empty() && covers(&found.filter_subject, &config.subject) {
        target.filter_subject.clone_from(&found.filter_subject);
    }
    target
}

/// Updates the stream's changeable settings from `target` and keeps all others.
pub(super) async fn change_stream(js: &Context, target: &Config) -> Result<(), String> {
    let name = &target.name;
    let existing = look_up(js, format!("STREAM.INFO.{name}")).await?;
    let config = merge_settings(&existing["config"], target, &STREAM_SETTINGS)?;
    request_change(js, format!("STREAM.UPDATE.{name}"), &config).await.map(drop)
}

/// Updates the consumer's changeable settings from `target` and keeps all others.
pub(super) async fn change_consumer(
    js: &Context,
    stream: &str,
    group: &str,
    target: &pull::Config,
) -> Result<(), String> {
    let existing = look_up(js, format!("CONSUMER.INFO.{stream}.{group}")).await?;
    let config = merge_settings(&existing["config"], target, &CONSUMER_SETTINGS)?;
    let request = json!({ "stream_name": stream, "config": config, "action": "update" });
    request_change(js, format!("CONSUMER.CREATE.{stream}.{group}"), &request).await.map(drop)
}

fn merge_settings(existing: &Value, target: &impl Serialize, names: &[&str]) -> Result<Value, String> {
    let target = serde_json::to_value(target).map_err(|error| error.to_string())?;
    let mut config = existing.as_object().cloned().ok_or("the server did not show its settings")?;
    for name in names {
        match target.get(name) {
            Some(value) => config.insert((*name).to_owned(), value.clone()),
            // The client omits a field that has the server's default value.
            None => config.remove(*name),
        };
    }
    Ok(Value::Object(config))
}

async fn request_change(js: &Context, subject: String, request: &Value) -> Result<Value, String> {
    check_response(js.request(subject, request).await.map_err(|error| chain(&error))?)
}

/// Sends a request without a body. The JetStream client always sends JSON, which the server refuses in a consumer info
/// request.
async fn look_up(js: &Context, subject: String) -> Result<Value, String> {
    let answer = js.client().request(format!("$JS.API.{subject}"), Bytes::new()).await;
    let answer = answer.map_err(|error| chain(&error))?;
    check_response(serde_json::from_slice(&answer.payload).map_err(|error| error.to_string())?)
}

fn check_response(answer: Value) -> Result<Value, String> {
    match answer["error"]["description"].as_str() {
        Some(refusal) => Err(refusal.to_owned()),
        None => Ok(answer),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_stream_keeps_settings_that_were_not_given() {
        let found = Config {
            name: "MINE".to_owned(),
            subjects: vec!["mine.>".to_owned(), "other".to_owned()],
            num_replicas: 3,
            max_bytes: 1_000,
            max_age: Duration::from_secs(60),
            duplicate_window: Duration::from_secs(30),
            ..Config::default()
        };
        let wanted =
            Config { subjects: vec!["mine.m".to_owned()], max_messages: 7, num_replicas: 1, ..found.clone() };
        let config = NatsConfig { max_messages: Some(7), ..NatsConfig::default() };
        let target = target_stream(&config, &wanted, &found);
        assert_eq!(target, Config { max_messages: 7, ..found.clone() });

        let younger = NatsConfig { max_age_ms: Some(10_000), replicas: 5, ..NatsConfig::default() };
        let wanted = Config { max_age: Duration::from_secs(10), num_replicas: 5, ..wanted };
        let target = target_stream(&younger, &wanted, &found);
        assert_eq!((target.num_replicas, target.duplicate_window), (5, Duration::from_secs(10)));
    }

    #[test]
    fn our_subject_is_added_to_the_existing_ones() {
        let stream = |subjects: &[&str]| Config {
            subjects: subjects.iter().map(|&s| s.into()).collect(),
            ..Config::default()
        };
        for (wanted, found, target) in [
            ("a.b", &["a.*"][..], &["a.*"][..]),
            ("a.b", &["c"], &["c", "a.b"]),
            ("a.*", &["a.b", "c"], &["c", "a.*"]),
        ] {
            assert_eq!(target_subjects(&stream(&[wanted]), &stream(found)), target);
        }
    }
}
