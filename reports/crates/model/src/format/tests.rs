use pretty_assertions::assert_eq;
use serde_json::{Value, json};

use crate::{
    Delivery, Doubt, FaultKind, Gauge, Obstacle, Outcome, Phase, Resources, Subject, Trial, Usage,
    ViolationKind, When, format,
};

fn stored_trial(extras: &[Value]) -> format::Trial {
    let counts = json!({
        "attempted": 9, "acknowledged": 9, "rejected": 0, "unknown": 0, "received": 9, "lost": 0, "duplicated": 0,
        "reordered": 0, "corrupted": 0, "stray": 0, "verdict": "kept",
        "promise": { "delivery": "at-least-once", "ordered_per_key": false },
    });
    let delivery: Delivery = serde_json::from_value(counts).unwrap();
    let mut trial = format::Trial::from(Trial::new(delivery));
    for extra in extras {
        let extra = serde_json::from_value(extra.clone()).unwrap();
        trial.phases.push(format::Phase { extra, ..Phase::default().into() });
    }
    trial
}

fn stored_subject(settings: &Value, trial: &format::Trial) -> format::Subject {
    let subject = json!({
        "name": "nats", "backend": "nats", "version": "2", "provisioner": "native", "durability": "process-crash",
        "settings": settings, "trials": [trial],
    });
    serde_json::from_value(subject).unwrap()
}

#[test]
fn known_unknown_and_unreadable_keys_all_come_back() {
    let extra = json!({
        "unsent": 4, "harness_cpu_us": 0, "not_received": 0, "doubt": "uncounted", "rejected: full": 3,
        "client_errors": 2, "client_error": "reset", "overtime_s": 1.5, "holdings": 7, "of_a_later_version": [1],
    });
    let mut trial = stored_trial(&[json!({ "blocked": 1 }), extra]);
    for (kind, target) in [("kill", "nats node-2 (leader)"), ("kill-consumer", "client"), ("flood", "a (b)")]
    {
        trial.faults.push(format::Fault {
            kind: kind.into(),
            target: target.into(),
            start_s: 1.0,
            end_s: None,
        });
    }
    let settings = json!({
        "stream": "s", "durability.replication": "none", "message_ids": "none", "deployment.cores": 2,
        "objective.highest_per_s": null, "objective.limited_by": "time",
    });
    let stored = stored_subject(&settings, &trial);

    let subject = stored.decode();
    assert_eq!(subject.replication, Some(When::Never));
    // Their order depends on whether another crate of the build turns on serde_json's `preserve_order`.
    let mut keys = Vec::from_iter(subject.settings.keys());
    keys.sort();
    assert_eq!(keys, ["objective.highest_per_s", "stream"]);
    assert!(subject.recorded.unreadable_details[0].contains("`holdings` cannot be read"));
    let trial = &subject.trials[0];
    assert_eq!(trial.doubt, Some(Doubt::Uncounted));
    assert_eq!(trial.rejections, [("full".to_owned(), 3)]);
    assert_eq!(trial.faults[0].role(), Some("leader"));
    assert!(trial.faults[1].hit_client());
    assert_eq!(trial.faults[2].kind, FaultKind::Other("flood".into()));
    assert_eq!(format::Subject::from(subject), stored);
}

#[test]
fn an_unreadable_count_is_not_taken_for_zero() {
    let subject = Subject::from(stored_subject(&json!({}), &stored_trial(&[json!({ "not_received": "x" })])));
    assert!(subject.not_verified().unwrap().contains("`not_received` cannot be read"));
}

#[test]
fn a_withdrawn_fact_is_gone_from_every_phase() {
    let mut trial = stored_trial(&[json!({ "not_verified": "first" }), json!({ "not_verified": "last" })]);
    assert_eq!(trial.outcome(), Outcome::NotVerified("last".into()));
    trial.edit(|trial| trial.not_verified = None);
    assert_eq!(trial.outcome(), Outcome::Kept);
}

#[test]
fn only_an_older_record_has_the_kind_of_a_violation_in_its_sentence() {
    let mut trial = stored_trial(&[json!({})]);
    trial.edit(|trial| {
        trial.add_fact(crate::Fact::anomaly(ViolationKind::Lost, "5 messages arrived altered".to_owned()));
        trial.absorb(trial.clone());
    });
    trial.delivery.violations.push("3 messages arrived more than once".to_owned());
    let kinds = [ViolationKind::Lost, ViolationKind::Lost, ViolationKind::Duplicated];
    assert_eq!(trial.decode().violation_kinds, kinds);

    trial.edit(|trial| trial.add_fact(crate::Fact::RanTwice("it ran twice".to_owned())));
    assert_eq!(Vec::from_iter(trial.phases[0].extra.keys()), ["not_verified"]);
}

fn seen() -> Usage {
    Usage {
        cpu_s: Some(0.9),
        cpu_us_per_message: Some(1e5),
        rss_peak_bytes: Some(1 << 20),
        disk_written_bytes: Some(0),
        network_bytes: Some(7),
    }
}

fn trial_with(resources: Resources) -> Trial {
    Trial { resources, ..stored_trial(&[json!({})]).decode() }
}

#[test]
fn a_record_tells_a_figure_that_was_not_measured_from_zero() {
    let only_cpu = Usage { rss_peak_bytes: None, disk_written_bytes: None, network_bytes: None, ..seen() };
    for usage in [seen(), only_cpu, Usage::default()] {
        let resources = Resources { subject: usage, harness: usage };
        let written = json!(format::Trial::from(trial_with(resources)));
        assert_eq!(written["resources"]["disk_written_bytes"], 0);
        assert!(written["resources"]["harness"]["rss_peak_bytes"].is_u64(), "{written}");
        assert_eq!(serde_json::from_value::<format::Trial>(written).unwrap().decode().resources, resources);
    }
}

#[test]
fn a_sum_of_shards_is_unknown_if_one_shard_saw_nothing() {
    let seeing = trial_with(Resources { subject: seen(), harness: seen() });
    let mut blind = trial_with(Resources::default());
    blind.not_measured.add(Gauge::Memory, Obstacle::System);
    blind.not_measured.add(Gauge::HarnessMemory, Obstacle::System);
    for [mut merged, other] in [[seeing.clone(), blind.clone()], [blind, seeing]] {
        merged.absorb(other);
        assert_eq!(merged.resources.harness, Usage::default());
        assert_eq!(merged.resources.subject.rss_peak_bytes, seen().rss_peak_bytes);
        assert_eq!(Vec::from_iter(merged.not_measured.each()), [(Gauge::HarnessMemory, Obstacle::System)]);
    }
}
