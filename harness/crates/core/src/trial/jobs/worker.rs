//! One working consumer: it takes a message for each free worker, waits out the work or the handler, and answers the queue.
//!
//! A worker is one of the consumer's `concurrency` places for a job. Once a closed phase has ended, its remaining
//! messages are *cleared*: acknowledged without work. The *drain* is the trial's wait for missing messages after the
//! load. It gives up when `last_received` stays old.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::{Fuse, FusedFuture as _, LocalBoxFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use queuebench_queue::{AckError, QueueError, SubscribeError, SubscribeOptions};

use super::Jobs;
use super::client::{Job, Source};
use super::held::AT_ONCE_NS;
use super::overrun::Overrun;
use super::tally::{Attempt, Begun, Ending};
use crate::clock::{self, Nanos, Pacing, PreciseTimer};
use crate::envelope::{Envelope, Received};
use crate::handler::{self, Handler};
use crate::ledger::Unusual;
use crate::profile::Member;
use crate::recorder::Progress;
use crate::trial::consumer::{Consumed, ConsumerSpec, ConsumerTask, subscription};
use crate::trial::phase::ReplySender;
use crate::trial::{Topic, TrialConfig, TrialError};

/// How long a consumer that leaves waits for the answer to its last request. If it hung up at once, the server could
/// send a message after it and hold that until the ack wait ends.
const LAST_FETCH: Duration = Duration::from_secs(1);

/// A consumer that still clears a backlog this long after the load subscribes again, with the default prefetch. With a
/// round trip for each message, it would miss the drain deadline.
const SLOW_CLEARING: Duration = Duration::from_secs(5);

/// How often a consumer whose handler is busy shows the drain that it is at work.
const SIGN_OF_WORK: Duration = Duration::from_millis(100);

/// An attempt for which the user's handler has returned.
struct Handled {
    attempt: Attempt,
    result: Result<(), String>,
    job: Box<dyn Job>,
}

/// An attempt whose simulated work is under way.
struct InWork {
    attempt: Attempt,
    /// When its work ends by the profile.
    planned_end: Nanos,
    job: Box<dyn Job>,
}

/// The last moment at which all workers were busy.
#[derive(Clone, Copy)]
struct AllBusy {
    until: Nanos,
    /// The partition of the job that ended then.
    partition: Option<u32>,
}

/// One consumer with its workers.
struct Workers<'a> {
    jobs: &'a Jobs,
    member: &'a Member,
    config: &'a TrialConfig,
    spec: ConsumerSpec,
    /// Among the consumers of all topics and groups.
    number: usize,
    finished: &'a Progress,
    /// By the end of the work, and then by the order of arrival.
    working: BTreeMap<(Nanos, u64), InWork>,
    /// With a handler, the attempts are here instead.
    handling: FuturesUnordered<LocalBoxFuture<'a, Handled>>,
    overrun: Overrun,
    /// How many attempts have been put into `working`.
    arrivals: u64,
    /// Acknowledgements, retries and dead letters on their way. Each still takes its worker.
    answering: FuturesUnordered<LocalBoxFuture<'a, Result<(), AckError>>>,
    failed_acks: u64,
    /// When it first cleared a message after the load.
    clears_since: Option<Nanos>,
    clears_slowly: bool,
    all_busy: Option<AllBusy>,
    /// Whether the time of messages in the prefetch is measured.
    can_hold_back: bool,
    /// Since when a free worker has been waiting for a message.
    idle_since: Option<Nanos>,
    /// When the consumer last had to wait for one. Its prefetch was empty until then.
    last_idle: Nanos,
    /// When each of its last `prefetch` jobs began. The next message was not fetched before the first of them.
    recent_starts: VecDeque<Nanos>,
}

