//! The steps around the load. Before it, keys are filled so that reads find something. After it, the store must take new
//! writes, every key is read once more, and the members' states are compared.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use queuebench_harness::clock;
use tokio::time::{Instant, sleep};

use super::access::{Access, REPEAT_LIMIT, Session as _};
use super::client::{Client, Request};
use super::recorder::{Record, Recorder};
use super::response::ValueId;
use super::subject::{HOT_KEYS, Store, blank};
use super::{Target, values};
use crate::consistency::history::Kind;

/// Concurrent requests.
const LANES: u32 = 16;
/// How long members may take to have the same state.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);
/// A write after the load is retried for so many of the store's timeouts. A store may answer reads long before it has a new
/// leader.
const WRITE_TIMEOUTS: u32 = 3;
/// How often a key is read that was written after the load, so that the reads reach several nodes.
const LAST_READS: usize = 3;

impl<A: Access> Store<A> {
    /// Writes each of these keys.
    pub(super) async fn fill(&self, keys: &[u32]) -> Result<Recorder, String> {
        self.put_each(keys, self.access.fill_limit(), values::of_fill).await
    }

    /// Asks to set each hot key only if it does not exist. A load that never overlaps has no swap that must fail, so it cannot
    /// show whether the store compares at all.
    pub(super) async fn swap_in_vain(&self) -> Result<Recorder, String> {
        let keys: Vec<u32> = self.names.of_profile().take(HOT_KEYS as usize).collect();
        self.each(&keys, self.access.fill_limit(), |number, attempt| {
            let id = values::of_futile_swap(number, attempt);
            let request = Request::Cas { expected: 0, value: self.values.bytes(id) };
            (Record { argument: Some(id), ..blank(Kind::Cas, 0, 0) }, request)
        })
        .await
        .map_err(|reason| format!("the final compare-and-swap did not succeed on every key: {reason}"))
    }

    /// Reads each of these keys, linearizably.
    async fn read_each(&self, keys: &[u32]) -> Result<Recorder, String> {
        let request = |_, _| (blank(Kind::Get, 0, 0), Request::Get { serializable: false });
        let read = self.each(keys, REPEAT_LIMIT, request).await;
        read.map_err(|reason| format!("not every key could be read at the end: {reason}"))
    }

    /// Waits until the faults are over and the store answers. It reads the keys in `rewritten` twice, which proves a loss.
    pub(super) async fn wait_for_recovery(&self, rewritten: &[u32]) -> Result<Recorder, String> {
        self.access.until_faults_end().await;
        self.read_each(&[&[self.names.cold_before_load().start], rewritten, rewritten].concat()).await
    }

    /// Shows that the store takes writes after its last fault, to new keys and to those in `rewritten`. Each new key gets two
    /// at once, whose order its nodes must agree on.
    pub(super) async fn write_after_load(&self, rewritten: &[u32]) -> Result<Recorder, String> {
        let mut keys: Vec<u32> = self.names.after_load().flat_map(|key| [key; 2]).collect();
        keys.extend(rewritten);
        let limit = self.access.timeout().saturating_mul(WRITE_TIMEOUTS).min(REPEAT_LIMIT);
        let written = self.put_each(&keys, limit, values::of_last_write).await;
        written.map_err(|reason| format!("a write after the load did not succeed within {limit:?}: {reason}"))
    }

    /// Reads each of these keys, and those that were written after the load several times.
    pub(super) async fn read_all(&self, keys: &BTreeSet<u32>) -> Result<Recorder, String> {
        let times = |key| if self.names.after_load().contains(&key) { LAST_READS } else { 1 };
        let keys: Vec<u32> = keys.iter().rev().flat_map(|&key| repeat_n(key, times(key))).collect();
        self.read_each(&keys).await
    }

    async fn put_each(
        &self,
        keys: &[u32],
        patience: Duration,
        id_of: fn(u32, u64) -> ValueId,
    ) -> Result<Recorder, String> {
        // An attempt may have taken effect although it failed, so the next one has another value.
        self.each(keys, patience, |number, attempt| {
            let id = id_of(number, attempt);
            (
                Record { argument: Some(id), ..blank(Kind::Put, 0, 0) },
                Request::Put { value: self.values.bytes(id) },
            )
        })
        .await
    }

    /// Retries each request for `patience`. `request` gets the place in `keys` and the number of the attempt.
    async fn each(
        &self,
        keys: &[u32],
        patience: Duration,
        request: impl Fn(u32, u64) -> (Record, Request),
    ) -> Result<Recorder, String> {
        let session = self.access.connect(LANES).await?;
        let recorder = RefCell::new(Recorder::default());
        let free = RefCell::new((0..LANES).collect::<Vec<_>>());
        let until_answered = async |(number, &key): (u32, &u32)| {
            let name = &self.names[key];
            let lane = free.borrow_mut().pop().unwrap_or(0);
            let began = Instant::now();
            for attempt in 0.. {
                let (record, request) = request(number, attempt);
                let mut record = Record { lane, key, start: clock::now(), ..record };
                let answer = session.request(lane, name, request).await;
                record.end = clock::now();
                record.settle(&answer);
                recorder.borrow_mut().keep(record);
                let Err(error) = answer else { break };
                if began.elapsed() >= patience || self.access.is_stopped() {
                    return Err(format!("{}: {error}", self.names.in_files(key)));
                }
                sleep(Duration::from_millis(20)).await;
            }
            free.borrow_mut().push(lane);
            Ok(())
        };
        let done = futures_util::stream::iter((0_u32..).zip(keys)).map(&until_answered);
        done.buffer_unordered(LANES as usize).try_collect::<()>().await?;
        Ok(recorder.into_inner())
    }
}

/// Why the members' states were not seen to be equal.
pub(super) enum StateCheckError {
    /// They differ.
    Differ(String),
    /// A member did not report its state or is behind, so the check is inconclusive.
    Unknown(String),
}

/// Waits until all members have the same state.
pub(super) async fn equal_states<C: Client>(target: &Target) -> Result<(), StateCheckError> {
    let client = C::connect(target, 1).await.map_err(StateCheckError::Unknown)?;
    let deadline = Instant::now() + EQUAL_LIMIT;
    loop {
        let states = client.states().await;
        match &states {
            Ok(states) if states.windows(2).all(|pair| pair[0] == pair[1]) => return Ok(()),
            _ if Instant::now() < deadline => sleep(Duration::from_millis(100)).await,
            Ok(states) => {
                let text = format!("after {EQUAL_LIMIT:?} the members still differ: {states:?}");
                return Err(if contradict(states) {
                    StateCheckError::Differ(text)
                } else {
                    StateCheckError::Unknown(text)
                });
            }
            Err(reason) => {
                return Err(StateCheckError::Unknown(format!("a member's state is not known: {reason}")));
            }
        }
    }
}

/// Whether two members have different data at one revision. A member at an older revision may only be slow.
fn contradict(states: &[(i64, u64)]) -> bool {
    states.iter().any(|(revision, hash)| states.iter().any(|other| other.0 == *revision && other.1 != *hash))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_member_that_is_behind_contradicts_nobody() {
        assert!(!super::contradict(&[(9, 1), (7, 2), (9, 1)]));
        assert!(super::contradict(&[(9, 1), (7, 2), (9, 3)]));
    }
}
