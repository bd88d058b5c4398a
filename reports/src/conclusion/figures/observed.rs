//! Reads a figure from one trial, as the range in which its truth lies.

use queuebench_model::{
    FAILED_SHARE_MAX, Hold, KeptUp, Metric, Phase, Subject, Trial, Unfollowed, Unit, Until,
};

use super::{Reading, clock_error_us, failures::Failures, not_measured::not_measured};
use crate::{
    conclusion::{parts, table::keeping_up_in_trial},
    run::Run,
    text::{Scale, count},
};

pub(in crate::conclusion) const LACKS_TRIALS: &str =
    "a trial failed or ended early; the run's log.txt says why";
pub(in crate::conclusion) const FROM_BROKER: &str = "only the service's broker tells this figure, and not exactly; give the service's output topic or queue with --results";
const LACKS_PERCENTILE: &str = "the record has only the percentiles around it; run it again with this limit";
const UNCLEAR_TREND: &str = "its backlog shows no clear trend; make the load longer";

impl Reading {
    pub(in crate::conclusion) fn of_keeping_up(kept_up: Option<KeptUp>) -> Self {
        match kept_up {
            Some(KeptUp::Yes) => Self::exact(1.0),
            Some(KeptUp::No) => Self::exact(0.0),
            Some(KeptUp::NotDecided) => Self::unknown(UNCLEAR_TREND),
            None => Self::unknown("only a phase with a rate can be kept up with; name one that has a rate"),
        }
    }

    /// A hold of 0.1.8 or earlier has only its figures. `None` if it lacks this one.
    pub(in crate::conclusion) fn of_earlier_hold(hold: &Hold, metric: Metric) -> Option<Self> {
        let mut reading = Self::exact(hold.figure(metric)?);
        if hold.is_lower_bound(metric) {
            reading.widen(
                f64::INFINITY,
                "messages did not arrive, and an older queuebench made this record; run the load again",
            );
        }
        Some(reading)
    }
}

/// One phase of one trial, with the failures that count for a figure.
pub(in crate::conclusion) struct Observed<'r> {
    pub(super) run: &'r Run,
    pub(super) trial: &'r Trial,
    pub(super) phase: &'r Phase,
    pub(super) failures: Failures,
}

