//! NATS JetStream.
//!
//! Publishing is pipelined: messages go out back to back on a connection, the server's acknowledgements return to one
//! inbox, and a slot table matches them to their messages ([`NatsPublisher`]). Each group consumes through a durable
//! pull consumer and acknowledges after processing ([`NatsSubscriber`]).
//!
//! The server does not redeliver a message while a subscriber is processing or buffering it. A subscriber fetches all
//! that it has room for and acknowledges at once: small fetches fall behind, and delayed acknowledgements gain nothing.
//!
//! Promises: delivery is at least once while the server keeps its files. A message with an id is stored once, even if
//! it is resent after a broken connection, because the server drops duplicates within its duplicate window. With
//! work-queue retention, a restarted server forgets the ids of acknowledged messages, so a message resent across a
//! restart may arrive twice. A message without an id is never resent once it may have been stored; its outcome is then
//! unknown. Order per producer holds, even across a reconnect, unless the stream has replicas or refuses single
//! messages.
//!
//! Bounds: `max_in_flight` messages per connection, `prefetch` per subscriber, and a timeout for every wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_nats::jetstream::consumer::AckPolicy;
use async_nats::jetstream::{self, Context};
use async_nats::{Client, Event, Subject};
use parking_lot::Mutex;
use queuebench_nats_admin as admin;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

mod amend;
mod chunks;
mod client;
mod config;
mod connect;
mod delivery;
mod elections;
mod examine;
mod headers;
mod identity;
mod inbox;
mod leaving;
mod login;
mod progress;
mod publish_connection;
mod publisher;
mod response;
mod schedule;
mod service;
mod settings;
mod slots;
mod stock;
mod stream;
mod subscriber;

pub use super::secret::Secret;
pub use config::{NatsAuth, NatsConfig, NatsRetention, NatsStorage, NatsTls};
pub use delivery::NatsDelivery;
pub use login::{take_login, with_login};
pub use publisher::NatsPublisher;
pub use stock::StockNats;
pub use subscriber::NatsSubscriber;

use super::{
    Acknowledge, ClientKind, Completions, DeliveryPromise, Depth, DepthError, Promise, Queue, QueueError,
    Statistics, SubscribeOptions, compiled_here,
};
use crate::connections::{Connections, boxed_task, every};
use crate::error::{close_result, with_causes};
use crate::{Bound, Holder};
use connect::{OnEvent, failed};
use delivery::{DeliveryContext, History};
use inbox::Inbox;
use progress::InProgress;
use publish_connection::PublishConnection;
use subscriber::PullLimits;

const BACKEND: &str = "nats";

/// One JetStream stream and our connections to its server.
#[derive(Debug)]
pub struct Nats {
    inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    /// First, so that its tokens are cancelled before the clients are dropped.
    connections: Connections,
    config: Arc<NatsConfig>,
    /// For JetStream API requests, not for messages.
    js: Context,
    stream_created: bool,
    /// The end of the stream when it was opened.
    last_old_sequence: u64,
    /// `None` unless the stream's identity is pinned.
    identity: Mutex<Option<identity::Identity>>,
    /// The stream's own limit in bytes, as of the last check of its identity. Only an operator sets one.
    max_message_size: AtomicUsize,
    delay: Mutex<Option<Duration>>,
    publishing: tokio::sync::Mutex<Vec<Arc<PublishConnection>>>,
    next_connection: AtomicUsize,
    consuming: tokio::sync::Mutex<Vec<ConsumeConnection>>,
    groups: Mutex<BTreeMap<String, Group>>,
    /// Present if the messages go to somebody's service.
    published: Option<crate::service::Published>,
}

/// A group that was subscribed to.
#[derive(Debug, Default)]
struct Group {
    /// Whether we created the group's consumer.
    created: bool,
    history: Arc<History>,
}

/// The connection of one subscriber. When that is gone, a later one on the same runtime takes it over.
#[derive(Debug)]
struct ConsumeConnection {
    client: Client,
    connects: watch::Receiver<u64>,
    runtime: tokio::runtime::Id,
    /// Cancelled when its subscriber and all its deliveries are gone.
    is_free: CancellationToken,
}

