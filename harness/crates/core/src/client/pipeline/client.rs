//! A minimal HTTP/1.1 load client with keep-alive connections and one request at a time on each. The publishing thread
//! writes requests. The thread that connected reads, timestamps and settles responses.
//!
//! A request is written straight to the socket, so it is on its way when `publish` returns. The connection's task
//! writes only the bytes that the socket did not accept at once. When every connection is busy, `publish` waits. That
//! is the client's in-flight bound, and in an open phase the wait shows as schedule lag. If a connection breaks or its
//! response times out, the request's outcome is unknown and the client reconnects.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use crossbeam_queue::ArrayQueue;
use parking_lot::Mutex;
use queuebench_queue::message::Message;
use queuebench_queue::{
    Completions, ErrorDetails as _, Outcome, PublishError, Publisher, RejectReason, Submitted, Token,
    UnknownReason,
};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::gateway_api::{self, GatewayResponse};
use super::ids::Ids;
use super::{Counters, PipelineConfig, response};
use crate::description::pipeline::MAX_PAYLOAD_BYTES;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The delay between reconnection attempts.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// How often requests are checked for timeouts.
const SWEEP: Duration = Duration::from_millis(100);

/// Publishes by posting to the gateway.
#[derive(Clone)]
pub struct PipelinePublisher(Arc<Shared>);

impl std::fmt::Debug for PipelinePublisher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PipelinePublisher").field("connections", &self.0.connections.len()).finish()
    }
}

/// The state that a client shares with its pipeline and its caller.
pub(super) struct Parts {
    pub(super) counters: Arc<Counters>,
    pub(super) ids: Arc<Ids>,
    pub(super) completions: Arc<dyn Completions>,
    pub(super) stop: CancellationToken,
}

struct Shared {
    address: String,
    /// The request head up to the value of `content-length`.
    head: Vec<u8>,
    timeout: Duration,
    connections: Vec<Connection>,
    /// Idle connections. `permits` has one permit for each; they are taken and returned together.
    idle: ArrayQueue<u32>,
    permits: Semaphore,
    parts: Parts,
}

/// One connection.
#[derive(Default)]
struct Connection {
    state: Mutex<State>,
    /// Wakes the connection's task to write the rest of a request, or to drop the connection after a timeout.
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// The write half. The connection's task owns the read half.
    stream: Option<OwnedWriteHalf>,
    waiting: Option<PendingRequest>,
    /// The request, and how much of it the socket has taken.
    request: Vec<u8>,
    written: usize,
    overdue: bool,
}

/// A request that awaits its response.
struct PendingRequest {
    token: Token,
    /// The hash of the payload.
    hash: u64,
    sent: Instant,
}

impl PipelinePublisher {
    /// Opens all connections. Their tasks run on the current runtime.
    pub(super) async fn connect(config: &PipelineConfig, parts: Parts) -> io::Result<Self> {
        let count = config.connections;
        let head = format!(
            "POST {} HTTP/1.1\r\nhost: {}\r\ncontent-type: application/json\r\ncontent-length: ",
            gateway_api::PATH,
            config.gateway
        );
        let shared = Arc::new(Shared {
            address: config.gateway.clone(),
            head: head.into_bytes(),
            timeout: Duration::from_millis(config.timeout_ms),
            connections: (0..count).map(|_| Connection::default()).collect(),
            idle: ArrayQueue::new(count as usize),
            permits: Semaphore::new(0),
            parts,
        });
        let mut tasks = JoinSet::new();
        for number in 0..count {
            let (reader, writer) = open(&shared.address).await?.into_split();
            shared.connections[number as usize].state.lock().stream = Some(writer);
            tasks.spawn(serve(Arc::clone(&shared), number, reader));
            shared.release(number);
        }
        tokio::spawn(sweep(Arc::clone(&shared), tasks));
        Ok(Self(shared))
    }
}

