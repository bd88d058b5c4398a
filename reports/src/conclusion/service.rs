//! What the trials show of somebody's service.

use queuebench_model::{GroupFigures, ResultFigures, ServiceFigures, Subject};
use serde::Serialize;

use super::statistics::median;

/// Times and lags are medians over the trials. Counts are sums, and trouble in any trial counts.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Service {
    #[serde(flatten)]
    pub(crate) figures: ServiceFigures,
    /// Whether its broker tells only what it has handed out.
    #[serde(skip)]
    pub(crate) hides_work: bool,
}

impl Service {
    /// `None` unless it is a service, and had a trial.
    pub(super) fn of(subject: &Subject) -> Option<Self> {
        let all: Vec<ServiceFigures> = subject.trials.iter().filter_map(|trial| trial.service).collect();
        all.first()?;
        // A trial that never caught up took longer than any that did.
        let time_s = |figure: fn(&ServiceFigures) -> Option<f64>| {
            median(&Vec::from_iter(all.iter().map(|one| figure(one).unwrap_or(f64::INFINITY))))
                .filter(|s| s.is_finite())
        };
        let catch_up_s = time_s(|one| one.catch_up_s);
        let figures = ServiceFigures {
            group: group(&Vec::from_iter(all.iter().filter_map(|one| one.group))),
            results: all.iter().filter_map(|one| one.results).reduce(|sum, one| ResultFigures {
                late: sum.late + one.late,
                missing_at_end: sum.missing_at_end.max(one.missing_at_end),
                of_others: sum.of_others + one.of_others,
                ..sum
            }),
            catch_up_s,
            estimated_catch_up_s: time_s(|one| one.catch_up_s.or(one.estimated_catch_up_s))
                .filter(|_| catch_up_s.is_none()),
        };
        let hides_work =
            subject.phases().any(|phase| phase.watched.is_some_and(|watched| watched.hides_work));
        Some(Self { figures, hides_work })
    }
}

fn group(trials: &[GroupFigures]) -> Option<GroupFigures> {
    let mut lags: Vec<u64> = trials.iter().map(|one| one.largest_lag).collect();
    lags.sort_unstable();
    Some(GroupFigures {
        largest_lag: *lags.get(lags.len() / 2)?,
        earlier_backlog: trials.iter().map(|one| one.earlier_backlog).max()?,
        of_others: trials.iter().map(|one| one.of_others).sum(),
        had_no_member: trials.iter().any(|one| one.had_no_member),
        longest_standstill_s: trials.iter().map(|one| one.longest_standstill_s).fold(0.0, f64::max),
    })
}
