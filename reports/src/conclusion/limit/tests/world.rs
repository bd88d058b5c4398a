//! Runs that are made from the fate of each message, so that a test knows the truth.

#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use queuebench_model::{
    ConsumerFigures, Cost, Durability, Fact, GroupFigures, Latency, Phase, Provisioner, ResultFigures,
    ServiceFigures, Side, Silence, Slice, Subject, Timeline, Track, Trial, UnplannedOutage, Waits, Watched,
};
use serde_json::json;

use crate::{
    conclusion::{attach, summarize},
    histograms::{Histograms, Key, Kind as LatencyKind, Span, new_histogram},
    run::Run,
};

pub(super) const MESSAGES: usize = 200;
pub(super) const PER_S: f64 = 50.0;
const LENGTH_S: f64 = MESSAGES as f64 / PER_S;
const SLICES: usize = 20;
/// That of the p97.5, which a trial has only if a limit names it.
const FURTHER_QUANTILE: f64 = 0.975;
/// A watched group commits so often.
const COMMIT_S: f64 = 0.1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Queue,
    TwoGroups,
    Jobs,
    Store,
    Function,
    Service,
    WatchedService,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Queue,
        Self::TwoGroups,
        Self::Jobs,
        Self::Store,
        Self::Function,
        Self::Service,
        Self::WatchedService,
    ];

    pub(super) fn groups(self) -> u64 {
        match self {
            Self::Store | Self::Function => 0,
            Self::TwoGroups => 2,
            _ => 1,
        }
    }

    fn backend(self) -> &'static str {
        match self {
            Self::Queue | Self::TwoGroups | Self::Jobs => "nats",
            Self::Store => "kv",
            Self::Function => "operation",
            Self::Service | Self::WatchedService => "service",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fate {
    /// After so many seconds. A queue acknowledges it after half of that.
    Served(f64),
    Refused,
    Unanswered,
    Unsent,
    /// It was acknowledged like a served one, and is still in the queue at the end.
    Undelivered(f64),
}

/// What happened in one trial.
#[derive(Clone, Debug)]
pub(super) struct Story {
    pub(super) fates: Vec<Fate>,
    /// The length of an outage that begins after a second.
    pub(super) outage_s: f64,
}

impl Story {
    /// Message `n` takes `n + 1` tenths of a millisecond, in an order that shows no trend.
    pub(super) fn healthy() -> Self {
        let fates = (0..MESSAGES).map(|number| Fate::Served((number * 77 % MESSAGES + 1) as f64 / 1e4));
        Self { fates: fates.collect(), outage_s: 0.0 }
    }

    /// Gives every `nth` message this fate, `count` times.
    pub(super) fn with(mut self, count: usize, fate: Fate) -> Self {
        for at in 0..count {
            self.fates[at * MESSAGES / count] = fate;
        }
        self
    }

    pub(super) fn with_outage(mut self, length_s: f64) -> Self {
        self.outage_s = length_s;
        for (number, fate) in self.fates.iter_mut().enumerate() {
            let due_s = number as f64 / PER_S;
            if let Fate::Served(took_s) = fate
                && due_s >= 1.0
            {
                *took_s = took_s.max(1.0 + length_s - due_s);
            }
        }
        self
    }

    fn count(&self, fate: Fate) -> u64 {
        self.fates.iter().filter(|own| **own == fate).count() as u64
    }

    /// Each message that `took_s` gives a time, with its due time.
    fn times(&self, took_s: impl Fn(Fate) -> Option<f64>) -> Vec<[f64; 2]> {
        let timed = |(number, fate): (usize, &Fate)| Some([number as f64 / PER_S, took_s(*fate)?]);
        self.fates.iter().enumerate().filter_map(timed).collect()
    }

    fn trial(&self, kind: Kind, index: u32) -> Trial {
        let groups = kind.groups();
        let responses = self.times(|fate| match fate {
            Fate::Served(took_s) => Some(if groups > 0 { took_s / 2.0 } else { took_s }),
            Fate::Undelivered(took_s) => Some(took_s / 2.0),
            _ => None,
        });
        let done = self.times(|fate| if let Fate::Served(took_s) = fate { Some(took_s) } else { None });
        let blur_s = if kind == Kind::WatchedService { COMMIT_S } else { 0.0 };
        let seen = Vec::from_iter(done.iter().map(|[due_s, took_s]| [*due_s, took_s + blur_s]));
        let sent = self.times(|fate| (fate != Fate::Unsent).then_some(1e-5));
        let mut histograms = Histograms::default();
        let mut latency = |of: Option<LatencyKind>, times: &[[f64; 2]], copies: u64| {
            let mut histogram = new_histogram();
            for [_, took_s] in times.iter().filter(|_| copies > 0) {
                histogram.record_n((took_s * 1e9) as u64, copies).unwrap();
            }
            if let Some(of) = of {
                let span = Span { start_s: 0.0, length_s: LENGTH_S };
                histograms.add(Key::new("it", index, "steady", of), span, &histogram).unwrap();
            }
            Latency::from_nanoseconds(&histogram)
        };
        let acknowledged = responses.len() as u64;
        let due = (MESSAGES / SLICES) as u64;
        let slices =
            (1..=SLICES).map(|number| Slice { end_s: LENGTH_S * number as f64 / SLICES as f64, due });
        let mut phase = Phase {
            name: "steady".to_owned(),
            measured: true,
            end_s: LENGTH_S,
            offered_per_s: Some(PER_S),
            errors: self.count(Fate::Refused),
            unknown: self.count(Fate::Unanswered),
            unsent: self.count(Fate::Unsent),
            response_us: latency(Some(LatencyKind::Response), &responses, 1),
            service_us: latency(Some(LatencyKind::Service), &responses, 1),
            schedule_lag_us: latency(Some(LatencyKind::ScheduleLag), &sent, 1),
            end_to_end_us: latency(Some(LatencyKind::EndToEnd), &seen, groups),
            watched: (blur_s > 0.0)
                .then(|| Watched { earliest_us: latency(None, &done, 1), hides_work: false }),
            consumers: (kind == Kind::Jobs).then(|| ConsumerFigures {
                waiting_us: latency(None, &done, 1),
                ..ConsumerFigures::default()
            }),
            timeline: Some(Timeline {
                slices: slices.collect(),
                responses: track(&responses, 1),
                deliveries: (groups > 0).then(|| track(&seen, groups)),
                ..Timeline::default()
            }),
            // Each cost falls with the messages that the subject turns away.
            cost: Cost {
                cpu_us: Some(acknowledged as f64),
                disk_bytes: Some(acknowledged as f64),
                network_bytes: Some(acknowledged as f64),
            },
            silence: Some(Silence { suspect_s: self.outage_s, with_steps_s: self.outage_s }),
            ..Phase::default()
        };
        phase.take_rates_from_timeline();
        let counts = json!({
            "attempted": sent.len(), "acknowledged": acknowledged, "rejected": phase.errors, "unknown": phase.unknown,
            "received": done.len() as u64 * groups, "lost": 0, "duplicated": 0, "reordered": 0, "corrupted": 0, "stray": 0,
            "verdict": "kept", "promise": { "delivery": "at-least-once", "ordered_per_key": false },
        });
        let mut trial =
            Trial { index, phases: vec![phase], ..Trial::new(serde_json::from_value(counts).unwrap()) };
        trial.resources.subject.cpu_s = Some(1.0);
        trial.resources.subject.cpu_us_per_message = Some(acknowledged as f64);
        trial.resources.subject.rss_peak_bytes = Some(acknowledged);
        trial.not_received = (acknowledged - done.len() as u64) * groups;
        if trial.lacks_messages() {
            trial.add_fact(Fact::Unproven("the drain_deadline passed".to_owned()));
        }
        if self.outage_s > 0.0 {
            trial.outages.push(UnplannedOutage {
                started_at: "2027-01-04T12:00:01Z".to_owned(),
                start_s: 1.0,
                length_s: self.outage_s,
                is_lower_bound: false,
                side: Side::Publishing,
                part: None,
            });
        }
        let largest_lag = track(&seen, 1).slices.iter().map(|waits| waits.peak).max().unwrap();
        trial.service = match kind {
            Kind::Service => {
                Some(ServiceFigures { results: Some(ResultFigures::default()), ..Default::default() })
            }
            Kind::WatchedService => Some(ServiceFigures {
                group: Some(GroupFigures { largest_lag, ..Default::default() }),
                ..Default::default()
            }),
            _ => None,
        };
        trial.take_ranks("it", &histograms, groups, &[FURTHER_QUANTILE]);
        trial
    }
}

fn track(times: &[[f64; 2]], copies: u64) -> Track {
    let slice_s = LENGTH_S / SLICES as f64;
    let count = |applies: &dyn Fn(f64, f64) -> bool| {
        times.iter().filter(|[due_s, took_s]| applies(*due_s + 1e-9, due_s + took_s)).count() as u64 * copies
    };
    let waits = |number: usize| {
        let slice = number as f64 * slice_s..(number + 1) as f64 * slice_s;
        let own_us =
            times.iter().filter(|[due_s, _]| slice.contains(&(due_s + 1e-9))).map(|[_, took_s]| took_s * 1e6);
        let backlog = count(&|due_s, done_s| due_s < slice.end && done_s >= slice.end);
        Waits {
            count: count(&|due_s, _| slice.contains(&due_s)),
            min_us: own_us.clone().reduce(f64::min).unwrap_or(0.0),
            mean_us: own_us.clone().sum::<f64>() / own_us.clone().count().max(1) as f64,
            p95_us: own_us.fold(0.0, f64::max),
            done: count(&|_, done_s| slice.contains(&done_s)),
            backlog,
            peak: backlog,
            peak_s: slice.end,
        }
    };
    let slices = Vec::from_iter((0..SLICES).map(waits));
    let usual_us = slices.iter().filter(|waits| waits.count > 0).map(|waits| waits.mean_us).reduce(f64::min);
    Track {
        copies,
        usual_wait_us: usual_us.unwrap_or(0.0),
        inherited: 0,
        done: slices.iter().map(|waits| waits.done).sum(),
        slices,
    }
}

/// A run of the one subject `it`, with the one phase `steady`.
pub(super) fn run(kind: Kind, rounds: &[Story], hold: Option<&Story>) -> Run {
    let mut subject = Subject::new("it", kind.backend(), Provisioner::Native, Durability::ProcessCrash);
    subject.trials = rounds.iter().zip(0..).map(|(story, index)| story.trial(kind, index)).collect();
    let phase = json!({ "name": "steady", "model": "open", "rate": "50/s", "duration": "4s" });
    let profile =
        json!({ "name": "world", "workload": { "groups": kind.groups().max(1) }, "phase": [phase] });
    let compared = if kind.groups() > 0 { "queues" } else { "kv" }.to_owned();
    let mut whole = Run { compared, profile: profile.into(), subjects: vec![subject], ..Run::default() };
    if let Some(hold) = hold {
        attach(&mut whole, &run(kind, std::slice::from_ref(hold), None));
    }
    summarize(&mut whole);
    // What a later report judges has been through a file.
    Run::from(serde_json::from_value::<crate::record::Run>(json!(whole.encode())).unwrap())
}
