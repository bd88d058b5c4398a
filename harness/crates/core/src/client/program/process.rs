//! Starts a program in one role, reads its lines, and says what went wrong with it.

use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream, SelectAll};
use parking_lot::Mutex;
use queuebench_testcontainers::External;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::{OwnedWriteHalf, pipe};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::Child;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::codec::FramedRead;
use tokio_util::task::AbortOnDropHandle;

use super::ProgramConfig;
use super::group::{Group, Scratch};
use super::output::{Log, Logs};
use super::protocol::{Line, LineDecoder, VERSION, quoted};
use super::usage::{Sampler, Watched};
use crate::profile::Profile;
use crate::units::Span;

const CONNECTIONS_MAX: usize = 4_096;
/// How much of a program's output an error quotes. Two errors with such a tail must fit what the runner keeps of a shard's.
const TAIL_BYTES: usize = 2_048;
const TAIL_LINES: usize = 15;
/// How long a program that is ending may take to write its last lines and exit.
const LAST_WORDS: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(crate) enum Role {
    Producer,
    Worker,
}

/// What all starts of a program have in common.
pub(crate) struct Launcher {
    pub(crate) config: ProgramConfig,
    concurrency: u32,
    starts: AtomicUsize,
    /// Before `scratch`, so that the processes end before their folder is removed.
    pub(super) sampler: Sampler,
    scratch: Scratch,
    logs: Logs,
}

impl Launcher {
    pub(super) fn new(config: ProgramConfig, profile: &Profile) -> Result<Self, String> {
        Ok(Self {
            logs: Logs::new(config.logs.clone()),
            config,
            concurrency: profile.consumer.as_ref().map_or(1, |consumer| consumer.concurrency),
            starts: AtomicUsize::new(0),
            sampler: Sampler::start().map_err(|error| format!("cannot start a thread: {error}"))?,
            scratch: Scratch::new().map_err(|error| format!("cannot create a temporary folder: {error}"))?,
        })
    }

    /// Starts the program. Its input and output run on the caller's runtime.
    pub(crate) fn start(&self, role: Role, index: u16) -> Result<Process, String> {
        self.spawn(role, index).map_err(|error| {
            let ProgramConfig { command, directory, .. } = &self.config;
            format!("cannot start `{}` in {directory:?}: {error}", quoted(&command.join(" ")))
        })
    }

    fn spawn(&self, role: Role, index: u16) -> io::Result<Process> {
        let config = &self.config;
        let role = match role {
            Role::Producer => "producer",
            Role::Worker => "worker",
        };
        let socket = self.scratch.path.join(format!("{}.sock", self.starts.fetch_add(1, Relaxed)));
        let listener = UnixListener::bind(&socket)?;
        let (output, writer) = io::pipe()?;
        let (program, arguments) = config.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let directory = std::path::absolute(&config.directory)?;
        let mut command =
            Command::new(if program.contains('/') { directory.join(program) } else { program.into() });
        command
            .args(arguments)
            .current_dir(directory)
            // Cargo sets it for the compiler. A program that uses jemalloc would read it too.
            .env_remove("MALLOC_CONF")
            .env("QUEUEBENCH_PROTOCOL", VERSION.to_string())
            .env("QUEUEBENCH_ROLE", role)
            .env("QUEUEBENCH_SOCKET", socket)
            .env("QUEUEBENCH_SCRATCH", &self.scratch.path)
            .env("QUEUEBENCH_ADDRESS", &config.address)
            .env("QUEUEBENCH_URL", config.url())
            .env("QUEUEBENCH_QUEUE", &config.queue)
            .env("QUEUEBENCH_CONCURRENCY", self.concurrency.to_string())
            .env("QUEUEBENCH_SETTINGS", serde_json::to_string(&config.settings)?)
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer);
        aim_at_our_server(&mut command, config);
        let output = pipe::Receiver::from_owned_fd(output.into())?;
        let (group, child) = Group::spawn(command)?;
        let tail = Arc::default();
        let log = self.logs.named(format!("{role}-{}", index + 1));
        let password = config.password().map(str::to_owned);
        let keeping = keep(output, password, Arc::clone(&tail), Arc::clone(&log));
        Ok(Process {
            name: format!("{role} {}", index + 1),
            group: self.sampler.watch(group),
            child,
            listener,
            lines: SelectAll::new(),
            writers: HashMap::new(),
            accepted: 0,
            output: AbortOnDropHandle::new(tokio::spawn(keeping)),
            tail,
            log,
            ready_timeout: config.ready_timeout,
            deadline: Some(Instant::now() + config.ready_timeout.0),
            is_ready: false,
            status: None,
        })
    }
}

