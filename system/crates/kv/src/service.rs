//! Writes and reads of the store, with their limits, whatever protocol they come by.
//!
//! A write is checked for size and quota before it is proposed. The first write over the quota raises a replicated
//! alarm, which stays until it is cleared. While it is raised, puts are refused and deletes work. A put with an id
//! still goes through the log, because it may be the retry of one that an earlier leader took. A retry waits for the
//! pending write with its id (`retries`). The leader compacts old history (`compaction`).

use std::sync::Arc;

use bytes::Bytes;
use opentelemetry_sdk::trace::SdkTracer;
use prost::Message;
use tokio::task::JoinSet;

use super::{
    admission::ByteBudget,
    command::{Action, Alarm, Command, CommandResult, Refusal},
    consistency_check,
    machine::KvMachine,
    pending::PendingWrites,
    store::{KeyValue, RevisionError, Store},
    traces::Traces,
    uploads::Uploads,
};
use queuebench_raft::node::{Node, ReadPolicy, WriteError, reads::ReadError};
use queuebench_service::telemetry::{
    metrics::{Counter, Registry},
    trace_context::TraceContext,
};
use retries::Turn;

mod compaction;
pub(crate) mod retries;

/// Largest body of a request, and so the largest value.
pub const REQUEST_BYTES_MAX: usize = 1_572_864;
/// Largest command: the largest value, a key of up to 64 KiB from the URL, and two conditions that repeat the key.
const COMMAND_BYTES_MAX: usize = REQUEST_BYTES_MAX + (256 << 10);
/// Longest id of a request.
pub(crate) const REQUEST_ID_MAX: usize = 256;
/// Most pairs in one answer.
pub const PAIRS_MAX: usize = 1000;
/// A page of a list ends after this many bytes of keys and values. With the largest value on top, it stays below the 4
/// MiB that gRPC clients accept.
const LIST_BYTES: usize = 2 << 20;

/// Limits of a store.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Estimated bytes of keys, values and history at which writes stop; 0 for no limit.
    pub quota_bytes: u64,
    /// Revisions of history to keep while half the quota is free; fewer are kept after that. 0 always keeps all.
    pub history_revisions: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { quota_bytes: 2 << 30, history_revisions: 10_000 }
    }
}

/// How fresh a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// Shows everything acknowledged before it began.
    #[default]
    Linearizable,
    /// Linearizable through the leader's lease, which assumes that clocks run at the same rate.
    Lease,
    /// This node's local state, which may be stale.
    Serializable,
}

/// Why a command failed, or may have failed.
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    /// Over the size limit.
    #[error("request is too large: {0} bytes, at most {COMMAND_BYTES_MAX}")]
    TooLarge(usize),
    /// The quota is used up, or a disk is nearly full.
    #[error("database space exceeded")]
    NoSpace,
    /// A different write used the same id; this one was not applied.
    #[error("another write had the same idempotency key; use a new one for each write")]
    IdReused,
    /// The state refused the command.
    #[error("refused: {0:?}")]
    Refused(Refusal),
    /// Replication failed.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// A running store.
#[derive(Debug)]
pub struct Kv {
    node: Arc<Node<KvMachine>>,
    limits: Limits,
    budget: ByteBudget,
    uploads: Uploads,
    pending: PendingWrites,
    traces: Option<Traces>,
    committed: Counter,
    rejected: Counter,
    unknown: Counter,
    /// Background tasks, aborted on drop.
    tasks: parking_lot::Mutex<JoinSet<()>>,
}

impl Kv {
    /// Serves the state of `node`. Registers its metrics in `registry`, and exports traces if there is a tracer.
    #[must_use]
    pub fn new(
        node: Arc<Node<KvMachine>>,
        limits: Limits,
        registry: &Registry,
        tracer: Option<SdkTracer>,
    ) -> Arc<Self> {
        register_gauges(&node, limits.quota_bytes, registry);
        node.set_quota(if limits.quota_bytes > 0 {
            limits.quota_bytes
        } else {
            Limits::default().quota_bytes
        });
        let proposals = |outcome| {
            registry.counter(
                "kv_proposals_total",
                "Writes proposed here, by outcome.",
                &[("outcome", outcome)],
            )
        };
        let kv = Arc::new(Self {
            node,
            limits,
            budget: ByteBudget::default(),
            uploads: Uploads::default(),
            pending: PendingWrites::default(),
            traces: tracer.map(Traces::new),
            committed: proposals("committed"),
            rejected: proposals("rejected"),
            unknown: proposals("unknown"),
            tasks: parking_lot::Mutex::default(),
        });
        kv.tasks.lock().spawn(consistency_check::run(Arc::downgrade(&kv)));
        if limits.history_revisions > 0 {
            kv.tasks.lock().spawn(compaction::run(Arc::downgrade(&kv)));
        }
        kv
    }

    /// The underlying Raft member.
    #[must_use]
    pub fn node(&self) -> &Arc<Node<KvMachine>> {
        &self.node
    }

