use super::*;
use crate::{Arrivals, Delivery, Outcome, ServiceFigures};

/// Of a queue that lost 5 of 100 messages, refused one more, and altered none.
fn lossy() -> Trial {
    let counts: Delivery = serde_json::from_value(serde_json::json!({
        "attempted": 101, "acknowledged": 100, "rejected": 1, "unknown": 0, "received": 95, "lost": 5,
        "duplicated": 0, "reordered": 0, "corrupted": 0, "stray": 0, "verdict": "kept",
        "promise": { "delivery": "at-least-once", "ordered_per_key": false },
    }))
    .unwrap();
    let mut trial = Trial::new(counts.clone());
    let loss = Violation { kind: ViolationKind::Lost, sentence: format!("5 {NEVER_RECEIVED}") };
    trial.take_ledger(counts, vec![loss], None);
    trial
}

fn verdict(mut trial: Trial, facts: impl IntoIterator<Item = Fact>) -> (Outcome, u64, u64) {
    for fact in facts {
        trial.add_fact(fact);
    }
    (trial.outcome(), trial.delivery.lost, trial.not_received)
}

#[test]
fn an_excuse_keeps_the_count_and_covers_only_the_loss() {
    assert_eq!(verdict(lossy(), []), (Outcome::Broken, 5, 0));
    assert_eq!(verdict(lossy(), [Fact::FaultBeyondPromise]), (Outcome::Kept, 5, 0));
    assert_eq!(verdict(lossy(), [Fact::DroppedAtLimit]), (Outcome::Kept, 5, 0));
    let altered = Fact::anomaly(ViolationKind::Altered, "1 message arrived altered".to_owned());
    assert_eq!(verdict(lossy(), [Fact::FaultBeyondPromise, altered]), (Outcome::Broken, 5, 0));
    let policy = Fact::DroppingPolicy("a policy".to_owned());
    assert_eq!(verdict(lossy(), [policy]), (Outcome::NotVerified("a policy".to_owned()), 0, 5));
}

#[test]
fn neither_the_order_of_the_facts_nor_a_way_through_a_record_changes_the_verdict() {
    let text = |text: &str| text.to_owned();
    let all = [
        Fact::ServerEnded(text("nats ended")),
        Fact::FaultBeyondPromise,
        Fact::Shortage(text("the disk was full")),
        Fact::Incomplete(text("the kill came too late")),
        Fact::MachineLimit(text("no files")),
        Fact::DroppingPolicy(text("a policy")),
        Fact::Unproven(text("the upgrade failed")),
    ];
    let stored = Trial::from(crate::format::Trial::from(lossy()));
    assert!(stored.facts.is_empty());
    for chosen in 0..1 << all.len() {
        let facts = || (0..all.len()).filter(|bit| chosen & (1 << bit) != 0).map(|bit| all[bit].clone());
        let wanted = verdict(lossy(), facts());
        assert_eq!(verdict(lossy(), facts().rev()), wanted, "{chosen:b}");
        assert_eq!(verdict(stored.clone(), facts()), wanted, "{chosen:b}");
    }
}

#[test]
fn a_dead_letter_has_failed_although_other_messages_may_still_come() {
    let mut trial = lossy();
    trial.take_ledger(trial.delivery.clone(), Vec::new(), Some("the clients had errors".to_owned()));
    let dead_letters = Some(Arrivals { ours: 3, ..Arrivals::named("failed") });
    trial.take_service(ServiceFigures { dead_letters, ..ServiceFigures::default() });
    assert_eq!((trial.delivery.lost, trial.not_received), (3, 2));
    assert_eq!(trial.delivery.violations, ["3 messages were dead-lettered"]);
}
