//! Decides how each attempt ends, and counts what all consumers did. It uses no clock, thread or socket.
//!
//! A *job* is a message that a consumer works on, and an *attempt* is one delivery of it to a worker. Once a
//! closed phase has ended, its remaining jobs are *cleared*: acknowledged without work.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use hdrhistogram::Histogram;
use queuebench_model::histograms::new_histogram;
use queuebench_model::{ConsumerFigures, ConsumerPeriod, Latency};
use queuebench_queue::Limit;

use super::held::IdleTime;
use super::ongoing::Ongoing;
use crate::clock::{self, Nanos};
use crate::envelope::Envelope;
use crate::ledger::SeqSet;
use crate::plan::Plan;
use crate::plan::attempts::{Draw, draw, work};
use crate::plan_clock::PlanClock;
use crate::profile::Consumer;
use crate::trial::TrialConfig;

/// One delivery of a message to a worker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    /// Its due time is on this machine's clock.
    pub(super) message: Envelope,
    pub(super) group: u16,
    /// The consumer's number among those of all topics and groups.
    pub(super) consumer: usize,
    pub(super) began: Nanos,
    /// How long it stayed in the consumer's prefetch, once another consumer had a free worker.
    pub(super) held: Nanos,
    /// Whether it is acknowledged without work.
    pub(super) is_cleared: bool,
    /// How often the server has delivered the message at least, with this time.
    pub(super) deliveries: u32,
    /// Whether a handler returned an error.
    pub(super) has_failed: bool,
}

/// What the tally says of an attempt that begins.
pub(super) struct Begun {
    /// Whether this is the message's first delivery in its group.
    pub(super) is_first: bool,
    /// How long its simulated work takes.
    pub(super) work: Duration,
}

/// How an attempt ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Done,
    Cleared,
    Retry,
    DeadLetter,
    /// Another delivery has finished the message.
    Duplicate,
    /// The message was delivered again after it had become a dead letter. The server may never have got its rejection.
    DeadLetterAgain,
}

/// A message's counts at its last failure. The server also counts deliveries that no worker finished.
#[derive(Clone, Copy, Default)]
struct Failures {
    attempts: u32,
    deliveries: u32,
}

/// The messages of one producer in one group.
#[derive(Default)]
struct Stream {
    begun: SeqSet,
    finished: SeqSet,
    dead: SeqSet,
    /// By sequence, until the message is finished.
    failures: HashMap<u64, Failures>,
    /// The highest sequence that is done, by key.
    newest_done: HashMap<u32, u64>,
}

/// What all consumers did with the messages of one phase.
pub(super) struct PhaseTally {
    pub(super) figures: ConsumerFigures,
    /// By consumer: the time that its workers were busy during the phase.
    pub(super) busy_s: Vec<f64>,
    /// The most jobs that were in work or in a backoff at once, when one of its messages began.
    pub(super) most_held: u64,
    waiting: Histogram<u64>,
    /// The times until done, and the same without the time in which each message was held. Only if consumers can hold one.
    until_done: Option<[Histogram<u64>; 2]>,
    is_measured: bool,
}

impl PhaseTally {
    /// Creates an empty tally of one phase. `consumers` counts those of all topics and groups, and `group_size` those
    /// of one group.
    fn new(
        settings: &Consumer,
        consumers: usize,
        group_size: usize,
        config: &TrialConfig,
        is_measured: bool,
    ) -> Self {
        // A shard does not see when the others finish a key's messages.
        let counts_order = config.profile.workload.has_keys() && config.shard.of == 1;
        let can_hold_back = group_size > 1 && settings.prefetch() > settings.concurrency;
        Self {
            figures: ConsumerFigures {
                done_by_consumer: vec![0; consumers],
                done_out_of_order: if counts_order { Some(0) } else { None },
                early: if settings.delay.0.is_zero() { None } else { Some(0) },
                ..ConsumerFigures::default()
            },
            busy_s: vec![0.0; consumers],
            most_held: 0,
            waiting: new_histogram(),
            until_done: if can_hold_back { Some([new_histogram(), new_histogram()]) } else { None },
            is_measured,
        }
    }
    /// Returns the counts of the phase, with the percentiles of the wait for a worker filled in.
    pub(super) fn figures(&self) -> ConsumerFigures {
        ConsumerFigures { waiting_us: Latency::from_nanoseconds(&self.waiting), ..self.figures.clone() }
    }

