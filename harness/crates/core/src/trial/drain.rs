//! Waits for the messages that are outstanding after the load, and finds out whether consumers saw the queue's end.
//!
//! A queue's *depth* is how many messages its server still holds. The queue is *exhausted* once nothing more will
//! arrive from it. Only then can a missing message count as lost. It is *gone* if its server says that it does not
//! exist. A *doubt* is a reason why consumers may not have seen its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use queuebench_model::Doubt;
use queuebench_queue::{ClientErrors, Depth, DepthError};
use tokio::time::{sleep, timeout};

use super::arrival::{Arrival, RECOVERY};
use super::client_pool::{ClientPool, POLL_INTERVAL};
use super::{TOPICS_AT_ONCE, Topic};
use crate::profile::{Consumers, Profile};

/// How often the queue's depth is polled while no messages arrive.
pub(super) const QUEUE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long one query of the depth may take.
const DEPTH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long past the drain a queue may take to answer, and to stay empty.
const EXTRA_QUERY_TIME: Duration = Duration::from_secs(15);

/// The end of one trial.
pub(super) struct Drain<'a> {
    topics: &'a [Arc<dyn Topic>],
    pool: &'a ClientPool,
    /// Present while the queue has been empty at every query.
    empty: Option<Empty>,
    /// Whether the latest query found that nothing more will arrive.
    is_exhausted: bool,
    has_faults: bool,
    /// Whether a message counts as received before its server hears of that, as with jobs and a service's results.
    acknowledges_late: bool,
    /// Without a fault of a server, somebody else may have deleted a queue that is gone.
    had_server_fault: bool,
    gone: Option<Gone>,
}

/// The queue has been empty at every query, and the consumers silent.
#[derive(Clone, Copy)]
struct Empty {
    since: Instant,
    /// How many errors the clients had then.
    client_errors: u64,
}

/// What the servers say of all topics together.
struct Remaining {
    /// The depth of the topics that exist.
    depth: Depth,
    /// What a server said of one that does not.
    gone: Option<String>,
}

/// The servers have said at every query that the queue does not exist.
struct Gone {
    answer: String,
    /// When that began, or when consumers last finished a message that they had prefetched.
    since: Instant,
    /// How many messages consumers had received at the last query.
    received: u64,
}

impl<'a> Drain<'a> {
    pub(super) fn new(topics: &'a [Arc<dyn Topic>], pool: &'a ClientPool, profile: &Profile) -> Self {
        let had_server_fault = profile.faults.iter().any(|fault| !fault.hits_client());
        Self {
            topics,
            pool,
            empty: None,
            is_exhausted: false,
            has_faults: profile.has_faults(),
            acknowledges_late: pool.signals.jobs.is_some() || profile.workload.message.is_some(),
            had_server_fault,
            gone: None,
        }
    }

    /// Returns the server's answer if the drain ended because the queue did not exist, and `None` otherwise.
    pub(super) fn answer_if_gone(&self) -> Option<String> {
        match &self.gone {
            Some(gone) if self.is_exhausted => Some(gone.answer.clone()),
            _ => None,
        }
    }

    /// Waits until nothing more will arrive. Returns false if the deadline passes first.
    pub(super) async fn ends_within(&mut self, deadline: Duration) -> bool {
        timeout(deadline, self.until_nothing_comes()).await.is_ok()
    }

    /// Returns when all messages have arrived, when the queue has no more, or when no consumer is left to receive them.
    async fn until_nothing_comes(&mut self) {
        let begin = Instant::now();
        while !self.pool.have_all_consumers_failed() {
            let arrival = self.arrival();
            if arrival.is_complete() && self.has_server_taken_all_acks().await {
                return;
            }
            // Messages may be missing, but the queue is exhausted.
            if self.check_exhaustion(arrival).await {
                return;
            }
            let asks_server = self.should_query_depth(arrival) || arrival.is_complete();
            let pause = if asks_server {
                QUEUE_POLL_INTERVAL
            } else {
                // Frequent wake-ups during a long drain would show in the CPU per message.
                (begin.elapsed() / 50).clamp(POLL_INTERVAL, QUEUE_POLL_INTERVAL)
            };
            sleep(pause).await;
        }
    }

    /// Keeps `emptied` up to date for as long as it is polled: true while the queue is exhausted.
    pub(super) async fn keep_reporting_exhaustion(&mut self, emptied: &AtomicBool) -> ! {
        loop {
            emptied.store(self.check_exhaustion(self.arrival()).await, Ordering::Relaxed);
            sleep(QUEUE_POLL_INTERVAL).await;
        }
    }

