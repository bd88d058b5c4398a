//! Checks that the topic is still the one that was opened.

use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;

use super::{Admin, FoundTopic, failed};
use crate::kafka::identity::TopicId;
use crate::kafka::{BACKEND, native};
use crate::{DepthError, QueueError};

/// How long a check waits for each answer.
const CHECK_LIMIT: Duration = Duration::from_secs(1);

impl Admin {
    /// Remembers the topic's id, if the brokers have one.
    pub(in crate::kafka) fn pin_identity(&self) -> Result<(), QueueError> {
        let limit = self.config.connect_timeout();
        let found = self.find_topic(Instant::now() + limit)?;
        let Some(found) = found.filter(|found| found.partitions == self.config.partitions as usize) else {
            return Err(failed("opening the topic", &"it has changed meanwhile"));
        };
        if let Some(id) = self.ask_id(found, limit)? {
            self.pinned.get_or_init(|| id);
        }
        Ok(())
    }

    pub(in crate::kafka) fn pinned(&self) -> Option<&TopicId> {
        self.pinned.get()
    }

    /// Fails if a broker answers that the topic does not exist. Asking for its offsets would only time out. A pinned topic
    /// must also show its id.
    pub(in crate::kafka) fn check_not_gone(&self) -> Result<(), DepthError> {
        let found = match self.find_topic(Instant::now() + CHECK_LIMIT) {
            Ok(None) => return Err(DepthError::gone(BACKEND, &"unknown topic or partition")),
            _ if self.pinned().is_none() => return Ok(()),
            Ok(Some(found)) => found,
            Err(error) => return Err(error.into()),
        };
        if self.ask_id(found, CHECK_LIMIT)?.is_some_and(|id| Some(&id) != self.pinned()) {
            return Err(DepthError::gone(BACKEND, &"another topic has taken its name"));
        }
        Ok(())
    }

    /// Asks a leader of the topic. Another broker may be down, or know only the topic before.
    fn ask_id(&self, found: FoundTopic, limit: Duration) -> Result<Option<TopicId>, QueueError> {
        let id = native::topic_id(self.probe.client(), found.first_leader, &self.config.topic, limit);
        id.map(TopicId::new).map_err(|error| failed("asking for the topic's id", &error))
    }
}