impl Nats {
    /// Connects, then creates the stream or verifies the settings of the existing one.
    ///
    /// # Errors
    /// [`QueueError::Setting`] for an invalid setting, [`QueueError::Unreachable`] when no server answers in time,
    /// [`QueueError::Clash`] when the stream exists with other settings, else [`QueueError::Failed`].
    pub fn open(mut config: NatsConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        compiled_here(async move {
            config.validate()?;
            config.client.expect_tuned(BACKEND)?;
            let client = connect::connect(
                &config,
                "queuebench-control",
                ClientKind::Tuned,
                64,
                Arc::new(|_: &Event| ()),
            )
            .await?;
            config.durability = settings::durability(&config, &mut crate::guest::Findings::default()).await?;
            let js = jetstream::new(client);
            let stream_created = stream::ensure_stream(&js, &mut config).await?;
            let last_old_sequence =
                if stream_created { 0 } else { stream::last_sequence(&js, &config.stream).await? };
            Ok(Self {
                inner: Arc::new(Inner { stream_created, last_old_sequence, ..Inner::new(config, js) }),
            })
        })
    }

    /// See [`AnyQueue::pin_identity`](crate::AnyQueue::pin_identity).
    pub fn pin_identity(&self) -> impl Future<Output = Result<(), QueueError>> + Send {
        compiled_here(self.inner.pin_identity())
    }

    /// See [`built_in::delay_messages`](crate::built_in::delay_messages).
    pub(crate) fn delay_messages(&self, delay: Duration) -> Result<(), QueueError> {
        if !self.inner.config.schedules {
            return Err(config::setting("schedules", "must be true for delayed messages"));
        }
        *self.inner.delay.lock() = Some(delay);
        Ok(())
    }
}

impl Inner {
    fn new(config: NatsConfig, js: Context) -> Self {
        Self {
            connections: Connections::new(BACKEND),
            config: Arc::new(config),
            js,
            stream_created: false,
            last_old_sequence: 0,
            identity: Mutex::default(),
            max_message_size: AtomicUsize::new(usize::MAX),
            delay: Mutex::default(),
            publishing: tokio::sync::Mutex::default(),
            next_connection: AtomicUsize::new(0),
            consuming: tokio::sync::Mutex::default(),
            groups: Mutex::default(),
            published: None,
        }
    }

    /// Cancels `connecting` when the queue is closed. `close` waits for the lock on the connection list, which the
    /// connecting task holds, and it would miss a connection added later.
    async fn unless_closed<T>(
        &self,
        connecting: impl Future<Output = Result<T, QueueError>>,
    ) -> Result<T, QueueError> {
        let connected = self.connections.closed.run_until_cancelled(connecting).await;
        connected.unwrap_or(Err(QueueError::Closed(BACKEND)))
    }

    /// The next publishing connection, round robin. Opens new ones up to `connections`.
    async fn connection(&self) -> Result<Arc<PublishConnection>, QueueError> {
        let mut open = self.publishing.lock().await;
        self.connections.check_open()?;
        open.retain(|connection| connection.is_alive());
        if open.len() < self.config.connections {
            let name = format!("queuebench-publish-{}", open.len());
            let connection = PublishConnection::open(
                Arc::clone(&self.config),
                name,
                *self.delay.lock(),
                Arc::clone(&self.connections.counters),
                self.connections.stop.child_token(),
            );
            let connection = self.unless_closed(connection).await?;
            open.push(Arc::clone(&connection));
            return Ok(connection);
        }
        let local: Vec<_> = open.iter().filter(|connection| connection.is_local()).collect();
        let turn = self.next_connection.fetch_add(1, Relaxed);
        Ok(Arc::clone(if local.is_empty() { &open[turn % open.len()] } else { local[turn % local.len()] }))
    }

    /// A connection for a subscriber, which has it until `gone` is cancelled.
    async fn consuming(
        &self,
        gone: &CancellationToken,
    ) -> Result<(Client, watch::Receiver<u64>), QueueError> {
        let runtime = tokio::runtime::Handle::current().id();
        let mut consuming = self.consuming.lock().await;
        self.connections.check_open()?;
        // The connection's task owns the sender of `connects`, so a closed channel means a dead connection.
        consuming.retain(|c| c.connects.has_changed().is_ok());
        if let Some(existing) =
            consuming.iter_mut().find(|c| c.runtime == runtime && c.is_free.is_cancelled())
        {
            existing.is_free = gone.clone();
            return Ok((existing.client.clone(), existing.connects.clone()));
        }
        let (count, mut connects) = watch::channel(0);
        let counters = Arc::clone(&self.connections.counters);
        let on_event: OnEvent = Arc::new(move |event: &Event| {
            if matches!(event, Event::Connected) {
                count.send_modify(|n| *n += 1);
                if *count.borrow() > 1 {
                    counters.reconnects.fetch_add(1, Relaxed);
                }
            }
        });
        let connecting = async {
            let client =
                connect::connect(&self.config, "queuebench-consume", ClientKind::Tuned, 65_536, on_event)
                    .await?;
            // The first connect also raises an event. Wait for it, so that it is not mistaken for a reconnect later.
            let connected =
                tokio::time::timeout(self.config.request_timeout(), connects.wait_for(|n| *n > 0)).await;
            if !connected.is_ok_and(|connected| connected.is_ok()) {
                return Err(failed("the consumer connection broke immediately"));
            }
            Ok(client)
        };
        let client = self.unless_closed(connecting).await?;
        consuming.push(ConsumeConnection {
            client: client.clone(),
            connects: connects.clone(),
            runtime,
            is_free: gone.clone(),
        });
        Ok((client, connects))
    }
}

