//! Builds the trial's record from what its threads recorded. It uses no clock, thread or socket.
//!
//! A message has four latencies. Its *schedule lag* runs from its due time to its sending, and its *service time* from
//! there to its acknowledgement. Its *response time* is both together, and its *end-to-end latency* runs from its due
//! time to its receipt. A *window* is one step of the time series. A *slot* is one message of a phase's plan.

use std::time::Duration;

use hdrhistogram::Histogram;
use queuebench_model::histograms::{Histograms, Key, Kind, Span, new_histogram};
use queuebench_model::{
    Backlog, Bottleneck, Delivery, Gauge, Latency, LoadVerdict, MessageTimes, Model, NOISE_THRESHOLD,
    Obstacle, Phase, Resources, Series, Trial, Window,
};

use super::consumer::ConsumerResult;
use super::producer::ProducerResult;
use super::usage::OwnUsage;
use super::{Measurement, TrialConfig, TrialError};
use crate::clock::{self, Nanos, seconds};
use crate::event::Event;
use crate::ledger::Ledger;
use crate::plan::Plan;
use crate::profile::{self, FaultAction, FaultKind};
use crate::recorder::{WindowClock, WindowSeries, Windows, quantile_us};

/// The p99 schedule lag above which the harness, not the subject, may have limited a phase. The pacing
/// slack comes on top.
const LAG_LIMIT_NS: u64 = 1_000_000;
/// A stop overtakes the slots that fell due just before it. The subject did not hold those up.
pub(super) const STOP_MARGIN: Duration = Duration::from_millis(100);
/// Share of all cores above which the harness itself counts as saturated.
const SATURATED: f64 = 0.9;

/// A phase's times and counts, as the coordinator saw them.
#[derive(Debug)]
pub(crate) struct PhaseMark {
    pub(crate) start: Nanos,
    /// The end by the profile, or the time of the stop if that was earlier.
    pub(crate) planned_end: Nanos,
    /// When the last producer was done, and not before the planned end.
    pub(crate) sending_ended: Nanos,
    /// Messages received, all groups, between start and `sending_ended`.
    pub(crate) received_while_sending: u64,
    pub(crate) own_cpu_s: f64,
    pub(crate) saturated_thread: Option<Bottleneck>,
    pub(crate) has_hidden_threads: bool,
}

impl PhaseMark {
    /// How long the producers were sending. It is never 0, since rates are divided by it.
    fn sending_s(&self) -> f64 {
        seconds(self.sending_ended.saturating_sub(self.start)).max(1e-9)
    }
}

/// The results of all threads of a trial.
pub(crate) struct Collected {
    pub(crate) origin: Nanos,
    /// One mark for each phase that was begun.
    pub(crate) marks: Vec<PhaseMark>,
    pub(crate) producers: Vec<ProducerResult>,
    pub(crate) consumers: Vec<ConsumerResult>,
    pub(crate) backlog: Option<Backlog>,
    pub(crate) window_ns: u64,
    pub(crate) drain_deadline_passed: bool,
    pub(crate) partial: bool,
    pub(crate) usage_before: OwnUsage,
    pub(crate) usage_after: OwnUsage,
}

