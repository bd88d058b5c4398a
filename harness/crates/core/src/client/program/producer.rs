//! A program in the role of a producer: one task writes it orders and reads its answers.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use queuebench_queue::message::Message;
use queuebench_queue::{
    ClientErrors, Completions, DepthError, ErrorDetails as _, Outcome, PublishError, Publisher, RejectReason,
    Submitted, Token, UnknownReason,
};
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::protocol::{self, SendWriter, quoted};
use super::{Activity, Failure, Heard, History, JobId, Launcher, Line, NAME, Process, Role, failed};
use crate::clock::{self, Nanos};
use crate::envelope::{self, Envelope, Received};
use crate::plan::attempts::first_work;
use crate::trial_config::TrialConfig;
use crate::units::Span;

/// Further orders stay in their channel while so many bytes are not written.
const UNWRITTEN_MAX: usize = 64 * 1024;
/// How long a producer may take to remove its queue and exit.
const EXIT_LIMIT: Duration = Duration::from_secs(8);
/// How long a server may take to answer again after a fault.
const RECOVERY: Duration = Duration::from_secs(30);
const SILENCE_CHECK: Duration = Duration::from_millis(250);
const FLUSH_CHECK: Duration = Duration::from_millis(1);

/// The jobs that wait and those that are held, or why the program cannot tell.
type DepthAnswer = Result<(u32, Option<u32>), DepthError>;

enum Order {
    Send(Message, Token),
    Depth(oneshot::Sender<DepthAnswer>),
    Remove,
    End,
}

/// What a producer's task shares with its publisher.
#[derive(Default)]
struct Outcomes {
    completions: OnceLock<Arc<dyn Completions>>,
    outstanding: AtomicUsize,
    errors: Mutex<ClientErrors>,
}

impl Outcomes {
    fn settle(&self, token: Token, outcome: Outcome) {
        self.completions.get().expect("only a publisher sends").complete(token, outcome);
        self.outstanding.fetch_sub(1, SeqCst);
    }
}

/// A producer that is ready.
pub(super) struct Producer {
    /// What the program says about itself.
    pub(super) version: Option<String>,
    publisher: ProgramPublisher,
    _task: AbortOnDropHandle<()>,
}

impl Producer {
    pub(super) async fn start(
        launcher: &Launcher,
        index: u16,
        trial: &TrialConfig,
        failure: &Failure,
        activity: &Arc<Mutex<Activity>>,
        history: &Arc<Mutex<History>>,
    ) -> Result<Self, String> {
        let mut process = launcher.start(Role::Producer, index)?;
        let (connection, version) = match until_ready(&mut process).await {
            Ok(ready) => ready,
            Err(what) => return Err(process.blame(what).await),
        };
        // A client may block while its server is away.
        let outages = trial.profile.faults.iter().filter(|fault| !fault.hits_client());
        let outage = outages.map(|fault| fault.duration.map_or(RECOVERY, |it| it.0 + RECOVERY)).max();
        let (orders, inbox) = mpsc::unbounded_channel();
        let outcomes = Arc::<Outcomes>::default();
        let task = Task {
            writer: process.take_writer(connection).expect("the connection has just brought a line"),
            process,
            connection,
            inbox,
            outcomes: Arc::clone(&outcomes),
            activity: Arc::clone(activity),
            history: Arc::clone(history),
            trial: trial.clone(),
            sends: SendWriter::default(),
            unwritten: BytesMut::new(),
            unanswered: HashMap::new(),
            depths: VecDeque::new(),
            silent_since: None,
            silence_limit: launcher.config.answer_timeout.0 + outage.unwrap_or_default(),
            is_ending: false,
        };
        Ok(Self {
            version: version.as_deref().map(quoted),
            publisher: ProgramPublisher { orders, outcomes, failure: failure.clone() },
            _task: AbortOnDropHandle::new(tokio::spawn(task.run(failure.clone()))),
        })
    }

    pub(super) fn publisher(&self, completions: Arc<dyn Completions>) -> ProgramPublisher {
        self.publisher.outcomes.completions.get_or_init(|| completions);
        self.publisher.clone()
    }

