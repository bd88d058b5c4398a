//! What the trials show of somebody's service.

use queuebench_model::{Arrivals, GroupFigures, HttpFigures, KeptUp, ResultFigures, ServiceFigures, Subject};
use serde::Serialize;

use super::{VerdictTable, statistics::median};
use crate::text::distinct;

/// Times are medians over the trials, and the lag is the largest. Counts are sums, and trouble in any trial counts.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Service {
    #[serde(flatten)]
    pub(crate) figures: ServiceFigures,
    /// How long a phase must last at least to decide whether it keeps up; `None` unless one was too short for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) length_needed_s: Option<f64>,
    /// Whether its broker tells only what it has handed out.
    #[serde(skip)]
    pub(crate) hides_work: bool,
    #[serde(skip)]
    pub(crate) movement: Movement,
}

/// What is worth saying about how its group moved.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Movement {
    Usual,
    NoMember,
    /// In seconds.
    StoodStill(f64),
    /// Its longest standstill ended in a step, so it may have worked all along.
    InSteps(f64),
}

impl Service {
    /// `None` unless it is a service, and had a trial.
    pub(super) fn from_subject(table: &VerdictTable, subject: &Subject) -> Option<Self> {
        let all: Vec<&ServiceFigures> =
            subject.trials.iter().filter_map(|trial| trial.service.as_ref()).collect();
        all.first()?;
        // A trial that never caught up took longer than any that did.
        let time_s = |figure: fn(&ServiceFigures) -> Option<f64>| {
            median(&Vec::from_iter(all.iter().map(|one| figure(one).unwrap_or(f64::INFINITY))))
                .filter(|s| s.is_finite())
        };
        let catch_up_s = time_s(|one| one.catch_up_s);
        let figures = ServiceFigures {
            http: all.iter().filter_map(|one| one.http.clone()).reduce(HttpFigures::merged),
            group: group(&Vec::from_iter(all.iter().filter_map(|one| one.group.as_ref()))),
            results: all.iter().filter_map(|one| one.results.clone()).reduce(add_results),
            stages: (0..all[0].stages.len())
                .filter_map(|index| {
                    arrivals(&Vec::from_iter(all.iter().filter_map(|one| one.stages.get(index))))
                })
                .collect(),
            dead_letters: arrivals(&Vec::from_iter(all.iter().filter_map(|one| one.dead_letters.as_ref()))),
            catch_up_s,
            estimated_catch_up_s: match catch_up_s {
                Some(_) => None,
                None => time_s(|one| one.catch_up_s.or(one.estimated_catch_up_s)),
            },
            has_gap: all.iter().any(|one| one.has_gap),
            may_be_done: all.iter().any(|one| one.may_be_done),
        };
        let hides_work = figures.open_ends().is_empty()
            && subject.phases().any(|phase| phase.watched.is_some_and(|watched| watched.hides_work));
        let is_open = |name: &str| {
            table.row(subject, name).keeping_up.is_some_and(|found| found.kept_up == KeptUp::NotDecided)
        };
        let too_short = subject.phases().filter(|phase| {
            phase.measured && is_open(&phase.name) && phase.length_needed_s() > phase.length_s()
        });
        Some(Self {
            length_needed_s: too_short.map(|phase| with_room(phase.length_needed_s())).reduce(f64::max),
            movement: figures.group.as_ref().map_or(Movement::Usual, Movement::from_group),
            figures,
            hides_work,
        })
    }
}

impl Movement {
    fn from_group(group: &GroupFigures) -> Self {
        let standstill_s = group.longest_standstill_s;
        match group.longest_step_s {
            _ if group.had_no_member => Self::NoMember,
            Some(step_s) if step_s >= GroupFigures::STANDSTILL_S && standstill_s < 2.0 * step_s => {
                Self::InSteps(step_s)
            }
            _ if standstill_s >= GroupFigures::STANDSTILL_S => Self::StoodStill(standstill_s),
            _ => Self::Usual,
        }
    }
}

/// A longer load may meet a longer step, since a short one begins somewhere within its first.
fn with_room(length_s: f64) -> f64 {
    (length_s * 1.1 / 10.0).ceil() * 10.0
}

fn add_results(sum: ResultFigures, one: ResultFigures) -> ResultFigures {
    ResultFigures {
        timeout_s: sum.timeout_s,
        late: sum.late + one.late,
        missing_at_end: sum.missing_at_end.max(one.missing_at_end),
        of_others: sum.of_others + one.of_others,
        copies: sum.copies + one.copies,
        unexpected: sum.unexpected + one.unexpected,
        unmet_places: if sum.unexpected_fields.is_some() { sum.unmet_places } else { one.unmet_places },
        unexpected_fields: sum.unexpected_fields.or(one.unexpected_fields),
        typical_fields: sum.typical_fields.or(one.typical_fields),
        unexpected_example: sum.unexpected_example.or(one.unexpected_example),
        typical_example: sum.typical_example.or(one.typical_example),
        incomplete: sum.incomplete + one.incomplete,
        differing: sum.differing + one.differing,
        is_ambiguous: sum.is_ambiguous || one.is_ambiguous,
    }
}

fn arrivals(trials: &[&Arrivals]) -> Option<Arrivals> {
    Some(Arrivals {
        name: trials.first()?.name.clone(),
        ours: trials.iter().map(|one| one.ours).sum(),
        of_others: trials.iter().map(|one| one.of_others).sum(),
        unidentified: trials.iter().map(|one| one.unidentified).sum(),
        is_unread: trials.iter().any(|one| one.is_unread),
    })
}

fn group(trials: &[&GroupFigures]) -> Option<GroupFigures> {
    let still_partitions = distinct(trials.iter().flat_map(|one| &one.still_partitions));
    let mut unfollowed = Vec::new();
    for found in trials.iter().flat_map(|one| &one.unfollowed) {
        if !unfollowed.contains(found) {
            unfollowed.push(found.clone());
        }
    }
    Some(GroupFigures {
        unfollowed,
        further_deliveries: trials
            .iter()
            .filter_map(|one| one.further_deliveries)
            .reduce(|sum, count| sum + count),
        largest_lag: trials.iter().map(|one| one.largest_lag).max()?,
        earlier_backlog: trials.iter().map(|one| one.earlier_backlog).max()?,
        is_lag_unknown: trials.iter().any(|one| one.is_lag_unknown),
        of_others: trials.iter().map(|one| one.of_others).sum(),
        had_no_member: trials.iter().any(|one| one.had_no_member),
        longest_standstill_s: trials.iter().map(|one| one.longest_standstill_s).fold(0.0, f64::max),
        longest_step_s: trials.iter().filter_map(|one| one.longest_step_s).reduce(f64::max),
        not_passed: trials.iter().map(|one| one.not_passed).sum(),
        still_partitions: still_partitions.into_iter().map(str::to_owned).collect(),
        deliveries: trials.iter().map(|one| one.deliveries).sum(),
    })
}
