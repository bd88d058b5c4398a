//! Polls the broker for the progress of a service's consumer group.
//!
//! The group has *passed* a message once the broker shows it beyond that message, for example by a committed offset. A
//! *gap* is a reason why our observations prove nothing. A *neighbour* is a queue whose name suggests that it takes the
//! service's retries or dead letters. A *stage* is a further queue through which the service hands messages on.

use std::cell::RefCell;
use std::time::Duration;

use queuebench_model::{GroupFigures, Unfollowed};
use queuebench_queue::service::{Detour, Gap, GroupState, Neighbour, Relation, Sight};
use tokio_util::sync::CancellationToken;

use super::reading::FINISH_LIMIT;
use super::{Records, Seen};
use crate::client::service::{Groups, Poll, Service, UnderWay, unsearched};
use crate::clock::{self, Nanos};
use crate::description::service::ServiceConfig;

/// The bounds of the pause between two polls.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// After so slow an answer, the time between two polls could pass for an outage of the service.
const SLOW_ANSWER_NS: Nanos = 150_000_000;
/// A group is reported to have no member only after this time, since a member that rejoins is away for a moment.
const NO_MEMBER_NS: Nanos = 2_000_000_000;
/// The user is warned when a group has not moved for this long. A group that commits offsets gets longer.
const STANDSTILL_NS: Nanos = 3_000_000_000;
const PARTITIONS_NAMED_MAX: usize = 5;

/// Polls the service's group until `stop`, and records the messages that it passes. `first` is its state before the load.
pub(super) async fn watch(
    service: &Service,
    mut groups: Groups,
    first: &GroupState,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    let name = service.config.group.as_deref().unwrap_or_default();
    let mut watcher = Watcher::new(&service.config, &service.under_way, groups.sight(), first, clock::now());
    let mut has_failed = false;
    // The gap from the last poll, if that poll failed. A later answer makes up for an earlier failure.
    let mut unseen = None;
    let mut pauses = Pauses::default();
    let polling = async {
        loop {
            let asked = clock::now();
            let poll = service.under_way.begin_poll(asked);
            let answer = groups.look().await;
            let now = clock::now();
            unseen = answer.as_ref().err().map(|error| Gap::unseen(error));
            let pause = pauses.after(now - asked);
            // Without results, polls are our only view of the service. A failed or slow one must not look like its
            // outage.
            if service.config.results.is_none() && (answer.is_err() || now - asked > SLOW_ANSWER_NS) {
                records
                    .borrow()
                    .recorder
                    .lock()
                    .windows
                    .clock()
                    .note_unseen(asked, now + clock::nanos(pause));
            }
            let trouble = match answer {
                Ok(state) => watcher.take(poll, &state, &mut records.borrow_mut(), now),
                // Only the first failed poll is reported.
                Err(_) if has_failed => None,
                Err(error) => {
                    has_failed = true;
                    Some(format!("could not be seen for a while: {error}"))
                }
            };
            if let Some(words) = trouble {
                service.notices.warn(format!("the group `{name}` {words}"));
            }
            tokio::time::sleep(pause).await;
        }
    };
    stop.run_until_cancelled::<_>(polling).await.unwrap_or(());
    let ended = clock::now();
    let mut hold_up = None;
    if service.under_way.not_passed() > 0 && unseen.is_none() {
        let asked = tokio::time::timeout(FINISH_LIMIT, groups.hold_up()).await;
        hold_up = asked.unwrap_or_else(|_| Some(Gap::unseen(&"the broker did not answer at the end")));
    }
    let (grown, gap_of_search) = search_neighbours(groups, &service.config).await;
    let seen = &mut records.borrow_mut().seen;
    let is_unseen = unseen.is_some();
    // A failed last poll matters only if some of our messages were still open.
    if service.under_way.not_passed() + service.under_way.in_stages() > 0 {
        seen.gaps.extend(unseen);
    }
    watcher.finish(seen, &grown, ended);
    seen.gaps.extend(hold_up);
    seen.gaps.extend(gap_of_search);
    // If the last poll failed, the partitions may have moved unseen, so none is reported as standing still.
    if is_unseen && let Some(group) = &mut seen.figures.group {
        group.still_partitions.clear();
    }
}

/// Returns the neighbours that got messages. If the broker does not tell, all known ones may have. That is also a gap,
/// unless results or the user's own names show where the messages went.
async fn search_neighbours(mut groups: Groups, config: &ServiceConfig) -> (Vec<Neighbour>, Option<Gap>) {
    let reason = match tokio::time::timeout(FINISH_LIMIT, groups.grown_neighbours(config)).await {
        Ok(Ok(grown)) => return (grown, None),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the broker did not answer at the end".to_owned(),
    };
    let is_needed = config.results.is_none() && !config.names_its_detours();
    let gap =
        if is_needed { Some(Gap { cause: unsearched(&reason), explains_missing: false }) } else { None };
    (groups.into_neighbours(), gap)
}

