//! An authenticated connection, for single or pipelined commands.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::resp::{self, Item, Reply};
use super::{BACKEND, RedisConfig, address, failed};
use crate::QueueError;
use crate::wire::{self, ReadRoom, Stream};

/// The pause between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(100);

/// A settled cluster needs one redirection.
const REDIRECTIONS_MAX: usize = 4;

/// Whether an error with this code means that another node now takes the stream's writes.
pub(super) fn points_elsewhere(code: &str) -> bool {
    matches!(code, "MOVED" | "ASK" | "READONLY")
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// The connection is unusable.
    #[error("{0}")]
    Broken(#[from] io::Error),
    /// The server cannot serve for now, and the same command may succeed later.
    #[error("{0}")]
    NotReady(String),
    /// The server refused the command permanently.
    #[error("{0}")]
    Refused(String),
}

impl ConnectionError {
    /// Classifies an error reply by its code, which is its first word.
    pub(super) fn from_reply(text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text).into_owned();
        // The server loads its data, runs a script, has lost its primary, or changed its role during a blocking read.
        match text.split(' ').next() {
            Some("LOADING" | "BUSY" | "MASTERDOWN" | "TRYAGAIN" | "UNBLOCKED") => Self::NotReady(text),
            // A cluster moves the stream to another node, which the next connection finds.
            Some("MOVED" | "ASK" | "CLUSTERDOWN") => Self::NotReady(text),
            // The primary has become a replica, and the next connection looks for the new one.
            Some("READONLY") => Self::NotReady(text),
            _ => Self::Refused(text),
        }
    }
}

impl From<resp::Malformed> for ConnectionError {
    fn from(malformed: resp::Malformed) -> Self {
        Self::Broken(io::Error::new(io::ErrorKind::InvalidData, malformed))
    }
}

/// Treats a request that takes longer than `limit` as a broken connection.
pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, ConnectionError>>,
) -> Result<T, ConnectionError> {
    timeout(limit, request)
        .await
        .unwrap_or_else(|_| Err(ConnectionError::Broken(io::ErrorKind::TimedOut.into())))
}

