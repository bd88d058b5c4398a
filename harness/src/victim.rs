//! A client to kill: an extra consumer or producer, in its own process, that gets SIGKILL while it works.
//!
//! The trial's own clients hold the ledger, so they must survive. Merely dropping a client would close its session
//! cleanly, and the server's timeouts would never come into play.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::pin::Pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use queuebench_harness::profile::{Consumer, FaultKind, Profile};
use queuebench_harness::subject::{Backend, ClientSettings};
use queuebench_queue::client::{Client, Visit};
use queuebench_queue::message::Message;
use queuebench_queue::{Producer, Queue, QueueConfig, Subscriber as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// How long a victim may take to start working. Its process exits by itself after twice that time.
const START_LIMIT: Duration = Duration::from_secs(30);
/// A producer dies after it handed this many messages to its client, one every millisecond.
const MESSAGES: usize = 20;

/// The clients of a user's program, by name.
static CLIENTS: Mutex<BTreeMap<&str, StartWork>> = Mutex::new(BTreeMap::new());

type StartWork = fn(Work, &Value) -> serde_json::Result<<Work as Visit>::Output>;

/// Lets a victim use a client that is not built in.
pub(crate) fn add_client<C: Client>() {
    CLIENTS.lock().insert(C::NAME, |work, settings| {
        let mut config = C::Config::deserialize(settings)?;
        C::among(&mut config, 0);
        Ok(C::choose(&config, work))
    });
}

/// What a victim's process reads from standard input.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Victim {
    /// The subject's settings, as `ClientSettings::from_json` reads them.
    config: Value,
    trial_id: u64,
    /// That of `[consumer]`, so that the victim holds no more than the others.
    prefetch: Option<u32>,
}

impl Victim {
    /// Only a queue with a server of ours can have a client in another process.
    pub(crate) fn is_possible(backend: Backend) -> bool {
        !backend.server_kinds().is_empty() && backend.traits().has_queue_clients
    }

    pub(crate) fn new(config: Value, trial_id: u64, profile: &Profile) -> Self {
        Self { config, trial_id, prefetch: profile.consumer.as_ref().map(Consumer::prefetch) }
    }

    /// Starts the victim's process and waits until it holds messages. Dropping the child kills it.
    pub(crate) async fn start(&self, kind: FaultKind) -> anyhow::Result<Child> {
        let mut child = Command::new(crate::program::path()?)
            .arg("victim")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        // Pass the settings on standard input, not as an argument: they may hold passwords.
        child.stdin.take().context("it has no input")?.write_all(&serde_json::to_vec(&(self, kind))?).await?;
        let ready = timeout(START_LIMIT, child.stdout.as_mut().context("it has no output")?.read_u8()).await;
        if ready.with_context(|| format!("it got no message within {START_LIMIT:?}"))?.is_err() {
            anyhow::bail!("{}", String::from_utf8_lossy(&child.wait_with_output().await?.stderr).trim());
        }
        Ok(child)
    }

    /// The main function of the victim's process: starts working, signals that, and waits to be killed.
    pub(crate) async fn serve() -> anyhow::Result<()> {
        queuebench_os::process::die_with_parent()?;
        let (this, kind): (Self, FaultKind) = serde_json::from_reader(std::io::stdin())?;
        timeout(START_LIMIT * 2, Box::pin(this.work(kind))).await.context("this client was not killed")?
    }

    async fn work(self, kind: FaultKind) -> anyhow::Result<()> {
        let work = Work { kind, trial_id: self.trial_id, prefetch: self.prefetch };
        let own = CLIENTS.lock().iter().find_map(|(name, start)| Some(start(work, self.config.get(name)?)));
        if let Some(working) = own {
            return working?.await;
        }
        let mut config =
            ClientSettings::from_json(&self.config)?.into_queue().context("the system is not a queue")?;
        config.among(0);
        config.distinguish("victim");
        // At the interval of the trial's consumers, a victim might always poll just after one of them and get nothing.
        match config.with_fastest_polling() {
            Some(eager) if kind == FaultKind::KillConsumer => tokio::select! {
                ended = Box::pin(work.with(config)) => ended,
                ended = Box::pin(work.with(eager)) => ended,
            },
            _ => Box::pin(work.with(config)).await,
        }
    }
}

/// What a victim does, with the client that the subject's settings choose.
#[derive(Clone, Copy)]
struct Work {
    kind: FaultKind,
    trial_id: u64,
    prefetch: Option<u32>,
}

impl Visit for Work {
    type Output = Pin<Box<dyn Future<Output = anyhow::Result<()>>>>;

    fn visit<C: Client>(self, config: &C::Config) -> Self::Output {
        let connecting = C::connect(config.clone());
        Box::pin(async move { self.on(connecting.await?).await })
    }
}

impl Work {
    async fn with(self, config: QueueConfig) -> anyhow::Result<()> {
        match config.visit(self) {
            Some(working) => working.await,
            None => self.on(config.open().await?).await,
        }
    }

    async fn on(self, queue: impl Queue) -> anyhow::Result<()> {
        if self.kind == FaultKind::KillConsumer {
            let mut options = queuebench_harness::trial::subscription(self.trial_id, 0, 0);
            options.prefetch = self.prefetch.map_or(options.prefetch, |most| most as usize);
            let mut subscriber = queue.subscriber(options).await?;
            let _unacknowledged = subscriber.recv().await?;
            return wait_to_be_killed().await;
        }
        let producer = Producer::open(&queue, MESSAGES).await?;
        let message =
            |number| Message::new("victim").with_id(format!("victim-{}-{number}", std::process::id()));
        // The first answer proves that the server knows this producer.
        let _ = producer.publish(message(0)).await?.await;
        for number in 1..MESSAGES {
            sleep(Duration::from_millis(1)).await;
            drop(producer.publish(message(number)).await?);
        }
        wait_to_be_killed().await
    }
}

async fn wait_to_be_killed() -> anyhow::Result<()> {
    writeln!(std::io::stdout())?;
    std::future::pending().await
}