impl Publisher for PipelinePublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        let shared = &*self.0;
        if message.payload.len() > MAX_PAYLOAD_BYTES {
            return Err(PublishError::TooLarge { size: message.payload.len(), limit: MAX_PAYLOAD_BYTES });
        }
        let permit = match shared.permits.try_acquire() {
            Ok(permit) => permit,
            Err(_) => shared.permits.acquire().await.map_err(|_| PublishError::Closed)?,
        };
        if shared.parts.stop.is_cancelled() {
            return Err(PublishError::Closed);
        }
        permit.forget();
        let number = shared.idle.pop().expect("there are as many idle connections as permits");
        Counters::add(&shared.parts.counters.accepted);
        shared.send(number, &message.payload, token);
        Ok(Submitted::Pending)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut taken = 0;
        while let Some((message, token)) = batch.front() {
            match self.publish(message.clone(), *token).await {
                Ok(_) => drop(batch.pop_front()),
                Err(_) if taken > 0 => break,
                Err(error) => return Err(error),
            }
            taken += 1;
        }
        Ok(taken)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        let shared = &*self.0;
        let count = u32::try_from(shared.connections.len()).unwrap_or(u32::MAX);
        // Acquiring every permit proves that no request is in flight.
        match tokio::time::timeout(deadline, shared.permits.acquire_many(count)).await {
            Ok(Ok(_)) => 0,
            // The deadline passed or the pipeline was closed.
            _ => shared.connections.len() - shared.permits.available_permits(),
        }
    }
}

impl Shared {
    fn send(&self, number: u32, payload: &[u8], token: Token) {
        let connection = &self.connections[number as usize];
        let mut state = connection.state.lock();
        let State { stream, waiting, request, written, overdue } = &mut *state;
        *overdue = false;
        *waiting =
            Some(PendingRequest { token, hash: xxhash_rust::xxh3::xxh3_64(payload), sent: Instant::now() });
        self.write_request(request, payload);
        // The connection's task writes any remainder, and reconnects if the connection is broken.
        *written = stream.as_ref().and_then(|stream| stream.try_write(request).ok()).unwrap_or(0);
        if *written < request.len() {
            drop(state);
            connection.wake.notify_one();
        }
    }

    fn write_request(&self, into: &mut Vec<u8>, payload: &[u8]) {
        into.clear();
        into.extend_from_slice(&self.head);
        // Writing to a vector cannot fail.
        let _ = io::Write::write_fmt(into, format_args!("{}\r\n\r\n", gateway_api::body_len(payload.len())));
        gateway_api::write_body(into, payload);
    }

    fn release(&self, number: u32) {
        self.idle.push(number).expect("there is a place for every connection");
        self.permits.add_permits(1);
    }

    /// Settles the request of a connection, which is then free for another.
    fn settle(&self, number: u32, waiting: &PendingRequest, outcome: Outcome) {
        let counters = &self.parts.counters;
        Counters::add(match outcome {
            Outcome::Acknowledged => &counters.acknowledged,
            Outcome::Rejected(_) => &counters.rejected,
            Outcome::Unknown(_) => &counters.unknown,
        });
        self.release(number);
        self.parts.completions.complete(waiting.token, outcome);
    }
}

/// Reads one connection's responses and reconnects whenever it ends, for as long as the client lives.
async fn serve(shared: Arc<Shared>, number: u32, mut stream: OwnedReadHalf) {
    let connection = &shared.connections[number as usize];
    loop {
        let ended = read_responses(&shared, number, stream).await;
        let waiting = {
            let mut state = connection.state.lock();
            state.stream = None;
            let overdue = std::mem::take(&mut state.overdue);
            let reason = if overdue { UnknownReason::TimedOut } else { UnknownReason::Disconnected };
            // A request with no bytes written can safely go out on the next connection.
            let is_out = overdue || state.written > 0;
            if is_out { state.waiting.take().map(|waiting| (waiting, reason)) } else { None }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "connection to the gateway");
        }
        // Settling releases the connection before it is reconnected. A request that takes it in the meantime is written
        // after the reconnect.
        if let Some((waiting, reason)) = waiting {
            shared.settle(number, &waiting, Outcome::Unknown(reason));
        }
        Counters::add(&shared.parts.counters.reconnects);
        let (reader, writer) = loop {
            match open(&shared.address).await {
                Ok(stream) => break stream.into_split(),
                Err(_) => tokio::time::sleep(RECONNECT_PAUSE).await,
            }
            let overdue = {
                let mut state = connection.state.lock();
                let is_overdue = std::mem::take(&mut state.overdue);
                if is_overdue { state.waiting.take() } else { None }
            };
            if let Some(waiting) = overdue {
                shared.settle(number, &waiting, Outcome::Rejected(RejectReason::NotSent));
            }
        };
        connection.state.lock().stream = Some(writer);
        stream = reader;
    }
}

