//! Notices messages that a consumer has passed without an acknowledgement.
//!
//! The floor moves over a message whose deliveries are used up, or that the service ends with `+TERM`, as it does over one
//! that is done. The server tells the difference in advisories, to anybody who listens.

use async_nats::Subscriber;
use async_nats::jetstream::consumer::Info;
use futures_util::stream::{Select, select};
use futures_util::{FutureExt as _, StreamExt as _};
use serde::Deserialize;
use tokio::task::coop::unconstrained;

use super::link::{Link, Trouble};
use crate::QueueError;
use crate::nats::NatsConfig;
use crate::nats::connect::failed;
use crate::service::Gap;

/// The library drops advisories while so many wait for the next look.
const ADVISORIES_MAX: usize = 4_096;
/// The server's own reasons for ending a message.
const REMOVED: [&str; 2] = ["Message deleted by stream limits", "Unacknowledged message was deleted"];

pub(super) struct GivenUp {
    /// `None` if we may not subscribe to them. They have a connection of their own, so that a flood fails no look.
    advisories: Option<(Link, Select<Subscriber, Subscriber>)>,
    /// The messages up to this sequence number are older than the run.
    last_old: u64,
    first_redelivered: usize,
    gap: Option<Gap>,
}

#[derive(Deserialize)]
struct Advisory {
    #[serde(rename = "type")]
    kind: String,
    stream_seq: u64,
    #[serde(default)]
    reason: String,
}

/// The advisories about the messages that a consumer gives up on; `None` if we may not hear them.
pub(super) async fn subscribe(
    link: &mut Link,
    stream: &str,
    consumer: &str,
) -> Result<Option<Select<Subscriber, Subscriber>>, QueueError> {
    let subject = |event: &str| format!("$JS.EVENT.ADVISORY.CONSUMER.{event}.{stream}.{consumer}");
    let subscribed = async {
        let used_up = link.subscribe(&subject("MAX_DELIVERIES")).await?;
        Ok::<_, Trouble>(select(used_up, link.subscribe(&subject("MSG_TERMINATED")).await?))
    };
    match subscribed.await {
        Ok(advisories) => Ok(Some(advisories)),
        Err(trouble) if trouble.is_refusal() => Ok(None),
        Err(trouble) => Err(failed(format!("subscribing to the consumer's advisories: {trouble}"))),
    }
}

impl GivenUp {
    pub(super) async fn listen(config: &NatsConfig, first: &Info) -> Result<Self, QueueError> {
        let mut link = Link::open(config, ADVISORIES_MAX).await?;
        let advisories = subscribe(&mut link, &first.stream_name, &first.name).await?;
        Ok(Self {
            advisories: advisories.map(|advisories| (link, advisories)),
            last_old: first.delivered.stream_sequence + first.num_pending,
            first_redelivered: first.num_redelivered,
            gap: None,
        })
    }

    pub(super) fn gap(&mut self, info: &Info) -> Option<Gap> {
        if let Some((link, advisories)) = &mut self.advisories {
            let waiting = std::iter::from_fn(|| unconstrained(advisories.next()).now_or_never().flatten());
            for message in waiting.take(2 * ADVISORIES_MAX) {
                if let Ok(advisory) = serde_json::from_slice::<Advisory>(&message.payload)
                    && advisory.stream_seq > self.last_old
                {
                    self.gap.get_or_insert_with(|| advisory.gap());
                }
            }
            // The server sends each advisory only once.
            if let Some(trouble) = link.take_trouble()
                && !trouble.is_refusal()
            {
                let cause =
                    format!("queuebench may have missed that its consumer gave up on messages: {trouble}");
                self.gap.get_or_insert(Gap { cause, explains_missing: true });
            }
        } else if info.config.max_deliver > 0
            && info.num_redelivered > info.num_ack_pending + self.first_redelivered
        {
            // The server goes on counting a message as redelivered when its deliveries are used up, unless it had only one.
            self.gap.get_or_insert_with(used_up);
        }
        self.gap.clone()
    }
}

impl Advisory {
    fn gap(&self) -> Gap {
        if self.kind.ends_with("max_deliver") {
            used_up()
        } else if REMOVED.contains(&self.reason.as_str()) {
            let cause = "the broker removed messages before the service acknowledged them, as a limit on length or age does";
            Gap { cause: cause.to_owned(), explains_missing: true }
        } else {
            Gap { cause: "it gave up on messages with `+TERM`".to_owned(), explains_missing: false }
        }
    }
}

fn used_up() -> Gap {
    let cause = "its consumer gave up on messages after `max_deliver` deliveries without an acknowledgement";
    Gap { cause: cause.to_owned(), explains_missing: false }
}
