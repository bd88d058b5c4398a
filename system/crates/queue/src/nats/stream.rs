//! Creates the stream and its consumers if they are missing, and otherwise compares their settings one by one. Changes
//! them only if `amend` is set.

use std::fmt::Debug;
use std::time::Duration;

use async_nats::jetstream::Context;
use async_nats::jetstream::consumer::{self, AckPolicy, DeliverPolicy, ReplayPolicy, pull};
use async_nats::jetstream::stream::{Config, DiscardPolicy, RetentionPolicy, StorageType};
use queuebench_nats_admin as admin;
use queuebench_nats_admin::stream::Ensured;

use super::Inner;
use super::connect::failed;
use super::{BACKEND, NatsConfig, NatsRetention, NatsStorage, amend, schedule};
use crate::guest::skips_old_messages;
use crate::{Acknowledge, QueueError};

/// Ensures that the stream exists as configured, and returns true if this call created it. Adjusts `config` to the
/// stream's actual duplicate window and subjects.
pub(super) async fn ensure_stream(js: &Context, config: &mut NatsConfig) -> Result<bool, QueueError> {
    let mut wanted = wanted_stream(config);
    if config.schedules {
        schedule::allow(&mut wanted, config);
    }
    match admin::stream::ensure(js, &wanted).await.map_err(failed)? {
        Ensured::Created => {
            config.limit_retries_to(wanted.duplicate_window);
            Ok(true)
        }
        Ensured::Found(found) => reconcile_stream(js, config, wanted, &found).await.map(|()| false),
        Ensured::SubjectTaken => {
            Err(clash(&config.stream, format!("subjects: another stream already takes `{}`", config.subject)))
        }
    }
}

/// The sequence of the stream's last message; 0 if it never had one.
pub(super) async fn last_sequence(js: &Context, stream: &str) -> Result<u64, QueueError> {
    let info = admin::account::ask(js, format!("STREAM.INFO.{stream}")).await.map_err(failed)?;
    Ok(info["state"]["last_seq"].as_u64().unwrap_or(0))
}

/// Compares an existing stream with `wanted`, and updates it if `amend` is set.
async fn reconcile_stream(
    js: &Context,
    config: &mut NatsConfig,
    mut wanted: Config,
    found: &Config,
) -> Result<(), QueueError> {
    if config.amend {
        wanted = amend::target_stream(config, &wanted, found);
    }
    match compare_stream(&wanted, found) {
        Err(QueueError::Clash { name, differences, .. }) if config.amend => {
            amended(&name, &differences, admin::stream::change(js, &wanted).await)?;
        }
        compared => compared?,
    }
    config.limit_retries_to(wanted.duplicate_window);
    if wanted.subjects != [config.subject.as_str()] || found.sources.is_some() {
        // The stream holds other messages too, so this queue's consumers must filter by subject.
        config.stream_takes.get_or_insert_with(|| config.subject.clone());
    }
    Ok(())
}

/// Logs a successful update of a stream or consumer, or turns a failed one into a clash.
fn amended(name: &str, differences: &str, changed: Result<(), String>) -> Result<(), QueueError> {
    changed.map_err(|refusal| clash(name, format!("{differences}; changing it: {refusal}")))?;
    tracing::info!(name, differences, "settings on the NATS server were changed");
    Ok(())
}

