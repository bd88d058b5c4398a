//! A test's own key-value store as a subject.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use queuebench::{ErrorKind, LoadTest, Report, Store, StoreError};
use queuebench_stores::consistency::{self, Verdict, history};
use queuebench_waiting::DEADLINE;
use tokio_util::sync::CancellationToken;

use super::beside;

/// The first three strike once in a trial, at the third write of one key.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Bug {
    StaleRead,
    LostWrite,
    RefusedWriteApplied,
    /// Not a bug: every third call ends without an answer, and every other such write takes effect.
    Flaky,
    TakesNoMoreWrites,
    SwapIgnoresValue,
    CutsValues,
    /// It takes each key's first write, and those of the default load's warm-up.
    TakesNoMeasuredWrites,
    Panics,
    #[default]
    None,
}

#[derive(Default)]
struct Memory {
    bug: Bug,
    keys: Mutex<HashMap<String, Key>>,
    calls: AtomicU64,
}

#[derive(Default)]
struct Key {
    value: Option<Vec<u8>>,
    writes: u32,
    /// What the next read returns.
    stale: Option<Vec<u8>>,
}

impl Memory {
    fn with(bug: Bug) -> Self {
        Self { bug, ..Self::default() }
    }

    /// Returns the number of the call.
    fn count_call(&self) -> u64 {
        self.calls.fetch_add(1, Relaxed)
    }
}

impl Store for Memory {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        assert!(self.bug != Bug::Panics, "the index is broken");
        if self.count_call().is_multiple_of(3) && self.bug == Bug::Flaky {
            return Err(StoreError::unknown("connection reset"));
        }
        Ok(self.keys.lock().unwrap().get_mut(name).and_then(|key| key.stale.take().or(key.value.clone())))
    }

    async fn put(&self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        let call = self.count_call();
        let mut keys = self.keys.lock().unwrap();
        let key = keys.entry(name.to_owned()).or_default();
        key.writes += 1;
        let strikes = key.writes == 3 && name.ends_with('5');
        let (is_applied, answer) = match self.bug {
            Bug::LostWrite if strikes => (false, Ok(())),
            Bug::RefusedWriteApplied if strikes => (true, Err(StoreError::refused("not the leader"))),
            Bug::Flaky if call.is_multiple_of(3) => {
                (key.writes.is_multiple_of(2), Err(StoreError::unknown("connection reset")))
            }
            // A value begins with its id, whose sixth digit counts the phases.
            Bug::TakesNoMoreWrites if value[5] >= b'1' => {
                (false, Err(StoreError::refused("the disk is full")))
            }
            Bug::TakesNoMeasuredWrites if value[5] >= b'2' => {
                (false, Err(StoreError::refused("the disk is full")))
            }
            _ => (true, Ok(())),
        };
        if self.bug == Bug::StaleRead && strikes {
            key.stale = key.value.clone();
        }
        if is_applied {
            let kept = if self.bug == Bug::CutsValues { value.len() - 1 } else { value.len() };
            key.value = Some(value[..kept].to_vec());
        }
        answer
    }

    async fn compare_and_swap(
        &self,
        name: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<bool, StoreError> {
        // Long enough for several swaps to expect the same value.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let mut keys = self.keys.lock().unwrap();
        let key = keys.entry(name.to_owned()).or_default();
        let is_done = key.value.as_deref() == expected || self.bug == Bug::SwapIgnoresValue;
        if is_done {
            key.value = Some(value.to_vec());
        }
        Ok(is_done)
    }
}

/// Has only the methods that a store must have.
struct Plain(Memory);

impl Store for Plain {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key).await
    }

    async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        self.0.put(key, value).await
    }
}

/// A store whose fault lasts for a number of calls, so that a late thread cannot miss it.
#[derive(Default)]
struct Failing {
    memory: Memory,
    reads_on: bool,
    refusals_left: AtomicU64,
    has_begun: CancellationToken,
    has_ended: CancellationToken,
}

impl Failing {
    /// Runs the default load for `duration`, with the fault of this `name`.
    async fn run(self, name: &str, duration: &str, gate: &str) -> Report {
        let store = Arc::new(self);
        let test = load(name).store("mine", Arc::clone(&store)).duration(duration).handler_timeout(DEADLINE);
        let test = test.fault_with(name, "100ms", move || {
            let store = Arc::clone(&store);
            async move {
                store.has_begun.cancel();
                store.has_ended.cancelled().await;
                Ok::<_, String>(())
            }
        });
        test.gate(gate).run().await.unwrap()
    }