/// Runs one working consumer until the trial stops it. An error of the queue ends only this consumer.
pub(in crate::trial) async fn run(
    topic: &dyn Topic,
    jobs: &Jobs,
    task: ConsumerTask,
) -> Result<Consumed, TrialError> {
    let ConsumerTask { config, spec, received, ready } = task;
    let failed = spec.failed_consumers.clone();
    let stop = spec.stop.clone();
    let index = usize::from(spec.index);
    let group_number = usize::from(spec.topic * config.profile.workload.groups + spec.group);
    let number = group_number * jobs.members.len() + index;
    let mut workers = Workers {
        jobs,
        member: &jobs.members[index],
        config: &config,
        spec,
        number,
        finished: &received,
        working: BTreeMap::new(),
        handling: FuturesUnordered::new(),
        overrun: Overrun::new(jobs.settings.concurrency),
        arrivals: 0,
        answering: FuturesUnordered::new(),
        failed_acks: 0,
        clears_since: None,
        clears_slowly: false,
        all_busy: None,
        can_hold_back: false,
        idle_since: None,
        last_idle: 0,
        recent_starts: VecDeque::new(),
    };
    let consuming = async { workers.work(topic, ready).await.or_else(|error| failed.note(error)) };
    // The first consumer also runs the profile's `long-transaction` events, for all consumers.
    let transactions = async { if number == 0 { jobs.run_long_transactions(topic).await } else { Ok(()) } };
    let (consumed, transacted) =
        tokio::join!(stop.run_until_cancelled(Box::pin(consuming)), stop.run_until_cancelled(transactions));
    consumed.transpose()?;
    transacted.transpose()?;
    // The client of a consumer that has left returns its prefetched messages on this thread's runtime, so the task
    // stays alive until the trial is over.
    stop.cancelled().await;
    // A call of the handler may still hang, although another consumer has finished its job. The handler's time limit
    // bounds this wait.
    while workers.handling.next().await.is_some() {}
    Ok(Consumed { failed_acks: workers.failed_acks, of_service: None })
}

impl<'a> Workers<'a> {
    /// Subscribes, and works until the consumer has left or the queue is closed.
    async fn work(&mut self, topic: &dyn Topic, ready: ReplySender) -> Result<(), TrialError> {
        let source = self.subscribe(topic, ready).await?;
        let may_resubscribe = self.jobs.abilities.gains_by_resubscribing;
        self.consume(topic, source, may_resubscribe).await?;
        if may_resubscribe && self.clears_slowly {
            // The profile's prefetch is too small to clear the backlog in time, so subscribe again with a large one.
            let source = topic.subscribe(self.default_options()).await?;
            let may_resubscribe = false;
            self.consume(topic, source, may_resubscribe).await?;
        }
        Ok(())
    }

    /// Returns the options to subscribe to this consumer's group, with the large prefetch of a consumer that does no
    /// work.
    fn default_options(&self) -> SubscribeOptions {
        subscription(self.config.trial_id, self.config.first_topic + self.spec.topic, self.spec.group)
    }

    /// Returns the options to subscribe to this consumer's group, with the prefetch of the profile.
    fn options(&self) -> SubscribeOptions {
        SubscribeOptions { prefetch: self.jobs.settings.prefetch() as usize, ..self.default_options() }
    }

    /// Subscribes when this consumer is to start: at once, at its time to join, or when absent consumers are first
    /// resumed. A consumer that starts later reports on `ready` before it waits, so that the load can begin.
    async fn subscribe(
        &mut self,
        topic: &dyn Topic,
        ready: ReplySender,
    ) -> Result<Box<dyn Source>, QueueError> {
        let options = self.options();
        if let Some(time) = self.member.joins {
            let _ = ready.send(Ok(()));
            self.jobs.plan_clock.until(time).await;
        } else if self.spec.starts_absent {
            // The group must exist already, so that the server keeps the messages until the consumer comes.
            let declared = topic.declare_group(&options.group).await;
            let _ = ready.send(declared.map_err(Into::into));
            let _ = self.spec.paused.wait_for(|paused| !paused).await;
        } else {
            let subscribed = topic.subscribe(options).await;
            let _ = ready.send(match &subscribed {
                Ok(_) => Ok(()),
                Err(error) => Err(error.clone().into()),
            });
            return subscribed;
        }
        if self.config.profile.has_faults() {
            // A fault may have taken the server away meanwhile.
            self.spec.resubscriber.subscribe(|| topic.subscribe(options.clone())).await
        } else {
            topic.subscribe(options).await
        }
    }

