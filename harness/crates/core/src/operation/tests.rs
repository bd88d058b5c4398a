//! Subjects that answer in known ways, and what the record says of them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use super::*;
use crate::trial::tests::{plan, spec};

/// Answers after a while; refuses every 10th slot and leaves every 100th unanswered.
#[derive(Default)]
struct Slow {
    delay: Duration,
    most_at_once: AtomicU32,
    slots: Mutex<BTreeSet<(usize, u64)>>,
}

struct SlowWorker {
    subject: Arc<Slow>,
    at_once: Cell<u32>,
    busy_lanes: RefCell<BTreeSet<u32>>,
}

impl Operate for Arc<Slow> {
    type Worker = SlowWorker;

    async fn worker(&self, _: u16, _: u32) -> Result<SlowWorker, String> {
        Ok(SlowWorker { subject: Arc::clone(self), at_once: Cell::default(), busy_lanes: RefCell::default() })
    }
}

impl Worker for SlowWorker {
    type Leaves = u32;

    async fn operate(&self, operation: Operation) -> OperationStatus {
        assert!(self.subject.slots.lock().unwrap().insert((operation.phase, operation.slot)), "a slot twice");
        assert!(self.busy_lanes.borrow_mut().insert(operation.lane), "a lane does one at a time");
        self.at_once.set(self.at_once.get() + 1);
        self.subject.most_at_once.fetch_max(self.at_once.get(), Ordering::Relaxed);
        tokio::time::sleep(self.subject.delay).await;
        self.at_once.set(self.at_once.get() - 1);
        self.busy_lanes.borrow_mut().remove(&operation.lane);
        match operation.slot {
            slot if slot % 100 == 99 => OperationStatus::Unknown,
            slot if slot % 10 == 9 => OperationStatus::Refused,
            _ => OperationStatus::Done,
        }
    }

    fn leave(self) -> u32 {
        7
    }
}

/// `text` continues the profile's `[workload]` table.
fn trial(text: &str, delay: Duration) -> (Measurement, Vec<u32>, Arc<Slow>) {
    let spec = spec(&format!("name = 'slow'\n[workload]\npayload = '64B'\n{text}"));
    let subject = Arc::new(Slow { delay, ..Slow::default() });
    let operated = Arc::new(Arc::clone(&subject));
    let (outcome, leaves) =
        measure(&operated, &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap();
    (outcome, leaves, subject)
}

#[test]
fn every_slot_of_an_open_phase_is_operated_once_and_counted_by_its_outcome() {
    let text = r#"
        producers = 2
        [[phase]]
        name = "steady"
        model = "open"
        rate = "1k/s"
        in_flight = 64
        duration = "500ms"
    "#;
    let (outcome, leaves, subject) = trial(text, Duration::from_millis(2));
    let phase = &outcome.trial.phases[0];
    assert_eq!(subject.slots.lock().unwrap().len(), 500);
    assert_eq!((phase.response_us.count, phase.errors, phase.unknown), (450, 45, 5));
    assert_eq!(phase.schedule_lag_us.count, 500);
    assert!(phase.service_us.p50 >= 2_000.0, "{}", phase.service_us.p50);
    assert!(phase.response_us.p50 >= phase.service_us.p50);
    let delivery = &outcome.trial.delivery;
    assert_eq!((delivery.attempted, delivery.acknowledged, delivery.lost), (500, 450, 0));
    assert_eq!(leaves, [7, 7]);
}

#[test]
fn operations_go_out_in_groups_as_messages_do() {
    let spec = spec(
        r#"
        name = "groups"
        pacing_slack = "5ms"
        workload = { payload = "64B", producers = 2 }
        phase = [{ name = "steady", model = "open", rate = "10k/s", duration = "200ms", in_flight = 4000 }]
    "#,
    );
    let subject = Arc::new(Arc::new(Slow::default()));
    let (outcome, _) =
        measure(&subject, &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap();
    assert_eq!(subject.slots.lock().unwrap().len(), 2_000);
    let lag_us = outcome.trial.phases[0].schedule_lag_us;
    assert!(lag_us.p95 > 4_500.0, "the first of 50 waits 4.9 ms for the last: {lag_us:?}");
}

#[test]
fn a_phase_lasts_its_full_duration_after_its_last_operation() {
    let text = r#"
        [[phase]]
        name = "quiet"
        model = "open"
        rate = "1/h"
        duration = "300ms"
        [[phase]]
        name = "after"
        model = "open"
        rate = "1k/s"
        duration = "50ms"
    "#;
    let (outcome, ..) = trial(text, Duration::from_millis(1));
    let [quiet, after] = &outcome.trial.phases[..] else { panic!("two phases") };
    assert_eq!(quiet.response_us.count, 1);
    assert!(after.start_s >= 0.3, "{after:?}");
}

#[test]
fn the_in_flight_limit_holds_and_blocked_operations_are_late() {
    let text = r#"
        [[phase]]
        name = "steady"
        model = "open"
        rate = "1k/s"
        in_flight = 4
        duration = "200ms"
    "#;
    let (outcome, _, subject) = trial(text, Duration::from_millis(10));
    assert_eq!(subject.most_at_once.load(Ordering::Relaxed), 4);
    let phase = &outcome.trial.phases[0];
    // 200 slots at 4 per 10 ms take 500 ms: the last ones wait for 300.
    assert!(phase.schedule_lag_us.max > 200_000.0, "{}", phase.schedule_lag_us.max);
    assert!(phase.response_us.p99 > 5.0 * phase.service_us.p50);
    assert!(phase.blocked > 0);
}

#[test]
fn a_closed_phase_keeps_its_lanes_busy_until_its_end() {
    let text = r#"
        [[phase]]
        name = "full"
        model = "closed"
        in_flight = 8
        duration = "300ms"
    "#;
    let (outcome, _, subject) = trial(text, Duration::from_millis(5));
    assert_eq!(subject.most_at_once.load(Ordering::Relaxed), 8);
    let delivery = &outcome.trial.delivery;
    assert!(delivery.attempted >= 8 * 20, "{}", delivery.attempted);
    assert_eq!(delivery.attempted, delivery.acknowledged + delivery.rejected + delivery.unknown);
}
