//! Tells a stream from a later one of the same name.
//!
//! A new stream has a new creation time. But older servers also change that time for a stream that stays, as when two
//! clients of a cluster create it at once (nats-server 8449 and 8470). A consumer ends with its stream. So a consumer that
//! is still there proves that the stream is the same.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use queuebench_nats_admin as admin;

use super::connect::failed;
use super::{BACKEND, Inner};
use crate::{DepthError, QueueError};

/// Creation times, in nanoseconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    stream_ns: i128,
    /// Of each group's consumer, when this client first subscribed.
    consumers_ns: BTreeMap<String, i128>,
}

impl Inner {
    pub(super) async fn pin_identity(&self) -> Result<(), QueueError> {
        let stream_ns = self.stream_created_ns().await?;
        self.identity.lock().get_or_insert(Identity { stream_ns, consumers_ns: BTreeMap::new() });
        Ok(())
    }

    /// Adds a group's consumer to the identity, if that is pinned.
    pub(super) async fn pin_consumer(&self, group: &str) -> Result<(), QueueError> {
        if self.identity.lock().is_none() {
            return Ok(());
        }
        if let Some(created_ns) = self.consumer_created_ns(group).await?
            && let Some(identity) = &mut *self.identity.lock()
        {
            identity.consumers_ns.entry(group.to_owned()).or_insert(created_ns);
        }
        Ok(())
    }

    /// Fails if the identity is pinned, and another stream has taken the name.
    pub(super) async fn check_identity(&self) -> Result<(), DepthError> {
        let Some(pinned) = self.identity.lock().clone() else { return Ok(()) };
        let stream_ns = self.stream_created_ns().await?;
        if stream_ns == pinned.stream_ns {
            return Ok(());
        }
        // A client that has neither subscribed nor published has lost nothing.
        let is_unused =
            pinned.consumers_ns.is_empty() && self.connections.counters.read(None).acknowledged == 0;
        if !is_unused && !self.still_has_a_consumer(&pinned).await? {
            return Err(DepthError::gone(BACKEND, &"another stream has taken its name"));
        }
        if let Some(identity) = &mut *self.identity.lock() {
            identity.stream_ns = stream_ns;
        }
        Ok(())
    }

    async fn still_has_a_consumer(&self, pinned: &Identity) -> Result<bool, QueueError> {
        for (group, created_ns) in &pinned.consumers_ns {
            if self.consumer_created_ns(group).await? == Some(*created_ns) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Also notes the stream's limit on the size of a message, which comes with the same answer.
    async fn stream_created_ns(&self) -> Result<i128, QueueError> {
        let info = admin::stream::info(&self.js, &self.config.stream).await.map_err(failed)?;
        let limit = usize::try_from(info.config.max_message_size).ok().filter(|limit| *limit > 0);
        self.max_message_size.store(limit.unwrap_or(usize::MAX), Relaxed);
        Ok(info.created.unix_timestamp_nanos())
    }

    /// `None` if the consumer does not exist.
    async fn consumer_created_ns(&self, group: &str) -> Result<Option<i128>, QueueError> {
        let info = admin::consumer::info(&self.js, &self.config.stream, group).await.map_err(failed)?;
        Ok(info.map(|info| info.created.unix_timestamp_nanos()))
    }
}