impl Queue for Nats {
    type Publisher = NatsPublisher;
    type Subscriber = NatsSubscriber;

    fn backend(&self) -> &'static str {
        BACKEND
    }

    fn carries_headers(&self) -> bool {
        true
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            // A leader can lose messages while our connection to another server stays up. The next leader then stores
            // later ones before we send those again.
            ordered_per_key: self.inner.config.replicas == 1 && self.inner.delay.lock().is_none(),
            ordered_among_consumers: true,
            durability: self.inner.config.durability,
        }
    }

    fn publisher(
        &self,
        completions: Arc<dyn Completions>,
    ) -> impl Future<Output = Result<NatsPublisher, QueueError>> + Send {
        compiled_here(async move {
            self.inner.connections.check_open()?;
            let connection = self.inner.connection().await?;
            Ok(NatsPublisher::new(Arc::clone(&self.inner), connection, completions))
        })
    }

    fn subscriber(
        &self,
        options: SubscribeOptions,
    ) -> impl Future<Output = Result<NatsSubscriber, QueueError>> + Send {
        compiled_here(async move {
            let inner = &self.inner;
            inner.connections.check_open()?;
            let group = inner.config.consumer.clone().unwrap_or(options.group);
            if !config::is_name(&group) {
                return Err(config::setting(
                    "group",
                    &format!("`{group}` must be a name without white space and without . * > / \\"),
                ));
            }
            if options.prefetch == 0 {
                return Err(config::setting("prefetch", "must be at least 1"));
            }
            let (created, consumer) = stream::ensure_consumer(inner, &group, options.acknowledge).await?;
            inner.pin_consumer(&group).await?;
            let ack_policy = stream::ack_policy(&inner.config, options.acknowledge);
            let history = {
                let mut groups = inner.groups.lock();
                let known = groups.entry(group.clone()).or_default();
                known.created |= created;
                Arc::clone(&known.history)
            };

            let gone = CancellationToken::new();
            let in_use = gone.clone().drop_guard();
            let (client, mut connects) = inner.consuming(&gone).await?;
            connects.mark_unchanged();
            let inbox_subject = Subject::from(client.new_inbox());
            let inbox = client
                .subscribe(inbox_subject.clone())
                .await
                .map_err(|error| failed(format!("listening for messages: {}", with_causes(&error))))?;
            let limits = PullLimits::from_consumer(&consumer, client.max_payload());
            let elected = elections::follow(&client, &inner.config, &group, &gone);
            // The server delivers at most `max_ack_pending` unacknowledged messages.
            let most = match usize::try_from(consumer.max_ack_pending) {
                Ok(pending) if pending > 0 => options.prefetch.min(pending),
                _ => options.prefetch,
            };
            let context = Arc::new(DeliveryContext {
                client,
                counters: Arc::clone(&inner.connections.counters),
                held: AtomicUsize::new(0),
                answered: Notify::new(),
                confirm: inner.config.confirm_acks,
                server_wants_acks: ack_policy == AckPolicy::Explicit,
                history,
                highest: AtomicU64::new(0),
                in_progress: InProgress::new(most),
                _in_use: in_use,
            });
            let inbox = Arc::new(Mutex::new(Inbox::new(inbox)));
            if context.server_wants_acks {
                let ack_wait = consumer.ack_wait;
                let context = Arc::downgrade(&context);
                let inbox = Arc::downgrade(&inbox);
                tokio::spawn(boxed_task(progress::report(context, inbox, ack_wait, gone)));
            }
            Ok(NatsSubscriber {
                next_subject: Subject::from(format!(
                    "$JS.API.CONSUMER.MSG.NEXT.{}.{group}",
                    inner.config.stream
                )),
                config: Arc::clone(&inner.config),
                js: inner.js.clone(),
                group,
                context,
                inbox,
                inbox_subject,
                requested: 0,
                requested_bytes: 0,
                requested_at: Instant::now(),
                elected,
                prefetch: options.prefetch,
                limits,
                refusals: 0,
                refusal: String::new(),
                on_receipt: options.acknowledge == Acknowledge::OnReceive,
                received: None,
                consumer_may_be_gone: false,
                last_heard: Instant::now(),
                flowing: false,
                check: every(subscriber::CHECK),
                connects,
                closed: inner.connections.closed.clone(),
                tasks: inner.connections.tasks.clone(),
                runtime: tokio::runtime::Handle::current(),
            })
        })
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        Ok(self.depth_or_gone().await?)
    }

    fn depth_or_gone(&self) -> impl Future<Output = Result<Depth, DepthError>> + Send {
        let counting = compiled_here(async move {
            let inner = &self.inner;
            let groups: Vec<String> = inner.groups.lock().keys().cloned().collect();
            // First, so that a message that falls due meanwhile is counted twice rather than never.
            let delayed =
                if inner.config.schedules { schedule::waiting(&inner.js, &inner.config).await? } else { 0 };
            let mut deepest: Option<Depth> = None;
            for group in groups {
                let info = admin::consumer::info(&inner.js, &inner.config.stream, &group).await;
                if let Some(info) = info.map_err(failed)? {
                    let depth = Depth {
                        ready: Some(info.num_pending + delayed),
                        unacknowledged: u64::try_from(info.num_ack_pending).ok(),
                    };
                    if deepest.is_none_or(|deepest| depth.total() > deepest.total()) {
                        deepest = Some(depth);
                    }
                }
            }
            match deepest {
                Some(depth) => Ok(depth),
                None => {
                    let messages = admin::stream::messages(&inner.js, &inner.config.stream).await;
                    Ok(Depth { ready: Some(messages.map_err(failed)?), unacknowledged: Some(0) })
                }
            }
        });
        compiled_here(async move {
            let stream = &self.inner.config.stream;
            let mut depth = counting.await;
            // After the count, so that it is never the count of a new stream.
            if let Ok(counted) = depth {
                depth = self.inner.check_identity().await.map(|()| counted);
            }
            if depth.is_err() && admin::stream::is_absent(&self.inner.js, stream).await == Ok(true) {
                return Err(DepthError::gone(BACKEND, &"stream not found"));
            }
            depth
        })
    }

    fn client_errors(&self) -> crate::ClientErrors {
        self.inner.connections.counters.errors.read()
    }

    fn bounds(&self) -> Vec<Bound> {
        let config = &self.inner.config;
        vec![
            Bound::messages(Holder::Publisher, config.max_in_flight, "max_in_flight"),
            Bound::messages(Holder::AllPublishers, config.connections * config.max_in_flight, "connections"),
            Bound::Prefetch,
            Bound::bytes(Holder::Consumer, subscriber::REQUEST_BYTES, "consumers"),
            Bound::messages(Holder::Group, config.max_ack_pending as usize, "max_ack_pending"),
        ]
    }

    fn statistics(&self) -> Statistics {
        self.inner.connections.counters.read(self.inner.config.max_messages)
    }

    fn effective_settings(
        &self,
    ) -> impl Future<Output = Result<BTreeMap<String, String>, QueueError>> + Send {
        compiled_here(async move { settings::effective(&self.inner.js, &self.inner.config).await })
    }

    fn close(&self, deadline: Duration) -> impl Future<Output = Result<(), QueueError>> + Send {
        compiled_here(async move {
            let inner = &self.inner;
            let until = Instant::now() + deadline;
            inner.connections.closed.cancel();
            let publishing: Vec<_> = inner.publishing.lock().await.clone();
            for connection in &publishing {
                connection.stop_accepting();
            }
            let outstanding = inner.connections.drain(until).await;
            for connection in &publishing {
                connection.stop(Duration::from_secs(1)).await;
            }
            let left = inner.connections.join_tasks(until).await;
            for consuming in inner.consuming.lock().await.drain(..) {
                drop(tokio::time::timeout(left, consuming.client.flush()).await);
            }
            close_result(BACKEND, outstanding)
        })
    }

    fn remove(&self) -> impl Future<Output = Result<(), QueueError>> + Send {
        compiled_here(async move {
            let inner = &self.inner;
            let stream = &inner.config.stream;
            if inner.stream_created {
                return admin::stream::delete(&inner.js, stream).await.map_err(failed);
            }
            let ours: Vec<String> = inner
                .groups
                .lock()
                .iter()
                .filter(|(_, group)| group.created)
                .map(|(name, _)| name.clone())
                .collect();
            for group in ours {
                admin::consumer::delete(&inner.js, stream, &group).await.map_err(failed)?;
            }
            Ok(())
        })
    }
}
