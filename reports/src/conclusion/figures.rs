//! Gives each metric of a trial and phase. Summaries, comparisons, exports and limits all take their figures from
//! [`Figures::read`], which settles three things:
//!
//! - Every message that was due counts. One that failed is slower than any limit, unless the user planned or allowed its
//!   failure ([`failures`], [`grants`]). A percentile that reaches those messages has *failed*, and is no number.
//! - The figures of a service are the service's, and not those of its broker.
//! - Some figures are known only as a range ([`reading`]).

use std::collections::BTreeMap;

use queuebench_model::{Metric, Phase, Subject, Trial};

use crate::{
    conclusion::statistics::{is_skipped, measured_as},
    run::{Run, SubjectKind},
};

mod failures;
pub(super) mod grants;
mod not_measured;
mod observed;
mod outages;
mod over_time;
mod reading;

use grants::Grants;
pub(super) use not_measured::{out_of_sight, why_not_measured};
pub(super) use observed::{FROM_BROKER, LACKS_TRIALS, Observed};
pub(crate) use reading::{Reading, number};

/// Reads the figures of one subject.
pub(crate) struct Figures<'r> {
    run: &'r Run,
    subject: &'r Subject,
    kind: SubjectKind,
    grants: Grants,
}

impl<'r> Figures<'r> {
    pub(crate) fn new(run: &'r Run, subject: &'r Subject) -> Self {
        Self::with_limits(run, subject, &[])
    }

    /// `limits` are those of the user's that the run does not have. They may allow messages to fail.
    pub(super) fn with_limits(run: &'r Run, subject: &'r Subject, limits: &[String]) -> Self {
        let kind = SubjectKind::from_subject(subject);
        Self { run, subject, kind, grants: Grants::for_subject(run, subject, limits) }
    }

    /// The metric that a limit on `metric` means for this subject.
    pub(super) fn meaning(&self, metric: Metric) -> Metric {
        if self.has_deliveries() { self.own(metric) } else { metric.for_operations() }
    }

    /// Whether it is a queue that nothing consumes from.
    pub(super) fn only_publishes(&self) -> bool {
        self.kind.has_consumers && self.run.profile.only_publishes
    }

    fn has_deliveries(&self) -> bool {
        self.kind.has_consumers && !self.run.profile.only_publishes
    }

    /// A broker acknowledges whatever the service behind it does. So a service responds when it has finished a message.
    fn own(&self, metric: Metric) -> Metric {
        // A service with a URL has a response time of its own.
        let is_its_own = self.kind.has_url && metric.is_latency();
        if self.kind.is_service && self.has_deliveries() && !is_its_own {
            metric.for_service()
        } else {
            metric
        }
    }

    pub(super) fn read(&self, trial: &Trial, phase: &Phase, metric: Metric) -> Reading {
        let metric = self.own(metric);
        if metric.is_end_to_end() && self.run.profile.only_publishes {
            return Reading::unknown("nothing consumes during this load; set the limit on the response time");
        }
        if metric == Metric::Received && self.only_publishes() {
            return Reading::unknown("nothing consumes during this load; set the limit on throughput_per_s");
        }
        self.observe(trial, phase, metric).read(self.subject, metric)
    }

    /// A phase of a trial, with the failures that count for this metric.
    pub(super) fn observe<'o>(&'o self, trial: &'o Trial, phase: &'o Phase, metric: Metric) -> Observed<'o> {
        let failures = if ends_at_response(metric) {
            self.failed_requests(trial, phase)
        } else {
            self.failed_deliveries(trial, phase)
        };
        Observed { run: self.run, trial, phase, failures }
    }

    /// The figure as a table has it, and `None` if the trial lacks it. A percentile that has failed is infinite.
    pub(super) fn value(&self, trial: &Trial, phase: &Phase, metric: Metric) -> Option<f64> {
        let reading = self.read(trial, phase, metric);
        if metric.is_latency() && reading.has_failed() { Some(f64::INFINITY) } else { reading.value }
    }

    /// How many messages of a trial's phase have no latency of this metric, because they failed.
    pub(super) fn failed_count(&self, trial: &Trial, phase: &Phase, metric: Metric) -> u64 {
        let failures = self.observe(trial, phase, metric).failures;
        failures.total() - failures.unproven
    }

    /// The value of each round that counts. Disturbed rounds may be left out, but never from a metric of errors.
    pub(super) fn by_round(&self, phase: &str, metric: Metric) -> BTreeMap<u32, f64> {
        let values = self.rounds(phase, metric, false);
        // A subject that did not recover in most trials has no median time to recover. The other trials would flatter it.
        if metric == Metric::Recovery && values.len() * 2 <= self.by_round(phase, Metric::Unavailable).len() {
            return BTreeMap::new();
        }
        values
    }

    /// The same without the rounds in which the figure has failed.
    pub(super) fn numbers_by_round(&self, phase: &str, metric: Metric) -> BTreeMap<u32, f64> {
        let mut values = self.by_round(phase, metric);
        values.retain(|_, value| value.is_finite());
        values
    }

    /// The numbers of the rounds that [`by_round`](Self::by_round) leaves out.
    pub(super) fn left_out_by_round(&self, phase: &str, metric: Metric) -> BTreeMap<u32, f64> {
        let mut values = self.rounds(phase, metric, true);
        values.retain(|_, value| value.is_finite());
        values
    }

    /// The median of the rounds that count, with the range in which its truth lies.
    pub(super) fn median(&self, name: &str, metric: Metric) -> Reading {
        let mut rounds = Vec::new();
        for (trial, phase) in measured_as(self.subject, name) {
            if !is_skipped(self.subject, phase, metric) {
                rounds.push(self.read(trial, phase, metric));
            }
        }
        Reading::median(&rounds, metric.better())
    }

    fn rounds(&self, name: &str, metric: Metric, left_out: bool) -> BTreeMap<u32, f64> {
        let mut values = BTreeMap::new();
        for (trial, phase) in measured_as(self.subject, name) {
            if is_skipped(self.subject, phase, metric) == left_out
                && let Some(value) = self.value(trial, phase, metric)
            {
                values.insert(trial.index, value);
            }
        }
        values
    }
}

/// How far a latency may be off, because its messages began on one machine's clock and ended on another's. If no message
/// is off by more than this, no percentile is.
pub(super) fn clock_error_us(phase: &Phase, metric: Metric) -> f64 {
    let crosses_shards = metric.is_end_to_end() || matches!(metric, Metric::WaitingP50 | Metric::WaitingP99);
    if crosses_shards { phase.clocks.error_us() } else { 0.0 }
}

/// Whether a message counts as served once its request has a response, whatever the consumers get.
fn ends_at_response(metric: Metric) -> bool {
    use Metric::{ErrorShare, Errors, ScheduleLagP99, ServiceP95, Throughput};
    metric.is_response_time()
        || matches!(metric, Throughput | ServiceP95 | ScheduleLagP99 | Errors | ErrorShare)
}
