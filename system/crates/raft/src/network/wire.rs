//! Framing on a byte stream, and the connection handshake.
//!
//! `payload length u32 | kind u8 | id u64 | payload`, little-endian; a payload is at most 80 MiB. Frames have no
//! checksum beyond TCP's weak one. An entry gets its own checksum when a member appends it to its log.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{
        AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
        BufWriter,
    },
    sync::mpsc,
};

use super::flow::{Arrivals, Flow};
use crate::{
    identity::{NodePosition, start_history::StartHistory},
    types::NodeId,
};

const PAYLOAD_BYTES_MAX: usize = 80 << 20;
const HEADER_BYTES: usize = 13;
/// Longest answer to the upgrade request that is read.
const HEAD_BYTES_MAX: u64 = 16 << 10;
/// Most headers in that answer.
const HEADERS_MAX: usize = 100;
const BUFFER_BYTES: usize = 64 << 10;
/// Protocol name in the upgrade.
pub const PROTOCOL: &str = "queuebench-raft/1";

/// Why a request to a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The connection failed.
    #[error("connection to a peer failed: {0}")]
    Io(#[from] io::Error),
    /// The peer answered something that does not parse.
    #[error("a peer's message does not parse: {0}")]
    Json(#[from] serde_json::Error),
    /// The peer closed the connection.
    #[error("a peer closed the connection")]
    Closed,
    /// The peer did not answer in time.
    #[error("a peer did not answer in time")]
    Silent,
    /// The peer refused.
    #[error("a peer refused: {0}")]
    Refused(String),
    /// The peer redirects to a separate port for peer connections.
    #[error("the peer is reached at {0}")]
    Moved(String),
    /// The URL of a peer is not usable.
    #[error("peer url '{0}' is not of the form http://host:port, or https:// where TLS is set up")]
    Url(String),
}

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum FrameKind {
    Hello = 1,
    Append = 2,
    Heartbeat = 3,
    Vote = 4,
    PreVote = 5,
    Transfer = 6,
    ReadIndex = 7,
    SnapshotBegin = 8,
    SnapshotChunk = 9,
    SnapshotEnd = 10,
    Answer = 11,
    Refusal = 12,
    Write = 13,
    /// Refuses a peer that has lost data it once acknowledged. The payload is the reason.
    Lost = 14,
    /// The id is the number of bytes that the peer has read since the handshake.
    Progress = 15,
    /// A follower's disk has no room for more data. It gets no answer.
    NoRoom = 16,
}

impl FrameKind {
    const ALL: [Self; 16] = [
        Self::Hello,
        Self::Append,
        Self::Heartbeat,
        Self::Vote,
        Self::PreVote,
        Self::Transfer,
        Self::ReadIndex,
        Self::SnapshotBegin,
        Self::SnapshotChunk,
        Self::SnapshotEnd,
        Self::Answer,
        Self::Refusal,
        Self::Write,
        Self::Lost,
        Self::Progress,
        Self::NoRoom,
    ];
}

/// One message.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) kind: FrameKind,
    pub(crate) id: u64,
    pub(crate) payload: Bytes,
}

impl Frame {
    pub(crate) fn answer(id: u64, payload: Bytes) -> Self {
        Self { kind: FrameKind::Answer, id, payload }
    }

    pub(crate) fn into_answer(self) -> Result<Bytes, WireError> {
        match self.kind {
            FrameKind::Answer => Ok(self.payload),
            _ => Err(WireError::Refused(String::from_utf8_lossy(&self.payload).into_owned())),
        }
    }
}

/// First message on every connection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Cluster the sender belongs to.
    pub cluster: u64,
    /// The sender.
    pub from: NodeId,
    /// Its name.
    pub name: String,
    /// Random number of its data directory.
    pub incarnation: u64,
    /// The intended receiver.
    pub to: NodeId,
}

/// [`Hello`] or [`Welcome`] on the wire, with the start history of the sender's data directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Greeting<T> {
    #[serde(flatten)]
    pub(crate) who: T,
    pub(crate) starts: StartHistory,
    pub(crate) place: NodePosition,
    pub(crate) terms: Terms,
}

