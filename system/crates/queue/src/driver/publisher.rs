//! The task that sends an outbox's messages through a driver and reports their outcomes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::panics::{as_error, caught};
use super::{Driver, TIME_LIMIT};
use crate::counters::Counters;
use crate::outbox::Outbox;
use crate::{Outcome, Token, UnknownReason};

/// Reports a message's outcome when dropped, so every message gets one even if the task is stopped.
struct InFlight<'a> {
    outbox: &'a Outbox,
    token: Token,
    outcome: Outcome,
}

impl InFlight<'_> {
    async fn settle(mut self, answer: impl Future<Output = Outcome>, limit: Duration) {
        self.outcome = timeout(limit, answer).await.unwrap_or(Outcome::Unknown(UnknownReason::TimedOut));
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.outbox.settle([(self.token, self.outcome)]);
    }
}

pub(super) async fn run<D: Driver>(
    driver: Arc<D>,
    mut producer: D::Producer,
    outbox: Arc<Outbox>,
    counters: Arc<Counters>,
    stop: CancellationToken,
) {
    let log = &counters.errors;
    let Ok(limit) = caught("outcome_timeout", log, async { driver.outcome_timeout() }).await else { return };
    // The outbox bounds what is in this channel.
    let (sent, mut to_settle) = mpsc::unbounded_channel();
    let send = async {
        let sent = sent;
        let mut next = Vec::with_capacity(1);
        loop {
            outbox.arrived().await;
            outbox.take(1, &mut next);
            let Some((message, token)) = next.pop() else { break };
            let in_flight =
                InFlight { outbox: &outbox, token, outcome: Outcome::Unknown(UnknownReason::Disconnected) };
            let sending = as_error("send", log, async { D::send(&mut producer, message).await });
            let sending = timeout(TIME_LIMIT, sending).await;
            let sending = sending.unwrap_or_else(|_| Err(format!("no answer within {TIME_LIMIT:?}").into()));
            if let Ok(answer) = sending.map_err(|error| outbox.note_error(&error)) {
                let answer = caught("send", log, answer)
                    .map(|outcome| outcome.unwrap_or(Outcome::Unknown(UnknownReason::Disconnected)));
                drop(sent.send(in_flight.settle(answer, limit)));
                // Yield now and then. Otherwise a library that never waits would starve the reading of outcomes.
                tokio::task::consume_budget().await;
                continue;
            }
            drop(in_flight);
            let connect = || as_error("producer", log, async { Box::pin(driver.producer()).await });
            match outbox.reconnect(&stop, TIME_LIMIT, connect).await {
                Some(new) => producer = new,
                None => break,
            }
        }
    };
    let settle = async {
        let mut pending = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(answer) = to_settle.recv() => pending.push(answer),
                Some(()) = pending.next() => {}
                else => break,
            }
        }
    };
    stop.run_until_cancelled(async { tokio::join!(send, settle) }).await;
}