fn wanted_stream(config: &NatsConfig) -> Config {
    let limit = |value: Option<u64>| value.map_or(-1, |v| i64::try_from(v).unwrap_or(i64::MAX));
    Config {
        name: config.stream.clone(),
        subjects: vec![config.stream_takes.clone().unwrap_or_else(|| config.subject.clone())],
        storage: match config.storage {
            NatsStorage::File => StorageType::File,
            NatsStorage::Memory => StorageType::Memory,
        },
        retention: match config.retention {
            NatsRetention::Limits => RetentionPolicy::Limits,
            NatsRetention::WorkQueue => RetentionPolicy::WorkQueue,
        },
        // The server's default, `old`, silently drops undelivered messages.
        discard: DiscardPolicy::New,
        max_messages: limit(config.max_messages),
        max_bytes: limit(config.max_bytes),
        max_age: Duration::from_millis(config.max_age_ms.unwrap_or(0)),
        max_messages_per_subject: -1,
        max_consumers: -1,
        max_message_size: -1,
        // Servers refuse a duplicate window longer than `max_age`.
        duplicate_window: Duration::from_millis(
            config.duplicate_window_ms.min(config.max_age_ms.unwrap_or(u64::MAX)),
        ),
        num_replicas: config.replicas,
        description: Some("queuebench".to_owned()),
        ..Config::default()
    }
}

fn compare_stream(wanted: &Config, found: &Config) -> Result<(), QueueError> {
    let unlimited = |value: i64| value.max(-1) == -1 || value == 0;
    let same_limit = |a: i64, b: i64| a == b || (unlimited(a) && unlimited(b));
    let mut differences = Differences::default();
    differences.note("subjects", &found.subjects, &wanted.subjects);
    differences.note("storage", &found.storage, &wanted.storage);
    differences.note("retention", &found.retention, &wanted.retention);
    // The policy has no effect without a limit.
    if ![found.max_messages, found.max_bytes, wanted.max_messages, wanted.max_bytes]
        .into_iter()
        .all(unlimited)
    {
        differences.note("discard", &found.discard, &wanted.discard);
    }
    for (name, found, wanted) in [
        ("max_messages", found.max_messages, wanted.max_messages),
        ("max_bytes", found.max_bytes, wanted.max_bytes),
        ("max_messages_per_subject", found.max_messages_per_subject, wanted.max_messages_per_subject),
        ("max_message_size", i64::from(found.max_message_size), i64::from(wanted.max_message_size)),
    ] {
        if !same_limit(found, wanted) {
            differences.note(name, &found, &wanted);
        }
    }
    differences.note("max_age", &found.max_age, &wanted.max_age);
    differences.note("duplicate_window", &found.duplicate_window, &wanted.duplicate_window);
    differences.note("replicas", &found.num_replicas, &wanted.num_replicas);
    differences.note("no_ack", &found.no_ack, &wanted.no_ack);
    differences.note("sealed", &found.sealed, &wanted.sealed);
    differences.note("persist_mode", &found.persist_mode, &wanted.persist_mode);
    differences.into_result(&wanted.name)
}

/// Ensures that the group's consumer exists as configured. Returns whether this call created it, and its configuration
/// on the server.
pub(super) async fn ensure_consumer(
    Inner { js, config, last_old_sequence, .. }: &Inner,
    group: &str,
    acknowledge: Acknowledge,
) -> Result<(bool, consumer::Config), QueueError> {
    let stream = &config.stream;
    let mut wanted = wanted_consumer(config, group, acknowledge);
    // A work queue allows no other start.
    let skips = skips_old_messages(stream, group) && config.retention == NatsRetention::Limits;
    if skips && *last_old_sequence > 0 {
        wanted.deliver_policy = DeliverPolicy::ByStartSequence { start_sequence: last_old_sequence + 1 };
    }
    let (created, found) = admin::consumer::ensure(js, stream, group, &wanted).await.map_err(failed)?;
    if created {
        return Ok((true, found));
    }
    if skips {
        // Another process of the run has created it, and may have found another end.
        wanted.deliver_policy = found.deliver_policy;
    }
    if config.amend {
        wanted = amend::target_consumer(config, &wanted, &found);
    }
    match compare_consumer(&wanted, &found, &format!("{stream}/{group}")) {
        Err(QueueError::Clash { name, differences, .. }) if config.amend => {
            amended(&name, &differences, admin::consumer::change(js, stream, group, &wanted).await)?;
            let changed = admin::consumer::info(js, stream, group).await.map_err(failed)?;
            Ok((false, changed.map_or(found, |changed| changed.config)))
        }
        compared => compared.map(|()| (false, found)),
    }
}