    /// Fetches jobs for the free workers and finishes them, until the consumer has left or the queue is closed. With
    /// `may_resubscribe`, it also returns when clearing is too slow, so that the caller can raise the prefetch.
    async fn consume(
        &mut self,
        topic: &dyn Topic,
        source: Box<dyn Source>,
        may_resubscribe: bool,
    ) -> Result<(), TrialError> {
        let timer = PreciseTimer::new(Pacing::Sleep)?;
        let plan_clock = &self.jobs.plan_clock;
        plan_clock.until_begun().await;
        self.can_hold_back = self.jobs.can_hold_back(topic);
        // The subscriber is in one of three places: idle, in a pending fetch, or being made anew.
        let mut idle_source = Some(source);
        let mut fetching = Fuse::terminated();
        let mut subscribing = Fuse::<LocalBoxFuture<'_, Result<_, QueueError>>>::terminated();
        loop {
            // With messages always there and no work, nothing below would let the client's tasks run.
            tokio::task::coop::consume_budget().await;
            let now = clock::now();
            self.end_work(now);
            // The time at which the consumer leaves is known only once the segment with that time has begun. Each phase
            // sets `paused`, which wakes this loop to look again.
            let leaves_at = self.member.leaves.and_then(|time| plan_clock.time_of(time));
            let hangs_up_at = leaves_at.map(|at| at + clock::nanos(LAST_FETCH));
            let in_work = self.working.len() + self.handling.len();
            let busy = in_work + self.answering.len();
            let free = (self.jobs.settings.concurrency as usize).saturating_sub(busy);

            let is_ending = has_passed(leaves_at, now) || (may_resubscribe && self.clears_slowly);
            if is_ending {
                // A consumer that ends fetches no more. It finishes its jobs, and waits a while for a pending fetch.
                if busy == 0 && (fetching.is_terminated() || has_passed(hangs_up_at, now)) {
                    self.set_idle(false, now);
                    return Ok(());
                }
            } else if free > 0
                && let Some(source) = idle_source.take()
            {
                fetching = source.fetch(free).fuse();
            }
            let is_paused = *self.spec.paused.borrow_and_update();
            self.set_idle(!is_paused && !fetching.is_terminated(), now);
            let phase = self.jobs.current_phase();
            let next_sign_of_work = self.show_handler_at_work(now);
            let wake = match self.working.first_key_value() {
                Some(((end_of_work, _), _)) => Some(*end_of_work),
                None if busy == 0 => hangs_up_at,
                None => next_sign_of_work,
            };
            tokio::select! {
                biased;
                Some(answered) = self.answering.next() => self.failed_acks += u64::from(answered.is_err()),
                Some(handled) = self.handling.next() => self.end_handling(handled),
                changed = self.spec.paused.changed() => if changed.is_err() { return Ok(()) },
                (source, fetched) = &mut fetching, if !is_paused => {
                    idle_source = Some(source);
                    self.set_idle(false, clock::now());
                    match fetched {
                        Ok(batch) => {
                            for job in batch {
                                self.begin_work(job);
                            }
                        }
                        Err(SubscribeError::Closed) => return Ok(()),
                        // The consumer may subscribe again. That runs beside the jobs in work, so they are finished
                        // even if the queue is gone.
                        Err(error) if self.spec.resubscriber.use_allowance(&error) => {
                            idle_source = None;
                            subscribing = self.subscribe_again(topic).fuse();
                        }
                        Err(error) => {
                            let ConsumerSpec { group, index: consumer, .. } = self.spec;
                            return Err(TrialError::Subscribe { group, consumer, reason: error.to_string() });
                        }
                    }
                }
                source = &mut subscribing => idle_source = Some(source?),
                woken = timer.until(wake.unwrap_or(now), || false), if wake.is_some() => { woken?; }
            }
            // Adds the time of this turn of the loop to the consumer's busy time, once for each job in work.
            if let Some(phase) = phase
                && in_work > 0
            {
                self.jobs.tally.lock().phases[phase].busy_s[self.number] +=
                    in_work as f64 * clock::seconds(clock::now() - now);
            }
        }
    }

