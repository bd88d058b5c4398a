//! The sending side: what has arrived meanwhile is inserted by one statement, which is one commit.

use std::sync::Arc;

use tokio::time::timeout;
use tokio_postgres::error::{DbError, Severity};
use tokio_postgres::{Client, Statement};
use tokio_util::sync::CancellationToken;

use super::connection::{self, Failure};
use super::{PostgresConfig, sql};
use crate::message::Message;
use crate::outbox::Outbox;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// The task of one publishing connection. Ends when everything that was accepted has its outcome and no more comes, or
/// when told to stop, after the statement that is under way.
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

    async fn serve(&self, client: Client) -> Result<(), Failure> {
        let insert = client.prepare(&sql::insert(&self.config.table)).await?;
        let mut taken = Vec::with_capacity(self.config.batch_messages);
        while self.stop.run_until_cancelled(self.outbox.arrived()).await.is_some()
            && !self.outbox.is_drained()
        {
            self.outbox.take(self.config.batch_messages, &mut taken);
            let limit = self.config.answer_timeout();
            let inserted = timeout(limit, self.insert(&client, &insert, &taken)).await;
            let (outcome, ended) = match inserted {
                Ok(Ok(())) => (Outcome::Acknowledged, Ok(())),
                // An ordinary error rolls back. A fatal one may come after the commit was written.
                Ok(Err(error))
                    if error.as_db_error().and_then(DbError::parsed_severity) == Some(Severity::Error) =>
                {
                    tracing::debug!(%error, "messages were refused");
                    let is_full = error.code() == Some(&tokio_postgres::error::SqlState::DISK_FULL);
                    let reason = if is_full { RejectReason::Full } else { RejectReason::Refused };
                    (Outcome::Rejected(reason), Ok(()))
                }
                Ok(Err(error)) => (Outcome::Unknown(UnknownReason::Disconnected), Err(error.into())),
                Err(_) => (Outcome::Unknown(UnknownReason::TimedOut), Err(Failure::Late(limit))),
            };
            self.outbox.settle(taken.drain(..).map(|(_, token)| (token, outcome)));
            ended?;
        }
        Ok(())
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
