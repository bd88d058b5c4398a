//! How a publisher of Kafka, NATS or Redis tells where the server has stored each message.
//!
//! Reading a place from a response takes time, and only the load of a user's service needs it. So a publisher does it only
//! if its sink is a [`SinkOfPlaces`].

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use crate::service::Place;
use crate::{Completions, Outcome, Token};

/// Receives the places of messages beside their outcomes.
pub trait Places: Completions {
    /// Where the server has stored a message. It comes before the message's outcome.
    fn stored_at(&self, token: Token, place: Place);
}

/// The sink to give to [`Queue::publisher`](crate::Queue::publisher), so that the publisher reports places too.
#[derive(Clone)]
pub struct SinkOfPlaces(pub Arc<dyn Places>);

impl SinkOfPlaces {
    /// Returns `sink` if it wants places.
    pub fn recognise(sink: &dyn Completions) -> Option<&Self> {
        (sink as &dyn Any).downcast_ref()
    }

    /// See [`Places::stored_at`].
    pub fn stored_at(&self, token: Token, place: Place) {
        self.0.stored_at(token, place);
    }
}

impl Completions for SinkOfPlaces {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.0.complete(token, outcome);
    }
}

impl fmt::Debug for SinkOfPlaces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SinkOfPlaces").finish_non_exhaustive()
    }
}
