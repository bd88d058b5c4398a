//! A service behind RabbitMQ: its exchange or queue, the depth of its queue, and the exchange of its results.
//!
//! A temporary queue of ours gets a copy of each result. The server deletes it with our connection.

use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures_util::future::BoxFuture;
use tokio::sync::Mutex;

use super::connection::{Connection, ConnectionError};
use super::consumer::CONSUMER_TAG;
use super::content::Incoming;
use super::frame::{self, Frame};
use super::publisher::Target;
use super::variant::Variant;
use super::{BACKEND, Rabbitmq, RabbitmqConfig, properties};
use crate::guest::RUN_PREFIX;
use crate::message::Message;
use crate::service::{Broker, Destination, Group, GroupState, Opening, Results, Sight, Terms, matches};
use crate::{Options, QueueError};

const EXCLUSIVE: u8 = 4;
const NO_ACK: u8 = 2;
/// The binding key that takes all messages of a topic exchange. A fanout exchange needs none.
const ALL_KEYS: &str = "#";

impl Broker for Rabbitmq {
    const TERMS: Option<Terms> =
        Some(Terms { has_keys: true, routes_results: true, ..Terms::of("queue or exchange") });

    fn attach<'a>(
        config: &'a RabbitmqConfig,
        options: &'a Options,
        to: &'a Destination,
    ) -> Opening<'a, Self> {
        Box::pin(async move {
            let variant = Variant::read(config, options)?;
            variant.client.expect_tuned(BACKEND)?;
            let mut connection = Connection::open(config).await?;
            let name = to.name.clone();
            // A queue and an exchange may have one name. Only an exchange has a use for keys.
            let target = if !to.has_keys && connection.queue_counts(&name).await?.is_some() {
                Target::Queue(name)
            } else if connection.has_exchange(&name).await? {
                Target::Exchange(name)
            } else if to.has_keys {
                return Err(failed(format!(
                    "there is no exchange `{name}`, and a queue takes no routing key"
                )));
            } else {
                return Err(failed(format!("there is no queue or exchange `{name}`")));
            };
            connection.close().await;
            Ok(Self::new(config.clone(), variant, target))
        })
    }

    fn watch<'a>(
        config: &'a RabbitmqConfig,
        _: &'a Destination,
        group: &'a str,
    ) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move {
            let connection = Mutex::new(Some(Connection::open(config).await?));
            Ok(Box::new(Depth { config: Arc::new(config.clone()), queue: group.to_owned(), connection }) as _)
        })
    }

    fn read<'a>(config: &'a RabbitmqConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move {
            let mut connection = Connection::open(config).await?;
            let queue = if connection.has_exchange(&from.name).await? {
                bind_own_queue(&mut connection, from).await?
            } else {
                check_unread_queue(&mut connection, from).await?;
                from.name.clone()
            };
            let consume = connection.call(frame::BASIC_CONSUME, |to| {
                to.u16(0).short(&queue).short(CONSUMER_TAG).u8(NO_ACK).u32(0)
            });
            consume.await?;
            Ok(Box::new(Tail {
                connection,
                pattern: from.key.clone(),
                key: Bytes::new(),
                incoming: None,
                is_broken: false,
            }) as _)
        })
    }
}

fn failed(reason: String) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason }
}

async fn bind_own_queue(connection: &mut Connection, from: &Destination) -> Result<String, ConnectionError> {
    let queue = format!("{RUN_PREFIX}results-{}", uuid::Uuid::new_v4().simple());
    connection.call(frame::QUEUE_DECLARE, |to| to.u16(0).short(&queue).u8(EXCLUSIVE).u32(0)).await?;
    let key = from.key.as_deref().unwrap_or(ALL_KEYS);
    connection
        .call(frame::QUEUE_BIND, |to| to.u16(0).short(&queue).short(&from.name).short(key).u8(0).u32(0))
        .await?;
    Ok(queue)
}

/// Whoever reads a queue takes its messages.
async fn check_unread_queue(connection: &mut Connection, from: &Destination) -> Result<(), QueueError> {
    let name = &from.name;
    let problem = match connection.queue_counts(name).await? {
        None => format!("there is no exchange `{name}`"),
        Some(counts) if counts.consumers > 0 => {
            format!(
                "`{name}` is a queue, and reading it would take results from its consumers: name their exchange"
            )
        }
        Some(_) if !from.may_take => {
            format!(
                "`{name}` is a queue, and reading it would empty it: name the results' exchange, or give --allow-harm"
            )
        }
        Some(_) => return Ok(()),
    };
    Err(failed(problem))
}

struct Depth {
    config: Arc<RabbitmqConfig>,
    queue: String,
    /// `None` after a failure, until the next look.
    connection: Mutex<Option<Connection>>,
}

impl Group for Depth {
    /// AMQP does not count the messages that consumers hold.
    fn sight(&self) -> Sight {
        Sight::Deliveries
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        Box::pin(async move {
            let mut connection = match self.connection.get_mut().take() {
                Some(connection) => connection,
                None => Connection::connect(&self.config).await?,
            };
            let counts = connection.queue_counts(&self.queue).await?;
            *self.connection.get_mut() = Some(connection);
            let counts = counts.ok_or_else(|| failed(format!("there is no queue `{}`", self.queue)))?;
            Ok(GroupState {
                members: Some(counts.consumers.into()),
                lag: Some(counts.ready.into()),
                ..GroupState::default()
            })
        })
    }
}

struct Tail {
    connection: Connection,
    /// What the routing key of a result must fit. Not every type of exchange looks at that.
    pattern: Option<String>,
    /// The routing key of the result that is coming in.
    key: Bytes,
    incoming: Option<Incoming>,
    /// Our queue has gone with the connection.
    is_broken: bool,
}

impl Tail {
    async fn read(&mut self, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let before = into.len();
        loop {
            while let Some(frame) = self.connection.next_frame()? {
                self.take(frame)?;
                if let Some(Incoming { message, .. }) = self.incoming.take_if(|incoming| incoming.is_whole())
                    && self
                        .pattern
                        .as_ref()
                        .is_none_or(|pattern| matches(pattern, &String::from_utf8_lossy(&message.key)))
                {
                    into.push(message);
                }
            }
            if into.len() > before {
                return Ok(());
            }
            self.connection.transfer().await?;
        }
    }

    fn take(&mut self, frame: Frame) -> Result<(), ConnectionError> {
        match frame {
            Frame::Method(frame::BASIC_DELIVER, mut arguments) => {
                // Before the key lie the consumer's tag, the delivery's tag, a flag and the exchange.
                frame::short_string(&mut arguments)?;
                arguments.try_get_u64()?;
                arguments.try_get_u8()?;
                frame::short_string(&mut arguments)?;
                self.key = frame::short_string(&mut arguments)?;
            }
            Frame::Method(frame::BASIC_CANCEL, _) => {
                return Err(ConnectionError::Closed(0, "the server cancelled our consumer".to_owned()));
            }
            Frame::Header(header) => {
                let mut incoming = Incoming::new(header.clone())?;
                incoming.message.key = std::mem::take(&mut self.key);
                incoming.message.headers = properties::read(header)?;
                self.incoming = Some(incoming);
            }
            Frame::Body(part) => self.incoming.as_mut().ok_or_else(frame::malformed)?.add(part),
            Frame::Method(..) | Frame::Heartbeat => {}
        }
        Ok(())
    }
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            if self.is_broken {
                return std::future::pending().await;
            }
            let read = self.read(into).await;
            self.is_broken = read.is_err();
            Ok(read?)
        })
    }
}