impl<T: DeserializeOwned> Greeting<T> {
    /// Refuses a peer that leaves out a field, since it would lack a part of the protocol too.
    pub(crate) fn from_json(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json).map_err(|error| {
            format!("the handshake does not parse ({error}); every member must run 0.1.9 or later")
        })
    }
}

/// What a node offers on one connection.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Terms {
    /// Always true. A member of 0.1.9 sends and reads [`FrameKind::Progress`] only if it is.
    reports: bool,
    /// For how long the node refuses its vote after it has accepted a leader's request, also across a restart.
    pub(crate) promise: Duration,
    /// What the node's log says about the one that greets it.
    pub(crate) listing: Option<Listing>,
    /// True in a [`Welcome`]. A member of 0.1.9 sends [`FrameKind::NoRoom`] only if it is.
    knows_no_room: bool,
}

impl Terms {
    /// The terms in a [`Hello`]. The node that opens a connection answers no requests on it, and so promises nothing.
    pub(crate) const OPENING: Self =
        Self { reports: true, promise: Duration::ZERO, listing: None, knows_no_room: false };

    /// The terms in a [`Welcome`].
    pub(crate) fn welcoming(promise: Duration, listing: Option<Listing>) -> Self {
        Self { reports: true, promise, listing, knows_no_room: true }
    }
}

/// Whether a list of members has a certain node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// The list's index in the log.
    pub(crate) index: u64,
    pub(crate) is_member: bool,
}

/// Answer to a [`Hello`] that was accepted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Welcome {
    /// Name of the node that answers.
    pub name: String,
    /// Random number of its data directory.
    pub incarnation: u64,
}

/// The sending half.
pub(crate) struct Sender {
    sink: BufWriter<Box<dyn AsyncWrite + Send + Unpin>>,
    /// The bytes since the handshake.
    written: u64,
    flow: Arc<Flow>,
}

/// The receiving half.
pub(crate) struct Receiver {
    source: Box<dyn AsyncRead + Send + Unpin>,
    buffer: BytesMut,
    pub(super) flow: Arc<Flow>,
    arrivals: Option<Arc<Arrivals>>,
}

/// Both halves of a connection.
pub(crate) struct Connection {
    sender: Sender,
    receiver: Receiver,
    /// What the peer has offered, if this node opened the connection.
    pub(crate) terms: Terms,
}

impl Sender {
    pub(crate) async fn send(&mut self, kind: FrameKind, id: u64, payload: &[u8]) -> Result<(), WireError> {
        let length = u32::try_from(payload.len()).ok().filter(|length| *length as usize <= PAYLOAD_BYTES_MAX);
        let length = length.ok_or_else(|| io::Error::other("a message to a peer is over 80 MiB"))?;
        let mut head = [0; HEADER_BYTES];
        head[..4].copy_from_slice(&length.to_le_bytes());
        head[4] = kind as u8;
        head[5..].copy_from_slice(&id.to_le_bytes());
        // The header never waits. A peer that has only a part of a frame reports, which makes room for the rest.
        self.sink.write_all(&head).await?;
        self.written += HEADER_BYTES as u64;
        let mut rest = payload;
        while !rest.is_empty() {
            let mut room = self.flow.take_room(self.written, rest.len());
            if room == 0 {
                self.sink.flush().await?;
                room = self.flow.wait_for_room(self.written, rest.len()).await;
            }
            let (part, later) = rest.split_at(room);
            self.sink.write_all(part).await?;
            self.written += part.len() as u64;
            rest = later;
        }
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> Result<(), WireError> {
        Ok(self.sink.flush().await?)
    }

    /// Sends `first` and the frames that already wait behind it.
    pub(crate) async fn send_waiting(
        &mut self,
        first: Frame,
        queued: &mut mpsc::Receiver<Frame>,
    ) -> Result<(), WireError> {
        let mut next = Some(first);
        while let Some(frame) = next {
            self.send(frame.kind, frame.id, &frame.payload).await?;
            next = queued.try_recv().ok();
        }
        Ok(())
    }

    pub(crate) async fn finish(&mut self) -> Result<(), WireError> {
        self.sink.flush().await?;
        Ok(self.sink.shutdown().await?)
    }
}

impl Receiver {
    /// Counts the bytes that arrive from now on.
    pub(super) fn count_arrivals(&mut self) -> Arc<Arrivals> {
        let arrivals = self.arrivals.insert(Arc::default());
        arrivals.bytes.store(self.buffer.len() as u64, Ordering::Relaxed);
        arrivals.clone()
    }

