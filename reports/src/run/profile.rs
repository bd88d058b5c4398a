//! The profile of a run, as far as a report needs it: its phases, its workload and the table `[consumer]`.

use queuebench_model::segments::{self, PhaseKind};
use queuebench_model::{AUTO, Model, Phase, duration, spelling};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::Run;

#[derive(Clone, Debug, Default)]
pub struct Profile {
    pub(crate) name: String,
    /// Whether trials run until the comparisons are decided.
    pub(crate) is_sequential: bool,
    /// The number of trials, unless the run chooses it.
    pub(crate) fixed_trials: Option<usize>,
    pub(crate) phases: Vec<PlannedPhase>,
    pub(crate) work: Work,
    /// Each of them receives every message.
    pub(crate) consumer_groups: u64,
    /// Whether nobody reads until the load is over.
    pub(crate) only_publishes: bool,
    /// Whether a service's results were read on after the last one.
    pub(crate) awaits_repeats: bool,
    /// Whether it asks for the highest rate, whatever rate its phases have.
    pub(crate) searches: bool,
    /// What its import could not keep of the file.
    pub(crate) differences: Vec<String>,
    /// Whether several consumers of a group share its messages.
    pub(crate) consumers_compete: bool,
    /// To show it, and to tell whether two are equal.
    pub as_written: Value,
    /// Names each value that did not decode.
    pub(crate) unreadable: Vec<String>,
}

/// What one of several workloads does in a measured phase, by its plan.
#[derive(Clone, Copy, Debug)]
pub struct WorkloadPhase<'a> {
    pub name: &'a str,
    pub sends: bool,
    /// Whether a fault that hits the workload begins in it.
    pub has_fault: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct PlannedPhase {
    pub(crate) name: String,
    pub(crate) is_measured: bool,
    pub(crate) is_open: bool,
    length: Option<jiff::SignedDuration>,
    /// `None` unless it plays a series in less than its real time.
    pub(crate) shrunken: Option<ShrunkenSeries>,
    consumes: bool,
    rate_varies: bool,
    /// The highest rate that it names. `None` for a closed phase and a trace.
    pub(crate) peak_per_s: Option<f64>,
    pub(crate) operation: Option<String>,
    pub(crate) as_written: Value,
}

#[derive(Clone, Debug)]
pub(crate) struct ShrunkenSeries {
    /// The rates of its equally long steps.
    pub(crate) steps_per_s: Vec<f64>,
    pub(crate) real_s: f64,
    pub(crate) played_s: f64,
}

impl ShrunkenSeries {
    fn of_phase(phase: &Value) -> Option<Self> {
        let real_s = seconds(phase["rate"]["real_time"].as_str()?)?;
        let played_s = seconds(phase["duration"].as_str()?)?;
        let steps_per_s = phase["rate"]["steps"].as_array()?.iter().filter_map(peak_per_s).collect();
        if played_s > 0.0 && played_s < real_s { Some(Self { steps_per_s, real_s, played_s }) } else { None }
    }
}

