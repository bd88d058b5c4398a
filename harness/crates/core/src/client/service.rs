//! Makes a user's service look like a queue to the rest of the harness. A message goes to the service's broker or to its
//! URL, and counts as received when the service is done with it.
//!
//! In other trials, each message carries an envelope: a header with its sequence number and due time. A service must get
//! the user's own message, without that header. So the publisher here keeps the envelope in memory, and sends the user's
//! message in its place. `trial::service` then watches the service's consumer group or reads its results, and looks up
//! the envelope of each message that is done.
//!
//! With several shards, each follows its own messages on its own clock. So each shard watches the group, and reads all
//! results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use queuebench_queue::message::Message;
use queuebench_queue::service;
use queuebench_queue::{
    Bound, ClientErrors, Completions, DeliveryPromise, Depth, Durability, Holder, Promise, Queue,
    QueueConfig, QueueError, SingleQueue, Statistics, SubscribeOptions,
};

use self::lines::Lines;
use super::program::{Failure, Role};
use crate::clock::{self, Nanos};
use crate::description::service::{NAME, ServiceConfig};
use crate::plan::Shard;
use crate::profile::{MessageSet, Profile, Values, uuid_of};

mod displacement;
mod fields;
mod given_ids;
mod http;
mod ids;
mod lines;
mod matching;
mod observers;
mod passing;
mod publisher;
mod secrets;
mod sender;
mod show;
mod under_way;

pub use displacement::displacements;
pub(crate) use fields::{describe_fields, places};
pub(crate) use given_ids::GivenIds;
pub(crate) use http::Endpoint;
pub use http::{WrongRequests, check_url};
pub(crate) use ids::Ids;
pub(crate) use matching::{Fit, Match, Matcher, Sought, locate};
pub use observers::check_names;
pub(crate) use observers::{Groups, Observers, unsearched};
#[cfg(test)]
pub(crate) use passing::Way;
pub(crate) use passing::{Passed, Poll};
use publisher::ServicePublisher;
pub(crate) use sender::{Sender, Senders};
pub use show::show;
pub(crate) use show::without_credentials_of;
pub(crate) use under_way::{Effect, UnderWay};

/// What the trial must know of a message when the service is done with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) producer: u16,
    pub(crate) sequence: u64,
    pub(crate) phase: u16,
    pub(crate) due: Nanos,
}

/// What the trial's consumer has to say while the load runs.
pub(crate) struct Notices {
    warnings: Mutex<Vec<String>>,
    failure: Failure,
}

impl Notices {
    /// Each kind of trouble is said once, so there are only a few.
    pub(crate) fn warn(&self, text: String) {
        self.warnings.lock().push(text);
    }

    pub(crate) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.warnings.lock())
    }

    /// Ends the trial without a result.
    pub(crate) fn fail(&self, reason: String) {
        self.failure.report(Role::Worker, reason);
    }
}

/// Where a service takes its messages.
pub(crate) enum Entrance {
    Broker(Box<SingleQueue>),
    Http(Arc<Endpoint>),
}

pub(crate) struct Service {
    pub(crate) notices: Notices,
    pub(crate) config: ServiceConfig,
    pub(crate) under_way: Arc<UnderWay>,
    /// The trial's one consumer takes them.
    pub(crate) observers: Mutex<Observers>,
    pub(crate) entrance: Entrance,
    /// The observers have it too.
    published: service::Published,
    messages: Arc<MessageSet>,
    lines: Arc<Lines>,
    trial_id: u64,
}

impl Service {
    /// Finds all that the settings name. It sends nothing yet.
    pub(crate) async fn open(
        config: &ServiceConfig,
        broker: Option<&QueueConfig>,
        profile: &Profile,
        seed: u64,
        trial_id: u64,
        shard: Shard,
        failure: Failure,
    ) -> anyhow::Result<Self> {
        let source = profile
            .workload
            .message
            .as_ref()
            .ok_or_else(|| anyhow::anyhow!("a service needs `workload.message`"))?;
        let messages = profile.read_messages(source)?;
        let to = config.destination(profile);
        let queue = match broker {
            Some(broker) if config.url.is_none() => Some(service::attach(broker, &to).await?),
            _ => None,
        };
        let mut observers = Observers::default();
        let mut warnings = Vec::new();
        if let Some(broker) = broker {
            // The run has asked before its first trial. But a curve or a soak test sends more, and a backlog may have grown since.
            if !config.allow_harm {
                let hazards = displacements(config, broker, profile).await?;
                anyhow::ensure!(hazards.is_empty(), "{}; --allow-harm runs it anyway", hazards.join("; "));
            }
            (observers, warnings) = Observers::open(config, broker, &to).await?;
        }
        let group = observers.groups.as_ref().map(|(groups, first)| (groups.sight(), first, observers.way()));
        let producers = profile.workload.all_producers();
        let ids = Ids::new(trial_id, producers, shard);
        let mut under_way = UnderWay::new(ids, group, observers.results.is_some(), clock::now());
        under_way.given_ids = config.id_from.as_ref().map(|_| Arc::default());
        let under_way = Arc::new(under_way);
        let entrance = match queue {
            Some(queue) => Entrance::Broker(Box::new(queue)),
            None => {
                let producers = usize::from(producers) * usize::from(shard.of);
                Entrance::Http(Arc::new(Endpoint::new(config, producers, &under_way, &failure)?))
            }
        };
        Ok(Self {
            notices: Notices { warnings: Mutex::new(warnings), failure },
            config: config.clone(),
            under_way,
            observers: Mutex::new(observers),
            entrance,
            published: to.published,
            messages: Arc::new(messages),
            lines: Arc::new(Lines::new(profile, seed, shard)?),
            trial_id,
        })
    }

