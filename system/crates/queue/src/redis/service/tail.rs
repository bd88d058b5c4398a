//! Reads the stream of a service's results, and finds out whether it lost one before we had read it.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::super::connection::ConnectionError;
use super::super::control::Control;
use super::super::entry::EntryId;
use super::super::failed;
use super::super::resp::{Malformed, Reply};
use super::extent::Extent;
use super::neighbours;
use crate::QueueError;
use crate::message::Message;
use crate::service::{Destination, Gap, Place, Results, Role};

const RESULTS_AT_ONCE: &[u8] = b"512";
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const FINISH_LIMIT: Duration = Duration::from_secs(4);

pub(super) struct Tail {
    control: Control,
    stream: String,
    role: Role,
    input_name: Option<String>,
    field: Bytes,
    block_ms: String,
    /// The stream when we began; `None` if the user may not ask.
    start: Option<Extent>,
    /// The oldest entry that was read since, and how many were.
    first: Option<EntryId>,
    count: u64,
    /// The newest entry that was read. So a broken connection hides none.
    last: EntryId,
    /// `None` unless they are wanted.
    places: Option<Vec<Place>>,
}

impl Tail {
    /// A stream that does not exist yet is read from its beginning.
    pub(super) async fn open(
        control: Control,
        from: &Destination,
        block_ms: u64,
    ) -> Result<Self, ConnectionError> {
        let start = Extent::ask(&control, &from.name).await?;
        let mut tail = Self {
            control,
            stream: from.name.clone(),
            role: from.role,
            input_name: from.input_name.clone(),
            field: super::field_of(from),
            block_ms: block_ms.to_string(),
            start,
            first: None,
            count: 0,
            last: EntryId::default(),
            places: (from.role == Role::Stage).then(Vec::new),
        };
        tail.last = match start {
            Some(start) => start.last,
            None => tail.newest("+", "-").await?.unwrap_or_default(),
        };
        // This shows whether we may read. Nothing of ours is among the entries yet.
        let after = tail.last.to_string();
        let next: &[&[u8]] =
            &[b"XREAD", b"COUNT", b"1", b"STREAMS", tail.stream.as_bytes(), after.as_bytes()];
        tail.control.request(next).await?;
        Ok(tail)
    }

    /// The newest entry within a range of ids.
    async fn newest(&self, end: &str, start: &str) -> Result<Option<EntryId>, ConnectionError> {
        let command: &[&[u8]] =
            &[b"XREVRANGE", self.stream.as_bytes(), end.as_bytes(), start.as_bytes(), b"COUNT", b"1"];
        let mut reply = self.control.request(command).await?;
        if reply.list()? == 0 {
            return Ok(None);
        }
        reply.list()?;
        Ok(Some(EntryId::read(reply.word()?).ok_or(Malformed)?))
    }

    async fn read(&mut self, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        let after = self.last.to_string();
        let stream = self.stream.as_bytes();
        let block_ms = self.block_ms.as_bytes();
        let command: &[&[u8]] =
            &[b"XREAD", b"COUNT", RESULTS_AT_ONCE, b"BLOCK", block_ms, b"STREAMS", stream, after.as_bytes()];
        let mut reply = self.control.request(command).await?;
        Ok(self.take_entries(&mut reply, None, into)?)
    }

    /// Reads the entries up to `end` that are still there.
    async fn read_until(&mut self, end: EntryId, into: &mut Vec<Message>) -> Result<(), ConnectionError> {
        while self.last < end {
            let before = self.last;
            let after = before.to_string();
            let command: &[&[u8]] =
                &[b"XREAD", b"COUNT", RESULTS_AT_ONCE, b"STREAMS", self.stream.as_bytes(), after.as_bytes()];
            let mut reply = self.control.request(command).await?;
            self.take_entries(&mut reply, Some(end), into)?;
            if self.last == before {
                break;
            }
        }
        Ok(())
    }