/// Describes a neighbour that the trial did not watch, with the command-line flag that would make it watch that queue.
fn unfollowed(neighbour: &Neighbour, own_group: Option<&String>) -> Unfollowed {
    let Neighbour { name, detour, group, .. } = neighbour;
    let flag = match (detour, group) {
        (Detour::DeadLetters, _) => format!("--dead-letters {name}"),
        (Detour::Retries, group) if group.as_ref() == own_group => format!("--then {name}"),
        (Detour::Retries, group) => format!("--then {name}@{}", group.as_deref().unwrap_or("GROUP")),
    };
    Unfollowed { name: name.clone(), flag }
}

/// Chooses the pause between two polls: twice the time that the broker takes to answer, within bounds.
#[derive(Default)]
struct Pauses {
    last_answer_ns: Nanos,
}

impl Pauses {
    /// Returns the pause after an answer that took `answer_ns`. It goes by the faster of the last two answers.
    ///
    /// A single slow answer may be the end of an outage. The lag is largest just then, so the next poll must not wait.
    fn after(&mut self, answer_ns: Nanos) -> Duration {
        let before_ns = std::mem::replace(&mut self.last_answer_ns, answer_ns);
        Duration::from_nanos(2 * answer_ns.min(before_ns)).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

/// Records what the polls of a group show.
pub(in crate::trial) struct Watcher<'a> {
    config: &'a ServiceConfig,
    under_way: &'a UnderWay,
    movement: Movement,
    passed_count: u64,
    /// The first gap that explains missing messages, and the first that does not.
    gaps: Vec<Gap>,
}

impl<'a> Watcher<'a> {
    /// Creates a watcher of a group whose state before the load is `first`. `sight` says what the broker knows of its
    /// work.
    pub(in crate::trial) fn new(
        config: &'a ServiceConfig,
        under_way: &'a UnderWay,
        sight: Sight,
        first: &GroupState,
        now: Nanos,
    ) -> Self {
        Self {
            config,
            under_way,
            movement: Movement::new(sight, first, now),
            passed_count: 0,
            gaps: Vec::new(),
        }
    }

    /// Records the `state` with which the broker answered `poll`. Unless results are read, the messages that the group
    /// has passed count as done. Returns a warning when the group first has no member, or first stands still.
    pub(in crate::trial) fn take(
        &mut self,
        poll: Poll,
        state: &GroupState,
        records: &mut Records,
        now: Nanos,
    ) -> Option<String> {
        // A service may answer a request before it publishes the message, or never publish it. Results would show that.
        let poll = match state.added {
            Some(added) if self.config.url.is_some() && self.config.results.is_none() => poll.within(added),
            _ => poll,
        };
        let passed = self.under_way.end_poll(poll, state, now);
        self.passed_count += passed.len() as u64;
        let waiting = self.under_way.not_passed().max(self.under_way.in_stages());
        let words = self.movement.note(state, !passed.is_empty(), waiting, now);
        // What the broker got beyond our messages came from other senders, unless it counts redeliveries as added too.
        let surplus = state.added.map(|added| added.saturating_sub(self.under_way.sent()));
        let is_unclear = state.adds_redeliveries && surplus > Some(0);
        self.movement.figures.of_others = if is_unclear { None } else { surplus };
        self.movement.figures.further_deliveries = if is_unclear { surplus } else { None };
        // A broker also moves a group past the messages that it removes. Fewer deliveries than passed messages show
        // that.
        let queued = match state.added {
            // A request that the service has dropped is not delivered either.
            Some(added) if self.config.url.is_some() => self.passed_count.min(added),
            _ => self.passed_count,
        };
        let has_skipped = state.deliveries.is_some_and(|count| count < queued);
        let removed = if has_skipped { Some(Gap::removed()) } else { None };
        if self.under_way.ids.shard.of > 1 {
            self.movement.figures.deliveries = state.deliveries;
        }
        for gap in state.gap.iter().chain(&removed) {
            if !self.gaps.iter().any(|known| known.explains_missing == gap.explains_missing) {
                self.gaps.push(gap.clone());
            }
        }
        if self.config.results.is_none() {
            records.pass(passed);
        }
        words
    }

