//! A service behind NATS JetStream: its subject, its consumer, and the subject of its results.
//!
//! A plain subscription reads the results. It needs no stream and no consumer, and takes nothing from a work queue.

use std::sync::Arc;

use async_nats::jetstream::consumer::{AckPolicy, Info};
use async_nats::jetstream::{self, Context};
use async_nats::{Client, Event, Subscriber};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use queuebench_nats_admin as admin;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::connect::{connect, failed};
use super::{BACKEND, Inner, Nats, NatsConfig};
use crate::message::Message;
use crate::service::{
    Broker, Destination, Group, GroupState, Opening, PartitionState, Results, Sight, Terms,
};
use crate::{ClientKind, Options, QueueError, with_causes};

/// The library drops results while so many are not taken.
const RESULTS_MAX: usize = 65_536;
const BATCH: usize = 512;

impl Broker for Nats {
    const TERMS: Option<Terms> = Some(Terms { id_header: Some(super::headers::ID), ..Terms::of("subject") });

    fn attach<'a>(config: &'a NatsConfig, _: &'a Options, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(async move {
            config.client.expect_tuned(BACKEND)?;
            let subject = &to.name;
            if subject.split('.').any(|token| matches!(token, "" | "*" | ">"))
                || subject.contains(char::is_whitespace)
            {
                return Err(failed(format!("`{subject}` is no subject to publish to")));
            }
            let mut link = Link::open(config, 64).await?;
            link.stream_of(subject).await?;
            let config = NatsConfig { stream: String::new(), subject: subject.clone(), ..config.clone() };
            Ok(Self { inner: Arc::new(Inner::new(config, jetstream::new(link.client))) })
        })
    }

    fn watch<'a>(config: &'a NatsConfig, to: &'a Destination, group: &'a str) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move { Ok(Box::new(Consumer::find(config, &to.name, group).await?) as _) })
    }

    fn read<'a>(config: &'a NatsConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move {
            let subject = &from.name;
            let cannot_read = |reason: String| failed(format!("subscribing to `{subject}`: {reason}"));
            let mut link = Link::open(config, RESULTS_MAX).await?;
            let subscribed = link.client.subscribe(subject.clone()).await;
            let subscriber = subscribed.map_err(|error| cannot_read(with_causes(&error)))?;
            link.await_server().await.map_err(|error| cannot_read(error.to_string()))?;
            Ok(Box::new(Tail { link, subscriber }) as _)
        })
    }
}

/// A connection, with the last thing that went wrong on it. The server answers a forbidden request only in that way.
struct Link {
    client: Client,
    trouble: watch::Receiver<String>,
}

impl Link {
    async fn open(config: &NatsConfig, capacity: usize) -> Result<Self, QueueError> {
        let (report, trouble) = watch::channel(String::new());
        let on_event = move |event: &Event| {
            let words = match event {
                Event::ServerError(error) => error.to_string(),
                Event::SlowConsumer(_) => "our subscription was too slow".to_owned(),
                Event::Disconnected => "our connection broke".to_owned(),
                _ => return,
            };
            report.send_replace(words);
        };
        let client =
            connect(config, "queuebench-watch", ClientKind::Tuned, capacity, Arc::new(on_event)).await?;
        Ok(Self { client, trouble })
    }

    /// The future's result, unless something goes wrong first.
    async fn unless_troubled<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Trouble> {
        tokio::select! {
            biased;
            Ok(()) = self.trouble.changed() => Err(Trouble(self.trouble.borrow_and_update().clone())),
            result = future => Ok(result),
        }
    }

    /// Returns when the server has handled all that was sent. Nobody listens to the request, so the server answers it.
    async fn await_server(&mut self) -> Result<(), Trouble> {
        let client = self.client.clone();
        let round_trip = client.request(client.new_inbox(), Bytes::new());
        match self.unless_troubled(round_trip).await {
            // It refuses in order, so a refusal of the request clears what came before.
            Err(trouble) if trouble.0.contains("Publish") => Ok(()),
            Err(trouble) => Err(trouble),
            Ok(_) => {
                // The library reports events on a task of its own.
                let pause = tokio::time::sleep(std::time::Duration::from_millis(50));
                self.unless_troubled(pause).await
            }
        }
    }