    pub(super) async fn depth(&self) -> DepthAnswer {
        let (answer, answered) = oneshot::channel();
        let _ = self.publisher.orders.send(Order::Depth(answer));
        answered.await.map_err(|_| failed("the producer has ended"))?
    }

    pub(super) fn errors(&self) -> ClientErrors {
        self.publisher.outcomes.errors.lock().clone()
    }

    pub(super) fn remove_queue(&self) {
        let _ = self.publisher.orders.send(Order::Remove);
    }

    /// Ends its input, and waits until it has exited or was killed.
    pub(super) async fn end(&self) {
        let _ = self.publisher.orders.send(Order::End);
        self.publisher.orders.closed().await;
    }
}

/// The connection that brought `ready`, and the program's version.
async fn until_ready(process: &mut Process) -> Result<(usize, Option<String>), String> {
    loop {
        match process.next().await? {
            Heard::Line(connection, Line::Ready { version, .. }) => return Ok((connection, version)),
            Heard::Line(..) => return Err("wrote another line before `ready`".to_owned()),
            Heard::Exited => return Err("ended before it was ready".to_owned()),
            Heard::Closed(_) => {}
        }
    }
}

/// Hands messages to a producer's task. The trial's table of messages in flight bounds the channel.
#[derive(Clone)]
pub(crate) struct ProgramPublisher {
    orders: mpsc::UnboundedSender<Order>,
    outcomes: Arc<Outcomes>,
    failure: Failure,
}

impl Publisher for ProgramPublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        self.outcomes.outstanding.fetch_add(1, SeqCst);
        self.orders.send(Order::Send(message, token)).map_err(|_| PublishError::Closed)?;
        Ok(Submitted::Pending)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let Some((message, token)) = batch.front().cloned() else { return Ok(0) };
        let _ = self.publish(message, token).await?;
        batch.pop_front();
        Ok(1)
    }

    /// A trial that is stopped does not wait: a job without an answer has an unknown outcome.
    async fn flush(&self, deadline: Duration) -> usize {
        let end = clock::now() + clock::nanos(deadline);
        let outstanding = &self.outcomes.outstanding;
        while outstanding.load(SeqCst) > 0 && clock::now() < end && !self.failure.stop.is_cancelled() {
            sleep(FLUSH_CHECK).await;
        }
        outstanding.load(SeqCst)
    }
}

struct Task {
    process: Process,
    connection: usize,
    writer: OwnedWriteHalf,
    inbox: mpsc::UnboundedReceiver<Order>,
    outcomes: Arc<Outcomes>,
    activity: Arc<Mutex<Activity>>,
    history: Arc<Mutex<History>>,
    trial: TrialConfig,
    sends: SendWriter,
    unwritten: BytesMut,
    /// By producer and sequence.
    unanswered: HashMap<(u16, u64), Token>,
    depths: VecDeque<oneshot::Sender<DepthAnswer>>,
    /// Since when it has owed an answer and given none.
    silent_since: Option<Nanos>,
    silence_limit: Duration,
    is_ending: bool,
}

impl Task {
    async fn run(mut self, failure: Failure) {
        match self.serve().await {
            // Once the results are complete, the program may end as it likes.
            Err(what) if !self.is_ending => failure.report(Role::Producer, self.process.blame(what).await),
            _ => {
                drop(self.writer);
                self.process.wait(EXIT_LIMIT).await;
                if failure.reason().is_some() && self.process.has_crashed() {
                    failure.report(Role::Producer, self.process.blame("failed").await);
                }
            }
        }
    }

    async fn serve(&mut self) -> Result<(), String> {
        let mut check = interval(SILENCE_CHECK);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_open = true;
        let mut is_writable = true;
        while is_open || !self.unwritten.is_empty() {
            tokio::select! {
                biased;
                // Answers come first, or a backlog of orders here would look like an outage of the server. Each needs an
                // order, so they cannot starve the orders.
                heard = self.process.next() => self.hear(heard?)?,
                order = self.inbox.recv(), if is_open && self.unwritten.len() < UNWRITTEN_MAX => {
                    is_open = self.take(order.unwrap_or(Order::End));
                }
                // After an error, the program's last lines or its silence tell more than the error does.
                written = self.writer.write_buf(&mut self.unwritten), if is_writable && !self.unwritten.is_empty() => {
                    is_writable = written.is_ok();
                }
                _ = check.tick() => self.check_silence()?,
            }
        }
        Ok(())
    }

