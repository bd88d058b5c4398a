//! Notices a handler or an operation on tokio's paused clock. Its sleeps and timeouts then take no time, so every latency is too short.

use std::time::Duration;

use queuebench_model::{Metric, Unit};
use queuebench_reports::run::{Warning, WarningCode};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Error, ErrorKind};
use crate::run::experiment::{Experiment, Task};

/// Longer than a tick of any system clock, and no multiple of the millisecond by which a paused clock jumps.
const PROBE: Duration = Duration::from_micros(10_250);

/// tokio has no query for this. A paused clock stands still or jumps to the next timer, while a running one follows real
/// time.
pub(super) fn is_paused(runtime: &Handle) -> bool {
    let _entered = runtime.enter();
    let real_before = std::time::Instant::now();
    let before = Instant::now();
    std::thread::sleep(PROBE);
    let passed = before.elapsed();
    passed < PROBE || passed > real_before.elapsed()
}

/// The first objective or gate that limits a latency.
pub(super) fn latency_condition(experiment: &Experiment) -> Option<String> {
    let is_latency = |metric: Metric| metric.unit() == Unit::Microseconds;
    let objectives = experiment.points.iter().filter_map(|point| point.objective.as_ref());
    let mut conditions: Vec<_> = objectives.flat_map(|objective| &objective.conditions).collect();
    if let Task::Capacity(search) = &experiment.task {
        conditions.extend(&search.slo);
    }
    if let Some(slo) = conditions.iter().find(|slo| is_latency(slo.metric())) {
        return Some(slo.to_string());
    }
    let gates = &experiment.gates.gates;
    gates.iter().find(|gate| gate.metric().is_some_and(is_latency)).map(ToString::to_string)
}

/// Fails if there is a condition on latency.
pub(super) fn refuse(latency_condition: Option<&str>) -> Result<(), Error> {
    let Some(condition) = latency_condition else { return Ok(()) };
    let message = format!(
        "`{condition}` cannot be judged: your function runs on a paused clock, so its waits take no time. Leave out \
         `start_paused` and `tokio::time::pause`"
    );
    Err(Error::new(ErrorKind::WrongValue, message))
}

pub(super) fn note() -> Warning {
    let text = "The test's function ran on a paused clock, so its waits took no time. The counts are exact, but the latencies \
                are too short.";
    Warning::new(WarningCode::PausedClock, None, text.to_owned())
}