    async fn admit(&self) -> Result<(), StoreError> {
        // The fault is due by then.
        if self.memory.calls.load(Relaxed) < 380 {
            return Ok(());
        }
        self.has_begun.cancelled().await;
        if self.refusals_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            return Err(StoreError::refused("no leader"));
        }
        self.has_ended.cancel();
        Ok(())
    }
}

impl Store for Failing {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        if !self.reads_on {
            self.admit().await?;
        }
        self.memory.get(key).await
    }

    async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        self.admit().await?;
        self.memory.put(key, value).await
    }
}

/// The default load with 450 operations in a trial.
fn load(name: &str) -> LoadTest {
    beside(name).rate("300/s").duration("500ms").trials(1)
}

/// 80 compare-and-swaps.
async fn swap(test: LoadTest) -> Report {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("swaps.toml");
    let profile = "name = 'swaps'\ntrials = 1\nworkload = { payload = '128B', producers = 2 }\n\
        phase = [{ name = 'steady', model = 'open', rate = '400/s', duration = '200ms', operation = 'cas' }]";
    std::fs::write(&path, profile).unwrap();
    test.profile(path).run().await.unwrap()
}

#[tokio::test]
async fn a_sound_store_passes_and_each_trial_has_keys_of_its_own() {
    let store = Arc::new(Memory::default());
    let report = load("sound-store").store("mine", Arc::clone(&store)).trials(2).run().await.unwrap();
    report.assert_passed();
    let mine = report.subject("mine").unwrap();
    assert!(mine.acknowledged == 900 && mine.p95.is_some(), "{mine:?}");
    assert_eq!(store.keys.lock().unwrap().keys().filter(|key| key.contains("/key-")).count(), 2 * 8);
    let entries = history::read(&report.folder().join("histories/mine-0.jsonl")).unwrap();
    assert!(entries.iter().all(|entry| entry.revision.is_none()));
    assert_eq!(consistency::judge(&entries, 0).verdict, Verdict::Linearizable);
    let page = std::fs::read_to_string(report.page()).unwrap();
    assert!(page.contains("linearizable") && !page.contains("survive nothing"));
}

#[tokio::test]
async fn one_wrong_answer_fails_the_test_and_the_page_shows_it() {
    let stale =
        "the put of B began after the put of A had ended, so B replaced A, yet the get of A began after";
    let bugs = [
        ("stale", Bug::StaleRead, stale),
        ("lost", Bug::LostWrite, stale),
        (
            "refused",
            Bug::RefusedWriteApplied,
            "a get returned A, although the store had refused the put of A",
        ),
    ];
    let mut test = load("broken-stores").store("flaky", Memory::with(Bug::Flaky));
    for (name, bug, _) in bugs {
        test = test.store(name, Memory::with(bug));
    }
    let report = test.run().await.unwrap();
    assert!(!report.passed(), "{report}");
    let page = std::fs::read_to_string(report.page()).unwrap();
    for (index, (name, _, reason)) in bugs.into_iter().enumerate() {
        assert!(page.contains(&format!("In {name}, {reason}")), "{name}: {report}");
        assert!(page.contains(&format!("chart-violation-{index}-wide")), "{name}: {report}");
    }
    assert!(report.subject("flaky").unwrap().unknown > 100);
    let is_grave = |finding: &&queuebench::finding::Finding| {
        finding.kind() <= queuebench::finding::FindingKind::NotVerified
    };
    let blamed: Vec<_> =
        report.findings().iter().filter(is_grave).filter_map(|finding| finding.subject()).collect();
    assert_eq!(blamed, ["stale", "lost", "refused"], "{report}");
}

#[tokio::test]
async fn errors_during_a_fault_are_an_outage_and_fail_nothing() {
    let store = Failing { refusals_left: 150.into(), ..Failing::default() };
    let report = store.run("kill the leader", "1s", "mine.steady.unavailable_us > 200ms").await;
    report.assert_passed();
    assert_eq!(report.subjects()[0].errors["no leader"], 150, "{report}");
    assert!(report.to_string().contains("mine: kill the leader"), "{report}");
}

#[tokio::test]
async fn a_store_that_reads_on_while_it_refuses_writes_has_an_outage() {
    // The load has 30 writes a second.
    let store = Failing { reads_on: true, refusals_left: 45.into(), ..Failing::default() };
    let report = store.run("fill the disk", "2s", "mine.steady.unavailable_us > 1s").await;
    report.assert_passed();
    assert!(report.to_string().contains("writes;"), "{report}");
}

