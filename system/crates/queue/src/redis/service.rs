//! A service behind Redis: its stream, the pending entries of its group, and the stream of its results.
//!
//! A message's body is one field of an entry, and each of its headers another.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::connection::ConnectionError;
use super::control::Control;
use super::entry::EntryId;
use super::publisher::Layout;
use super::resp::{Malformed, Reply};
use super::{Redis, RedisConfig, failed};
use crate::message::Message;
use crate::service::{
    Broker, Destination, Gap, Group, GroupState, Opening, PartitionState, Results, Sight, Terms,
};
use crate::{ClientKind, Options, QueueError};

/// One look lists at most so many pending entries. Later ones count as not passed.
const PENDING_MAX: usize = 10_000;
const RESULTS_AT_ONCE: &[u8] = b"512";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Broker for Redis {
    const TERMS: Option<Terms> = Some(Terms { has_fields: true, ..Terms::of("stream") });

    fn attach<'a>(config: &'a RedisConfig, options: &'a Options, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(async move {
            ClientKind::of(options, super::BACKEND)?.expect_tuned(super::BACKEND)?;
            let config = of_stream(config, to);
            let control = Arc::new(Control::open(Arc::clone(&config)).await?);
            // A user who may only write cannot ask, and learns of a misspelt name from the rejections.
            if let Ok(mut kind) = control.request(&[b"TYPE", to.name.as_bytes()]).await
                && kind.text().is_ok_and(|kind| kind != "stream")
            {
                return Err(failed(&format!("there is no stream `{}`", to.name)));
            }
            let layout =
                Arc::new(Layout { payload: field_of(to), before_header: b"", options: &[b"NOMKSTREAM"] });
            Ok(Self { layout, ..Self::new(config, control) })
        })
    }

    fn watch<'a>(
        config: &'a RedisConfig,
        to: &'a Destination,
        group: &'a str,
    ) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move {
            let control = Control::open(of_stream(config, to)).await?;
            let group = ConsumerGroup {
                control,
                stream: to.name.clone(),
                name: group.to_owned(),
                first_total: None,
                first_removed: None,
            };
            // The right to list pending entries is needed later, when there are some.
            group.pending().await.map_err(|error| group.cannot_ask(&error))?;
            Ok(Box::new(group) as _)
        })
    }

    fn read<'a>(config: &'a RedisConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move {
            let mut tail = Tail {
                control: Control::open(of_stream(config, from)).await?,
                stream: from.name.clone(),
                field: field_of(from),
                block_ms: (config.answer_timeout_ms / 2).max(1).to_string(),
                last: EntryId(0, 0),
            };
            let moved = tail.move_to_end().await;
            moved.map_err(|error| failed(&format!("reading the stream `{}`: {error}", from.name)))?;
            Ok(Box::new(tail) as _)
        })
    }
}

fn of_stream(config: &RedisConfig, destination: &Destination) -> Arc<RedisConfig> {
    Arc::new(RedisConfig { stream: destination.name.clone(), ..config.clone() })
}

fn field_of(destination: &Destination) -> Bytes {
    destination.field.clone().map_or(Layout::OURS.payload, Bytes::from)
}

struct ConsumerGroup {
    control: Control,
    stream: String,
    name: String,
    /// The entries that the stream had ever had at the first look.
    first_total: Option<u64>,
    /// Those of them that were gone.
    first_removed: Option<u64>,
}

impl ConsumerGroup {
    fn cannot_ask(&self, error: &ConnectionError) -> QueueError {
        match error {
            ConnectionError::Refused(reason) if reason.starts_with("NOGROUP") => self.absent(),
            _ => failed(&format!("asking for the group `{}`: {error}", self.name)),
        }
    }