    /// Returns why the consumers may not have seen the end of the queue, or `None` if they have. It may ask the server
    /// for up to `EXTRA_QUERY_TIME` more. Call it while the consumers still receive.
    pub(super) async fn find_doubt(&mut self, deadline_passed: bool, profile: &Profile) -> Option<Doubt> {
        if let Some(doubt) = self.pool.signals.failed_consumers.doubt() {
            return Some(doubt);
        }
        // Only the counts are used, so the origin of time does not matter.
        let totals = self.pool.totals(0);
        // Every message was acknowledged, the counts are reliable and the drain ended in time: no query is needed.
        if !deadline_passed && !self.arrival().counts_uncertain && totals.sent == totals.acknowledged {
            return None;
        }
        let begin = Instant::now();
        let deadline = profile.drain_deadline;
        while !self.is_exhausted {
            let depth = self.query_depth().await;
            let arrival = self.arrival();
            let is_out_of_time = begin.elapsed() >= EXTRA_QUERY_TIME && !self.is_exhausted;
            match depth {
                Ok(Some(0)) if is_out_of_time => {
                    return Some(Doubt::Unfinished(
                        "the queue did not stay empty and free of errors".to_owned(),
                    ));
                }
                Err(error) if is_out_of_time => return Some(Doubt::Unreadable(error)),
                // The queue may yet stay empty for long enough, or answer.
                Ok(Some(0)) | Err(_) => sleep(QUEUE_POLL_INTERVAL).await,
                Ok(Some(held)) => {
                    let why = format!("the queue still had {held} at the drain_deadline of {deadline}");
                    // A depth that covers only one of several shards cannot show that the server left messages
                    // unsettled.
                    let counts_all = profile.shards == 1 || !self.topics[0].abilities().has_depth_per_process;
                    let is_unsettled = deadline_passed && counts_all;
                    return Some(if is_unsettled { Doubt::Unsettled(why) } else { Doubt::Unfinished(why) });
                }
                // The backend does not tell its depth.
                Ok(None) if arrival.is_silent() && !self.may_redeliver(profile) => {
                    return Some(Doubt::Uncounted);
                }
                Ok(None) => {
                    let why = format!("more may have come after the drain_deadline of {deadline}");
                    return Some(Doubt::Unfinished(why));
                }
            }
        }
        None
    }

    /// Whether the server has taken the consumers' acknowledgement of every message, or does not tell its depth.
    ///
    /// This matters only if a message counts as received before the server hears of it. A job that outlasts the
    /// server's ack wait is done for us, but the server still holds it.
    async fn has_server_taken_all_acks(&self) -> bool {
        if !self.acknowledges_late {
            return true;
        }
        let held = depth(self.topics).await.map(Depth::total);
        matches!(held, Ok(None | Some(0)))
    }

    /// Whether a fault or a client's error may have lost deliveries on their way. The server would deliver those again
    /// when its wait for their acknowledgement ends.
    fn may_redeliver(&self, profile: &Profile) -> bool {
        let were_present = profile.phases.iter().any(|phase| phase.consumers != Consumers::Absent);
        let was_disturbed = profile.has_faults() || client_errors(self.topics).count() > 0;
        let was_consumer_hit = profile.faults.iter().any(|fault| fault.hits_client());
        (were_present && was_disturbed) || was_consumer_hit
    }

    /// Returns how many messages are outstanding by the counts, and whether those counts can be trusted.
    fn arrival(&self) -> Arrival {
        let mut arrival = self.pool.arrival();
        // A message that two consumers received counts twice, and hides one that is missing. Jobs count once.
        if self.pool.signals.jobs.is_none()
            && arrival.is_complete()
            && self.topics.iter().any(|topic| topic.statistics().redelivered > 0)
        {
            arrival.counts_uncertain = true;
        }
        arrival
    }

    /// Updates and returns whether the queue is exhausted. `arrival` says what the consumers still lack. The servers
    /// are asked only if `should_query_depth` says so.
    async fn check_exhaustion(&mut self, arrival: Arrival) -> bool {
        if self.should_query_depth(arrival) {
            // `query_depth` updates `is_exhausted`, also if the query fails.
            let _ = self.query_depth().await;
        } else {
            let was_seen_empty = false;
            self.update_exhaustion(arrival, was_seen_empty);
        }
        self.is_exhausted
    }