    /// Returns how much the needless time in a prefetch adds to the p50, the p95 and the p99; all 0 if no consumer can
    /// hold a message back. See [`OwnWaits::prefetch_us`](queuebench_model::OwnWaits::prefetch_us).
    pub(super) fn prefetch_waits_us(&self) -> [f64; 3] {
        let Some(both) = &self.until_done else { return [0.0; 3] };
        let [with, without] = both.each_ref().map(Latency::from_nanoseconds);
        [with.p50 - without.p50, with.p95 - without.p95, with.p99 - without.p99]
    }

    /// Returns the histogram of the waits for a worker as pairs of nanoseconds and count, so that the histograms of
    /// several shards can be merged.
    pub(super) fn waiting_counts(&self) -> Vec<(u64, u64)> {
        self.waiting.iter_recorded().map(|step| (step.value_iterated_to(), step.count_at_value())).collect()
    }
}

/// A period of the plan that begins with an event of the consumers, such as one of them leaving.
struct Period {
    what: String,
    time: Range<Duration>,
    until_done: Histogram<u64>,
    longest_pause: Nanos,
}

impl Period {
    fn new(what: String, time: Range<Duration>) -> Self {
        Self { what, time, until_done: new_histogram(), longest_pause: 0 }
    }
}

/// The state of every job of a shard, and the counts of each phase.
pub(super) struct Tally {
    pub(super) plan_clock: PlanClock,
    pub(super) phases: Vec<PhaseTally>,
    pub(super) shards: u16,
    /// For each group of each topic.
    pub(super) idle: Vec<IdleTime>,
    settings: Consumer,
    seed: u64,
    /// By key number. Messages without a key have no order.
    is_real_key: Vec<bool>,
    streams: HashMap<(u16, u16), Stream>,
    /// The time before the first event, and then each event's.
    periods: Vec<Period>,
    last_delivery: Nanos,
    /// When the last phase ended; `None` during one.
    idle_since: Option<Nanos>,
    in_work: u64,
    backoffs: Ongoing,
    further_attempts: Ongoing,
    retrying_at_start: u64,
    delivery_limit: Option<Limit>,
    pub(super) early_dead_letters: u64,
}

impl Tally {
    /// Creates an empty tally for groups of `group_size` consumers. `delivery_limit` is the server's limit on the
    /// deliveries of one message, if it has one.
    pub(super) fn new(
        settings: &Consumer,
        group_size: usize,
        delivery_limit: Option<Limit>,
        plan: &Plan,
        config: &TrialConfig,
    ) -> Self {
        let workload = &config.profile.workload;
        let consumers = group_size * usize::from(workload.topics) * usize::from(workload.groups);
        let phases = config
            .profile
            .phases
            .iter()
            .map(|phase| PhaseTally::new(settings, consumers, group_size, config, phase.measured));
        let mut periods = Vec::new();
        if let Some(first) = settings.events.first() {
            periods.push(Period::new("at first".to_owned(), Duration::ZERO..first.at.0));
        }
        for (event, time) in settings.events.iter().zip(settings.periods()) {
            periods.push(Period::new(event.to_string(), time));
        }
        Self {
            plan_clock: PlanClock::new(&config.profile),
            phases: phases.collect(),
            shards: config.shard.of,
            idle: (0..consumers / group_size.max(1)).map(|_| IdleTime::default()).collect(),
            settings: settings.clone(),
            seed: config.seed,
            is_real_key: plan.keys.iter().map(|key| !key.is_empty()).collect(),
            streams: HashMap::new(),
            periods,
            last_delivery: 0,
            idle_since: None,
            in_work: 0,
            backoffs: Ongoing::default(),
            further_attempts: Ongoing::default(),
            retrying_at_start: 0,
            delivery_limit,
            early_dead_letters: 0,
        }
    }

    /// Notes that a phase begins, and how many jobs are being retried at that moment.
    pub(super) fn begin_phase(&mut self, now: Nanos) {
        self.idle_since = None;
        self.retrying_at_start = self.retrying(now);
    }

