//! Reads a service's results with a plain subscription. It needs no stream and no consumer, and takes nothing from a work
//! queue.

use std::time::Duration;

use async_nats::{HeaderMap, Subscriber};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use super::SENDER_MARK;
use super::link::{Link, Trouble};
use super::neighbours;
use super::stored::Tally;
use super::streams::{Republished, Stream, overlap, republished};
use super::unheard::Unheard;
use crate::QueueError;
use crate::message::Message;
use crate::nats::connect::failed;
use crate::nats::{BACKEND, NatsConfig};
use crate::service::{Destination, Gap, Published, Results, Role, matches};

/// The library drops results while so many are not taken.
const RESULTS_MAX: usize = 65_536;
const BATCH: usize = 512;
/// Enough to include our first message, also among those of others.
const TAKEN_MAX: usize = 65_536;
/// How long a stream may take to store a result that we have heard, and the pause between two questions.
const STORE_WAIT: Duration = Duration::from_secs(2);
const STORE_PAUSE: Duration = Duration::from_millis(100);
const FINISH_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Tail {
    link: Link,
    subscriber: Subscriber,
    subject: String,
    role: Role,
    /// Only a reader of dead letters has it.
    input_name: Option<String>,
    /// The subject that we send to. Only a reader of results has it.
    input: String,
    /// `None` if we may not list the streams.
    republished: Option<Vec<Republished>>,
    copies: u64,
    /// The stream and the sequence number of the first republished messages that we took for results.
    taken: Vec<(String, u64)>,
    /// One for each stream of results, if we may ask about them.
    tallies: Vec<Tally>,
    unheard: Vec<Unheard>,
    /// All messages of the subscription.
    heard: u64,
    published: Published,
}

impl Tail {
    pub(super) async fn open(config: &NatsConfig, from: &Destination) -> Result<Self, QueueError> {
        let subject = &from.name;
        let input = from.input.as_deref().cloned().unwrap_or_default();
        let mut link = Link::open(config, RESULTS_MAX).await?;
        // A cluster may fail to list its streams for one that we do not need.
        let republished =
            link.all_streams().await.ok().flatten().map(|streams| republished(&streams, &input.name));
        // The counts come before the subscription, so that they miss nothing that we hear.
        let streams = link.streams_that_store(subject).await?.unwrap_or_default();
        let subscribed = link.subscribe(subject).await;
        let subscriber =
            subscribed.map_err(|trouble| failed(format!("subscribing to `{subject}`: {trouble}")))?;
        let mut unheard = Vec::new();
        for stream in &streams {
            unheard.extend(Unheard::begin(&mut link, stream, subject).await?);
        }
        // A dead letter shows a failure whether its stream takes it or not.
        let must_store = if from.role == Role::DeadLetters { Vec::new() } else { streams };
        let tallies = must_store.into_iter().map(|stream| Tally::new(stream, subject)).collect();
        Ok(Self {
            link,
            subscriber,
            subject: subject.clone(),
            role: from.role,
            input_name: from.input_name.clone(),
            input: input.name,
            republished,
            copies: 0,
            taken: Vec::new(),
            tallies,
            unheard,
            heard: 0,
            published: input.published,
        })
    }

    fn take(&mut self, message: async_nats::Message, into: &mut Vec<Message>) {
        self.heard += 1;
        for tally in &mut self.tallies {
            tally.hear(&message);
        }
        if self.is_copy(&message) {
            self.copies += 1;
        } else {
            into.push(with_all_headers(message));
        }
    }

    fn take_waiting(&mut self, most: usize, into: &mut Vec<Message>) {
        for _ in 0..most {
            let Some(Some(message)) = unconstrained(self.subscriber.next()).now_or_never() else { return };
            self.take(message, into);
        }
    }

    /// Whether it is our own message, which the server has mapped to another subject or a stream has republished.
    fn is_copy(&mut self, message: &async_nats::Message) -> bool {
        if let Some(reply) = &message.reply {
            // A stream republishes without one.
            return reply.rsplit('.').nth(1) == Some(SENDER_MARK);
        }
        // A stream adds its headers behind any that a service has forwarded.
        let header = |name: &'static str| Some(message.headers.as_ref()?.get_last(name)?.as_str());
        let (Some(stream), Some(stored_as)) = (header("Nats-Stream"), header("Nats-Subject")) else {
            return false;
        };
        if self.republished.is_none() && stored_as == self.input {
            return true;
        }
        let is_ours = |copy: &&Republished| copy.stream == stream && overlap(&copy.stored_as, stored_as);
        if let Some(copy) = self.republished.iter().flatten().find(is_ours) {
            // A service that forwards such a copy with its headers does so to another subject.
            return overlap(&copy.sent_as, &message.subject);
        }
        if self.taken.len() < TAKEN_MAX
            && let Some(sequence) = header("Nats-Sequence").and_then(|text| text.parse().ok())
        {
            self.taken.push((stream.to_owned(), sequence));
        }
        false
    }