/// What the profile lets consumers do with a message. Times and shares are as the profile writes them.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Work {
    #[serde(rename = "work")]
    pub(crate) time: Option<WorkTime>,
    pub(crate) concurrency: u32,
    pub(crate) fail: Option<String>,
    pub(crate) always_fail: Option<String>,
    pub(crate) delay: Option<String>,
    #[serde(rename = "event")]
    pub(crate) events: Vec<ConsumerEvent>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum WorkTime {
    Fixed(String),
    Spread { median: String, p99: String },
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ConsumerEvent {
    at: String,
    duration: Option<String>,
    kind: String,
    count: Option<u16>,
}

impl ConsumerEvent {
    /// Its start and its end, in seconds of the trial.
    pub(crate) fn period_s(&self) -> Option<(f64, f64)> {
        let start_s = seconds(&self.at)?;
        Some((start_s, start_s + self.duration.as_deref().and_then(seconds).unwrap_or(0.0)))
    }

    /// Like `2 join`.
    pub(crate) fn label(&self) -> String {
        match (self.kind.as_str(), self.count.unwrap_or(1)) {
            (kind @ ("join" | "leave"), 1) => format!("1 {kind}s"),
            (kind @ ("join" | "leave" | "slow"), count) => format!("{count} {kind}"),
            (kind, _) => kind.replace('-', " "),
        }
    }
}

impl Work {
    /// A time or a share of zero is `None`.
    fn decode(table: &Value, unreadable: &mut Vec<String>) -> Self {
        let mut work: Self = read("consumer", table, unreadable).unwrap_or_default();
        let is_zero = |text: &str| !text.contains(|digit| ('1'..='9').contains(&digit));
        work.time.take_if(|time| matches!(time, WorkTime::Fixed(text) if is_zero(text)));
        for amount in [&mut work.fail, &mut work.always_fail, &mut work.delay] {
            amount.take_if(|text| is_zero(text));
        }
        work
    }
}

impl Profile {
    /// Its name, if it is one of several workloads that ran at the same time.
    pub fn workload_name(&self) -> Option<&str> {
        self.as_written["among"]["name"].as_str()
    }

    /// The names of all those workloads.
    pub(crate) fn workload_names(&self) -> Vec<&str> {
        self.as_written["among"]["all"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// The payload of a phase as it is written: its own, or else that of the workload.
    pub(crate) fn payload_in(&self, phase: &str) -> &Value {
        let planned = self.phases.iter().find(|planned| planned.name == phase);
        let own = planned.and_then(|planned| planned.as_written.get("payload"));
        own.unwrap_or(&self.as_written["workload"]["payload"])
    }

    /// The number of each planned fault of this kind, from 1, and how many seconds it lasts.
    pub(crate) fn faults_of_kind<'p>(&'p self, kind: &'p str) -> impl Iterator<Item = (usize, f64)> + 'p {
        let all = self.as_written["fault"].as_array().into_iter().flatten();
        (1..)
            .zip(all)
            .filter(move |(_, fault)| fault["kind"] == kind)
            .map(move |(number, fault)| (number, fault["duration"].as_str().and_then(seconds).unwrap_or(0.0)))
    }
}

fn length(text: &str) -> Option<jiff::SignedDuration> {
    duration::parse(text).ok()?.try_into().ok()
}

fn seconds(text: &str) -> Option<f64> {
    Some(duration::parse(text).ok()?.as_secs_f64())
}

/// The bytes and the share of each size of a `payload` as it is written, from the smallest. Empty unless it has `sizes`.
pub(crate) fn mixed_sizes(payload: &Value) -> Vec<(u64, f64)> {
    let read = |(size, share): (&String, &Value)| {
        let (number, unit) = size.split_at(size.find(char::is_alphabetic)?);
        #[expect(clippy::cast_possible_truncation, reason = "a number of bytes")]
        let bytes = (number.parse::<f64>().ok()? * spelling::bytes(unit)?) as u64;
        let percent: f64 = share.as_str()?.strip_suffix('%')?.parse().ok()?;
        (percent > 0.0).then_some((bytes, percent / 100.0))
    };
    let mut sizes = Vec::from_iter(payload["sizes"].as_object().into_iter().flatten().filter_map(read));
    sizes.sort_by_key(|(bytes, _)| *bytes);
    sizes
}

/// The mean bytes of a message of such a `payload`. `None` unless it has `sizes`.
pub(crate) fn mean_of_mixed_sizes(payload: &Value) -> Option<f64> {
    mixed_sizes(payload).into_iter().map(|(bytes, share)| bytes as f64 * share).reduce(|sum, part| sum + part)
}

/// `None` for a value that is left out, or cannot be read.
fn read<T: DeserializeOwned>(key: &str, value: &Value, unreadable: &mut Vec<String>) -> Option<T> {
    Option::deserialize(value).unwrap_or_else(|error| {
        unreadable.push(format!("the record's value `{key}` cannot be read ({error})"));
        None
    })
}

/// The highest rate in a constant one like `2.5k/s`, or in a ramp, a spike, steps or a series.
fn peak_per_s(rate: &Value) -> Option<f64> {
    match rate {
        Value::String(text) => {
            let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
            let (messages, seconds) = spelling::rate(unit)?;
            Some(number.parse::<f64>().ok()? * messages / seconds)
        }
        Value::Array(steps) => steps.iter().filter_map(peak_per_s).reduce(f64::max),
        Value::Object(shape) => ["from", "to", "steps", "base", "peak"]
            .into_iter()
            .filter_map(|key| peak_per_s(shape.get(key)?))
            .reduce(f64::max),
        _ => None,
    }
}

impl From<Value> for Profile {
    fn from(profile: Value) -> Self {
        let mut unreadable = Vec::new();
        let only_publishes = profile["workload"]["groups"] == 0;
        let planned = |phase: &Value| PlannedPhase {
            name: phase["name"].as_str().unwrap_or_default().to_owned(),
            is_measured: phase["measured"] != false,
            is_open: phase["model"] == "open",
            length: phase["duration"].as_str().and_then(length),
            shrunken: ShrunkenSeries::of_phase(phase),
            consumes: !only_publishes && phase["consumers"].as_str().is_none_or(|state| state == "running"),
            rate_varies: phase["rate"].is_object() || phase["rate"].is_array(),
            peak_per_s: peak_per_s(&phase["rate"]),
            operation: phase["operation"].as_str().map(str::to_owned),
            as_written: phase.clone(),
        };
        let is_several = |count: &Value| count.as_u64() > Some(1);
        Self {
            name: profile["name"].as_str().unwrap_or("unnamed").to_owned(),
            is_sequential: profile["trials"] == AUTO,
            fixed_trials: profile["trials"].as_u64().and_then(|trials| trials.try_into().ok()),
            phases: profile["phase"].as_array().into_iter().flatten().map(planned).collect(),
            work: Work::decode(&profile["consumer"], &mut unreadable),
            consumer_groups: read("groups", &profile["workload"]["groups"], &mut unreadable)
                .unwrap_or(1)
                .max(1),
            only_publishes,
            awaits_repeats: profile["await_repeats"] == true,
            searches: !profile["hold_highest_rate"].is_null(),
            differences: read("differences", &profile["differences"], &mut unreadable).unwrap_or_default(),
            consumers_compete: is_several(&profile["workload"]["consumers"])
                || is_several(&profile["shards"]),
            as_written: profile,
            unreadable,
        }
    }
}

impl Profile {
    /// Whether the load waits for the subject before a phase, by today's rule.
    pub(crate) fn waits_before(&self, phase: &str) -> bool {
        let kind = |phase: &PlannedPhase| PhaseKind {
            is_open: phase.is_open,
            is_measured: phase.is_measured,
            drains_first: phase.as_written["drain_first"] == true
                || self.as_written["stop_when_behind"] == true,
        };
        let index = self.phases.iter().position(|planned| planned.name == phase);
        index
            .is_some_and(|index| segments::waits_before(&Vec::from_iter(self.phases.iter().map(kind)), index))
    }
}

impl Run {
    /// Whether a release before 0.1.6 made it. Those waited before every phase, and recorded no timeline.
    pub(crate) fn waited_before_each_phase(&self) -> bool {
        let mut open = self.phases().filter(|phase| phase.model == Model::Open).peekable();
        open.peek().is_some() && open.all(|phase| phase.timeline.is_none())
    }

    pub(crate) fn planned(&self, phase: &str) -> Option<&PlannedPhase> {
        self.profile.phases.iter().find(|planned| planned.name == phase)
    }

    /// How long the profile lets a phase last.
    pub(crate) fn planned_length(&self, phase: &str) -> Option<jiff::SignedDuration> {
        self.planned(phase)?.length
    }

    /// How long a phase offered its load. Late acknowledgements do not count.
    pub(crate) fn length_s(&self, phase: &Phase) -> f64 {
        let planned_s = self.planned_length(&phase.name).map_or(f64::INFINITY, |length| length.as_secs_f64());
        planned_s.min(phase.length_s())
    }

    /// Whether the profile lets consumers run in a phase.
    pub(crate) fn consumes_in(&self, phase: &str) -> bool {
        self.planned(phase).map_or(!self.profile.only_publishes, |planned| planned.consumes)
    }

    /// Whether the rate of a phase is zero.
    pub(crate) fn only_consumes_in(&self, phase: &str) -> bool {
        self.planned(phase).is_some_and(|planned| planned.peak_per_s == Some(0.0))
    }

    /// The measured phases, with what the run's workload does in each.
    pub(crate) fn phases_of_workload(&self) -> Vec<WorkloadPhase<'_>> {
        let faults = self.profile.as_written["fault"].as_array().into_iter().flatten();
        let times = Vec::from_iter(faults.filter_map(|fault| length(fault["at"].as_str()?)));
        let mut start = jiff::SignedDuration::ZERO;
        let mut phases = Vec::new();
        for phase in &self.profile.phases {
            let end = start.saturating_add(phase.length.unwrap_or_default());
            if phase.is_measured {
                let has_fault = times.iter().any(|at| (start..end).contains(at));
                phases.push(WorkloadPhase {
                    name: &phase.name,
                    sends: !self.only_consumes_in(&phase.name),
                    has_fault,
                });
            }
            start = end;
        }
        phases
    }

    /// The constant rate that was asked for. Random arrivals come to a slightly different one in each trial.
    pub(crate) fn asked_per_s(&self, phase: &str) -> Option<f64> {
        let offered_per_s =
            self.phases_named(phase).next()?.offered_per_s.filter(|_| !self.rate_varies(phase))?;
        Some(self.planned(phase).and_then(|planned| planned.peak_per_s).unwrap_or(offered_per_s))
    }

    /// Whether the phase has a ramp, steps, a spike, a series or a trace, which a mean rate describes poorly.
    pub(crate) fn rate_varies(&self, phase: &str) -> bool {
        self.planned(phase).is_some_and(|planned| planned.rate_varies)
    }
}
