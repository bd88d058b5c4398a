//! A consumer's commands, apart from the client that sends them.

use std::collections::VecDeque;

use super::RedisConfig;
use super::connection::{Connection, ConnectionError};
use super::entry::{self, EntryId};
use super::resp::{self, Malformed};
use crate::delivery::Entry;

pub(super) type Entries = VecDeque<Entry<EntryId>>;

/// A command whose words are `before`, `ids` and `after`.
#[derive(Clone, Copy, Default)]
pub(super) struct Command<'a> {
    pub(super) before: &'a [&'a [u8]],
    pub(super) ids: &'a [EntryId],
    pub(super) after: &'a [&'a [u8]],
    pub(super) reply: Shape,
}

/// What a command's reply holds.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Shape {
    /// Nothing that a consumer needs.
    #[default]
    Ignored,
    /// A list of entries.
    Entries,
    /// A list with one stream: its name and its entries. Only the stock client reads this way.
    #[cfg(feature = "stock-clients")]
    Stream,
    /// The id at which a scan goes on, and a list of entries.
    Scan,
}

/// The content of a reply.
#[derive(Default)]
pub(super) struct Claimed {
    /// All are redeliveries.
    pub(super) entries: Entries,
    /// `None` once a scan has reached the end.
    pub(super) cursor: Option<EntryId>,
}

/// Reads the cursor of a scan. The server ends a scan with the id `0-0`.
pub(super) fn read_cursor(text: &[u8]) -> Result<Option<EntryId>, Malformed> {
    let id = EntryId::read(text).ok_or(Malformed)?;
    Ok((id != EntryId(0, 0)).then_some(id))
}

/// A connection of either client.
pub(super) trait Commands: Send + Sized {
    /// Makes one attempt to connect.
    fn connect(config: &RedisConfig) -> impl Future<Output = Result<Self, ConnectionError>> + Send;

    /// Sends a command, and reads its reply.
    fn call(&mut self, command: Command<'_>)
    -> impl Future<Output = Result<Claimed, ConnectionError>> + Send;
}

impl Commands for Connection {
    fn connect(config: &RedisConfig) -> impl Future<Output = Result<Self, ConnectionError>> + Send {
        Connection::connect(config)
    }

    async fn call(&mut self, command: Command<'_>) -> Result<Claimed, ConnectionError> {
        let Command { before, ids, after, reply: shape } = command;
        let output = &mut self.output;
        resp::begin(output, before.len() + ids.len() + after.len());
        before.iter().for_each(|word| resp::word(output, word));
        EntryId::write_all(ids, output);
        after.iter().for_each(|word| resp::word(output, word));
        let mut reply = self.answer().await?;
        let mut claimed = Claimed::default();
        if shape == Shape::Scan {
            reply.list()?;
            claimed.cursor = read_cursor(&reply.text()?)?;
        }
        if matches!(shape, Shape::Entries | Shape::Scan) {
            for _ in 0..reply.list()? {
                entry::read(&mut reply, None, &mut claimed.entries)?;
            }
        }
        Ok(claimed)
    }
}
