//! A connection that asks a service's server, and finds out what it may ask.

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::{self, Context};
use async_nats::{Client, Event, RequestErrorKind, Subscriber};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::streams::{Progress, Stream};
use crate::address::Address;
use crate::nats::NatsConfig;
use crate::nats::config::is_name;
use crate::nats::connect::{connect, failed};
use crate::{ClientKind, QueueError, with_causes};

/// An account with more streams counts as one that does not list them.
pub(super) const STREAMS_MAX: usize = 4_096;
const NAMES: &str = "STREAM.NAMES";

/// It has the last thing that went wrong on it. The server answers a forbidden request only in that way.
pub(super) struct Link {
    pub(super) client: Client,
    trouble: watch::Receiver<String>,
    /// The JetStream domain, from the address. A leaf node needs it to reach the streams of its hub.
    domain: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Trouble(String);

/// A part of a list of streams, or of their names.
#[derive(Deserialize)]
struct Page<T> {
    #[serde(default)]
    total: usize,
    streams: Option<Vec<T>>,
}

#[derive(Deserialize)]
struct ConsumerPage {
    consumers: Option<Vec<Progress>>,
}

impl Trouble {
    pub(super) fn is_refusal(&self) -> bool {
        self.0.to_lowercase().contains("permissions violation")
    }
}

impl Link {
    pub(super) async fn open(config: &NatsConfig, capacity: usize) -> Result<Self, QueueError> {
        let addresses = config.servers.iter().filter_map(|address| Address::read(address).ok());
        let domain = addresses.filter_map(|mut address| address.parameters.remove("domain")).next_back();
        if let Some(domain) = domain.as_ref().filter(|domain| !is_name(domain)) {
            return Err(failed(format!(
                "`{domain}` is no name of a domain; want one word, like `?domain=hub`"
            )));
        }
        let (report, trouble) = watch::channel(String::new());
        let on_event = move |event: &Event| {
            let words = match event {
                Event::ServerError(error) => error.to_string(),
                Event::SlowConsumer(_) => "queuebench's subscription was too slow".to_owned(),
                Event::Disconnected => "queuebench's connection broke".to_owned(),
                _ => return,
            };
            // The refusal of a request may follow that of a subscription at once, and must not hide it.
            report.send_modify(|last| {
                if !last.contains("for Subscription") {
                    *last = words;
                }
            });
        };
        let client =
            connect(config, "queuebench-watch", ClientKind::Tuned, capacity, Arc::new(on_event)).await?;
        Ok(Self { client, trouble, domain })
    }

    pub(super) fn jetstream(&self) -> Context {
        match &self.domain {
            Some(domain) => jetstream::with_domain(self.client.clone(), domain),
            None => jetstream::new(self.client.clone()),
        }
    }

    /// For an error that the wrong domain would explain.
    fn advice_on_domain(&self) -> String {
        match &self.domain {
            Some(domain) => format!(" in the domain `{domain}`"),
            None => {
                "; behind a leaf node, add the streams' domain to the address, like `?domain=hub`".to_owned()
            }
        }
    }

    /// The future's result, unless something goes wrong first.
    pub(super) async fn unless_troubled<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Trouble> {
        tokio::select! {
            biased;
            Ok(()) = self.trouble.changed() => Err(Trouble(self.trouble.borrow_and_update().clone())),
            result = future => Ok(result),
        }
    }

    /// What has gone wrong since the last call or request, if anything.
    pub(super) fn take_trouble(&mut self) -> Option<Trouble> {
        let last = self.trouble.borrow_and_update();
        if last.has_changed() { Some(Trouble(last.clone())) } else { None }
    }

    /// Returns when the server has handled all that was sent. Nobody listens to the request, so the server answers it.
    pub(super) async fn await_server(&mut self) -> Result<(), Trouble> {
        let client = self.client.clone();
        let round_trip = client.request(client.new_inbox(), Bytes::new());
        let mut answer = self.unless_troubled(round_trip).await.map(drop);
        if answer.is_ok() {
            // The library reports events on a task of its own.
            answer = self.unless_troubled(tokio::time::sleep(Duration::from_millis(50))).await;
        }
        match answer {
            // It refuses in order, so a refusal of the request clears what came before.
            Err(trouble) if trouble.0.contains("Publish") => Ok(()),
            answer => answer,
        }
    }

    /// Returns when the server has taken the subscription.
    pub(super) async fn subscribe(&mut self, subject: &str) -> Result<Subscriber, Trouble> {
        let subscribed = self.client.subscribe(subject.to_owned()).await;
        let subscriber = subscribed.map_err(|error| Trouble(with_causes(&error)))?;
        self.await_server().await?;
        Ok(subscriber)
    }

