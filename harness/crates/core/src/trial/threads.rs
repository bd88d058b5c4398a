//! The threads on which producers and consumers run.
//!
//! Each client is a task with a connection of its own. A few clients have a thread each, and more share them. What
//! needs much memory, such as a histogram, exists once for each thread.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::{StreamExt as _, stream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::client_pool::POLL_INTERVAL;
use super::phase::{ReplyReceiver, ReplySender};
use super::{STEP_TIMEOUT, Topic, TrialConfig, TrialError};
use crate::runtime;

/// Of the clients that share threads, so many connect at a time. A server's backlog of new connections may be 128.
const CONNECTING_MAX: usize = 64;
/// The clients of a thread close one after the other, and each may block it for so long.
const CLOSING_TIME: Duration = Duration::from_secs(1);

/// Returns how many threads to start for this number of `clients`, which are either all producers or all consumers.
pub(super) fn needed_for(clients: usize, topic: &dyn Topic, config: &TrialConfig) -> usize {
    // A user's code may block its thread, which must not hold up other clients.
    let has_users_code = config.user_code.handler.is_some()
        || config.user_code.messages.is_some()
        || crate::description::custom::find(topic.backend()).is_some();
    if has_users_code || !topic.receivers().share_threads() {
        return clients;
    }
    clients.min(queuebench_profile::threads::shared_threads_max())
}

/// Makes a client's future on its thread.
type Start<T> = Box<dyn FnOnce(ReplySender) -> LocalBoxFuture<'static, Result<T, TrialError>> + Send>;

/// A client before its thread starts.
pub(super) struct Client<T> {
    start: Start<T>,
    /// Brings the channel on which it reports that it has connected.
    permit: oneshot::Receiver<ReplySender>,
}

/// Lets a client connect. If it is dropped, the client never does.
pub(super) struct ConnectPermit(oneshot::Sender<ReplySender>);

impl ConnectPermit {
    /// Lets the client connect. Returns the channel on which it reports the result.
    fn give(self) -> ReplyReceiver {
        let (reply_sender, reply) = oneshot::channel();
        // Without its thread, the sender of the reply is dropped.
        let _ = self.0.send(reply_sender);
        reply
    }
}

impl<T> Client<T> {
    /// Creates a client that will call `run`, and the `ConnectPermit` that lets it begin. `run` gets the channel on which to
    /// report that it has connected.
    pub(super) fn new<F: Future<Output = Result<T, TrialError>> + 'static>(
        run: impl FnOnce(ReplySender) -> F + Send + 'static,
    ) -> (Self, ConnectPermit) {
        let (give, permit) = oneshot::channel();
        (Self { start: Box::new(|ready| Box::pin(run(ready))), permit }, ConnectPermit(give))
    }

    /// Waits for the client's permit, runs it to its end, and returns its result. Returns `None` if its permit never comes.
    async fn run(self) -> Result<Option<T>, TrialError> {
        let Ok(ready) = self.permit.await else { return Ok(None) };
        (self.start)(ready).await.map(Some)
    }
}

/// A running thread. It ends with its last client.
pub(super) struct ClientThread<T> {
    handle: JoinHandle<Result<Vec<T>, TrialError>>,
    clients: u32,
}

impl<T: Send + 'static> ClientThread<T> {
    /// Starts a thread with a runtime of its own for these clients.
    pub(super) fn start(name: String, clients: Vec<Client<T>>) -> Result<Self, TrialError> {
        let count = u32::try_from(clients.len()).unwrap_or(u32::MAX);
        let runtime = runtime::on_this_thread()?;
        let own_name = name.clone();
        let handle =
            runtime::spawn_thread(name, Box::new(move || run_clients(&runtime, clients, &own_name)))?;
        Ok(Self { handle, clients: count })
    }

    /// Waits for the thread to end, and returns the results of its clients in their order. The caller must have told
    /// them to end. Fails if a client failed, or if the thread hangs or has panicked.
    pub(super) async fn join(self) -> Result<Vec<T>, TrialError> {
        let name = self.handle.thread().name().unwrap_or("unnamed").to_owned();
        let waited = STEP_TIMEOUT + CLOSING_TIME * self.clients.saturating_sub(1).min(60);
        let deadline = Instant::now() + waited;
        // Poll, because joining a thread blocks and has no timeout.
        while !self.handle.is_finished() {
            if Instant::now() >= deadline {
                let what =
                    format!("end the {name} thread, on which `messages` or a call of the client hangs,");
                return Err(TrialError::NotReady { what, waited });
            }
            sleep(POLL_INTERVAL).await;
        }
        self.handle.join().map_err(|_| TrialError::Panicked(name))?
    }
}