/// Reads responses until the connection ends. A response costs one wake-up and one system call: after a read that does
/// not fill the buffer, the stream knows that the socket is drained without reading again.
async fn read_responses(shared: &Shared, number: u32, mut stream: OwnedReadHalf) -> io::Result<()> {
    let connection = &shared.connections[number as usize];
    // Write a request that was published while the connection was down.
    write_rest(connection, stream.as_ref()).await?;
    let mut buffer = BytesMut::with_capacity(4 << 10);
    // Recreate the future only after it fires, not for every response.
    let mut wake = pin!(connection.wake.notified());
    loop {
        tokio::select! {
            biased;
            read = stream.read_buf(&mut buffer) => if read? == 0 { return Ok(()) },
            () = &mut wake => {
                wake.set(connection.wake.notified());
                write_rest(connection, stream.as_ref()).await?;
                continue;
            }
        }
        let Some(answer) = response::parse(&buffer)? else { continue };
        let waiting = {
            let mut state = connection.state.lock();
            // The response arrived before the timeout took effect.
            state.overdue = false;
            state.waiting.take()
        };
        let waiting = waiting.ok_or_else(|| io::Error::other("a response without a request"))?;
        let head = answer.head;
        let meant = GatewayResponse { status: head.status, refused: head.refused, body: answer.body };
        let outcome = gateway_api::outcome(meant, waiting.hash, &shared.parts.ids);
        if let Outcome::Rejected(reason) = outcome {
            let body = String::from_utf8_lossy(answer.body);
            let words = format_args!("the gateway answered {}: {body}", head.status);
            shared.parts.counters.rejections.lock().note_rejection(reason, &words);
        }
        if answer.length() != buffer.len() {
            shared.settle(number, &waiting, outcome);
            return Err(io::Error::other("more than one response to one request"));
        }
        buffer.clear();
        if head.close {
            // The server is closing the connection, so the next request must not be written to it.
            connection.state.lock().stream = None;
        }
        shared.settle(number, &waiting, outcome);
        if head.close {
            return Ok(());
        }
    }
}

/// Writes the rest of the pending request. Fails if the request has timed out.
async fn write_rest(connection: &Connection, stream: &TcpStream) -> io::Result<()> {
    loop {
        {
            let mut state = connection.state.lock();
            let State { waiting, request, written, overdue, .. } = &mut *state;
            if *overdue {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if waiting.is_none() || *written >= request.len() {
                return Ok(());
            }
            match stream.try_write(&request[*written..]) {
                Ok(more) => {
                    *written += more;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        tokio::select! {
            writable = stream.writable() => writable?,
            () = connection.wake.notified() => {}
        }
    }
}

/// Periodically marks timed-out requests so that their connections are dropped. On stop, ends all connections.
async fn sweep(shared: Arc<Shared>, mut tasks: JoinSet<()>) {
    let mut ticks = tokio::time::interval(SWEEP);
    loop {
        tokio::select! {
            () = shared.parts.stop.cancelled() => break,
            _ = ticks.tick() => {}
        }
        for connection in &shared.connections {
            let mut state = connection.state.lock();
            if state.waiting.as_ref().is_some_and(|waiting| waiting.sent.elapsed() >= shared.timeout) {
                state.overdue = true;
                connection.wake.notify_one();
            }
        }
    }
    // No connection will be released again, so wake the waiting publishers.
    shared.permits.close();
    tasks.shutdown().await;
}

async fn open(address: &str) -> io::Result<TcpStream> {
    let stream = tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect(address))
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Sends one `GET` and returns the response body.
pub async fn get(address: &str, path: &str, limit: Duration) -> io::Result<Vec<u8>> {
    let asking = async {
        let stream = open(address).await?;
        Ok(queuebench_http::Request::new("GET", address, path).send_over(stream).await?.success()?.into())
    };
    tokio::time::timeout(limit, asking).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests;
