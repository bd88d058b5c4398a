//! Reads a service's results through a temporary queue of ours, or from a queue that nobody else reads.

use std::time::Duration;

use bytes::Buf as _;
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::super::RabbitmqConfig;
use super::super::connection::{Connection, ConnectionError};
use super::super::consumer::CONSUMER_TAG;
use super::super::content::Incoming;
use super::super::frame::{self, Frame, Method, Writer};
use super::super::properties;
use super::copies::{self, Death, Origin, Publication};
use super::depth::Depth;
use super::tap::Tap;
use super::{binding, failed, topology};
use crate::QueueError;
use crate::message::Message;
use crate::service::{ALL_KEYS, Destination, Gap, Group as _, Results, Role, matches};

const NO_ACK: u8 = 2;
/// After the binding has gone, a message that was routed before has so long to reach our queue.
const QUIET: Duration = Duration::from_millis(200);
const FINISH_LIMIT: Duration = Duration::from_secs(4);
/// The pause between two looks at an input queue that has limits.
const LOOK_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Tail {
    from: Destination,
    /// `None` after a failure. Our binding has then gone with the connection.
    connection: Option<Connection>,
    /// `None` if the results are taken from the user's queue.
    tap: Option<Tap>,
    /// Whether the binding is known to get all that the exchange gets.
    gets_all: bool,
    /// Ends when the queue that our messages go to may have dropped one.
    input_drops: Option<AbortOnDropHandle<Gap>>,
    delivery: Delivery,
    results: u64,
    copies: u64,
    /// Those of the copies that have met a limit.
    dropped: u64,
}

/// The delivery that is coming in.
#[derive(Default)]
struct Delivery {
    published: Publication,
    deaths: Vec<Death>,
    content: Option<Incoming>,
}

impl Tail {
    pub(super) async fn open(config: &RabbitmqConfig, from: &Destination) -> Result<Self, QueueError> {
        let mut input_drops = None;
        if let Some(input) = &from.input {
            input.published.keep_fingerprints();
            input_drops = watch_drops(config, input).await;
        }
        let mut connection = Connection::open(config).await?;
        let mut tap = None;
        let mut gets_all = from.key.is_none();
        if connection.has_exchange(&from.name).await? {
            if gets_all {
                let exchange = topology::exchange(config, &mut connection, &from.name).await?;
                gets_all = exchange.kind.as_deref().is_some_and(binding::needs_no_key);
            }
            let key = from.key.as_deref().unwrap_or(ALL_KEYS);
            tap = Some(Tap::open(&mut connection, &from.name, key).await?);
        } else {
            check_unread_queue(&mut connection, from).await?;
        }
        let queue = tap.as_ref().map_or(&from.name, |tap| &tap.queue);
        connection
            .call(frame::BASIC_CONSUME, |to| to.u16(0).short(queue).short(CONSUMER_TAG).u8(NO_ACK).u32(0))
            .await?;
        Ok(Self {
            from: from.clone(),
            connection: Some(connection),
            tap,
            gets_all,
            input_drops,
            delivery: Delivery::default(),
            results: 0,
            copies: 0,
            dropped: 0,
        })
    }

    fn connection(&mut self) -> Result<&mut Connection, ConnectionError> {
        self.connection
            .as_mut()
            .ok_or_else(|| ConnectionError::Broken(std::io::ErrorKind::NotConnected.into()))
    }

    async fn read(&mut self, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let before = into.len();
        loop {
            while let Some(frame) = self.connection()?.next_frame()? {
                self.take(frame, into)?;
            }
            if into.len() > before {
                return Ok(());
            }
            self.connection()?.transfer().await?;
        }
    }

