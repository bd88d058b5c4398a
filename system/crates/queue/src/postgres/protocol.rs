//! Statements and their responses on an open connection.
//!
//! Parameters are written straight into the send buffer, and a row's fields are slices of the receive buffer. Neither
//! allocates per message.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::time::timeout;

use super::low_water::LowWaterMark;
use super::session::SharedSession;
use crate::wire::Stream;

/// The type ids of array elements.
pub(super) const BYTEA: u32 = 17;
pub(super) const BIGINT: u32 = 20;
pub(super) const TEXT: u32 = 25;

/// The server sends in pieces of this size, so a read has room for at least one.
const READ_MIN: usize = 8 * 1024;
/// The receive buffer is sized for a response like the last one, up to this size.
const EXPECTED_MAX: usize = 4 * 1024 * 1024;
/// How long [`Connection::long_response`] waits for bytes that may not come.
const GATHER_LIMIT: Duration = Duration::from_millis(1);

/// What went wrong with a connection or a statement.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// Connecting failed, the connection broke, or the peer does not speak the protocol.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The server sent an error; `code` is its SQLSTATE.
    #[error("{message}")]
    Server { code: String, message: String },
    /// No answer in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
}

impl ConnectionError {
    pub(super) fn has_code(&self, codes: &[&str]) -> bool {
        matches!(self, Self::Server { code, .. } if codes.contains(&code.as_str()))
    }

    /// Reads the body of an `ErrorResponse`.
    pub(super) fn of_server(body: &[u8]) -> Self {
        let text = |kind| String::from_utf8_lossy(error_field(body, kind)).into_owned();
        Self::Server { code: text(b'C'), message: text(b'M') }
    }
}

/// Fails a request that takes longer than `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, ConnectionError>>,
) -> Result<T, ConnectionError> {
    timeout(limit, request).await.map_err(|_| ConnectionError::TimedOut(limit))?
}

fn error_field(body: &[u8], kind: u8) -> &[u8] {
    body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[kind])).unwrap_or_default()
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the server does not speak PostgreSQL's protocol")
}

/// The tag and body of the first message in `input`, and its whole length; `None` if it is incomplete.
fn frame(input: &[u8]) -> io::Result<Option<(u8, &[u8], usize)>> {
    let Some((&[tag, length @ ..], rest)) = input.split_first_chunk::<5>() else { return Ok(None) };
    let length = usize::try_from(i32::from_be_bytes(length)).ok().and_then(|length| length.checked_sub(4));
    Ok(rest.get(..length.ok_or_else(malformed)?).map(|body| (tag, body, body.len() + 5)))
}