    /// Moves `last_received` ahead while a handler is busy, so that the drain keeps waiting. Returns when to do that
    /// again; `None` if no handler is busy.
    fn show_handler_at_work(&self, now: Nanos) -> Option<Nanos> {
        if self.handling.is_empty() {
            return None;
        }
        let until = now + clock::nanos(SIGN_OF_WORK);
        self.spec.last_received.fetch_max(until, Relaxed);
        Some(until)
    }

    /// Returns a future that subscribes again after a fault. It does not borrow the workers, which go on meanwhile.
    fn subscribe_again<'t>(
        &self,
        topic: &'t dyn Topic,
    ) -> LocalBoxFuture<'t, Result<Box<dyn Source>, QueueError>> {
        let resubscriber = self.spec.resubscriber.clone();
        let options = self.options();
        Box::pin(async move { resubscriber.subscribe(|| topic.subscribe(options.clone())).await })
    }

    /// Returns the index of this consumer's group among the groups of all topics.
    fn group_number(&self) -> usize {
        self.number / self.jobs.members.len()
    }

    /// Tells the group's tally whether this consumer has a free worker that waits for a message. This only serves to
    /// measure the time that messages spend in a prefetch, so it does nothing if none can be held back there.
    fn set_idle(&mut self, is_idle: bool, now: Nanos) {
        if !self.can_hold_back || is_idle == self.idle_since.is_some() {
            return;
        }
        let group = &mut self.jobs.tally.lock().idle[self.group_number()];
        match self.idle_since.take() {
            None => {
                self.idle_since = Some(now);
                group.begin(now);
            }
            Some(since) => {
                group.end(now);
                // A real wait shows that the prefetch was empty until now.
                if now.saturating_sub(since) > AT_ONCE_NS {
                    self.last_idle = now;
                }
            }
        }
    }

    /// Estimates how long a message whose work begins at `now` stayed in this consumer's prefetch after another
    /// consumer had a free worker. Also notes `now` as the start of a job, for later estimates.
    ///
    /// The stay ends when a worker last became free after all had been busy. Returns 0 if they never were, since a
    /// consumer with a free worker holds nothing back.
    fn time_held_in_prefetch(&mut self, message: &Envelope, now: Nanos) -> Nanos {
        if !self.can_hold_back {
            return 0;
        }
        let Some(AllBusy { until: freed, .. }) = self.all_busy else { return 0 };
        let available = message.due + clock::nanos(self.jobs.settings.delay.0);
        // The prefetch had no room for this message before the oldest of the recent jobs began.
        let had_room_at = self.recent_starts.front().copied().unwrap_or(0);
        let fetched_at_earliest = available.max(self.last_idle).max(had_room_at);
        if self.recent_starts.len() >= self.jobs.settings.prefetch() as usize {
            self.recent_starts.pop_front();
        }
        self.recent_starts.push_back(now);
        self.jobs.tally.lock().idle[self.group_number()].needless_part(fetched_at_earliest..freed)
    }

    /// Gives a delivery to a free worker. A delivery that is not an intact message of this trial is only acknowledged.
    fn begin_work(&mut self, job: Box<dyn Job>) {
        let Some(mut message) = self.check_delivery(&*job) else {
            self.answering.push(job.ack());
            return;
        };
        // Converts the due time, which may be that of another machine, to this machine's clock.
        if let Some(clock) = &self.spec.clock {
            message.due = clock.due(&message);
        }
        let began = clock::now();
        let is_cleared = self.jobs.is_clearing(message.phase.into());
        // After the load, watch how long the clearing takes. If it is slow, `work` may subscribe with a larger
        // prefetch.
        if is_cleared && self.jobs.is_only_clearing() {
            let clears_since = *self.clears_since.get_or_insert(began);
            self.clears_slowly = began - clears_since > clock::nanos(SLOW_CLEARING);
        }
        // If the server does not count deliveries, its redelivery flag gives a lower bound.
        let deliveries = job.deliveries().unwrap_or_else(|| 1 + u32::from(job.redelivered()));
        let attempt = Attempt {
            message,
            group: self.spec.group,
            consumer: self.number,
            began,
            held: if deliveries == 1 && !is_cleared {
                self.time_held_in_prefetch(&message, began)
            } else {
                0
            },
            is_cleared,
            deliveries,
            has_failed: false,
        };
        let Begun { is_first, work } = self.jobs.tally.lock().begin(&attempt);
        if is_first {
            self.spec.ledger.lock().check_order(&message, job.redelivered());
            self.note_delivery(&message, job.partition(), began);
        }
        match &self.jobs.handler {
            Some(handler) if !is_cleared => self.begin_handling(handler, attempt, job),
            _ => self.begin_simulated_work(attempt, work, job),
        }
    }

    /// Keeps a worker busy for the `work` that the profile gives this attempt.
    fn begin_simulated_work(&mut self, attempt: Attempt, work: Duration, job: Box<dyn Job>) {
        let Attempt { message, began, .. } = attempt;
        // An event of the profile may slow this consumer down for a time.
        let slowdown = self.member.slowdown(self.jobs.plan_clock.planned_at(began));
        let work = clock::nanos(work.mul_f64(slowdown));
        let waited = began.saturating_sub(message.due + clock::nanos(self.jobs.settings.delay.0));
        // The work on a backlog is shortened a little, to make up for earlier late wake-ups.
        let end = began + self.overrun.shorten(work, waited);
        // The work counts as activity until its end, so that the drain keeps waiting.
        self.spec.last_received.fetch_max(end, Relaxed);
        self.arrivals += 1;
        self.working.insert((end, self.arrivals), InWork { attempt, planned_end: began + work, job });
    }

    /// Records the first delivery of a job: it leaves the backlog, and shows that its topic or partition is being
    /// served. For finding outages, the server is not charged with the time in which the job waited for a busy worker.
    fn note_delivery(&mut self, message: &Envelope, partition: Option<u32>, now: Nanos) {
        self.spec.recorder.lock().begin_job(message.phase.into(), message.due, now);
        let Some(route) = &self.spec.route else { return };
        let busy_until = match self.all_busy {
            // With faults, a wait behind another partition's job may hide an outage of this partition, so only a job of
            // the same partition excuses it. Without faults, any job does.
            Some(busy) if busy.partition == partition || !self.config.profile.has_faults() => busy.until,
            _ => 0,
        };
        route.note_success(partition, message.due.max(busy_until), now);
    }

    /// Returns the envelope of a delivery, if it is an intact message of this trial. Otherwise counts the delivery in
    /// the ledger as corrupted or stray, and returns `None`.
    fn check_delivery(&self, job: &dyn Job) -> Option<Envelope> {
        let mut ledger = self.spec.ledger.lock();
        let profile = &self.config.profile;
        let stamped = profile.workload.stamp.find(job.message());
        let payload = stamped.head();
        match stamped.open(self.config.trial_id) {
            Received::Intact(message)
                if ledger.expects(&message) && usize::from(message.phase) < profile.phases.len() =>
            {
                // A fault can make a log put another message at the same position. Only then is it worth the memory to
                // remember which message was read where.
                if profile.has_faults()
                    && let Some(position) = job.position()
                {
                    ledger.note_log_position(position, &message, job.redelivered());
                }
                return Some(message);
            }
            Received::Corrupted => {
                ledger.count_corrupted();
                ledger.trail.note_altered(payload, self.config.trial_id, clock::now(), job.position());
            }
            // Counted apart from other strays, because it shows that this shard was started twice.
            Received::Stray if Envelope::is_of_same_plan(payload, self.config.trial_id) => {
                ledger.count_stray_of_same_plan()
            }
            Received::Intact(_) | Received::Stray => ledger.count_stray(),
        }
        None
    }

    /// Starts a call of the user's handler for an attempt. `end_handling` gets its result.
    fn begin_handling(&mut self, handler: &'a Handler, attempt: Attempt, job: Box<dyn Job>) {
        let origin =
            self.config.user_code.messages.as_ref().and_then(|messages| messages.origin(&attempt.message));
        let call = handler.call(handler::Job {
            origin: origin.unwrap_or_default(),
            body: self.config.profile.workload.stamp.body(job.message()),
            key: self.jobs.keys.get(attempt.message.key as usize).cloned().unwrap_or_default(),
            attempt: self.jobs.tally.lock().number_of(&attempt),
        });
        self.handling.push(Box::pin(async move { Handled { attempt, result: call.await, job } }));
    }

    /// Ends an attempt for which the handler has returned. If the handler's error can become neither a retry nor an
    /// allowed dead letter, the run fails.
    fn end_handling(&mut self, handled: Handled) {
        let Handled { attempt, result, job } = handled;
        let jobs = self.jobs;
        let now = clock::now();
        let mut tally = jobs.tally.lock();
        let number = tally.number_of(&attempt);
        let mut ending = tally.end(&Attempt { has_failed: result.is_err(), ..attempt }, now, now);
        drop(tally);

        // Why a failure of this attempt would fail the run; `None` if it would not.
        let why_fatal = match ending {
            Ending::DeadLetter if jobs.handler.as_ref().is_some_and(Handler::allows_dead_letters) => None,
            Ending::DeadLetter => Some(format!("in attempt {number}, its last")),
            Ending::Retry if jobs.abilities.retry.is_none() => {
                Some("that this client cannot retry".to_owned())
            }
            _ => None,
        };
        if let Err(error) = result
            && let Some(why) = why_fatal
            && let Some(handler) = &jobs.handler
        {
            handler.fail(&format!("failed a job {why}: {error}"));
            // The trial is void, and may have no queue for dead letters. So the message is only acknowledged.
            ending = Ending::Cleared;
        }
        self.finish_attempt(attempt.message, ending, job, now);
    }

    /// Ends the simulated work that is over by `now`.
    fn end_work(&mut self, now: Nanos) {
        while let Some(first) = self.working.first_entry().filter(|first| first.key().0 <= now) {
            let ((end, _), InWork { attempt, planned_end, job }) = first.remove_entry();
            self.overrun.add(now - end);
            let ending = self.jobs.tally.lock().end(&attempt, planned_end, now);
            self.finish_attempt(attempt.message, ending, job, now);
        }
    }

    /// Records how an attempt ended, and starts the answer to the queue: an acknowledgement, a retry or a dead letter.
    fn finish_attempt(&mut self, message: Envelope, ending: Ending, job: Box<dyn Job>, now: Nanos) {
        let in_work_with_this = self.working.len() + self.handling.len() + 1;
        // If all workers were busy until now, the next job's wait up to here is not the server's doing.
        if in_work_with_this >= self.jobs.settings.concurrency as usize {
            self.all_busy = Some(AllBusy { until: now, partition: job.partition() });
        }
        let jobs = self.jobs;
        let spec = &self.spec;
        if matches!(ending, Ending::Duplicate | Ending::DeadLetterAgain) {
            spec.ledger.lock().count_duplicate(&message);
        }
        let unusual = match ending {
            Ending::Done | Ending::Cleared => None,
            Ending::Retry => Some(Unusual::Failed),
            Ending::DeadLetter => Some(Unusual::DeadLetter),
            Ending::Duplicate | Ending::DeadLetterAgain => Some(Unusual::Repeated),
        };
        if let Some(what) = unusual {
            spec.ledger.lock().trail.note(&message, what, now, job.position());
        }
        let answering = match ending {
            Ending::Done | Ending::Cleared => {
                if ending == Ending::Done {
                    spec.record_done(&message, now);
                } else {
                    spec.recorder.lock().receive_uncounted(message.phase.into(), message.due, now);
                }
                spec.ledger.lock().enter_as_received(&message);
                Progress::add(&self.finished.done, 1);
                job.ack()
            }
            Ending::Retry => {
                // The backoff counts as activity, so that the drain waits for the retry.
                spec.last_received.fetch_max(now + clock::nanos(jobs.settings.backoff.0), Relaxed);
                job.retry(jobs.settings.backoff.0)
            }
            Ending::DeadLetter | Ending::DeadLetterAgain if jobs.server_moves_dead_letters => {
                job.reject();
                Box::pin(async { Ok(()) })
            }
            Ending::Duplicate | Ending::DeadLetterAgain => job.ack(),
            Ending::DeadLetter => Box::pin(async move {
                jobs.publish_dead_letter(job.message()).await;
                job.ack().await
            }),
        };
        self.answering.push(answering);
    }
}

/// Whether `time` has come by `now`. `None` stands for a time that is not set, and gives false.
fn has_passed(time: Option<Nanos>, now: Nanos) -> bool {
    time.is_some_and(|time| time <= now)
}
