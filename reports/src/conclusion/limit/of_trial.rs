//! Reads a figure from one trial, as the range in which its truth lies.

use queuebench_model::{
    Doubt, FAILED_SHARE_MAX, Hold, KeptUp, Metric, Phase, Track, Trial, Unit, Waits,
    recovery::{may_hide_outage, phase_of},
};

use super::{Judge, Measure, Reading, failures::Failures};
use crate::{
    conclusion::{statistics::fault_cost::LASTING_S, table::keeping_up_in_trial},
    text::{Scale, span},
};

pub(super) const LACKS_TRIALS: &str = "a trial failed or ended early; the run's log.txt says why";
pub(super) const FROM_BROKER: &str =
    "it is known from the service's broker alone; name its results with --results";
const UNCLEAR_TREND: &str = "its backlog shows no clear trend; make the load longer";

impl Reading {
    pub(super) fn of_keeping_up(kept_up: Option<KeptUp>) -> Self {
        match kept_up {
            Some(KeptUp::Yes) => Self::exact(1.0),
            Some(KeptUp::No) => Self::exact(0.0),
            Some(KeptUp::NotDecided) => Self::unknown(UNCLEAR_TREND),
            None => Self::unknown("only a phase with a rate can be kept up with; name one that has a rate"),
        }
    }

    /// A hold of 0.1.8 or earlier has only its figures. `None` if it lacks this one.
    pub(super) fn of_earlier_hold(hold: &Hold, measure: Measure) -> Option<Self> {
        let Measure::Metric(metric) = measure else { return Some(Self::of_keeping_up(Some(hold.kept_up?))) };
        let mut reading = Self::exact(hold.figure(metric)?);
        if hold.is_lower_bound(metric) {
            reading.widen(f64::INFINITY, "messages did not arrive; run it again with this version");
        }
        Some(reading)
    }
}