/// Builds the trial's measurement from what its threads recorded: phases, histograms, ledger and time series.
///
/// Each of the `groups` consumer groups must receive every message. `judge` derives the delivery verdict from the
/// ledger, which lists what was acknowledged and what was received.
pub(crate) fn assemble(
    mut collected: Collected,
    plan: &Plan,
    config: &TrialConfig,
    groups: u16,
    judge: &dyn Fn(&Ledger, &[Phase]) -> Delivery,
    events: &mut dyn FnMut(Event),
) -> Result<Measurement, TrialError> {
    let mut acknowledged = WindowSeries::default();
    for producer in &mut collected.producers {
        producer.ack.windows.drain_into(&mut acknowledged);
    }
    let (phases, histograms) = phases_and_histograms(&collected, plan, config, groups)?;

    let failed_acks: u64 = collected.consumers.iter().map(|consumer| consumer.failed_acks).sum();
    if failed_acks > 0 {
        events(Event::Warning {
            text: format!("{failed_acks} acknowledgements of consumers did not reach the queue"),
        });
    }
    let by_due_time = AllByDueTime::take(&mut collected, config, groups);
    let mut sent = WindowSeries::default();
    let mut received = WindowSeries::default();
    let mut ledger = Ledger {
        drain_deadline_passed: collected.drain_deadline_passed,
        stopped: collected.partial,
        ..Ledger::default()
    };
    for producer in collected.producers {
        ledger.producers.extend(producer.ledgers);
        producer.send.windows.merge_into(&mut sent);
    }
    for consumer in collected.consumers {
        ledger.consumers.extend(consumer.ledgers);
        consumer.recorder.windows.merge_into(&mut received);
    }
    let jumps = ledger.jumps_back();
    if jumps > 0 {
        events(Event::Warning { text: format!("consumer rewinds to an earlier offset: {jumps}") });
    }
    let delivery = judge(&ledger, &phases);
    let harness = collected.usage_after.since(&collected.usage_before, delivery.acknowledged);
    let mut trial = Trial {
        index: config.index,
        position: config.position,
        phases,
        resources: Resources { harness, ..Resources::default() },
        series: series(collected.window_ns, u64::from(groups), &sent, &acknowledged, &received),
        backlog: collected.backlog,
        ..Trial::new(delivery)
    };
    super::usage::list_missing(&mut trial);
    if collected.marks.iter().any(|mark| mark.has_hidden_threads) {
        trial.not_measured.add(Gauge::HarnessThreads, Obstacle::System);
    }
    for (index, mark) in collected.marks.iter().enumerate() {
        super::bottleneck::blame_saturated_thread(&mut trial, index, mark.saturated_thread.clone());
    }
    super::bounds::blame_in_flight_setting(&mut trial.phases);
    // The runner's order to end the load also says when the servers were upgraded.
    if let Some(order) = config.load_end.order() {
        super::upgrade::add(&mut trial, &order.upgrades, &by_due_time.responses, &by_due_time.deliveries);
    }
    // Only the analysis of faults and outages needs the times of the messages.
    if config.profile.has_faults() || by_due_time.times.watch.is_some() {
        trial.message_times = Some(by_due_time.times);
    }
    Ok(Measurement { trial, histograms, ledger, started_ns: collected.origin, partial: collected.partial })
}

/// Returns the figures of each phase that was begun, and the histograms from which its latencies come.
fn phases_and_histograms(
    collected: &Collected,
    plan: &Plan,
    config: &TrialConfig,
    groups: u16,
) -> Result<(Vec<Phase>, Histograms), TrialError> {
    let mut phases = Vec::new();
    let mut histograms = Histograms::default();
    let timelines = super::timeline::build_for_phases(collected, plan, config, groups);
    for (index, (mark, timeline)) in collected.marks.iter().zip(timelines).enumerate() {
        let totals = PhaseTotals::from_threads(collected, index);
        let mut phase = Phase { timeline, ..totals.to_record(collected, index, plan, config) };
        // A subject whose work has merely become slower must not look like one with a backlog.
        phase.allow_for_slower_work(phases.last(), may_stall(&config.profile, index));
        phase.take_rates_from_timeline();
        phase.load_verdict = totals.load_verdict(&phase, mark, config);
        phase.harness_cpu = Some(Duration::try_from_secs_f64(mark.own_cpu_s).unwrap_or_default());
        // Only the pacer delays messages on purpose. Closed phases and simulated users do not use it.
        if phase.model == Model::Open && config.profile.users.is_empty() {
            let pacing = config.profile.pacing_facts();
            phase.pacing = Some(pacing);
            phase.own_waits.pacer_us = super::own_waits::for_pacer_us(&phase, pacing);
        }
        let span = Span { start_s: phase.start_s, length_s: phase.end_s - phase.start_s };
        for (kind, histogram) in [
            (Kind::Response, &totals.response),
            (Kind::Service, &totals.service),
            (Kind::ScheduleLag, &totals.lag),
            (Kind::EndToEnd, &totals.end_to_end),
        ] {
            histograms.add(Key::new(&config.subject, config.index, &phase.name, kind), span, histogram)?;
        }
        phases.push(phase);
    }
    Ok((phases, histograms))
}