/// The buffers live here, so a cancelled read or write can be resumed without losing data.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    pub(super) input: BytesMut,
    pub(super) output: BytesMut,
    scanner: resp::Scanner,
    /// Bytes of the last reply.
    last_length: usize,
    room: ReadRoom,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects, and retries until the connect timeout.
    pub(super) fn open(config: &RedisConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(async move {
            let deadline = Instant::now() + config.connect_timeout();
            loop {
                let left = deadline.saturating_duration_since(Instant::now());
                let reason = match timeout(left, Self::connect(config)).await {
                    Ok(Ok(connection)) => return Ok(connection),
                    Ok(Err(ConnectionError::Refused(reason))) => {
                        return Err(failed(&match reason.split(' ').next() {
                            Some("WRONGPASS" | "NOAUTH") => "the server refused the log-in".to_owned(),
                            _ => reason,
                        }));
                    }
                    Ok(Err(ConnectionError::Broken(error)))
                        if error.kind() == io::ErrorKind::InvalidInput =>
                    {
                        return Err(failed(&error.to_string()));
                    }
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "no answer".to_owned(),
                };
                if Instant::now() + PAUSE >= deadline {
                    return Err(QueueError::Unreachable {
                        backend: BACKEND,
                        address: config.address.clone(),
                        waited: config.connect_timeout(),
                        reason,
                    });
                }
                sleep(PAUSE).await;
            }
        })
    }

    /// Makes one attempt to connect and log in, within the answer timeout. Fails while the server is not ready.
    pub(super) fn connect(
        config: &RedisConfig,
    ) -> impl Future<Output = Result<Self, ConnectionError>> + Send {
        // The TLS handshake is large, and would be part of every future that receives a message.
        crate::compiled_here(Self::connect_to_any(config))
    }

    /// Takes the first host that is no replica. If only replicas answer, it takes one, whose refusals then say why.
    async fn connect_to_any(config: &RedisConfig) -> Result<Self, ConnectionError> {
        let hosts = address::from_setting(&config.address).map_err(wire::invalid)?.0.hosts;
        let share = Duration::from_millis(config.answer_timeout_ms / hosts.len() as u64);
        let has_choice = hosts.len() > 1;
        let (mut replica, mut failure) = (None, None);
        for host in hosts {
            let attempt = async {
                let mut connection = Self::follow(host, config).await?;
                let is_replica = has_choice && connection.is_replica().await?;
                Ok((connection, is_replica))
            };
            match within(share, attempt).await {
                Ok((connection, false)) => return Ok(connection),
                Ok((connection, true)) => replica = Some(connection),
                Err(error) => failure = Some(error),
            }
        }
        replica.ok_or_else(|| failure.expect("an address has a host"))
    }

    /// Asks with `HELLO`, because an ACL may forbid `ROLE` and `INFO`.
    async fn is_replica(&mut self) -> Result<bool, ConnectionError> {
        let mut hello = match self.request(&[b"HELLO", b"2"]).await {
            Err(ConnectionError::Refused(_)) => return Ok(false),
            reply => reply?,
        };
        for _ in 0..hello.list()? / 2 {
            if hello.text()? == "role" {
                return Ok(hello.text()? == "replica");
            }
            hello.skip()?;
        }
        Ok(false)
    }

    /// Connects to `host`, or to the node of its cluster that has the stream.
    async fn follow(mut host: String, config: &RedisConfig) -> Result<Self, ConnectionError> {
        for _ in 0..=REDIRECTIONS_MAX {
            let mut connection = Self::handshake(&host, config).await?;
            match connection.touch(config.stream.as_bytes()).await {
                Err(ConnectionError::NotReady(reply)) if reply.starts_with("MOVED") => {
                    host = beside(&host, reply.rsplit(' ').next().unwrap_or_default());
                }
                // The node is up, and each command says for itself that the cluster is not.
                Err(ConnectionError::NotReady(reply)) if reply.starts_with("CLUSTERDOWN") => {
                    return Ok(connection);
                }
                Ok(_) | Err(ConnectionError::Refused(_)) => return Ok(connection),
                Err(failure) => return Err(failure),
            }
        }
        Err(ConnectionError::NotReady(
            "the nodes of the cluster disagree about who has the stream".to_owned(),
        ))
    }

    /// Sends a command for the stream that changes nothing. A node checks the user's rights before it redirects, so this
    /// tries one of each right that a run may have.
    async fn touch(&mut self, stream: &[u8]) -> Result<(), ConnectionError> {
        let commands: [&[&[u8]]; 4] = [
            &[b"TYPE", stream],
            &[b"XINFO", b"GROUPS", stream],
            &[b"XREAD", b"COUNT", b"1", b"STREAMS", stream, b"$"],
            &[b"XADD", stream, b"NOMKSTREAM", b"not-an-id", b"field", b"value"],
        ];
        for command in commands {
            match self.request(command).await {
                Err(ConnectionError::Refused(reason)) if reason.starts_with("NOPERM") => {}
                // A replica of a user who may only write.
                Err(ConnectionError::NotReady(reply)) if reply.starts_with("READONLY") => break,
                answer => return answer.map(drop),
            }
        }
        Ok(())
    }

    /// Connects to this very node, and logs in.
    pub(super) async fn handshake(host: &str, config: &RedisConfig) -> Result<Self, ConnectionError> {
        let (address, verify) = address::from_setting(&config.address).map_err(wire::invalid)?;
        let stream: Box<dyn Stream> = match config.tls.clone() {
            _ if host.starts_with('/') => wire::connect_local(host).await?,
            Some(tls) => {
                tls.with_files(&address, address::TLS_FILES)
                    .secure(wire::connect(host).await?, host, verify)
                    .await?
            }
            None => Box::new(wire::connect(host).await?),
        };
        let mut connection = Self {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            scanner: resp::Scanner::default(),
            last_length: 0,
            room: ReadRoom::default(),
        };
        if let Some(password) = &config.password {
            let user = config.user.as_deref().unwrap_or("default");
            let password = password.reveal().as_bytes();
            match connection.request(&[b"AUTH", user.as_bytes(), password]).await {
                // Before version 6 there are no users. The log-in must work, so that the version can be named.
                Err(ConnectionError::Refused(reason)) if reason.contains("wrong number of arguments") => {
                    connection.request(&[b"AUTH", password]).await?
                }
                reply => reply?,
            };
        }
        if config.database != 0 {
            connection.request(&[b"SELECT", config.database.to_string().as_bytes()]).await?;
        }
        // A server that loads its data accepts `AUTH` and `SELECT`, but not `PING`. An ACL may forbid `PING`.
        match connection.request(&[b"PING"]).await {
            Err(ConnectionError::Refused(reason)) if reason.starts_with("NOAUTH") => {
                Err(ConnectionError::Refused(reason))
            }
            // To try again and again would keep the connections that we have from the server's other clients.
            Err(ConnectionError::Refused(reason)) if reason.starts_with("ERR max number of clients") => {
                Err(ConnectionError::Refused(reason))
            }
            Ok(_) | Err(ConnectionError::Refused(_)) => Ok(connection),
            Err(failure) => Err(failure),
        }
    }

    /// Sends one command and waits for its reply.
    pub(super) async fn request(&mut self, words: &[&[u8]]) -> Result<Reply, ConnectionError> {
        resp::command(&mut self.output, words);
        self.answer().await
    }

    /// Flushes the output buffer and reads the next reply. An error reply becomes an `Err`.
    pub(super) async fn answer(&mut self) -> Result<Reply, ConnectionError> {
        while !self.output.is_empty() {
            self.stream.write_buf(&mut self.output).await?;
        }
        self.stream.flush().await?;
        loop {
            if let Some(frame) = self.next()? {
                self.last_length = frame.len();
                let reply = Reply::new(frame);
                if let Item::Error(words) = reply.clone().next()? {
                    return Err(ConnectionError::from_reply(&words));
                }
                return Ok(reply);
            }
            // A reply is often as long as the last one. Room for all of it saves reads and copies.
            let expected = self.last_length.saturating_sub(self.input.len());
            self.room.make(&mut self.input, expected);
            match self.stream.read_buf(&mut self.input).await? {
                0 => return Err(ConnectionError::Broken(io::ErrorKind::UnexpectedEof.into())),
                bytes => self.room.note_read(bytes),
            }
        }
    }

    /// Takes the next complete reply from the input buffer, if there is one.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, resp::Malformed> {
        Ok(self.scanner.whole(&self.input)?.map(|length| self.input.split_to(length).freeze()))
    }
}

/// The `host:port` of a node that `asked` names. Without a host it is on the same one.
pub(super) fn beside(asked: &str, node: &str) -> String {
    let host = if node.starts_with(':') { crate::address::Address::name_and_port(asked).0 } else { "" };
    format!("{host}{node}")
}
