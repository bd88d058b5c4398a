//! Watches a service's consumer group: its position, its pending entries and its lag.

use std::time::Instant;

use futures_util::future::BoxFuture;

use super::super::connection::ConnectionError;
use super::super::control::{self, Control};
use super::super::entry::EntryId;
use super::super::failed;
use super::super::resp::Malformed;
use super::extent::Extent;
use super::neighbours;
use super::removal::{Look, Removals};
use crate::QueueError;
use crate::service::{
    Destination, Gap, Group, GroupState, Neighbours, OtherPartition, PartitionState, Role, Sight,
    did_you_mean,
};

/// One look lists at most so many pending entries. Later ones count as not passed.
const PENDING_MAX: usize = 10_000;

pub(super) struct ConsumerGroup {
    control: Control,
    stream: String,
    name: String,
    role: Role,
    /// The offset after the stream's last entry at the first look.
    first_end: Option<u128>,
    /// The entries that the stream had ever had at the first look.
    first_added: Option<u64>,
    removals: Option<Removals>,
}

impl ConsumerGroup {
    pub(super) async fn open(control: Control, to: &Destination, name: &str) -> Result<Self, QueueError> {
        let group = Self {
            control,
            stream: to.name.clone(),
            role: to.role,
            first_end: None,
            name: name.to_owned(),
            first_added: None,
            removals: None,
        };
        // The right to list pending entries is needed later, when there are some.
        match group.pending().await {
            Ok(_) => Ok(group),
            Err(ConnectionError::Refused(reason)) if reason.starts_with("NOGROUP") => {
                Err(match group.control.groups().await {
                    Err(ConnectionError::Refused(reason)) if reason.contains("no such key") => {
                        failed(&format!("there is no stream `{}`", to.name))
                    }
                    known => group.absent(&known.unwrap_or_default()),
                })
            }
            Err(error) => Err(group.cannot_ask(&error)),
        }
    }

    fn as_stage(&mut self, stream: Option<Extent>, position: &PartitionState) -> OtherPartition {
        let end = stream.map_or(position.untouched, |stream| stream.last.offset().saturating_add(1));
        let first_end = *self.first_end.get_or_insert(end);
        // An entry from before the run may be pending for ever.
        let oldest = position.pending.iter().find(|offset| **offset >= first_end);
        let passed = oldest.map_or(position.passed, |oldest| position.passed.min(*oldest));
        OtherPartition {
            position: position.clone(),
            ..OtherPartition::of_stage(&self.stream, first_end, passed, end)
        }
    }

    fn cannot_ask(&self, error: &ConnectionError) -> QueueError {
        match error {
            ConnectionError::Refused(reason) if reason.starts_with("NOGROUP") => self.absent(&[]),
            _ => failed(&format!("asking for the group `{}`: {error}", self.name)),
        }
    }

    fn absent(&self, known: &[control::Group]) -> QueueError {
        let hint = did_you_mean(&self.name, known.iter().map(|group| group.name.as_str()));
        failed(&format!("the stream `{}` has no group `{}`{hint}", self.stream, self.name))
    }

    /// The offsets of the oldest entries that were delivered and not acknowledged.
    async fn pending(&self) -> Result<Vec<u128>, ConnectionError> {
        let most = PENDING_MAX.to_string();
        let command: &[&[u8]] =
            &[b"XPENDING", self.stream.as_bytes(), self.name.as_bytes(), b"-", b"+", most.as_bytes()];
        let mut reply = self.control.request(command).await?;
        let mut offsets = Vec::new();
        for _ in 0..reply.list()? {
            let details = reply.list()?;
            offsets.push(EntryId::read(reply.word()?).ok_or(Malformed)?.offset());
            (1..details).try_for_each(|_| reply.skip())?;
        }
        Ok(offsets)
    }
}

impl Group for ConsumerGroup {
    fn sight(&self) -> Sight {
        Sight::Acknowledgements
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        Box::pin(async move {
            let stream =
                Extent::ask(&self.control, &self.stream).await.map_err(|error| self.cannot_ask(&error))?;
            let groups = self.control.groups().await.map_err(|error| self.cannot_ask(&error))?;
            let group =
                groups.into_iter().find(|group| group.name == self.name).ok_or_else(|| self.absent(&[]))?;
            // Asked last, so that an entry which was delivered and is not listed has been acknowledged.
            let pending = match group.pending {
                0 => Vec::new(),
                _ => self.pending().await.map_err(|error| self.cannot_ask(&error))?,
            };
            let delivered = group.last_delivered.offset();
            let gap = match stream {
                Some(stream) => {
                    let look = Look { stream, delivered, read: group.entries_read, at: Instant::now() };
                    self.removals.get_or_insert_with(|| Removals::new(look)).check(look, &pending)
                }
                None => Some(Gap {
                    cause: "its stream may have lost entries, which only `XINFO STREAM` shows: allow the user that".to_owned(),
                    explains_missing: true,
                }),
            };
            let added = stream.and_then(|stream| stream.counts).map(|counts| counts.added);
            self.first_added = self.first_added.or(added);
            let untouched = delivered.saturating_add(1);
            let unlisted = pending.get(PENDING_MAX - 1).map(|last| last + 1);
            let lag = unread(&group, stream).map(|unread| group.pending + unread);
            let position = PartitionState {
                passed: unlisted.map_or(untouched, |unlisted| unlisted.min(untouched)),
                pending,
                untouched,
                undelivered: Some(untouched),
            };
            let stage = (self.role == Role::Stage).then(|| self.as_stage(stream, &position));
            Ok(GroupState {
                members: Some(group.consumers),
                gap,
                lag,
                added: added.zip(self.first_added).map(|(added, first)| added.saturating_sub(first)),
                partitions: vec![position],
                other_partitions: Vec::from_iter(stage),
                ..GroupState::default()
            })
        })
    }

    fn neighbours(&mut self) -> BoxFuture<'_, Result<Neighbours, QueueError>> {
        Box::pin(async move {
            let found = neighbours::find(self.control.config(), &self.stream).await;
            found.map_err(|error| failed(&format!("asking for other streams: {error}")))
        })
    }

    fn id(&self) -> String {
        format!("{}@{}", self.stream, self.name)
    }
}

/// Redis gives no lag before 7.0, or while a deleted entry lies ahead of the group. The stream's ends then tell it for a group
/// that has read all or nothing. Any other count would have to fetch each entry.
pub(super) fn unread(group: &control::Group, stream: Option<Extent>) -> Option<u64> {
    match stream {
        _ if group.lag.is_some() => group.lag,
        Some(stream) if stream.last <= group.last_delivered => Some(0),
        Some(stream) if stream.floor > group.last_delivered.offset() => Some(stream.length),
        _ => None,
    }
}
