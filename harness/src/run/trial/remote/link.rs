//! The runner's end of the stream to one agent. An agent is the process on another machine that the runner starts
//! through `ssh` or `kubectl exec`, and that carries out the runner's requests there.

use std::fs::DirBuilder;
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::Bytes;
use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::profile::{Profile, message_files};
use tempfile::NamedTempFile;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{interval, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::frame::{Decoder, Encoder};
use super::protocol::clock::{Answer, Question};
use super::protocol::{CHUNK_BYTES, GREETING, HEARTBEAT, LAST_WORD, Reply, Request, VERSION};
use crate::run::experiment::folder_profile::INPUTS_FOLDER;
use crate::run::trial::process::stderr_tail;

/// How long logging in and starting the agent may take.
const GREETING_LIMIT: Duration = Duration::from_secs(60);
/// A machine that sends nothing for this long is lost.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);
/// How long an agent that is alive may take to answer, or to accept a request.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);
/// How long `kubectl` or `ssh` may take to exit after its input has ended.
const EXIT_LIMIT: Duration = Duration::from_secs(3);
/// The frames that may wait in each direction.
const QUEUED_MAX: usize = 64;

/// An answer about clocks, with our clock when the question left and when the answer arrived.
type Timed = (Answer, [Nanos; 2]);

pub(super) struct Link {
    /// `pod NAME on NODE` or `host NAME`.
    name: String,
    requests: mpsc::Sender<(Request, Vec<u8>)>,
    replies: Mutex<mpsc::Receiver<(Reply, Bytes)>>,
    clock_answers: Mutex<mpsc::Receiver<Timed>>,
    /// The files that the agent has, with the limit on their length.
    uploaded: Mutex<Vec<(PathBuf, u64)>>,
    state: Arc<State>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct State {
    closing: CancellationToken,
    is_leaving: AtomicBool,
    /// Why the stream ended; set before the channels close.
    end: OnceLock<String>,
}

impl Link {
    /// Runs `command`, which starts an agent and carries its input and output. Returns the link once the agent answers.
    /// `name` is what messages call the machine.
    pub(super) async fn open(name: String, mut command: Command) -> anyhow::Result<Arc<Self>> {
        // In a group of its own, Ctrl-C does not break the stream that the orderly stop needs.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let child = command.kill_on_drop(true).spawn();
        let child =
            child.with_context(|| format!("cannot run {}", command.as_std().get_program().display()))?;
        let (requests, to_send) = mpsc::channel(QUEUED_MAX);
        let (reply_sender, replies) = mpsc::channel(QUEUED_MAX);
        let (answer_sender, clock_answers) = mpsc::channel(QUEUED_MAX);
        let state = Arc::new(State::default());
        let stream =
            Stream { replies: reply_sender, clock_answers: answer_sender, state: Arc::clone(&state) };
        let _task = AbortOnDropHandle::new(tokio::spawn(stream.run(child, to_send)));
        let link = Self {
            name,
            requests,
            replies: Mutex::new(replies),
            clock_answers: Mutex::new(clock_answers),
            uploaded: Mutex::default(),
            state,
            _task,
        };
        // `Flush` has no effect yet, and its answer shows that the agent runs.
        if link.ask(Request::Flush).await.is_err() {
            bail!("cannot start queuebench on {}: {}", link.name, link.why_ended());
        }
        Ok(Arc::new(link))
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Whether the stream is still open, and the agent has not announced that it is leaving.
    pub(super) fn is_usable(&self) -> bool {
        !self.state.closing.is_cancelled() && !self.state.is_leaving.load(Ordering::Relaxed)
    }

    /// Returns a token whose cancellation ends the stream, and so the agent and its shard.
    pub(super) fn closing(&self) -> CancellationToken {
        self.state.closing.clone()
    }

    /// Ends the stream, and waits until the task that owns the `ssh` or `kubectl` process has ended.
    pub(super) async fn close(&self) {
        self.state.closing.cancel();
        self.requests.closed().await;
    }

    /// Sends a request without waiting. If the request cannot be queued, the link is closed, and whoever waits for a
    /// reply gets an error.
    pub(super) fn tell(&self, request: Request) {
        if self.requests.try_send((request, Vec::new())).is_err() {
            self.state.closing.cancel();
        }
    }

    /// Sends a request, and waits for its one reply.
    pub(super) async fn ask(&self, request: Request) -> anyhow::Result<Reply> {
        self.send(request, Vec::new()).await?;
        let (reply, _body) = self.in_time(self.next()).await??;
        Ok(reply)
    }

    /// The next reply; an error if the agent reports one or is lost.
    pub(super) async fn next(&self) -> anyhow::Result<(Reply, Bytes)> {
        match self.replies.lock().await.recv().await.ok_or_else(|| self.lost())? {
            (Reply::Failed(reason), _) => bail!("{}: {reason}", self.name),
            reply => Ok(reply),
        }
    }

    /// Asks the agent about clocks. Returns the answer, with our clock when the question left and when the answer
    /// arrived. This works beside any other request, and may be cancelled.
    pub(super) async fn ask_about_clock(&self, question: Question) -> anyhow::Result<Timed> {
        let mut answers = self.clock_answers.lock().await;
        let sent = clock::now();
        self.tell(Request::Clock(sent, question));
        loop {
            let (answer, [asked, answered]) =
                self.in_time(answers.recv()).await?.ok_or_else(|| self.lost())?;
            // Skip the answers to earlier questions, whose callers were cancelled.
            if asked == sent {
                return Ok((answer, [asked, answered]));
            }
        }
    }

    /// Sends the files that a profile names. Returns the profile with the absolute paths by which the agent knows them.
    pub(super) async fn upload_files_of(&self, profile: &Profile) -> anyhow::Result<Profile> {
        let profile = profile.clone().with_absolute_paths();
        for (path, limit) in profile.input_files_with_limits() {
            self.upload(&path, limit).await?;
        }
        Ok(profile)
    }

    /// Sends the first `limit` bytes of a file, or the files of a folder, unless the agent has them.
    pub(super) async fn upload(&self, path: &Path, limit: u64) -> anyhow::Result<()> {
        let path = std::path::absolute(path).with_context(|| cannot_read(path))?;
        let mut uploaded = self.uploaded.lock().await;
        if uploaded.iter().any(|(known, its_limit)| *known == path && *its_limit >= limit) {
            return Ok(());
        }
        let files = if path.is_dir() {
            message_files(&path).with_context(|| cannot_read(&path))?
        } else {
            vec![path.clone()]
        };
        // An upload that is given up half way leaves the stream in no known state.
        let close_if_unfinished = self.closing().drop_guard();
        for file in files {
            self.upload_file(&file, limit).await?;
        }
        // The agent answers when it has stored all chunks.
        self.ask(Request::Flush).await?;
        close_if_unfinished.disarm();
        uploaded.push((path, limit));
        Ok(())
    }

    /// Sends the first `limit` bytes of a file in chunks. An empty file gets one empty chunk, so that the agent creates
    /// it.
    async fn upload_file(&self, path: &Path, limit: u64) -> anyhow::Result<()> {
        let mut source = std::fs::File::open(path).with_context(|| cannot_read(path))?.take(limit);
        let mut offset = 0;
        loop {
            let mut chunk = Vec::new();
            source.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).with_context(|| cannot_read(path))?;
            let length = chunk.len() as u64;
            self.send(Request::Chunk { path: path.to_owned(), offset }, chunk).await?;
            offset += length;
            if length < CHUNK_BYTES {
                return Ok(());
            }
        }
    }

    /// Copies a result file of the agent's last shard into `folder`.
    pub(super) async fn download(&self, name: &str, folder: &Path) -> anyhow::Result<()> {
        ensure!(self.download_if_there(name, folder).await?, "{} has no {name}", self.name);
        Ok(())
    }

    /// Copies a file of the agent's into `folder`, and returns whether the agent has it. An earlier copy stays until
    /// the new one is whole.
    pub(super) async fn download_if_there(&self, name: &str, folder: &Path) -> anyhow::Result<bool> {
        let cannot_write = || format!("cannot write {name} in {}", folder.display());
        std::fs::create_dir_all(folder).with_context(cannot_write)?;
        // The modes of the user's files do not travel, so a copy that `--keep-inputs` made is for its owner alone.
        let is_private = Path::new(name).starts_with(INPUTS_FOLDER);
        let file =
            if is_private { NamedTempFile::new_in(folder) } else { crate::whole_file::temporary_in(folder) };
        let mut file = file.with_context(cannot_write)?;

        // All chunks must be read, even after a failed write, or they would pass for the replies to later requests.
        let close_if_unfinished = self.closing().drop_guard();
        self.tell(Request::Fetch { name: name.to_owned() });
        let mut written = Ok(());
        let last_reply = loop {
            match self.in_time(self.next()).await? {
                Ok((Reply::Chunk, chunk)) => written = written.and_then(|()| file.write_all(&chunk)),
                other => break other,
            }
        };
        close_if_unfinished.disarm();
        if let (Reply::Absent, _) = last_reply? {
            return Ok(false);
        }
        written.with_context(cannot_write)?;
        let target = folder.join(name);
        let mode = if is_private { 0o700 } else { 0o777 };
        let parent = target.parent().unwrap_or(folder);
        DirBuilder::new().recursive(true).mode(mode).create(parent).with_context(cannot_write)?;
        file.persist(target).with_context(cannot_write)?;
        Ok(true)
    }

    async fn send(&self, request: Request, body: Vec<u8>) -> anyhow::Result<()> {
        self.in_time(self.requests.send((request, body))).await?.map_err(|_| self.lost())
    }

    /// Awaits `work`. If that takes longer than a living agent would need, closes the stream and fails.
    async fn in_time<T>(&self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        timeout(ANSWER_LIMIT, work).await.map_err(|_| {
            self.state.closing.cancel();
            anyhow!("{} did not answer within {ANSWER_LIMIT:?}", self.name)
        })
    }

    fn lost(&self) -> anyhow::Error {
        anyhow!("{} was lost: {}", self.name, self.why_ended())
    }

    fn why_ended(&self) -> &str {
        self.state.end.get().map_or("it did not answer", String::as_str)
    }
}

fn cannot_read(path: &Path) -> String {
    format!("cannot read {}", path.display())
}

/// The task that owns the process.
struct Stream {
    replies: mpsc::Sender<(Reply, Bytes)>,
    clock_answers: mpsc::Sender<Timed>,
    state: Arc<State>,
}

impl Stream {
    /// Writes requests and reads replies until the stream breaks or is closed. Then ends the process, and notes why.
    async fn run(self, mut child: Child, mut requests: mpsc::Receiver<(Request, Vec<u8>)>) {
        let (Some(input), Some(output), Some(errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return;
        };
        let errors = AbortOnDropHandle::new(tokio::spawn(stderr_tail(errors)));
        let mut output = BufReader::new(output);
        let mut reason = tokio::select! {
            Err(error) = self.read(&mut output) => error.to_string(),
            // Writing ends without an error when the link is dropped. After a failed write, `read` finds the cause.
            Ok(()) = write(input, &mut requests) => return,
            () = self.state.closing.cancelled() => "its stream was closed".to_owned(),
        };
        self.state.closing.cancel();
        if timeout(EXIT_LIMIT, child.wait()).await.is_err() {
            let _ = child.kill().await;
        }
        if let Ok(Ok(said)) = timeout(EXIT_LIMIT, errors).await
            && !said.is_empty()
        {
            reason = format!("{reason} ({})", said.split_whitespace().collect::<Vec<_>>().join(" "));
        }
        let _ = self.state.end.set(reason);
    }

    /// Passes each of the agent's frames to whoever waits for its kind. It returns only with the error that ends the
    /// stream.
    async fn read(&self, output: &mut BufReader<ChildStdout>) -> anyhow::Result<()> {
        let greeted = timeout(GREETING_LIMIT, greeting(output)).await;
        greeted.with_context(|| format!("no answer within {GREETING_LIMIT:?}"))??;
        let mut decoder = Decoder::default();
        loop {
            let bytes = timeout(SILENCE_LIMIT, output.fill_buf()).await;
            let bytes = bytes.with_context(|| format!("it sent nothing for {SILENCE_LIMIT:?}"))??;
            let arrived = clock::now();
            let length = bytes.len();
            ensure!(length > 0, "its stream ended");
            decoder.feed(bytes);
            output.consume(length);
            while let Some(frame) = decoder.decode()? {
                match frame {
                    (Reply::Heartbeat, _) => {}
                    (Reply::Leaving, _) => self.state.is_leaving.store(true, Ordering::Relaxed),
                    (Reply::Clock(sent, answer), _) => {
                        _ = self.clock_answers.try_send((answer, [sent, arrived]))
                    }
                    frame => _ = self.replies.send(frame).await,
                }
            }
        }
    }
}

/// Reads up to the agent's greeting, and fails unless that names this program's version. A login script may print other
/// text first.
async fn greeting(output: &mut BufReader<ChildStdout>) -> anyhow::Result<()> {
    let mut lines = output.take(CHUNK_BYTES).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        if let Some((_, theirs)) = String::from_utf8_lossy(&line).split_once(GREETING) {
            ensure!(theirs == VERSION, "it has version {theirs}, and needs this program's, {VERSION}");
            return Ok(());
        }
    }
    bail!("no agent of version {VERSION} answered")
}

/// Starts a shell that writes `LAST_WORD` to the agent's `stream` when this process ends, even by SIGKILL. The agent
/// can thus tell a dead runner from a broken network. The shell notices the end because its own input closes. Dropping
/// the result kills the shell before it writes.
fn leave_last_word(stream: &ChildStdin) -> std::io::Result<Child> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"read -r line; printf %s "$0""#, LAST_WORD]);
    shell.stdin(Stdio::piped()).stdout(stream.as_fd().try_clone_to_owned()?).stderr(Stdio::null());
    shell.process_group(0).kill_on_drop(true).spawn()
}

/// Writes each request as a frame, with heartbeats between them, until the link is dropped.
async fn write(
    mut input: ChildStdin,
    requests: &mut mpsc::Receiver<(Request, Vec<u8>)>,
) -> std::io::Result<()> {
    // If the shell does not start, a remote command only waits longer for a runner that was killed.
    let _last_word = leave_last_word(&input).ok();
    let mut encoder = Encoder::default();
    let mut heartbeat = interval(HEARTBEAT);
    loop {
        let next = tokio::select! {
            next = requests.recv() => next,
            _ = heartbeat.tick() => Some((Request::Heartbeat, Vec::new())),
        };
        let Some((request, body)) = next else { return Ok(()) };
        input.write_all(&encoder.encode(&request, &body)?).await?;
    }
}