impl Observed<'_> {
    pub(in crate::conclusion) fn kept_up(&self) -> Option<KeptUp> {
        keeping_up_in_trial(self.run, self.trial, self.phase).map(|found| found.kept_up)
    }

    fn failed(&self) -> String {
        let has_url = self.trial.service.as_ref().is_some_and(|service| service.http.is_some());
        self.failures.words(self.run.counted().many(), has_url)
    }

    /// The failed messages in words, unless all of them may be our doing.
    pub(in crate::conclusion) fn proven_failures(&self) -> Option<String> {
        if self.failures.total() > self.failures.unproven { Some(self.failed()) } else { None }
    }

    /// Whether a service's broker tells only what it has handed out.
    pub(in crate::conclusion) fn hides_work(&self) -> bool {
        self.phase.watched.is_some_and(|watched| watched.hides_work)
    }

    pub(super) fn read(&self, subject: &Subject, metric: Metric) -> Reading {
        let Self { trial, phase, failures, .. } = *self;
        let mut measured = metric.read(subject.provisioner, trial, phase).filter(|value| value.is_finite());
        if metric == Metric::Received
            && let Some(deliveries) =
                phase.timeline.as_ref().and_then(|timeline| timeline.deliveries.as_ref())
            && let Some(found) = keeping_up_in_trial(self.run, trial, phase)
        {
            measured = measured.map(|per_s| per_s.min(found.delivered_per_s * deliveries.copies as f64));
        }
        let mut reading =
            measured.map_or_else(|| not_measured(subject, trial, phase, metric), Reading::exact);
        self.count_failures(&mut reading, metric);
        let Some(value) = reading.value else { return reading };
        let doubt = format!("{}; mend that, or allow it with a limit on error_share", self.failed());
        let open = (failures.unanswered + failures.unsent) as f64;
        match metric {
            _ if metric.is_latency() => self.add_doubts_of_latency(&mut reading, metric),
            _ if metric.outlasts_load(trial, phase) => {
                reading.raise(f64::INFINITY);
                let what = if metric == Metric::DrainTime { "backlog" } else { "outage" };
                reading.harm = Some(format!("its {what} outlasted the phase"));
            }
            Metric::Errors => reading.widen(value + open, &doubt),
            Metric::ErrorShare => {
                let due = (phase.ended() + phase.unsent) as f64;
                if trial.service.is_some() && !self.run.profile.only_publishes {
                    self.add_failures_of_service(&mut reading);
                }
                reading.widen(reading.range[0] + phase.unsent as f64 / due, &doubt);
            }
            Metric::Received if trial.service.is_some() => self.add_work_under_way(&mut reading),
            Metric::Lag => {
                let of_part =
                    phase.outliers(Until::Consumed).find(|(_, part)| part.largest_backlog as f64 == value);
                reading.harm =
                    of_part.map(|(all, part)| format!("that is the lag of {}", parts::name(all, part)));
                // At worst, each of them would have waited too.
                reading.widen(value + failures.messages(), &doubt);
                let group = trial.service.as_ref().and_then(|service| service.group.as_ref());
                if self.open_end().is_some() {
                    reading.widen(f64::INFINITY, &self.why_work_is_hidden());
                }
                if group.is_some_and(|group| group.is_lag_unknown) {
                    reading.widen(
                        f64::INFINITY,
                        "the broker did not always tell the lag; limit the p95 instead",
                    );
                }
            }
            Metric::MissingShare if !trial.has_results() && trial.may_fail_unseen() => {
                reading.widen(1.0, &self.why_work_is_hidden());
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
    fn count_failures(&self, reading: &mut Reading, metric: Metric) {
        let Self { phase, failures, .. } = *self;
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
        let range_with = |failed: u64| match metric {
            Metric::Further(_, statistic) => latencies.range(statistic, served, failed),
            _ => latencies.at(metric.quantile().unwrap_or(1.0), served, failed),
        };
        if failed > failures.unproven {
            let [lowest, highest] = range_with(failed - failures.unproven);
            reading.raise(lowest);
            reading.widen(
                highest,
                "the record has too few percentiles to work this one out with the failed messages; run the load again",
            );
        } else if let Metric::Further(_, statistic) = metric
            && latencies.count() > 0
        {
            reading.widen(latencies.range(statistic, latencies.count(), 0)[1], LACKS_PERCENTILE);
        }
        if failures.unproven > 0 && failed > 0 {
            let doubt = format!(
                "{}, which queuebench may have caused; mend the cause that the summary names",
                self.failed()
            );
            reading.widen(range_with(failed)[1], &doubt);
        }
    }

    /// A service also fails the messages that its broker took, and that it gave no result for.
    fn add_failures_of_service(&self, reading: &mut Reading) {
        let Self { trial, phase, .. } = *self;
        let with_missing =
            (phase.errors + phase.unknown + trial.missing_in(phase)) as f64 / phase.ended() as f64;
        if trial.lacks_messages() {
            reading.widen(with_missing, "messages are missing; mend the cause that the summary names");
        } else if trial.sees_failures() {
            reading.raise(with_missing);
        }
        if !trial.sees_failures() || !trial.has_results() && trial.may_fail_unseen() {
            reading.widen(1.0, &self.why_work_is_hidden());
        }
    }

    /// A group or a topic that stands out must meet a limit by itself. Those that are alike are judged together.
    pub(in crate::conclusion) fn raise_to_worst_part(&self, reading: &mut Reading, metric: Metric) {
        if !metric.is_latency() {
            return;
        }
        // The mean has failed with a single message, as the maximum has.
        let quantile = metric.quantile().unwrap_or(1.0);
        let counts_failures = self.failures.refused + self.failures.unanswered > 0;
        if counts_failures
            && Until::for_metric(metric).is_some()
            && let Some((breakdown, part)) = parts::most_failing(self.phase)
            && part.failed_share() > 1.0 - quantile
            && !reading.has_failed()
        {
            let name = parts::name(breakdown, part);
            let sent = part.failed + part.latency_us.count;
            reading.raise(f64::INFINITY);
            reading.harm =
                Some(format!("{name} failed {} of its {} messages", count(part.failed), count(sent)));
        }
        let Some((breakdown, part)) = parts::worst(self.phase, metric) else { return };
        let [figure_us, highest_us] = Until::figure_range(metric, &part.latency_us);
        if figure_us > reading.range[0] {
            reading.raise(figure_us);
            reading.harm =
                Some(format!("that is the figure of {}, which stands out", parts::name(breakdown, part)));
        }
        let name = parts::name(breakdown, part);
        reading.widen(highest_us, &format!("{name} is slower than the others, and the record lacks this percentile of it; set the limit on the next higher of p90, p95, p99 and p99.9"));
    }

    fn add_doubts_of_latency(&self, reading: &mut Reading, metric: Metric) {
        let Self { trial, phase, .. } = *self;
        if let Some(earliest_us) = metric.earliest(phase) {
            reading.widen_down(earliest_us, &self.why_work_is_hidden());
            reading.is_coarse = true;
            if self.hides_work() {
                reading.widen(f64::INFINITY, &self.why_work_is_hidden());
            }
        }
        if metric.is_end_to_end() && trial.has_ambiguous_results() {
            reading.widen(
                f64::INFINITY,
                "this figure has only the first result of each message; say with --expect which result counts",
            );
            reading.is_coarse = true;
        }
        let error_us = clock_error_us(phase, metric);
        if error_us == 0.0 {
            return;
        }
        let advice = if phase.clocks.is_through_runner {
            "let the shards reach each other over UDP"
        } else {
            "place the shards closer to each other"
        };
        let doubt = if error_us.is_finite() {
            let error = Scale::alone(Unit::Microseconds, error_us);
            format!(
                "the clocks of the load generators (shards) agree only within ±{error}; {advice}, or use one shard"
            )
        } else {
            "only the messages that one load generator (shard) both sent and received were timed; run it again".to_owned()
        };
        let [lowest, highest] = reading.range;
        reading.widen_down((lowest - error_us).max(0.0), &doubt);
        reading.widen(highest + error_us, &doubt);
    }

    /// A service that commits seldom has finished more than its broker shows when the phase ends.
    fn add_work_under_way(&self, reading: &mut Reading) {
        let phase = self.phase;
        let finished = phase.end_to_end_us.count.min(phase.acknowledged());
        let all_per_s = phase.achieved_per_s * finished as f64 / phase.acknowledged().max(1) as f64;
        match self.kept_up() {
            Some(KeptUp::Yes) => reading.raise(all_per_s),
            Some(KeptUp::NotDecided) => reading.widen(all_per_s, UNCLEAR_TREND),
            _ => {}
        }
        if self.hides_work() {
            reading.widen_down(0.0, &self.why_work_is_hidden());
        }
    }

    fn open_end(&self) -> Option<&Unfollowed> {
        self.trial.service.as_ref()?.open_ends().first()
    }

    fn why_work_is_hidden(&self) -> String {
        match self.open_end() {
            Some(Unfollowed { name, flag }) => {
                format!(
                    "the service may forward messages to `{name}`, which is not measured; give `{flag}`, or --results"
                )
            }
            None => FROM_BROKER.to_owned(),
        }
    }
}
