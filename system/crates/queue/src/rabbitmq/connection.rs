//! One AMQP connection with one channel: the handshake, requests that wait for their reply, and heartbeats.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, timeout};

use super::RabbitmqKind;
use super::address::Route;
use super::frame::{self, DURABLE, Frame, Method, PASSIVE, Writer};
use super::{BACKEND, RabbitmqConfig};
use crate::QueueError;
use crate::wire::{self, ReadRoom, Stream};

/// The delay between connection attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// How often we send a heartbeat and check for silence.
const TICK: Duration = Duration::from_secs(1);
/// How long a node may take to answer before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);

pub(super) const PRECONDITION_FAILED: u16 = 406;
pub(super) const ACCESS_REFUSED: u16 = 403;
const NOT_FOUND: u16 = 404;
const NOT_ALLOWED: u16 = 530;

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Broken(#[from] io::Error),
    /// The server closed the channel or the connection, with this reply code and text.
    #[error("{1}")]
    Closed(u16, String),
}

impl From<bytes::TryGetError> for ConnectionError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Broken(frame::malformed())
    }
}

pub(super) fn timed_out() -> ConnectionError {
    ConnectionError::Broken(io::ErrorKind::TimedOut.into())
}

/// How long a connection that replaces a broken one waits for its queue's first answer. A channel that was opened during
/// an election can stay with the frozen leader, while a newer one is served. The time doubles with each of the
/// `failures` in a row, so that a slow queue still gets its answer through.
pub(super) fn patience(config: &RabbitmqConfig, failures: u32) -> Duration {
    let is_cluster = Route::from_setting(&config.address).is_ok_and(|route| route.address.hosts.len() > 1);
    let limit = config.answer_timeout();
    if is_cluster && failures > 0 { limit.min(TICK * 2_u32.saturating_pow(failures)) } else { limit }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct QueueCounts {
    pub(super) ready: u32,
    pub(super) consumers: u32,
}

pub(super) struct Connection {
    reader: ReadHalf<Box<dyn Stream>>,
    writer: WriteHalf<Box<dyn Stream>>,
    input: BytesMut,
    room: ReadRoom,
    pub(super) output: BytesMut,
    is_flushed: bool,
    pub(super) longest_frame: usize,
    pub(super) properties: BTreeMap<String, String>,
    limit: Duration,
    /// How long the server may send nothing, not even a heartbeat.
    longest_silence: Duration,
    last_read: Instant,
    tick: Interval,
}

impl Connection {
    /// Connects, and tries again until the connect timeout.
    pub(super) fn open(config: &RabbitmqConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(async move {
            let waited = Duration::from_millis(config.connect_timeout_ms);
            let mut reason = "no answer".to_owned();
            let attempts = async {
                loop {
                    match Self::connect(config).await {
                        Err(ConnectionError::Closed(ACCESS_REFUSED, _)) => {
                            return Err(ConnectionError::Closed(
                                ACCESS_REFUSED,
                                "the server refused the log-in".to_owned(),
                            ));
                        }
                        Err(ConnectionError::Closed(code, text)) if code != NOT_ALLOWED => reason = text,
                        Err(ConnectionError::Broken(error))
                            if error.kind() != io::ErrorKind::InvalidInput =>
                        {
                            reason = error.to_string()
                        }
                        ended => return ended,
                    }
                    sleep(PAUSE).await;
                }
            };
            match timeout(waited, Box::pin(attempts)).await {
                Ok(ended) => Ok(ended?),
                Err(_) => Err(QueueError::Unreachable {
                    backend: BACKEND,
                    address: config.address.clone(),
                    waited,
                    reason,
                }),
            }
        })
    }

    /// Tries each node once, without waiting for one that is frozen.
    pub(super) async fn connect(config: &RabbitmqConfig) -> Result<Self, ConnectionError> {
        let route = &Route::from_setting(&config.address).map_err(wire::invalid)?.with_cluster_heartbeat();
        let share = config.connect_timeout_ms / route.address.hosts.len() as u64;
        let share = Duration::from_millis(route.connection_timeout_ms.map_or(share, u64::from));
        let (mut nodes, mut attempts) = (route.address.hosts.iter(), FuturesUnordered::new());
        let mut last = timed_out();
        loop {
            if let Some(node) = nodes.next() {
                attempts.push(timeout(share, Self::handshake(node, route, config)));
            }
            match timeout(HEAD_START, attempts.next()).await {
                Ok(Some(Ok(Ok(connection)))) => return Ok(connection),
                Ok(Some(Ok(Err(failure)))) => last = failure,
                Ok(None) => return Err(last),
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
    }

    async fn handshake(node: &str, route: &Route, config: &RabbitmqConfig) -> Result<Self, ConnectionError> {
        let stream = wire::connect(node).await?;
        let name = route.address.get("server_name_indication").unwrap_or(node);
        let stream: Box<dyn Stream> = match config.tls.clone() {
            Some(tls) => route.tls(tls).secure(stream, name, route.verify).await?,
            None => Box::new(stream),
        };
        let (reader, writer) = tokio::io::split(stream);
        let mut this = Self {
            reader,
            writer,
            input: BytesMut::new(),
            room: ReadRoom::default(),
            output: BytesMut::from(&b"AMQP\0\0\x09\x01"[..]),
            is_flushed: true,
            longest_frame: 0,
            properties: BTreeMap::new(),
            limit: config.answer_timeout(),
            longest_silence: match route.heartbeat_s {
                None => config.answer_timeout() + TICK,
                Some(0) => Duration::MAX,
                Some(seconds) => 2 * Duration::from_secs(seconds.into()) + TICK,
            },
            last_read: Instant::now(),
            tick: interval_at(Instant::now() + TICK, TICK),
        };
        this.tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut start = this.reply(frame::CONNECTION_START).await?;
        start.try_get_u16()?;
        frame::table(&mut start, |name, _, value| {
            if let Some(name) =
                ["product", "version", "cluster_name", "platform"].into_iter().find(|known| name == *known)
            {
                this.properties.insert(name.to_owned(), String::from_utf8_lossy(&value).into_owned());
            }
        })?;
        let (user, password) = (config.user.as_bytes(), config.password().as_bytes());
        let capabilities =
            ["authentication_failure_close", "consumer_cancel_notify", "basic.nack", "connection.blocked"];
        this.send(frame::CONNECTION_START_OK, |to| {
            let to = to.sized(|to| {
                let to = to.text_field("product", b"queuebench").short("capabilities").u8(b'F');
                to.sized(|to| capabilities.iter().fold(to, |to, name| to.short(name).u8(b't').u8(1)))
            });
            let to = to.short(route.mechanism).sized(|to| match route.mechanism {
                "PLAIN" => to.u8(0).raw(user).u8(0).raw(password),
                "AMQPLAIN" => to.text_field("LOGIN", user).text_field("PASSWORD", password),
                _ => to,
            });
            to.short("en_US")
        });
        let mut tune = this.reply(frame::CONNECTION_TUNE).await?;
        tune.try_get_u16()?;
        let longest = match tune.try_get_u32()? {
            0 => frame::LONGEST,
            offered => offered.clamp(4096, frame::LONGEST),
        };
        let longest = route.frame_max.map_or(longest, |asked| asked.clamp(4096, longest));
        this.longest_frame = longest as usize;
        let heartbeat_s = route.heartbeat_for(this.limit);
        this.send(frame::CONNECTION_TUNE_OK, |to| to.u16(frame::CHANNEL).u32(longest).u16(heartbeat_s));
        this.call(frame::CONNECTION_OPEN, |to| to.short(&config.vhost).short("").u8(0)).await?;
        this.call(frame::CHANNEL_OPEN, |to| to.short("")).await?;
        Ok(this)
    }

    /// Writes once, reads once or handles one heartbeat tick, whichever is ready first. Cancel-safe.
    pub(super) async fn transfer(&mut self) -> Result<(), ConnectionError> {
        let Self { reader, writer, input, output, is_flushed, .. } = self;
        self.room.make(input, 0);
        let has_output = !output.is_empty() || !*is_flushed;
        let write = async {
            *is_flushed = false;
            writer.write_all_buf(output).await?;
            writer.flush().await.map(|()| *is_flushed = true)
        };
        tokio::select! {
            biased;
            written = write, if has_output => written?,
            read = reader.read_buf(input) => match read? {
                0 => return Err(ConnectionError::Broken(io::ErrorKind::UnexpectedEof.into())),
                bytes => {
                    self.room.note_read(bytes);
                    self.last_read = Instant::now();
                }
            },
            _ = self.tick.tick() => {
                if self.last_read.elapsed() > self.longest_silence {
                    return Err(timed_out());
                }
                if self.longest_frame > 0 {
                    Writer(output).frame(frame::HEARTBEAT, 0, |to| to);
                }
            }
        }
        Ok(())
    }

    /// The next buffered frame, if it is complete. A close by the server is an error.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, ConnectionError> {
        match frame::next(&mut self.input)? {
            Some(Frame::Method(frame::CONNECTION_CLOSE | frame::CHANNEL_CLOSE, mut reason)) => {
                let (code, text) = (reason.try_get_u16()?, frame::short_string(&mut reason)?);
                Err(ConnectionError::Closed(code, without_routing_key(&String::from_utf8_lossy(&text))))
            }
            other => Ok(other),
        }
    }

    pub(super) fn send(&mut self, method: Method, arguments: impl FnOnce(Writer<'_>) -> Writer<'_>) {
        Writer(&mut self.output).method(method, arguments);
    }

    /// Sends a request; the future gives the arguments of its reply.
    pub(super) fn call(
        &mut self,
        method: Method,
        arguments: impl FnOnce(Writer<'_>) -> Writer<'_>,
    ) -> impl Future<Output = Result<Bytes, ConnectionError>> {
        self.send(method, arguments);
        self.reply((method.0, method.1 + 1))
    }

    async fn reply(&mut self, wanted: Method) -> Result<Bytes, ConnectionError> {
        let begin = Instant::now();
        loop {
            match self.next_frame()? {
                Some(Frame::Method(method, arguments)) if method == wanted => return Ok(arguments),
                Some(_) => {}
                None if begin.elapsed() > self.limit => return Err(timed_out()),
                None => self.transfer().await?,
            }
        }
    }

    /// Maps "not found" to `None`. The server closes the channel on that error, so this reopens it.
    async fn not_found_as_none(
        &mut self,
        reply: Result<Bytes, ConnectionError>,
    ) -> Result<Option<Bytes>, ConnectionError> {
        let Err(ConnectionError::Closed(NOT_FOUND, _)) = reply else { return reply.map(Some) };
        self.reopen_channel().await.map(|()| None)
    }

    async fn reopen_channel(&mut self) -> Result<(), ConnectionError> {
        self.send(frame::CHANNEL_CLOSE_OK, |to| to);
        self.call(frame::CHANNEL_OPEN, |to| to.short("")).await.map(drop)
    }

    /// Sends a request, and returns the code and the text with which the server refuses it, if it does.
    pub(super) async fn refusal(
        &mut self,
        method: Method,
        arguments: impl FnOnce(Writer<'_>) -> Writer<'_>,
    ) -> Result<Option<(u16, String)>, ConnectionError> {
        match self.call(method, arguments).await {
            // These codes close only the channel.
            Err(ConnectionError::Closed(code @ ACCESS_REFUSED..=PRECONDITION_FAILED, text)) => {
                self.reopen_channel().await.map(|()| Some((code, text)))
            }
            reply => reply.map(|_| None),
        }
    }

    /// Declares the exchange and returns whether it is new.
    pub(super) async fn ensure_exchange(&mut self, name: &str) -> Result<bool, ConnectionError> {
        let is_new = !self.has_exchange(name).await?;
        self.declare_exchange(name, DURABLE).await?;
        Ok(is_new)
    }

    pub(super) async fn has_exchange(&mut self, name: &str) -> Result<bool, ConnectionError> {
        let reply = self.declare_exchange(name, PASSIVE).await;
        Ok(self.not_found_as_none(reply).await?.is_some())
    }

    async fn declare_exchange(&mut self, name: &str, flags: u8) -> Result<Bytes, ConnectionError> {
        self.call(frame::EXCHANGE_DECLARE, |to| to.u16(0).short(name).short("fanout").u8(flags).u32(0)).await
    }

    /// The number of ready messages; `None` if the queue does not exist.
    pub(super) async fn ready_messages(&mut self, queue: &str) -> Result<Option<u32>, ConnectionError> {
        Ok(self.queue_counts(queue).await?.map(|counts| counts.ready))
    }

    /// `None` if the queue does not exist.
    pub(super) async fn queue_counts(&mut self, queue: &str) -> Result<Option<QueueCounts>, ConnectionError> {
        let reply = self.call(frame::QUEUE_DECLARE, |to| to.u16(0).short(queue).u8(PASSIVE).u32(0)).await;
        let Some(mut reply) = self.not_found_as_none(reply).await? else { return Ok(None) };
        frame::short_string(&mut reply)?;
        Ok(Some(QueueCounts { ready: reply.try_get_u32()?, consumers: reply.try_get_u32()? }))
    }

    /// Whether the server has no such queue. A queue whose node is down is "not found" too, but in other words.
    pub(super) async fn lacks_queue(&mut self, queue: &str) -> Result<bool, ConnectionError> {
        let reply = self.call(frame::QUEUE_DECLARE, |to| to.u16(0).short(queue).u8(PASSIVE).u32(0)).await;
        let is_lacking =
            matches!(&reply, Err(ConnectionError::Closed(NOT_FOUND, text)) if text.contains("no queue"));
        self.not_found_as_none(reply).await.map(|_| is_lacking)
    }

    pub(super) async fn declare_queue(
        &mut self,
        queue: &str,
        config: &RabbitmqConfig,
        dead_letters: Option<&str>,
    ) -> Result<(), ConnectionError> {
        let replicas = config.replicas.into();
        let declared = self.call(frame::QUEUE_DECLARE, |to| {
            to.u16(0).short(queue).u8(DURABLE).sized(|to| {
                let mut to = to.text_field("x-queue-type", config.kind.name().as_bytes());
                if let Some(exchange) = dead_letters {
                    to = to
                        .text_field("x-dead-letter-exchange", exchange.as_bytes())
                        .text_field("x-dead-letter-strategy", b"at-least-once");
                }
                if let (RabbitmqKind::Quorum, Some(limit)) = (config.kind, config.delivery_limit().argument())
                {
                    to = to.number_field("x-delivery-limit", limit);
                }
                match config.kind {
                    // By default the server drops the oldest message at a length limit.
                    RabbitmqKind::Quorum => to
                        .number_field("x-quorum-initial-group-size", replicas)
                        .text_field("x-overflow", b"reject-publish"),
                    RabbitmqKind::Classic => to.text_field("x-overflow", b"reject-publish"),
                    RabbitmqKind::Stream => to.number_field("x-initial-cluster-size", replicas),
                }
            })
        });
        declared.await.map(drop)
    }

    pub(super) async fn bind(&mut self, queue: &str, exchange: &str) -> Result<(), ConnectionError> {
        self.call(frame::QUEUE_BIND, |to| to.u16(0).short(queue).short(exchange).short("").u8(0).u32(0))
            .await
            .map(drop)
    }

    /// Deletes a queue or an exchange.
    pub(super) async fn delete(&mut self, method: Method, name: &str) -> Result<(), ConnectionError> {
        self.call(method, |to| to.u16(0).short(name).u8(0)).await.map(drop)
    }

    pub(super) async fn select_confirms(&mut self) -> Result<(), ConnectionError> {
        self.call(frame::CONFIRM_SELECT, |to| to.u8(0)).await.map(drop)
    }

    /// Closes the channel before the connection, so that the server handles what was sent on it. Ignores errors.
    pub(super) async fn close(mut self) {
        for method in [frame::CHANNEL_CLOSE, frame::CONNECTION_CLOSE] {
            drop(timeout(TICK, self.call(method, |to| to.u16(200).short("").u32(0))).await);
        }
    }
}

/// Takes the routing key out of a refusal by a topic permission. It comes from a message, and errors get into logs and reports.
fn without_routing_key(reason: &str) -> String {
    let Some((before, quoted)) = reason.split_once("access to topic '") else { return reason.to_owned() };
    match quoted.rsplit_once("' in exchange '") {
        Some((_key, after)) => format!("{before}access to the routing key in exchange '{after}"),
        // The server cuts a long reason short.
        None => format!("{before}access to the routing key refused"),
    }
}

#[cfg(test)]
mod tests {
    use super::without_routing_key;

    #[test]
    fn a_refusal_does_not_quote_the_routing_key() {
        let refusal =
            "ACCESS_REFUSED - write access to topic 'bills.ada' in exchange 'shop' in vhost '/' refused";
        let wanted =
            "ACCESS_REFUSED - write access to the routing key in exchange 'shop' in vhost '/' refused";
        assert_eq!(without_routing_key(refusal), wanted);
        assert!(!without_routing_key("ACCESS_REFUSED - write access to topic 'bills.ada...").contains("ada"));
        assert_eq!(without_routing_key("NOT_FOUND - no queue 'a'"), "NOT_FOUND - no queue 'a'");
    }
}
