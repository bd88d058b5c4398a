//! The publisher: one statement, and so one commit, inserts each batch of queued messages.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::protocol::{BYTEA, Connection, ConnectionError, TEXT, within};
use super::variant::{Kind, Variant};
use super::{PostgresConfig, connection, document, sql};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::{Outcome, RejectReason, Token, UnknownReason};

const INSERT: &str = "insert";
const DISK_FULL: &str = "53100";
/// A statement ends with the message that brings its payloads to this size. The server refuses one of 1 GB.
const STATEMENT_BYTES: usize = 64 * 1024 * 1024;

/// The task of one publishing connection. It ends when the outbox is closed and every accepted message has an outcome,
/// or when `stop` is cancelled and the statements in flight have finished.
pub(super) struct Sender {
    pub(super) config: Arc<PostgresConfig>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) stop: CancellationToken,
    pub(super) variant: Arc<Variant>,
    pub(super) insert: String,
}

/// The statements that wait for their response.
#[derive(Default)]
struct InFlight {
    /// Each statement's number of messages, and its deadline.
    statements: VecDeque<(usize, Instant)>,
    tokens: VecDeque<Token>,
}

impl Sender {
    pub(super) async fn run(self, connection: Connection) {
        let mut next = Some(connection);
        while let Some(connection) = next.take() {
            let mut in_flight = InFlight::default();
            if let Err(error) = self.serve(connection, &mut in_flight).await {
                self.outbox.note_error(&error);
                self.outbox.settle(in_flight.tokens.into_iter().map(|token| (token, unknown(&error))));
                let connect = || connection::connect(&self.config);
                next = self.outbox.reconnect(&self.stop, self.config.answer_timeout(), connect).await;
            }
        }
    }

    async fn serve(
        &self,
        mut connection: Connection,
        in_flight: &mut InFlight,
    ) -> Result<(), ConnectionError> {
        let (most, limit) = (self.config.batch_messages, self.config.answer_timeout());
        within(limit, connection.prepare(INSERT, &self.insert)).await?;
        let depth = statements_in_flight(connection.is_pooled());
        let mut taken = Vec::new();
        // One timer for all statements: setting a new one wakes the runtime with a system call.
        let mut timer = pin!(sleep(limit));
        loop {
            while let Some(response) = connection.take_response()? {
                let (count, _) = in_flight.statements.pop_front().ok_or_else(super::protocol::malformed)?;
                let outcome = response
                    .inspect_err(|error| self.outbox.note_error(error))
                    .map_or_else(|error| rejected(&self.outbox, &error), |_| Outcome::Acknowledged);
                self.outbox.settle(in_flight.tokens.drain(..count).map(|token| (token, outcome)));
            }
            let deadline = in_flight.statements.front().map(|(_, deadline)| *deadline);
            let may_send =
                in_flight.statements.len() < depth && !self.stop.is_cancelled() && !self.outbox.is_drained();
            if deadline.is_none() && !may_send {
                return Ok(());
            }
            // A second statement keeps the server busy while we handle the first one's answer. It is worth its commit
            // only when it is large.
            let least = if deadline.is_none() { 1 } else { most.div_ceil(2) };
            tokio::select! {
                biased;
                // Also while idle, so that a closed connection is replaced before a message is sent on it.
                exchanged = connection.exchange() => exchanged?,
                () = self.stop.cancelled(), if may_send => {}
                () = self.outbox.has_at_least(least), if may_send => {
                    self.outbox.take(most, &mut taken);
                    insert(&mut connection, self.variant.kind, &taken, in_flight, Instant::now() + limit);
                    taken.clear();
                }
                () = &mut timer, if deadline.is_some() => match deadline {
                    Some(deadline) if deadline > Instant::now() => timer.as_mut().reset(deadline),
                    _ => return Err(ConnectionError::TimedOut(limit)),
                },
            }
        }
    }
}

/// A pooler may hand the session on after the first answer, in the middle of a second statement.
pub(super) fn statements_in_flight(is_pooled: bool) -> usize {
    if is_pooled { 1 } else { 2 }
}

/// The outcome of a statement whose answer never came.
pub(super) fn unknown(error: &ConnectionError) -> Outcome {
    Outcome::Unknown(match error {
        ConnectionError::TimedOut(_) => UnknownReason::TimedOut,
        _ => UnknownReason::Disconnected,
    })
}

pub(super) fn rejected(outbox: &Outbox, error: &ConnectionError) -> Outcome {
    if error.has_code(&[DISK_FULL]) {
        outbox.rejected_by_full_server(error)
    } else {
        outbox.rejected(RejectReason::Refused, error)
    }
}

/// Queues the statements that insert `messages`: one, unless they are very large.
fn insert(
    connection: &mut Connection,
    kind: Kind,
    messages: &[(Message, Token)],
    in_flight: &mut InFlight,
    deadline: Instant,
) {
    let mut bytes = 0;
    let ends_statement = |(message, _): &(Message, Token)| {
        bytes += message.payload.len();
        let is_full = bytes >= STATEMENT_BYTES;
        if is_full {
            bytes = 0;
        }
        is_full
    };
    for batch in messages.split_inclusive(ends_statement) {
        let all = || batch.iter().map(|(message, _)| message);
        match kind {
            Kind::Table => connection.execute(INSERT, 4, |parameters| {
                parameters.array(BYTEA, all().map(|message| &message.payload));
                parameters.array(BYTEA, all().map(|message| &message.key));
                parameters.array(TEXT, all().map(|message| message.id.as_bytes()));
                parameters.array(BYTEA, all().map(|message| sql::pack(&message.headers)));
            }),
            Kind::Pgmq => connection
                .execute(INSERT, 1, |parameters| parameters.array(TEXT, all().map(document::encode))),
        }
        connection.commit();
        in_flight.statements.push_back((batch.len(), deadline));
        in_flight.tokens.extend(batch.iter().map(|(_, token)| *token));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn very_large_messages_are_split_among_statements() {
        let large = Message::new(vec![0; STATEMENT_BYTES / 2]);
        let messages = [Message::new("x"), large.clone(), large, Message::new("y")].map(|it| (it, Token(0)));
        let mut connection = Connection::new(Box::new(tokio::io::duplex(1).0), None);
        let mut in_flight = InFlight::default();
        insert(&mut connection, Kind::Table, &messages, &mut in_flight, Instant::now());
        assert_eq!(in_flight.statements.iter().map(|(count, _)| *count).collect::<Vec<_>>(), [3, 1]);
        assert_eq!(in_flight.tokens.len(), 4);
    }
}
