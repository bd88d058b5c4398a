//! Finds the phases in which a bound of our clients, and not the server, set the rate or the wait.
//!
//! By Little's law, a bound of 4 messages and a round trip of 250 ms allow 16 messages a second. The fastest
//! acknowledgement of the trial stands for the round trip. A phase that fell behind at about that rate was limited by
//! the bound. One that stayed far below it was limited by the server, where its messages then waited for most of their
//! time. A bound that allows more than was offered excuses nothing.
//!
//! A *bound* is a limit of one client on what it has in flight. A *ceiling* adds one such bound up over all clients that
//! have it. A *linger* is a client's wait for a batch to fill.

use std::ops::RangeInclusive;
use std::time::Duration;

use queuebench_model::{Bottleneck, Model, Phase, Trial, consumers_fell_behind_closed_loop, keeping_up};
use queuebench_queue::{Amount, Bound, Holder};

use super::consumer::PREFETCH;
use crate::profile::{Consumers, Payload, Profile};

/// Arithmetic explains a figure if it is within these multiples of the measured one.
const EXPLAINS: RangeInclusive<f64> = 0.5..=2.0;
/// A usual round trip is a little longer than the fastest, so a bound just above the offered rate may still hold it
/// back.
const ABOVE_OFFERED_MAX: f64 = 1.1;
/// A message waits for its partition's turn only if it takes longer than the batch before it and its own.
const TURN_ROUND_TRIPS_MIN: f64 = 2.5;
/// With a shorter round trip, a turn costs the broker's time for each request, and more connections do not help.
const TURN_ROUND_TRIP_MIN_S: f64 = 0.005;
/// A session runs from the last heartbeat, so messages wait a little less than its timeout.
const SESSION_SHARE: f64 = 0.8;

/// The most messages that some clients carry together in a round trip.
#[derive(Clone, Copy, Debug)]
struct Ceiling {
    messages: f64,
    setting: &'static str,
}

impl Ceiling {
    /// Returns this ceiling as the bottleneck of `phase`, or `None` if it does not explain the rate `per_s` that the
    /// phase reached.
    ///
    /// It explains that rate if it allows about as much, and hardly more than the phase offered.
    fn bottleneck_if_it_explains(self, phase: &Phase, per_s: f64, round_trip_s: f64) -> Option<Bottleneck> {
        let allowed_per_s = self.messages / round_trip_s;
        let is_reached = peak_per_s(phase).is_none_or(|offered| allowed_per_s <= ABOVE_OFFERED_MAX * offered);
        if !is_reached || !EXPLAINS.contains(&(allowed_per_s / per_s)) {
            return None;
        }
        Some(Bottleneck::Bound {
            setting: self.setting.to_owned(),
            messages: self.messages.round(),
            round_trip_ms: round_trip_s * 1e3,
        })
    }
}

/// Returns the highest rate that a phase offered in any slice of its timeline, or `None` for a closed phase.
fn peak_per_s(phase: &Phase) -> Option<f64> {
    let mut peak = phase.offered_per_s?;
    let mut start_s = 0.0;
    for slice in phase.timeline.iter().flat_map(|timeline| &timeline.slices) {
        // One message more or less is chance, and in a short slice it would be a peak.
        peak = peak.max(slice.due.saturating_sub(1) as f64 / (slice.end_s - start_s));
        start_s = slice.end_s;
    }
    Some(peak)
}

/// Records the setting `in_flight` as the bottleneck of each open phase whose rate it explains. Closed phases are left
/// out, because there `in_flight` defines the load.
pub(super) fn blame_in_flight_setting(phases: &mut [Phase]) {
    for phase in phases {
        let was_held_at_bound =
            phase.model == Model::Open && phase.blocked > 0 && publishers_fell_behind(phase);
        if !was_held_at_bound || phase.bottleneck.is_some() {
            continue;
        }
        let Some(in_flight) = phase.in_flight else { continue };
        let ceiling = Ceiling { messages: in_flight as f64, setting: "in_flight" };
        let round_trip_s = phase.service_us.min / 1e6;
        if let Some(bottleneck) = ceiling.bottleneck_if_it_explains(phase, phase.achieved_per_s, round_trip_s)
        {
            phase.set_bottleneck(bottleneck);
        }
    }
}