/// Copies a program's output into its log and its `tail`, without the `password` that the run has given it.
async fn keep(
    output: pipe::Receiver,
    password: Option<String>,
    tail: Arc<Mutex<Vec<u8>>>,
    log: Arc<Mutex<Log>>,
) {
    /// A longer line is copied in pieces.
    const PIECE_BYTES: u64 = 16 * 1024;
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut output).take(PIECE_BYTES).read_until(b'\n', &mut line).await {
        if let Some(password) = &password {
            mask(&mut line, password.as_bytes());
        }
        log.lock().append(&line);
        let mut tail = tail.lock();
        tail.append(&mut line);
        let excess = tail.len().saturating_sub(TAIL_BYTES);
        tail.drain(..excess);
    }
}

fn mask(line: &mut [u8], secret: &[u8]) {
    for start in 0..line.len() {
        if line[start..].starts_with(secret) {
            line[start..start + secret.len()].fill(b'*');
        }
    }
}

/// What a process did. A number stands for one of its connections.
pub(crate) enum Heard {
    Line(usize, Line),
    Closed(usize),
    /// It has ended, and all its lines were read.
    Exited,
}

/// A running program. Dropping it kills all its processes.
pub(crate) struct Process {
    name: String,
    group: Arc<Mutex<Watched>>,
    child: Child,
    listener: UnixListener,
    lines: SelectAll<BoxStream<'static, io::Result<Heard>>>,
    writers: HashMap<usize, OwnedWriteHalf>,
    accepted: usize,
    output: AbortOnDropHandle<()>,
    tail: Arc<Mutex<Vec<u8>>>,
    log: Arc<Mutex<Log>>,
    ready_timeout: Span,
    /// For `ready`, and after the exit for the last lines.
    deadline: Option<Instant>,
    is_ready: bool,
    status: Option<ExitStatus>,
}

impl Process {
    /// Waits for what it does next. Cancel-safe. An error is for [`blame`](Self::blame).
    pub(crate) async fn next(&mut self) -> Result<Heard, String> {
        loop {
            if self.status.is_some() && self.lines.is_empty() {
                return Ok(Heard::Exited);
            }
            let deadline = self.deadline;
            tokio::select! {
                biased;
                accepted = self.listener.accept() => {
                    self.add(accepted.map_err(|error| format!("could not connect: {error}"))?.0)?;
                }
                heard = self.lines.next(), if !self.lines.is_empty() => match heard {
                    Some(Ok(heard)) => return self.note(heard),
                    Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => return Err(error.to_string()),
                    // `Closed` follows a broken connection.
                    _ => {}
                },
                status = self.child.wait(), if self.status.is_none() => {
                    self.status = Some(status.map_err(|error| format!("cannot be waited for: {error}"))?);
                    self.deadline = Some(Instant::now() + LAST_WORDS);
                    self.kill();
                }
                Some(()) = async { sleep_until(deadline?).await; Some(()) } => return match self.status {
                    Some(_) => Ok(Heard::Exited),
                    None => Err(format!("did not write `ready` within its ready_timeout of {}", self.ready_timeout)),
                },
            }
        }
    }

    fn add(&mut self, connection: UnixStream) -> Result<(), String> {
        if self.lines.len() >= CONNECTIONS_MAX {
            return Err(format!("opened more than {CONNECTIONS_MAX} connections"));
        }
        self.accepted += 1;
        let number = self.accepted;
        let (reader, writer) = connection.into_split();
        let lines = FramedRead::new(reader, LineDecoder).map(move |line| Ok(Heard::Line(number, line?)));
        self.lines.push(lines.chain(stream::iter([Ok(Heard::Closed(number))])).boxed());
        self.writers.insert(number, writer);
        Ok(())
    }

