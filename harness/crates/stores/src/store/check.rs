//! The steps around the load. Before it, the keys are filled so that reads find something. After it, every written key
//! is read once more and the members' states are compared.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use queuebench_harness::clock;
use queuebench_harness::plan::Plan;
use tokio::time::{Instant, sleep};

use super::access::{Access, Session as _};
use super::client::{Client, Request};
use super::recorder::{Record, Recorder};
use super::subject::blank;
use super::{Target, values};
use crate::consistency::history::Kind;

/// Concurrent requests.
const LANES: u32 = 16;
/// How long members may take to have the same state.
const EQUAL_LIMIT: Duration = Duration::from_secs(30);

/// Writes every key.
pub(super) async fn fill(access: &impl Access, plan: &Plan, names: &[String]) -> Result<Recorder, String> {
    // An attempt may have taken effect although it failed, so the next one has another value.
    each(access, names, |key, attempt| {
        let id = values::of_fill(key, attempt);
        (
            Record { argument: Some(id), ..blank(Kind::Put, 0, key) },
            Request::Put { value: values::bytes(plan, id) },
        )
    })
    .await
}

/// Asks to set each key only if it does not exist. A load that never overlaps has no swap that must fail, so it cannot show
/// whether the store compares at all.
pub(super) async fn swap_in_vain(
    access: &impl Access,
    plan: &Plan,
    names: &[String],
) -> Result<Recorder, String> {
    each(access, names, |key, attempt| {
        let id = values::of_futile_swap(key, attempt);
        (
            Record { argument: Some(id), ..blank(Kind::Cas, 0, key) },
            Request::Cas { expected: 0, value: values::bytes(plan, id) },
        )
    })
    .await
}

/// Reads every key once, linearizably.
pub(super) async fn read_all(access: &impl Access, names: &[String]) -> Result<Recorder, String> {
    each(access, names, |key, _| (blank(Kind::Get, 0, key), Request::Get { serializable: false })).await
}

/// `request` gets the index of a key and the number of the attempt.
async fn each<A: Access>(
    access: &A,
    names: &[String],
    request: impl Fn(u32, u64) -> (Record, Request),
) -> Result<Recorder, String> {
    let session = access.connect(LANES).await?;
    let recorder = RefCell::new(Recorder::default());
    let free = RefCell::new((0..LANES).collect::<Vec<_>>());
    let until_answered = async |(key, name): (u32, &String)| {
        let lane = free.borrow_mut().pop().unwrap_or(0);
        let began = Instant::now();
        for attempt in 0.. {
            let (record, request) = request(key, attempt);
            let patience = access.patience(&request);
            let mut record = Record { lane, start: clock::now(), ..record };
            let answer = session.request(lane, name, request).await;
            record.end = clock::now();
            record.settle(&answer);
            recorder.borrow_mut().keep(record);
            match answer {
                Ok(_) => break,
                Err(_) if began.elapsed() < patience => sleep(Duration::from_millis(20)).await,
                Err(error) => return Err(format!("{name}: {error}")),
            }
        }
        free.borrow_mut().push(lane);
        Ok(())
    };
    let done = futures_util::stream::iter((0_u32..).zip(names)).map(&until_answered);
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