    /// Every field becomes a header. The body is the field of that name, or else the first.
    fn take_entries(
        &mut self,
        reply: &mut Reply,
        end: Option<EntryId>,
        into: &mut Vec<Message>,
    ) -> Result<(), Malformed> {
        if reply.list()? == 0 {
            return Ok(());
        }
        // The name of the stream comes before its entries.
        reply.list()?;
        reply.skip()?;
        for _ in 0..reply.list()? {
            reply.list()?;
            let id = EntryId::read(reply.word()?).ok_or(Malformed)?;
            if end.is_some_and(|end| id > end) {
                break;
            }
            let mut headers = Vec::new();
            for _ in 0..reply.list()? / 2 {
                headers.push((reply.text()?, reply.text()?));
            }
            let body = headers.iter().find(|(name, _)| *name == self.field).or(headers.first());
            let payload = body.map(|(_, value)| value.clone()).unwrap_or_default();
            into.push(Message { headers, ..Message::new(payload) });
            if let Some(places) = &mut self.places {
                places.push(Place { partition: 0, offset: id.offset() });
            }
            self.first.get_or_insert(id);
            self.count += 1;
            self.last = id;
        }
        Ok(())
    }

    /// A service may create the stream with its first result. Until then, it looks like one whose name is mistyped.
    fn awaits_first_result(&self) -> bool {
        self.role == Role::Main && self.count == 0
    }

    /// Reads to the end, and returns why a result may have escaped us.
    async fn reconcile(&mut self, into: &mut Vec<Message>) -> Result<Option<String>, ConnectionError> {
        let Some((start, end)) = self.start.zip(Extent::ask(&self.control, &self.stream).await?) else {
            return self.reconcile_without_counts(into).await;
        };
        self.read_until(end.last, into).await?;
        let is_absent = end == Extent::default();
        let stream = &self.stream;
        if is_absent && let Some(input) = &self.input_name {
            return Ok(neighbours::find(self.control.config(), input).await?.doubt_about_absent(stream));
        }
        if is_absent && self.awaits_first_result() {
            return Ok(Some(format!(
                "there is no stream `{stream}`, not even after the load: check --results"
            )));
        }
        let added_before = start.counts.map_or(0, |counts| counts.added);
        let unread = end.counts.and_then(|counts| counts.added.checked_sub(added_before + self.count));
        Ok(match unread {
            Some(0) => None,
            Some(unread) => Some(format!(
                "{unread} entries of `{stream}` were deleted or trimmed before queuebench could read them"
            )),
            None if end.length != start.length + self.count || end.last > self.last => Some(format!(
                "entries of `{stream}` were deleted or trimmed, and its broker does not tell whether queuebench had read them"
            )),
            None => None,
        })
    }

    /// Looks for signs of removal with the rights that reading needs.
    async fn reconcile_without_counts(
        &mut self,
        into: &mut Vec<Message>,
    ) -> Result<Option<String>, ConnectionError> {
        let end = self.newest("+", "-").await?;
        self.read_until(end.unwrap_or_default(), into).await?;
        if end.is_none() && self.awaits_first_result() {
            return Ok(Some(format!(
                "the stream `{}` does not exist or is empty, and only `XINFO STREAM` shows whether it ever had a result: check \
                 --results",
                self.stream
            )));
        }
        let is_first_gone = match self.first.map(|first| first.to_string()) {
            Some(first) => self.newest(&first, &first).await?.is_none(),
            None => false,
        };
        // An empty stream may have lost all that it got.
        let is_last_gone = end.is_none_or(|end| end < self.last);
        Ok((is_first_gone || is_last_gone).then(|| {
            format!(
                "entries of `{}` may have been removed before queuebench read them, which only `XINFO STREAM` shows",
                self.stream
            )
        }))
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

    fn finish<'a>(&'a mut self, into: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            let cause = match timeout(FINISH_LIMIT, self.reconcile(into)).await {
                Ok(Ok(cause)) => cause?,
                Ok(Err(error)) => format!("queuebench could not read the last results: {error}"),
                Err(_) => format!("queuebench could not read the last results within {FINISH_LIMIT:?}"),
            };
            Some(Gap { cause, explains_missing: true })
        })
    }

    fn take_places(&mut self) -> Vec<Place> {
        self.places.as_mut().map(std::mem::take).unwrap_or_default()
    }
}