    /// Notes that `phase` ends, and by how much the number of jobs that are being retried has grown during it.
    pub(super) fn end_phase(&mut self, phase: usize, now: Nanos) {
        self.idle_since = Some(now);
        self.phases[phase].figures.retrying = self.retrying(now).saturating_sub(self.retrying_at_start);
    }

    /// Counts the jobs that are in a backoff, or in an attempt after their first.
    fn retrying(&mut self, now: Nanos) -> u64 {
        self.backoffs.count(now) + self.further_attempts.count(now)
    }

    /// Counts the jobs that have failed, are not finished, and had been delivered at least `deliveries` times by then.
    pub(super) fn unfinished_after(&self, deliveries: u32) -> u64 {
        let failures = self.streams.values().flat_map(|stream| stream.failures.values());
        failures.filter(|failures| failures.deliveries >= deliveries).count() as u64
    }

    /// Counts an attempt as begun, and draws the length of its work.
    pub(super) fn begin(&mut self, attempt: &Attempt) -> Begun {
        let Attempt { message, began, .. } = *attempt;
        let stream = self.streams.entry((attempt.group, message.producer)).or_default();
        let is_first = stream.begun.insert(message.sequence);
        // The leftovers of a closed phase that has ended are acknowledged without work.
        if attempt.is_cleared {
            return Begun { is_first, work: Duration::ZERO };
        }
        let number = self.number_of(attempt);
        self.in_work += 1;
        let phase = &mut self.phases[usize::from(message.phase)];
        phase.most_held = phase.most_held.max(self.in_work + self.backoffs.count(began));
        if is_first {
            self.note_first_attempt(attempt);
        }
        self.last_delivery = self.last_delivery.max(began);
        let work = work(&self.settings, self.seed, &message, number);
        if number > 1 {
            self.further_attempts.add(began, work);
        }
        Begun { is_first, work }
    }

    /// Records how long a message waited for its first attempt, and the pause in deliveries that it ends.
    fn note_first_attempt(&mut self, attempt: &Attempt) {
        let Attempt { message, began, .. } = *attempt;
        let available = message.due + clock::nanos(self.settings.delay.0);
        let phase = &mut self.phases[usize::from(message.phase)];
        phase.waiting.saturating_record(began.saturating_sub(available).max(1));
        if let Some(early) = &mut phase.figures.early {
            *early += u64::from(began < available);
        }
        // Time in which no message was available is no pause. For a redelivered message, neither is the time after the
        // load: the server was only waiting for the consumer that had the message first.
        let pause_start = self.last_delivery.max(available);
        let pause_end = match self.idle_since {
            Some(load_end) if attempt.deliveries > 1 => load_end,
            _ => began,
        };
        let pause = pause_end.saturating_sub(pause_start);
        for period in self.periods_of(&message) {
            period.longest_pause = period.longest_pause.max(pause);
        }
    }

    /// Returns the number of this attempt: 1 for a message's first, and one more for each attempt that has failed.
    pub(super) fn number_of(&self, attempt: &Attempt) -> u32 {
        let stream = self.streams.get(&(attempt.group, attempt.message.producer));
        match stream.and_then(|stream| stream.failures.get(&attempt.message.sequence)) {
            Some(failures) => failures.attempts + 1,
            None => 1,
        }
    }

    /// Ends an attempt at `now`: decides how it ends, counts it, and returns that ending. `planned` is the time at
    /// which its work should have ended.
    pub(super) fn end(&mut self, attempt: &Attempt, planned: Nanos, now: Nanos) -> Ending {
        let ending = self.decide_ending(attempt);
        let figures = &mut self.phases[usize::from(attempt.message.phase)].figures;
        figures.deliveries += 1;
        if !attempt.is_cleared {
            self.in_work -= 1;
            figures.planned_work_s += clock::seconds(planned - attempt.began);
            figures.work_s += clock::seconds(now - attempt.began);
        }
        match ending {
            Ending::Cleared => figures.cleared += 1,
            Ending::Retry => {
                figures.retries += 1;
                self.backoffs.add(now, self.settings.backoff.0);
            }
            Ending::Duplicate | Ending::DeadLetterAgain => figures.duplicates += 1,
            // A dead letter is counted when it is read back from the dead-letter queue.
            Ending::DeadLetter => {}
            Ending::Done => self.note_done(attempt, now),
        }
        ending
    }