/// Whether a fault that can stop the subject is planned within the phase at `index`.
fn may_stall(profile: &profile::Profile, index: usize) -> bool {
    let start = profile.planned_start(index);
    let end = start + profile.phases[index].duration.0;
    profile.faults.iter().any(|fault| {
        let only_slows =
            matches!(fault.action, FaultAction::Basic(FaultKind::SlowLink(_) | FaultKind::SlowDisk(_)));
        let fault_end = fault.at.0 + fault.duration.map_or(Duration::ZERO, |span| span.0);
        !only_slows && fault.at.0 < end && fault_end >= start
    })
}

/// What all threads recorded by due time. It is empty in a trial that has no faults and looks for no outages.
struct AllByDueTime {
    times: MessageTimes,
    responses: WindowSeries,
    deliveries: WindowSeries,
}

impl AllByDueTime {
    /// Takes the records by due time out of `collected`, and merges those of all threads. Also lists, as `unread`, the
    /// periods in which messages wait by design because no consumer is meant to read.
    fn take(collected: &mut Collected, config: &TrialConfig, groups: u16) -> Self {
        let mut times = MessageTimes { groups, ..MessageTimes::default() };
        // All threads share one clock, which holds the records of each topic and partition. Any thread leads to it.
        if let Some(producer) = collected.producers.first() {
            times.parts = producer.send.windows.clock().take_route_records();
        }
        for (mark, phase) in collected.marks.iter().zip(&config.profile.phases) {
            if phase.consumers != profile::Consumers::Running {
                times
                    .unread
                    .push([mark.start, mark.sending_ended].map(|at| at.saturating_sub(collected.origin)));
            }
        }
        let mut responses = WindowSeries::default();
        for producer in &mut collected.producers {
            take_by_due_time(&mut producer.send.windows, &mut times, &mut responses);
            take_by_due_time(&mut producer.ack.windows, &mut times, &mut responses);
        }
        let mut deliveries = WindowSeries::default();
        for consumer in &mut collected.consumers {
            take_by_due_time(&mut consumer.recorder.windows, &mut times, &mut deliveries);
        }
        let clock = collected.producers.first().map(|producer| producer.send.windows.clock());
        // Only a trial that looks for outages has watched times.
        if let Some(watched) = clock.and_then(WindowClock::take_watched_times) {
            times.absorb(watched);
            // Nobody knows how long a group waits by design after the profile has changed its consumers.
            if let Some(first) = config.profile.consumer_events().into_iter().map(|(at, _)| at).min() {
                times.unread.push([clock::nanos(first), Nanos::MAX]);
            }
        }
        Self { times, responses, deliveries }
    }
}

/// Moves what one thread recorded by due time into the `times` and `latencies` of all threads.
fn take_by_due_time(windows: &mut Windows, times: &mut MessageTimes, latencies: &mut WindowSeries) {
    if let Some(recorded) = windows.by_due_time.take() {
        recorded.merge_into(times, latencies);
    }
}

/// All threads' figures of one phase.
struct PhaseTotals {
    response: Histogram<u64>,
    service: Histogram<u64>,
    lag: Histogram<u64>,
    end_to_end: Histogram<u64>,
    sent: u64,
    blocked: u64,
    rejected: u64,
    unknown: u64,
    last_sent: Nanos,
    last_acknowledged: Nanos,
    /// `response` has these too.
    timed_out: u64,
}

impl PhaseTotals {
    /// Adds up what the threads recorded in the phase at `index`.
    fn from_threads(collected: &Collected, index: usize) -> Self {
        let producers = &collected.producers;
        let consumers = &collected.consumers;
        let timed_out = merge(producers.iter().filter_map(|thread| thread.ack.windows.timed_out(index)));
        Self {
            response: merge(producers.iter().map(|thread| &thread.ack.response[index]).chain([&timed_out])),
            service: merge(producers.iter().map(|thread| &thread.ack.service[index])),
            lag: merge(producers.iter().map(|thread| &thread.send.schedule_lag[index])),
            end_to_end: merge(consumers.iter().map(|thread| &thread.recorder.end_to_end[index])),
            sent: producers.iter().map(|thread| thread.send.sent[index]).sum(),
            blocked: producers.iter().map(|thread| thread.send.blocked[index]).sum(),
            rejected: producers.iter().map(|thread| thread.ack.rejected[index]).sum(),
            unknown: producers.iter().map(|thread| thread.ack.unknown[index]).sum(),
            last_sent: producers.iter().map(|thread| thread.send.last_sent[index]).max().unwrap_or(0),
            last_acknowledged: producers
                .iter()
                .map(|thread| thread.ack.last_acknowledged[index])
                .max()
                .unwrap_or(0),
            timed_out: timed_out.len(),
        }
    }