    /// As [`Connection::call`], but it keeps the results that come before the reply.
    async fn call(
        &mut self,
        method: Method,
        arguments: impl FnOnce(Writer<'_>) -> Writer<'_>,
        into: &mut Vec<Message>,
    ) -> Result<bytes::Bytes, ConnectionError> {
        self.connection()?.send(method, arguments);
        loop {
            match self.connection()?.next_frame()? {
                Some(Frame::Method(reply, arguments)) if reply == (method.0, method.1 + 1) => {
                    return Ok(arguments);
                }
                Some(frame) => self.take(frame, into)?,
                None => self.connection()?.transfer().await?,
            }
        }
    }

    fn take(&mut self, frame: Frame, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let delivery = &mut self.delivery;
        match frame {
            Frame::Method(frame::BASIC_DELIVER, mut arguments) => {
                // Before the exchange lie the consumer's tag, the delivery's tag and a flag.
                frame::short_string(&mut arguments)?;
                arguments.try_get_u64()?;
                arguments.try_get_u8()?;
                delivery.published.exchange = frame::short_string(&mut arguments)?;
                delivery.published.key = frame::short_string(&mut arguments)?;
            }
            Frame::Method(frame::BASIC_CANCEL, _) => {
                return Err(ConnectionError::Closed(0, "the server cancelled the run's consumer".to_owned()));
            }
            Frame::Header(header) => {
                let mut content = Incoming::new(header.clone())?;
                content.message.key = delivery.published.key.clone();
                content.message.headers = properties::read(header.clone())?;
                delivery.content = Some(content);
                // Any publisher may set this header, to anything.
                delivery.deaths = copies::deaths(header).unwrap_or_default();
            }
            Frame::Body(part) => delivery.content.as_mut().ok_or_else(frame::malformed)?.add(part),
            Frame::Method(..) | Frame::Heartbeat => {}
        }
        if let Some(Incoming { message, .. }) = delivery.content.take_if(|content| content.is_whole()) {
            self.sort(message, into);
        }
        Ok(())
    }

    fn sort(&mut self, message: Message, into: &mut Vec<Message>) {
        // Not every type of exchange looks at the key.
        if self.from.key.as_ref().is_some_and(|key| !matches(key, &String::from_utf8_lossy(&message.key))) {
            return;
        }
        let Delivery { published, deaths, .. } = &self.delivery;
        let input = self.from.input.as_ref();
        match input.map_or(Origin::Other, |input| copies::origin(input, published, deaths, &message.payload))
        {
            Origin::Other => {
                self.results += 1;
                into.push(message);
            }
            Origin::Copy => self.copies += 1,
            Origin::Dropped => {
                self.copies += 1;
                self.dropped += 1;
            }
        }
    }

    /// Ends the copies, and deletes our queue when nothing is on its way to it.
    async fn leave(&mut self, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let Some(Tap { queue, gate }) = self.tap.clone() else {
            return self.call(frame::BASIC_CANCEL, |to| to.short(CONSUMER_TAG).u8(0), into).await.map(drop);
        };
        self.call(frame::EXCHANGE_DELETE, |to| to.u16(0).short(&gate).u8(0), into).await?;
        loop {
            let before = self.results + self.copies;
            sleep(QUIET).await;
            let mut counts = self
                .call(frame::QUEUE_DECLARE, |to| to.u16(0).short(&queue).u8(frame::PASSIVE).u32(0), into)
                .await?;
            frame::short_string(&mut counts)?;
            if counts.try_get_u32()? == 0 && self.results + self.copies == before {
                break;
            }
        }
        self.call(frame::BASIC_CANCEL, |to| to.short(CONSUMER_TAG).u8(0), into).await?;
        self.call(frame::QUEUE_DELETE, |to| to.u16(0).short(&queue).u8(0), into).await.map(drop)
    }

    /// Why a result may be missing although the service did its work.
    async fn doubt(&mut self) -> Option<String> {
        let Destination { name, key, .. } = &self.from;
        if self.dropped > 0 {
            return Some(format!(
                "its broker dead-lettered {} of the run's messages at a limit on length or age, and those are no results",
                self.dropped
            ));
        }
        if let Some(watching) = self.input_drops.take_if(|watching| watching.is_finished()) {
            return watching.await.ok().map(|gap| gap.cause);
        }
        if self.results > 0 || self.gets_all {
            return None;
        }
        Some(match key {
            _ if self.from.role == Role::DeadLetters => {
                "queuebench could not read the type of that exchange. If it is a direct one, the run sees none of its messages: name the queue that is bound to it".to_owned()
            }
            Some(key) => {
                format!("no result in `{name}` had a routing key that fits `{key}`: check --results-key")
            }
            None => format!(
                "no result came from the exchange `{name}`, whose type queuebench could not read: a direct one needs --results-key"
            ),
        })
    }
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            if self.connection.is_none() {
                return std::future::pending().await;
            }
            let read = self.read(into).await;
            if read.is_err() {
                self.connection = None;
            }
            Ok(read?)
        })
    }

    fn finish<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            // `receive` has reported an earlier failure.
            self.connection.as_ref()?;
            let cause = match timeout(FINISH_LIMIT, self.leave(into)).await {
                Ok(Ok(())) => {
                    self.connection.take()?.close().await;
                    self.doubt().await?
                }
                Ok(Err(error)) => format!("queuebench could not read the last results: {error}"),
                Err(_) => format!("queuebench could not read the last results within {FINISH_LIMIT:?}"),
            };
            self.connection = None;
            Some(Gap { cause, explains_missing: true })
        })
    }

    fn copies(&self) -> u64 {
        self.copies
    }
}

/// `None` unless our messages go straight to a queue that shows a limit. A user who may only write cannot ask.
async fn watch_drops(config: &RabbitmqConfig, input: &Destination) -> Option<AbortOnDropHandle<Gap>> {
    if input.has_keys {
        return None;
    }
    let mut depth = Depth::open(config, &input.name, input).await.ok()?;
    if !depth.queue().may_drop() {
        depth.close().await;
        return None;
    }
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            if let Some(gap) = depth.look().await.ok().and_then(|state| state.gap) {
                depth.close().await;
                return gap;
            }
            sleep(LOOK_PAUSE).await;
        }
    })))
}

/// Whoever reads a queue takes its messages.
pub(super) async fn check_unread_queue(
    connection: &mut Connection,
    from: &Destination,
) -> Result<(), QueueError> {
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