/// A connection with its buffers. Requests may be queued before earlier ones are answered.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    low_water: Option<LowWaterMark>,
    pub(super) output: BytesMut,
    needs_flush: bool,
    input: BytesMut,
    /// The complete messages at the start of `input` end here. None of them ends a response.
    scanned: usize,
    /// The error among those messages.
    error: Option<ConnectionError>,
    last_response: usize,
    /// Whether a `NOTIFY` has arrived since this was last reset.
    pub(super) is_notified: bool,
    pub(super) is_encrypted: bool,
    /// Set behind a pooler.
    pub(super) shared: Option<Box<SharedSession>>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    pub(super) fn new(stream: Box<dyn Stream>, low_water: Option<LowWaterMark>) -> Self {
        Self {
            stream,
            low_water,
            output: BytesMut::new(),
            needs_flush: false,
            input: BytesMut::new(),
            scanned: 0,
            error: None,
            last_response: 0,
            is_notified: false,
            is_encrypted: false,
            shared: None,
        }
    }

    /// Sends what is queued, and returns once bytes have arrived. It reads while it writes, because the server stops
    /// reading while its answers wait. Cancel-safe.
    pub(super) async fn exchange(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            if let Poll::Ready(Err(error)) = self.poll_send(context) {
                return Poll::Ready(Err(error));
            }
            // Making room before a response begins saves copying its first part.
            let expected = if self.input.is_empty() { self.last_response.min(EXPECTED_MAX) } else { 0 };
            self.input.reserve(expected + READ_MIN);
            pin!(self.stream.read_buf(&mut self.input)).poll(context).map(|read| match read? {
                0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
                _ => Ok(()),
            })
        })
        .await
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match std::task::ready!(Pin::new(&mut self.stream).poll_write(context, &self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.output.advance(written),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            std::task::ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// The next message, with its tag. Only the log-in reads single messages.
    pub(super) async fn message(&mut self) -> io::Result<(u8, Bytes)> {
        loop {
            if let Some((tag, _, length)) = frame(&self.input)? {
                return Ok((tag, self.input.split_to(length).freeze().split_off(5)));
            }
            self.exchange().await?;
        }
    }

    /// The next response, if all of it has arrived. The inner error is that of a statement: the server has rolled its
    /// transaction back, and the connection is still usable.
    pub(super) fn take_response(&mut self) -> Result<Option<Result<Rows, ConnectionError>>, ConnectionError> {
        while let Some((tag, body, length)) = frame(&self.input[self.scanned..])? {
            match tag {
                b'E' if error_field(body, b'V') == b"ERROR" => {
                    self.error = Some(ConnectionError::of_server(body))
                }
                // A fatal error may come after the commit was written.
                b'E' => return Err(ConnectionError::of_server(body)),
                b'Z' => {
                    self.last_response = std::mem::take(&mut self.scanned) + length;
                    let rows = Rows(self.input.split_to(self.last_response).freeze());
                    return Ok(Some(self.error.take().map_or(Ok(rows), Err)));
                }
                b'A' => self.is_notified = true,
                _ => {}
            }
            // Notifications, notices and changed parameters also come between responses, and must not pile up.
            if self.scanned == 0 && matches!(tag, b'A' | b'N' | b'S') {
                self.input.advance(length);
            } else {
                self.scanned += length;
            }
        }
        Ok(None)
    }

    /// Waits for the next response.
    pub(super) async fn response(&mut self) -> Result<Rows, ConnectionError> {
        loop {
            match self.take_response()? {
                Some(response) => return response,
                None => self.exchange().await?,
            }
        }
    }

    /// Waits for a response that is expected to be about as long as the last one. Each piece that the server sends
    /// would wake this thread, so after the first it sleeps until most of the rest has arrived. A much shorter response
    /// is late by one or two milliseconds. The connection must be dropped if this is cancelled.
    pub(super) async fn long_response(&mut self) -> Result<Rows, ConnectionError> {
        while self.input.len() < READ_MIN {
            match self.take_response()? {
                Some(response) => return response,
                None => self.exchange().await?,
            }
        }
        if let Some(response) = self.take_response()? {
            return response;
        }
        let missing = self.last_response.min(EXPECTED_MAX).saturating_sub(self.input.len() + READ_MIN);
        if missing > 2 * READ_MIN
            && let Some(mark) = self.low_water.take()
        {
            mark.set(missing)?;
            let gathered = timeout(GATHER_LIMIT, self.exchange()).await;
            self.low_water.insert(mark).set(1)?;
            gathered.unwrap_or(Ok(()))?;
        }
        self.response().await
    }

    /// Runs statements without parameters, and returns the fields of the first row as text.
    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<String>, ConnectionError> {
        frontend::query(sql, &mut self.output)?;
        let rows = self.response().await?;
        let Some(mut row) = rows.iter().next() else { return Ok(Vec::new()) };
        let text = |field| String::from_utf8_lossy(field).into_owned();
        Ok(std::iter::from_fn(|| row.field().ok()).map(text).collect())
    }
}

/// Appends the messages that run a parsed statement. Parameters and results are binary.
pub(super) fn bind_and_execute(
    output: &mut BytesMut,
    name: &str,
    count: u16,
    bind: impl FnOnce(&mut Parameters<'_>),
) {
    const ALL_BINARY: [u8; 4] = [0, 1, 0, 1];
    /// `Execute` of the unnamed portal, without a limit on rows.
    const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
    output.put_u8(b'B');
    with_length(output, 4, |output| {
        for part in [b"\0", name.as_bytes(), b"\0", &ALL_BINARY, &count.to_be_bytes()] {
            output.extend_from_slice(part);
        }
        bind(&mut Parameters(output));
        output.extend_from_slice(&ALL_BINARY);
    });
    output.extend_from_slice(EXECUTE);
}

/// Puts a length before what `write` appends; `own` of its bytes count too. The server refuses a length that does not
/// fit.
fn with_length(output: &mut BytesMut, own: usize, write: impl FnOnce(&mut BytesMut)) {
    let at = output.len();
    output.extend_from_slice(&[0; 4]);
    write(output);
    let length = length_of(output.len() - at - 4 + own);
    output[at..at + 4].copy_from_slice(&length);
}

#[inline]
fn length_of(length: usize) -> [u8; 4] {
    i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes()
}

/// Writes the parameters of a statement, in order.
pub(super) struct Parameters<'a>(&'a mut BytesMut);

impl Parameters<'_> {
    pub(super) fn bigint(&mut self, value: i64) {
        self.0.put_i32(8);
        self.0.put_i64(value);
    }

    /// An array of one dimension, whose elements are of the type `element`.
    pub(super) fn array(&mut self, element: u32, items: impl Iterator<Item = impl AsRef<[u8]>>) {
        with_length(self.0, 0, |output| {
            // Dimensions, whether there are nulls, type, count, first index.
            [1, 0, element, 0, 1].into_iter().for_each(|word| output.put_u32(word));
            let (count_at, mut count) = (output.len() - 8, 0);
            for item in items {
                let item = item.as_ref();
                output.extend_from_slice(&length_of(item.len()));
                if !item.is_empty() {
                    output.extend_from_slice(item);
                }
                count += 1;
            }
            output[count_at..count_at + 4].copy_from_slice(&length_of(count));
        });
    }
}

