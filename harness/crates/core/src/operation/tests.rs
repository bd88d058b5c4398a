//! Subjects that answer in known ways, and what the record says of them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use queuebench_waiting::block_until;

use super::*;
use crate::trial::tests::{plan, spec};

/// Answers after a while; refuses every 10th slot and leaves every 100th unanswered.
#[derive(Default)]
struct Slow {
    delay: Duration,
    most_at_once: AtomicU32,
    slots: Mutex<BTreeSet<(usize, u64)>>,
    first_due: OnceLock<Nanos>,
    /// It stops the trial once so many operations have begun.
    stops_after: Option<usize>,
    stop: CancellationToken,
    /// Whether it wants each read at once.
    probes: bool,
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
        self.subject.first_due.get_or_init(|| operation.due);
        if self.subject.stops_after == Some(self.subject.slots.lock().unwrap().len()) {
            self.subject.stop.cancel();
        }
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

    async fn until_probe(&self) {
        if !self.subject.probes {
            std::future::pending::<()>().await;
        }
        tokio::task::yield_now().await;
    }

    fn leave(self) -> u32 {
        7
    }
}

/// `text` continues the profile's `[workload]` table.
fn trial(text: &str, delay: Duration) -> (Measurement, Vec<u32>, Arc<Slow>) {
    trial_of(Slow { delay, ..Slow::default() }, text)
}

fn trial_of(subject: Slow, text: &str) -> (Measurement, Vec<u32>, Arc<Slow>) {
    let spec = spec(&format!("name = 'slow'\n[workload]\npayload = '64B'\n{text}"));
    let subject = Arc::new(subject);
    let operated = Arc::new(Arc::clone(&subject));
    let (outcome, leaves) = measure(&operated, &plan(&spec), &spec, &subject.stop, &mut |_| {}).unwrap();
    (outcome, leaves, subject)
}

/// A closed phase that only its subject ends.
const ENDLESS_CLOSED: &str = "[[phase]]\nname = 'full'\nmodel = 'closed'\nin_flight = 8\nduration = '1h'";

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
        phase = [{ name = "steady", model = "open", rate = "10k/s", duration = "50ms", in_flight = 4000 }]
    "#,
    );
    let subject = Arc::new(Arc::new(Slow::default()));
    let (outcome, _) =
        measure(&subject, &plan(&spec), &spec, &CancellationToken::new(), &mut |_| {}).unwrap();
    assert_eq!(subject.slots.lock().unwrap().len(), 500);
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
fn open_phases_follow_each_other_by_the_plan_while_operations_wait() {
    let text = r#"
        [[phase]]
        name = "rush"
        model = "open"
        rate = "300/s"
        in_flight = 1
        duration = "10ms"
        [[phase]]
        name = "after"
        model = "open"
        rate = "100/s"
        in_flight = 1
        duration = "10ms"
    "#;
    let (outcome, ..) = trial(text, Duration::from_millis(50));
    let after = &outcome.trial.phases[1];
    assert!((after.start_s - 0.01).abs() < 1e-9, "{after:?}");
    // Its only operation waits for the three of the rush.
    assert!(after.response_us.min > 180e3, "{after:?}");
}

#[test]
fn a_probe_takes_the_next_read_long_before_its_time() {
    let text = "[[phase]]\nname = 'sparse'\nmodel = 'open'\nrate = '1/h'\nduration = '3h'";
    let subject = Slow { probes: true, stops_after: Some(3), ..Slow::default() };
    let stop = subject.stop.clone();
    let running = std::thread::spawn(move || trial_of(subject, text));
    block_until("the reads of three hours have begun", || stop.is_cancelled());
    assert_eq!(running.join().unwrap().0.trial.delivery.attempted, 3);
}

#[test]
fn a_closed_phase_keeps_its_lanes_busy() {
    let subject = Slow { delay: Duration::from_millis(5), stops_after: Some(8 * 20), ..Slow::default() };
    let stop = subject.stop.clone();
    let running = std::thread::spawn(move || trial_of(subject, ENDLESS_CLOSED));
    block_until("each lane has run twenty operations, on average", || stop.is_cancelled());
    let (outcome, _, subject) = running.join().unwrap();
    assert_eq!(subject.most_at_once.load(Ordering::Relaxed), 8);
    let delivery = &outcome.trial.delivery;
    assert!(delivery.attempted >= 8 * 20, "{}", delivery.attempted);
    assert_eq!(delivery.attempted, delivery.acknowledged + delivery.rejected + delivery.unknown);
}

#[test]
fn a_closed_phase_ends_by_itself() {
    let (outcome, ..) = trial(&ENDLESS_CLOSED.replace("1h", "50ms"), Duration::from_millis(5));
    let delivery = &outcome.trial.delivery;
    assert!(!outcome.partial);
    assert_eq!(delivery.attempted, delivery.acknowledged + delivery.rejected + delivery.unknown);
}

/// A worker that gets its order late cannot begin early, so one trial may miss the fault.
#[test]
fn a_closed_phase_operates_on_nothing_before_it_begins() {
    for _ in 0..8 {
        let (outcome, _, subject) =
            trial_of(Slow { stops_after: Some(1), ..Slow::default() }, ENDLESS_CLOSED);
        let early_ns = outcome.started_ns.saturating_sub(*subject.first_due.get().unwrap());
        assert_eq!(early_ns, 0, "the first operation began so many nanoseconds before its phase");
    }
}