    /// The next frame, or `None` after a clean close. Reports of progress go to the flow instead. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, WireError> {
        loop {
            if let Some(mut head) = self.buffer.get(..HEADER_BYTES) {
                let length = head.get_u32_le() as usize;
                let (tag, id) = (head.get_u8(), head.get_u64_le());
                if length > PAYLOAD_BYTES_MAX {
                    return Err(io::Error::other("a peer's message is over 80 MiB").into());
                }
                if self.buffer.len() >= HEADER_BYTES + length {
                    let kind = FrameKind::ALL.into_iter().find(|kind| *kind as u8 == tag);
                    let kind =
                        kind.ok_or_else(|| io::Error::other(format!("a peer sent a frame of kind {tag}")))?;
                    self.buffer.advance(HEADER_BYTES);
                    let payload = self.buffer.split_to(length).freeze();
                    if kind == FrameKind::Progress {
                        self.flow.note_report(id);
                        continue;
                    }
                    return Ok(Some(Frame { kind, id, payload }));
                }
                self.buffer.reserve(HEADER_BYTES + length - self.buffer.len());
            } else {
                self.buffer.reserve(BUFFER_BYTES);
            }
            if let Some(arrivals) = self.arrivals.as_ref().filter(|_| !self.buffer.is_empty()) {
                arrivals.incomplete.notify_one();
            }
            let read = self.source.read_buf(&mut self.buffer).await?;
            if read == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(WireError::Closed) };
            }
            if let Some(arrivals) = &self.arrivals {
                arrivals.bytes.fetch_add(read as u64, Ordering::Relaxed);
            }
        }
    }

    /// The payload of the next frame, which must be an answer.
    pub(super) async fn answer(&mut self, timeout: Duration) -> Result<Bytes, WireError> {
        let frame = tokio::time::timeout(timeout, self.next()).await.map_err(|_| WireError::Silent)??;
        frame.ok_or(WireError::Closed)?.into_answer()
    }
}

impl Connection {
    /// Wraps a stream that is past its upgrade.
    pub(crate) fn new(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (source, sink) = tokio::io::split(io);
        Self::from_halves(Box::new(source), Box::new(sink), BytesMut::new())
    }

    fn from_halves(
        source: Box<dyn AsyncRead + Send + Unpin>,
        sink: Box<dyn AsyncWrite + Send + Unpin>,
        buffer: BytesMut,
    ) -> Self {
        let flow = Arc::<Flow>::default();
        let sender =
            Sender { sink: BufWriter::with_capacity(BUFFER_BYTES, sink), written: 0, flow: flow.clone() };
        Self { sender, receiver: Receiver { source, buffer, flow, arrivals: None }, terms: Terms::OPENING }
    }

    /// Ends the handshake of the node that opened the connection. From now on the peer reports its progress.
    pub(super) fn expect_reports(&mut self, flow: Flow) {
        self.sender.written = 0;
        self.receiver.flow = Arc::new(flow);
    }

    /// Asks the node at the other end of a fresh connection to upgrade it.
    pub(crate) async fn upgrade(
        source: impl AsyncRead + Send + Unpin + 'static,
        mut sink: impl AsyncWrite + Send + Unpin + 'static,
        address: &str,
        header: &str,
    ) -> Result<Self, WireError> {
        let request = format!(
            "POST {} HTTP/1.1\r\nhost: {address}\r\nconnection: upgrade\r\nupgrade: {PROTOCOL}\r\n{header}content-length: 0\r\n\r\n",
            super::PATH
        );
        sink.write_all(request.as_bytes()).await?;
        sink.flush().await?;
        let mut source = BufReader::new(source);
        let head = read_head(&mut source).await?;
        check_upgraded(&head, address)?;
        let buffer = BytesMut::from(source.buffer());
        Ok(Self::from_halves(Box::new(source.into_inner()), Box::new(sink), buffer))
    }

