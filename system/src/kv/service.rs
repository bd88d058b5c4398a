//! Writes and reads of the store, with their limits, whatever protocol they come by.
//!
//! Checks before proposing: size, and the quota. The first write over the quota raises an alarm that is
//! replicated and stays until it is cleared; while it is raised puts are refused and deletes work. Only a write with
//! an id still goes through the log, which knows whether it was done before. The leader compacts history beyond what is kept (`compaction`).

use std::sync::Arc;

use bytes::Bytes;
use opentelemetry_sdk::trace::SdkTracer;
use prost::Message;
use tokio::task::JoinSet;

use super::{
    admission::Room,
    command::{Action, Alarm, Answer, Command, Refusal},
    consistency_check,
    machine::KvMachine,
    store::{KeyValue, RevisionError, Store},
    traces::Traces,
};
use queuebench_raft::node::{Node, ReadPolicy, WriteError, reads::ReadError};
use queuebench_service::telemetry::{
    metrics::{Counter, Registry},
    trace_context::TraceContext,
};

mod compaction;

/// Largest body of a request, and so the largest value.
pub const REQUEST_BYTES_MAX: usize = 1_572_864;
/// Largest command: such a value with its key, which a URL may have 64 KiB of, and two conditions that repeat it.
const COMMAND_BYTES_MAX: usize = REQUEST_BYTES_MAX + (256 << 10);
/// Longest id of a request.
pub const REQUEST_ID_MAX: usize = 256;
/// Most pairs in one answer.
pub const PAIRS_MAX: usize = 1000;
/// Bytes of keys and values after which a list goes on in another answer. With the largest value on top it still is
/// below the 4 MiB that gRPC clients take.
const LIST_BYTES: usize = 2 << 20;

/// Limits of a store.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Estimated bytes of keys, values and history at which writes stop; 0 for no limit.
    pub quota_bytes: u64,
    /// Revisions of history that are kept while half the quota is free, and fewer later; 0 for all, always.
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
    /// The same, trusting the leader's lease and so the rate of clocks.
    Lease,
    /// This node's state, which may be old.
    Serializable,
}

/// Why a command was not done, or may not have been.
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    /// Over the size limit.
    #[error("request is too large: {0} bytes, at most {COMMAND_BYTES_MAX}")]
    TooLarge(usize),
    /// The quota is used up.
    #[error("database space exceeded")]
    NoSpace,
    /// Another write had its id; this one was not done.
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
    room: Room,
    traces: Option<Traces>,
    committed: Counter,
    rejected: Counter,
    unknown: Counter,
    /// Tasks that end with this.
    duties: parking_lot::Mutex<JoinSet<()>>,
}

