//! The publisher: one pipelined `XADD` for each message.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::RedisConfig;
use super::backlog::Backlog;
use super::connection::{Connection, points_elsewhere};
use super::entry::EntryId;
use super::resp;
use crate::connections::every;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::service::Place;
use crate::wire::ReadRoom;
use crate::{Outcome, RejectReason, Token, UnknownReason};

/// The maximum number of messages in one write.
const BATCH: usize = 512;
/// With so many messages unanswered, further ones are collected into larger writes.
const BUSY: usize = 128;
/// How often the reply timeout is checked.
const CHECK: Duration = Duration::from_millis(250);

/// How an entry is added, and how its fields are named.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) payload: Bytes,
    pub(super) before_header: &'static [u8],
    /// The words between the stream and the id.
    pub(super) options: &'static [&'static [u8]],
}

impl Layout {
    pub(super) const OURS: Self =
        Self { payload: Bytes::from_static(super::PAYLOAD), before_header: super::HEADER, options: &[] };
}

/// The task of one publishing connection. It ends when the outbox is closed and every accepted message has an outcome,
/// or at once when `stop` is cancelled.
pub(super) struct Sender {
    pub(super) config: Arc<RedisConfig>,
    pub(super) layout: Arc<Layout>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) stop: CancellationToken,
}

impl Sender {
    pub(super) async fn run(self, connection: Connection) {
        let mut next = Some(connection);
        while let Some(connection) = next.take() {
            let mut pending = VecDeque::new();
            let ended =
                self.stop.run_until_cancelled(self.serve(connection, &mut pending)).await.unwrap_or(Ok(()));
            let reason = match &ended {
                Err(error) if error.kind() == io::ErrorKind::TimedOut => UnknownReason::TimedOut,
                _ => UnknownReason::Disconnected,
            };
            // These got no reply. The server may have stored them and does not deduplicate, so they are not resent.
            self.outbox.settle(pending.into_iter().map(|token| (token, Outcome::Unknown(reason))));
            if let Err(error) = ended {
                self.outbox.note_error(&error);
                next = self
                    .outbox
                    .reconnect(&self.stop, self.config.answer_timeout(), || Connection::connect(&self.config))
                    .await;
            }
        }
    }