    /// The stream that stores a subject; `None` if we may not ask.
    async fn stream_of(&mut self, subject: &str) -> Result<Option<String>, QueueError> {
        let client = self.client.clone();
        let request =
            client.request("$JS.API.STREAM.NAMES", json!({ "subject": subject }).to_string().into());
        let Ok(answer) = self.unless_troubled(request).await else { return Ok(None) };
        let answer =
            answer.map_err(|error| failed(format!("asking for the streams: {}", with_causes(&error))))?;
        let names: Value = serde_json::from_slice(&answer.payload).unwrap_or_default();
        match names["streams"][0].as_str() {
            Some(stream) => Ok(Some(stream.to_owned())),
            None => Err(failed(format!("no stream stores the subject `{subject}`"))),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Trouble(String);

struct Consumer {
    link: Link,
    js: Context,
    stream: String,
    name: String,
    sight: Sight,
    /// The two counts of [`totals`] at the first look.
    first_totals: [u64; 2],
    first_deliveries: u64,
}

impl Consumer {
    /// `group` is a consumer's name, or `STREAM/NAME`.
    async fn find(config: &NatsConfig, subject: &str, group: &str) -> Result<Self, QueueError> {
        let mut link = Link::open(config, 64).await?;
        let (stream, name) = match group.split_once('/') {
            Some((stream, name)) => (stream.to_owned(), name),
            None => {
                let advice =
                    format!("we may not look up the stream of `{subject}`; name the group STREAM/{group}");
                (link.stream_of(subject).await?.ok_or_else(|| failed(advice))?, group)
            }
        };
        if !super::config::is_name(&stream) || !super::config::is_name(name) {
            return Err(failed(format!("`{group}` is no name of a consumer")));
        }
        let js = jetstream::new(link.client.clone());
        let mut this = Self {
            link,
            js,
            stream,
            name: name.to_owned(),
            sight: Sight::Acknowledgements,
            first_totals: [0; 2],
            first_deliveries: 0,
        };
        let info = this.info().await?;
        let settings = &info.config;
        let filters = settings.filter_subjects.iter().chain([&settings.filter_subject]);
        let filters: Vec<&str> = filters.map(String::as_str).filter(|filter| !filter.is_empty()).collect();
        if !filters.is_empty() && !filters.iter().any(|filter| super::config::covers(filter, subject)) {
            return Err(failed(format!(
                "the consumer `{name}` takes {}, and not `{subject}`",
                filters.join(", ")
            )));
        }
        if settings.ack_policy == AckPolicy::None {
            this.sight = Sight::Deliveries;
        }
        this.first_totals = totals(&info);
        this.first_deliveries = info.delivered.consumer_sequence;
        Ok(this)
    }

    async fn info(&mut self) -> Result<Info, QueueError> {
        let Self { link, js, stream, name, .. } = self;
        let answer = link.unless_troubled(admin::consumer::info(js, stream, name)).await;
        let answer = answer.map_err(|trouble| failed(format!("asking for consumer `{name}`: {trouble}")))?;
        answer
            .map_err(failed)?
            .ok_or_else(|| failed(format!("the stream `{stream}` has no consumer `{name}`")))
    }
}

/// Two counts that rise with each message for the consumer. The first also rises with the stream's other subjects, and the
/// second with redeliveries.
fn totals(info: &Info) -> [u64; 2] {
    [info.delivered.stream_sequence, info.delivered.consumer_sequence]
        .map(|delivered| delivered + info.num_pending)
}

impl Group for Consumer {
    fn sight(&self) -> Sight {
        self.sight
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        Box::pin(async move {
            let info = self.info().await?;
            let unacknowledged = info.num_ack_pending as u64;
            let delivered = u128::from(info.delivered.stream_sequence) + 1;
            let passed =
                if unacknowledged == 0 { delivered } else { u128::from(info.ack_floor.stream_sequence) + 1 };
            let beyond_floor =
                info.delivered.consumer_sequence.saturating_sub(info.ack_floor.consumer_sequence);
            let untouched = if beyond_floor == unacknowledged { passed } else { delivered };
            // A member that works has no pull request open.
            let is_deserted = info.num_waiting == 0 && unacknowledged == 0 && !info.push_bound;
            let added = totals(&info)
                .into_iter()
                .zip(self.first_totals)
                .map(|(now, first)| now.saturating_sub(first));
            Ok(GroupState {
                gap: None,
                other_partitions: Vec::new(),
                deliveries: Some(info.delivered.consumer_sequence.saturating_sub(self.first_deliveries)),
                members: is_deserted.then_some(0),
                lag: Some(info.num_pending + unacknowledged),
                added: added.min(),
                partitions: vec![PartitionState {
                    passed,
                    pending: Vec::new(),
                    untouched,
                    undelivered: Some(delivered),
                }],
            })
        })
    }
}

struct Tail {
    link: Link,
    subscriber: Subscriber,
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let first = self.link.unless_troubled(self.subscriber.next()).await;
            let first = first.map_err(|trouble| failed(trouble.0))?.ok_or(QueueError::Closed(BACKEND))?;
            let others = std::iter::from_fn(|| self.subscriber.next().now_or_never().flatten());
            into.extend(std::iter::once(first).chain(others.take(BATCH)).map(with_all_headers));
            Ok(())
        })
    }
}

fn with_all_headers(result: async_nats::Message) -> Message {
    let mut message = Message::new(result.payload);
    for (name, values) in result.headers.iter().flat_map(async_nats::HeaderMap::iter) {
        for value in values {
            message.headers.push((name.to_string().into(), value.to_string().into()));
        }
    }
    message
}