/// Whether fewer messages were acknowledged than offered, and refusals do not explain that.
fn publishers_fell_behind(phase: &Phase) -> bool {
    phase.fell_short() && !phase.is_short_by_failures()
}

/// The clients of one shard, and the bounds of each.
pub(super) struct Clients<'a> {
    bounds: &'a [Bound],
    profile: &'a Profile,
    linger: Duration,
    /// Of the longest message, or the largest mean of a mix.
    message_bytes: usize,
}

impl<'a> Clients<'a> {
    pub(super) fn new(bounds: &'a [Bound], profile: &'a Profile, linger: Duration) -> Self {
        let is_mixed =
            profile.phases.iter().any(|phase| matches!(profile.payload_in(phase), Payload::Mixed(_)));
        let largest_mean = profile.phases.iter().filter_map(|phase| profile.message_bytes(phase)).max();
        let message_bytes = match largest_mean.and_then(|bytes| usize::try_from(bytes).ok()) {
            Some(bytes) if is_mixed => bytes,
            _ => profile.longest_message(),
        };
        Self { bounds, profile, linger, message_bytes: message_bytes.max(1) }
    }

    /// Finds, for each phase that has no bottleneck yet, a bound of the clients that explains its rate or its latency,
    /// and records it as the bottleneck.
    pub(super) fn blame_bounds(&self, trial: &mut Trial) {
        let answered = trial.phases.iter().filter(|phase| phase.service_us.count > 0);
        let Some(round_trip_s) = answered.map(|phase| phase.service_us.min / 1e6).reduce(f64::min) else {
            return;
        };
        for index in 0..trial.phases.len() {
            if trial.phases[index].bottleneck.is_none()
                && let Some(bottleneck) = self.bottleneck(trial, index, round_trip_s)
            {
                trial.phases[index].set_bottleneck(bottleneck);
            }
        }
    }

    /// Returns the first cause that explains the phase at `index`, or `None`. It tries the bounds of the publishers,
    /// then those of the consumers, then partitions that take turns for too few requests.
    fn bottleneck(&self, trial: &Trial, index: usize, round_trip_s: f64) -> Option<Bottleneck> {
        let phase = &trial.phases[index];
        if phase.model == Model::Closed || publishers_fell_behind(phase) {
            let in_flight_max = phase.in_flight.map_or(f64::INFINITY, |in_flight| in_flight as f64);
            for ceiling in self.ceilings_of_publishers() {
                // A ceiling at or above the phase's own `in_flight` is never reached.
                if ceiling.messages < in_flight_max
                    && let Some(found) =
                        ceiling.bottleneck_if_it_explains(phase, phase.achieved_per_s, round_trip_s)
                {
                    return Some(found);
                }
            }
        }
        let groups = u64::from(self.profile.workload.groups);
        let fell_behind = keeping_up(trial, phase, Some(groups)).is_some_and(|found| found.fell_behind())
            || consumers_fell_behind_closed_loop(trial, phase, groups);
        if fell_behind && self.profile.phases[index].consumers == Consumers::Running {
            let per_s = phase.received_per_s / groups as f64;
            for ceiling in self.ceilings_of_group() {
                if let Some(found) = ceiling.bottleneck_if_it_explains(phase, per_s, round_trip_s) {
                    return Some(found);
                }
            }
        }
        self.partitions_taking_turns(phase, round_trip_s)
    }

    /// Returns the ceilings on what the publishers of this shard send, the lowest first.
    fn ceilings_of_publishers(&self) -> Vec<Ceiling> {
        let producers = f64::from(self.profile.workload.producers);
        self.ceilings(|holder| match holder {
            Holder::Publisher => Some(producers),
            Holder::AllPublishers => Some(1.0),
            Holder::Consumer | Holder::Group => None,
        })
    }