/// Runs the clients of the thread `name` until all have ended. Returns the results of those that got their permit, or the
/// first error.
fn run_clients<T: 'static>(
    runtime: &Runtime,
    mut clients: Vec<Client<T>>,
    name: &str,
) -> Result<Vec<T>, TrialError> {
    // Make this thread's CPU time readable, so that the trial can tell whether it was a bottleneck.
    queuebench_os::cpu::watch_this_thread(runtime);
    if clients.len() == 1 {
        // An only client needs no task of its own.
        let result = runtime::block_on(runtime, clients.remove(0).run())?;
        return Ok(result.into_iter().collect());
    }
    runtime::block_on_local(runtime, async {
        let tasks = clients.into_iter().map(|client| tokio::task::spawn_local(client.run()));
        let mut results = Vec::new();
        for ended in join_all(tasks).await {
            let Ok(ended) = ended else { return Err(TrialError::Panicked(name.to_owned())) };
            if let Some(result) = ended? {
                results.push(result);
            }
        }
        Ok(results)
    })
}

/// Merges the permits of all threads into one list: the first permit of each thread, then the second of each, and so on.
pub(super) fn interleave(by_thread: Vec<Vec<ConnectPermit>>) -> Vec<ConnectPermit> {
    let mut permits = Vec::from_iter(by_thread.into_iter().flat_map(|own| own.into_iter().enumerate()));
    permits.sort_by_key(|(place, _)| *place);
    permits.into_iter().map(|(_, permit)| permit).collect()
}

/// Has the clients of some threads connect.
pub(super) struct Connecting<'a> {
    pub(super) permits: Vec<ConnectPermit>,
    pub(super) threads: usize,
    /// What an error says could not be done.
    pub(super) what: &'a str,
    /// How long it may take until the next client has connected.
    pub(super) time_limit: Duration,
    pub(super) stop: &'a CancellationToken,
}

impl Connecting<'_> {
    /// Gives the clients their permits, a limited number at a time, and calls `on_connected` for each that connects.
    /// Fails as soon as a client fails, or if none connects within `time_limit`.
    pub(super) async fn run(self, mut on_connected: impl FnMut()) -> Result<(), TrialError> {
        let Self { permits, threads, what, time_limit, stop } = self;
        // A stop signal interrupts this only if clients share threads. Fewer clients connect too quickly to need that.
        let share_threads = permits.len() > threads;
        let mut connecting =
            stream::iter(permits).map(ConnectPermit::give).buffer_unordered(threads.max(CONNECTING_MAX));
        loop {
            match timeout(time_limit, connecting.next()).await {
                Ok(Some(Ok(connected))) => connected?,
                Ok(Some(Err(_))) => return Err(TrialError::Panicked("client".to_owned())),
                Ok(None) => break,
                Err(_) => return Err(TrialError::NotReady { what: what.to_owned(), waited: time_limit }),
            }
            if share_threads && stop.is_cancelled() {
                return Err(interrupted().into());
            }
            on_connected();
        }
        Ok(())
    }
}

/// Returns the error of a trial that is stopped while it opens its topics or connects its clients.
pub(crate) fn interrupted() -> queuebench_queue::QueueError {
    let reason = "interrupted before all clients had connected".to_owned();
    queuebench_queue::QueueError::Failed { backend: "queuebench", reason }
}

/// How many topics are asked, opened or closed at a time.
pub(crate) const TOPICS_AT_ONCE: usize = 32;

/// Calls `ask` for each topic, several at a time. The answers are in the order of the topics.
pub(crate) async fn for_each_topic<'a, T, F: Future<Output = T>>(
    topics: &'a [Arc<dyn Topic>],
    ask: impl FnMut(&'a Arc<dyn Topic>) -> F,
) -> Vec<T> {
    stream::iter(topics).map(ask).buffered(TOPICS_AT_ONCE).collect().await
}
