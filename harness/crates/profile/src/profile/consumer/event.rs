//! The consumers' timeline, `[[consumer.event]]`.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use queuebench_messages::units::Span;
use serde::{Deserialize, Serialize};

use super::Consumer;
use crate::profile::validate::{MAX_CLIENTS, Rules};
use crate::profile::{Consumers, Profile};

const EVENTS_MAX: usize = 64;

/// Something that happens to every group of consumers during the load.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsumerEvent {
    /// Counted from the start of the load. List the events in time order.
    pub at: Span,
    /// `join`, `leave` or `slow`; or `long-transaction`, which keeps a snapshot open in PostgreSQL.
    #[serde(deserialize_with = "crate::profile::any_case::word")]
    pub kind: EventKind,
    /// How many consumers of each group it concerns. The oldest leave or slow down. Default 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u16>,
    /// With `slow`: how many times as long their work takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    factor: Option<f64>,
    /// How long `slow` or `long-transaction` lasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<Span>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Join,
    Leave,
    Slow,
    LongTransaction,
}

impl ConsumerEvent {
    fn count(&self) -> usize {
        self.count.unwrap_or(1).into()
    }

    fn factor(&self) -> f64 {
        self.factor.unwrap_or(1.0)
    }

    /// Returns when the event ends, counted from the start of the load. `None` for a join or leave, which has no
    /// duration.
    fn end(&self) -> Option<Duration> {
        self.duration.map(|duration| self.at.0 + duration.0)
    }

    /// Describes the event in a few words for the preview of a run, like `2 slowed 4-fold for 5s`.
    fn summary(&self) -> String {
        let change = match self.kind {
            EventKind::Join => format!("{} more", self.count()),
            EventKind::Leave => format!("{} fewer", self.count()),
            EventKind::Slow => format!("{} slowed {}-fold", self.count(), self.factor()),
            EventKind::LongTransaction => "a long transaction".to_owned(),
        };
        match self.duration {
            Some(duration) => format!("{change} for {duration}"),
            None => change,
        }
    }
}

/// Reads as a part of a sentence about the event's effect.
impl fmt::Display for ConsumerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = format!("{} consumer{}", self.count(), if self.count() == 1 { "" } else { "s" });
        match self.kind {
            EventKind::Join => write!(f, "after {who} joined"),
            EventKind::Leave => write!(f, "after {who} left"),
            EventKind::Slow => write!(f, "while {who} took {} times as long", self.factor()),
            EventKind::LongTransaction => f.write_str("while a long transaction held a snapshot"),
        }
    }
}

/// What the timeline means for one consumer of a group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    /// `None` if it is there from the start.
    pub joins: Option<Duration>,
    pub leaves: Option<Duration>,
    /// Each period in which its work takes longer, with the factor.
    slow: Vec<(Range<Duration>, f64)>,
}

impl Member {
    /// Returns the factor by which this consumer's work is slowed if an attempt begins `at` this time of the load. It
    /// is 1 outside all slow periods, and the largest factor where several overlap.
    #[inline]
    pub fn slowdown(&self, at: Duration) -> f64 {
        self.slow
            .iter()
            .filter(|(period, _)| period.contains(&at))
            .map(|(_, factor)| *factor)
            .fold(1.0, f64::max)
    }

    fn is_present_at(&self, time: Duration) -> bool {
        let has_joined = self.joins.is_none_or(|joins| joins <= time);
        let has_left = self.leaves.is_some_and(|leaves| leaves <= time);
        has_joined && !has_left
    }

    /// Returns how much of `period` this consumer spends in its group.
    pub fn presence(&self, period: &Range<Duration>) -> Duration {
        let start = self.joins.unwrap_or_default().max(period.start);
        let end = self.leaves.unwrap_or(Duration::MAX).min(period.end);
        end.saturating_sub(start)
    }
}

impl Consumer {
    /// Lists every consumer that a group ever has, with the times at which each joins, leaves and is slow. The group
    /// begins with `at_first` consumers. The oldest leave first, as in a rolling deployment.
    pub fn members(&self, at_first: u16) -> Vec<Member> {
        let mut members = vec![Member::default(); at_first.into()];
        for (event, period) in self.events.iter().zip(self.periods()) {
            let oldest = members.iter_mut().filter(|member| member.leaves.is_none()).take(event.count());
            match event.kind {
                EventKind::Join => {
                    let newcomer = Member { joins: Some(event.at.0), ..Member::default() };
                    members.extend(vec![newcomer; event.count()]);
                }
                EventKind::Leave => {
                    for member in oldest {
                        member.leaves = Some(event.at.0);
                    }
                }
                EventKind::Slow => {
                    for member in oldest {
                        member.slow.push((period.clone(), event.factor()));
                    }
                }
                EventKind::LongTransaction => {}
            }
        }
        members
    }

    /// Returns the period that each event covers: its duration if it has one, or else the time until the next later
    /// event. If there is none, the period has no end.
    pub fn periods(&self) -> impl Iterator<Item = Range<Duration>> {
        self.events.iter().map(|event| {
            let next = self.events.iter().map(|other| other.at.0).find(|at| *at > event.at.0);
            event.at.0..event.end().or(next).unwrap_or(Duration::MAX)
        })
    }

    /// Returns the most consumers that a group has at one time within `period`, if it begins the load with `at_first`.
    fn most_members_within(&self, period: &Range<Duration>, at_first: u16) -> usize {
        // The number changes only at an event.
        let mut times = vec![period.start];
        for event in &self.events {
            if period.contains(&event.at.0) {
                times.push(event.at.0);
            }
        }
        let members = self.members(at_first);
        let mut most = 0;
        for time in times {
            let present = members.iter().filter(|member| member.is_present_at(time)).count();
            most = most.max(present);
        }
        most
    }
}

