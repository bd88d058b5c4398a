//! Finds out whether our messages lie behind another producer's open transaction.
//!
//! A service that reads only what is committed gets none of those. Its own setting does not show, so any service may be
//! such a one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::Offset;
use rdkafka::consumer::BaseConsumer;

use super::{Offsets, ask_offsets, count_partitions, fetcher, new_status};
use crate::QueueError;
use crate::kafka::admin::{Probe, failed};
use crate::kafka::{KafkaConfig, token};
use crate::service::{Destination, Gap, Published};

/// The topic that we send to.
pub(super) struct Input {
    topic: String,
    published: Published,
    /// For it, a log ends at its first open transaction.
    client: Arc<BaseConsumer<Probe>>,
    /// Our last message in each partition, and the look that first knew of just these.
    ours: Offsets,
    sent_at: Instant,
    state: State,
}

enum State {
    /// Nothing has hidden our last messages since this look.
    Readable(Instant),
    Hidden,
    Unknown(QueueError),
}

impl Input {
    pub(super) fn open(config: &KafkaConfig, to: &Destination) -> Result<Self, QueueError> {
        let client = token::create(&fetcher(config), Probe(new_status()))
            .map_err(|error| failed(&format!("watching the topic `{}`", to.name), &error))?;
        let now = Instant::now();
        Ok(Self {
            topic: to.name.clone(),
            published: to.published.clone(),
            client,
            ours: Offsets::new(),
            sent_at: now,
            state: State::Readable(now),
        })
    }

    /// Asks the broker, unless all that we have sent is known to be readable.
    pub(super) fn look(&mut self) {
        let now = Instant::now();
        let mut ours = Offsets::new();
        for (partition, offset) in self.published.last_offsets() {
            ours.insert((self.topic.clone(), partition.cast_signed()), offset.try_into().unwrap_or(u64::MAX));
        }
        if ours != self.ours {
            self.ours = ours;
            self.sent_at = now;
        } else if matches!(self.state, State::Readable(_)) {
            return;
        }
        if matches!(self.state, State::Unknown(_)) {
            // A client without partitions goes on asking a leader that has died, until it is made to ask for the topic.
            drop(count_partitions(&self.client, &self.topic));
        }
        self.state = match ask_offsets(&self.client, self.ours.keys(), Offset::End) {
            Ok(ends) if self.ours.iter().all(|(partition, last)| ends.get(partition) > Some(last)) => {
                State::Readable(now)
            }
            Ok(_) => State::Hidden,
            Err(error) => {
                State::Unknown(failed(&format!("asking for the offsets of `{}`", self.topic), &error))
            }
        };
        // The client has no partitions, so this only takes the events that would pile up.
        while self.client.poll(Duration::ZERO).is_some() {}
    }

    /// Why the service may not have had our messages, or not for long. A transaction that ended early in the wait after our
    /// last message excuses nothing.
    pub(super) fn gap(&self) -> Option<Gap> {
        match &self.state {
            State::Readable(since) if since.elapsed() >= since.duration_since(self.sent_at) => None,
            State::Readable(_) | State::Hidden => {
                let cause = format!(
                    "another producer's open transaction in the topic `{}` hid messages of the run from a service that reads \
                     only what is committed",
                    self.topic
                );
                Some(Gap { cause, explains_missing: true })
            }
            State::Unknown(error) => Some(Gap::unseen(error)),
        }
    }
}