    /// Our messages are stored under a subject that we did not expect if the server maps ours, or if we may not see a
    /// stream's transform. Their sequence numbers show that, but a copy may come before its acknowledgement.
    fn has_taken_a_copy(&self) -> Option<Gap> {
        let (stream, _) = self.published.first_place().filter(|first| self.taken.contains(first))?;
        let cause = format!(
            "the stream `{stream}` republishes the run's messages under another subject, and they passed for results; \
             give `--results` a subject that only the service's results have"
        );
        Some(Gap { cause, explains_missing: false })
    }

    /// Notes how many messages the streams have stored, and returns when all of those should have reached us.
    async fn flush(&mut self) -> Result<(), Trouble> {
        // A trouble that is waiting belongs to the subscription, and not to one of these questions.
        if let Some(trouble) = self.link.take_trouble() {
            return Err(trouble);
        }
        for stream in &mut self.unheard {
            stream.end(&mut self.link).await;
        }
        self.link.await_server().await
    }

    /// The server takes a subscription to any subject. So silence tells of the service only if a stream knows the subject: it
    /// names it, or holds a message with it.
    async fn gap_of_silence(&mut self) -> Result<Option<Gap>, QueueError> {
        let subject = &self.subject;
        let streams = self.link.streams_that_store(subject).await?;
        for Stream { config, .. } in streams.iter().flatten() {
            let is_named = config.subjects.iter().any(|stored| matches(subject, stored));
            if is_named || self.link.count(&config.name, subject).await? > Some(0) {
                return Ok(None);
            }
        }
        // A sound service never has a dead letter.
        if self.role == Role::DeadLetters {
            let Some(input) = &self.input_name else { return Ok(None) };
            let cause = neighbours::find(&mut self.link, input).await?.doubt_about_absent(subject);
            return Ok(cause.map(|cause| Gap { cause, explains_missing: false }));
        }
        let and = if streams.is_some() {
            "no stream names or holds it"
        } else {
            "queuebench may not ask for its stream"
        };
        let cause = format!("nothing was published to the subject `{subject}`, and {and}: check --results");
        Ok(Some(Gap { cause, explains_missing: true }))
    }

    async fn compare_with_streams(&mut self) -> Result<Option<Gap>, QueueError> {
        if self.role != Role::Stage && self.heard == 0 {
            return self.gap_of_silence().await;
        }
        let until = Instant::now() + STORE_WAIT;
        for tally in self.tallies.iter().filter(|tally| tally.has_heard()) {
            let now = loop {
                let now = self.link.stream(tally.stream()).await?;
                let now = now.ok_or_else(|| failed("queuebench has lost the right to ask about it"))?;
                if !tally.is_short(&now) || Instant::now() >= until {
                    break now;
                }
                tokio::time::sleep(STORE_PAUSE).await;
            };
            if let Some(gap) = tally.gap(&now) {
                return Ok(Some(gap));
            }
        }
        Ok(None)
    }
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let count = into.len();
            while into.len() == count {
                let first = self.link.unless_troubled(self.subscriber.next()).await;
                let first = first.map_err(|trouble| failed(trouble.to_string()))?;
                self.take(first.ok_or(QueueError::Closed(BACKEND))?, into);
                self.take_waiting(BATCH, into);
            }
            Ok(())
        })
    }

    fn finish<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            let until = Instant::now() + FINISH_WAIT;
            let flushed = tokio::time::timeout_at(until, self.flush()).await;
            self.take_waiting(RESULTS_MAX, into);
            // Further results would only fill the subscription.
            drop(self.subscriber.unsubscribe().now_or_never());
            if let Some(gap) = self.published.gap_of_duplicates().or_else(|| self.has_taken_a_copy()) {
                return Some(gap);
            }
            let trouble = match flushed {
                Ok(answer) => answer.err().map(|trouble| trouble.to_string()),
                Err(_) => Some("the server did not answer".to_owned()),
            };
            if let Some(trouble) = trouble {
                let cause = format!("the last results may have passed unseen: {trouble}");
                return Some(Gap { cause, explains_missing: true });
            }
            let reason = match tokio::time::timeout_at(until, self.compare_with_streams()).await {
                Ok(Ok(gap)) => {
                    return gap.or_else(|| self.unheard.iter().find_map(|stream| stream.gap(self.heard)));
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the server did not answer".to_owned(),
            };
            let cause = format!(
                "queuebench could not see whether the stream of its results has stored them: {reason}"
            );
            Some(Gap { cause, explains_missing: self.heard == 0 })
        })
    }

    fn copies(&self) -> u64 {
        self.copies
    }
}

fn with_all_headers(result: async_nats::Message) -> Message {
    let mut message = Message::new(result.payload);
    for (name, values) in result.headers.iter().flat_map(HeaderMap::iter) {
        for value in values {
            message.headers.push((name.to_string().into(), value.to_string().into()));
        }
    }
    message
}
