//! A subscriber's background task. It claims messages, renews the leases of those in progress, and acknowledges
//! processed ones.

use std::io;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::dispatch::{Dispatcher, SharedByConsumers};
use super::floor::Floor;
use super::protocol::{BIGINT, Connection, ConnectionError, Row, Rows, malformed, within};
use super::statements::ConsumerStatements;
use super::variant::{Kind, Variant};
use super::wakeups::Wakeups;
use super::{PostgresConfig, connection, document, sql};
use crate::connections::every;
use crate::delivery::{DeliveryContext, Disposition, Dispositions, Entry};
use crate::message::{Message, MessageId};

/// The longest interval between two polls for expired leases, which cause no notification.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often an idle consumer looks for messages behind a pooler, where `LISTEN` would stay in a shared session.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After this many full batches in a row, the consumer drains a backlog and expects the next batch to be full too.
const BACKLOG_BATCHES: u8 = 3;

/// The names of the prepared statements.
const TAKE: &str = "take";
const HOLD: &str = "hold";
const ACKNOWLEDGE: &str = "acknowledge";

pub(super) struct Consumer {
    pub(super) config: Arc<PostgresConfig>,
    pub(super) variant: Arc<Variant>,
    pub(super) statements: ConsumerStatements,
    pub(super) table: Arc<SharedByConsumers>,
    pub(super) context: Weak<DeliveryContext<i64>>,
    pub(super) dispositions: Dispositions<i64>,
    pub(super) prefetch: usize,
    /// How many messages the subscriber works on at once, if that is known.
    pub(super) concurrency: Option<usize>,
    /// How long after its notification a row can be claimed.
    pub(super) delay: Duration,
    /// Whether messages are acknowledged on receipt.
    pub(super) acks_on_receipt: bool,
    pub(super) closed: CancellationToken,
    pub(super) stop: CancellationToken,
}

impl Consumer {
    pub(super) async fn run(mut self, connection: Connection, dispatcher: Arc<Dispatcher>) {
        let dispatch = Box::pin(dispatcher.run(self.listens(&connection), self.delay));
        let is_own_table = self.variant.kind == Kind::Table;
        tokio::select! {
            () = self.keep_serving(connection) => {}
            never = dispatch, if is_own_table => match never {},
        }
    }

    async fn keep_serving(&mut self, connection: Connection) {
        let (mut unsent, mut next) = (Vec::new(), Ok(connection));
        while let Err(error) = async { self.serve(next?, &mut unsent).await }.await
            && self.pause_after(&error).await
        {
            self.table.floor.reset();
            next = within(self.config.answer_timeout(), connection::connect(&self.config)).await;
        }
    }

    /// Counts the error, and returns whether to connect again.
    pub(super) async fn pause_after(&self, error: &ConnectionError) -> bool {
        DeliveryContext::note_error(&self.context, "receiving", error);
        if self.stop.is_cancelled() || self.context.strong_count() == 0 {
            return false;
        }
        sleep(MAX_CHECK_INTERVAL / 10).await;
        true
    }

