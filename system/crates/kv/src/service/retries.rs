//! Keeps the retry of a write from becoming a second write.
//!
//! The state applies an id only once, but each copy in the log would cross every link again. So only one attempt with
//! an id is sent at a time, and it goes on after its client has left. The others wait until it has ended, and then take
//! the response that the state remembers. If there is none, the attempt has failed, and the next one is sent. A
//! different write with the same id takes the same way, and the state tells it apart by its checksum.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use queuebench_raft::{node::WriteError, types::NodeId};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout, timeout_at},
};

use super::Kv;
use crate::pending::Claim;

/// From this size on, a write waits to learn whether the leader has it already. A smaller one fits into the bytes that a
/// link always has in flight, so a second copy costs less than the wait.
pub(crate) const LARGE_BYTES: usize = 16 << 10;
/// How long a write without a client stays pending. A retry after that is sent again, and still applied only once.
const UNATTENDED_MAX: Duration = Duration::from_secs(600);

/// One attempt at a write with an id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) id: &'a Bytes,
    pub(crate) checksum: u32,
    /// The size of the encoded command.
    pub(crate) bytes: usize,
    /// The leader that it goes to, which may be this member.
    pub(crate) leader: NodeId,
    pub(crate) deadline: Instant,
}

/// What is left to do for an attempt.
#[derive(Debug)]
pub(crate) enum Turn {
    /// Nothing: the state has this reply for it.
    Answered(Bytes),
    /// To send it.
    Send(Claim),
}

impl Kv {
    /// An attempt at the encoded `command` that begins now.
    pub(crate) fn attempt<'a>(&self, id: &'a Bytes, command: &Bytes, leader: NodeId) -> Attempt<'a> {
        let checksum = crate::command::checksum(command.clone());
        let deadline = Instant::now() + self.node.write_timeout();
        Attempt { id, checksum, bytes: command.len(), leader, deadline }
    }

    /// Waits until the state has the reply to an attempt, or no other with its id is pending.
    pub(crate) async fn turn(&self, attempt: Attempt<'_>) -> Result<Turn, WriteError> {
        let is_here = attempt.leader == self.node.identity().node();
        loop {
            // Claim before the look at the state, or an earlier attempt could be applied and end between the two.
            let claimed = self.pending.claim(attempt.leader, attempt.id);
            if is_here && attempt.bytes >= LARGE_BYTES && claimed.is_ok() {
                // An earlier attempt may be among the entries that this leader has inherited.
                timeout_at(attempt.deadline, self.node.earlier_terms_applied()).await.map_err(|_| late())?;
            }
            if let Some(reply) = self.remembered(attempt) {
                return Ok(Turn::Answered(reply));
            }
            match claimed {
                Ok(claim) => return Ok(Turn::Send(claim)),
                // Its client should look for another leader at once.
                Err(_) if is_here && self.node.responsive_leader().is_none() => {
                    let reason = "an earlier attempt is pending, and no majority of the members responds";
                    return Err(WriteError::Unknown(reason.into()));
                }
                Err(taken) => timeout_at(attempt.deadline, taken.released()).await.map_err(|_| late())?,
            }
        }
    }

    /// What is applied is committed, so any member's state can answer, unless it may be that of another cluster.
    fn remembered(&self, attempt: Attempt<'_>) -> Option<Bytes> {
        let reply = self.node.machine().read(|store| store.replay(attempt.id, attempt.checksum));
        reply.filter(|_| !self.node.refuses_clients())
    }

    /// Awaits `write` until the attempt's deadline. After that, or if this future is dropped, the write goes on in the
    /// background and keeps its claim.
    pub(crate) async fn send<T: Send + 'static>(
        &self,
        attempt: Attempt<'_>,
        claim: Claim,
        write: impl Future<Output = Result<T, WriteError>> + Send + 'static,
    ) -> Result<T, WriteError> {
        let mut unfinished = Unfinished { kv: self, bytes: attempt.bytes, rest: None };
        let (_, write) = unfinished.rest.insert((claim, Box::pin(write)));
        let outcome = timeout_at(attempt.deadline, write).await.map_err(|_| late())?;
        unfinished.rest = None;
        outcome
    }

    /// Whether the write with this id is pending at a leader that works.
    pub(crate) fn is_replicating(&self, id: Bytes) -> bool {
        self.node.responsive_leader().is_some_and(|leader| self.pending.contains(leader, id))
    }
}

fn late() -> WriteError {
    WriteError::Unknown("it was not committed in time".into())
}

/// Hands a write to a task of the store if it is dropped before the write has ended.
struct Unfinished<'a, T: Send + 'static> {
    kv: &'a Kv,
    bytes: usize,
    rest: Option<(Claim, BoxFuture<'static, T>)>,
}

impl<T: Send + 'static> Drop for Unfinished<'_, T> {
    fn drop(&mut self) {
        let Some((claim, write)) = self.rest.take() else { return };
        // The write keeps its bytes, so the budget bounds these tasks. Beyond it, a retry is sent again.
        let Ok(permit) = self.kv.budget.take(self.bytes as u64) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let finish = async move {
            let _ = timeout(UNATTENDED_MAX, write).await;
            drop((claim, permit));
        };
        let mut tasks = self.kv.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(finish, &runtime);
    }
}