#[tokio::test]
async fn a_call_that_times_out_may_take_effect_later() {
    struct Late(Arc<Memory>);

    impl Store for Late {
        async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
            self.0.get(key).await
        }

        async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
            if !(100..120).contains(&self.0.calls.load(Relaxed)) {
                return self.0.put(key, value).await;
            }
            let store = Arc::clone(&self.0);
            let key = key.to_owned();
            let value = value.to_vec();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(700)).await;
                store.put(&key, &value).await
            });
            std::future::pending().await
        }
    }

    let test = load("late-store").store("mine", Late(Arc::default()));
    let report = test.handler_timeout(Duration::from_millis(500)).run().await.unwrap();
    report.assert_passed();
    assert!(report.subjects()[0].unknown > 0 && report.subjects()[0].rejected == 0, "{report}");
}

#[tokio::test]
async fn a_store_that_takes_no_write_damages_values_or_panics_does_not_pass() {
    let cases = [
        (Bug::TakesNoMoreWrites, "no write of the load succeeded"),
        (Bug::TakesNoMeasuredWrites, "no write of the load succeeded"),
        (Bug::CutsValues, "which nobody wrote"),
        (Bug::Panics, "the store `mine` panicked: the index is broken"),
    ];
    join_all(cases.map(async |(bug, wanted)| {
        let test = load("useless-store").rate("100/s").duration("200ms");
        let report = test.store("mine", Memory::with(bug)).run().await.unwrap();
        assert!(!report.passed() && super::words(&report).contains(wanted), "{bug:?}: {report}");
    }))
    .await;
}

#[tokio::test]
async fn a_swap_that_never_compares_is_caught_although_no_two_overlap() {
    let test = beside("blind").rate("10/s").duration("500ms").trials(1).sweep("operation=cas");
    let report = test.store("mine", Memory::with(Bug::SwapIgnoresValue)).run().await.unwrap();
    assert!(!report.passed(), "{report}");
}

#[tokio::test]
async fn compare_and_swap_is_checked_where_a_store_has_it() {
    swap(beside("swaps").store("mine", Memory::default())).await.assert_passed();
    let report = swap(beside("swaps").store("mine", Memory::with(Bug::SwapIgnoresValue))).await;
    assert!(!report.passed() && report.to_string().contains("mine"), "{report}");
    assert!(std::fs::read_to_string(report.page()).unwrap().contains("swap from A"), "{report}");
    let report = swap(beside("swaps").store("mine", Plain(Memory::default()))).await;
    assert!(!report.passed() && report.to_string().contains("has no `compare_and_swap`"), "{report}");
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcd_is_a_rival_in_the_same_run() {
    let test = load("rivals").store("mine", Plain(Memory::default())).backends(["etcd"]).replicas(1);
    let report = test.flags(["--via", "native"]).run().await.unwrap();
    report.assert_passed();
    let record = std::fs::read(report.folder().join("result.json")).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
    let subjects = record["subjects"].as_array().unwrap();
    for name in ["mine", "etcd"] {
        let subject = subjects.iter().find(|subject| subject["name"] == name).unwrap();
        let trial = &subject["trials"][0];
        // On a busy machine a phase may end before all is sent, and then counts the rest.
        let phases = trial["phases"].as_array().unwrap();
        let unsent: u64 = phases.iter().filter_map(|phase| phase["extra"]["unsent"].as_u64()).sum();
        assert_eq!(trial["delivery"]["acknowledged"], 450 - unsent, "{name}: {report}");
        assert!(report.subject(name).unwrap().p95.is_some(), "{name}: {report}");
    }
}

#[tokio::test]
async fn what_a_store_cannot_use_is_refused() {
    let test = || LoadTest::new("wrong").store("mine", Memory::default());
    for (test, wanted) in [
        (test().backends(["nats"]), "nats is no store"),
        (test().fault("kill-leader"), ".fault_with()"),
        (test().consumers(2), "`consumers` is for queues"),
        (test().store("mine", Memory::default()), "is given twice"),
        (test().store("etcd", Memory::default()).backends(["etcd"]), "is given twice"),
        (test().operation("other", async |_| Ok::<_, String>(())), "a test of its own"),
        (test().profile("kv-smoke"), "want put, get, mixed or cas"),
    ] {
        let error = test.run().await.unwrap_err();
        assert!(error.kind() == ErrorKind::WrongValue && error.to_string().contains(wanted), "{error}");
    }
}
