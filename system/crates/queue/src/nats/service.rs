//! A service behind NATS JetStream: its subject, its consumer, and the subject of its results.
//!
//! A run needs only the rights to publish, to ask for the consumer and to subscribe to the results. With the rights to ask
//! about streams and to hear advisories, it also sees what the server does with messages.

use std::sync::Arc;

use super::config::is_name;
use super::connect::failed;
use super::examine::OLDEST;
use super::{BACKEND, Inner, Nats, NatsConfig};
use crate::guest::Findings;
use crate::service::{Broker, Destination, Group, Load, Observed, Opening, Results, Terms};

mod consumer;
mod displacement;
mod given_up;
mod link;
mod neighbours;
mod results;
mod stored;
mod streams;
mod unheard;

use consumer::Consumer;
use link::Link;
use results::Tail;

/// The last word but one in the reply subject of our messages to a service. It shows them after the server has mapped their
/// subject to another.
pub(super) const SENDER_MARK: &str = "queuebench";

impl Broker for Nats {
    const TERMS: Option<Terms> =
        Some(Terms { id_header: Some(super::headers::ID), ..Terms::for_destination("subject") });

    fn examine_service<'a>(config: &'a NatsConfig, observed: Observed<'a>) -> Opening<'a, Findings> {
        Box::pin(async move {
            let mut findings = Findings::for_backend(BACKEND);
            let mut link = Link::open(config, 64).await?;
            if let Some(name) = observed.dead_letters
                && link.streams_that_store(name).await?.is_some_and(|streams| streams.is_empty())
            {
                findings
                    .cautions
                    .push(format!("no stream stores the dead letters in `{name}`; check its name"));
            }
            let Some(results) = observed.results else {
                // Only the advisories then tell a message that is done from one that the service gave up on.
                let group = observed.group.unwrap_or_default();
                let (stream, name) = group.split_once('/').unwrap_or(("*", group));
                if (stream == "*" || is_name(stream))
                    && is_name(name)
                    && given_up::subscribe(&mut link, stream, name).await?.is_none()
                {
                    findings.cautions.push(format!(
                        "a message that the consumer gives up on may count as processed, since queuebench lacks the right to subscribe to \
                         `$JS.EVENT.ADVISORY.CONSUMER.*.{stream}.{name}`"
                    ));
                }
                return Ok(findings);
            };
            // An older server does not say which subject a republished message had.
            findings.version(Some(&link.client.server_info().version), OLDEST);
            if link.streams_that_store(results).await?.is_none() {
                findings.cautions.push(
                    "a result counts even if its stream refuses it, since queuebench may not ask `$JS.API.STREAM.NAMES` and \
                     `$JS.API.STREAM.INFO.*`"
                        .to_owned(),
                );
            }
            Ok(findings)
        })
    }

    fn displacements<'a>(config: &'a NatsConfig, load: &'a Load) -> Opening<'a, Vec<String>> {
        Box::pin(displacement::find(config, load))
    }

    fn attach<'a>(config: &'a NatsConfig, to: &'a Destination) -> Opening<'a, Self> {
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
            let config = NatsConfig {
                stream: String::new(),
                subject: subject.clone(),
                schedules: false,
                ..config.clone()
            };
            let mut inner = Inner::new(config, link.jetstream());
            inner.published = Some(to.published.clone());
            Ok(Self { inner: Arc::new(inner) })
        })
    }

    fn watch<'a>(config: &'a NatsConfig, to: &'a Destination, group: &'a str) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move { Ok(Box::new(Consumer::find(config, to, group).await?) as _) })
    }

    fn read<'a>(config: &'a NatsConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move { Ok(Box::new(Tail::open(config, from).await?) as _) })
    }
}
