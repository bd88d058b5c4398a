//! The default load finds the bugs that stores have, at a low and a high rate, with fast and with slow calls.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use queuebench::{LoadTest, Report, Store, StoreError};
use queuebench_stores::consistency::history;
use queuebench_waiting::DEADLINE;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{beside, words};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// One of three nodes has a write 5 ms after a client could first ask for it. The client asks them in turn.
    LaggingNode,
    /// The fault leaves only the last ten writes.
    LostSnapshot,
    /// The fault takes back the last write.
    LostInFailover,
    /// The fortieth write is acknowledged and dropped.
    DroppedWrite,
    /// After the fault, it takes no write to a key that it has.
    DeadAfterFault,
    /// A key has no value while it is written.
    DeletesFirst,
    /// Of two writes to a key that overlap, one node keeps the other.
    Diverges,
    None,
}

impl Bug {
    /// What the report says of it.
    fn words(self) -> &'static str {
        match self {
            Self::LaggingNode | Self::LostInFailover | Self::DroppedWrite | Self::Diverges => "began after",
            Self::LostSnapshot => "lost",
            Self::DeadAfterFault => "a write after the load did not succeed",
            Self::DeletesFirst => "nothing deleted the key",
            Self::None => "linearizable",
        }
    }
}

/// These are hardest to find with few and fast calls.
const HIDDEN_WHEN_FAST: [Bug; 3] = [Bug::DeletesFirst, Bug::LostSnapshot, Bug::DeadAfterFault];
/// This shows only to a read within milliseconds of a write, so it needs a calm machine.
const HIDDEN_WHEN_BUSY: [Bug; 1] = [Bug::LaggingNode];
/// These are hardest to judge with many and slow calls.
const HIDDEN_WHEN_SLOW: [Bug; 4] = [Bug::DroppedWrite, Bug::LostInFailover, Bug::Diverges, Bug::None];
const FAST: Duration = Duration::from_millis(2);
const SLOW: Duration = Duration::from_millis(200);

struct Written {
    number: usize,
    at: Instant,
    value: Vec<u8>,
    overlaps: bool,
}

#[derive(Default)]
struct State {
    logs: HashMap<String, Vec<Written>>,
    in_flight: HashMap<String, u32>,
    writes: usize,
    calls: usize,
    is_dead: bool,
}

/// A call takes effect halfway through its time.
struct Animal {
    bug: Bug,
    call: Duration,
    state: Mutex<State>,
}

impl Animal {
    fn strike(&self) {
        let mut state = self.state.lock().unwrap();
        let writes = state.writes;
        let survives = |write: &Written| match self.bug {
            Bug::LostSnapshot => write.number + 10 > writes,
            Bug::LostInFailover => write.number != writes,
            _ => true,
        };
        state.logs.values_mut().for_each(|log| log.retain(survives));
        state.is_dead = self.bug == Bug::DeadAfterFault;
    }
}

impl Store for Animal {
    async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        sleep(self.call / 2).await;
        let value = {
            let mut state = self.state.lock().unwrap();
            state.calls += 1;
            let is_third_node = state.calls.is_multiple_of(3);
            let is_visible = |write: &&Written| match self.bug {
                Bug::LaggingNode if is_third_node => {
                    write.at.elapsed() > self.call + Duration::from_millis(7)
                }
                Bug::Diverges if is_third_node => !write.overlaps,
                Bug::DeletesFirst => state.in_flight[key] == 0,
                _ => true,
            };
            state.logs.get(key).and_then(|log| log.iter().rfind(is_visible)).map(|write| write.value.clone())
        };
        sleep(self.call / 2).await;
        Ok(value)
    }

    async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        let overlaps = {
            let mut state = self.state.lock().unwrap();
            state.calls += 1;
            if state.is_dead && state.logs.contains_key(key) || !value.iter().all(u8::is_ascii_graphic) {
                return Err(StoreError::refused("it is dead, or the value is no text"));
            }
            let in_flight = state.in_flight.entry(key.to_owned()).or_default();
            *in_flight += 1;
            *in_flight > 1
        };
        sleep(self.call / 2).await;
        {
            let mut state = self.state.lock().unwrap();
            state.writes += 1;
            let written =
                Written { number: state.writes, at: Instant::now(), value: value.to_vec(), overlaps };
            if self.bug != Bug::DroppedWrite || written.number != 40 {
                state.logs.entry(key.to_owned()).or_default().push(written);
            }
        }
        sleep(self.call / 2).await;
        *self.state.lock().unwrap().in_flight.get_mut(key).unwrap() -= 1;
        Ok(())
    }
}

async fn run(test: LoadTest, bug: Bug, call: Duration, fault_at: &str) -> (Report, Arc<Animal>) {
    let store = Arc::new(Animal { bug, call, state: Mutex::default() });
    let victim = Arc::clone(&store);
    let test = test.store("mine", Arc::clone(&store)).fault_with("restart", fault_at, move || {
        victim.strike();
        std::future::ready(Ok::<_, String>(()))
    });
    (test.run().await.unwrap(), store)
}

