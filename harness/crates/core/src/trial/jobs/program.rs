//! A consumer that is a user's program: starts it, signals it on the profile's timeline, and counts what it reports.
//!
//! A job enters the ledger when a worker says that it is done. Times are the worker's own, so a line that is read late
//! changes no latency.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use queuebench_model::{Fault, ProgramFigures, Victim};
use queuebench_queue::Queue as _;
use tokio::time::sleep;

use super::Jobs;
use super::restarts::{self, Restarts};
use super::tally::{Attempt, Ending};
use crate::client::program::{AttemptEnd, Heard, JobId, Line, Process, Program, Role, quoted};
use crate::clock::{self, Nanos};
use crate::envelope::Envelope;
use crate::ledger::Unusual;
use crate::profile::FaultKind;
use crate::recorder::Progress;
use crate::trial::TrialConfig;
use crate::trial::consumer::{Consumed, ConsumerSpec, ConsumerTask};
use crate::trial::phase::ReplySender;

/// Twice the highest concurrency. A worker with more unfinished jobs does not write `done`.
const IN_WORK_MAX: usize = 1 << 17;
/// The rounding that a worker's times may have.
const CLOCK_TOLERANCE: Nanos = 1_000_000;
/// The time between SIGTERM and SIGKILL when the trial is over.
const EXIT_LIMIT: Duration = Duration::from_secs(1);

/// The job's producer and sequence, and a number: a worker may have several attempts at one job.
type WorkKey = (u16, u64, u64);

/// An attempt that a worker has started, and not ended.
struct InWork {
    connection: usize,
    attempt: Attempt,
    work: Nanos,
    is_altered: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    /// It got SIGTERM, and gets SIGKILL at this time.
    Stopping(Nanos),
    Killed,
}

/// Runs one of the program's workers, and counts its jobs.
struct Supervisor<'a> {
    program: &'a Program,
    jobs: &'a Jobs,
    trial: &'a TrialConfig,
    spec: ConsumerSpec,
    finished: &'a Progress,
    ready: Option<ReplySender>,
    state: State,
    in_work: BTreeMap<WorkKey, InWork>,
    starts: u64,
    /// When its last job ended. We cannot tell whether it had room for another before.
    busy_until: Nanos,
}

/// Runs until the trial stops its consumers. A failure of the program goes to [`Program::failure`].
pub(in crate::trial) async fn run(program: &Program, jobs: &Jobs, task: ConsumerTask) -> Consumed {
    let ConsumerTask { trial, spec, received, ready } = task;
    let mut supervisor = Supervisor {
        program,
        jobs,
        trial: &trial,
        spec,
        finished: &received,
        ready: Some(ready),
        state: State::Running,
        in_work: BTreeMap::new(),
        starts: 0,
        busy_until: 0,
    };
    program.activity.lock().supervised += 1;
    if let Err(reason) = supervisor.supervise().await {
        program.failure.report(Role::Worker, reason);
    }
    supervisor.release_load();
    // A consumer that has left must not have the queue counted before the trial is over.
    supervisor.spec.stop.cancelled().await;
    program.end_consumer().await;
    Consumed::default()
}