impl Judge<'_> {
    pub(super) fn read(&self, trial: &Trial, phase: &Phase, measure: Measure) -> Reading {
        let ends_at_response = |metric: Metric| {
            metric.is_response_time()
                || matches!(
                    metric,
                    Metric::Throughput
                        | Metric::ServiceP95
                        | Metric::ScheduleLagP99
                        | Metric::Errors
                        | Metric::ErrorShare
                )
        };
        let failures = match measure {
            Measure::Metric(metric) if ends_at_response(metric) => self.failed_requests(trial, phase),
            _ => self.failed_deliveries(trial, phase),
        };
        let mut reading = match measure {
            Measure::Metric(metric) => self.read_metric(trial, phase, metric, failures),
            _ => {
                Reading::of_keeping_up(keeping_up_in_trial(self.run, trial, phase).map(|found| found.kept_up))
            }
        };
        if trial.cut_short.is_some() {
            // A part of the load can show that it fell behind or that the largest figure is too high, and nothing else.
            if measure == Measure::KeptUp && reading.value == Some(0.0) {
                return reading;
            }
            reading = if measure.is_largest() { reading } else { Reading::unknown(LACKS_TRIALS) };
            reading.widen(f64::INFINITY, LACKS_TRIALS);
            return reading;
        }
        let mut outages = trial
            .outages
            .iter()
            .filter(|outage| outage.start_s < phase.end_s && outage.end_s() > phase.start_s);
        if failures.total() > failures.unproven {
            reading.harm = reading.harm.or(Some(failures.words(self.run.counted().many())));
        } else if let Some(outage) = outages.next() {
            reading.harm =
                reading.harm.or(Some(format!("the trial had an outage of {}", span(outage.length_s))));
        }
        reading
    }

    fn read_metric(&self, trial: &Trial, phase: &Phase, metric: Metric, failures: Failures) -> Reading {
        let has_fault = trial.faults.iter().any(|fault| phase_of(trial, fault) == Some(phase));
        if metric == Metric::Unavailable && !has_fault {
            return self.unplanned_outages(trial, phase, failures);
        }
        let measured = metric.read(self.subject.provisioner, trial, phase).filter(|value| value.is_finite());
        let mut reading = measured.map_or_else(|| self.not_measured(trial, phase, metric), Reading::exact);
        if let Some(quantile) = metric.quantile() {
            self.count_failures(&mut reading, phase, metric, quantile, failures);
        }
        let Some(value) = reading.value else { return reading };
        let doubt = format!(
            "{}; mend that, or allow it with a limit on error_share",
            failures.words(self.run.counted().many())
        );
        let open = (failures.unanswered + failures.unsent) as f64;
        match metric {
            _ if metric.quantile().is_some() => {
                self.add_doubts_of_latency(&mut reading, trial, phase, metric)
            }
            _ if metric.outlasts_load(trial, phase) => {
                reading.raise(f64::INFINITY);
                let what = if metric == Metric::DrainTime { "backlog" } else { "outage" };
                reading.harm = Some(format!("its {what} outlasted the phase"));
            }
            Metric::Errors => reading.widen(value + open, &doubt),
            Metric::ErrorShare => {
                let due = (phase.ended() + phase.unsent) as f64;
                reading.widen((phase.errors + phase.unknown + phase.unsent) as f64 / due, &doubt);
            }
            Metric::Received if trial.service.is_some() => {
                self.add_work_under_way(&mut reading, trial, phase, failures)
            }
            Metric::Lag => {
                // At worst, each of them would have waited too.
                reading.widen(value + failures.messages(), &doubt);
                if trial
                    .service
                    .as_ref()
                    .and_then(|service| service.group.as_ref())
                    .is_some_and(|group| group.is_lag_unknown)
                {
                    reading.widen(
                        f64::INFINITY,
                        "the broker did not always tell the lag; limit the p95 instead",
                    );
                }
            }
            // These count the failures themselves.
            Metric::Throughput
            | Metric::Received
            | Metric::MissingShare
            | Metric::Unavailable
            | Metric::Recovery => {}
            // A subject that does not carry its load has lower costs.
            _ if failures.share() > FAILED_SHARE_MAX
                || metric == Metric::FaultP95 && failures.total() > 0 =>
            {
                reading.widen(f64::INFINITY, &doubt);
            }
            _ => {}
        }
        reading
    }

    /// A failed message is slower than all others, so a percentile of all messages is a higher one of those that were served.
    fn count_failures(
        &self,
        reading: &mut Reading,
        phase: &Phase,
        metric: Metric,
        quantile: f64,
        failures: Failures,
    ) {
        let Some(latencies) = metric.latencies(phase) else { return };
        // Some latencies end before a message can fail. A request that timed out has one, of the time that it waited.
        let (failed, timed_out) = match metric {
            Metric::ScheduleLagP99 => (failures.unsent, 0),
            Metric::WaitingP50 | Metric::WaitingP99 => (failures.total() - failures.dead_letters, 0),
            _ if metric.is_response_time() => (failures.total(), phase.timed_out.min(failures.unanswered)),
            _ => (failures.total(), 0),
        };
        reading.left_out = failures.left_out;
        let served = latencies.count().saturating_sub(timed_out);
        if failed == 0 {
            return;
        }
        if failed > failures.unproven {
            let [lowest, highest] = latencies.at(quantile, served, failed - failures.unproven);
            reading.raise(lowest);
            reading.widen(
                highest,
                "the record has too few percentiles to count its failed messages; run it again",
            );
        }
        let doubt = format!(
            "{}, which may be our doing; mend the cause that the answer names",
            failures.words(self.run.counted().many())
        );
        if failures.unproven > 0 {
            reading.widen(latencies.at(quantile, served, failed)[1], &doubt);
        }
    }

    fn add_doubts_of_latency(&self, reading: &mut Reading, trial: &Trial, phase: &Phase, metric: Metric) {
        if let Some(earliest_us) = metric.earliest(phase) {
            reading.widen_down(earliest_us, FROM_BROKER);
            reading.is_coarse = true;
            if phase.watched.is_some_and(|watched| watched.hides_work) {
                reading.widen(f64::INFINITY, FROM_BROKER);
            }
        }
        if metric.is_end_to_end() && trial.has_ambiguous_results() {
            reading.widen(
                f64::INFINITY,
                "it is known from the first results alone; say with --expect which one counts",
            );
            reading.is_coarse = true;
        }
        let error_us = phase.clocks.error_us();
        if error_us == 0.0
            || !(metric.is_end_to_end() || matches!(metric, Metric::WaitingP50 | Metric::WaitingP99))
        {
            return;
        }
        let advice = if phase.clocks.is_through_runner {
            "let the shards reach each other over UDP"
        } else {
            "place the shards closer to each other"
        };
        let doubt = if error_us.is_finite() {
            let error = Scale::alone(Unit::Microseconds, error_us);
            format!("the shards' clocks are known only within ±{error}; {advice}, or use one shard")
        } else {
            "only the messages that came back to their shard were timed; run it again".to_owned()
        };
        let [lowest, highest] = reading.range;
        reading.widen_down((lowest - error_us).max(0.0), &doubt);
        reading.widen(highest + error_us, &doubt);
    }

    /// A service that commits seldom has finished more than its broker shows when the phase ends.
    fn add_work_under_way(&self, reading: &mut Reading, trial: &Trial, phase: &Phase, failures: Failures) {
        let finished = (phase.end_to_end_us.count + failures.left_out).min(phase.acknowledged());
        let all_per_s = phase.achieved_per_s * finished as f64 / phase.acknowledged().max(1) as f64;
        match keeping_up_in_trial(self.run, trial, phase).map(|found| found.kept_up) {
            Some(KeptUp::Yes) => {
                reading.raise(all_per_s);
                reading.left_out = finished.saturating_sub(phase.end_to_end_us.count);
            }
            Some(KeptUp::NotDecided) => reading.widen(all_per_s, UNCLEAR_TREND),
            _ => {}
        }
        if phase.watched.is_some_and(|watched| watched.hides_work) {
            reading.widen_down(0.0, FROM_BROKER);
        }
    }

    /// The search for outages leaves out a gap that it cannot tell from the subject's usual ways. But the outages lasted no
    /// longer than the messages waited, or than the failed ones took to become due.
    fn unplanned_outages(&self, trial: &Trial, phase: &Phase, failures: Failures) -> Reading {
        let outages = trial
            .outages
            .iter()
            .filter(|outage| outage.start_s < phase.end_s && outage.end_s() > phase.start_s);
        let mut reading =
            Reading::exact(outages.clone().fold(0.0, |sum, outage| sum + outage.length_s * 1e6));
        reading.is_as_measured = false;
        let is_read = self.run.consumes_in(&phase.name) && phase.end_to_end_us.count > 0;
        let waits = if is_read { phase.end_to_end_us } else { phase.response_us };
        let stalls_us = phase.timeline.as_ref().map_or(0.0, |timeline| {
            let deliveries = timeline.deliveries.as_ref().filter(|_| is_read);
            stalls_us(deliveries.unwrap_or(&timeline.responses), waits.min)
        });
        let longest_us = stalls_us.max(waits.max - waits.min).max(failures.share() * phase.length_s() * 1e6);
        if longest_us >= LASTING_S * 1e6 {
            reading.widen(
                longest_us,
                "messages waited or failed for that long, which may hide outages; look at the chart over time, or raise the limit",
            );
        }
        if outages.clone().any(|outage| outage.is_lower_bound)
            || matches!(trial.doubt, Some(Doubt::Unreadable(_)))
        {
            reading.widen(f64::INFINITY, "the trial did not see the end of an outage; make the load longer");
        }
        reading
    }

    /// Whether an outage that breaks this limit may fall between two messages.
    pub(super) fn may_hide_outage(&self, phase: &str, measure: Measure, limit_us: f64) -> bool {
        if measure != Measure::Metric(Metric::Unavailable) {
            return false;
        }
        if self.subject.faults().next().is_some() {
            return may_hide_outage(self.subject, phase, limit_us);
        }
        let spacing_s = |phase: &Phase| phase.offered_per_s.map_or(0.0, f64::recip);
        self.subject.counted(phase).any(|(_, phase)| spacing_s(phase) > LASTING_S.max(limit_us / 1e6))
    }
}

/// The sum of the times in which all messages waited; 0 for a subject that works that way, as one does that commits seldom.
fn stalls_us(track: &Track, fastest_us: f64) -> f64 {
    let slices = Vec::from_iter(track.slices.iter().filter(|waits| waits.count > 0));
    let is_served = |waits: &&Waits| waits.min_us - fastest_us < LASTING_S * 1e6;
    if 2 * slices.iter().filter(|waits| is_served(waits)).count() < slices.len() {
        return 0.0;
    }
    // One late message is no stall.
    let stalls =
        slices.split(is_served).filter(|stall| stall.iter().map(|waits| waits.count).sum::<u64>() > 1);
    stalls.map(|stall| stall.iter().map(|waits| waits.p95_us - fastest_us).fold(0.0, f64::max)).sum()
}