    fn absent(&self) -> QueueError {
        failed(&format!("the stream `{}` has no group `{}`", self.stream, self.name))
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
            // Asked first, so that an entry which was read and then removed counts as read.
            let removed = self.control.end().await.map(|end| end.removed);
            self.first_removed = self.first_removed.or(removed);
            let groups = self.control.groups().await.map_err(|error| self.cannot_ask(&error))?;
            let group =
                groups.into_iter().find(|group| group.name == self.name).ok_or_else(|| self.absent())?;
            // Asked second, so that an entry which was delivered and is not listed has been acknowledged.
            let pending = match group.pending {
                0 => Vec::new(),
                _ => self.pending().await.map_err(|error| self.cannot_ask(&error))?,
            };
            let untouched = group.last_delivered.offset().saturating_add(1);
            let unlisted = pending.get(PENDING_MAX - 1).map(|last| last + 1);
            let total = group.entries_read.zip(group.lag).map(|(read, lag)| read + lag);
            let total = total.or(group.lag.filter(|_| group.last_delivered == EntryId(0, 0)));
            self.first_total = self.first_total.or(total);
            let has_removed =
                removed > self.first_removed && group.entries_read.is_some_and(|read| removed > Some(read));
            Ok(GroupState {
                members: Some(group.consumers),
                gap: has_removed.then(Gap::removed),
                other_partitions: Vec::new(),
                deliveries: None,
                lag: group.lag.map(|lag| group.pending + lag),
                added: total.zip(self.first_total).map(|(total, first)| total.saturating_sub(first)),
                partitions: vec![PartitionState {
                    passed: unlisted.map_or(untouched, |unlisted| unlisted.min(untouched)),
                    pending,
                    untouched,
                }],
            })
        })
    }
}

struct Tail {
    control: Control,
    stream: String,
    field: Bytes,
    block_ms: String,
    /// The newest entry that was read. So a broken connection hides none.
    last: EntryId,
}

impl Tail {
    /// A stream that does not exist yet is read from its beginning.
    async fn move_to_end(&mut self) -> Result<(), ConnectionError> {
        let newest: &[&[u8]] = &[b"XREVRANGE", self.stream.as_bytes(), b"+", b"-", b"COUNT", b"1"];
        let mut reply = self.control.request(newest).await?;
        self.take_entries(&mut reply, &mut Vec::new())?;
        // This shows whether we may read. Nothing of ours is among the entries yet.
        let after = self.last.to_string();
        let next: &[&[u8]] =
            &[b"XREAD", b"COUNT", b"1", b"STREAMS", self.stream.as_bytes(), after.as_bytes()];
        self.control.request(next).await.map(drop)
    }

    async fn read(&mut self, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let after = self.last.to_string();
        let stream = self.stream.as_bytes();
        let block_ms = self.block_ms.as_bytes();
        let command: &[&[u8]] =
            &[b"XREAD", b"COUNT", RESULTS_AT_ONCE, b"BLOCK", block_ms, b"STREAMS", stream, after.as_bytes()];
        let mut reply = self.control.request(command).await?;
        if reply.list()? > 0 {
            reply.list()?;
            reply.skip()?;
            self.take_entries(&mut reply, into)?;
        }
        Ok(())
    }

    /// Every field becomes a header. The body is the field of that name, or else the first.
    fn take_entries(&mut self, reply: &mut Reply, into: &mut Vec<Message>) -> Result<(), Malformed> {
        for _ in 0..reply.list()? {
            reply.list()?;
            self.last = EntryId::read(reply.word()?).ok_or(Malformed)?;
            let mut headers = Vec::new();
            for _ in 0..reply.list()? / 2 {
                headers.push((reply.text()?, reply.text()?));
            }
            let body = headers.iter().find(|(name, _)| *name == self.field).or(headers.first());
            let payload = body.map(|(_, value)| value.clone()).unwrap_or_default();
            into.push(Message { headers, ..Message::new(payload) });
        }
        Ok(())
    }
}

impl Results for Tail {
    fn receive<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            let before = into.len();
            while into.len() == before {
                match self.read(into).await {
                    Ok(()) => {}
                    Err(ConnectionError::Refused(reason)) => return Err(failed(&reason)),
                    Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
                }
            }
            Ok(())
        })
    }
}