impl Supervisor<'_> {
    /// Tells the trial not to wait for this consumer any longer.
    fn release_load(&mut self) {
        if let Some(ready) = self.ready.take() {
            let _ = ready.send(Ok(()));
        }
    }

    /// Starts the worker when it joins, and again after a kill or a fault of its server, as a process manager would.
    async fn supervise(&mut self) -> Result<(), String> {
        let stop = self.spec.stop.clone();
        stop.run_until_cancelled(self.until_joined()).await;
        let has_server = self.program.launcher.config.server().is_some();
        let faults = if has_server { self.trial.profile.faults.as_slice() } else { &[] };
        let mut restarts = Restarts::new(faults);
        let mut rest_of_fault = None;
        while !stop.is_cancelled() && self.leaves().is_none_or(|at| clock::now() < at) {
            let mut process = self.program.launcher.start(Role::Worker, self.spec.index)?;
            if let Some(rest) = rest_of_fault.take() {
                process.extend_ready_timeout(rest);
                self.program.activity.lock().figures.restarts += 1;
            }
            self.state = State::Running;
            match stop.run_until_cancelled(self.follow(&mut process)).await {
                Some(Ok(())) => {
                    rest_of_fault = self.after_exit(process, &mut restarts).await?;
                    if rest_of_fault.is_some() {
                        stop.run_until_cancelled(sleep(restarts::PAUSE)).await;
                    }
                }
                Some(Err(what)) => return Err(process.blame(what).await),
                None if self.are_all_mute() => {
                    return Err(process.blame("reported no job, nor did any other").await);
                }
                None => {
                    self.program.end_sampling();
                    process.terminate();
                    let wrote = process.wait(EXIT_LIMIT).await;
                    self.program.activity.lock().has_uncounted_work |= wrote;
                }
            }
        }
        Ok(())
    }

    /// Ends the attempts of a process that has exited. If it did so by itself, a fault must explain that: the result is then how much
    /// longer that fault is to last.
    async fn after_exit(
        &mut self,
        process: Process,
        restarts: &mut Restarts,
    ) -> Result<Option<Duration>, String> {
        self.interrupt(|_| true);
        let at = self.jobs.plan_clock.planned_at(clock::now());
        let mut rest_of_fault = None;
        if self.state == State::Running {
            match restarts.take(at) {
                Ok(rest) => rest_of_fault = Some(rest),
                Err(what) => return Err(process.blame(what).await),
            }
        }
        self.program.activity.lock().changed = clock::now();
        process.log_exit(at).await;
        Ok(rest_of_fault)
    }

    /// Whether no worker has written `started`, although nothing else went wrong. That is a fault of the adapter.
    fn are_all_mute(&self) -> bool {
        self.program.activity.lock().changed == 0
            && self.program.client_errors().count() == 0
            && self.trial.profile.faults.iter().all(|fault| fault.hits_client())
            && !self.program.failure.stop.is_cancelled()
    }

    /// Waits until this consumer is to start. The load does not wait for one that comes later.
    async fn until_joined(&mut self) {
        if let Some(time) = self.jobs.members[usize::from(self.spec.index)].joins {
            self.release_load();
            self.jobs.plan_clock.until(time).await;
        } else if self.spec.absent {
            self.release_load();
            let _ = self.spec.paused.wait_for(|paused| !paused).await;
        }
    }

    /// When this consumer leaves; `None` if it stays, or while that time's segment has not begun.
    fn leaves(&self) -> Option<Nanos> {
        self.jobs.plan_clock.time_of(self.jobs.members[usize::from(self.spec.index)].leaves?)
    }

    /// Follows a process until it has ended.
    async fn follow(&mut self, process: &mut Process) -> Result<(), String> {
        let jobs = self.jobs;
        let program = self.program;
        loop {
            // The time of a signal is known once its segment has begun.
            let next_segment = jobs.plan_clock.until_next_segment();
            let wake = self.signal_if_due(process);
            let until_wake =
                async { sleep(Duration::from_nanos(wake.unwrap_or(0).saturating_sub(clock::now()))).await };
            tokio::select! {
                biased;
                () = next_segment => {}
                () = program.failure.stop.cancelled(), if self.ready.is_some() => self.release_load(),
                heard = process.next() => match heard? {
                    Heard::Exited if self.ready.is_none() => return Ok(()),
                    heard => self.hear(heard)?,
                },
                () = until_wake, if wake.is_some() => {}
            }
        }
    }

    /// Sends the signal that is due, if any. Returns when to look again.
    fn signal_if_due(&mut self, process: &Process) -> Option<Nanos> {
        let now = clock::now();
        match self.state {
            State::Running if self.leaves().is_some_and(|at| at <= now) => {
                process.terminate();
                self.program.activity.lock().figures.stops += 1;
                self.state = State::Stopping(now + clock::nanos(self.program.launcher.config.stop_timeout.0));
                Some(now)
            }
            State::Running => {
                let next_kill = self.kill_if_due(process, now);
                [next_kill, self.leaves()].into_iter().flatten().min()
            }
            State::Stopping(end) if now < end => Some(end),
            State::Stopping(_) => {
                process.kill();
                self.program.activity.lock().figures.stops_timed_out += 1;
                self.state = State::Killed;
                None
            }
            State::Killed => None,
        }
    }

    /// Carries out the next `kill-consumer` fault, if it is due and this worker is its victim. Otherwise returns when to look again.
    ///
    /// A kill hits the first worker that is in the middle third of a job. Earlier, a framework that acknowledges at the
    /// start might not have done so. Later, the job might end first.
    fn kill_if_due(&mut self, process: &Process, now: Nanos) -> Option<Nanos> {
        let origin = self.jobs.plan_clock.origin()?;
        let mut activity = self.program.activity.lock();
        let due = self.jobs.plan_clock.time_of(*activity.kills_due.last()?)?;
        if now < due {
            return Some(due);
        }
        let jobs = self.in_work.values().filter(|job| now < job.attempt.began + job.work * 2 / 3);
        let at = jobs.map(|job| job.attempt.began + job.work / 3).min()?;
        if now < at {
            return Some(at);
        }
        process.kill();
        self.state = State::Killed;
        activity.kills_due.pop();
        activity.kills.push(Fault {
            kind: FaultKind::KillConsumer.recorded(),
            victim: Victim::Client,
            start_s: clock::seconds(now - origin),
            end_s: Some(clock::seconds(clock::now() - origin)),
        });
        None
    }

    /// Acts on one thing that the worker did. An error says what it did wrong.
    fn hear(&mut self, heard: Heard) -> Result<(), String> {
        match heard {
            Heard::Line(_, Line::Ready { .. }) => self.release_load(),
            Heard::Line(connection, Line::Started { id, crc, at_us }) => {
                self.start(connection, &id, crc, at_us)?
            }
            Heard::Line(connection, Line::Done { id, at_us }) => self.finish(connection, &id, at_us)?,
            Heard::Line(connection, Line::Failed { id, why, at_us }) => {
                self.fail(connection, &id, &why.unwrap_or_default(), at_us)?
            }
            Heard::Line(..) => return Err("wrote a line that is a producer's".to_owned()),
            // A pool may replace a child that died, so the worker goes on.
            Heard::Closed(connection) => self.interrupt(|job| job.connection == connection),
            Heard::Exited => return Err("ended before it was ready".to_owned()),
        }
        Ok(())
    }

    /// The envelope and CRC of a job; `None` unless it is one of this trial.
    fn open(&self, id: &JobId) -> Result<Option<(Envelope, u32)>, String> {
        let Some((job, crc)) = id.open(self.trial.trial_id)? else { return Ok(None) };
        let is_planned =
            self.spec.ledger.lock().expects(&job) && usize::from(job.phase) < self.trial.profile.phases.len();
        Ok(if is_planned { Some((job, crc)) } else { None })
    }

    /// The worker wrote `started`, with the `crc` of the body that it got.
    fn start(&mut self, connection: usize, id: &JobId, crc: u32, at_us: Option<u64>) -> Result<(), String> {
        let Some((message, sent_crc)) = self.open(id)? else {
            self.spec.ledger.lock().stray_one();
            return Ok(());
        };
        if self.in_work.len() >= IN_WORK_MAX {
            return Err(format!("started {IN_WORK_MAX} jobs without writing `done` or `failed`"));
        }
        let began = checked_time(at_us, message.due)?;
        let attempt = Attempt {
            held: 0,
            message,
            group: 0,
            consumer: self.spec.index.into(),
            began,
            is_cleared: false,
            deliveries: 1,
            has_failed: false,
        };
        let (is_first, work) = self.jobs.tally.lock().begin(&attempt);
        if is_first {
            self.spec.recorder.lock().take(message.phase.into(), message.due, began);
            if let Some(route) = &self.spec.route {
                route.serve(None, message.due.max(self.busy_until).min(began), began);
            }
        }
        let work = clock::nanos(work);
        let is_altered = crc != sent_crc;
        if is_altered {
            self.spec.ledger.lock().corrupted_one();
            self.spec.ledger.lock().trail.note(&message, Unusual::Altered, began, None);
        }
        // The drain must not take work for silence.
        self.spec.last_received.fetch_max(began + work, Relaxed);
        self.starts += 1;
        let key = (message.producer, message.sequence, self.starts);
        self.in_work.insert(key, InWork { connection, attempt, work, is_altered });
        self.program.history.lock().begin(*id, message, self.spec.index, began);
        let mut activity = self.program.activity.lock();
        activity.figures.started_again += u64::from(!is_first);
        activity.jobs.begin_attempt(&message, began + work);
        activity.changed = activity.changed.max(began);
        Ok(())
    }

    /// Takes the attempt at a job that most likely ended at `at`: the latest one that has had the time for its work. An
    /// earlier one may have raised without a word.
    fn take_attempt(&mut self, job: &Envelope, connection: Option<usize>, at: Nanos) -> Option<InWork> {
        let mut earliest = None;
        let mut latest_with_time = None;
        for (&key, in_work) in
            self.in_work.range((job.producer, job.sequence, 0)..=(job.producer, job.sequence, u64::MAX))
        {
            if connection.is_some_and(|connection| connection != in_work.connection) {
                continue;
            }
            earliest.get_or_insert(key);
            let began = in_work.attempt.began;
            if began <= at && began + in_work.work <= at + CLOCK_TOLERANCE {
                latest_with_time = Some(key);
            }
        }
        let key = latest_with_time.or(earliest)?;
        self.in_work.remove(&key)
    }

    /// The worker wrote `done`.
    fn finish(&mut self, connection: usize, id: &JobId, at_us: Option<u64>) -> Result<(), String> {
        let Some((message, _)) = self.open(id)? else { return Ok(()) };
        let InWork { attempt, is_altered, .. } = self
            .take_attempt(&message, Some(connection), checked_time(at_us, message.due)?)
            .ok_or("wrote `done` without `started` on the same connection")?;
        let at = checked_time(at_us, attempt.began)?;
        if is_altered {
            self.end(&attempt, at, AttemptEnd::Altered);
            return Ok(());
        }
        let is_first = self.count(&attempt, at);
        self.end(&attempt, at, AttemptEnd::Done);
        if is_first && self.trial.profile.phases[usize::from(message.phase)].measured {
            let waited = Duration::from_nanos(attempt.began - message.due);
            let figures = &mut self.program.activity.lock().figures;
            figures.late += u64::from(waited > ProgramFigures::LATE);
            figures.longest_wait_s = figures.longest_wait_s.max(waited.as_secs_f64());
        }
        Ok(())
    }

    /// The worker wrote `failed`.
    ///
    /// A framework may report a failure from another process than the job's, or before the job could write `started`.
    fn fail(&mut self, connection: usize, id: &JobId, why: &str, at_us: Option<u64>) -> Result<(), String> {
        let Some((message, _)) = self.open(id)? else { return Ok(()) };
        let at = checked_time(at_us, message.due)?;
        let end = AttemptEnd::Failed(quoted(why).into());
        let job = self.take_attempt(&message, Some(connection), at);
        match job.or_else(|| self.take_attempt(&message, None, at)) {
            Some(InWork { attempt, .. }) => self.end(&attempt, at.max(attempt.began), end),
            None => {
                let mut history = self.program.history.lock();
                history.begin(*id, message, self.spec.index, at);
                history.end(&message, self.spec.index, at, at, end);
            }
        }
        let mut activity = self.program.activity.lock();
        activity.figures.failed += 1;
        activity.changed = activity.changed.max(at);
        Ok(())
    }

    /// Ends the attempts whose process or connection is gone.
    fn interrupt(&mut self, is_gone: impl Fn(&InWork) -> bool) {
        let keys: Vec<_> = self.in_work.iter().filter(|(_, job)| is_gone(job)).map(|(key, _)| *key).collect();
        let now = clock::now();
        for key in keys {
            let Some(InWork { attempt, work, .. }) = self.in_work.remove(&key) else { continue };
            let mut activity = self.program.activity.lock();
            let end = match self.state {
                // It raised long ago, and another attempt has done its job.
                _ if attempt.began + work < now
                    && activity.jobs.is_done(attempt.message.producer, attempt.message.sequence) =>
                {
                    AttemptEnd::Unreported
                }
                State::Running => AttemptEnd::HungUp,
                State::Stopping(_) | State::Killed => AttemptEnd::Signalled,
            };
            activity.figures.interrupted += u64::from(end != AttemptEnd::Unreported);
            activity.figures.hung_up += u64::from(end == AttemptEnd::HungUp);
            drop(activity);
            self.end(&attempt, now, end);
        }
    }

    /// Notes how an attempt ended.
    fn end(&self, attempt: &Attempt, at: Nanos, end: AttemptEnd) {
        let message = &attempt.message;
        let is_done = end == AttemptEnd::Done;
        if !is_done {
            self.jobs.tally.lock().abandon();
        }
        self.spec.last_received.fetch_max(at, Relaxed);
        self.program.history.lock().end(message, self.spec.index, attempt.began, at, end);
        let mut activity = self.program.activity.lock();
        activity.changed = activity.changed.max(at);
        activity.jobs.end_attempt(message);
        if is_done {
            activity.jobs.finish(message);
        }
    }

    /// Enters an attempt that ended at `at`. Returns whether it was the first to finish its job.
    fn count(&mut self, attempt: &Attempt, at: Nanos) -> bool {
        self.busy_until = self.busy_until.max(at);
        let message = &attempt.message;
        let mut tally = self.jobs.tally.lock();
        if let Some(phase) = self.jobs.current_phase() {
            tally.phases[phase].busy_s[attempt.consumer] += clock::seconds(at - attempt.began);
        }
        // Work that takes longer than asked may be the program's doing, so it does not count as the machine's.
        let is_first = tally.end(attempt, at, at) == Ending::Done;
        if is_first {
            self.spec.record_done(message, at);
            self.spec.ledger.lock().finish(message);
            self.program.history.lock().retire(message);
            Progress::add(&self.finished.done, 1);
        } else {
            self.spec.ledger.lock().duplicate(message);
        }
        is_first
    }
}

/// A worker's time, which must lie between `earliest` and now. Without one, the time is now.
fn checked_time(at_us: Option<u64>, earliest: Nanos) -> Result<Nanos, String> {
    let now = clock::now();
    let at = at_us.map_or(now, |us| us.saturating_mul(1_000));
    if (earliest.saturating_sub(CLOCK_TOLERANCE)..=now + CLOCK_TOLERANCE).contains(&at) {
        return Ok(at.max(earliest));
    }
    Err(format!(
        "wrote an `at_us` of {} at {}; want microseconds of CLOCK_MONOTONIC",
        at_us.unwrap_or_default(),
        now / 1_000
    ))
}