impl Kv {
    /// Serves the state of `node`; shows its metrics in `registry`, and exports traces if there is a tracer.
    #[must_use]
    pub fn new(
        node: Arc<Node<KvMachine>>,
        limits: Limits,
        registry: &Registry,
        tracer: Option<SdkTracer>,
    ) -> Arc<Self> {
        show(&node, registry);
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
            room: Room::default(),
            traces: tracer.map(Traces::new),
            committed: proposals("committed"),
            rejected: proposals("rejected"),
            unknown: proposals("unknown"),
            duties: parking_lot::Mutex::default(),
        });
        kv.duties.lock().spawn(consistency_check::run(Arc::downgrade(&kv)));
        if limits.history_revisions > 0 {
            kv.duties.lock().spawn(compaction::run(Arc::downgrade(&kv)));
        }
        kv
    }

    /// The member underneath.
    #[must_use]
    pub fn node(&self) -> &Arc<Node<KvMachine>> {
        &self.node
    }

    /// The trace that a request says it belongs to, if traces are exported.
    pub(super) fn trace<'a>(&self, traceparent: impl FnOnce() -> Option<&'a [u8]>) -> Option<TraceContext> {
        self.traces.as_ref()?;
        TraceContext::parse(traceparent()?)
    }

    /// Room for the requests that arrive here.
    pub(super) fn room(&self) -> &Room {
        &self.room
    }

    /// Replicates a command as the leader, as part of a trace if the client has one.
    ///
    /// # Errors
    /// See [`KvError`]; only [`WriteError::Unknown`] leaves open whether it was done.
    pub async fn write(&self, command: &Command, trace: Option<TraceContext>) -> Result<Answer, KvError> {
        self.traced_write(trace, self.checked(command)).await
    }

    /// Waits for a write and records its span; its stages too, if its entry in this node's log is told.
    pub(super) async fn traced_write(
        &self,
        trace: Option<TraceContext>,
        write: impl Future<Output = Result<(Option<u64>, Answer), KvError>>,
    ) -> Result<Answer, KvError> {
        let Some(traces) = &self.traces else { return write.await.map(|(_, answer)| answer) };
        let began = traces.begin("write", trace);
        let result = write.await;
        let entry = result.as_ref().ok().and_then(|(index, _)| *index);
        let entry = entry.map(|index| (&self.node.instruments().timeline, index));
        traces.end(began, result.as_ref().err().map(ToString::to_string), entry);
        result.map(|(_, answer)| answer)
    }

    /// Writes here, within the limits.
    pub(super) async fn checked(&self, command: &Command) -> Result<(Option<u64>, Answer), KvError> {
        let bytes = encoded(command)?;
        let cost = command.cost_bytes();
        if cost > 0 && self.limits.quota_bytes > 0 {
            let (used, raised, repeated) = self
                .node
                .machine()
                .read(|store| (store.bytes(), store.no_space(), store.remembers(&command.request_id)));
            if repeated {
                // It was done before and needs no space now.
                return self.propose(bytes).await.map(|(index, answer)| (Some(index), answer));
            }
            let over = used + cost > self.limits.quota_bytes;
            if (raised || over) && self.node.leads() {
                if !raised {
                    tracing::warn!(
                        used,
                        quota = self.limits.quota_bytes,
                        "the quota is used up, writes stop"
                    );
                    self.set_alarm(true).await?;
                }
                if command.request_id.is_empty() {
                    return Err(KvError::NoSpace);
                }
                // An earlier try may be in the log and not applied yet: what this one hears is decided behind it.
            }
        }
        let (index, answer) = self.propose(bytes).await?;
        Ok((Some(index), answer))
    }

    async fn propose(&self, command: Bytes) -> Result<(u64, Answer), KvError> {
        let result = self.node.write_at(command).await;
        let outcome = match &result {
            Ok(_) => &self.committed,
            Err(WriteError::Unknown(_)) => &self.unknown,
            Err(_) => &self.rejected,
        };
        outcome.increment();
        let (index, reply) = result?;
        Ok((index, decoded(reply)?))
    }

    /// Raises the quota alarm, or clears it and the one about states that differ.
    ///
    /// # Errors
    /// See [`Kv::write`].
    pub async fn set_alarm(&self, no_space: bool) -> Result<Answer, KvError> {
        let action = Some(Action::Alarm(Alarm { no_space }));
        let done = self.propose(Command { action, ..Command::default() }.encode_bytes()).await?;
        Ok(done.1)
    }

    /// Reads the state as fresh as asked for.
    ///
    /// # Errors
    /// When no leader confirms, never so for serializable reads; and when members have different states.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl Fn(&Store) -> T,
    ) -> Result<T, ReadError> {
        self.node.instruments().state_reads.increment();
        if self.node.is_barred() {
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

    /// The same as part of a trace, if the client has one.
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

/// The bytes of a command, unless they are too many.
pub(super) fn encoded(command: &Command) -> Result<Bytes, KvError> {
    if !command.has_known_values() {
        // In the log it would stop every member.
        return Err(KvError::Refused(Refusal::Malformed));
    }
    let bytes = command.encode_bytes();
    if bytes.len() > COMMAND_BYTES_MAX { Err(KvError::TooLarge(bytes.len())) } else { Ok(bytes) }
}

/// What a command answered, if it did something.
pub(super) fn decoded(reply: Bytes) -> Result<Answer, KvError> {
    let answer = Answer::decode(reply)
        .map_err(|error| WriteError::Unknown(format!("the answer does not decode: {error}")))?;
    match answer.refusal() {
        Refusal::None => Ok(answer),
        Refusal::NoSpace => Err(KvError::NoSpace),
        Refusal::IdReused => Err(KvError::IdReused),
        refusal => Err(KvError::Refused(refusal)),
    }
}

/// Which keys are wanted.
#[derive(Debug, Clone, Default)]
pub struct List {
    /// First key.
    pub from: Bytes,
    /// First key that is left out; a zero byte for none.
    pub end: Bytes,
    /// Pairs in one answer, at most [`PAIRS_MAX`].
    pub limit: usize,
    /// An older revision to read at; 0 for the newest.
    pub revision: i64,
    /// How fresh they must be.
    pub consistency: Consistency,
}

/// What was found of a [`List`].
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
fn show(node: &Arc<Node<KvMachine>>, registry: &Registry) {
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
