//! Decides how an existing stream or consumer is changed: only in explicit settings and those that the promise needs.

use async_nats::jetstream::consumer::{self, pull};
use async_nats::jetstream::stream::{Config, DiscardPolicy};

use super::NatsConfig;
use super::config::covers;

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
    if config.max_age_ms.is_none() && !config.removes_max_age {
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