    /// Builds the record of the phase at `index`: its times, rates, counts and latencies, without verdicts.
    #[expect(clippy::cast_precision_loss, reason = "counts of messages are exact below 2^53")]
    fn to_record(&self, collected: &Collected, index: usize, plan: &Plan, config: &TrialConfig) -> Phase {
        let mark = &collected.marks[index];
        let origin = collected.origin;
        let in_profile = &config.profile.phases[index];
        let plan = &plan.phases[index];
        // Only an open phase has a schedule. A closed phase ends with its last send or acknowledgement.
        let end = if plan.schedule.is_some() {
            // Messages that go out late prolong an open phase, but never into the next one.
            let next_start = collected.marks.get(index + 1).map_or(Nanos::MAX, |next| next.start);
            mark.planned_end.max(self.last_sent.min(next_start))
        } else {
            mark.start.max(self.last_sent).max(self.last_acknowledged)
        };
        let length_s = seconds(end.saturating_sub(mark.start)).max(1e-9);
        let mut offered_per_s = None;
        let mut unsent = 0;
        if let Some(schedule) = &plan.schedule {
            // Slots that were due after a stop were never offered, and do not count as unsent.
            let offering = Duration::from_nanos(mark.planned_end.saturating_sub(mark.start));
            offered_per_s = Some(schedule.slots_within(offering) as f64 / offering.as_secs_f64().max(1e-9));
            // Messages that fell due just before a stop had no chance to go out, so they are not owed either.
            let was_stopped = offering < in_profile.duration.0;
            let owing = if was_stopped { offering.saturating_sub(STOP_MARGIN) } else { offering };
            unsent = schedule.slots_within(owing).saturating_sub(self.sent);
        }
        Phase {
            name: in_profile.name.clone(),
            model: match in_profile.model {
                profile::Model::Open => Model::Open,
                profile::Model::Closed => Model::Closed,
            },
            measured: in_profile.measured,
            start_s: seconds(mark.start.saturating_sub(origin)),
            end_s: seconds(end.saturating_sub(origin)),
            offered_per_s,
            // An open phase takes both rates from its timeline.
            achieved_per_s: (self.response.len() - self.timed_out) as f64 / length_s,
            received_per_s: mark.received_while_sending as f64 / mark.sending_s(),
            errors: self.rejected,
            unknown: self.unknown,
            timed_out: self.timed_out,
            in_flight: Some(u64::from(plan.in_flight)),
            response_us: Latency::from_nanoseconds(&self.response),
            service_us: Latency::from_nanoseconds(&self.service),
            schedule_lag_us: Latency::from_nanoseconds(&self.lag),
            end_to_end_us: Latency::from_nanoseconds(&self.end_to_end),
            unsent,
            blocked: self.blocked,
            ..Phase::default()
        }
    }

    /// Decides whether the phase reached its offered load, and whether the harness itself was the limit.
    ///
    /// The harness was the limit in two cases. Either it used nearly all cores. Or it sent late although nothing
    /// blocked the producers, and that lag explains how long messages waited.
    fn load_verdict(&self, phase: &Phase, mark: &PhaseMark, config: &TrialConfig) -> LoadVerdict {
        // While no consumer reads, messages wait by design, so their latency says nothing about the lag.
        let is_unread = phase.timeline.as_ref().is_some_and(|timeline| timeline.is_unread);
        let is_late = phase.offered_per_s.is_some()
            && self.blocked == 0
            && is_late_by_itself(&self.lag, &self.service, clock::nanos(config.profile.pacing_slack()))
            && (is_unread || explains_wait(&self.lag, &self.end_to_end));
        let cores = std::thread::available_parallelism()
            .map_or(1.0, |n| f64::from(u32::try_from(n.get()).unwrap_or(1)));
        // The CPU time of an embedded subject is part of this process's, so it says nothing about the harness.
        let is_saturated = !config.embedded && mark.own_cpu_s / mark.sending_s() > SATURATED * cores;
        if is_late || is_saturated {
            LoadVerdict::GeneratorLimited
        } else if phase.fell_short() {
            LoadVerdict::OfferedRateNotReached
        } else {
            LoadVerdict::Ok
        }
    }
}

