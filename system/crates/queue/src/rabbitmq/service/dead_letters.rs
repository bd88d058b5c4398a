//! Notices a service's dead letters. An exchange gives us copies, as it does of results. A queue shows only how many it has,
//! since whoever reads it takes its messages.

use futures_util::future::BoxFuture;

use super::super::RabbitmqConfig;
use super::super::connection::{Connection, ConnectionError};
use super::depth::Depth;
use super::{binding, topology};
use crate::QueueError;
use crate::guest::Findings;
use crate::message::Message;
use crate::service::{ALL_KEYS, Destination, Gap, Group as _, Results};

/// Notes why we would miss the dead letters in `name`, or harm others.
pub(super) async fn judge(
    config: &RabbitmqConfig,
    connection: &mut Connection,
    name: &str,
    findings: &mut Findings,
) -> Result<(), ConnectionError> {
    const ADVICE: &str = "give --dead-letters its queue";
    if connection.has_exchange(name).await? {
        let exchange = topology::exchange(config, connection, name).await?;
        if let Some(kind) = &exchange.kind
            && !binding::needs_no_key(kind)
        {
            findings.obstacles.push(format!(
                "the exchange `{name}` has the type {kind}, so no key gets all its messages: {ADVICE}"
            ));
        } else if let Some(diversion) = binding::diversion(name, &exchange, ALL_KEYS) {
            let or_management = if exchange.bindings.is_none() {
                format!(", or {}", binding::SHOW_BINDINGS)
            } else {
                String::new()
            };
            findings.hazards.push(format!("{diversion}: {ADVICE}{or_management}"));
        }
    } else if connection.queue_counts(name).await?.is_some_and(|counts| counts.consumers > 0) {
        findings.obstacles.push(format!(
            "the queue `{name}` has consumers, so its depth does not show what arrives: give --dead-letters its exchange"
        ));
    }
    Ok(())
}

/// How much a queue without consumers grows.
pub(super) struct Growth {
    depth: Depth,
    first: u64,
    last: u64,
}

impl Growth {
    /// `None` if the name is that of an exchange.
    pub(super) async fn open(config: &RabbitmqConfig, name: &str) -> Result<Option<Self>, QueueError> {
        let mut connection = Connection::open(config).await?;
        let is_exchange = connection.has_exchange(name).await?;
        connection.close().await;
        if is_exchange {
            return Ok(None);
        }
        let mut depth = Depth::open(config, name, &Destination::default()).await?;
        let first = depth.look().await?.lag.unwrap_or(0);
        Ok(Some(Self { depth, first, last: first }))
    }
}

impl Results for Growth {
    fn receive<'a>(&'a mut self, _: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(std::future::pending())
    }

    fn finish<'a>(&'a mut self, _: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            // The connection was idle, and the server may have closed it.
            let state = match self.depth.look().await {
                Ok(state) => Ok(state),
                Err(_) => self.depth.look().await,
            };
            let cause = match state {
                Ok(state) => {
                    self.last = state.lag.unwrap_or(0);
                    let has_lost_some = self.last < self.first || state.members != Some(0);
                    has_lost_some.then(|| "messages also left that queue".to_owned())?
                }
                Err(error) => error.to_string(),
            };
            Some(Gap { cause, explains_missing: true })
        })
    }

    fn unread(&self) -> u64 {
        self.last.saturating_sub(self.first)
    }
}