    fn note(&mut self, heard: Heard) -> Result<Heard, String> {
        match heard {
            Heard::Line(_, Line::Ready { protocol, .. }) if protocol != VERSION => {
                return Err(format!("speaks protocol {protocol}, and this queuebench speaks {VERSION}"));
            }
            Heard::Line(_, Line::Ready { .. }) if !self.is_ready && self.status.is_none() => {
                (self.is_ready, self.deadline) = (true, None);
                self.group.lock().mark_ready();
            }
            Heard::Closed(number) => drop(self.writers.remove(&number)),
            _ => {}
        }
        Ok(heard)
    }

    pub(super) fn take_writer(&mut self, connection: usize) -> Option<OwnedWriteHalf> {
        self.writers.remove(&connection)
    }

    /// Sends SIGTERM.
    pub(crate) fn terminate(&self) {
        let mut group = self.group.lock();
        group.sample();
        group.terminate();
    }

    /// Sends SIGKILL to all its processes.
    pub(crate) fn kill(&self) {
        self.group.lock().kill();
    }

    /// Gives it so much longer to write `ready`.
    pub(crate) fn extend_ready_timeout(&mut self, more: Duration) {
        self.deadline = self.deadline.map(|deadline| deadline + more);
    }

    /// Gives it `limit` to exit, and then kills it. Returns whether it wrote any more lines, which are not counted.
    pub(crate) async fn wait(&mut self, limit: Duration) -> bool {
        let mut wrote = false;
        let exit = async {
            while let Ok(heard @ (Heard::Line(..) | Heard::Closed(_))) = self.next().await {
                wrote |= matches!(heard, Heard::Line(..));
            }
        };
        let _ = timeout(limit, exit).await;
        self.read_last_output().await;
        wrote
    }

    async fn read_last_output(&mut self) {
        self.kill();
        if !self.output.is_finished() {
            let _ = timeout(LAST_WORDS, &mut self.output).await;
        }
    }

    /// Notes in its log that it has exited, at this time of the load.
    pub(crate) async fn log_exit(mut self, at: Duration) {
        self.read_last_output().await;
        let status = self.status.map(|status| format!(" ({status})")).unwrap_or_default();
        let line = format!("[queuebench] {} ended at {:.3} s{status}\n", self.name, at.as_secs_f64());
        self.log.lock().append(line.as_bytes());
    }

    /// Whether it has exited with an error.
    pub(super) fn has_crashed(&self) -> bool {
        self.status.is_some_and(|status| !status.success())
    }

    /// Kills it. Returns a sentence on what it did, followed by its last output.
    pub(crate) async fn blame(mut self, what: impl Display) -> String {
        // A program that crashes may close its connection before it prints why.
        let status = timeout(LAST_WORDS, self.child.wait()).await.ok().and_then(Result::ok);
        self.read_last_output().await;
        let status = status.map(|status| format!(" ({status})")).unwrap_or_default();
        let tail = String::from_utf8_lossy(&self.tail.lock()).replace(char::REPLACEMENT_CHARACTER, "?");
        let lines: Vec<_> = tail.lines().filter(|line| !line.trim().is_empty()).collect();
        let mut text = format!("the program's {} {what}{status}", self.name);
        for line in &lines[lines.len().saturating_sub(TAIL_LINES)..] {
            text.push_str("\n  | ");
            text.push_str(&line.replace(char::is_control, " "));
        }
        text
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Many frameworks read variables like `REDIS_URL` by themselves, and the user's shell may have those of an application.
fn aim_at_our_server(command: &mut Command, config: &ProgramConfig) {
    let Some(server) = config.server() else { return };
    for name in External::login_variables(server) {
        command.env_remove(name);
    }
    if let Some(name) = server.address_variable() {
        let first = config.address.split(',').next().unwrap_or_default();
        command.env(name, server.client_url(first, config.password()));
    }
}
