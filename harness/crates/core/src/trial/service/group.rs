//! Asks the broker again and again how far a service's group has come.

use std::cell::RefCell;
use std::time::Duration;

use queuebench_model::GroupFigures;
use queuebench_queue::service::{Group, GroupState, Sight};

use super::Records;
use crate::client::service::Service;
use crate::clock::{self, Nanos};

/// The pause between two looks. A broker that answers slowly gets twice the time of its answer, up to the longest pause.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A member that rejoins is away for a moment.
const NO_MEMBER_NS: Nanos = 2_000_000_000;
/// When a group is said not to move. One that commits does so every 5 s by default.
const STANDSTILL_NS: Nanos = 3_000_000_000;
const STANDSTILL_OF_COMMITS_NS: Nanos = 7_000_000_000;

/// Never ends.
pub(super) async fn watch(
    service: &Service,
    mut group: Box<dyn Group>,
    first: &GroupState,
    records: &RefCell<Records>,
) {
    let under_way = &service.under_way;
    let name = service.config.group.as_deref().unwrap_or_default();
    let gives_latencies = service.config.results.is_none();
    let mut movement = Movement::new(group.sight(), first, clock::now());
    let mut has_failed = false;
    let mut passed_count = 0;
    loop {
        let asked = clock::now();
        let look = under_way.begin_look(asked);
        let answer = group.look().await;
        let now = clock::now();
        match answer {
            Ok(state) => {
                let passed = under_way.end_look(look, &state, now);
                passed_count += passed.len() as u64;
                let is_waited_for = under_way.not_passed() > 0;
                if let Some(words) = movement.note(&state, !passed.is_empty(), is_waited_for, now) {
                    service.notices.warn(format!("the group `{name}` {words}"));
                }
                let of_others = state.added.map(|added| added.saturating_sub(under_way.sent()));
                let mut records = records.borrow_mut();
                records.seen.figures.group = Some(GroupFigures { of_others, ..movement.figures });
                // A broker moves a group beyond the messages that it removes.
                records.seen.has_removed |=
                    state.gap.is_some() || state.deliveries.is_some_and(|count| count < passed_count);
                if gives_latencies {
                    records.seen.blind = None;
                    records.pass(passed, now);
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    service
                        .notices
                        .warn(format!("the group `{name}` could not be seen for a while: {error}"));
                }
                if gives_latencies {
                    records.borrow_mut().seen.blind = Some(error.to_string());
                }
            }
        }
        tokio::time::sleep(Duration::from_nanos(2 * (now - asked)).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Notices a group that has no member or stands still.
struct Movement {
    figures: GroupFigures,
    standstill_ns: Nanos,
    before: GroupState,
    /// When it last moved or had nothing of ours to do, and when it was last not known to lack members.
    moved_at: Nanos,
    had_members_at: Nanos,
}

impl Movement {
    fn new(sight: Sight, first: &GroupState, now: Nanos) -> Self {
        Self {
            figures: GroupFigures {
                largest_lag: first.lag.unwrap_or(0),
                earlier_backlog: first.lag.unwrap_or(0),
                ..GroupFigures::default()
            },
            standstill_ns: if sight == Sight::Commits { STANDSTILL_OF_COMMITS_NS } else { STANDSTILL_NS },
            before: first.clone(),
            moved_at: now,
            had_members_at: now,
        }
    }

    /// Returns what to say of the group, once for each kind of trouble.
    fn note(
        &mut self,
        state: &GroupState,
        has_passed: bool,
        is_waited_for: bool,
        now: Nanos,
    ) -> Option<String> {
        // It may still work on the messages of others.
        let has_moved =
            has_passed || state.partitions != self.before.partitions || state.lag < self.before.lag;
        if has_moved || !is_waited_for {
            self.moved_at = now;
        }
        // A Kafka client that picks its own partitions is no member, and moves all the same.
        if state.members != Some(0) || has_moved || !is_waited_for {
            self.had_members_at = now;
        }
        self.before.clone_from(state);
        let figures = &mut self.figures;
        figures.largest_lag = figures.largest_lag.max(state.lag.unwrap_or(0));
        let was_said =
            figures.had_no_member || figures.longest_standstill_s >= clock::seconds(self.standstill_ns);
        figures.longest_standstill_s = figures.longest_standstill_s.max(clock::seconds(now - self.moved_at));
        if now - self.had_members_at >= NO_MEMBER_NS && !figures.had_no_member {
            figures.had_no_member = true;
            return Some("has no member".to_owned());
        }
        (now - self.moved_at >= self.standstill_ns && !was_said).then(|| {
            format!(
                "has not moved for {:.0} s, with a lag of {}",
                clock::seconds(self.standstill_ns),
                state.lag.unwrap_or(0)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which something is said, and the words. The lag grows by one each second.
    fn said(sight: Sight, members: u64, moves_every_s: u64) -> Vec<(u64, String)> {
        let state = |lag| GroupState { members: Some(members), lag: Some(lag), ..GroupState::default() };
        let mut movement = Movement::new(sight, &state(0), 0);
        let note = |second: u64| {
            let words = movement.note(
                &state(second),
                second.is_multiple_of(moves_every_s),
                true,
                second * 1_000_000_000,
            );
            Some((second, words?))
        };
        (1..30).filter_map(note).collect()
    }

    #[test]
    fn a_dead_group_is_named_once_and_within_seconds() {
        assert_eq!(said(Sight::Commits, 0, 99), [(2, "has no member".to_owned())]);
        assert_eq!(
            said(Sight::Acknowledgements, 1, 99),
            [(3, "has not moved for 3 s, with a lag of 3".to_owned())]
        );
    }

    #[test]
    fn a_group_that_commits_every_five_seconds_moves() {
        assert_eq!(said(Sight::Commits, 1, 5), []);
    }
}