/// Adds up the histograms of several threads.
fn merge<'a>(parts: impl Iterator<Item = &'a Histogram<u64>>) -> Histogram<u64> {
    let mut whole = new_histogram();
    for part in parts {
        whole.add(part).expect("all of a trial's histograms have the same range");
    }
    whole
}

/// Builds the time series of a trial: the counts and percentiles of every window of time, up to the last in which
/// anything happened.
#[expect(clippy::cast_precision_loss, reason = "window numbers are far below 2^53")]
fn series(
    window_ns: u64,
    groups: u64,
    sent: &WindowSeries,
    acknowledged: &WindowSeries,
    received: &WindowSeries,
) -> Series {
    let window_count = sent.window_count().max(acknowledged.window_count()).max(received.window_count());
    let window_s = seconds(window_ns);
    let mut windows = Vec::new();
    for index in 0..window_count {
        let [lag, response, end_to_end] =
            [sent, acknowledged, received].map(|series| series.latency(index..index + 1));
        windows.push(Window {
            start_s: index as f64 * window_s,
            sent: lag.len(),
            acknowledged: response.len(),
            received: end_to_end.len(),
            errors: acknowledged.failed(index..index + 1),
            response_p50_us: quantile_us(&response, 0.5),
            response_p95_us: quantile_us(&response, 0.95),
            response_p99_us: quantile_us(&response, 0.99),
            schedule_lag_p99_us: quantile_us(&lag, 0.99),
            end_to_end_p95_us: quantile_us(&end_to_end, 0.95),
            end_to_end_mean_us: (!end_to_end.is_empty()).then(|| end_to_end.mean().round() / 1e3),
            ..Window::default()
        });
    }
    let mut series = Series { window_s, windows };
    series.count_backlog(groups);
    series
}

/// Whether the harness sent late through its own fault: the p99 of the schedule `lag` exceeds both its limit and the
/// p99 of the subject's `service` time. False if the subject acknowledged nothing, since it may then be the cause.
fn is_late_by_itself(lag: &Histogram<u64>, service: &Histogram<u64>, slack_ns: u64) -> bool {
    let lag_ns = lag.value_at_quantile(0.99);
    lag_ns > LAG_LIMIT_NS + slack_ns && !service.is_empty() && service.value_at_quantile(0.99) < lag_ns
}

/// Whether late sending explains the end-to-end latency. The p99 of the schedule `lag` must be at least half of the
/// spread between the fastest message and the p99, and more than noise compared with that p99.
#[expect(clippy::cast_precision_loss, reason = "latencies are far below 2^53")]
fn explains_wait(lag: &Histogram<u64>, end_to_end: &Histogram<u64>) -> bool {
    let lag_ns = lag.value_at_quantile(0.99);
    let latency_ns = end_to_end.value_at_quantile(0.99);
    lag_ns * 2 >= latency_ns.saturating_sub(end_to_end.min())
        && lag_ns as f64 > NOISE_THRESHOLD * latency_ns as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_of_lag_do_not_explain_seconds_of_backlog() {
        let of_ms = |values: &[u64]| {
            let mut histogram = new_histogram();
            values.iter().for_each(|ms| histogram.record(ms * 1_000_000).unwrap());
            histogram
        };
        assert!(!explains_wait(&of_ms(&[0, 4]), &of_ms(&[1, 3_000])));
        assert!(explains_wait(&of_ms(&[0, 4]), &of_ms(&[20, 25])), "the work of a job is no wait");
        assert!(!explains_wait(&of_ms(&[0, 4]), &of_ms(&[100, 105])), "no figure would change");
        assert!(explains_wait(&of_ms(&[0, 4]), &of_ms(&[])), "nothing consumes");
    }

    #[test]
    fn the_harness_is_not_the_limit_of_a_subject_that_acknowledged_nothing() {
        let mut lag = Histogram::<u64>::new(3).unwrap();
        let mut service = lag.clone();
        lag.record(5 * LAG_LIMIT_NS).unwrap();
        assert!(!is_late_by_itself(&lag, &service, 0));
        service.record(1_000).unwrap();
        assert!(is_late_by_itself(&lag, &service, 0));
    }
}
