//! The publisher: one statement, and so one commit, inserts each batch of queued messages.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use tokio::time::timeout;
use tokio_postgres::error::{DbError, Severity};
use tokio_postgres::{Client, Statement};
use tokio_util::sync::CancellationToken;

use super::connection::{self, ConnectionError};
use super::{PostgresConfig, sql};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// The task of one publishing connection. It ends when the outbox is closed and every accepted message has an outcome,
/// or when `stop` is cancelled and the statements in flight have finished.
pub(super) struct Sender {
    pub(super) config: Arc<PostgresConfig>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) stop: CancellationToken,
}

impl Sender {
    pub(super) async fn run(self, client: Client) {
        let mut next = Some(client);
        while let Some(client) = next.take() {
            if let Err(error) = self.serve(client).await {
                tracing::debug!(%error, "publishing connection broke");
                next = self
                    .outbox
                    .reconnect(&self.stop, self.config.answer_timeout(), || {
                        connection::connect(&self.config, None)
                    })
                    .await;
            }
        }
    }

    async fn serve(&self, client: Client) -> Result<(), ConnectionError> {
        let insert = client.prepare(&sql::insert(&self.config.table)).await?;
        let (most, limit) = (self.config.batch_messages, self.config.answer_timeout());
        let (client, insert) = (&client, &insert);
        let mut in_flight = FuturesOrdered::new();
        let mut ended = Ok(());
        loop {
            // A second statement keeps the server busy while we handle the first one's answer. It is worth its commit
            // only when it is large.
            let least = if in_flight.is_empty() { 1 } else { most.div_ceil(4) };
            let may_send = in_flight.len() < 2
                && ended.is_ok()
                && !self.stop.is_cancelled()
                && !self.outbox.is_drained();
            tokio::select! {
                // A statement is sent at its first poll, which must come before the next one is made.
                biased;
                Some((taken, inserted)) = in_flight.next() => ended = ended.and(self.settle(taken, inserted)),
                () = self.stop.cancelled(), if may_send => {}
                () = self.outbox.has_at_least(least), if may_send => {
                    let mut taken = Vec::new();
                    self.outbox.take(most, &mut taken);
                    if !taken.is_empty() {
                        in_flight.push_back(async move {
                            let inserted = timeout(limit, self.insert(client, insert, &taken)).await;
                            (taken, inserted.ok())
                        });
                    }
                }
                else => return ended,
            }
        }
    }

    /// Reports the outcome of one statement; `inserted` is `None` after a timeout. Fails if the connection is unusable.
    fn settle(
        &self,
        taken: Vec<(Message, Token)>,
        inserted: Option<Result<(), tokio_postgres::Error>>,
    ) -> Result<(), ConnectionError> {
        let (outcome, ended) = match inserted {
            Some(Ok(())) => (Outcome::Acknowledged, Ok(())),
            // An ordinary error rolls back. A fatal one may come after the commit was written.
            Some(Err(error))
                if error.as_db_error().and_then(DbError::parsed_severity) == Some(Severity::Error) =>
            {
                tracing::debug!(%error, "messages were refused");
                let is_full = error.code() == Some(&tokio_postgres::error::SqlState::DISK_FULL);
                let reason = if is_full { RejectReason::Full } else { RejectReason::Refused };
                (Outcome::Rejected(reason), Ok(()))
            }
            Some(Err(error)) => (Outcome::Unknown(UnknownReason::Disconnected), Err(error.into())),
            None => (
                Outcome::Unknown(UnknownReason::TimedOut),
                Err(ConnectionError::TimedOut(self.config.answer_timeout())),
            ),
        };
        self.outbox.settle(taken.into_iter().map(|(_, token)| (token, outcome)));
        ended
    }

    async fn insert(
        &self,
        client: &Client,
        statement: &Statement,
        messages: &[(Message, Token)],
    ) -> Result<(), tokio_postgres::Error> {
        let all = messages.iter().map(|(message, _)| message);
        let payloads: Vec<&[u8]> = all.clone().map(|message| &*message.payload).collect();
        let keys: Vec<&[u8]> = all.clone().map(|message| &*message.key).collect();
        let ids: Vec<&str> = all.clone().map(|message| message.id.as_str()).collect();
        let headers: Vec<Vec<u8>> = all.map(|message| sql::pack(&message.headers)).collect();
        client.execute(statement, &[&payloads, &keys, &ids, &headers]).await.map(drop)
    }
}
