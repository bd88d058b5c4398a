//! The agent's end of the stream. Each direction has a thread, so pings and heartbeats never wait for the agent's work.

use std::fs::File;
use std::io::{self, BufRead as _, Write as _};
use std::os::fd::AsFd as _;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use queuebench_harness::clock::{self, Nanos};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::DropGuard;

use super::peers;
use crate::run::trial::remote::frame::{Decoder, Encoder};
use crate::run::trial::remote::protocol::clock::{Answer, Question};
use crate::run::trial::remote::protocol::{GREETING, HEARTBEAT, LAST_WORD, Reply, Request, VERSION};

/// The frames that may wait in each direction.
const QUEUED_MAX: usize = 256;
/// How long the last replies may take to leave.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

type Incoming = io::Result<(Request, Bytes)>;
/// `None` ends the writing thread. The reading thread ends with the input or the process.
type Outgoing = Option<(Reply, Vec<u8>)>;

pub(super) struct Runner {
    pub(super) requests: mpsc::Receiver<Incoming>,
    /// Gets a value if the stream ends because the runner's process has.
    pub(super) ended: oneshot::Receiver<()>,
    replies: SyncSender<Outgoing>,
    written: Receiver<io::Result<()>>,
}

impl Runner {
    /// Tells the runner this agent's version, and starts the threads that write and read the stream.
    pub(super) fn greet() -> io::Result<Self> {
        // `Stdout` would split frames at line ends.
        let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        writeln!(output, "{GREETING}{VERSION}")?;

        let (replies, outgoing) = sync_channel(QUEUED_MAX);
        let (done, written) = sync_channel(1);
        std::thread::Builder::new().spawn(move || done.send(write_replies(output, &outgoing)))?;

        let (incoming, requests) = mpsc::channel(QUEUED_MAX);
        let (end, ended) = oneshot::channel();
        let pongs = replies.clone();
        std::thread::Builder::new().spawn(move || match read_requests(&incoming, &pongs) {
            Ok(rest) if rest.ends_with(LAST_WORD) => _ = end.send(()),
            Ok(_) => {}
            Err(error) => _ = incoming.blocking_send(Err(error)),
        })?;
        Ok(Self { requests, ended, replies, written })
    }

    /// Queues a reply for the runner. It blocks while the queue is full, so use `try_send` while a load runs.
    pub(super) fn send(&self, reply: Reply, body: Vec<u8>) -> anyhow::Result<()> {
        self.replies.send(Some((reply, body))).ok().context("the runner is gone")
    }

    /// Queues a reply without blocking. Returns false if the queue is full or the stream has ended.
    pub(super) fn try_send(&self, reply: Reply) -> bool {
        self.replies.try_send(Some((reply, Vec::new()))).is_ok()
    }
}

impl Drop for Runner {
    /// Ends the writing thread, and waits a short while for the queued replies to be written.
    fn drop(&mut self) {
        let _ = self.replies.try_send(None);
        let _ = self.written.recv_timeout(FLUSH_LIMIT);
    }
}

/// Writes each reply as a frame, and a heartbeat whenever there has been none for a while.
fn write_replies(mut output: File, outgoing: &Receiver<Outgoing>) -> io::Result<()> {
    let mut encoder = Encoder::default();
    loop {
        let (reply, body) = match outgoing.recv_timeout(HEARTBEAT) {
            Ok(Some(frame)) => frame,
            Err(RecvTimeoutError::Timeout) => (Reply::Heartbeat, Vec::new()),
            Ok(None) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        output.write_all(&encoder.encode(&reply, &body)?)?;
    }
}

/// Reads standard input to its end. It answers questions about the clock itself, through `pongs`, and passes all other
/// requests to `incoming`. Returns the decoder, which holds any bytes that followed the last frame.
fn read_requests(incoming: &mpsc::Sender<Incoming>, pongs: &SyncSender<Outgoing>) -> io::Result<Decoder> {
    let mut input = io::stdin().lock();
    let mut decoder = Decoder::default();
    let mut open_port = None;
    loop {
        let bytes = input.fill_buf()?;
        if bytes.is_empty() {
            return Ok(decoder);
        }
        let length = bytes.len();
        decoder.feed(bytes);
        input.consume(length);
        while let Some(frame) = decoder.decode()? {
            match frame {
                (Request::Clock(sent, question), _) => answer(sent, question, &mut open_port, pongs)?,
                frame => _ = incoming.blocking_send(Ok(frame)),
            }
        }
    }
}

/// Answers a question about the clock. `sent` is the runner's time of asking, which the reply repeats. `open_port`
/// holds the guard that keeps the UDP port open for the pings of other agents.
fn answer(
    sent: Nanos,
    question: Question,
    open_port: &mut Option<DropGuard>,
    replies: &SyncSender<Outgoing>,
) -> io::Result<()> {
    let replies = replies.clone();
    let reply = move |answer| _ = replies.send(Some((Reply::Clock(sent, answer), Vec::new())));
    match question {
        Question::Ping => reply(Answer::Pong(clock::now())),
        Question::OpenPort(token) => {
            let (port, guard) = peers::open_port(token).ok().unzip();
            *open_port = guard;
            reply(port.map_or(Answer::NoPort, Answer::Opened));
        }
        // Ping on another thread, so that the runner's orders do not wait for a silent peer. The ping has a time limit.
        Question::PingPeer(port) => {
            std::thread::Builder::new()
                .spawn(move || reply(peers::ping(&port).map_or(Answer::NoPort, Answer::Peer)))?;
        }
        Question::ClosePort => *open_port = None,
    }
    Ok(())
}
