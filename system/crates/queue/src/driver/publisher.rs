//! The task that sends an outbox's messages through a driver and reports their outcomes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::panics::{as_error, caught};
use super::{Driver, DriverResult, TIME_LIMIT, limited};
use crate::client_errors::ErrorLog;
use crate::counters::Counters;
use crate::outbox::Outbox;
use crate::{Outcome, Token, UnknownReason};

/// The outcome of a message whose client failed, panicked or was stopped.
const CUT_OFF: Outcome = Outcome::Unknown(UnknownReason::Disconnected);

/// Reports a message's outcome when dropped, so every message gets one even if the task is stopped.
struct InFlight<'a> {
    outbox: &'a Outbox,
    token: Token,
    outcome: Outcome,
}

impl InFlight<'_> {
    /// Waits up to `limit` for the driver's `answer`, and reports it.
    async fn settle(mut self, answer: impl Future<Output = Outcome>, limit: Duration, log: &ErrorLog) {
        self.outcome = match timeout(limit, caught("send", log, answer)).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_panic)) => CUT_OFF,
            Err(_) => Outcome::Unknown(UnknownReason::TimedOut),
        };
        // A driver reports no words of its server.
        if let Outcome::Rejected(reason @ crate::RejectReason::Full) = self.outcome {
            self.outbox.note_server_full(&reason);
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.outbox.settle([(self.token, self.outcome)]);
    }
}

/// Sends one message after the other, while it waits for the outcomes of all that are sent.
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
    let (sent, to_settle) = mpsc::unbounded_channel();
    let sending = async {
        // Moved in here, so that the channel closes when the sending ends.
        let sent = sent;
        let mut next = Vec::with_capacity(1);
        loop {
            outbox.arrived().await;
            outbox.take(1, &mut next);
            let Some((message, token)) = next.pop() else { break };
            let in_flight = InFlight { outbox: &outbox, token, outcome: CUT_OFF };
            match limited(as_error("send", log, async { D::send(&mut producer, message).await })).await {
                Ok(answer) => {
                    drop(sent.send(in_flight.settle(answer, limit, log)));
                    // Yield now and then. Otherwise a library that never waits would starve the reading of outcomes.
                    tokio::task::consume_budget().await;
                    continue;
                }
                Err(error) => outbox.note_error(&error),
            }
            drop(in_flight);
            match outbox.reconnect(&stop, TIME_LIMIT, || open_producer(&*driver, log)).await {
                Some(new) => producer = new,
                None => break,
            }
        }
    };
    stop.run_until_cancelled(async { tokio::join!(sending, await_all(to_settle)) }).await;
}

async fn open_producer<D: Driver>(driver: &D, log: &ErrorLog) -> DriverResult<D::Producer> {
    as_error("producer", log, async { Box::pin(driver.producer()).await }).await
}

/// Drives all futures from the channel side by side, until it is closed and they have ended.
async fn await_all<F: Future<Output = ()>>(mut futures: mpsc::UnboundedReceiver<F>) {
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(future) = futures.recv() => pending.push(future),
            Some(()) = pending.next() => {}
            else => break,
        }
    }
}
