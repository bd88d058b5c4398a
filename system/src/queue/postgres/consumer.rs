//! A subscriber's background task. It claims messages, renews the leases of those in progress, and acknowledges
//! processed ones.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::{Notify, mpsc};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_postgres::{Client, Row, Statement};
use tokio_util::sync::CancellationToken;

use super::connection::{self, ConnectionError};
use super::{PostgresConfig, sql};
use crate::delivery::{DeliveryContext, Disposition, Entry};
use crate::message::{Message, MessageId};

/// The longest interval between two polls for expired leases, which cause no notification.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Consumer {
    pub(super) config: Arc<PostgresConfig>,
    pub(super) context: Weak<DeliveryContext<i64>>,
    pub(super) answers: mpsc::UnboundedReceiver<Disposition<i64>>,
    pub(super) prefetch: usize,
    /// Whether messages are acknowledged on receipt.
    pub(super) acks_on_receipt: bool,
    /// Notified when messages are inserted.
    pub(super) wakeup: Arc<Notify>,
    pub(super) closed: CancellationToken,
    pub(super) stop: CancellationToken,
}

/// The prepared statements of a connection.
struct Statements {
    take: Statement,
    hold: Statement,
    acknowledge: Statement,
}

impl Consumer {
    pub(super) async fn run(mut self, client: Client) {
        let mut unsent = Vec::new();
        let mut next = Some(client);
        loop {
            if let Some(client) = next.take() {
                match self.serve(&client, &mut unsent).await {
                    Ok(()) => return,
                    Err(error) => tracing::debug!(%error, "receiving connection broke"),
                }
            }
            if self.stop.is_cancelled() || self.context.strong_count() == 0 {
                return;
            }
            sleep(MAX_CHECK_INTERVAL / 10).await;
            let connecting = connection::connect(&self.config, Some(Arc::clone(&self.wakeup)));
            next = timeout(self.config.answer_timeout(), connecting).await.ok().and_then(Result::ok);
        }
    }

    /// Ends when the subscriber and all its deliveries are dropped, or when the queue is closed and all
    /// acknowledgements are sent. After an error, those that were not sent remain in `unsent`.
    async fn serve(
        &mut self,
        client: &Client,
        unsent: &mut Vec<Disposition<i64>>,
    ) -> Result<(), ConnectionError> {
        let table = &self.config.table;
        client.batch_execute(sql::INDEX_SCANS_ONLY).await?;
        client.batch_execute(&sql::listen(table)).await?;
        let take =
            if self.acks_on_receipt { sql::take_and_acknowledge(&self.config) } else { sql::take(table) };
        let statements = Statements {
            take: client.prepare(&take).await?,
            hold: client.prepare(&sql::hold(table)).await?,
            acknowledge: client.prepare(&sql::acknowledge(&self.config)).await?,
        };
        let ack_wait = Duration::from_millis(self.config.ack_wait_ms);
        let mut check = interval((ack_wait / 4).clamp(Duration::from_millis(10), MAX_CHECK_INTERVAL));
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut may_be_more, mut is_over, mut is_ending) = (true, false, false);
        while !is_over {
            let context = self.context.upgrade().filter(|_| !self.closed.is_cancelled());
            let room = context
                .as_ref()
                .map_or(0, |context| context.room(self.prefetch))
                .min(self.config.batch_messages);
            drop(context);
            let most = self.config.batch_messages;
            if unsent.is_empty() && (room == 0 || !may_be_more) {
                tokio::select! {
                    count = self.answers.recv_many(unsent, most) => is_over = count == 0,
                    () = self.wakeup.notified() => may_be_more = true,
                    _ = check.tick() => {
                        may_be_more = true;
                        self.renew_leases(client, &statements).await?;
                    }
                    () = self.stop.cancelled(), if !is_ending => {
                        self.answers.close();
                        is_ending = true;
                    }
                }
                continue;
            }
            while unsent.len() < most
                && let Ok(answer) = self.answers.try_recv()
            {
                unsent.push(answer);
            }
            let limit = self.config.answer_timeout();
            let both = async {
                tokio::try_join!(
                    self.send_answers(client, &statements, unsent),
                    self.take(client, &statements, room)
                )
            };
            let ((), taken) = timeout(limit, both).await.map_err(|_| ConnectionError::TimedOut(limit))??;
            unsent.clear();
            may_be_more = room > 0 && taken == room || may_be_more && room == 0;
        }
        Ok(())
    }

    async fn take(
        &self,
        client: &Client,
        statements: &Statements,
        room: usize,
    ) -> Result<usize, ConnectionError> {
        let Some(context) = self.context.upgrade().filter(|_| room > 0) else { return Ok(0) };
        let (count, wait) = (i64::try_from(room).unwrap_or(i64::MAX), self.lease_ms());
        let rows = client.query(&statements.take, &[&count, &wait]).await?;
        let mut buffer = BytesMut::with_capacity(rows.iter().map(Row::raw_size_bytes).sum());
        let mut entries: Vec<_> = rows.iter().map(|row| entry(row, &mut buffer)).collect::<Result<_, _>>()?;
        // The server returns them in the order in which it found them.
        entries.sort_unstable_by_key(|entry| entry.id);
        context.hand_over(entries);
        Ok(rows.len())
    }

    async fn send_answers(
        &self,
        client: &Client,
        statements: &Statements,
        unsent: &[Disposition<i64>],
    ) -> Result<(), ConnectionError> {
        let (mut done, mut given_up) = (Vec::new(), Vec::new());
        for answer in unsent {
            match answer {
                Disposition::Done(id) => done.push(*id),
                Disposition::GivenUp(id) => given_up.push(*id),
            }
        }
        if !done.is_empty() && !self.acks_on_receipt {
            client.execute(&statements.acknowledge, &[&done]).await?;
        }
        if !given_up.is_empty() {
            client.execute(&statements.hold, &[&given_up, &0_i64]).await?;
            self.wakeup.notify_one();
        }
        Ok(())
    }

    /// Renews the leases of messages that are still in progress.
    async fn renew_leases(&self, client: &Client, statements: &Statements) -> Result<(), ConnectionError> {
        let in_progress = self
            .context
            .upgrade()
            .filter(|_| !self.acks_on_receipt)
            .map_or(Vec::new(), |context| context.in_progress());
        if !in_progress.is_empty() {
            client.execute(&statements.hold, &[&in_progress, &self.lease_ms()]).await?;
        }
        Ok(())
    }

    fn lease_ms(&self) -> i64 {
        i64::try_from(self.config.ack_wait_ms).unwrap_or(i64::MAX)
    }
}

/// Keys and payloads of a batch share `buffer`, which saves two allocations a message.
fn entry(row: &Row, buffer: &mut BytesMut) -> Result<Entry<i64>, tokio_postgres::Error> {
    let mut bytes = |column: usize| {
        row.try_get::<_, &[u8]>(column).map(|field| {
            buffer.extend_from_slice(field);
            if field.is_empty() { Bytes::new() } else { buffer.split().freeze() }
        })
    };
    let message = Message {
        key: bytes(2)?,
        id: MessageId::from(row.try_get::<_, &str>(3)?),
        headers: sql::unpack(row.try_get(4)?),
        payload: bytes(5)?,
    };
    Ok(Entry::new(row.try_get(0)?, message, u32::try_from(row.try_get::<_, i32>(1)?).ok()))
}
