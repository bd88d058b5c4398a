//! Collects the acknowledgements that arrived together, so that they share the locks and the publisher's clock reading.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::PublishConnection;
use crate::Token;
use crate::nats::publisher::Owner;

/// Stored messages of one publisher that have no outcome yet. Nothing may be awaited between [`add`](Self::add) and
/// [`report`](Self::report), or a cancellation would lose their outcomes.
#[derive(Default)]
pub(super) struct Stored {
    owner: Option<Arc<Owner>>,
    messages: Vec<(u32, Token)>,
}

impl Stored {
    /// Takes the message out of `slot`, if there is one.
    pub(super) fn add(&mut self, connection: &PublishConnection, slot: usize, response: &[u8]) {
        let Some(entry) = connection.slots.take(slot) else { return };
        entry.owner.note_place(entry.token, response);
        if !self.owner.as_ref().is_some_and(|owner| Arc::ptr_eq(owner, &entry.owner)) {
            self.report(connection);
            self.owner = Some(entry.owner);
        }
        self.messages.push((u32::try_from(slot).expect("slots are numbered within u32"), entry.token));
    }

    /// Reports the outcomes and frees the slots.
    pub(super) fn report(&mut self, connection: &PublishConnection) {
        let Some(owner) = self.owner.take() else { return };
        connection.counters.acknowledged.fetch_add(self.messages.len() as u64, Relaxed);
        owner.acknowledge_all(self.messages.iter().map(|(_, token)| *token));
        connection.slots.pool.release_all(self.messages.drain(..).map(|(slot, _)| slot));
    }
}