    async fn serve(&self, connection: Connection, pending: &mut VecDeque<Token>) -> io::Result<()> {
        let Connection { stream, mut input, mut output, .. } = connection;
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (mut taken, mut outcomes, mut room) = (Vec::new(), Vec::new(), ReadRoom::default());
        let prefix = prefix(&self.config.stream, &self.layout);
        let mut check = every(CHECK);
        let mut waiting_since = Instant::now();
        let mut backlog = Backlog::default();
        // While many messages are unanswered, further ones wait until there are half as many. Without a backlog at the
        // server, any reply ends that wait too.
        let least = |pending: usize| if pending < BUSY { 1 } else { (pending / 2).min(BATCH) };
        // After the stream has moved, the replies to what was sent are still read: each is a clear outcome.
        let mut has_moved = false;
        loop {
            if has_moved && pending.is_empty() {
                return Err(io::Error::other("the stream has moved to another node"));
            }
            if !has_moved
                && output.is_empty()
                && (!backlog.is_present() || self.outbox.has(least(pending.len())))
            {
                self.outbox.take(BATCH, &mut taken);
                if !taken.is_empty() {
                    let now = Instant::now();
                    backlog.written(pending.len(), now);
                    if pending.is_empty() {
                        waiting_since = now;
                    }
                }
                for (message, token) in taken.drain(..) {
                    add(&mut output, &prefix, &self.layout, &message);
                    pending.push_back(token);
                }
            }
            if output.is_empty() && pending.is_empty() && self.outbox.is_drained() {
                return Ok(());
            }
            room.make(&mut input, 0);
            tokio::select! {
                biased;
                read = reader.read_buf(&mut input) => {
                    match read? {
                        0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                        bytes => room.note_read(bytes),
                    }
                    waiting_since = Instant::now();
                    has_moved |= settle(&self.outbox, &mut input, pending, &mut outcomes)?;
                    backlog.answered(outcomes.len(), waiting_since);
                    self.outbox.settle(outcomes.drain(..));
                }
                written = writer.write_buf(&mut output), if !output.is_empty() => {
                    written?;
                    if output.is_empty() {
                        writer.flush().await?;
                    }
                }
                () = self.outbox.has_at_least(least(pending.len())), if !has_moved && output.is_empty() && !self.outbox.is_drained() => {}
                _ = check.tick(), if !pending.is_empty() => {
                    if waiting_since.elapsed() > self.config.answer_timeout() {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
            }
        }
    }
}

/// Turns the complete replies in `input` into outcomes. Replies arrive in the order of the messages. Returns whether
/// one of them points to another node.
fn settle(
    outbox: &Outbox,
    input: &mut BytesMut,
    pending: &mut VecDeque<Token>,
    outcomes: &mut Vec<(Token, Outcome)>,
) -> io::Result<bool> {
    let mut has_moved = false;
    let malformed = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let sink_of_places = outbox.sink_of_places();
    let mut rest = &input[..];
    while let Some(length) = resp::whole(rest).map_err(malformed)? {
        let reply;
        (reply, rest) = rest.split_at(length);
        let outcome = match reply {
            [b'-', b'O', b'O', b'M', ..] => {
                outbox.rejected_by_full_server(&String::from_utf8_lossy(&reply[1..]))
            }
            [b'-', words @ ..] => {
                let words = String::from_utf8_lossy(words);
                has_moved |= words.split(' ').next().is_some_and(points_elsewhere);
                outbox.note_error(&words);
                outbox.rejected(RejectReason::Refused, &words)
            }
            [b'$', b'-', ..] => outbox.rejected(RejectReason::Refused, &"there is no such stream"),
            _ => Outcome::Acknowledged,
        };
        let token = pending.pop_front().ok_or_else(|| malformed(resp::Malformed))?;
        if let Some(sink) = sink_of_places
            && let Some(id) = id_in(reply)
        {
            sink.stored_at(token, Place { partition: 0, offset: id.offset() });
        }
        outcomes.push((token, outcome));
    }
    input.advance(input.len() - rest.len());
    Ok(has_moved)
}

/// The id in a reply to `XADD`, which is the line after its length.
fn id_in(reply: &[u8]) -> Option<EntryId> {
    let start = reply.iter().position(|byte| *byte == b'\n')? + 1;
    EntryId::read(reply[start..].trim_ascii_end())
}

/// The encoded words that are the same in every `XADD` to `stream`, up to the payload.
fn prefix(stream: &str, layout: &Layout) -> BytesMut {
    let mut prefix = BytesMut::new();
    for word in [&[b"XADD", stream.as_bytes()], layout.options, &[b"*", &layout.payload]].concat() {
        resp::word(&mut prefix, word);
    }
    prefix
}

/// Appends the command that adds `message` to the stream.
fn add(into: &mut BytesMut, prefix: &[u8], layout: &Layout, message: &Message) {
    let before_header = layout.before_header;
    let fields = 1
        + usize::from(!message.key.is_empty())
        + usize::from(!message.id.is_empty())
        + message.headers.len();
    into.reserve(message.payload.len() + 128);
    resp::begin(into, 3 + layout.options.len() + 2 * fields);
    into.extend_from_slice(prefix);
    resp::word(into, &message.payload);
    if !message.key.is_empty() {
        resp::word(into, super::KEY);
        resp::word(into, &message.key);
    }
    if !message.id.is_empty() {
        resp::word(into, super::ID);
        resp::word(into, message.id.as_bytes());
    }
    for (name, value) in &message.headers {
        resp::begin_word(into, before_header.len() + name.len());
        into.extend_from_slice(before_header);
        into.extend_from_slice(name);
        into.extend_from_slice(b"\r\n");
        resp::word(into, value);
    }
}