impl Profile {
    /// Returns the time of each `[[consumer.event]]`, with a few words on what happens then.
    pub fn consumer_events(&self) -> Vec<(Duration, String)> {
        let Some(consumer) = &self.consumer else { return Vec::new() };
        consumer.events.iter().map(|event| (event.at.0, event.summary())).collect()
    }

    /// Prepares the profile for a further load that is modelled on the phase `phase_name`, such as a soak test. Sets
    /// the number of consumers to the most that the second half of that phase had, and removes all faults and consumer
    /// events.
    pub fn settle_in(&mut self, phase_name: &str) {
        if let Some(consumer) = &self.consumer
            && let Some(index) = self.phases.iter().position(|phase| phase.name == phase_name)
        {
            let length = self.phases[index].duration.0;
            let end = self.planned_start(index) + length;
            let second_half = end - length / 2..end;
            let most = consumer.most_members_within(&second_half, self.workload.consumers);
            self.workload.consumers = u16::try_from(most).unwrap_or(u16::MAX);
        }
        self.clear_timeline();
    }

    /// How many consumers a group has in all: those at the start, and those that join later.
    pub(crate) fn members_of_group(&self) -> usize {
        match &self.consumer {
            Some(consumer) => consumer.members(self.workload.consumers).len(),
            None => self.workload.consumers.into(),
        }
    }

    /// The most consumers that a group has at any time.
    pub fn most_consumers(&self) -> u16 {
        let mut present = self.workload.consumers;
        let mut most = present;
        let Some(consumer) = &self.consumer else { return most };
        for event in &consumer.events {
            let count = event.count.unwrap_or(1);
            match event.kind {
                EventKind::Join => present = present.saturating_add(count),
                EventKind::Leave => present = present.saturating_sub(count),
                EventKind::Slow | EventKind::LongTransaction => {}
            }
            most = most.max(present);
        }
        most
    }
}

/// Checks the tables `[[consumer.event]]`, and follows the size of a group through them.
pub(super) fn check(profile: &Profile, consumer: &Consumer, rules: &mut Rules) {
    let events = &consumer.events;
    let workload = &profile.workload;
    if events.len() > EVENTS_MAX {
        rules.refuse(&["consumer", "event"], "may occur at most 64 times");
        return;
    }
    if !events.is_empty() && profile.phases.iter().any(|phase| phase.consumers == Consumers::Absent) {
        rules.refuse(&["consumer", "event"], "does not go with absent consumers");
    }

    let groups = usize::from(workload.topics) * usize::from(workload.groups);
    let mut have_joined = usize::from(workload.consumers);
    let mut have_left = 0;
    for (index, event) in events.iter().enumerate() {
        check_times(events, index, profile.planned_duration(), rules);
        let number = index.to_string();
        let count_key = ["consumer", "event", &number, "count"];
        let kind_key = ["consumer", "event", &number, "kind"];
        if event.factor.is_some() && event.kind != EventKind::Slow {
            rules.refuse(&["consumer", "event", &number, "factor"], "goes with slow");
        }
        rules.require(event.count() >= 1, &count_key, "must be at least 1");
        match event.kind {
            EventKind::Join => {
                have_joined += event.count();
                rules.require(
                    have_joined.saturating_mul(groups) <= MAX_CLIENTS as usize,
                    &count_key,
                    "must not bring the consumers of all groups and topics above 10000",
                );
            }
            EventKind::Leave => {
                have_left += event.count();
                rules.require(
                    have_left < have_joined,
                    &count_key,
                    "must leave at least one consumer in the group",
                );
            }
            EventKind::Slow => {
                rules.require(
                    have_left + event.count() <= have_joined,
                    &count_key,
                    "must be at most the consumers in the group",
                );
                let has_valid_factor = event.factor.is_some_and(|factor| (1.0..=1_000.0).contains(&factor));
                rules.require(has_valid_factor, &kind_key, "needs a factor from 1 to 1000");
                rules.require(
                    !consumer.work.mean().is_zero(),
                    &kind_key,
                    "needs a `work` in [consumer] to multiply",
                );
            }
            EventKind::LongTransaction => {
                rules.require(event.count.is_none(), &count_key, "goes with join, leave and slow");
            }
        }
    }
}

/// Checks `at` and `duration` of the event at `index`. `load` is the planned length of all phases.
fn check_times(events: &[ConsumerEvent], index: usize, load: Duration, rules: &mut Rules) {
    let event = &events[index];
    let number = index.to_string();
    let at_key = ["consumer", "event", &number, "at"];
    let is_in_order = events[..index].iter().all(|earlier| earlier.at <= event.at);
    rules.require(is_in_order, &at_key, "must not be before the event above it");
    rules.require(
        event.end().unwrap_or(event.at.0) < load,
        &at_key,
        &format!("and duration must end before the load does ({})", Span(load)),
    );
    match event.kind {
        EventKind::Slow | EventKind::LongTransaction => rules.require(
            event.duration.is_some_and(|duration| !duration.0.is_zero()),
            &["consumer", "event", &number, "kind"],
            "needs a duration, for instance \"5s\"",
        ),
        EventKind::Join | EventKind::Leave => rules.require(
            event.duration.is_none(),
            &["consumer", "event", &number, "duration"],
            "goes with slow and long-transaction",
        ),
    }
}
