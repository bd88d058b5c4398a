//! Sends the user's message in place of each envelope, and tells [`UnderWay`] what became of it.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::places::{Places, SinkOfPlaces};
use queuebench_queue::service::{Place, Published};
use queuebench_queue::{
    Completions, Outcome, PublishError, Publisher, Queue, QueueError, SingleQueue, Submitted, Token,
};

use super::lines::Lines;
use super::{Entrance, Sent, Service, UnderWay, http};
use crate::clock;
use crate::description::service::NAME;
use crate::envelope::{Envelope, Received};
use crate::profile::{MessageSet, Values};

#[derive(Clone)]
pub(crate) struct ServicePublisher {
    client: Client,
    outcomes: Arc<Outcomes>,
    messages: Arc<MessageSet>,
    lines: Arc<Lines>,
    id_header: Option<&'static str>,
    trial_id: u64,
}

#[derive(Clone)]
enum Client {
    Broker(<SingleQueue as Queue>::Publisher),
    Http(Arc<http::Client>),
}

/// Lies between the broker's client and the trial's own sink.
struct Outcomes {
    of_trial: Arc<dyn Completions>,
    under_way: Arc<UnderWay>,
    published: Published,
    in_flight: Mutex<HashMap<u64, (Sent, Option<Place>)>>,
}

impl Outcomes {
    fn settle(&self, token: Token, outcome: Outcome) {
        if let Some((sent, place)) = self.in_flight.lock().remove(&token.0) {
            self.under_way.settle(sent, outcome, place);
            self.under_way.note_response(clock::now());
        }
    }
}

impl Completions for Outcomes {
    fn complete(&self, token: Token, outcome: Outcome) {
        self.settle(token, outcome);
        self.of_trial.complete(token, outcome);
    }
}

impl Places for Outcomes {
    fn stored_at(&self, token: Token, place: Place) {
        self.published.note_place(place);
        if let Some((_, known)) = self.in_flight.lock().get_mut(&token.0) {
            *known = Some(place);
        }
    }
}

impl ServicePublisher {
    pub(super) async fn open(service: &Service, of_trial: Arc<dyn Completions>) -> Result<Self, QueueError> {
        let outcomes = Arc::new(Outcomes {
            of_trial,
            under_way: Arc::clone(&service.under_way),
            published: service.published.clone(),
            in_flight: Mutex::default(),
        });
        let client = match &service.entrance {
            Entrance::Broker(queue) => {
                Client::Broker(queue.publisher(Arc::new(SinkOfPlaces(Arc::clone(&outcomes) as _))).await?)
            }
            Entrance::Http(endpoint) => {
                Client::Http(Arc::new(http::Client::open(endpoint, Arc::clone(&outcomes.of_trial)).await?))
            }
        };
        Ok(Self {
            client,
            outcomes,
            messages: Arc::clone(&service.messages),
            lines: Arc::clone(&service.lines),
            id_header: service.config.terms().id_header,
            trial_id: service.trial_id,
        })
    }

    /// The user's message for a planned one. That gives its key to a message that has none.
    fn exchange(&self, planned: Message, values: &mut Values) -> Message {
        let mut message = self.messages.message(self.lines.take(), values);
        if message.key.is_empty() {
            message.key = planned.key;
        }
        let is_id = |name: &[u8]| self.id_header.is_some_and(|id| name.eq_ignore_ascii_case(id.as_bytes()));
        if let Some(at) = message.headers.iter().position(|(name, _)| is_id(name)) {
            message.id = MessageId::from_utf8(message.headers.remove(at).1).unwrap_or_default();
        }
        message
    }
}

impl Publisher for ServicePublisher {
    async fn publish(&self, planned: Message, token: Token) -> Result<Submitted, PublishError> {
        let Received::Intact(Envelope { producer, sequence, phase, due, .. }) =
            Envelope::open(&planned.payload, self.trial_id)
        else {
            return Err(PublishError::Invalid { backend: NAME, reason: "it has no envelope".to_owned() });
        };
        let sent = Sent { producer, sequence, phase, due };
        let mut values = Values::new(self.outcomes.under_way.ids.id(sent));
        let message = self.exchange(planned, &mut values);
        let client = match &self.client {
            Client::Broker(client) => client,
            Client::Http(client) => {
                return client.send(message, &mut values, sent, token).await.map(|()| Submitted::Pending);
            }
        };
        // Its result may come before its acknowledgement.
        self.outcomes.under_way.send(sent);
        self.outcomes.in_flight.lock().insert(token.0, (sent, None));
        let submitted = client.publish(message, token).await;
        match submitted {
            Ok(Submitted::Pending) => {}
            Ok(Submitted::Acknowledged) => self.outcomes.settle(token, Outcome::Acknowledged),
            Err(_) => self.outcomes.settle(token, Outcome::Rejected(queuebench_queue::RejectReason::NotSent)),
        }
        submitted
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let Some((message, token)) = batch.front().cloned() else { return Ok(0) };
        if self.publish(message, token).await? == Submitted::Acknowledged {
            self.outcomes.of_trial.complete(token, Outcome::Acknowledged);
        }
        batch.pop_front();
        Ok(1)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        match &self.client {
            Client::Broker(client) => client.flush(deadline).await,
            Client::Http(client) => client.flush(deadline).await,
        }
    }
}
