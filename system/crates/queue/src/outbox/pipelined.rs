//! Drains an outbox through a library that gives a future for each request, with many requests outstanding.

use std::collections::VecDeque;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Outbox;
use crate::connections::every;
use crate::message::Message;
use crate::{Outcome, Token, UnknownReason};

/// The most messages that are taken from the outbox at once.
const TAKEN: usize = 512;
/// How often the answer timeout is checked.
const CHECK: Duration = Duration::from_millis(250);

/// A library's publishing connection.
pub(crate) trait Pipelined: Send + Sync {
    /// The most messages in one request.
    const BATCH: usize;
    /// One outcome for each message of a request.
    type Outcomes: IntoIterator<Item = Outcome> + Send;

    /// The future must queue its request when it is first polled, or later requests would overtake it.
    fn send<'a>(
        &'a self,
        messages: &[(Message, Token)],
        outbox: &'a Outbox,
    ) -> impl Future<Output = io::Result<Self::Outcomes>> + Send + use<'a, Self>;
}

/// Ends when the outbox is closed and every accepted message has an outcome, or when `stop` is cancelled.
pub(crate) async fn run<C: Pipelined, E: Display, F: Future<Output = Result<C, E>>>(
    first: C,
    connect: impl Fn() -> F,
    answer_timeout: Duration,
    outbox: Arc<Outbox>,
    stop: CancellationToken,
) {
    let mut next = Some(first);
    while let Some(connection) = next {
        let mut pending = VecDeque::new();
        let ended = stop.run_until_cancelled(serve(connection, answer_timeout, &outbox, &mut pending)).await;
        let reason = match &ended {
            Some(Err(error)) if error.kind() == io::ErrorKind::TimedOut => UnknownReason::TimedOut,
            _ => UnknownReason::Disconnected,
        };
        outbox.settle(pending.into_iter().map(|token| (token, Outcome::Unknown(reason))));
        let Some(Err(error)) = ended else { return };
        outbox.note_error(&error);
        next = outbox.reconnect(&stop, answer_timeout, &connect).await;
    }
}

async fn serve<C: Pipelined>(
    connection: C,
    answer_timeout: Duration,
    outbox: &Outbox,
    pending: &mut VecDeque<Token>,
) -> io::Result<()> {
    let mut requests = FuturesOrdered::new();
    let mut taken = Vec::new();
    let mut outcomes = Vec::new();
    let mut check = every(CHECK);
    let mut progress = Instant::now();
    loop {
        if pending.is_empty() {
            progress = Instant::now();
        }
        outbox.take(TAKEN, &mut taken);
        requests.extend(taken.chunks(C::BATCH).map(|messages| connection.send(messages, outbox)));
        pending.extend(taken.drain(..).map(|(_, token)| token));
        let is_drained = outbox.is_drained();
        if is_drained && pending.is_empty() {
            return Ok(());
        }
        tokio::select! {
            biased;
            Some(first) = requests.next() => {
                let others = std::iter::from_fn(|| requests.next().now_or_never().flatten());
                let answered =
                    std::iter::once(first).chain(others).try_for_each(|answer| answer.map(|it| outcomes.extend(it)));
                outbox.settle(pending.drain(..outcomes.len()).zip(outcomes.drain(..)));
                answered?;
                progress = Instant::now();
            }
            () = outbox.arrived(), if !is_drained => {}
            _ = check.tick() => {
                if !pending.is_empty() && progress.elapsed() > answer_timeout {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
    }
}