    /// Returns the ceilings on what one consumer group receives in this shard, the lowest first.
    ///
    /// If consumers work on jobs, the prefetch and the group's limit are left out, because the jobs' figures report
    /// them.
    fn ceilings_of_group(&self) -> Vec<Ceiling> {
        let has_jobs = self.profile.consumer.is_some();
        let consumers = f64::from(self.profile.most_consumers());
        // Each shard has its part of a group.
        let of_group = 1.0 / f64::from(self.profile.shards);
        self.ceilings(|holder| match holder {
            Holder::Consumer => Some(consumers),
            Holder::Group if !has_jobs => Some(of_group),
            _ => None,
        })
    }

    /// Turns the clients' bounds into ceilings over all topics, the lowest first.
    ///
    /// `holders` returns how many clients of a kind one topic has, each with the bound to itself. It returns `None` for
    /// a kind whose bounds are to be left out.
    fn ceilings(&self, holders: impl Fn(Holder) -> Option<f64>) -> Vec<Ceiling> {
        let mut ceilings = Vec::new();
        for bound in self.bounds {
            let (holder, most, setting) = match *bound {
                Bound::RoundTrip { holder, most, setting } => (holder, most, setting),
                Bound::Prefetch if self.profile.consumer.is_none() => {
                    (Holder::Consumer, Amount::Messages(PREFETCH), "consumers")
                }
                _ => continue,
            };
            let Some(holders_per_topic) = holders(holder) else { continue };
            let messages_each = match most {
                Amount::Messages(messages) => messages,
                Amount::Bytes(bytes) => (bytes / self.message_bytes).max(1),
            };
            let messages = messages_each as f64 * holders_per_topic * f64::from(self.profile.workload.topics);
            ceilings.push(Ceiling { messages, setting });
        }
        ceilings.sort_by(|a, b| a.messages.total_cmp(&b.messages));
        ceilings
    }

    /// Returns a bottleneck if the client has fewer requests in flight than partitions, and that explains the median
    /// wait for an acknowledgement. `fastest_s` is the fastest acknowledgement of the trial.
    ///
    /// The partitions then take turns. That caps no rate, because their batches grow. But the median message waits for
    /// half a round of turns.
    fn partitions_taking_turns(&self, phase: &Phase, fastest_s: f64) -> Option<Bottleneck> {
        let round_trip_s = fastest_s - self.linger.as_secs_f64();
        let usual_s = phase.service_us.p50 / 1e6;
        if self.profile.has_faults()
            || round_trip_s < TURN_ROUND_TRIP_MIN_S
            || usual_s < TURN_ROUND_TRIPS_MIN * fastest_s
        {
            return None;
        }
        for bound in self.bounds {
            let Bound::Requests { in_flight, partitions } = *bound else { continue };
            let turns = f64::from(partitions) / f64::from(in_flight);
            let expected_s = fastest_s + round_trip_s * turns / 2.0;
            if turns >= 2.0 && EXPLAINS.contains(&(expected_s / usual_s)) {
                return Some(Bottleneck::Requests { in_flight, partitions });
            }
        }
        None
    }

    /// Returns a warning if, in a trial with faults, some message took about as long as the consumers' session timeout.
    /// The server waits that long for a consumer that is gone, so the setting may explain the recovery time.
    pub(super) fn session_warning(&self, trial: &Trial) -> Option<String> {
        let timeout = self.bounds.iter().find_map(|bound| match bound {
            Bound::SessionTimeout(timeout) => Some(*timeout),
            _ => None,
        })?;
        let longest_us = trial.phases.iter().map(|phase| phase.end_to_end_us.max).reduce(f64::max)?;
        if !self.profile.has_faults() || longest_us / 1e6 < SESSION_SHARE * timeout.as_secs_f64() {
            return None;
        }
        Some(format!(
            "up to {timeout:?} of the recovery may follow from the consumers' `session_timeout_ms`: Kafka waits that long \
                 for a consumer that was killed, or that lost its session in a longer outage"
        ))
    }
}

#[cfg(test)]
mod tests {
    use queuebench_model::Latency;
    use queuebench_queue::Queue as _;

    use super::*;
    use crate::client::null::Null;