/// A work queue requires explicit acks, so for `OnReceive` the client acknowledges on receipt itself.
pub(super) fn ack_policy(config: &NatsConfig, acknowledge: Acknowledge) -> AckPolicy {
    match (acknowledge, config.retention) {
        (Acknowledge::OnReceive, NatsRetention::Limits) => AckPolicy::None,
        _ => AckPolicy::Explicit,
    }
}

fn wanted_consumer(config: &NatsConfig, group: &str, acknowledge: Acknowledge) -> pull::Config {
    let ack_policy = ack_policy(config, acknowledge);
    let explicit = ack_policy == AckPolicy::Explicit;
    pull::Config {
        durable_name: Some(group.to_owned()),
        name: Some(group.to_owned()),
        // A stream with wider subjects may also hold other clients' messages.
        filter_subject: config.stream_takes.as_ref().map_or_else(String::new, |_| config.subject.clone()),
        deliver_policy: DeliverPolicy::All,
        replay_policy: ReplayPolicy::Instant,
        ack_policy,
        ack_wait: if explicit { Duration::from_millis(config.ack_wait_ms) } else { Duration::ZERO },
        max_deliver: config.max_deliver.map_or(-1, i64::from),
        max_ack_pending: if explicit { i64::from(config.max_ack_pending) } else { 0 },
        ..pull::Config::default()
    }
}

fn compare_consumer(wanted: &pull::Config, found: &consumer::Config, name: &str) -> Result<(), QueueError> {
    let mut differences = Differences::default();
    differences.note("ack_policy", &found.ack_policy, &wanted.ack_policy);
    differences.note("deliver_policy", &found.deliver_policy, &wanted.deliver_policy);
    differences.note("filter_subject", &found.filter_subject, &wanted.filter_subject);
    differences.note("deliver_subject", &found.deliver_subject, &None);
    if wanted.ack_policy == AckPolicy::Explicit {
        differences.note("ack_wait", &found.ack_wait, &wanted.ack_wait);
        differences.note("max_ack_pending", &found.max_ack_pending, &wanted.max_ack_pending);
        differences.note("max_deliver", &found.max_deliver, &wanted.max_deliver);
    }
    differences.into_result(name)
}

#[derive(Default)]
struct Differences(Vec<String>);

impl Differences {
    fn note<T: PartialEq + Debug>(&mut self, setting: &str, found: &T, wanted: &T) {
        if found != wanted {
            self.0.push(format!("{setting} is {found:?}, wanted {wanted:?}"));
        }
    }

    fn into_result(self, name: &str) -> Result<(), QueueError> {
        if self.0.is_empty() { Ok(()) } else { Err(clash(name, self.0.join("; "))) }
    }
}

fn clash(name: &str, differences: String) -> QueueError {
    QueueError::Clash { backend: BACKEND, name: name.to_owned(), differences }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_discard_policy_of_a_stream_without_limits_is_no_clash() {
        let wanted = wanted_stream(&NatsConfig::default());
        compare_stream(&wanted, &Config { discard: DiscardPolicy::Old, ..wanted.clone() }).unwrap();
    }

    #[test]
    fn a_clash_names_every_setting_that_differs() {
        let config = NatsConfig { max_messages: Some(10), ..NatsConfig::default() };
        let wanted = wanted_stream(&config);
        let found = Config {
            discard: DiscardPolicy::Old,
            max_messages: 11,
            duplicate_window: Duration::from_secs(5),
            ..wanted.clone()
        };
        let error = compare_stream(&wanted, &found).unwrap_err().to_string();
        for part in ["discard is Old, wanted New", "max_messages is 11, wanted 10", "duplicate_window is 5s"]
        {
            assert!(error.contains(part), "{error}");
        }
        assert!(!error.contains("max_bytes"), "{error}");
        compare_stream(&wanted, &wanted).unwrap();
    }
}