    /// The client of its broker, if the messages go there.
    fn queue(&self) -> Option<&SingleQueue> {
        match &self.entrance {
            Entrance::Broker(queue) => Some(queue),
            Entrance::Http(_) => None,
        }
    }

    /// Its URL, if the messages go there.
    pub(crate) fn endpoint(&self) -> Option<&Endpoint> {
        match &self.entrance {
            Entrance::Broker(_) => None,
            Entrance::Http(endpoint) => Some(endpoint),
        }
    }

    pub(crate) fn example(&self) -> Message {
        self.messages.example()
    }

    pub(crate) fn senders(&self) -> Senders {
        let ids = self.under_way.ids;
        let senders = Senders::new(ids, &self.messages.message(0, &mut Values::new(ids.first)));
        if self.endpoint().is_some() { senders.behind_url(self.under_way.given_ids.clone()) } else { senders }
    }

    /// What the user can search the service's logs for: the message's `{{id}}`, or its `{{uuid}}` if the file's first
    /// message has only that.
    pub(crate) fn id_as_sent(&self, producer: u16, sequence: u64) -> String {
        let ids = self.under_way.ids;
        let id = ids.id_of(producer, sequence);
        let message = self.messages.message(0, &mut Values::new(id));
        let mut parts =
            message.headers.iter().map(|(_, value)| value).chain([&message.key, &message.payload]);
        let digits = id.to_string();
        let uuid = uuid_of(id).to_string();
        let has_only_uuid =
            !parts.clone().any(|part| contains(part, &digits)) && parts.any(|part| contains(part, &uuid));
        if has_only_uuid { uuid } else { digits }
    }
}

impl Queue for Service {
    type Publisher = ServicePublisher;
    type Subscriber = <SingleQueue as Queue>::Subscriber;

    fn backend(&self) -> &'static str {
        NAME
    }

    /// A result may come twice, and in any order. We do not examine the broker.
    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::Volatile,
        }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<ServicePublisher, QueueError> {
        ServicePublisher::open(self, completions).await
    }

    async fn subscriber(&self, _: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        Err(QueueError::Failed { backend: NAME, reason: "only the service reads its messages".to_owned() })
    }

    /// The messages that the service may still finish, or its group may still pass.
    async fn depth(&self) -> Result<Depth, QueueError> {
        let open = self.under_way.may_still_come(clock::now(), self.config.timeout.0);
        let accepted = self.endpoint().and_then(|endpoint| endpoint.accepted.as_ref());
        let unrecorded = accepted.map_or(0, |accepted| accepted.lock().len() as u64);
        Ok(Depth { ready: Some(open + unrecorded), unacknowledged: Some(0) })
    }

    fn bounds(&self) -> Vec<Bound> {
        let mut bounds = self.queue().map(Queue::bounds).unwrap_or_default();
        bounds.retain(|bound| {
            matches!(
                bound,
                Bound::Requests { .. }
                    | Bound::RoundTrip { holder: Holder::Publisher | Holder::AllPublishers, .. }
            )
        });
        bounds
    }

    fn statistics(&self) -> Statistics {
        self.queue().map(Queue::statistics).unwrap_or_default()
    }

    fn client_errors(&self) -> ClientErrors {
        match &self.entrance {
            Entrance::Broker(queue) => queue.client_errors(),
            Entrance::Http(endpoint) => endpoint.tally.lock().errors.clone(),
        }
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        Ok(BTreeMap::new())
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        match self.queue() {
            Some(queue) => queue.close(deadline).await,
            None => Ok(()),
        }
    }

    /// The trial has created nothing that outlasts its connections.
    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
