//! The sending side: pipelined JetStream publishes over a shared connection.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::publish_connection::PublishConnection;
use super::{Inner, headers};
use crate::message::Message;
use crate::places::SinkOfPlaces;
use crate::service::{Place, Published};
use crate::{Completions, Outcome, Oversize, PublishError, Publisher, Submitted, Token};

/// Publishes to a JetStream stream. Clones share the connection, the in-flight limit and the sink.
///
/// Publishing needs no runtime of the caller: the connection lives on the runtime on which
/// [`Queue::publisher`](crate::Queue::publisher) was called, and outcomes are reported from there.
/// The publish waits when `max_in_flight` messages of its connection are without an outcome.
#[derive(Clone, Debug)]
pub struct NatsPublisher {
    connection: Arc<PublishConnection>,
    owner: Arc<Owner>,
    /// Keeps the connection up while there is a publisher, even if the queue itself is gone.
    queue: Arc<Inner>,
}

impl NatsPublisher {
    pub(super) fn new(
        queue: Arc<Inner>,
        connection: Arc<PublishConnection>,
        completions: Arc<dyn Completions>,
    ) -> Self {
        let owner = Owner { published: queue.published.clone(), ..Owner::new(completions) };
        Self { connection, owner: Arc::new(owner), queue }
    }
}

impl Publisher for NatsPublisher {
    fn publish(
        &self,
        message: Message,
        token: Token,
    ) -> impl Future<Output = Result<Submitted, PublishError>> + Send {
        self.connection.publish(message, token, &self.owner)
    }

    fn check_size(&self, message: &Message) -> Result<(), Oversize> {
        // `publish` reports a header that NATS cannot carry.
        let header_bytes = headers::check(message).unwrap_or(0);
        if header_bytes > headers::MAX_BLOCK_BYTES {
            return Err(Oversize::Headers { size: header_bytes, limit: headers::MAX_BLOCK_BYTES });
        }
        let limit = self.connection.max_payload().min(self.queue.max_message_size.load(Ordering::Relaxed));
        Oversize::check(header_bytes + message.payload.len(), limit)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut accepted = 0;
        while let Some((message, token)) = batch.front() {
            match self.connection.publish(message.clone(), *token, &self.owner).await {
                Ok(_) => batch.pop_front(),
                Err(error) if accepted == 0 => return Err(error),
                Err(_) => break,
            };
            accepted += 1;
        }
        Ok(accepted)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let sleep = self.connection.sleep(deadline);
        tokio::pin!(sleep);
        loop {
            let idle = self.owner.idle.notified();
            let outstanding = self.owner.outstanding();
            if outstanding == 0 {
                return 0;
            }
            tokio::select! {
                () = idle => {}
                () = &mut sleep => return usize::try_from(outstanding).unwrap_or(usize::MAX),
            }
        }
    }
}

/// A publisher's completions sink and the number of its messages in flight.
pub(super) struct Owner {
    completions: Arc<dyn Completions>,
    places: Option<SinkOfPlaces>,
    /// Present if the messages go to somebody's service.
    pub(super) published: Option<Published>,
    outstanding: AtomicU64,
    idle: Notify,
}

impl Owner {
    pub(super) fn new(completions: Arc<dyn Completions>) -> Self {
        Self {
            places: SinkOfPlaces::recognise(&*completions).cloned(),
            completions,
            published: None,
            outstanding: AtomicU64::new(0),
            idle: Notify::new(),
        }
    }

    pub(super) fn outstanding(&self) -> u64 {
        self.outstanding.load(Ordering::Acquire)
    }

    pub(super) fn accept(&self) {
        self.outstanding.fetch_add(1, Ordering::AcqRel);
    }

    /// Undoes `accept` for `count` messages: they have their outcome, or the caller cancelled before the session took
    /// them.
    pub(super) fn withdraw(&self, count: u64) {
        if self.outstanding.fetch_sub(count, Ordering::AcqRel) == count {
            self.idle.notify_waiters();
        }
    }

    /// `response` says that the message is stored.
    #[inline]
    pub(super) fn note_place(&self, token: Token, response: &[u8]) {
        if let Some(published) = &self.published {
            published.note_stored(|| super::response::stream_and_sequence(response));
        }
        if let Some(places) = &self.places
            && let Some(sequence) = super::response::sequence(response)
        {
            places.stored_at(token, Place { partition: 0, offset: sequence.into() });
        }
    }

    pub(super) fn complete(&self, token: Token, outcome: Outcome) {
        self.completions.complete(token, outcome);
        self.withdraw(1);
    }

    pub(super) fn acknowledge_all(&self, tokens: impl ExactSizeIterator<Item = Token>) {
        let count = tokens.len() as u64;
        self.completions.complete_all(&mut tokens.map(|token| (token, Outcome::Acknowledged)));
        self.withdraw(count);
    }
}

impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Owner").field("outstanding", &self.outstanding).finish_non_exhaustive()
    }
}