    /// Ends when the subscriber and all its deliveries are dropped, or when the queue is closed and all
    /// acknowledgements are sent. After an error, those that were not sent remain in `unsent`.
    async fn serve(
        &mut self,
        mut connection: Connection,
        unsent: &mut Vec<Disposition<i64>>,
    ) -> Result<(), ConnectionError> {
        within(self.config.answer_timeout(), self.prepare(&mut connection)).await?;
        let mut check = every(self.check_interval());
        let (mut may_be_more, mut is_over, mut is_ending) = (true, false, false);
        let most = self.config.batch_messages;
        let (mut full_batches, mut has_backlog, mut has_turn) = (0, false, false);
        let mut wakeups = Wakeups::default();
        let mut poll = every(self.variant.poll_interval.unwrap_or(POLL_INTERVAL));
        let listens = self.listens(&connection);
        while !is_over {
            if connection.take_response()?.is_some() {
                return Err(malformed().into());
            }
            if wakeups.take_due() {
                may_be_more = true;
                self.table.turn.notify_one();
            }
            let context = self
                .context
                .upgrade()
                .filter(|context| !self.closed.is_cancelled() && !context.is_over.load(Ordering::Acquire));
            let room = context.as_ref().map_or(0, |context| self.room(context, has_backlog)).min(most);
            if std::mem::take(&mut has_turn) && room == 0 {
                self.table.turn.notify_one();
            }
            if unsent.is_empty() && (room == 0 || !may_be_more) {
                drop(context);
                tokio::select! {
                    count = self.dispositions.recv_many(unsent, most) => is_over = count == 0,
                    exchanged = connection.exchange() => exchanged?,
                    () = self.table.turn.notified(), if listens && room > 0 => (may_be_more, has_turn) = (true, true),
                    _ = poll.tick(), if !listens => may_be_more = true,
                    () = wakeups.wait() => {}
                    _ = check.tick() => {
                        may_be_more |= listens;
                        self.renew_leases(&mut connection).await?;
                    }
                    () = self.stop.cancelled(), if !is_ending => {
                        self.dispositions.close();
                        is_ending = true;
                    }
                }
                continue;
            }
            self.dispositions.take(unsent, most.saturating_sub(unsent.len()));
            // Acknowledgements and the claim share one round trip and one commit.
            let releases = self.queue_dispositions(&mut connection, unsent);
            may_be_more |= releases;
            if room > 0 {
                self.queue_claim(&mut connection, room);
            }
            connection.commit();
            let rows = if full_batches >= BACKLOG_BATCHES && room == most {
                within(self.config.answer_timeout(), connection.long_response()).await?
            } else {
                within(self.config.answer_timeout(), connection.response()).await?
            };
            for disposition in unsent.drain(..) {
                if let Disposition::Retry(_, backoff_ms) = disposition {
                    wakeups.add(Duration::from_millis(backoff_ms.into()));
                }
            }
            if let Some(context) = context.filter(|_| room > 0) {
                has_backlog = hand_over(&context, self.variant.kind, &rows, &self.table.floor)? == room;
                may_be_more = has_backlog;
                full_batches = if may_be_more && room == most { full_batches.saturating_add(1) } else { 0 };
            }
            if releases || (room > 0 && has_backlog) {
                self.table.turn.notify_one();
            }
        }
        Ok(())
    }

    fn queue_claim(&self, connection: &mut Connection, room: usize) {
        // This claim also answers a notification that no consumer has taken.
        pin!(self.table.turn.notified()).enable();
        let floor = (self.variant.kind == Kind::Table).then(|| self.table.floor.get());
        connection.execute(TAKE, 2 + u16::from(floor.is_some()), |parameters| {
            parameters.bigint(i64::try_from(room).unwrap_or(i64::MAX));
            parameters.bigint(self.lease_ms());
            if let Some(floor) = floor {
                parameters.bigint(floor);
            }
        });
    }

    /// How many messages to claim. A consumer without a free worker leaves new rows to the others, unless its last
    /// claims found a backlog.
    pub(super) fn room(&self, context: &DeliveryContext<i64>, has_backlog: bool) -> usize {
        let is_busy = self.concurrency.is_some_and(|workers| context.room(workers) == 0);
        if is_busy && !has_backlog { 0 } else { context.room(self.prefetch) }
    }

    fn listens(&self, connection: &Connection) -> bool {
        self.variant.poll_interval.is_none() && !connection.is_pooled()
    }

    async fn prepare(&self, connection: &mut Connection) -> Result<(), ConnectionError> {
        let ConsumerStatements { settings, take, hold, acknowledge } = &self.statements;
        connection.set(settings).await?;
        for (name, sql) in [(TAKE, take), (HOLD, hold), (ACKNOWLEDGE, acknowledge)] {
            connection.prepare(name, sql).await?;
        }
        Ok(())
    }

