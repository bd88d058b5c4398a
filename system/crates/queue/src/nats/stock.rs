//! `client = "stock"`: async-nats as a service would use it, with its acknowledgement futures and its message stream.
//!
//! Unlike the tuned client, it does not extend the ack wait while a message is processed. If a consumer leaves, the
//! messages that are still on their way to it come again only after the ack wait.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::message::Acker;
use async_nats::jetstream::{self, AckKind, Context};
use async_nats::{Event, Subject};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;

use super::{BACKEND, Nats, NatsConfig, connect, headers, stream};
use crate::client::{Client as _, ClientKind, QueueSpec};
use crate::driver::{Driver, DriverResult, Received};
use crate::message::Message;
use crate::{
    Abilities, Acknowledge, Bound, Depth, DepthError, Holder, Outcome, Promise, Queue as _, QueueError,
    RejectReason, SubscribeOptions, UnknownReason,
};

/// The library's default for the messages that a subscription buffers.
const SUBSCRIPTION_CAPACITY: usize = 65_536;
/// Its default for the publishes that wait for their acknowledgement.
const ACKS_IN_FLIGHT: usize = 5_000;
/// Its defaults for a pull request. A smaller prefetch lowers the batch.
const BATCH: usize = 200;
const HEARTBEAT: Duration = Duration::from_secs(15);

/// The stock NATS driver. It uses the tuned client only to create, inspect and remove the stream.
#[derive(Debug)]
pub struct StockNats(Nats);

impl StockNats {
    fn connect(&self) -> impl Future<Output = Result<Context, QueueError>> + Send {
        crate::compiled_here(async move {
            let ignore = Arc::new(|_: &Event| ());
            connect::connect(
                &self.0.inner.config,
                "queuebench-stock",
                ClientKind::Stock,
                SUBSCRIPTION_CAPACITY,
                ignore,
            )
            .await
            .map(jetstream::new)
        })
    }
}

fn says_server_full(error: &PublishError) -> bool {
    let of_server = error.source().and_then(|source| source.downcast_ref::<jetstream::Error>());
    of_server.is_some_and(|error| super::response::SERVER_FULL.contains(&error.error_code().0))
}

impl Driver for StockNats {
    const NAME: &'static str = BACKEND;
    const KNOWS_IDS: bool = true;
    type Config = NatsConfig;
    type Producer = (Context, Subject);
    type Consumer = pull::Stream;
    type Receipt = Acker;

    fn fresh(spec: &QueueSpec<'_>) -> NatsConfig {
        NatsConfig { client: ClientKind::Stock, ..Nats::fresh(spec) }
    }

    fn among(config: &mut NatsConfig, number: u16) {
        Nats::among(config, number);
    }

    fn abilities(config: &NatsConfig) -> Abilities {
        Nats::abilities(config)
    }

    fn check(config: &NatsConfig) -> Result<(), QueueError> {
        config.validate()
    }

    async fn open(config: NatsConfig) -> DriverResult<Self> {
        // This client cannot delay a message, so its stream needs no schedules.
        Ok(Self(Nats::open(NatsConfig { client: ClientKind::Tuned, schedules: false, ..config }).await?))
    }

    fn promise(&self) -> Promise {
        self.0.promise()
    }

    fn bounds(&self) -> Vec<Bound> {
        vec![
            Bound::messages(Holder::Publisher, ACKS_IN_FLIGHT, "producers"),
            Bound::Prefetch,
            Bound::messages(Holder::Consumer, BATCH, "consumers"),
            Bound::messages(Holder::Group, self.0.inner.config.max_ack_pending as usize, "max_ack_pending"),
        ]
    }

    async fn producer(&self) -> DriverResult<Self::Producer> {
        Ok((self.connect().await?, Subject::from(self.0.inner.config.subject.as_str())))
    }

    async fn send(
        producer: &mut Self::Producer,
        message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        let context = &producer.0;
        let subject = producer.1.clone();
        let sent = match headers::check(&message).map(|_| headers::build(&message)) {
            Ok(Some(headers)) => Some(context.publish_with_headers(subject, headers, message.payload).await?),
            Ok(None) => Some(context.publish(subject, message.payload).await?),
            Err(_) => None,
        };
        Ok(async move {
            let Some(acknowledgement) = sent else { return Outcome::Rejected(RejectReason::NotSent) };
            let Err(error) = acknowledgement.await else { return Outcome::Acknowledged };
            match error.kind() {
                PublishErrorKind::StreamNotFound => Outcome::Rejected(RejectReason::Refused),
                PublishErrorKind::TimedOut => Outcome::Unknown(UnknownReason::TimedOut),
                _ if says_server_full(&error) => Outcome::Rejected(RejectReason::Full),
                _ => Outcome::Unknown(UnknownReason::Disconnected),
            }
        })
    }

    fn consumer(
        &self,
        options: &SubscribeOptions,
    ) -> impl Future<Output = DriverResult<pull::Stream>> + Send {
        let group = options.group.clone();
        let prefetch = options.prefetch;
        crate::compiled_here(async move {
            let inner = &self.0.inner;
            let group = inner.config.consumer.as_ref().unwrap_or(&group);
            let (created, _) = stream::ensure_consumer(inner, group, Acknowledge::Explicit).await?;
            inner.groups.lock().entry(group.clone()).or_default().created |= created;
            let consumer: PullConsumer =
                self.connect().await?.get_consumer_from_stream(group, &inner.config.stream).await?;
            let stream =
                consumer.stream().heartbeat(HEARTBEAT).max_messages_per_batch(prefetch.clamp(1, BATCH));
            Ok(stream.messages().await?)
        })
    }

    async fn receive(messages: &mut pull::Stream) -> DriverResult<Received<Acker>> {
        let delivered = messages.next().await.ok_or("the stream of messages ended")??;
        let redelivered = delivered.info()?.delivered > 1;
        let (message, receipt) = delivered.split();
        Ok(Received {
            message: headers::read(message.headers.as_ref(), message.payload),
            redelivered,
            receipt,
        })
    }

    async fn ack(receipt: Acker) -> DriverResult<()> {
        receipt.ack().await
    }

    async fn nack(receipt: Acker, delay: Duration) -> DriverResult<()> {
        receipt.ack_with(AckKind::Nak(Some(delay).filter(|delay| !delay.is_zero()))).await
    }

    fn leave(mut messages: pull::Stream) -> Vec<Acker> {
        let buffered = std::iter::from_fn(|| unconstrained(messages.next()).now_or_never()??.ok());
        buffered.take(SUBSCRIPTION_CAPACITY).map(|message| message.split().1).collect()
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        self.0.depth().await
    }

    async fn depth_or_gone(&self) -> Result<Depth, DepthError> {
        self.0.depth_or_gone().await
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        self.0.effective_settings().await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        self.0.remove().await
    }
}
