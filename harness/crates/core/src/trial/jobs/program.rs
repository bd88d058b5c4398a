//! A consumer that is a user's program: starts it, signals it on the profile's timeline, and counts what it reports.
//!
//! The program's process is a *worker*. It reports each attempt at a job in lines: `started`, and then `done` or
//! `failed`. A job enters the ledger when a worker says that it is done. Times are the worker's own, so a line that is
//! read late changes no latency.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use queuebench_model::{Fault, ProgramFigures, Victim};
use queuebench_queue::Queue as _;
use tokio::time::sleep;

use super::Jobs;
use super::restarts::{self, Restarts};
use super::tally::{Attempt, Begun, Ending};
use crate::client::program::{AttemptEnd, Heard, JobId, Line, Process, Program, Role, quoted};
use crate::clock::{self, Nanos};
use crate::envelope::Envelope;
use crate::ledger::Unusual;
use crate::profile::FaultKind;
use crate::recorder::Progress;
use crate::trial::TrialConfig;
use crate::trial::consumer::{Consumed, ConsumerSpec, ConsumerTask};
use crate::trial::phase::ReplySender;

/// The most unfinished attempts of one worker: twice the highest concurrency. With more, it evidently never writes
/// `done`.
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
    config: &'a TrialConfig,
    spec: ConsumerSpec,
    finished: &'a Progress,
    ready: Option<ReplySender>,
    state: State,
    in_work: BTreeMap<WorkKey, InWork>,
    starts: u64,
    /// When its last job ended. We cannot tell whether it had room for another before.
    busy_until: Nanos,
}

