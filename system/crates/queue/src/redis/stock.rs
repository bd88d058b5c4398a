//! `client = "stock"`: the `redis` crate's multiplexed connection, with the commands and batches of our own client.
//!
//! The library takes over a socket that is logged in, so addresses, TLS and clusters work alike for both clients.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, Pipeline, RedisConnectionInfo, ServerError, Value};
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::commands::{Claimed, Command, Commands, Shape, read_cursor};
use super::connection::{Connection, ConnectionError, points_elsewhere, within};
use super::entry::EntryId;
use super::resp::Malformed;
use super::{HEADER, ID, KEY, PAYLOAD, RedisConfig};
use crate::connections::boxed_task;
use crate::delivery::Entry;
use crate::message::{Message, MessageId};
use crate::outbox::Outbox;
use crate::outbox::pipelined::{self, Pipelined};
use crate::{Outcome, RejectReason, Token};

mod reader;

pub(super) use reader::Reader;

/// Room for the words of an `XADD` beside its payload.
const XADD_BYTES: usize = 160;

/// A connection of the library, and the task that drives it.
pub(super) struct Library {
    connection: MultiplexedConnection,
    stream: String,
    _driver: AbortOnDropHandle<()>,
}

impl Library {
    pub(super) async fn over(ours: Connection, config: &RedisConfig) -> Result<Self, ConnectionError> {
        // Our own timeouts apply. With room for every request, none waits for its turn.
        let settings = AsyncConnectionConfig::new()
            .set_response_timeout(None)
            .set_pipeline_buffer_size(config.max_in_flight);
        let info = RedisConnectionInfo::default();
        within(config.answer_timeout(), async {
            let opened = MultiplexedConnection::new_with_config(&info, ours.stream, settings).await;
            let (connection, driver) = opened.map_err(io::Error::other)?;
            let _driver = AbortOnDropHandle::new(tokio::spawn(boxed_task(driver)));
            Ok(Self { connection, stream: config.stream.clone(), _driver })
        })
        .await
    }

    pub(super) async fn publish(
        self,
        config: Arc<RedisConfig>,
        outbox: Arc<Outbox>,
        stop: CancellationToken,
    ) {
        pipelined::run(self, || Self::connect(&config), config.answer_timeout(), outbox, stop).await;
    }

    fn xadd(&self, Message { id, key, payload, headers }: &Message) -> Cmd {
        let mut command = Cmd::with_capacity(9 + 2 * headers.len(), payload.len() + XADD_BYTES);
        command.arg("XADD").arg(&self.stream).arg("*").arg(PAYLOAD).arg(&payload[..]);
        for (name, value) in [(KEY, &key[..]), (ID, id.as_bytes())] {
            if !value.is_empty() {
                command.arg(name).arg(value);
            }
        }
        for (name, value) in headers {
            command.arg([HEADER, name].concat()).arg(&value[..]);
        }
        command
    }
}

impl Pipelined for Library {
    /// A pipeline answers only as a whole. Several shorter ones keep the server busy meanwhile.
    const BATCH: usize = 128;
    type Outcomes = Vec<Outcome>;

    fn send<'a>(
        &'a self,
        messages: &[(Message, Token)],
        outbox: &'a Outbox,
    ) -> impl Future<Output = io::Result<Vec<Outcome>>> + Send + use<'a> {
        let (mut connection, mut pipeline) =
            (self.connection.clone(), Pipeline::with_capacity(messages.len()));
        for (message, _) in messages {
            pipeline.add_command(self.xadd(message));
        }
        // A task that has used up its budget would otherwise queue this request after a later one.
        unconstrained(async move {
            let replies = connection.send_packed_commands(&pipeline, 0, pipeline.len()).await;
            replies.map_err(io::Error::other)?.iter().map(|reply| outcome(reply, outbox)).collect()
        })
    }
}

fn outcome(reply: &Value, outbox: &Outbox) -> io::Result<Outcome> {
    let Value::ServerError(error) = reply else { return Ok(Outcome::Acknowledged) };
    match error.code() {
        "OOM" => Ok(outbox.rejected_by_full_server(&text(error))),
        code if points_elsewhere(code) => Err(io::Error::other("the stream has moved to another node")),
        _ => {
            outbox.note_error(&text(error));
            Ok(outbox.rejected(RejectReason::Refused, &text(error)))
        }
    }
}

fn text(error: &ServerError) -> String {
    format!("{} {}", error.code(), error.details().unwrap_or_default())
}

impl Commands for Library {
    fn connect(config: &RedisConfig) -> impl Future<Output = Result<Self, ConnectionError>> + Send {
        crate::compiled_here(async { Self::over(Connection::connect(config).await?, config).await })
    }

    async fn call(&mut self, command: Command<'_>) -> Result<Claimed, ConnectionError> {
        let (mut words, mut id_text, mut digits) = (Cmd::new(), String::new(), itoa::Buffer::new());
        words.arg(command.before);
        for id in command.ids {
            id_text.clear();
            id_text.extend([digits.format(id.0), "-"]);
            id_text.push_str(digits.format(id.1));
            words.arg(&id_text);
        }
        words.arg(command.after);
        let reply = self.connection.send_packed_command(&words).await.map_err(io::Error::other)?;
        let (cursor, list) = match (reply, command.reply) {
            (Value::ServerError(error), _) => {
                return Err(ConnectionError::from_reply(text(&error).as_bytes()));
            }
            (_, Shape::Ignored) => return Ok(Claimed::default()),
            (list, Shape::Entries) => (None, list),
            (streams, Shape::Stream) => {
                let stream = items(streams).next().unwrap_or_default();
                (None, items(stream).nth(1).unwrap_or_default())
            }
            (scan, Shape::Scan) => {
                let mut parts = items(scan);
                let Some(Value::BulkString(cursor)) = parts.next() else { return Err(Malformed.into()) };
                (read_cursor(&cursor)?, parts.next().unwrap_or_default())
            }
        };
        let entries = items(list).filter_map(|value| entry(value).transpose()).collect::<Result<_, _>>()?;
        Ok(Claimed { entries, cursor })
    }
}

/// The items of an array. A null reply has none.
fn items(value: Value) -> std::vec::IntoIter<Value> {
    value.into_sequence().unwrap_or_default().into_iter()
}

/// `None` for an entry that was deleted while it was pending. The library's `StreamId` would cost a hash map for each
/// message, and lose the order of the headers.
fn entry(value: Value) -> Result<Option<Entry<EntryId>>, Malformed> {
    let mut parts = items(value);
    let (Some(Value::BulkString(id)), Some(Value::Array(fields))) = (parts.next(), parts.next()) else {
        return Ok(None);
    };
    let (mut message, mut fields) = (Message::default(), fields.into_iter());
    while let (Some(Value::BulkString(name)), Some(Value::BulkString(value))) = (fields.next(), fields.next())
    {
        match &name[..] {
            PAYLOAD => message.payload = value.into(),
            KEY => message.key = value.into(),
            ID => message.id = MessageId::from_utf8(value.into()).map_err(|_| Malformed)?,
            other => {
                let name = Bytes::copy_from_slice(other.strip_prefix(HEADER).unwrap_or(other));
                message.headers.push((name, value.into()));
            }
        }
    }
    Ok(Some(Entry::new(EntryId::read(&id).ok_or(Malformed)?, message, None)))
}