    /// A request to JetStream, like `STREAM.NAMES`; `None` if we may not make it.
    async fn ask<T: DeserializeOwned>(&mut self, api: &str, body: &Value) -> Result<Option<T>, QueueError> {
        let cannot = |reason: &dyn std::fmt::Display| failed(format!("asking for `{api}`: {reason}"));
        let client = self.client.clone();
        let subject = match &self.domain {
            Some(domain) => format!("$JS.{domain}.API.{api}"),
            None => format!("$JS.API.{api}"),
        };
        let request = client.request(subject, body.to_string().into());
        let answer = match self.unless_troubled(request).await {
            // An account may import only a part of the API. Without any, there is no JetStream.
            Ok(Err(error)) if error.kind() == RequestErrorKind::NoResponders => {
                if api == NAMES {
                    return Err(failed(format!("no JetStream answers{}", self.advice_on_domain())));
                }
                return Ok(None);
            }
            Ok(answer) => answer.map_err(|error| cannot(&with_causes(&error)))?,
            Err(trouble) if trouble.is_refusal() => return Ok(None),
            Err(trouble) => return Err(cannot(&trouble)),
        };
        let answer: Value = serde_json::from_slice(&answer.payload).map_err(|error| cannot(&error))?;
        if let Some(description) = answer["error"]["description"].as_str() {
            return Err(cannot(&description));
        }
        T::deserialize(answer).map(Some).map_err(|error| cannot(&error))
    }

    /// The names of the streams that store subjects of a pattern; `None` if we may not ask.
    async fn streams_of(&mut self, pattern: &str) -> Result<Option<Vec<String>>, QueueError> {
        let page: Option<Page<String>> = self.ask(NAMES, &json!({ "subject": pattern })).await?;
        Ok(page.map(|page| page.streams.unwrap_or_default()))
    }

    /// The stream that stores a subject; `None` if we may not ask.
    pub(super) async fn stream_of(&mut self, subject: &str) -> Result<Option<String>, QueueError> {
        let Some(mut names) = self.streams_of(subject).await? else { return Ok(None) };
        names.pop().map(Some).ok_or_else(|| {
            failed(format!("no stream stores the subject `{subject}`{}", self.advice_on_domain()))
        })
    }

    /// The first page of the names of a stream's consumers; empty if we may not ask.
    pub(super) async fn consumers_of(&mut self, stream: &str) -> Vec<String> {
        let page: Option<Value> =
            self.ask(&format!("CONSUMER.NAMES.{stream}"), &json!({})).await.ok().flatten();
        page.and_then(|mut page| Vec::deserialize(page["consumers"].take()).ok()).unwrap_or_default()
    }

    /// The first page of a stream's consumers; `None` if we may not ask.
    pub(super) async fn consumers(&mut self, stream: &str) -> Result<Option<Vec<Progress>>, QueueError> {
        let page: Option<ConsumerPage> = self.ask(&format!("CONSUMER.LIST.{stream}"), &json!({})).await?;
        Ok(page.map(|page| page.consumers.unwrap_or_default()))
    }

    /// How many messages that fit this subject a stream holds; `None` if we may not ask.
    pub(super) async fn count(&mut self, stream: &str, subject: &str) -> Result<Option<u64>, QueueError> {
        let body = json!({ "subjects_filter": subject });
        let info: Option<Value> = self.ask(&format!("STREAM.INFO.{stream}"), &body).await?;
        Ok(info.map(|info| {
            let by_subject = info["state"]["subjects"].as_object().into_iter().flatten();
            by_subject.filter_map(|(_, count)| count.as_u64()).sum()
        }))
    }

    /// `None` if we may not ask.
    pub(super) async fn stream(&mut self, name: &str) -> Result<Option<Stream>, QueueError> {
        self.ask(&format!("STREAM.INFO.{name}"), &json!({})).await
    }

    /// The streams that store subjects of a pattern; `None` if we may not ask about one of them.
    pub(super) async fn streams_that_store(
        &mut self,
        pattern: &str,
    ) -> Result<Option<Vec<Stream>>, QueueError> {
        let Some(names) = self.streams_of(pattern).await? else { return Ok(None) };
        let mut streams = Vec::new();
        for name in names {
            let Some(stream) = self.stream(&name).await? else { return Ok(None) };
            streams.push(stream);
        }
        Ok(Some(streams))
    }

    /// `None` if we may not ask, or if they are too many.
    pub(super) async fn all_streams(&mut self) -> Result<Option<Vec<Stream>>, QueueError> {
        let mut all = Vec::new();
        loop {
            let page: Option<Page<Stream>> = self.ask("STREAM.LIST", &json!({ "offset": all.len() })).await?;
            let Some(page) = page.filter(|page| page.total <= STREAMS_MAX) else { return Ok(None) };
            let streams = page.streams.unwrap_or_default();
            let is_last = streams.is_empty() || all.len() + streams.len() >= page.total;
            all.extend(streams);
            if is_last {
                return Ok(Some(all));
            }
        }
    }
}