    /// Returns whether more orders may come.
    fn take(&mut self, order: Order) -> bool {
        self.is_ending |= matches!(order, Order::Remove | Order::End);
        match order {
            Order::Send(message, token) => {
                let Received::Intact(job) = Envelope::open(&message.payload, self.trial.trial_id) else {
                    unreachable!("the trial has sealed this message");
                };
                let work = first_work(&self.trial.profile, self.trial.seed, &job);
                let body = &message.payload[envelope::LEN..];
                let id = self.sends.write(&job, work, &message.key, body, &mut self.unwritten);
                self.history.lock().send(id, job, clock::now());
                self.unanswered.insert((job.producer, job.sequence), token);
            }
            Order::Depth(answer) => {
                self.unwritten.extend_from_slice(protocol::DEPTH);
                self.depths.push_back(answer);
            }
            Order::Remove => self.unwritten.extend_from_slice(protocol::REMOVE),
            Order::End => return false,
        }
        true
    }

    fn hear(&mut self, heard: Heard) -> Result<(), String> {
        let line = match heard {
            Heard::Line(_, line) => line,
            Heard::Closed(other) if other != self.connection => return Ok(()),
            Heard::Closed(_) | Heard::Exited => return Err("hung up during the trial".to_owned()),
        };
        self.silent_since = None;
        if let Line::Rejected { why, .. } | Line::Unknown { why, .. } = &line {
            self.outcomes.errors.lock().note(why);
        }
        match line {
            Line::Sent { id } => self.settle(&id, Outcome::Acknowledged),
            Line::Rejected { id, why } => {
                self.outcomes.errors.lock().note_rejection(RejectReason::Refused, &why);
                self.settle(&id, Outcome::Rejected(RejectReason::Refused))
            }
            Line::Unknown { id, .. } => self.settle(&id, Outcome::Unknown(UnknownReason::Disconnected)),
            Line::Depth { waiting, held } => self.answer_depth(Ok((waiting, held))),
            Line::NoDepth { why, gone: true } => {
                self.answer_depth(Err(DepthError::gone(NAME, &quoted(&why))))
            }
            Line::NoDepth { why, gone: false } => self.answer_depth(Err(failed(quoted(&why)).into())),
            Line::Ready { .. } => Err("wrote `ready` twice".to_owned()),
            Line::Started { .. } | Line::Done { .. } | Line::Failed { .. } => {
                Err("wrote a line that is a worker's".to_owned())
            }
        }
    }

    fn settle(&mut self, id: &JobId, outcome: Outcome) -> Result<(), String> {
        let job = id.open(self.trial.trial_id)?;
        let sent =
            job.and_then(|(job, _)| Some((job, self.unanswered.remove(&(job.producer, job.sequence))?)));
        let (job, token) = sent.ok_or("answered a `send` twice, or one that it did not get")?;
        if outcome == Outcome::Acknowledged {
            self.activity.lock().jobs.acknowledge(&job);
            self.history.lock().acknowledge(&job, clock::now());
        }
        self.outcomes.settle(token, outcome);
        Ok(())
    }

    fn answer_depth(&mut self, depth: DepthAnswer) -> Result<(), String> {
        // The drain may have stopped waiting.
        let _ = self.depths.pop_front().ok_or("gave a depth that it was not asked for")?.send(depth);
        Ok(())
    }

    fn check_silence(&mut self) -> Result<(), String> {
        let owed = match (self.unanswered.len(), self.depths.len()) {
            (0, 0) => return Ok(()),
            (0, _) => "depth",
            _ => "send",
        };
        let now = clock::now();
        if now - *self.silent_since.get_or_insert(now) < clock::nanos(self.silence_limit) {
            return Ok(());
        }
        Err(format!("did not answer a `{owed}` within {} (see answer_timeout)", Span(self.silence_limit)))
    }
}
