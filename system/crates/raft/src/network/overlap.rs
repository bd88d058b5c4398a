//! Keeps the first request of a stream from carrying entries that the peer has, or cannot take.
//!
//! openraft searches for the end of a peer's log with requests full of entries. After a broken connection it also
//! repeats all that was not confirmed. On a narrow link each such request would stop the writes for seconds. So the
//! leader first asks which entries the peer has, with requests that carry none. They all share one round trip.

use futures_util::future::try_join_all;

use super::{appends::Answer, wire::WireError};
use crate::{
    codec::AppendRequest,
    types::{Entry, LogId, Payload},
};

/// Fewer bytes than these are not worth a question.
const STEP_BYTES_MIN: usize = 16 << 10;
const STEPS_MAX: usize = 32;
/// About what an entry takes beside its command.
const ENTRY_BYTES: usize = 32;

fn bytes_of(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(command) => ENTRY_BYTES + command.0.len(),
        _ => ENTRY_BYTES,
    }
}

/// The numbers of leading entries to ask about, from none to all. Empty for a small request.
fn counts_to_ask(entries: &[Entry]) -> Vec<usize> {
    let total: usize = entries.iter().map(bytes_of).sum();
    if total < STEP_BYTES_MIN {
        return Vec::new();
    }
    let step = STEP_BYTES_MIN.max(total / STEPS_MAX);
    let mut counts = vec![0];
    let mut bytes = 0;
    for (count, entry) in (1..).zip(entries) {
        bytes += bytes_of(entry);
        if bytes >= step || count == entries.len() {
            counts.push(count);
            bytes = 0;
        }
    }
    counts
}

/// The entry before those that follow the first `count`.
fn previous(request: &AppendRequest, count: usize) -> Option<LogId> {
    request.entries[..count].last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Gets the response to `request` through `ask`, and leaves out the entries that the peer has.
pub(super) async fn send_missing<F: Future<Output = Result<Answer, WireError>>>(
    mut request: AppendRequest,
    ask: impl Fn(AppendRequest) -> F,
) -> Result<Answer, WireError> {
    let counts = counts_to_ask(&request.entries);
    if counts.is_empty() {
        return ask(request).await;
    }
    let questions: Vec<F> = counts
        .iter()
        .map(|count| {
            let prev_log_id = previous(&request, *count);
            ask(AppendRequest { prev_log_id, entries: Vec::new(), ..request })
        })
        .collect();
    let mut answers = try_join_all(questions).await?;
    let Some(longest) = answers.iter().rposition(|answer| answer.result.is_ok()) else {
        // The peer would refuse the whole request in the same way.
        return Ok(answers.swap_remove(0));
    };
    let present = counts[longest];
    if present == request.entries.len() {
        return Ok(answers.swap_remove(longest));
    }
    request.prev_log_id = previous(&request, present);
    request.entries.drain(..present);
    ask(request).await
}