/// Runs these stores at once. Returns those that were judged wrongly.
async fn misjudged(test: impl Fn(&str) -> LoadTest, bugs: &[Bug], rate: &str, call: Duration) -> Vec<String> {
    let judge = async |&bug: &Bug| {
        let name = format!("zoo-{bug:?}-{rate}-{call:?}");
        let (report, _) = run(test(&name).rate(rate), bug, call, "3s").await;
        let is_right = report.passed() == (bug == Bug::None) && words(&report).contains(bug.words());
        let loses =
            matches!(bug, Bug::LostSnapshot | Bug::LostInFailover | Bug::DroppedWrite | Bug::Diverges);
        let is_right = is_right && (loses || report.subjects()[0].lost == 0);
        (!is_right).then(|| format!("{name}: {report}"))
    };
    join_all(bugs.iter().map(&judge)).await.into_iter().flatten().collect()
}

/// The default run, but it gives a dead store up sooner.
fn impatient(name: &str) -> LoadTest {
    beside(name).handler_timeout(Duration::from_secs(3))
}

fn one_trial(name: &str) -> LoadTest {
    beside(name).handler_timeout(DEADLINE).trials(1)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs several seconds"]
async fn one_trial_finds_each_bug() {
    let quick = |name: &str| impatient(name).trials(1).duration("4s");
    let wrong = join_all([
        misjudged(quick, &HIDDEN_WHEN_FAST, "50/s", FAST),
        misjudged(quick, &HIDDEN_WHEN_SLOW, "500/s", SLOW),
    ])
    .await
    .concat();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs minutes for each of QUEUEBENCH_ZOO_RUNS"]
async fn long_check_every_default_run_finds_each_bug() {
    let runs = std::env::var("QUEUEBENCH_ZOO_RUNS").map_or(1, |runs| runs.parse().unwrap());
    let mut wrong = Vec::new();
    for _ in 0..runs {
        // More at once would starve the stores, whose lag is a few milliseconds.
        for (rate, call) in [("50/s", FAST), ("50/s", SLOW), ("500/s", FAST), ("500/s", SLOW)] {
            let bugs = [&HIDDEN_WHEN_BUSY[..], &HIDDEN_WHEN_FAST, &HIDDEN_WHEN_SLOW].concat();
            wrong.extend(misjudged(impatient, &bugs, rate, call).await);
        }
    }
    assert!(wrong.is_empty(), "{} are misjudged:\n{}", wrong.len(), wrong.join("\n"));
}

#[tokio::test]
async fn probes_add_no_call_to_the_load() {
    let test = one_trial("zoo-probes").rate("100/s").duration("1s");
    let (report, store) = run(test, Bug::None, FAST, "100ms").await;
    report.assert_passed();
    let entries = history::read(&report.folder().join("histories/mine-0.jsonl")).unwrap();
    assert_eq!(entries.len(), store.state.lock().unwrap().calls);
    // The steps around the load have the high numbers.
    let of_load = || entries.iter().filter(|entry| entry.process < 1 << 32);
    assert_eq!(of_load().count(), 200);
    assert_eq!(of_load().filter(|entry| entry.argument.is_some()).count(), 20);
    assert_eq!(report.subjects()[0].acknowledged, 200);
}

#[tokio::test]
async fn the_last_steps_wait_for_a_fault_that_outlasts_the_load() {
    /// Its measured load cannot end before the fault has begun.
    struct Waiting(Arc<Animal>, CancellationToken);

    impl Store for Waiting {
        async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
            self.0.get(key).await
        }

        async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
            // A value begins with its id, whose sixth digit counts the phases.
            if value[5] >= b'2' {
                self.1.cancelled().await;
            }
            self.0.put(key, value).await
        }
    }

    let store = Arc::new(Animal { bug: Bug::LostSnapshot, call: FAST, state: Mutex::default() });
    let has_begun = CancellationToken::new();
    let test = one_trial("zoo-late").store("mine", Waiting(Arc::clone(&store), has_begun.clone()));
    let test = test.rate("200/s").duration("200ms").fault_with("restart slowly", "10ms", move || {
        has_begun.cancel();
        let store = Arc::clone(&store);
        async move {
            sleep(Duration::from_secs(1)).await;
            store.strike();
            Ok::<_, String>(())
        }
    });
    let report = test.run().await.unwrap();
    assert!(!report.passed() && report.subjects()[0].lost > 0, "{report}");
}

#[tokio::test]
async fn stores_with_alike_names_keep_their_own_histories() {
    let store = || Animal { bug: Bug::None, call: FAST, state: Mutex::default() };
    let test =
        one_trial("zoo-names").rate("20/s").store("a.b", store()).store("a_b", store()).duration("200ms");
    let report = test.run().await.unwrap();
    for file in ["a-b-0.jsonl", "a-b~2-0.jsonl"] {
        assert!(report.folder().join("histories").join(file).is_file(), "{file}");
    }
}
