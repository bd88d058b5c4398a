//! Counts what became of jobs, beyond the ledger's own counts. All are sums over a subject's trials.

use queuebench_model::{ConsumerFigures, Doubt, Subject};

/// The jobs of a user's program. A field without a comment is that of [`ProgramFigures`](queuebench_model::ProgramFigures).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProgramJobs {
    pub(crate) done_twice: u64,
    /// Neither done nor lost, and the queue is known to hold them.
    pub(crate) held: u64,
    /// Neither done nor lost, and not known to be held.
    pub(crate) unaccounted: u64,
    pub(crate) late: u64,
    pub(crate) longest_wait_s: f64,
    /// Workers that a fault killed.
    pub(crate) kills: u64,
    pub(crate) stops: u64,
    pub(crate) stops_timed_out: u64,
    pub(crate) restarts: u64,
    pub(crate) failed: u64,
    pub(crate) hung_up: u64,
}

impl ProgramJobs {
    /// `None` unless the subject is a program.
    pub(super) fn from_subject(subject: &Subject) -> Option<Self> {
        let mut jobs = Self {
            kills: subject.faults().filter(|fault| fault.hit_client()).count() as u64,
            ..Self::default()
        };
        for trial in &subject.trials {
            let figures = trial.program?;
            let is_unsettled = matches!(trial.doubt, Some(Doubt::Unsettled(_)));
            let held = if is_unsettled { figures.held(trial.not_received) } else { 0 };
            jobs.done_twice += figures.done_twice.unwrap_or(trial.delivery.duplicated);
            jobs.held += held;
            jobs.unaccounted += trial.not_received - held;
            jobs.late += figures.late;
            jobs.longest_wait_s = jobs.longest_wait_s.max(figures.longest_wait_s);
            jobs.stops += figures.stops;
            jobs.stops_timed_out += figures.stops_timed_out;
            jobs.restarts += figures.restarts;
            jobs.failed += figures.failed;
            jobs.hung_up += figures.hung_up;
        }
        Some(jobs)
    }
}

/// The deliveries to working consumers. The fields are those of [`ConsumerFigures`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ConsumerJobs {
    pub(crate) deliveries: u64,
    pub(crate) done: u64,
    pub(crate) retries: u64,
    pub(crate) dead_lettered: u64,
    pub(crate) duplicates: u64,
    pub(crate) cleared: u64,
    pub(crate) done_out_of_order: Option<u64>,
    pub(crate) early: Option<u64>,
}

impl ConsumerJobs {
    /// `None` unless consumers worked.
    pub(super) fn from_subject(subject: &Subject) -> Option<Self> {
        let all = subject.consumer_figures();
        let sum = |count: fn(&ConsumerFigures) -> u64| all.iter().copied().map(count).sum();
        (!all.is_empty()).then(|| Self {
            deliveries: sum(|phase| phase.deliveries),
            done: sum(|phase| phase.done),
            retries: sum(|phase| phase.retries),
            dead_lettered: sum(|phase| phase.dead_lettered),
            duplicates: sum(|phase| phase.duplicates),
            cleared: sum(|phase| phase.cleared),
            done_out_of_order: all.iter().filter_map(|phase| phase.done_out_of_order).reduce(|a, b| a + b),
            early: all.iter().map(|phase| phase.early).sum(),
        })
    }
}

/// What a server's limit on the deliveries of a message did.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LimitedJobs {
    /// Like `max_deliver = 3`.
    pub(crate) setting: String,
    /// Dead letters with attempts left.
    pub(crate) early: u64,
    /// The lost jobs that it explains.
    pub(crate) dropped: u64,
}

impl LimitedJobs {
    /// `None` unless it did either.
    pub(super) fn from_subject(subject: &Subject) -> Option<Self> {
        let limits = subject
            .trials
            .iter()
            .filter_map(|trial| Some((trial.delivery_limit.as_ref()?, trial.delivery.lost)));
        let jobs = Self {
            setting: limits.clone().next()?.0.setting.clone(),
            early: limits.clone().map(|(limit, _)| limit.early_dead_letters).sum(),
            dropped: limits.map(|(limit, lost)| limit.used_up.min(lost)).sum(),
        };
        (jobs.early + jobs.dropped > 0).then_some(jobs)
    }
}
