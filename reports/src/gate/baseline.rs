//! Compares a run with a baseline: whether the two are comparable, and what their ratio shows.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Operator;
use crate::{
    record::Run,
    words::{durability, plural},
};

/// Trials of one system differ by up to this factor between processes. With too few trials for an interval, the ratio
/// may be off by as much.
const FEW_TRIALS_FACTOR: f64 = 4.0;
/// Memory sizes within this share count as equal, because kernels reserve some memory for themselves.
const SAME_MEMORY: f64 = 0.05;
/// Profile keys that do not affect the load.
const NON_LOAD_KEYS: [&str; 9] = [
    "name",
    "description",
    "trials",
    "budget",
    "warm_up",
    "gates",
    "window",
    "drain_deadline",
    "judge_growth",
];
/// Lists that a profile leaves out when they are empty.
const LISTS: [&str; 2] = ["fault", "user"];

/// A figure compared with the baseline's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgainstBaseline {
    /// The figure divided by the baseline's.
    pub ratio: f64,
    /// Interval of the ratio; absent when either run has fewer than three trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ci95: Option<[f64; 2]>,
    /// Whether there is enough data to decide the gate.
    pub decided: bool,
}

impl AgainstBaseline {
    /// Returns whether `ratio OP times` may hold, and the evidence.
    pub(super) fn judge(operator: Operator, times: f64, ratio: f64, ci95: Option<[f64; 2]>) -> (bool, Self) {
        let interval = ci95.unwrap_or([ratio / FEW_TRIALS_FACTOR, ratio * FEW_TRIALS_FACTOR]);
        let holds = operator.may_hold(interval, times);
        let decided = ci95.is_some() || !holds || operator.must_hold(interval, times);
        (holds, Self { ratio, ci95, decided })
    }
}

/// Lists the differences that make a run incomparable with a baseline: load, machine, or a subject's durability class.
/// A value that one of the records lacks is not a difference.
pub fn differences(run: &Run, baseline: &Run) -> Vec<String> {
    let mut found = Vec::new();
    if !is_same_load(&run.profile, &baseline.profile) {
        found.push(format!(
            "its load is another one (profile {}, here {})",
            baseline.profile_name(),
            run.profile_name()
        ));
    }
    let (here, there) = (&run.environment, &baseline.environment);
    let machine = |environment: &crate::record::Environment| {
        let cores = plural(environment.cores as usize, "core");
        format!("{}, {cores}, {} MiB", environment.cpu_model, environment.memory_bytes >> 20)
    };
    let same_memory = (here.memory_bytes as f64 / there.memory_bytes as f64 - 1.0).abs() <= SAME_MEMORY;
    let is_known = here.cores > 0 && there.cores > 0;
    if is_known && (here.cpu_model != there.cpu_model || here.cores != there.cores || !same_memory) {
        found.push(format!("it was made on another machine ({}, here {})", machine(there), machine(here)));
    }
    for subject in run.subjects.iter().filter(|subject| !subject.trials.is_empty()) {
        let other =
            baseline.subjects.iter().find(|other| other.name == subject.name && !other.trials.is_empty());
        if let Some(other) = other.filter(|other| other.durability != subject.durability) {
            found.push(format!(
                "acknowledgements of {} survived: {}, here: {}",
                subject.name,
                durability(other.durability),
                durability(subject.durability)
            ));
        }
    }
    found
}

/// Whether two profiles describe the same load. A key that only one has is ignored: the other comes from a version that
/// used the default.
fn is_same_load(a: &Value, b: &Value) -> bool {
    let list = |profile: &Value, key: &str| profile.get(key).and_then(Value::as_array).map_or(0, Vec::len);
    let is_load = |key: &str| !NON_LOAD_KEYS.contains(&key);
    LISTS.iter().all(|key| list(a, key) == list(b, key)) && agree(a, b, &is_load)
}

fn agree(a: &Value, b: &Value, counts: &dyn Fn(&str) -> bool) -> bool {
    match (a, b) {
        (Value::Object(a), Value::Object(b)) => a
            .iter()
            .filter(|(key, _)| counts(key))
            .all(|(key, value)| b.get(key).is_none_or(|other| agree(value, other, &|_| true))),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| agree(a, b, &|_| true))
        }
        (Value::Null, _) | (_, Value::Null) => true,
        (a, b) => a == b,
    }
}