    /// A phase whose fastest acknowledgement took 250 ms, and whose other messages were never sent.
    fn behind(per_s: f64) -> Phase {
        let service_us = Latency { count: 100, min: 250e3, p50: 260e3, ..Latency::default() };
        Phase {
            end_s: 10.0,
            offered_per_s: Some(1e3),
            achieved_per_s: per_s,
            received_per_s: per_s,
            in_flight: Some(20_000),
            unsent: 1,
            response_us: service_us,
            service_us,
            ..Phase::default()
        }
    }

    fn trial(phase: Phase) -> Trial {
        let delivery = crate::ledger::Ledger::default().judge(Null::default().promise(), 0);
        Trial { phases: vec![phase], ..Trial::new(delivery) }
    }

    fn profile(keys: &str) -> Profile {
        let load = "name = 'far'\nworkload = { payload = '1KiB', producers = 2 }\n\
                    phase = [{ name = 'load', model = 'open', rate = '1k/s', duration = '10s' }]";
        Profile::parse(&format!("{load}\n{keys}"), "test").unwrap()
    }

    fn found(bounds: &[Bound], phase: Phase) -> Option<Bottleneck> {
        let mut trial = trial(phase);
        Clients::new(bounds, &profile(""), Duration::ZERO).blame_bounds(&mut trial);
        trial.phases.remove(0).bottleneck
    }

    fn named(setting: &str, messages: f64) -> Option<Bottleneck> {
        Some(Bottleneck::Bound { setting: setting.to_owned(), messages, round_trip_ms: 250.0 })
    }

    #[test]
    fn a_bound_is_named_only_near_the_rate_that_it_allows() {
        let bounds = [
            Bound::messages(Holder::Publisher, 20_000, "max_in_flight"),
            Bound::messages(Holder::Publisher, 4, "pool_size"),
            Bound::bytes(Holder::Consumer, 100 << 10, "consumers"),
        ];
        assert_eq!(found(&bounds, behind(30.0)), named("pool_size", 8.0));
        assert_eq!(found(&bounds, behind(10.0)), None, "the messages waited at the server");
        assert_eq!(found(&bounds[2..], behind(390.0)), named("consumers", 100.0));
        let enough = Phase { offered_per_s: Some(26.0), ..behind(19.0) };
        assert_eq!(found(&bounds, enough), None, "the pool allows 32 messages a second");
        let kept_up = Phase { unsent: 0, offered_per_s: Some(30.0), ..behind(30.0) };
        assert_eq!(found(&bounds, kept_up), None);
    }

    #[test]
    fn the_window_of_an_open_phase_is_named_if_nothing_waited_at_the_server() {
        let mut phases =
            [39.0, 5.0].map(|per_s| Phase { in_flight: Some(10), blocked: 100, ..behind(per_s) });
        blame_in_flight_setting(&mut phases);
        assert_eq!(phases.map(|phase| phase.bottleneck), [named("in_flight", 10.0), None]);
    }

    #[test]
    fn partitions_that_take_turns_explain_a_wait_of_half_a_round() {
        let waits = |in_flight, p50| {
            let mut phase = Phase { unsent: 0, ..behind(1e3) };
            phase.service_us.p50 = p50;
            found(&[Bound::Requests { in_flight, partitions: 48 }], phase)
        };
        assert_eq!(waits(5, 1.5e6), Some(Bottleneck::Requests { in_flight: 5, partitions: 48 }));
        assert_eq!([waits(5, 0.3e6), waits(5, 9e6), waits(40, 0.7e6)], [None, None, None]);
    }

    #[test]
    fn the_session_timeout_is_named_if_messages_waited_so_long() {
        let profile = profile("fault = [{ at = '1s', kind = 'kill-consumer' }]");
        let bounds = [Bound::SessionTimeout(Duration::from_secs(45))];
        let is_named = [25e6, 43e6].map(|max| {
            let phase = Phase { end_to_end_us: Latency { max, ..Latency::default() }, ..behind(1e3) };
            let clients = Clients::new(&bounds, &profile, Duration::ZERO);
            clients.session_warning(&trial(phase)).is_some()
        });
        assert_eq!(is_named, [false, true]);
    }
}