/// The messages of one response.
pub(super) struct Rows(Bytes);

impl Rows {
    /// The id of the server's process, in the response to a log-in.
    pub(super) fn process_id(&self) -> Option<u32> {
        let (b'K', body, _) = frame(&self.0).ok()?? else { return None };
        body.first_chunk().copied().map(u32::from_be_bytes)
    }

    /// A field of one of these rows, without a copy.
    #[inline]
    pub(super) fn share(&self, field: &[u8]) -> Bytes {
        if field.is_empty() { Bytes::new() } else { self.0.slice_ref(field) }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            loop {
                let (tag, body, length) = frame(rest).ok()??;
                rest = &rest[length..];
                if tag == b'D' {
                    // The fields follow their count.
                    return Some(Row { fields: body.get(2..).unwrap_or_default() });
                }
            }
        })
    }
}

/// Reads the fields of a row, in order.
pub(super) struct Row<'a> {
    fields: &'a [u8],
}

impl<'a> Row<'a> {
    /// The next field; a null is empty.
    #[inline]
    pub(super) fn field(&mut self) -> io::Result<&'a [u8]> {
        let (length, rest) = self.fields.split_first_chunk().ok_or_else(malformed)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
        let (field, rest) = rest.split_at_checked(length).ok_or_else(malformed)?;
        self.fields = rest;
        Ok(field)
    }

    /// The next field, which must have `N` bytes.
    #[inline]
    pub(super) fn fixed<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.field()?.try_into().map_err(|_| malformed())
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::in_time;
    use tokio::io::{AsyncWriteExt as _, duplex};

    use super::*;

    fn message(tag: u8, body: &[u8]) -> Vec<u8> {
        [&[tag][..], &length_of(body.len() + 4), body].concat()
    }

    /// A connection whose server sends `bytes` one at a time, and then closes it.
    fn answered(bytes: Vec<u8>) -> Connection {
        let (ours, mut theirs) = duplex(1);
        tokio::spawn(async move { theirs.write_all(&bytes).await });
        Connection::new(Box::new(ours), None)
    }

    #[tokio::test]
    async fn responses_are_told_apart_however_they_are_cut() {
        let ready = message(b'Z', b"I");
        let row = message(b'D', b"\0\x03\0\0\0\x02ab\xff\xff\xff\xff\0\0\0\x01c");
        let full = message(b'E', b"SFEHLER\0VERROR\0C53100\0Mno space\0\0");
        let fatal = message(b'E', b"VFATAL\0C57P01\0Mshutting down\0\0");
        let notification = message(b'A', b"\0\0\0\x01q\0\0");
        let sent = [&notification, &row, &row, &ready, &row, &full, &ready, &ready, &fatal, &ready];
        let mut connection = answered(sent.map(Vec::as_slice).concat());

        let rows = connection.response().await.unwrap();
        let fields = |mut row: Row<'_>| [(); 3].map(|()| rows.share(row.field().unwrap()));
        assert_eq!(rows.iter().map(fields).collect::<Vec<_>>(), [["ab", "", "c"]; 2]);
        assert!(connection.is_notified);
        assert!(connection.response().await.err().unwrap().has_code(&["53100"]));
        assert_eq!(connection.response().await.unwrap().iter().count(), 0);
        let broken = loop {
            match connection.take_response() {
                Ok(None) => connection.exchange().await.unwrap(),
                other => break other.err().expect("a fatal error is not that of a statement"),
            }
        };
        assert_eq!(broken.to_string(), "shutting down");
    }

    #[tokio::test]
    async fn a_response_that_is_shorter_than_expected_arrives() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ours = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut theirs = listener.accept().await.unwrap().0;
        let mark = LowWaterMark::for_socket(&ours);
        let mut connection = Connection::new(Box::new(ours), mark);
        for rows in [100, 100, 12, 100, 1, 0] {
            let response = [message(b'D', &[0; 1_000]).repeat(rows), message(b'Z', b"I")].concat();
            let send = async {
                for piece in response.chunks(READ_MIN) {
                    theirs.write_all(piece).await.unwrap();
                    tokio::task::yield_now().await;
                }
            };
            let ((), received) =
                tokio::join!(send, in_time("no byte waits behind the mark", connection.long_response()));
            assert_eq!(received.unwrap().iter().count(), rows);
        }
    }

    #[tokio::test]
    async fn lengths_that_cannot_be_are_errors() {
        for bytes in [&b"Z\0\0\0\x03"[..], b"D\xff\xff\xff\xff", b"HTTP/1.1 400 Bad Request\r\n\r\n"] {
            assert!(matches!(answered(bytes.to_vec()).response().await, Err(ConnectionError::Io(_))));
        }
        let sent = [message(b'D', b"\0\x01\0\0\0\x09short"), message(b'Z', b"I")].concat();
        let rows = answered(sent).response().await.unwrap();
        assert!(rows.iter().next().unwrap().field().is_err());
    }
}