    /// Queues the statements for `dispositions`. Returns whether a message is released.
    fn queue_dispositions(&self, connection: &mut Connection, dispositions: &[Disposition<i64>]) -> bool {
        let ids = |is_done: bool| {
            dispositions.iter().filter_map(move |disposition| match *disposition {
                Disposition::Done(id) => is_done.then_some(id),
                Disposition::GivenUp(id) | Disposition::Rejected(id) => (!is_done).then_some(id),
                Disposition::Retry(..) => None,
            })
        };
        if !self.acks_on_receipt && ids(true).next().is_some() {
            connection.execute(ACKNOWLEDGE, 1, |parameters| {
                parameters.array(BIGINT, ids(true).map(i64::to_be_bytes))
            });
        }
        for disposition in dispositions {
            if let Disposition::Retry(id, backoff_ms) = *disposition {
                hold(connection, std::iter::once(id), backoff_ms.into());
            }
        }
        let releases = ids(false).next().is_some();
        if releases {
            hold(connection, ids(false), 0);
        }
        releases
    }

    /// Renews the leases of messages that are still in progress.
    async fn renew_leases(&self, connection: &mut Connection) -> Result<(), ConnectionError> {
        let in_progress = self.in_progress();
        if !in_progress.is_empty() {
            hold(connection, in_progress.into_iter(), self.lease_ms());
            connection.commit();
            within(self.config.answer_timeout(), connection.response()).await?;
        }
        Ok(())
    }

    /// The messages whose leases are due for renewal.
    pub(super) fn in_progress(&self) -> Vec<i64> {
        let context = self.context.upgrade().filter(|_| !self.acks_on_receipt);
        context.map_or(Vec::new(), |context| context.in_progress())
    }

    pub(super) fn check_interval(&self) -> Duration {
        (Duration::from_millis(self.config.ack_wait_ms) / 4)
            .clamp(Duration::from_millis(10), MAX_CHECK_INTERVAL)
    }

    pub(super) fn lease_ms(&self) -> i64 {
        i64::try_from(self.config.ack_wait_ms).unwrap_or(i64::MAX)
    }
}

fn hold(connection: &mut Connection, ids: impl Iterator<Item = i64>, lease_ms: i64) {
    connection.execute(HOLD, 2, |parameters| {
        parameters.array(BIGINT, ids.map(i64::to_be_bytes));
        parameters.bigint(lease_ms);
    });
}

#[inline]
fn message_of(rows: &Rows, row: &mut Row<'_>) -> io::Result<Message> {
    let (key, id, headers, payload) = (row.field()?, row.field()?, row.field()?, row.field()?);
    Ok(Message {
        id: match id {
            [] => MessageId::default(),
            text => MessageId::from_utf8(rows.share(text)).map_err(|_| malformed())?,
        },
        headers: if headers.is_empty() { Vec::new() } else { sql::unpack(rows.share(headers)) },
        key: rows.share(key),
        payload: rows.share(payload),
    })
}

/// Passes the claimed rows to the subscriber, oldest first, and returns their number.
fn hand_over(context: &DeliveryContext<i64>, kind: Kind, rows: &Rows, floor: &Floor) -> io::Result<usize> {
    context.hand_over(|entries| {
        let first = entries.len();
        for mut row in rows.iter() {
            let id = i64::from_be_bytes(row.fixed()?);
            let attempts = i32::from_be_bytes(row.fixed()?);
            let message = match kind {
                Kind::Table => message_of(rows, &mut row)?,
                Kind::Pgmq => document::decode(row.field()?),
            };
            entries.push_back(Entry::new(id, message, u32::try_from(attempts).ok()));
        }
        // The server returns them in the order in which it found them, which is nearly always this one.
        if !entries.range(first..).is_sorted_by_key(|entry| entry.id) {
            entries.make_contiguous()[first..].sort_unstable_by_key(|entry| entry.id);
        }
        if let Some(newest) = entries.range(first..).next_back() {
            floor.note_claim(newest.id);
        }
        Ok(entries.len() - first)
    })
}