    /// Whether to ask the servers for their depth: once consumers are silent, or have lost a subscription.
    ///
    /// Consumers that try to subscribe to a queue that is gone never fall silent.
    fn should_query_depth(&self, arrival: Arrival) -> bool {
        arrival.is_silent() || self.pool.signals.subscription_errors.lock().count() > 0
    }

    /// Asks how many messages the servers hold, and updates `is_exhausted`. Returns `Ok(None)` if the backend does not
    /// tell. The error says why the query failed, or that the queue is gone.
    async fn query_depth(&mut self) -> Result<Option<u64>, String> {
        let remaining = depth_of_remaining(self.topics).await;
        let arrival = self.arrival();
        let received = self.pool.received();
        let gone_before = self.gone.take();
        let Remaining { depth, gone } = match remaining {
            Ok(remaining) => remaining,
            Err(error) => {
                let was_seen_empty = false;
                self.update_exhaustion(arrival, was_seen_empty);
                return Err(error);
            }
        };
        let held = depth.total();
        if let Some(answer) = gone
            && held == Some(0)
        {
            // A queue is gone, and the others are empty. The wait starts again whenever consumers receive something.
            // Clients fail for as long as their queue is gone, so their errors do not restart it.
            let since = match gone_before {
                Some(before) if before.received == received && !arrival.quiet.is_zero() => before.since,
                _ => Instant::now(),
            };
            self.empty = None;
            // Only a fault of a server makes this a loss. Without one, somebody else may have deleted the queue.
            self.is_exhausted = self.had_server_fault && since.elapsed() >= RECOVERY;
            self.gone = Some(Gone { answer: answer.clone(), since, received });
            return Err(answer);
        }
        let is_empty = match held {
            Some(held) => held == 0,
            None => self.is_empty_by_ledgers(arrival),
        };
        self.update_exhaustion(arrival, is_empty);
        Ok(held)
    }

    /// Whether a queue that does not tell its depth can be taken for empty, because every acknowledged message has
    /// arrived. Never true with faults, after which the queue may still deliver messages a second time.
    fn is_empty_by_ledgers(&self, arrival: Arrival) -> bool {
        !self.has_faults && arrival.outstanding == 0 && self.pool.has_received_all_acknowledged()
    }

    /// Updates `is_exhausted` from one query of the depth. The queue is exhausted once it has stayed empty for long
    /// enough, while consumers received nothing and clients had no new error.
    fn update_exhaustion(&mut self, arrival: Arrival, is_empty: bool) {
        if !is_empty || !arrival.is_silent() {
            self.empty = None;
            self.is_exhausted = false;
            return;
        }
        let client_errors = client_errors(self.topics).count();
        let empty = match self.empty {
            Some(empty) if empty.client_errors == client_errors => empty,
            // The silence of a client that still fails proves nothing.
            _ => Empty { since: Instant::now(), client_errors },
        };
        self.empty = Some(empty);
        self.is_exhausted = empty.since.elapsed() >= arrival.required_empty_time();
    }
}

/// Returns the depth of all topics together. The error says why a server did not tell it, or that a topic is gone.
pub(super) async fn depth(topics: &[Arc<dyn Topic>]) -> Result<Depth, String> {
    let remaining = depth_of_remaining(topics).await?;
    match remaining.gone {
        Some(answer) => Err(answer),
        None => Ok(remaining.depth),
    }
}

/// Adds up the depths of the topics that exist. For a topic that is gone, it keeps the server's answer instead of
/// failing. The error says why any other query failed.
async fn depth_of_remaining(topics: &[Arc<dyn Topic>]) -> Result<Remaining, String> {
    let mut all = Remaining { depth: Depth { ready: Some(0), unacknowledged: Some(0) }, gone: None };
    let asking = stream::iter(topics).map(|topic| timeout(DEPTH_TIMEOUT, topic.depth()));
    let mut answers = asking.buffered(TOPICS_AT_ONCE);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Ok(depth)) => {
                all.depth.ready = sum_if_known(all.depth.ready, depth.ready);
                all.depth.unacknowledged = sum_if_known(all.depth.unacknowledged, depth.unacknowledged);
            }
            Ok(Err(DepthError::Gone { answer, .. })) => all.gone = Some(answer),
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("no answer within {DEPTH_TIMEOUT:?}")),
        }
    }
    Ok(all)
}

fn sum_if_known(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one? + other?)
}

/// The errors of the clients of all topics together.
pub(super) fn client_errors(topics: &[Arc<dyn Topic>]) -> ClientErrors {
    topics.iter().map(|topic| topic.client_errors()).sum()
}
