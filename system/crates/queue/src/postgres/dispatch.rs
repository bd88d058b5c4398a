//! What the tuned consumers of one queue share: a listener that wakes one of them at a time, and the tables' floors.
//!
//! If each consumer listened, every commit would wake all their server processes, and all would race for its rows.
//! Consumers may each have a runtime that ends with them. So one of them runs the dispatcher, and the next takes over.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::control::Control;
use super::floor::Floor;
use super::protocol::{ConnectionError, malformed, within};
use super::wakeups::Wakeups;
use super::{PostgresConfig, connection, sql};
use crate::counters::Counters;

/// A claim walks the dead rows of at most twice this time.
const SURVEY_INTERVAL: Duration = Duration::from_millis(250);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// What the consumers of one table share.
#[derive(Debug, Default)]
pub(super) struct SharedByConsumers {
    /// Wakes the consumer that has been idle longest. If none is idle, the next one that becomes so claims.
    pub(super) turn: Notify,
    pub(super) floor: Floor,
}

#[derive(Debug)]
pub(super) struct Dispatcher {
    config: Arc<PostgresConfig>,
    counters: Arc<Counters>,
    tables: Mutex<BTreeMap<String, Arc<SharedByConsumers>>>,
    /// When delayed rows become due. The consumer that runs the dispatcher holds this lock.
    wakeups: tokio::sync::Mutex<Wakeups>,
}

impl Dispatcher {
    pub(super) fn new(config: Arc<PostgresConfig>, counters: Arc<Counters>) -> Self {
        Self { config, counters, tables: Mutex::default(), wakeups: tokio::sync::Mutex::default() }
    }

    pub(super) fn table(&self, name: &str) -> Arc<SharedByConsumers> {
        Arc::clone(self.tables.lock().entry(name.to_owned()).or_default())
    }

    /// Waits until no other consumer runs the dispatcher, and then runs it. A row can be claimed `delay` after its
    /// notification.
    pub(super) async fn run(&self, listens: bool, delay: Duration) -> Infallible {
        let mut wakeups = self.wakeups.lock().await;
        tokio::select! {
            never = self.survey() => never,
            never = self.keep_listening(delay, &mut wakeups), if listens => never,
        }
    }

    /// Has a connection of its own, because the server sends no notification during a statement.
    async fn survey(&self) -> Infallible {
        let control = Control::default();
        loop {
            sleep(SURVEY_INTERVAL).await;
            let tables = self.tables.lock().clone();
            for (name, table) in tables {
                if let Err(error) = table.floor.survey(&name, &control, &self.config).await {
                    self.counters.errors.note("looking for the oldest row", &error);
                    table.floor.reset();
                }
            }
        }
    }

    async fn keep_listening(&self, delay: Duration, wakeups: &mut Wakeups) -> Infallible {
        loop {
            let Err(error) = self.listen(delay, wakeups).await;
            self.counters.errors.note("listening", &error);
            // Consumers poll at this pace while the server refuses the connection.
            self.wake();
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn listen(&self, delay: Duration, wakeups: &mut Wakeups) -> Result<Infallible, ConnectionError> {
        let limit = self.config.answer_timeout();
        let mut connection = within(limit, connection::connect(&self.config)).await?;
        within(limit, connection.query(&sql::listen(&self.config.table))).await?;
        // Rows may have come while nobody listened.
        connection.is_notified = true;
        loop {
            if connection.take_response()?.is_some() {
                return Err(malformed().into());
            }
            match std::mem::take(&mut connection.is_notified) {
                true if delay.is_zero() => self.wake(),
                true => wakeups.add(delay),
                false => {}
            }
            if wakeups.take_due() {
                self.wake();
            }
            tokio::select! {
                exchanged = connection.exchange() => exchanged?,
                () = wakeups.wait() => {}
            }
        }
    }

    fn wake(&self) {
        self.tables.lock().values().for_each(|table| table.turn.notify_one());
    }
}
