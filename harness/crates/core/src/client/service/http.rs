//! Sends a service's messages as HTTP requests, and takes each response for the message's outcome.
//!
//! Each request is a task of its own, so a slow response holds no later request back. No request is repeated that the
//! server may have processed, and no redirect is followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body_util::Full;
use hyper::Request;
use parking_lot::Mutex;
use queuebench_messages::request::RequestTemplate;
use queuebench_queue::message::Message;
use queuebench_queue::{Completions, Outcome, PublishError, QueueError, Token};
use tokio::sync::Semaphore;

use self::connect::Connector;
use self::pool::Pool;
use self::reply::Reply;
use self::tally::Ending;
use super::{Sent, UnderWay};
use crate::client::program::{Failure, Role};
use crate::clock::{self, Nanos};
use crate::description::service::{IdPlace, NAME, ServiceConfig};
use crate::profile::Values;

mod connect;
mod idle;
mod pool;
mod reply;
mod tally;

pub(crate) use tally::Tally;

/// How often `flush` looks whether all responses have come.
const FLUSH_PAUSE: Duration = Duration::from_millis(2);

/// No request of a trial has succeeded, and the responses point to a mistake in the user's flags.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct WrongRequests(pub String);

/// What the producers of one shard share.
pub(crate) struct Endpoint {
    template: RequestTemplate,
    connector: Arc<Connector>,
    id_from: Option<IdPlace>,
    timeout: Duration,
    /// The most connections of each producer.
    connections: usize,
    under_way: Arc<UnderWay>,
    failure: Failure,
    pub(crate) tally: Mutex<Tally>,
    /// Present if nothing but its response shows that the service is done with a message. The trial's consumer empties it.
    pub(crate) accepted: Option<Mutex<Vec<(Sent, Nanos)>>>,
}

impl Endpoint {
    /// `producers` counts those of all shards.
    pub(super) fn new(
        config: &ServiceConfig,
        producers: usize,
        under_way: &Arc<UnderWay>,
        failure: &Failure,
    ) -> anyhow::Result<Self> {
        let requests = config.requests().map_err(|(key, reason)| anyhow::anyhow!("`{key}` {reason}"))?;
        let template = requests.ok_or_else(|| anyhow::anyhow!("a service needs a broker or a `url`"))?;
        Ok(Self {
            connector: Arc::new(Connector::new(&template.origin, config)?),
            tally: Mutex::new(Tally::new(config.id_from.clone())),
            template,
            id_from: config.id_from.clone(),
            timeout: config.timeout.0,
            connections: (config.connections() / producers.max(1)).max(1),
            under_way: Arc::clone(under_way),
            failure: failure.clone(),
            accepted: config.sees_only_responses().then(Mutex::default),
        })
    }

    /// Notes what became of a request, and returns its outcome.
    fn settle(&self, sent: Sent, reply: &Reply) -> Outcome {
        let now = clock::now();
        let outcome = reply.outcome();
        let is_accepted = outcome == Outcome::Acknowledged;
        let lacks_id = is_accepted && self.id_from.is_some() && reply.id().is_none();
        if is_accepted
            && let Some(given) = &self.under_way.given_ids
            && let Some(id) = reply.id()
            && !given.add(id, self.under_way.ids.number(sent))
        {
            self.fail(
                "two responses have the same id, so their results cannot be told apart; check `id_from`. Of a link, the id is \
                 its last segment, the one before a last word like `status`, or else the only value of its query",
            );
        }
        if is_accepted && let Some(accepted) = &self.accepted {
            accepted.lock().push((sent, now));
        }
        self.under_way.settle(sent, outcome, None);
        self.under_way.note_response(now);
        let ending = self.tally.lock().note(reply, lacks_id, now);
        match ending {
            Some(Ending::Shortage(reason)) => self.fail(&reason),
            Some(Ending::Mistake(complaint)) => self.fail_for_mistake(&complaint),
            None => {}
        }
        outcome
    }