    /// Parses a request's trace context, if traces are exported.
    pub(super) fn trace<'a>(&self, traceparent: impl FnOnce() -> Option<&'a [u8]>) -> Option<TraceContext> {
        self.traces.as_ref()?;
        TraceContext::parse(traceparent()?)
    }

    /// The byte budget for incoming requests.
    pub(super) fn budget(&self) -> &ByteBudget {
        &self.budget
    }

    /// The bodies that are still arriving.
    pub(super) fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    /// Replicates a command as the leader, as part of a trace if the client has one.
    ///
    /// # Errors
    /// See [`KvError`]; only [`WriteError::Unknown`] leaves open whether it was applied.
    pub async fn write(
        &self,
        command: &Command,
        trace: Option<TraceContext>,
    ) -> Result<CommandResult, KvError> {
        self.traced_write(trace, self.write_checked(command)).await
    }

    /// Awaits a write and records its span. Also records its stages if `write` returns a local log index.
    pub(super) async fn traced_write(
        &self,
        trace: Option<TraceContext>,
        write: impl Future<Output = Result<(Option<u64>, CommandResult), KvError>>,
    ) -> Result<CommandResult, KvError> {
        let Some(traces) = &self.traces else { return write.await.map(|(_, answer)| answer) };
        let began = traces.begin("write", trace);
        let result = write.await;
        let entry = result.as_ref().ok().and_then(|(index, _)| *index);
        let entry = entry.map(|index| (&self.node.instruments().timeline, index));
        traces.end(began, result.as_ref().err().map(ToString::to_string), entry);
        result.map(|(_, answer)| answer)
    }

    /// Checks size and quota, then proposes the write on this node, unless it is a retry.
    pub(super) async fn write_checked(
        &self,
        command: &Command,
    ) -> Result<(Option<u64>, CommandResult), KvError> {
        let bytes = encoded(command)?;
        // A member that does not lead refuses a retry like any other write.
        if command.request_id.is_empty() || !self.node.leads() {
            self.check_space(command, bytes.len()).await?;
            let (index, answer) = self.propose(bytes).await?;
            return Ok((Some(index), answer));
        }
        let attempt = self.attempt(&command.request_id, &bytes, self.node.identity().node());
        let claim = match self.turn(attempt).await? {
            Turn::Answered(reply) => return Ok((None, decoded(reply)?)),
            Turn::Send(claim) => claim,
        };
        self.check_space(command, bytes.len()).await?;
        let node = self.node.clone();
        let written = self.send(attempt, claim, async move { node.write_until_decided(bytes).await }).await;
        let (index, answer) = self.counted(written)?;
        Ok((Some(index), answer))
    }

    /// Checks the disks and the quota for a command that is encoded in `bytes`.
    async fn check_space(&self, command: &Command, bytes: usize) -> Result<(), KvError> {
        let cost = command.cost_bytes();
        self.node.check_room(bytes, cost > 0).map_err(|_| KvError::NoSpace)?;
        if cost == 0 || self.limits.quota_bytes == 0 {
            return Ok(());
        }
        let (used, raised) = self.node.machine().read(|store| (store.bytes(), store.no_space()));
        let over = used + cost > self.limits.quota_bytes;
        if (raised || over) && self.node.leads() {
            if !raised {
                tracing::warn!(used, quota = self.limits.quota_bytes, "the quota is used up, writes stop");
                self.set_alarm(true).await?;
            }
            if command.request_id.is_empty() {
                return Err(KvError::NoSpace);
            }
            // An attempt at an earlier leader may be in the log but not yet applied, so the state machine must decide.
        }
        Ok(())
    }

    /// The message of [`KvError::NoSpace`], with the cause if that is a disk.
    pub(super) fn no_space_message(&self) -> String {
        match self.node.check_room(0, true) {
            Ok(()) => KvError::NoSpace.to_string(),
            Err(no_room) => format!("{}: {no_room}", KvError::NoSpace),
        }
    }

    async fn propose(&self, command: Bytes) -> Result<(u64, CommandResult), KvError> {
        self.counted(self.node.write_at(command).await)
    }

    /// Counts the outcome of a proposal, and decodes its reply.
    fn counted(&self, result: Result<(u64, Bytes), WriteError>) -> Result<(u64, CommandResult), KvError> {
        let outcome = match &result {
            Ok(_) => &self.committed,
            Err(WriteError::Unknown(_)) => &self.unknown,
            Err(_) => &self.rejected,
        };
        outcome.increment();
        let (index, reply) = result?;
        Ok((index, decoded(reply)?))
    }

    /// Raises the quota alarm, or clears it and the corruption alarm.
    ///
    /// # Errors
    /// See [`Kv::write`].
    pub async fn set_alarm(&self, no_space: bool) -> Result<CommandResult, KvError> {
        let (_, answer) =
            self.propose(Command::from_action(Action::Alarm(Alarm { no_space })).encode_bytes()).await?;
        Ok(answer)
    }

    /// Reads the state with the requested consistency.
    ///
    /// # Errors
    /// When no leader confirms the read (serializable reads need no leader), or when members have different states.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl Fn(&Store) -> T,
    ) -> Result<T, ReadError> {
        self.node.instruments().state_reads.increment();
        if self.node.refuses_clients() {
            let reason = self.node.refusal().unwrap_or_else(|| "this node has just started".into());
            return Err(ReadError::NoLeader(reason));
        }
        let read = |store: &Store| if store.is_corrupt() { Err(ReadError::Corrupt) } else { Ok(read(store)) };
        match consistency {
            Consistency::Serializable => {}
            Consistency::Linearizable => self.node.read_barrier(ReadPolicy::ReadIndex).await?,
            Consistency::Lease => return self.node.read_leased(|machine| machine.read(read)).await?,
        }
        self.node.machine().read(read)
    }

    /// Reads the state and records a span, as part of the client's trace if it has one.
    ///
    /// # Errors
    /// As [`Kv::read`].
    pub async fn read_traced<T>(
        &self,
        consistency: Consistency,
        trace: Option<TraceContext>,
        read: impl Fn(&Store) -> T,
    ) -> Result<T, ReadError> {
        let Some(traces) = &self.traces else { return self.read(consistency, read).await };
        let began = traces.begin("read", trace);
        let result = self.read(consistency, read).await;
        traces.end(began, result.as_ref().err().map(ToString::to_string), None);
        result
    }

    /// A page of keys in order.
    ///
    /// # Errors
    /// As [`Kv::read`].
    pub async fn list(
        &self,
        list: &List,
        trace: Option<TraceContext>,
    ) -> Result<Result<Page, RevisionError>, ReadError> {
        let limit = list.limit.clamp(1, PAIRS_MAX);
        let read = |store: &Store| {
            let mut pairs = store.range(&list.from, &list.end, list.revision, limit + 1)?;
            let mut bytes = 0;
            let fit = pairs.iter().take(limit).take_while(|pair| {
                let begins_within = bytes < LIST_BYTES;
                bytes += pair.key.len() + pair.value.len();
                begins_within
            });
            let fit = fit.count();
            let more = pairs.len() > fit;
            pairs.truncate(fit);
            Ok(Page { pairs, more, revision: store.revision() })
        };
        self.read_traced(list.consistency, trace, read).await
    }
}