    /// Counts a job that is done at `now`, checks its order within its key, and records its time.
    fn note_done(&mut self, attempt: &Attempt, now: Nanos) {
        let message = &attempt.message;
        let phase = &mut self.phases[usize::from(message.phase)];
        phase.figures.done += 1;
        phase.figures.done_by_consumer[attempt.consumer] += 1;
        if let Some(out_of_order) = &mut phase.figures.done_out_of_order
            && self.is_real_key.get(message.key as usize) == Some(&true)
        {
            let stream = self.streams.entry((attempt.group, message.producer)).or_default();
            let newest_done = stream.newest_done.entry(message.key).or_default();
            *out_of_order += u64::from(message.sequence < *newest_done);
            *newest_done = message.sequence.max(*newest_done);
        }
        let until_done = now.saturating_sub(message.due).max(1);
        if let Some([with_holding, without_holding]) = &mut phase.until_done {
            with_holding.saturating_record(until_done);
            without_holding.saturating_record(until_done.saturating_sub(attempt.held).max(1));
        }
        for period in self.periods_of(message) {
            period.until_done.saturating_record(until_done);
        }
    }

    /// Decides how an attempt ends, and notes that for its message. Simulated failures are drawn from the seed.
    fn decide_ending(&mut self, attempt: &Attempt) -> Ending {
        let message = &attempt.message;
        let stream = self.streams.entry((attempt.group, message.producer)).or_default();
        if stream.finished.contains(message.sequence) {
            return if stream.dead.contains(message.sequence) {
                Ending::DeadLetterAgain
            } else {
                Ending::Duplicate
            };
        }
        let before = stream.failures.remove(&message.sequence).unwrap_or_default();
        let number = before.attempts + 1;
        let deliveries = attempt.deliveries.max(before.deliveries.saturating_add(1));
        // The draw with the number 0 is the same for all attempts, and so picks the messages that always fail.
        let fails = attempt.has_failed
            || draw(self.seed, message, 0, Draw::Failure) < self.settings.always_fail.get()
            || draw(self.seed, message, number, Draw::Failure) < self.settings.fail.get();
        let ending = if attempt.is_cleared {
            Ending::Cleared
        } else if !fails {
            Ending::Done
        } else if number >= self.settings.max_attempts {
            Ending::DeadLetter
        } else if self.delivery_limit.is_some_and(|limit| deliveries >= limit.most) {
            // At its delivery limit, the server would drop the message instead of retrying it.
            self.early_dead_letters += 1;
            Ending::DeadLetter
        } else {
            stream.failures.insert(message.sequence, Failures { attempts: number, deliveries });
            return Ending::Retry;
        };
        if ending == Ending::DeadLetter {
            stream.dead.insert(message.sequence);
        }
        stream.finished.insert(message.sequence);
        ending
    }

    /// Ends an attempt that a program's worker did not finish. Its framework decides what becomes of the job.
    pub(super) fn abandon(&mut self) {
        self.in_work -= 1;
    }

    /// Yields the periods in which the message was due, or nothing if its phase is not measured.
    fn periods_of(&mut self, message: &Envelope) -> impl Iterator<Item = &mut Period> {
        let due = self.plan_clock.planned_at(message.due);
        let is_measured = self.phases[usize::from(message.phase)].is_measured;
        self.periods.iter_mut().filter(move |period| is_measured && period.time.contains(&due))
    }

    /// Converts the periods into the form that the record stores.
    pub(super) fn periods(&self) -> Vec<ConsumerPeriod> {
        let recorded = self.periods.iter().map(|period| ConsumerPeriod {
            what: period.what.clone(),
            start_s: self.seconds_since_origin(period.time.start),
            end_to_end_us: Latency::from_nanoseconds(&period.until_done),
            longest_pause_us: clock::seconds(period.longest_pause) * 1e6,
        });
        recorded.collect()
    }

    /// Converts a time of the plan to the seconds after the load's start at which it really came. That is later if the
    /// load waited between segments. Returns the planned time if it never came.
    fn seconds_since_origin(&self, planned: Duration) -> f64 {
        match (self.plan_clock.time_of(planned), self.plan_clock.origin()) {
            (Some(at), Some(origin)) => clock::seconds(at - origin),
            _ => planned.as_secs_f64(),
        }
    }
}