/// Runs one consumer as a process of the user's program, until the trial stops its consumers. A failure of the program
/// is reported to [`Program::failure`], and not returned.
pub(in crate::trial) async fn run(program: &Program, jobs: &Jobs, task: ConsumerTask) -> Consumed {
    let ConsumerTask { config, spec, received, ready } = task;
    let mut supervisor = Supervisor {
        program,
        jobs,
        config: &config,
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
    // The last call of `end_consumer` may count the jobs left in the queue, so even a consumer that has left waits for
    // the end of the trial.
    supervisor.spec.stop.cancelled().await;
    program.end_consumer().await;
    Consumed::default()
}

impl Supervisor<'_> {
    /// Reports this consumer as ready, so that the start of the load does not wait for it. Later calls do nothing.
    fn release_load(&mut self) {
        if let Some(ready) = self.ready.take() {
            let _ = ready.send(Ok(()));
        }
    }

    /// Starts the worker when it joins, and again after a kill or a fault of its server, as a process manager would.
    /// Returns when the consumer has left or the trial is over. An error says what the worker did wrong.
    async fn supervise(&mut self) -> Result<(), String> {
        let stop = self.spec.stop.clone();
        stop.run_until_cancelled(self.until_joined()).await;
        let has_server = self.program.launcher.config.server().is_some();
        let faults = if has_server { self.config.profile.faults.as_slice() } else { &[] };
        let mut restarts = Restarts::new(faults);
        // After an exit that a fault caused: how much longer that fault lasts. The next process gets that much more
        // time to become ready.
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
                // `blame` kills the process, and adds its last output to the complaint.
                Some(Err(what)) => return Err(process.blame(what).await),
                // `None` means that the trial is over while the process still runs.
                None if self.are_all_mute() => {
                    return Err(process.blame("reported no job as started, nor did any other worker").await);
                }
                None => {
                    // The last sample of CPU and memory must be taken while the process is alive.
                    self.program.end_sampling();
                    process.terminate();
                    let wrote = process.wait(EXIT_LIMIT).await;
                    self.program.activity.lock().has_uncounted_work |= wrote;
                }
            }
        }
        Ok(())
    }

    /// Ends the open attempts of a process that has exited.
    ///
    /// Returns `None` if the harness had signalled the process. If it exited by itself, a fault of its server must
    /// explain that, and the result is how much longer the fault is to last. Fails if no fault allows a restart.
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

    /// Whether no worker has reported any job, although no client error, server fault or other failure explains that.
    /// The user's adapter is then to blame.
    fn are_all_mute(&self) -> bool {
        self.program.activity.lock().changed == 0
            && self.program.client_errors().count() == 0
            && self.config.profile.faults.iter().all(|fault| fault.hits_client())
            && !self.program.failure.stop.is_cancelled()
    }

    /// Waits until this consumer is to start: at its time to join, or when absent consumers are first resumed. The load
    /// does not wait for a consumer that starts later.
    async fn until_joined(&mut self) {
        if let Some(time) = self.jobs.members[usize::from(self.spec.index)].joins {
            self.release_load();
            self.jobs.plan_clock.until(time).await;
        } else if self.spec.starts_absent {
            self.release_load();
            let _ = self.spec.paused.wait_for(|paused| !paused).await;
        }
    }

    /// Returns the time at which this consumer leaves. Returns `None` if it stays, or if the time is not known yet,
    /// because the segment (a run of phases without a pause) that contains it has not begun.
    fn leaves(&self) -> Option<Nanos> {
        self.jobs.plan_clock.time_of(self.jobs.members[usize::from(self.spec.index)].leaves?)
    }

    /// Handles the lines of a process, and sends it the signals that become due, until it exits. An error says what the
    /// worker did wrong.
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
                // Once the program has failed, the trial must not wait for this worker to become ready.
                () = program.failure.stop.cancelled(), if self.ready.is_some() => self.release_load(),
                heard = process.next() => match heard? {
                    // An exit before the worker was ready goes to `hear`, which makes it an error.
                    Heard::Exited if self.ready.is_none() => return Ok(()),
                    heard => self.hear(heard)?,
                },
                () = until_wake, if wake.is_some() => {}
            }
        }
    }

    /// Sends the signal that is due, if any: SIGTERM when the consumer leaves, and SIGKILL after the `stop_timeout` or
    /// for a `kill-consumer` fault. Returns when to call this again; `None` if no signal is foreseeable yet.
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

    /// Carries out the next `kill-consumer` fault, if it is due and this worker is its victim. Returns when to call
    /// this again; `None` after a kill, if no kill is scheduled yet, or if this worker has no suitable job.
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

    /// Handles one line, closed connection or early exit of the worker. An error says what the worker did wrong.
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
            // A pool of processes may replace a child that died, so only the attempts on that connection end.
            Heard::Closed(connection) => self.interrupt(|job| job.connection == connection),
            Heard::Exited => return Err("ended before it was ready".to_owned()),
        }
        Ok(())
    }

    /// Decodes a job's id into its envelope and the CRC of the body that was sent. Returns `None` if the job is not one
    /// that this trial sends to this consumer.
    fn open(&self, id: &JobId) -> Result<Option<(Envelope, u32)>, String> {
        let Some((job, crc)) = id.open(self.config.trial_id)? else { return Ok(None) };
        let is_planned = self.spec.ledger.lock().expects(&job)
            && usize::from(job.phase) < self.config.profile.phases.len();
        Ok(if is_planned { Some((job, crc)) } else { None })
    }

    /// Handles a `started` line: begins an attempt at the job. `crc` is that of the body that the worker got, and
    /// `at_us` is the worker's own time, if it gave one. An error says what the worker did wrong.
    fn start(&mut self, connection: usize, id: &JobId, crc: u32, at_us: Option<u64>) -> Result<(), String> {
        let Some((message, sent_crc)) = self.open(id)? else {
            self.spec.ledger.lock().count_stray();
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
        let Begun { is_first, work } = self.jobs.tally.lock().begin(&attempt);
        if is_first {
            // The job leaves the backlog.
            self.spec.recorder.lock().begin_job(message.phase.into(), message.due, began);
            if let Some(route) = &self.spec.route {
                // For finding outages, the server is not charged with the time in which this worker was busy.
                route.note_success(None, message.due.max(self.busy_until).min(began), began);
            }
        }
        let work = clock::nanos(work);
        let is_altered = crc != sent_crc;
        if is_altered {
            self.spec.ledger.lock().count_corrupted();
            self.spec.ledger.lock().trail.note(&message, Unusual::Altered, began, None);
        }
        // The drain gives up when nothing arrives for a while, so the work counts as activity until its planned end.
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

    /// Removes and returns the open attempt at `job` that most likely ended at `at`: the latest one that has had the
    /// time for its work, or else the earliest. An earlier attempt may have thrown an exception without reporting it.
    ///
    /// With a `connection`, only the attempts on it are considered. Returns `None` if there is no such attempt.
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

    /// Handles a `done` line: ends the attempt, and counts the job as done unless its body was altered. A job of
    /// another trial is ignored. An error says what the worker did wrong.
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
        if is_first && self.config.profile.phases[usize::from(message.phase)].measured {
            let waited = Duration::from_nanos(attempt.began - message.due);
            let figures = &mut self.program.activity.lock().figures;
            figures.late += u64::from(waited > ProgramFigures::LATE);
            figures.longest_wait_s = figures.longest_wait_s.max(waited.as_secs_f64());
        }
        Ok(())
    }

    /// Handles a `failed` line: ends the attempt, and counts the failure. The worker's framework decides on a retry.
    ///
    /// A framework may report a failure from another process than the job's, or before the job could write `started`.
    fn fail(&mut self, connection: usize, id: &JobId, why: &str, at_us: Option<u64>) -> Result<(), String> {
        let Some((message, _)) = self.open(id)? else { return Ok(()) };
        let at = checked_time(at_us, message.due)?;
        let end = AttemptEnd::Failed(quoted(why).into());
        let job = self.take_attempt(&message, Some(connection), at);
        match job.or_else(|| self.take_attempt(&message, None, at)) {
            Some(InWork { attempt, .. }) => self.end(&attempt, at.max(attempt.began), end),
            // No attempt was started, so the job's history gets one of no length.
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

    /// Ends the open attempts for which `is_gone` is true, because their process or connection is gone.
    fn interrupt(&mut self, is_gone: impl Fn(&InWork) -> bool) {
        let keys: Vec<_> = self.in_work.iter().filter(|(_, job)| is_gone(job)).map(|(key, _)| *key).collect();
        let now = clock::now();
        for key in keys {
            let Some(InWork { attempt, work, .. }) = self.in_work.remove(&key) else { continue };
            let mut activity = self.program.activity.lock();
            let end = match self.state {
                // Its work should be over, and another attempt has done the job. So it failed earlier without a report,
                // and was not interrupted.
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

    /// Notes in the job's history and in the program's activity how an attempt ended.
    fn end(&self, attempt: &Attempt, at: Nanos, end: AttemptEnd) {
        let message = &attempt.message;
        let is_done = end == AttemptEnd::Done;
        if !is_done {
            // `count` has already ended a successful attempt in the tally.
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

    /// Counts an attempt that succeeded at `at` in the tally and the ledger. Returns whether it was the first to finish
    /// its job; a later one counts as a duplicate.
    fn count(&mut self, attempt: &Attempt, at: Nanos) -> bool {
        self.busy_until = self.busy_until.max(at);
        let message = &attempt.message;
        let mut tally = self.jobs.tally.lock();
        if let Some(phase) = self.jobs.current_phase() {
            tally.phases[phase].busy_s[attempt.consumer] += clock::seconds(at - attempt.began);
        }
        // `at` is also passed as the planned end: work that takes longer than asked may be the program's doing, so it
        // must not count as a delay of the machine.
        let is_first = tally.end(attempt, at, at) == Ending::Done;
        if is_first {
            self.spec.record_done(message, at);
            self.spec.ledger.lock().enter_as_received(message);
            self.program.history.lock().retire(message);
            Progress::add(&self.finished.done, 1);
        } else {
            self.spec.ledger.lock().count_duplicate(message);
        }
        is_first
    }
}

/// Converts a time that a worker reported to nanoseconds, or returns the current time if it reported none. Fails unless
/// the time lies between `earliest` and now, within `CLOCK_TOLERANCE`.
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