    /// Sends one frame and flushes it.
    pub(crate) async fn send(&mut self, kind: FrameKind, id: u64, payload: &[u8]) -> Result<(), WireError> {
        self.sender.send(kind, id, payload).await?;
        self.sender.flush().await
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, WireError> {
        self.receiver.next().await
    }

    /// From now on the sender may wait for reports, so the receiver must be read at the same time.
    pub(crate) fn split(mut self) -> (Receiver, Sender) {
        self.sender.flow = self.receiver.flow.clone();
        (self.receiver, self.sender)
    }
}

/// Reads the head of an HTTP response, and no byte after it.
async fn read_head(source: impl AsyncBufRead + Unpin) -> io::Result<String> {
    let mut source = source.take(HEAD_BYTES_MAX);
    let mut head = String::new();
    while source.read_line(&mut head).await? > "\r\n".len() {}
    Ok(head)
}

/// Fails unless the node at `address` has agreed to the upgrade in this head of its response.
fn check_upgraded(head: &str, address: &str) -> Result<(), WireError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    if let Ok(httparse::Status::Complete(_)) = response.parse(head.as_bytes()) {
        let location = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("location"));
        match (response.code, location) {
            (Some(101), _) => return Ok(()),
            (Some(307), Some(location)) => {
                return Err(WireError::Moved(String::from_utf8_lossy(location.value).into_owned()));
            }
            _ => {}
        }
    }
    let status = head.lines().next().unwrap_or_default();
    Err(WireError::Refused(format!("{address} answered '{status}' to {PROTOCOL}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHO: &str = r#""name":"kv1","incarnation":7"#;
    const HISTORY: &str = r#""starts":{"count":1,"numbers":[5]},"place":{"founded":true,"began_at":0}"#;
    const TERMS: &str = r#""reports":true,"promise":{"secs":0,"nanos":332000000},"listing":null"#;

    #[test]
    fn a_welcome_is_written_as_0_1_9_reads_it() {
        let json = format!(r#"{{{WHO},{HISTORY},"terms":{{{TERMS},"knows_no_room":true}}}}"#);
        let read = Greeting::<Welcome>::from_json(json.as_bytes()).unwrap();
        let own = Greeting { terms: Terms::welcoming(Duration::from_millis(332), None), ..read };
        assert_eq!(serde_json::to_string(&own).unwrap(), json);
    }

    #[test]
    fn an_upgrade_is_accepted_redirected_or_refused() {
        check_upgraded("HTTP/1.1 101 Switching Protocols\r\n\r\n", "a:1").unwrap();
        let moved =
            check_upgraded("HTTP/1.1 307 Elsewhere\r\nLocation: http://a:2/raft/stream\r\n\r\n", "a:1");
        assert!(matches!(moved, Err(WireError::Moved(url)) if url == "http://a:2/raft/stream"));
        for head in ["HTTP/1.1 404 No room 101\r\n\r\n", "HTTP/1.1 307 Nowhere\r\n\r\n", "SSH-2.0\r\n", ""] {
            assert!(matches!(check_upgraded(head, "a:1"), Err(WireError::Refused(_))), "{head}");
        }
    }

    #[test]
    fn a_member_older_than_0_1_9_is_refused() {
        for json in [format!("{{{WHO}}}"), format!(r#"{{{WHO},{HISTORY},"terms":{{{TERMS}}}}}"#)] {
            let refusal = Greeting::<Welcome>::from_json(json.as_bytes()).unwrap_err();
            assert!(refusal.ends_with("every member must run 0.1.9 or later"), "{refusal}");
        }
    }
}
