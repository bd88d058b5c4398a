//! The steps around the load. Before it, the keys are filled so that reads find something. After it, every written key
//! is read once more and the members' states are compared.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use queuebench_harness::clock;
use queuebench_harness::envelope;
use tokio::time::{Instant, sleep};

use super::StoreConfig;
use super::client::{Client, Request};
use super::recorder::{Record, Recorder};
use super::response::{StoreError, StoreResponse, ValueId, encode};
use super::subject::blank;
use crate::consistency::history::Kind;

/// Concurrent requests.
const LANES: u32 = 16;
/// How long members may take to have the same state.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);
/// How long one request is retried. The members may still be starting after a fault.
const REPEAT_LIMIT: Duration = Duration::from_secs(60);
/// Values of the first fill are numbered from here: below those of the workers.
const FIRST_VALUE: ValueId = 1;

/// Writes every key once.
pub(super) async fn fill<C: Client>(config: &StoreConfig, names: &[String]) -> Result<Recorder, String> {
    each::<C>(config, names, |key| {
        let id = FIRST_VALUE + u64::from(key);
        (
            Record { argument: Some(id), ..blank(Kind::Put, 0, key) },
            Request::Put { value: encode(id, envelope::LEN, &[]) },
        )
    })
    .await
}

/// Reads every key once, linearizably.
pub(super) async fn read_all<C: Client>(config: &StoreConfig, names: &[String]) -> Result<Recorder, String> {
    each::<C>(config, names, |key| (blank(Kind::Get, 0, key), Request::Get { serializable: false })).await
}

async fn each<C: Client>(
    config: &StoreConfig,
    names: &[String],
    request: impl Fn(u32) -> (Record, Request),
) -> Result<Recorder, String> {
    let client = C::connect(config, LANES).await?;
    let recorder = RefCell::new(Recorder::default());
    let free = RefCell::new((0..LANES).collect::<Vec<_>>());
    let keys = futures_util::stream::iter((0_u32..).zip(names));
    let done = keys.map(|(key, name)| {
        let (client, recorder, free) = (&client, &recorder, &free);
        let (record, request) = request(key);
        async move {
            let lane = free.borrow_mut().pop().unwrap_or(0);
            let deadline = Instant::now() + REPEAT_LIMIT;
            let answer = loop {
                let mut attempt = Record { lane, start: clock::now(), ..record };
                let answer = client.send(lane, name, request.clone()).await;
                attempt.end = clock::now();
                attempt.settle(&answer);
                recorder.borrow_mut().keep(attempt);
                match answer {
                    // Each value is written only once, so a write with an unknown outcome is not retried.
                    Err(StoreError::Refused(_) | StoreError::Elsewhere) if Instant::now() < deadline => {
                        sleep(Duration::from_millis(20)).await;
                    }
                    answer => break answer,
                }
            };
            free.borrow_mut().push(lane);
            match answer {
                Ok(StoreResponse::Written(_) | StoreResponse::Read(_)) => Ok(()),
                other => Err(format!("{name}: {other:?}")),
            }
        }
    });
    done.buffer_unordered(LANES as usize).try_collect::<()>().await?;
    Ok(recorder.into_inner())
}

/// Why the members' states were not seen to be equal.
pub(super) enum StateCheckError {
    /// They differ.
    Differ(String),
    /// A member did not report its state or is behind, so the check is inconclusive.
    Unknown(String),
}

/// Waits until all members have the same state.
pub(super) async fn equal_states<C: Client>(config: &StoreConfig) -> Result<(), StateCheckError> {
    let client = C::connect(config, 1).await.map_err(StateCheckError::Unknown)?;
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