    /// Adds the group's figures and gaps to `seen`, at the end of the trial. `grown` has the neighbours that got
    /// messages.
    pub(in crate::trial) fn finish(self, seen: &mut Seen, grown: &[Neighbour], now: Nanos) {
        let Movement { mut figures, standstill_ns, before: last, .. } = self.movement;
        figures.not_passed = self.under_way.not_passed();
        let accepted = self.passed_count + figures.not_passed;
        if let Some(added) = last.added.filter(|added| *added < accepted && self.config.url.is_some())
            && self.config.results.is_none()
        {
            let cause = format!(
                "`{}` got only {added} messages for {accepted} accepted requests; --results shows which were finished",
                self.config.to
            );
            // The group cannot be blamed for messages that it never had.
            seen.gaps.push(Gap { cause, explains_missing: true });
        }
        figures.unfollowed = grown.iter().map(|one| unfollowed(one, self.config.group.as_ref())).collect();
        if let Some(passing) = self.under_way.passing() {
            // The group also works on these topics, which grew too. Our messages may have gone on to them.
            for name in passing.way.also_read().filter(|name| grown.iter().all(|one| one.name != **name)) {
                figures.unfollowed.push(Unfollowed { name: name.clone(), flag: format!("--then {name}") });
            }
            let step_ns = passing.longest_step_ns();
            figures.longest_step_s = step_ns.map(clock::seconds);
            if self.movement.has_ever_moved {
                // A partition stands still if it has not moved for the usual limit, nor for two of the group's longest
                // steps.
                let since = now.saturating_sub(standstill_ns.max(2 * step_ns.unwrap_or(0)));
                figures.still_partitions = passing.still_partitions(&self.config.to, since);
                figures.still_partitions.truncate(PARTITIONS_NAMED_MAX);
            }
            // The group may have finished messages that its next commit would show. That is irrelevant if results
            // decide what is done, and a group without a member commits no more.
            let may_step = self.config.results.is_none() && last.members != Some(0);
            let load_end = self.under_way.load().map_or(0, |load| *load.end());
            seen.figures.may_be_done = may_step && passing.may_have_finished(load_end);
        }
        // Work may go on in a queue that we did not watch.
        seen.hides_work |= !figures.unfollowed.is_empty();
        seen.figures.group = Some(figures);
        seen.gaps.extend(self.gaps);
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
    has_ever_moved: bool,
}

impl Movement {
    fn new(sight: Sight, first: &GroupState, now: Nanos) -> Self {
        Self {
            figures: GroupFigures {
                largest_lag: first.lag.unwrap_or(0) + first.lag_of_stages,
                earlier_backlog: first.lag.unwrap_or(0) + first.lag_of_stages,
                is_lag_unknown: first.lag.is_none(),
                ..GroupFigures::default()
            },
            standstill_ns: match sight {
                Sight::Commits => clock::nanos(Duration::from_secs_f64(GroupFigures::STANDSTILL_S)),
                Sight::Acknowledgements | Sight::Deliveries => STANDSTILL_NS,
            },
            before: first.clone(),
            moved_at: now,
            had_members_at: now,
            has_ever_moved: false,
        }
    }

    /// Notes the state of the group. Returns a warning when it first has no member, or first stands still.
    ///
    /// `has_passed` says whether this poll showed it past more of our messages, and `not_passed` is how many of ours it
    /// still has to do. A group with none to do is never reported.
    fn note(&mut self, state: &GroupState, has_passed: bool, not_passed: u64, now: Nanos) -> Option<String> {
        // A shrinking lag is movement too: the group may still be working on the messages of other senders.
        let has_less_lag = state.lag.zip(self.before.lag).is_some_and(|(lag, before)| lag < before)
            || state.lag_of_stages < self.before.lag_of_stages;
        let mut others = state.other_partitions.iter().zip(&self.before.other_partitions);
        let has_moved_in_stage =
            others.any(|(now, before)| now.relation != Relation::AlsoRead && now.passed > before.passed);
        let has_moved =
            has_passed || state.partitions != self.before.partitions || has_less_lag || has_moved_in_stage;
        let is_waited_for = not_passed > 0;
        self.has_ever_moved |= has_moved;
        if has_moved || !is_waited_for {
            self.moved_at = now;
        }
        // A Kafka client that picks its own partitions is no member, and moves all the same.
        if state.members != Some(0) || has_moved || !is_waited_for {
            self.had_members_at = now;
        }
        self.before.clone_from(state);
        let figures = &mut self.figures;
        let lag = state.lag.map_or(not_passed, |lag| lag + state.lag_of_stages);
        figures.largest_lag = figures.largest_lag.max(lag);
        figures.is_lag_unknown |= state.lag.is_none();
        let was_said =
            figures.had_no_member || figures.longest_standstill_s >= clock::seconds(self.standstill_ns);
        figures.longest_standstill_s = figures.longest_standstill_s.max(clock::seconds(now - self.moved_at));
        if now - self.had_members_at >= NO_MEMBER_NS && !figures.had_no_member {
            figures.had_no_member = true;
            return Some("has no member".to_owned());
        }
        if was_said || now - self.moved_at < self.standstill_ns {
            return None;
        }
        let seconds = clock::seconds(self.standstill_ns);
        Some(format!("has not moved for {seconds:.0} s, with a lag of {lag}; it may only commit seldom"))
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
                1,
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
            [(3, "has not moved for 3 s, with a lag of 3; it may only commit seldom".to_owned())]
        );
    }

    #[test]
    fn a_group_that_commits_every_five_seconds_moves() {
        assert_eq!(said(Sight::Commits, 1, 5), []);
    }

    #[test]
    fn only_a_broker_that_stays_slow_is_polled_less_often() {
        let mut pauses = Pauses::default();
        let after = [1, 3_000, 1, 200, 300, 900, 900].map(|ms| pauses.after(ms * 1_000_000).as_millis());
        assert_eq!(after, [20, 20, 20, 20, 400, 600, 1_000]);
    }
}