/// Encodes a command. Refuses one that is too large or has unknown enum values.
pub(super) fn encoded(command: &Command) -> Result<Bytes, KvError> {
    if !command.has_known_values() {
        // In the log it would stop every member.
        return Err(KvError::Refused(Refusal::Malformed));
    }
    let bytes = command.encode_bytes();
    if bytes.len() > COMMAND_BYTES_MAX { Err(KvError::TooLarge(bytes.len())) } else { Ok(bytes) }
}

/// Decodes a command's reply, and turns a refusal into an error.
pub(super) fn decoded(reply: Bytes) -> Result<CommandResult, KvError> {
    let answer = CommandResult::decode(reply)
        .map_err(|error| WriteError::Unknown(format!("the answer does not decode: {error}")))?;
    match answer.refusal() {
        Refusal::None => Ok(answer),
        Refusal::NoSpace => Err(KvError::NoSpace),
        Refusal::IdReused => Err(KvError::IdReused),
        refusal => Err(KvError::Refused(refusal)),
    }
}

/// A request for a page of keys.
#[derive(Debug, Clone, Default)]
pub struct List {
    /// First key.
    pub from: Bytes,
    /// Exclusive end of the range; a zero byte for no upper bound.
    pub end: Bytes,
    /// Pairs in one answer, at most [`PAIRS_MAX`].
    pub limit: usize,
    /// An older revision to read at; 0 for the newest.
    pub revision: i64,
    /// How fresh they must be.
    pub consistency: Consistency,
}

/// The result of a [`List`].
#[derive(Debug, Clone)]
pub struct Page {
    /// In the order of their keys.
    pub pairs: Vec<KeyValue>,
    /// Whether there are more.
    pub more: bool,
    /// Revision of the store.
    pub revision: i64,
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
fn register_gauges(node: &Arc<Node<KvMachine>>, quota_bytes: u64, registry: &Registry) {
    let help = "The most that kv_db_bytes may reach; 0 without a quota.";
    registry.gauge_fn("kv_quota_bytes", help, &[], move || Some(quota_bytes as f64));
    let gauge = |name, help, value: fn(&Store) -> f64| {
        let node = Arc::downgrade(node);
        registry.gauge_fn(name, help, &[], move || Some(node.upgrade()?.machine().read(value)));
    };
    gauge("kv_db_bytes", "Estimated size of keys, values and history.", |store| store.bytes() as f64);
    gauge("kv_keys", "Keys, deleted ones with history included.", |store| store.keys() as f64);
    gauge("kv_revision", "Revision of the store.", |store| store.revision() as f64);
    gauge("kv_corrupt", "1 while members have different states.", |s| f64::from(u8::from(s.is_corrupt())));
    gauge("kv_no_space", "1 while the quota alarm is raised.", |s| f64::from(u8::from(s.no_space())));
}