    /// Ends the trial with the tally's `complaint`.
    pub(crate) fn fail_for_mistake(&self, complaint: &str) {
        self.failure
            .wrong_requests
            .get_or_init(|| WrongRequests(format!("{}: {complaint}", self.template.origin)));
        self.failure.stop.cancel();
    }

    /// Ends the trial without a result.
    fn fail(&self, reason: &str) {
        self.failure.report(Role::Producer, format!("{}: {reason}", self.template.origin));
    }
}

/// Connects once, and sends nothing.
///
/// # Errors
/// Says why the service's `url` cannot be reached.
pub async fn check_url(config: &ServiceConfig) -> Result<(), String> {
    let Ok(Some(template)) = config.requests() else { return Ok(()) };
    let connected = match Connector::new(&template.origin, config) {
        Ok(connector) => connector.connect().await.map(drop),
        Err(error) => Err(error),
    };
    connected.map_err(|error| format!("cannot connect to {}: {error}; check `url`", template.origin))
}

/// The requests of one producer.
pub(super) struct Client {
    endpoint: Arc<Endpoint>,
    pool: Pool,
    /// A permit for each request that the pool can carry at once.
    room: Arc<Semaphore>,
    of_trial: Arc<dyn Completions>,
}

impl Client {
    pub(super) async fn open(
        endpoint: &Arc<Endpoint>,
        of_trial: Arc<dyn Completions>,
    ) -> Result<Self, QueueError> {
        let pool =
            Pool::open(Arc::clone(&endpoint.connector), endpoint.connections).await.map_err(|error| {
                let reason = format!("cannot connect to {}: {error}", endpoint.template.origin);
                QueueError::Failed { backend: NAME, reason }
            })?;
        let capacity = pool.capacity();
        endpoint.tally.lock().note_pool(pool.protocol(), capacity);
        Ok(Self { endpoint: Arc::clone(endpoint), pool, room: Arc::new(Semaphore::new(capacity)), of_trial })
    }

    /// Starts the request for a message that was filled from `values`. It waits only if all connections are busy.
    pub(super) async fn send(
        self: &Arc<Self>,
        message: Message,
        values: &mut Values,
        sent: Sent,
        token: Token,
    ) -> Result<(), PublishError> {
        let endpoint = &self.endpoint;
        let request = endpoint.template.request(message, values).map_err(|reason| {
            endpoint.fail(&format!("`url` {reason}"));
            PublishError::Invalid { backend: NAME, reason }
        })?;
        let permit = match Arc::clone(&self.room).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                endpoint.tally.lock().note_wait_for_connection(sent.phase);
                Arc::clone(&self.room).acquire_owned().await.map_err(|_| PublishError::Closed)?
            }
        };
        // Its result may come before its response.
        endpoint.under_way.send(sent);
        let this = Arc::clone(self);
        let mut exchange = Box::pin(async move {
            let reply = this.exchange(request).await;
            this.of_trial.complete(token, this.endpoint.settle(sent, &reply));
            drop(permit);
        });
        // The first poll writes the request. Left to the task, a pacer that is behind would start requests far faster than
        // this thread writes them, and each would open a connection.
        if (&mut exchange).now_or_never().is_none() {
            tokio::spawn(exchange);
        }
        Ok(())
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Reply {
        let mut repeats = 0;
        let exchange = self.pool.exchange(request, self.endpoint.id_from.as_ref(), &mut repeats);
        let reply = tokio::time::timeout(self.endpoint.timeout, exchange).await.unwrap_or(Reply::TimedOut);
        if repeats > 0 {
            self.endpoint.tally.lock().note_repeats(repeats);
        }
        reply
    }

    /// Waits up to `deadline` for all responses, and returns how many have not come.
    pub(super) async fn flush(&self, deadline: Duration) -> usize {
        let open = || self.pool.capacity() - self.room.available_permits();
        let waiting = async {
            while open() > 0 {
                tokio::time::sleep(FLUSH_PAUSE).await;
            }
        };
        let _ = tokio::time::timeout(deadline, waiting).await;
        open()
    }
}
