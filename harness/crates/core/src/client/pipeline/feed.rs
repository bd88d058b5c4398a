//! Reads processed messages from the processors' result feeds.
//!
//! There is one connection per processor, read on the consumer's own thread. A batch is whatever has arrived. A feed
//! that ends while the pipeline is open is an error, since the gap would otherwise go unnoticed.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf as _, BytesMut};
use hyper::StatusCode;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::{AckError, Delivery, SubscribeError, Subscriber};
use tokio::io::{AsyncRead as _, AsyncReadExt as _, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::ids::Ids;
use super::{Counters, PipelineConfig, response};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The prefix that the standard processing adds to the payload.
const PREFIX: &[u8] = b"PROCESSED_";
/// The largest frame: a base64 payload and its header.
const MAX_FRAME_BYTES: usize = 16 << 20;
/// The buffer space for one read.
const READ_BYTES: usize = 64 << 10;

/// Receives processed messages.
#[derive(Debug)]
pub struct PipelineSubscriber {
    backend: &'static str,
    feeds: Vec<Feed>,
    /// The feed to poll first. It rotates so that no feed is starved.
    next: usize,
    counters: Arc<Counters>,
    ids: Arc<Ids>,
    stop: std::pin::Pin<Box<WaitForCancellationFutureOwned>>,
}

#[derive(Debug)]
struct Feed {
    stream: TcpStream,
    buffer: BytesMut,
}

/// One processed message.
#[derive(Debug)]
pub struct PipelineDelivery(Message);

impl PipelineSubscriber {
    pub(super) async fn connect(
        config: &PipelineConfig,
        counters: Arc<Counters>,
        ids: Arc<Ids>,
        stop: CancellationToken,
    ) -> io::Result<Self> {
        let mut feeds = Vec::with_capacity(config.feeds.len());
        for address in &config.feeds {
            let feed = tokio::time::timeout(CONNECT_LIMIT, Feed::open(address)).await;
            feeds.push(feed.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??);
        }
        let backend = config.name();
        Ok(Self { backend, feeds, next: 0, counters, ids, stop: Box::pin(stop.cancelled_owned()) })
    }

    /// Takes up to `max` complete frames from all feeds, reading whatever has arrived. Cancel-safe: bytes stay in the
    /// feeds' buffers until their frame is taken.
    fn poll_batch(
        &mut self,
        cx: &mut Context<'_>,
        max: usize,
        into: &mut Vec<PipelineDelivery>,
    ) -> Poll<Result<usize, SubscribeError>> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(SubscribeError::Closed));
        }
        let before = into.len();
        self.next = (self.next + 1) % self.feeds.len();
        for offset in 0..self.feeds.len() {
            let at = (self.next + offset) % self.feeds.len();
            loop {
                while into.len() - before < max {
                    match self.feeds[at].next() {
                        Ok(Some(frame)) => into.extend(self.deliver(&frame)),
                        Ok(None) => break,
                        Err(error) => return Poll::Ready(Err(self.failed(&error))),
                    }
                }
                if into.len() - before >= max {
                    break;
                }
                match self.feeds[at].poll_read(cx) {
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(self.failed(&error))),
                    Poll::Pending => break,
                }
            }
        }
        match into.len() - before {
            0 => Poll::Pending,
            taken => Poll::Ready(Ok(taken)),
        }
    }

    fn deliver(&self, frame: &[u8]) -> Option<PipelineDelivery> {
        let (&[success, id_length], rest) = frame.split_first_chunk::<2>()?;
        let (id, result) = rest.split_at_checked(id_length.into())?;
        Counters::add(&self.counters.delivered);
        if success == 0 {
            // A dead letter was not processed, so the ledger will count it as lost.
            Counters::add(&self.counters.failed);
            return None;
        }
        // Pass a malformed result on unchanged; it will fail the checksum.
        let payload = result
            .strip_prefix(PREFIX)
            .and_then(|text| STANDARD.decode(text).ok())
            .unwrap_or_else(|| result.to_vec());
        let id = String::from_utf8_lossy(id).into_owned();
        if let Some(number) = response::id_of(&id) {
            self.ids.processed(number, xxhash_rust::xxh3::xxh3_64(&payload));
        }
        Some(PipelineDelivery(Message::new(payload).with_id(MessageId::from(id))))
    }

    fn failed(&self, error: &io::Error) -> SubscribeError {
        SubscribeError::Client { backend: self.backend, reason: format!("the feed of results: {error}") }
    }
}

impl Feed {
    async fn open(address: &str) -> io::Result<Self> {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let request = format!(
            "GET /internal/v1/results HTTP/1.1\r\nhost: {address}\r\nconnection: upgrade\r\n\
             upgrade: queuebench-results/1\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await?;
        let mut buffer = BytesMut::with_capacity(READ_BYTES);
        let head = loop {
            let parsed = response::parse_head(&buffer);
            if let Some(head) = parsed.map_err(|error| io::Error::other(format!("{address}: {error}")))? {
                break head;
            }
            if stream.read_buf(&mut buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        };
        if head.status != StatusCode::SWITCHING_PROTOCOLS.as_u16() {
            let line = buffer[..].split(|byte| *byte == b'\r').next().unwrap_or_default();
            return Err(io::Error::other(format!("{address}: {}", String::from_utf8_lossy(line))));
        }
        buffer.advance(head.length);
        Ok(Self { stream, buffer })
    }

    /// Takes the next complete frame from the buffer.
    fn next(&mut self) -> io::Result<Option<BytesMut>> {
        let Some(prefix) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_be_bytes(*prefix) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a frame over the limit"));
        }
        if self.buffer.len() < 4 + length {
            self.buffer.reserve(4 + length - self.buffer.len());
            return Ok(None);
        }
        self.buffer.advance(4);
        Ok(Some(self.buffer.split_to(length)))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let length = self.buffer.len();
        self.buffer.resize(length + READ_BYTES, 0);
        let mut room = ReadBuf::new(&mut self.buffer[length..]);
        let polled = std::pin::Pin::new(&mut self.stream).poll_read(cx, &mut room);
        let read = room.filled().len();
        self.buffer.truncate(length + read);
        match polled {
            Poll::Ready(Ok(())) if read == 0 => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            other => other,
        }
    }
}

impl Subscriber for PipelineSubscriber {
    type Delivery = PipelineDelivery;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<PipelineDelivery>,
    ) -> Result<usize, SubscribeError> {
        std::future::poll_fn(|cx| self.poll_batch(cx, max, into)).await
    }
}

/// The message is already processed, so `ack` and `nack` do nothing.
impl Delivery for PipelineDelivery {
    fn message(&self) -> &Message {
        &self.0
    }

    fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.0)
    }

    fn attempt(&self) -> Option<u32> {
        None
    }

    async fn ack(self) -> Result<(), AckError> {
        Ok(())
    }

    async fn nack(self, _delay: Duration) -> Result<(), AckError> {
        Ok(())
    }
}
